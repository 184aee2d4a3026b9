//! Requests about backups and restored Regions.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::{ErrorCode, Region, ServiceError, Timestamp};
use meridian_state::records::recovery::{Incarnation, LastBackup, RECOVERY_FORMAT};
use meridian_state::{Op, RegionState};
use serde::{Deserialize, Serialize};

use crate::admin::{no_leader, to_json};
use crate::changes::commit::Rejected;
use crate::key_ring::KeyRing;
use crate::node::{Service, read_deadline};

/// The data for a backup.
#[derive(Debug)]
pub struct BackupSource {
    /// The state. It shares its memory with the current one.
    pub state: Arc<RegionState>,
    /// The state contains all changes that were acknowledged before this time.
    pub at: Timestamp,
    /// The state contains all entries of the log up to this one.
    pub log_index: u64,
    /// The keys of the node.
    pub ring: Arc<KeyRing>,
}

/// The newest backup and the newest restore of a Region. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// The time of the backup.
    pub last_backup_at_ms: Option<u64>,
    /// The node that wrote it.
    pub last_backup_by: Option<u64>,
    /// Changes between this time and the restore may be missing.
    pub restored_until_ms: Option<u64>,
    /// The ticket of the restore.
    pub ticket: Option<String>,
    /// The Regions that have not sent their state since the restore.
    pub awaited: BTreeSet<Region>,
}

impl RecoveryStatus {
    pub(super) fn of(state: &RegionState) -> Self {
        let (backup, restore) = (state.last_backup(), state.last_restore());
        Self {
            last_backup_at_ms: backup.map(|backup| backup.at.as_millis()),
            last_backup_by: backup.map(|backup| backup.node),
            restored_until_ms: restore.map(|restore| restore.complete_until.as_millis()),
            ticket: restore.map(|restore| restore.incarnation.ticket(state.region())),
            awaited: restore.map(|restore| restore.awaited.clone()).unwrap_or_default(),
        }
    }
}

impl Service {
    /// Returns the data for a backup.
    ///
    /// # Errors
    /// If the node is sealed or has the wrong root key, or the Region has no leader.
    pub async fn backup_source(&self) -> Result<BackupSource, ServiceError> {
        let ring = Arc::clone(self.shared_ring()?);
        let at = self.now();
        self.group().read_barrier(read_deadline()).await.map_err(|_| no_leader())?;
        let log_index = self.applied_index();
        let state = self.state();
        if !ring.can_open(&state) {
            let message = "The root key of this node is not that of its Region.";
            return Err(ServiceError::new(ErrorCode::KmsInternal, message));
        }
        Ok(BackupSource { state, at, log_index, ring })
    }

    pub(super) async fn record_backup(&self, at_ms: u64, node: u64) -> Result<Vec<u8>, Rejected> {
        let at = Timestamp::from_millis(at_ms).min(self.now());
        self.commit_for_operator(Op::RecordBackup(LastBackup { at, node })).await
    }

    pub(super) async fn admit_region(
        &self,
        region: &Region,
        ticket: &str,
    ) -> Result<Vec<u8>, Rejected> {
        let incarnation = Incarnation::from_ticket(ticket, region).ok_or_else(|| {
            let message = format!(
                "This is not a ticket of {region}; `meridian cluster status` shows it there."
            );
            ServiceError::new(ErrorCode::Validation, message)
        })?;
        self.commit_for_operator(Op::AdmitRegion { region: region.clone(), incarnation }).await
    }

    /// Commits a command of [`RECOVERY_FORMAT`] that has no result.
    pub(super) async fn commit_for_operator(&self, op: Op) -> Result<Vec<u8>, Rejected> {
        self.require_recovery_format().await?;
        self.commit(op).await?;
        Ok(to_json(&()))
    }

    /// Waits briefly, because a new Region raises its format shortly after its start.
    pub(super) async fn require_recovery_format(&self) -> Result<(), ServiceError> {
        let mut applied = self.group().applied();
        let raised = async {
            while self.state().format() < RECOVERY_FORMAT && applied.changed().await.is_ok() {}
        };
        tokio::time::timeout_at(read_deadline(), raised).await.map_err(|_| {
            let message = "Some nodes of the Region run an earlier version. Upgrade them first.";
            ServiceError::new(ErrorCode::UnsupportedOperation, message)
        })
    }
}
