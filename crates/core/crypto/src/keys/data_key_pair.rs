//! Data key pairs: asymmetric keys that the client receives, including the private key
//! (`GenerateDataKeyPair`).

use meridian_model::{DataKeyPairSpec, KeySpec, WireEnum};

use crate::keys::key_errors::MaterialError;
use crate::keys::material::KeyMaterial;
use crate::primitives::secret::SecretBytes;

/// A new key pair for the client. The service does not keep it.
#[derive(Debug)]
pub struct DataKeyPair {
    /// The private key as PKCS#8 in DER.
    pub private_key_pkcs8: SecretBytes,
    /// The public key as a `SubjectPublicKeyInfo` in DER.
    pub public_key_der: Vec<u8>,
}

impl DataKeyPair {
    /// Generates a pair of `spec`. Blocks for RSA, like [`KeyMaterial::generate`].
    ///
    /// # Errors
    /// Only if the random number generator fails.
    pub fn generate(spec: DataKeyPairSpec) -> Result<Self, MaterialError> {
        Self::of(&KeyMaterial::generate(key_spec(spec))?)
    }

    /// Creates a pair from new material, which must not be used for anything else. Blocks for about
    /// a millisecond for RSA.
    ///
    /// # Errors
    /// [`MaterialError::NotGenerated`] if data key pairs do not support the spec.
    pub fn of(material: &KeyMaterial) -> Result<Self, MaterialError> {
        let spec = material.spec();
        let private_key_pkcs8 =
            material.private_key_pkcs8().ok_or(MaterialError::NotGenerated(spec))?;
        let public_key_der = material.public_key_der()?.ok_or(MaterialError::NotGenerated(spec))?;
        Ok(Self { private_key_pkcs8, public_key_der })
    }
}

/// Returns the key spec of the material of a pair.
#[must_use]
pub fn key_spec(spec: DataKeyPairSpec) -> KeySpec {
    KeySpec::from_wire(spec.as_str()).expect("every spec of a data key pair is a key spec")
}
