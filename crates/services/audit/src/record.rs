//! Audit records, in the format that AWS CloudTrail uses for AWS KMS.
//!
//! Source of the field names and their order: AWS CloudTrail User Guide, "CloudTrail record
//! contents", and AWS KMS Developer Guide, "Logging AWS KMS API calls with AWS CloudTrail". A
//! record borrows its data from the request. It is serialized once, when it is passed to the trail.

use std::borrow::Cow;
use std::net::IpAddr;

use meridian_model::{AccountId, Region, ServiceError, Timestamp};
use meridian_system::time_text::IsoSeconds;
use uuid::Uuid;

use crate::json::{JsonText, Object, write_object};
use crate::limits::{truncate_members, truncate_text};
use crate::parameters::without_material;

/// One audit record.
#[derive(Clone, Copy, Debug)]
pub struct AuditRecord<'a> {
    /// The principal that sent the request.
    pub identity: &'a UserIdentity<'a>,
    /// The time of the event; recorded in whole seconds.
    pub event_time: Timestamp,
    /// The service that received the request: [`EVENT_SOURCE_KMS`], [`EVENT_SOURCE_IAM`] or
    /// `sts.amazonaws.com`.
    pub event_source: &'a str,
    /// The operation, or the name of an internal event such as `DeleteKey`.
    pub event_name: &'a str,
    /// The Region that served the request.
    pub region: &'a Region,
    /// The origin of the request.
    pub source_address: SourceAddress<'a>,
    /// The user agent of the client.
    pub user_agent: Option<&'a str>,
    /// The error that the caller received, if the request was refused.
    pub error: Option<RecordedError<'a>>,
    /// The members of the request that may be recorded; `null` if there are none.
    pub request_parameters: Option<&'a JsonText>,
    /// The recorded members of the response, for operations that change something; `null` for
    /// reads, cryptographic operations and refused requests.
    pub response_elements: Option<&'a JsonText>,
    /// Data that was not part of the request; left out if there is none.
    pub additional_event_data: Option<&'a JsonText>,
    /// The request ID, which the client received as well; internal service events have none.
    pub request_id: Option<&'a str>,
    /// Unique per record; see [`crate::ids::unique_id`].
    pub event_id: Uuid,
    /// True if the operation changes nothing. This includes cryptographic operations.
    pub read_only: bool,
    /// The keys, aliases and roles that the request concerns. `Some(&[])` writes an empty list,
    /// `None` leaves the member out.
    pub resources: Option<&'a [Resource<'a>]>,
    /// An API call, or an event of the service.
    pub event_type: EventType,
    /// The account whose log this record belongs to.
    pub recipient_account: AccountId,
    /// Details of internal events such as `RotateKey`.
    pub service_event_details: Option<&'a JsonText>,
    /// The TLS parameters of the connection; `None` for plain TCP.
    pub tls: Option<TlsDetails<'a>>,
    /// The common ID of the records that one request has in the logs of several accounts (AWS
    /// CloudTrail User Guide, "CloudTrail record contents": `sharedEventID`).
    pub shared_event_id: Option<Uuid>,
    /// The ID of the VPC endpoint through which the request arrived.
    pub vpc_endpoint_id: Option<&'a str>,
}

impl AuditRecord<'_> {
    /// The record as one JSON object without line breaks.
    #[must_use]
    pub fn to_json(&self) -> JsonText {
        JsonText::object(|object| self.write_members(object))
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>, log_position: Option<&str>) {
        write_object(out, |object| {
            self.write_members(object);
            object.optional("logPosition", log_position);
        });
    }

    fn write_members(&self, object: &mut Object<'_>) {
        object.literal("eventVersion", EVENT_VERSION);
        object.nested("userIdentity", |inner| self.identity.write_members(inner));
        object
            .unescaped("eventTime", IsoSeconds(self.event_time))
            .string("eventSource", self.event_source);
        object.string("eventName", self.event_name).unescaped("awsRegion", self.region);
        match self.source_address {
            SourceAddress::Ip(address) => object.unescaped("sourceIPAddress", address),
            SourceAddress::Name(name) => object.string("sourceIPAddress", name),
        };
        object.optional("userAgent", self.user_agent.map(truncate_text).as_deref());
        if let Some(error) = self.error {
            object.string("errorCode", error.code);
            let message =
                Some(without_material(error.message)).filter(|message| !message.is_empty());
            object.optional("errorMessage", message.map(truncate_text).as_deref());
        }
        object.json(
            "requestParameters",
            self.truncate_if_refused(self.request_parameters).as_deref(),
        );
        object.json("responseElements", self.response_elements);
        if self.additional_event_data.is_some() {
            object.json(
                "additionalEventData",
                self.truncate_if_refused(self.additional_event_data).as_deref(),
            );
        }
        object.optional("requestID", self.request_id).unescaped("eventID", self.event_id);
        object.boolean("readOnly", self.read_only);
        if let Some(resources) = self.resources {
            object.objects("resources", resources, |inner, resource| resource.write_members(inner));
        }
        object.literal("eventType", self.event_type.as_str()).boolean("managementEvent", true);
        object.unescaped("recipientAccountId", self.recipient_account);
        if self.service_event_details.is_some() {
            object.json("serviceEventDetails", self.service_event_details);
        }
        if let Some(id) = self.shared_event_id {
            object.unescaped("sharedEventID", id);
        }
        object.optional("vpcEndpointId", self.vpc_endpoint_id);
        object.literal("eventCategory", "Management");
        if let Some(tls) = self.tls {
            object.nested("tlsDetails", |inner| tls.write_members(inner));
        }
        if self.identity.is_from_console {
            object.literal("sessionCredentialFromConsole", "true");
        }
    }

    /// Returns data that the caller chose: all of it, or a limited part if the request was refused.
    fn truncate_if_refused<'t>(&self, members: Option<&'t JsonText>) -> Option<Cow<'t, JsonText>> {
        members.map(|members| {
            let may_have_run = |error: RecordedError<'_>| {
                members.as_bytes().len() <= EXECUTED_BYTES_MAX
                    && error.message == ServiceError::outcome_unknown().message
            };
            if self.error.is_some_and(|error| !may_have_run(error)) {
                truncate_members(members)
            } else {
                Cow::Borrowed(members)
            }
        })
    }
}

/// The error of a refused request.
#[derive(Clone, Copy, Debug)]
pub struct RecordedError<'a> {
    /// The code.
    pub code: &'a str,
    /// The message; may be empty.
    pub message: &'a str,
}

impl<'a> From<&'a ServiceError> for RecordedError<'a> {
    fn from(error: &'a ServiceError) -> Self {
        Self { code: error.code.as_str(), message: &error.message }
    }
}

/// The principal that sent the request: the `userIdentity` element (AWS CloudTrail User Guide,
/// "CloudTrail userIdentity element").
#[derive(Clone, Copy, Debug, Default)]
pub struct UserIdentity<'a> {
    /// The kind of principal; internal records have none.
    pub kind: Option<IdentityType>,
    /// The unique id; `<role id>:<session name>` for a role session.
    pub principal_id: Option<&'a str>,
    /// The principal's ARN.
    pub arn: Option<&'a str>,
    /// The account it belongs to; service principals have none.
    pub account: Option<AccountId>,
    /// The access key id that signed the request.
    pub access_key_id: Option<&'a str>,
    /// The user's friendly name.
    pub user_name: Option<&'a str>,
    /// The identity provider that the principal belongs to.
    pub identity_provider: Option<&'a str>,
    /// The session of a role or of temporary credentials.
    pub session: Option<SessionContext<'a>>,
    /// The service that sent the request, for the principal or for itself: `AWS Internal`,
    /// `kms.amazonaws.com`, ...
    pub invoked_by: Option<&'a str>,
    /// True if the console made the request. The record has `sessionCredentialFromConsole` then.
    pub is_from_console: bool,
}

impl UserIdentity<'static> {
    /// The identity of the service itself, for internal work in `account`.
    #[must_use]
    pub fn internal(account: AccountId) -> Self {
        Self { account: Some(account), invoked_by: Some(AWS_INTERNAL), ..Self::default() }
    }
}

impl UserIdentity<'_> {
    fn write_members(&self, object: &mut Object<'_>) {
        if let Some(kind) = self.kind {
            object.literal("type", kind.as_str());
        }
        object.optional("principalId", self.principal_id).optional("arn", self.arn);
        if let Some(account) = self.account {
            object.unescaped("accountId", account);
        }
        object.optional("accessKeyId", self.access_key_id).optional("userName", self.user_name);
        object.optional("identityProvider", self.identity_provider);
        if let Some(session) = &self.session {
            object.nested("sessionContext", |inner| session.write_members(inner));
        }
        object.optional("invokedBy", self.invoked_by);
    }
}

/// The kinds of principals in CloudTrail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from CloudTrail
pub enum IdentityType {
    Root,
    IamUser,
    AssumedRole,
    FederatedUser,
    AwsAccount,
    AwsService,
    WebIdentityUser,
}

impl IdentityType {
    /// The name as CloudTrail spells it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Root => "Root",
            Self::IamUser => "IAMUser",
            Self::AssumedRole => "AssumedRole",
            Self::FederatedUser => "FederatedUser",
            Self::AwsAccount => "AWSAccount",
            Self::AwsService => "AWSService",
            Self::WebIdentityUser => "WebIdentityUser",
        }
    }
}

/// The session of temporary credentials.
#[derive(Clone, Copy, Debug)]
pub struct SessionContext<'a> {
    /// True if the session began with multi-factor authentication.
    pub mfa_authenticated: bool,
    /// The time at which the session began.
    pub creation_date: Timestamp,
    /// The role that was assumed, if any.
    pub issuer: Option<SessionIssuer<'a>>,
    /// The source identity that was set when the role was assumed.
    pub source_identity: Option<&'a str>,
}

impl SessionContext<'_> {
    fn write_members(&self, object: &mut Object<'_>) {
        if let Some(issuer) = &self.issuer {
            object.nested("sessionIssuer", |inner| {
                inner.literal("type", "Role").string("principalId", issuer.principal_id);
                inner.string("arn", issuer.arn).unescaped("accountId", issuer.account);
                inner.string("userName", issuer.role_name);
            });
        }
        object.nested("attributes", |inner| {
            inner.unescaped("creationDate", IsoSeconds(self.creation_date));
            // a string, as in CloudTrail
            inner.unescaped("mfaAuthenticated", self.mfa_authenticated);
        });
        object.optional("sourceIdentity", self.source_identity);
    }
}

/// The role of an assumed-role session.
#[derive(Clone, Copy, Debug)]
pub struct SessionIssuer<'a> {
    /// The role's unique id.
    pub principal_id: &'a str,
    /// The role's ARN.
    pub arn: &'a str,
    /// The role's account.
    pub account: AccountId,
    /// The role's name.
    pub role_name: &'a str,
}

/// A key, alias or role that a request concerns.
#[derive(Clone, Debug)]
pub struct Resource<'a> {
    /// The account that owns it.
    pub account: AccountId,
    /// [`RESOURCE_KEY`] or [`RESOURCE_ROLE`].
    pub kind: &'a str,
    /// The resolved ARN, never the identifier that the caller sent.
    pub arn: Cow<'a, str>,
}

impl Resource<'_> {
    fn write_members(&self, object: &mut Object<'_>) {
        object
            .unescaped("accountId", self.account)
            .string("type", self.kind)
            .string("ARN", &self.arn);
    }
}

/// The origin of a request.
#[derive(Clone, Copy, Debug)]
pub enum SourceAddress<'a> {
    /// The client's address.
    Ip(IpAddr),
    /// `AWS Internal`, or the name of a service.
    Name(&'a str),
}

/// The TLS parameters of a connection, and the host name that the client used.
#[derive(Clone, Copy, Debug)]
pub struct TlsDetails<'a> {
    /// `TLSv1.2` or `TLSv1.3`.
    pub version: &'a str,
    /// The cipher suite by its IANA name.
    pub cipher_suite: &'a str,
    /// The group of the key exchange, such as `X25519MLKEM768`.
    pub key_exchange: Option<&'a str>,
    /// The request's `Host`.
    pub host_header: Option<&'a str>,
}

impl TlsDetails<'_> {
    fn write_members(&self, object: &mut Object<'_>) {
        object.string("tlsVersion", self.version).string("cipherSuite", self.cipher_suite);
        object.optional("clientProvidedHostHeader", self.host_header.map(truncate_text).as_deref());
        object.optional("keyExchange", self.key_exchange);
    }
}

/// The type of an event: an API call or an action of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    /// A request, or internal work that CloudTrail records as one.
    AwsApiCall,
    /// An action of the service itself: `RotateKey`, `DeleteKey`, `DeleteExpiredKeyMaterial`.
    AwsServiceEvent,
    /// A sign-in to the console.
    AwsConsoleSignIn,
}

impl EventType {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::AwsApiCall => "AwsApiCall",
            Self::AwsServiceEvent => "AwsServiceEvent",
            Self::AwsConsoleSignIn => "AwsConsoleSignIn",
        }
    }
}

/// The name of the service as the origin of its internal actions.
pub const AWS_INTERNAL: &str = "AWS Internal";
/// No valid change has longer parameters.
const EXECUTED_BYTES_MAX: usize = 1 << 20;
const EVENT_VERSION: &str = "1.11";
/// The event source of AWS KMS.
pub const EVENT_SOURCE_KMS: &str = "kms.amazonaws.com";
/// The event source of AWS IAM.
pub const EVENT_SOURCE_IAM: &str = "iam.amazonaws.com";
/// The source of events that do not exist in AWS. The commands of operators have it as well.
pub(crate) const EVENT_SOURCE_INTERNAL: &str = "meridian.internal";
/// The resource type of keys. Aliases have the same type, as in CloudTrail.
pub const RESOURCE_KEY: &str = "AWS::KMS::Key";
/// The resource type of roles.
pub const RESOURCE_ROLE: &str = "AWS::IAM::Role";

#[cfg(test)]
mod tests {
    use meridian_model::ErrorCode;
    use meridian_system::time_text::long_date;
    use serde_json::{Value, json};

    use super::*;

    const AT: Timestamp = Timestamp::from_millis(1_660_171_107_475);

    fn account() -> AccountId {
        "111122223333".parse().unwrap()
    }

    fn parsed(record: &AuditRecord<'_>) -> Value {
        serde_json::from_str(record.to_json().as_str()).unwrap()
    }

    fn internal<'a>(identity: &'a UserIdentity<'a>, region: &'a Region) -> AuditRecord<'a> {
        AuditRecord {
            identity,
            event_time: AT,
            event_source: EVENT_SOURCE_KMS,
            event_name: "DeleteKey",
            region,
            source_address: SourceAddress::Name(AWS_INTERNAL),
            user_agent: Some(AWS_INTERNAL),
            error: None,
            request_parameters: None,
            response_elements: None,
            additional_event_data: None,
            request_id: None,
            event_id: Uuid::nil(),
            read_only: false,
            resources: None,
            event_type: EventType::AwsServiceEvent,
            recipient_account: account(),
            service_event_details: None,
            tls: None,
            shared_event_id: None,
            vpc_endpoint_id: None,
        }
    }

    #[test]
    fn an_internal_event_names_no_caller() {
        let identity = UserIdentity::internal(account());
        let region = "us-west-2".parse().unwrap();
        let expected = json!({
            "eventVersion": "1.11", "eventSource": "kms.amazonaws.com", "eventName": "DeleteKey",
            "userIdentity": {"accountId": "111122223333", "invokedBy": "AWS Internal"},
            "eventTime": "2022-08-10T22:38:27Z", "awsRegion": "us-west-2",
            "sourceIPAddress": "AWS Internal", "userAgent": "AWS Internal",
            "requestParameters": null, "responseElements": null, "readOnly": false,
            "eventID": "00000000-0000-0000-0000-000000000000", "eventType": "AwsServiceEvent",
            "managementEvent": true, "eventCategory": "Management",
            "recipientAccountId": "111122223333",
        });
        assert_eq!(parsed(&internal(&identity, &region)), expected);
    }

    #[test]
    fn a_role_session_over_tls_is_recorded_completely() {
        let issuer = SessionIssuer {
            principal_id: "AROAEXAMPLE",
            arn: "arn:aws:iam::111122223333:role/Admin",
            account: account(),
            role_name: "Admin",
        };
        let identity = UserIdentity {
            kind: Some(IdentityType::AssumedRole),
            principal_id: Some("AROAEXAMPLE:alice"),
            arn: Some("arn:aws:sts::111122223333:assumed-role/Admin/alice"),
            account: Some(account()),
            access_key_id: Some(""),
            session: Some(SessionContext {
                mfa_authenticated: false,
                creation_date: AT,
                issuer: Some(issuer),
                source_identity: Some("alice"),
            }),
            ..UserIdentity::default()
        };
        let region = "us-west-2".parse().unwrap();
        let error = ServiceError::new(ErrorCode::IncorrectKey, "The key ID \"x\" is wrong.");
        let resources = [Resource {
            account: account(),
            kind: RESOURCE_KEY,
            arn: "arn:aws:kms:us-west-2:111122223333:key/k".into(),
        }];
        let parameters = JsonText::object(|object| {
            object.string("keyId", "alias/app");
        });
        let record = AuditRecord {
            event_name: "Decrypt",
            source_address: SourceAddress::Ip("192.0.2.7".parse().unwrap()),
            error: Some((&error).into()),
            request_parameters: Some(&parameters),
            additional_event_data: Some(&parameters),
            request_id: Some("r-1"),
            read_only: true,
            resources: Some(&resources),
            event_type: EventType::AwsApiCall,
            tls: Some(TlsDetails {
                version: "TLSv1.3",
                cipher_suite: "TLS_AES_128_GCM_SHA256",
                key_exchange: Some("X25519MLKEM768"),
                host_header: Some("kms.us-west-2.example"),
            }),
            ..internal(&identity, &region)
        };
        let value = parsed(&record);
        assert_eq!(value["errorCode"], "IncorrectKeyException");
        assert_eq!(value["errorMessage"], "The key ID \"x\" is wrong.");
        assert_eq!(value["requestParameters"], json!({"keyId": "alias/app"}));
        assert_eq!(value["sourceIPAddress"], "192.0.2.7");
        let session = &value["userIdentity"]["sessionContext"];
        assert_eq!(
            session["attributes"],
            json!({"mfaAuthenticated": "false", "creationDate": "2022-08-10T22:38:27Z"})
        );
        assert_eq!(session["sessionIssuer"]["userName"], "Admin");
        assert_eq!(session["sourceIdentity"], "alice");
        assert_eq!(value["resources"][0]["type"], "AWS::KMS::Key");
        assert_eq!(value["resources"][0]["ARN"], "arn:aws:kms:us-west-2:111122223333:key/k");
        assert_eq!(value["tlsDetails"]["clientProvidedHostHeader"], "kms.us-west-2.example");
        assert_eq!(value["userIdentity"]["accessKeyId"], "");
    }

    #[test]
    fn a_refused_caller_cannot_write_long_records() {
        let identity = UserIdentity::internal(account());
        let region = "us-west-2".parse().unwrap();
        let long = "x".repeat(60_000);
        let parameters = JsonText::object(|object| {
            object.string("keyId", "alias/app").string("policy", &long);
        });
        let tls = TlsDetails {
            version: "",
            cipher_suite: "",
            key_exchange: None,
            host_header: Some(&long),
        };
        let accepted = AuditRecord {
            user_agent: Some(&long),
            request_parameters: Some(&parameters),
            additional_event_data: Some(&parameters),
            tls: Some(tls),
            ..internal(&identity, &region)
        };
        assert_eq!(parsed(&accepted)["requestParameters"]["policy"], *long);
        let unknown = ServiceError::outcome_unknown();
        let uncertain = AuditRecord { error: Some((&unknown).into()), ..accepted };
        assert_eq!(parsed(&uncertain)["requestParameters"]["policy"], *long);
        let error = RecordedError { code: "AccessDenied", message: &long };
        let refused = AuditRecord { error: Some(error), ..accepted };
        let value = parsed(&refused);
        assert!(refused.to_json().as_str().len() < 6_000);
        assert!(value["userAgent"].as_str().unwrap().ends_with("x [truncated, 60000 bytes]"));
        assert_eq!(value["requestParameters"]["keyId"], "alias/app");
        assert_eq!(value["requestParameters"]["omitted"], true);
    }

    #[test]
    fn dates_inside_elements_are_written_the_long_way() {
        assert_eq!(long_date(AT), "Aug 10, 2022, 10:38:27 PM");
        assert_eq!(long_date(Timestamp::from_millis(0)), "Jan 1, 1970, 12:00:00 AM");
        assert_eq!(long_date(Timestamp::from_millis(u64::MAX)), "Jan 1, 1970, 12:00:00 AM");
    }
}
