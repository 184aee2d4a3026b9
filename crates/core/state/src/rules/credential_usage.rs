//! The last use of each access key and role, and how complete that knowledge is.
//!
//! Always true: the later of two uses is kept, in whatever order they arrive, and a use has a row
//! only while its access key or role exists.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::Timestamp;

use crate::draft::{CommandResult, Draft};
use crate::records::credential_usage::{
    Contact, Credential, CredentialUse, UsageChange, UseTracking,
};
use crate::records::rows::{Change, IdentityRowId, Row, RowId};
use crate::tables::region_state::RegionState;

pub(crate) fn apply(draft: &mut Draft<'_>, change: &UsageChange) -> CommandResult {
    let former = draft.state.use_tracking();
    let mut tracking = match former {
        Some(tracking) => tracking.clone(),
        None if *change == UsageChange::Start => start(draft),
        None => return CommandResult::Nothing,
    };
    match change {
        UsageChange::Start => {}
        UsageChange::Record(uses) => record(draft, uses, &mut tracking.last_number),
        UsageChange::Heard { region, complete_from } => {
            tracking.complete_from = tracking.complete_from.max(*complete_from);
            tracking.contacts.insert(region.clone(), Contact::HeardAt(draft.now));
        }
        UsageChange::Silent(region) => {
            tracking.contacts.insert(region.clone(), Contact::Silent);
        }
        UsageChange::Forget(region) => {
            // The uses that it hasn't sent will never arrive.
            if tracking.contacts.remove(region) == Some(Contact::Silent) {
                tracking.complete_from = tracking.complete_from.max(draft.now);
            }
        }
    }
    if former != Some(&tracking) {
        draft.put(Row::UseTracking(Arc::new(tracking)));
    }
    CommandResult::Nothing
}

/// The first leader of a new Region starts this tracking before that of KMS keys. Any other Region
/// was upgraded or restored, and has served requests of which it knows nothing.
fn start(draft: &Draft<'_>) -> UseTracking {
    let is_new_region = draft.state.usage_tracked_since().is_none();
    UseTracking {
        started_at: draft.now,
        complete_from: if is_new_region { Timestamp::from_millis(0) } else { draft.now },
        last_number: draft.state.credential_uses().map(|(number, _)| *number).max().unwrap_or(0),
        contacts: BTreeMap::new(),
    }
}

fn record(draft: &mut Draft<'_>, uses: &[CredentialUse], last_number: &mut u64) {
    let mut latest: BTreeMap<&Credential, &CredentialUse> = BTreeMap::new();
    for used in uses.iter().filter(|used| draft.state.is_new_use(used)) {
        let known = latest.entry(&used.credential).or_insert(used);
        if used.is_later_than(known) {
            *known = used;
        }
    }
    for used in latest.into_values() {
        *last_number += 1;
        draft.put(Row::CredentialUse((*last_number, Arc::new(used.clone()))));
    }
}

/// Returns the access key or role that a change deletes.
pub(crate) fn deleted_by(change: &Change) -> Option<Credential> {
    match change {
        Change::Delete(RowId::Identity(IdentityRowId::AccessKey(id))) => {
            Some(Credential::AccessKey(id.clone()))
        }
        Change::Delete(RowId::Identity(IdentityRowId::Role(id))) => {
            Some(Credential::Role(id.clone()))
        }
        Change::Delete(_) | Change::Put(_) => None,
    }
}

/// Returns the changes that remove the uses of those credentials that no longer exist.
pub(crate) fn forget_deleted(
    state: &RegionState,
    credentials: impl IntoIterator<Item = Credential>,
) -> Vec<Change> {
    let is_left_over = |credential: &Credential| {
        state.credential_use(credential).is_some() && !state.has_credential(credential)
    };
    let left_over = credentials.into_iter().filter(is_left_over);
    left_over.map(RowId::CredentialUse).map(Change::Delete).collect()
}

/// The uses after the backup are lost, so the tracking has to start again.
pub(crate) fn restore(draft: &mut Draft<'_>) {
    let state = draft.state;
    draft.changes.push(Change::Delete(RowId::UseTracking));
    let used = state.credential_uses().map(|(_, used)| used.credential.clone());
    draft.changes.extend(forget_deleted(state, used));
}
