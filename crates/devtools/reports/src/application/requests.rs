//! The application's requests as the gateway saw them.

use std::collections::BTreeMap;

use meridian_faults::traffic::{Burst, KINDS_MAX, Reply, RequestKind, Work};
use serde::Serialize;

use crate::tally::Tally;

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
            let target = |name| {
                let targets = targets.get(name)?;
                targets.get(kind.region.as_str()).or(targets.values().next()).copied()
            };
            let key = name.and_then(target).or(name);
            Seen { kind, burst, key }
        };
        let mut all: Vec<_> = ended.chain(pending).map(seen).collect();
        all.sort_by_key(|seen| seen.burst.began_ms);
        all
    }

    /// Returns the key ID behind each alias, in each Region in which it has worked. Failed requests
    /// name only the alias.
    fn alias_targets(&self) -> BTreeMap<&str, BTreeMap<&str, &str>> {
        let mut targets: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for (kind, _) in self.ended.iter().filter(|(kind, _)| kind.reply == Reply::Success) {
            if let Some((alias, id)) = kind.key.alias.as_deref().zip(kind.key.name.as_deref()) {
                targets.entry(alias).or_default().entry(kind.region.as_str()).or_insert(id);
            }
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

    /// Returns whether it neither uses a key nor changes anything.
    pub(crate) fn is_read(&self) -> bool {
        let verbs = ["Get", "List", "Simulate"];
        self.kind.work == Work::Reads || verbs.iter().any(|it| self.kind.operation.starts_with(it))
    }

    /// Returns whether a Region has refused it because it has no such key or alias.
    pub(crate) const fn lacks_key(&self) -> bool {
        matches!(self.kind.reply, Reply::Refusal { is_key_missing: true, .. })
    }

    /// Returns the error code of a refusal.
    pub(crate) fn refusal(&self) -> Option<&'a str> {
        match &self.kind.reply {
            Reply::Refusal { code, .. } => Some(code),
            Reply::Success | Reply::Throttled | Reply::Failure | Reply::Pending => None,
        }
    }
}

/// Returns the tally of a burst of requests with this reply.
pub(crate) fn tally(burst: &Burst, reply: &Reply) -> Tally {
    let empty = Tally { last_ms: burst.last_end_ms(), ..Tally::default() };
    match reply {
        Reply::Success => Tally {
            successes: burst.count,
            slowest_us: burst.slowest_us,
            first_success_ms: Some(burst.first_end_ms),
            last_success_ms: Some(burst.last_end_ms()),
            ..empty
        },
        Reply::Refusal { .. } => Tally { refusals: burst.count, ..empty },
        Reply::Throttled | Reply::Failure => {
            Tally { failures: burst.count, failing_since_ms: Some(burst.began_ms), ..empty }
        }
        Reply::Pending => empty,
    }
}
