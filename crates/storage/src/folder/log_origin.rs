//! The file `raft/ORIGIN`, which says when the group that has written this log began.
//!
//! The state says so too, but only once the node has applied the group's first entries. After a
//! crash, a node can have those entries without knowing that they are committed.

use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};

use meridian_model::Timestamp;

use crate::StorageError;
use crate::folder::log_companion;

const NAME: &str = "ORIGIN";

#[derive(Debug)]
pub(crate) struct LogOrigin {
    /// Locked while the file is written.
    folder: Mutex<PathBuf>,
    began_at: OnceLock<Timestamp>,
}

impl LogOrigin {
    pub(crate) fn open(folder: PathBuf, has_log: bool) -> Result<Self, StorageError> {
        let stored = log_companion::read(&folder, NAME, has_log)?.map(Timestamp::from_millis);
        let began_at = stored.map_or_else(OnceLock::new, OnceLock::from);
        Ok(Self { folder: Mutex::new(folder), began_at })
    }

    pub(crate) fn stored(&self) -> Option<Timestamp> {
        self.began_at.get().copied()
    }

    /// Stores the time, unless one is stored already. Blocks the thread for two syncs.
    pub(crate) fn store(&self, began_at: Timestamp) -> io::Result<()> {
        let folder = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        if self.stored().is_none() {
            log_companion::write(&folder, NAME, &began_at.as_millis())?;
            self.began_at.get_or_init(|| began_at);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_origin_lasts_as_long_as_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let open = |has_log| LogOrigin::open(folder.path().to_owned(), has_log).unwrap();
        open(true).store(Timestamp::from_millis(7)).unwrap();
        open(true).store(Timestamp::from_millis(8)).unwrap();
        assert_eq!(std::fs::read(folder.path().join(NAME)).unwrap(), b"7");
        assert_eq!(open(true).stored(), Some(Timestamp::from_millis(7)));
        assert_eq!(open(false).stored(), None);
    }
}
