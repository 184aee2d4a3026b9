//! Temporary files, which are removed unless they are renamed to their final name.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// The path of a file that is being written or received. Dropping this removes the file unless
/// [`TemporaryFile::keep`] was called.
#[derive(Debug)]
pub(crate) struct TemporaryFile {
    path: PathBuf,
    is_kept: AtomicBool,
}

impl TemporaryFile {
    /// Removes the file at `path` on drop. It need not exist yet.
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, is_kept: AtomicBool::new(false) }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Prevents the removal, because the file has its final name.
    pub(crate) fn keep(&self) {
        self.is_kept.store(true, Ordering::Release);
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if !self.is_kept.load(Ordering::Acquire) {
            // If this fails, the next start of the node removes the file.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}
