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
use std::sync::Arc;

use meridian_model::{KeyId, Region};

use crate::draft::{CommandResult, Draft};
use crate::records::digests::{Differences, Digest, Divergence, KeyDigest};
use crate::records::identities::PROVIDER_FORMAT;
use crate::records::identity_messages::IdentityMessage;
use crate::records::keys::{KeyRecord, MultiRegion, created};
use crate::records::links::LinkHealth;
use crate::records::messages::Message;
use crate::records::rows::Row;
use crate::rules::identities::sending;
use crate::rules::key_sets::legacy;
use crate::rules::key_sets::sending::{inquire, send_key};
use crate::rules::plans::mandates;
use crate::tables::region_state::RegionState;
use crate::tables::sums::{bucket_of, buckets, digest, identities, newer_identities};

/// Keys per [`Message::KeyDigests`]; each takes at most 37 bytes.
pub(super) const KEYS_PER_MESSAGE: usize = 1_000;

/// Maximum number of keys whose digests one command sends, unless a single bucket has more. The
/// remaining buckets differ in the next comparison as well.
pub(super) const KEYS_PER_ANSWER: usize = 8_000;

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
pub(super) fn replicas_of<'a>(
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
    let is_home = state.owns_identities() && !state.keeps_identities_back();
    let identities = is_home.then(|| identities(state));
    let buckets = buckets(&state.sums().primaries, to);
    draft.send(to, Message::Digest(Digest { buckets, identities }));
    if is_home && state.format() >= PROVIDER_FORMAT {
        draft.send_identity(to, IdentityMessage::Digest(newer_identities(state)));
    }
    if let Some(own) = state.own_plan() {
        mandates::vouch(draft, own, to);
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
        ask_for_details(draft, from, &differing);
    }
    if !is_behind {
        retry_disputes(draft, from);
    }
    let should_match = state.identities().is_home(from) && has_same_rank(state, from);
    if should_match && expected.identities.is_some_and(|expected| expected != identities(state)) {
        request_identities(draft, from, &mut health);
    }
    draft.put(Row::LinkHealth((from.clone(), health)));
}

/// A primary sends no digest for a replica that it doesn't know, so those report themselves.
fn ask_for_details(draft: &mut Draft<'_>, primary: &Region, buckets: &[u8]) {
    let state = draft.state;
    let question = Message::Differs(Differences::Buckets(buckets.to_vec()));
    if !state.has_set_records() {
        legacy::digests::report_membership(draft, primary, buckets);
        legacy::digests::ask_restored_primary(draft, primary, buckets);
        return draft.send(primary, question);
    }
    draft.send(primary, question);
    let may_be_unknown = |(key, set): &(&KeyRecord, &MultiRegion)| {
        let is_confirmed = set.version > 0 && created(set).any(|region| region == state.region());
        buckets.binary_search(&bucket_of(key.key_id)).is_ok()
            && (!is_confirmed || state.may_have_forked(key.key_id))
    };
    for (key, _) in replicas_of(state, primary).filter(may_be_unknown).take(KEYS_PER_ANSWER) {
        send_key(draft, key, primary);
    }
}

fn retry_disputes(draft: &mut Draft<'_>, with: &Region) {
    if !draft.state.has_set_records() {
        return legacy::rejoining::repeat_requests(draft, with);
    }
    for dispute in draft.state.stored_disputes().take(KEYS_PER_ANSWER) {
        inquire(draft, dispute.key_id, with);
    }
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
    if !state.has_set_records() {
        return legacy::digests::compare_keys(draft, from, expected);
    }
    let mut differing = Vec::new();
    for expected in expected.iter().take(KEYS_PER_MESSAGE) {
        // In the other cases the difference is no fault, and the ownership rule takes care of it.
        let comparable = state.key(expected.key_id).and_then(|key| {
            let set = key.multi_region.as_ref().filter(|set| set.missing_materials.is_empty())?;
            ((set.epoch, &set.primary) <= (expected.epoch, from)).then_some((key, set))
        });
        match comparable {
            Some((key, set)) if digest(state, key, set) != expected.digest => differing.push(key),
            Some(_) => {}
            None => inquire(draft, expected.key_id, from),
        }
    }
    report_differences(draft, from, &differing);
}

pub(super) fn report_differences(draft: &mut Draft<'_>, to: &Region, keys: &[&Arc<KeyRecord>]) {
    if !keys.is_empty() {
        let ids = keys.iter().map(|key| key.key_id).collect();
        draft.send(to, Message::Differs(Differences::Keys(ids)));
        record_divergence(draft, to, keys.iter().map(AsRef::as_ref));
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
