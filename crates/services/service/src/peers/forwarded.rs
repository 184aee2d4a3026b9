//! Changes that other nodes of the Region forward to this leader.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_aws_protocol::sigv4::MonitoringService;
use meridian_consensus::ForwardHandler;
use meridian_identity::CallContext;
use meridian_model::{NodeName, ServiceError};
use meridian_system::workload::Lane;

use crate::audit::identity;
use crate::audit_context::AuditContext;
use crate::changes::forwarding::{Forwarded, ForwardedCall, ForwardedOrigin};
use crate::changes::plan::LeaderReply;
use crate::changes::signed_calls;
use crate::changes::signed_calls::{Attachment, VerifiedRequest};
use crate::services::Services;

/// Handler of forwarded messages on the leader. The peer server of the node calls it.
#[derive(Clone, Debug)]
pub struct Forwarding(Arc<Services>);

impl Forwarding {
    /// Returns the handler for `services`.
    #[must_use]
    pub fn new(services: Arc<Services>) -> Self {
        Self(services)
    }
}

impl ForwardHandler for Forwarding {
    fn handle<'a>(&'a self, from: &'a NodeName, payload: Bytes) -> BoxFuture<'a, Bytes> {
        Box::pin(async move {
            let reply = match signed_calls::decode(&payload) {
                Ok((
                    Forwarded::Call(ForwardedCall { origin, .. })
                    | Forwarded::Identities { origin, .. }
                    | Forwarded::Monitoring(origin),
                    Some(attachment),
                )) => {
                    let change = Box::pin(self.0.execute_forwarded(from, attachment, origin));
                    // This node's own change runs in steps already, and two places could deadlock.
                    let is_own = from == self.0.node.group().name();
                    if is_own { change.await } else { self.0.node.in_steps(change).await }
                }
                Ok((forwarded, _)) => self.0.handle_forwarded(from, forwarded).await,
                Err(error) => LeaderReply::Refused(decode_error(&error), AuditContext::default()),
            };
            reply.encode().into()
        })
    }
}

impl Services {
    /// Executes a forwarded message that has no signed request.
    async fn handle_forwarded(&self, from: &NodeName, forwarded: Forwarded) -> LeaderReply {
        match forwarded {
            // Without the client's signature, a stolen node key could name any caller.
            Forwarded::Call(_) | Forwarded::Identities { .. } | Forwarded::Monitoring(_) => {
                LeaderReply::NotLeader
            }
            Forwarded::Uses(_) | Forwarded::CredentialUses(_) if !self.node.is_leader() => {
                LeaderReply::NotLeader
            }
            Forwarded::Uses(uses) => self.kms.record_usage(uses).await,
            Forwarded::CredentialUses(uses) => self.authenticator.usage.record(uses).await,
            Forwarded::Administration(json) => match serde_json::from_slice(&json) {
                Ok((operator, request)) => {
                    self.admin.execute_forwarded_admin_request(from, &operator, &request).await
                }
                Err(_) => LeaderReply::Refused(
                    ServiceError::request_unknown_to_leader(),
                    AuditContext::default(),
                ),
            },
        }
    }

    /// Makes a change that the node `from` has forwarded, for the caller who signed the request.
    async fn execute_forwarded(
        &self,
        from: &NodeName,
        attachment: Attachment,
        mut origin: ForwardedOrigin,
    ) -> LeaderReply {
        if !self.node.is_leader() {
            return LeaderReply::NotLeader;
        }
        let verified =
            self.authenticator.verify_request(&attachment.request, self.node.state().region());
        let (caller, signed) = match verified {
            Ok(read) => read,
            Err(error) => {
                tracing::warn!(
                    %from, %error,
                    "the credentials of a forwarded request were refused; do all nodes have the \
                     same [[credentials]]?"
                );
                return LeaderReply::Refused(error, AuditContext::default());
            }
        };
        origin.complete(&attachment);
        let claim = self.node.claim(&caller, Lane::Forwarded);
        let admission = claim.admit(attachment.request.body().len()).await;
        let context = origin.into_context(caller, Some(attachment.request));
        match admission {
            Ok(admission) => {
                admission.serve(Box::pin(self.execute_verified(from, context, signed))).await
            }
            Err(overload) => LeaderReply::Refused(overload.into(), AuditContext::default()),
        }
    }

    async fn execute_verified(
        &self,
        from: &NodeName,
        context: CallContext,
        signed: VerifiedRequest,
    ) -> LeaderReply {
        let (name, reply) = match &signed {
            VerifiedRequest::Keys(request) => {
                (request.operation().name(), self.kms.change_keys_here(&context, request).await)
            }
            VerifiedRequest::Monitoring(call)
                if call.operation.service == MonitoringService::Tagging =>
            {
                (
                    call.operation.name,
                    Box::pin(self.kms.change_tags_as_leader(&context, call)).await,
                )
            }
            VerifiedRequest::Monitoring(call) => (
                call.operation.name,
                Box::pin(self.monitoring.change_monitoring_as_leader(&context, call)).await,
            ),
            VerifiedRequest::Identities(form) => {
                (form.action(), self.iam.change_identities_as_leader(&context, form).await)
            }
        };
        if let LeaderReply::Done(_) = &reply {
            self.node.record_forwarded(from, name, &identity(&context.caller), Some(&context));
        }
        reply
    }
}

fn decode_error(error: &postcard::Error) -> ServiceError {
    tracing::error!(
        %error,
        "a forwarded message cannot be decoded; do all nodes run the same version?"
    );
    ServiceError::internal()
}
