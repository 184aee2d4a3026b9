//! The file `DIVERGED`, which shows that the state of a node differed from its leader's.
//!
//! Such a node may hold the only copy of some changes. The file makes sure that it accepts no
//! entries and no snapshot after a restart either.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::folder::data_dir::{private_file, remove_if_present, sync_folder};

pub(crate) const NAME: &str = "DIVERGED";

/// Whether the state of a node differs from its leader's.
#[derive(Debug)]
pub struct DivergenceMark {
    folder: PathBuf,
    is_set: AtomicBool,
}

impl DivergenceMark {
    /// Reads the mark of a data folder.
    #[must_use]
    pub fn read(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), is_set: AtomicBool::new(folder.join(NAME).exists()) }
    }

    /// Returns whether the state differs.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    /// Sets or removes the mark. Blocks the thread for one sync.
    ///
    /// # Errors
    /// If the file cannot be changed. The new value then applies only until the next restart.
    pub fn set(&self, is_set: bool) -> io::Result<()> {
        self.is_set.store(is_set, Ordering::Release);
        let path = self.folder.join(NAME);
        if !is_set {
            return remove_if_present(&path);
        }
        private_file().create(true).truncate(true).open(path)?;
        sync_folder(&self.folder)
    }
}
