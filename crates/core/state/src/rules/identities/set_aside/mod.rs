//! [Set-aside rows](crate::records::set_aside): what a newer copy discards is kept in every Region
//! until somebody decides about it.
//!
//! | module | content |
//! |---|---|
//! | `listing` | which rows a Region keeps when its copy is replaced |
//! | `takeover` | changes that needn't be kept, because nobody was told that they had succeeded |
//! | `decision` | putting rows back, and dismissing them |
//! | `edits` | making later changes to the set-aside rows too |
//!
//! This module spreads rows and decisions. As with revocations, a Region passes on what is new to
//! it, and sends everything with a copy. Digests repair the rest, for example after an upgrade.
//!
//! Always true: a set-aside row reaches the identities only through an operator's decision. So any
//! Region may list one. A Region whose copy contains a decision's change knows that decision.

pub(super) mod decision;
mod edits;
pub(super) mod listing;
mod takeover;

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_crypto::SealedSecret;
use meridian_model::Region;

use crate::draft::Draft;
use crate::quotas::{SET_ASIDE_BYTES, SET_ASIDE_DECISIONS, SET_ASIDE_ORIGINS, SET_ASIDE_ROWS};
use crate::records::ownership::Rank;
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::records::set_aside::{SetAsideId, SetAsideKey, SetAsideMessage, SetAsideRow};
use crate::rules::identities::ROW_LEN_MAX;
use crate::rules::identities::receiving::is_transferring;
use crate::tables::region_state::RegionState;
use crate::tables::set_aside::{DECISIONS_PER_MESSAGE, encoded_len};
use crate::tables::storage::Table;

/// The room for a [`Listing`](crate::records::set_aside::Listing), in addition to its row.
const LISTING_LEN_MAX: usize = 1_024;

/// No digest is sent while this many messages are waiting.
const BACKLOG_MAX: usize = 100;

/// Processes a message that has no secret.
pub(super) fn receive(draft: &mut Draft<'_>, from: &Region, message: &SetAsideMessage) {
    let state = draft.state;
    if !state.has_rules_of_format_16() {
        return;
    }
    match message {
        // An access key comes with a secret that is sealed for this Region.
        SetAsideMessage::Listed(_, Some(IdentityRow::AccessKey(_))) => {}
        SetAsideMessage::Listed(listing, version) => {
            receive_row(draft, from, SetAsideRow::new(listing.clone(), version.clone()));
        }
        SetAsideMessage::Decided(rank, ids) => {
            // A decision lifts a restriction, so it takes the same trust as a change.
            let may_change = state.identities().is_home(from) || is_transferring(state, from);
            if may_change || !state.requires_signed_promotions() {
                note_decisions(draft, rank, ids.iter().copied(), Some(from));
            }
        }
        SetAsideMessage::Digest(digest) => {
            if *digest != state.set_aside_table().digest() && !has_backlog(state, from) {
                send_all(draft, from);
                draft.send(from, SetAsideMessage::Ask.into());
            }
        }
        SetAsideMessage::Ask => {
            if !has_backlog(state, from) {
                send_all(draft, from);
            }
        }
    }
}

/// Processes a set-aside access key whose secret was sealed for this Region.
pub(super) fn receive_key(
    draft: &mut Draft<'_>,
    from: &Region,
    key: &SetAsideKey,
    sealed: &SealedSecret,
) {
    if draft.state.has_rules_of_format_16() {
        let version = key.clone().row(sealed.clone());
        receive_row(draft, from, SetAsideRow::new(key.listing.clone(), Some(version)));
    }
}

fn receive_row(draft: &mut Draft<'_>, from: &Region, row: SetAsideRow) {
    if is_plausible(&row) && has_room(draft.state, &row) {
        keep(draft, row, Some(from));
    }
}

fn is_plausible(row: &SetAsideRow) -> bool {
    let listing = &row.listing;
    let matches_listing = row.version.as_ref().is_none_or(|version| {
        version.id() == listing.row && version.account().is_none_or(|it| it == listing.account)
    });
    matches_listing
        && can_be_set_aside(&listing.row, row.version.is_none())
        && encoded_len(row) <= ROW_LEN_MAX + LISTING_LEN_MAX
}

/// The deletion of a user, role or access key is a revocation, which no copy undoes. If a discarded
/// copy lacks one of those, it is older than that row, and must not lock its owner out.
const fn can_be_set_aside(id: &IdentityRowId, is_deletion: bool) -> bool {
    match id {
        IdentityRowId::Regions | IdentityRowId::SessionKey(_) => false,
        IdentityRowId::User(_) | IdentityRowId::Role(_) | IdentityRowId::AccessKey(_) => {
            !is_deletion
        }
        IdentityRowId::Group(_)
        | IdentityRowId::Policy(_)
        | IdentityRowId::PolicyVersion(..)
        | IdentityRowId::InstanceProfile(_)
        | IdentityRowId::AccountAlias(_)
        | IdentityRowId::OidcProvider(..)
        | IdentityRowId::Membership(_)
        | IdentityRowId::ControlPolicy(..)
        | IdentityRowId::UnitPolicy(..) => true,
    }
}

/// The sender keeps a row that finds no room here, and a digest fetches it after a decision has
/// made room.
fn has_room(state: &RegionState, row: &SetAsideRow) -> bool {
    let table = state.set_aside_table();
    let origins = table.origins(row.listing.restricted());
    state.set_aside().len() < SET_ASIDE_ROWS
        && table.bytes() < SET_ASIDE_BYTES
        && origins.filter(|origin| **origin != row.listing.origin).count() < SET_ASIDE_ORIGINS
}

/// Stores a row and passes it on, unless it is known or settled already.
fn keep(draft: &mut Draft<'_>, mut row: SetAsideRow, except: Option<&Region>) {
    let state = draft.state;
    if is_settled(state, &row) {
        return;
    }
    if let Some(known) = state.set_aside_table().get(&row.id) {
        if known.listing.position >= row.listing.position {
            return;
        }
        // The ID doesn't cover the secret, so a later message must not replace it.
        row.version.clone_from(&known.version);
    }
    for to in state.other_regions().filter(|to| Some(*to) != except) {
        draft.send(to, row.message());
    }
    draft.put(Row::SetAside(Arc::new(row)));
}

/// Returns whether a row has been decided, or can never come back because it is revoked.
fn is_settled(state: &RegionState, row: &SetAsideRow) -> bool {
    let decision = state.set_aside_decisions().get(&row.id);
    decision.is_some_and(|(_, rank)| state.has_decision(rank))
        || row.version.clone().is_some_and(|version| state.restrict(version).is_none())
}

/// Returns whether `change` can settle rows.
pub(crate) const fn depends_on(change: &Change) -> bool {
    matches!(
        change,
        Change::Put(Row::IdentityRecord(_) | Row::Revocation(_) | Row::OwnedRevocation(_))
    )
}

/// Returns the deletions of the rows that are settled.
pub(crate) fn settled_rows(state: &RegionState) -> Vec<Change> {
    let settled = state.set_aside().filter(|row| is_settled(state, row));
    settled.map(|row| Change::Delete(RowId::SetAside(row.id))).collect()
}

/// Stores decisions, and passes the new ones on. Call it once per command.
fn note_decisions(
    draft: &mut Draft<'_>,
    rank: &Rank,
    ids: impl Iterator<Item = SetAsideId>,
    except: Option<&Region>,
) {
    let state = draft.state;
    if state.discards_decision(rank) {
        return;
    }
    let known = state.set_aside_decisions();
    // The lowest rank wins, so that a rank which no copy reaches can't block the real decision. One
    // that was discarded must not block it either.
    let is_new = |id: &SetAsideId| {
        known.get(id).is_none_or(|(_, earlier)| rank < earlier || state.discards_decision(earlier))
    };
    let new: BTreeSet<SetAsideId> = ids.filter(is_new).collect();
    let new: Vec<SetAsideId> = new.into_iter().collect();
    for id in &new {
        draft.put(Row::SetAsideDecision((*id, rank.clone())));
        if state.has_decision(rank) && state.set_aside_table().get(id).is_some() {
            draft.changes.push(Change::Delete(RowId::SetAside(*id)));
        }
    }
    let kept = drop_oldest_decisions(draft, rank, new);
    for to in state.other_regions().filter(|to| Some(*to) != except) {
        for part in kept.chunks(DECISIONS_PER_MESSAGE) {
            draft.send(to, SetAsideMessage::Decided(rank.clone(), part.to_vec()).into());
        }
    }
}

/// Returns those of the `new` decisions that stay. Passing on the others would never end.
fn drop_oldest_decisions(
    draft: &mut Draft<'_>,
    rank: &Rank,
    new: Vec<SetAsideId>,
) -> Vec<SetAsideId> {
    let known = draft.state.set_aside_decisions();
    if known.len() + new.len() <= SET_ASIDE_DECISIONS {
        return new;
    }
    let mut kept: BTreeSet<SetAsideId> = new.into_iter().collect();
    let others = known.values().filter(|(id, _)| !kept.contains(id)).map(|(id, at)| (at, *id));
    let mut all: Vec<_> = others.chain(kept.iter().map(|id| (rank, *id))).collect();
    all.sort();
    for (_, id) in all.iter().rev().skip(SET_ASIDE_DECISIONS) {
        kept.remove(id);
        draft.changes.push(Change::Delete(RowId::SetAsideDecision(*id)));
    }
    kept.into_iter().collect()
}

/// Sends all rows and decisions, if there are any.
pub(super) fn send_all(draft: &mut Draft<'_>, to: &Region) {
    for message in draft.state.set_aside_messages() {
        draft.send(to, message);
    }
}

/// Lets `to` compare its undecided rows with those here, if there are any.
pub(crate) fn send_digest(draft: &mut Draft<'_>, to: &Region) {
    let state = draft.state;
    let is_linked = state.other_regions().any(|region| region == to);
    if state.set_aside().len() > 0 && is_linked && !has_backlog(state, to) {
        draft.send(to, SetAsideMessage::Digest(state.set_aside_table().digest()).into());
    }
}

fn has_backlog(state: &RegionState, to: &Region) -> bool {
    state.outbox_for(to).nth(BACKLOG_MAX).is_some()
}
