//! Rules that decide which Regions may announce changes of a set, and signed promotions.
//!
//! Only members of a set, and Regions that an operator has promoted, may announce changes of it. So
//! a Region that an attacker controls gets no key material that it did not have. If signed
//! promotions are required, it cannot take over a role from another Region either: a new generation
//! needs a signature, and within a generation the former primary announces the new one. Leaders
//! verify signatures before they propose a signed promotion; the state machine trusts them.
//!
//! The crate `meridian-protocol-model` specifies these rules and searches for ways to bypass them;
//! "model:" names the action there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::{KeyId, KeyState, Region};

use crate::draft::{CommandResult, Draft};
use crate::records::epoch::Epoch;
use crate::records::identities::ForcedHome;
use crate::records::keys::KeyRecord;
use crate::records::messages::{Membership, Message, membership};
use crate::rules::key_sets::rejoining;

use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::{Change, Row, RowId};
use crate::records::signed_promotions::{Role, SignedPromotion, SignedPromotions};
use crate::rules::key_sets::fencing::is_rotatable;
use crate::rules::key_sets::resync::send_key;
use crate::tables::region_state::RegionState;

/// Stores signed promotions whose signatures a leader has verified, and removes those of earlier
/// generations.
pub(crate) fn keep(draft: &mut Draft<'_>, signed_promotions: &[SignedPromotion]) -> CommandResult {
    let mut changed: BTreeMap<Role, SignedPromotions> = BTreeMap::new();
    for SignedPromotion { role, generation, region, signed } in signed_promotions {
        let empty = || SignedPromotions { role: *role, signed: BTreeMap::new() };
        let known = || {
            draft
                .state
                .signed_promotions(*role)
                .map_or_else(empty, |known| SignedPromotions::clone(known))
        };
        let kept = changed.entry(*role).or_insert_with(known);
        let stored =
            kept.signed.entry((*generation, region.clone())).or_insert_with(|| signed.clone());
        // The newest signature shows which ones a hand-over has used up.
        if signed.at >= stored.at || draft.state.format() < OWNERSHIP_FORMAT {
            stored.clone_from(signed);
        }
        kept.signed.retain(|(of, _), _| *of >= draft.state.generation(*role));
    }
    for kept in changed.into_values() {
        draft.put(Row::SignedPromotions(Arc::new(kept)));
    }
    CommandResult::Nothing
}

/// Sets whether forced changes of other Regions require a signed promotion.
pub(crate) fn require(draft: &mut Draft<'_>, is_required: bool) -> CommandResult {
    if is_required {
        draft.put(Row::SignedPromotionsRequired(()));
    } else if draft.state.requires_signed_promotions() {
        draft.changes.push(Change::Delete(RowId::SignedPromotionsRequired));
    }
    CommandResult::Nothing
}

/// Returns whether `from` may make this announcement about a set. (model: `is_accepted`)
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
/// (model: `request_current_primary`)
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
/// take over the role from it. (model: `primary_changed`)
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

impl Draft<'_> {
    /// Sends the signed promotions that `to` may need to accept the following messages about a set
    /// in this epoch.
    pub(crate) fn send_signed_promotions(&mut self, to: &Region, key_id: KeyId, epoch: u64) {
        self.send_signed_promotions_of(to, Role::Primary(key_id), Epoch(epoch).generation());
    }

    /// Reports to `to` that the home of identities was moved.
    pub(crate) fn send_home(&mut self, to: &Region, forced: &ForcedHome) {
        self.send_signed_promotions_of(to, Role::IdentityHome, forced.generation);
        self.send(to, Message::HomeMoved(forced.clone()));
    }

    pub(crate) fn send_signed_promotions_of(&mut self, to: &Region, role: Role, generation: u32) {
        let known = self.state.signed_promotions(role).into_iter().flat_map(|known| &known.signed);
        // A mandate counts together with the promotion of the Region that it has replaced.
        let first = generation.saturating_sub(self.state.had_mandate(self.state.region()).into());
        for ((of, region), signed) in known.filter(|((of, _), _)| (first..=generation).contains(of))
        {
            let generation = *of;
            let region = region.clone();
            let signed = signed.clone();
            self.send(
                to,
                Message::SignedPromotion(Box::new(SignedPromotion {
                    role,
                    generation,
                    region,
                    signed,
                })),
            );
        }
    }

    /// Records that the primary has sent the rotation settings of the key, or that it is in this
    /// Region.
    pub(crate) fn record_rotation_received(&mut self, key_id: KeyId) {
        if self.state.awaits_rotation_settings(key_id) {
            self.changes.push(Change::Delete(RowId::RotationAwaited(key_id)));
        }
    }

    /// Removes the signed promotions of a key that does not exist in this Region.
    pub(crate) fn forget_signed_promotions(&mut self, key_id: KeyId) {
        let role = Role::Primary(key_id);
        if self.state.signed_promotions(role).is_some() {
            self.changes.push(Change::Delete(RowId::SignedPromotions(role)));
        }
    }
}
