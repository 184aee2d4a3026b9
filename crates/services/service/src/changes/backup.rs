//! Waiting for the continuous backup.

use std::sync::Arc;

use meridian_api_types::admin::ContinuousBackup;
use meridian_model::ServiceError;

use crate::node::{BackupStreams, NodeContext};

impl NodeContext {
    /// Returns once a backup has the entry `index`, or the status shows that none has.
    pub(crate) async fn await_backup(&self, index: u64) -> Result<(), ServiceError> {
        let Some(streams) = self.backup_streams() else { return Ok(()) };
        // The next leader may well reach a destination, and would then show no risk.
        if streams.store(index).await || self.is_leader() {
            return Ok(());
        }
        Err(ServiceError::outcome_unknown())
    }

    /// Returns `None` if this node doesn't lead, or makes no continuous backups.
    pub(crate) fn continuous_backup(&self) -> Option<ContinuousBackup> {
        self.backup_streams().filter(|_| self.is_leader()).as_deref().map(BackupStreams::status)
    }

    pub(crate) fn backup_streams(&self) -> Option<Arc<dyn BackupStreams>> {
        self.backup_slot().get()?.upgrade()
    }

    /// Makes changes wait for `streams`, for as long as the caller keeps them.
    pub fn set_backup_streams(&self, streams: &Arc<dyn BackupStreams>) {
        self.backup_slot().get_or_init(|| Arc::downgrade(streams));
    }
}
