//! Signed promotions: forced changes of a role that an operator has signed.

use std::collections::BTreeMap;

use meridian_model::{KeyId, Region, Timestamp};
use serde::{Deserialize, Serialize};

/// The version of the encodings that introduced signed promotions.
pub const SIGNED_PROMOTION_FORMAT: u8 = 6;

/// A role that a Region can take over by force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Primary of a multi-Region set.
    Primary(KeyId),
    /// Home of identities.
    IdentityHome,
}

/// An operator's signed decision that `region` takes over a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedPromotion {
    /// The role.
    pub role: Role,
    /// Number of the forced change of the role, from 1.
    pub generation: u32,
    /// The Region that takes over the role.
    pub region: Region,
    /// The operator's signature.
    pub signed: OperatorSignature,
}

/// An operator's signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorSignature {
    /// Time of the signature; the certificate was valid then.
    pub at: Timestamp,
    /// Signature of [`SignedPromotion::text`].
    pub signature: Vec<u8>,
    /// The operator's certificate, DER.
    pub certificate: Vec<u8>,
}

/// The signed promotions of a role. Storing a new one removes those of generations before the
/// current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedPromotions {
    /// The role.
    pub role: Role,
    /// Signatures by generation and Region. If several Regions were promoted at the same time,
    /// each has a signature for the same generation.
    pub signed: BTreeMap<(u32, Region), OperatorSignature>,
}

impl SignedPromotion {
    /// Returns the text to sign, for the cluster with the name `cluster_id`.
    #[must_use]
    pub fn text(
        cluster_id: &str,
        role: Role,
        generation: u32,
        region: &Region,
        at: Timestamp,
    ) -> Vec<u8> {
        postcard::to_stdvec(&(cluster_id, role, generation, region, at))
            .expect("names and numbers are nothing that postcard cannot encode")
    }
}
