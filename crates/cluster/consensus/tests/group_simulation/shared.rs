//! What all nodes, clients and the driver of one simulation share. They run on one thread.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meridian_fuzz_support::{Reached, Seed};
use meridian_ledger::Ledger;
use parking_lot::Mutex;

use crate::network::Mail;
use crate::workload::Keys;

/// The time by which turmoil advances all hosts in one step.
pub(crate) const TICK: Duration = Duration::from_millis(5);

/// A change of the members that the operator wants. The leader carries it out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberChange {
    Add(u64),
    Remove(u64),
    Transfer(u64),
}

pub(crate) struct Shared {
    nanos: AtomicU64,
    random: Mutex<Seed>,
    pub(crate) ledger: Mutex<Ledger>,
    pub(crate) keys: Mutex<Keys>,
    pub(crate) mail: Mutex<Mail>,
    /// The first committed entry that any node had at each index.
    pub(crate) history: Mutex<BTreeMap<u64, Bytes>>,
    pub(crate) violations: Mutex<Vec<String>>,
    pub(crate) reached: Mutex<Reached>,
    pub(crate) member_change: Mutex<Option<MemberChange>>,
    /// While this is set, clients send no requests.
    pub(crate) is_idle: AtomicBool,
    /// The nodes whose clients have yet to read every key at the end of the run.
    pub(crate) final_readers: Mutex<BTreeSet<u64>>,
}

impl Shared {
    pub(crate) fn new(random: Seed, first_key: u64) -> Self {
        Self {
            nanos: AtomicU64::new(0),
            random: Mutex::new(random),
            ledger: Mutex::default(),
            keys: Mutex::new(Keys::starting_at(first_key)),
            mail: Mutex::default(),
            history: Mutex::default(),
            violations: Mutex::default(),
            reached: Mutex::default(),
            member_change: Mutex::default(),
            is_idle: AtomicBool::new(false),
            final_readers: Mutex::default(),
        }
    }

    /// Returns the true time. Each call returns a later one, so it also orders events in one step.
    pub(crate) fn now(&self) -> Duration {
        Duration::from_nanos(self.nanos.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn set_time(&self, elapsed: Duration) {
        self.nanos.store(elapsed.as_nanos().try_into().unwrap(), Ordering::Relaxed);
    }

    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.random.lock().below(bound)
    }

    pub(crate) fn millis_below(&self, bound: u64) -> Duration {
        Duration::from_millis(self.below(bound))
    }

    pub(crate) fn pick<T: Copy>(&self, choices: &[T]) -> Option<T> {
        (!choices.is_empty()).then(|| *self.random.lock().pick(choices))
    }

    pub(crate) fn count(&self, event: &'static str) {
        *self.reached.lock().entry(event).or_default() += 1;
    }

    pub(crate) fn violate(&self, text: &str) {
        self.violations.lock().push(format!("at {:.3?}, {text}", self.now()));
    }

    /// Checks that all nodes commit the same entry at each index.
    pub(crate) fn note_committed(&self, node: u64, index: u64, entry: &Bytes) {
        if *self.history.lock().entry(index).or_insert_with(|| entry.clone()) != *entry {
            self.violate(&format!("node {node} committed a second entry at index {index}"));
        }
    }
}
