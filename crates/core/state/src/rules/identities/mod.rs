//! Identities: users, groups, roles, managed policies, access keys, the keys that seal session
//! tokens, instance profiles, account aliases and OpenID Connect providers.
//!
//! They are changed in one Region, the identity home, which sends each change to the others. An
//! [ownership record](crate::records::ownership) names the home and ranks the copies.
//!
//! | module | content |
//! |---|---|
//! | `entities`, `policies`, `access_keys`, `session_keys`, `regions` | changes |
//! | `instance_profiles`, `account_aliases`, `oidc_providers` | changes |
//! | `accounts` | operators' changes: new accounts, organizations, service control policies |
//! | [`home`] | moving the home |
//! | `revocations` | withdrawals of access that no copy undoes |
//! | `sending`, `receiving` | replication between Regions |
//! | `timeline`, `journal`, `lost` | finding and listing discarded changes |
//! | `set_aside` | keeping discarded changes until somebody decides about them |
//! | `legacy` | the rules for old logs, and for the messages that they have left in outboxes |
//! | [`refusals`] | errors, with the messages of IAM |
//!
//! Source of errors and quotas: AWS IAM API Reference; AWS IAM User Guide, "IAM and AWS STS
//! quotas".
//!
//! Not here: the validation of names and documents, which is done before, the evaluation of
//! policies, and permissions.

mod access_keys;
mod account_aliases;
mod accounts;
mod entities;
pub mod home;
mod instance_profiles;
mod journal;
pub(crate) mod legacy;
pub(crate) mod lost;
mod oidc_providers;
mod policies;
pub(crate) mod receiving;
pub mod refusals;
mod regions;
pub(crate) mod revocations;
pub(crate) mod sending;
pub mod session_keys;
pub(crate) mod set_aside;
mod timeline;

use meridian_model::{EntityKind, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::identities::AccessKeyStatus;
use crate::records::identity_changes::{Entity, IdentityChange};
use crate::records::identity_messages;
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::tables::identity_home::HomeBlocker;
use crate::tables::region_state::RegionState;

/// Decides which rows a change modifies, or why it is refused.
pub(crate) fn apply(draft: &mut Draft<'_>, change: &IdentityChange) -> Outcome {
    if let IdentityChange::SetRegions { home, regions } = change {
        return Ok(regions::set(draft, home, regions));
    }
    require_permission(draft.state, change)?;
    let is_deletion = matches!(change, IdentityChange::DeleteAccessKey { .. });
    // Revocations merge in any order, so they need no position in the record.
    let Some(former) = draft.state.identity_record().filter(|_| !is_deletion) else {
        return change_rows(draft, change);
    };
    let record = former.changed(draft.now);
    sending::begin_change(draft, former, &record);
    let result = change_rows(draft, change)?;
    let ids = draft.written_identities().into_keys();
    // Decisions are part of the transfer, so that no Region has the change without them.
    set_aside::decision::note(draft, change, &record.rank);
    sending::end_change(draft);
    journal::append(draft, ids, &record.rank);
    timeline::append(draft, &record.rank);
    home::store(draft, &record);
    Ok(result)
}

/// Checks that this Region may make the change now.
fn require_permission(state: &RegionState, change: &IdentityChange) -> Result<(), ServiceError> {
    let Err(refusal) = regions::require_home(state) else { return Ok(()) };
    let is_home = state.identities().is_home(state.region());
    if matches!(change, IdentityChange::DeleteAccessKey { .. }) {
        if is_home || state.has_rules_of_format_16() {
            return Ok(());
        }
        if state.has_safeguards() {
            return revocations::require_readers(state);
        }
    }
    // A revocation holds whichever Region turns out to be the home, so it needs no agreement.
    let lacks_agreement = matches!(
        state.home_blocker(),
        Some(HomeBlocker::AwaitsAgreement(_) | HomeBlocker::Rival(_))
    );
    if is_home && lacks_agreement && state.has_rules_of_format_16() && is_revocation(change) {
        return Ok(());
    }
    Err(refusal)
}

const fn is_revocation(change: &IdentityChange) -> bool {
    matches!(
        change,
        IdentityChange::UpdateAccessKey { status: AccessKeyStatus::Inactive, .. }
            | IdentityChange::DeleteEntity(Entity {
                kind: EntityKind::User | EntityKind::Role,
                ..
            })
            | IdentityChange::ReplaceSessionKeys(_)
    )
}

fn change_rows(draft: &mut Draft<'_>, change: &IdentityChange) -> Outcome {
    match change {
        IdentityChange::SetRegions { .. } => Ok(CommandResult::Nothing), // done by `apply`
        IdentityChange::CreateUser(new) => entities::create_user(draft, new),
        IdentityChange::CreateGroup(new) => entities::create_group(draft, new),
        IdentityChange::CreateRole(new) => entities::create_role(draft, new),
        IdentityChange::DeleteEntity(entity) => entities::delete(draft, entity),
        IdentityChange::DeleteServiceLinkedRole { account, role } => {
            entities::delete_service_linked_role(draft, *account, role)
        }
        IdentityChange::AddUserToGroup(membership) => entities::add_to_group(draft, membership),
        IdentityChange::RemoveUserFromGroup(membership) => {
            entities::remove_from_group(draft, membership)
        }
        IdentityChange::UpdateRole { account, role, description, session_seconds_max } => {
            entities::update_role(
                draft,
                *account,
                role,
                description.as_deref(),
                *session_seconds_max,
            )
        }
        IdentityChange::UpdateAssumeRolePolicy { account, role, document } => {
            entities::update_trust(draft, *account, role, document)
        }
        IdentityChange::PutInlinePolicy { entity, policy, document } => {
            policies::put_inline(draft, entity, policy, document)
        }
        IdentityChange::DeleteInlinePolicy { entity, policy } => {
            policies::delete_inline(draft, entity, policy)
        }
        IdentityChange::AttachPolicy { entity, policy } => policies::attach(draft, entity, policy),
        IdentityChange::AttachUnknownPolicy { entity, policy } => {
            policies::attach_unknown(draft, entity, policy)
        }
        IdentityChange::DetachPolicy { entity, policy } => policies::detach(draft, entity, policy),
        IdentityChange::SetBoundary { entity, boundary } => {
            policies::set_boundary(draft, entity, boundary.as_ref())
        }
        IdentityChange::CreatePolicy(new) => policies::create(draft, new),
        IdentityChange::DeletePolicy { account, policy } => {
            policies::delete(draft, *account, policy)
        }
        IdentityChange::CreatePolicyVersion { account, policy, document, set_as_default } => {
            policies::create_version(draft, *account, policy, document, *set_as_default)
        }
        IdentityChange::DeletePolicyVersion { account, policy, version } => {
            policies::delete_version(draft, *account, policy, *version)
        }
        IdentityChange::SetDefaultPolicyVersion { account, policy, version } => {
            policies::set_default_version(draft, *account, policy, *version)
        }
        IdentityChange::Tag { resource, tags } => entities::tag(draft, resource, tags),
        IdentityChange::Untag { resource, keys } => entities::untag(draft, resource, keys),
        IdentityChange::CreateAccessKey(new) => access_keys::create(draft, new),
        IdentityChange::UpdateAccessKey { account, user, id, status } => {
            access_keys::update(draft, *account, user.as_ref(), id, *status)
        }
        IdentityChange::DeleteAccessKey { account, user, id } => {
            access_keys::delete(draft, *account, user.as_ref(), id)
        }
        IdentityChange::AddSessionKey(new) => session_keys::add(draft, new),
        IdentityChange::UpdateEntity { entity, path, name } => {
            entities::update(draft, entity, path.as_ref(), name.as_ref())
        }
        IdentityChange::ReplaceSessionKeys(new) => session_keys::replace(draft, new),
        IdentityChange::CreateAdministrator { user, policy, key } => {
            entities::create_administrator(draft, user, policy, key)
        }
        IdentityChange::CreateInstanceProfile(new) => instance_profiles::create(draft, new),
        IdentityChange::DeleteInstanceProfile { account, profile } => {
            instance_profiles::delete(draft, *account, profile)
        }
        IdentityChange::AddRoleToInstanceProfile { account, profile, role } => {
            instance_profiles::add_role(draft, *account, profile, role)
        }
        IdentityChange::RemoveRoleFromInstanceProfile { account, profile, role } => {
            instance_profiles::remove_role(draft, *account, profile, role)
        }
        IdentityChange::CreateAccountAlias { account, alias } => {
            account_aliases::create(draft, *account, alias)
        }
        IdentityChange::DeleteAccountAlias { account, alias } => {
            account_aliases::delete(draft, *account, alias)
        }
        IdentityChange::CreateOidcProvider(new) => oidc_providers::create(draft, new),
        IdentityChange::UpdateOidcProvider { account, url, update } => {
            oidc_providers::update(draft, *account, url, update)
        }
        IdentityChange::DeleteOidcProvider { account, url } => {
            oidc_providers::delete(draft, *account, url)
        }
        IdentityChange::Account(change) => accounts::apply(draft, change),
        IdentityChange::DecideSetAside(choice) => set_aside::decision::apply(draft, choice),
    }
}

/// Maximum size of a row in bytes. With the data that is added there, the row has to fit into the
/// outbox and into the state image (64 KiB).
const ROW_LEN_MAX: usize = 60 * 1024;

impl Draft<'_> {
    /// Returns the rows that this draft stores or deletes.
    fn written_identities(&self) -> journal::NewRows {
        let written = self.changes.iter().filter_map(|change| match change {
            Change::Put(Row::Identity(row)) => Some((row.id(), Some(row.clone()))),
            Change::Delete(RowId::Identity(id)) => Some((id.clone(), None)),
            Change::Put(_) | Change::Delete(_) => None,
        });
        written.collect()
    }

    /// Stores a row, sends it to the other Regions, and returns it as the result of the command.
    fn put_identity(&mut self, row: IdentityRow) -> Result<CommandResult, ServiceError> {
        let stored = Row::Identity(row.clone());
        if stored.encode().len() > ROW_LEN_MAX {
            return Err(refusals::too_large());
        }
        self.put(stored);
        self.send_to_other_regions(&identity_messages::IdentityMessage::about(&row));
        Ok(CommandResult::Identity(row))
    }

    /// Stores or deletes a row in this Region only.
    fn write_identity(&mut self, id: IdentityRowId, row: Option<IdentityRow>) {
        if let Some(row) = row {
            return self.put(Row::Identity(row));
        }
        // If this Region becomes the home, it must not create the first administrator again.
        if let Some(IdentityRow::User(user)) = self.state.identities().row(&id) {
            self.put(Row::EmptiedAccount(user.account));
        }
        self.changes.push(Change::Delete(RowId::Identity(id)));
    }

    /// Deletes a row here and in the other Regions.
    fn delete_identity(&mut self, id: IdentityRowId) {
        self.changes.push(Change::Delete(RowId::Identity(id.clone())));
        self.send_to_other_regions(&identity_messages::IdentityMessage::Delete(id));
    }
}
