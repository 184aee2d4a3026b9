//! Transport keys of one session: the short-lived key pairs of the receiver, and the newest public
//! key, which the sender uses.
//!
//! The receiver generates a key when a session starts, and replaces it after one minute or 1,000
//! envelopes. During a grace period, a replaced key still opens envelopes that are in transit. Then
//! it is wiped, so that recorded envelopes cannot be opened later.
//!
//! Both sides agree on one secret per transport key, and all envelopes are sealed with keys derived
//! from it.
//!
//! Always true: a key belongs to one session and is never persisted.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use meridian_crypto::labels::SignatureDomain;
use meridian_crypto::random::random_bytes;
use meridian_crypto::{
    RandomError, RegionSignatureError, RegionSigner, RegionVerifier, SecretBytes,
    SecretTransportBinding, TransportBinding, TransportError, TransportKeyPair, TransportPublicKey,
    TransportSecret,
};

use crate::envelope::{Route, transport_key_text};
use crate::wire;

/// Lifetime of transport keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransportKeyLimits {
    /// A key is replaced after this time.
    pub lifetime: Duration,
    /// A key is replaced after it has opened this number of envelopes.
    pub envelopes: u32,
    /// A replaced key is wiped after this time.
    pub grace: Duration,
}

impl Default for TransportKeyLimits {
    /// One minute, 1,000 envelopes, 30 seconds.
    fn default() -> Self {
        Self { lifetime: Duration::from_mins(1), envelopes: 1_000, grace: Duration::from_secs(30) }
    }
}

/// Reason why received material could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenError {
    /// The key was never offered in this session, or is already wiped.
    UnknownKey,
    /// Sealed for another binding, or damaged.
    NotAuthentic,
}

/// The receiver's keys of one session, newest last.
#[derive(Debug)]
pub(crate) struct TransportKeys {
    limits: TransportKeyLimits,
    keys: VecDeque<HeldKey>,
}

#[derive(Debug)]
struct HeldKey {
    id: [u8; 16],
    pair: TransportKeyPair,
    /// Last received encapsulated key, and the secret that follows from it.
    agreed: Option<(Bytes, TransportSecret)>,
    made_at: Instant,
    opened: u32,
    wiped_at: Option<Instant>,
}

impl TransportKeys {
    /// Generates the first key of a session.
    pub(crate) fn new(limits: TransportKeyLimits, now: Instant) -> Result<Self, RandomError> {
        let mut keys = Self { limits, keys: VecDeque::new() };
        keys.add(now)?;
        Ok(keys)
    }

    /// Returns the newest public key, signed for the session.
    pub(crate) fn offer(
        &self,
        signer: &RegionSigner,
        route: &Route,
        session: &[u8],
    ) -> Result<wire::TransportKey, RegionSignatureError> {
        let newest = self.newest();
        let valid_for = self.limits.lifetime + self.limits.grace;
        let mut key = wire::TransportKey {
            key_id: newest.id.to_vec().into(),
            public_key: newest.pair.public().as_bytes().to_vec().into(),
            valid_for_ms: u64::try_from(valid_for.as_millis()).unwrap_or(u64::MAX),
            signature: Bytes::new(),
        };
        let text = transport_key_text(route, session, &key);
        key.signature = signer.sign(SignatureDomain::TRANSPORT_KEY, &text)?.into();
        Ok(key)
    }

    /// Wipes keys whose grace period has ended, and replaces the newest key if it has reached a
    /// limit. Returns true if the newest key was replaced.
    pub(crate) fn refresh(&mut self, now: Instant) -> Result<bool, RandomError> {
        self.keys.retain(|key| key.wiped_at.is_none_or(|at| at > now));
        let newest = self.newest();
        let used_up =
            now >= newest.made_at + self.limits.lifetime || newest.opened >= self.limits.envelopes;
        if !used_up {
            return Ok(false);
        }
        self.add(now)?;
        Ok(true)
    }

    /// Returns the time at which [`TransportKeys::refresh`] must be called again.
    pub(crate) fn next_refresh(&self) -> Instant {
        let replaced_at = self.newest().made_at + self.limits.lifetime;
        self.keys.iter().filter_map(|key| key.wiped_at).fold(replaced_at, Instant::min)
    }

    /// Opens material that was sealed to one of the keys for exactly `binding`.
    pub(crate) fn open(
        &mut self,
        sealed: &wire::SealedMaterial,
        binding: &TransportBinding,
    ) -> Result<SecretBytes, OpenError> {
        let key = self.find_and_count(sealed)?;
        let secret = key.secret_for(&sealed.encapsulated_key);
        let opened = secret.and_then(|secret| secret.open(&sealed.ciphertext, binding));
        opened.map_err(|_| OpenError::NotAuthentic)
    }

    /// Like [`TransportKeys::open`], for a secret of an identity.
    pub(crate) fn open_secret(
        &mut self,
        sealed: &wire::SealedMaterial,
        binding: &SecretTransportBinding,
    ) -> Result<SecretBytes, OpenError> {
        let key = self.find_and_count(sealed)?;
        let secret = key.secret_for(&sealed.encapsulated_key);
        let opened = secret.and_then(|secret| secret.open_secret(&sealed.ciphertext, binding));
        opened.map_err(|_| OpenError::NotAuthentic)
    }

    /// Returns the key that `sealed` was sealed to, and counts its use.
    fn find_and_count(&mut self, sealed: &wire::SealedMaterial) -> Result<&mut HeldKey, OpenError> {
        let id = &sealed.transport_key_id[..];
        let key = self.keys.iter_mut().find(|key| key.id == id).ok_or(OpenError::UnknownKey)?;
        key.opened = key.opened.saturating_add(1);
        Ok(key)
    }

    fn add(&mut self, now: Instant) -> Result<(), RandomError> {
        let added = HeldKey {
            id: random_bytes()?,
            pair: TransportKeyPair::generate()?,
            agreed: None,
            made_at: now,
            opened: 0,
            wiped_at: None,
        };
        if let Some(replaced) = self.keys.back_mut() {
            replaced.wiped_at = Some(now + self.limits.grace);
        }
        self.keys.push_back(added);
        if self.keys.len() > HELD_KEYS_MAX {
            self.keys.pop_front();
        }
        Ok(())
    }

    fn newest(&self) -> &HeldKey {
        self.keys.back().expect("`new` adds a key, and the newest key is never wiped")
    }
}

impl HeldKey {
    /// Returns the secret for `encapsulated_key`. The last secret is cached, because a sender uses
    /// one encapsulated key as long as it uses the transport key.
    fn secret_for(&mut self, encapsulated_key: &Bytes) -> Result<&TransportSecret, TransportError> {
        let (_, secret) = match self.agreed.take() {
            Some(agreed) if agreed.0 == *encapsulated_key => self.agreed.insert(agreed),
            _ => {
                let secret = self.pair.decapsulate_secret(encapsulated_key)?;
                self.agreed.insert((encapsulated_key.clone(), secret))
            }
        };
        Ok(secret)
    }
}

/// The newest transport key of the other Region, for sealing.
#[derive(Debug)]
pub(crate) struct OfferedKey {
    id: Bytes,
    /// The receiver gets the secret from this.
    encapsulated_key: Bytes,
    secret: TransportSecret,
    usable_until: Instant,
}

impl OfferedKey {
    /// Returns the key in `offer` if the receiving Region signed it for this session.
    pub(crate) fn verified(
        offer: &wire::TransportKey,
        verifier: &RegionVerifier,
        route: &Route,
        session: &[u8],
        now: Instant,
    ) -> Option<Self> {
        let text = transport_key_text(route, session, offer);
        verifier.verify(SignatureDomain::TRANSPORT_KEY, &text, &offer.signature).ok()?;
        let valid_for = Duration::from_millis(offer.valid_for_ms).min(VALIDITY_MAX);
        let public = TransportPublicKey::from_bytes(&offer.public_key).ok()?;
        let (encapsulated_key, secret) = public.encapsulate_secret().ok()?;
        Some(Self {
            id: offer.key_id.clone(),
            encapsulated_key: encapsulated_key.into(),
            secret,
            usable_until: now + valid_for,
        })
    }

    /// Seals key material for `binding`.
    pub(crate) fn seal(
        &self,
        binding: &TransportBinding,
        material: &SecretBytes,
    ) -> Result<wire::SealedMaterial, TransportError> {
        Ok(self.to_wire(self.secret.seal(binding, material)?))
    }

    /// Like [`Self::seal`], for a secret of an identity.
    pub(crate) fn seal_secret(
        &self,
        binding: &SecretTransportBinding,
        sealed: &SecretBytes,
    ) -> Result<wire::SealedMaterial, TransportError> {
        Ok(self.to_wire(self.secret.seal_secret(binding, sealed)?))
    }

    fn to_wire(&self, ciphertext: Vec<u8>) -> wire::SealedMaterial {
        wire::SealedMaterial {
            transport_key_id: self.id.clone(),
            encapsulated_key: self.encapsulated_key.clone(),
            ciphertext: ciphertext.into(),
        }
    }

    /// Returns whether the other Region may still hold the private key.
    pub(crate) fn is_usable(&self, now: Instant) -> bool {
        now < self.usable_until
    }
}

/// Maximum number of keys of a session; each one uses a page of locked memory. At one new key per
/// 1,000 envelopes, the rate of a link is too low to reach this number within a grace period. If it
/// is reached, the oldest key is wiped early, and a sender that still uses it starts a new session.
const HELD_KEYS_MAX: usize = 16;

/// Maximum validity of a transport key, whatever the other Region sends.
const VALIDITY_MAX: Duration = Duration::from_hours(1);

#[cfg(test)]
mod tests {
    use meridian_model::{AccountId, KeyId, KeyMaterialId};

    use super::*;

    const LIMITS: TransportKeyLimits = TransportKeyLimits {
        lifetime: Duration::from_mins(1),
        envelopes: 3,
        grace: Duration::from_secs(30),
    };

    fn route() -> Route {
        Route {
            cluster_id: "c".into(),
            from: "us-east-1".parse().expect("valid"),
            to: "us-west-2".parse().expect("valid"),
        }
    }

    fn binding(sequence: u64) -> TransportBinding {
        TransportBinding {
            account: "000000000000".parse::<AccountId>().expect("valid"),
            key_id: KeyId::multi_region([1; 16]),
            material_id: KeyMaterialId::from_bytes([2; 32]),
            from: route().from,
            to: route().to,
            epoch: 1,
            sequence,
        }
    }

    fn seal(offered: &OfferedKey, sequence: u64) -> wire::SealedMaterial {
        let secret = SecretBytes::take(vec![7; 33]);
        offered.seal(&binding(sequence), &secret).expect("sealed")
    }

    struct Session {
        signer: RegionSigner,
        keys: TransportKeys,
        start: Instant,
    }

    impl Session {
        fn new() -> Self {
            let start = Instant::now();
            let keys = TransportKeys::new(LIMITS, start).expect("random");
            Self { signer: RegionSigner::generate().expect("random"), keys, start }
        }

        fn offered(&self, now: Instant) -> OfferedKey {
            let offer = self.keys.offer(&self.signer, &route(), b"session").expect("signed");
            OfferedKey::verified(&offer, self.signer.verifier(), &route(), b"session", now)
                .expect("verifies")
        }
    }

    #[test]
    fn a_replaced_key_opens_until_its_grace_ends() {
        let mut session = Session::new();
        let first = session.offered(session.start);
        let replaced_at = session.start + LIMITS.lifetime;
        assert_eq!(session.keys.next_refresh(), replaced_at);
        assert!(
            !session
                .keys
                .refresh(replaced_at.checked_sub(Duration::from_millis(1)).expect("later"))
                .expect("random")
        );
        assert!(session.keys.refresh(replaced_at).expect("random"));
        assert_ne!(session.offered(replaced_at).id, first.id);

        let sealed = seal(&first, 1);
        assert!(session.keys.open(&sealed, &binding(1)).is_ok());
        assert_eq!(session.keys.next_refresh(), replaced_at + LIMITS.grace);
        assert!(!session.keys.refresh(replaced_at + LIMITS.grace).expect("random"));
        assert_eq!(session.keys.open(&sealed, &binding(1)).err(), Some(OpenError::UnknownKey));
    }

    #[test]
    fn a_key_is_replaced_after_its_number_of_envelopes() {
        let mut session = Session::new();
        let offered = session.offered(session.start);
        for sequence in 1..=3 {
            assert!(!session.keys.refresh(session.start).expect("random"));
            session.keys.open(&seal(&offered, sequence), &binding(sequence)).expect("opens");
        }
        assert!(session.keys.refresh(session.start).expect("random"));
    }

    #[test]
    fn both_ends_agree_once_per_transport_key() {
        let mut session = Session::new();
        let offered = session.offered(session.start);
        let again = session.offered(session.start);
        let sealed: Vec<_> = (1..=2).map(|sequence| seal(&offered, sequence)).collect();
        assert_eq!(sealed[0].encapsulated_key, sealed[1].encapsulated_key);
        // The order does not matter: the cached secret only saves work.
        for (sequence, sealed) in [(1, &sealed[0]), (3, &seal(&again, 3)), (2, &sealed[1])] {
            session.keys.open(sealed, &binding(sequence)).expect("opens");
        }
        let stripped = wire::SealedMaterial { encapsulated_key: Bytes::new(), ..sealed[0].clone() };
        assert_eq!(session.keys.open(&stripped, &binding(1)).err(), Some(OpenError::NotAuthentic));
    }

    #[test]
    fn an_envelope_opens_in_its_own_place_only() {
        let mut session = Session::new();
        let sealed = seal(&session.offered(session.start), 5);
        let elsewhere = [
            TransportBinding { sequence: 6, ..binding(5) },
            TransportBinding { epoch: 2, ..binding(5) },
            TransportBinding { to: "eu-west-1".parse().expect("valid"), ..binding(5) },
            TransportBinding { key_id: KeyId::multi_region([9; 16]), ..binding(5) },
            TransportBinding { material_id: KeyMaterialId::from_bytes([9; 32]), ..binding(5) },
        ];
        for other in &elsewhere {
            assert_eq!(
                session.keys.open(&sealed, other).err(),
                Some(OpenError::NotAuthentic),
                "{other:?}"
            );
        }
        assert_eq!(session.keys.open(&sealed, &binding(5)).expect("opens").expose(), [7; 33]);
    }

    #[test]
    fn an_offer_counts_for_its_session_and_its_time_only() {
        let session = Session::new();
        let offer = session.keys.offer(&session.signer, &route(), b"session").expect("signed");
        let verified = |offer: &wire::TransportKey, id: &[u8]| {
            OfferedKey::verified(offer, session.signer.verifier(), &route(), id, session.start)
        };
        assert!(verified(&offer, b"another").is_none());
        assert!(
            verified(&wire::TransportKey { valid_for_ms: 1 << 40, ..offer.clone() }, b"session")
                .is_none()
        );
        let key = verified(&offer, b"session").expect("verifies");
        assert!(key.is_usable(session.start + Duration::from_secs(89)));
        assert!(!key.is_usable(session.start + Duration::from_secs(90)));
    }

    #[test]
    fn the_number_of_keys_is_bounded() {
        let mut session = Session::new();
        for minute in 1..100u32 {
            let keep_all = TransportKeyLimits { grace: Duration::from_secs(1 << 20), ..LIMITS };
            session.keys.limits = keep_all;
            session.keys.refresh(session.start + LIMITS.lifetime * minute).expect("random");
        }
        assert_eq!(session.keys.keys.len(), HELD_KEYS_MAX);
    }
}
