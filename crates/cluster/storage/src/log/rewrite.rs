//! Writes the whole log again, from memory and from the files that it still has open.
//!
//! Always true: a start finds either the former files or the complete new one. The new file is
//! written under a temporary name. Renaming it to `*.wal.new` is the decision; if the process ends
//! afterwards, the next start completes the exchange. The new file begins at the offset at which
//! the former ones end, so the acknowledged position only grows.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use raft_log::codeq::Encode;
use raft_log::{ChunkId, RaftLog, RaftLogAction, RaftLogRecord};

use crate::error::is_missing;
use crate::folder::data_dir::{private_file, remove_if_present, sync_folder};
use crate::folder::reserve::has_space;
use crate::folder::reset::keep_aside;
use crate::folder::temporary_file::TemporaryFile;
use crate::log::files::{DiskFailure, LogFileState, LogFiles, closed, config, end_of, open_files};
use crate::log::records::Records;
use crate::log::scan::log_files;

/// The name of the new file while it is written.
const DRAFT: &str = "rewrite.part";
/// The extension that the complete new file has until the former files are removed.
const READY: &str = "new";

/// The result of a repair of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogRepair {
    /// The files have all records.
    Complete,
    /// The entries up to this index have to be purged first, because a truncated file held the only
    /// copy of some of them.
    Unreadable { up_to: u64 },
}

impl LogFiles {
    /// Writes the log again if a start could not read it from its folder, which must exist. Blocks
    /// the thread, and while it writes also all users of the log.
    ///
    /// `data_dir` receives the files that someone else has put in the place of the log's.
    pub(crate) fn repair(&self, data_dir: &Path) -> io::Result<LogRepair> {
        self.flushes.mark.restore()?;
        // The first look holds no lock, so that a disk that hangs blocks nobody else.
        let listing = self.list()?;
        let looks_stored = match &*self.read_slot()? {
            LogFileState::Open(log) => self.is_stored(log, &listing),
            // The recovery from a full disk is opening the files, and reports if it can't.
            LogFileState::Reopening(_) => return Ok(LogRepair::Complete),
            LogFileState::Closed => return Err(closed()),
        };
        if looks_stored && !self.awaits_rewrite() {
            return Ok(LogRepair::Complete);
        }
        let LogFileState::Open(log) = &mut *self.write_slot()? else { return Err(closed()) };
        // A writer that has failed is replaced along with the files.
        let _ = log.wait_worker_idle();
        let listing = self.list()?;
        if self.is_stored(log, &listing) && !self.awaits_rewrite() {
            return Ok(LogRepair::Complete);
        }
        if let Some(up_to) = last_unreadable(log) {
            return Ok(LogRepair::Unreadable { up_to });
        }
        let draft = self.write_draft(log)?;
        keep_aside(data_dir, &self.foreign_files(listing))?;
        *log = self.exchange(log, &draft)?;
        self.must_rewrite.store(false, Ordering::Release);
        self.flush(log, DiskFailure::default(), self.flushes.take_listeners());
        tracing::warn!(
            path = %self.folder.display(),
            "files of the Raft log were deleted, replaced or truncated; the log was written again"
        );
        Ok(LogRepair::Complete)
    }

    /// Acknowledges no more records until [`Self::repair`] has written the log again.
    pub(crate) fn hold_until_rewritten(&self) {
        self.must_rewrite.store(true, Ordering::Release);
    }

    pub(crate) fn awaits_rewrite(&self) -> bool {
        self.must_rewrite.load(Ordering::Acquire)
    }

    fn write_draft(&self, log: &RaftLog<Records>) -> io::Result<TemporaryFile> {
        // An attempt that is bound to fail would fill the disk for the audit trail.
        if !has_space(&self.folder, log.on_disk_size())? {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let draft = TemporaryFile::new(self.folder.join(DRAFT));
        let file = private_file().create(true).truncate(true).open(draft.path())?;
        write_records(log, BufWriter::new(&file))?;
        file.sync_all()?;
        Ok(draft)
    }

    /// Puts `draft` in the place of the files of `former`, and opens it. After a failure, `former`
    /// still has its descriptors for the next attempt.
    fn exchange(
        &self,
        former: &mut RaftLog<Records>,
        draft: &TemporaryFile,
    ) -> io::Result<RaftLog<Records>> {
        let path = config(&self.folder)?.wal.chunk_path(ChunkId(end_of(former)));
        fs::rename(draft.path(), format!("{path}.{READY}"))?;
        sync_folder(&self.folder)?;
        complete(&self.folder)?;
        // `former` holds this lock. The lock of the data folder keeps other processes out.
        remove_if_present(&self.folder.join("LOCK"))?;
        let log = open_files(&self.folder, &self.flushes.mark)?;
        // Without files, `raft-log` opens an empty log.
        if log.log_state() != former.log_state() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the new file was deleted too"));
        }
        let listing = self.list()?;
        self.own_files.lock().clear();
        if !self.is_stored(&log, &listing) {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the new file was changed too"));
        }
        Ok(log)
    }
}

/// Returns the index of the last entry that is neither in memory nor in an open file.
fn last_unreadable(log: &RaftLog<Records>) -> Option<u64> {
    let state = log.log_state();
    let first = state.purged().map_or(0, |id| id.index + 1);
    let entries = (first..).zip(log.read(first, u64::MAX));
    entries.filter_map(|(index, entry)| entry.is_err().then_some(index)).last()
}

/// Writes the records that lead from an empty log to the state of `log`.
fn write_records(log: &RaftLog<Records>, mut out: impl Write) -> io::Result<()> {
    #[expect(clippy::default_trait_access, reason = "`raft-log` doesn't export the type")]
    let empty = RaftLogRecord::<Records>::Checkpoint(Default::default());
    empty.encode(&mut out)?;
    let mut write = |action| RaftLogRecord::<Records>::Action(action).encode(&mut out).map(drop);
    let state = log.log_state();
    if let Some(vote) = state.vote() {
        write(RaftLogAction::SaveVote(*vote))?;
    }
    if let Some(purged) = state.purged() {
        write(RaftLogAction::PurgeUpto(*purged))?;
    }
    for entry in log.read(0, u64::MAX) {
        let (id, payload) = entry?;
        write(RaftLogAction::Append(id, payload))?;
    }
    if let Some(committed) = state.committed() {
        write(RaftLogAction::Commit(*committed))?;
    }
    out.flush()
}

/// Replaces the files of the log by a complete new one, if there is one. Can be repeated after a
/// crash.
pub(crate) fn complete(folder: &Path) -> io::Result<()> {
    remove_if_present(&folder.join(DRAFT))?;
    let mut ready = unfinished_rewrites(folder)?;
    let Some(newest) = ready.pop() else { return Ok(()) };
    let former = log_files(folder)?.into_iter().map(|(_, path)| path);
    for path in ready.into_iter().chain(former) {
        remove_if_present(&path)?;
    }
    fs::rename(&newest, newest.with_extension(""))?;
    sync_folder(folder)
}

/// Returns the complete new files that haven't replaced the former ones yet, the oldest first.
pub(crate) fn unfinished_rewrites(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if is_missing(&error) => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.to_string_lossy().ends_with(&format!(".wal.{READY}")));
    // The offsets in the names all have the same number of digits.
    paths.sort();
    Ok(paths)
}
