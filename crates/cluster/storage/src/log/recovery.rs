//! Recovery of the log after the disk was full.
//!
//! The writer of `raft-log` has stopped, but its state in memory is complete. Once there is space,
//! the files are reopened and the missing records are written. The listeners that still wait are
//! notified after the sync of these records. If files are gone, the listeners wait for
//! [`crate::log::rewrite`] instead. After a failure for any other reason they get the error, and
//! the engine stops the node.

use std::io;
use std::sync::Weak;
use std::time::Duration;

use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;

use crate::codec::PlainLogId;
use crate::error::{is_missing, is_out_of_space};
use crate::log::files::{DiskFailure, LogFileState, LogFiles, closed, open_files};
use crate::log::flushes::Flushes;
use crate::log::records::{Records, StoredPayload, StoredVote};
use crate::log::scan::log_files;

/// Bytes for a new log file and its first record, in addition to the entries.
const ROOM: u64 = 64 * 1024;

/// Interval at which failed flushes check whether the log has been written again.
const REWRITE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Repeats failed flushes until none is left. Runs on its own thread.
pub(crate) fn recover(log: &Weak<LogFiles>, flushes: &Flushes) {
    let Some(log) = log.upgrade() else { return flushes.abort_recovery(&closed()) };
    // If the writer has stopped, its error is the cause of all other failures.
    let mut cause = log.failure().or_else(|| flushes.take_cause());
    loop {
        if log.is_left_to_repair(cause.as_ref()) {
            if let Err(error) = log.wait_for_rewrite() {
                return flushes.abort_recovery(&error);
            }
            if flushes.end_recovery() {
                return;
            }
            cause = log.failure().or_else(|| flushes.take_cause());
            continue;
        }
        match &cause {
            Some(error) if !is_retryable(error) => {
                log.close_if_reopening();
                return flushes.abort_recovery(error);
            }
            Some(error) => {
                log.disk.report_full();
                tracing::error!(
                    %error, path = %log.folder.display(),
                    "the Raft log is waiting for disk space"
                );
            }
            // The failed flushes are of a writer that was replaced since.
            None => {}
        }
        cause = match log.write_again() {
            Ok(()) if flushes.end_recovery() => {
                return tracing::info!(
                    path = %log.folder.display(),
                    "the Raft log is complete on the disk again"
                );
            }
            Ok(()) => flushes.take_cause(),
            Err(error) => Some(error),
        };
    }
}

/// Returns whether another attempt can succeed. `WouldBlock` means that the lock of the log is
/// still held: a child process that another thread starts inherits it until it executes its
/// program.
fn is_retryable(error: &io::Error) -> bool {
    is_out_of_space(error) || error.kind() == io::ErrorKind::WouldBlock
}

impl LogFiles {
    /// Returns the error that stopped the writer.
    fn failure(&self) -> Option<io::Error> {
        self.read_now(RaftLog::wait_worker_idle).and_then(|result| result).err()
    }

    /// Returns whether only a rewrite can help, and will come. It needs the open log.
    fn is_left_to_repair(&self, cause: Option<&io::Error>) -> bool {
        self.disk.expects_repairs()
            && (self.awaits_rewrite() || cause.is_some_and(is_missing))
            && self.read_now(|_| ()).is_ok()
    }

    fn wait_for_rewrite(&self) -> io::Result<()> {
        self.hold_until_rewritten();
        while self.awaits_rewrite() {
            if !self.disk.expects_repairs() {
                return Err(closed());
            }
            std::thread::sleep(REWRITE_CHECK_INTERVAL);
        }
        Ok(())
    }

    /// Waits for space, reopens the files and writes the missing records.
    fn write_again(&self) -> io::Result<()> {
        self.disk.wait_for_log_space(self.unwritten_bytes()? + ROOM)?;
        let mut slot = self.write_slot()?;
        // Closing the log would give up the only way to read files that were deleted.
        if let LogFileState::Open(log) = &*slot
            && self.disk.expects_repairs()
            && (self.awaits_rewrite() || !self.is_stored(log, &self.list()?))
        {
            return Err(io::Error::new(io::ErrorKind::NotFound, "files of the log are gone"));
        }
        let unwritten = match std::mem::replace(&mut *slot, LogFileState::Closed) {
            LogFileState::Open(log) => Unwritten::of(&log, self.flushes.mark.next_index())?,
            LogFileState::Reopening(unwritten) => unwritten,
            LogFileState::Closed => return Err(closed()),
        };
        match self.reopen(&unwritten) {
            Ok(log) => *slot = LogFileState::Open(log),
            Err(error) => {
                *slot = LogFileState::Reopening(unwritten);
                return Err(error);
            }
        }
        self.reopened.notify_waiters();
        drop(slot);
        self.failure().map_or(Ok(()), Err)
    }

    fn reopen(&self, unwritten: &Unwritten) -> io::Result<RaftLog<Records>> {
        let mut log = open_files(&self.folder, &self.flushes.mark)?;
        // Opening may have created the last file anew.
        self.own_files.lock().clear();
        let mut failure = DiskFailure::default();
        unwritten.add_to(&mut log, &mut failure)?;
        if let Some((_, newest)) = log_files(&self.folder)?.pop() {
            self.disk.preallocate(&newest);
        }
        self.flush(&mut log, failure, self.flushes.take_listeners());
        Ok(log)
    }

    fn unwritten_bytes(&self) -> io::Result<u64> {
        let from = self.flushes.mark.next_index();
        match &*self.read_slot()? {
            LogFileState::Open(log) => Ok(Unwritten::of(log, from)?.bytes()),
            LogFileState::Reopening(unwritten) => Ok(unwritten.bytes()),
            LogFileState::Closed => Err(closed()),
        }
    }

    /// Closes a log that cannot be reopened, so that no caller waits for it any longer.
    fn close_if_reopening(&self) {
        if let Ok(mut slot) = self.write_slot()
            && matches!(*slot, LogFileState::Reopening(_))
        {
            *slot = LogFileState::Closed;
        }
        self.reopened.notify_waiters();
    }
}

/// The state of a log in memory, with all entries that may be missing on the disk.
#[derive(Debug)]
pub(crate) struct Unwritten {
    vote: Option<StoredVote>,
    committed: Option<PlainLogId>,
    purged: Option<PlainLogId>,
    /// The first index at which the disk may have no entry, or a different one.
    from: u64,
    entries: Vec<(PlainLogId, StoredPayload)>,
}

impl Unwritten {
    /// Copies the state of `log`. All entries below `durable` are on the disk, except those that
    /// were truncated since.
    pub(crate) fn of(log: &RaftLog<Records>, durable: u64) -> io::Result<Self> {
        let state = log.log_state();
        let from = durable.min(next(state.last()));
        Ok(Self {
            vote: state.vote().copied(),
            committed: state.committed().copied(),
            purged: state.purged().copied(),
            from,
            entries: log.read(from, u64::MAX).collect::<io::Result<_>>()?,
        })
    }

    fn bytes(&self) -> u64 {
        self.entries.iter().map(|(_, payload)| payload.len() as u64 + 128).sum()
    }

    /// Adds the missing records to `log`, which was read from the disk. Their order ensures that
    /// the log is valid if only the first of them reach the disk.
    pub(crate) fn add_to(
        &self,
        log: &mut RaftLog<Records>,
        failure: &mut DiskFailure,
    ) -> io::Result<()> {
        if let Some(vote) = self.vote.filter(|vote| Some(vote) > log.log_state().vote()) {
            failure.store_error(log.save_vote(vote))?;
        }
        self.truncate_conflicting(log, failure)?;
        if let Some(purged) = self.purged.filter(|purged| Some(purged) > log.log_state().purged()) {
            failure.store_error(log.purge(purged))?;
        }
        for (id, payload) in &self.entries {
            if Some(id) > log.log_state().last() {
                failure.store_error(log.append([(*id, payload.clone())]))?;
            }
        }
        if let Some(committed) =
            self.committed.filter(|committed| Some(committed) > log.log_state().committed())
        {
            failure.store_error(log.commit(committed))?;
        }
        Ok(())
    }

    /// Truncates the entries at the end of `log` that are not part of this state.
    fn truncate_conflicting(
        &self,
        log: &mut RaftLog<Records>,
        failure: &mut DiskFailure,
    ) -> io::Result<()> {
        let state = log.log_state();
        let end = next(state.last());
        // Committed entries never change.
        let from = self.from.max(next(state.committed())).max(next(state.purged()));
        let mut known = self.entries.iter().map(|(id, _)| *id).skip_while(|id| id.index < from);
        let mut keep = from;
        while keep < end
            && log.read(keep, keep + 1).next().transpose()?.map(|(id, _)| id) == known.next()
        {
            keep += 1;
        }
        if keep < end { failure.store_error(log.truncate(keep)) } else { Ok(()) }
    }
}

fn next(id: Option<&PlainLogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}
