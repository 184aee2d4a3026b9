//! A shared secret for all envelopes to one transport key. It is agreed once, and the key of each
//! envelope is derived from it.
//!
//! Encapsulation and decapsulation take much longer than sealing 33 bytes. A link that sends a
//! thousand versions of key material to one transport key therefore performs them only once. The
//! secret is exported from HPKE (RFC 9180, section 5.3). Each envelope is sealed by AES-256-GCM
//! with its own key, which is derived from the secret and the binding (SP 800-108r1).
//!
//! Always true: the secret is in memory for secrets, it is not kept longer than its transport key,
//! and an envelope can be opened only with exactly the binding it was sealed with.

use hpke::aead::ExportOnlyAead;
use hpke::kdf::HkdfSha256;
use hpke::kem::XWing;
use hpke::{
    Deserializable, Kem, OpModeR, OpModeS, Serializable, setup_receiver, setup_sender_with_rng,
};

use crate::primitives::aead::{AeadKey, NONCE_LEN};
use crate::primitives::mac::MacKey;
use crate::primitives::secret::{AEAD_STACK, Secret, SecretBytes, on_wiped_stack};
use crate::primitives::{kdf, labels, random};
use crate::root_key::identity_secret::SecretTransportBinding;
use crate::transport::{
    EncapsulatedKey, KEM_STACK, PregeneratedBytes, TransportBinding, TransportError,
    TransportKeyPair, TransportPublicKey,
};

/// A secret that the two Regions of a link share for one transport key.
#[derive(Debug)]
pub struct TransportSecret(Secret<SECRET_LEN>);

impl TransportPublicKey {
    /// Generates a shared secret. Returns it with the encapsulated key (1120 bytes), from which the
    /// holder of the private half derives the same secret.
    ///
    /// # Errors
    /// If the random number generator fails, or the public key is unusable.
    pub fn encapsulate_secret(&self) -> Result<(Vec<u8>, TransportSecret), TransportError> {
        let public = <XWing as Kem>::PublicKey::from_bytes(self.as_bytes())
            .map_err(|_| TransportError::MalformedPublicKey)?;
        let mut randomness = PregeneratedBytes::generate().map_err(TransportError::Random)?;
        on_wiped_stack::<KEM_STACK, _>(|| {
            let (encapsulated_key, context) =
                setup_sender_with_rng::<ExportOnlyAead, HkdfSha256, XWing>(
                    &OpModeS::Base,
                    &public,
                    labels::TRANSPORT_SECRET,
                    &mut randomness,
                )
                .map_err(|_| TransportError::UnusablePublicKey)?;
            let secret = Secret::init(|bytes| {
                context.export(labels::TRANSPORT_SECRET, bytes).expect(SHORT_ENOUGH);
            });
            Ok((encapsulated_key.to_bytes().to_vec(), TransportSecret(secret)))
        })
    }
}

impl TransportKeyPair {
    /// Derives the shared secret from an encapsulated key.
    ///
    /// # Errors
    /// [`TransportError::NotAuthentic`] if it is not an encapsulated key. One for another transport
    /// key is not detected, but the resulting secret cannot open any envelope.
    pub fn decapsulate_secret(
        &self,
        encapsulated_key: &[u8],
    ) -> Result<TransportSecret, TransportError> {
        let not_authentic = |_| TransportError::NotAuthentic;
        let encapsulated_key =
            EncapsulatedKey::from_bytes(encapsulated_key).map_err(not_authentic)?;
        on_wiped_stack::<KEM_STACK, _>(|| {
            let context = setup_receiver::<ExportOnlyAead, HkdfSha256, XWing>(
                &OpModeR::Base,
                &self.private(),
                &encapsulated_key,
                labels::TRANSPORT_SECRET,
            )
            .map_err(not_authentic)?;
            let secret = Secret::init(|bytes| {
                context.export(labels::TRANSPORT_SECRET, bytes).expect(SHORT_ENOUGH);
            });
            Ok(TransportSecret(secret))
        })
    }
}

impl TransportSecret {
    /// Seals `secret` for `binding`. Returns a nonce of 12 bytes, followed by ciphertext and tag.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn seal(
        &self,
        binding: &TransportBinding,
        secret: &SecretBytes,
    ) -> Result<Vec<u8>, TransportError> {
        self.seal_bound(&binding.encode(labels::TRANSPORT).finish(), secret)
    }

    /// Opens a secret that was sealed for exactly `binding`.
    ///
    /// # Errors
    /// [`TransportError::NotAuthentic`] if the sealed bytes or any field of `binding` differ.
    pub fn open(
        &self,
        sealed: &[u8],
        binding: &TransportBinding,
    ) -> Result<SecretBytes, TransportError> {
        self.open_bound(&binding.encode(labels::TRANSPORT).finish(), sealed)
    }

    /// Like [`TransportSecret::seal`], for a secret of an identity.
    ///
    /// # Errors
    /// See [`TransportSecret::seal`].
    pub fn seal_secret(
        &self,
        binding: &SecretTransportBinding,
        secret: &SecretBytes,
    ) -> Result<Vec<u8>, TransportError> {
        self.seal_bound(&binding.encode(), secret)
    }

    /// Like [`TransportSecret::open`], for a secret of an identity.
    ///
    /// # Errors
    /// See [`TransportSecret::open`].
    pub fn open_secret(
        &self,
        sealed: &[u8],
        binding: &SecretTransportBinding,
    ) -> Result<SecretBytes, TransportError> {
        self.open_bound(&binding.encode(), sealed)
    }

    fn seal_bound(&self, bound: &[u8], secret: &SecretBytes) -> Result<Vec<u8>, TransportError> {
        // Each key is used for one binding, and a link sends each binding only once per secret. The
        // nonce is random nevertheless, so that the security does not depend on this.
        let nonce: [u8; NONCE_LEN] = random::random_bytes().map_err(TransportError::Random)?;
        let sealed = self.with_key(bound, |key| key.seal(&nonce, bound, secret.expose()));
        Ok([&nonce[..], &sealed].concat())
    }

    fn open_bound(&self, bound: &[u8], sealed: &[u8]) -> Result<SecretBytes, TransportError> {
        let (nonce, sealed) =
            sealed.split_first_chunk::<NONCE_LEN>().ok_or(TransportError::NotAuthentic)?;
        self.with_key(bound, |key| key.open(nonce, bound, sealed))
            .map_err(|_| TransportError::NotAuthentic)
    }

    fn with_key<T>(&self, bound: &[u8], work: impl FnOnce(&AeadKey) -> T) -> T {
        let derivation = MacKey::new(self.0.expose());
        on_wiped_stack::<AEAD_STACK, _>(|| {
            work(&AeadKey::new(&kdf::derive(&derivation, labels::TRANSPORT_ENVELOPE_KEY, bound)))
        })
    }
}

const SECRET_LEN: usize = 32;
const SHORT_ENOUGH: &str = "HPKE exports up to 8,160 bytes";

#[cfg(test)]
mod tests {
    use meridian_model::{KeyId, KeyMaterialId, Region};

    use super::*;

    fn region(name: &str) -> Region {
        name.parse().expect("valid")
    }

    fn binding() -> TransportBinding {
        TransportBinding {
            account: "000000000000".parse().expect("12 digits"),
            key_id: KeyId::multi_region([3; 16]),
            material_id: KeyMaterialId::from_bytes([4; 32]),
            from: region("us-east-1"),
            to: region("us-west-2"),
            epoch: 5,
            sequence: 6,
        }
    }

    #[test]
    fn both_ends_agree_and_what_one_seals_the_other_opens_for_its_place_only() {
        let pair = TransportKeyPair::generate().expect("random");
        let (encapsulated_key, ours) = pair.public().encapsulate_secret().expect("random");
        let theirs = pair.decapsulate_secret(&encapsulated_key).expect("for this key");
        let material = SecretBytes::random(33).expect("random");
        let sealed = ours.seal(&binding(), &material).expect("random");
        assert_eq!(
            theirs.open(&sealed, &binding()).expect("authentic").expose(),
            material.expose()
        );
        assert_ne!(ours.seal(&binding(), &material).expect("random"), sealed);

        let elsewhere = [
            TransportBinding { account: "000000000001".parse().expect("12 digits"), ..binding() },
            TransportBinding { key_id: KeyId::multi_region([9; 16]), ..binding() },
            TransportBinding { material_id: KeyMaterialId::from_bytes([9; 32]), ..binding() },
            TransportBinding { from: region("eu-west-1"), ..binding() },
            TransportBinding { to: region("eu-west-1"), ..binding() },
            TransportBinding { epoch: 6, ..binding() },
            TransportBinding { sequence: 7, ..binding() },
        ];
        for other in &elsewhere {
            assert!(theirs.open(&sealed, other).is_err(), "{other:?}");
        }
        for bit in 0..sealed.len() * 8 {
            let mut damaged = sealed.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(theirs.open(&damaged, &binding()).is_err(), "bit {bit}");
        }
        for len in 0..sealed.len() {
            assert!(theirs.open(&sealed[..len], &binding()).is_err(), "{len} bytes");
        }
    }

    #[test]
    fn secrets_of_other_transport_keys_and_of_other_agreements_open_nothing() {
        let pair = TransportKeyPair::generate().expect("random");
        let other = TransportKeyPair::generate().expect("random");
        let (encapsulated_key, ours) = pair.public().encapsulate_secret().expect("random");
        let (again, _) = pair.public().encapsulate_secret().expect("random");
        assert_ne!(again, encapsulated_key);
        let sealed =
            ours.seal(&binding(), &SecretBytes::random(33).expect("random")).expect("random");
        for secret in [pair.decapsulate_secret(&again), other.decapsulate_secret(&encapsulated_key)]
        {
            assert!(secret.expect("well formed").open(&sealed, &binding()).is_err());
        }
        assert!(pair.decapsulate_secret(&encapsulated_key[1..]).is_err());
        assert!(pair.decapsulate_secret(&[]).is_err());
    }
}
