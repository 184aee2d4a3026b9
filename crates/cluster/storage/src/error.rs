//! Storage errors. Each message says what the operator can do.

use std::io;
use std::path::{Path, PathBuf};

/// Advice for Raft data that cannot be used any more. It does not suggest copying files from an
/// archive or a peer, because these are outdated or belong to another node. The folder `audit` must
/// stay because no other node has a copy of this audit trail.
const RESET: &str = "reset this node with `meridian node reset`, and it will copy all data from \
                     the other nodes in its Region when it next starts. If it is the only node, \
                     use `meridian node restore --replace-data` with a backup instead. Never \
                     delete the audit directory";

/// Returns advice for an I/O error that the operator can fix.
fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "; make room on this disk, or give the node a larger one (data_dir)"
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            "; make this file system writable, or give the node another one (data_dir)"
        }
        io::ErrorKind::PermissionDenied => "; it must belong to the user that runs the node",
        _ => "",
    }
}

/// A reason why the storage of a node cannot be opened or used.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Another process or node uses the same folder.
    #[error(
        "{} is in use by another Meridian node; stop that node, or give this one its own data \
         directory",
        path.display()
    )]
    InUse {
        /// The data folder.
        path: PathBuf,
    },
    /// A system call failed.
    #[error("cannot {action} {}{}", path.display(), remedy(source))]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The error of the system call.
        #[source]
        source: io::Error,
    },
    /// Records that this node has acknowledged cannot be read any more.
    #[error(
        "the Raft log in {} is damaged at byte {offset}, although it was acknowledged up to byte \
         {acknowledged}; {}",
        path.display(),
        RESET
    )]
    LogDamaged {
        /// The log folder.
        path: PathBuf,
        /// The first byte that cannot be read.
        offset: u64,
        /// All bytes below this offset were on stable storage.
        acknowledged: u64,
        /// The error of reading it.
        #[source]
        source: io::Error,
    },
    /// The log cannot be opened at all.
    #[error("the Raft log in {} cannot be opened; if it is damaged, {}", path.display(), RESET)]
    LogUnreadable {
        /// The log folder.
        path: PathBuf,
        /// The error of `raft-log`.
        #[source]
        source: io::Error,
    },
    /// A snapshot that is needed cannot be used.
    #[error(
        "the snapshot {} is unusable ({reason}), and the log does not contain all entries that it \
         replaces; {}",
        path.display(),
        RESET
    )]
    SnapshotUnusable {
        /// The snapshot file.
        path: PathBuf,
        /// The defect that was found.
        reason: String,
    },
    /// Entries are missing between the newest usable state and the first entry of the log.
    #[error(
        "the log in {} begins after entry {purged}, but the newest usable state ends at entry \
         {applied}; {}",
        path.display(),
        RESET
    )]
    Gap {
        /// The data folder.
        path: PathBuf,
        /// The last entry that was purged.
        purged: u64,
        /// The last entry contained in the newest usable state.
        applied: u64,
    },
    /// The folder belongs to another node.
    #[error(
        "{} holds the data of {found}, not of {expected}; correct data_dir in the configuration, \
         or give this node an empty directory",
        path.display()
    )]
    OtherNode {
        /// The data folder.
        path: PathBuf,
        /// The node that the folder belongs to.
        found: String,
        /// The node that should start.
        expected: String,
    },
    /// The data belongs to another deployment.
    #[error(
        "{} holds the data of the deployment \"{found}\", but this node belongs to \
         \"{expected}\"; check data_dir in the configuration. Change [tls] cluster_id only if \
         it is wrong: it must be the same on all nodes",
        path.display()
    )]
    OtherDeployment {
        /// The data folder.
        path: PathBuf,
        /// The `cluster_id` in the data.
        found: String,
        /// The `cluster_id` of the node that should start.
        expected: String,
    },
    /// The configuration names another partition than the data.
    #[error(
        "the data in {} belongs to the partition {found}, but the configuration has {expected}. \
         The partition is part of every ARN and can't be changed; \
         set [node] partition = \"{found}\"",
        path.display()
    )]
    OtherPartition {
        /// The data folder.
        path: PathBuf,
        /// The partition in the data.
        found: meridian_model::Partition,
        /// The partition of the node that should start.
        expected: meridian_model::Partition,
    },
    /// The files of the folder come from two Raft groups.
    #[error(
        "the snapshot or state in {} belongs to a different Raft group from the rest of the \
         directory; put the original files back, or give this node an empty directory",
        path.display()
    )]
    OtherGroup {
        /// The data folder.
        path: PathBuf,
    },
    /// A newer version of Meridian has used the folder.
    #[error(
        "{} was written by a newer version of Meridian (data format {found}, this version reads \
         up to {known}); start the node with that version or a later one",
        path.display()
    )]
    NewerFormat {
        /// The data folder.
        path: PathBuf,
        /// The format of the folder.
        found: u32,
        /// The newest format that this version reads.
        known: u32,
    },
    /// The folder contains no Raft data to reset.
    #[error(
        "{} contains no node data; specify the data directory from the node's configuration",
        path.display()
    )]
    NoNode {
        /// The folder.
        path: PathBuf,
    },
}

impl From<StorageError> for io::Error {
    /// Keeps the kind of the error, so that callers recognize a full disk.
    fn from(error: StorageError) -> Self {
        let kind = match &error {
            StorageError::Io { source, .. }
            | StorageError::LogDamaged { source, .. }
            | StorageError::LogUnreadable { source, .. } => source.kind(),
            _ => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

impl StorageError {
    /// Returns whether the disk or a quota is full.
    pub(crate) fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_out_of_space(source))
    }

    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { action, path: path.to_owned(), source }
    }
}

/// Returns whether an operation failed because a file or one of its folders is gone.
pub(crate) fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Returns whether an operation failed because the disk or a quota is full.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
