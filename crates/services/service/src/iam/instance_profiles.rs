//! Instance profiles. Nothing uses them here: they are stored for tools that create one with each
//! role.

use meridian_aws_protocol::query::iam::Page;
use meridian_aws_protocol::query::{Members, Tag};
use meridian_model::entities::id_prefix;
use meridian_model::{EntityKind, EntityName, ServiceError};
use meridian_state::records::identities::InstanceProfileRecord;
use meridian_state::records::identity_changes as change;
use meridian_state::records::identity_changes::Entity;
use meridian_state::rules::identities::refusals;
use meridian_state::{IdentityChange, IdentityRow, RegionState};

use crate::iam::authority::Authority;
use crate::iam::changes::{Plan, Planner, unique_id};
use crate::iam::names::{list_arn, name, path};
use crate::iam::reads::{Reader, listed_by_size};
use crate::iam::request_conditions::RequestConditions;
use crate::iam::response_members;
use crate::iam::tags::stored_tags;

impl Reader<'_> {
    pub(super) fn instance_profile(&self, named: &str) -> Result<Members, ServiceError> {
        let profile = self.allowed_profile(named)?;
        let tags = profile.tags.iter().map(response_members::tag);
        let shown = shown(profile, &self.authority.state).list("Tags", tags);
        Ok(Members::new().nested("InstanceProfile", shown))
    }

    /// Returns the instance profile with this name, if the caller may read it.
    pub(super) fn allowed_profile(
        &self,
        named: &str,
    ) -> Result<&InstanceProfileRecord, ServiceError> {
        let name = name(named)?;
        self.authority.allow_on_profile(&self.action, &name, RequestConditions::default())?;
        let identities = self.authority.state.identities();
        let profile = identities.instance_profile(self.authority.account(), &name);
        profile.map(AsRef::as_ref).ok_or_else(|| refusals::no_such_instance_profile(&name))
    }

    pub(super) fn instance_profiles(
        &self,
        prefix: Option<&str>,
        page: &Page,
    ) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let arn = list_arn(state, account, "instance-profile", prefix);
        self.authority.allow(&self.action, &arn, &RequestConditions::default())?;
        let matching = state
            .identities()
            .instance_profiles(account, None)
            .filter(|profile| profile.path.as_str().starts_with(prefix.unwrap_or("/")));
        listed_by_size(
            "InstanceProfiles",
            matching,
            page,
            |profile| profile.name.to_lower_case(),
            |profile| shown(profile, state),
        )
    }

    pub(super) fn instance_profiles_of(
        &self,
        role: &str,
        page: &Page,
    ) -> Result<Members, ServiceError> {
        let Authority { state, .. } = self.authority;
        let account = self.authority.account();
        let name = name(role)?;
        self.allow_on(&Entity { account, kind: EntityKind::Role, name: name.clone() })?;
        let identities = state.identities();
        let role = identities
            .role(account, &name)
            .ok_or_else(|| refusals::no_such(EntityKind::Role, &name))?;
        listed_by_size(
            "InstanceProfiles",
            identities.instance_profiles_of(role, None),
            page,
            |profile| profile.name.to_lower_case(),
            |profile| shown(profile, state),
        )
    }
}

/// An instance profile without its tags.
pub(super) fn shown(profile: &InstanceProfileRecord, state: &RegionState) -> Members {
    let role = state.identities().role_of_profile(profile);
    without_roles(profile, state)
        .list("Roles", role.map(|role| response_members::role_summary(role, state)))
}

pub(super) fn without_roles(profile: &InstanceProfileRecord, state: &RegionState) -> Members {
    Members::new()
        .text("Path", &profile.path)
        .text("InstanceProfileName", &profile.name)
        .text("InstanceProfileId", &profile.id)
        .text("Arn", profile.arn(state.partition()))
        .time("CreateDate", profile.created_at)
}

impl Planner<'_> {
    pub(super) fn create_profile(
        &self,
        path_text: Option<&str>,
        named: &str,
        given: &[Tag],
    ) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        let name = name(named)?;
        let path = path(path_text)?;
        let partition = self.authority.state.partition();
        let arn = format!("arn:{partition}:iam::{account}:instance-profile{path}{name}");
        let facts = RequestConditions::default().with_request_tags(given);
        self.authority.allow(&self.action, &arn, &facts)?;
        let id = unique_id(id_prefix::INSTANCE_PROFILE)?;
        let new =
            change::NewInstanceProfile { account, name, path, id, tags: stored_tags(given, None) };
        let change = IdentityChange::CreateInstanceProfile(new);
        Ok(Plan::with_row(change, "InstanceProfile", |row, state| {
            let IdentityRow::InstanceProfile(row) = row else {
                unreachable!("the row is the instance profile")
            };
            response_members::with_tags(shown(row, state), &row.tags)
        }))
    }

    pub(super) fn delete_profile(&self, named: &str) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        let profile = self.allowed_profile(named, RequestConditions::default())?;
        Ok(Plan::without_output(IdentityChange::DeleteInstanceProfile { account, profile }))
    }

    /// Adds a role. The caller must also be allowed to pass the role to a service.
    pub(super) fn add_role_to_profile(
        &self,
        profile: &str,
        role: &str,
    ) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        let profile = self.allowed_profile(profile, RequestConditions::default())?;
        let entity = Entity { account, kind: EntityKind::Role, name: name(role)? };
        let facts = RequestConditions::default().with("iam:passedtoservice", "ec2.amazonaws.com");
        self.authority.allow_on("iam:PassRole", &entity, facts)?;
        let change =
            IdentityChange::AddRoleToInstanceProfile { account, profile, role: entity.name };
        Ok(Plan::without_output(change))
    }

    pub(super) fn remove_role_from_profile(
        &self,
        profile: &str,
        role: &str,
    ) -> Result<Plan, ServiceError> {
        let account = self.authority.account();
        let profile = self.allowed_profile(profile, RequestConditions::default())?;
        let role = name(role)?;
        let change = IdentityChange::RemoveRoleFromInstanceProfile { account, profile, role };
        Ok(Plan::without_output(change))
    }

    /// Returns the name of an instance profile, if the caller may perform the action on it.
    pub(super) fn allowed_profile(
        &self,
        named: &str,
        facts: RequestConditions,
    ) -> Result<EntityName, ServiceError> {
        let name = name(named)?;
        self.authority.allow_on_profile(&self.action, &name, facts)?;
        Ok(name)
    }
}

impl Authority<'_> {
    /// Checks that the caller may perform `action` on an instance profile of its account, which
    /// need not exist.
    fn allow_on_profile(
        &self,
        action: &str,
        name: &EntityName,
        facts: RequestConditions,
    ) -> Result<(), ServiceError> {
        let account = self.account();
        let partition = self.state.partition();
        if let Some(row) = self.state.identities().instance_profile(account, name) {
            self.allow_on_tagged(account, action, &row.arn(partition), facts, |state| {
                state.identities().instance_profile(account, name).map(|row| &row.tags)
            })
        } else {
            let arn = format!("arn:{partition}:iam::{account}:instance-profile/{name}");
            self.allow(action, &arn, &facts)
        }
    }
}
