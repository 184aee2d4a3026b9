//! Read operations of IAM. In the home Region of identities they are linearizable. Other Regions
//! return what has been replicated to them.

use std::fmt::Display;
use std::str::FromStr;

use meridian_aws_protocol::query::iam::{EntityFilter, Page, PolicyFilter, PolicyUsage, TagTarget};
use meridian_aws_protocol::query::{ActionOutput, IamCall, IamRequest, Members, Value};
use meridian_model::{EntityKind, EntityName, PolicyArn, ServiceError};
use meridian_state::records::identities::{ManagedPolicyRecord, Tags};
use meridian_state::records::identity_changes::Entity;
use meridian_state::rules::identities::refusals;
use meridian_state::tables::identities::PolicyUse;
use meridian_system::workload::Budget;

use crate::iam::authority::Authority;
use crate::iam::names::{
    entity, entity_tags, list_arn, name, policy_arn, root_arn, user_or_caller,
};
use crate::iam::request_conditions::RequestConditions;
use crate::iam::{managed_policies, response_members, service_linked_roles};
use crate::pages;

/// Returns whether a request reads a single user, role or policy, whose size is limited.
pub(super) const fn is_lookup(request: &IamRequest) -> bool {
    matches!(
        request,
        IamRequest::Get { .. }
            | IamRequest::GetInlinePolicy { .. }
            | IamRequest::GetPolicyVersion { .. }
            | IamRequest::ListAccessKeys { .. }
            | IamRequest::ListAttached { .. }
            | IamRequest::ListGroupsForUser { .. }
            | IamRequest::ListInlinePolicies { .. }
            | IamRequest::ListPolicyVersions { .. }
            | IamRequest::ListTags { .. }
    )
}

/// Executes a request that changes nothing.
pub(super) fn answer(
    authority: &Authority<'_>,
    call: &IamCall,
    budget: &Budget,
) -> Result<ActionOutput, ServiceError> {
    let reader = Reader { authority, budget, action: format!("iam:{}", call.action) };
    reader.answer(&call.request).map(Some)
}

pub(super) struct Reader<'a> {
    pub(super) budget: &'a Budget,
    pub(super) authority: &'a Authority<'a>,
    pub(super) action: String,
}

impl Reader<'_> {
    fn answer(&self, request: &IamRequest) -> Result<Members, ServiceError> {
        match request {
            IamRequest::Get { kind: EntityKind::User, name } => self.user(name.as_deref()),
            IamRequest::Get { name, .. } => self.role(name.as_deref().unwrap_or_default()),
            IamRequest::GetGroup { name, page } => self.group(name, page),
            IamRequest::List { kind, path_prefix, page } => {
                self.list(*kind, path_prefix.as_deref(), page)
            }
            IamRequest::ListGroupsForUser { user, page } => self.groups_of(user, page),
            IamRequest::ListAccessKeys { user, page } => self.access_keys(user.as_deref(), page),
            IamRequest::GetInlinePolicy { entity: named, name } => {
                self.inline_policy(&entity(self.authority, named)?, name)
            }
            IamRequest::ListInlinePolicies { entity: named, page } => {
                self.inline_policies(&entity(self.authority, named)?, page)
            }
            IamRequest::ListAttached { entity: named, path_prefix, page } => {
                self.attached(&entity(self.authority, named)?, path_prefix.as_deref(), page)
            }
            IamRequest::ListTags { target, page } => self.tags(target, page),
            IamRequest::GetPolicy { arn } => self.policy(arn),
            IamRequest::ListPolicies { filter, page } => self.policies(filter, page),
            IamRequest::GetPolicyVersion { arn, version } => self.policy_version(arn, version),
            IamRequest::ListPolicyVersions { arn, page } => self.policy_versions(arn, page),
            IamRequest::ListEntitiesForPolicy { arn, filter, page } => {
                self.entities_of_policy(arn, filter, page)
            }
            IamRequest::GetServiceLinkedRoleDeletionStatus { task } => {
                service_linked_roles::deletion_status(self.authority, &self.action, task)
            }
            IamRequest::Simulate(simulation) => self.simulate(simulation),
            request => self.answer_about_resources(request),
        }
    }

    fn answer_about_resources(&self, request: &IamRequest) -> Result<Members, ServiceError> {
        match request {
            IamRequest::GetInstanceProfile { name } => self.instance_profile(name),
            IamRequest::ListInstanceProfiles { path_prefix, page } => {
                self.instance_profiles(path_prefix.as_deref(), page)
            }
            IamRequest::ListInstanceProfilesForRole { role, page } => {
                self.instance_profiles_of(role, page)
            }
            IamRequest::GetOidcProvider { arn } => self.oidc_provider(arn),
            IamRequest::ListOidcProviders => self.oidc_providers(),
            IamRequest::ListAccountAliases { page } => self.account_aliases(page),
            IamRequest::ListNothing(list) => self.nothing(list),
            IamRequest::LoginProfile { user } => self.login_profile(user.as_deref()),
            IamRequest::GetAccessKeyLastUsed { id } => self.access_key_last_used(id),
            IamRequest::GetAccountPasswordPolicy => self.password_policy(),
            IamRequest::GetAccountSummary => self.summary(),
            IamRequest::GetAccountAuthorizationDetails { filter, page } => {
                self.authorization_details(filter, page)
            }
            IamRequest::GenerateCredentialReport => self.generate_credential_report(),
            IamRequest::GetCredentialReport => self.credential_report(),
            _ => Err(ServiceError::internal()), // changes are in `crate::iam::changes`
        }
    }

    /// `GetUser`. A root user has only an ID and an ARN.
    fn user(&self, named: Option<&str>) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let Some(name) = user_or_caller(self.authority, named)? else {
            let arn = root_arn(state, account);
            self.authority.allow(&self.action, &arn, &RequestConditions::default())?;
            let root = Members::new().text("UserId", account).text("Arn", arn);
            return Ok(Members::new().nested("User", root));
        };
        self.allow_on(&Entity { account, kind: EntityKind::User, name: name.clone() })?;
        let shown = match state.identities().user(account, &name) {
            Some(user) => response_members::user(user, state.partition()),
            None if self.is_configured_caller(&name) => {
                response_members::configured_user(self.authority.caller, &name)
            }
            None => return Err(refusals::no_such(EntityKind::User, &name)),
        };
        Ok(Members::new().nested("User", shown))
    }

    /// Returns whether this is the name of the caller, and the caller is defined in the
    /// configuration.
    pub(super) fn is_configured_caller(&self, name: &EntityName) -> bool {
        let caller = self.authority.caller;
        caller.is_configured() && caller.user_name() == Some(name.as_str())
    }

    fn role(&self, named: &str) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = name(named)?;
        self.allow_on(&Entity { account, kind: EntityKind::Role, name: name.clone() })?;
        let role = state
            .identities()
            .role(account, &name)
            .ok_or_else(|| refusals::no_such(EntityKind::Role, &name))?;
        let shown = response_members::role(role, state, self.authority.now);
        Ok(Members::new().nested("Role", shown))
    }

    fn group(&self, named: &str, page: &Page) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = name(named)?;
        let partition = state.partition();
        self.allow_on(&Entity { account, kind: EntityKind::Group, name: name.clone() })?;
        let group = state
            .identities()
            .group(account, &name)
            .ok_or_else(|| refusals::no_such(EntityKind::Group, &name))?;
        let users = paged(state.identities().users_in(group, None), page, |user| {
            user.name.to_lower_case()
        })?;
        let members = Members::new().nested("Group", response_members::group(group, partition));
        Ok(listed(members, "Users", users, |user| response_members::listed_user(user, partition)))
    }

    fn list(
        &self,
        kind: EntityKind,
        prefix: Option<&str>,
        page: &Page,
    ) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let partition = state.partition();
        let identities = state.identities();
        let arn = list_arn(state, account, kind.as_str(), prefix);
        self.authority.allow(&self.action, &arn, &RequestConditions::default())?;
        let is_within = |path: &str| path.starts_with(prefix.unwrap_or("/"));
        match kind {
            EntityKind::User => {
                let matching =
                    identities.users(account, None).filter(|user| is_within(user.path.as_str()));
                let users = paged(matching, page, |user| user.name.to_lower_case())?;
                Ok(listed(Members::new(), "Users", users, |user| {
                    response_members::listed_user(user, partition)
                }))
            }
            EntityKind::Group => {
                let matching =
                    identities.groups(account, None).filter(|group| is_within(group.path.as_str()));
                let groups = paged(matching, page, |group| group.name.to_lower_case())?;
                Ok(listed(Members::new(), "Groups", groups, |group| {
                    response_members::group(group, partition)
                }))
            }
            EntityKind::Role => {
                let matching =
                    identities.roles(account, None).filter(|role| is_within(role.path.as_str()));
                listed_by_size(
                    "Roles",
                    matching,
                    page,
                    |role| role.name.to_lower_case(),
                    |role| response_members::listed_role(role, state),
                )
            }
        }
    }

    fn groups_of(&self, named: &str, page: &Page) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = name(named)?;
        let identities = state.identities();
        self.allow_on(&Entity { account, kind: EntityKind::User, name: name.clone() })?;
        let user = identities
            .user(account, &name)
            .ok_or_else(|| refusals::no_such(EntityKind::User, &name))?;
        let groups = paged(identities.groups_of(user), page, |group| group.name.clone())?;
        Ok(listed(Members::new(), "Groups", groups, |group| {
            response_members::group(group, state.partition())
        }))
    }

    fn access_keys(&self, named: Option<&str>, page: &Page) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = user_or_caller(self.authority, named)?;
        let user = if let Some(name) = &name {
            self.allow_on(&Entity { account, kind: EntityKind::User, name: name.clone() })?;
            let found = state.identities().user(account, name);
            Some(found.ok_or_else(|| refusals::no_such(EntityKind::User, name))?)
        } else {
            self.authority.allow(
                &self.action,
                &root_arn(state, account),
                &RequestConditions::default(),
            )?;
            None
        };
        let all = state.identities().access_keys_of(account, user.map(|user| &user.id));
        let keys = paged(all, page, |key| key.id.clone())?;
        Ok(listed(Members::new(), "AccessKeyMetadata", keys, |key| {
            response_members::access_key(key, name.as_ref())
        }))
    }

    fn inline_policy(&self, entity: &Entity, named: &str) -> Result<Members, ServiceError> {
        self.allow_on(entity)?;
        let name = name(named)?;
        let document = self
            .policies_within(entity)?
            .inline
            .get(&name)
            .ok_or_else(|| refusals::no_such_inline_policy(entity, &name))?;
        let (name_member, _) = response_members::name_and_id(entity.kind);
        Ok(Members::new()
            .text(name_member, &entity.name)
            .text("PolicyName", &name)
            .with("PolicyDocument", Value::Document(document.text().to_owned())))
    }

    fn inline_policies(&self, entity: &Entity, page: &Page) -> Result<Members, ServiceError> {
        self.allow_on(entity)?;
        let names = paged(self.policies_within(entity)?.inline.keys(), page, |name| {
            EntityName::clone(name)
        })?;
        let members =
            Members::new().texts("PolicyNames", names.items.into_iter().map(ToString::to_string));
        Ok(with_position(members, names.next_marker))
    }

    fn attached(
        &self,
        entity: &Entity,
        prefix: Option<&str>,
        page: &Page,
    ) -> Result<Members, ServiceError> {
        self.allow_on(entity)?;
        let is_within = |arn: &&PolicyArn| arn.path().starts_with(prefix.unwrap_or("/"));
        let attached = self.policies_within(entity)?.attached.iter().filter(is_within);
        // There are at most ten. A marker contains the position, because an ARN would be too long.
        let mut numbered = attached.enumerate();
        let arns = paged(&mut numbered, page, |(at, _)| *at)?;
        Ok(listed(Members::new(), "AttachedPolicies", arns, |(_, arn)| {
            Members::new().text("PolicyName", arn.name()).text("PolicyArn", arn)
        }))
    }

    fn tags(&self, target: &TagTarget, page: &Page) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let none = Tags::new();
        let tags = match target {
            TagTarget::Entity(named) => {
                let entity = entity(self.authority, named)?;
                self.allow_on(&entity)?;
                entity_tags(state, &entity)
                    .ok_or_else(|| refusals::no_such(entity.kind, &entity.name))?
            }
            TagTarget::InstanceProfile(name) => &self.allowed_profile(name)?.tags,
            TagTarget::OidcProvider(arn) => &self.allowed_provider(arn)?.tags,
            TagTarget::Policy(arn) => {
                let arn = policy_arn(state, arn)?;
                self.authority.allow_on_policy(&self.action, &arn, RequestConditions::default())?;
                match arn.owner() {
                    Some(_) => &self.own_policy(&arn)?.tags,
                    None => managed_policies::find_aws_managed_policy(self.authority, &arn)
                        .map(|_| &none)?,
                }
            }
        };
        let tags = paged(tags.iter(), page, |(key, _)| (*key).clone())?;
        Ok(listed(Members::new(), "Tags", tags, response_members::tag))
    }

    fn policy(&self, arn: &str) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let arn = self.allowed_policy(arn)?;
        let uses = managed_policies::uses(state, self.authority.account(), &arn);
        let policy = if arn.owner().is_some() {
            response_members::policy(self.own_policy(&arn)?, state.partition(), uses)
        } else {
            let provided = managed_policies::find_aws_managed_policy(self.authority, &arn)?;
            response_members::provided_policy(&provided, uses)
                .text("Description", provided.description)
                .list("Tags", [])
        };
        Ok(Members::new().nested("Policy", policy))
    }

    /// `ListPolicies`. The policies of the account come first, then the AWS managed ones.
    fn policies(&self, filter: &PolicyFilter, page: &Page) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let partition = state.partition();
        let prefix = filter.path_prefix.as_deref();
        let arn = list_arn(state, account, "policy", prefix);
        self.authority.allow(&self.action, &arn, &RequestConditions::default())?;
        let is_within = |path: &str| path.starts_with(prefix.unwrap_or("/"));
        let is_wanted = |uses: response_members::Uses| {
            let is_used = match filter.usage {
                Some(PolicyUsage::Permissions) => uses.attached > 0,
                Some(PolicyUsage::Boundary) => uses.as_boundary > 0,
                None => uses.attached + uses.as_boundary > 0,
            };
            is_used || !filter.only_attached && filter.usage.is_none()
        };
        let own = state
            .identities()
            .policies(account, None)
            .filter(|row| filter.with_local && is_within(row.path.as_str()))
            .map(|row| {
                let uses = managed_policies::uses(state, account, &row.arn(partition));
                (
                    Position(0, row.name.to_lower_case()),
                    uses,
                    response_members::listed_policy(row, partition, uses),
                )
            });
        let provided = managed_policies::aws_managed_policies(partition)
            .filter(|policy| filter.with_aws && is_within(policy.arn.path()))
            .map(|policy| {
                let uses = managed_policies::uses(state, account, &policy.arn);
                (
                    Position(1, policy.arn.name()),
                    uses,
                    response_members::provided_policy(&policy, uses),
                )
            });
        let all = own.chain(provided).filter(|(_, uses, _)| is_wanted(*uses));
        let policies = paged(all, page, |(position, _, _)| position.clone())?;
        Ok(listed(Members::new(), "Policies", policies, |(_, _, shown)| shown))
    }

    fn policy_version(&self, arn: &str, version: &str) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let arn = self.allowed_policy(arn)?;
        let number = version_number(version)?;
        let (shown, document) = if arn.owner().is_some() {
            let missing = || refusals::no_such_version(&arn, number);
            let identities = state.identities();
            let row = identities.policy_by_arn(&arn).ok_or_else(missing)?;
            let found = identities.policy_version(row, number).ok_or_else(missing)?;
            (response_members::version(found, row.default_version == number), found.document.text())
        } else {
            let provided = managed_policies::find_aws_managed_policy(self.authority, &arn)?;
            if number != managed_policies::PROVIDED_VERSION {
                return Err(refusals::no_such_version(&arn, number));
            }
            (
                response_members::listed_version(number, true, managed_policies::PROVIDED_AT),
                provided.document,
            )
        };
        let shown = shown.with("Document", Value::Document(document.to_owned()));
        Ok(Members::new().nested("PolicyVersion", shown))
    }

    /// `ListPolicyVersions`. The newest version comes first.
    fn policy_versions(&self, arn: &str, page: &Page) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let arn = self.allowed_policy(arn)?;
        let versions: Vec<Members> = if arn.owner().is_some() {
            let row = self.own_policy(&arn)?;
            let versions = state.identities().policy_versions(row);
            versions
                .map(|version| {
                    response_members::version(version, row.default_version == version.version)
                })
                .collect()
        } else {
            managed_policies::find_aws_managed_policy(self.authority, &arn)?;
            vec![response_members::listed_version(
                managed_policies::PROVIDED_VERSION,
                true,
                managed_policies::PROVIDED_AT,
            )]
        };
        let versions = paged(versions.into_iter().rev().enumerate(), page, |(at, _)| *at)?;
        Ok(listed(Members::new(), "Versions", versions, |(_, version)| version))
    }

    fn entities_of_policy(
        &self,
        arn: &str,
        filter: &EntityFilter,
        page: &Page,
    ) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let prefix = filter.path_prefix.as_deref().unwrap_or("/");
        let arn = self.allowed_policy(arn)?;
        match arn.owner() {
            Some(_) => drop(self.own_policy(&arn)?),
            None => drop(managed_policies::find_aws_managed_policy(self.authority, &arn)?),
        }
        let is_used_so = |policy_use: PolicyUse| match filter.usage {
            Some(PolicyUsage::Permissions) => policy_use == PolicyUse::Attached,
            Some(PolicyUsage::Boundary) => policy_use == PolicyUse::Boundary,
            None => true,
        };
        let mut found: Vec<PolicyEntity> = state
            .identities()
            .users_of_policy(&arn)
            .filter(|(policy_use, entity)| is_used_so(*policy_use) && entity.account == account)
            .filter(|(_, entity)| filter.kind.is_none_or(|kind| kind == Some(entity.kind)))
            .filter_map(|(_, entity)| self.policy_entity(&entity))
            .collect();
        found.retain(|found| found.path.starts_with(prefix));
        found.sort_by(|one, other| one.position.cmp(&other.position));
        // An entity can use the same policy twice: attached, and as its permissions boundary.
        found.dedup_by(|one, other| one.position == other.position);
        let entities = paged(found.into_iter(), page, |found| found.position.clone())?;
        let of = |kind: EntityKind| {
            let (name_member, id_member) = response_members::name_and_id(kind);
            let of_kind = entities.items.iter().filter(move |found| found.kind == kind);
            of_kind.map(move |found| {
                Members::new().text(name_member, &found.name).text(id_member, &found.id)
            })
        };
        let members = Members::new()
            .list("PolicyGroups", of(EntityKind::Group))
            .list("PolicyUsers", of(EntityKind::User))
            .list("PolicyRoles", of(EntityKind::Role));
        Ok(with_position(members, entities.next_marker.clone()))
    }

    fn policy_entity(&self, entity: &Entity) -> Option<PolicyEntity> {
        let Entity { account, kind, name } = entity;
        let identities = self.authority.state.identities();
        let (path, id) = match kind {
            EntityKind::User => identities.user(*account, name).map(|row| (&row.path, &row.id))?,
            EntityKind::Group => {
                identities.group(*account, name).map(|row| (&row.path, &row.id))?
            }
            EntityKind::Role => identities.role(*account, name).map(|row| (&row.path, &row.id))?,
        };
        let position = Position(*kind as u8, name.to_lower_case());
        Some(PolicyEntity {
            position,
            kind: *kind,
            name: name.to_string(),
            path: path.to_string(),
            id: id.to_string(),
        })
    }

    pub(super) fn allow_on(&self, entity: &Entity) -> Result<(), ServiceError> {
        self.authority.allow_on(&self.action, entity, RequestConditions::default())
    }

    /// Returns the ARN of a policy that the caller may read.
    fn allowed_policy(&self, arn: &str) -> Result<PolicyArn, ServiceError> {
        let arn = policy_arn(&self.authority.state, arn)?;
        self.authority.allow_on_policy(&self.action, &arn, RequestConditions::default())?;
        Ok(arn)
    }

    fn own_policy(&self, arn: &PolicyArn) -> Result<&ManagedPolicyRecord, ServiceError> {
        let found = self.authority.state.identities().policy_by_arn(arn);
        found.map(AsRef::as_ref).ok_or_else(|| refusals::no_such_policy(arn))
    }

    fn policies_within(
        &self,
        entity: &Entity,
    ) -> Result<&meridian_state::records::identities::Policies, ServiceError> {
        let policies = self.authority.state.identities().policies_within(entity);
        policies.ok_or_else(|| refusals::no_such(entity.kind, &entity.name))
    }
}

/// A user, group or role that uses a policy.
struct PolicyEntity {
    position: Position,
    kind: EntityKind,
    name: String,
    path: String,
    id: String,
}

/// Position in a list that contains several kinds of items: the number of the kind, and the name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(pub(super) u8, pub(super) EntityName);

impl Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.0, self.1)
    }
}

impl FromStr for Position {
    type Err = meridian_model::ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (kind, name) = text.split_once('/').unwrap_or(("", text));
        Ok(Self(kind.parse().unwrap_or(u8::MAX), name.parse()?))
    }
}

/// Returns the number of a version: 1 for `v1`. Versions with a suffix, such as `v1.a`, do not
/// exist here.
pub(super) fn version_number(version: &str) -> Result<u32, ServiceError> {
    let number = version.strip_prefix('v').and_then(|number| number.parse().ok());
    number.ok_or_else(|| refusals::invalid_input(&format!("The version {version} is not valid.")))
}

/// Returns one page of `items`, which must be in ascending order of their keys.
pub(super) fn paged<T, K: FromStr + Display + PartialOrd>(
    items: impl Iterator<Item = T>,
    page: &Page,
    key: impl Fn(&T) -> K,
) -> Result<pages::Page<T>, ServiceError> {
    let after: Option<K> = pages::parse_marker(page.marker.as_deref())?;
    let rest = items.filter(|item| after.as_ref().is_none_or(|after| key(item) > *after));
    Ok(pages::page(rest, page.items_max, |item| key(item).to_string()))
}

/// Adds the items of a page, and the marker of the next one.
pub(super) fn listed<T>(
    members: Members,
    name: &'static str,
    page: pages::Page<T>,
    show: impl Fn(T) -> Members,
) -> Members {
    let pages::Page { items, next_marker } = page;
    with_position(members.list(name, items.into_iter().map(show)), next_marker)
}

/// Returns one page of items that contain policy documents. White space doesn't count toward a
/// policy's quota, so these can be large, and the page may end early.
pub(super) fn listed_by_size<T>(
    name: &'static str,
    items: impl Iterator<Item = T>,
    page: &Page,
    key: impl Fn(&T) -> EntityName,
    show: impl Fn(&T) -> Members,
) -> Result<Members, ServiceError> {
    let shown = paged(items, page, &key)?.render(|item| key(item).to_string(), show, Members::size);
    Ok(with_position(Members::new().list(name, shown.items), shown.next_marker))
}

pub(super) fn with_position(members: Members, next_marker: Option<String>) -> Members {
    members.with("IsTruncated", Value::Flag(next_marker.is_some())).optional("Marker", next_marker)
}
