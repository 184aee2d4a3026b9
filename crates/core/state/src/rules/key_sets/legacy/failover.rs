//! Forced failover: an operator makes a replica the primary, because the Region of the primary is
//! lost.
//!
//! No other Region is asked. The promoted key takes the first epoch of the next generation, so that
//! later changes of the lost primary are ignored, and announces itself to every Region of the set.
//! A rotation that the lost primary had started continues if the new version is here, and is
//! dropped otherwise. Regions in which the lost primary had requested replicas are asked whether
//! these exist. `fencing` describes the effects on the lost primary.

use meridian_model::{KeyId, KeyState, Region};

use crate::draft::Draft;
use crate::records::epoch::Epoch;
use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus};
use crate::records::messages::{ForcedPrimary, Message};
use crate::records::promotion::PromoteRefusal;
use crate::records::signed_promotions::Role;
use crate::rules::import::state_after_updating;
use crate::rules::key_sets::legacy::membership::ask_to_join;
use crate::rules::key_sets::legacy::primary::{announce_role, exchange};
use crate::tables::promotion::check_promotable;

/// Takes over the role of the primary without a hand-over.
pub(crate) fn promote_key(
    draft: &mut Draft<'_>,
    key_id: KeyId,
    request: &[u8],
) -> Result<u64, PromoteRefusal> {
    let (key, set) = check_promotable(draft.state, key_id)?;
    let here = draft.state.region().clone();
    let former = set.primary.clone();
    let epoch = Epoch(set.epoch).forced().0;
    if !draft.state.may_take_over(Role::Primary(key_id), Epoch(epoch).generation(), &here) {
        return Err(PromoteRefusal::NotSigned);
    }
    let mut taken = MultiRegion { epoch, version: set.version + 1, ..set.clone() };
    exchange(&mut taken, &here, &former);
    // Other Regions were removed from the cluster.
    taken.replicas.retain(|region, _| draft.state.is_region(region));
    let reserved: Vec<Region> = taken
        .replicas
        .iter()
        .filter(|(_, status)| **status == ReplicaStatus::Reserved)
        .map(|(region, _)| region.clone())
        .collect();
    let state = if key.state == KeyState::Updating {
        state_after_updating(draft.state, key)
    } else {
        key.state
    };
    let promoted = KeyRecord { state, multi_region: Some(taken), ..KeyRecord::clone(key) };
    // `assume` sends the rotation settings, after the versions that they may refer to.
    for region in &reserved {
        ask_to_join(draft, &promoted, region);
    }
    announce_role(draft, &promoted);
    draft.record_former_owner(Role::Primary(key_id), &former);
    let event =
        ForcedPrimary { account: key.account, key_id, former, epoch, request: request.to_vec() };
    draft.send(&here, Message::PrimaryForced(event));
    Ok(epoch)
}
