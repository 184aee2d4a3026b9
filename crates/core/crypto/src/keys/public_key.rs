//! Public keys of KMS keys, for the operations that need no secret: verifying, encrypting and
//! encapsulating.

use std::fmt;

use meridian_model::{
    EncryptionAlgorithmSpec, KeySpec, MessageType, SigningAlgorithmSpec, WireEnum,
};

use crate::keys::algorithms::{SignatureInput, algorithms};
use crate::keys::asymmetric::{ed25519, ml_dsa, ml_kem, nist, rsa, secp256k1, sm2};
use crate::keys::key_errors::{KeyUseError, MaterialError};
use crate::keys::prepared::Encapsulated;

/// A parsed public key that matches its spec.
pub struct PublicKey {
    spec: KeySpec,
    der: Vec<u8>,
    key: Family,
}

enum Family {
    Rsa(rsa::Public),
    Nist(nist::Public),
    Secp256k1(secp256k1::Public),
    Ed25519(ed25519::Public),
    MlDsa(ml_dsa::Public),
    MlKem(ml_kem::Public),
    Sm2(sm2::Public),
}

impl PublicKey {
    /// Parses a `SubjectPublicKeyInfo` in DER. Its algorithm, curve and size must match `spec`.
    ///
    /// # Errors
    /// [`MaterialError::Malformed`] if it is not a public key of `spec`.
    pub fn from_der(spec: KeySpec, der: &[u8]) -> Result<Self, MaterialError> {
        let parsed = match spec {
            KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096 => {
                rsa::Public::new(spec, der).map(Family::Rsa)
            }
            KeySpec::EccNistP256 | KeySpec::EccNistP384 | KeySpec::EccNistP521 => {
                nist::Public::new(spec, der).map(Family::Nist)
            }
            KeySpec::EccSecgP256k1 => secp256k1::Public::new(der).map(Family::Secp256k1),
            KeySpec::EccNistEdwards25519 => ed25519::Public::new(der).map(Family::Ed25519),
            KeySpec::MlDsa44 | KeySpec::MlDsa65 | KeySpec::MlDsa87 => {
                ml_dsa::Public::new(spec, der).map(Family::MlDsa)
            }
            KeySpec::MlKem512 | KeySpec::MlKem768 | KeySpec::MlKem1024 => {
                ml_kem::Public::new(spec, der).map(Family::MlKem)
            }
            KeySpec::Sm2 => sm2::Public::new(der).map(Family::Sm2),
            _ => None,
        };
        let key = parsed.ok_or(MaterialError::Malformed(spec))?;
        Ok(Self { spec, der: der.to_vec(), key })
    }

    /// The spec of the key.
    #[must_use]
    pub const fn spec(&self) -> KeySpec {
        self.spec
    }

    /// The key as a `SubjectPublicKeyInfo` in DER.
    #[must_use]
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// Verifies `signature`, which must have the encoding of
    /// [`PreparedKey::sign`](crate::PreparedKey::sign).
    ///
    /// # Errors
    /// [`KeyUseError::InvalidSignature`] if it does not verify; otherwise as for
    /// [`PreparedKey::sign`](crate::PreparedKey::sign).
    pub fn verify(
        &self,
        algorithm: SigningAlgorithmSpec,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), KeyUseError> {
        if !algorithms(self.spec).signing.contains(&algorithm) {
            return Err(self.wrong_algorithm(algorithm));
        }
        let signed = SignatureInput::new(algorithm, message_type, message)?;
        match &self.key {
            Family::Rsa(key) => key.verify(&self.der, algorithm, signed, signature),
            Family::Nist(key) => key.verify(signed, signature),
            Family::Secp256k1(key) => key.verify(signed, signature),
            Family::Ed25519(key) => key.verify(signed, signature),
            Family::MlDsa(key) => key.verify(&self.der, signed, signature),
            Family::Sm2(key) => key.verify(signed, signature),
            Family::MlKem(_) => Err(self.wrong_algorithm(algorithm)),
        }
    }

    /// Encrypts `plaintext` of at most
    /// [`max_plaintext_len`](crate::keys::algorithms::max_plaintext_len) bytes.
    ///
    /// # Errors
    /// [`KeyUseError::PlaintextTooLong`] if the plaintext is longer;
    /// [`KeyUseError::WrongAlgorithm`] if the spec does not support `algorithm`.
    pub fn encrypt(
        &self,
        algorithm: EncryptionAlgorithmSpec,
        plaintext: &[u8],
    ) -> Result<Vec<u8>, KeyUseError> {
        if !algorithms(self.spec).encryption.contains(&algorithm) {
            return Err(self.wrong_algorithm(algorithm));
        }
        match &self.key {
            Family::Rsa(key) => key.encrypt(algorithm, plaintext),
            Family::Sm2(key) => key.encrypt(plaintext),
            _ => Err(self.wrong_algorithm(algorithm)),
        }
    }

    /// Generates a shared secret and encapsulates it for the holder of the private key.
    ///
    /// # Errors
    /// [`KeyUseError::WrongAlgorithm`] if this is not an ML-KEM key.
    pub fn encapsulate(&self) -> Result<Encapsulated, KeyUseError> {
        match &self.key {
            Family::MlKem(key) => key.encapsulate(),
            _ => Err(self.wrong_algorithm(meridian_model::EncapsulationAlgorithmSpec::MlKem)),
        }
    }

    fn wrong_algorithm(&self, algorithm: impl WireEnum) -> KeyUseError {
        KeyUseError::WrongAlgorithm { spec: self.spec, algorithm: algorithm.as_str() }
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({})", self.spec)
    }
}
