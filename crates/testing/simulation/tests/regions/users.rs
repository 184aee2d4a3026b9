//! Requests of users: multi-Region keys, and access keys.

use std::collections::BTreeMap;

use meridian_crypto::{DomainKeyId, SealedMaterial, SealedSecret};
use meridian_fuzz_support::Seed;
use meridian_model::{
    AccountId, KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, RotationType,
};
use meridian_state::Op;
use meridian_state::records::command::{
    CreateKey, NewMaterial, ReserveReplica, RotateKey, UpdatePrimaryRegion,
};
use meridian_state::records::key_sets::Ticket;
use meridian_state::records::ownership::CONVERTED_FORMAT;

use crate::world::{Feature, World, choose};

const DOMAIN_KEY: DomainKeyId = DomainKeyId([1; 16]);

pub(crate) fn account() -> AccountId {
    "111122223333".parse().unwrap()
}

pub(crate) fn secret() -> SealedSecret {
    SealedSecret { domain_key_id: DOMAIN_KEY, nonce: [2; 12], ciphertext: vec![3] }
}

/// The state machine never opens key material, so its bytes only have to be recognizable.
pub(crate) fn material(id: KeyMaterialId) -> NewMaterial {
    let ciphertext = id.as_bytes().to_vec();
    NewMaterial {
        id,
        sealed: SealedMaterial { domain_key_id: DOMAIN_KEY, nonce: [2; 12], ciphertext },
    }
}

/// The ticket of an offer that its receiver declines.
pub(crate) const DECLINED: Ticket = Ticket([0; 16]);

impl World {
    pub(crate) fn use_region(&mut self, at: usize, other: usize, seed: &mut Seed) {
        let key = choose(seed, self.keys.iter().copied());
        let primary = key.and_then(|key| choose(seed, self.primaries(key).into_iter()));
        match (seed.below(12), key.zip(primary)) {
            (0..4, Some((key_id, primary))) => self.replicate(primary, key_id, other),
            (4..6, Some((key_id, primary))) => self.rotate(primary, key_id),
            (6..8, Some((key_id, primary))) => self.hand_over(primary, key_id, other),
            (8, _) => self.create_access_key(at),
            (9, _) => self.delete_access_key(at, seed),
            (10, _) => drop(self.trim(at, other)),
            _ if self.keys.len() < 3 => self.create_any_key(at, seed),
            _ => {}
        }
    }

    /// Returns the Regions whose key is a primary.
    pub(crate) fn primaries(&self, key_id: KeyId) -> Vec<usize> {
        let is_primary = |at: &usize| {
            let set = self.groups[*at].key(key_id).and_then(|key| key.multi_region.as_ref());
            set.is_some_and(|set| set.primary == self.region(*at))
        };
        self.all().filter(is_primary).collect()
    }

    pub(crate) fn rotate(&mut self, at: usize, key_id: KeyId) {
        let op = self.rotation(key_id, RotationType::OnDemand);
        self.propose(at, format!("rotates {key_id}"), op);
    }

    pub(crate) fn rotation(&mut self, key_id: KeyId, kind: RotationType) -> Op {
        let material = (!self.imported.contains(&key_id)).then(|| self.new_material());
        Op::RotateKey(RotateKey { key_id, kind, material })
    }

    pub(crate) fn hand_over(&mut self, at: usize, key_id: KeyId, to: usize) {
        let region = self.region(to);
        let what = format!("hands {key_id} to {region}");
        let update = UpdatePrimaryRegion { key_id, region, request: Vec::new() };
        self.propose(at, what, Op::UpdatePrimaryRegion(update));
    }

    pub(crate) fn replicate(&mut self, at: usize, key_id: KeyId, to: usize) {
        if self.groups[to].key(key_id).is_none() {
            let (what, op) = self.reservation(key_id, to);
            self.propose(at, what, op);
        }
    }

    /// Offers the replica where a leader would. Every fourth offer will be declined.
    pub(crate) fn offer_or_replicate(&mut self, at: usize, key_id: KeyId, to: usize) {
        let may_offer = self.groups[to].decision_basis().is_some_and(|theirs| {
            self.groups[at].may_offer_replica(key_id, &self.region(to), &theirs)
        });
        if !may_offer || self.formats[to] < CONVERTED_FORMAT {
            return self.replicate(at, key_id, to);
        }
        let (what, Op::ReserveReplica(reserve)) = self.reservation(key_id, to) else {
            unreachable!()
        };
        let is_declined = self.applied.len().is_multiple_of(4);
        let ticket = if is_declined { DECLINED } else { Ticket([1; 16]) };
        self.propose(
            at,
            format!("{what}, declined: {is_declined}"),
            Op::OfferReplica(reserve, ticket),
        );
    }

    /// Returns a line for the trace, and the command of ReplicateKey.
    pub(crate) fn reservation(&self, key_id: KeyId, to: usize) -> (String, Op) {
        let reserve = ReserveReplica {
            key_id,
            region: self.region(to),
            created_at: self.now,
            description: self.region(to).to_string(),
            policy: Some(self.region(to).to_string()),
            tags: BTreeMap::from([(self.region(to).to_string(), String::new())]),
        };
        (format!("replicates {key_id} to {}", reserve.region), Op::ReserveReplica(reserve))
    }

    fn new_bytes<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        bytes[N - 2..].copy_from_slice(&self.new_id().to_be_bytes());
        bytes
    }

    pub(crate) fn new_material(&mut self) -> NewMaterial {
        material(KeyMaterialId::from_bytes(self.new_bytes()))
    }

    pub(crate) fn create_any_key(&mut self, at: usize, seed: &mut Seed) {
        if self.has(Feature::Imports) && seed.below(4) > 0 {
            return self.create_imported_key(at);
        }
        let Some(key_id) = self.create_key_from(at, OriginType::AwsKms) else { return };
        // The legacy rules send a new replica its period in a later message.
        let has_records = self.groups[at].has_set_records() && !self.has(Feature::Upgrade);
        if has_records && seed.below(2) == 0 && self.set_period(at, key_id) {
            self.always_rotating.insert(key_id);
        }
    }

    pub(crate) fn create_key(&mut self, at: usize) {
        self.create_key_from(at, OriginType::AwsKms);
    }

    pub(crate) fn create_key_from(&mut self, at: usize, origin: OriginType) -> Option<KeyId> {
        let key_id = KeyId::multi_region(self.new_bytes());
        let create = CreateKey {
            key_id,
            account: account(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin,
            description: self.region(at).to_string(),
            policy: Some(self.region(at).to_string()),
            tags: BTreeMap::from([(self.region(at).to_string(), String::new())]),
            material: (origin == OriginType::AwsKms).then(|| self.new_material()),
        };
        let is_created = self.request(at, &format!("creates {key_id}"), Op::CreateKey(create));
        self.keys.extend(is_created.then_some(key_id));
        is_created.then_some(key_id)
    }
}
