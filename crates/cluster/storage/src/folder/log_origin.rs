//! The file `raft/ORIGIN`, which names the group that has written this log.
//!
//! The state says so too, but only once the node has applied the group's first entries. After a
//! crash, a node can have those entries without knowing that they are committed.

use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

use meridian_state::records::groups::GroupId;
use parking_lot::Mutex;

use crate::StorageError;
use crate::folder::log_companion;

const NAME: &str = "ORIGIN";

#[derive(Debug)]
pub(crate) struct LogOrigin {
    /// Locked while the file is written.
    folder: Mutex<PathBuf>,
    group: OnceLock<GroupId>,
}

impl LogOrigin {
    pub(crate) fn open(folder: PathBuf, has_log: bool) -> Result<Self, StorageError> {
        let stored: Option<GroupId> = log_companion::read(&folder, NAME, has_log)?;
        let group = stored.map_or_else(OnceLock::new, OnceLock::from);
        Ok(Self { folder: Mutex::new(folder), group })
    }

    pub(crate) fn stored(&self) -> Option<GroupId> {
        self.group.get().copied()
    }

    /// Stores the group, unless one is stored already. Blocks the thread for two syncs.
    pub(crate) fn store(&self, group: GroupId) -> io::Result<()> {
        let folder = self.folder.lock();
        if self.stored().is_none() {
            log_companion::write(&folder, NAME, &group)?;
            self.group.get_or_init(|| group);
        }
        Ok(())
    }

    /// Writes the file again if it has lost its content.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let folder = self.folder.lock();
        self.stored().map_or(Ok(()), |group| log_companion::restore(&folder, NAME, &group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_origin_lasts_as_long_as_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let group = |founder| GroupId { founder, ..GroupId::default() };
        let open = |has_log| LogOrigin::open(folder.path().to_owned(), has_log).unwrap();
        open(true).store(group(7)).unwrap();
        open(true).store(group(8)).unwrap();
        let stored = std::fs::read_to_string(folder.path().join(NAME)).unwrap();
        assert_eq!(stored, r#"{"incarnation":0,"founder":7,"began_at":0}"#);
        assert_eq!(open(true).stored(), Some(group(7)));
        assert_eq!(open(false).stored(), None);
    }
}
