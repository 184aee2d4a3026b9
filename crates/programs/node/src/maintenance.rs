//! Work on the data of a node whose process keeps running, as in a container.
//!
//! The command locks the data folder itself, and asks the node to restart. A node waits for that
//! lock before it opens its data, and holds it until it responds to operators. So a command finds a
//! node either running or waiting. The lock ends with its process, also if that is killed.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

use meridian_system::pace::paced;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a command waits for a node that starts, or for another command.
const WAIT_MAX: Duration = Duration::from_mins(1);

/// The lock of a data folder. It keeps a node from starting until it is dropped.
#[derive(Debug)]
pub struct Maintenance {
    /// `None` if the folder does not exist yet, or its file system has no locks.
    _locked: Option<File>,
}

impl Maintenance {
    /// Locks a data folder for a command.
    ///
    /// # Errors
    /// If it stays locked.
    pub async fn begin(data_dir: &Path) -> io::Result<Self> {
        let locked = tokio::time::timeout(WAIT_MAX, Self::lock(data_dir)).await;
        locked.map_err(|_| {
            io::Error::other("a node is starting on it, or another command is using it")
        })
    }

    /// Locks a data folder for the start of a node, as soon as no command works on it.
    pub(crate) async fn await_end(data_dir: &Path) -> Self {
        if let Some(locked) = Self::try_lock(data_dir) {
            return locked;
        }
        tracing::info!("another process is using this node's data; waiting for it to finish");
        Self::lock(data_dir).await
    }

    async fn lock(data_dir: &Path) -> Self {
        loop {
            if let Some(locked) = Self::try_lock(data_dir) {
                return locked;
            }
            tokio::time::sleep(paced(POLL_INTERVAL)).await;
        }
    }

    fn try_lock(data_dir: &Path) -> Option<Self> {
        let Ok(folder) = File::open(data_dir) else { return Some(Self { _locked: None }) };
        match folder.try_lock() {
            Ok(()) => Some(Self { _locked: Some(folder) }),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Error(_)) => Some(Self { _locked: None }),
        }
    }
}
