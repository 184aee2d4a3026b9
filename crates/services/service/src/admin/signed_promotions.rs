//! Storage of operators' signatures. They allow the promotion of replicas, or a move of the home
//! of identities.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_api_types::admin::{Response, SIGNED_ROLES_MAX, SignedRole, SignedRoles, Signing};
use meridian_model::{ErrorCode, Region, ServiceError, Timestamp};
use meridian_state::records::signed_promotions::{OperatorSignature, Role, SignedPromotion};
use meridian_state::{Op, RegionState};

use crate::admin::failover::parse_key_id;
use crate::admin::{Admin, invalid};
use crate::changes::commit::Rejected;

impl Admin {
    /// Returns `None` if this Region cannot verify signatures yet.
    pub(super) fn signing(&self, state: &RegionState) -> Option<Signing> {
        let replicator = self.node.replicator()?;
        let identity_home_generation =
            state.home_generation_to_promote(state.clock().max(self.node.now()));
        Some(Signing { cluster_id: replicator.cluster_id().to_owned(), identity_home_generation })
    }

    /// Stores the signatures for a promotion of `region`. One invalid signature refuses all.
    pub(super) async fn store_signed_promotion(
        &self,
        region: &Region,
        signed_roles: &SignedRoles,
    ) -> Result<Response, Rejected> {
        let replicator = self.links()?;
        let promotions = signed_promotions(signed_roles, region)?;
        for promotion in &promotions {
            replicator.check_signed_promotion(promotion).map_err(|error| {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "an operator's signature is not valid");
                ServiceError::new(
                    ErrorCode::AccessDenied,
                    "The signature doesn't come from one of this cluster's operators.",
                )
            })?;
        }
        let count = promotions.len();
        self.node.commit(Op::KeepSignedPromotions(promotions)).await?;
        Ok(Response::StoredSignatures(count))
    }
}

fn signed_promotions(
    signed_roles: &SignedRoles,
    region: &Region,
) -> Result<Vec<SignedPromotion>, ServiceError> {
    if signed_roles.roles.len() > SIGNED_ROLES_MAX {
        return Err(invalid(format!(
            "At most {SIGNED_ROLES_MAX} promotions can be signed at once."
        )));
    }
    let certificate = decode_base64(&signed_roles.certificate)?;
    let at = Timestamp::from_millis(signed_roles.signed_at_ms);
    let promotion = |signed: &SignedRole| {
        let role = signed
            .key_id
            .as_deref()
            .map(parse_key_id)
            .transpose()?
            .map_or(Role::IdentityHome, Role::Primary);
        let signed_by = OperatorSignature {
            at,
            signature: decode_base64(&signed.signature)?,
            certificate: certificate.clone(),
        };
        Ok(SignedPromotion {
            role,
            generation: signed.generation,
            region: region.clone(),
            signed: signed_by,
        })
    };
    signed_roles.roles.iter().map(promotion).collect()
}

fn decode_base64(text: &str) -> Result<Vec<u8>, ServiceError> {
    STANDARD
        .decode(text)
        .map_err(|_| invalid("Certificates and signatures must be base64-encoded.".to_owned()))
}
