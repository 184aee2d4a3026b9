//! Repairs the keys whose digests differ.

use meridian_model::{KeyId, KeyState, Region};

use crate::draft::Draft;
use crate::records::digests::KeyDigest;
use crate::records::epoch::Epoch;
use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus};
use crate::records::messages::{Holdings, Message, membership};
use crate::rules::key_sets::digests::{
    KEYS_PER_ANSWER, KEYS_PER_MESSAGE, replicas_of, report_differences,
};
use crate::rules::key_sets::legacy::rejoining;
use crate::tables::sums::{bucket_of, digest};

/// Reports this Region as a member to the primary that it knows, for keys that may differ. If a
/// forced failover has moved the role, the former primary forwards the message to the new one.
/// Without a forced failover, the report is needed only while the creation of the replica is not
/// confirmed.
pub(crate) fn report_membership(draft: &mut Draft<'_>, primary: &Region, buckets: &[u8]) {
    let state = draft.state;
    let here = state.region();
    let may_be_unknown = |key: &KeyRecord, set: &MultiRegion| {
        let is_doubtful = Epoch(set.epoch).generation() > 0
            || set.replicas.get(here) == Some(&ReplicaStatus::Reserved);
        is_doubtful && buckets.binary_search(&bucket_of(key.key_id)).is_ok()
    };
    for (key, _) in replicas_of(state, primary)
        .filter(|(key, set)| may_be_unknown(key, set))
        .take(KEYS_PER_ANSWER)
    {
        draft.send(
            primary,
            Message::MemberUnknown { key_id: key.key_id, region: here.clone(), hops: 0 },
        );
    }
}

/// Asks for the keys that may differ. After a restore, the primary may lack a key or its replica,
/// and then sends no digest of it.
pub(crate) fn ask_restored_primary(draft: &mut Draft<'_>, primary: &Region, buckets: &[u8]) {
    if !rejoining::follows_restore(draft, primary) {
        return;
    }
    let keys = replicas_of(draft.state, primary).map(|(key, _)| key.key_id);
    let differs = |key_id: &KeyId| buckets.binary_search(&bucket_of(*key_id)).is_ok();
    for key_id in keys.filter(differs).take(KEYS_PER_MESSAGE) {
        draft.send(primary, Message::WhoLeads(key_id));
    }
}

/// Compares keys, and reports those that differ to the primary, which sends them again.
pub(crate) fn compare_keys(draft: &mut Draft<'_>, from: &Region, expected: &[KeyDigest]) {
    let state = draft.state;
    let mut differing = Vec::new();
    for KeyDigest { key_id, epoch, digest: expected } in expected.iter().take(KEYS_PER_MESSAGE) {
        let Some(key) = state.key(*key_id) else {
            // the same answer as to an announcement
            draft.send(from, Message::ReplicaMissing { key_id: *key_id, epoch: *epoch });
            continue;
        };
        let Some(set) = key.multi_region.as_ref() else { continue };
        let is_older = (*epoch, from) < (set.epoch, &set.primary);
        if is_older {
            announce_primary(draft, from, key, set, *epoch);
            if key.state != KeyState::Updating && rejoining::follows_restore(draft, from) {
                rejoining::note_missing(draft, from, *key_id);
            }
        }
        if !is_older && !set.missing_materials.is_empty() {
            // Not an error: a former primary may still be sending them, or may have dropped them.
            let materials = set.missing_materials.iter().copied().collect();
            draft
                .send(from, Message::Wants(Holdings { key_id: *key_id, epoch: *epoch, materials }));
            continue;
        }
        if !is_older && digest(state, key, set) != *expected {
            differing.push(key);
        }
    }
    report_differences(draft, from, &differing);
}

/// Reports the current primary to a Region that was the primary in `epoch`. That Region may not
/// know the current one.
fn announce_primary(
    draft: &mut Draft<'_>,
    former: &Region,
    key: &KeyRecord,
    set: &MultiRegion,
    epoch: u64,
) {
    let is_forced = Epoch(set.epoch).generation() > Epoch(epoch).generation();
    let is_third = &set.primary != former && &set.primary != draft.state.region();
    // Nothing else is sent to a Region that is not a member.
    let is_outsider = draft.state.has_safeguards() && set.regions().all(|region| region != former);
    if is_outsider || (is_forced && is_third && draft.state.has_rules_of_format_5()) {
        draft.send_signed_promotions(former, key.key_id, set.epoch);
        draft.send(former, Message::PrimaryChanged(membership(key.key_id, set)));
    }
}
