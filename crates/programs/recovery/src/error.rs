//! Errors of all commands.

use std::path::PathBuf;

use meridian_backup::chain::ReplayError;
use meridian_backup::{KeyFileError, ReadError, StoreError};
use meridian_crypto::RandomError;
use meridian_storage::StorageError;
use meridian_system::private_files::FileError;

use crate::Refusal;

pub(crate) type Result<T> = std::result::Result<T, RecoveryError>;

/// The error of another crate, which callers only show.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Reasons why a command has not done its work.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A check has failed. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The backup cannot be read or opened.
    #[error("reading {name}")]
    Backup {
        /// Its file.
        name: PathBuf,
        /// The reason.
        source: ReadError,
    },
    /// The continuous backup has no state to restore.
    #[error(transparent)]
    Chain(#[from] ReplayError),
    /// A scheduled backup cannot be chosen or read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Key material in an authentic backup is damaged.
    #[error(transparent)]
    Material(ReadError),
    /// The recovery key cannot be read.
    #[error(transparent)]
    RecoveryKey(#[from] KeyFileError),
    /// A root key cannot be opened.
    #[error(transparent)]
    RootKey(Cause),
    /// A file that the configuration names cannot be used.
    #[error(transparent)]
    Configuration(Cause),
    /// An approval is not valid.
    #[error("the approval {file}")]
    Approval {
        /// Its file.
        file: PathBuf,
        /// The reason.
        source: Cause,
    },
    /// The record of the command cannot be written.
    #[error("writing the audit trail")]
    Audit(#[source] Cause),
    /// The temporary node of a drill does not start, or does not decrypt.
    #[error("the restored node does not work")]
    Drill(#[source] Cause),
    /// Key material cannot be wrapped for the receiver.
    #[error("wrapping the key material")]
    Export(#[source] Cause),
    /// The data of the node cannot be read or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Another file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// There are no random numbers.
    #[error(transparent)]
    Random(#[from] RandomError),
}

impl RecoveryError {
    pub(crate) fn configuration(error: impl Into<Cause>) -> Self {
        Self::Configuration(error.into())
    }
}
