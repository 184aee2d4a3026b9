//! Decisions about set-aside rows, which the identity home makes like any other change.
//!
//! Always true: only the rows that the operator has named are put back, and only if the identities
//! are consistent afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::{
    AccountId, EntityName, ErrorCode, PolicyArn, PolicyTarget, ServiceError, UniqueId,
};

use super::edits::Edit;
use super::note_decisions;
use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::{ACCESS_KEYS_PER_USER, VERSIONS_PER_POLICY};
use crate::records::accounts::FULL_ACCESS;
use crate::records::identities::{AccessKeyRecord, ManagedPolicyRecord, Policies};
use crate::records::identity_changes::IdentityChange;
use crate::records::ownership::Rank;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::records::set_aside::{SetAsideChoice, SetAsideId, SetAsideRow};
use crate::tables::identities::{IdentityTable, Kind};
use crate::tables::region_state::RegionState;
use crate::tables::storage::Table;

/// Notes the decisions in the change that `draft` has just made.
pub(in crate::rules::identities) fn note(
    draft: &mut Draft<'_>,
    change: &IdentityChange,
    rank: &Rank,
) {
    let written = draft.written_identities();
    let ids: Vec<SetAsideId> = if let IdentityChange::DecideSetAside(choice) = change {
        let table = draft.state.set_aside_table();
        let replaced = written.keys().flat_map(|row| table.versions_of(row));
        replaced.chain(choice.put_back.iter().chain(&choice.dismiss).copied()).collect()
    } else {
        Edit { change, rank, written: &written }.repeat(draft)
    };
    note_decisions(draft, rank, ids.into_iter(), None);
}

/// Writes the rows that are put back.
pub(in crate::rules::identities) fn apply(
    draft: &mut Draft<'_>,
    choice: &SetAsideChoice,
) -> Outcome {
    let state = draft.state;
    if state.identity_record().is_none() {
        let message = "The Regions don't agree on the identity home yet. Check `meridian status`.";
        return Err(ServiceError::new(ErrorCode::ServiceUnavailable, message));
    }
    for id in &choice.dismiss {
        find(state, *id)?;
        if choice.put_back.contains(id) {
            return Err(ServiceError::validation(format!(
                "Change {id} can't be both put back and dismissed."
            )));
        }
    }
    let rows: Vec<Arc<SetAsideRow>> =
        choice.put_back.iter().map(|id| find(state, *id)).collect::<Result<_, _>>()?;
    let after = identities_after(state, &rows)?;
    for row in &rows {
        let check = Check { state, after: &after, row, choice };
        check.run().map_err(|reason| refusal(state, row, &reason))?;
    }
    for row in rows {
        match after.row(&row.listing.row) {
            Some(version) => drop(draft.put_identity(version)?),
            None => draft.delete_identity(row.listing.row.clone()),
        }
    }
    Ok(CommandResult::Nothing)
}

fn find(state: &RegionState, id: SetAsideId) -> Result<Arc<SetAsideRow>, ServiceError> {
    state.set_aside_table().get(&id).ok_or_else(|| {
        let message = format!("No change {id} is set aside. It may have been decided already.");
        ServiceError::new(ErrorCode::NotFound, message)
    })
}

fn refusal(state: &RegionState, row: &SetAsideRow, reason: &str) -> ServiceError {
    let name = state.name_of_set_aside(row);
    ServiceError::validation(format!("Can't put back change {} ({name}): {reason}.", row.id))
}

fn identities_after(
    state: &RegionState,
    rows: &[Arc<SetAsideRow>],
) -> Result<IdentityTable, ServiceError> {
    let mut after = state.identities().clone();
    let mut written = BTreeSet::new();
    for row in rows {
        if !written.insert(&row.listing.row) {
            return Err(refusal(state, row, "it has several set-aside versions, so choose one"));
        }
        let version = match &row.version {
            Some(version) => {
                let merged = merged(version, state.current_version(row));
                let left = state.restrict(merged);
                Some(left.ok_or_else(|| refusal(state, row, "it has been deleted for good"))?)
            }
            None => None,
        };
        after.write(&row.listing.row, version);
    }
    Ok(after)
}

/// Keeps the parts of the current row that no change can set.
pub(super) fn merged(version: &IdentityRow, current: Option<IdentityRow>) -> IdentityRow {
    match (version, current) {
        // The operator can't see a secret, so another Region must not be able to swap one.
        (IdentityRow::AccessKey(key), Some(IdentityRow::AccessKey(current))) => {
            let key = AccessKeyRecord { status: key.status, ..AccessKeyRecord::clone(&current) };
            IdentityRow::AccessKey(Arc::new(key))
        }
        // Version numbers are never reused.
        (IdentityRow::Policy(policy), Some(IdentityRow::Policy(current))) => {
            let newest_version = policy.newest_version.max(current.newest_version);
            let policy =
                ManagedPolicyRecord { newest_version, ..ManagedPolicyRecord::clone(policy) };
            IdentityRow::Policy(Arc::new(policy))
        }
        (_, _) => version.clone(),
    }
}

/// Checks one row against the identities as they would be. An error is the end of a sentence.
struct Check<'a> {
    state: &'a RegionState,
    after: &'a IdentityTable,
    row: &'a SetAsideRow,
    choice: &'a SetAsideChoice,
}

impl Check<'_> {
    fn run(&self) -> Result<(), String> {
        let current = self.state.current_version(self.row);
        // The operator has seen the change under this account.
        let owner = current.as_ref().and_then(|row| self.state.identities().account_of(row));
        require(owner.is_none_or(|it| it == self.account()), "it belongs to another account")?;
        match (self.after.row(&self.row.listing.row), current) {
            (Some(version), _) => self.written(&version),
            (None, Some(deleted)) => self.deleted(&deleted),
            (None, None) => Ok(()),
        }
    }

    const fn account(&self) -> AccountId {
        self.row.listing.account
    }

    fn written(&self, version: &IdentityRow) -> Result<(), String> {
        match version {
            IdentityRow::User(user) => {
                self.has_own_name(Kind::User, &user.name)?;
                self.has_policies(&user.policies, user.boundary.as_ref())?;
                user.groups.iter().try_for_each(|id| self.has(&IdentityRowId::Group(id.clone())))
            }
            IdentityRow::Group(group) => {
                self.has_own_name(Kind::Group, &group.name)?;
                self.has_policies(&group.policies, None)
            }
            IdentityRow::Role(role) => {
                self.has_own_name(Kind::Role, &role.name)?;
                self.has_policies(&role.policies, role.boundary.as_ref())
            }
            IdentityRow::Policy(policy) => {
                self.has_own_name(Kind::Policy, &policy.name)?;
                self.has(&IdentityRowId::PolicyVersion(policy.id.clone(), policy.default_version))
            }
            IdentityRow::PolicyVersion(version) => {
                self.fits_policy(&version.policy, version.version)
            }
            IdentityRow::AccessKey(key) => {
                key.user.iter().try_for_each(|id| self.has(&IdentityRowId::User(id.clone())))?;
                let keys = self.after.access_keys_of(key.account, key.user.as_ref()).count();
                let reason = "its user would have too many access keys, so delete one first";
                require(keys <= ACCESS_KEYS_PER_USER, reason)
            }
            IdentityRow::InstanceProfile(profile) => {
                self.has_own_name(Kind::InstanceProfile, &profile.name)?;
                profile.role.iter().try_for_each(|id| self.has(&IdentityRowId::Role(id.clone())))
            }
            IdentityRow::AccountAlias(alias) => {
                let owners = self.after.accounts_with_alias(&alias.alias).count();
                require(owners == 1, "another account has taken this alias")
            }
            IdentityRow::Membership(member) => {
                let mut fellows = self.after.fellow_members(member.account, &member.path);
                let reason = "the other accounts in this organization have another root";
                require(fellows.all(|path| path.root() == member.path.root()), reason)
            }
            IdentityRow::ControlPolicy(_) => {
                self.keeps_full_access(&PolicyTarget::Account(self.account()))
            }
            IdentityRow::UnitPolicy(policy) => {
                self.keeps_full_access(&PolicyTarget::Unit(policy.unit.clone()))
            }
            IdentityRow::OidcProvider(_) | IdentityRow::Regions(_) | IdentityRow::SessionKey(_) => {
                Ok(())
            }
        }
    }

    fn deleted(&self, deleted: &IdentityRow) -> Result<(), String> {
        match deleted {
            IdentityRow::Group(group) => {
                let is_empty = self.after.users_in(group, None).next().is_none();
                require(is_empty, "the group still has members")
            }
            IdentityRow::Policy(policy) => {
                let arn = policy.arn(self.state.partition());
                let is_unused = self.after.users_of_policy(&arn).next().is_none();
                let is_replaced = self.after.policy_by_arn(&arn).is_some();
                require(is_unused || is_replaced, "the policy is still attached")?;
                let is_empty = self.after.policy_versions(policy).next().is_none();
                require(is_empty, "the policy still has versions")
            }
            IdentityRow::PolicyVersion(version) => {
                let policy = self.after.row(&IdentityRowId::Policy(version.policy.clone()));
                let Some(IdentityRow::Policy(policy)) = policy else { return Ok(()) };
                require(policy.default_version != version.version, "it is the default version")
            }
            // No other row refers to these.
            IdentityRow::InstanceProfile(_)
            | IdentityRow::AccountAlias(_)
            | IdentityRow::OidcProvider(_)
            | IdentityRow::Membership(_)
            | IdentityRow::ControlPolicy(_)
            | IdentityRow::UnitPolicy(_)
            // The deletion of these is never set aside (see `can_be_set_aside`).
            | IdentityRow::User(_)
            | IdentityRow::Role(_)
            | IdentityRow::AccessKey(_)
            | IdentityRow::Regions(_)
            | IdentityRow::SessionKey(_) => Ok(()),
        }
    }

    fn has_own_name(&self, kind: Kind, name: &EntityName) -> Result<(), String> {
        let reason = "its name has been taken since, so rename or delete the other one first";
        require(self.after.of_name(self.account(), kind, name).count() == 1, reason)
    }

    fn has(&self, needed: &IdentityRowId) -> Result<(), String> {
        let owner = self.after.row(needed).map(|row| self.after.account_of(&row));
        if owner == Some(self.row.listing.restricted()) {
            return Ok(());
        }
        Err(match self.state.set_aside_table().versions_of(needed).first() {
            Some(id) if !self.choice.put_back.contains(id) => {
                format!("it depends on change {id}, so put both back together")
            }
            Some(_) | None => NO_LONGER_EXISTS.to_owned(),
        })
    }

    fn has_policies(
        &self,
        policies: &Policies,
        boundary: Option<&PolicyArn>,
    ) -> Result<(), String> {
        let mut own = policies.attached.iter().chain(boundary).filter(|arn| arn.owner().is_some());
        let Some(missing) = own.find(|arn| self.after.policy_by_arn(arn).is_none()) else {
            return Ok(());
        };
        let listed = self.state.set_aside().find_map(|row| {
            let Some(IdentityRow::Policy(policy)) = &row.version else { return None };
            (policy.arn(self.state.partition()) == *missing).then_some(row.id)
        });
        Err(match listed {
            Some(id) => format!("it depends on change {id}, so put both back together"),
            None => format!("it uses {missing}, which no longer exists"),
        })
    }

    fn fits_policy(&self, policy: &UniqueId, version: u32) -> Result<(), String> {
        let id = IdentityRowId::Policy(policy.clone());
        self.has(&id)?;
        let Some(IdentityRow::Policy(policy)) = self.after.row(&id) else { return Ok(()) };
        // The policy's next new version would otherwise overwrite this one.
        require(version <= policy.newest_version, "put it back together with its policy")?;
        let reason = "the policy would have too many versions, so delete one first";
        require(self.after.policy_versions(&policy).count() <= VERSIONS_PER_POLICY, reason)
    }

    /// A target's first control policy comes with the one that allows everything. Without that, a
    /// policy that only denies would lock everyone out.
    fn keeps_full_access(&self, target: &PolicyTarget) -> Result<(), String> {
        let name = FULL_ACCESS.parse().expect("a valid name");
        let full_access = IdentityRowId::control_policy(target, name);
        let is_first = self.state.identities().control_policies(target).is_empty();
        let is_listed = !self.state.set_aside_table().versions_of(&full_access).is_empty();
        if is_first && is_listed { self.has(&full_access) } else { Ok(()) }
    }
}

const NO_LONGER_EXISTS: &str =
    "it refers to something that no longer exists, so make the change by hand instead";

fn require(holds: bool, reason: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(reason.to_owned()) }
}
