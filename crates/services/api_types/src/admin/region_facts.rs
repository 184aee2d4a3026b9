//! Reads what an admission needs from a Region's status.

use std::collections::BTreeSet;

use meridian_model::{Region, Timestamp};
use meridian_state::operator::admission::RegionFacts;
use meridian_state::records::links::DroppedMessages;
use meridian_state::records::ownership::Record;

use crate::admin::RegionStatus;

impl RegionFacts for RegionStatus {
    fn was_restored(&self) -> bool {
        self.recovery.ticket.is_some()
    }

    fn sent_before_restore(&self, region: &Region) -> Option<&DroppedMessages> {
        self.recovery.sent_before_restore.iter().find(|sent| sent.to == *region)
    }

    fn awaited(&self) -> BTreeSet<&Region> {
        self.recovery.awaited.iter().collect()
    }

    fn refused_by(&self) -> BTreeSet<&Region> {
        self.links.iter().filter(|link| link.needs_admission).map(|link| &link.peer).collect()
    }

    fn requires_signatures(&self) -> bool {
        self.quorum.requires_signatures
    }

    fn identity_home(&self) -> Option<&Region> {
        self.identity_home.as_ref()
    }

    fn identity_record(&self) -> Option<&Record> {
        self.identities.record.as_ref()
    }

    fn unranked_sequence(&self) -> Option<u64> {
        self.identities.unranked_sequence
    }

    fn unranked_as_of(&self) -> Option<Timestamp> {
        self.identities.unranked_as_of_ms.map(Timestamp::from_millis)
    }

    fn has_identities(&self) -> bool {
        !self.identities.is_missing
    }

    fn owns_identities(&self) -> bool {
        self.identities.accepts_changes
    }
}
