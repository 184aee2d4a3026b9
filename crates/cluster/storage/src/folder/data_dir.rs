//! The data folder of one node: readable by its owner only, and locked while the node runs.
//!
//! Always true: at most one process holds a [`DataDir`] of a folder, and only the owner can read
//! the files in it. The folder has mode 0700, which protects the files even where a library creates
//! them with wider modes.

use std::fs::{DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::StorageError;
use crate::folder::file_id::is_at;

const LOCK: &str = "LOCK";

/// A locked data folder. Dropping it unlocks the folder.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    lock: File,
}

impl DataDir {
    /// Creates the folder if it is missing, and locks it.
    ///
    /// # Errors
    /// [`StorageError::InUse`] if another process or another node of this process has locked it,
    /// [`StorageError::Io`] if it cannot be created or written to.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        create_private_folder(path)?;
        let lock_path = path.join(LOCK);
        let lock = private_file()
            .create(true)
            .truncate(false)
            .open(&lock_path)
            .map_err(|source| StorageError::io("open the lock file", &lock_path, source))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), lock }),
            Err(TryLockError::WouldBlock) => Err(StorageError::InUse { path: path.to_owned() }),
            Err(TryLockError::Error(source)) => Err(StorageError::io("lock", &lock_path, source)),
        }
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Creates and locks the folder again if its lock file is gone.
    pub(crate) fn restore(&mut self) -> Result<(), StorageError> {
        let lock_path = self.path.join(LOCK);
        if !is_at(&self.lock, &lock_path) {
            *self = Self::open(&self.path)?;
            report_restored(&lock_path);
        }
        Ok(())
    }
}

/// Creates a folder in a locked data folder again if it is gone.
pub(crate) fn restore_subfolder(parent: &Path, name: &str) -> Result<(), StorageError> {
    if parent.join(name).is_dir() { Ok(()) } else { create_subfolder(parent, name).map(drop) }
}

/// Tells the operator that something other than the node changes its files.
pub(crate) fn report_restored(file: &Path) {
    tracing::warn!(
        path = %file.display(),
        "a file was deleted, replaced or truncated, and was written again"
    );
}

/// Returns a folder in a locked data folder, and creates it with mode 0700 if it is missing.
///
/// # Errors
/// [`StorageError::Io`] if it cannot be created.
pub(crate) fn create_subfolder(parent: &Path, name: &str) -> Result<PathBuf, StorageError> {
    let path = parent.join(name);
    create_private_folder(&path)?;
    Ok(path)
}

/// Returns options that create files with mode 0600.
pub(crate) fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

/// Syncs `folder`, so that files created, renamed or removed in it stay so after a power failure.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Removes a file if it exists, and syncs its folder.
pub(crate) fn remove_if_present(file: &Path) -> io::Result<()> {
    match std::fs::remove_file(file) {
        Ok(()) => file.parent().map_or(Ok(()), sync_folder),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Creates a folder and its missing parents, and syncs them.
fn create_private_folder(path: &Path) -> Result<(), StorageError> {
    let missing: Vec<&Path> = path.ancestors().take_while(|ancestor| !ancestor.exists()).collect();
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|source| StorageError::io("create the directory", path, source))?;
    for parent in missing.iter().filter_map(|created| created.parent()) {
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        sync_folder(parent)
            .map_err(|source| StorageError::io("sync the directory", parent, source))?;
    }
    std::fs::set_permissions(path, Permissions::from_mode(0o700))
        .map_err(|source| StorageError::io("set the mode of the directory", path, source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_instance_is_refused_by_name() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("node");
        let first = DataDir::open(&path).unwrap();
        let error = DataDir::open(&path).unwrap_err();
        assert!(matches!(error, StorageError::InUse { .. }));
        assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
        drop(first);
        DataDir::open(&path).unwrap();
    }

    #[test]
    fn folders_are_private() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(&temp.path().join("node")).unwrap();
        let folder = create_subfolder(dir.path(), "raft").unwrap();
        for path in [dir.path(), &folder] {
            assert_eq!(std::fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o700);
        }
        let lock = std::fs::metadata(dir.path().join("LOCK")).unwrap();
        assert_eq!(lock.permissions().mode() & 0o777, 0o600);
    }
}
