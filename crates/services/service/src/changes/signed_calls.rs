//! Verification of requests that another node or another Region has received. The sender is not
//! trusted to name the caller: this node verifies the signature again with the access keys that it
//! knows, and writes an audit record of its own.
//!
//! The origin of a request, mainly the IP address of the client, is still taken from the sender.

use std::fmt::Display;
use std::sync::Arc;

use meridian_audit::{AuditRecord, EventType, JsonText, SourceAddress, UserIdentity, ids};
use meridian_aws_protocol::query::Form;
use meridian_identity::{CallContext, SignedRequest, VpcEndpoint};
use meridian_model::{AccountId, Request};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::audit::{EVENT_SOURCE, operators_account};
use crate::node::NodeContext;

/// A request whose signature was verified.
#[derive(Debug)]
pub(crate) enum VerifiedRequest {
    /// A request to KMS.
    Keys(Box<Request>),
    /// A request to IAM.
    Identities(Form),
    /// A request to one of the services for monitoring.
    Monitoring(meridian_monitoring::MonitoringCall),
}

/// The parts of a call that follow its message. A released node ignores those that it does not
/// know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attachment {
    pub(crate) request: Arc<SignedRequest>,
    /// The owner of the private endpoint that has received the request.
    pub(crate) endpoint_account: Option<AccountId>,
}

impl Attachment {
    /// Returns the attachment of a call; `None` if it is not signed.
    pub(crate) fn of(context: &CallContext) -> Option<Self> {
        let endpoint_account = context.endpoint.as_ref().and_then(VpcEndpoint::account);
        context.signed.clone().map(|request| Self { request, endpoint_account })
    }
}

/// Encodes `message`, followed by the attachment.
pub(crate) fn encode(message: &impl Serialize, attachment: Option<&Attachment>) -> Vec<u8> {
    let encoded = match attachment {
        Some(it) => postcard::to_stdvec(&(message, &*it.request, it.endpoint_account)),
        None => postcard::to_stdvec(message),
    };
    encoded.expect("postcard can encode every message and signed request")
}

/// Decodes the result of [`encode`]: the message, and the attachment if there is one.
pub(crate) fn decode<T: DeserializeOwned>(
    payload: &[u8],
) -> Result<(T, Option<Attachment>), postcard::Error> {
    let (message, rest) = postcard::take_from_bytes(payload)?;
    if rest.is_empty() {
        return Ok((message, None));
    }
    let (request, rest) = postcard::take_from_bytes(rest)?;
    let endpoint_account = if rest.is_empty() { None } else { postcard::from_bytes(rest)? };
    Ok((message, Some(Attachment { request: Arc::new(request), endpoint_account })))
}

impl NodeContext {
    /// Records that this node has executed a request that `from` received. A record without a
    /// matching one in the audit trail of `from` shows that the private key of a node was stolen.
    pub(crate) fn record_forwarded(
        &self,
        from: &impl Display,
        event_name: &str,
        identity: &UserIdentity<'_>,
        context: Option<&CallContext>,
    ) {
        let parameters = JsonText::object(|object| {
            object.string("eventName", event_name).unescaped("forwardedBy", from).unescaped(
                "accountId",
                context.map_or_else(operators_account, |context| context.caller.account),
            );
        });
        let state = self.state();
        let record = AuditRecord {
            identity,
            event_time: self.now(),
            event_source: EVENT_SOURCE,
            event_name: "AcceptForwardedRequest",
            region: state.region(),
            source_address: context.map_or(SourceAddress::Name("AWS Internal"), |context| {
                SourceAddress::Ip(context.source_ip)
            }),
            user_agent: context.and_then(|context| context.user_agent.as_deref()),
            error: None,
            request_parameters: Some(&parameters),
            response_elements: None,
            additional_event_data: None,
            request_id: context.map(|context| context.request_id.as_str()),
            event_id: ids::unique_id(),
            read_only: false,
            resources: None,
            event_type: EventType::AwsApiCall,
            recipient_account: operators_account(),
            service_event_details: None,
            tls: None,
            shared_event_id: None,
            vpc_endpoint_id: None,
        };
        // The response does not wait for this record: the request is already executed, and the
        // sender records it as well.
        let writing = self.trail().record(&record);
        self.detach(async move {
            if let Err(error) = writing.await {
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "a forwarded request could not be recorded"
                );
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::Timestamp;

    use super::*;

    #[test]
    fn released_nodes_read_the_message_before_the_signature() {
        let parts = (
            "POST",
            "/",
            [("host", b"kms.test".to_vec())].to_vec(),
            b"{}".to_vec(),
            Timestamp::from_millis(5),
        );
        let signed: SignedRequest =
            postcard::from_bytes(&postcard::to_stdvec(&parts).expect("encoded")).expect("read");
        let message = ("message".to_owned(), 7_u32);
        let released = postcard::to_stdvec(&(&message, &signed)).expect("encoded");
        let attachment = Attachment { request: Arc::new(signed), endpoint_account: None };
        assert_eq!(decode(&released), Ok((message.clone(), Some(attachment.clone()))));
        let attachment = Attachment { endpoint_account: "111122223333".parse().ok(), ..attachment };
        let payload = encode(&message, Some(&attachment));
        assert!(payload.starts_with(&released));
        assert_eq!(postcard::from_bytes::<(String, u32)>(&payload), Ok(message.clone()));
        assert_eq!(decode(&payload), Ok((message.clone(), Some(attachment))));
        assert_eq!(decode(&encode(&message, None)), Ok((message, None)));
        let truncated = &released[..released.len() - 1];
        assert!(decode::<(String, u32)>(truncated).is_err(), "the signed request is incomplete");
    }
}
