//! Checks before the log is opened: `raft-log` must not cut off acknowledged records, and must read
//! only records that are on the disk.
//!
//! `raft-log` cuts the last file at the first record that is incomplete or all zeros. This is
//! correct after a power failure during a write, and wrong if the file lost acknowledged bytes. The
//! acknowledged position of [`crate::log::flushes`] distinguishes the two cases. These checks do
//! not change the files.

use std::fs::File;
use std::io::{self, Cursor};
use std::path::{Path, PathBuf};

use raft_log::RaftLogRecord;
use raft_log::codeq::Decode;
use rustix::fs::{Advice, fadvise};

use crate::StorageError;
use crate::log::records::Records;

/// Number of files whose last records may not be synced: the file being written, and the previous
/// one while a new file begins.
const UNSYNCED_FILES: usize = 2;

/// Syncs the end of the log and drops it from the page cache, so that it is read from the disk.
///
/// The engine treats all records that it reads at start as durable. Without this, a record that a
/// killed process had written but not synced, or whose sync had failed, would count as acknowledged
/// and could be lost in a power failure.
///
/// # Errors
/// [`StorageError::Io`] if the sync fails.
pub(crate) fn sync_last_files(folder: &Path) -> Result<(), StorageError> {
    let files = log_files(folder).map_err(|source| StorageError::io("list", folder, source))?;
    for (_, path) in files.iter().rev().take(UNSYNCED_FILES) {
        let settle = |file: File| {
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed).map_err(io::Error::from)
        };
        File::open(path)
            .and_then(settle)
            .map_err(|source| StorageError::io("sync", path, source))?;
    }
    Ok(())
}

/// Reads the file that contains the acknowledged position, and returns an error if an acknowledged
/// record in it cannot be read.
///
/// Earlier files are always complete, because a file is synced before the next one begins, and
/// `raft-log` never cuts them.
///
/// # Errors
/// [`StorageError::LogDamaged`] with the first unreadable byte.
pub(crate) fn check_acknowledged_records(
    folder: &Path,
    acknowledged: u64,
) -> Result<(), StorageError> {
    if acknowledged == 0 {
        return Ok(());
    }
    let damaged = |offset, source| StorageError::LogDamaged {
        path: folder.to_owned(),
        offset,
        acknowledged,
        source,
    };
    let files = log_files(folder).map_err(|source| StorageError::io("list", folder, source))?;
    if files.is_empty() {
        return Err(damaged(0, io::Error::new(io::ErrorKind::NotFound, "the log has no files")));
    }
    // After a power failure the position may be too old and in a file that was purged since. In
    // this case there is nothing to check here. `check_first_entry` finds missing files once the
    // log is open.
    let Some((start, path)) = files.into_iter().rev().find(|(start, _)| *start < acknowledged)
    else {
        return Ok(());
    };
    let bytes = std::fs::read(&path).map_err(|source| StorageError::io("read", &path, source))?;
    let mut cursor = Cursor::new(bytes.as_slice());
    while start + cursor.position() < acknowledged {
        let at = start + cursor.position();
        RaftLogRecord::<Records>::decode(&mut cursor).map_err(|source| damaged(at, source))?;
    }
    Ok(())
}

/// Returns the files of the log in order, each with the offset at which it begins.
pub(crate) fn log_files(folder: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if let Ok(start) = raft_log::chunked_wal::Config::parse_chunk_file_name(
            &entry.file_name().to_string_lossy(),
        ) {
            files.push((start, entry.path()));
        }
    }
    files.sort();
    Ok(files)
}
