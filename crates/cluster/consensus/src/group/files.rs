//! The repair of this node's files after something else has deleted, replaced or truncated them.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use meridian_storage::Repair;
use tokio::time::{sleep, timeout};

use crate::group::{Group, snapshots};

/// Time for which a repair waits for the engine, before it counts as failed.
const ENGINE_WAIT_MAX: Duration = Duration::from_secs(10);
/// Interval at which a repair looks whether the engine has done its part.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

impl Group {
    /// Writes all Raft data again that the next start of this node wouldn't find. Whoever calls
    /// this once must keep calling it, because changes wait for it after a loss. A clean stop then
    /// repairs too.
    ///
    /// # Errors
    /// If the node couldn't restart with its files.
    pub async fn repair_files(&self) -> io::Result<()> {
        let mut repair = self.storage().repair_files().await?;
        if repair == Repair::Complete {
            return Ok(());
        }
        tracing::warn!(
            node = %self.name(),
            "a file with Raft data was truncated; its content is written again as a new snapshot"
        );
        let with_engine = async {
            while let Repair::NeedsSnapshot { purge_up_to } = repair {
                // The engine ignores this while it is writing a snapshot.
                if !snapshots::replace(self.core()).await {
                    return Err(io::Error::other("the Raft engine has stopped"));
                }
                sleep(LOOK_AGAIN).await;
                if let Some(index) = purge_up_to {
                    // The engine purges no further than its snapshot goes.
                    self.engine().trigger().purge_log(index).await.map_err(io::Error::other)?;
                    sleep(LOOK_AGAIN).await;
                }
                repair = self.storage().repair_files().await?;
            }
            Ok(())
        };
        let unfinished = |_| Err(io::Error::other("no new snapshot has replaced a truncated file"));
        timeout(ENGINE_WAIT_MAX, with_engine).await.unwrap_or_else(unfinished)
    }

    /// Uses the last chance to save what only this process still has.
    pub(super) async fn repair_before_stop(&self) {
        if self.storage().expects_repairs()
            && let Err(error) = self.repair_files().await
        {
            tracing::error!(
                node = %self.name(), %error,
                "this node is stopping without its Raft data, which could not be written again"
            );
            self.0.has_lost_files.store(true, Ordering::Relaxed);
        }
        snapshots::repair(self.core()).await;
    }

    /// Returns whether this node has stopped without the files that its next start needs.
    #[must_use]
    pub fn has_lost_files(&self) -> bool {
        self.0.has_lost_files.load(Ordering::Relaxed)
    }
}
