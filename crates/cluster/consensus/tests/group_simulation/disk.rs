//! The disk of a node: a real data directory, and the synced part of a simulated log.

use std::fs;
use std::path::Path;

use meridian_storage::{Generation, Generations};
use tempfile::TempDir;

use crate::log::Records;

pub(crate) struct Disk {
    directory: TempDir,
    pub(crate) log: Records,
}

impl Disk {
    pub(crate) fn empty() -> Self {
        // In memory if possible, because the real code syncs its files.
        let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        Self { directory, log: Records::default() }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a copy made file by file, as by a backup program.
    pub(crate) fn copy(&self) -> Self {
        let mut copy = Self::empty();
        copy_directory(self.path(), copy.path());
        copy.log = self.log.clone();
        copy
    }

    /// Returns a copy made block by block, as by a snapshot of a virtual machine. A node cannot
    /// tell it from the original, because the file `IDENTITY` keeps its inode.
    pub(crate) fn image(&self) -> Self {
        let image = self.copy();
        let identity = image.path().join("IDENTITY");
        if fs::remove_file(&identity).is_ok() {
            fs::hard_link(self.path().join("IDENTITY"), identity).unwrap();
        }
        image
    }

    pub(crate) fn generation_of(&self, node: u64) -> Generation {
        let Ok(file) = fs::read(self.path().join("raft/GENERATIONS")) else {
            return Generation::default();
        };
        serde_json::from_slice::<Generations>(&file).unwrap().of(node)
    }

    /// Returns the Raft data: the log and the snapshots.
    pub(crate) fn data(&self) -> (Records, Vec<Vec<u8>>) {
        let files = fs::read_dir(self.path().join("snapshots")).unwrap();
        (self.log.clone(), files.map(|file| fs::read(file.unwrap().path()).unwrap()).collect())
    }
}

fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}
