//! The verified identity of the sender of a request, with the data that policies, audit records and
//! STS need.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::SessionKeyId;
use meridian_model::{AccountId, Partition, PolicyArn, Timestamp};
use meridian_policy::StoredPolicy;
use serde::{Deserialize, Serialize};

use crate::delegation;
use crate::web_identity::WebIdentity;

/// A verified principal. It is sent to the leader with a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The account that the principal belongs to.
    pub account: AccountId,
    /// The ARN of the principal, or the name of a service or web identity. It is the value of
    /// `aws:PrincipalArn`, except for a session of a role: there, `aws:PrincipalArn` is the ARN of
    /// the role.
    pub arn: String,
    /// The unique ID: `aws:userid`. The account number for a root user, `<role id>:<session name>`
    /// for a session of a role, `<account>:<name>` for a federated user, the name for a service.
    pub principal_id: String,
    /// The access key that signed the request; empty for a web identity.
    pub access_key_id: String,
    /// The kind of the principal.
    pub kind: CallerKind,
    /// The source of its permissions.
    pub source: CallerSource,
    /// The session of temporary credentials; `None` for long-term ones.
    pub session: Option<Session>,
    /// The service that signed the request, for itself or on behalf of the principal; `None` for
    /// direct calls.
    pub service_call: Option<ServiceCall>,
    /// The session of the console that signed the request for the principal. Not encoded, because
    /// released nodes do not know it: a node that gets a forwarded request reads it from the token.
    #[serde(skip)]
    pub console: Option<ConsoleSession>,
    /// The key that has sealed the caller's session token. Not encoded: each node finds it itself.
    #[serde(skip)]
    pub session_key: Option<SessionKeyId>,
}

/// A session of the console. It has exactly the permissions of the credentials that opened it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleSession {
    /// The access key ID with which the console signs.
    pub id: String,
    /// The time of the sign-in.
    pub issued_at: Timestamp,
    /// The time at which the session ends at the latest.
    pub expires_at: Timestamp,
    /// Who makes requests with it.
    pub used_by: SessionUser,
}

/// The sender of a session's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionUser {
    /// A person in the console.
    Console,
    /// CloudFormation, with the permissions of a stack's caller.
    Stack,
    /// CloudFormation, with the permissions of a stack's service role.
    StackWithRole,
}

/// The kind of a principal, with the data that only this kind has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallerKind {
    /// The root user of the account, or its session from `GetSessionToken`.
    Root,
    /// A user of the account, or its session from `GetSessionToken`.
    IamUser {
        /// The name of the user: `aws:username`.
        user_name: String,
    },
    /// A session of a role.
    AssumedRole {
        /// The ARN of the role.
        role_arn: String,
        /// The name of the session, chosen by the principal that assumed the role.
        session_name: String,
    },
    /// A session from `GetFederationToken`.
    FederatedUser {
        /// The ARN of the user that requested the session. The policies of this user limit the
        /// session.
        user_arn: String,
        /// The unique id of that user; `None` for the root user.
        user_id: Option<String>,
        /// The name of the session, chosen by that user.
        name: String,
    },
    /// A service that calls for itself.
    Service {
        /// The principal of the service, such as `s3.amazonaws.com`.
        name: String,
    },
    /// A user of another identity provider, who can only assume a role.
    WebIdentity(Box<WebIdentity>),
}

/// The source of the permissions of a principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallerSource {
    /// The principal is an entity of IAM: its policies define its permissions. A root user has
    /// every permission in its account.
    Iam,
    /// The principal is defined in the configuration, not in IAM: it is an administrator of its
    /// account.
    Configuration,
}

/// The session of temporary credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The time at which the credentials were issued: `aws:TokenIssueTime`.
    pub issued_at: Timestamp,
    /// The time at which the credentials expire.
    pub expires_at: Timestamp,
    /// The time of the multi-factor authentication; `None` without one.
    pub mfa_at: Option<Timestamp>,
    /// Session tags. They override the tags of the user or role.
    pub tags: BTreeMap<String, String>,
    /// Keys of the transitive tags, which are passed on when the session assumes another role.
    pub transitive: BTreeSet<String>,
    /// Session policies that were given as documents.
    pub policies: Vec<StoredPolicy>,
    /// Session policies that were given as managed policies.
    pub policy_arns: Vec<PolicyArn>,
    /// `aws:SourceIdentity`
    pub source_identity: Option<String>,
    /// The provider of a federated identity, such as a SAML or OIDC provider:
    /// `aws:FederatedProvider`.
    pub federated_provider: Option<String>,
    /// Claims of the token of that provider: the keys `<provider>:<claim>`. Released nodes do not
    /// know them, so they follow the other data in the session token, and are not encoded here.
    #[serde(skip)]
    pub claims: BTreeMap<String, Vec<String>>,
}

/// The service that sent a request, and the resource for which it did. All values were signed by
/// the service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCall {
    /// The principal of the service, such as `s3.amazonaws.com`.
    pub service: String,
    /// The account of the resource for which the service calls: `aws:SourceAccount`.
    pub source_account: Option<AccountId>,
    /// The ARN of that resource: `aws:SourceArn`.
    pub source_arn: Option<String>,
    /// The services through which the request of the principal came to `service`, in the order of
    /// the calls. Not encoded, because released nodes do not know it: a node that gets a forwarded
    /// request reads it from the signed headers.
    #[serde(skip)]
    pub earlier_services: Vec<String>,
}

impl ServiceCall {
    /// A call of `service` that names no resource and no other service.
    #[must_use]
    pub fn by(service: &str) -> Self {
        Self {
            service: service.to_owned(),
            source_account: None,
            source_arn: None,
            earlier_services: Vec::new(),
        }
    }
}

impl Caller {
    /// Returns the name under which limits count this caller. All sessions of a user or role count
    /// together, because anyone can create many. So do all users of an identity provider.
    #[must_use]
    pub fn name_for_limits(&self) -> &str {
        match &self.kind {
            CallerKind::WebIdentity(identity) => &identity.provider_arn,
            CallerKind::FederatedUser { user_id: Some(_), .. } => {
                self.user_id().unwrap_or_default()
            }
            _ => self.principal_id.split(':').next().unwrap_or_default(),
        }
    }

    /// Returns the service that has sent the request, for itself or on behalf of the principal.
    #[must_use]
    pub fn invoked_by(&self) -> Option<&str> {
        match (&self.service_call, &self.console) {
            (Some(call), _) => Some(&call.service),
            (None, Some(session)) if session.used_by != SessionUser::Console => {
                Some(delegation::PRINCIPAL)
            }
            (None, Some(_) | None) => None,
        }
    }

    /// Returns whether CloudFormation has sent the request as a stack's service role.
    #[must_use]
    pub fn is_service_role_of_stack(&self) -> bool {
        self.console.as_ref().is_some_and(|session| session.used_by == SessionUser::StackWithRole)
    }

    /// The root user of `account`.
    #[must_use]
    pub fn root(partition: Partition, account: AccountId, access_key_id: &str) -> Self {
        Self::direct(
            account,
            format!("arn:{partition}:iam::{account}:root"),
            account.to_string(),
            access_key_id,
            CallerKind::Root,
        )
    }

    /// The user `user_name` of `account` with the unique ID `principal_id` and the path `/`.
    #[must_use]
    pub fn user(
        partition: Partition,
        account: AccountId,
        user_name: &str,
        principal_id: &str,
        access_key_id: &str,
    ) -> Self {
        Self::direct(
            account,
            format!("arn:{partition}:iam::{account}:user/{user_name}"),
            principal_id.to_owned(),
            access_key_id,
            CallerKind::IamUser { user_name: user_name.to_owned() },
        )
    }

    /// The service `name`, whose credentials belong to `account`.
    #[must_use]
    pub fn service(account: AccountId, name: &str, access_key_id: &str) -> Self {
        let kind = CallerKind::Service { name: name.to_owned() };
        let caller = Self::direct(account, name.to_owned(), name.to_owned(), access_key_id, kind);
        Self { service_call: Some(ServiceCall::by(name)), ..caller }
    }

    /// The user of an identity provider of `account`, whose token was verified.
    #[must_use]
    pub fn web_identity(account: AccountId, identity: WebIdentity) -> Self {
        let principal_id = identity.principal_id();
        let kind = CallerKind::WebIdentity(Box::new(identity));
        Self::direct(account, principal_id.clone(), principal_id, "", kind)
    }

    fn direct(
        account: AccountId,
        arn: String,
        principal_id: String,
        access_key_id: &str,
        kind: CallerKind,
    ) -> Self {
        Self {
            account,
            arn,
            principal_id,
            access_key_id: access_key_id.to_owned(),
            kind,
            source: CallerSource::Iam,
            session: None,
            service_call: None,
            console: None,
            session_key: None,
        }
    }

    /// The name of the user; `None` for other kinds of principals.
    #[must_use]
    pub fn user_name(&self) -> Option<&str> {
        match &self.kind {
            CallerKind::IamUser { user_name } => Some(user_name),
            CallerKind::Root
            | CallerKind::AssumedRole { .. }
            | CallerKind::FederatedUser { .. }
            | CallerKind::Service { .. }
            | CallerKind::WebIdentity(_) => None,
        }
    }

    /// The unique ID of the user, or of the role of a session. Policies can contain it instead of
    /// an ARN. `None` for other kinds.
    #[must_use]
    pub fn entity_id(&self) -> Option<&str> {
        match &self.kind {
            CallerKind::IamUser { .. } => Some(&self.principal_id),
            CallerKind::AssumedRole { .. } => self.principal_id.split(':').next(),
            CallerKind::Root
            | CallerKind::FederatedUser { .. }
            | CallerKind::Service { .. }
            | CallerKind::WebIdentity(_) => None,
        }
    }

    /// The unique ID of the user whose policies apply: the user itself, or the user that requested
    /// a federated session. Unlike the name, it never changes. `None` for the root user and other
    /// kinds.
    #[must_use]
    pub fn user_id(&self) -> Option<&str> {
        match &self.kind {
            CallerKind::IamUser { .. } => Some(&self.principal_id),
            CallerKind::FederatedUser { user_id, .. } => user_id.as_deref(),
            CallerKind::Root
            | CallerKind::AssumedRole { .. }
            | CallerKind::Service { .. }
            | CallerKind::WebIdentity(_) => None,
        }
    }

    /// The ARN of the entity whose policies apply: the user, the role of a session, or the user
    /// that requested a federated session. For a root user or a service, its own ARN or name.
    #[must_use]
    pub fn entity_arn(&self) -> &str {
        match &self.kind {
            CallerKind::AssumedRole { role_arn, .. } => role_arn,
            CallerKind::FederatedUser { user_arn, .. } => user_arn,
            CallerKind::Root
            | CallerKind::IamUser { .. }
            | CallerKind::Service { .. }
            | CallerKind::WebIdentity(_) => &self.arn,
        }
    }

    /// Returns whether the caller is defined in the configuration: an administrator of its account
    /// without policies in IAM.
    #[must_use]
    pub fn is_configured(&self) -> bool {
        self.source == CallerSource::Configuration
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_are_decoded_as_they_were_encoded() {
        let account: AccountId = "000000000042".parse().expect("valid");
        for caller in [
            Caller::root(Partition::Aws, account, "AKIA"),
            Caller::user(Partition::AwsCn, account, "alice", "AIDAX", "AKIB"),
            Caller::service(account, "s3.amazonaws.com", "AKIC"),
        ] {
            let json = serde_json::to_string(&caller).expect("JSON");
            assert_eq!(serde_json::from_str::<Caller>(&json).expect("own JSON"), caller);
        }
    }

    #[test]
    fn arns_name_partition_account_and_user() {
        let account: AccountId = "000000000042".parse().expect("valid");
        assert_eq!(
            Caller::root(Partition::Aws, account, "k").arn,
            "arn:aws:iam::000000000042:root"
        );
        let alice = Caller::user(Partition::AwsCn, account, "alice", "AIDAX", "k");
        assert_eq!(alice.arn, "arn:aws-cn:iam::000000000042:user/alice");
        assert_eq!(alice.user_name(), Some("alice"));
    }
}
