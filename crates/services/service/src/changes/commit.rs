//! The input for authorizing a change, and committing its command on the leader.

use meridian_consensus::ProposeError;
use meridian_identity::CallContext;
use meridian_model::{ErrorCode, Request, ServiceError};
use meridian_state::{Command, CommandResult, Op};

use crate::authorization::access::AuthorizationInput;
use crate::node::Service;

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

impl Service {
    /// Returns the input for the authorization of a change.
    pub(crate) fn input_of_change<'a>(
        &'a self,
        context: &'a CallContext,
        request: &'a Request,
    ) -> AuthorizationInput<'a> {
        AuthorizationInput {
            context,
            request,
            now: self.now(),
            policy_cache: None,
            configured: self.configured_credentials(),
            pending_usage: Some(self.pending_usage()),
        }
    }

    /// Refuses a change that a node of this Region could not read. Clients repeat the request, because
    /// the nodes agree on the format soon after they were started or upgraded.
    pub(crate) fn require_format_for_client(&self, format: u8) -> Result<(), ServiceError> {
        if format <= self.state().format() {
            return Ok(());
        }
        let message = "Some nodes of the Region run an earlier version, which cannot do this. Upgrade \
                   them, and try the request again.";
        Err(ServiceError::new(ErrorCode::ServiceUnavailable, message))
    }

    /// Proposes one command and waits until this node has applied it.
    pub(crate) async fn commit(&self, op: Op) -> Result<Committed, Rejected> {
        let command = Command { at: self.now(), op };
        match self.group().propose(&command).await {
            Ok(committed) => {
                Ok(Committed { log_index: committed.log_index, result: committed.outcome? })
            }
            Err(ProposeError::NotLeader { .. }) => Err(Rejected::NotLeader),
            Err(ProposeError::TooLong { bytes }) => {
                Err(Rejected::Refused(ServiceError::change_too_long(bytes)))
            }
            Err(ProposeError::NoSpace) => Err(Rejected::Refused(ServiceError::disks_full())),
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
}
