//! `UpdatePrimaryRegion` in both Regions. The Region of the primary key sends a request to the
//! other Region and hands the role over. The other Region writes an audit record when it has the
//! role.
//!
//! The response is sent when the hand-over is committed. The Regions then complete it without the
//! client, even if the other Region fails in the meantime.

use std::net::IpAddr;

use meridian_audit::record::EVENT_SOURCE_KMS;
use meridian_audit::{AuditRecord, EventType, JsonText, SourceAddress, UserIdentity, ids};
use meridian_identity::{CallContext, Caller, CallerKind, CallerSource};
use meridian_model::shapes::{UpdatePrimaryRegionRequest, UpdatePrimaryRegionResponse};
use meridian_model::{
    AccountId, KeyArn, KeyId, KeyState, Region, Response, ServiceError, Timestamp,
};
use meridian_policy::action;
use meridian_state::KeyRecord;
use meridian_state::records::command::UpdatePrimaryRegion;
use meridian_state::records::messages::NewPrimary;
use meridian_state::records::plans::Move;
use meridian_state::rules::key_sets::primary;
use meridian_state::rules::key_states::Requirement;
use serde::{Deserialize, Serialize};

use crate::audit::identity;
use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::grant_tokens::NamedGrants;
use crate::changes::commit::Rejected;
use crate::changes::forwarding::ForwardedCall;
use crate::changes::region_requests::RegionRequest;
use crate::kms::Kms;

/// Data of the request that is sent with the hand-over, for the audit record of the other Region.
/// The encoding begins with [`RECORDED_FORMAT`].
#[derive(Debug, Serialize, Deserialize)]
struct RecordedRequest {
    caller: RecordedCaller,
    origin: RecordedOrigin,
    at: Timestamp,
}

/// The caller, as the audit record of the other Region describes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct RecordedCaller {
    account: AccountId,
    arn: String,
    principal_id: String,
    access_key_id: String,
    kind: CallerKind,
}

impl From<&Caller> for RecordedCaller {
    fn from(caller: &Caller) -> Self {
        Self {
            account: caller.account,
            arn: caller.arn.clone(),
            principal_id: caller.principal_id.clone(),
            access_key_id: caller.access_key_id.clone(),
            kind: caller.kind.clone(),
        }
    }
}

impl From<&RecordedCaller> for Caller {
    fn from(recorded: &RecordedCaller) -> Self {
        let RecordedCaller { account, arn, principal_id, access_key_id, kind } = recorded.clone();
        Self {
            account,
            arn,
            principal_id,
            access_key_id,
            kind,
            source: CallerSource::Iam,
            session: None,
            service_call: None,
            console: None,
            session_key: None,
        }
    }
}

/// The origin of the request, as the audit record of the other Region describes it.
#[derive(Debug, Serialize, Deserialize)]
struct RecordedOrigin {
    request_id: String,
    source_ip: IpAddr,
    user_agent: Option<String>,
}

impl From<&CallContext> for RecordedOrigin {
    fn from(context: &CallContext) -> Self {
        Self {
            request_id: context.request_id.clone(),
            source_ip: context.source_ip,
            user_agent: context.user_agent.clone(),
        }
    }
}

/// Version of the encoding of [`RecordedRequest`].
const RECORDED_FORMAT: u8 = 1;

impl RecordedRequest {
    fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![RECORDED_FORMAT])
            .expect("postcard can encode every recorded request")
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.strip_prefix(&[RECORDED_FORMAT]).and_then(|body| postcard::from_bytes(body).ok())
    }
}

impl Kms {
    /// `UpdatePrimaryRegion`
    pub(crate) async fn update_primary_region(
        &self,
        access: &mut Access<'_>,
        context: &CallContext,
        request: &UpdatePrimaryRegionRequest,
    ) -> Result<(Response, u64), Rejected> {
        let region: Region = request
            .primary_region
            .parse()
            .map_err(|_| ServiceError::unknown_region(&request.primary_region))?;
        let (key, _) =
            access.key::<action::UpdatePrimaryRegion>(&request.key_id, IdentifierForms::Key)?;
        self.charge_change(access)?;
        if !is_under_way(&key, &region) {
            primary::check(&access.state, &key, &region)?;
            let call = ForwardedCall::new(context, access.request());
            let question = RegionRequest::BecomePrimary { key_id: key.key_id, call };
            self.node.send_to_region(&region, &question, Some(context)).await?;
            access.renew(self.node.state())?;
            access.key::<action::UpdatePrimaryRegion>(&request.key_id, IdentifierForms::Key)?;
        }
        let recorded = RecordedRequest {
            caller: access.caller.into(),
            origin: context.into(),
            at: self.node.now(),
        };
        let update = UpdatePrimaryRegion { key_id: key.key_id, region, request: recorded.encode() };
        let committed = self.node.commit_move(Move::Primary(update)).await?;
        Ok((Response::from(UpdatePrimaryRegionResponse {}), committed.log_index))
    }

    /// Writes the audit record of an `UpdatePrimaryRegion` request in the Region of the new primary
    /// key. The client sent the request to the Region of the former one.
    pub(crate) async fn record_new_primary(
        &self,
        at: Timestamp,
        event: &NewPrimary,
    ) -> Result<(), ServiceError> {
        let state = self.node.state();
        let account = event.account;
        let key_id = event.key_id;
        let arn = KeyArn {
            partition: state.partition(),
            region: state.region().clone(),
            account,
            key_id,
        };
        let request = RecordedRequest::decode(&event.request);
        // A fail-back, and an offer that is repeated, name no caller.
        if request.is_none() && !event.request.is_empty() {
            tracing::error!(
                %key_id,
                "the caller of UpdatePrimaryRegion cannot be decoded; do all Regions run the \
                 same version?"
            );
        }
        let sender = request.as_ref().map(|sent| Caller::from(&sent.caller));
        let caller = sender.as_ref().map_or_else(|| UserIdentity::internal(account), identity);
        let origin = request.as_ref().map(|sent| &sent.origin);
        let internal = SourceAddress::Name("AWS Internal");
        let record = AuditRecord {
            identity: &UserIdentity { invoked_by: Some("kms.amazonaws.com"), ..caller },
            event_time: request.as_ref().map_or(at, |sent| sent.at),
            event_source: EVENT_SOURCE_KMS,
            event_name: "UpdatePrimaryRegion",
            region: state.region(),
            source_address: origin.map_or(internal, |origin| SourceAddress::Ip(origin.source_ip)),
            user_agent: origin.and_then(|origin| origin.user_agent.as_deref()),
            error: None,
            request_parameters: Some(&JsonText::object(|object| {
                object.unescaped("keyId", &arn).unescaped("primaryRegion", state.region());
            })),
            response_elements: Some(&JsonText::object(|object| {
                object.unescaped("keyId", &arn);
            })),
            additional_event_data: None,
            request_id: origin.map(|origin| origin.request_id.as_str()),
            event_id: ids::unique_id(),
            read_only: false,
            // CloudTrail omits the resources in this record, so that it does not name the former
            // primary key.
            resources: None,
            event_type: EventType::AwsApiCall,
            recipient_account: account,
            service_event_details: None,
            tls: None,
            shared_event_id: None,
            vpc_endpoint_id: None,
        };
        self.node.write_record(&record).await
    }
}

/// Returns whether an earlier request has started the same change. A repeated request succeeds and
/// changes nothing.
fn is_under_way(key: &KeyRecord, region: &Region) -> bool {
    key.state == KeyState::Updating
        && key.multi_region.as_ref().is_some_and(|set| &set.primary == region)
}

impl Kms {
    /// Checks that the key of this Region can become the primary key, and that the caller has the
    /// permission in this Region as well.
    pub(crate) fn can_become_primary(
        &self,
        key_id: KeyId,
        call: ForwardedCall,
    ) -> Result<(), ServiceError> {
        let (context, request) = call.decode()?;
        let input = self.input_of_change(&context, &request);
        let mut access = Access::open(self.node.state(), input, NamedGrants::default())?;
        let id = key_id.to_string();
        let (key, _) = access.key_in_state::<action::UpdatePrimaryRegion>(
            &id,
            IdentifierForms::Key,
            Requirement::Replicable,
        )?;
        if access.state.may_be_outdated(key_id) {
            // This Region would not take the role, although the client got a successful response.
            return Err(ServiceError::unknown_rotation_of_primary(access.state.key_arn(&key)));
        }
        Ok(())
    }
}
