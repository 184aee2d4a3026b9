//! Flushes of the log: the listeners that wait until records are on stable storage, and the
//! position up to which all records are.
//!
//! Always true: the acknowledged position is written after the fsync that it describes and before
//! any listener is notified, so every byte below it is durable. The position itself is not fsynced:
//! after a power failure it may be too low, never too high. A listener whose flush failed is kept
//! until the log is written again or has failed permanently (see [`crate::log::recovery`]). Only
//! the result of a sync notifies it of success.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use openraft::storage::IOFlushed;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use tokio::sync::oneshot;

use crate::StorageError;
use crate::error::is_out_of_space;
use crate::folder::data_dir::{private_file, report_restored};
use crate::folder::file_id::is_at;
use crate::log::files::LogFiles;
use crate::log::recovery::recover;
use crate::raft_types::TypeConfig;

/// Length of the file with the acknowledged position: the offset and its checksum.
const MARK_SIZE: usize = 12;

/// The acknowledged position: all bytes of the log below it are durable.
#[derive(Debug)]
pub(crate) struct AcknowledgedPosition {
    path: PathBuf,
    /// Locked while it is written.
    file: Mutex<File>,
    offset: AtomicU64,
    /// The index after the last entry below the offset. Not stored in the file.
    next_index: AtomicU64,
}

impl AcknowledgedPosition {
    /// Opens or creates the file. A damaged position counts as 0: the log can be opened without it,
    /// but acknowledged records that are missing are not always noticed.
    pub(crate) fn open(path: &Path) -> Result<Self, StorageError> {
        let io_error = |source| StorageError::io("open", path, source);
        let file = private_file().create(true).truncate(false).open(path).map_err(io_error)?;
        let mut bytes = [0; MARK_SIZE];
        let offset = match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => read_mark(&bytes).unwrap_or(0),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            Err(error) => return Err(io_error(error)),
        };
        Ok(Self {
            path: path.to_owned(),
            file: Mutex::new(file),
            offset: AtomicU64::new(offset),
            next_index: AtomicU64::new(0),
        })
    }

    /// Returns the offset below which all bytes are durable.
    pub(crate) fn offset(&self) -> u64 {
        self.offset.load(Ordering::Acquire)
    }

    /// Returns the first index whose entry may be missing on the disk. Lower ones need not be
    /// written again, unless they were truncated.
    pub(crate) fn next_index(&self) -> u64 {
        self.next_index.load(Ordering::Acquire)
    }

    /// Sets the next index after the log was read from the disk.
    pub(crate) fn set_next_index(&self, next_index: u64) {
        self.next_index.store(next_index, Ordering::Release);
    }

    /// Writes the file again if it was deleted or replaced. The next flush repairs a truncated one.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let mut file = self.file.lock();
        if !is_at(&file, &self.path) {
            let new = private_file().create(true).truncate(true).open(&self.path)?;
            write_mark(&new, self.offset())?;
            *file = new;
            report_restored(&self.path);
        }
        Ok(())
    }

    fn advance(&self, offset: u64, next_index: u64) -> io::Result<()> {
        if offset <= self.offset() {
            return Ok(());
        }
        let file = self.file.lock();
        match write_mark(&file, offset) {
            // Some file systems need free space to overwrite a file. A position that is too low is
            // safe.
            Err(error) if !is_out_of_space(&error) => return Err(error),
            _ => {}
        }
        self.next_index.store(next_index, Ordering::Release);
        self.offset.store(offset, Ordering::Release);
        Ok(())
    }
}

fn write_mark(file: &File, offset: u64) -> io::Result<()> {
    let mut bytes = [0; MARK_SIZE];
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[8..].copy_from_slice(&crc32fast::hash(&offset.to_be_bytes()).to_be_bytes());
    file.write_all_at(&bytes, 0)
}

fn read_mark(bytes: &[u8; MARK_SIZE]) -> Option<u64> {
    let (offset, checksum) = bytes.split_at(8);
    let offset = u64::from_be_bytes(offset.try_into().ok()?);
    (crc32fast::hash(&offset.to_be_bytes()).to_be_bytes() == checksum).then_some(offset)
}

/// A listener that waits for a flush.
pub(crate) enum Listener {
    Engine(IOFlushed<TypeConfig>),
    Caller(oneshot::Sender<io::Result<()>>),
    /// The listeners of flushes that have failed and are repeated together.
    Several(Vec<Listener>),
}

impl Listener {
    pub(crate) fn notify(self, result: Result<(), &io::Error>) {
        let copy = || result.map_err(|error| io::Error::new(error.kind(), error.to_string()));
        match self {
            Self::Engine(callback) => callback.io_completed(copy()),
            // The caller may have stopped waiting.
            Self::Caller(sender) => drop(sender.send(copy())),
            Self::Several(listeners) => {
                for listener in listeners {
                    listener.notify(result);
                }
            }
        }
    }
}

/// State of the flushes of a log: what is durable, and which flushes failed.
pub(crate) struct Flushes {
    pub(crate) mark: AcknowledgedPosition,
    /// Durations from the start of a flush until the records are durable.
    pub(crate) durations: Histogram,
    failed: Mutex<FailedFlushes>,
    log: Weak<LogFiles>,
}

/// Failed flushes that the recovery has not repeated yet.
#[derive(Default)]
struct FailedFlushes {
    listeners: Vec<Listener>,
    cause: Option<io::Error>,
    /// True while a recovery thread runs.
    is_recovering: bool,
}

impl Flushes {
    pub(crate) fn new(mark: AcknowledgedPosition, log: Weak<LogFiles>) -> Self {
        Self { mark, durations: sync_histogram(), failed: Mutex::default(), log }
    }

    /// Keeps the listener of a failed flush and starts the recovery of the log, which finds the
    /// cause itself if there is no `cause`.
    pub(crate) fn on_failure(
        self: &Arc<Self>,
        listener: Option<Listener>,
        cause: Option<io::Error>,
    ) {
        let mut failed = self.failed();
        failed.listeners.extend(listener);
        failed.cause = failed.cause.take().or(cause);
        if std::mem::replace(&mut failed.is_recovering, true) {
            return;
        }
        drop(failed);
        let flushes = Arc::clone(self);
        let log = self.log.clone();
        let started = std::thread::Builder::new()
            .name("log-recovery".into())
            .spawn(move || recover(&log, &flushes));
        if let Err(error) = started {
            self.abort_recovery(&error);
        }
    }

    pub(crate) fn take_cause(&self) -> Option<io::Error> {
        self.failed().cause.take()
    }

    /// Takes the listeners whose flush is about to be repeated, and discards the cause of the
    /// failure.
    pub(crate) fn take_listeners(&self) -> Listener {
        let mut failed = self.failed();
        failed.cause = None;
        Listener::Several(std::mem::take(&mut failed.listeners))
    }

    /// Ends the recovery unless another flush has failed since. Returns whether it has ended.
    pub(crate) fn end_recovery(&self) -> bool {
        let mut failed = self.failed();
        failed.is_recovering = !failed.listeners.is_empty() || failed.cause.is_some();
        !failed.is_recovering
    }

    /// Ends the recovery and reports `error` to all listeners.
    pub(crate) fn abort_recovery(&self, error: &io::Error) {
        let failed = std::mem::take(&mut *self.failed());
        Listener::Several(failed.listeners).notify(Err(error));
    }

    fn failed(&self) -> MutexGuard<'_, FailedFlushes> {
        // The value is valid even after a panic, because no critical section leaves it half
        // changed.
        self.failed.lock()
    }
}

impl std::fmt::Debug for Flushes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Flushes").field("mark", &self.mark).finish_non_exhaustive()
    }
}

/// The callback of a flush. The flush thread calls it when all earlier records are on stable
/// storage, and drops it if the flush failed.
pub(crate) struct FlushCallback {
    listener: Option<Listener>,
    offset: u64,
    next_index: u64,
    begun: Instant,
    flushes: Arc<Flushes>,
}

impl FlushCallback {
    /// Creates the callback of a flush that makes the log durable up to `offset`, and up to the
    /// entry before `next_index`.
    pub(crate) fn new(
        listener: Listener,
        offset: u64,
        next_index: u64,
        flushes: &Arc<Flushes>,
    ) -> Self {
        Self {
            listener: Some(listener),
            offset,
            next_index,
            begun: Instant::now(),
            flushes: Arc::clone(flushes),
        }
    }
}

impl raft_log::Callback for FlushCallback {
    fn send(mut self, result: io::Result<()>) {
        let listener = self.listener.take().expect("only this method and drop take it");
        match result {
            Ok(()) => {
                self.flushes.durations.observe(self.begun.elapsed().as_secs_f64());
                listener.notify(
                    self.flushes.mark.advance(self.offset, self.next_index).as_ref().copied(),
                );
            }
            Err(error) => self.flushes.on_failure(Some(listener), Some(error)),
        }
    }
}

impl Drop for FlushCallback {
    fn drop(&mut self) {
        if let Some(listener) = self.listener.take() {
            self.flushes.on_failure(Some(listener), None);
        }
    }
}

/// Returns a histogram for syncs. Its buckets start at 50 microseconds, faster than any disk, and
/// double up to 13 seconds.
fn sync_histogram() -> Histogram {
    Histogram::new(exponential_buckets(50e-6, 2.0, 19))
}
