//! Stores and sends operators' signatures. Leaders verify them before they propose them, so the
//! state machine trusts them.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::{KeyId, Region};

use crate::draft::{CommandResult, Draft};
use crate::records::epoch::Epoch;
use crate::records::identities::ForcedHome;
use crate::records::messages::Message;

use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::{Change, Row, RowId};
use crate::records::signed_promotions::{Role, SignedPromotion, SignedPromotions};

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
