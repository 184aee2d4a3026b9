//! Reset of a node whose Raft data is damaged or outdated, and other files that are set aside.

use std::fs::{DirBuilder, DirEntry};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use time::OffsetDateTime;
use time::macros::format_description;

use crate::StorageError;
use crate::folder::catch_up::{CatchUp, CatchUpReason};
use crate::folder::data_dir::{DataDir, sync_folder};
use crate::folder::{divergence, identity};

/// The folders with the Raft data of a node. The log is moved first: a node without a log must
/// catch up, even if the reset is interrupted and the other folders stay.
const RAFT_DATA: [&str; 3] = ["raft", "snapshots", "state"];
/// The size of a log file without a vote or an entry.
const EMPTY_LOG_BYTES: u64 = 18;

/// Resets a stopped node: moves its Raft log, snapshots and state image to another folder. When the
/// node starts again, it copies all data from the other nodes of its Region, and votes only after
/// that.
///
/// `path` is the data folder of the node. Nothing is deleted: the three folders are moved to a new
/// subfolder, whose name consists of `reset-` and the date. Returns the path of this subfolder,
/// which can be removed once the node has caught up. The audit trail, keys, certificates and
/// configuration do not change.
///
/// Reset one node at a time and let it catch up before the next one, because a majority of the
/// Region's nodes must keep its data. The only node of a Region has no other node to copy data
/// from: it has none until the folders are moved back.
///
/// # Errors
/// [`StorageError::InUse`] while the node runs, [`StorageError::NoNode`] if the folder contains no
/// data of a node, and [`StorageError::Io`].
pub fn reset(path: &Path) -> Result<PathBuf, StorageError> {
    if !has_raft_data(path) {
        return Err(StorageError::NoNode { path: path.to_owned() });
    }
    move_aside(&DataDir::open(path)?)
}

pub(crate) fn has_raft_data(path: &Path) -> bool {
    RAFT_DATA.iter().any(|name| path.join(name).is_dir())
}

/// Returns whether the node has run, but has never received or written any data. It opens none of
/// the files, and returns false if in doubt.
pub(crate) fn has_only_waited(path: &Path) -> bool {
    let has_only = |folder: &str, is_empty: fn(&DirEntry) -> bool| {
        let entries = std::fs::read_dir(path.join(folder));
        entries
            .is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(|file| is_empty(&file))))
    };
    let has_no_records = |file: &DirEntry| {
        let is_log = file.file_name().to_string_lossy().contains(".wal");
        !is_log || file.metadata().is_ok_and(|found| found.len() <= EMPTY_LOG_BYTES)
    };
    // A log that has lost its records also looks empty, but its node didn't start without any.
    CatchUp::open(path, None).is_ok_and(|marker| marker.reason() == Some(CatchUpReason::Empty))
        && has_only("raft", has_no_records)
        && has_only("snapshots", |_| false)
}

pub(crate) fn move_aside(dir: &DataDir) -> Result<PathBuf, StorageError> {
    let path = dir.path();
    let aside = new_folder(path, "reset")?;
    identity::copy(path, &aside)?;
    for name in RAFT_DATA.into_iter().chain([divergence::NAME]) {
        let from = path.join(name);
        if from.exists() {
            std::fs::rename(&from, aside.join(name))
                .map_err(|source| StorageError::io("move", &from, source))?;
            for folder in [&aside, path] {
                sync_folder(folder)
                    .map_err(|source| StorageError::io("sync the directory", folder, source))?;
            }
        }
    }
    Ok(aside)
}

/// Gives each of `files` a second name in a new subfolder of `data_dir`, before a repair removes
/// them. Someone has put them in the place of the node's own, and may have no other copy.
pub(crate) fn keep_aside(data_dir: &Path, files: &[PathBuf]) -> io::Result<()> {
    // An earlier attempt may have linked a file already.
    let is_only_name = |file: &&PathBuf| {
        std::fs::symlink_metadata(file).is_ok_and(|found| found.is_file() && found.nlink() == 1)
    };
    let files: Vec<&PathBuf> = files.iter().filter(is_only_name).collect();
    if files.is_empty() {
        return Ok(());
    }
    let aside = new_folder(data_dir, "replaced")?;
    for (file, name) in files.into_iter().filter_map(|file| Some((file, file.file_name()?))) {
        // The file may be on another file system.
        let kept = aside.join(name);
        std::fs::hard_link(file, &kept).or_else(|_| std::fs::copy(file, &kept).map(drop))?;
    }
    tracing::warn!(
        path = %aside.display(),
        "files that the node didn't write were found among its Raft data, and moved here"
    );
    sync_folder(&aside).and_then(|()| sync_folder(data_dir))
}

fn new_folder(parent: &Path, prefix: &str) -> Result<PathBuf, StorageError> {
    let date =
        format_description!("[year]-[month]-[day]T[hour]-[minute]-[second].[subsecond digits:3]Z");
    let name = OffsetDateTime::now_utc()
        .format(&date)
        .expect("an `OffsetDateTime` has all components of the format");
    let folder = parent.join(format!("{prefix}-{name}"));
    let created = DirBuilder::new().mode(0o700).create(&folder);
    created
        .map(|()| folder.clone())
        .map_err(|source| StorageError::io("create the directory", &folder, source))
}
