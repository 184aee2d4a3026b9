//! The files of the log, which are open, being reopened after the disk was full, or closed.
//!
//! `raft-log` changes its state in memory first and writes to the disk later. Its writer stops
//! permanently at the first failed write, while the state in memory stays complete and readable.
//! Therefore the node survives a full disk: the missing records are written again as soon as there
//! is space (see [`crate::log::recovery`]). It survives the loss of its files in a similar way (see
//! [`crate::log::rewrite`]). After every other failure the log cannot be used any more.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use parking_lot::Mutex;
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::codeq::OffsetSize;
use raft_log::{RaftLog, Segment};
use tokio::sync::Notify;

use crate::StorageError;
use crate::error::is_out_of_space;
use crate::folder::disk::Disk;
use crate::folder::file_id::FileId;
use crate::log::flushes::{AcknowledgedPosition, FlushCallback, Flushes, Listener};
use crate::log::records::Records;
use crate::log::recovery::Unwritten;
use crate::log::rewrite;
use crate::log::scan::{check_acknowledged_records, sync_last_files};

/// Size in bytes at which a log file is closed and the next one begins. Small, because a purge
/// removes whole files only and because a file is read into memory at start.
pub(crate) const CHUNK_SIZE_MAX: usize = 16 * 1024 * 1024;

/// Size in bytes of the cache for entries of closed files, which followers with a small lag read.
const CACHE_SIZE_MAX: usize = 16 * 1024 * 1024;

/// Size in bytes of the buffer that reads a file at start.
const READ_BUFFER: usize = 1024 * 1024;

/// Time for which the flush thread collects further writes before it syncs. Writes that are queued
/// already are included without it. The engine also batches entries, so a longer wait would only
/// delay a single client.
const FLUSH_DELAY: Duration = Duration::from_micros(20);

/// The files of the log, shared by all clones of a [`crate::LogStore`].
#[derive(Debug)]
pub(crate) struct LogFiles {
    pub(crate) folder: PathBuf,
    pub(crate) slot: RwLock<LogFileState>,
    /// Notified when the slot has left [`LogFileState::Reopening`].
    pub(crate) reopened: Notify,
    pub(crate) flushes: Arc<Flushes>,
    pub(crate) disk: Disk,
    /// The files that the open log writes to, by the offset at which each begins.
    pub(crate) own_files: Mutex<BTreeMap<u64, FileId>>,
    /// True while flushes wait until the log has been written again.
    pub(crate) must_rewrite: AtomicBool,
}

/// The log, if it can be used.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is one for each log")]
pub(crate) enum LogFileState {
    Open(RaftLog<Records>),
    /// The files could not be reopened yet. These records exist in memory only.
    Reopening(Unwritten),
    Closed,
}

/// The first disk error while records are added.
#[derive(Debug, Default)]
pub(crate) struct DiskFailure(Option<io::Error>);

impl DiskFailure {
    /// Stores the error if the disk failed. In this case the log has the record in memory and
    /// continues.
    ///
    /// # Errors
    /// Returns the error if the log refused the record.
    pub(crate) fn store_error(&mut self, added: io::Result<Segment>) -> io::Result<()> {
        match added {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(error),
            Err(error) => {
                self.0.get_or_insert(error);
                Ok(())
            }
            Ok(_) => Ok(()),
        }
    }
}

impl LogFiles {
    pub(crate) fn open(folder: &Path, disk: Disk) -> Result<Arc<Self>, StorageError> {
        rewrite::complete(folder)
            .map_err(|source| StorageError::io("replace the files in", folder, source))?;
        let mark = AcknowledgedPosition::open(&folder.join("ACKNOWLEDGED"))?;
        let log = open_files(folder, &mark)?;
        Ok(Arc::new_cyclic(|files| Self {
            folder: folder.to_owned(),
            slot: RwLock::new(LogFileState::Open(log)),
            reopened: Notify::new(),
            flushes: Arc::new(Flushes::new(mark, files.clone())),
            disk,
            own_files: Mutex::default(),
            must_rewrite: AtomicBool::new(false),
        }))
    }

    /// Reads from the log. Returns an error at once while the files are being reopened.
    pub(crate) fn read_now<T>(&self, look: impl FnOnce(&RaftLog<Records>) -> T) -> io::Result<T> {
        match &*self.read_slot()? {
            LogFileState::Open(log) => Ok(look(log)),
            LogFileState::Reopening(_) | LogFileState::Closed => Err(closed()),
        }
    }

    /// Reads from the log. Waits while the files are being reopened.
    pub(crate) async fn read<T>(&self, look: impl FnOnce(&RaftLog<Records>) -> T) -> io::Result<T> {
        loop {
            let reopened = self.reopened.notified();
            match &*self.read_slot()? {
                LogFileState::Open(log) => return Ok(look(log)),
                LogFileState::Reopening(_) => {}
                LogFileState::Closed => return Err(closed()),
            }
            reopened.await;
        }
    }

    /// Adds records and starts a flush; `listener` is notified when they are durable. `add` returns
    /// false if it added nothing.
    pub(crate) async fn write(
        &self,
        listener: Listener,
        add: impl FnOnce(&mut RaftLog<Records>, &mut DiskFailure) -> io::Result<bool>,
    ) -> io::Result<()> {
        self.with_open_log(|log| {
            let mut failure = DiskFailure::default();
            if add(log, &mut failure)? {
                self.flush(log, failure, listener);
            } else {
                listener.notify(Ok(()));
            }
            Ok(())
        })
        .await
    }

    /// Adds records that are written with the next flush.
    pub(crate) async fn add(
        &self,
        add: impl FnOnce(&mut RaftLog<Records>, &mut DiskFailure) -> io::Result<()>,
    ) -> io::Result<()> {
        self.with_open_log(|log| {
            let mut failure = DiskFailure::default();
            add(log, &mut failure)?;
            if let Some(cause) = failure.0 {
                self.flushes.on_failure(None, Some(cause));
            }
            Ok(())
        })
        .await
    }

    async fn with_open_log(
        &self,
        change: impl FnOnce(&mut RaftLog<Records>) -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            let reopened = self.reopened.notified();
            match &mut *self.write_slot()? {
                LogFileState::Open(log) => return change(log),
                LogFileState::Reopening(_) => {}
                LogFileState::Closed => return Err(closed()),
            }
            reopened.await;
        }
    }

    /// Starts a sync of all records so far. After a failure, the recovery notifies the listener.
    pub(crate) fn flush(
        &self,
        log: &mut RaftLog<Records>,
        failure: DiskFailure,
        listener: Listener,
    ) {
        if let Some(cause) = failure.0 {
            return self.flushes.on_failure(Some(listener), Some(cause));
        }
        // A sync would succeed, but no start would find the records.
        if self.awaits_rewrite() {
            return self.flushes.on_failure(Some(listener), None);
        }
        let end = end_of(log);
        let on_flushed = FlushCallback::new(listener, end, next_index(log), &self.flushes);
        if let Err(error) = log.flush(true, Some(on_flushed)) {
            tracing::debug!(%error, "the log's writer has stopped");
        }
    }

    /// Closes the log: writes pending records, stops the flush thread and releases the folder.
    /// Every later use returns an error. Blocks the thread until this is done.
    pub(crate) fn close(&self) {
        let slot = std::mem::replace(
            &mut *self.slot.write().unwrap_or_else(PoisonError::into_inner),
            LogFileState::Closed,
        );
        self.reopened.notify_waiters();
        if let LogFileState::Open(mut log) = slot
            && let Err(error) = log.flush(false, None)
        {
            tracing::warn!(
                %error,
                "the last records of the log could not be written; none of them was acknowledged"
            );
        }
    }

    pub(crate) fn read_slot(&self) -> io::Result<RwLockReadGuard<'_, LogFileState>> {
        self.slot.read().map_err(|_| after_panic())
    }

    pub(crate) fn write_slot(&self) -> io::Result<RwLockWriteGuard<'_, LogFileState>> {
        self.slot.write().map_err(|_| after_panic())
    }
}

/// Opens the files, and verifies that no acknowledged record is missing.
pub(crate) fn open_files(
    folder: &Path,
    mark: &AcknowledgedPosition,
) -> Result<RaftLog<Records>, StorageError> {
    sync_last_files(folder)?;
    check_acknowledged_records(folder, mark.offset())?;
    let unreadable = |source| match source {
        source if is_out_of_space(&source) => {
            StorageError::io("write to the Raft log in", folder, source)
        }
        source => StorageError::LogUnreadable { path: folder.to_owned(), source },
    };
    let log = config(folder).map(Arc::new).and_then(RaftLog::open).map_err(unreadable)?;
    check_first_entry(&log).map_err(unreadable)?;
    mark.set_next_index(next_index(&log));
    Ok(log)
}

/// Returns an error if the files with the first entries after the purged ones are missing. The
/// acknowledged position does not show this, because it can be in a file that was purged.
fn check_first_entry(log: &RaftLog<Records>) -> io::Result<()> {
    let state = log.log_state();
    let first = state.purged().map_or(0, |id| id.index + 1);
    if state.last() <= state.purged() || log.read(first, first + 1).next().transpose()?.is_some() {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::NotFound, format!("the file with entry {first} is missing")))
}

pub(crate) fn config(folder: &Path) -> io::Result<raft_log::Config> {
    let folder = folder.to_str().ok_or_else(|| io::Error::other("the path is not UTF-8"))?;
    let mut config = raft_log::Config::new(folder);
    config.wal.chunk_max_size = Some(CHUNK_SIZE_MAX);
    config.wal.read_buffer_size = Some(READ_BUFFER);
    config.wal.truncate_incomplete_record = Some(true);
    config.wal.flush_batch_wait = Some(FLUSH_DELAY);
    config.log_cache_capacity = Some(CACHE_SIZE_MAX);
    Ok(config)
}

/// Returns the offset at which the next record begins.
pub(crate) fn end_of(log: &mut RaftLog<Records>) -> u64 {
    log.append([]).expect("appending an empty list writes nothing").end().0
}

fn next_index(log: &RaftLog<Records>) -> u64 {
    log.log_state().last().map_or(0, |id| id.index + 1)
}

pub(crate) fn closed() -> io::Error {
    io::Error::other("the log is closed")
}

fn after_panic() -> io::Error {
    io::Error::other("the log is unusable after a panic")
}
