//! Audit records of requests. Each one is written before the response is sent.

use std::borrow::Cow;

use meridian_audit::record::{EVENT_SOURCE_KMS, RESOURCE_KEY};
use meridian_audit::{
    AuditRecord, EventType, IdentityType, JsonText, Resource, SessionContext, SessionIssuer,
    SourceAddress, TlsDetails, UserIdentity, ids,
};
use meridian_identity::{CallContext, Caller, CallerKind, Session, SessionUser, VpcEndpoint};
use meridian_model::{AccountId, ErrorCode, KeyArn, Operation, Region, ServiceError, Timestamp};
use uuid::Uuid;

use crate::node::NodeContext;
use crate::refusal_rates;

/// Details of a request for its audit record, besides the outcome.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecordDetails<'a> {
    /// Members of the request that may be recorded.
    pub(crate) parameters: Option<&'a JsonText>,
    /// Additional event data, which is not in these members.
    pub(crate) additional: Option<&'a JsonText>,
}

impl NodeContext {
    /// Records a request that was refused before it was decoded.
    ///
    /// # Errors
    /// If the record cannot be written. The client must then get this error instead.
    pub async fn record_refusal(
        &self,
        context: &CallContext,
        operation: Operation,
        error: &ServiceError,
    ) -> Result<(), ServiceError> {
        self.admit_record(&context.caller, operation.is_read_only())?;
        self.record(context, operation, RecordDetails::default(), Err(error), &[]).await.map(drop)
    }

    /// Records one request with its outcome: in the account of the caller and, unless access was
    /// denied, in the account of every key in `involved` (AWS KMS Developer Guide, "Logging AWS KMS
    /// API calls with AWS CloudTrail"). Returns the event ID of the record in the account of the
    /// caller. The `outcome` of a success is its `responseElements`.
    pub(crate) async fn record(
        &self,
        context: &CallContext,
        operation: Operation,
        details: RecordDetails<'_>,
        outcome: Result<Option<&JsonText>, &ServiceError>,
        involved: &[KeyArn],
    ) -> Result<Uuid, ServiceError> {
        if outcome.is_err_and(|refusal| refusal_rates::needs_no_permission(refusal, involved)) {
            self.refusal_rates().admit_refusal(&context.caller)?;
        }
        let state = self.state();
        let resources: Vec<Resource<'_>> = involved.iter().map(resource).collect();
        let identity = identity(&context.caller);
        let is_denied = outcome.is_err_and(|error| error.code == ErrorCode::AccessDenied);
        let used = if is_denied { &[] } else { involved };
        let mut others = other_accounts(context.caller.account, used).peekable();
        let is_shared =
            others.peek().is_some() || matches!(context.caller.kind, CallerKind::Service { .. });
        let record = AuditRecord {
            identity: &identity,
            event_time: self.now(),
            event_source: EVENT_SOURCE_KMS,
            event_name: operation.name(),
            region: state.region(),
            source_address: SourceAddress::Ip(context.source_ip),
            user_agent: context.user_agent.as_deref(),
            error: outcome.err().map(Into::into),
            request_parameters: details.parameters,
            response_elements: outcome.ok().flatten(),
            additional_event_data: details.additional,
            request_id: Some(&context.request_id),
            event_id: ids::unique_id(),
            read_only: operation.is_read_only(),
            resources: (!operation.is_about_key_stores()).then_some(&resources),
            event_type: EventType::AwsApiCall,
            recipient_account: context.caller.account,
            service_event_details: None,
            tls: tls_details(context),
            shared_event_id: is_shared.then(ids::unique_id),
            vpc_endpoint_id: context.endpoint.as_ref().map(VpcEndpoint::id),
        };
        self.write_record(&record).await?;
        for account in others {
            let copy =
                AuditRecord { event_id: ids::unique_id(), recipient_account: account, ..record };
            self.write_record(&copy).await?;
        }
        Ok(record.event_id)
    }

    pub(crate) async fn write_record(&self, record: &AuditRecord<'_>) -> Result<(), ServiceError> {
        self.trail().record(record).await.map_err(|error| not_recorded(&error))
    }

    /// Refuses a request before it has any effect if the disk has no space for its record.
    pub(crate) fn check_trail(&self) -> Result<(), ServiceError> {
        // the trail has logged the reason
        self.trail().check_space().map_err(|_| ServiceError::request_not_recorded())
    }

    /// Refuses a request before it has any effect if its caller has used up its share of the trail.
    /// The refusal must not be recorded. `read_only` is that of the request's record.
    pub(crate) fn admit_record(
        &self,
        caller: &Caller,
        read_only: bool,
    ) -> Result<(), ServiceError> {
        let trail = self.trail();
        if !trail.is_throttling() || trail.admits(&identity(caller), caller.account, read_only) {
            return Ok(());
        }
        let message = "Rate exceeded. The audit trail has no room for more of your requests \
                       at this rate. Reduce the frequency of your calls, or ask an operator for \
                       a larger disk.";
        Err(ServiceError::new(ErrorCode::Throttling, message))
    }
}

pub(crate) fn identity(caller: &Caller) -> UserIdentity<'_> {
    let invoked_by = caller.invoked_by();
    let (kind, user_name) = match &caller.kind {
        CallerKind::Root => (IdentityType::Root, None),
        CallerKind::IamUser { user_name } => (IdentityType::IamUser, Some(user_name.as_str())),
        CallerKind::AssumedRole { .. } => (IdentityType::AssumedRole, None),
        CallerKind::FederatedUser { .. } => (IdentityType::FederatedUser, None),
        CallerKind::Service { .. } => {
            return UserIdentity {
                kind: Some(IdentityType::AwsService),
                invoked_by,
                ..UserIdentity::default()
            };
        }
        CallerKind::WebIdentity(identity) => {
            return UserIdentity {
                kind: Some(IdentityType::WebIdentityUser),
                principal_id: Some(&caller.principal_id),
                user_name: Some(&identity.subject),
                identity_provider: Some(&identity.provider_arn),
                ..UserIdentity::default()
            };
        }
    };
    UserIdentity {
        kind: Some(kind),
        principal_id: Some(&caller.principal_id),
        arn: Some(&caller.arn),
        account: Some(caller.account),
        access_key_id: Some(&caller.access_key_id),
        user_name,
        identity_provider: None,
        session: caller.session.as_ref().map(|session| session_context(caller, session)),
        invoked_by,
        is_from_console: caller
            .console
            .as_ref()
            .is_some_and(|session| session.used_by == SessionUser::Console),
    }
}

fn session_context<'a>(caller: &'a Caller, session: &'a Session) -> SessionContext<'a> {
    let issuer = match &caller.kind {
        CallerKind::AssumedRole { role_arn, .. } => Some(SessionIssuer {
            principal_id: caller.entity_id().unwrap_or_default(),
            arn: role_arn,
            account: caller.account,
            role_name: role_arn.rsplit('/').next().unwrap_or_default(),
        }),
        _ => None,
    };
    SessionContext {
        mfa_authenticated: session.mfa_at.is_some(),
        creation_date: session.issued_at,
        issuer,
        source_identity: session.source_identity.as_deref(),
    }
}

/// Returns the accounts that own `keys`, without duplicates and without `caller`. A request uses at
/// most two keys.
fn other_accounts(caller: AccountId, keys: &[KeyArn]) -> impl Iterator<Item = AccountId> + '_ {
    let is_first =
        |at: usize, account: AccountId| keys[..at].iter().all(|earlier| earlier.account != account);
    let owners = keys.iter().map(|key| key.account).enumerate();
    owners
        .filter(move |(at, account)| *account != caller && is_first(*at, *account))
        .map(|(_, account)| account)
}

pub(crate) fn resource(key: &KeyArn) -> Resource<'static> {
    Resource { account: key.account, kind: RESOURCE_KEY, arn: Cow::Owned(key.to_string()) }
}

pub(crate) fn tls_details(context: &CallContext) -> Option<TlsDetails<'_>> {
    context.tls.map(|tls| TlsDetails {
        version: tls.version,
        cipher_suite: tls.cipher_suite,
        key_exchange: tls.key_exchange,
        host_header: context.host_header.as_deref(),
    })
}

/// Event source of audit records that AWS does not have, such as those about requests of operators.
pub const EVENT_SOURCE: &str = "meridian.internal";

/// Logs the failure of the trail, and returns the error for the caller.
pub(crate) fn not_recorded(error: &meridian_audit::TrailError) -> ServiceError {
    tracing::error!(
        error = error as &dyn std::error::Error,
        "an audit record could not be written"
    );
    ServiceError::request_not_recorded()
}

/// Returns the account of audit records about operators. No client belongs to it.
pub(crate) fn operators_account() -> AccountId {
    "000000000000".parse().expect("twelve digits")
}

/// Returns the record of an event in `account` that no request has caused.
pub(crate) fn own_record<'a>(
    identity: &'a UserIdentity<'a>,
    region: &'a Region,
    event_name: &'a str,
    event_time: Timestamp,
    account: AccountId,
) -> AuditRecord<'a> {
    AuditRecord {
        identity,
        event_time,
        event_source: EVENT_SOURCE_KMS,
        event_name,
        region,
        source_address: SourceAddress::Name("AWS Internal"),
        user_agent: Some("AWS Internal"),
        error: None,
        request_parameters: None,
        response_elements: None,
        additional_event_data: None,
        request_id: None,
        event_id: ids::unique_id(),
        read_only: false,
        resources: None,
        event_type: EventType::AwsServiceEvent,
        recipient_account: account,
        service_event_details: None,
        tls: None,
        shared_event_id: None,
        vpc_endpoint_id: None,
    }
}
