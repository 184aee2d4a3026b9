//! The Raft groups that a Region has had, and what other Regions know about them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_model::{Partition, Region, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::ownership::{CONVERTED_FORMAT, OWNERSHIP_FORMAT};
use crate::records::recovery::{Incarnation, SAFEGUARD_FORMAT};

/// The storage format from which the data of a group names its deployment and its leaders.
pub const LINEAGE_FORMAT: u8 = 14;

/// The number of leaders that a group remembers.
pub(crate) const TENURES_MAX: usize = 1_000;

/// Which nodes may serve without hearing from their leader, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseLimit {
    /// The longest lease.
    pub length: Duration,
    /// The index of the entry that names the members. No node that left before it has a lease.
    pub members_index: u64,
}

/// The part of the Raft log that one leader has written. It ends where the next one begins.
///
/// The log is purged, but these rows stay. With them, a node can tell whether a snapshot continues
/// its own history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenure {
    /// The index of the leader's first entry.
    pub first_index: u64,
    /// The leader's term.
    pub term: u64,
    /// The leader's node number.
    pub node: u64,
    /// The time of its first command. A node whose disk was rolled back can win the same term
    /// again, and only this tells the two tenures apart.
    pub first_command_at: Option<Timestamp>,
}

impl Tenure {
    pub(crate) fn has_leader_of(&self, other: &Self) -> bool {
        (self.term, self.node) == (other.term, other.node)
    }

    /// Returns whether both name the same leader, but cannot be part of the same history.
    #[must_use]
    pub fn contradicts(&self, other: &Self) -> bool {
        let times = self.first_command_at.zip(other.first_command_at);
        self.has_leader_of(other)
            && (self.first_index != other.first_index || times.is_some_and(|(a, b)| a != b))
    }
}

/// Returns whether the row with this encoded ID says which deployment, group and history its state
/// belongs to. These rows are few, and a state can be built from them alone.
#[must_use]
pub fn is_lineage_row(id: &[u8]) -> bool {
    // Domain keys, the restore, the group, the deployment and the tenures.
    matches!(id.first(), Some(7 | 42 | 51 | 71 | 72))
}

/// Names one Raft group of a Region. Each restore, recovery and start without data begins another
/// group, with the same certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GroupId {
    /// The incarnation. Two restores in one second have the same one.
    pub incarnation: Incarnation,
    /// The node that was restored or recovered; 0 for a group that began without data.
    pub founder: u64,
    /// The time at which its data began. A restore keeps it.
    pub began_at: Timestamp,
}

impl GroupId {
    /// Returns whether `other` must stop serving if both exist. A later restore wins. Of two groups
    /// that were never restored, the earlier one wins, because the later one has lost the data.
    #[must_use]
    pub fn supersedes(self, other: Self) -> bool {
        let rank = |group: Self| (group.incarnation, group.founder, Reverse(group.began_at));
        rank(self) > rank(other)
    }
}

/// The name of a group, signed by its Region. Another Region keeps it, and can so prove to a
/// superseded group that this one exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedGroup {
    /// The group.
    pub group: GroupId,
    /// The signature of the Region's identity.
    pub signature: Vec<u8>,
    /// The certificate of that identity, PEM.
    pub certificate: Vec<u8>,
}

/// The facts that a group tells another Region before any message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The group.
    pub group: GroupId,
    /// The incarnation in the numbers of its messages on this link. It is 0 if the link is newer
    /// than the restore.
    pub numbering: Incarnation,
    /// True if the group was restored, and lacks the state of the receiver.
    pub awaits_receiver: bool,
    /// The group of the receiver's Region with which it exchanges messages.
    pub accepted: Option<GroupId>,
}

/// The decision of a Region about a group of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Messages are exchanged with it.
    Accepted,
    /// It began after the backup of this Region, and has admitted this Region. It is accepted after
    /// [`GroupChange::Follow`].
    Newer,
    /// It was restored, and no operator has admitted it here.
    NotAdmitted,
    /// Another group has superseded it, or an operator has removed its Region.
    Superseded,
}

/// The accepted group of another Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerGroup {
    /// The Region.
    pub region: Region,
    /// Its group.
    pub signed: SignedGroup,
}

/// A group that has superseded this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successor {
    /// The group.
    pub group: GroupId,
    /// True if an operator has declared it a mistake, so that this group serves again.
    pub is_dismissed: bool,
}

/// The removal of another Region by an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The Region.
    pub region: Region,
    /// The times at which the data of the removed Regions with this name began. They tell these
    /// from a new Region.
    pub began_at: BTreeSet<Timestamp>,
    /// If it isn't known when the removed data began, all data from before this time counts as
    /// removed. That is a guess, so it ends when an operator adds the name again.
    pub began_before: Option<Timestamp>,
    /// False if a restore has left the Region out, and `region remove` has yet to run here.
    pub is_finished: bool,
}

/// A removal that isn't known to be complete in the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnfinishedRemoval {
    /// The removed Region.
    pub region: Region,
    /// The Regions that have not confirmed the removal, which may include this one.
    pub pending_in: Vec<Region>,
}

/// The nodes that another Region has reported, by their numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerMembers {
    /// The Region.
    pub region: Region,
    /// Its nodes.
    pub members: BTreeMap<u64, PeerMember>,
}

/// The cluster's Regions according to another Region. They are stored only after a removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionList {
    /// The Region that was asked.
    pub region: Region,
    /// The Regions that it lists, including those that it has never met.
    pub listed: BTreeSet<Region>,
}

/// What another Region has shown about data that this group has lost. The worse case is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DataLoss {
    /// This group lacks something that the link can bring back.
    Behind,
    /// That Region has applied messages that this group no longer knows. Whatever this group sent
    /// now could undo them, so it sends nothing there and refuses shared changes until it is
    /// recovered.
    Forked,
}

/// A node of another Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerMember {
    /// Its address within its Region.
    pub address: String,
    /// True if it had another address before. Otherwise a configured address is the better one,
    /// because it may lead through a gateway.
    pub has_moved: bool,
}

/// A change of the knowledge about groups. New variants go to the end: the position is part of the
/// encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupChange {
    /// Stores the group of an accepted session, or its signature with a new certificate.
    Meet(PeerGroup, Introduction),
    /// Accepts a restored group on the request of an operator.
    Admit(PeerGroup, Introduction),
    /// Accepts a group with [`Standing::Newer`].
    Follow(PeerGroup, Introduction),
    /// Stops this group, because that one has superseded it.
    Supersede(GroupId),
    /// Lets this group serve again, although that one exists.
    Resume(GroupId),
    /// Stores the addresses of the nodes of another Region.
    LearnMembers(Region, BTreeMap<u64, String>),
    /// Ends the wait for an empty node of this Region.
    ForgetExpectedNode(u64),
    /// Stores the `cluster_id` of the deployment, unless the data has one already.
    NameDeployment(String),
    /// Stores the partition, unless the data has one already.
    NamePartition(Partition),
    /// Stores which Regions another one lists.
    LearnRegions(RegionList),
    /// Notes that this Region has seen data of this group which the group no longer has.
    NoteDataLoss(Region, DataLoss),
    /// Drops a note of [`DataLoss::Behind`], because messages flow in both directions again.
    ForgetDataLoss(Region),
    /// Like [`Self::Admit`], for an identity home whose data includes its messages to this Region
    /// up to this number. If no later one has arrived, the copy here need not be promoted first.
    AdmitHome(PeerGroup, Introduction, u64),
    /// Lets this restored group serve clients before the other Regions have admitted it.
    ServeUnadmitted,
    /// Stores the addresses at which the leader's configuration reaches another Region.
    KeepAddresses(Region, BTreeMap<u64, String>),
    /// Stores what the next leader has to assume about leases.
    LimitLeases(LeaseLimit),
}

impl GroupChange {
    /// Returns the storage format that introduced this change.
    #[must_use]
    pub const fn format(&self) -> u8 {
        match self {
            Self::Meet(..)
            | Self::Admit(..)
            | Self::Follow(..)
            | Self::Supersede(_)
            | Self::Resume(_)
            | Self::LearnMembers(..)
            | Self::ForgetExpectedNode(_) => SAFEGUARD_FORMAT,
            Self::NameDeployment(_) => LINEAGE_FORMAT,
            Self::NamePartition(_)
            | Self::LearnRegions(_)
            | Self::NoteDataLoss(..)
            | Self::ForgetDataLoss(_) => OWNERSHIP_FORMAT,
            Self::AdmitHome(..)
            | Self::ServeUnadmitted
            | Self::KeepAddresses(..)
            | Self::LimitLeases(_) => CONVERTED_FORMAT,
        }
    }
}
