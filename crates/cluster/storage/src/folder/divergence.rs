//! The file `DIVERGED`, which shows that the state of a node differed from its leader's.
//!
//! Such a node may hold the only copy of some changes. The file makes sure that it accepts no
//! entries and no snapshot after a restart either.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::folder::data_dir::{private_file, remove_if_present, report_restored, sync_folder};

pub(crate) const NAME: &str = "DIVERGED";

/// Whether the state of a node differs from its leader's.
#[derive(Debug)]
pub struct DivergenceMark {
    /// Locked while the file changes.
    folder: Mutex<PathBuf>,
    is_set: AtomicBool,
}

impl DivergenceMark {
    /// Reads the mark of a data folder.
    #[must_use]
    pub fn read(folder: &Path) -> Self {
        Self {
            folder: Mutex::new(folder.to_owned()),
            is_set: AtomicBool::new(folder.join(NAME).exists()),
        }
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
        let folder = self.folder.lock();
        self.is_set.store(is_set, Ordering::Release);
        if is_set { create(&folder) } else { remove_if_present(&folder.join(NAME)) }
    }

    /// Creates the file again if the mark is set and the file is gone.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let folder = self.folder.lock();
        let path = folder.join(NAME);
        if self.is_set() && !path.exists() {
            create(&folder)?;
            report_restored(&path);
        }
        Ok(())
    }
}

fn create(folder: &Path) -> io::Result<()> {
    private_file().create(true).truncate(true).open(folder.join(NAME))?;
    sync_folder(folder)
}
