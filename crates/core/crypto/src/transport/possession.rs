//! Proof that a Region has key material, for a Region that has the same material.
//!
//! The material is the message of a hash, and not the key of a MAC, because users can have MACs
//! computed with some keys.

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq as _;

use crate::primitives::secret::SecretBytes;

const LABEL: &[u8] = b"meridian proof: possession of key material v1";

/// Returns the proof for `context`, which must name both Regions and the message.
#[must_use]
pub fn prove(material: &SecretBytes, context: &[u8]) -> [u8; 32] {
    let hash = Sha256::new_with_prefix(LABEL).chain_update(Sha256::digest(context));
    hash.chain_update(material.expose()).finalize().into()
}

/// Returns whether `proof` was made from the same material and context.
#[must_use]
pub fn verify(material: &SecretBytes, context: &[u8], proof: &[u8]) -> bool {
    prove(material, context).ct_eq(proof).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_fits_one_material_and_one_context() {
        let material = SecretBytes::take(vec![7; 32]);
        let proof = prove(&material, b"link");
        assert!(verify(&material, b"link", &proof));
        assert!(!verify(&material, b"other link", &proof));
        assert!(!verify(&SecretBytes::take(vec![8; 32]), b"link", &proof));
        assert!(!verify(&material, b"link", &[]));
    }
}
