//! Ordinary edits of a row that has a set-aside version.
//!
//! Always true: an edit settles a version only if the row would be the same without the failover.
//! Reactivating a deactivated access key does that, and so does detaching a policy once more. An
//! edit to another part of the row doesn't, because the access that was removed would return.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::decision::merged;
use crate::draft::Draft;
use crate::records::identity_changes::IdentityChange;
use crate::records::set_aside::{Origin, SetAsideId, SetAsideRow};
use crate::rules::identities::change_rows;
use crate::rules::identities::journal::NewRows;
use crate::tables::storage::Table;

/// Returns the set-aside versions that `change` would turn into the rows that it has `written`.
pub(super) fn settled_versions(
    draft: &Draft<'_>,
    change: &IdentityChange,
    written: &NewRows,
) -> Vec<SetAsideId> {
    let mut settled = Vec::new();
    for (origin, versions) in versions_by_origin(draft, written) {
        let overlay = draft.state.with_rows_of(&origin);
        let mut trial = Draft::new(&overlay, draft.now);
        // That history refuses a removal that it has made already, and keeps its rows.
        if change_rows(&mut trial, change).is_err() {
            trial.changes.clear();
        }
        let written_there = trial.written_identities();
        for version in versions {
            let id = &version.listing.row;
            let here = &written[id];
            let there = written_there.get(id).cloned();
            let there = there.unwrap_or_else(|| overlay.identities().row(id));
            if there.map(|there| merged(&there, here.clone())) == *here {
                settled.push(version.id);
            }
        }
    }
    settled
}

fn versions_by_origin(
    draft: &Draft<'_>,
    written: &NewRows,
) -> BTreeMap<Origin, Vec<Arc<SetAsideRow>>> {
    let table = draft.state.set_aside_table();
    let ids = written.keys().flat_map(|row| table.versions_of(row));
    let mut by_origin: BTreeMap<Origin, Vec<_>> = BTreeMap::new();
    for version in ids.filter_map(|id| table.get(&id)) {
        by_origin.entry(version.listing.origin.clone()).or_default().push(version);
    }
    by_origin
}
