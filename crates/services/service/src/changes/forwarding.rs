//! Forwarding of changes to the leader. The leader authorizes and commits them; the node that
//! received the request waits until it has applied them.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_aws_protocol::query::Form;
use meridian_consensus::{Effects, ForwardError};
use meridian_identity::{CallContext, Caller, SignedRequest, VpcEndpoint};
use meridian_model::shapes::ReplicateKeyRequest;
use meridian_model::{ErrorCode, Operation, Request, ServiceError};
use meridian_state::UsageRecord;
use meridian_state::records::credential_usage::CredentialUse;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::audit_context::AuditContext;
use crate::changes::plan::{ChangeResponse, LeaderReply};
use crate::changes::signed_calls;
use crate::changes::signed_calls::{Attachment, VerifiedRequest};
use crate::node::{NodeContext, read_deadline};

/// Maximum time that a change waits for a leader before it is refused.
pub(crate) const LEADER_DEADLINE: Duration = Duration::from_secs(8);

/// A change that is sent to the leader or to another Region, followed by the signed request. The
/// receiver takes the caller from the verified signature, and ignores `caller`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ForwardedCall {
    pub(crate) caller: Caller,
    pub(crate) origin: ForwardedOrigin,
    pub(crate) operation: String,
    pub(crate) body: Vec<u8>,
}

/// A message that a node forwards to its leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Forwarded {
    /// A change of keys.
    Call(ForwardedCall),
    /// A change of identities, with the form of the IAM request.
    Identities { caller: Caller, origin: ForwardedOrigin, form: Form },
    /// Last uses of keys.
    Uses(Vec<UsageRecord>),
    /// An operator and its request, as JSON.
    Administration(Vec<u8>),
    /// A change of alarms, topics, rules or quotas. Only the signed request describes it.
    Monitoring(ForwardedOrigin),
    /// Last uses of access keys and roles.
    CredentialUses(Vec<CredentialUse>),
}

/// A requested change.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ChangeRequest<'a> {
    /// A change of keys, requested from KMS.
    Keys(&'a Request),
    /// A change of identities, requested from IAM.
    Identities(&'a Form),
    /// A change of alarms, topics, rules or quotas.
    Monitoring,
}

impl ChangeRequest<'_> {
    fn effects(self) -> Effects {
        match self {
            // The key in an HSM exists before the command.
            Self::Keys(Request::CreateKey(request)) if request.custom_key_store_id.is_some() => {
                Effects::Any
            }
            Self::Keys(_) | Self::Identities(_) | Self::Monitoring => Effects::Proposals,
        }
    }
}

/// Part of the [`CallContext`] that is sent to the leader and to other Regions. Its encoding is
/// part of the protocol.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ForwardedOrigin {
    request_id: String,
    source_ip: IpAddr,
    user_agent: Option<String>,
    is_secure: bool,
    endpoint: Option<VpcEndpoint>,
    /// Not encoded: the signed request contains it.
    #[serde(skip)]
    referer: Option<String>,
}

impl From<&CallContext> for ForwardedOrigin {
    fn from(context: &CallContext) -> Self {
        Self {
            request_id: context.request_id.clone(),
            source_ip: context.source_ip,
            user_agent: context.user_agent.clone(),
            is_secure: context.is_secure,
            endpoint: context.endpoint.clone(),
            referer: context.referer.clone(),
        }
    }
}

impl ForwardedOrigin {
    /// Adds the values that the encoding leaves out.
    pub(crate) fn complete(&mut self, attachment: &Attachment) {
        self.referer = attachment.request.referer();
        self.endpoint = self.endpoint.take().map(|it| it.of_account(attachment.endpoint_account));
    }

    /// Returns the context of the request on the node that executes it.
    pub(crate) fn into_context(
        self,
        caller: Arc<Caller>,
        signed: Option<Arc<SignedRequest>>,
    ) -> CallContext {
        let Self { request_id, source_ip, user_agent, is_secure, endpoint, referer } = self;
        CallContext {
            request_id,
            caller,
            source_ip,
            user_agent,
            referer,
            host_header: None,
            is_secure,
            tls: None,
            endpoint,
            signed,
            late_grants: Vec::new(),
        }
    }
}

impl ForwardedCall {
    pub(crate) fn new(context: &CallContext, request: &Request) -> Self {
        Self {
            caller: Caller::clone(&context.caller),
            origin: context.into(),
            operation: request.operation().name().to_owned(),
            body: request.to_json(),
        }
    }

    /// Checks that the caller has signed exactly this call.
    pub(crate) fn check(&self, signed: &VerifiedRequest) -> Result<(), ServiceError> {
        let operation = Operation::from_name(&self.operation).ok_or_else(ServiceError::internal)?;
        let call = Request::decode(operation, &self.body)?;
        let VerifiedRequest::Keys(signed) = signed else { return Err(ServiceError::internal()) };
        let is_same = match (&call, &**signed) {
            // The policy in the call contains unique IDs instead of the ARNs that the caller
            // signed.
            (Request::ReplicateKey(call), Request::ReplicateKey(signed)) => {
                ReplicateKeyRequest { policy: signed.policy.clone(), ..call.clone() } == *signed
            }
            (call, signed) => call == signed,
        };
        let refusal = || ServiceError::other_request_signed();
        if is_same { Ok(()) } else { Err(refusal()) }
    }

    /// Returns the context and the decoded request.
    pub(crate) fn decode(self) -> Result<(CallContext, Request), ServiceError> {
        let operation = Operation::from_name(&self.operation)
            .ok_or_else(ServiceError::operation_unknown_to_leader)?;
        let request = Request::decode(operation, &self.body)?;
        Ok((self.origin.into_context(Arc::new(self.caller), None), request))
    }
}

impl NodeContext {
    /// Makes a change on the leader. Returns the body of the response after this node has applied
    /// the change. `as_leader` makes the change if this node is the leader.
    pub(crate) async fn change<'a>(
        &self,
        context: &CallContext,
        change: ChangeRequest<'_>,
        audit_context: &mut AuditContext,
        as_leader: &(dyn Fn() -> BoxFuture<'a, LeaderReply> + Sync),
    ) -> Result<ChangeResponse, ServiceError> {
        let deadline = Instant::now() + LEADER_DEADLINE;
        loop {
            let mut leadership = self.group().leadership();
            let leader = *leadership.borrow_and_update();
            let reply = if leader.is_leader {
                as_leader().await
            } else {
                self.forward(context, change).await?
            };
            match reply {
                LeaderReply::Done(written) => {
                    *audit_context = written.audit_context;
                    // A slow change, such as a new RSA key, may have used up the deadline.
                    let deadline = deadline.max(read_deadline());
                    let applied = self.group().wait_applied(written.log_index, deadline).await;
                    applied.map_err(|_| ServiceError::outcome_unknown())?;
                    return Ok((written.body, written.elements));
                }
                LeaderReply::Refused(error, refused) => {
                    *audit_context = refused;
                    return Err(error);
                }
                // Nothing was changed. Try again after the leadership has changed.
                LeaderReply::NotLeader => self.await_leader(&mut leadership, deadline).await?,
            }
        }
    }

    async fn forward(
        &self,
        context: &CallContext,
        change: ChangeRequest<'_>,
    ) -> Result<LeaderReply, ServiceError> {
        let forwarded = match change {
            ChangeRequest::Keys(request) => Forwarded::Call(ForwardedCall::new(context, request)),
            ChangeRequest::Monitoring => Forwarded::Monitoring(context.into()),
            ChangeRequest::Identities(form) => Forwarded::Identities {
                caller: Caller::clone(&context.caller),
                origin: context.into(),
                form: form.clone(),
            },
        };
        self.send_to_leader(&forwarded, Attachment::of(context).as_ref(), change.effects()).await
    }

    /// Sends last uses of keys to the leader.
    pub(crate) async fn forward_usage(
        &self,
        uses: &[UsageRecord],
    ) -> Result<LeaderReply, ServiceError> {
        self.send_to_leader(&Forwarded::Uses(uses.to_vec()), None, Effects::Any).await
    }

    /// Sends last uses of access keys and roles to the leader.
    pub(crate) async fn forward_credential_uses(
        &self,
        uses: &[CredentialUse],
    ) -> Result<LeaderReply, ServiceError> {
        self.send_to_leader(&Forwarded::CredentialUses(uses.to_vec()), None, Effects::Any).await
    }

    /// Sends the request of an operator to the leader.
    pub(crate) async fn forward_administration(
        &self,
        json: Vec<u8>,
        effects: Effects,
    ) -> Result<LeaderReply, ServiceError> {
        self.send_to_leader(&Forwarded::Administration(json), None, effects).await
    }

    async fn send_to_leader(
        &self,
        forwarded: &Forwarded,
        attachment: Option<&Attachment>,
        effects: Effects,
    ) -> Result<LeaderReply, ServiceError> {
        let payload = signed_calls::encode(forwarded, attachment);
        match self.group().forward(payload.into(), effects).await {
            Ok(reply) => LeaderReply::decode(&reply).map_err(|error| {
                tracing::error!(
                    %error,
                    "the leader's reply cannot be decoded; do all nodes run the same version?"
                );
                ServiceError::outcome_unknown()
            }),
            Err(ForwardError::NoLeader | ForwardError::NotLeader(_)) => Ok(LeaderReply::NotLeader),
            Err(error) => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "the leader did not respond to a forwarded change"
                );
                Err(ServiceError::outcome_unknown())
            }
        }
    }

    /// Waits until the leadership changes, but not longer than `RETRY_PAUSE`: the leader may stay
    /// the same and only be unreachable from this node.
    pub(crate) async fn await_leader(
        &self,
        leadership: &mut tokio::sync::watch::Receiver<meridian_consensus::Leadership>,
        deadline: Instant,
    ) -> Result<(), ServiceError> {
        if Instant::now() >= deadline {
            self.refuse_if_diverged(ErrorCode::KmsInternal)?;
            return Err(ServiceError::nothing_changed_without_leader());
        }
        let pause = (Instant::now() + RETRY_PAUSE).min(deadline);
        // The caller tries again in every case. A closed watch means that the node is stopping; the
        // next attempt reports this.
        let _ = tokio::time::timeout_at(pause, leadership.changed()).await;
        Ok(())
    }
}

/// Pause before the next attempt with the same leader.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
