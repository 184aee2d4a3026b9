//! The growth of the Raft log since the last snapshot, in bytes.
//!
//! The engine triggers snapshots by the number of entries, but the size of an entry ranges from 36
//! bytes to some megabytes. The log can be purged only after a snapshot, so a second trigger by
//! size limits the size of the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// Growth in bytes since the last snapshot after which the next one is due, regardless of the
/// number of entries.
///
/// Large enough that a snapshot of a million keys writes only a small multiple of the bytes that
/// changed. Small enough that a start reads the whole log in about a second.
pub(crate) const GROWTH_MAX: u64 = 256 * 1024 * 1024;

/// Bytes that the log needs for an entry in addition to its payload, including the record of its
/// commit.
const RECORD_OVERHEAD: u64 = 46 + 36;

/// The growth of the log. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LogGrowth(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The last entry in the log when it was opened. Entries up to this one are already in
    /// `total`.
    counted: u64,
    /// Bytes of all entries so far. A purge does not reduce it.
    total: AtomicU64,
    /// The value of [`Inner::total`] for the state in the last snapshot.
    at_snapshot: AtomicU64,
    due: Notify,
}

impl LogGrowth {
    /// Starts with a log of `size` bytes that ends at entry `last`. All of it counts as growth,
    /// because the size of the log at the last snapshot is not stored.
    pub(crate) fn new(size: u64, last: u64) -> Self {
        let inner = Inner {
            counted: last,
            total: AtomicU64::new(size),
            at_snapshot: AtomicU64::new(0),
            due: Notify::new(),
        };
        let growth = Self(Arc::new(inner));
        growth.notify_if_due();
        growth
    }

    /// Counts an applied entry.
    pub(crate) fn add(&self, index: u64, payload: usize) {
        if index <= self.0.counted {
            return;
        }
        let was_due = self.is_due();
        self.0.total.fetch_add(payload as u64 + RECORD_OVERHEAD, Ordering::AcqRel);
        if !was_due {
            self.notify_if_due();
        }
    }

    /// Returns the growth since the last snapshot in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.total().saturating_sub(self.0.at_snapshot.load(Ordering::Acquire))
    }

    /// Returns whether the log has grown enough for a snapshot.
    pub(crate) fn is_due(&self) -> bool {
        self.bytes() > GROWTH_MAX
    }

    /// Returns the value to pass to [`LogGrowth::snapshot_done`] after the current state was
    /// written to a snapshot.
    pub(crate) fn total(&self) -> u64 {
        self.0.total.load(Ordering::Acquire)
    }

    /// Records that a snapshot contains all entries up to `total`.
    pub(crate) fn snapshot_done(&self, total: u64) {
        self.0.at_snapshot.fetch_max(total, Ordering::AcqRel);
        self.notify_if_due();
    }

    /// Waits until the log has grown enough for a snapshot.
    pub(crate) async fn wait_until_due(&self) {
        self.0.due.notified().await;
    }

    fn notify_if_due(&self) {
        if self.is_due() {
            self.0.due.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn growth_is_counted_from_the_state_of_the_last_snapshot() {
        let growth = LogGrowth::new(1_000, 7);
        growth.add(7, usize::MAX / 2); // included in the 1,000
        assert_eq!(growth.bytes(), 1_000);
        assert!(growth.wait_until_due().now_or_never().is_none());
        let half = usize::try_from(GROWTH_MAX / 2).unwrap();
        growth.add(8, half);
        let total = growth.total();
        growth.add(9, half);
        assert!(growth.is_due());
        assert!(growth.wait_until_due().now_or_never().is_some());
        growth.snapshot_done(total);
        assert!(!growth.is_due());
        assert!(growth.wait_until_due().now_or_never().is_none());
        growth.add(10, half);
        assert!(growth.wait_until_due().now_or_never().is_some());
        growth.snapshot_done(total); // an older snapshot changes nothing
        assert!(growth.is_due());
    }
}
