//! Requests of users and operators, scheduled work of leaders, and the use of keys.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::time::days;
use meridian_model::{
    EntityKind, KeyId, KeyMaterialId, KeySpec, KeyState, KeyUsageType, MultiRegionKeyType,
    OriginType, Region, RotationType,
};
use meridian_state::records::command::{
    CreateKey, ImportKind, ImportMaterial, NewMaterial, Promote, ReserveReplica, RotateKey,
    UpdatePrimaryRegion,
};
use meridian_state::records::identities::ClusterRegions;
use meridian_state::records::identity_changes::{Entity, IdentityChange, NewUser};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::signed_promotions::{OperatorSignature, Role, SignedPromotion};
use meridian_state::tables::schedule::Due;
use meridian_state::{CommandResult, Op, RegionState, ReplicaStatus};

use super::Violation;
use super::group::{Committed, Group, Waiter};
use super::operation_mix::UserOperation;
use super::sealing::{KeptCiphertext, Material};
use super::world::{UserKey, World, account, random_index, random_node};
use crate::Seed;

impl World {
    /// Sends a random request of a user or an operator to a leader.
    pub(crate) fn send_random_request(&mut self, seed: &mut Seed) {
        if self.keys.len() < KEYS_MAX && seed.below(24) == 0 {
            self.create(seed);
            return;
        }
        let Some(ask) = self.habits.pick(seed) else { return };
        let key = *seed.pick(&self.keys);
        let anywhere = self.random_member(key.id, seed).unwrap_or_else(|| self.random_group(seed));
        let primary = self.primary_of(key.id).filter(|_| seed.below(8) > 0).unwrap_or(anywhere);
        let (at, op) = match ask {
            UserOperation::Replicate => (primary, self.replicate(key.id, self.random_group(seed))),
            UserOperation::Rotate => (primary, self.rotate(primary, key, RotationType::OnDemand)),
            UserOperation::EnableRotation => (
                primary,
                Op::EnableKeyRotation { key_id: key.id, period_days: *seed.pick(&[90, 90, 365]) },
            ),
            UserOperation::DisableRotation => (primary, Op::DisableKeyRotation(key.id)),
            UserOperation::ChangePrimary => {
                let to = if anywhere == primary { self.random_group(seed) } else { anywhere };
                (primary, self.change_primary(key.id, to))
            }
            UserOperation::Disable => (anywhere, Op::DisableKey(key.id)),
            UserOperation::Enable => (anywhere, Op::EnableKey(key.id)),
            UserOperation::Delete => {
                (anywhere, Op::ScheduleKeyDeletion { key_id: key.id, window_days: 7 })
            }
            UserOperation::CancelDeletion => (anywhere, Op::CancelKeyDeletion(key.id)),
            UserOperation::Import => (anywhere, self.import(anywhere, key, seed)),
            UserOperation::RemoveMaterial => {
                // The current material, or the one that waits for a rotation.
                let material_id = self.groups[anywhere]
                    .state()
                    .pending_version(key.id)
                    .filter(|_| seed.below(2) == 0);
                (anywhere, Op::DeleteImportedMaterial { key_id: key.id, material_id })
            }
            UserOperation::Describe => (anywhere, self.describe(anywhere, key.id)),
            UserOperation::Promote => {
                (anywhere, Op::Promote(Promote { keys: vec![key.id], request: vec![4] }))
            }
            UserOperation::TrimOutbox => {
                let at = self.random_group(seed);
                let to = self.groups[self.random_group(seed)].region.clone();
                let through = self.groups[at].state().cursor(&to).last_sent;
                (at, Op::TrimOutbox { to, through })
            }
            UserOperation::MoveIdentityHome => {
                (anywhere, Op::MoveIdentityHome { to: self.groups[anywhere].region.clone() })
            }
            UserOperation::ChangeIdentities => (
                if seed.below(8) == 0 { anywhere } else { self.identity_home() },
                self.change_identities(seed),
            ),
        };
        let leader = self.random_leader(at, seed);
        if let Some(approvals) = approvals_for(self.groups[at].state(), &op) {
            self.groups[at].propose(leader, approvals, Waiter::Nobody);
        }
        self.groups[at].propose(leader, op, Waiter::User);
    }

    /// Requests replicas again that exist but are unknown to the primary. This happens if only a
    /// lost primary knew of the request.
    pub(crate) fn request_unknown_replicas(&mut self) {
        for key_id in self.keys.iter().map(|key| key.id).collect::<Vec<_>>() {
            let Some(primary) = self.newest_primary(key_id) else { continue };
            let set =
                self.groups[primary].state().key(key_id).and_then(|key| key.multi_region.clone());
            let is_unknown = |at: &usize| {
                let region = &self.groups[*at].region;
                let is_member = set.as_ref().is_some_and(|set| {
                    &set.primary == region
                        || set.replicas.get(region) == Some(&ReplicaStatus::Created)
                });
                self.groups[*at].state().key(key_id).is_some() && !is_member
            };
            let unknown: Vec<usize> = (0..self.groups.len()).filter(is_unknown).collect();
            for to in unknown {
                self.count("a replica is requested again");
                self.propose(primary, self.replicate(key_id, to), Waiter::Nobody);
            }
        }
    }

    /// Promotes a replica whose primary Region has deleted its key, as an operator would.
    pub(crate) fn promote_replicas_without_primary(&mut self) {
        for key_id in self.keys.iter().map(|key| key.id).collect::<Vec<_>>() {
            let is_orphan = |at: &usize| {
                let set =
                    self.groups[*at].state().key(key_id).and_then(|key| key.multi_region.as_ref());
                let has_key = |group: &Group| group.state().key(key_id).is_some();
                set.is_some_and(|set| {
                    !self.groups.iter().any(|group| group.region == set.primary && has_key(group))
                })
            };
            let Some(at) = (0..self.groups.len()).find(is_orphan) else { continue };
            let op = Op::Promote(Promote { keys: vec![key_id], request: vec![5] });
            self.count("a replica without a primary is promoted");
            for op in approvals_for(self.groups[at].state(), &op).into_iter().chain([op]) {
                self.propose(at, op, Waiter::Nobody);
            }
        }
    }

    fn newest_primary(&self, key_id: KeyId) -> Option<usize> {
        let epoch = |at: &usize| {
            let group = &self.groups[*at];
            let set = group.state().key(key_id)?.multi_region.as_ref()?;
            (set.primary == group.region).then_some((set.epoch, group.region.clone()))
        };
        (0..self.groups.len()).filter(|at| epoch(at).is_some()).max_by_key(epoch)
    }

    /// Creates a multi-Region key and returns the index of its Region.
    pub(crate) fn create(&mut self, seed: &mut Seed) -> usize {
        let at = self.random_group(seed);
        let bytes = self.fresh_bytes();
        let id = KeyId::multi_region(bytes[..16].try_into().expect("16 of 32"));
        let is_imported = self.habits.has(UserOperation::Import) && seed.below(2) == 0;
        let imported =
            is_imported.then(|| [(); 3].map(|()| (self.fresh_bytes(), self.fresh_bytes())));
        let generated =
            imported.is_none().then(|| self.groups[at].keeper.generate(id, &mut self.id_seed));
        let create = CreateKey {
            key_id: id,
            account: account(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: if imported.is_some() { OriginType::External } else { OriginType::AwsKms },
            description: self.own_text(at),
            policy: Some(self.own_text(at)),
            tags: BTreeMap::from([("place".to_owned(), self.own_text(at))]),
            material: generated,
        };
        self.keys.push(UserKey { id, imported });
        self.propose(at, Op::CreateKey(create), Waiter::User);
        at
    }

    /// Returns a text that names the Region. Independent properties contain it, so that the oracle
    /// notices when they reach another Region.
    fn own_text(&self, at: usize) -> String {
        format!("of {}", self.groups[at].region)
    }

    fn primary_of(&self, key_id: KeyId) -> Option<usize> {
        self.groups.iter().position(|group| {
            let set = group.state().key(key_id).and_then(|key| key.multi_region.as_ref());
            set.is_some_and(|set| set.role(&group.region) == MultiRegionKeyType::Primary)
        })
    }

    /// Returns a random Region that has a key of the set; sometimes `None`, so that other Regions
    /// are used as well.
    fn random_member(&self, key_id: KeyId, seed: &mut Seed) -> Option<usize> {
        let has_it = |at: &usize| self.groups[*at].state().key(key_id).is_some();
        let members: Vec<usize> = (0..self.groups.len()).filter(has_it).collect();
        (!members.is_empty() && seed.below(8) > 0).then(|| *seed.pick(&members))
    }

    pub(crate) fn replicate(&self, key_id: KeyId, to: usize) -> Op {
        Op::ReserveReplica(ReserveReplica {
            key_id,
            region: self.groups[to].region.clone(),
            created_at: self.time.now(),
            description: self.own_text(to),
            policy: Some(self.own_text(to)),
            tags: BTreeMap::from([("place".to_owned(), self.own_text(to))]),
        })
    }

    fn rotate(&mut self, at: usize, key: UserKey, kind: RotationType) -> Op {
        let is_generated = key.imported.is_none();
        let material =
            is_generated.then(|| self.groups[at].keeper.generate(key.id, &mut self.id_seed));
        Op::RotateKey(RotateKey { key_id: key.id, kind, material })
    }

    fn change_primary(&self, key_id: KeyId, to: usize) -> Op {
        Op::UpdatePrimaryRegion(UpdatePrimaryRegion {
            key_id,
            region: self.groups[to].region.clone(),
            request: vec![1, 2, 3],
        })
    }

    /// Returns the import of one of the materials of `key`, which are the same in every Region.
    /// Prefers missing material. Some imports expire after two days.
    fn import(&self, at: usize, key: UserKey, seed: &mut Seed) -> Op {
        let owned = key.imported.unwrap_or([([1; 32], [2; 32]); 3]);
        let state = self.groups[at].state();
        let is_missing = |(id, _): &&(Material, Material)| {
            let id = KeyMaterialId::from_bytes(*id);
            let is_known =
                state.version(key.id, id).is_some() || state.pending_version(key.id) == Some(id);
            is_known && state.material(key.id, id).is_none()
        };
        let missing = owned.iter().find(is_missing).filter(|_| seed.below(4) > 0);
        let (id, bytes) = *missing.unwrap_or_else(|| seed.pick(&owned));
        let kind = (missing.is_none() && seed.below(4) > 0).then_some(ImportKind::New);
        let material: NewMaterial =
            self.groups[at].keeper.seal(key.id, KeyMaterialId::from_bytes(id), bytes);
        let valid_to = (seed.below(3) == 0).then(|| self.time.now().plus(days(2)));
        Op::ImportMaterial(ImportMaterial {
            key_id: key.id,
            material,
            kind,
            description: None,
            valid_to,
        })
    }

    fn describe(&self, at: usize, key_id: KeyId) -> Op {
        Op::UpdateKeyDescription { key_id, description: format!("{}, changed", self.own_text(at)) }
    }

    /// Returns the home Region of identities; the configured one if no Region has this role.
    fn identity_home(&self) -> usize {
        let is_home = |group: &Group| group.state().identities().is_home(&group.region);
        self.groups.iter().position(is_home).unwrap_or(0)
    }

    fn change_identities(&mut self, seed: &mut Seed) -> Op {
        let change = if self.users > 0 && seed.below(3) == 0 {
            let name = user_name(seed.below(self.users));
            let entity = Entity {
                account: account(),
                kind: EntityKind::User,
                name: name.parse().expect("valid"),
            };
            IdentityChange::DeleteEntity(entity)
        } else {
            self.users += 1;
            IdentityChange::CreateUser(NewUser {
                account: account(),
                name: user_name(self.users - 1).parse().expect("valid"),
                path: "/".parse().expect("valid"),
                id: format!("AIDA{:015}", self.users).parse().expect("valid"),
                tags: BTreeMap::new(),
                boundary: None,
            })
        };
        Op::Identity(Box::new(change))
    }

    /// Lets the leader of a random Region do its scheduled work.
    pub(crate) fn do_scheduled_work(&mut self, seed: &mut Seed) {
        let at = self.random_group(seed);
        self.propose_due_work(at);
    }

    /// Proposes the configured Regions if they differ from those in the state.
    pub(crate) fn propose_regions(&mut self, at: usize) {
        let regions: BTreeSet<Region> =
            self.groups.iter().map(|group| group.region.clone()).collect();
        let configured =
            ClusterRegions { home: self.groups[0].region.clone(), regions: regions.clone() };
        let home = self.groups[at].state().identity_home(&configured).clone();
        let known = self.groups[at].state().identities().regions();
        if known.is_none_or(|known| (&known.home, &known.regions) != (&home, &regions)) {
            let change = IdentityChange::SetRegions { home, regions };
            self.propose(at, Op::Identity(Box::new(change)), Waiter::Nobody);
        }
    }

    pub(crate) fn propose_due_work(&mut self, at: usize) {
        self.groups[at].heartbeat();
        self.propose(at, Op::Tick, Waiter::Nobody);
        self.propose_regions(at);
        let due: BTreeSet<Due> = self.groups[at].state().due(self.groups[at].now()).collect();
        for due in due {
            let Due::Rotation(key_id) = due else { continue };
            let op =
                self.rotate(at, UserKey { id: key_id, imported: None }, RotationType::Automatic);
            self.propose(at, op, Waiter::Nobody);
        }
        let here = self.groups[at].region.clone();
        for other in (0..self.groups.len()).filter(|other| *other != at) {
            let to = self.groups[other].region.clone();
            self.propose(at, Op::SendDigests { to }, Waiter::Nobody);
        }
        let newest = self.groups[at].state().outbox_for(&here).last().map(|row| row.sequence);
        if let Some(through) = newest {
            self.propose(at, Op::AcknowledgeOutbox { to: here, through }, Waiter::Nobody);
        }
    }

    /// Encrypts or decrypts at a random node.
    pub(crate) fn encrypt_or_decrypt(&mut self, seed: &mut Seed) -> Result<(), Violation> {
        let key_id = seed.pick(&self.keys).id;
        let node = random_node(seed);
        let at = self.random_member(key_id, seed).unwrap_or_else(|| self.random_group(seed));
        if !self.groups[at].is_up(node) {
            return Ok(());
        }
        if self.ciphertexts.is_empty() || seed.below(2) == 0 {
            return self.encrypt(key_id, at, node, seed.draw());
        }
        let index = random_index(seed, self.ciphertexts.len());
        self.decrypt(index, at, node)
    }

    fn encrypt(
        &mut self,
        key_id: KeyId,
        at: usize,
        node: usize,
        text: u64,
    ) -> Result<(), Violation> {
        let Some((material_id, material)) = self.usable(key_id, None, at, node) else {
            return Ok(());
        };
        self.trace_step(|world| {
            format!("{}: node {node} encrypts with {key_id}, {material_id}", world.name(at))
        });
        if self.ciphertexts.len() < CIPHERTEXTS_MAX {
            self.ciphertexts.push(KeptCiphertext::encrypt(key_id, material_id, material, text));
        }
        self.count("encrypted");
        self.oracle.encrypted(key_id, material_id);
        self.oracle.check(&self.groups, &self.keys)
    }

    /// Returns the version `named`, or the current one. `None` if the key cannot be used at `node`,
    /// or the version is not there.
    fn usable(
        &self,
        key_id: KeyId,
        named: Option<KeyMaterialId>,
        at: usize,
        node: usize,
    ) -> Option<(KeyMaterialId, Material)> {
        let group = &self.groups[at];
        let key = group.state_of(node).key(key_id)?;
        if !matches!(key.state, KeyState::Enabled | KeyState::Updating) {
            return None;
        }
        let id = named.or(key.current_material)?;
        group.keeper.open(group.state_of(node), key_id, id).map(|material| (id, material))
    }

    /// Checks that a ciphertext decrypts to its plaintext, if `node` can use the key and has the
    /// version. The oracle checks on the committed state that the version exists; a node that is
    /// behind may not have it yet.
    pub(crate) fn decrypt(
        &mut self,
        index: usize,
        at: usize,
        node: usize,
    ) -> Result<(), Violation> {
        let sealed = &self.ciphertexts[index];
        let Some((_, material)) = self.usable(sealed.key_id, Some(sealed.material_id), at, node)
        else {
            return Ok(());
        };
        if !sealed.opens_with(material) {
            let what = format!(
                "{} decrypts a ciphertext of {} to another text",
                self.name(at),
                sealed.key_id
            );
            return Err(Violation::new("every ciphertext can be decrypted", what));
        }
        self.count("decrypted");
        Ok(())
    }

    /// Counts the events that the test of the simulation expects.
    pub(crate) fn count_outcome(&mut self, committed: &Committed) {
        if committed.outcome.is_err() {
            return;
        }
        for dated in &committed.destroyed {
            self.count(match dated.what {
                Due::Deletion(_) => "a key is deleted when due",
                _ => "imported material expires",
            });
        }
        match (&committed.command.op, &committed.outcome) {
            (Op::ReserveReplica(_), _) => self.count("a replica is requested"),
            (Op::RotateKey(RotateKey { material: None, .. }), Ok(CommandResult::Key(_))) => {
                self.count("a rotation to imported material");
            }
            (Op::RotateKey(rotate), Ok(CommandResult::Key(_))) => self.count(match rotate.kind {
                RotationType::OnDemand => "a rotation on demand begins",
                RotationType::Automatic => "a rotation by schedule begins",
            }),
            (Op::UpdatePrimaryRegion(_), _) => self.count("a change of the primary begins"),
            (Op::ScheduleKeyDeletion { .. }, _) => self.count("a deletion is scheduled"),
            (Op::SetClock { .. }, _) => self.count("deletions are held"),
            (Op::ImportMaterial(_), _) => self.count("material is imported"),
            (Op::Identity(_), _) => self.count("identities change"),
            (Op::Promote(_), Ok(CommandResult::Promoted(keys)))
                if keys.iter().any(|key| key.result.is_ok()) =>
            {
                self.count("a replica is promoted");
            }
            (Op::MoveIdentityHome { .. }, _) => {
                self.count("the home of identities is moved by force");
            }
            (Op::ApplyMessage { message: Delivered::Plain(Message::Resync { .. }), .. }, _) => {
                self.count("a Region gets a resync");
            }
            _ => {}
        }
    }
}

fn user_name(number: u64) -> String {
    format!("user{number}")
}

/// Maximum number of multi-Region keys in a run. There are few, so that many events affect each of
/// them.
const KEYS_MAX: usize = 3;
/// Maximum number of ciphertexts that are kept and decrypted again at the end.
const CIPHERTEXTS_MAX: usize = 24;

/// Returns the approvals that a forced change needs. Their signatures are dummies, because the
/// state machine does not verify them.
fn approvals_for(state: &RegionState, op: &Op) -> Option<Op> {
    let roles: Vec<(Role, u32)> = match op {
        Op::Promote(promote) => {
            let generation =
                |key_id: &KeyId| state.set_generation_to_promote(*key_id, state.clock());
            promote.keys.iter().map(|key_id| (Role::Primary(*key_id), generation(key_id))).collect()
        }
        Op::MoveIdentityHome { .. } => {
            vec![(Role::IdentityHome, state.home_generation_to_promote(state.clock()))]
        }
        _ => return None,
    };
    let promotion = |(role, generation)| {
        let signed =
            OperatorSignature { at: state.clock(), signature: vec![1], certificate: vec![2] };
        SignedPromotion { role, generation, region: state.region().clone(), signed }
    };
    Some(Op::KeepSignedPromotions(roles.into_iter().map(promotion).collect()))
}
