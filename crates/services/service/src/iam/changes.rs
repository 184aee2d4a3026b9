//! Changes of IAM. The leader authorizes and plans each change, commits it as one command, and
//! creates the response from the result of the command.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_aws_protocol::query::iam::{NewPolicy, NewRole, NewUser};
use meridian_aws_protocol::query::{ActionOutput, IamCall, IamRequest, Members, Tag, Value, iam};
use meridian_crypto::identity_secret::{SecretBinding, generate_id, generate_secret_access_key};
use meridian_model::entities::id_prefix;
use meridian_model::{
    AccessKeyId, AccountId, EntityKind, EntityName, EntityPath, ErrorCode, PolicyArn, ServiceError,
    UniqueId,
};
use meridian_policy::{Policy, PolicyKind, StoredPolicy, document};
use meridian_state::records::identities::{AccessKeyStatus, UserRecord};
use meridian_state::records::identity_changes as change;
use meridian_state::records::identity_changes::{Entity, Membership};
use meridian_state::rules::identities::refusals;
use meridian_state::{CommandResult, IdentityChange, IdentityRow, RegionState};

use crate::authorization::principals;
use crate::iam::authority::Authority;
use crate::iam::names::{name, path, policy_arn, root_arn, user_or_caller};
use crate::iam::reads::version_number;
use crate::iam::request_conditions::RequestConditions;
use crate::iam::response_members::Uses;
use crate::iam::tags::stored_tags;
use crate::iam::{managed_policies, names, response_members, service_linked_roles};
use crate::key_ring::{KeyRing, log_internal};

/// An authorized change: the command, and the function that creates the response after the commit.
pub(super) struct Plan {
    pub(super) change: IdentityChange,
    pub(super) reply: Reply,
}

/// Creates the response from the state after the command and from the result of the command.
type Reply = Box<dyn FnOnce(&RegionState, &CommandResult) -> ActionOutput + Send>;

impl Plan {
    /// Returns the plan of a change whose action has no output.
    pub(super) fn without_output(change: IdentityChange) -> Self {
        Self { change, reply: Box::new(|_, _| None) }
    }

    /// Returns the plan of a change whose response contains the changed row.
    pub(super) fn with_row(
        change: IdentityChange,
        title: &'static str,
        show: impl FnOnce(&IdentityRow, &RegionState) -> Members + Send + 'static,
    ) -> Self {
        Self::with_members(change, move |row, state| Members::new().nested(title, show(row, state)))
    }

    /// Returns the plan of a change whose response is made from the changed row.
    pub(super) fn with_members(
        change: IdentityChange,
        show: impl FnOnce(&IdentityRow, &RegionState) -> Members + Send + 'static,
    ) -> Self {
        let reply = move |state: &RegionState, done: &CommandResult| {
            let CommandResult::Identity(row) = done else {
                unreachable!("this command returns its row")
            };
            Some(show(row, state))
        };
        Self { change, reply: Box::new(reply) }
    }
}

/// Authorizes and plans the change that `call` requests.
pub(super) fn plan(
    authority: &Authority<'_>,
    ring: &KeyRing,
    call: IamCall,
) -> Result<Plan, ServiceError> {
    let planner = Planner { authority, action: format!("iam:{}", call.action) };
    planner.plan(ring, call.request)
}

pub(super) struct Planner<'a> {
    pub(super) authority: &'a Authority<'a>,
    pub(super) action: String,
}

impl Planner<'_> {
    fn plan(&self, ring: &KeyRing, request: IamRequest) -> Result<Plan, ServiceError> {
        match request {
            IamRequest::CreateUser(new) => self.create_user(&new),
            IamRequest::CreateGroup { path, name } => self.create_group(path.as_deref(), &name),
            IamRequest::CreateRole(new) => self.create_role(new),
            IamRequest::CreateServiceLinkedRole { service, description, suffix } => {
                service_linked_roles::create(self, &service, description, suffix.as_deref())
            }
            IamRequest::DeleteServiceLinkedRole { name } => {
                service_linked_roles::delete(self, &name)
            }
            IamRequest::Delete(named) => self
                .allowed_entity(&named, RequestConditions::default())
                .map(|entity| Plan::without_output(IdentityChange::DeleteEntity(entity))),
            IamRequest::Rename { entity, path, name } => {
                self.update(&entity, path.as_deref(), name.as_deref())
            }
            IamRequest::UpdateRole { name, description, session_seconds_max } => {
                let change = self.update_role(&name, description, session_seconds_max)?;
                Ok(Plan { change, reply: Box::new(|_, _| Some(Members::new())) })
            }
            IamRequest::UpdateRoleDescription { name, description } => {
                let change = self.update_role(&name, Some(description), None)?;
                Ok(Plan::with_row(change, "Role", |row, state| {
                    let IdentityRow::Role(row) = row else { unreachable!("the row is the role") };
                    response_members::described_role(row, state)
                }))
            }
            IamRequest::UpdateAssumeRolePolicy { name, document } => {
                self.update_trust(&name, &document)
            }
            IamRequest::AddUserToGroup { group, user } => self
                .membership(&group, &user)
                .map(IdentityChange::AddUserToGroup)
                .map(Plan::without_output),
            IamRequest::RemoveUserFromGroup { group, user } => self
                .membership(&group, &user)
                .map(IdentityChange::RemoveUserFromGroup)
                .map(Plan::without_output),
            IamRequest::CreateAccessKey { user } => self.create_access_key(ring, user.as_deref()),
            IamRequest::DeleteAccessKey { user, id } => {
                let account = self.authority.account();
                let owner = self.owner_of_keys(user.as_deref())?;
                let user = owner.map(|owner| owner.id.clone());
                let id = access_key_id(&id)?;
                Ok(Plan::without_output(IdentityChange::DeleteAccessKey { account, user, id }))
            }
            IamRequest::UpdateAccessKey { user, id, is_active } => {
                let account = self.authority.account();
                let owner = self.owner_of_keys(user.as_deref())?;
                let user = owner.map(|owner| owner.id.clone());
                let id = access_key_id(&id)?;
                let status =
                    if is_active { AccessKeyStatus::Active } else { AccessKeyStatus::Inactive };
                Ok(Plan::without_output(IdentityChange::UpdateAccessKey {
                    account,
                    user,
                    id,
                    status,
                }))
            }
            request => self.plan_policies(request),
        }
    }

    fn plan_policies(&self, request: IamRequest) -> Result<Plan, ServiceError> {
        match request {
            IamRequest::PutPolicy { entity, name: named, document } => {
                let entity = self.allowed_entity(&entity, RequestConditions::default())?;
                let policy = name(&named)?;
                let document = parse_policy(document, PolicyKind::Identity)?;
                Ok(Plan::without_output(IdentityChange::PutInlinePolicy {
                    entity,
                    policy,
                    document,
                }))
            }
            IamRequest::DeleteInlinePolicy { entity, name: named } => {
                let entity = self.allowed_entity(&entity, RequestConditions::default())?;
                let policy = name(&named)?;
                Ok(Plan::without_output(IdentityChange::DeleteInlinePolicy { entity, policy }))
            }
            IamRequest::Attach { entity, policy } => {
                let (entity, policy) = self.allowed_attachment(&entity, &policy)?;
                let is_emulated = managed_policies::is_emulated(self.authority, &policy);
                Ok(Plan::without_output(if is_emulated {
                    IdentityChange::AttachUnknownPolicy { entity, policy }
                } else {
                    IdentityChange::AttachPolicy { entity, policy }
                }))
            }
            IamRequest::Detach { entity, policy } => {
                let (entity, policy) = self.allowed_attachment(&entity, &policy)?;
                Ok(Plan::without_output(IdentityChange::DetachPolicy { entity, policy }))
            }
            IamRequest::PutBoundary { entity, policy } => {
                let boundary = policy_arn(&self.authority.state, &policy)?;
                let entity = self.allowed_entity(
                    &entity,
                    RequestConditions::default().with("iam:permissionsboundary", &boundary),
                )?;
                Ok(Plan::without_output(IdentityChange::SetBoundary {
                    entity,
                    boundary: Some(boundary),
                }))
            }
            IamRequest::DeleteBoundary { entity } => {
                let entity = self.allowed_entity(&entity, RequestConditions::default())?;
                Ok(Plan::without_output(IdentityChange::SetBoundary { entity, boundary: None }))
            }
            IamRequest::Tag { target, tags } => self.tag(&target, &tags),
            IamRequest::Untag { target, keys } => self.untag(&target, &keys),
            IamRequest::CreatePolicy(new) => self.create_policy(new),
            IamRequest::DeletePolicy { arn } => {
                let (account, policy) = self.own_policy(&arn)?;
                Ok(Plan::without_output(IdentityChange::DeletePolicy { account, policy }))
            }
            IamRequest::CreatePolicyVersion { arn, document, is_default } => {
                let (account, policy) = self.own_policy(&arn)?;
                let document = parse_policy(document, PolicyKind::Managed)?;
                let change = IdentityChange::CreatePolicyVersion {
                    account,
                    policy,
                    document,
                    set_as_default: is_default,
                };
                Ok(Plan::with_row(change, "PolicyVersion", move |row, _| {
                    let IdentityRow::PolicyVersion(row) = row else {
                        unreachable!("the row is the version")
                    };
                    response_members::version(row, is_default)
                }))
            }
            IamRequest::DeletePolicyVersion { arn, version } => {
                let (account, policy, version) = self.own_version(&arn, &version)?;
                Ok(Plan::without_output(IdentityChange::DeletePolicyVersion {
                    account,
                    policy,
                    version,
                }))
            }
            IamRequest::SetDefaultPolicyVersion { arn, version } => {
                let (account, policy, version) = self.own_version(&arn, &version)?;
                Ok(Plan::without_output(IdentityChange::SetDefaultPolicyVersion {
                    account,
                    policy,
                    version,
                }))
            }
            request => self.plan_resources(request),
        }
    }

    fn plan_resources(&self, request: IamRequest) -> Result<Plan, ServiceError> {
        match request {
            IamRequest::CreateInstanceProfile { path, name, tags } => {
                self.create_profile(path.as_deref(), &name, &tags)
            }
            IamRequest::DeleteInstanceProfile { name } => self.delete_profile(&name),
            IamRequest::AddRoleToInstanceProfile { profile, role } => {
                self.add_role_to_profile(&profile, &role)
            }
            IamRequest::RemoveRoleFromInstanceProfile { profile, role } => {
                self.remove_role_from_profile(&profile, &role)
            }
            IamRequest::CreateAccountAlias { alias } => self.create_account_alias(alias),
            IamRequest::DeleteAccountAlias { alias } => self.delete_account_alias(alias),
            IamRequest::CreateOidcProvider(new) => self.create_provider(new),
            IamRequest::UpdateOidcProvider { arn, update } => self.update_provider(&arn, update),
            IamRequest::DeleteOidcProvider { arn } => self.delete_provider(&arn),
            _ => Err(ServiceError::internal()), // reads are in `crate::iam::reads`
        }
    }

    fn create_user(&self, new: &NewUser) -> Result<Plan, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = name(&new.name)?;
        let path = path(new.path.as_deref())?;
        let boundary = new.boundary.as_deref().map(|arn| policy_arn(state, arn)).transpose()?;
        self.allow_new(EntityKind::User, &path, &name, boundary.as_ref(), &new.tags)?;
        let tags = stored_tags(&new.tags, None);
        let new = change::NewUser {
            account,
            name,
            path,
            id: unique_id(id_prefix::USER)?,
            tags,
            boundary,
        };
        Ok(Plan::with_row(IdentityChange::CreateUser(new), "User", |row, state| {
            let IdentityRow::User(row) = row else { unreachable!("the row is the user") };
            response_members::user(row, state.partition())
        }))
    }

    fn create_group(&self, path_text: Option<&str>, named: &str) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        let name = name(named)?;
        let path = path(path_text)?;
        self.allow_new(EntityKind::Group, &path, &name, None, &[])?;
        let new = change::NewGroup { account, name, path, id: unique_id(id_prefix::GROUP)? };
        Ok(Plan::with_row(IdentityChange::CreateGroup(new), "Group", |row, state| {
            let IdentityRow::Group(row) = row else { unreachable!("the row is the group") };
            response_members::group(row, state.partition())
        }))
    }

    fn create_role(&self, new: NewRole) -> Result<Plan, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = name(&new.name)?;
        let path = path(new.path.as_deref())?;
        let boundary = new.boundary.as_deref().map(|arn| policy_arn(state, arn)).transpose()?;
        self.allow_new(EntityKind::Role, &path, &name, boundary.as_ref(), &new.tags)?;
        if path.as_str().starts_with("/aws-service-role/") {
            return Err(refusals::invalid_input(
                "Paths that begin with /aws-service-role/ are for service-linked roles.",
            ));
        }
        let new = change::NewRole {
            account,
            name,
            path,
            id: unique_id(id_prefix::ROLE)?,
            tags: stored_tags(&new.tags, None),
            boundary,
            trust: parse_trust_policy(self.authority, &new.trust_policy)?,
            description: new.description.unwrap_or_default(),
            session_seconds_max: new.session_seconds_max.unwrap_or(SESSION_SECONDS_DEFAULT),
            linked_service: None,
            attached: BTreeSet::new(),
        };
        Ok(Plan::with_row(IdentityChange::CreateRole(new), "Role", show_new_role))
    }

    /// Checks that the caller may create an entity with this name.
    fn allow_new(
        &self,
        kind: EntityKind,
        path: &EntityPath,
        name: &EntityName,
        boundary: Option<&PolicyArn>,
        tags: &[Tag],
    ) -> Result<(), ServiceError> {
        let arn = kind.arn(self.authority.state.partition(), self.authority.account(), path, name);
        let facts = RequestConditions::default()
            .with_some("iam:permissionsboundary", boundary)
            .with_request_tags(tags);
        self.authority.allow(&self.action, &arn, &facts)
    }

    /// `UpdateUser` and `UpdateGroup`. They need permission for both the current and the new ARN.
    fn update(
        &self,
        named: &iam::Entity,
        new_path: Option<&str>,
        new_name: Option<&str>,
    ) -> Result<Plan, ServiceError> {
        let entity = self.allowed_entity(named, RequestConditions::default())?;
        let new_path = new_path.map(|text| path(Some(text))).transpose()?;
        let new_name = new_name.map(name).transpose()?;
        let state = &self.authority.state;
        let target_path = new_path
            .clone()
            .or_else(|| names::path_of(state, &entity).cloned())
            .unwrap_or_default();
        let target_name = new_name.as_ref().unwrap_or(&entity.name);
        let target = entity.kind.arn(state.partition(), entity.account, &target_path, target_name);
        self.authority.allow(&self.action, &target, &RequestConditions::default())?;
        Ok(Plan::without_output(IdentityChange::UpdateEntity {
            entity,
            path: new_path,
            name: new_name,
        }))
    }

    fn update_role(
        &self,
        named: &str,
        description: Option<String>,
        session_seconds_max: Option<u32>,
    ) -> Result<IdentityChange, ServiceError> {
        let Entity { account, name: role, .. } = self.allowed_role(named)?;
        Ok(IdentityChange::UpdateRole { account, role, description, session_seconds_max })
    }

    fn update_trust(&self, named: &str, document: &str) -> Result<Plan, ServiceError> {
        let Entity { account, name: role, .. } = self.allowed_role(named)?;
        let document = parse_trust_policy(self.authority, document)?;
        Ok(Plan::without_output(IdentityChange::UpdateAssumeRolePolicy { account, role, document }))
    }

    fn membership(&self, group: &str, user: &str) -> Result<Membership, ServiceError> {
        let named = iam::Entity { kind: EntityKind::Group, name: group.to_owned() };
        let Entity { account, name: group, .. } =
            self.allowed_entity(&named, RequestConditions::default())?;
        Ok(Membership { account, user: name(user)?, group })
    }

    fn create_access_key(&self, ring: &KeyRing, user: Option<&str>) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        let owner = self.owner_of_keys(user)?;
        let user = owner.as_ref().map(|owner| owner.id.clone());
        let id: AccessKeyId = generate_id(id_prefix::ACCESS_KEY)
            .map_err(log_internal("generating an access key ID"))?
            .parse()
            .expect("generated IDs are valid");
        let secret =
            generate_secret_access_key().map_err(log_internal("generating a secret access key"))?;
        let place = SecretBinding::AccessKey { account, user: user.clone(), id: id.clone() };
        let sealed = ring.seal_secret(&self.authority.state, &place, &secret)?;
        let change =
            IdentityChange::CreateAccessKey(change::NewAccessKey { id, account, user, sealed });
        Ok(Plan::with_row(change, "AccessKey", move |row, _| {
            let IdentityRow::AccessKey(row) = row else {
                unreachable!("the row is the access key")
            };
            let secret =
                String::from_utf8(secret.expose().to_vec()).expect("secret access keys are ASCII");
            response_members::access_key(row, owner.as_ref().map(|owner| &owner.name))
                .with("SecretAccessKey", Value::Secret(secret.into()))
        }))
    }

    /// Returns the user whose access keys a request changes, if the caller may do this; `None` for
    /// the root user.
    fn owner_of_keys(&self, named: Option<&str>) -> Result<Option<Arc<UserRecord>>, ServiceError> {
        let account = self.authority.account();
        let state = &self.authority.state;
        let Some(name) = user_or_caller(self.authority, named)? else {
            self.authority.allow(
                &self.action,
                &root_arn(state, account),
                &RequestConditions::default(),
            )?;
            return Ok(None);
        };
        let entity = Entity { account, kind: EntityKind::User, name };
        self.authority.allow_on(&self.action, &entity, RequestConditions::default())?;
        let user = state.identities().user(account, &entity.name).map(Arc::clone);
        user.map(Some).ok_or_else(|| refusals::no_such(EntityKind::User, &entity.name))
    }

    fn create_policy(&self, new: NewPolicy) -> Result<Plan, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = name(&new.name)?;
        let path = path(new.path.as_deref())?;
        let arn = PolicyArn::customer(state.partition(), account, &path, &name);
        self.authority.allow(
            &self.action,
            arn.as_str(),
            &RequestConditions::default().with_request_tags(&new.tags),
        )?;
        let new = change::NewPolicy {
            account,
            name,
            path,
            id: unique_id(id_prefix::POLICY)?,
            description: new.description.unwrap_or_default(),
            tags: stored_tags(&new.tags, None),
            document: parse_policy(new.document, PolicyKind::Managed)?,
        };
        Ok(Plan::with_row(IdentityChange::CreatePolicy(new), "Policy", |row, state| {
            let IdentityRow::Policy(row) = row else { unreachable!("the row is the policy") };
            let shown = response_members::listed_policy(row, state.partition(), Uses::default());
            response_members::with_tags(shown, &row.tags)
        }))
    }

    /// Returns the entity that a request names, if the caller may perform the action on it.
    pub(super) fn allowed_entity(
        &self,
        named: &iam::Entity,
        facts: RequestConditions,
    ) -> Result<Entity, ServiceError> {
        let entity = names::entity(self.authority, named)?;
        self.authority.allow_on(&self.action, &entity, facts)?;
        Ok(entity)
    }

    pub(super) fn allowed_role(&self, named: &str) -> Result<Entity, ServiceError> {
        self.allowed_entity(
            &iam::Entity { kind: EntityKind::Role, name: named.to_owned() },
            RequestConditions::default(),
        )
    }

    fn allowed_attachment(
        &self,
        named: &iam::Entity,
        policy: &str,
    ) -> Result<(Entity, PolicyArn), ServiceError> {
        let policy = policy_arn(&self.authority.state, policy)?;
        let entity = self
            .allowed_entity(named, RequestConditions::default().with("iam:policyarn", &policy))?;
        Ok((entity, policy))
    }

    pub(super) fn allowed_policy(
        &self,
        arn: &str,
        facts: RequestConditions,
    ) -> Result<PolicyArn, ServiceError> {
        let arn = policy_arn(&self.authority.state, arn)?;
        self.authority.allow_on_policy(&self.action, &arn, facts)?;
        Ok(arn)
    }

    /// Returns the customer managed policy that a request changes, if the caller may do this.
    fn own_policy(&self, arn: &str) -> Result<(AccountId, EntityName), ServiceError> {
        let arn = self.allowed_policy(arn, RequestConditions::default())?;
        self.customer_policy(&arn)
    }

    /// Returns the customer managed policy and the number of the version that a request changes, if
    /// the caller may do this.
    fn own_version(
        &self,
        arn: &str,
        version: &str,
    ) -> Result<(AccountId, EntityName, u32), ServiceError> {
        let arn = self.allowed_policy(arn, RequestConditions::default())?;
        let number = version_number(version)?;
        let is_missing = arn.owner().is_some()
            && self.authority.state.identities().policy_by_arn(&arn).is_none();
        if is_missing {
            return Err(refusals::no_such_version(&arn, number));
        }
        let (account, policy) = self.customer_policy(&arn)?;
        Ok((account, policy, number))
    }

    pub(super) fn customer_policy(
        &self,
        arn: &PolicyArn,
    ) -> Result<(AccountId, EntityName), ServiceError> {
        let Authority { state, .. } = self.authority;
        if arn.owner().is_none() {
            managed_policies::find_aws_managed_policy(self.authority, arn)?;
            return Err(refusals::invalid_input(&format!(
                "Policy {arn} is an AWS managed policy and cannot be changed."
            )));
        }
        let row =
            state.identities().policy_by_arn(arn).ok_or_else(|| refusals::no_such_policy(arn))?;
        Ok((row.account, row.name.clone()))
    }
}

pub(super) fn show_new_role(row: &IdentityRow, state: &RegionState) -> Members {
    let IdentityRow::Role(row) = row else { unreachable!("the row is the role") };
    response_members::new_role(row, state)
}

/// Default of `MaxSessionDuration` for a new role, in seconds.
pub(super) const SESSION_SECONDS_DEFAULT: u32 = 3600;

/// Returns a new unique ID.
pub(super) fn unique_id(prefix: &str) -> Result<UniqueId, ServiceError> {
    let id = generate_id(prefix).map_err(log_internal("generating a unique ID"))?;
    Ok(id.parse().expect("generated IDs are valid"))
}

/// Checks a policy document of this kind.
///
/// # Errors
/// `MalformedPolicyDocument`, or `LimitExceeded` if it is too long.
fn parse_policy(document: String, kind: PolicyKind) -> Result<StoredPolicy, ServiceError> {
    Policy::parse(&document, kind)?;
    Ok(document.into())
}

/// Checks a trust policy and returns it as it is stored. Its principals must exist (AWS IAM API
/// Reference, `CreateRole`).
///
/// # Errors
/// Same as [`parse_policy`].
fn parse_trust_policy(
    authority: &Authority<'_>,
    document: &str,
) -> Result<StoredPolicy, ServiceError> {
    let Authority { state, configured, .. } = authority;
    let policy = Policy::parse(document, PolicyKind::Trust)?;
    match principals::first_missing(state, *configured, &policy) {
        Some(name) => Err(document::trust_policy_principal_error("AWS", name)),
        None => Ok(principals::pin_principals(state, document).into()),
    }
}

/// Parses an access key ID. For any other text, the error is that of an unknown access key.
fn access_key_id(text: &str) -> Result<AccessKeyId, ServiceError> {
    let missing = || {
        let message = format!("The Access Key with id {text} cannot be found.");
        ServiceError::new(ErrorCode::IamNoSuchEntity, message)
    };
    text.parse().map_err(|_| missing())
}
