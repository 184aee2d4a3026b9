//! The checksums of the state after its newest entries, which show whether two nodes differ.
//!
//! Applying the same entries gives the same state, byte for byte. Different checksums at the same
//! index therefore mean different histories, a bug or damaged memory.
//!
//! Each entry reports how it changes the checksum, which costs little. All rows are read only on
//! another thread: after a state was loaded, and from time to time to find damaged memory.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_state::RegionState;
use parking_lot::{Mutex, MutexGuard};

use crate::folder::disk::Disk;

/// The number of entries for which the checksum is kept. A node that lags by more is compared once
/// it has caught up.
const KEPT: usize = 4096;

/// Minimum distance between two readings of all rows, in entries. With more keys the distance is
/// the next power of two above their number, so that each applied entry costs only a few rows.
const INTERVAL_MIN: u64 = 1024;
/// A state with few keys can still be large, so this much data counts like one key.
const BYTES_PER_KEY: usize = 2 << 10;

/// The checksum of all rows of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateChecksum {
    /// The last entry that the state contains.
    pub index: u64,
    /// Its [`RegionState::checksum`].
    pub checksum: u64,
}

/// The checksums of one node. Clones share them.
#[derive(Clone, Debug)]
pub struct Checksums {
    known: Arc<Mutex<Known>>,
    disk: Disk,
}

#[derive(Debug, Default)]
struct Known {
    /// The number of states that were loaded, so that a reading of a replaced one is ignored.
    loads: u64,
    /// The checksum of the loaded state; `None` until its rows have been read.
    base: Option<u64>,
    /// The newest indexes, each with the sum of the changes since the state was loaded.
    changes: VecDeque<(u64, u64)>,
    is_reading: bool,
}

impl Checksums {
    pub(crate) fn new(disk: Disk) -> Self {
        Self { known: Arc::default(), disk }
    }

    /// Returns the checksum after the last applied entry, if it is known yet.
    #[must_use]
    pub fn newest(&self) -> Option<StateChecksum> {
        let index = self.lock().changes.back()?.0;
        self.at(index)
    }

    /// Returns the checksum after the entry at `index`, if it is one of the newest.
    #[must_use]
    pub fn at(&self, index: u64) -> Option<StateChecksum> {
        let known = self.lock();
        let position = known.changes.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        Some(StateChecksum { index, checksum: known.base?.wrapping_add(known.changes[position].1) })
    }

    /// Begins again with a state that was loaded, and contains all entries up to `index`.
    pub(crate) fn loaded(&self, state: &RegionState, index: u64) {
        let mut known = self.lock();
        let changes = VecDeque::from([(index, 0)]);
        *known = Known { loads: known.loads + 1, changes, ..Known::default() };
        self.read_rows(known, state, 0);
    }

    /// Records that the entry at `index` has changed the checksum by `change`.
    pub(crate) fn applied(&self, state: &RegionState, index: u64, change: u64) {
        let mut known = self.lock();
        let sum = known.changes.back().map_or(0, |(_, sum)| *sum).wrapping_add(change);
        if known.changes.len() == KEPT {
            known.changes.pop_front();
        }
        known.changes.push_back((index, sum));
        if is_reading_due(state, index) && !known.is_reading {
            self.read_rows(known, state, sum);
        }
    }

    /// Starts to read all rows of `state`, whose changes since the load add up to `sum`.
    fn read_rows(&self, mut known: MutexGuard<'_, Known>, state: &RegionState, sum: u64) {
        known.is_reading = true;
        let loads = known.loads;
        drop(known);
        let state = state.clone();
        let checksums = self.clone();
        let read = move || checksums.set_base(loads, state.checksum().wrapping_sub(sum));
        if let Err(error) = self.disk.spawn("state-checksum", read) {
            tracing::warn!(%error, "the checksum of the state cannot be computed yet");
            self.lock().is_reading = false;
        }
    }

    fn set_base(&self, loads: u64, base: u64) {
        let mut known = self.lock();
        if known.loads != loads {
            return;
        }
        known.is_reading = false;
        if known.base.replace(base).is_some_and(|former| former != base) {
            tracing::error!("the state has changed without a command; the memory may be damaged");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }
}

fn is_reading_due(state: &RegionState, index: u64) -> bool {
    let size = || state.total_keys().max(state.total_stored_bytes() / BYTES_PER_KEY);
    index.is_multiple_of(INTERVAL_MIN) && index.is_multiple_of(interval(size()))
}

fn interval(keys: usize) -> u64 {
    (keys as u64).next_power_of_two().max(INTERVAL_MIN)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use meridian_model::{Partition, Timestamp};
    use meridian_state::{Command, Op, apply};

    use super::*;

    #[test]
    fn larger_states_are_read_less_often() {
        assert_eq!([0, 1_000, 1_025, 1_000_000].map(interval), [1_024, 1_024, 2_048, 1 << 20]);
    }

    #[test]
    fn a_change_that_no_entry_reports_is_found_by_the_next_reading() {
        let checksums = Checksums::new(Disk::simulated(Path::new("unused")));
        let mut state = RegionState::new("us-east-1".parse().unwrap(), Partition::Aws);
        checksums.loaded(&state, 1_021);
        let mut tick = |index: u64, is_reported: bool| {
            let applied =
                apply(&mut state, &Command { at: Timestamp::from_millis(index), op: Op::Tick });
            checksums.applied(&state, index, if is_reported { applied.checksum_change } else { 0 });
            checksums.newest() == Some(StateChecksum { index, checksum: state.checksum() })
        };
        assert!(tick(1_022, true));
        assert!(!tick(1_023, false));
        assert!(tick(1_024, true));
        assert!(checksums.at(1_021).is_some() && checksums.at(1_020).is_none());
    }
}
