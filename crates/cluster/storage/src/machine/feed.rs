//! The rows that the newest log entries have changed, kept in memory for the continuous backup.
//!
//! Each entry becomes one record. With big-endian numbers, that is its index (u64), the Region's
//! time (u64), the number of changes (u32), and for each change the row's id and value, both after
//! their length (u32). A deleted row has the length `u32::MAX` and no value.
//!
//! Always true: the feed has consecutive entries, and replaying them on the state before the first
//! gives the state after the last, except that last uses of keys can be an hour older.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use meridian_state::records::survival::Worth;
use meridian_state::{RegionState, RowChange};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Enough for the entries that a node replays before its backups start.
const INITIAL_BYTES_MAX: usize = 1 << 20;
/// A busy key's last use changes every few seconds, which would outweigh all other changes.
const LAST_USE_INTERVAL_MS: u64 = 3_600_000;
const DELETED: u32 = u32::MAX;

/// A point in the history of a Raft group. The time tells two histories apart that have the same
/// number of entries, as after a rollback of all disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Moment {
    /// The index of the last entry.
    pub index: u64,
    /// The Region's time after that entry, in milliseconds since 1970.
    pub at_ms: u64,
}

/// A moment with running totals, so that two marks of one feed show what happened in between.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark {
    /// The moment.
    pub moment: Moment,
    /// The number of entries that changed more than the time and last uses.
    pub changes: u64,
    /// The number of new versions of key material.
    pub materials: u64,
}

/// The newest state, and exactly its place in the feed.
#[derive(Clone, Debug)]
pub struct Head {
    /// The state.
    pub state: Arc<RegionState>,
    /// Its last entry.
    pub mark: Mark,
}

/// The changes of one log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The entry.
    pub moment: Moment,
    /// Its changed rows, in order.
    pub changes: Vec<RowChange>,
}

/// The feed of one node. Clones share it.
#[derive(Clone, Debug)]
pub struct Feed(Arc<Mutex<Recent>>);

#[derive(Debug)]
struct Recent {
    /// Never empty. The first one only marks where the feed begins.
    entries: VecDeque<(Mark, Vec<u8>)>,
    bytes: usize,
    bytes_max: usize,
    head: Head,
    /// The rows of last uses that were recorded in `use_interval`.
    recorded_uses: HashSet<Vec<u8>>,
    use_interval: u64,
}

impl Feed {
    /// Begins a feed after `state`, which contains all entries up to `index`.
    #[must_use]
    pub fn new(state: Arc<RegionState>, index: u64) -> Self {
        let mark = Mark { moment: moment_of(&state, index), ..Mark::default() };
        Self(Arc::new(Mutex::new(Recent {
            entries: VecDeque::from([(mark, Vec::new())]),
            bytes: 0,
            bytes_max: INITIAL_BYTES_MAX,
            head: Head { state, mark },
            recorded_uses: HashSet::new(),
            use_interval: 0,
        })))
    }

    /// Keeps about this much of the newest entries from now on.
    pub fn keep(&self, bytes_max: usize) {
        self.0.lock().bytes_max = bytes_max;
    }

    /// Adds the next entry, which has led to `state`.
    pub fn record(&self, state: &RegionState, index: u64, changes: &[RowChange]) {
        let mut recent = self.0.lock();
        let mut mark = Mark { moment: moment_of(state, index), ..recent.last() };
        let kept: Vec<&RowChange> =
            changes.iter().filter(|change| recent.is_recorded(change, mark.moment)).collect();
        let count = |worth| kept.iter().filter(|change| change.worth() == worth).count() as u64;
        let materials = count(Worth::KeyMaterial);
        mark.materials += materials;
        mark.changes += u64::from(materials + count(Worth::Other) > 0);
        recent.push(mark, encode(mark.moment, &kept));
    }

    /// Makes `state`, which contains all recorded entries, the head.
    pub fn publish(&self, state: Arc<RegionState>) {
        let mut recent = self.0.lock();
        let head = Head { state, mark: recent.last() };
        let former = std::mem::replace(&mut recent.head, head);
        drop(recent);
        drop(former); // may free much memory
    }

    /// Begins again after a snapshot, whose changes are unknown.
    pub(crate) fn restart(&self, state: &RegionState, index: u64) {
        let mut recent = self.0.lock();
        let last = recent.last();
        let mark = Mark { moment: moment_of(state, index), changes: last.changes + 1, ..last };
        recent.entries = VecDeque::from([(mark, Vec::new())]);
        recent.bytes = 0;
    }

    /// Returns the newest published state.
    #[must_use]
    pub fn head(&self) -> Head {
        self.0.lock().head.clone()
    }

    /// Returns the mark of the entry at `index`, if the feed has everything after it.
    #[must_use]
    pub fn mark(&self, index: u64) -> Option<Mark> {
        let recent = self.0.lock();
        recent.entries.get(recent.position(index)?).map(|(mark, _)| *mark)
    }

    /// Returns the first entry after `mark` that counts as a change, if the feed still has it.
    #[must_use]
    pub fn first_change_after(&self, mark: Mark) -> Option<Moment> {
        let recent = self.0.lock();
        let position = recent.entries.partition_point(|(entry, _)| entry.changes <= mark.changes);
        recent.entries.get(position).filter(|_| position > 0).map(|(entry, _)| entry.moment)
    }

    /// Returns the records after the entry `after`, with the mark of the last one. They end at
    /// `through`, or once they have `bytes_max`. `None` if the feed no longer has them.
    #[must_use]
    pub fn read(&self, after: u64, through: u64, bytes_max: usize) -> Option<(Vec<u8>, Mark)> {
        let recent = self.0.lock();
        let position = recent.position(after)?;
        let (mut last, mut records) = (recent.entries.get(position)?.0, Vec::new());
        for (mark, record) in recent.entries.range(position + 1..) {
            if mark.moment.index > through || records.len() >= bytes_max {
                break;
            }
            records.extend_from_slice(record);
            last = *mark;
        }
        Some((records, last))
    }
}

impl Recent {
    fn last(&self) -> Mark {
        self.entries.back().expect("the feed is never empty").0
    }

    fn position(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.entries.front()?.0.moment.index)?).ok()
    }

    fn is_recorded(&mut self, change: &RowChange, moment: Moment) -> bool {
        if change.worth() != Worth::LastUse {
            return true;
        }
        let interval = moment.at_ms / LAST_USE_INTERVAL_MS;
        if std::mem::replace(&mut self.use_interval, interval) != interval {
            self.recorded_uses.clear();
        }
        self.recorded_uses.insert(change.key.clone())
    }

    fn push(&mut self, mark: Mark, record: Vec<u8>) {
        // The log begins with the index 0, which an empty state has too.
        if mark.moment.index != self.last().moment.index + 1 {
            self.entries.clear();
            self.bytes = 0;
        }
        self.bytes += weight(&record);
        self.entries.push_back((mark, record));
        while self.bytes > self.bytes_max && self.entries.len() > 2 {
            let (_, oldest) = self.entries.pop_front().expect("there are several entries");
            self.bytes = self.bytes.saturating_sub(weight(&oldest));
        }
    }
}

fn weight(record: &[u8]) -> usize {
    record.len() + size_of::<(Mark, Vec<u8>)>()
}

fn moment_of(state: &RegionState, index: u64) -> Moment {
    Moment { index, at_ms: state.clock().as_millis() }
}

fn encode(moment: Moment, changes: &[&RowChange]) -> Vec<u8> {
    let length = |count: usize| u32::try_from(count).expect("rows and commands are limited");
    let bytes =
        |change: &&RowChange| 8 + change.key.len() + change.value.as_ref().map_or(0, Vec::len);
    let mut record = Vec::with_capacity(20 + changes.iter().map(bytes).sum::<usize>());
    record.put_u64(moment.index);
    record.put_u64(moment.at_ms);
    record.put_u32(length(changes.len()));
    for RowChange { key, value } in changes {
        record.put_u32(length(key.len()));
        record.put_slice(key);
        record.put_u32(value.as_ref().map_or(DELETED, |value| length(value.len())));
        record.put_slice(value.as_deref().unwrap_or_default());
    }
    record
}

impl Record {
    /// Decodes the result of [`Feed::read`]. `None` if the bytes are something else.
    #[must_use]
    pub fn decode_all(mut bytes: &[u8]) -> Option<Vec<Self>> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let moment =
                Moment { index: bytes.try_get_u64().ok()?, at_ms: bytes.try_get_u64().ok()? };
            let changes = (0..bytes.try_get_u32().ok()?).map(|_| take_change(&mut bytes));
            records.push(Self { moment, changes: changes.collect::<Option<_>>()? });
        }
        Some(records)
    }
}

fn take_change(bytes: &mut &[u8]) -> Option<RowChange> {
    let length = bytes.try_get_u32().ok()?;
    let key = bytes.split_off(..length as usize)?.to_vec();
    let value = match bytes.try_get_u32().ok()? {
        DELETED => None,
        length => Some(bytes.split_off(..length as usize)?.to_vec()),
    };
    Some(RowChange { key, value })
}

#[cfg(test)]
mod tests {
    use meridian_model::Partition;

    use super::*;

    fn feed() -> (Feed, Arc<RegionState>) {
        let state = Arc::new(RegionState::new("us-east-1".parse().unwrap(), Partition::Aws));
        (Feed::new(Arc::clone(&state), 10), state)
    }

    fn put(table: u8) -> RowChange {
        RowChange { key: vec![table, 7], value: Some(vec![1; 100]) }
    }

    #[test]
    fn records_come_back_as_they_were_applied() {
        let (feed, state) = feed();
        let changes = vec![put(3), RowChange { key: vec![2, 7], value: None }];
        feed.record(&state, 11, &changes);
        feed.record(&state, 12, &[]);
        let (bytes, last) = feed.read(10, 11, usize::MAX).unwrap();
        assert_eq!(Record::decode_all(&bytes), Some(vec![Record { moment: last.moment, changes }]));
        assert_eq!((last.moment.index, last.changes, last.materials), (11, 1, 1));
        assert!((1..bytes.len()).all(|length| Record::decode_all(&bytes[..length]).is_none()));
    }

    #[test]
    fn a_busy_key_adds_one_last_use_and_no_change() {
        let (feed, state) = feed();
        (11..=20).for_each(|index| feed.record(&state, index, &[put(13)]));
        let (bytes, last) = feed.read(10, 20, usize::MAX).unwrap();
        let records = Record::decode_all(&bytes).unwrap();
        assert_eq!(records.iter().map(|record| record.changes.len()).sum::<usize>(), 1);
        assert_eq!(last.changes, 0);
    }

    #[test]
    fn a_reader_that_falls_behind_gets_nothing_rather_than_a_gap() {
        let (feed, state) = feed();
        feed.keep(1_000);
        (11..=100).for_each(|index| feed.record(&state, index, &[put(2)]));
        assert!(feed.read(10, 100, usize::MAX).is_none());
        assert_eq!(feed.first_change_after(feed.mark(98).unwrap()).unwrap().index, 99);
        feed.restart(&state, 200);
        assert!(feed.read(100, 200, usize::MAX).is_none());
    }
}
