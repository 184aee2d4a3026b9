//! Changes of alarms, topics, rules and quotas, on the leader.

use std::time::Duration;

use meridian_crypto::SecretBinding;
use meridian_identity::CallContext;
use meridian_model::{AccountId, ErrorCode, ServiceError};
use meridian_monitoring::topics::{Signer, seal_if_required};
use meridian_monitoring::{MonitoringCall, Plan, Reply};
use meridian_state::RegionState;
use meridian_state::records::monitoring::{
    Edit, Kind, MonitoringChange, NotificationKey, topic_of,
};
use meridian_state::{CommandResult, Op};
use meridian_system::workload::{Claim, Lane};
use serde_json::Value;

use crate::audit_context::AuditContext;
use crate::changes::commit::Rejected;
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::changes::room::require_room_for;
use crate::key_ring::log_internal;
use crate::monitoring::Monitoring;
use crate::monitoring::tallies::{BEYOND_EVENT_LIMITS, PUBLISHED};

/// Plans of one request. Each that fails has lost against another change of the same resource.
const ATTEMPTS: usize = 32;
const PLAN_BYTES: usize = 8 << 20;
/// About the CPU time that a node needs to store and remove a delivery, and each KiB of it.
const TIME_PER_ROW: Duration = Duration::from_micros(50);
const TIME_PER_KIB: Duration = Duration::from_micros(20);

impl Monitoring {
    /// Executes a change. Only the leader can do this.
    pub(crate) async fn change_monitoring_as_leader(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
    ) -> LeaderReply {
        if !self.node.is_leader() {
            return LeaderReply::NotLeader;
        }
        // One small request can make a plan of the largest size.
        let claim = self.node.claim(&context.caller, Lane::Queries);
        let _memory = match claim.reserve(PLAN_BYTES).await {
            Ok(memory) => memory,
            Err(overload) => return LeaderReply::Refused(overload.into(), AuditContext::default()),
        };
        let mut result = self.plan_and_commit(context, call).await;
        for _ in 1..ATTEMPTS {
            if !matches!(&result, Err(Rejected::Refused(error)) if error.code == ErrorCode::Conflict)
            {
                break;
            }
            result = self.plan_and_commit(context, call).await;
        }
        let audit_context = AuditContext::default();
        match result {
            Ok(response) => {
                let body = response.to_string().into_bytes();
                LeaderReply::Done(CommittedChange::new(
                    body,
                    audit_context,
                    self.node.applied_index(),
                ))
            }
            Err(Rejected::Refused(error)) => self.node.confirm_refusal(error, audit_context).await,
            Err(Rejected::NotLeader) => LeaderReply::NotLeader,
        }
    }

    async fn plan_and_commit(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
    ) -> Result<Value, Rejected> {
        self.node.ensure_domain_key().await?;
        let claim = self.node.claim(&context.caller, Lane::Queries);
        match self.run_operation(context, call).await? {
            // A leader that was replaced cannot know that nothing has to change.
            Reply::Change(plan, response) if plan.change == MonitoringChange::default() => {
                let is_current = self.node.catch_up_before_refusal().await;
                if is_current && self.node.is_leader() {
                    Ok(response)
                } else {
                    Err(Rejected::NotLeader)
                }
            }
            Reply::Change(mut plan, response) => {
                let edits =
                    MonitoringChange { edits: plan.change.edits.clone(), ..Default::default() };
                let edits = Op::Monitoring(Box::new(edits));
                require_room_for(&self.node.state(), context.caller.account, &edits)?;
                plan.change.key =
                    self.first_notification_key(context.caller.account, &plan.change).await?;
                self.commit_plan(&claim, *plan).await.map(|()| response)
            }
            Reply::Record(samples) => {
                let service = self.clone();
                claim.run_step(move || service.local.store.add(samples)).await?;
                Ok(Value::Null)
            }
            Reply::Done(_) | Reply::Search(_) | Reply::Tag(_) => {
                Err(ServiceError::internal().into())
            }
        }
    }

    /// Returns a new key for signatures if `change` has the first subscription of the Region.
    async fn first_notification_key(
        &self,
        account: AccountId,
        change: &MonitoringChange,
    ) -> Result<Option<NotificationKey>, ServiceError> {
        let is_subscription =
            |edit: &Edit| matches!(edit, Edit::Put(row) if row.kind() == Kind::Subscription);
        let state = self.node.state();
        if state.notification_key().is_some() || !change.edits.iter().any(is_subscription) {
            return Ok(None);
        }
        let region = state.region().clone();
        let generated =
            self.node.key_workers().run(account, move || Signer::generate(&region)).await?;
        let (private_key, certificate) =
            generated.map_err(log_internal("generating a key for notifications"))?;
        let sealed =
            self.node.ring()?.seal_secret(&state, &SecretBinding::NotificationKey, &private_key)?;
        Ok(Some(NotificationKey { sealed, certificate }))
    }

    /// Commits a plan. Its deliveries are stored on threads that all accounts share, so `claim`
    /// pays for them in advance.
    pub(super) async fn commit_plan(&self, claim: &Claim, mut plan: Plan) -> Result<(), Rejected> {
        let state = self.node.state();
        for message in &mut plan.change.notifications {
            seal_if_required(&state, message, |place, plain| {
                self.node.ring()?.seal_secret(&state, place, plain)
            })?;
        }
        claim.charge(storage_time(&state, &plan));
        self.commit_monitoring(plan.change).await?;
        for ((account, topic), count) in plan.dropped {
            self.count_dropped(account, &topic, count, BEYOND_EVENT_LIMITS);
        }
        Ok(())
    }

    /// Commits a change, and counts its notifications and those that found no room.
    pub(crate) async fn commit_monitoring(&self, change: MonitoringChange) -> Result<(), Rejected> {
        let messages = change.notifications.iter();
        let topics: Vec<_> =
            messages.map(|message| (message.account, message.topic.clone())).collect();
        let committed = self.node.commit(Op::Monitoring(Box::new(change))).await?;
        for (account, topic) in topics {
            self.tally(account, PUBLISHED, Some(&topic), 1);
        }
        let CommandResult::Dropped(dropped) = committed.result else { return Ok(()) };
        for ((account, subscription), count) in dropped {
            let is_topic = topic_of(&subscription) == subscription;
            let reason =
                if is_topic { "the topic does not exist" } else { "too many messages wait" };
            self.count_dropped(account, &subscription, count, reason);
        }
        Ok(())
    }
}

pub(super) fn storage_time(state: &RegionState, plan: &Plan) -> Duration {
    let deliveries = plan.deliveries(state);
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    TIME_PER_ROW * count(deliveries.rows) + TIME_PER_KIB * count(deliveries.bytes >> 10)
}
