//! Regions with one multi-Region set. Tests can hold back, repeat and release the messages between
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use meridian_crypto::{DomainKeyId, SealedMaterial};
use meridian_model::{
    KeyId, KeyMaterialId, KeySpec, KeyState, KeyUsageType, MultiRegionKeyType, OriginType,
    Partition, Region, RotationType, ServiceError, Timestamp,
};
use meridian_state::records::command::{
    COMMAND_FORMAT, CreateKey, NewMaterial, Promote, ReserveReplica, RotateKey, UpdatePrimaryRegion,
};
use meridian_state::records::identity_changes::IdentityChange;
use meridian_state::records::identity_messages::IdentityMessage;
use meridian_state::records::last_copies::Verdicts;
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::promotion::PromoteRefusal;
use meridian_state::records::signed_promotions::{OperatorSignature, Role, SignedPromotion};
use meridian_state::tables::schedule::Due;
use meridian_state::{
    Command, CommandResult, KeyRecord, Op, OutboxRow, RegionState, ReplicaStatus, apply,
};

pub(crate) const US: &str = "us-east-1";
pub(crate) const EU: &str = "eu-west-1";
pub(crate) const SOUTH: &str = "ap-southeast-1";
pub(crate) const DAY_MS: u64 = 86_400_000;

/// All Regions of the tests.
pub(crate) const REGIONS: [&str; 4] = [US, EU, SOUTH, "sa-east-1"];

pub(crate) struct World {
    pub(crate) regions: BTreeMap<Region, RegionState>,
    pub(crate) now: Timestamp,
    pub(crate) key_id: KeyId,
    materials: u8,
    /// True after a forced failover: more than one Region may act as the primary until all have
    /// received the announcement.
    pub(crate) is_forced: bool,
    held: BTreeSet<(String, String)>,
}

pub(crate) fn region(name: &str) -> Region {
    name.parse().expect("a valid Region")
}

/// Returns the state of a Region after its first command.
pub(crate) fn new_region(name: &str) -> RegionState {
    region_in_format(name, COMMAND_FORMAT)
}

pub(crate) fn region_in_format(name: &str, format: u8) -> RegionState {
    let mut state = RegionState::new(region(name), Partition::Aws);
    apply(&mut state, &Command { at: Timestamp::default(), op: Op::RaiseFormat(format) });
    state
}

/// Returns the operation that changes the primary.
pub(crate) fn primary_change(key_id: KeyId, to: &str) -> Op {
    Op::UpdatePrimaryRegion(UpdatePrimaryRegion {
        key_id,
        region: region(to),
        request: vec![1, 2, 3],
    })
}

/// Returns the operation of a forced failover.
pub(crate) fn promotion(keys: &[KeyId]) -> Op {
    Op::Promote(Promote { keys: keys.to_vec(), request: vec![1, 2, 3] })
}

/// Returns the operation that creates a key of the account 111122223333.
pub(crate) fn creation(key_id: KeyId, material: NewMaterial) -> Op {
    Op::CreateKey(CreateKey {
        key_id,
        account: "111122223333".parse().expect("12 digits"),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::AwsKms,
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
        material: Some(material),
    })
}

/// Returns the command with which the leader of `state` judges its due keys, if there are any.
pub(crate) fn verdicts<'a>(
    state: &RegionState,
    reachable: impl Iterator<Item = &'a RegionState>,
) -> Option<Op> {
    let due: Vec<KeyId> = state.keys_to_judge().collect();
    let answers = reachable
        .filter_map(|other| Some((other.region().clone(), other.testimony(&due)?)))
        .collect();
    let keys = due.iter().map(|key_id| (*key_id, state.verdict(*key_id, &answers))).collect();
    (!due.is_empty()).then(|| Op::ApplyVerdicts(Verdicts { asked_at: state.clock(), keys }))
}

pub(crate) fn material(number: u8) -> NewMaterial {
    let sealed = SealedMaterial {
        domain_key_id: DomainKeyId([1; 16]),
        nonce: [2; 12],
        ciphertext: vec![number; 49],
    };
    NewMaterial { id: KeyMaterialId::from_bytes([number; 32]), sealed }
}

/// Returns the message as it arrives, with the sealed material or secret if the sender still has
/// it. In these tests, the sealed bytes are the same in every Region.
pub(crate) fn carried(sender: &RegionState, message: &Message) -> Delivered {
    if let Message::TransferMaterial(reference) = message
        && let Some(row) = sender.material(reference.key_id, reference.material_id)
    {
        return Delivered::Material { reference: *reference, sealed: row.sealed.clone() };
    }
    if let Message::Identity(identity) = message
        && let IdentityMessage::Secret(reference) = identity.as_ref()
        && let Some(sealed) = sender.identities().sealed_secret(reference)
    {
        return Delivered::Secret { reference: reference.clone(), sealed: sealed.clone() };
    }
    Delivered::Plain(message.clone())
}

impl World {
    /// Creates a primary in the first of `members` and replicas in the others. All messages are
    /// delivered.
    pub(crate) fn with_set(members: &[&str]) -> Self {
        static LINKED: LazyLock<BTreeMap<Region, RegionState>> = LazyLock::new(|| {
            let mut world = World::empty(COMMAND_FORMAT);
            world.set_regions();
            world.settle();
            world.regions
        });
        Self { regions: LINKED.clone(), ..Self::empty(COMMAND_FORMAT) }.add_set(members)
    }

    /// The same in Regions of an old release, which have no records.
    pub(crate) fn with_old_set(format: u8, members: &[&str]) -> Self {
        Self::empty(format).add_set(members)
    }

    /// Linked Regions in any format, with a primary in us-east-1 and a replica in eu-west-1.
    pub(crate) fn in_format(format: u8) -> Self {
        let mut world = Self::empty(format);
        world.set_regions();
        world.settle();
        world.add_set(&[US, EU])
    }

    pub(crate) fn convert(&mut self, at: &str) {
        self.run(at, Op::RaiseFormat(COMMAND_FORMAT)).expect("never refused");
    }

    fn empty(format: u8) -> Self {
        Self {
            regions: REGIONS.map(|name| (region(name), region_in_format(name, format))).into(),
            now: Timestamp::from_millis(1_000_000),
            key_id: KeyId::multi_region([7; 16]),
            materials: 0,
            is_forced: false,
            held: BTreeSet::new(),
        }
    }

    fn add_set(mut self, members: &[&str]) -> Self {
        self.create(members[0], self.key_id);
        for replica in &members[1..] {
            self.replicate(members[0], replica).expect("reserved");
            self.settle();
        }
        self
    }

    /// Sets the list of Regions everywhere, as the configuration does.
    pub(crate) fn set_regions(&mut self) {
        for name in REGIONS {
            let regions = IdentityChange::SetRegions {
                regions: REGIONS.map(region).into(),
                home: region(US),
            };
            self.run(name, Op::Identity(Box::new(regions))).expect("never refused");
        }
    }

    /// Makes `at` the identity home, so that it can remove us-east-1.
    pub(crate) fn replace_home(&mut self, at: &str) {
        self.run(at, Op::MoveIdentityHome { to: region(at) }).expect("promoted");
    }

    pub(crate) fn create_single(&mut self, at: &str) -> KeyId {
        let key_id = KeyId::single_region([9; 16]);
        self.create(at, key_id);
        key_id
    }

    fn create(&mut self, at: &str, key_id: KeyId) {
        let create = creation(key_id, self.new_material());
        self.run(at, create).expect("created");
    }

    fn new_material(&mut self) -> NewMaterial {
        self.materials += 1;
        material(self.materials)
    }

    pub(crate) fn run(&mut self, at: &str, op: Op) -> Result<(), ServiceError> {
        let command = Command { at: self.now, op };
        let command = Command::decode(&command.encode()).expect("a valid command");
        apply(self.regions.get_mut(&region(at)).expect("a Region of this world"), &command)
            .outcome
            .map(drop)
    }

    pub(crate) fn state(&self, at: &str) -> &RegionState {
        &self.regions[&region(at)]
    }

    pub(crate) fn find(&self, at: &str) -> Option<&KeyRecord> {
        self.state(at).key(self.key_id).map(AsRef::as_ref)
    }

    pub(crate) fn key(&self, at: &str) -> &KeyRecord {
        self.find(at).unwrap_or_else(|| panic!("no key in {at}"))
    }

    /// Returns the number of the current version in a Region.
    pub(crate) fn current(&self, at: &str) -> u8 {
        self.key(at).current_material.expect("has material").as_bytes()[0]
    }

    fn members(&self) -> Vec<&'static str> {
        REGIONS.iter().copied().filter(|name| self.find(name).is_some()).collect()
    }

    pub(crate) fn currents(&self) -> Vec<u8> {
        self.members().iter().map(|name| self.current(name)).collect()
    }

    pub(crate) fn versions(&self) -> Vec<usize> {
        self.members()
            .iter()
            .map(|name| self.state(name).materials_of(self.key_id).count())
            .collect()
    }

    /// Returns the Regions that act as the primary.
    pub(crate) fn primaries(&self) -> Vec<&'static str> {
        let is_primary = |name: &&str| {
            let set = self.key(name).multi_region.as_ref().expect("a set");
            set.role(&region(name)) == MultiRegionKeyType::Primary
        };
        self.members().into_iter().filter(is_primary).collect()
    }

    pub(crate) fn replicate(&mut self, from: &str, to: &str) -> Result<(), ServiceError> {
        let reserve = ReserveReplica {
            key_id: self.key_id,
            region: region(to),
            created_at: self.now,
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
        };
        self.run(from, Op::ReserveReplica(reserve))
    }

    pub(crate) fn on_demand(&mut self, at: &str) -> Result<(), ServiceError> {
        let rotate = RotateKey {
            key_id: self.key_id,
            kind: RotationType::OnDemand,
            material: Some(self.new_material()),
        };
        self.run(at, Op::RotateKey(rotate))
    }

    pub(crate) fn change_primary(&mut self, from: &str, to: &str) -> Result<(), ServiceError> {
        self.run(from, primary_change(self.key_id, to))
    }

    /// Delivers a message that the Region would not send itself.
    pub(crate) fn forge(&mut self, from: &str, to: &str, message: Message) {
        let sequence = self.state(to).cursor(&region(from)).last_applied + 1;
        let from = region(from);
        let message = Delivered::Plain(message);
        self.run(to, Op::ApplyMessage { from, sequence, committed_at: self.now, message })
            .expect("never refused");
    }

    /// Promotes the replica of a Region with an operator's signature. Returns the epoch.
    pub(crate) fn promote(&mut self, at: &str) -> Result<u64, PromoteRefusal> {
        if self.find(at).is_some() {
            let generation = self.state(at).set_generation_to_promote(self.key_id, self.now);
            self.sign_promotion(at, Role::Primary(self.key_id), generation);
        }
        self.promote_unsigned(at)
    }

    /// Stores a signed promotion of a Region.
    pub(crate) fn sign_promotion(&mut self, at: &str, role: Role, generation: u32) {
        let signed =
            OperatorSignature { at: self.now, signature: vec![1; 64], certificate: vec![2; 500] };
        let promotion = SignedPromotion { role, generation, region: region(at), signed };
        self.run(at, Op::KeepSignedPromotions(vec![promotion])).expect("never refused");
    }

    /// Requests replicas again that the primary does not know, as users do.
    pub(crate) fn ask_again(&mut self) {
        let [primary] = self.primaries()[..] else { return };
        for name in self.members() {
            let set = self.key(primary).multi_region.as_ref().expect("a set");
            if !set.regions().any(|member| member.as_str() == name) {
                // Refused while the key is disabled or pending deletion.
                drop(self.replicate(primary, name));
                self.settle();
            }
        }
    }

    pub(crate) fn promote_unsigned(&mut self, at: &str) -> Result<u64, PromoteRefusal> {
        let command = Command { at: self.now, op: promotion(&[self.key_id]) };
        let command = Command::decode(&command.encode()).expect("a valid command");
        let done =
            apply(self.regions.get_mut(&region(at)).expect("a Region of this world"), &command)
                .outcome;
        let CommandResult::Promoted(promotions) = done.expect("not refused") else {
            panic!("no promotions")
        };
        self.is_forced |= promotions[0].result.is_ok();
        promotions[0].result
    }

    /// Drops the messages that wait for a Region.
    pub(crate) fn trim(&mut self, from: &str, to: &str) {
        self.run(from, Op::TrimOutbox { to: region(to), through: u64::MAX })
            .expect("never refused");
    }

    /// Sends digests between all Regions.
    pub(crate) fn compare_all(&mut self) {
        for from in REGIONS {
            for to in REGIONS {
                self.run(from, Op::SendDigests { to: region(to) }).expect("never refused");
            }
        }
        self.settle();
    }

    /// Returns the changes that the Region has lost by forced failovers.
    pub(crate) fn lost(&self, at: &str) -> Vec<LostChangeKind> {
        self.state(at).lost_changes().map(|lost| lost.what.clone()).collect()
    }

    /// Holds back the messages of one direction of a link.
    pub(crate) fn hold(&mut self, from: &str, to: &str) {
        self.held.insert((from.to_owned(), to.to_owned()));
    }

    /// Releases the messages of both directions of a link.
    pub(crate) fn release(&mut self, one: &str, other: &str) {
        self.held.remove(&(one.to_owned(), other.to_owned()));
        self.held.remove(&(other.to_owned(), one.to_owned()));
    }

    /// Disconnects a Region from all others.
    pub(crate) fn cut(&mut self, name: &str) {
        for other in REGIONS {
            self.hold(name, other);
            self.hold(other, name);
        }
    }

    pub(crate) fn heal(&mut self) {
        self.held.clear();
    }

    /// Returns the links with messages to deliver.
    pub(crate) fn ready(&self) -> Vec<(Region, Region)> {
        let waits = |from: &Region, to: &Region| {
            from != to && self.state(from.as_str()).outbox_for(to).next().is_some()
        };
        let is_held =
            |from: &Region, to: &Region| self.held.contains(&(from.to_string(), to.to_string()));
        let all = self
            .regions
            .keys()
            .flat_map(|from| self.regions.keys().map(move |to| (from.clone(), to.clone())));
        all.filter(|(from, to)| waits(from, to) && !is_held(from, to)).collect()
    }

    /// Delivers the oldest message of a link.
    pub(crate) fn deliver_from(&mut self, from: &str, to: &str) {
        let row = OutboxRow::clone(
            self.state(from).outbox_for(&region(to)).next().expect("something to deliver"),
        );
        self.deliver(from, &row);
        self.acknowledge(from, to);
    }

    /// Delivers a message without acknowledging it to the sender.
    pub(crate) fn deliver(&mut self, from: &str, row: &OutboxRow) {
        let op = Op::ApplyMessage {
            from: region(from),
            sequence: row.sequence,
            committed_at: row.committed_at,
            message: carried(self.state(from), &row.message),
        };
        self.run(row.to.as_str(), op).expect("messages are never refused");
    }

    /// Removes the applied messages from the outbox of the sender.
    pub(crate) fn acknowledge(&mut self, from: &str, to: &str) {
        let through = self.state(to).cursor(&region(from)).last_applied;
        self.run(from, Op::AcknowledgeOutbox { to: region(to), through }).expect("never refused");
    }

    /// Delivers all messages that are not held back.
    pub(crate) fn settle(&mut self) {
        for _ in 0..10_000 {
            let Some((from, to)) = self.ready().into_iter().next() else { return };
            self.deliver_from(from.as_str(), to.as_str());
        }
        panic!("messages are still waiting after 10,000 deliveries");
    }

    /// Advances the time and executes everything that is due.
    pub(crate) fn pass_days(&mut self, days: u64) {
        self.now = Timestamp::from_millis(self.now.as_millis() + days * DAY_MS);
        self.do_due();
        self.settle();
    }

    /// Executes the periodic work of the leaders.
    pub(crate) fn do_due(&mut self) {
        for name in REGIONS {
            self.run(name, Op::Tick).expect("never refused");
            let due: Vec<Due> = self.state(name).due(self.now).collect();
            for due in due {
                let Due::Rotation(key_id) = due else { continue };
                let material = Some(self.new_material());
                let rotate = RotateKey { key_id, kind: RotationType::Automatic, material };
                self.run(name, Op::RotateKey(rotate)).expect("never refused");
            }
            if let Some(verdicts) = self.verdicts(name) {
                self.run(name, verdicts).expect("never refused");
            }
        }
    }

    /// Asks the reachable Regions about the due keys, and returns the leader's command.
    pub(crate) fn verdicts(&self, at: &str) -> Option<Op> {
        let is_held = |from: &str, to: &str| self.held.contains(&(from.to_owned(), to.to_owned()));
        let reachable =
            REGIONS.into_iter().filter(|to| *to != at && !is_held(at, to) && !is_held(to, at));
        verdicts(self.state(at), reachable.map(|name| self.state(name)))
    }

    /// Asserts what must be true at any time: there is at most one primary, and no Region encrypts
    /// with material that another one lacks.
    pub(crate) fn assert_safe(&self) {
        assert!(
            self.is_forced || self.primaries().len() <= 1,
            "two primaries: {:?}",
            self.primaries()
        );
        // A replica that is being created becomes usable only when it has every version.
        let is_made = |name: &&str| {
            self.key(name).multi_region.as_ref().expect("a set").missing_materials.is_empty()
        };
        for encrypts in self.members().iter().filter(|name| is_made(name)) {
            let current = self.key(encrypts).current_material.expect("has material");
            // After a forced failover, this is guaranteed only for the Regions that the encrypting
            // one knows.
            let is_meant = |to: &&str| !self.is_forced || self.knows(encrypts, to);
            for decrypts in
                self.members().iter().filter(|name| is_made(name)).filter(|to| is_meant(to))
            {
                let here = self.state(decrypts).material(self.key_id, current);
                assert!(here.is_some(), "{encrypts} encrypts with material that {decrypts} lacks");
            }
        }
    }

    /// Returns whether a Region knows the key of another one as a member of the set.
    fn knows(&self, from: &str, to: &str) -> bool {
        let set = self.key(from).multi_region.as_ref().expect("a set");
        set.primary == region(to) || set.replicas.get(&region(to)) == Some(&ReplicaStatus::Created)
    }

    /// Asserts that every version that was ever current is in all Regions, if one of them has it.
    fn assert_versions_are_everywhere(&self) {
        let members = self.members();
        let holds = |name: &str, id| self.state(name).material(self.key_id, id).is_some();
        for id in members.iter().flat_map(|name| self.state(name).versions_of(self.key_id)) {
            let id = id.material_id;
            let is_used = members.iter().any(|name| {
                self.state(name)
                    .version(self.key_id, id)
                    .is_some_and(|version| version.rotation.is_some())
            });
            if is_used && members.iter().any(|name| holds(name, id)) {
                assert!(
                    members.iter().all(|name| holds(name, id)),
                    "a former version is missing in a Region"
                );
            }
        }
    }

    /// Asserts that the shared properties of all keys of the set are equal. All messages must be
    /// delivered.
    pub(crate) fn assert_converged(&self) {
        assert_eq!(self.ready(), []);
        self.assert_safe();
        let members = self.members();
        assert!(self.primaries().len() <= 1, "two primaries: {:?}", self.primaries());
        self.assert_versions_are_everywhere();
        let primary = self
            .primaries()
            .first()
            .copied()
            .unwrap_or_else(|| panic!("no primary among {members:?}"));
        let set = self.key(primary).multi_region.as_ref().expect("a set");
        let listed: Vec<&str> = set.regions().map(Region::as_str).collect();
        assert_eq!(
            listed.iter().copied().collect::<BTreeSet<_>>(),
            members.iter().copied().collect::<BTreeSet<_>>()
        );
        for name in members {
            let here = self.key(name);
            let there = self.key(primary);
            assert_eq!(here.multi_region, there.multi_region, "{name}: the set");
            assert_eq!(
                here.current_material, there.current_material,
                "{name}: the current version"
            );
            assert_ne!(here.state, KeyState::Updating, "{name}");
            let rotation = |name: &str| {
                let record = self.state(name).rotation(self.key_id);
                // A missing record is equivalent to an empty one.
                record.map_or((None, 0, false), |record| {
                    (record.automatic, record.on_demand, record.pending.is_some())
                })
            };
            assert_eq!(rotation(name), rotation(primary), "{name}: the rotation");
            let history = |name: &str| -> Vec<_> {
                self.state(name)
                    .versions_of(self.key_id)
                    .map(|version| (version.material_id, version.rotation))
                    .collect()
            };
            assert_eq!(history(name), history(primary), "{name}: the rotation history");
            if self.is_forced {
                continue; // a dropped version may exist in only some Regions
            }
            let materials = |name: &str| -> Vec<_> {
                self.state(name)
                    .materials_of(self.key_id)
                    .map(|row| (row.material_id, row.sealed.ciphertext[0]))
                    .collect()
            };
            assert_eq!(materials(name), materials(primary), "{name}: the versions");
        }
    }
}
