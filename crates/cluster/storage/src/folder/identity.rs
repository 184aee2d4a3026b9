//! The `IDENTITY` file, which names the owner of a data folder and shows whether the folder is a
//! copy.
//!
//! It contains JSON: the version of the folder's layout, the Region and number of the node, the
//! deployment and Raft group of the data, and the inode number and creation time of the file
//! itself. A copy of the file has other values, so a folder that was restored from a backup or
//! copied to another disk is recognized. Every start writes a new file, so that a backup is also
//! recognized if its files were copied back into the same folder. A copy of the whole disk, block
//! by block, cannot be recognized here; the peers of the node detect it.
//!
//! The deployment and group are copied from the state once it has them, never from the
//! configuration. So a folder of an earlier version cannot adopt the deployment of a node that it
//! was given to by mistake. A folder without this file counts as original.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_model::Region;
use meridian_state::RegionState;
use meridian_state::records::groups::GroupId;
use rustix::fs::{AtFlags, StatxFlags, statx};
use serde::{Deserialize, Serialize};

use crate::StorageError;
use crate::folder::data_dir::{private_file, remove_if_present, sync_folder};
use crate::folder::reset::has_raft_data;

/// Version of the folder's layout. It increases when older versions of Meridian cannot use the
/// folder any more.
const FORMAT: u32 = 1;

pub(crate) const NAME: &str = "IDENTITY";
/// Name of a new file until it is complete.
const NEXT: &str = "IDENTITY.part";

/// The node that opens a folder.
#[derive(Clone, Debug)]
pub struct Owner {
    /// The `cluster_id` in its configuration. With `None`, the data of any deployment is opened.
    pub deployment: Option<Arc<str>>,
    /// Its Region.
    pub region: Region,
    /// Its number; `None` for commands that do not know it.
    pub node: Option<u64>,
}

/// The deployment and the Raft group that some data belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lineage {
    pub(crate) deployment: Arc<str>,
    pub(crate) group: GroupId,
}

impl Lineage {
    pub(crate) fn of(state: &RegionState) -> Option<Self> {
        Some(Self { deployment: Arc::clone(state.deployment()?), group: state.group()? })
    }
}

#[derive(Serialize, Deserialize)]
struct Version {
    format: u32,
}

#[derive(Serialize, Deserialize)]
struct Identity {
    format: u32,
    region: String,
    node: Option<u64>,
    lineage: Option<Lineage>,
    file: FileObject,
}

/// Properties of a file that differ in a copy of it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FileObject {
    inode: u64,
    /// Creation time in seconds and nanoseconds; `None` if the file system does not store it.
    born: Option<(i64, u32)>,
}

impl FileObject {
    fn of(file: &File) -> io::Result<Self> {
        let born = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME)
            .ok()
            .filter(|found| {
                StatxFlags::from_bits_retain(found.stx_mask).contains(StatxFlags::BTIME)
            })
            .map(|found| (found.stx_btime.tv_sec, found.stx_btime.tv_nsec));
        Ok(Self { inode: file.metadata()?.ino(), born })
    }

    fn is_same(&self, other: &Self) -> bool {
        let same_birth = self.born.is_none() || other.born.is_none() || self.born == other.born;
        self.inode == other.inode && same_birth
    }
}

/// A data folder that belongs to the node that has opened it.
#[derive(Clone, Debug)]
pub(crate) struct CheckedFolder {
    pub(crate) path: PathBuf,
    pub(crate) owner: Owner,
    /// True if the folder is a copy or may be one.
    pub(crate) is_copy: bool,
    pub(crate) lineage: Option<Lineage>,
}

/// Checks that the folder belongs to `owner` and can be read by this version. Changes nothing.
///
/// # Errors
/// [`StorageError::OtherNode`], [`StorageError::OtherDeployment`] or
/// [`StorageError::NewerFormat`].
pub(crate) fn check(folder: &Path, owner: &Owner) -> Result<CheckedFolder, StorageError> {
    let mut checked = CheckedFolder {
        path: folder.to_owned(),
        owner: owner.clone(),
        is_copy: false,
        lineage: None,
    };
    let path = folder.join(NAME);
    let mut file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(checked),
        Err(source) => return Err(StorageError::io("open", &path, source)),
    };
    let io_error = |source| StorageError::io("read", &path, source);
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(io_error)?;
    if let Ok(Version { format }) = serde_json::from_slice(&bytes)
        && format > FORMAT
    {
        return Err(StorageError::NewerFormat {
            path: folder.to_owned(),
            found: format,
            known: FORMAT,
        });
    }
    let Ok(known) = serde_json::from_slice::<Identity>(&bytes) else {
        tracing::warn!(
            path = %path.display(),
            "the file is damaged; the data directory is treated as a copy"
        );
        return Ok(CheckedFolder { is_copy: true, ..checked });
    };
    let other_node = owner.node.is_some() && known.node.is_some() && known.node != owner.node;
    if other_node || known.region != owner.region.as_str() {
        return Err(StorageError::OtherNode {
            path: folder.to_owned(),
            found: describe(&known.region, known.node),
            expected: describe(owner.region.as_str(), owner.node),
        });
    }
    checked.owner.node = owner.node.or(known.node);
    checked.is_copy = !known.file.is_same(&FileObject::of(&file).map_err(io_error)?);
    // After a reset, the folder is free for the data of any group.
    checked.lineage = known.lineage.filter(|_| has_raft_data(folder));
    checked.check_deployment(checked.lineage.as_ref().map(|lineage| &lineage.deployment))?;
    Ok(checked)
}

/// Copies the file to where the Raft data is about to be moved. That data could not be put back
/// without it, once the node has joined another group.
pub(crate) fn copy(folder: &Path, to: &Path) -> Result<(), StorageError> {
    let path = folder.join(NAME);
    let copy = to.join(NAME);
    match std::fs::copy(&path, &copy).and_then(|_| File::open(&copy)?.sync_all()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        copied => copied.map_err(|source| StorageError::io("copy", &path, source)),
    }
}

/// Removes the file, because the folder is about to get the data of a new group.
pub(crate) fn remove(folder: &Path) -> Result<(), StorageError> {
    let path = folder.join(NAME);
    remove_if_present(&path).map_err(|source| StorageError::io("remove", &path, source))
}

impl CheckedFolder {
    /// Checks that a state from the files of this folder belongs there.
    ///
    /// # Errors
    /// [`StorageError::OtherDeployment`], [`StorageError::OtherPartition`] or
    /// [`StorageError::OtherGroup`].
    pub(crate) fn check_state(&self, state: &RegionState) -> Result<(), StorageError> {
        self.check_deployment(state.deployment())?;
        if let Some(found) = state.stored_partition().filter(|found| *found != state.partition()) {
            let path = self.path.clone();
            return Err(StorageError::OtherPartition { path, found, expected: state.partition() });
        }
        let expected = self.lineage.as_ref().map(|lineage| lineage.group.began_at);
        if state.began_at().zip(expected).is_some_and(|(found, expected)| found != expected) {
            return Err(StorageError::OtherGroup { path: self.path.clone() });
        }
        Ok(())
    }

    fn check_deployment(&self, found: Option<&Arc<str>>) -> Result<(), StorageError> {
        match found.zip(self.owner.deployment.as_ref()) {
            Some((found, expected)) if found != expected => Err(StorageError::OtherDeployment {
                path: self.path.clone(),
                found: found.escape_debug().to_string(),
                expected: expected.to_string(),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Writes a new file, so that this folder counts as original from now on. If it is a copy, the
    /// reason to catch up must be durable before.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub(crate) fn write(&self) -> Result<(), StorageError> {
        let next = self.path.join(NEXT);
        let write = || {
            let mut file = private_file().create(true).truncate(true).open(&next)?;
            let identity = Identity {
                format: FORMAT,
                region: self.owner.region.as_str().to_owned(),
                node: self.owner.node,
                lineage: self.lineage.clone(),
                file: FileObject::of(&file)?,
            };
            serde_json::to_writer(&mut file, &identity)?;
            file.write_all(b"\n")?;
            file.sync_all()?;
            std::fs::rename(&next, self.path.join(NAME))?;
            sync_folder(&self.path)
        };
        write().map_err(|source| StorageError::io("write", &next, source))
    }
}

fn describe(region: &str, node: Option<u64>) -> String {
    node.map_or_else(|| format!("a node of {region}"), |node| format!("node {node} of {region}"))
}
