//! Comparison of shared data between Regions: the primary sends the digests that its replicas
//! should have, and repairs replicas that differ.
//!
//! A digest is sent through the outbox, so that the receiver compares it after all earlier
//! messages. It contains sums of the keys whose primary is in the sending Region, one for each of
//! the [buckets](crate::records::digests::BUCKETS). For buckets that differ, the receiver requests
//! the digests of their keys. Only keys that still differ then are counted, and the primary sends
//! them again ([`crate::rules::key_sets::resync`]).
//!
//! Independent properties are not compared: description, policy, tags, state, aliases, grants.
//! Changes in progress are not compared either: reserved replicas, and confirmations of a version.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{KeyId, KeyState, Region};

use crate::draft::{CommandResult, Draft};
use crate::records::digests::{Differences, Digest, Divergence, KeyDigest};
use crate::records::epoch::Epoch;
use crate::records::identities::PROVIDER_FORMAT;
use crate::records::identity_messages::IdentityMessage;
use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus, created};
use crate::records::links::LinkHealth;
use crate::records::messages::{Holdings, Message, membership};
use crate::records::rows::Row;
use crate::rules::identities::sending;
use crate::rules::key_sets::rejoining;
use crate::rules::key_sets::resync::send_key;
use crate::rules::plans::mandates;
use crate::tables::region_state::RegionState;
use crate::tables::sums::{bucket_of, buckets, digest, identities, newer_identities};

/// Keys per [`Message::KeyDigests`]; each takes at most 37 bytes.
const KEYS_PER_MESSAGE: usize = 1_000;

/// Maximum number of keys whose digests one command sends, unless a single bucket has more. The
/// remaining buckets differ in the next comparison as well.
const KEYS_PER_ANSWER: usize = 8_000;

/// No digest is sent while this many messages are waiting: the other Region is unreachable or
/// behind.
const BACKLOG_MAX: usize = 100;

/// Returns the keys whose primary is here and that have a replica in `to`.
fn primaries_for<'a>(
    state: &'a RegionState,
    to: &'a Region,
) -> impl Iterator<Item = (&'a KeyRecord, &'a MultiRegion)> {
    state.keys_after(None).filter_map(move |key| {
        let set = key.multi_region.as_ref()?;
        let is_shared = &set.primary == state.region() && created(set).any(|region| region == to);
        is_shared.then_some((key.as_ref(), set))
    })
}

/// Returns the keys of this Region whose primary is in `from`.
fn replicas_of<'a>(
    state: &'a RegionState,
    from: &'a Region,
) -> impl Iterator<Item = (&'a KeyRecord, &'a MultiRegion)> {
    state.keys_after(None).filter_map(move |key| {
        let set = key.multi_region.as_ref().filter(|set| &set.primary == from)?;
        Some((key.as_ref(), set))
    })
}

/// Sends a digest, unless one is already waiting or the other Region is behind.
pub(crate) fn send(draft: &mut Draft<'_>, to: &Region) -> CommandResult {
    let state = draft.state;
    let waiting: Vec<_> = state.outbox_for(to).take(BACKLOG_MAX).collect();
    let is_sent = waiting.iter().any(|row| matches!(row.message, Message::Digest(_)));
    if to == state.region() || waiting.len() == BACKLOG_MAX || is_sent || state.resync(to).is_some()
    {
        return CommandResult::Nothing;
    }
    sending::inform(draft, to);
    let is_home = state.owns_identities();
    let identities = is_home.then(|| identities(state));
    let buckets = buckets(&state.sums().primaries, to);
    draft.send(to, Message::Digest(Digest { buckets, identities }));
    if is_home && state.format() >= PROVIDER_FORMAT {
        draft.send_identity(to, IdentityMessage::Digest(newer_identities(state)));
    }
    if let Some(own) = state.own_plan() {
        mandates::send_closed(draft, own, to);
    }
    CommandResult::Nothing
}

/// Compares a digest with the replicas of this Region, and requests details of the differences.
pub(crate) fn compare(draft: &mut Draft<'_>, from: &Region, expected: &Digest) {
    let state = draft.state;
    let mut health = state.link_health(from);
    health.compared += 1;
    let here = buckets(&state.sums().replicas, from);
    let is_different = |bucket: &u8| {
        let of = |buckets: &[u64]| buckets.get(usize::from(*bucket)).copied().unwrap_or_default();
        of(&expected.buckets) != of(&here)
    };
    let differing: Vec<u8> = (0..=u8::MAX).filter(is_different).collect();
    // More messages do not help a Region that does not apply the waiting ones.
    let is_behind = state.outbox_for(from).nth(BACKLOG_MAX).is_some();
    if !differing.is_empty() && !is_behind {
        report_membership(draft, from, &differing);
        ask_restored_primary(draft, from, &differing);
        draft.send(from, Message::Differs(Differences::Buckets(differing)));
    }
    if !is_behind {
        rejoining::repeat_requests(draft, from);
    }
    let should_match = state.identities().is_home(from) && has_same_rank(state, from);
    if should_match && expected.identities.is_some_and(|expected| expected != identities(state)) {
        request_identities(draft, from, &mut health);
    }
    draft.put(Row::LinkHealth((from.clone(), health)));
}

/// Compares the identities that are not in a [`Digest`] with those of their home.
pub(crate) fn compare_newer_identities(draft: &mut Draft<'_>, home: &Region, expected: u64) {
    if has_same_rank(draft.state, home) && expected != newer_identities(draft.state) {
        let mut health = draft.state.link_health(home);
        request_identities(draft, home, &mut health);
        draft.put(Row::LinkHealth((home.clone(), health)));
    }
}

/// Copies of different ranks are expected to differ, and the ownership rule takes care of them.
fn has_same_rank(state: &RegionState, sender: &Region) -> bool {
    state.identity_record() == state.reported_record(sender)
}

fn request_identities(draft: &mut Draft<'_>, home: &Region, health: &mut LinkHealth) {
    health.differing_identities += 1;
    health.last_differed_at = Some(draft.now);
    draft.send_identity(home, IdentityMessage::Ask);
}

/// Reports this Region as a member to the primary that it knows, for keys that may differ. If a
/// forced failover has moved the role, the former primary forwards the message to the new one.
/// Without a forced failover, the report is needed only while the creation of the replica is not
/// confirmed.
fn report_membership(draft: &mut Draft<'_>, primary: &Region, buckets: &[u8]) {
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
fn ask_restored_primary(draft: &mut Draft<'_>, primary: &Region, buckets: &[u8]) {
    if !rejoining::follows_restore(draft, primary) {
        return;
    }
    let keys = replicas_of(draft.state, primary).map(|(key, _)| key.key_id);
    let differs = |key_id: &KeyId| buckets.binary_search(&bucket_of(*key_id)).is_ok();
    for key_id in keys.filter(differs).take(KEYS_PER_MESSAGE) {
        draft.send(primary, Message::WhoLeads(key_id));
    }
}

/// Handles differences that another Region has found.
pub(crate) fn differs(draft: &mut Draft<'_>, from: &Region, what: &Differences) {
    match what {
        Differences::Buckets(buckets) => send_key_digests(draft, from, buckets),
        Differences::Keys(keys) => {
            let state = draft.state;
            let shared = |key_id: &KeyId| {
                let key = state.key(*key_id)?;
                let set = key.multi_region.as_ref()?;
                (&set.primary == state.region() && set.replicas.contains_key(from)).then_some(key)
            };
            let named: BTreeSet<&KeyId> = keys.iter().take(KEYS_PER_MESSAGE).collect();
            let differing: Vec<_> = named.into_iter().filter_map(shared).collect();
            for key in &differing {
                send_key(draft, key, from);
            }
            record_divergence(draft, from, differing.iter().map(AsRef::as_ref));
        }
    }
}

fn send_key_digests(draft: &mut Draft<'_>, to: &Region, wanted: &[u8]) {
    let state = draft.state;
    let wanted: BTreeSet<u8> = wanted.iter().copied().collect();
    let mut by_bucket: BTreeMap<u8, Vec<KeyDigest>> = BTreeMap::new();
    for (key, set) in
        primaries_for(state, to).filter(|(key, _)| wanted.contains(&bucket_of(key.key_id)))
    {
        let expected =
            KeyDigest { key_id: key.key_id, epoch: set.epoch, digest: digest(state, key, set) };
        by_bucket.entry(bucket_of(key.key_id)).or_default().push(expected);
    }
    let mut keys: Vec<KeyDigest> = Vec::new();
    for bucket in by_bucket.into_values() {
        if !keys.is_empty() && keys.len() + bucket.len() > KEYS_PER_ANSWER {
            break;
        }
        keys.extend(bucket);
    }
    for page in keys.chunks(KEYS_PER_MESSAGE) {
        draft.send(to, Message::KeyDigests(page.to_vec()));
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
    if differing.is_empty() {
        return;
    }
    let keys = differing.iter().map(|key| key.key_id).collect();
    draft.send(from, Message::Differs(Differences::Keys(keys)));
    record_divergence(draft, from, differing.iter().map(AsRef::as_ref));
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

/// Counts keys that differ, and records them in the audit trail.
fn record_divergence<'a>(
    draft: &mut Draft<'_>,
    with: &Region,
    keys: impl Iterator<Item = &'a KeyRecord>,
) {
    let mut health = draft.state.link_health(with);
    let here = draft.state.region().clone();
    for key in keys {
        health.differing_keys += 1;
        health.last_differed_at = Some(draft.now);
        let divergence =
            Divergence { account: key.account, key_id: key.key_id, with: with.clone() };
        draft.send(&here, Message::Diverged(divergence));
    }
    draft.put(Row::LinkHealth((with.clone(), health)));
}
