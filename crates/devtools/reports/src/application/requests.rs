//! The application's requests as the gateway saw them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::tally::{Tally, Work};

/// Requests that begin within this time form one [`Burst`].
pub const BURST_MS: u64 = 50;

/// What became of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// It was executed.
    Success,
    /// A working service decided against it.
    Refusal {
        /// The error code.
        code: String,
        /// True if the Region has no such key or alias.
        is_key_missing: bool,
    },
    /// The Region throttled it.
    Throttled,
    /// It got a server error or no response.
    Failure,
    /// The client is still waiting.
    Pending,
}

/// The key that a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyUse {
    /// The key ID in the ciphertext or in the response. Without one, the key ID or alias name in
    /// the request.
    pub name: Option<String>,
    /// The alias, if the request names one.
    pub alias: Option<String>,
    /// The Region in the ARN, if the request has the ARN of a key or alias.
    pub arn_region: Option<String>,
}

/// What the requests of a [`Burst`] have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestKind {
    /// The name of the operation.
    pub operation: String,
    /// The kind of work that the operation does.
    pub work: Work,
    /// The Region that the requests were meant for.
    pub region: String,
    /// Their key.
    pub key: KeyUse,
    /// Their result.
    pub reply: Reply,
    /// True for a success with the same data as a request that was refused shortly before.
    pub is_retry: bool,
}

impl RequestKind {
    /// Forgets which key it was, so that an application with very many keys has few kinds.
    pub fn forget_key(&mut self) {
        self.key.name = None;
        self.key.alias = None;
    }
}

/// Requests of one kind that began at about the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    /// The number of requests.
    pub count: u64,
    /// When the first one began.
    pub began_ms: u64,
    /// When the first one ended.
    pub first_end_ms: u64,
    /// When the last one ended, in microseconds, because a retry can succeed within a millisecond.
    pub last_end_us: u64,
    /// The longest latency, in microseconds.
    pub slowest_us: u64,
}

impl Burst {
    /// Returns one request, from its times in microseconds.
    #[must_use]
    pub const fn of_one(began_us: u64, ended_us: u64) -> Self {
        Self {
            count: 1,
            began_ms: began_us / 1_000,
            first_end_ms: ended_us / 1_000,
            last_end_us: ended_us,
            slowest_us: ended_us.saturating_sub(began_us),
        }
    }

    /// Adds other requests.
    pub fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.began_ms = self.began_ms.min(other.began_ms);
        self.first_end_ms = self.first_end_ms.min(other.first_end_ms);
        self.last_end_us = self.last_end_us.max(other.last_end_us);
        self.slowest_us = self.slowest_us.max(other.slowest_us);
    }

    /// Returns the same requests on a clock that is `offset_ms` ahead.
    #[must_use]
    pub const fn shifted(self, offset_ms: i64) -> Self {
        Self {
            began_ms: self.began_ms.saturating_add_signed(offset_ms),
            first_end_ms: self.first_end_ms.saturating_add_signed(offset_ms),
            last_end_us: self.last_end_us.saturating_add_signed(offset_ms.saturating_mul(1_000)),
            ..self
        }
    }

    pub(crate) const fn last_end_ms(&self) -> u64 {
        self.last_end_us / 1_000
    }

    pub(crate) fn tally(&self, reply: &Reply) -> Tally {
        let empty = Tally { last_ms: self.last_end_ms(), ..Tally::default() };
        match reply {
            Reply::Success => Tally {
                successes: self.count,
                slowest_us: self.slowest_us,
                first_success_ms: Some(self.first_end_ms),
                last_success_ms: Some(self.last_end_ms()),
                ..empty
            },
            Reply::Refusal { .. } => Tally { refusals: self.count, ..empty },
            Reply::Throttled | Reply::Failure => {
                Tally { failures: self.count, failing_since_ms: Some(self.began_ms), ..empty }
            }
            Reply::Pending => empty,
        }
    }
}

/// The number of kinds up to which each key has its own.
pub const KINDS_MAX: usize = 512;

/// All requests of the application during a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Requests {
    ended: Vec<(RequestKind, Vec<Burst>)>,
    pending: Vec<(RequestKind, Burst)>,
}

impl Requests {
    /// Adds requests that have ended.
    pub(crate) fn add(&mut self, mut kind: RequestKind, burst: Burst) {
        let is_new = self.ended.iter().all(|(known, _)| *known != kind);
        if is_new && self.ended.len() >= KINDS_MAX {
            kind.forget_key();
        }
        match self.ended.iter_mut().find(|(known, _)| *known == kind) {
            Some((_, bursts)) => bursts.push(burst),
            None => self.ended.push((kind, vec![burst])),
        }
    }

    /// Replaces the list of requests that have no response yet.
    pub(crate) fn set_pending(&mut self, pending: Vec<(RequestKind, Burst)>) {
        self.pending = pending;
    }

    /// Returns all requests, in the order in which they began.
    pub(crate) fn in_order<'a>(&'a self) -> Vec<Seen<'a>> {
        let ended = self.ended.iter().flat_map(|(kind, all)| all.iter().map(move |it| (kind, it)));
        let pending = self.pending.iter().map(|(kind, burst)| (kind, burst));
        let targets = self.alias_targets();
        let seen = |(kind, burst): (&'a RequestKind, &'a Burst)| {
            let name = kind.key.name.as_deref();
            let key = name.and_then(|name| targets.get(name).copied()).or(name);
            Seen { kind, burst, key }
        };
        let mut all: Vec<_> = ended.chain(pending).map(seen).collect();
        all.sort_by_key(|seen| seen.burst.began_ms);
        all
    }

    /// Returns the key ID behind each alias that has worked. Failed requests name only the alias.
    fn alias_targets(&self) -> BTreeMap<&str, &str> {
        let successes =
            self.ended.iter().map(|(kind, _)| kind).filter(|it| it.reply == Reply::Success);
        let mut targets = BTreeMap::new();
        for (alias, id) in
            successes.filter_map(|it| it.key.alias.as_ref().zip(it.key.name.as_ref()))
        {
            targets.entry(alias.as_str()).or_insert(id.as_str());
        }
        targets
    }
}

/// A burst with its kind.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen<'a> {
    pub(crate) kind: &'a RequestKind,
    pub(crate) burst: &'a Burst,
    /// Its key, by the same name however the requests have named it.
    pub(crate) key: Option<&'a str>,
}

impl<'a> Seen<'a> {
    pub(crate) fn is_success(&self) -> bool {
        self.kind.reply == Reply::Success
    }

    /// Returns the error code of a refusal.
    pub(crate) fn refusal(&self) -> Option<&'a str> {
        match &self.kind.reply {
            Reply::Refusal { code, .. } => Some(code),
            Reply::Success | Reply::Throttled | Reply::Failure | Reply::Pending => None,
        }
    }
}
