//! Delivery of messages between Regions: order, acknowledgement and dispatch.
//!
//! A message is in the outbox from the commit that caused it until the other Region has applied it.
//! The messages of one link are applied in order, each once. Repeated and early messages have no
//! effect.

use meridian_model::{Region, Timestamp};

use crate::draft::{CommandResult, Draft};
use crate::records::command::Arrival;
use crate::records::groups::GroupId;
use crate::records::key_sets::SetMessage;
use crate::records::links::LinkCursor;
use crate::records::messages::{Delivered, Message};
use crate::records::rows::{Change, RowId};
use crate::rules::key_sets::{digests, legacy, receiving, resync, signed_promotions, survey};
use crate::rules::{identities, plans};

/// Applies a message, unless its sender was replaced while the command waited for its commit.
pub(crate) fn apply_arrival(
    draft: &mut Draft<'_>,
    sender: GroupId,
    Arrival { from, sequence, committed_at, message }: &Arrival,
) -> CommandResult {
    if draft.state.peer_group(from).is_some_and(|accepted| accepted.group != sender) {
        return CommandResult::Nothing;
    }
    apply_message(draft, from, *sequence, *committed_at, message)
}

/// Applies message number `sequence` of `from`, if it is the next one.
pub(crate) fn apply_message(
    draft: &mut Draft<'_>,
    from: &Region,
    sequence: u64,
    committed_at: Timestamp,
    message: &Delivered,
) -> CommandResult {
    let cursor = draft.cursor(from);
    let is_resync = matches!(message, Delivered::Plain(Message::Resync { page: 0 }));
    let is_next = sequence.checked_sub(1) == Some(cursor.last_applied);
    let ends_gap = is_resync && sequence > cursor.last_applied;
    if !is_next && !ends_gap {
        // Already applied, or too early. The sender receives the cursor and continues from there.
        return CommandResult::Nothing;
    }
    draft.put_cursor(
        from,
        LinkCursor { last_applied: sequence, last_applied_committed_at: committed_at, ..cursor },
    );
    if !is_next {
        plans::standby::leave(draft, from);
        survey::note_gap(draft, from, cursor.last_applied_committed_at);
    }
    match message {
        Delivered::Material { reference, sealed } if draft.state.has_set_records() => {
            receiving::material(draft, from, reference, sealed);
        }
        Delivered::Material { reference, sealed } => {
            legacy::membership::install_material(draft, from, reference, sealed);
        }
        Delivered::Secret { reference, sealed } => {
            identities::receiving::secret(draft, from, reference, sealed);
        }
        Delivered::Plain(message) => receive(draft, from, message),
    }
    CommandResult::Nothing
}

/// Applies a message without material or secret.
fn receive(draft: &mut Draft<'_>, from: &Region, message: &Message) {
    match message {
        Message::SignedPromotion(promotion) => {
            signed_promotions::keep(draft, std::slice::from_ref(promotion));
        }
        Message::Resync { page } => resync::resync(draft, from, *page),
        Message::Digest(digest) => digests::compare(draft, from, digest),
        Message::Differs(what) => digests::differs(draft, from, what),
        Message::KeyDigests(keys) => digests::compare_keys(draft, from, keys),
        Message::HomeMoved(forced) => identities::legacy::home::moved(draft, from, forced),
        Message::Identity(message) => identities::receiving::message(draft, from, message),
        Message::IdentityRefused(lost) => identities::lost::record(draft, [lost.clone()]),
        Message::IdentityReport(message) => {
            let (report, purpose) = &**message;
            identities::receiving::report(draft, from, report, purpose);
        }
        Message::TimelinePage(page) => identities::receiving::timeline_page(draft, from, page),
        Message::IdentitiesComplete => identities::receiving::complete(draft, from),
        Message::Revoked(list) => identities::revocations::receive(draft, from, None, list),
        Message::RevokedFor(owner, list) => {
            identities::revocations::receive(draft, from, Some(*owner), list);
        }
        Message::Plan(message) => plans::receive(draft, from, message),
        Message::KeySet(message) if draft.state.has_set_records() => {
            receiving::message(draft, from, message);
        }
        Message::Rejoin { reference, .. } if draft.state.has_set_records() => {
            receiving::proof(draft, from, reference);
        }
        Message::MemberUnknown { key_id, region, .. } if draft.state.has_set_records() => {
            receiving::message(draft, from, &SetMessage::Introduce(*key_id, region.clone()));
        }
        Message::CreateReplica(_)
        | Message::CreateImportedReplica { .. }
        | Message::SetMembership(_)
        | Message::ReplicaCreated(_)
        | Message::ReplicaRefused { .. }
        | Message::ReplicaDeleted(_)
        | Message::ReplicaLost(_)
        | Message::SetRotation(_)
        | Message::MaterialInstalled(_)
        | Message::HandOver(_)
        | Message::HandOverRefused { .. }
        | Message::PrimaryChanged(_)
        | Message::ReplicaMissing { .. }
        | Message::ReplicaAnswer(_)
        | Message::MemberUnknown { .. }
        | Message::WhoLeads(_)
        | Message::Holds(_)
        | Message::Wants(_)
        | Message::Adopt { .. }
        | Message::VersionFound { .. }
        | Message::Rejoin { .. } => legacy::receive(draft, from, message),
        // Never delivered like this: material is delivered sealed, and events stay in their Region.
        Message::TransferMaterial(_)
        | Message::KeySet(_)
        | Message::KeyDeleted { .. }
        | Message::KeyRotated(_)
        | Message::KeySynchronized { .. }
        | Message::PrimaryUpdated(_)
        | Message::ImportedMaterialExpired { .. }
        | Message::PrimaryForced(_)
        | Message::ChangeLost(_)
        | Message::Diverged(_)
        | Message::KeyReplicated { .. }
        | Message::IdentityLost(_) => {}
    }
}

/// Removes the messages for `to` up to number `through` from the outbox. The session that proposes
/// this has checked the position of `to`.
pub(crate) fn acknowledge_outbox(
    draft: &mut Draft<'_>,
    to: &Region,
    through: u64,
) -> CommandResult {
    let done: Vec<RowId> = draft
        .state
        .outbox_for(to)
        .take_while(|row| row.sequence <= through)
        .map(|row| RowId::Outbox(to.clone(), row.sequence))
        .collect();
    draft.changes.extend(done.into_iter().map(Change::Delete));
    resync::forget_dropped(draft, to);
    resync::send_next_page(draft, to, through);
    CommandResult::Nothing
}
