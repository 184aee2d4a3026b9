//! Plans of changes, and the reply of the leader to the node that received the request.

use std::fmt;

use meridian_audit::{JsonText, response_elements};
use meridian_model::{Response, ServiceError};
use meridian_state::{CommandResult, Op, RegionState};
use serde::{Deserialize, Serialize};

use crate::audit_context::AuditContext;

/// An authorized change: its command, and the function that makes the response after the commit.
pub(crate) struct Plan {
    pub(crate) op: Op,
    pub(crate) make_response: MakeResponse,
}

/// Makes the response from the state after the command and from the result of the command.
pub(crate) type MakeResponse = Box<dyn FnOnce(&RegionState, &CommandResult) -> Response + Send>;

impl Plan {
    pub(crate) fn new<R: Into<Response>>(
        op: Op,
        reply: impl FnOnce(&RegionState, &CommandResult) -> R + Send + 'static,
    ) -> Self {
        Self { op, make_response: Box::new(|state, done| reply(state, done).into()) }
    }
}

/// Result of a change on the leader, for the node that received the request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LeaderReply {
    /// Committed.
    Done(CommittedChange),
    /// Refused; nothing was changed.
    Refused(ServiceError, AuditContext),
    /// The node is not the leader; nothing was changed.
    NotLeader,
}

/// The body of a change's response, and its `responseElements` for the audit record.
pub(crate) type ChangeResponse = (Vec<u8>, Option<JsonText>);

/// A committed change. `Debug` omits the body, because the response for a new access key contains
/// its secret.
#[derive(Serialize, Deserialize)]
pub(crate) struct CommittedChange {
    /// Body of the response.
    pub(crate) body: Vec<u8>,
    /// Context for the audit record.
    pub(crate) audit_context: AuditContext,
    /// Log index of the command. The change is visible on every node that has applied it.
    pub(crate) log_index: u64,
    /// The `responseElements` for the audit record of a change of keys. They follow the encoded
    /// reply.
    #[serde(skip)]
    pub(crate) elements: Option<JsonText>,
}

impl CommittedChange {
    /// Returns a change without response elements.
    pub(crate) fn new(body: Vec<u8>, audit_context: AuditContext, log_index: u64) -> Self {
        Self { body, audit_context, log_index, elements: None }
    }

    /// Returns a change of keys. One that only precedes another request has no `response`.
    pub(crate) fn of_keys(
        response: Option<&Response>,
        audit_context: AuditContext,
        log_index: u64,
    ) -> Self {
        let body = response.map(Response::to_json).unwrap_or_default();
        let elements = response.and_then(|it| response_elements(it, audit_context.keys.last()));
        Self { body, audit_context, log_index, elements }
    }
}

impl LeaderReply {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let encoded = match self {
            Self::Done(CommittedChange { elements, .. }) => {
                postcard::to_stdvec(&(self, elements.as_ref().map(JsonText::as_str)))
            }
            Self::Refused(..) | Self::NotLeader => postcard::to_stdvec(self),
        };
        encoded.expect("postcard can encode every reply")
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, postcard::Error> {
        let (mut reply, rest) = postcard::take_from_bytes(bytes)?;
        if let Self::Done(change) = &mut reply
            && !rest.is_empty()
        {
            let text: Option<&str> = postcard::from_bytes(rest)?;
            let parse = |text| JsonText::parse(text).ok_or(postcard::Error::DeserializeBadEncoding);
            change.elements = text.map(parse).transpose()?;
        }
        Ok(reply)
    }
}

impl fmt::Debug for CommittedChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = format_args!("{} bytes", self.body.len());
        f.debug_struct("CommittedChange")
            .field("body", &body)
            .field("log_index", &self.log_index)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::shapes::CreateGrantResponse;

    use super::*;

    fn elements(reply: LeaderReply) -> Option<JsonText> {
        let LeaderReply::Done(change) = reply else { panic!("{reply:?}") };
        assert_eq!(change.log_index, 7);
        change.elements
    }

    #[test]
    fn a_reply_keeps_its_response_elements() {
        let grant = CreateGrantResponse { grant_id: "1".into(), ..CreateGrantResponse::default() };
        let change = CommittedChange::of_keys(Some(&grant.into()), AuditContext::default(), 7);
        let reply = LeaderReply::Done(change);
        let read = elements(LeaderReply::decode(&reply.encode()).unwrap());
        assert_eq!(read.unwrap().as_str(), r#"{"grantId":"1"}"#);
    }
}
