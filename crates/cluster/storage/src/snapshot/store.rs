//! The folder of snapshots: the current one, and temporary files of those that are being written or
//! received.
//!
//! Always true: the current snapshot is complete, synced and has its final name. It is never
//! replaced by an older one, and is removed only after its successor is synced.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use meridian_state::RegionState;
use parking_lot::{Mutex, MutexGuard};

use crate::StorageError;
use crate::codec::Position;
use crate::folder::data_dir::{private_file, report_restored, sync_folder};
use crate::folder::reserve::has_space;
use crate::folder::reset::keep_aside;
use crate::folder::temporary_file::TemporaryFile;
use crate::snapshot::file::SnapshotFile;

/// File extension of incomplete snapshots.
const TEMPORARY: &str = "part";

/// The snapshots of a node. Clones share them.
#[derive(Clone, Debug)]
pub struct Snapshots(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    folder: PathBuf,
    current: Mutex<Option<SnapshotFile>>,
    next_temporary: AtomicU64,
    /// Number of snapshots that became current since the start.
    adopted: AtomicU64,
}

impl Snapshots {
    /// Opens the folder, removes incomplete files and selects the newest usable snapshot.
    ///
    /// Also returns the error of a damaged snapshot, if there is one. It matters only if the caller
    /// needs that snapshot.
    ///
    /// # Errors
    /// [`StorageError::Io`] if the folder cannot be read.
    pub(crate) fn open(folder: PathBuf) -> Result<(Self, Option<StorageError>), StorageError> {
        let mut newest: Option<SnapshotFile> = None;
        let mut unusable = None;
        let entries = std::fs::read_dir(&folder)
            .map_err(|source| StorageError::io("list", &folder, source))?;
        for entry in entries {
            let path = entry.map_err(|source| StorageError::io("list", &folder, source))?.path();
            if path.extension().is_some_and(|extension| extension == TEMPORARY) {
                std::fs::remove_file(&path)
                    .map_err(|source| StorageError::io("remove", &path, source))?;
                continue;
            }
            match SnapshotFile::open(&path) {
                Ok(file)
                    if newest
                        .as_ref()
                        .is_none_or(|known| known.position().applied < file.position().applied) =>
                {
                    newest = Some(file);
                }
                Ok(_) => {}
                Err(error) => {
                    unusable =
                        Some(StorageError::SnapshotUnusable { path, reason: error.to_string() });
                }
            }
        }
        let inner = Inner {
            folder,
            current: Mutex::new(newest),
            next_temporary: AtomicU64::new(0),
            adopted: AtomicU64::new(0),
        };
        Ok((Self(Arc::new(inner)), unusable))
    }

    /// Returns the newest complete snapshot.
    #[must_use]
    pub fn current(&self) -> Option<SnapshotFile> {
        self.lock().clone()
    }

    /// Returns the number of snapshots that were written or received since the node was started.
    #[must_use]
    pub fn adopted(&self) -> u64 {
        self.0.adopted.load(Ordering::Relaxed)
    }

    /// Checks that a start could read the current snapshot. Blocks the thread.
    ///
    /// # Errors
    /// If its file is missing or damaged.
    pub fn check(&self) -> io::Result<()> {
        let Some(current) = self.current() else { return Ok(()) };
        let checked = SnapshotFile::open(current.path()).and_then(|file| file.verify());
        let is_replaced = self.current().is_none_or(|newest| newest.path() != current.path());
        if is_replaced { Ok(()) } else { checked }
    }

    /// Writes the current snapshot again if its file was deleted or replaced. Returns false if its
    /// content is lost too, so that a new snapshot is needed. Blocks the thread.
    ///
    /// `data_dir` receives the files that someone else has put in its place.
    pub(crate) fn restore(&self, data_dir: &Path) -> io::Result<bool> {
        let Some(current) = self.current() else { return Ok(true) };
        if current.is_in_place() {
            return current.has_its_length();
        }
        // A newer snapshot removes the file of this one.
        if self.current().is_none_or(|newest| newest.is_in_place()) {
            return Ok(true);
        }
        keep_aside(data_dir, &self.finished_files())?;
        if current.verify().is_err() {
            return Ok(false);
        }
        // An attempt that is bound to fail would fill the disk for the audit trail.
        if !has_space(&self.0.folder, current.length())? {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.make_current(current.copy_to(self.temporary_file())?)?;
        report_restored(current.path());
        Ok(true)
    }

    /// Writes a snapshot of `state` and makes it current. Blocks the thread.
    ///
    /// # Errors
    /// Errors of the file system. The current snapshot then stays.
    pub(crate) fn build(
        &self,
        state: &RegionState,
        position: &Position,
    ) -> io::Result<SnapshotFile> {
        let file = SnapshotFile::write(self.temporary_file(), state, position)?;
        file.verify()?; // it is about to be the only copy of the purged entries
        self.make_current(file)
    }

    /// Starts to receive a snapshot from a peer.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn receive(&self) -> io::Result<SnapshotReceiver> {
        let temporary = self.temporary_file();
        let file = private_file().create_new(true).open(temporary.path())?;
        Ok(SnapshotReceiver { temporary, file, length: 0 })
    }

    /// Gives a complete, synced file its final name and makes it current, unless the current one is
    /// newer. Returns the current snapshot.
    pub(crate) fn make_current(&self, file: SnapshotFile) -> io::Result<SnapshotFile> {
        let mut current = self.lock();
        if let Some(newer) =
            current.as_ref().filter(|known| known.position().applied > file.position().applied)
        {
            return Ok(newer.clone());
        }
        let path = self.0.folder.join(final_name(file.position()));
        if path != file.path() {
            std::fs::rename(file.path(), &path)?;
        }
        sync_folder(&self.0.folder)?;
        let file = file.with_final_path(path);
        *current = Some(file.clone());
        self.0.adopted.fetch_add(1, Ordering::Relaxed);
        self.remove_others(file.path());
        Ok(file)
    }

    /// Removes a snapshot with damaged rows, so that a new one is built.
    pub(crate) fn discard(&self, file: &SnapshotFile) {
        let mut current = self.lock();
        if current.as_ref().is_some_and(|known| known.path() == file.path()) {
            *current = None;
        }
        if let Err(error) = std::fs::remove_file(file.path()) {
            tracing::warn!(
                path = %file.path().display(), %error,
                "a damaged snapshot could not be removed"
            );
        }
    }

    fn remove_others(&self, keep: &Path) {
        for path in self.finished_files().into_iter().filter(|path| path != keep) {
            // A file that stays only occupies space, and is removed after the next snapshot.
            let _ = std::fs::remove_file(path);
        }
    }

    fn finished_files(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(&self.0.folder).into_iter().flatten().flatten();
        let is_finished =
            |path: &PathBuf| path.extension().is_none_or(|suffix| suffix != TEMPORARY);
        entries.map(|entry| entry.path()).filter(is_finished).collect()
    }

    fn temporary_file(&self) -> TemporaryFile {
        let number = self.0.next_temporary.fetch_add(1, Ordering::Relaxed);
        TemporaryFile::new(self.0.folder.join(format!("{number}.{TEMPORARY}")))
    }

    fn lock(&self) -> MutexGuard<'_, Option<SnapshotFile>> {
        // The value is valid even after a panic, because no critical section leaves it half
        // changed.
        self.0.current.lock()
    }
}

fn final_name(position: &Position) -> String {
    match &position.applied {
        Some(id) => format!("snapshot-{}-{}-{}", id.leader_id.term, id.leader_id.node_id, id.index),
        None => "snapshot-empty".to_owned(),
    }
}

/// A snapshot that is being received. Its file is removed if this is dropped before
/// [`SnapshotReceiver::finish`].
#[derive(Debug)]
pub struct SnapshotReceiver {
    temporary: TemporaryFile,
    file: File,
    length: u64,
}

impl SnapshotReceiver {
    /// Appends the next bytes of the file. Blocks the thread.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.length += bytes.len() as u64;
        self.file.write_all(bytes)
    }

    /// Returns the number of bytes received so far.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Syncs the file and checks its header and trailer. The rows are checked when the snapshot is
    /// installed. Blocks the thread.
    ///
    /// # Errors
    /// `InvalidData` if the file is not a complete snapshot.
    pub fn finish(self) -> io::Result<SnapshotFile> {
        self.file.sync_all()?;
        SnapshotFile::open_temporary(self.temporary)
    }
}
