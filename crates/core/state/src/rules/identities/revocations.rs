//! [Revocations](crate::records::revocations), which hold in every Region, and the end of all
//! sessions in one.
//!
//! A Region passes each revocation that is new to it on to all others, so that one delivery is
//! enough. It sends all of them to a Region that begins to read them, and in a resynchronization.
//!
//! Always true:
//!
//! - A Region's rows are those of its rank, as [restricted](RegionState::restrict) by its
//!   revocations. Nothing else changes a row outside of a rank.
//! - A revocation travels ahead of the rows that show its effect. A Region that has seen the effect
//!   can therefore never be set back by an older copy.
//! - Only revocations of the same owner can displace one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{AccessKeyId, AccountId, ErrorCode, Region, ServiceError, Timestamp};

use crate::draft::{CommandResult, Draft};
use crate::quotas::REVOCATIONS;
use crate::records::identities::AccessKeyStatus;
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::revocations::{
    Revocation, RevocationOwner, StatusMark, is_about_session_keys, name_of_session_cutoff,
    name_of_session_key,
};
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::rules::identities::set_aside;
use crate::rules::key_sets::resync::{self, Scope};
use crate::tables::identities::IdentityTable;
use crate::tables::region_state::RegionState;

/// Revocations in one message; each takes less than 150 bytes.
const PER_MESSAGE: usize = 400;

/// Revocations by their owner, if that is known.
type Lists = BTreeMap<Option<RevocationOwner>, BTreeSet<Revocation>>;

/// Checks that a deletion outside of the home would take effect everywhere.
pub(super) fn require_readers(state: &RegionState) -> Result<(), ServiceError> {
    let Some(region) = state.other_regions().find(|region| !state.reads_revocations(region)) else {
        return Ok(());
    };
    let message = format!(
        "Access keys can be deleted only in the identity home until {region} has been upgraded and \
         has connected to this Region."
    );
    Err(ServiceError::new(ErrorCode::UnsupportedOperation, message))
}

/// Adds revocations here, and in all other Regions. Call it once per command.
pub(crate) fn revoke(draft: &mut Draft<'_>, names: impl IntoIterator<Item = AccessKeyId>) {
    spread(draft, None, &dated(names, draft.now), None);
}

/// Revokes the session keys that a Region may have got from this one before its removal.
pub(crate) fn revoke_session_keys_of(draft: &mut Draft<'_>, removed: &Region) {
    if draft.state.removal_revokes_session_keys(removed) {
        spread(draft, None, &dated(session_keys_until_now(draft), draft.now), Some(removed));
    }
}

/// The cutoff covers keys that a restore has lost. Those here are retired whatever the clocks say.
pub(crate) fn session_keys_until_now(draft: &Draft<'_>) -> Vec<AccessKeyId> {
    let known = draft.state.identities().session_keys().map(|key| name_of_session_key(key.id));
    known.chain([name_of_session_cutoff(draft.now)]).collect()
}

/// Adds revocations to a backup. The other Regions get them when they admit the restored one.
/// `account` owns those whose access key is newer than the backup.
pub(crate) fn add_to_backup(
    draft: &mut Draft<'_>,
    account: Option<AccountId>,
    names: impl IntoIterator<Item = AccessKeyId>,
) {
    keep_in_backup(draft, account.map(RevocationOwner::Account), &dated(names, draft.now));
}

/// The same for revocations that have their times already.
pub(crate) fn keep_in_backup(
    draft: &mut Draft<'_>,
    owner: Option<RevocationOwner>,
    revocations: &[Revocation],
) {
    let has_owners = draft.state.format() >= OWNERSHIP_FORMAT;
    keep(draft, owner.filter(|_| has_owners), revocations);
    // They come in no order, so a full list may already be too new for them.
    enforce_new(draft, revocations);
}

/// Keeps an access key inactive in every copy, unless it is activated later.
pub(super) fn deactivate(draft: &mut Draft<'_>, key: &AccessKeyId) {
    revoke(draft, [deactivation(draft, key)]);
}

/// Returns the name of a revocation that deactivates `key` now.
pub(crate) fn deactivation(draft: &Draft<'_>, key: &AccessKeyId) -> AccessKeyId {
    let last = draft.state.revocation_table().last_mark(key);
    let at = last.map_or(draft.now, |last| last.at.max(draft.now));
    StatusMark { at, status: AccessKeyStatus::Inactive }.name(key)
}

/// Lifts the key's deactivations until now, including those that haven't arrived yet.
pub(super) fn lift_deactivations(draft: &mut Draft<'_>, key: &AccessKeyId) {
    let last = draft.state.revocation_table().last_mark(key);
    let at = last.map_or(draft.now, |last| last.at.plus(Duration::from_millis(1)).max(draft.now));
    revoke(draft, [StatusMark { at, status: AccessKeyStatus::Active }.name(key)]);
}

pub(super) fn dated(
    names: impl IntoIterator<Item = AccessKeyId>,
    at: Timestamp,
) -> Vec<Revocation> {
    names.into_iter().map(|id| Revocation { at, id }).collect()
}

/// Applies the revocations that an earlier storage format has only stored.
pub(crate) fn enforce_all(draft: &mut Draft<'_>) {
    enforce(draft, &[], draft.state.identities().shared_rows());
}

fn enforce_new(draft: &mut Draft<'_>, new: &[Revocation]) {
    let identities = draft.state.identities();
    let names = new.iter().map(|revocation| &revocation.id);
    // A mark may have a shortened ID. Only restores and rollbacks deactivate, so this scan is rare.
    if names.clone().filter_map(StatusMark::from_name).any(StatusMark::deactivates) {
        return enforce(draft, new, identities.shared_rows());
    }
    let affected = names.flat_map(|name| rows_that_depend_on(identities, name.as_str()));
    let session_keys = identities.session_keys().cloned().map(IdentityRow::SessionKey);
    enforce(draft, new, affected.chain(session_keys));
}

fn rows_that_depend_on(identities: &IdentityTable, id: &str) -> Vec<IdentityRow> {
    let mut rows = Vec::new();
    rows.extend(identities.access_key(id).cloned().map(IdentityRow::AccessKey));
    if let Some(user) = identities.user_by_id(id) {
        let keys = identities.access_keys_of(user.account, Some(&user.id));
        rows.extend(keys.cloned().map(IdentityRow::AccessKey));
        rows.push(IdentityRow::User(Arc::clone(user)));
    }
    if let Some(role) = identities.role_by_id(id) {
        let profiles = identities.instance_profiles_of(role, None);
        rows.extend(profiles.cloned().map(IdentityRow::InstanceProfile));
        rows.push(IdentityRow::Role(Arc::clone(role)));
    }
    rows
}

fn enforce(draft: &mut Draft<'_>, new: &[Revocation], rows: impl Iterator<Item = IdentityRow>) {
    let table = draft.state.revocation_table().with(new);
    for row in rows {
        let left = table.restrict(row.clone());
        if left.as_ref() != Some(&row) {
            draft.write_identity(row.id(), left);
        }
    }
}

/// Processes [`Message::Revoked`] and [`Message::RevokedFor`].
pub(crate) fn receive(
    draft: &mut Draft<'_>,
    from: &Region,
    owner: Option<RevocationOwner>,
    revocations: &[Revocation],
) {
    let state = draft.state;
    spread(draft, owner, revocations, Some(from));
    if state.reads_revocations(from) {
        return;
    }
    draft.put(Row::RevocationReader(from.clone()));
    send_all(draft, from);
    // An admission under an earlier version may have left keys outside of their sets.
    if draft.has_admitted(from) && !state.awaits(from) && state.resync(from).is_none() {
        resync::begin(draft, from, Scope::Everything);
    }
}

/// Sends all revocations, in at least one message.
pub(crate) fn send_all(draft: &mut Draft<'_>, to: &Region) {
    if draft.state.revocation_table().is_empty() {
        draft.send(to, Message::Revoked(Vec::new()));
    }
    send_ahead_of_copy(draft, to);
}

/// Sends all revocations and set-aside rows, if there are any. Both restrict whatever follows.
pub(crate) fn send_ahead_of_copy(draft: &mut Draft<'_>, to: &Region) {
    send_lists(draft, to);
    set_aside::send_all(draft, to);
}

/// Sends all revocations, if there are any.
pub(super) fn send_lists(draft: &mut Draft<'_>, to: &Region) {
    let table = draft.state.revocation_table();
    for owner in table.owners() {
        send(draft, to, owner, table.list_of(owner).iter());
    }
}

fn send<'a>(
    draft: &mut Draft<'_>,
    to: &Region,
    owner: Option<RevocationOwner>,
    list: impl Iterator<Item = &'a Revocation>,
) {
    let revocations: Vec<Revocation> = list.cloned().collect();
    for part in revocations.chunks(PER_MESSAGE) {
        draft.send(to, Message::revoked(owner, part.to_vec()));
    }
}

fn spread(
    draft: &mut Draft<'_>,
    stated_owner: Option<RevocationOwner>,
    revocations: &[Revocation],
    except: Option<&Region>,
) {
    let state = draft.state;
    let new = keep(draft, stated_owner, revocations);
    for region in state.other_regions().filter(|region| Some(*region) != except) {
        for (owner, list) in &new {
            send(draft, region, *owner, list.iter());
        }
    }
    if state.format() >= OWNERSHIP_FORMAT {
        enforce_new(draft, &new.into_values().flatten().collect::<Vec<_>>());
    }
    for Revocation { id, .. } in revocations {
        if state.identities().access_key(id.as_str()).is_none() {
            continue;
        }
        let row = IdentityRowId::AccessKey(id.clone());
        if state.identities().is_home(state.region()) && state.identity_record().is_none() {
            draft.delete_identity(row); // Regions of earlier versions read only this message
        } else if state.format() < OWNERSHIP_FORMAT {
            draft.changes.push(Change::Delete(RowId::Identity(row)));
        }
    }
}

/// Stores revocations, each in its owner's list. Returns those that were added.
fn keep(
    draft: &mut Draft<'_>,
    stated_owner: Option<RevocationOwner>,
    revocations: &[Revocation],
) -> Lists {
    let state = draft.state;
    // A time in the future would keep a row from being dropped, and displace later ones.
    let latest = latest_plausible_time(draft);
    let unknown: BTreeMap<&AccessKeyId, Timestamp> = revocations
        .iter()
        .filter(|given| !state.is_revoked(&given.id))
        .map(|given| (&given.id, given.at.min(latest)))
        .collect();
    let mut lists = Lists::new();
    for (id, at) in unknown {
        let (owner, at) = place_of(state, id, at);
        lists.entry(owner.or(stated_owner)).or_default().insert(Revocation { at, id: id.clone() });
    }
    lists.into_iter().map(|(owner, new)| (owner, extend_list(draft, owner, new))).collect()
}

/// Returns a new revocation's owner, if the rows here show it, and its time in that owner's list.
fn place_of(
    state: &RegionState,
    name: &AccessKeyId,
    at: Timestamp,
) -> (Option<RevocationOwner>, Timestamp) {
    if state.format() < OWNERSHIP_FORMAT {
        return (None, at);
    }
    if let Some(owner) = owner_of(state.identities(), name.as_str()) {
        // However late a deletion arrives, a full list must not drop it before it takes effect.
        let list = state.revocation_table().list_of(Some(owner));
        let end = list.get_max().map_or(at, |newest| newest.at.plus(Duration::from_millis(1)));
        return (Some(owner), at.max(end));
    }
    match StatusMark::with_key(name) {
        Some((_, key)) => (owner_of(state.identities(), key), at),
        None => (is_about_session_keys(name).then_some(RevocationOwner::Cluster), at),
    }
}

fn owner_of(identities: &IdentityTable, id: &str) -> Option<RevocationOwner> {
    let of_key = identities.access_key(id).map(|key| key.account);
    let of_user = identities.user_by_id(id).map(|user| user.account);
    let of_role = identities.role_by_id(id).map(|role| role.account);
    of_key.or(of_user).or(of_role).map(RevocationOwner::Account)
}

/// Drops the oldest revocations above the limit, and returns those that were added.
fn extend_list(
    draft: &mut Draft<'_>,
    owner: Option<RevocationOwner>,
    mut new: BTreeSet<Revocation>,
) -> BTreeSet<Revocation> {
    let list = draft.state.revocation_table().list_of(owner);
    let excess = (list.len() + new.len()).saturating_sub(REVOCATIONS);
    let oldest: BTreeSet<Revocation> =
        list.iter().take(excess).chain(new.iter().take(excess)).cloned().collect();
    let row = |revocation| match owner {
        Some(owner) => Row::OwnedRevocation((owner, revocation)),
        None => Row::Revocation(revocation),
    };
    for dropped in oldest.into_iter().take(excess) {
        if !new.remove(&dropped) {
            draft.changes.push(Change::Delete(row(dropped).id()));
        }
    }
    draft.changes.extend(new.iter().cloned().map(row).map(Change::Put));
    new
}

/// Even if this Region's clock is behind, a cutoff must retire the session keys that are here.
fn latest_plausible_time(draft: &Draft<'_>) -> Timestamp {
    let keys = draft.state.identities().session_keys();
    let keys = keys.filter(|_| draft.state.format() >= OWNERSHIP_FORMAT);
    keys.map(|key| key.created_at.plus(Duration::from_millis(1))).fold(draft.now, Timestamp::max)
}

/// Returns the names of the session keys that a cutoff has retired here, but not in the sender.
pub(super) fn retired_names<'a>(
    state: &RegionState,
    sent: impl Iterator<Item = &'a IdentityRow>,
) -> Vec<AccessKeyId> {
    let cutoff = state.revocation_table().session_cutoff();
    let retired = sent.filter_map(|row| {
        let IdentityRow::SessionKey(key) = row else { return None };
        (key.created_at < cutoff).then(|| name_of_session_key(key.id))
    });
    retired.collect()
}

/// Refuses the session tokens that were issued until `until`.
pub(crate) fn end_sessions(draft: &mut Draft<'_>, until: Timestamp) -> CommandResult {
    if !draft.state.has_ended_session(until) {
        draft.put(Row::SessionsEnded(until));
    }
    CommandResult::Nothing
}
