//! The table of the actions of IAM, with the functions that read their parameters.

use meridian_model::EntityKind::{self, Group, Role, User};

use super::{
    DetailKind, EmptyList, Entity, EntityFilter, IamRequest, ListOwner, NewOidcProvider, NewPolicy,
    NewRole, NewUser, OidcProviderUpdate, Page, PolicyFilter, PolicyUsage, TagTarget,
};
use crate::query::ActionRow;
use crate::query::Effect::{Change, Read, Revocation};
use crate::query::constraints::{
    ACCESS_KEY_ID, ACCOUNT_ALIAS, ARN, CLIENT_ID, DESCRIPTION, DOCUMENT, MARKER, NAME_64, NAME_128,
    PATH, PATH_PREFIX, POLICY_DESCRIPTION, POLICY_PATH, PROVIDER_URL, TAG_KEY, TAGS_MAX, TASK_ID,
    THUMBPRINT, VERSION_ID,
};
use crate::query::form::{PARAMETERS_MAX, Reader, TagKeys};
use crate::query::iam::simulation;

/// All supported actions, sorted by name.
pub(in crate::query) const ACTIONS: &[ActionRow<IamRequest>] = &[
    ("AddClientIDToOpenIDConnectProvider", Change, |r| {
        update_provider(r, |r| OidcProviderUpdate::AddClientId(r.required("ClientID", &CLIENT_ID)))
    }),
    ("AddRoleToInstanceProfile", Change, |r| IamRequest::AddRoleToInstanceProfile {
        profile: profile(r),
        role: read_entity(r, Role).name,
    }),
    ("AddUserToGroup", Change, |r| IamRequest::AddUserToGroup {
        group: read_entity(r, Group).name,
        user: read_entity(r, User).name,
    }),
    ("AttachGroupPolicy", Change, |r| attach(r, Group)),
    ("AttachRolePolicy", Change, |r| attach(r, Role)),
    ("AttachUserPolicy", Change, |r| attach(r, User)),
    ("CreateAccessKey", Change, |r| IamRequest::CreateAccessKey { user: user(r) }),
    ("CreateAccountAlias", Change, |r| IamRequest::CreateAccountAlias { alias: alias(r) }),
    ("CreateGroup", Change, |r| IamRequest::CreateGroup {
        path: path(r),
        name: r.required("GroupName", &NAME_128),
    }),
    ("CreateInstanceProfile", Change, |r| IamRequest::CreateInstanceProfile {
        path: path(r),
        name: profile(r),
        tags: r.tags(TagKeys::CaseSensitive),
    }),
    ("CreateOpenIDConnectProvider", Change, |r| {
        IamRequest::CreateOidcProvider(NewOidcProvider {
            client_ids: r.texts("ClientIDList", PARAMETERS_MAX, &CLIENT_ID),
            thumbprints: thumbprints(r),
            url: r.required("Url", &PROVIDER_URL),
            tags: r.tags(TagKeys::CaseSensitive),
        })
    }),
    ("CreatePolicy", Change, |r| {
        IamRequest::CreatePolicy(NewPolicy {
            path: r.optional("Path", &POLICY_PATH),
            name: r.required("PolicyName", &NAME_128),
            document: document(r),
            description: r.optional("Description", &POLICY_DESCRIPTION),
            tags: r.tags(TagKeys::CaseSensitive),
        })
    }),
    ("CreatePolicyVersion", Change, |r| IamRequest::CreatePolicyVersion {
        arn: policy_arn(r),
        document: document(r),
        is_default: r.flag("SetAsDefault"),
    }),
    ("CreateRole", Change, |r| {
        IamRequest::CreateRole(NewRole {
            path: path(r),
            name: r.required("RoleName", &NAME_64),
            trust_policy: r.required("AssumeRolePolicyDocument", &DOCUMENT),
            description: r.optional("Description", &DESCRIPTION),
            session_seconds_max: session_seconds_max(r),
            boundary: r.optional("PermissionsBoundary", &ARN),
            tags: r.tags(TagKeys::IgnoreCase),
        })
    }),
    ("CreateServiceLinkedRole", Change, |r| IamRequest::CreateServiceLinkedRole {
        service: r.required("AWSServiceName", &NAME_128),
        description: r.optional("Description", &DESCRIPTION),
        suffix: r.optional("CustomSuffix", &NAME_64),
    }),
    ("CreateUser", Change, |r| {
        IamRequest::CreateUser(NewUser {
            path: path(r),
            name: r.required("UserName", &NAME_64),
            boundary: r.optional("PermissionsBoundary", &ARN),
            tags: r.tags(TagKeys::IgnoreCase),
        })
    }),
    ("DeleteAccessKey", Revocation, |r| IamRequest::DeleteAccessKey {
        user: user(r),
        id: access_key_id(r),
    }),
    ("DeleteAccountAlias", Change, |r| IamRequest::DeleteAccountAlias { alias: alias(r) }),
    ("DeleteGroup", Change, |r| IamRequest::Delete(read_entity(r, Group))),
    ("DeleteGroupPolicy", Change, |r| delete_inline(r, Group)),
    ("DeleteInstanceProfile", Change, |r| IamRequest::DeleteInstanceProfile { name: profile(r) }),
    ("DeleteLoginProfile", Read, |r| IamRequest::LoginProfile { user: user(r) }),
    ("DeleteOpenIDConnectProvider", Change, |r| IamRequest::DeleteOidcProvider {
        arn: provider_arn(r),
    }),
    ("DeletePolicy", Change, |r| IamRequest::DeletePolicy { arn: policy_arn(r) }),
    ("DeletePolicyVersion", Change, |r| IamRequest::DeletePolicyVersion {
        arn: policy_arn(r),
        version: version(r),
    }),
    ("DeleteRole", Change, |r| IamRequest::Delete(read_entity(r, Role))),
    ("DeleteRolePermissionsBoundary", Change, |r| IamRequest::DeleteBoundary {
        entity: read_entity(r, Role),
    }),
    ("DeleteRolePolicy", Change, |r| delete_inline(r, Role)),
    ("DeleteServiceLinkedRole", Change, |r| IamRequest::DeleteServiceLinkedRole {
        name: read_entity(r, Role).name,
    }),
    ("DeleteUser", Change, |r| IamRequest::Delete(read_entity(r, User))),
    ("DeleteUserPermissionsBoundary", Change, |r| IamRequest::DeleteBoundary {
        entity: read_entity(r, User),
    }),
    ("DeleteUserPolicy", Change, |r| delete_inline(r, User)),
    ("DetachGroupPolicy", Change, |r| detach(r, Group)),
    ("DetachRolePolicy", Change, |r| detach(r, Role)),
    ("DetachUserPolicy", Change, |r| detach(r, User)),
    ("GenerateCredentialReport", Read, |_| IamRequest::GenerateCredentialReport),
    ("GetAccessKeyLastUsed", Read, |r| IamRequest::GetAccessKeyLastUsed { id: access_key_id(r) }),
    ("GetAccountAuthorizationDetails", Read, |r| IamRequest::GetAccountAuthorizationDetails {
        filter: detail_filter(r),
        page: page(r),
    }),
    ("GetAccountPasswordPolicy", Read, |_| IamRequest::GetAccountPasswordPolicy),
    ("GetAccountSummary", Read, |_| IamRequest::GetAccountSummary),
    ("GetCredentialReport", Read, |_| IamRequest::GetCredentialReport),
    ("GetGroup", Read, |r| IamRequest::GetGroup {
        name: read_entity(r, Group).name,
        page: page(r),
    }),
    ("GetGroupPolicy", Read, |r| get_inline(r, Group)),
    ("GetInstanceProfile", Read, |r| IamRequest::GetInstanceProfile { name: profile(r) }),
    ("GetLoginProfile", Read, |r| IamRequest::LoginProfile { user: user(r) }),
    ("GetOpenIDConnectProvider", Read, |r| IamRequest::GetOidcProvider { arn: provider_arn(r) }),
    ("GetPolicy", Read, |r| IamRequest::GetPolicy { arn: policy_arn(r) }),
    ("GetPolicyVersion", Read, |r| IamRequest::GetPolicyVersion {
        arn: policy_arn(r),
        version: version(r),
    }),
    ("GetRole", Read, |r| IamRequest::Get { kind: Role, name: Some(read_entity(r, Role).name) }),
    ("GetRolePolicy", Read, |r| get_inline(r, Role)),
    ("GetServiceLinkedRoleDeletionStatus", Read, |r| {
        IamRequest::GetServiceLinkedRoleDeletionStatus {
            task: r.required("DeletionTaskId", &TASK_ID),
        }
    }),
    ("GetUser", Read, |r| IamRequest::Get { kind: User, name: user(r) }),
    ("GetUserPolicy", Read, |r| get_inline(r, User)),
    ("ListAccessKeys", Read, |r| IamRequest::ListAccessKeys { user: user(r), page: page(r) }),
    ("ListAccountAliases", Read, |r| IamRequest::ListAccountAliases { page: page(r) }),
    ("ListAttachedGroupPolicies", Read, |r| list_attached(r, Group)),
    ("ListAttachedRolePolicies", Read, |r| list_attached(r, Role)),
    ("ListAttachedUserPolicies", Read, |r| list_attached(r, User)),
    ("ListEntitiesForPolicy", Read, |r| IamRequest::ListEntitiesForPolicy {
        arn: policy_arn(r),
        filter: entity_filter(r),
        page: page(r),
    }),
    ("ListGroupPolicies", Read, |r| list_inline(r, Group)),
    ("ListGroups", Read, |r| list(r, Group)),
    ("ListGroupsForUser", Read, |r| IamRequest::ListGroupsForUser {
        user: read_entity(r, User).name,
        page: page(r),
    }),
    ("ListInstanceProfileTags", Read, |r| IamRequest::ListTags {
        target: tagged_profile(r),
        page: page(r),
    }),
    ("ListInstanceProfiles", Read, |r| IamRequest::ListInstanceProfiles {
        path_prefix: r.optional("PathPrefix", &PATH_PREFIX),
        page: page(r),
    }),
    ("ListInstanceProfilesForRole", Read, |r| IamRequest::ListInstanceProfilesForRole {
        role: read_entity(r, Role).name,
        page: page(r),
    }),
    ("ListMFADevices", Read, |r| list_nothing_of_user(r, "MFADevices")),
    ("ListOpenIDConnectProviderTags", Read, |r| IamRequest::ListTags {
        target: tagged_provider(r),
        page: page(r),
    }),
    ("ListOpenIDConnectProviders", Read, |_| IamRequest::ListOidcProviders),
    ("ListPolicies", Read, |r| IamRequest::ListPolicies {
        filter: policy_filter(r),
        page: page(r),
    }),
    ("ListPolicyTags", Read, |r| IamRequest::ListTags { target: tagged_policy(r), page: page(r) }),
    ("ListPolicyVersions", Read, |r| IamRequest::ListPolicyVersions {
        arn: policy_arn(r),
        page: page(r),
    }),
    ("ListRolePolicies", Read, |r| list_inline(r, Role)),
    ("ListRoleTags", Read, |r| IamRequest::ListTags { target: tagged(r, Role), page: page(r) }),
    ("ListRoles", Read, |r| list(r, Role)),
    ("ListSAMLProviders", Read, |_| {
        IamRequest::ListNothing(EmptyList {
            member: "SAMLProviderList",
            owner: ListOwner::Account,
            marker: None,
            has_pages: false,
        })
    }),
    ("ListSSHPublicKeys", Read, |r| list_nothing_of_user(r, "SSHPublicKeys")),
    ("ListServerCertificates", Read, |r| {
        r.optional("PathPrefix", &PATH_PREFIX);
        list_nothing(r, "ServerCertificateMetadataList", ListOwner::Account)
    }),
    ("ListServiceSpecificCredentials", Read, |r| {
        let member = "ServiceSpecificCredentials";
        if r.flag("AllUsers") {
            return list_nothing(r, member, ListOwner::Account);
        }
        list_nothing_of_user(r, member)
    }),
    ("ListSigningCertificates", Read, |r| list_nothing_of_user(r, "Certificates")),
    ("ListUserPolicies", Read, |r| list_inline(r, User)),
    ("ListUserTags", Read, |r| IamRequest::ListTags { target: tagged(r, User), page: page(r) }),
    ("ListUsers", Read, |r| list(r, User)),
    ("ListVirtualMFADevices", Read, |r| {
        r.choice("AssignmentStatus", &["Assigned", "Unassigned", "Any"]);
        list_nothing(r, "VirtualMFADevices", ListOwner::Account)
    }),
    ("PutGroupPolicy", Change, |r| put_inline(r, Group)),
    ("PutRolePermissionsBoundary", Change, |r| put_boundary(r, Role)),
    ("PutRolePolicy", Change, |r| put_inline(r, Role)),
    ("PutUserPermissionsBoundary", Change, |r| put_boundary(r, User)),
    ("PutUserPolicy", Change, |r| put_inline(r, User)),
    ("RemoveClientIDFromOpenIDConnectProvider", Change, |r| {
        update_provider(r, |r| {
            OidcProviderUpdate::RemoveClientId(r.required("ClientID", &CLIENT_ID))
        })
    }),
    ("RemoveRoleFromInstanceProfile", Change, |r| IamRequest::RemoveRoleFromInstanceProfile {
        profile: profile(r),
        role: read_entity(r, Role).name,
    }),
    ("RemoveUserFromGroup", Change, |r| IamRequest::RemoveUserFromGroup {
        group: read_entity(r, Group).name,
        user: read_entity(r, User).name,
    }),
    ("SetDefaultPolicyVersion", Change, |r| IamRequest::SetDefaultPolicyVersion {
        arn: policy_arn(r),
        version: version(r),
    }),
    ("SimulateCustomPolicy", Read, |r| simulation::read(r, false)),
    ("SimulatePrincipalPolicy", Read, |r| simulation::read(r, true)),
    ("TagInstanceProfile", Change, |r| tag(r, tagged_profile)),
    ("TagOpenIDConnectProvider", Change, |r| tag(r, tagged_provider)),
    ("TagPolicy", Change, |r| tag(r, tagged_policy)),
    ("TagRole", Change, |r| tag(r, |r| tagged(r, Role))),
    ("TagUser", Change, |r| tag(r, |r| tagged(r, User))),
    ("UntagInstanceProfile", Change, |r| untag(r, tagged_profile)),
    ("UntagOpenIDConnectProvider", Change, |r| untag(r, tagged_provider)),
    ("UntagPolicy", Change, |r| untag(r, tagged_policy)),
    ("UntagRole", Change, |r| untag(r, |r| tagged(r, Role))),
    ("UntagUser", Change, |r| untag(r, |r| tagged(r, User))),
    ("UpdateAccessKey", Change, |r| IamRequest::UpdateAccessKey {
        user: user(r),
        id: access_key_id(r),
        is_active: r.required_choice("Status", &["Active", "Inactive"]) == "Active",
    }),
    ("UpdateAssumeRolePolicy", Change, |r| IamRequest::UpdateAssumeRolePolicy {
        name: read_entity(r, Role).name,
        document: document(r),
    }),
    ("UpdateGroup", Change, |r| IamRequest::Rename {
        entity: read_entity(r, Group),
        path: r.optional("NewPath", &PATH),
        name: r.optional("NewGroupName", &NAME_128),
    }),
    ("UpdateOpenIDConnectProviderThumbprint", Change, |r| {
        update_provider(r, |r| {
            r.require_list("ThumbprintList");
            OidcProviderUpdate::Thumbprints(thumbprints(r))
        })
    }),
    ("UpdateRole", Change, |r| IamRequest::UpdateRole {
        name: read_entity(r, Role).name,
        description: r.optional("Description", &DESCRIPTION),
        session_seconds_max: session_seconds_max(r),
    }),
    ("UpdateRoleDescription", Change, |r| IamRequest::UpdateRoleDescription {
        name: read_entity(r, Role).name,
        description: r.required("Description", &DESCRIPTION),
    }),
    ("UpdateUser", Change, |r| IamRequest::Rename {
        entity: read_entity(r, User),
        path: r.optional("NewPath", &PATH),
        name: r.optional("NewUserName", &NAME_64),
    }),
];

/// Reads the name of an entity. Names of roles are shorter than those of users and groups.
fn read_entity(r: &mut Reader<'_>, kind: EntityKind) -> Entity {
    let (parameter, limits) = match kind {
        User => ("UserName", &NAME_128),
        Group => ("GroupName", &NAME_128),
        Role => ("RoleName", &NAME_64),
    };
    Entity { kind, name: r.required(parameter, limits) }
}

fn user(r: &mut Reader<'_>) -> Option<String> {
    r.optional("UserName", &NAME_128)
}

fn path(r: &mut Reader<'_>) -> Option<String> {
    r.optional("Path", &PATH)
}

fn policy_arn(r: &mut Reader<'_>) -> String {
    r.required("PolicyArn", &ARN)
}

fn document(r: &mut Reader<'_>) -> String {
    r.required("PolicyDocument", &DOCUMENT)
}

fn version(r: &mut Reader<'_>) -> String {
    r.required("VersionId", &VERSION_ID)
}

fn access_key_id(r: &mut Reader<'_>) -> String {
    r.required("AccessKeyId", &ACCESS_KEY_ID)
}

fn session_seconds_max(r: &mut Reader<'_>) -> Option<u32> {
    r.number("MaxSessionDuration", 3600, 43_200)
}

pub(super) fn page(r: &mut Reader<'_>) -> Page {
    let items_max = r.number("MaxItems", 1, 1000).map_or(ITEMS_DEFAULT, |items| items as usize);
    Page { marker: r.optional("Marker", &MARKER), items_max }
}

/// The default number of items of a page.
const ITEMS_DEFAULT: usize = 100;

fn list(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::List { kind, path_prefix: r.optional("PathPrefix", &PATH_PREFIX), page: page(r) }
}

fn attach(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::Attach { entity: read_entity(r, kind), policy: policy_arn(r) }
}

fn detach(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::Detach { entity: read_entity(r, kind), policy: policy_arn(r) }
}

fn list_attached(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::ListAttached {
        entity: read_entity(r, kind),
        path_prefix: r.optional("PathPrefix", &PATH_PREFIX),
        page: page(r),
    }
}

fn put_inline(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::PutPolicy {
        entity: read_entity(r, kind),
        name: r.required("PolicyName", &NAME_128),
        document: document(r),
    }
}

fn get_inline(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::GetInlinePolicy {
        entity: read_entity(r, kind),
        name: r.required("PolicyName", &NAME_128),
    }
}

fn delete_inline(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::DeleteInlinePolicy {
        entity: read_entity(r, kind),
        name: r.required("PolicyName", &NAME_128),
    }
}

fn list_inline(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::ListInlinePolicies { entity: read_entity(r, kind), page: page(r) }
}

fn put_boundary(r: &mut Reader<'_>, kind: EntityKind) -> IamRequest {
    IamRequest::PutBoundary {
        entity: read_entity(r, kind),
        policy: r.required("PermissionsBoundary", &ARN),
    }
}

fn tagged(r: &mut Reader<'_>, kind: EntityKind) -> TagTarget {
    TagTarget::Entity(read_entity(r, kind))
}

fn tagged_policy(r: &mut Reader<'_>) -> TagTarget {
    TagTarget::Policy(policy_arn(r))
}

fn profile(r: &mut Reader<'_>) -> String {
    r.required("InstanceProfileName", &NAME_128)
}

fn tagged_profile(r: &mut Reader<'_>) -> TagTarget {
    TagTarget::InstanceProfile(profile(r))
}

fn alias(r: &mut Reader<'_>) -> String {
    r.required("AccountAlias", &ACCOUNT_ALIAS)
}

fn provider_arn(r: &mut Reader<'_>) -> String {
    r.required("OpenIDConnectProviderArn", &ARN)
}

fn tagged_provider(r: &mut Reader<'_>) -> TagTarget {
    TagTarget::OidcProvider(provider_arn(r))
}

fn thumbprints(r: &mut Reader<'_>) -> Vec<String> {
    r.texts("ThumbprintList", PARAMETERS_MAX, &THUMBPRINT)
}

fn update_provider(
    r: &mut Reader<'_>,
    update: impl FnOnce(&mut Reader<'_>) -> OidcProviderUpdate,
) -> IamRequest {
    IamRequest::UpdateOidcProvider { arn: provider_arn(r), update: update(r) }
}

fn list_nothing(r: &mut Reader<'_>, member: &'static str, owner: ListOwner) -> IamRequest {
    let marker = page(r).marker;
    IamRequest::ListNothing(EmptyList { member, owner, marker, has_pages: true })
}

fn list_nothing_of_user(r: &mut Reader<'_>, member: &'static str) -> IamRequest {
    let owner = ListOwner::User(user(r));
    list_nothing(r, member, owner)
}

fn detail_filter(r: &mut Reader<'_>) -> Vec<DetailKind> {
    let kinds = ["User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"];
    let wanted = r.choices("Filter", &kinds).into_iter().map(|kind| match kind {
        "User" => DetailKind::User,
        "Role" => DetailKind::Role,
        "Group" => DetailKind::Group,
        "LocalManagedPolicy" => DetailKind::LocalManagedPolicy,
        _ => DetailKind::AwsManagedPolicy,
    });
    wanted.collect()
}

fn tag(r: &mut Reader<'_>, target: impl FnOnce(&mut Reader<'_>) -> TagTarget) -> IamRequest {
    r.require_list("Tags");
    let target = target(r);
    let keys = match target {
        TagTarget::Entity(_) => TagKeys::IgnoreCase,
        _ => TagKeys::CaseSensitive,
    };
    IamRequest::Tag { target, tags: r.tags(keys) }
}

fn untag(r: &mut Reader<'_>, target: impl FnOnce(&mut Reader<'_>) -> TagTarget) -> IamRequest {
    r.require_list("TagKeys");
    IamRequest::Untag { target: target(r), keys: r.texts("TagKeys", TAGS_MAX, &TAG_KEY) }
}

fn policy_filter(r: &mut Reader<'_>) -> PolicyFilter {
    let scope = r.choice("Scope", &["All", "AWS", "Local"]);
    PolicyFilter {
        with_aws: scope != Some("Local"),
        with_local: scope != Some("AWS"),
        only_attached: r.flag("OnlyAttached"),
        path_prefix: r.optional("PathPrefix", &PATH_PREFIX),
        usage: policy_usage(r),
    }
}

fn policy_usage(r: &mut Reader<'_>) -> Option<PolicyUsage> {
    r.choice("PolicyUsageFilter", &["PermissionsPolicy", "PermissionsBoundary"]).map(|usage| {
        match usage {
            "PermissionsBoundary" => PolicyUsage::Boundary,
            _ => PolicyUsage::Permissions,
        }
    })
}

fn entity_filter(r: &mut Reader<'_>) -> EntityFilter {
    let kinds = ["User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"];
    let kind = r.choice("EntityFilter", &kinds).map(|kind| match kind {
        "User" => Some(User),
        "Role" => Some(Role),
        "Group" => Some(Group),
        _ => None,
    });
    EntityFilter {
        kind,
        path_prefix: r.optional("PathPrefix", &PATH_PREFIX),
        usage: policy_usage(r),
    }
}
