//! Prepared keys: key material that has been parsed for the usage of its KMS key.
//!
//! Preparing an RSA key takes up to a third of the time of a signature, so prepared keys should be
//! cached. A prepared key wipes its secrets when it is dropped. Until then, the memory that
//! contains them depends on the cryptographic library:
//!
//! | keys | library for private operations | secrets of a prepared key |
//! |---|---|---|
//! | HMAC | `hmac` | locked memory |
//! | RSA | AWS-LC (`rsa` checks imported keys) | heap of AWS-LC: wiped when freed, not locked |
//! | NIST curves | AWS-LC | heap of AWS-LC: wiped when freed, not locked |
//! | secp256k1 | `k256` | locked memory |
//! | Ed25519 | `ed25519-dalek` | locked memory |
//! | ML-DSA | AWS-LC | seed in locked memory, expanded key in the heap of AWS-LC |
//! | ML-KEM | AWS-LC (`ml-kem` expands the seed) | heap of AWS-LC: wiped when freed, not locked |
//! | SM2 | `sm2` | locked memory |
//!
//! Memory that is not locked may be written to swap space. A host that uses such keys should have
//! no swap space.
//!
//! Always true: a prepared key supports only the algorithms that [`algorithms_for`] lists for its
//! spec and usage.

use std::fmt;

use meridian_model::{
    EncapsulationAlgorithmSpec, EncryptionAlgorithmSpec, KeyAgreementAlgorithmSpec, KeySpec,
    KeyUsageType, MacAlgorithmSpec, MessageType, SigningAlgorithmSpec, WireEnum,
};

use crate::keys::algorithms::{SignatureInput, algorithms_for, usages};
use crate::keys::asymmetric::{ed25519, ml_dsa, ml_kem, nist, rsa, secp256k1, sm2};
use crate::keys::hmac_key::HmacKey;
use crate::keys::key_errors::{KeyUseError, MaterialError};
use crate::keys::material::KeyMaterial;
use crate::keys::public_key::PublicKey;
use crate::primitives::secret::SecretBytes;

/// A shared secret, and the ciphertext from which the holder of the private key derives it.
#[derive(Debug)]
pub struct Encapsulated {
    /// The ciphertext for `Decapsulate`: 768, 1088 or 1568 bytes, depending on the spec.
    pub ciphertext: Vec<u8>,
    /// The secret: 32 bytes.
    pub shared_secret: SecretBytes,
}

/// An HMAC key or a private key, ready for the usage of its KMS key.
///
/// Symmetric encryption keys are prepared by [`MaterialCipher`](crate::MaterialCipher).
pub struct PreparedKey {
    spec: KeySpec,
    usage: KeyUsageType,
    key: Family,
    public: Option<PublicKey>,
}

enum Family {
    Hmac(HmacKey),
    RsaSigner(rsa::Signer),
    RsaDecrypter(rsa::Decrypter),
    NistSigner(nist::Signer),
    NistAgreement(nist::Agreement),
    Secp256k1(secp256k1::Signer),
    Ed25519(ed25519::Signer),
    MlDsa(ml_dsa::Signer),
    MlKem(ml_kem::Decapsulator),
    Sm2(sm2::Private),
}

impl PreparedKey {
    /// Prepares `material` of a KMS key that was created for `usage`. Blocks for about a
    /// millisecond for RSA.
    ///
    /// # Errors
    /// [`MaterialError::WrongUsage`] if the spec does not support the usage, and for symmetric
    /// encryption keys; [`MaterialError::Malformed`] if the bytes are not a valid key.
    pub fn new(material: &KeyMaterial, usage: KeyUsageType) -> Result<Self, MaterialError> {
        let spec = material.spec();
        if !usages(spec).contains(&usage) {
            return Err(MaterialError::WrongUsage { spec, usage });
        }
        let parsed = match material {
            KeyMaterial::Symmetric(_) | KeyMaterial::Sm4(_) => {
                return Err(MaterialError::WrongUsage { spec, usage });
            }
            KeyMaterial::Hmac(material) => {
                HmacKey::new(spec, material.bytes().expose()).map(Family::Hmac)
            }
            KeyMaterial::Private(material) => {
                Family::private(spec, usage, material.bytes().expose())
            }
        };
        let key = parsed.ok_or(MaterialError::Malformed(spec))?;
        let public =
            material.public_key_der()?.map(|der| PublicKey::from_der(spec, &der)).transpose()?;
        Ok(Self { spec, usage, key, public })
    }

    /// The spec of the key.
    #[must_use]
    pub const fn spec(&self) -> KeySpec {
        self.spec
    }

    /// The usage of the key.
    #[must_use]
    pub const fn usage(&self) -> KeyUsageType {
        self.usage
    }

    /// The public half; `None` for HMAC keys.
    #[must_use]
    pub const fn public_key(&self) -> Option<&PublicKey> {
        self.public.as_ref()
    }

    /// Signs `message`. `message_type` specifies whether it is the message itself, its digest, or
    /// its representative mu.
    ///
    /// RSA signatures have the length of the modulus. Signatures of ECDSA and SM2 are ASN.1 DER
    /// (RFC 3279). Signatures of Ed25519 have 64 bytes, those of ML-DSA 2420, 3309 or 4627 bytes.
    ///
    /// # Errors
    /// [`KeyUseError::WrongAlgorithm`], [`KeyUseError::MessageType`] or
    /// [`KeyUseError::DigestLength`] if the key and the arguments do not match;
    /// [`KeyUseError::Engine`] if the random number generator fails.
    pub fn sign(
        &self,
        algorithm: SigningAlgorithmSpec,
        message_type: MessageType,
        message: &[u8],
    ) -> Result<Vec<u8>, KeyUseError> {
        self.check_algorithm(self.algorithms().signing, algorithm)?;
        let signed = SignatureInput::new(algorithm, message_type, message)?;
        match &self.key {
            Family::RsaSigner(key) => key.sign(algorithm, signed),
            Family::NistSigner(key) => key.sign(signed),
            Family::Secp256k1(key) => key.sign(signed),
            Family::Ed25519(key) => key.sign(signed),
            Family::MlDsa(key) => key.sign(signed),
            Family::Sm2(key) => key.sign(signed),
            _ => Err(self.wrong_algorithm(algorithm)),
        }
    }

    /// Verifies `signature` of `message`.
    ///
    /// # Errors
    /// [`KeyUseError::InvalidSignature`] if it does not verify; otherwise as for
    /// [`PreparedKey::sign`].
    pub fn verify(
        &self,
        algorithm: SigningAlgorithmSpec,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), KeyUseError> {
        self.check_algorithm(self.algorithms().signing, algorithm)?;
        let public = self.public.as_ref().ok_or_else(|| self.wrong_algorithm(algorithm))?;
        public.verify(algorithm, message_type, message, signature)
    }

    /// Encrypts `plaintext` of at most
    /// [`max_plaintext_len`](crate::keys::algorithms::max_plaintext_len) bytes.
    ///
    /// # Errors
    /// [`KeyUseError::PlaintextTooLong`] if the plaintext is longer;
    /// [`KeyUseError::WrongAlgorithm`] if the spec or the usage does not support `algorithm`.
    pub fn encrypt(
        &self,
        algorithm: EncryptionAlgorithmSpec,
        plaintext: &[u8],
    ) -> Result<Vec<u8>, KeyUseError> {
        self.check_algorithm(self.algorithms().encryption, algorithm)?;
        self.public
            .as_ref()
            .ok_or_else(|| self.wrong_algorithm(algorithm))?
            .encrypt(algorithm, plaintext)
    }

    /// Decrypts a ciphertext of [`PreparedKey::encrypt`] or of another implementation.
    ///
    /// # Errors
    /// [`KeyUseError::InvalidCiphertext`] for every invalid ciphertext;
    /// [`KeyUseError::WrongAlgorithm`] if the spec or the usage does not support `algorithm`.
    pub fn decrypt(
        &self,
        algorithm: EncryptionAlgorithmSpec,
        ciphertext: &[u8],
    ) -> Result<SecretBytes, KeyUseError> {
        self.check_algorithm(self.algorithms().encryption, algorithm)?;
        match &self.key {
            Family::RsaDecrypter(key) => key.decrypt(algorithm, ciphertext),
            Family::Sm2(key) => key.decrypt(ciphertext),
            _ => Err(self.wrong_algorithm(algorithm)),
        }
    }

    /// Returns the full tag of `message`: 28, 32, 48 or 64 bytes.
    ///
    /// # Errors
    /// [`KeyUseError::WrongAlgorithm`] if this is not an HMAC key for that digest.
    pub fn mac(&self, algorithm: MacAlgorithmSpec, message: &[u8]) -> Result<Vec<u8>, KeyUseError> {
        self.hmac(algorithm).map(|key| key.tag(message))
    }

    /// Verifies that `mac` is the full tag of `message`, in constant time.
    ///
    /// # Errors
    /// [`KeyUseError::InvalidMac`] if not; otherwise as for [`PreparedKey::mac`].
    pub fn verify_mac(
        &self,
        algorithm: MacAlgorithmSpec,
        message: &[u8],
        mac: &[u8],
    ) -> Result<(), KeyUseError> {
        self.hmac(algorithm)?.verify(message, mac).then_some(()).ok_or(KeyUseError::InvalidMac)
    }

    /// Returns the raw secret shared with another party, whose public key is the
    /// `SubjectPublicKeyInfo` `public_der`. It is the x coordinate of the shared point: 32, 48 or
    /// 66 bytes.
    ///
    /// # Errors
    /// [`KeyUseError::InvalidPublicKey`] if `public_der` is not a point on the curve of this key;
    /// [`KeyUseError::WrongAlgorithm`] if the usage of this key is not key agreement.
    pub fn derive_shared_secret(
        &self,
        algorithm: KeyAgreementAlgorithmSpec,
        public_der: &[u8],
    ) -> Result<SecretBytes, KeyUseError> {
        self.check_algorithm(self.algorithms().agreement, algorithm)?;
        match &self.key {
            Family::NistAgreement(key) => key.derive(public_der),
            Family::Sm2(key) => key.derive(public_der),
            _ => Err(self.wrong_algorithm(algorithm)),
        }
    }

    /// Generates a shared secret and encapsulates it with this key.
    ///
    /// # Errors
    /// [`KeyUseError::WrongAlgorithm`] if this is not an ML-KEM key; [`KeyUseError::Engine`] if the
    /// random number generator fails.
    pub fn encapsulate(
        &self,
        algorithm: EncapsulationAlgorithmSpec,
    ) -> Result<Encapsulated, KeyUseError> {
        self.check_algorithm(self.algorithms().encapsulation, algorithm)?;
        self.public.as_ref().ok_or_else(|| self.wrong_algorithm(algorithm))?.encapsulate()
    }

    /// Returns the encapsulated secret. If the ciphertext was not created for this key, the result
    /// is a pseudorandom secret and not an error.
    ///
    /// # Errors
    /// [`KeyUseError::InvalidCiphertext`] if the length of the ciphertext does not match the spec;
    /// [`KeyUseError::WrongAlgorithm`] if this is not an ML-KEM key.
    pub fn decapsulate(
        &self,
        algorithm: EncapsulationAlgorithmSpec,
        ciphertext: &[u8],
    ) -> Result<SecretBytes, KeyUseError> {
        self.check_algorithm(self.algorithms().encapsulation, algorithm)?;
        match &self.key {
            Family::MlKem(key) => key.decapsulate(ciphertext),
            _ => Err(self.wrong_algorithm(algorithm)),
        }
    }

    fn hmac(&self, algorithm: MacAlgorithmSpec) -> Result<&HmacKey, KeyUseError> {
        self.check_algorithm(self.algorithms().mac, algorithm)?;
        match &self.key {
            Family::Hmac(key) => Ok(key),
            _ => Err(self.wrong_algorithm(algorithm)),
        }
    }

    const fn algorithms(&self) -> crate::keys::algorithms::Algorithms {
        algorithms_for(self.spec, self.usage)
    }

    fn check_algorithm<A: WireEnum + PartialEq>(
        &self,
        allowed: &[A],
        algorithm: A,
    ) -> Result<(), KeyUseError> {
        if allowed.contains(&algorithm) { Ok(()) } else { Err(self.wrong_algorithm(algorithm)) }
    }

    fn wrong_algorithm(&self, algorithm: impl WireEnum) -> KeyUseError {
        KeyUseError::WrongAlgorithm { spec: self.spec, algorithm: algorithm.as_str() }
    }
}

impl Family {
    fn private(spec: KeySpec, usage: KeyUsageType, bytes: &[u8]) -> Option<Self> {
        match (spec, usage) {
            (KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096, KeyUsageType::SignVerify) => {
                rsa::Signer::new(spec, bytes).map(Self::RsaSigner)
            }
            (
                KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096,
                KeyUsageType::EncryptDecrypt,
            ) => rsa::Decrypter::new(spec, bytes).map(Self::RsaDecrypter),
            (
                KeySpec::EccNistP256 | KeySpec::EccNistP384 | KeySpec::EccNistP521,
                KeyUsageType::SignVerify,
            ) => nist::Signer::new(spec, bytes).map(Self::NistSigner),
            (
                KeySpec::EccNistP256 | KeySpec::EccNistP384 | KeySpec::EccNistP521,
                KeyUsageType::KeyAgreement,
            ) => nist::Agreement::new(spec, bytes).map(Self::NistAgreement),
            (KeySpec::EccSecgP256k1, _) => secp256k1::Signer::new(bytes).map(Self::Secp256k1),
            (KeySpec::EccNistEdwards25519, _) => ed25519::Signer::new(bytes).map(Self::Ed25519),
            (KeySpec::MlDsa44 | KeySpec::MlDsa65 | KeySpec::MlDsa87, _) => {
                ml_dsa::Signer::new(spec, bytes).map(Self::MlDsa)
            }
            (KeySpec::MlKem512 | KeySpec::MlKem768 | KeySpec::MlKem1024, _) => {
                ml_kem::Decapsulator::new(spec, bytes).map(Self::MlKem)
            }
            (KeySpec::Sm2, _) => sm2::Private::new(bytes).map(Self::Sm2),
            _ => None,
        }
    }
}

impl fmt::Debug for PreparedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PreparedKey({}, {})", self.spec, self.usage)
    }
}
