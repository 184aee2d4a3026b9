//! The requests of the clients and their results. Times count from the start of the run.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::tally::Outcome;

/// One read or write of a register. A register is the description of a KMS key, which contains a
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Access {
    /// The kind of access.
    pub action: Action,
    /// The time of the request.
    pub asked: Duration,
    /// The time of the response; `None` if the result is unknown. A write with an unknown result
    /// may have taken effect.
    pub answered: Option<Duration>,
}

/// A read or write of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Action {
    /// Writes this number. Each number is written only once.
    Write(u64),
    /// Reads a register that contains this number.
    Read(u64),
}

/// A period of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    /// The start of the period.
    pub from: Duration,
    /// The end of the period.
    pub to: Duration,
}

/// A ciphertext that was acknowledged.
#[derive(Clone, Debug)]
pub struct Message {
    /// The plaintext.
    pub plaintext: String,
    /// The ciphertext from the service.
    pub ciphertext: Vec<u8>,
}

/// The requests of all clients during a run, and their results.
#[derive(Debug, Default, Serialize)]
pub struct History {
    /// The reads and writes of each register, by key ID.
    pub registers: BTreeMap<String, Vec<Access>>,
    /// The request times of successful encryptions, by key ID, for keys that are disabled during
    /// the run.
    pub uses: BTreeMap<String, Vec<Duration>>,
    /// The time from the response to DisableKey to the last use of the key that was tried, by key
    /// ID. These keys are never enabled again.
    pub disabled: BTreeMap<String, Span>,
    /// How long after DisableKey a use is tolerated. Only a leader of version 0.4.0 needs any time.
    #[serde(skip)]
    pub revocation_delay: Duration,
    /// Ciphertexts that must stay decryptable.
    #[serde(skip)]
    pub messages: Vec<Message>,
    /// The ciphertexts that a Region or node has not decrypted.
    pub undecrypted: Vec<String>,
    /// Number of deleted access keys that were tried at the end.
    pub deleted_access_keys: usize,
    /// The deleted access keys that a Region has accepted.
    pub revived: Vec<String>,
    /// The acknowledged changes of one multi-Region key, with the Region that has acknowledged
    /// each.
    pub claims: Vec<(String, Span)>,
    /// Refusals of requests that are allowed and possible.
    pub refusals: Vec<String>,
    /// The times of acknowledged writes.
    pub writes: Vec<Duration>,
    /// Number of requests with a known result.
    pub answered: u64,
    /// Number of requests with an unknown result.
    pub unanswered: u64,
}

impl History {
    /// Counts a request.
    pub fn count(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Success | Outcome::Refusal => self.answered += 1,
            Outcome::Failure => self.unanswered += 1,
        }
    }

    /// Adds the history of another client.
    pub fn merge(&mut self, other: Self) {
        for (key_id, accesses) in other.registers {
            self.registers.entry(key_id).or_default().extend(accesses);
        }
        for (key_id, uses) in other.uses {
            self.uses.entry(key_id).or_default().extend(uses);
        }
        self.disabled.extend(other.disabled);
        self.messages.extend(other.messages);
        self.undecrypted.extend(other.undecrypted);
        self.deleted_access_keys += other.deleted_access_keys;
        self.revived.extend(other.revived);
        self.claims.extend(other.claims);
        self.refusals.extend(other.refusals);
        self.writes.extend(other.writes);
        self.answered += other.answered;
        self.unanswered += other.unanswered;
    }

    /// Returns the longest time between two acknowledged writes.
    #[must_use]
    pub fn longest_pause(&self) -> Duration {
        let mut writes = self.writes.clone();
        writes.sort_unstable();
        writes.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap_or_default()
    }
}
