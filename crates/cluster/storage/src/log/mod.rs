//! The Raft log, the vote and the committed position. A node must never lose the first two.
//!
//! Built on `raft-log`: one thread appends, one fsync covers a group of writes, and
//! acknowledgements follow the fsync. At start, `raft-log` cuts off an incomplete end of the log.
//! This module first verifies that all acknowledged bytes are before the cut.
//!
//! Always true: nothing is acknowledged before its fsync returned. A write that failed for lack of
//! disk space is repeated when there is space, and one that misses a file after the log was written
//! again. After any other failed write nothing is acknowledged any more, and the engine stops the
//! node.

pub(crate) mod files;
pub(crate) mod flushes;
pub(crate) mod growth;
pub(crate) mod losses;
pub(crate) mod records;
pub(crate) mod recovery;
pub(crate) mod rewrite;
pub(crate) mod scan;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use prometheus_client::metrics::histogram::Histogram;
use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;
use tokio::sync::oneshot;

use crate::StorageError;
use crate::codec::PlainLogId;
use crate::folder::disk::Disk;
use crate::log::files::{DiskFailure, LogFileState, LogFiles, closed};
use crate::log::flushes::Listener;
use crate::log::records::{Records, StoredVote, entry_from_record, entry_to_record};
use crate::raft_types::{Entry, LogId, TypeConfig, Vote};

/// Approximate size of the batches of entries that replication reads, in bytes.
const PORTION_SIZE: usize = 2 * 1024 * 1024;

/// What a node needs to know about its log, apart from the engine. [`LogStore`] is the real log;
/// a simulation brings its own.
pub trait NodeLog: Debug + Send + Sync + 'static {
    /// Returns the range of readable entries: after the last purged one, up to and including the
    /// last one.
    ///
    /// # Errors
    /// If the log is closed.
    fn span(&self) -> io::Result<LogState<TypeConfig>>;

    /// Returns the size of the log's files in bytes.
    ///
    /// # Errors
    /// If the log is closed.
    fn size(&self) -> io::Result<u64>;

    /// Returns whether neither an entry nor a vote was ever written.
    ///
    /// # Errors
    /// If the log is closed.
    fn is_pristine(&self) -> io::Result<bool>;

    /// Returns the histogram of durations from the start of a flush until the records are on stable
    /// storage.
    fn sync_durations(&self) -> Histogram {
        Histogram::new([])
    }

    /// Returns this log if it is stored in files, which may need a repair.
    fn files(&self) -> Option<&LogStore> {
        None
    }

    /// Starts a sync of all records so far, without waiting for it.
    fn begin_sync(&self);

    /// Closes the log: writes pending records, stops the flush thread and releases the folder.
    /// Every later use of any clone returns an error. Blocks the thread until this is done.
    fn close(&self);
}

/// The log of a node. Clones share it.
#[derive(Clone, Debug)]
pub struct LogStore(pub(crate) Arc<LogFiles>);

impl LogStore {
    /// Opens the log in `folder` and cuts off an incomplete end that was never acknowledged.
    ///
    /// # Errors
    /// [`StorageError::LogDamaged`] if acknowledged records cannot be read,
    /// [`StorageError::LogUnreadable`] if the log cannot be opened for another reason.
    pub fn open(folder: &Path) -> Result<Self, StorageError> {
        Self::open_on(folder, Disk::without_reserve(folder)?)
    }

    /// Opens the log with the [`Disk`] of a node, which other data share.
    pub(crate) fn open_on(folder: &Path, disk: Disk) -> Result<Self, StorageError> {
        LogFiles::open(folder, disk).map(Self)
    }

    /// Returns the id of the entry at `index`, if the log contains it.
    pub(crate) fn id_at(&self, index: u64) -> io::Result<Option<LogId>> {
        let entry = self
            .0
            .read_now(|log| log.read(index, index.saturating_add(1)).next().transpose())??;
        Ok(entry.map(|(id, _)| LogId::from(id)))
    }

    /// Adds records and waits until they are on stable storage. `add` returns false if it added
    /// nothing.
    async fn write_durably(
        &self,
        add: impl FnOnce(&mut RaftLog<Records>, &mut DiskFailure) -> io::Result<bool>,
    ) -> io::Result<()> {
        let (sender, durable) = oneshot::channel();
        self.0.write(Listener::Caller(sender), add).await?;
        durable.await.unwrap_or_else(|_| Err(closed()))
    }

    /// Returns entries of the range. Stops after the entry that reaches `bytes_max`, so a non-empty
    /// range gives at least one entry.
    async fn entries(
        &self,
        range: impl RangeBounds<u64>,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        let from = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        if from >= to {
            return Ok(Vec::new());
        }
        self.0.read(|log| read_entries(log, from, to, bytes_max)).await?
    }
}

impl NodeLog for LogStore {
    fn span(&self) -> io::Result<LogState<TypeConfig>> {
        self.0.read_now(span)
    }

    fn size(&self) -> io::Result<u64> {
        self.0.read_now(RaftLog::on_disk_size)
    }

    fn is_pristine(&self) -> io::Result<bool> {
        self.0.read_now(|log| log.log_state().last().is_none() && log.log_state().vote().is_none())
    }

    fn sync_durations(&self) -> Histogram {
        self.0.flushes.durations.clone()
    }

    fn files(&self) -> Option<&LogStore> {
        Some(self)
    }

    fn begin_sync(&self) {
        // A log that is being reopened writes all its records anyway.
        if let Ok(mut slot) = self.0.write_slot()
            && let LogFileState::Open(log) = &mut *slot
        {
            self.0.flush(log, DiskFailure::default(), Listener::Several(Vec::new()));
        }
    }

    fn close(&self) {
        self.0.disk.stop();
        self.0.close();
    }
}

fn read_entries(
    log: &RaftLog<Records>,
    from: u64,
    to: u64,
    bytes_max: usize,
) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    for record in log.read(from, to) {
        let (id, payload) = record?;
        bytes += payload.len();
        entries.push(entry_from_record(id, payload)?);
        if bytes >= bytes_max {
            break;
        }
    }
    Ok(entries)
}

fn span(log: &RaftLog<Records>) -> LogState<TypeConfig> {
    let state = log.log_state();
    LogState {
        last_purged_log_id: state.purged().copied().map(LogId::from),
        last_log_id: state.last().copied().map(LogId::from),
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.entries(range, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.entries(start..end, PORTION_SIZE).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.0.read(|log| log.log_state().vote().copied().map(Vote::from)).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.0.read(span).await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write_durably(|log, disk| {
            disk.store_error(log.save_vote(StoredVote::from(vote))).map(|()| true)
        })
        .await
    }

    /// Stores the committed position, so that a restarted node can apply its entries at once. It is
    /// written with the next entries, or by [`crate::StorageHandle::sync_when_idle`].
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed.as_ref().map(PlainLogId::from) else { return Ok(()) };
        let add = |log: &mut RaftLog<Records>, disk: &mut DiskFailure| {
            let state = log.log_state();
            // Right after a snapshot was installed, the committed position may be after the end of
            // the log.
            if Some(&committed) > state.last() || Some(&committed) <= state.committed() {
                return Ok(());
            }
            disk.store_error(log.commit(committed))
        };
        self.0.add(add).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.0.read(|log| log.log_state().committed().copied().map(LogId::from)).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let records: Vec<_> = entries.into_iter().map(|entry| entry_to_record(&entry)).collect();
        let add = |log: &mut RaftLog<Records>, disk: &mut DiskFailure| {
            records
                .into_iter()
                .try_for_each(|record| disk.store_error(log.append([record])))
                .map(|()| true)
        };
        self.0.write(Listener::Engine(callback), add).await
    }

    /// Waits for the sync, because a snapshot that is installed next must not become durable before
    /// the truncation. Otherwise log and snapshot could contradict each other after a power
    /// failure, and the node could not start.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let keep = last.as_ref().map(PlainLogId::from);
        let add = |log: &mut RaftLog<Records>, disk: &mut DiskFailure| {
            if log.log_state().last().copied() <= keep {
                return Ok(false);
            }
            disk.store_error(log.truncate(keep.map_or(0, |id| id.index + 1))).map(|()| true)
        };
        self.write_durably(add).await
    }

    /// `raft-log` removes files only after the record of the purge is synced and the acknowledged
    /// position is in a later file. Does not wait for that, because the engine sends no heartbeats
    /// meanwhile. If the record is lost, the log only has more entries.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let add = |log: &mut RaftLog<Records>, disk: &mut DiskFailure| {
            disk.store_error(log.purge(PlainLogId::from(&upto))).map(|()| true)
        };
        self.0.write(Listener::Several(Vec::new()), add).await
    }
}

#[cfg(test)]
mod tests;
