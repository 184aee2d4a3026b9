//! Changes of alarms, topics, rules and quotas, on the leader.

use meridian_audit::{AuditRecord, JsonText, UserIdentity};
use meridian_crypto::SecretBinding;
use meridian_identity::CallContext;
use meridian_model::{AccountId, ErrorCode, ServiceError};
use meridian_monitoring::metrics::series::MERIDIAN;
use meridian_monitoring::metrics::{Cell, Series, minute_of};
use meridian_monitoring::topics::Signer;
use meridian_monitoring::{MonitoringCall, Reply};
use meridian_state::records::monitoring::{
    Edit, Kind, MONITORING_FORMAT, MonitoringChange, NotificationKey, topic_of,
};
use meridian_state::{CommandResult, Op};
use serde_json::{Value, json};

use crate::audit::own_record;
use crate::audit_context::AuditContext;
use crate::changes::commit::Rejected;
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::changes::room::require_room_for;
use crate::key_ring::log_internal;
use crate::monitoring::Monitoring;
use crate::node::read_deadline;

/// Plans of one request. Each that fails has lost against another change of the same resource.
const ATTEMPTS: usize = 32;
/// Bytes of notifications after which a command takes no further one.
const COMMAND_BYTES: usize = 1 << 20;

impl Monitoring {
    /// Refuses a change that a node of this Region could not read.
    pub(crate) fn require_monitoring_format(&self) -> Result<(), ServiceError> {
        self.node.require_format_for_client(MONITORING_FORMAT)
    }

    /// Same, but first waits a moment: a new Region is ready before its leader has raised the
    /// format.
    pub(super) async fn await_monitoring_format(&self) -> Result<(), ServiceError> {
        let mut applied = self.node.group().applied();
        let raised = applied.wait_for(|_| self.node.state().format() >= MONITORING_FORMAT);
        drop(tokio::time::timeout_at(read_deadline(), raised).await);
        self.require_monitoring_format()
    }

    /// Executes a change. Only the leader can do this.
    pub(crate) async fn change_monitoring_as_leader(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
    ) -> LeaderReply {
        if !self.node.is_leader() {
            return LeaderReply::NotLeader;
        }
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
        self.require_monitoring_format()?;
        self.node.ensure_domain_key().await?;
        match self.run_operation(context, call).await? {
            // A leader that was replaced cannot know that nothing has to change.
            Reply::Change(change, response) if *change == MonitoringChange::default() => {
                let is_current = self.node.group().read_barrier(read_deadline()).await.is_ok();
                if is_current && self.node.is_leader() {
                    Ok(response)
                } else {
                    Err(Rejected::NotLeader)
                }
            }
            Reply::Change(change, response) => {
                let edits = MonitoringChange { edits: change.edits.clone(), ..Default::default() };
                require_room_for(
                    &self.node.state(),
                    context.caller.account,
                    &Op::Monitoring(Box::new(edits)),
                )?;
                let key = self.first_notification_key(context.caller.account, &change).await?;
                self.commit_monitoring(MonitoringChange { key, ..*change }).await.map(|()| response)
            }
            Reply::Record(samples) => {
                self.node.blocking(self, |service| service.local.store.add(samples)).await?;
                Ok(Value::Null)
            }
            Reply::Done(_) | Reply::Search(_) => Err(ServiceError::internal().into()),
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

    /// Commits a change, and records the notifications that found no room.
    pub(crate) async fn commit_monitoring(&self, change: MonitoringChange) -> Result<(), Rejected> {
        for part in split(change) {
            let committed = self.node.commit(Op::Monitoring(Box::new(part))).await?;
            if let CommandResult::Dropped(dropped) = committed.result {
                for ((account, subscription), count) in dropped {
                    let is_topic = topic_of(&subscription) == subscription;
                    let reason = if is_topic {
                        "the topic does not exist"
                    } else {
                        "too many messages wait"
                    };
                    self.record_dropped(account, &subscription, count, reason).await;
                }
            }
        }
        Ok(())
    }

    /// Counts and records notifications that a subscription will never get.
    pub(crate) async fn record_dropped(
        &self,
        account: AccountId,
        subscription: &str,
        count: u64,
        reason: &str,
    ) {
        let (state, now) = (self.node.state(), self.node.now());
        let series =
            |dimensions| Series::new(Some(account), MERIDIAN, "DroppedNotifications", dimensions);
        let samples = [series(&[]), series(&[("TopicName", topic_of(subscription))])]
            .map(|series| series.at(minute_of(now), Cell::events(count)));
        drop(self.node.blocking(self, |service| service.local.store.add(samples.into())).await);
        let details = JsonText::from_value(
            &json!({"subscription": subscription, "count": count, "reason": reason}),
        );
        let identity = UserIdentity::internal(account);
        let record = AuditRecord {
            event_source: "sns.amazonaws.com",
            service_event_details: Some(&details),
            ..own_record(&identity, state.region(), "DropNotifications", now, account)
        };
        // A failure is logged there.
        drop(self.node.write_record(&record).await);
    }
}

/// Divides a change with many notifications into commands. Edits are in the first one, so that a
/// conflict prevents all. Events leave the outbox with the last one, so that none is lost.
fn split(mut change: MonitoringChange) -> Vec<MonitoringChange> {
    let notifications = std::mem::take(&mut change.notifications);
    let published_through = change.published_through.take();
    let (mut parts, mut bytes) = (Vec::new(), 0);
    for notification in notifications {
        if bytes >= COMMAND_BYTES {
            parts.push(std::mem::take(&mut change));
            bytes = 0;
        }
        bytes += notification.bytes();
        change.notifications.push(notification);
    }
    parts.push(MonitoringChange { published_through, ..change });
    parts
}

#[cfg(test)]
mod tests {
    use meridian_model::Timestamp;
    use meridian_state::records::monitoring::Notification;

    use super::*;

    #[test]
    fn edits_come_first_and_events_leave_the_outbox_last() {
        let account = "111122223333".parse().unwrap();
        let notification = Notification {
            account,
            topic: String::new(),
            id: String::new(),
            at: Timestamp::default(),
            subject: None,
            message: "x".repeat(COMMAND_BYTES / 2),
            attributes: [].into(),
            is_deletion: true,
        };
        let parts = split(MonitoringChange {
            notifications: vec![notification; 5],
            published_through: Some(7),
            ..Edit::Delete(account, Kind::Alarm, "a".to_owned()).into()
        });
        let shape =
            |it: &MonitoringChange| (it.edits.len(), it.notifications.len(), it.published_through);
        assert_eq!(
            parts.iter().map(shape).collect::<Vec<_>>(),
            [(1, 2, None), (0, 2, None), (0, 1, Some(7))]
        );
    }
}
