//! Requests about backups, and the status of backups and restores.

use futures::future::BoxFuture;
use std::sync::Arc;

use meridian_api_types::admin::{LISTED_MAX, Listed, MissingChange, RecoveryStatus, Response};
use meridian_model::{ServiceError, Timestamp};
use meridian_state::records::recovery::{BackupPosition, LastBackup};
use meridian_state::{Op, RegionState};
use meridian_system::time_text::iso_millis;

use crate::admin::{Admin, fail_back, no_leader};
use crate::changes::commit::Rejected;
use crate::key_ring::KeyRing;
use crate::node::NodeContext;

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

impl Admin {
    /// Returns the data for a backup.
    ///
    /// # Errors
    /// If the node is sealed or has the wrong root key, or the Region has no leader.
    #[must_use]
    pub fn backup_source(&self) -> BoxFuture<'_, Result<BackupSource, ServiceError>> {
        Box::pin(async move {
            self.node.ring()?; // a sealed node says so without waiting for a leader
            let at = self.node.now();
            self.node.catch_up_or(no_leader).await?;
            let log_index = self.node.applied_index();
            let state = self.node.state();
            let ring = Arc::clone(self.node.shared_ring()?);
            Ok(BackupSource { state, at, log_index, ring })
        })
    }

    pub(super) async fn record_backup(&self, at_ms: u64, node: u64) -> Result<Response, Rejected> {
        let at = Timestamp::from_millis(at_ms).min(self.node.now());
        self.commit_for_operator(Op::RecordBackup(LastBackup { at, node })).await
    }

    pub(super) async fn list_overlooked_backup(
        &self,
        place: &str,
        at_ms: u64,
        index: u64,
    ) -> Result<Response, Rejected> {
        let end = BackupPosition { at: Timestamp::from_millis(at_ms), index };
        let (place, time) = (place.replace(char::is_control, " "), iso_millis(end.at, "Z"));
        let description = format!(
            "{place} has a backup that was never restored, and may have keys and revocations that \
             this Region lacks; to get them, go back with `meridian node restore --until {time}`, \
             which keeps the newer keys too"
        );
        self.commit_for_operator(Op::ListOverlookedBackup { end, description }).await
    }

    /// Commits a command that has no result.
    pub(super) async fn commit_for_operator(&self, op: Op) -> Result<Response, Rejected> {
        self.node.commit(op).await?;
        Ok(Response::Done)
    }
}

pub(super) fn recovery_status(state: &RegionState, node: &NodeContext) -> RecoveryStatus {
    let missing = |(number, text): &(u64, String)| MissingChange {
        number: *number,
        description: text.clone(),
    };
    let (backup, restore) = (state.last_backup(), state.last_restore());
    RecoveryStatus {
        last_backup_at_ms: backup.map(|backup| backup.at.as_millis()),
        last_backup_by: backup.map(|backup| backup.node),
        continuous: node.continuous_backup(),
        restored_until_ms: restore.map(|restore| restore.complete_until.as_millis()),
        sent_before_restore: state.sent_before_restore().cloned().collect(),
        ticket: restore.map(|restore| restore.incarnation.ticket(state.region())),
        awaited: restore.map(|restore| restore.awaited.clone()).unwrap_or_default(),
        recovery_key: state.recovery_recipient().map(|recipient| recipient.fingerprint.clone()),
        is_superseded: node.group().successor().is_some(),
        is_removed: node.exclusion().is_region_removed(),
        is_catching_up: node.is_catching_up(),
        expected_nodes: state.expected_nodes().map(|(node, _)| *node).collect(),
        missing_changes: Listed {
            count: state.missing_changes().len(),
            first: state.missing_changes().take(LISTED_MAX).map(missing).collect(),
        },
        taken_over: fail_back::taken_over(state),
        missing_replicas: fail_back::missing_replicas(state),
    }
}
