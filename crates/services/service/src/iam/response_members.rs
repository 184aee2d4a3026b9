//! Identities as members of IAM responses.
//!
//! Items in lists have fewer members than the response about one entity: no tags and no permissions
//! boundary (AWS IAM API Reference, `ListUsers`).

use meridian_aws_protocol::query::{Members, Value};
use meridian_identity::Caller;
use meridian_model::{EntityKind, EntityName, Partition, PolicyArn, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::credential_usage::Credential;
use meridian_state::records::identities::{
    AccessKeyRecord, AccessKeyStatus, GroupRecord, ManagedPolicyRecord, PolicyVersionRecord,
    RoleRecord, Tags, UserRecord,
};

use crate::authorization::principals;
use crate::credential_usage::last_use::last_use;
use crate::iam::managed_policies;
use crate::iam::managed_policies::AwsManagedPolicy;

/// A user in a list.
pub(super) fn listed_user(user: &UserRecord, partition: Partition) -> Members {
    Members::new()
        .text("Path", &user.path)
        .text("UserName", &user.name)
        .text("UserId", &user.id)
        .text("Arn", user.arn(partition))
        .time("CreateDate", user.created_at)
}

pub(super) fn user(user: &UserRecord, partition: Partition) -> Members {
    with_tags(with_boundary(listed_user(user, partition), user.boundary.as_ref()), &user.tags)
}

pub(super) fn group(group: &GroupRecord, partition: Partition) -> Members {
    Members::new()
        .text("Path", &group.path)
        .text("GroupName", &group.name)
        .text("GroupId", &group.id)
        .text("Arn", group.arn(partition))
        .time("CreateDate", group.created_at)
}

/// The caller, which is defined in the configuration and has no creation time.
pub(super) fn configured_user(caller: &Caller, name: &EntityName) -> Members {
    Members::new()
        .text("Path", "/")
        .text("UserName", name)
        .text("UserId", &caller.principal_id)
        .text("Arn", &caller.arn)
        .time("CreateDate", Timestamp::default())
}

/// A role without its trust policy.
pub(super) fn bare_role(role: &RoleRecord, state: &RegionState) -> Members {
    Members::new()
        .text("Path", &role.path)
        .text("RoleName", &role.name)
        .text("RoleId", &role.id)
        .text("Arn", role.arn(state.partition()))
        .time("CreateDate", role.created_at)
}

/// A role within another resource.
pub(super) fn role_summary(role: &RoleRecord, state: &RegionState) -> Members {
    bare_role(role, state).with(
        "AssumeRolePolicyDocument",
        Value::Document(principals::unpin_principals(state, role.trust.text())),
    )
}

/// A role in the response to its creation.
pub(super) fn new_role(role: &RoleRecord, state: &RegionState) -> Members {
    with_tags(with_boundary(role_summary(role, state), role.boundary.as_ref()), &role.tags)
}

/// A role in the response to a new description.
pub(super) fn described_role(role: &RoleRecord, state: &RegionState) -> Members {
    let description = Some(&role.description).filter(|description| !description.is_empty());
    role_summary(role, state).optional("Description", description)
}

/// A role in a list.
pub(super) fn listed_role(role: &RoleRecord, state: &RegionState) -> Members {
    described_role(role, state)
        .with("MaxSessionDuration", Value::Number(role.session_seconds_max.into()))
}

/// A role with its last use.
pub(super) fn role(role: &RoleRecord, state: &RegionState, now: Timestamp) -> Members {
    let shown = with_boundary(listed_role(role, state), role.boundary.as_ref());
    with_tags(shown, &role.tags).nested("RoleLastUsed", role_last_used(role, state, now))
}

/// The last use of a role, which is empty if there was none.
pub(super) fn role_last_used(role: &RoleRecord, state: &RegionState, now: Timestamp) -> Members {
    let used = last_use(state, &Credential::Role(role.id.clone()), role.created_at, now);
    used.map_or_else(Members::new, |used| {
        Members::new().time("LastUsedDate", used.at).text("Region", used.region)
    })
}

pub(super) fn with_boundary(members: Members, boundary: Option<&PolicyArn>) -> Members {
    let Some(arn) = boundary else { return members };
    let boundary = Members::new()
        .text("PermissionsBoundaryType", "Policy")
        .text("PermissionsBoundaryArn", arn);
    members.nested("PermissionsBoundary", boundary)
}

/// Adds the tags, if there are any.
pub(super) fn with_tags(members: Members, tags: &Tags) -> Members {
    if tags.is_empty() { members } else { members.list("Tags", tags.iter().map(tag)) }
}

pub(super) fn tag((key, value): (&String, &String)) -> Members {
    Members::new().text("Key", key).text("Value", value)
}

/// Number of uses of a managed policy.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Uses {
    pub(super) attached: u64,
    pub(super) as_boundary: u64,
}

/// A managed policy in a list.
pub(super) fn listed_policy(
    policy: &ManagedPolicyRecord,
    partition: Partition,
    uses: Uses,
) -> Members {
    Members::new()
        .text("PolicyName", &policy.name)
        .text("PolicyId", &policy.id)
        .text("Arn", policy.arn(partition))
        .text("Path", &policy.path)
        .text("DefaultVersionId", version_id(policy.default_version))
        .with("AttachmentCount", Value::Number(uses.attached))
        .with("PermissionsBoundaryUsageCount", Value::Number(uses.as_boundary))
        .with("IsAttachable", Value::Flag(true))
        .time("CreateDate", policy.created_at)
        .time("UpdateDate", policy.updated_at)
}

pub(super) fn policy(policy: &ManagedPolicyRecord, partition: Partition, uses: Uses) -> Members {
    let description = Some(&policy.description).filter(|description| !description.is_empty());
    listed_policy(policy, partition, uses)
        .optional("Description", description)
        .list("Tags", policy.tags.iter().map(tag))
}

/// An AWS managed policy.
pub(super) fn provided_policy(policy: &AwsManagedPolicy, uses: Uses) -> Members {
    Members::new()
        .text("PolicyName", policy.arn.name())
        .text("PolicyId", &policy.id)
        .text("Arn", &policy.arn)
        .text("Path", policy.arn.path())
        .text("DefaultVersionId", version_id(managed_policies::PROVIDED_VERSION))
        .with("AttachmentCount", Value::Number(uses.attached))
        .with("PermissionsBoundaryUsageCount", Value::Number(uses.as_boundary))
        .with("IsAttachable", Value::Flag(true))
        .time("CreateDate", managed_policies::PROVIDED_AT)
        .time("UpdateDate", managed_policies::PROVIDED_AT)
}

/// A version of a managed policy, without its document.
pub(super) fn listed_version(version: u32, is_default: bool, created_at: Timestamp) -> Members {
    Members::new()
        .text("VersionId", version_id(version))
        .with("IsDefaultVersion", Value::Flag(is_default))
        .time("CreateDate", created_at)
}

pub(super) fn version(version: &PolicyVersionRecord, is_default: bool) -> Members {
    listed_version(version.version, is_default, version.created_at)
}

/// Returns the name of a version, for example `v1`.
pub(super) fn version_id(version: u32) -> String {
    format!("v{version}")
}

/// An access key in a list.
pub(super) fn access_key(key: &AccessKeyRecord, user: Option<&EntityName>) -> Members {
    let status = match key.status {
        AccessKeyStatus::Active => "Active",
        AccessKeyStatus::Inactive => "Inactive",
    };
    Members::new()
        .optional("UserName", user)
        .text("AccessKeyId", &key.id)
        .text("Status", status)
        .time("CreateDate", key.created_at)
}

/// Returns the names of the members for the name and the ID of an entity of `kind`.
pub(super) const fn name_and_id(kind: EntityKind) -> (&'static str, &'static str) {
    match kind {
        EntityKind::User => ("UserName", "UserId"),
        EntityKind::Group => ("GroupName", "GroupId"),
        EntityKind::Role => ("RoleName", "RoleId"),
    }
}
