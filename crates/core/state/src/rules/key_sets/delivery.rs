//! Delivery of messages between Regions: order, acknowledgement and dispatch.
//!
//! A message is in the outbox from the commit that caused it until the other Region has applied it.
//! The messages of one link are applied in order, each once. Repeated and early messages have no
//! effect.

use meridian_model::{Region, Timestamp};

use crate::draft::{CommandResult, Draft};
use crate::records::links::LinkCursor;
use crate::records::messages::{Delivered, Message};
use crate::records::rows::{Change, RowId};
use crate::rules::key_sets::{
    digests, fencing, membership, primary, rejoining, resync, shared_rotation, signed_promotions,
};
use crate::rules::{identities, plans};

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
    }
    match message {
        Delivered::Material { reference, sealed } => {
            membership::install_material(draft, from, reference, sealed);
        }
        Delivered::Secret { reference, sealed } => {
            identities::receiving::secret(draft, from, reference, sealed);
        }
        Delivered::Plain(message) => receive(draft, from, message),
    }
    CommandResult::Nothing
}

/// Applies a message without material or secret.
#[allow(clippy::too_many_lines)] // one arm for each message
fn receive(draft: &mut Draft<'_>, from: &Region, message: &Message) {
    match message {
        Message::CreateReplica(replica) => {
            membership::create_replica(draft, from, replica, &[]);
        }
        Message::CreateImportedReplica { replica, versions } => {
            membership::create_imported_replica(draft, from, replica, versions);
        }
        Message::SetMembership(membership) => membership::set_membership(draft, from, membership),
        Message::ReplicaCreated(key_id) => {
            rejoining::report_missing(draft, from, *key_id);
            membership::on_first_epoch_answer(draft, from, *key_id, None);
        }
        // A replica is refused only while it is reserved. During that time, only a forced failover
        // changes the primary.
        Message::ReplicaRefused { key_id, code } => {
            membership::on_first_epoch_answer(draft, from, *key_id, Some(*code));
        }
        Message::ReplicaDeleted(key_id) => {
            membership::replica_missing(draft, from, *key_id, membership::FIRST_EPOCH);
        }
        Message::ReplicaLost(key_id) => membership::replica_lost(draft, from, *key_id),
        Message::SetRotation(shared) => shared_rotation::set_rotation(draft, from, shared),
        Message::MaterialInstalled(reference) => {
            shared_rotation::material_installed(draft, from, reference);
        }
        Message::HandOver(hand_over) => primary::accept_role(draft, from, hand_over),
        Message::HandOverRefused { key_id, epoch } => {
            primary::reclaim_role(draft, from, *key_id, *epoch);
        }
        Message::PrimaryChanged(membership) => primary::on_primary_changed(draft, from, membership),
        Message::ReplicaMissing { key_id, epoch } => {
            rejoining::note_missing(draft, from, *key_id);
            membership::replica_missing(draft, from, *key_id, *epoch);
        }
        Message::ReplicaAnswer(answer) => {
            rejoining::report_missing(draft, from, answer.key_id);
            membership::replica_answered(draft, from, answer);
        }
        Message::MemberUnknown { key_id, region, hops } => {
            if signed_promotions::may_report_members(draft.state, *key_id, from) {
                fencing::member_unknown(draft, *key_id, region, *hops);
            }
        }
        Message::WhoLeads(key_id) => {
            rejoining::report_missing(draft, from, *key_id);
            signed_promotions::report_current_primary(draft, from, *key_id);
        }
        Message::SignedPromotion(promotion) => {
            signed_promotions::keep(draft, std::slice::from_ref(promotion));
        }
        Message::Resync { page } => resync::resync(draft, from, *page),
        Message::Holds(held) => resync::holds(draft, from, held),
        Message::Wants(wanted) => resync::wants(draft, from, wanted),
        Message::Digest(digest) => digests::compare(draft, from, digest),
        Message::Differs(what) => digests::differs(draft, from, what),
        Message::KeyDigests(keys) => digests::compare_keys(draft, from, keys),
        Message::HomeMoved(forced) => identities::legacy::home::moved(draft, from, forced),
        Message::Adopt { replica, versions } => {
            membership::join_set(draft, from, replica, versions);
        }
        Message::VersionFound { reference, rotated } => {
            fencing::version_found(draft, from, reference, *rotated);
        }
        Message::Identity(message) => identities::receiving::message(draft, from, message),
        Message::IdentityRefused(lost) => identities::lost::record(draft, [lost.clone()]),
        Message::IdentityReport(message) => {
            let (report, purpose) = &**message;
            identities::receiving::report(draft, from, report, purpose);
        }
        Message::IdentitiesComplete => identities::receiving::complete(draft, from),
        Message::Revoked(revocations) => identities::revocations::receive(draft, from, revocations),
        Message::Rejoin { reference, .. } => rejoining::receive(draft, from, reference),
        Message::Plan(message) => plans::receive(draft, from, message),
        // Never delivered like this: material is delivered sealed, and events stay in their Region.
        Message::TransferMaterial(_)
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

/// Removes the messages for `to` up to number `through` from the outbox.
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
    resync::send_next_page(draft, to, through);
    CommandResult::Nothing
}
