//! Keys in the memory of a node: the root key, opened domain keys, and prepared key material.
//!
//! Always true: key material is returned only with a permission for exactly this key, and cached
//! material is dropped when the key can no longer be used.

mod cache;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};

use meridian_crypto::{
    DomainKey, DomainKeyId, GrantTokenKey, ImportParameters, ImportToken, KeyMaterial,
    MaterialBinding, MaterialCipher, PreparedKey, RootKey, SealedMaterial, SealedSecret,
    SecretBinding, SecretBytes, UnsealError, WrappedDomainKey, WrappingKey, random,
};
use meridian_model::{AccountId, KeyArn, KeyId, KeyMaterialId, Region, ServiceError, Timestamp};
use meridian_policy::Allowed;
use meridian_policy::action::UsesMaterial;
use meridian_state::records::command::NewMaterial;
use meridian_state::rules::key_states::Requirement;
use meridian_state::{KeyRecord, RegionState};
use parking_lot::RwLock;

use self::cache::Cache;

/// Maximum number of cached symmetric keys. Each takes a few hundred bytes of locked memory.
const CACHED_MATERIALS: NonZeroUsize = NonZeroUsize::new(20_000).expect("not zero");

/// Maximum number of cached HMAC and private keys. Each takes up to about ten kilobytes.
const CACHED_KEYS: NonZeroUsize = NonZeroUsize::new(5_000).expect("not zero");

/// Opens, seals and prepares key material for one node.
#[derive(Debug)]
pub struct KeyRing {
    root_key: RootKey,
    /// Whether the root key opens the Region's data, once the node has any.
    fits: OnceLock<bool>,
    region: Region,
    grant_tokens: Arc<GrantTokenKey>,
    domain_keys: RwLock<BTreeMap<DomainKeyId, Arc<DomainKey>>>,
    ciphers: Cache<MaterialCipher>,
    keys: Cache<PreparedKey>,
}

impl KeyRing {
    /// Returns the key ring of a node in `region`.
    #[must_use]
    pub fn new(root_key: RootKey, region: Region) -> Self {
        let grant_tokens = Arc::new(root_key.grant_token_key(&region));
        Self {
            root_key,
            fits: OnceLock::new(),
            region,
            grant_tokens,
            domain_keys: RwLock::default(),
            ciphers: Cache::new(CACHED_MATERIALS),
            keys: Cache::new(CACHED_KEYS),
        }
    }

    /// Returns whether the root key opens the data in `state`; true while there is none.
    ///
    /// The oldest domain key decides, because a leader of version 0.3.0 that had a wrong root key
    /// may have added a later one.
    #[must_use]
    pub fn can_open(&self, state: &RegionState) -> bool {
        let opens = |wrapped| self.root_key.unwrap(wrapped, &self.region).is_ok();
        state.oldest_domain_key().is_none_or(|oldest| *self.fits.get_or_init(|| opens(oldest)))
    }

    /// Returns the result of the first [`KeyRing::can_open`] that found data.
    pub(crate) fn fits(&self) -> Option<bool> {
        self.fits.get().copied()
    }

    /// Returns the root key, which authenticates backups.
    #[must_use]
    pub const fn root_key_for_backup(&self) -> &RootKey {
        &self.root_key
    }

    pub(crate) fn open_region_key(&self, sealed: &[u8]) -> Result<SecretBytes, UnsealError> {
        self.root_key.open_region_key(&self.region, sealed)
    }

    /// Returns the key that makes and verifies the grant tokens of the Region.
    pub(crate) fn grant_tokens(&self) -> &Arc<GrantTokenKey> {
        &self.grant_tokens
    }

    /// Returns the current key material of `key`, prepared for encryption.
    pub(crate) fn current_cipher<A: UsesMaterial>(
        &self,
        allowed: &Allowed<A>,
        state: &RegionState,
        key: &KeyRecord,
    ) -> Result<Arc<MaterialCipher>, ServiceError> {
        let material_id = key.current_material.ok_or_else(|| unavailable(allowed))?;
        self.cipher_version(allowed, state, key, material_id)
    }

    /// Returns one version of the key material of `key`, prepared for decryption.
    pub(crate) fn cipher_version<A: UsesMaterial>(
        &self,
        allowed: &Allowed<A>,
        state: &RegionState,
        key: &KeyRecord,
        material_id: KeyMaterialId,
    ) -> Result<Arc<MaterialCipher>, ServiceError> {
        assert_eq!(allowed.key().key_id, key.key_id, "a permission for another key");
        let slot = (key.key_id, material_id);
        if let Some(cipher) = self.ciphers.get(slot) {
            return Ok(cipher);
        }
        let material = self.open_version(allowed, state, key, material_id)?;
        let cipher = MaterialCipher::of(&material, key.key_id, material_id)
            .ok_or_else(ServiceError::internal)?;
        Ok(self.ciphers.put(slot, cipher))
    }

    /// Returns the prepared HMAC key or private key of `key`. Blocks for about a millisecond if it
    /// is an RSA key that is not cached. Does not cache a disabled key, whose public key can still
    /// be read.
    pub(crate) fn prepared<A: UsesMaterial>(
        &self,
        allowed: &Allowed<A>,
        state: &RegionState,
        key: &KeyRecord,
    ) -> Result<Arc<PreparedKey>, ServiceError> {
        assert_eq!(allowed.key().key_id, key.key_id, "a permission for another key");
        let material_id = key.current_material.ok_or_else(|| unavailable(allowed))?;
        let slot = (key.key_id, material_id);
        if let Some(prepared) = self.keys.get(slot) {
            return Ok(prepared);
        }
        let material = self.open_version(allowed, state, key, material_id)?;
        let prepared =
            PreparedKey::new(&material, key.usage).map_err(log_internal("preparing a key"))?;
        if !Requirement::Usable.allows(key.state) {
            return Ok(Arc::new(prepared));
        }
        Ok(self.keys.put(slot, prepared))
    }

    /// Returns whether the result of [`KeyRing::prepared`] is cached.
    pub(crate) fn is_prepared(&self, key: &KeyRecord) -> bool {
        key.current_material
            .is_some_and(|material_id| self.keys.contains((key.key_id, material_id)))
    }

    fn open_version<A: UsesMaterial>(
        &self,
        allowed: &Allowed<A>,
        state: &RegionState,
        key: &KeyRecord,
        material_id: KeyMaterialId,
    ) -> Result<KeyMaterial, ServiceError> {
        let row = state.material(key.key_id, material_id).ok_or_else(|| unavailable(allowed))?;
        let binding = MaterialBinding { account: key.account, key_id: key.key_id, material_id };
        self.open_material(state, &binding, &row.sealed)
    }

    /// Returns the next version of the key material of a symmetric encryption key: the one that an
    /// unfinished rotation has prepared, or else a new one, which the newest domain key seals.
    pub(crate) fn new_version(
        &self,
        state: &RegionState,
        key: &KeyRecord,
    ) -> Result<NewMaterial, ServiceError> {
        if let Some(prepared) = state.prepared_material(key.key_id) {
            return Ok(NewMaterial { id: prepared.material_id, sealed: prepared.sealed.clone() });
        }
        let material = KeyMaterial::generate_symmetric(state.partition())
            .map_err(log_internal("generating key material"))?;
        self.new_material(state, key.account, key.key_id, &material)
    }

    /// Gives `material` a new ID, and seals it with the newest domain key.
    pub(crate) fn new_material(
        &self,
        state: &RegionState,
        account: AccountId,
        key_id: KeyId,
        material: &KeyMaterial,
    ) -> Result<NewMaterial, ServiceError> {
        let id = random::key_material_id().map_err(log_internal("generating a key material ID"))?;
        let binding = MaterialBinding { account, key_id, material_id: id };
        Ok(NewMaterial { id, sealed: self.seal_material(state, &binding, material)? })
    }

    /// Generates a domain key, and wraps it with the root key.
    pub(crate) fn new_domain_key(&self, now: Timestamp) -> Result<WrappedDomainKey, ServiceError> {
        let domain_key = DomainKey::generate().map_err(log_internal("generating a domain key"))?;
        self.root_key
            .wrap(&domain_key, &self.region, now)
            .map_err(log_internal("wrapping a domain key"))
    }

    /// Opens sealed material of this Region.
    pub(crate) fn open_material(
        &self,
        state: &RegionState,
        binding: &MaterialBinding,
        sealed: &SealedMaterial,
    ) -> Result<KeyMaterial, ServiceError> {
        let domain_key = self.domain_key(state, sealed.domain_key_id)?;
        domain_key.open(sealed, binding).map_err(log_internal("opening key material"))
    }

    /// Seals material for this Region under its newest domain key.
    pub(crate) fn seal_material(
        &self,
        state: &RegionState,
        binding: &MaterialBinding,
        material: &KeyMaterial,
    ) -> Result<SealedMaterial, ServiceError> {
        let newest = state.newest_domain_key().ok_or_else(no_domain_key)?;
        self.domain_key(state, newest.id)?
            .seal(material, binding)
            .map_err(log_internal("sealing key material"))
    }

    /// Opens the secret of an identity of this Region.
    pub(crate) fn open_secret(
        &self,
        state: &RegionState,
        place: &SecretBinding,
        sealed: &SealedSecret,
    ) -> Result<SecretBytes, ServiceError> {
        let domain_key = self.domain_key(state, sealed.domain_key_id)?;
        domain_key
            .open_secret(sealed, place)
            .map_err(log_internal("opening the secret of an identity"))
    }

    /// Seals the secret of an identity for this Region under its newest domain key.
    pub(crate) fn seal_secret(
        &self,
        state: &RegionState,
        place: &SecretBinding,
        secret: &SecretBytes,
    ) -> Result<SealedSecret, ServiceError> {
        let newest = state.newest_domain_key().ok_or_else(no_domain_key)?;
        let domain_key = self.domain_key(state, newest.id)?;
        domain_key
            .seal_secret(secret, place)
            .map_err(log_internal("sealing the secret of an identity"))
    }

    /// Returns an import token for `key`. Every node of this Region can open it.
    pub(crate) fn seal_import_token(
        &self,
        state: &RegionState,
        key: &KeyArn,
        parameters: &ImportParameters,
        private: &KeyMaterial,
    ) -> Result<Vec<u8>, ServiceError> {
        let newest = state.newest_domain_key().ok_or_else(no_domain_key)?;
        let domain_key = self.domain_key(state, newest.id)?;
        domain_key
            .seal_import_token(key, parameters, private)
            .map_err(log_internal("sealing an import token"))
    }

    /// Returns the wrapping key in an import token. Refuses tokens for other keys and tokens of
    /// other Regions.
    pub(crate) fn open_import_token(
        &self,
        state: &RegionState,
        key: &KeyArn,
        token: &[u8],
    ) -> Result<WrappingKey, ServiceError> {
        let invalid = || ServiceError::invalid_import_token(key);
        let token = ImportToken::parse(token).map_err(|_| invalid())?;
        // An unknown domain key means that the token is forged or comes from another Region.
        state.domain_key(token.domain_key_id()).ok_or_else(invalid)?;
        self.domain_key(state, token.domain_key_id())?
            .open_import_token(key, &token)
            .map_err(|_| invalid())
    }

    /// Drops cached key material that is not in `state` any more, or whose key cannot be used.
    /// `previous` is the state of the previous call.
    pub(crate) fn forget_unusable(&self, previous: &RegionState, state: &RegionState) {
        let mut changed = Vec::new();
        for key_id in state.keys_affected_since(previous) {
            changed.extend(previous.materials_of(key_id).map(|row| (key_id, row.material_id)));
        }
        self.ciphers.forget_unusable(&changed, state);
        self.keys.forget_unusable(&changed, state);
    }

    fn domain_key(
        &self,
        state: &RegionState,
        id: DomainKeyId,
    ) -> Result<Arc<DomainKey>, ServiceError> {
        let cached = self.domain_keys.read().get(&id).cloned();
        if let Some(domain_key) = cached {
            return Ok(domain_key);
        }
        let wrapped = state.domain_key(id).ok_or_else(no_domain_key)?;
        let domain_key = self
            .root_key
            .unwrap(wrapped, &self.region)
            .map(Arc::new)
            .map_err(log_internal("opening a domain key"))?;
        let mut domain_keys = self.domain_keys.write();
        domain_keys.insert(id, Arc::clone(&domain_key));
        Ok(domain_key)
    }
}

fn unavailable<A>(allowed: &Allowed<A>) -> ServiceError {
    ServiceError::key_without_material(allowed.key())
}

fn no_domain_key() -> ServiceError {
    tracing::error!("a domain key is missing from the Region's state");
    ServiceError::internal()
}

/// Returns a function that logs an internal error and returns the error for the client.
pub(crate) fn log_internal<E: std::error::Error + 'static>(
    doing: &'static str,
) -> impl FnOnce(E) -> ServiceError {
    move |error| {
        tracing::error!(error = &error as &dyn std::error::Error, "{doing} failed");
        ServiceError::internal()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use meridian_model::{
        KeySpec, KeyState, KeyUsageType, Operation, OriginType, Partition, Route,
    };
    use meridian_policy::{
        Inquiry, NoContext, PolicySet, Principal, PrincipalKind, RequestContext, action,
    };
    use meridian_state::records::command::CreateKey;
    use meridian_state::{Command, Op, apply};

    use super::*;

    const USAGES: [(KeySpec, KeyUsageType); 3] = [
        (KeySpec::Hmac256, KeyUsageType::GenerateVerifyMac),
        (KeySpec::EccNistP256, KeyUsageType::SignVerify),
        (KeySpec::SymmetricDefault, KeyUsageType::EncryptDecrypt),
    ];

    /// A Region with one key of each of `USAGES`.
    struct Fixture {
        ring: KeyRing,
        state: RegionState,
        keys: Vec<KeyId>,
    }

    impl Fixture {
        fn new() -> Self {
            let region: Region = "us-east-1".parse().expect("valid");
            let ring = KeyRing::new(RootKey::generate().expect("random"), region.clone());
            let mut fixture =
                Self { ring, state: RegionState::new(region, Partition::Aws), keys: Vec::new() };
            let wrapped = fixture.ring.new_domain_key(Timestamp::from_millis(1)).expect("random");
            fixture.run(Op::AddDomainKey(wrapped));
            for (spec, usage) in USAGES {
                fixture.create(spec, usage);
            }
            fixture
        }

        fn run(&mut self, op: Op) {
            apply(&mut self.state, &Command { at: Timestamp::from_millis(2), op })
                .outcome
                .expect("accepted");
        }

        fn create(&mut self, spec: KeySpec, usage: KeyUsageType) {
            let account: AccountId = "111122223333".parse().expect("valid");
            let key_id = random::single_region_key_id().expect("random");
            let material = match spec {
                KeySpec::SymmetricDefault => {
                    KeyMaterial::generate_symmetric(Partition::Aws).expect("random")
                }
                _ => KeyMaterial::generate(spec).expect("random"),
            };
            let material =
                self.ring.new_material(&self.state, account, key_id, &material).expect("sealed");
            self.run(Op::CreateKey(CreateKey {
                key_id,
                account,
                spec,
                usage,
                origin: OriginType::AwsKms,
                description: String::new(),
                policy: None,
                tags: BTreeMap::new(),
                material: Some(material),
            }));
            self.keys.push(key_id);
        }

        fn key(&self, index: usize) -> (&Arc<KeyRecord>, Allowed<action::Sign>) {
            let key = self.state.key(self.keys[index]).expect("created");
            let arn = "arn:aws:iam::111122223333:root";
            let kind = PrincipalKind::Root;
            let principal = Principal { account: key.account, arn, kind, unique_id: None };
            let steps = meridian_policy::Steps::of_decision();
            let policy = crate::authorization::key_policies::compiled(&self.state, key, &steps);
            let policies = PolicySet { resource: Some(&policy), ..PolicySet::default() };
            let inquiry = Inquiry { principal, policies, context: &NoContext };
            let arn = self.state.key_arn(key);
            (key, inquiry.authorize(arn, &RequestContext::default(), []).expect("the owner"))
        }

        fn prepare(&self, index: usize) -> Result<Arc<PreparedKey>, ServiceError> {
            let (key, allowed) = self.key(index);
            self.ring.prepared(&allowed, &self.state, key)
        }

        fn cipher(&self, index: usize) -> Result<Arc<MaterialCipher>, ServiceError> {
            let (key, allowed) = self.key(index);
            self.ring.current_cipher(&allowed, &self.state, key)
        }
    }

    #[test]
    fn the_oldest_domain_key_proves_a_root_key() {
        let mut fixture = Fixture::new();
        let region = fixture.state.region().clone();
        let stranger = KeyRing::new(RootKey::generate().expect("random"), region.clone());
        assert!(stranger.can_open(&RegionState::new(region, Partition::Aws)));
        assert_eq!(stranger.fits(), None);
        let wrapped = stranger.new_domain_key(Timestamp::from_millis(2)).expect("random");
        fixture.run(Op::AddDomainKey(wrapped));
        assert!(fixture.ring.can_open(&fixture.state) && !stranger.can_open(&fixture.state));
        assert_eq!((fixture.ring.fits(), stranger.fits()), (Some(true), Some(false)));
    }

    #[test]
    fn a_key_is_prepared_once() {
        let fixture = Fixture::new();
        for index in [0, 1] {
            assert!(!fixture.ring.is_prepared(fixture.key(index).0));
            let first = fixture.prepare(index).expect("opens");
            assert!(fixture.ring.is_prepared(fixture.key(index).0));
            assert!(Arc::ptr_eq(&first, &fixture.prepare(index).expect("cached")));
            assert_eq!((first.spec(), first.usage()), USAGES[index]);
        }
    }

    #[test]
    fn material_serves_its_own_kind_only() {
        let fixture = Fixture::new();
        assert!(fixture.prepare(2).is_err(), "a symmetric encryption key cannot sign");
        assert!(fixture.cipher(2).is_ok());
        assert!(
            fixture.cipher(0).is_err() && fixture.cipher(1).is_err(),
            "other keys cannot encrypt"
        );
    }

    #[test]
    #[should_panic(expected = "a permission for another key")]
    fn a_permission_opens_its_own_key_only() {
        let fixture = Fixture::new();
        fixture.prepare(1).expect("opens");
        let _ = fixture.ring.prepared(&fixture.key(0).1, &fixture.state, fixture.key(1).0);
    }

    #[test]
    fn only_cryptography_uses_key_material() {
        for operation in Operation::ALL {
            let name =
                if *operation == Operation::ReEncrypt { "ReEncryptFrom" } else { operation.name() };
            let is_with_a_key = Route::of(*operation) == Route::Cryptography
                && *operation != Operation::GenerateRandom;
            assert_eq!(action::USING_MATERIAL.contains(&name), is_with_a_key, "{name}");
        }
    }

    #[test]
    fn unusable_keys_are_dropped() {
        let mut fixture = Fixture::new();
        let kept = (fixture.prepare(0).expect("opens"), fixture.prepare(1).expect("opens"));
        let cipher = fixture.cipher(2).expect("opens");
        let before = fixture.state.clone();
        fixture.ring.forget_unusable(&before, &before);
        assert!(Arc::ptr_eq(&kept.1, &fixture.prepare(1).expect("cached")), "it is enabled");
        for index in [1, 2] {
            fixture.run(Op::DisableKey(fixture.keys[index]));
        }
        fixture.ring.forget_unusable(&before, &fixture.state);
        assert_eq!(fixture.key(1).0.state, KeyState::Disabled);
        assert!(!fixture.ring.is_prepared(fixture.key(1).0));
        assert_eq!(
            (Arc::strong_count(&kept.1), Arc::strong_count(&cipher)),
            (1, 1),
            "the cache has dropped them"
        );
        assert!(Arc::ptr_eq(&kept.0, &fixture.prepare(0).expect("cached")));
    }

    #[test]
    fn material_that_a_slow_request_caches_late_is_dropped_too() {
        let mut fixture = Fixture::new();
        let enabled = fixture.state.clone();
        fixture.run(Op::DisableKey(fixture.keys[2]));
        fixture.ring.forget_unusable(&enabled, &fixture.state);
        let disabled = std::mem::replace(&mut fixture.state, enabled);
        let cipher = fixture.cipher(2).expect("opens");
        fixture.ring.forget_unusable(&disabled, &disabled);
        assert_eq!(Arc::strong_count(&cipher), 1);
    }
}
