//! The file `raft/GENERATIONS`, which says how recent the data of each node of the group is.
//!
//! A node raises its own number from time to time and tells the others. If it later runs on an old
//! image of its disk, or on a disk that it had before, they know a higher number than it does. The
//! file lies next to the log, so that it is copied, moved and lost together with the log.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use crate::StorageError;
use crate::folder::log_companion;

const NAME: &str = "GENERATIONS";

/// How recent the data of one node is. Greater is more recent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Generation {
    /// Rises whenever the node rejoins after losing data. It is counted separately, because the
    /// lost disk may have had a higher `age` than any other node has heard of.
    pub disk: u64,
    /// Rises while the node runs.
    pub age: u64,
}

/// The newest known generation of each node, by its number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generations(BTreeMap<u64, Generation>);

impl Generations {
    /// Returns the generation of `node`, or the lowest one if none is known.
    #[must_use]
    pub fn of(&self, node: u64) -> Generation {
        self.0.get(&node).copied().unwrap_or_default()
    }

    /// Returns the nodes and their generations.
    pub fn iter(&self) -> impl Iterator<Item = (u64, Generation)> + '_ {
        self.0.iter().map(|(node, generation)| (*node, *generation))
    }
}

impl FromIterator<(u64, Generation)> for Generations {
    /// Keeps the newest generation of each node.
    fn from_iter<I: IntoIterator<Item = (u64, Generation)>>(generations: I) -> Self {
        let mut newest = BTreeMap::new();
        for (node, generation) in generations {
            let known = newest.entry(node).or_insert(generation);
            *known = generation.max(*known);
        }
        Self(newest)
    }
}

/// The generations that a node has on its disk.
#[derive(Debug)]
pub(crate) struct GenerationFile {
    /// The folder of the log, locked while the file changes.
    folder: Mutex<PathBuf>,
    stored: RwLock<Generations>,
}

impl GenerationFile {
    /// Reads the file. It is ignored if it is damaged or the log is empty. The node then looks
    /// outdated to its peers, and learns everything again when it rejoins.
    pub(crate) fn open(folder: PathBuf, has_log: bool) -> Result<Self, StorageError> {
        let stored = log_companion::read(&folder, NAME, has_log)?.unwrap_or_default();
        Ok(Self { folder: Mutex::new(folder), stored: RwLock::new(stored) })
    }

    /// Returns the generations that are durable.
    pub(crate) fn stored(&self) -> Generations {
        self.stored.read().clone()
    }

    /// Adds the generations that are newer than the stored ones. Blocks the thread for two syncs.
    pub(crate) fn raise(&self, newer: &Generations) -> io::Result<()> {
        let folder = self.folder.lock();
        let stored = self.stored();
        let merged: Generations = stored.iter().chain(newer.iter()).collect();
        if merged == stored {
            return Ok(());
        }
        log_companion::write(&folder, NAME, &merged)?;
        *self.stored.write() = merged;
        Ok(())
    }

    /// Writes the file again if it has lost its content.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let folder = self.folder.lock();
        let stored = self.stored();
        if stored == Generations::default() {
            return Ok(());
        }
        log_companion::restore(&folder, NAME, &stored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generations(all: &[(u64, u64, u64)]) -> Generations {
        all.iter().map(|&(node, disk, age)| (node, Generation { disk, age })).collect()
    }

    #[test]
    fn generations_only_rise_and_last_as_long_as_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let open = |has_log| GenerationFile::open(folder.path().to_owned(), has_log).unwrap();
        open(true).raise(&generations(&[(1, 0, 9), (2, 1, 3)])).unwrap();
        open(true).raise(&generations(&[(1, 1, 0), (2, 1, 2), (3, 0, 1)])).unwrap();
        assert_eq!(open(true).stored(), generations(&[(1, 1, 0), (2, 1, 3), (3, 0, 1)]));
        assert_eq!(open(false).stored(), Generations::default());
        assert_eq!(open(true).stored(), Generations::default());
    }

    #[test]
    fn the_first_format_is_read_and_a_damaged_file_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let read = |content: &[u8]| {
            std::fs::write(folder.path().join(NAME), content).unwrap();
            GenerationFile::open(folder.path().to_owned(), true).unwrap().stored()
        };
        assert_eq!(read(br#"{"2":{"disk":1,"age":3}}"#), generations(&[(2, 1, 3)]));
        assert_eq!(read(b"\xff\0"), Generations::default());
    }
}
