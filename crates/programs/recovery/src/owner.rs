//! The owner of the files of a node, when root runs a command for a node of another user.
//!
//! That user can change the folder meanwhile. So files are opened without following links, and
//! examined and changed through their descriptors.

use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use meridian_node::config::NodeConfig;
use meridian_system::private_files::FileError;
use rustix::fs::{
    AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid, fchown, fstat, open, openat, statat,
};
use rustix::io::Result as SystemResult;

/// Without `NONBLOCK`, a named pipe would stop the command.
const READ: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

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
            open_folder(folder, owner.0)
                .and_then(|opened| give(&opened, *owner))
                .map_err(std::io::Error::from)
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

/// The folder may be a link to another disk, but only to a folder of `user`.
fn open_folder(folder: &Path, user: u32) -> SystemResult<OwnedFd> {
    let opened = open(folder, READ, Mode::empty())?;
    if fstat(&opened)?.st_uid == user {
        return Ok(opened);
    }
    open(folder, READ | OFlags::NOFOLLOW, Mode::empty())
}

/// Leaves files with several names alone: the user could have made one to get a file of root.
fn give(opened: &OwnedFd, (user, group): (u32, u32)) -> SystemResult<()> {
    let found = fstat(opened)?;
    let kind = FileType::from_raw_mode(found.st_mode);
    if kind.is_dir() {
        give_entries(opened, (user, group))?;
    }
    if found.st_uid == 0 && (kind.is_dir() || kind.is_file() && found.st_nlink == 1) {
        fchown(opened, Some(Uid::from_raw(user)), Some(Gid::from_raw(group)))?;
    }
    Ok(())
}

fn give_entries(folder: &OwnedFd, owner: (u32, u32)) -> SystemResult<()> {
    for entry in Dir::read_from(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let kind =
            FileType::from_raw_mode(statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode);
        if (kind.is_dir() || kind.is_file()) && ![c".", c"..", c"lost+found"].contains(&name) {
            give(&openat(folder, name, READ | OFlags::NOFOLLOW, Mode::empty())?, owner)?;
        }
    }
    Ok(())
}
