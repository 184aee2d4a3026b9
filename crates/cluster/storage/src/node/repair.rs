//! Writes the files of a running node again after something else has deleted, replaced or truncated
//! them. The node still has their content, in memory or through open descriptors.
//!
//! Always true: while a repair fails, the log acknowledges nothing. The marks that keep a node from
//! voting are written before its data, and `IDENTITY` after it, so a node that crashes in between
//! never trusts data that is incomplete. The state image needs no repair, because a start rebuilds
//! it.

use std::error::Error;
use std::io;
use std::sync::Arc;

use rustix::io::Errno;

use super::StorageHandle;
use crate::folder::data_dir::{DataDir, report_restored, restore_subfolder};
use crate::folder::identity::{self, CheckedFolder, Lineage};
use crate::log::rewrite::LogRepair;

/// What remains to be done after [`StorageHandle::repair_files`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Nothing: the node could restart.
    Complete,
    /// A truncated file held the only copy of some entries. The engine must write a snapshot of the
    /// applied state, before the repair is tried again.
    NeedsSnapshot {
        /// The index up to which the engine must also purge the log.
        purge_up_to: Option<u64>,
    },
}

impl StorageHandle {
    /// Writes every file again that the next start needs and wouldn't find. Takes a few system
    /// calls if there is none.
    ///
    /// The caller must call this regularly from now on, because writes that miss a file then wait
    /// for the repair instead of stopping the node.
    ///
    /// # Errors
    /// If a file cannot be written, or the folder now belongs to another node.
    pub async fn repair_files(&self) -> io::Result<Repair> {
        self.disk.expect_repairs();
        let (storage, dir) = (self.clone(), Arc::clone(&self.dir));
        let repair = move || match &mut *dir.lock() {
            Some(dir) if storage.expects_repairs() => {
                storage.repair_in(dir).inspect_err(|error| storage.hold_log(error))
            }
            // The node has stopped, and the folder may belong to another process.
            Some(_) | None => Ok(Repair::Complete),
        };
        self.run_blocking(repair).await
    }

    /// Returns whether [`Self::repair_files`] has been called, and the node isn't stopping.
    #[must_use]
    pub fn expects_repairs(&self) -> bool {
        self.disk.expects_repairs()
    }

    fn repair_in(&self, dir: &mut DataDir) -> io::Result<Repair> {
        let path = self.path();
        // The path may lead to the data of another node now, which must stay as it is.
        let found = identity::check(path, &self.folder.owner)?;
        dir.restore()?;
        self.newcomer.restore()?;
        self.divergence.restore()?;

        restore_subfolder(path, "snapshots")?;
        let has_snapshot = self.snapshots.restore(path)?;

        restore_subfolder(path, "raft")?;
        self.generations.restore()?;
        self.origin.restore()?;
        let log = self.log.files().map_or(Ok(LogRepair::Complete), |log| log.0.repair(path))?;

        match log {
            LogRepair::Unreadable { up_to } => {
                Ok(Repair::NeedsSnapshot { purge_up_to: Some(up_to) })
            }
            LogRepair::Complete if !has_snapshot => Ok(Repair::NeedsSnapshot { purge_up_to: None }),
            LogRepair::Complete => self.restore_identity(&found).map(|()| Repair::Complete),
        }
    }

    fn restore_identity(&self, found: &CheckedFolder) -> io::Result<()> {
        let file = self.path().join(identity::NAME);
        if file.exists() && !found.is_copy {
            return Ok(());
        }
        let lineage = Lineage::of(&self.reader.state()).or_else(|| self.folder.lineage.clone());
        CheckedFolder { lineage, ..CheckedFolder::clone(&self.folder) }.write()?;
        report_restored(&file);
        Ok(())
    }

    fn hold_log(&self, failure: &io::Error) {
        // Without a free descriptor even the checks fail, which says nothing about the files.
        if let Some(log) = self.log.files().filter(|_| !lacks_descriptors(failure)) {
            log.0.hold_until_rewritten();
        }
    }
}

fn lacks_descriptors(error: &io::Error) -> bool {
    // A `StorageError` has the error of the system call as its source.
    let cause = error.source().and_then(|source| source.downcast_ref()).unwrap_or(error);
    matches!(Errno::from_io_error(cause), Some(Errno::MFILE | Errno::NFILE))
}
