//! A bounded cache of prepared key material. A full cache drops the least recently used entry.
//! Dropped material wipes itself.

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use meridian_model::{KeyId, KeyMaterialId};
use meridian_state::RegionState;
use meridian_state::rules::key_states::Requirement;
use parking_lot::Mutex;

/// A version of a key.
pub(super) type Slot = (KeyId, KeyMaterialId);

#[derive(Debug)]
pub(super) struct Cache<T>(Mutex<Content<T>>);

#[derive(Debug)]
struct Content<T> {
    entries: LruCache<Slot, Arc<T>>,
    /// The entries that are newer than the last check. They may come from any earlier state.
    unchecked: HashSet<Slot>,
}

impl<T> Cache<T> {
    pub(super) fn new(capacity: NonZeroUsize) -> Self {
        let mut entries = LruCache::unbounded(); // reserves no memory in advance
        entries.resize(capacity);
        Self(Mutex::new(Content { entries, unchecked: HashSet::new() }))
    }

    pub(super) fn get(&self, slot: Slot) -> Option<Arc<T>> {
        self.0.lock().entries.get(&slot).cloned()
    }

    pub(super) fn contains(&self, slot: Slot) -> bool {
        self.0.lock().entries.contains(&slot)
    }

    pub(super) fn put(&self, slot: Slot, prepared: T) -> Arc<T> {
        let prepared = Arc::new(prepared);
        let mut content = self.0.lock();
        let evicted = content.entries.push(slot, Arc::clone(&prepared));
        if let Some((slot, _)) = &evicted {
            content.unchecked.remove(slot);
        }
        content.unchecked.insert(slot);
        drop(content);
        drop(evicted); // wiped outside of the lock
        prepared
    }

    /// Drops what `state` doesn't let anybody use. Only new entries and those that have `changed`
    /// since the last call can be affected.
    pub(super) fn forget_unusable(&self, changed: &[Slot], state: &RegionState) {
        // Every cryptographic operation needs the lock, so it isn't held during the checks.
        let unchecked = std::mem::take(&mut self.0.lock().unchecked);
        for slot in changed.iter().chain(&unchecked) {
            if !is_usable(*slot, state) {
                self.0.lock().entries.pop(slot);
            }
        }
    }
}

fn is_usable((key_id, material_id): Slot, state: &RegionState) -> bool {
    state.key(key_id).is_some_and(|key| Requirement::Usable.allows(state.key_state(key)))
        && state.material(key_id, material_id).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(number: u8) -> Slot {
        (KeyId::multi_region([number; 16]), KeyMaterialId::from_bytes([number; 32]))
    }

    #[test]
    fn a_full_cache_drops_the_least_recently_used() {
        let cache = Cache::new(NonZeroUsize::new(2).expect("not zero"));
        cache.put(slot(1), 1);
        let second = cache.put(slot(2), 2);
        assert_eq!(cache.get(slot(1)).as_deref(), Some(&1));
        cache.put(slot(3), 3);
        assert_eq!([1, 2, 3].map(|number| cache.contains(slot(number))), [true, false, true]);
        assert_eq!(Arc::strong_count(&second), 1);
        assert_eq!(cache.0.lock().unchecked.len(), 2);
    }
}
