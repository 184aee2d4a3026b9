//! The actions of STS and their parameters.
//!
//! Source: the public STS API reference, version 2011-06-15.

use crate::query::Effect::Read;
use crate::query::answer::SecretText;
use crate::query::constraints::{
    ACCESS_KEY_ID, ARN, EXTERNAL_ID, FEDERATED_NAME, PROVIDER_ID, SERIAL_NUMBER, SESSION_NAME,
    SESSION_POLICY, SESSION_POLICY_ARNS_MAX, SOURCE_IDENTITY, TAG_KEY, TAGS_MAX, TOKEN_CODE,
    WEB_IDENTITY_TOKEN,
};
use crate::query::error::QueryError;
use crate::query::form::{Form, Reader, Tag, TagKeys};
use crate::query::{ActionRow, read};

/// Maximum length of a web identity token in characters (AWS STS API Reference).
pub const TOKEN_LEN_MAX: usize = 20_000;

/// The version of the API.
const VERSION: &str = "2011-06-15";

/// One valid request to STS.
#[derive(Debug, PartialEq)]
pub struct StsCall {
    /// The name of the action.
    pub action: &'static str,
    /// Its parameters.
    pub request: StsRequest,
}

/// The session policies, which limit the permissions of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionPolicies {
    /// A policy document.
    pub document: Option<String>,
    /// Managed policies, by their ARNs.
    pub arns: Vec<String>,
}

/// The parameters of `AssumeRole`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub struct AssumeRole {
    pub role_arn: String,
    pub session_name: String,
    pub policies: SessionPolicies,
    pub seconds: Option<u32>,
    pub tags: Vec<Tag>,
    pub transitive_tag_keys: Vec<String>,
    pub external_id: Option<String>,
    pub source_identity: Option<String>,
    /// True if the request contains a code of an MFA device. These devices are not supported.
    pub has_mfa_code: bool,
    /// True if the request contains contexts of identity providers. These are not supported.
    pub has_provided_contexts: bool,
}

/// The parameters of `AssumeRoleWithWebIdentity`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub struct AssumeRoleWithWebIdentity {
    pub role_arn: String,
    pub session_name: String,
    pub token: SecretText,
    pub policies: SessionPolicies,
    pub seconds: Option<u32>,
    /// True if the request names a provider of OAuth 2.0 access tokens. These are not supported.
    pub has_provider_id: bool,
}

/// The parameters of `GetFederationToken`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub struct GetFederationToken {
    pub name: String,
    pub policies: SessionPolicies,
    pub seconds: Option<u32>,
    pub tags: Vec<Tag>,
}

/// The parameters of a request, by action.
#[derive(Debug, PartialEq)]
#[allow(missing_docs)] // names from the API reference
pub enum StsRequest {
    AssumeRole(AssumeRole),
    AssumeRoleWithWebIdentity(AssumeRoleWithWebIdentity),
    GetAccessKeyInfo { access_key_id: String },
    GetCallerIdentity,
    GetFederationToken(GetFederationToken),
    GetSessionToken { seconds: Option<u32>, shows_mfa: bool },
}

impl StsCall {
    /// Parses the request in `form`.
    ///
    /// # Errors
    /// As [`crate::query::QueryCall::read`].
    pub fn read(form: &Form) -> Result<Self, QueryError> {
        read(form, VERSION, ACTIONS, UNSUPPORTED_ACTIONS, true)
            .map(|(action, request)| Self { action, request })
    }
}

/// The only action whose requests are not signed. A token proves who the caller is.
pub const ASSUME_ROLE_WITH_WEB_IDENTITY: &str = "AssumeRoleWithWebIdentity";

/// All supported actions, sorted by name.
pub(super) const ACTIONS: &[ActionRow<StsRequest>] = &[
    ("AssumeRole", Read, |r| {
        StsRequest::AssumeRole(AssumeRole {
            role_arn: r.required("RoleArn", &ARN),
            session_name: r.required("RoleSessionName", &SESSION_NAME),
            policies: session_policies(r),
            seconds: r.number("DurationSeconds", 900, 43_200),
            tags: r.tags(TagKeys::IgnoreCase),
            transitive_tag_keys: r.texts("TransitiveTagKeys", TAGS_MAX, &TAG_KEY),
            external_id: r.optional("ExternalId", &EXTERNAL_ID),
            source_identity: r.optional("SourceIdentity", &SOURCE_IDENTITY),
            has_mfa_code: shows_mfa(r),
            has_provided_contexts: r.has_items("ProvidedContexts"),
        })
    }),
    (ASSUME_ROLE_WITH_WEB_IDENTITY, Read, |r| {
        StsRequest::AssumeRoleWithWebIdentity(AssumeRoleWithWebIdentity {
            role_arn: r.required("RoleArn", &ARN),
            session_name: r.required("RoleSessionName", &SESSION_NAME),
            token: r.required("WebIdentityToken", &WEB_IDENTITY_TOKEN).into(),
            policies: session_policies(r),
            seconds: r.number("DurationSeconds", 900, 43_200),
            has_provider_id: r.optional("ProviderId", &PROVIDER_ID).is_some(),
        })
    }),
    ("GetAccessKeyInfo", Read, |r| StsRequest::GetAccessKeyInfo {
        access_key_id: r.required("AccessKeyId", &ACCESS_KEY_ID),
    }),
    ("GetCallerIdentity", Read, |_| StsRequest::GetCallerIdentity),
    ("GetFederationToken", Read, |r| {
        StsRequest::GetFederationToken(GetFederationToken {
            name: r.required("Name", &FEDERATED_NAME),
            policies: session_policies(r),
            seconds: r.number("DurationSeconds", 900, 129_600),
            tags: r.tags(TagKeys::IgnoreCase),
        })
    }),
    ("GetSessionToken", Read, |r| StsRequest::GetSessionToken {
        seconds: r.number("DurationSeconds", 900, 129_600),
        shows_mfa: shows_mfa(r),
    }),
];

fn session_policies(r: &mut Reader<'_>) -> SessionPolicies {
    SessionPolicies {
        document: r.optional("Policy", &SESSION_POLICY),
        arns: r.only_members("PolicyArns", "arn", SESSION_POLICY_ARNS_MAX, &ARN),
    }
}

fn shows_mfa(r: &mut Reader<'_>) -> bool {
    let serial_number = r.optional("SerialNumber", &SERIAL_NUMBER);
    let code = r.optional("TokenCode", &TOKEN_CODE);
    serial_number.is_some() || code.is_some()
}

/// Actions of STS that are not supported: SAML, root users of member accounts, encoded messages,
/// and tokens for other services.
pub(super) const UNSUPPORTED_ACTIONS: &[&str] = &[
    "AssumeRoleWithSAML",
    "AssumeRoot",
    "DecodeAuthorizationMessage",
    "GetCertificate",
    "GetDelegatedAccessToken",
    "GetScopedCredentials",
    "GetTrustBundles",
    "GetWebIdentityToken",
    "IssueWorkloadIdentityContext",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::QueryCode;

    fn call(body: &str) -> Result<StsCall, QueryError> {
        StsCall::read(
            &Form::parse(&[format!("Version=2011-06-15&Action={body}").as_bytes()])
                .expect("a form"),
        )
    }

    #[test]
    fn the_table_is_in_order_and_disjoint_from_what_is_absent() {
        assert!(ACTIONS.is_sorted_by(|one, other| one.0 < other.0));
        assert!(
            UNSUPPORTED_ACTIONS
                .iter()
                .all(|absent| ACTIONS.iter().all(|(name, ..)| name != absent))
        );
    }

    #[test]
    fn a_role_is_assumed_with_everything() {
        let read = call(
            "AssumeRole&RoleArn=arn:aws:iam::111122223333:role/r&RoleSessionName=me&Policy=%7B%7D\
             &PolicyArns.member.1.arn=arn:aws:iam::aws:policy/P&DurationSeconds=900\
             &Tags.member.1.Key=a&Tags.member.1.Value=b&TransitiveTagKeys.member.1=a\
             &ExternalId=ext&SourceIdentity=src",
        );
        let expected = AssumeRole {
            role_arn: "arn:aws:iam::111122223333:role/r".to_owned(),
            session_name: "me".to_owned(),
            policies: SessionPolicies {
                document: Some("{}".to_owned()),
                arns: vec!["arn:aws:iam::aws:policy/P".to_owned()],
            },
            seconds: Some(900),
            tags: vec![Tag { key: "a".to_owned(), value: "b".to_owned() }],
            transitive_tag_keys: vec!["a".to_owned()],
            external_id: Some("ext".to_owned()),
            source_identity: Some("src".to_owned()),
            has_mfa_code: false,
            has_provided_contexts: false,
        };
        assert_eq!(
            read,
            Ok(StsCall { action: "AssumeRole", request: StsRequest::AssumeRole(expected) })
        );
    }

    #[test]
    fn other_requests_are_refused_by_name_or_member() {
        for (body, code) in [
            ("AssumeRoleWithSAML", QueryCode::UnsupportedOperation),
            ("CreateUser", QueryCode::InvalidAction),
            ("AssumeRole&RoleArn=x&RoleSessionName=me", QueryCode::ValidationError),
            (
                "AssumeRole&RoleArn=arn:aws:iam::111122223333:role/r&RoleSessionName=a+b",
                QueryCode::ValidationError,
            ),
            ("GetSessionToken&DurationSeconds=899", QueryCode::ValidationError),
            ("GetFederationToken&Name=a", QueryCode::ValidationError),
        ] {
            assert_eq!(call(body).map_err(|error| error.code), Err(code), "{body}");
        }
    }
}
