//! Changes that a takeover discards. Their callers got an error and have to retry anyway, so these
//! changes are worth an operator's time only if they may have taken access away in the old owner.

use std::collections::BTreeSet;

use meridian_model::AccountId;
use meridian_policy::StoredPolicy;

use crate::records::identities::{AccessKeyStatus, GroupRecord, Policies, RoleRecord, UserRecord};
use crate::records::ownership::Record;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::records::set_aside::SetAsideRow;
use crate::rules::identities::journal::NewRows;
use crate::tables::identities::IdentityTable;
use crate::tables::region_state::RegionState;

/// Returns whether the term here was ended by its owner's standby. In version 0.4.0, a promotion
/// can raise the generation by one too, so a Region that doesn't know the plan assumes a promotion.
pub(super) fn has_replaced_own_copy(state: &RegionState, new: &Record) -> bool {
    let Some(own) = state.identity_record() else { return false };
    let ranks = new.history.iter().chain([&new.rank]);
    let mut later = ranks.skip_while(|end| end.term != own.rank.term).skip(1);
    let Some(next) = later.next().map(|end| &end.term) else { return false };
    let witnessed = state.cases().map(|case| &case.plan);
    let mut plans = witnessed.chain(state.active_plan().map(|own| &own.plan));
    next.generation == own.generation().saturating_add(1)
        && plans.any(|plan| {
            plan.terms.owner == own.owner().region && plan.terms.standby == next.owner.region
        })
}

/// Drops the rows of the accounts in which nothing can have taken access away. The other accounts
/// keep all of theirs, because rows depend on each other.
pub(super) fn drop_harmless(state: &RegionState, new_rows: &NewRows, rows: &mut Vec<SetAsideRow>) {
    let restricts = |row: &&SetAsideRow| {
        let new = new_rows.get(&row.listing.row).and_then(Option::as_ref);
        may_restrict(state.identities(), row, new)
    };
    let accounts: BTreeSet<Option<AccountId>> =
        rows.iter().filter(restricts).map(|row| row.listing.restricted()).collect();
    rows.retain(|row| accounts.contains(&row.listing.restricted()));
}

fn may_restrict(own: &IdentityTable, row: &SetAsideRow, new: Option<&IdentityRow>) -> bool {
    match (&row.version, new) {
        (Some(IdentityRow::User(user)), Some(IdentityRow::User(new))) => {
            !user_only_gains(own, user, new)
        }
        (Some(IdentityRow::Group(group)), Some(IdentityRow::Group(new))) => {
            let policies = new.policies.clone();
            GroupRecord { policies, ..GroupRecord::clone(group) } != **new
                || !only_adds_allows(own, &group.policies, &new.policies)
        }
        (Some(IdentityRow::Role(role)), Some(IdentityRow::Role(new))) => {
            let (policies, description) = (new.policies.clone(), new.description.clone());
            RoleRecord { policies, description, ..RoleRecord::clone(role) } != **new
                || !only_adds_allows(own, &role.policies, &new.policies)
        }
        (Some(IdentityRow::AccessKey(key)), Some(_)) => key.status == AccessKeyStatus::Inactive,
        (_, _) => match row.listing.row {
            IdentityRowId::InstanceProfile(_) | IdentityRowId::AccountAlias(_) => false,
            IdentityRowId::Membership(_)
            | IdentityRowId::ControlPolicy(..)
            | IdentityRowId::UnitPolicy(..) => true,
            // A new row has no effect on others until a changed row refers to it.
            _ => new.is_some(),
        },
    }
}

fn user_only_gains(own: &IdentityTable, user: &UserRecord, new: &UserRecord) -> bool {
    let (policies, groups) = (new.policies.clone(), new.groups.clone());
    let mut joined = own.groups_of(user).filter(|group| !new.groups.contains(&group.id));
    UserRecord { policies, groups, ..user.clone() } == *new
        && only_adds_allows(own, &user.policies, &new.policies)
        && user.groups.is_superset(&new.groups)
        && joined.all(|group| only_adds_allows(own, &group.policies, &Policies::default()))
}

fn only_adds_allows(own: &IdentityTable, policies: &Policies, base: &Policies) -> bool {
    let mut inline = policies.inline.iter().filter(|(name, _)| !base.inline.contains_key(*name));
    let mut attached = policies.attached.difference(&base.attached);
    base.inline.iter().all(|(name, document)| policies.inline.get(name) == Some(document))
        && policies.attached.is_superset(&base.attached)
        && inline.all(|(_, document)| only_allows(document))
        && attached.all(|arn| own.managed(arn).document.is_some_and(only_allows))
}

/// Looks only at the text, so that a change to the compiler can't change how a log replays. JSON
/// can also spell the word with escapes.
fn only_allows(document: &StoredPolicy) -> bool {
    !document.text().contains("Deny") && !document.text().contains("\\u")
}
