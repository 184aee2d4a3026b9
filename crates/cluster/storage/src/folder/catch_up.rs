//! The state of a node that must catch up before it votes, and the reason.
//!
//! Such a node has lost its votes, or entries that it had acknowledged. Until it has all committed
//! entries again, it must neither vote nor become a candidate. A marker file keeps this state
//! across restarts.

use std::path::{Path, PathBuf};

use parking_lot::{Mutex, RwLock};

use crate::StorageError;
use crate::folder::data_dir::{private_file, report_restored, sync_folder};

/// The reason why a node must catch up before it votes. Later variants are stricter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CatchUpReason {
    /// The data folder is a copy, which lacks all entries that the node acknowledged later. If
    /// there are none, the node need not catch up: it may also vote as soon as every other member
    /// has confirmed that it has no newer entry.
    Copied,
    /// The log was empty when the node started: the node is new, or has lost its Raft data.
    Empty,
    /// A peer has reported that this node had acknowledged entries which it does not have any more.
    Behind,
}

impl CatchUpReason {
    fn text(self) -> &'static str {
        match self {
            Self::Copied => "copied\n",
            Self::Empty => "empty\n",
            Self::Behind => "behind\n",
        }
    }

    /// Parses the marker file. The first released version wrote empty files, and only for an empty
    /// log.
    fn from_text(text: &str) -> Self {
        [Self::Copied, Self::Behind]
            .into_iter()
            .find(|reason| reason.text() == text)
            .unwrap_or(Self::Empty)
    }
}

/// The state of a node that may have to catch up before it votes.
#[derive(Debug)]
pub struct CatchUp {
    /// Path of the marker file, locked while the file changes.
    marker: Mutex<PathBuf>,
    reason: RwLock<Option<CatchUpReason>>,
}

impl CatchUp {
    /// Reads the marker file, and writes it if `found` is a stricter reason than the stored one.
    pub(crate) fn open(folder: &Path, found: Option<CatchUpReason>) -> Result<Self, StorageError> {
        let marker = folder.join("NEWCOMER");
        let known = match std::fs::read_to_string(&marker) {
            Ok(text) => Some(CatchUpReason::from_text(&text)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(source) => return Err(StorageError::io("read", &marker, source)),
        };
        let newcomer = Self { marker: Mutex::new(marker), reason: RwLock::new(known) };
        match found {
            // An empty log replaces every other reason, because all Raft data is lost.
            Some(CatchUpReason::Empty) if known != found => {
                newcomer.replace(CatchUpReason::Empty)?;
            }
            Some(reason) => newcomer.require(reason)?,
            None => {}
        }
        Ok(newcomer)
    }

    /// Returns whether the node must catch up before it votes.
    #[must_use]
    pub fn must_catch_up(&self) -> bool {
        self.reason().is_some()
    }

    /// Returns the reason why the node must not vote yet, or `None` if it may vote.
    #[must_use]
    pub fn reason(&self) -> Option<CatchUpReason> {
        *self.reason.read()
    }

    /// Prevents the node from voting until it has caught up, even after a restart. Does not replace
    /// a stricter reason. Blocks the thread for one sync.
    ///
    /// # Errors
    /// [`StorageError::Io`] if the marker file cannot be written. The reason then applies only
    /// until the next restart.
    pub fn require(&self, reason: CatchUpReason) -> Result<(), StorageError> {
        if self.reason() >= Some(reason) { Ok(()) } else { self.replace(reason) }
    }

    fn replace(&self, reason: CatchUpReason) -> Result<(), StorageError> {
        let marker = self.marker.lock();
        *self.reason.write() = Some(reason);
        write_marker(&marker, reason)
    }

    /// Writes the marker file again if it should exist and has lost its content.
    pub(crate) fn restore(&self) -> Result<(), StorageError> {
        let marker = self.marker.lock();
        let Some(reason) = self.reason() else { return Ok(()) };
        let stored = std::fs::read_to_string(&*marker);
        if !stored.is_ok_and(|text| CatchUpReason::from_text(&text) == reason) {
            write_marker(&marker, reason)?;
            report_restored(&marker);
        }
        Ok(())
    }

    /// Allows the node to vote, because it has all committed entries or because there are none.
    /// Blocks the thread for one sync.
    ///
    /// # Errors
    /// [`StorageError::Io`] if the marker file cannot be removed. The node then still must not
    /// vote.
    pub fn finish(&self) -> Result<(), StorageError> {
        let marker = self.marker.lock();
        if !self.must_catch_up() {
            return Ok(());
        }
        std::fs::remove_file(&*marker)
            .and_then(|()| sync_folder(folder_of(&marker)))
            .map_err(|source| StorageError::io("remove", &marker, source))?;
        *self.reason.write() = None;
        Ok(())
    }
}

fn write_marker(marker: &Path, reason: CatchUpReason) -> Result<(), StorageError> {
    let write = || {
        let mut file = private_file().create(true).truncate(true).open(marker)?;
        std::io::Write::write_all(&mut file, reason.text().as_bytes())?;
        file.sync_all()?;
        sync_folder(folder_of(marker))
    };
    write().map_err(|source| StorageError::io("create", marker, source))
}

fn folder_of(marker: &Path) -> &Path {
    marker.parent().expect("the marker is in the data folder")
}

#[cfg(test)]
mod tests {
    use super::CatchUpReason::{Behind, Copied, Empty};
    use super::*;

    #[test]
    fn a_newcomer_stays_one_until_it_has_caught_up() {
        for reason in [Copied, Empty, Behind] {
            let folder = tempfile::tempdir().unwrap();
            assert_eq!(CatchUp::open(folder.path(), None).unwrap().reason(), None);
            assert_eq!(CatchUp::open(folder.path(), Some(reason)).unwrap().reason(), Some(reason));
            let restarted = CatchUp::open(folder.path(), None).unwrap();
            assert_eq!(restarted.reason(), Some(reason));
            restarted.finish().unwrap();
            assert!(!restarted.must_catch_up());
            assert_eq!(CatchUp::open(folder.path(), None).unwrap().reason(), None);
        }
    }

    #[test]
    fn the_strictest_reason_stays_until_the_log_is_empty() {
        let folder = tempfile::tempdir().unwrap();
        let newcomer = CatchUp::open(folder.path(), Some(Copied)).unwrap();
        newcomer.require(Behind).unwrap();
        newcomer.require(Copied).unwrap();
        assert_eq!(newcomer.reason(), Some(Behind));
        assert_eq!(CatchUp::open(folder.path(), Some(Copied)).unwrap().reason(), Some(Behind));
        assert_eq!(CatchUp::open(folder.path(), Some(Empty)).unwrap().reason(), Some(Empty));
    }

    #[test]
    fn the_marker_of_the_released_version_is_read() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("NEWCOMER"), []).unwrap();
        let newcomer = CatchUp::open(folder.path(), None).unwrap();
        assert_eq!(newcomer.reason(), Some(Empty));
        newcomer.finish().unwrap();
        assert!(!folder.path().join("NEWCOMER").exists());
    }
}
