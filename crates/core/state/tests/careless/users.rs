//! Requests of users: multi-Region keys, and access keys.

use std::collections::BTreeMap;

use meridian_crypto::{DomainKeyId, SealedMaterial, SealedSecret};
use meridian_fuzz_support::Seed;
use meridian_model::{
    AccountId, KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, RotationType,
};
use meridian_state::records::command::{
    CreateKey, NewMaterial, ReserveReplica, RotateKey, UpdatePrimaryRegion,
};
use meridian_state::records::identity_changes::NewAccessKey;
use meridian_state::records::recovery::Repetition;
use meridian_state::{IdentityChange, Op};

use crate::world::{World, choose};

const DOMAIN_KEY: DomainKeyId = DomainKeyId([1; 16]);

pub(crate) fn account() -> AccountId {
    "111122223333".parse().unwrap()
}

pub(crate) fn secret() -> SealedSecret {
    SealedSecret { domain_key_id: DOMAIN_KEY, nonce: [2; 12], ciphertext: vec![3] }
}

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
            (10, _) => {
                let to = self.region(other);
                self.request(
                    at,
                    &format!("trims for {to}"),
                    Op::TrimOutbox { to, through: u64::MAX },
                );
            }
            _ if self.keys.len() < 3 => self.create_key(at),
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
        let material = Some(self.new_material());
        let rotate = RotateKey { key_id, kind: RotationType::OnDemand, material };
        self.request(at, &format!("rotates {key_id}"), Op::RotateKey(rotate));
    }

    pub(crate) fn hand_over(&mut self, at: usize, key_id: KeyId, to: usize) {
        let region = self.region(to);
        let what = format!("hands {key_id} to {region}");
        let update = UpdatePrimaryRegion { key_id, region, request: Vec::new() };
        self.request(at, &what, Op::UpdatePrimaryRegion(update));
    }

    pub(crate) fn replicate(&mut self, at: usize, key_id: KeyId, to: usize) {
        if self.groups[to].key(key_id).is_none() {
            self.reserve_replica(at, key_id, to);
        }
    }

    pub(crate) fn reserve_replica(&mut self, at: usize, key_id: KeyId, to: usize) {
        let reserve = ReserveReplica {
            key_id,
            region: self.region(to),
            created_at: self.now,
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
        };
        let what = format!("replicates {key_id} to {}", reserve.region);
        self.request(at, &what, Op::ReserveReplica(reserve));
    }

    fn new_material(&mut self) -> NewMaterial {
        let number = self.new_id();
        let sealed =
            SealedMaterial { domain_key_id: DOMAIN_KEY, nonce: [2; 12], ciphertext: vec![number] };
        NewMaterial { id: KeyMaterialId::from_bytes([number; 32]), sealed }
    }

    pub(crate) fn create_key(&mut self, at: usize) {
        let key_id = KeyId::multi_region([self.new_id(); 16]);
        let create = CreateKey {
            key_id,
            account: account(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
            material: Some(self.new_material()),
        };
        if self.request(at, &format!("creates {key_id}"), Op::CreateKey(create)) {
            self.keys.push(key_id);
        }
    }

    pub(crate) fn create_access_key(&mut self, at: usize) {
        let id = format!("AKIA{:016}", self.new_id()).parse().unwrap();
        let what = format!("creates {id}");
        let new = NewAccessKey { id, account: account(), user: None, sealed: secret() };
        self.request(at, &what, Op::Identity(Box::new(IdentityChange::CreateAccessKey(new))));
    }

    fn delete_access_key(&mut self, at: usize, seed: &mut Seed) {
        let keys = self.groups[at].identities().access_keys_of(account(), None);
        let Some(id) = choose(seed, keys.map(|key| key.id.clone())) else { return };
        let change =
            IdentityChange::DeleteAccessKey { account: account(), user: None, id: id.clone() };
        if self.request(at, &format!("deletes {id}"), Op::Identity(Box::new(change))) {
            self.trails.push((at, Repetition::DeleteAccessKey(id)));
            if !self.groups[at].identities().is_home(&self.region(at)) {
                self.reached.insert("an access key is deleted outside of the home");
            }
        }
    }
}
