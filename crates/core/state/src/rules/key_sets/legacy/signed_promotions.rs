//! Decides which Regions may announce changes of a set.

use std::collections::BTreeSet;

use meridian_model::{KeyId, KeyState, Region};

use crate::draft::Draft;
use crate::records::epoch::Epoch;
use crate::records::keys::KeyRecord;
use crate::records::messages::{Membership, Message, membership};
use crate::records::rows::Row;
use crate::records::signed_promotions::Role;
use crate::rules::key_sets::legacy::fencing::is_rotatable;
use crate::rules::key_sets::legacy::rejoining;
use crate::rules::key_sets::legacy::resync::send_key;
use crate::tables::region_state::RegionState;

/// Returns whether `from` may make this announcement about a set.
///
/// If signed promotions are required, a new generation must be announced by a Region that an
/// operator has promoted. Within a generation, the former primary announces the new one; if several
/// Regions were promoted at the same time, each of them may announce it.
pub(crate) fn is_accepted(
    state: &RegionState,
    key: &KeyRecord,
    from: &Region,
    announced: &Membership,
) -> bool {
    let Some(set) = key.multi_region.as_ref().filter(|_| state.has_rules_of_format_6()) else {
        return true;
    };
    if state.awaits(from) {
        return true; // it may have joined the set, or become its primary, after the backup
    }
    let generation = Epoch(announced.epoch).generation();
    let promoted = || state.promoted(Role::Primary(key.key_id), generation);
    let is_signed = || promoted().any(|region| region == from);
    if !state.requires_signed_promotions() {
        return set.regions().any(|region| region == from) || is_signed();
    }
    if generation > Epoch(set.epoch).generation() {
        return is_signed();
    }
    &set.primary == from || (promoted().count() > 1 && is_signed())
}

/// After an announcement that was not accepted, asks trusted Regions for the current primary.
pub(crate) fn request_current_primary(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    announced: &Membership,
) {
    let state = draft.state;
    let Some(set) = key.multi_region.as_ref().filter(|set| announced.is_newer_than(set)) else {
        return rejoining::correct_outsider(draft, key, announced);
    };
    rejoining::note_second_primary(draft, key, announced);
    let generation = Epoch(announced.epoch).generation();
    let promoted = || state.promoted(Role::Primary(key.key_id), generation);
    // Only Regions whose answer will be accepted, so that no answer causes another question.
    let recipients: BTreeSet<&Region> = match generation > Epoch(set.epoch).generation() {
        true if state.requires_signed_promotions() => promoted().collect(),
        false if promoted().count() > 1 => promoted().chain([&set.primary]).collect(),
        _ => [&set.primary].into(),
    };
    for region in recipients.into_iter().filter(|region| *region != state.region()) {
        draft.send(region, Message::WhoLeads(key.key_id));
    }
}

/// Reports the current primary, if this Region knows it for certain. If this Region is the primary,
/// it sends everything about the key.
pub(crate) fn report_current_primary(draft: &mut Draft<'_>, from: &Region, key_id: KeyId) {
    let Some(key) = draft.state.key(key_id).filter(|key| key.state != KeyState::Updating) else {
        return;
    };
    let Some(set) = &key.multi_region else { return };
    let is_outsider = draft.state.has_safeguards() && !set.replicas.contains_key(from);
    if &set.primary == draft.state.region() && !is_outsider {
        return send_key(draft, key, from);
    }
    draft.send_signed_promotions(from, key_id, set.epoch);
    draft.send(from, Message::PrimaryChanged(membership(key_id, set)));
}

/// Requests everything about a key from a primary that another Region has announced, because
/// earlier messages of that primary were not accepted. Until it has answered, this Region cannot
/// take over the role from it.
pub(crate) fn request_resync(draft: &mut Draft<'_>, key: &KeyRecord, primary: &Region) {
    if is_rotatable(key) {
        draft.put(Row::RotationAwaited(key.key_id));
    }
    draft.send(primary, Message::WhoLeads(key.key_id));
}

/// Returns whether `from` may report members of a set that its primary does not know. Members have
/// the key material, so a report cannot disclose more than they could disclose themselves.
pub(crate) fn may_report_members(state: &RegionState, key_id: KeyId, from: &Region) -> bool {
    let set = state
        .key(key_id)
        .and_then(|key| key.multi_region.as_ref())
        .filter(|_| state.has_rules_of_format_6());
    set.is_none_or(|set| set.regions().any(|member| member == from))
}
