//! The rules of 0.3.0 for key sets. They are frozen, because old Raft logs must replay to the same
//! bytes. A converted Region uses them only for a request for a replica that was still queued.
//! [`cancellations`] has the rules of 0.4.0 that have been replaced since.

pub(super) mod cancellations;
pub(super) mod digests;
pub(super) mod failover;
mod fencing;
pub(super) mod imports;
pub(super) mod membership;
pub(super) mod primary;
pub(super) mod rejoining;
pub(super) mod resync;
pub(super) mod shared_rotation;
mod signed_promotions;

use meridian_model::Region;

use crate::draft::Draft;
use crate::records::keys::MultiRegion;
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::rules::key_sets::FIRST_EPOCH;
use crate::rules::plans;
use crate::tables::region_state::RegionState;

/// The version becomes the position in the first record. An upgraded Region leaves it alone until
/// its admission is complete, so that an old backup never outranks the Regions that have switched.
fn count_change(state: &RegionState, set: &mut MultiRegion) {
    if state.format() < OWNERSHIP_FORMAT || !state.awaits_admission() {
        set.version += 1;
    }
}

/// Processes a message that only these rules send.
///
/// After the switch it is skipped, because its sender sends all its sets when it
/// switches too. Only the request for a new replica has something that those copies lack.
pub(super) fn receive(draft: &mut Draft<'_>, from: &Region, message: &Message) {
    let state = draft.state;
    let creates_key = matches!(
        message,
        Message::CreateReplica(replica) | Message::CreateImportedReplica { replica, .. }
            if state.key(replica.membership.key_id).is_none()
    );
    if state.has_set_records() {
        plans::standby::leave(draft, from);
    }
    if creates_key || !state.has_set_records() {
        apply(draft, from, message);
    }
}

fn apply(draft: &mut Draft<'_>, from: &Region, message: &Message) {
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
            membership::replica_missing(draft, from, *key_id, FIRST_EPOCH);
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
        Message::MemberUnknown { key_id, region, hops }
            if signed_promotions::may_report_members(draft.state, *key_id, from) =>
        {
            fencing::member_unknown(draft, *key_id, region, *hops);
        }
        Message::WhoLeads(key_id) => {
            rejoining::report_missing(draft, from, *key_id);
            signed_promotions::report_current_primary(draft, from, *key_id);
        }
        Message::Holds(held) => resync::holds(draft, from, held),
        Message::Wants(wanted) => resync::wants(draft, from, wanted),
        Message::Adopt { replica, versions } => {
            membership::join_set(draft, from, replica, versions);
        }
        Message::VersionFound { reference, rotated } => {
            fencing::version_found(draft, from, reference, *rotated);
        }
        Message::Rejoin { reference, .. } => rejoining::receive(draft, from, reference),
        _ => {}
    }
}
