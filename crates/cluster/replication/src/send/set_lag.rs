//! Replication lag of one key: the messages about it that another Region has not acknowledged yet.
//!
//! The lag is computed from the outbox. Messages that are acknowledged but not yet removed from it
//! are skipped.

use meridian_model::{KeyId, Region, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::messages::{Message, ReplicaAnswer};

use crate::link::context::{Link, LinkContext};

/// Replication lag of one key to another Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyLag {
    /// The other Region.
    pub peer: Region,
    /// True if this node is the leader and has a session with that Region.
    pub connected: bool,
    /// Number of messages about the key that are not acknowledged.
    pub unacknowledged: u64,
    /// Commit time of the oldest of them; `None` if there are none.
    pub since: Option<Timestamp>,
}

/// Returns the lag of `key_id` on `link`. Reads the whole outbox for that Region.
pub(crate) fn of_key(state: &RegionState, link: &Link, key_id: KeyId) -> KeyLag {
    let (connected, last_acked) = {
        let status = link.status_watch.outgoing.borrow();
        (status.connected, status.last_acked)
    };
    let about_it = state
        .outbox_after(&link.peer, last_acked)
        .filter(|row| key_of(&row.message) == Some(key_id));
    let mut lag = KeyLag { peer: link.peer.clone(), connected, unacknowledged: 0, since: None };
    for row in about_it {
        lag.unacknowledged += 1;
        lag.since = lag.since.or(Some(row.committed_at));
    }
    lag
}

/// Returns whether all Regions of the set of `key_id`, except `except`, have acknowledged
/// everything that was committed here until `committed_at`. Messages are in the order of their
/// commits, so the oldest one that is not acknowledged is sufficient.
pub(crate) fn is_acknowledged_by_others(
    site: &LinkContext,
    state: &RegionState,
    key_id: KeyId,
    committed_at: Timestamp,
    except: &Region,
) -> bool {
    let Some(set) = state.key(key_id).and_then(|key| key.multi_region.as_ref()) else {
        return false;
    };
    let mut others = set.regions().filter(|region| *region != site.region() && *region != except);
    others.all(|region| {
        let last_acked =
            site.link(region).map_or(0, |link| link.status_watch.outgoing.borrow().last_acked);
        let waiting = state.outbox_after(region, last_acked).next();
        waiting.is_none_or(|row| row.committed_at > committed_at)
    })
}

/// Returns the key that a message refers to; `None` for messages about other resources.
pub(crate) fn key_of(message: &Message) -> Option<KeyId> {
    match message {
        Message::CreateReplica(replica)
        | Message::CreateImportedReplica { replica, .. }
        | Message::Adopt { replica, .. } => Some(replica.membership.key_id),
        Message::TransferMaterial(reference)
        | Message::MaterialInstalled(reference)
        | Message::VersionFound { reference, .. } => Some(reference.key_id),
        Message::SetMembership(membership) | Message::PrimaryChanged(membership) => {
            Some(membership.key_id)
        }
        Message::KeySet(message) => message.key_id(),
        Message::SetRotation(rotation) => Some(rotation.key_id),
        Message::HandOver(hand_over) => Some(hand_over.membership.key_id),
        Message::ReplicaCreated(key_id)
        | Message::ReplicaDeleted(key_id)
        | Message::ReplicaRefused { key_id, .. }
        | Message::ReplicaAnswer(ReplicaAnswer { key_id, .. })
        | Message::MemberUnknown { key_id, .. }
        | Message::WhoLeads(key_id)
        | Message::HandOverRefused { key_id, .. }
        | Message::ReplicaMissing { key_id, .. } => Some(*key_id),
        _ => None,
    }
}
