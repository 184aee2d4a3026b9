//! Queries for keys that an operator can promote.

use std::sync::Arc;

use meridian_model::{KeyId, KeyState, MultiRegionKeyType, Region};

use crate::records::keys::{KeyRecord, MultiRegion};
use crate::records::promotion::{Dispute, DisputeKind, PromoteRefusal};
use crate::records::signed_promotions::Role;
use crate::tables::key_sets::SetBlocker;
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns the replicas of this Region after the key `after` that have their primary in another
    /// Region. If `from` is given, only those with their primary there.
    pub fn promotable(
        &self,
        from: Option<&Region>,
        after: Option<KeyId>,
    ) -> impl Iterator<Item = &Arc<KeyRecord>> {
        let from = from.cloned();
        self.keys_after(after).filter(move |key| {
            let is_selected =
                |set: &MultiRegion| from.as_ref().is_none_or(|from| &set.primary == from);
            key.multi_region
                .as_ref()
                .is_some_and(|set| &set.primary != self.region() && is_selected(set))
        })
    }

    /// Returns the disagreements about primaries that no later change has ended.
    pub fn disputes(&self) -> impl Iterator<Item = &Dispute> {
        let is_open = |dispute: &Dispute, set: &MultiRegion| {
            let theirs = (dispute.epoch, &dispute.region);
            let own = (set.epoch, &set.primary);
            match dispute.kind {
                DisputeKind::SecondPrimary => {
                    [self.region(), &dispute.region].contains(&&set.primary) && theirs > own
                }
                DisputeKind::MissingPrimary => theirs == own,
                DisputeKind::UnknownReplica => dispute.region == set.primary,
            }
        };
        self.stored_disputes().filter(move |dispute| {
            let set = self.key(dispute.key_id).and_then(|key| key.multi_region.as_ref());
            self.is_region(&dispute.region)
                && set.is_some_and(|set| self.has_set_records() || is_open(dispute, set))
        })
    }

    /// Returns the keys that an admission promotes: a restore has lost their primary, and no Region
    /// has reported a newer copy.
    pub fn orphans(&self) -> impl Iterator<Item = KeyId> {
        let is_lost = |dispute: &&Dispute| {
            dispute.kind == DisputeKind::MissingPrimary && self.was_restored(&dispute.region)
        };
        let keys = self.disputes().filter(is_lost).map(|dispute| dispute.key_id);
        keys.filter(|key_id| self.can_promote(*key_id).is_ok())
    }

    pub(crate) fn stored_disputes(&self) -> impl Iterator<Item = &Dispute> {
        self.tables.disputes.values()
    }

    pub(crate) fn dispute(&self, key_id: KeyId) -> Option<&Dispute> {
        self.tables.disputes.get(&key_id)
    }

    /// Returns the Region from which this one has taken a role by force.
    #[must_use]
    pub fn former_owner(&self, role: Role) -> Option<&Region> {
        self.tables.former_owners.get(&role).map(|(_, region)| region)
    }

    /// Returns the roles that this Region has taken by force, each with the Region that had it.
    pub fn former_owners(&self) -> impl Iterator<Item = &(Role, Region)> {
        self.tables.former_owners.values()
    }

    /// Checks that a key can be promoted.
    ///
    /// # Errors
    /// The reason why it cannot.
    pub fn can_promote(&self, key_id: KeyId) -> Result<(), PromoteRefusal> {
        check_promotable(self, key_id).map(drop)
    }
}

/// Returns the key and its set if the key can be promoted. A key can be promoted as well if it was
/// handing over its role to a Region that is lost now.
pub(crate) fn check_promotable(
    state: &RegionState,
    key_id: KeyId,
) -> Result<(&Arc<KeyRecord>, &MultiRegion), PromoteRefusal> {
    let key = state.key(key_id).ok_or(PromoteRefusal::NotFound)?;
    let set = key.multi_region.as_ref().ok_or(PromoteRefusal::NotMultiRegion)?;
    // A promotion lets a primary stop waiting for a Region that is lost. A signed one also wins
    // over Regions that have missed how it became the primary.
    let is_signed = || state.has_set_records() && state.has_unused_signature(Role::Primary(key_id));
    let is_waiting = || {
        matches!(
            state.set_blocker(key_id),
            Some(SetBlocker::Behind(_) | SetBlocker::PossiblyReplaced(_))
        ) || state.depends_on_standby(key_id)
    };
    if set.role(state.region()) == MultiRegionKeyType::Primary && !is_waiting() && !is_signed() {
        return Err(PromoteRefusal::AlreadyPrimary);
    }
    match key.state {
        KeyState::Creating => return Err(PromoteRefusal::Incomplete),
        KeyState::PendingReplicaDeletion if state.has_set_records() => {}
        // A primary is deleted only after its replicas, but this key already has a waiting period
        // of its own.
        KeyState::PendingDeletion | KeyState::PendingReplicaDeletion => {
            return Err(PromoteRefusal::WrongState(key.state));
        }
        _ => {}
    }
    // Missing imported material does not prevent a promotion: its owner can import it in any
    // Region.
    let lacks_current = key.current_material.is_some_and(|id| state.material(key_id, id).is_none());
    let is_generated = key.origin != meridian_model::OriginType::External;
    if !set.missing_materials.is_empty() || (is_generated && lacks_current) {
        return Err(PromoteRefusal::Incomplete);
    }
    Ok((key, set))
}
