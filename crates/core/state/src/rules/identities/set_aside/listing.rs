//! Sets rows aside when the copy here is replaced.

use std::collections::BTreeSet;

use meridian_model::AccountId;

use super::{can_be_set_aside, keep, takeover};
use crate::draft::Draft;
use crate::records::ownership::Record;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::records::set_aside::{Listing, Origin, SetAsideRow};
use crate::records::signed_promotions::Role;
use crate::records::timeline::Descent;
use crate::rules::identities::journal::NewRows;
use crate::tables::region_state::RegionState;

/// Keeps this Region's version of the `discarded` rows, which `new_rows` are about to replace. No
/// limit applies, because the Region has had room for them so far.
pub(in crate::rules::identities) fn set_aside(
    draft: &mut Draft<'_>,
    new: &Record,
    descent: &Descent,
    discarded: &BTreeSet<IdentityRowId>,
    new_rows: &NewRows,
) {
    let state = draft.state;
    if !state.has_rules_of_format_16() {
        return;
    }
    let Some((origin, position)) = origin_of_own_copy(state) else { return };
    // A copy that never shared a record with the new one may simply not have had the row.
    let can_have_deleted = state.identity_record().is_some_and(|own| new.is_related_to(own));
    let mut rows = Vec::new();
    for id in discarded {
        let version = state.identities().row(id);
        let is_deletion = version.is_none();
        if !can_be_set_aside(id, is_deletion) || (is_deletion && !can_have_deleted) {
            continue;
        }
        let Some(account) = account_of(state, new_rows, id) else { continue };
        let (origin, row) = (origin.clone(), id.clone());
        let listing = Listing { origin, position, at: draft.now, account, row, edited_at: None };
        rows.push(SetAsideRow::new(listing, version));
    }
    if *descent == Descent::AsRecorded && takeover::has_replaced_own_copy(state, new) {
        takeover::drop_harmless(state, new_rows, &mut rows);
    }
    for row in rows {
        keep(draft, row, None);
    }
}

fn origin_of_own_copy(state: &RegionState) -> Option<(Origin, u64)> {
    let home = state.identities().regions()?.home.clone();
    let rank = state.identity_record().map(|own| &own.rank);
    let number = rank.map_or(0, |rank| rank.term.number);
    let origin = Origin { generation: state.generation(Role::IdentityHome), number, home };
    Some((origin, rank.map_or(0, |rank| rank.position)))
}

fn account_of(state: &RegionState, new_rows: &NewRows, id: &IdentityRowId) -> Option<AccountId> {
    let owner = match id {
        IdentityRowId::PolicyVersion(policy, _) => IdentityRowId::Policy(policy.clone()),
        IdentityRowId::UnitPolicy(..) => return Some(Listing::no_account()),
        _ => id.clone(),
    };
    let row = state.identities().row(&owner).or_else(|| new_rows.get(&owner).cloned().flatten());
    row.as_ref().and_then(IdentityRow::account)
}
