//! Last uses of keys, for `GetKeyLastUsage`.
//!
//! After a successful cryptographic operation, the node notes the use in its memory. This takes
//! only the lock of one of many shards. Every few seconds, and at an orderly shutdown, the node
//! sends the noted uses to the leader, which stores each batch with one command.
//!
//! If a node is killed, the uses that it has not sent are lost. As long as the Region has a leader,
//! these are at most the uses of the last [`FLUSH_INTERVAL`]. A read returns the stored uses, and
//! those in the memory of the node that answers it.

use futures::future::{BoxFuture, join};
use std::time::Duration;

use meridian_identity::CallContext;
use meridian_model::{KeyArn, KeyLastUsageTrackingOperation, Operation, ServiceError, WireEnum};
use meridian_state::{Op, UsageRecord};
use meridian_system::pace::paced;
use uuid::Uuid;

use crate::audit_context::AuditContext;
use crate::changes::commit::{Committed, Rejected};
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::kms::Kms;
use crate::pending_usage::BATCH_MAX;

/// Interval at which a node sends the noted uses to the leader.
pub(crate) const FLUSH_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum time that a node waits for the leader when it shuts down.
const FLUSH_AT_STOP: Duration = Duration::from_secs(2);

impl Kms {
    /// Notes that `operation` has used `keys`. `event_id` is the ID of the request's audit record.
    pub(crate) fn note_use(
        &self,
        context: &CallContext,
        operation: Operation,
        keys: &[KeyArn],
        event_id: Uuid,
    ) {
        let Some(operation) = KeyLastUsageTrackingOperation::from_wire(operation.name()) else {
            return;
        };
        let request_id = Uuid::parse_str(&context.request_id).unwrap_or_default().into_bytes();
        let at = self.node.now();
        for key in keys {
            self.pending_usage.record(UsageRecord {
                key_id: key.key_id,
                at,
                operation,
                event_id: event_id.into_bytes(),
                request_id,
            });
        }
    }

    /// Sends the noted uses to the leader at regular intervals, until the future is dropped.
    pub(crate) async fn run_usage_flush(&self) {
        loop {
            // Continues after the interval, or earlier if the memory for uses fills up.
            let _ = tokio::time::timeout(
                paced(FLUSH_INTERVAL),
                self.pending_usage.half_full.notified(),
            )
            .await;
            if !self.flush_noted_uses().await {
                tokio::time::sleep(paced(RETRY_PAUSE)).await;
            }
        }
    }

    /// Sends the noted uses of keys, access keys and roles to the leader before an orderly
    /// shutdown.
    #[must_use]
    pub fn flush_usage(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // Uses that are not stored in time are lost, see the documentation of this module.
            let flush = join(self.flush_noted_uses(), self.authenticator.usage.flush_all());
            let _ = tokio::time::timeout(FLUSH_AT_STOP, flush).await;
        })
    }

    /// Sends the noted uses to the leader. Returns true if all of them are stored.
    async fn flush_noted_uses(&self) -> bool {
        self.pending_usage.flush(|batch| self.store_batch(batch)).await
    }

    async fn store_batch(&self, batch: Vec<UsageRecord>) -> bool {
        let reply = if self.node.is_leader() {
            self.record_usage(batch).await
        } else {
            match self.node.forward_usage(&batch).await {
                Ok(reply) => reply,
                Err(error) => LeaderReply::Refused(error, AuditContext::default()),
            }
        };
        match reply {
            LeaderReply::Done(_) => true,
            LeaderReply::NotLeader => false,
            LeaderReply::Refused(error, _) => {
                tracing::debug!(
                    %error,
                    "key usage times could not be stored; retrying"
                );
                false
            }
        }
    }

    /// Stores the uses. Only the leader can do this.
    pub(crate) async fn record_usage(&self, uses: Vec<UsageRecord>) -> LeaderReply {
        if uses.len() > BATCH_MAX {
            return LeaderReply::Refused(ServiceError::internal(), AuditContext::default());
        }
        match self.node.commit(Op::RecordUsage(uses)).await {
            Ok(Committed { log_index, .. }) => LeaderReply::Done(CommittedChange::new(
                Vec::new(),
                AuditContext::default(),
                log_index,
            )),
            Err(Rejected::NotLeader) => LeaderReply::NotLeader,
            Err(Rejected::Refused(error)) => LeaderReply::Refused(error, AuditContext::default()),
        }
    }
}

/// Pause before the node sends uses again that were not stored.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
