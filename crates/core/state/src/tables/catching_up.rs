//! What a Region needs from the others before it serves clients: their revocations and identities.

use meridian_model::Region;

use crate::records::messages::Message;
use crate::records::ownership::Record;
use crate::records::resync::RemainingKeys;
use crate::tables::region_state::RegionState;

/// Where revocations and identities are among the messages that wait for another Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessBacklog {
    /// The number of messages that follow the last one about access.
    pub later_messages: u64,
    /// True if a resynchronization has yet to put revocations or identities into the outbox.
    pub has_more: bool,
    /// The number of other messages that the receiver has to apply before it has all of them.
    pub delaying_messages: u64,
}

impl RegionState {
    /// Returns where revocations and identities are in the outbox for `to`. This reads all of it.
    #[must_use]
    pub fn access_backlog(&self, to: &Region) -> AccessBacklog {
        // Revocations are part of the first page of keys.
        let has_more = self.resync(to).is_some_and(|progress| {
            progress.identities.is_some() || progress.keys == Some(RemainingKeys::All)
        });
        let mut backlog = AccessBacklog { later_messages: 0, has_more, delaying_messages: 0 };
        for row in self.outbox_for(to) {
            if is_about_access(&row.message) {
                backlog.delaying_messages += backlog.later_messages;
                backlog.later_messages = 0;
            } else {
                backlog.later_messages += 1;
            }
        }
        if has_more {
            backlog.delaying_messages += backlog.later_messages;
        }
        backlog
    }

    /// Returns whether the identities here contain every change in the copy with this record. A
    /// higher rank isn't enough: after a promotion, that Region has yet to set its changes aside.
    #[must_use]
    pub fn has_identities_of(&self, record: &Record) -> bool {
        let lacks_changes =
            self.identity_record().is_some_and(|own| record.changes_missing_from(own) > 0);
        !self.is_replaced_by(record) && !lacks_changes
    }

    /// Returns whether this Region was restored, and must not serve until `region` admits it.
    #[must_use]
    pub fn is_held_for(&self, region: &Region) -> bool {
        self.tables.restore_hold.is_some() && self.awaits(region)
    }

    /// Returns whether this Region has yet to share identities with any cluster. Whatever it has,
    /// it has made up itself.
    #[must_use]
    pub fn is_new_region(&self) -> bool {
        let is_from_old_release =
            self.has_unranked_identities() || (self.began_at().is_some() && !self.is_converted());
        self.identity_record().is_none() && !is_from_old_release
    }
}

/// Returns whether a message can change who has access, or announces one that does.
const fn is_about_access(message: &Message) -> bool {
    match message {
        Message::Identity(_)
        | Message::HomeMoved(_)
        | Message::Revoked(_)
        | Message::RevokedFor(..)
        | Message::IdentityReport(_)
        | Message::TimelinePage(_)
        | Message::IdentitiesComplete => true,
        Message::CreateReplica(_)
        | Message::TransferMaterial(_)
        | Message::SetMembership(_)
        | Message::ReplicaCreated(_)
        | Message::ReplicaRefused { .. }
        | Message::ReplicaDeleted(_)
        | Message::KeyDeleted { .. }
        | Message::SetRotation(_)
        | Message::MaterialInstalled(_)
        | Message::KeyRotated(_)
        | Message::KeySynchronized { .. }
        | Message::HandOver(_)
        | Message::HandOverRefused { .. }
        | Message::PrimaryChanged(_)
        | Message::ReplicaMissing { .. }
        | Message::PrimaryUpdated(_)
        | Message::CreateImportedReplica { .. }
        | Message::ImportedMaterialExpired { .. }
        | Message::ReplicaAnswer(_)
        | Message::MemberUnknown { .. }
        | Message::Adopt { .. }
        | Message::VersionFound { .. }
        | Message::PrimaryForced(_)
        | Message::ChangeLost(_)
        | Message::Resync { .. }
        | Message::Holds(_)
        | Message::Wants(_)
        | Message::Digest(_)
        | Message::Differs(_)
        | Message::KeyDigests(_)
        | Message::Diverged(_)
        | Message::KeyReplicated { .. }
        | Message::IdentityRefused(_)
        | Message::IdentityLost(_)
        | Message::SignedPromotion(_)
        | Message::WhoLeads(_)
        | Message::Rejoin { .. }
        | Message::Plan(_)
        | Message::ReplicaLost(_)
        | Message::KeySet(_) => false,
    }
}
