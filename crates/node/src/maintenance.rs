//! Work on the data of a node whose process keeps running, as in a container.
//!
//! The command locks the data folder itself, and asks the node to restart. A node waits for that
//! lock before it opens its data. The lock ends with the command, also if that is killed.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps a node from starting until it is dropped.
#[derive(Debug)]
pub struct Maintenance {
    _locked: File,
}

impl Maintenance {
    /// Locks a data folder.
    ///
    /// # Errors
    /// If it does not exist, or another command has locked it.
    pub fn begin(data_dir: &Path) -> io::Result<Self> {
        let folder = File::open(data_dir)?;
        folder.try_lock()?;
        Ok(Self { _locked: folder })
    }
}

/// Waits until no command works on the data folder.
pub(crate) async fn await_end(data_dir: &Path) {
    let is_locked = || {
        let folder = File::open(data_dir);
        folder.is_ok_and(|it| matches!(it.try_lock_shared(), Err(TryLockError::WouldBlock)))
    };
    if is_locked() {
        tracing::info!("a command works on the data of this node; waiting until it has ended");
    }
    while is_locked() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
