//! The owner of the files of a node, when root runs a command for a node of another user.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use meridian_node::config::NodeConfig;
use meridian_system::private_files::FileError;

/// Gives the files that root creates in the folders of a node to the user of that node. This also
/// happens when it is dropped, because a refused command has created the lock file.
#[derive(Debug)]
pub(crate) struct KeptOwner {
    /// Each folder with its user and group; empty unless this process is root.
    folders: Vec<(PathBuf, (u32, u32))>,
}

impl KeptOwner {
    /// A folder that does not exist yet gets the owner of the root key, which only the user of the
    /// node may read.
    pub(crate) fn of(config: &NodeConfig) -> Self {
        let owner_of =
            |path: &Path| fs::metadata(path).ok().map(|found| (found.uid(), found.gid()));
        let is_root = rustix::process::geteuid().is_root();
        let with_owner = |folder: &PathBuf| {
            let owner = owner_of(folder).or_else(|| owner_of(config.seal.path()))?;
            (is_root && owner.0 != 0).then(|| (folder.clone(), owner))
        };
        let folders = [&config.node.data_dir].into_iter().chain(&config.audit.directory);
        Self { folders: folders.filter_map(with_owner).collect() }
    }

    pub(crate) fn restore(&self) -> Result<(), FileError> {
        for (folder, owner) in self.folders.iter().filter(|(folder, _)| folder.exists()) {
            // The folder itself may be a link to another disk.
            fs::canonicalize(folder)
                .and_then(|real| give(&real, *owner))
                .map_err(FileError::during("changing the owner of the files in", folder))?;
        }
        Ok(())
    }
}

impl Drop for KeptOwner {
    fn drop(&mut self) {
        let _ = self.restore(); // a command that succeeds has reported this error
    }
}

fn give(path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if path.ends_with("lost+found") {
        return Ok(());
    }
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            give(&entry?.path(), (user, group))?;
        }
    }
    if is_made_by_root(&found) { lchown(path, Some(user), Some(group)) } else { Ok(()) }
}

/// Links are left alone: the user could have made them to get a file of root.
fn is_made_by_root(found: &Metadata) -> bool {
    found.uid() == 0 && (found.is_dir() || found.is_file() && found.nlink() == 1)
}
