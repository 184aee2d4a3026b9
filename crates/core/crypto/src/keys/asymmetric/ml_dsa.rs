//! ML-DSA-44, ML-DSA-65 and ML-DSA-87 (FIPS 204): pure signatures with an empty context, hedged.
//!
//! The key material is the seed of 32 bytes.

use std::ffi::c_int;

use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::signature::{
    self, KeyPair as _, ParsedPublicKey, PqdsaKeyPair, PqdsaSigningAlgorithm,
    PqdsaVerificationAlgorithm,
};
use meridian_model::KeySpec;
use p256::pkcs8::{ObjectIdentifier, SubjectPublicKeyInfoRef};

use crate::keys::algorithms::SignatureInput;
use crate::keys::asymmetric::external_mu;
use crate::keys::key_errors::KeyUseError;
use crate::primitives::secret::SecretBytes;

/// Length of a seed in bytes.
pub(crate) const SEED_LEN: usize = 32;

/// Returns the private key as PKCS#8 with only the seed (RFC 9881, section 6).
pub(crate) fn private_der(spec: KeySpec, seed: &[u8]) -> Option<SecretBytes> {
    let last_arc = Parameters::of(spec)?.last_arc;
    // Version 0, the algorithm 2.16.840.1.101.3.4.3.x, and an octet string with the tagged seed.
    let prefix = [
        0x30, 0x34, 0x02, 0x01, 0x00, 0x30, 0x0b, 0x06, 0x09, 0x60, 0x86, 0x48, 0x01, 0x65, 0x03,
        0x04, 0x03, last_arc, 0x04, 0x22, 0x80, 0x20,
    ];
    (seed.len() == SEED_LEN).then(|| {
        SecretBytes::init(prefix.len() + SEED_LEN, |der| {
            der[..prefix.len()].copy_from_slice(&prefix);
            der[prefix.len()..].copy_from_slice(seed);
        })
    })
}

/// Returns the `SubjectPublicKeyInfo` (RFC 9881) of the private key `seed`.
pub(crate) fn public_der(spec: KeySpec, seed: &[u8]) -> Option<Vec<u8>> {
    let key = PqdsaKeyPair::from_seed(Parameters::of(spec)?.signing, seed).ok()?;
    let der: PublicKeyX509Der<'_> = key.public_key().as_der().ok()?;
    Some(der.as_ref().to_vec())
}

/// A private key that signs.
pub(crate) struct Signer {
    nid: c_int,
    key: PqdsaKeyPair,
    seed: SecretBytes,
}

impl Signer {
    pub(crate) fn new(spec: KeySpec, seed: &[u8]) -> Option<Self> {
        let Parameters { signing, nid, .. } = Parameters::of(spec)?;
        let key = PqdsaKeyPair::from_seed(signing, seed).ok()?;
        Some(Self { nid, key, seed: SecretBytes::copy_from(seed) })
    }

    pub(crate) fn sign(&self, signed: SignatureInput<'_>) -> Result<Vec<u8>, KeyUseError> {
        match signed {
            SignatureInput::Raw(message) => {
                let mut signature = vec![0; self.key.algorithm().signature_len()];
                let len =
                    self.key.sign(message, &mut signature).map_err(|_| KeyUseError::Engine)?;
                signature.truncate(len);
                Ok(signature)
            }
            SignatureInput::Mu(mu) => {
                let length = self.key.algorithm().signature_len();
                external_mu::sign(self.nid, self.seed.expose(), mu, length)
                    .ok_or(KeyUseError::Engine)
            }
            SignatureInput::Digest(_) | SignatureInput::PreHash(_) => Err(KeyUseError::Engine),
        }
    }
}

/// A public key that verifies.
pub(crate) struct Public {
    nid: c_int,
    key: ParsedPublicKey,
}

impl Public {
    pub(crate) fn new(spec: KeySpec, der: &[u8]) -> Option<Self> {
        let Parameters { verification, nid, last_arc, .. } = Parameters::of(spec)?;
        // AWS-LC alone would also accept a key without the header that names its parameters.
        let algorithm = SubjectPublicKeyInfoRef::try_from(der).ok()?.algorithm;
        let expected = SIGNATURE_ALGORITHMS.push_arc(last_arc.into()).ok()?;
        if algorithm.oid != expected || algorithm.parameters.is_some() {
            return None;
        }
        Some(Self { nid, key: ParsedPublicKey::new(verification, der).ok()? })
    }

    /// Verifies `signature`. `der` must be the encoding that this key was created from.
    pub(crate) fn verify(
        &self,
        der: &[u8],
        signed: SignatureInput<'_>,
        signature: &[u8],
    ) -> Result<(), KeyUseError> {
        let is_valid = match signed {
            SignatureInput::Raw(message) => self.key.verify_sig(message, signature).is_ok(),
            SignatureInput::Mu(mu) => {
                let info = SubjectPublicKeyInfoRef::try_from(der).or(Err(KeyUseError::Engine))?;
                external_mu::verify(self.nid, info.subject_public_key.raw_bytes(), mu, signature)
            }
            SignatureInput::Digest(_) | SignatureInput::PreHash(_) => {
                return Err(KeyUseError::Engine);
            }
        };
        is_valid.then_some(()).ok_or(KeyUseError::InvalidSignature)
    }
}

/// The arc under which NIST registers signature algorithms.
const SIGNATURE_ALGORITHMS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.3");

/// The names of one parameter set.
struct Parameters {
    signing: &'static PqdsaSigningAlgorithm,
    verification: &'static PqdsaVerificationAlgorithm,
    /// Its number in AWS-LC.
    nid: c_int,
    /// Its number under [`SIGNATURE_ALGORITHMS`].
    last_arc: u8,
}

impl Parameters {
    fn of(spec: KeySpec) -> Option<Self> {
        use aws_lc_sys::{NID_MLDSA44, NID_MLDSA65, NID_MLDSA87};
        use signature::{
            ML_DSA_44, ML_DSA_44_SIGNING, ML_DSA_65, ML_DSA_65_SIGNING, ML_DSA_87,
            ML_DSA_87_SIGNING,
        };
        let (signing, verification, nid, last_arc) = match spec {
            KeySpec::MlDsa44 => (&ML_DSA_44_SIGNING, &ML_DSA_44, NID_MLDSA44, 17),
            KeySpec::MlDsa65 => (&ML_DSA_65_SIGNING, &ML_DSA_65, NID_MLDSA65, 18),
            KeySpec::MlDsa87 => (&ML_DSA_87_SIGNING, &ML_DSA_87, NID_MLDSA87, 19),
            _ => return None,
        };
        Some(Self { signing, verification, nid, last_arc })
    }
}
