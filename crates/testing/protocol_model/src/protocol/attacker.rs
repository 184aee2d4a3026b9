//! An attacker who controls the last Region, uses all of its keys, and knows everything that
//! operators have signed.
//!
//! This Region does not follow the protocol. It sends only forged messages: any message of the
//! protocol, in every epoch that can have an effect.

use stateright::Property;

use super::{Bounds, Cluster, Epoch, Membership, Message, Pending, Protocol, Trust};
use crate::set::{Region, Set, Version};

/// A version of the key material that the attacker has created.
const FORGED: Version = 7;

/// Epochs of forged messages: the first one, the one after it, and those that follow a forced
/// failover.
const EPOCHS: [Epoch; 5] = [
    Epoch { generation: 0, number: 0 },
    Epoch { generation: 0, number: 1 },
    Epoch { generation: 1, number: 0 },
    Epoch { generation: 1, number: 1 },
    Epoch { generation: 2, number: 0 },
];

impl Bounds {
    /// Returns all forged messages, with the Regions that they are sent to.
    pub(super) fn forgeries(self) -> impl Iterator<Item = (Region, Message)> {
        let others = self
            .attacker()
            .into_iter()
            .flat_map(|attacker| (0..attacker).map(move |to| (attacker, to)));
        others.flat_map(move |(attacker, to)| {
            EPOCHS.into_iter().flat_map(move |epoch| {
                messages(self, attacker, to, epoch).into_iter().map(move |message| (to, message))
            })
        })
    }
}

fn messages(bounds: Bounds, attacker: Region, to: Region, epoch: Epoch) -> Vec<Message> {
    let all_regions = (0..bounds.regions).fold(Set::EMPTY, Set::with);
    let led_by = |primary: Region| Membership {
        epoch,
        version: 9,
        primary,
        created: all_regions.without(primary),
        reserved: Set::EMPTY,
    };
    let mine = led_by(attacker);
    let materials = Set::of(0).with(FORGED);
    vec![
        Message::CreateReplica { set: mine, materials, current: FORGED },
        Message::Adopt { set: mine, materials },
        Message::PrimaryChanged(mine),
        Message::SetMembership(mine),
        Message::HandOver(led_by(to)),
        Message::HandOverRefused(epoch),
        Message::MemberUnknown(attacker),
        Message::ReplicaCreated(epoch),
        Message::ReplicaRefused(epoch),
        Message::SetRotation { epoch, current: FORGED, pending: None },
        Message::SetRotation {
            epoch,
            current: 0,
            pending: Some(Pending { version: FORGED, waiting_for: Set::EMPTY }),
        },
        Message::TransferMaterial(FORGED, epoch),
        Message::Wants(0, epoch),
        Message::MaterialInstalled(1, epoch),
    ]
}

/// Returns the properties that must hold for every behaviour of the attacker.
pub(super) fn properties(bounds: Bounds) -> Vec<Property<Protocol>> {
    let mut properties = vec![Property::always(
        "the attacker does not take the role of the primary",
        |Protocol(bounds), cluster: &Cluster| {
            let honest = cluster.keys().filter(|(here, _)| bounds.attacker() != Some(*here));
            honest.into_iter().any(|(here, key)| key.is_primary(here) || key.updating)
        },
    )];
    if bounds.trust == Trust::Signatures {
        properties.push(Property::always(
            "no Region accepts the attacker as the primary",
            |Protocol(bounds), cluster: &Cluster| {
                let honest = cluster.keys().filter(|(here, _)| bounds.attacker() != Some(*here));
                honest.into_iter().all(|(_, key)| bounds.attacker() != Some(key.set.primary))
            },
        ));
    }
    if bounds.replicas + 1 < bounds.regions {
        properties.extend([
            Property::always(
                "no key material is sent to a Region without a replica",
                |Protocol(bounds), cluster: &Cluster| {
                    let Some(attacker) = bounds.attacker() else { return true };
                    let is_material =
                        |message: &Message| matches!(message, Message::TransferMaterial(..));
                    !(0..attacker).any(|from| cluster.link(from, attacker).iter().any(is_material))
                },
            ),
            Property::always(
                "a Region without a replica is in no set, and no key contains its material",
                |Protocol(bounds), cluster: &Cluster| {
                    let Some(attacker) = bounds.attacker() else { return true };
                    let is_clean =
                        |key: &super::Key| !key.is_member(attacker) && !key.materials.has(FORGED);
                    cluster.keys().all(|(_, key)| is_clean(key))
                },
            ),
        ]);
    }
    properties
}
