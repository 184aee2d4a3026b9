//! Committing a command on the leader.

use meridian_consensus::ProposeError;
use meridian_model::time::days;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::{Command, CommandResult, Op};

use crate::audit_context::AuditContext;
use crate::changes::plan::LeaderReply;
use crate::node::{NodeContext, read_deadline};

/// A committed command.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) log_index: u64,
    pub(crate) result: CommandResult,
}

/// Reason why a command was not committed.
#[derive(Debug)]
pub(crate) enum Rejected {
    /// The state machine or this service refused it.
    Refused(ServiceError),
    /// This node is not the leader.
    NotLeader,
}

impl From<ServiceError> for Rejected {
    fn from(error: ServiceError) -> Self {
        Self::Refused(error)
    }
}

impl Rejected {
    /// Returns whether the change was refused because of the state of this node.
    pub(crate) fn depends_on_state(&self) -> bool {
        matches!(self, Self::Refused(refusal) if depends_on_state(refusal))
    }
}

/// Returns whether a change was refused because of the state of this node. In this case nothing was
/// changed, so the request can be repeated.
pub(crate) fn depends_on_state(refusal: &ServiceError) -> bool {
    !matches!(
        refusal.code,
        ErrorCode::KmsInternal
            | ErrorCode::DependencyTimeout
            | ErrorCode::ServiceUnavailable
            | ErrorCode::Validation
    )
}

impl NodeContext {
    /// Proposes one command and waits until this node has applied it. If the command must survive
    /// the loss of the Region, it also waits for a backup destination.
    pub(crate) async fn commit(&self, op: Op) -> Result<Committed, Rejected> {
        let command = Command { at: self.now(), op };
        match self.group().propose(&command).await {
            Ok(committed) => {
                let result = committed.outcome?;
                if command.op.must_survive() {
                    self.await_backup(committed.log_index).await?;
                }
                Ok(Committed { log_index: committed.log_index, result })
            }
            Err(ProposeError::NotLeader { .. }) => Err(Rejected::NotLeader),
            Err(ProposeError::TooLong { bytes }) => {
                Err(Rejected::Refused(ServiceError::change_too_long(bytes)))
            }
            Err(ProposeError::NoSpace) => Err(Rejected::Refused(ServiceError::disks_full())),
            Err(ProposeError::OldNodes) => Err(Rejected::Refused(ServiceError::old_nodes())),
            // The node ends, and logs the reason if that is a failure.
            Err(ProposeError::Stopped) => Err(Rejected::Refused(ServiceError::outcome_unknown())),
            Err(error) => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "the outcome of a proposal is unknown"
                );
                Err(Rejected::Refused(ServiceError::outcome_unknown()))
            }
        }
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

    /// Returns the refusal. If it depends on the state, first checks that this node is still the
    /// leader: a leader that was replaced does not know the newest changes.
    pub(crate) async fn confirm_refusal(
        &self,
        error: ServiceError,
        audit_context: AuditContext,
    ) -> LeaderReply {
        if !depends_on_state(&error)
            || self.group().read_barrier(read_deadline()).await.is_ok() && self.is_leader()
        {
            return LeaderReply::Refused(error, audit_context);
        }
        LeaderReply::NotLeader
    }
}
