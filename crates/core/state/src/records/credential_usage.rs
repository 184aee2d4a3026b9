//! Rows with the last use of each access key and role, in any Region.

use std::collections::BTreeMap;

use meridian_model::{AccessKeyId, Region, Timestamp, UniqueId};
use serde::{Deserialize, Serialize};

/// The storage format that has these rows.
pub const CREDENTIAL_USAGE_FORMAT: u8 = 16;

/// Something whose use is tracked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Credential {
    /// A long-term access key.
    AccessKey(AccessKeyId),
    /// A role, with all its sessions.
    Role(UniqueId),
}

/// One use of an access key or role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialUse {
    /// What was used.
    pub credential: Credential,
    /// The time of the request, from the clock of the node that received it.
    pub at: Timestamp,
    /// The Region of that node.
    pub region: Region,
    /// The name of the service, as in the scope of a signature.
    pub service: String,
}

impl CredentialUse {
    /// Returns whether this use is later than `other`. If the times are equal, the names decide, so
    /// that all Regions keep the same one.
    #[must_use]
    pub fn is_later_than(&self, other: &Self) -> bool {
        (self.at, &self.region, &self.service) > (other.at, &other.region, &other.service)
    }
}

/// How complete the uses in this Region's state are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseTracking {
    /// The time of [`UsageChange::Start`]. A restore starts the tracking again.
    pub started_at: Timestamp,
    /// Earlier uses may be missing, because some Region didn't track them or has lost them.
    pub complete_from: Timestamp,
    /// The number of the newest row of uses. Other Regions ask for the rows after a number.
    pub last_number: u64,
    /// The other Regions that have been asked for their uses.
    pub contacts: BTreeMap<Region, Contact>,
}

/// Whether the uses of another Region arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Contact {
    /// All had arrived at this time, and they have kept arriving since.
    HeardAt(Timestamp),
    /// The Region doesn't respond, or doesn't track uses.
    Silent,
}

/// A change of the rows above. New variants go to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UsageChange {
    /// Starts the tracking. The other changes have no effect before this one.
    Start,
    /// Records uses from a node of this Region, or from another Region.
    Record(Vec<CredentialUse>),
    /// Notes that all uses that another Region knows have been recorded.
    Heard {
        /// The other Region.
        region: Region,
        /// Its [`UseTracking::complete_from`].
        complete_from: Timestamp,
    },
    /// Notes that the uses of another Region don't arrive.
    Silent(Region),
    /// Forgets a Region that has left the cluster.
    Forget(Region),
}
