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
            | ErrorCode::Throttling
            | ErrorCode::Validation
    )
}

/// Returns whether this is how a revocation is refused if it has been made already, as when a
/// client retries RevokeGrant after an unknown outcome. The client takes that for a success.
const fn may_follow_a_revocation(refusal: &ServiceError) -> bool {
    matches!(
        refusal.code,
        ErrorCode::NotFound
            | ErrorCode::AlreadyExists
            | ErrorCode::InvalidGrantId
            | ErrorCode::KmsInvalidState
            | ErrorCode::CustomKeyStoreNotFound
            | ErrorCode::CustomKeyStoreInvalidState
            | ErrorCode::IamNoSuchEntity
    )
}

impl NodeContext {
    /// Proposes one command and waits until this node has applied it. If the command must survive
    /// the loss of the Region, it also waits for a backup destination. If the command can take
    /// access away, it also waits until no node can serve the old state.
    pub(crate) async fn commit(&self, op: Op) -> Result<Committed, Rejected> {
        let command = Command { at: self.now(), op };
        match self.group().propose(&command).await {
            Ok(committed) => {
                let meridian_consensus::Committed { log_index, outcome } = committed;
                let must_survive = outcome.is_ok() && command.op.must_survive();
                let can_revoke = command.op.can_revoke()
                    && outcome.as_ref().err().is_none_or(may_follow_a_revocation);
                if can_revoke && must_survive {
                    tokio::try_join!(self.await_in_force(log_index), self.await_backup(log_index))?;
                } else if can_revoke {
                    self.await_in_force(log_index).await?;
                } else if must_survive {
                    self.await_backup(log_index).await?;
                }
                Ok(Committed { log_index, result: outcome? })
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

    /// Waits until no node of this Region can serve a state from before the entry `index`.
    pub(crate) async fn await_in_force(&self, index: u64) -> Result<(), ServiceError> {
        let in_force = Box::pin(self.group().await_in_force(index));
        in_force.await.map_err(|_| ServiceError::outcome_unknown())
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
        if !depends_on_state(&error) {
            return LeaderReply::Refused(error, audit_context);
        }
        if self.group().read_barrier(read_deadline()).await.is_err() || !self.is_leader() {
            return LeaderReply::NotLeader;
        }
        // The earlier attempt may still be waiting, or its leader may have failed while it was.
        if may_follow_a_revocation(&error)
            && self.await_in_force(self.applied_index()).await.is_err()
        {
            return LeaderReply::NotLeader;
        }
        LeaderReply::Refused(error, audit_context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Confirming the leader would make the caller wait for the very work that has throttled it.
    #[test]
    fn a_throttled_change_is_refused_without_a_confirmation() {
        assert!(!depends_on_state(&ServiceError::too_many_operations()));
        assert!(depends_on_state(&ServiceError::new(ErrorCode::NotFound, "no such key")));
    }
}
