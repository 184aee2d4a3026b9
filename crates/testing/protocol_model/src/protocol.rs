//! The actions of Regions: commands of users and operators, and the handling of messages.

use std::collections::VecDeque;

pub use bounds::{Bounds, CommandCounts};
pub use messages::Message;

use crate::set::{Region, Set, Version};

mod attacker;
mod bounds;
mod careless;
mod messages;
mod restore;
mod search;
mod trust;

pub use careless::{Careless, Safeguards};
pub use restore::Restores;
pub use trust::{Signed, Trust};

/// The fencing number of the primary. Each regular change of the primary increments the number,
/// each forced failover increments the generation. So a lost Region can act only in an epoch that
/// is lower than the one of the new primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch {
    /// Number of forced failovers.
    pub generation: u8,
    /// Number of changes of the primary since the last forced failover.
    pub number: u8,
}

impl Epoch {
    const FIRST: Self = Self { generation: 0, number: 0 };

    fn next(self) -> Self {
        Self { number: self.number + 1, ..self }
    }

    fn forced(self) -> Self {
        Self { generation: self.generation + 1, number: 0 }
    }
}

/// Members of a set, as announced by its primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Membership {
    /// Fencing number.
    pub epoch: Epoch,
    /// Grows with every change of the membership.
    pub version: u8,
    /// Region of the primary.
    pub primary: Region,
    /// Replicas that exist.
    pub created: Set,
    /// Replicas that are requested and not yet confirmed.
    pub reserved: Set,
}

impl Membership {
    fn replicas(self) -> Set {
        self.created.union(self.reserved)
    }

    /// Returns whether this is newer than `known`. Two Regions that are promoted at the same time
    /// share an epoch. Then the number of the Region decides.
    fn is_newer_than(self, known: Self) -> bool {
        (self.epoch, self.primary, self.version) > (known.epoch, known.primary, known.version)
    }

    /// Returns the membership after a change: `new` is the primary, and the former primary is a
    /// replica.
    fn handed_to(self, new: Region, epoch: Epoch) -> Self {
        let created = self.created.without(new).with(self.primary);
        let reserved = self.reserved.without(new);
        Self { epoch, version: self.version + 1, primary: new, created, reserved }
    }
}

/// A new version of the key material that is not yet used to encrypt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    /// The version.
    pub version: Version,
    /// Replicas that have not confirmed the version. Only the value at the primary is used.
    pub waiting_for: Set,
}

/// The key of one Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::struct_excessive_bools)] // independent of each other
pub struct Key {
    /// The last accepted membership of the set.
    pub set: Membership,
    /// The key is handing over the role of the primary and is no longer the primary.
    pub updating: bool,
    /// The key is not complete and can neither encrypt nor decrypt.
    pub creating: bool,
    /// True if the key is enabled by its owner.
    pub enabled: bool,
    /// Versions that this Region holds.
    pub materials: Set,
    /// Versions that the replica waits for before it is usable.
    pub missing: Set,
    /// The version that is used to encrypt.
    pub current: Version,
    /// The staged version.
    pub pending: Option<Pending>,
    /// True if the current primary has sent the state of the rotation.
    pub has_rotation: bool,
}

impl Key {
    fn is_member(&self, region: Region) -> bool {
        self.set.replicas().with(self.set.primary).has(region)
    }

    fn is_primary(&self, here: Region) -> bool {
        self.set.primary == here
    }

    /// Returns whether the Region that this one has offered the role to is now the primary. It may
    /// have accepted the offer of another Region that was promoted at the same time. So its
    /// membership is accepted even if the version is not higher than the offered one.
    fn is_offer_accepted(&self, claim: Membership) -> bool {
        self.updating && (claim.epoch, claim.primary) == (self.set.epoch, self.set.primary)
    }

    /// Returns whether the offered epoch has already started, or a later one of the same
    /// generation.
    fn has_started(&self, offered: Membership) -> bool {
        self.set.epoch.generation == offered.epoch.generation
            && (self.set.epoch, self.set.primary) >= (offered.epoch, offered.primary)
    }

    /// Returns whether the key has everything that a primary needs.
    fn is_complete(&self) -> bool {
        self.has_rotation
            && self.missing.is_empty()
            && self.materials.has(self.current)
            && self.pending.is_none_or(|pending| self.materials.has(pending.version))
    }
}

/// The state of all Regions and all links.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cluster {
    /// The key of each Region.
    pub keys: Vec<Option<Key>>,
    /// `links[from][to]`, the oldest message first.
    pub links: Vec<Vec<VecDeque<Message>>>,
    /// The version that the next rotation creates.
    pub next_version: Version,
    /// Number of executed commands, to compare with the bounds.
    pub counts: CommandCounts,
    /// Approvals that operators have signed.
    pub signed: Signed,
}

/// A step of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A user requests a replica from the primary.
    Replicate(Region, Region),
    /// A user or the schedule rotates the primary.
    Rotate(Region),
    /// A user changes the primary.
    Update(Region, Region),
    /// An operator makes the replica of a Region the primary, because the primary's Region is lost.
    Promote(Region),
    /// A user disables or enables a key.
    Toggle(Region),
    /// The next message of a link is delivered.
    Deliver(Region, Region),
    /// A primary finds a replica with different digests, and sends its state again.
    Resync(Region, Region),
    /// The attacker sends a forged message.
    Forge(Region, Message),
}

/// The model of the protocol, within bounds.
#[derive(Clone, Copy, Debug)]
pub struct Protocol(pub Bounds);

/// Context of an action of one Region, with the messages that it sends.
struct ActionContext {
    here: Region,
    out: Vec<(Region, Message)>,
    trust: Trust,
    signed: Signed,
}

impl ActionContext {
    fn send(&mut self, to: Region, message: Message) {
        self.out.push((to, message));
    }

    fn send_to_replicas(&mut self, key: &Key, message: Message) {
        for region in key.set.replicas().iter() {
            self.send(region, message);
        }
    }

    fn share_rotation(&mut self, key: &Key) {
        let Key { set: Membership { epoch, .. }, current, pending, .. } = *key;
        self.send_to_replicas(key, Message::SetRotation { epoch, current, pending });
    }

    // ---- commands

    fn replicate(&mut self, key: &mut Key, to: Region) {
        if key.set.reserved.has(to) {
            self.ask_to_join(key, to);
            return self.join(key, to);
        }
        key.set.reserved = key.set.reserved.with(to);
        key.set.version += 1;
        self.ask_for_replica(key, to);
    }

    /// Requests that the replica in Region `to`, if it exists, joins this set, and sends all
    /// versions. The caller has to send the state of the rotation afterwards.
    fn ask_to_join(&mut self, key: &Key, to: Region) {
        let set = key.set;
        let materials = key.materials;
        self.send(to, Message::Adopt { set, materials });
        for version in materials.iter() {
            self.send(to, Message::TransferMaterial(version, set.epoch));
        }
    }

    /// Sends the state of the rotation to a replica that joins. A staged version then waits for the
    /// confirmation of this replica.
    fn join(&mut self, key: &mut Key, to: Region) {
        if let Some(pending) = key.pending.as_mut() {
            pending.waiting_for = pending.waiting_for.with(to);
        }
        let Key { set: Membership { epoch, .. }, current, pending, .. } = *key;
        self.send(to, Message::SetRotation { epoch, current, pending });
    }

    /// Requests a new replica and sends everything that it needs, including the staged version,
    /// which then waits for its confirmation. The state of the rotation is sent last, so that the
    /// replica already holds every version in it.
    fn ask_for_replica(&mut self, key: &mut Key, to: Region) {
        let set = key.set;
        let materials = key.materials;
        let current = key.current;
        self.send(to, Message::CreateReplica { set, materials, current });
        for version in materials.iter() {
            self.send(to, Message::TransferMaterial(version, set.epoch));
        }
        if let Some(pending) = key.pending.as_mut() {
            pending.waiting_for = pending.waiting_for.with(to);
        }
        self.send(to, Message::SetRotation { epoch: set.epoch, current, pending: key.pending });
    }

    fn rotate(&mut self, key: &mut Key, version: Version) {
        key.materials = key.materials.with(version);
        key.pending = Some(Pending { version, waiting_for: key.set.replicas() });
        if key.set.replicas().is_empty() {
            return self.activate(key);
        }
        self.share_rotation(key);
        self.send_to_replicas(key, Message::TransferMaterial(version, key.set.epoch));
    }

    /// Makes the staged version the current one, after all replicas have confirmed it.
    fn activate(&mut self, key: &mut Key) {
        if let Some(pending) = key.pending.take() {
            key.current = pending.version;
            self.share_rotation(key);
        }
    }

    fn update(&mut self, key: &mut Key, to: Region) {
        key.set = key.set.handed_to(to, key.set.epoch.next());
        key.updating = true;
        self.send(to, Message::HandOver(key.set));
    }

    /// Takes the role of the primary in a forced failover. Replicas that the lost primary had
    /// reserved are requested again. A staged version is kept if this Region holds it, and dropped
    /// otherwise.
    fn promote(&mut self, key: &mut Key) {
        key.set = key.set.handed_to(self.here, key.set.epoch.forced());
        key.updating = false;
        key.pending = key.pending.filter(|pending| key.materials.has(pending.version));
        for region in key.set.reserved.iter() {
            self.ask_to_join(key, region);
        }
        self.announce_role(key);
    }

    /// Announces the new primary and the state of the rotation to all replicas, and requests new
    /// confirmations for a staged version.
    fn announce_role(&mut self, key: &mut Key) {
        for region in key.set.created.iter() {
            self.send(region, Message::PrimaryChanged(key.set));
        }
        if let Some(pending) = key.pending.as_mut() {
            pending.waiting_for = key.set.replicas();
        }
        self.share_rotation(key);
        if let Some(pending) = key.pending {
            self.send_to_replicas(key, Message::TransferMaterial(pending.version, key.set.epoch));
        }
    }

    /// Sends membership, state of the rotation and all versions to a replica again.
    fn resync(&mut self, key: &Key, to: Region) {
        self.send(to, Message::PrimaryChanged(key.set));
        let Key { set: Membership { epoch, .. }, current, pending, .. } = *key;
        self.send(to, Message::SetRotation { epoch, current, pending });
        for version in key.materials.iter() {
            self.send(to, Message::TransferMaterial(version, epoch));
        }
    }

    // ---- messages

    fn receive(&mut self, here: &mut Option<Key>, from: Region, message: Message) {
        match message {
            Message::CreateReplica { set, materials, current } => {
                return self.create_replica(here, from, (set, materials, current));
            }
            Message::Adopt { set, materials } => return self.join_set(here, from, set, materials),
            _ => {}
        }
        let Some(key) = here else { return };
        match message {
            Message::ReplicaRefused(epoch) => self.replica_refused(key, from, epoch),
            Message::ReplicaCreated(epoch) => self.replica_created(key, from, epoch),
            Message::TransferMaterial(version, epoch) => self.install(key, from, version, epoch),
            Message::SetMembership(set) => self.set_membership(key, from, set),
            Message::SetRotation { epoch, current, pending } => {
                self.set_rotation(key, from, (epoch, current, pending));
            }
            Message::MaterialInstalled(version, epoch) => {
                self.material_installed(key, from, version, epoch);
            }
            Message::Wants(version, epoch) => self.wants(key, from, version, epoch),
            Message::HandOver(set) => self.accept_role(key, from, set),
            Message::HandOverRefused(epoch) => self.reclaim_role(key, from, epoch),
            Message::PrimaryChanged(set) => self.primary_changed(key, from, set),
            Message::WhoLeads if key.is_primary(self.here) => self.resync(key, from),
            Message::WhoLeads if !key.updating => self.send(from, Message::PrimaryChanged(key.set)),
            Message::MemberUnknown(region)
                if self.trust == Trust::AnyRegion || key.is_member(from) =>
            {
                self.adopt(key, region);
            }
            Message::CreateReplica { .. }
            | Message::Adopt { .. }
            | Message::MemberUnknown(_)
            | Message::WhoLeads => {}
        }
    }

    fn create_replica(
        &mut self,
        here: &mut Option<Key>,
        from: Region,
        request: (Membership, Set, Version),
    ) {
        let (set, materials, current) = request;
        if here.is_some() {
            // The lost primary requested this replica before a forced failover, and it was created
            // afterwards. Now the new primary requests it as well.
            return self.join_set(here, from, set, materials);
        }
        *here = Some(Key {
            set,
            updating: false,
            creating: true,
            enabled: true,
            materials: Set::EMPTY,
            missing: materials,
            current,
            pending: None,
            has_rotation: true,
        });
        self.send(from, Message::ReplicaCreated(set.epoch));
    }

    /// Handles the request of a promoted primary to join its set. The lost primary had created the
    /// replica, or had started to.
    fn join_set(&mut self, here: &mut Option<Key>, from: Region, set: Membership, materials: Set) {
        let Some(key) = here else { return self.send(from, Message::ReplicaRefused(set.epoch)) };
        let is_newer = set.is_newer_than(key.set);
        let is_current = key.set.epoch == set.epoch && key.set.primary == from;
        if set.primary != from || !(is_newer || is_current) {
            return;
        }
        if !self.is_accepted(key, from, set) {
            return self.request_current_primary(key, set);
        }
        if is_newer || key.is_offer_accepted(set) {
            self.follow(key, set);
        }
        key.missing = materials.minus(key.materials);
        key.creating &= !key.missing.is_empty();
        key.updating = false;
        self.send(from, Message::ReplicaCreated(set.epoch));
    }

    fn replica_created(&mut self, key: &mut Key, from: Region, epoch: Epoch) {
        if key.is_primary(self.here) && key.set.epoch == epoch && key.set.reserved.has(from) {
            key.set.reserved = key.set.reserved.without(from);
            key.set.created = key.set.created.with(from);
            key.set.version += 1;
            self.send_to_replicas(key, Message::SetMembership(key.set));
        } else if self.trust == Trust::AnyRegion
            && !key.is_member(from)
            && key.set.epoch.generation > 0
        {
            // The replica was requested while this Region was the primary, and created after
            // another one had taken over. Or it was created between two requests to join this set.
            self.adopt(key, from);
        }
    }

    fn replica_refused(&mut self, key: &mut Key, from: Region, epoch: Epoch) {
        if !key.is_primary(self.here) || key.set.epoch != epoch || !key.set.replicas().has(from) {
            return;
        }
        key.set.reserved = key.set.reserved.without(from);
        key.set.created = key.set.created.without(from);
        key.set.version += 1;
        self.send_to_replicas(key, Message::SetMembership(key.set));
        if let Some(pending) = key.pending.as_mut() {
            pending.waiting_for = pending.waiting_for.without(from);
            if pending.waiting_for.is_empty() {
                self.activate(key);
            }
        }
    }

    fn install(&mut self, key: &mut Key, from: Region, version: Version, epoch: Epoch) {
        let is_by_primary = key.set.primary == from && key.set.epoch == epoch;
        let is_staged = key.pending.is_some_and(|pending| pending.version == version);
        if is_staged && is_by_primary {
            // Confirm the version even if it is already here. A former primary may have sent it
            // after the new one had announced it, and such a version was not confirmed.
            key.materials = key.materials.with(version);
            self.send(from, Message::MaterialInstalled(version, epoch));
        }
        if is_by_primary && !is_staged && !key.missing.has(version) {
            key.materials = key.materials.with(version); // requested with `Wants`
        }
        let is_by_former = key.is_member(from) && (epoch, from) < (key.set.epoch, key.set.primary);
        if key.missing.has(version) && (is_by_primary || is_by_former) {
            key.materials = key.materials.with(version);
            key.missing = key.missing.without(version);
            key.creating &= !key.missing.is_empty();
        }
    }

    /// Accepts a membership only from a known primary. A promoted primary first announces itself
    /// with `PrimaryChanged`. A key without this announcement was created later, for the lost
    /// primary, and may lack a version. So it reports itself, and joins on request.
    fn set_membership(&mut self, key: &mut Key, from: Region, set: Membership) {
        if set.primary != from || !set.is_newer_than(key.set) || !self.is_accepted(key, from, set) {
            return;
        }
        let is_known = (set.epoch, set.primary) == (key.set.epoch, key.set.primary);
        if is_known || set.epoch.generation == 0 {
            self.follow(key, set);
        } else {
            self.send(from, Message::MemberUnknown(self.here));
        }
    }

    fn set_rotation(
        &mut self,
        key: &mut Key,
        from: Region,
        claim: (Epoch, Version, Option<Pending>),
    ) {
        let (epoch, current, pending) = claim;
        if key.set.primary != from || key.set.epoch != epoch {
            return;
        }
        key.pending = pending;
        key.has_rotation = true;
        if key.materials.has(current) || key.missing.has(current) {
            key.current = current;
        } else {
            // The replica joined during a change of the primary. It uses the versions that it has
            // until the primary has sent this one.
            self.send(from, Message::Wants(current, epoch));
        }
        let held = pending.filter(|pending| key.materials.has(pending.version));
        if let Some(pending) = held {
            self.send(from, Message::MaterialInstalled(pending.version, epoch));
        }
    }

    fn material_installed(&mut self, key: &mut Key, from: Region, version: Version, epoch: Epoch) {
        if !key.is_primary(self.here) || key.set.epoch != epoch {
            return;
        }
        let Some(pending) = key.pending.as_mut().filter(|pending| pending.version == version)
        else {
            return;
        };
        pending.waiting_for = pending.waiting_for.without(from);
        if pending.waiting_for.is_empty() {
            self.activate(key);
        }
    }

    fn wants(&mut self, key: &Key, from: Region, version: Version, epoch: Epoch) {
        if key.is_primary(self.here) && key.set.epoch == epoch && key.set.created.has(from) {
            self.send(from, Message::TransferMaterial(version, epoch));
            let Key { current, pending, .. } = *key;
            self.send(from, Message::SetRotation { epoch, current, pending });
        }
    }

    fn accept_role(&mut self, key: &mut Key, from: Region, offered: Membership) {
        let is_crossed = key.updating && (key.set.epoch, key.set.primary) == (offered.epoch, from);
        if !is_crossed && key.has_started(offered) {
            // Only this Region can start the offered epoch. It has already done so, with this offer
            // or with another one.
            if key.is_primary(self.here) && key.set.replicas().has(from) {
                self.send(from, Message::PrimaryChanged(key.set));
            }
            return;
        }
        let is_offered = key.set.primary == from
            && offered.epoch > key.set.epoch
            && offered.primary == self.here
            && self.is_accepted(key, from, offered);
        if !is_offered || key.updating || !key.enabled || key.creating || !key.is_complete() {
            return self.send(from, Message::HandOverRefused(offered.epoch));
        }
        key.set = Membership { version: offered.version + 1, ..offered };
        self.announce_role(key);
    }

    fn reclaim_role(&mut self, key: &mut Key, from: Region, epoch: Epoch) {
        if !key.updating || key.set.epoch != epoch || key.set.primary != from {
            return;
        }
        key.set = key.set.handed_to(self.here, epoch.next());
        key.updating = false;
        self.announce_role(key);
    }

    /// Accepts a new membership. After a forced failover, each Region reports the members that it
    /// knows and the new primary does not.
    fn follow(&mut self, key: &mut Key, set: Membership) {
        let is_forced = set.epoch.generation > key.set.epoch.generation
            || (set.epoch.generation > 0
                && (set.epoch, set.primary) != (key.set.epoch, key.set.primary));
        if is_forced {
            let known = set.replicas().with(set.primary);
            for region in key.set.replicas().with(key.set.primary).minus(known).iter() {
                self.send(set.primary, Message::MemberUnknown(region));
            }
        }
        key.set = set;
    }

    /// Adds a replica that the set does not contain yet. If this Region is not the primary, it
    /// forwards the report to the primary.
    fn adopt(&mut self, key: &mut Key, region: Region) {
        if !key.is_primary(self.here) {
            self.send(key.set.primary, Message::MemberUnknown(region));
        } else if key.set.reserved.has(region) {
            // The replica may have been created just after the last request to join, whose refusal
            // may still be in transit.
            self.ask_to_join(key, region);
            self.join(key, region);
        } else if !key.set.created.has(region) && region != self.here {
            key.set.reserved = key.set.reserved.with(region);
            key.set.version += 1;
            self.ask_to_join(key, region);
            self.join(key, region);
        }
    }
}
