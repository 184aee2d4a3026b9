//! The actions of IAM and their parameters.
//!
//! [`actions`] contains the table of the actions. Actions that exist for users, roles and groups
//! are one request here, with the kind of the entity. Source: the public IAM API reference, version
//! 2010-05-08.

mod actions;
mod simulation;
mod unsupported;

use meridian_model::EntityKind;

pub(super) use self::actions::ACTIONS;
pub use self::simulation::PolicySimulation;
pub(super) use self::unsupported::UNSUPPORTED_ACTIONS;
use crate::query::error::QueryError;
use crate::query::form::{Form, Tag};
use crate::query::read;

/// The version of the API.
const VERSION: &str = "2010-05-08";

/// One valid request to IAM.
#[derive(Debug, PartialEq)]
pub struct IamCall {
    /// The name of the action.
    pub action: &'static str,
    /// Its parameters.
    pub request: IamRequest,
}

/// A user, group or role, by its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entity {
    /// The kind of the entity.
    pub kind: EntityKind,
    /// Its name.
    pub name: String,
}

/// The target of tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagTarget {
    /// A user or role.
    Entity(Entity),
    /// A managed policy, by its ARN.
    Policy(String),
    /// An instance profile, by its name.
    InstanceProfile(String),
    /// An OpenID Connect provider, by its ARN.
    OidcProvider(String),
}

/// The requested page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The marker from the previous page.
    pub marker: Option<String>,
    /// The maximum number of items.
    pub items_max: usize,
}

/// A user to create.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub struct NewUser {
    pub path: Option<String>,
    pub name: String,
    pub boundary: Option<String>,
    pub tags: Vec<Tag>,
}

/// A role to create.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub struct NewRole {
    pub path: Option<String>,
    pub name: String,
    pub trust_policy: String,
    pub description: Option<String>,
    pub session_seconds_max: Option<u32>,
    pub boundary: Option<String>,
    pub tags: Vec<Tag>,
}

/// A managed policy to create.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub struct NewPolicy {
    pub path: Option<String>,
    pub name: String,
    pub document: String,
    pub description: Option<String>,
    pub tags: Vec<Tag>,
}

/// An OpenID Connect provider to create.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub struct NewOidcProvider {
    pub url: String,
    pub client_ids: Vec<String>,
    pub thumbprints: Vec<String>,
    pub tags: Vec<Tag>,
}

/// A change of an OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub enum OidcProviderUpdate {
    Thumbprints(Vec<String>),
    AddClientId(String),
    RemoveClientId(String),
}

/// A list of things that do not exist here, such as MFA devices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmptyList {
    /// The member of the response.
    pub member: &'static str,
    /// The owner of the things.
    pub owner: ListOwner,
    /// The marker of the requested page.
    pub marker: Option<String>,
    /// Whether the response says that there are no further pages.
    pub has_pages: bool,
}

/// The owner of listed things.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListOwner {
    /// The account.
    Account,
    /// A user; without a name, the caller.
    User(Option<String>),
}

/// The kinds of identities that `GetAccountAuthorizationDetails` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from the API reference
pub enum DetailKind {
    User,
    Group,
    Role,
    LocalManagedPolicy,
    AwsManagedPolicy,
}

/// The filter for a list of managed policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyFilter {
    /// Includes the policies of AWS.
    pub with_aws: bool,
    /// Includes the policies of the account.
    pub with_local: bool,
    /// Includes only policies that are attached to an entity.
    pub only_attached: bool,
    /// Includes only those whose path has this prefix.
    pub path_prefix: Option<String>,
    /// Includes only policies with this usage.
    pub usage: Option<PolicyUsage>,
}

/// The usage of a managed policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // names from IAM
pub enum PolicyUsage {
    Permissions,
    Boundary,
}

/// The filter for a list of the users, groups and roles that use a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntityFilter {
    /// Includes only this kind; `Some(None)` for a kind of which there are no entities here.
    pub kind: Option<Option<EntityKind>>,
    /// Includes only those whose path has this prefix.
    pub path_prefix: Option<String>,
    /// Includes only entities that use the policy in this way.
    pub usage: Option<PolicyUsage>,
}

/// The parameters of a request. Each variant is one action, or the same action for users, groups
/// and roles.
#[derive(Debug, PartialEq)]
#[allow(missing_docs)] // names from the API reference
pub enum IamRequest {
    CreateUser(NewUser),
    CreateGroup {
        path: Option<String>,
        name: String,
    },
    CreateRole(NewRole),
    CreateServiceLinkedRole {
        service: String,
        description: Option<String>,
        suffix: Option<String>,
    },
    DeleteServiceLinkedRole {
        name: String,
    },
    GetServiceLinkedRoleDeletionStatus {
        task: String,
    },
    /// A user without a name is the caller.
    Get {
        kind: EntityKind,
        name: Option<String>,
    },
    GetGroup {
        name: String,
        page: Page,
    },
    List {
        kind: EntityKind,
        path_prefix: Option<String>,
        page: Page,
    },
    Delete(Entity),
    Rename {
        entity: Entity,
        path: Option<String>,
        name: Option<String>,
    },
    UpdateRole {
        name: String,
        description: Option<String>,
        session_seconds_max: Option<u32>,
    },
    UpdateRoleDescription {
        name: String,
        description: String,
    },
    UpdateAssumeRolePolicy {
        name: String,
        document: String,
    },
    AddUserToGroup {
        group: String,
        user: String,
    },
    RemoveUserFromGroup {
        group: String,
        user: String,
    },
    ListGroupsForUser {
        user: String,
        page: Page,
    },
    CreateAccessKey {
        user: Option<String>,
    },
    DeleteAccessKey {
        user: Option<String>,
        id: String,
    },
    UpdateAccessKey {
        user: Option<String>,
        id: String,
        is_active: bool,
    },
    ListAccessKeys {
        user: Option<String>,
        page: Page,
    },
    PutPolicy {
        entity: Entity,
        name: String,
        document: String,
    },
    GetInlinePolicy {
        entity: Entity,
        name: String,
    },
    DeleteInlinePolicy {
        entity: Entity,
        name: String,
    },
    ListInlinePolicies {
        entity: Entity,
        page: Page,
    },
    Attach {
        entity: Entity,
        policy: String,
    },
    Detach {
        entity: Entity,
        policy: String,
    },
    ListAttached {
        entity: Entity,
        path_prefix: Option<String>,
        page: Page,
    },
    PutBoundary {
        entity: Entity,
        policy: String,
    },
    DeleteBoundary {
        entity: Entity,
    },
    Tag {
        target: TagTarget,
        tags: Vec<Tag>,
    },
    Untag {
        target: TagTarget,
        keys: Vec<String>,
    },
    ListTags {
        target: TagTarget,
        page: Page,
    },
    CreatePolicy(NewPolicy),
    GetPolicy {
        arn: String,
    },
    ListPolicies {
        filter: PolicyFilter,
        page: Page,
    },
    DeletePolicy {
        arn: String,
    },
    CreatePolicyVersion {
        arn: String,
        document: String,
        is_default: bool,
    },
    GetPolicyVersion {
        arn: String,
        version: String,
    },
    ListPolicyVersions {
        arn: String,
        page: Page,
    },
    DeletePolicyVersion {
        arn: String,
        version: String,
    },
    SetDefaultPolicyVersion {
        arn: String,
        version: String,
    },
    ListEntitiesForPolicy {
        arn: String,
        filter: EntityFilter,
        page: Page,
    },
    GetAccountSummary,
    CreateInstanceProfile {
        path: Option<String>,
        name: String,
        tags: Vec<Tag>,
    },
    GetInstanceProfile {
        name: String,
    },
    DeleteInstanceProfile {
        name: String,
    },
    AddRoleToInstanceProfile {
        profile: String,
        role: String,
    },
    RemoveRoleFromInstanceProfile {
        profile: String,
        role: String,
    },
    ListInstanceProfiles {
        path_prefix: Option<String>,
        page: Page,
    },
    ListInstanceProfilesForRole {
        role: String,
        page: Page,
    },
    CreateAccountAlias {
        alias: String,
    },
    DeleteAccountAlias {
        alias: String,
    },
    ListAccountAliases {
        page: Page,
    },
    CreateOidcProvider(NewOidcProvider),
    GetOidcProvider {
        arn: String,
    },
    ListOidcProviders,
    Simulate(Box<PolicySimulation>),
    UpdateOidcProvider {
        arn: String,
        update: OidcProviderUpdate,
    },
    DeleteOidcProvider {
        arn: String,
    },
    ListNothing(EmptyList),
    /// `GetLoginProfile` and `DeleteLoginProfile`, which both fail: users have no passwords.
    LoginProfile {
        user: Option<String>,
    },
    GetAccessKeyLastUsed {
        id: String,
    },
    GetAccountPasswordPolicy,
    GetAccountAuthorizationDetails {
        /// The wanted kinds; all of them if the list is empty.
        filter: Vec<DetailKind>,
        page: Page,
    },
    GenerateCredentialReport,
    GetCredentialReport,
}

impl IamCall {
    /// Parses the request in `form`.
    ///
    /// # Errors
    /// As [`crate::query::QueryCall::read`].
    pub fn read(form: &Form) -> Result<Self, QueryError> {
        read(form, VERSION, ACTIONS, UNSUPPORTED_ACTIONS, false)
            .map(|(action, request)| Self { action, request })
    }

    /// Returns whether the action changes nothing.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        super::iam_effect(self.action) == Some(super::Effect::Read)
    }
}

#[cfg(test)]
mod tests {
    use EntityKind::{Role, User};

    use super::*;
    use crate::query::QueryCode;

    fn call(body: &str) -> Result<IamCall, QueryError> {
        IamCall::read(
            &Form::parse(&[format!("Version=2010-05-08&Action={body}").as_bytes()])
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
    fn requests_are_read() {
        let tags = vec![Tag { key: "a".to_owned(), value: "b".to_owned() }];
        let user = NewUser {
            path: Some("/x/".to_owned()),
            name: "alice".to_owned(),
            boundary: None,
            tags,
        };
        let read = call(
            "CreateUser&UserName=alice&Path=%2Fx%2F&Tags.member.1.Key=a&Tags.member.1.Value=b",
        );
        assert_eq!(
            read,
            Ok(IamCall { action: "CreateUser", request: IamRequest::CreateUser(user) })
        );
        let entity = Entity { kind: Role, name: "r".to_owned() };
        let read =
            call("PutRolePolicy&RoleName=r&PolicyName=p&PolicyDocument=%7B%7D").expect("valid");
        let request =
            IamRequest::PutPolicy { entity, name: "p".to_owned(), document: "{}".to_owned() };
        assert_eq!((read.request, read.action), (request, "PutRolePolicy"));
        let read = call("ListUsers&MaxItems=7&Marker=bob").expect("valid");
        assert!(read.is_read_only());
        let page = Page { marker: Some("bob".to_owned()), items_max: 7 };
        assert_eq!(read.request, IamRequest::List { kind: User, path_prefix: None, page });
    }

    #[test]
    fn unsupported_and_unknown_actions_have_different_errors() {
        for (body, code) in [
            ("CreateLoginProfile", QueryCode::UnsupportedOperation),
            ("GetCallerIdentity", QueryCode::InvalidAction),
            ("%3Cscript%3E", QueryCode::InvalidAction),
            ("CreateUser", QueryCode::ValidationError),
            ("TagUser&UserName=a", QueryCode::ValidationError),
            (
                "UpdateAccessKey&AccessKeyId=AKIA234567ABCDEFGHIJ&Status=Expired",
                QueryCode::ValidationError,
            ),
            (
                "CreateRole&RoleName=r&AssumeRolePolicyDocument=x&MaxSessionDuration=3599",
                QueryCode::ValidationError,
            ),
        ] {
            assert_eq!(call(body).map_err(|error| error.code), Err(code), "{body}");
        }
        let old =
            Form::parse(&[b"Action=CreateUser&UserName=a&Version=2010-05-01"]).expect("a form");
        assert_eq!(IamCall::read(&old).map_err(|error| error.code), Err(QueryCode::InvalidAction));
    }

    /// An action that does not read its required parameters would use empty names.
    #[test]
    fn only_lists_and_actions_on_the_account_or_caller_need_no_parameters() {
        let without: Vec<&str> =
            ACTIONS.iter().map(|(name, ..)| *name).filter(|name| call(name).is_ok()).collect();
        assert_eq!(
            without,
            [
                "CreateAccessKey",
                "DeleteLoginProfile",
                "GenerateCredentialReport",
                "GetAccountAuthorizationDetails",
                "GetAccountPasswordPolicy",
                "GetAccountSummary",
                "GetCredentialReport",
                "GetLoginProfile",
                "GetUser",
                "ListAccessKeys",
                "ListAccountAliases",
                "ListGroups",
                "ListInstanceProfiles",
                "ListMFADevices",
                "ListOpenIDConnectProviders",
                "ListPolicies",
                "ListRoles",
                "ListSAMLProviders",
                "ListSSHPublicKeys",
                "ListServerCertificates",
                "ListServiceSpecificCredentials",
                "ListSigningCertificates",
                "ListUsers",
                "ListVirtualMFADevices"
            ]
        );
    }
}
