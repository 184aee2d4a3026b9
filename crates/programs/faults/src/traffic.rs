//! The requests of an application, as the gateway records them during a failover test.

use serde::{Deserialize, Serialize};

/// Requests that begin within this time form one [`Burst`].
pub const BURST_MS: u64 = 50;

/// The number of kinds up to which each key has its own.
pub const KINDS_MAX: usize = 512;

/// Kinds of requests that fail for different reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Work {
    /// Encrypt, Decrypt, Sign and so on.
    Cryptography,
    /// Other requests that change nothing.
    Reads,
    /// Changes in one Region.
    Changes,
    /// Changes that only the primary of a multi-Region key accepts.
    SharedChanges,
    /// Requests to IAM.
    Iam,
}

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
    /// Whether they have made up for earlier errors.
    pub retry: Retry,
}

/// Whether a success has the same data as an earlier request that went wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Retry {
    /// It hasn't.
    No,
    /// It has, but the application often sends that data, so it may belong to another job.
    Possible,
    /// It has, and that data hadn't succeeded before.
    Certain,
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

    /// Returns the end of the last request, in milliseconds.
    #[must_use]
    pub const fn last_end_ms(&self) -> u64 {
        self.last_end_us / 1_000
    }
}
