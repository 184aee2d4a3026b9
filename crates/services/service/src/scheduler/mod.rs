//! Scheduled work: due deletions and rotations, daily domain keys, keys for session tokens, and
//! events for the audit trail. Also removes key material and access keys from memory that must not
//! be used any more.
//!
//! Only the leader proposes commands. It also proposes one when time has passed that the state must
//! react to ([`Op::Tick`]).

mod catching_up;
mod divergence;
mod first_administrator;
mod immediate;
pub(crate) mod last_copies;
mod membership;
pub(crate) mod plans;
mod rotations;

use futures::future::BoxFuture;
use meridian_monitoring::Plan;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::try_join_all;
use meridian_model::{Region, ServiceError};
use meridian_state::records::groups::GroupChange;
use meridian_state::records::identities::ClusterRegions;
use meridian_state::records::identity_changes::IdentityChange;
use meridian_state::records::messages::Message;
use meridian_state::records::plans::PlanMessage;
use meridian_state::records::quorum::{Action, QuorumChange};
use meridian_state::rules::clock::IDLE_MAX;
use meridian_state::{Op, OutboxRow};
use meridian_system::pace::poll_pause;
use tokio::sync::{Notify, watch};
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until};

use crate::admin::Admin;
use crate::audit::not_recorded;
use crate::authenticator::Authenticator;
use crate::changes::commit::Rejected;
use crate::exclusion::RemovalFile;
use crate::iam::Iam;
use crate::kms::Kms;
use crate::monitoring::Monitoring;
use crate::monitoring::gaps::run_trail_reports;
use crate::node::NodeContext;
use crate::scheduler::plans::record_plan_event;

/// The longest interval between two checks for due work. A check reads only the first row of the
/// schedule index.
const INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of events that are published per round.
const EVENTS_PER_ROUND: usize = 1_000;
/// Events that wait for the audit trail together. One by one, they would lag on a busy node.
const EVENTS_PER_WRITE: usize = 25;

/// Runs the background work of all services on one node.
#[derive(Debug)]
pub struct Scheduler {
    node: NodeContext,
    authenticator: Authenticator,
    iam: Iam,
    monitoring: Arc<Monitoring>,
    kms: Kms,
    admin: Arc<Admin>,
    removal_file: Arc<RemovalFile>,
    /// Starts a round of scheduled work before its time.
    wakeup: Notify,
    /// Starts the check of due multi-Region keys before its time.
    keys_are_due: Notify,
    /// Starts a round of automatic rotations.
    rotations_due: Notify,
    /// Set once another Region has shown that the cluster is older than this new Region.
    has_met_older_cluster: AtomicBool,
}

impl Scheduler {
    pub(crate) fn new(
        node: NodeContext,
        authenticator: Authenticator,
        iam: Iam,
        monitoring: Arc<Monitoring>,
        kms: Kms,
        admin: Arc<Admin>,
        removal_file: Arc<RemovalFile>,
    ) -> Self {
        Self {
            node,
            authenticator,
            iam,
            monitoring,
            kms,
            admin,
            removal_file,
            wakeup: Notify::new(),
            keys_are_due: Notify::new(),
            rotations_due: Notify::new(),
            has_met_older_cluster: AtomicBool::new(false),
        }
    }

    /// Runs the scheduled work until the future is dropped.
    #[must_use]
    pub fn run_schedule(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            tokio::join!(
                self.run_due_work(),
                self.run_destructions(),
                self.run_rotations(),
                self.kms.run_usage_flush(),
                self.authenticator.usage.run_flush(),
                self.authenticator.usage.run_exchange(),
                self.kms.run_key_stores(),
                self.run_catch_up(),
                self.follow_membership(),
                self.admin.run_comparisons(),
                self.run_failover(),
                self.monitoring.run_metrics(),
                self.monitoring.run_shares(),
                self.monitoring.run_alarms(),
                self.monitoring.run_deliveries(),
                self.monitoring.run_filters(),
                self.run_divergence_records(),
                run_trail_reports(self.node.group(), self.node.trail()),
                self.monitoring.run_head_reports(),
                self.monitoring.run_position_store()
            );
        })
    }

    async fn run_due_work(&self) {
        let mut leadership = self.node.group().leadership();
        let mut leader_changed_at = Instant::now();
        let mut next_round = Instant::now();
        let mut applied = self.node.group().applied();
        let mut identities_seen = 0;
        let mut checked_state = self.node.state();
        loop {
            let round = async {
                self.wait_for_work(applied.clone()).await;
                sleep_until(next_round).await;
            };
            tokio::select! {
                () = round => {}
                () = self.wakeup.notified() => {}
                Ok(()) = leadership.changed() => leader_changed_at = Instant::now(),
            }
            // The first steps of a leader wait for each other and for other Regions, so its first
            // rounds follow closely.
            next_round = Instant::now() + poll_pause(leader_changed_at.elapsed(), INTERVAL);
            let Ok(ring) = self.node.ring() else { continue };
            if applied.has_changed().unwrap_or(false) {
                applied.mark_unchanged();
                let state = self.node.state();
                ring.forget_unusable(&checked_state, &state);
                checked_state = Arc::clone(&state);
                let changes = state.identities().changes();
                if changes != identities_seen {
                    self.authenticator.forget_unusable(&state);
                    identities_seen = changes;
                }
            }
            if self.node.is_leader()
                && let Err(Rejected::Refused(error)) = self.do_due_work().await
            {
                tracing::warn!(%error, "scheduled work failed; retrying");
            }
        }
    }

    /// Waits until this node leads, or has `applied` further commands.
    async fn wait_for_work(&self, mut applied: watch::Receiver<u64>) {
        let mut leadership = self.node.group().leadership();
        // Both fail only when the node stops.
        tokio::select! {
            _ = applied.changed() => {}
            _ = leadership.wait_for(|now| now.is_leader) => {}
        }
    }

    async fn do_due_work(&self) -> Result<(), Rejected> {
        if !self.node.state().is_converted() || self.record_successor().await? {
            return Ok(());
        }
        if let Some(limit) = self.node.group().new_lease_limit() {
            self.node.commit(GroupChange::LimitLeases(limit).into()).await?;
        }
        self.node.ensure_domain_key().await?;
        self.ensure_regions().await?;
        if self.node.state().action_requests().next().is_some() {
            self.admin.ensure_authorities().await?;
        }
        self.ensure_signed_promotion_rule().await?;
        self.iam.ensure_session_key().await?;
        self.ensure_administrator().await?;
        // Before a new Region serves, because it needs the key to admit another one's restore.
        self.admin.adopt_recovery_key().await;
        // This comes first, because its rule takes a Region that tracks no KMS keys for a new one.
        self.authenticator.usage.ensure_started().await?;
        if self.node.state().usage_tracked_since().is_none() {
            self.node.commit(Op::RecordUsage(Vec::new())).await?;
        }
        let state = self.node.state();
        let now = self.node.now();
        let is_idle = now.since(state.clock()) > IDLE_MAX;
        if state.is_tick_due(now) || is_idle {
            self.node.commit(Op::Tick).await?;
            self.keys_are_due.notify_one();
        }
        if rotations::due_keys(&self.node.state(), now).next().is_some() {
            self.rotations_due.notify_one();
        }
        self.publish_events().await
    }

    /// Stores the Regions that the configuration adds, and the first home of identities.
    async fn ensure_regions(&self) -> Result<(), Rejected> {
        let state = self.node.state();
        let configuration = self.node.configuration();
        let mut regions = configuration.regions(&state);
        // Outdated files must not give a removed Region the identities again.
        let approval = |region: &Region| Action::AddRegion(region.clone());
        let may_return = |region: &&Region| {
            state.removal_of(region).is_some_and(|removal| removal.is_finished)
                && state.require_quorum(&approval(region), self.node.now()).is_ok()
        };
        let returning: Vec<&Region> =
            configuration.removed_peers(&state).filter(may_return).collect();
        regions.extend(returning.iter().copied().cloned());
        let configured = ClusterRegions { home: configuration.identity_home.clone(), regions };
        let known = state.identities().regions();
        let home = state.identity_home(&configured).clone();
        let ClusterRegions { regions, .. } = configured;
        if known.is_some_and(|known| known.home == home && known.regions == regions) {
            return Ok(());
        }
        tracing::info!(
            %home, ?regions,
            "storing the cluster's Regions and the identity home"
        );
        let change = IdentityChange::SetRegions { home, regions };
        self.node.commit(Op::Identity(Box::new(change))).await?;
        for region in returning {
            let used = QuorumChange::Withdraw(approval(region).to_string());
            self.node.commit(Op::Quorum(used)).await?;
        }
        Ok(())
    }

    /// Stores that forced changes require the signature of an operator, if the configuration says
    /// so. Only an operator's command ends that.
    async fn ensure_signed_promotion_rule(&self) -> Result<(), Rejected> {
        let state = self.node.state();
        if state.requires_signed_promotions()
            || !self.node.configuration().requires_signed_promotions
        {
            return Ok(());
        }
        tracing::info!("forced failovers need an operator's signature");
        self.node.commit(Op::RequireSignedPromotions(true)).await.map(drop)
    }

    /// Writes the events of this Region to the audit trail. Then one command removes them from the
    /// outbox and queues their notifications. After a crash in between, they are written again.
    async fn publish_events(&self) -> Result<(), Rejected> {
        let state = self.node.state();
        let mut plan = Plan::default();
        let rows: Vec<_> = state.outbox_for(state.region()).take(EVENTS_PER_ROUND).collect();
        for batch in rows.chunks(EVENTS_PER_WRITE) {
            // The first poll queues a record. Tokio's budget could end that poll early, and so let
            // a later record overtake it.
            try_join_all(batch.iter().map(|row| unconstrained(self.publish(row)))).await?;
            for row in batch {
                if plan.is_full(&state) {
                    self.monitoring.commit_events(std::mem::take(&mut plan)).await?;
                }
                plan = self.monitoring.route_event(&state, row, plan).await?;
            }
        }
        self.monitoring.commit_events(plan).await?;
        if state.outbox_for(state.region()).nth(EVENTS_PER_ROUND).is_some() {
            self.wakeup.notify_one();
        }
        Ok(())
    }

    async fn publish(&self, row: &OutboxRow) -> Result<(), ServiceError> {
        match &row.message {
            Message::KeyDeleted { account, key_id } => {
                self.kms.record_deletion(row.committed_at, *account, *key_id, None).await
            }
            Message::KeyRotated(rotated) => {
                self.kms.record_rotation(row.committed_at, rotated).await
            }
            Message::KeySynchronized { account, key_id } => {
                self.kms.record_synchronization(row.committed_at, *account, *key_id).await
            }
            Message::KeyReplicated { account, key_id } => {
                self.kms.record_replica(row.committed_at, *account, *key_id).await
            }
            Message::PrimaryUpdated(event) => {
                self.kms.record_new_primary(row.committed_at, event).await
            }
            Message::ImportedMaterialExpired { account, key_id, material_id } => {
                self.kms.record_expiry(row.committed_at, *account, *key_id, *material_id).await
            }
            Message::PrimaryForced(event) => {
                self.kms.record_forced_primary(row.committed_at, event).await
            }
            Message::ChangeLost(lost) => self.kms.record_lost_change(lost).await,
            Message::IdentityLost(lost) => {
                self.kms.record_lost_identity(row.committed_at, lost).await
            }
            Message::Diverged(divergence) => {
                self.kms.record_divergence(row.committed_at, divergence).await
            }
            Message::Plan(message) if let PlanMessage::Event(event) = &**message => {
                let recorded =
                    record_plan_event(self.node.trail(), &row.to, row.committed_at, event);
                recorded.await.map_err(|error| not_recorded(&error))
            }
            other => {
                tracing::error!(
                    ?other,
                    "this Region's event outbox contains a message for another Region"
                );
                Ok(())
            }
        }
    }

    /// Stores that this group is superseded, so that all its nodes stop, also after a restart.
    /// Returns whether it is.
    async fn record_successor(&self) -> Result<bool, Rejected> {
        let Some(successor) = self.node.group().successor() else { return Ok(false) };
        let state = self.node.state();
        if state.successor(None) != Some(successor) {
            self.node.commit(GroupChange::Supersede(successor).into()).await?;
            tracing::error!(
                incarnation = successor.incarnation.0,
                "these nodes don't have their Region's current data, so they aren't serving \
                 requests; run `meridian status` to see how to fix this"
            );
        }
        Ok(true)
    }
}
