//! The continuous backup, which the program of a node provides.

use futures::future::BoxFuture;
use meridian_api_types::admin::ContinuousBackup;

/// The streams from a node to its backup destinations.
pub trait BackupStreams: Send + Sync {
    /// Waits, for at most a second, until a destination has the entry `index` on disk. Returns
    /// false if one should have it, but doesn't.
    fn store(&self, index: u64) -> BoxFuture<'_, bool>;

    /// Waits, for at most a second, until a destination has every change so far.
    fn settle(&self) -> BoxFuture<'_, ()>;

    /// Returns what would be lost right now.
    fn status(&self) -> ContinuousBackup;
}
