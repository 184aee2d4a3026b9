//! Last uses of keys that the leader has not stored yet.
//!
//! The memory is bounded: it contains only the last use of each key, for a limited number of keys.

use std::collections::HashMap;

use meridian_model::KeyId;
use meridian_state::UsageRecord;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// Maximum number of uses in one command. Each takes about 80 bytes, so the command is far below
/// the size limit.
pub(crate) const BATCH_MAX: usize = 1_000;

/// Number of parts of the table. Each has its own lock.
const SHARDS: usize = 64;

/// Maximum number of keys in a shard, about 260,000 in total. If more keys are used between two
/// flushes, their uses are lost.
const KEYS_PER_SHARD: usize = 4_096;

/// Last use of each key on this node that the leader has not stored yet.
#[derive(Debug)]
pub(crate) struct PendingUsage {
    shards: Box<[Mutex<HashMap<KeyId, UsageRecord>>]>,
    /// Notified when a shard is half full, so that the next flush starts early.
    pub(crate) half_full: Notify,
}

impl PendingUsage {
    pub(crate) fn new() -> Self {
        Self { shards: (0..SHARDS).map(|_| Mutex::default()).collect(), half_full: Notify::new() }
    }

    /// Stores one use. Allocates only while the number of used keys grows.
    pub(crate) fn record(&self, used: UsageRecord) {
        let mut shard = self.shard(used.key_id);
        if let Some(known) = shard.get_mut(&used.key_id) {
            if used.is_later_than(known) {
                *known = used;
            }
            return;
        }
        if shard.len() < KEYS_PER_SHARD {
            shard.insert(used.key_id, used);
        }
        if shard.len() * 2 >= KEYS_PER_SHARD {
            self.half_full.notify_one();
        }
    }

    /// Returns the last use of a key, if the leader has not stored it yet.
    pub(crate) fn last(&self, key_id: KeyId) -> Option<UsageRecord> {
        self.shard(key_id).get(&key_id).copied()
    }

    /// Sends all uses with `send`, in batches. Returns false if one of them was not accepted. Later
    /// uses wait for the next flush; otherwise, a key in constant use would be sent without a
    /// pause.
    pub(crate) async fn flush<F>(&self, mut send: impl FnMut(Vec<UsageRecord>) -> F) -> bool
    where
        F: Future<Output = bool>,
    {
        for batch in self.all().chunks(BATCH_MAX) {
            if !send(batch.to_vec()).await {
                return false;
            }
            self.remove_sent(batch);
        }
        true
    }

    /// Returns all uses. They stay in the table until [`Self::remove_sent`].
    fn all(&self) -> Vec<UsageRecord> {
        let mut all = Vec::new();
        for shard in &self.shards {
            all.extend(shard.lock().values());
        }
        all
    }

    /// Removes uses that the leader has accepted, except those of keys that have been used again.
    fn remove_sent(&self, batch: &[UsageRecord]) {
        for used in batch {
            let mut shard = self.shard(used.key_id);
            if shard.get(&used.key_id) == Some(used) {
                shard.remove(&used.key_id);
            }
        }
    }

    fn shard(&self, key_id: KeyId) -> MutexGuard<'_, HashMap<KeyId, UsageRecord>> {
        let at = usize::from(key_id.to_bytes()[16]) % SHARDS; // key IDs are random
        // Every change of a shard is a single step, so the data of a poisoned lock is valid.
        self.shards[at].lock()
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use meridian_model::{KeyLastUsageTrackingOperation, Timestamp};

    use super::*;

    fn used(key: u8, at: u64) -> UsageRecord {
        UsageRecord {
            key_id: KeyId::single_region([key; 16]),
            at: Timestamp::from_millis(at),
            operation: KeyLastUsageTrackingOperation::Encrypt,
            event_id: [key; 16],
            request_id: [key; 16],
        }
    }

    #[test]
    fn the_last_use_of_each_key_is_noted() {
        let pending = PendingUsage::new();
        for at in [5, 9, 7] {
            pending.record(used(1, at));
            pending.record(used(2, at + 1));
        }
        assert_eq!(pending.last(used(1, 0).key_id), Some(used(1, 9)));
        assert_eq!(pending.last(used(2, 0).key_id), Some(used(2, 10)));
        assert_eq!(pending.last(used(3, 0).key_id), None);
    }

    #[test]
    fn sent_uses_are_removed_unless_the_key_was_used_again() {
        let pending = PendingUsage::new();
        pending.record(used(1, 1));
        pending.record(used(2, 1));
        let batch = pending.all();
        assert_eq!(batch.len(), 2);
        pending.record(used(2, 2));
        pending.remove_sent(&batch);
        assert_eq!(pending.all(), [used(2, 2)]);
    }

    #[tokio::test]
    async fn a_key_in_constant_use_is_sent_once_per_flush() {
        let pending = PendingUsage::new();
        pending.record(used(1, 1));
        let mut at = 1;
        let send = |batch: Vec<UsageRecord>| {
            assert_eq!(batch, [used(1, 1)]);
            at += 1;
            pending.record(used(1, at));
            ready(true)
        };
        assert!(pending.flush(send).await);
        assert_eq!(pending.all(), [used(1, 2)]);
    }

    #[tokio::test]
    async fn memory_and_batches_are_bounded() {
        let pending = PendingUsage::new();
        let key_of = |number: u32| KeyId::multi_region(u128::from(number).to_be_bytes());
        for number in 0..u32::try_from(SHARDS * KEYS_PER_SHARD + 1_000).expect("fits in 32 bits") {
            pending.record(UsageRecord { key_id: key_of(number), ..used(1, 1) });
        }
        let kept: usize = pending.shards.iter().map(|shard| shard.lock().len()).sum();
        assert_eq!(kept, SHARDS * KEYS_PER_SHARD);
        let mut batches = 0;
        let send = |batch: Vec<UsageRecord>| {
            assert!(batch.len() <= BATCH_MAX);
            batches += 1;
            ready(true)
        };
        assert!(pending.flush(send).await);
        assert_eq!(batches, (SHARDS * KEYS_PER_SHARD).div_ceil(BATCH_MAX));
        assert_eq!(pending.all(), []);
    }
}
