//! Scheduled work: due deletions and rotations, daily domain keys, keys for session tokens, and
//! events for the audit trail. Also removes key material and access keys from memory that must not
//! be used any more.
//!
//! Only the leader proposes commands. It also proposes one when time has passed that the state must
//! react to ([`Op::Tick`]).

mod divergence;
mod greetings;
mod immediate;
pub(crate) mod plans;

use std::sync::Arc;
use std::time::Duration;

use meridian_crypto::{SecretBinding, SessionKey};
use meridian_model::time::days;
use meridian_model::{RotationType, ServiceError};
use meridian_monitoring::events::Router;
use meridian_state::records::command::RotateKey;
use meridian_state::records::identities::{ClusterRegions, SessionKeyRecord};
use meridian_state::records::identity_changes::{IdentityChange, NewSessionKey};
use meridian_state::records::messages::Message;
use meridian_state::records::monitoring::MonitoringChange;
use meridian_state::records::plans::PlanMessage;
use meridian_state::records::signed_promotions::SIGNED_PROMOTION_FORMAT;
use meridian_state::rules::clock::IDLE_MAX;
use meridian_state::tables::schedule::Due;
use meridian_state::{Op, OutboxRow};
use tokio::sync::watch;

use crate::audit::not_recorded;
use crate::changes::commit::Rejected;
use crate::key_ring::log_internal;
use crate::node::Service;
use crate::scheduler::plans::record_plan_event;

/// Interval between two checks for due work. A check reads only the first row of the schedule
/// index.
const INTERVAL: Duration = Duration::from_millis(200);

/// Age at which a new key replaces the one that seals session tokens.
const SESSION_KEY_LIFETIME: Duration = days(30);

/// Maximum number of rotations per round. The next round continues with the others.
const ROTATIONS_PER_ROUND: usize = 50;

/// Maximum number of events that are published per round.
const EVENTS_PER_ROUND: usize = 100;

/// Number of notifications after which a round takes no further event.
const NOTIFICATIONS_PER_ROUND: usize = 500;

impl Service {
    /// Runs the scheduled work until the future is dropped.
    pub async fn run_schedule(&self) {
        tokio::join!(
            self.run_due_work(),
            self.run_usage_flush(),
            self.run_key_stores(),
            self.greet_at_start(),
            self.run_comparisons(),
            self.run_failover(),
            self.run_metrics(),
            self.run_shares(),
            self.run_alarms(),
            self.run_deliveries(),
            self.run_divergence_records(),
            self.run_position_store()
        );
    }

    async fn run_due_work(&self) {
        let mut interval = tokio::time::interval(INTERVAL);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut applied = self.group().applied();
        let mut identities_seen = 0;
        loop {
            let round = async {
                self.wait_for_work(applied.clone()).await;
                interval.tick().await;
            };
            tokio::select! {
                () = round => {}
                () = self.schedule_wakeup().notified() => {}
            }
            let Ok(ring) = self.ring() else { continue };
            if applied.has_changed().unwrap_or(false) {
                applied.mark_unchanged();
                let state = self.state();
                ring.forget_unusable(&state);
                let changes = state.identities().changes();
                if changes != identities_seen {
                    self.credentials().forget_unusable(&state, self.now());
                    identities_seen = changes;
                }
            }
            if self.is_leader()
                && let Err(Rejected::Refused(error)) = self.do_due_work().await
            {
                tracing::warn!(%error, "scheduled work failed; retrying");
            }
        }
    }

    /// Waits until this node leads, or has `applied` further commands.
    async fn wait_for_work(&self, mut applied: watch::Receiver<u64>) {
        let mut leadership = self.group().leadership();
        // Both fail only when the node stops.
        tokio::select! {
            _ = applied.changed() => {}
            _ = leadership.wait_for(|now| now.is_leader) => {}
        }
    }

    async fn do_due_work(&self) -> Result<(), Rejected> {
        if self.record_successor().await? {
            return Ok(());
        }
        self.ensure_domain_key().await?;
        self.ensure_regions().await?;
        if self.state().action_requests().next().is_some() {
            self.ensure_authorities().await?;
        }
        self.ensure_signed_promotion_rule().await?;
        self.ensure_session_key().await?;
        self.ensure_administrator().await?;
        if self.state().usage_tracked_since().is_none() {
            self.commit(Op::RecordUsage(Vec::new())).await?;
        }
        let state = self.state();
        let now = self.now();
        let is_idle = now.since(state.clock()) > IDLE_MAX;
        if (state.is_tick_due(now) || is_idle) && self.group().is_time_trusted() {
            self.commit(Op::Tick).await?;
        }
        self.rotate_due_keys().await?;
        self.publish_events().await
    }

    /// Rotates the keys that are due. New material is generated here and proposed in sealed form.
    /// If a key is not due any more when the command is committed, it does not change.
    async fn rotate_due_keys(&self) -> Result<(), Rejected> {
        let state = self.state();
        let due = state.due(self.now()).filter_map(|due| match due {
            Due::Rotation(key_id) if !state.may_be_outdated(key_id) => state.key(key_id),
            _ => None,
        });
        for key in due.take(ROTATIONS_PER_ROUND) {
            let material = Some(self.ring()?.new_version(&self.state(), key)?);
            let kind = RotationType::Automatic;
            self.commit(Op::RotateKey(RotateKey { key_id: key.key_id, kind, material })).await?;
        }
        Ok(())
    }

    /// Adds a domain key if there is none, or if the newest one is a day old.
    pub(crate) async fn ensure_domain_key(&self) -> Result<(), Rejected> {
        let now = self.now();
        let is_fresh = |created_at: meridian_model::Timestamp| now.since(created_at) < days(1);
        if self.state().newest_domain_key().is_some_and(|newest| is_fresh(newest.created_at)) {
            return Ok(());
        }
        let wrapped = self.ring()?.new_domain_key(now)?;
        tracing::info!(domain_key = %wrapped.id, "adding a domain key");
        self.commit(Op::AddDomainKey(wrapped)).await.map(drop)
    }

    /// Stores the Regions of the cluster and the home of identities, if the configuration differs
    /// from the state.
    async fn ensure_regions(&self) -> Result<(), Rejected> {
        let ClusterRegions { home, regions } = self.cluster_regions();
        let state = self.state();
        let known = state.identities().regions();
        // After a forced move, the state overrides the home in the configuration.
        let home = state.identity_home(&home).clone();
        if known.is_some_and(|known| known.home == home && known.regions == regions) {
            return Ok(());
        }
        tracing::info!(
            %home, ?regions,
            "storing the Regions of the cluster and the home of identities"
        );
        self.commit(Op::Identity(Box::new(IdentityChange::SetRegions { home, regions })))
            .await
            .map(drop)
    }

    /// Stores whether forced changes require the signature of an operator, if the configuration
    /// differs from the state.
    async fn ensure_signed_promotion_rule(&self) -> Result<(), Rejected> {
        let state = self.state();
        let is_required = self.requires_signed_promotions();
        if state.format() < SIGNED_PROMOTION_FORMAT
            || state.requires_signed_promotions() == is_required
        {
            return Ok(());
        }
        let need = if is_required { "need the" } else { "need no" };
        tracing::info!("forced failovers {need} signature of an operator");
        self.commit(Op::RequireSignedPromotions(is_required)).await.map(drop)
    }

    /// Adds a key for session tokens if there is none, or if the newest one is too old. Does
    /// nothing outside of the home Region of identities.
    async fn ensure_session_key(&self) -> Result<(), Rejected> {
        let state = self.state();
        let now = self.now();
        let is_fresh =
            |key: &Arc<SessionKeyRecord>| now.since(key.created_at) < SESSION_KEY_LIFETIME;
        let identities = state.identities();
        if !identities.is_home(state.region()) || identities.session_keys().any(is_fresh) {
            return Ok(());
        }
        let new = self.new_session_key()?;
        self.commit(Op::Identity(Box::new(IdentityChange::AddSessionKey(new)))).await.map(drop)
    }

    /// Returns a new key for session tokens, sealed.
    pub(crate) fn new_session_key(&self) -> Result<NewSessionKey, ServiceError> {
        let key =
            SessionKey::generate().map_err(log_internal("generating a key for session tokens"))?;
        let sealed = self.ring()?.seal_secret(
            &self.state(),
            &SecretBinding::SessionKey(key.id()),
            &key.to_secret(),
        )?;
        tracing::info!(session_key = %key.id(), "adding a key for session tokens");
        Ok(NewSessionKey { id: key.id(), sealed })
    }

    /// Writes the events of this Region to the audit trail. Then one command removes them from the
    /// outbox and queues their notifications. After a crash in between, they are written again.
    async fn publish_events(&self) -> Result<(), Rejected> {
        let state = self.state();
        let here = state.region().clone();
        let mut router = Router::new(&state);
        let mut change = MonitoringChange::default();
        for row in state.outbox_for(&here).take(EVENTS_PER_ROUND) {
            if change.notifications.len() >= NOTIFICATIONS_PER_ROUND {
                break;
            }
            self.publish(row).await?;
            change.notifications.extend(router.route_outbox(row));
            change.published_through = Some(row.sequence);
        }
        match change.published_through {
            None => Ok(()),
            Some(through) if change.notifications.is_empty() => {
                self.commit(Op::AcknowledgeOutbox { to: here, through }).await.map(drop)
            }
            Some(_) => self.commit_monitoring(change).await,
        }
    }

    async fn publish(&self, row: &OutboxRow) -> Result<(), ServiceError> {
        match &row.message {
            Message::KeyDeleted { account, key_id } => {
                self.record_deletion(row.committed_at, *account, *key_id, None).await
            }
            Message::KeyRotated(rotated) => self.record_rotation(row.committed_at, rotated).await,
            Message::KeySynchronized { account, key_id } => {
                self.record_synchronization(row.committed_at, *account, *key_id).await
            }
            Message::KeyReplicated { account, key_id } => {
                self.record_replica(row.committed_at, *account, *key_id).await
            }
            Message::PrimaryUpdated(event) => {
                self.record_new_primary(row.committed_at, event).await
            }
            Message::ImportedMaterialExpired { account, key_id, material_id } => {
                self.record_expiry(row.committed_at, *account, *key_id, *material_id).await
            }
            Message::PrimaryForced(event) => {
                self.record_forced_primary(row.committed_at, event).await
            }
            Message::ChangeLost(lost) => self.record_lost_change(lost).await,
            Message::IdentityLost(lost) => self.record_lost_identity(row.committed_at, lost).await,
            Message::Diverged(divergence) => {
                self.record_divergence(row.committed_at, divergence).await
            }
            Message::Plan(message) if let PlanMessage::Event(event) = &**message => {
                let recorded = record_plan_event(self.trail(), &row.to, row.committed_at, event);
                recorded.await.map_err(|error| not_recorded(&error))
            }
            other => {
                tracing::error!(
                    ?other,
                    "the outbox for events of this Region contains a message for another Region"
                );
                Ok(())
            }
        }
    }
}
