//! The messages between Regions.

use super::{Epoch, Membership, Pending};
use crate::set::{Region, Set, Version};

/// A message from one Region to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// Request to create a replica.
    CreateReplica {
        /// The membership, including the new replica.
        set: Membership,
        /// Versions that will follow.
        materials: Set,
        /// The version that is used to encrypt.
        current: Version,
    },
    /// Request to a replica to join the set of the sender, if the replica exists. No replica is
    /// created, because only the primary that requested one knows its policy.
    Adopt {
        /// The membership, including the replica.
        set: Membership,
        /// Versions that will follow.
        materials: Set,
    },
    /// The replica that was requested in this epoch exists.
    ReplicaCreated(Epoch),
    /// The requested replica does not exist.
    ReplicaRefused(Epoch),
    /// A version of the key material.
    TransferMaterial(Version, Epoch),
    /// The current membership.
    SetMembership(Membership),
    /// The current state of the rotation.
    SetRotation {
        /// The epoch of the primary.
        epoch: Epoch,
        /// The version that is used to encrypt.
        current: Version,
        /// The staged version.
        pending: Option<Pending>,
    },
    /// Request for this version: it is the current one, and the sender does not hold it.
    Wants(Version, Epoch),
    /// The sender holds the staged version.
    MaterialInstalled(Version, Epoch),
    /// Offer of the role of the primary.
    HandOver(Membership),
    /// Refusal of the role of the primary.
    HandOverRefused(Epoch),
    /// Announcement of the current primary.
    PrimaryChanged(Membership),
    /// Report of a replica that the membership of the receiver does not contain.
    MemberUnknown(Region),
    /// Request for the current primary.
    WhoLeads,
}
