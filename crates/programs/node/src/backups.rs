//! Backups of a running node, on demand and by schedule. `continuous` runs the continuous backup.
//!
//! Every node writes a backup when the newest one in its store is too old. Followers wait a little
//! longer than the leader. So a shared store gets one backup per interval, and so does the own
//! folder of each node.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meridian_api_types::admin::{Administration, Operator};
use meridian_backup::names::Name;
use meridian_backup::{Author, Header, Parts, Store, StoreError, Writer, key_files};
use meridian_consensus::Group;
use meridian_crypto::TransportPublicKey;
use meridian_model::Clock;
use meridian_state::RegionState;
use meridian_storage::Moment;
use meridian_system::pace::paced;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::admin_handlers::NodeAdministrator;
use crate::config::BackupSection;
use crate::flag_gauge::encode_flag;
use crate::version::version;

mod calls;
mod continuous;
mod destinations;
mod exposure;

pub(crate) use continuous::Continuous;
pub(crate) use destinations::own_places;
pub use destinations::places;

/// Longest time between two looks at the store, and between two attempts.
const CHECK_INTERVAL_MAX: Duration = Duration::from_mins(1);

/// The cause of a failure is sent to the leader with every response.
const CAUSE_CHARACTERS_MAX: usize = 400;
/// Interval between two looks at the file of the recovery key.
const KEY_FILE_INTERVAL: Duration = Duration::from_secs(2);

/// Checks the files that scheduled backups need.
pub(crate) fn check(section: &BackupSection) -> Result<()> {
    match section.store() {
        None => return Ok(()),
        Some(Store::Bucket(bucket)) => bucket.check()?,
        Some(Store::Folder(folder)) => {
            ensure!(folder.is_dir(), "the directory {} does not exist", folder.display());
        }
    }
    key_files::read_public(&section.recovery_key)?;
    Ok(())
}

/// The metric for the scheduled backups of the node in this group.
#[derive(Debug)]
pub(crate) struct BackupGauge(pub(crate) Group);

impl Collector for BackupGauge {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let is_failing = self.0.own_report().facts.backup_failure.is_some();
        let help = "1 if the node's scheduled backups are failing";
        encode_flag(&mut encoder, "backup_failing", help, is_failing)
    }
}

impl NodeAdministrator {
    /// Reports the recovery key in the file of this node, until the future is dropped.
    pub(crate) async fn watch_recovery_key(&self) {
        loop {
            let key = key_files::read_public(&self.backup.recovery_key).ok();
            self.services.admin.note_recovery_key(key);
            tokio::time::sleep(paced(KEY_FILE_INTERVAL)).await;
        }
    }

    /// A restore brings back the recovery key of its backup, which operators may have retired since.
    /// With an operator quorum, the root key therefore isn't backed up while that is in doubt.
    fn require_undisputed_recipient(&self, state: &RegionState) -> Result<()> {
        ensure!(
            state.takes_recovery_key_from_files() || state.missing_changes().len() == 0,
            "a restore may have brought back a replaced recovery key; before you back up the root \
             key, check the lost changes, run `meridian backup set-recovery-key` if you need to, \
             and run `meridian region acknowledge`"
        );
        ensure!(
            state.takes_recovery_key_from_files()
                || (state.recovery_recipient().is_some() && !self.has_new_key_file(state)),
            "with an operator quorum, a backup that includes the root key must use the recovery \
             key that the Region has stored, and this node's key file must not contain a new one; \
             run `meridian backup set-recovery-key`, or correct the file"
        );
        Ok(())
    }

    fn has_new_key_file(&self, state: &RegionState) -> bool {
        key_files::read_public(&self.backup.recovery_key)
            .is_ok_and(|key| !state.knows_recovery_key(&key_files::fingerprint(&key)))
    }

    /// Returns the recipient of the Region. Without an operator quorum, a file with a new key
    /// wins, because an operator may be replacing a stolen key on one node after the other.
    fn recipient(&self, state: &RegionState) -> Result<TransportPublicKey> {
        let file_wins = state.takes_recovery_key_from_files() && self.has_new_key_file(state);
        match state.recovery_recipient().filter(|_| !file_wins) {
            Some(stored) => Ok(TransportPublicKey::from_bytes(&stored.key)?),
            None => key_files::read_public(&self.backup.recovery_key).context(
                "[backup] recovery_key, which `meridian backup create-recovery-key` creates",
            ),
        }
    }

    fn author(&self) -> Author {
        let cluster_id = self.replicator.cluster_id().to_owned();
        Author { cluster_id, node: self.node.0, version: version().to_owned() }
    }

    /// Starts a backup. The request does not name its recipient, so an operator who lacks the
    /// recovery key cannot read it.
    pub(crate) async fn start_backup(&self, with_root_key: bool) -> Result<(Header, Parts)> {
        let source = self.services.admin.backup_source().await?;
        if with_root_key {
            self.require_undisputed_recipient(&source.state)?;
        }
        let recipient = self.recipient(&source.state)?;
        let root_key = source.ring.root_key_for_backup();
        let moment = Moment { index: source.log_index, at_ms: source.at.as_millis() };
        let header =
            self.author().header(&source.state, moment, root_key, &recipient, with_root_key);
        let parts = Writer::start(&header, source.state, root_key, &recipient)?;
        Ok((header, parts))
    }

    /// Writes the scheduled backups, until the future is dropped.
    pub(crate) async fn run_backups(&self) {
        let Some((store, interval)) = self.backup.store().zip(self.backup.interval()) else {
            return;
        };
        self.group.change_facts(|facts| facts.backup_interval = Some(interval));
        // A missing disk for backups must not keep the node from serving.
        self.report(&check(&self.backup).context("[backup]"));
        let pause = CHECK_INTERVAL_MAX.min(interval / 4);
        loop {
            tokio::time::sleep(pause).await;
            if !self.services.node.readiness().is_ready() {
                continue;
            }
            let delay = if self.group.is_established_leader() { Duration::ZERO } else { pause * 3 };
            let result = self.back_up_if_due(&store, interval + delay).await;
            self.report(&result);
            // Further backups would fill the store, and a look at it would hide the failure.
            if result
                .is_err_and(|error| error.downcast_ref().is_some_and(StoreError::may_have_stored))
            {
                tokio::time::sleep(interval).await;
            }
        }
    }

    /// Shows a failure in the log, the status and the metrics, or ends the last one.
    fn report(&self, result: &Result<()>) {
        let cause = result.as_ref().err().map(|error| format!("{error:#}"));
        if let Some(error) = &cause {
            tracing::error!(error, "the scheduled backup failed");
        }
        let cause = cause.map(|cause| cause.chars().take(CAUSE_CHARACTERS_MAX).collect());
        self.group.change_facts(|facts| facts.backup_failure = cause);
    }

    async fn back_up_if_due(&self, store: &Store, interval: Duration) -> Result<()> {
        let stored = store.list(&self.region).await?;
        let name = Name::new(&self.group.state(), self.group.clock().now(), self.node.0);
        let Some(name) = name.filter(|name| name.is_due(&stored, interval)) else { return Ok(()) };
        let (Header { at_ms, node, recovery_key, .. }, parts) =
            self.start_backup(self.backup.with_root_key).await?;
        store.put(&self.region, &name, parts).await?;
        tracing::info!(name = name.text, "a backup was written");
        let schedule = Operator { name: "schedule".to_owned(), source: None };
        if let Err(error) = self
            .services
            .admin
            .administer(schedule, Administration::RecordBackup { at_ms, node })
            .await
        {
            tracing::warn!(%error, "the backup is complete, but could not be recorded in the \
                                    status");
        }
        let expired: Vec<&Name> = name.replaces(&stored, self.backup.keep).collect();
        if !expired.is_empty() && !self.services.admin.may_delete_backups().await {
            tracing::warn!(
                "old backups are kept until the other nodes confirm the same [backup] keep and \
                 interval"
            );
            return Ok(());
        }
        Ok(store.remove_expired(&expired, &recovery_key).await?)
    }
}
