//! Ordinary edits in an account that has set-aside rows.
//!
//! The home makes each edit in the discarded histories too, and sets the results aside in place of
//! the earlier versions. A row that is then the same in both leaves the list.
//!
//! Always true: a version ends only if it equals the current row, or if its successor is listed.

use std::collections::BTreeSet;

use meridian_model::AccountId;

use super::decision::merged;
use super::{can_be_set_aside, keep};
use crate::draft::Draft;
use crate::records::identity_changes::IdentityChange;
use crate::records::ownership::Rank;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::records::set_aside::{Listing, Origin, SetAsideId, SetAsideRow};
use crate::rules::identities::change_rows;
use crate::rules::identities::journal::NewRows;
use crate::tables::identities::{IdentityTable, Kind};
use crate::tables::region_state::RegionState;

/// A change that the home has just made to the current rows.
pub(super) struct Edit<'a> {
    pub(super) change: &'a IdentityChange,
    pub(super) rank: &'a Rank,
    pub(super) written: &'a NewRows,
}

/// What an edit has done to one discarded history.
struct Trial {
    /// The state with that history's rows, before the edit.
    overlay: RegionState,
    /// Empty if that history refuses the edit, or if the edit is ambiguous.
    written: NewRows,
    is_ambiguous: bool,
}

impl Edit<'_> {
    /// Makes the edit in each discarded history of its account. Returns the versions that it ends.
    pub(super) fn repeat(&self, draft: &mut Draft<'_>) -> Vec<SetAsideId> {
        let state = draft.state;
        let account = self.versions(state).find_map(|row| state.identities().account_of(&row));
        let is_of_unit = self.written.keys().any(|id| matches!(id, IdentityRowId::UnitPolicy(..)));
        if account.is_none() && !is_of_unit {
            return Vec::new();
        }
        let listed_account = account.unwrap_or_else(Listing::no_account);
        let mut ended = Vec::new();
        for origin in state.set_aside_table().origins(account) {
            let trial = self.try_in(draft, origin);
            ended.extend(self.revise(draft, listed_account, origin, &trial));
        }
        ended
    }

    fn try_in(&self, draft: &Draft<'_>, origin: &Origin) -> Trial {
        let overlay = draft.state.with_rows_of(origin);
        let is_ambiguous = self.is_ambiguous(draft.state, origin, &overlay);
        let mut there = Draft::new(&overlay, draft.now);
        let is_made = !is_ambiguous && change_rows(&mut there, self.change).is_ok();
        let written = if is_made { there.written_identities() } else { NewRows::new() };
        Trial { overlay, written, is_ambiguous }
    }

    /// Returns whether a name or version number in the edit means something else in that history.
    /// Deleting a namesake to make room for a set-aside role must not delete that role.
    fn is_ambiguous(&self, state: &RegionState, origin: &Origin, overlay: &RegionState) -> bool {
        let version = self.policy_version_in(overlay.identities());
        let mut listed =
            version.iter().flat_map(|id| state.set_aside_table().versions_from(origin, id));
        listed.any(|row| row.version.is_some())
            || self.versions(state).any(|row| has_namesake(overlay.identities(), &row))
    }

    /// Returns the policy version that the edit would select, delete or create.
    fn policy_version_in(&self, identities: &IdentityTable) -> Option<IdentityRowId> {
        let (account, name, number) = match self.change {
            IdentityChange::SetDefaultPolicyVersion { account, policy, version }
            | IdentityChange::DeletePolicyVersion { account, policy, version } => {
                (account, policy, Some(*version))
            }
            IdentityChange::CreatePolicyVersion { account, policy, .. } => (account, policy, None),
            _ => return None,
        };
        let policy = identities.policy(*account, name)?;
        let number = number.unwrap_or_else(|| policy.newest_version.saturating_add(1));
        Some(IdentityRowId::PolicyVersion(policy.id.clone(), number))
    }

    /// Returns the written rows as they were before the edit, and as they are now.
    fn versions(&self, state: &RegionState) -> impl Iterator<Item = IdentityRow> {
        let before = self.written.keys().filter_map(|id| state.identities().row(id));
        before.chain(self.written.values().flatten().cloned())
    }

    /// Sets aside the rows that differ after the trial. Returns the versions that this ends.
    fn revise(
        &self,
        draft: &mut Draft<'_>,
        account: AccountId,
        origin: &Origin,
        trial: &Trial,
    ) -> Vec<SetAsideId> {
        let state = draft.state;
        let ids: BTreeSet<&IdentityRowId> =
            self.written.keys().chain(trial.written.keys()).collect();
        let mut ended = Vec::new();
        for id in ids {
            let former = state.set_aside_table().versions_from(origin, id);
            let here = row_after(state, self.written, id);
            let there = row_after(&trial.overlay, &trial.written, id);
            let is_equal = there.as_ref().map(|there| merged(there, here.clone())) == here;
            if is_equal {
                ended.extend(former.iter().map(|row| row.id));
                continue;
            }
            // Even an unchanged version gets a new ID, so that a put-back which was chosen before
            // the edit can't undo it.
            let needs_listing =
                !former.is_empty() || (depends_on_other_rows(id) && !trial.is_ambiguous);
            if !needs_listing || !can_be_set_aside(id, there.is_none()) {
                continue;
            }
            ended.extend(former.iter().map(|row| row.id));
            let listings = former.iter().map(|row| &row.listing);
            let newest = listings.max_by_key(|listing| listing.position);
            let listing = Listing {
                origin: origin.clone(),
                // A later version that the old home has yet to report must end up on top.
                position: newest.map_or(0, |listing| listing.position),
                at: newest.map_or(draft.now, |listing| listing.at),
                account,
                row: id.clone(),
                edited_at: Some(self.rank.clone()),
            };
            keep(draft, SetAsideRow::new(listing, there), None);
        }
        ended
    }
}

fn row_after(before: &RegionState, written: &NewRows, id: &IdentityRowId) -> Option<IdentityRow> {
    written.get(id).map_or_else(|| before.identities().row(id), Clone::clone)
}

/// Returns whether other set-aside rows can change what an edit does to the access that this row
/// gives. A policy can't be deleted while a set-aside user has it, and only a target's first
/// control policy comes with the one that allows everything.
const fn depends_on_other_rows(id: &IdentityRowId) -> bool {
    match id {
        IdentityRowId::Policy(_)
        | IdentityRowId::PolicyVersion(..)
        | IdentityRowId::ControlPolicy(..)
        | IdentityRowId::UnitPolicy(..) => true,
        IdentityRowId::User(_)
        | IdentityRowId::Group(_)
        | IdentityRowId::Role(_)
        | IdentityRowId::AccessKey(_)
        | IdentityRowId::InstanceProfile(_)
        | IdentityRowId::AccountAlias(_)
        | IdentityRowId::OidcProvider(..)
        | IdentityRowId::Membership(_)
        | IdentityRowId::Regions
        | IdentityRowId::SessionKey(_) => false,
    }
}

fn has_namesake(identities: &IdentityTable, row: &IdentityRow) -> bool {
    let (account, kind, name, id) = match row {
        IdentityRow::User(row) => (row.account, Kind::User, &row.name, &row.id),
        IdentityRow::Group(row) => (row.account, Kind::Group, &row.name, &row.id),
        IdentityRow::Role(row) => (row.account, Kind::Role, &row.name, &row.id),
        IdentityRow::Policy(row) => (row.account, Kind::Policy, &row.name, &row.id),
        IdentityRow::InstanceProfile(row) => {
            (row.account, Kind::InstanceProfile, &row.name, &row.id)
        }
        IdentityRow::PolicyVersion(_)
        | IdentityRow::AccessKey(_)
        | IdentityRow::AccountAlias(_)
        | IdentityRow::OidcProvider(_)
        | IdentityRow::Membership(_)
        | IdentityRow::ControlPolicy(_)
        | IdentityRow::UnitPolicy(_)
        | IdentityRow::Regions(_)
        | IdentityRow::SessionKey(_) => return false,
    };
    identities.of_name(account, kind, name).any(|other| other != id)
}
