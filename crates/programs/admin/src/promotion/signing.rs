//! Signatures of an operator for a promotion, which other Regions verify.
//!
//! A dry run tells what to sign.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_api_types::admin::calls::{Promote, StoreSignedPromotion};
use meridian_api_types::admin::{
    PromotedKey, PromotedKeys, SIGNED_ROLES_MAX, SignedRole, SignedRoles,
};
use meridian_crypto::RegionSignatureError;
use meridian_model::{Clock, Region};
use meridian_state::records::signed_promotions::Role;

use crate::OperatorKey;
use crate::client::{AdminClient, ClientError};

/// The operator who signs a promotion.
#[derive(Clone, Copy, Debug)]
pub struct Signer<'a> {
    /// The operator's certificate and key.
    pub key: &'a OperatorKey,
    /// Gives the time of the signatures.
    pub clock: &'a dyn Clock,
}

/// Reasons why a step of a promotion is not signed.
#[derive(Debug, thiserror::Error)]
pub enum SigningError {
    /// The node did not tell what to sign, or did not accept the signatures.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The node listed something that is not a key ID.
    #[error("the node returned an invalid key ID")]
    InvalidKeyId,
    /// The key could not sign.
    #[error(transparent)]
    Signature(#[from] RegionSignatureError),
}

impl Signer<'_> {
    /// Signs the promotion of the keys that `request` will promote.
    pub(super) async fn sign_page(
        self,
        client: &AdminClient,
        region: &Region,
        request: &Promote,
    ) -> Result<(), SigningError> {
        let page = client.call(Some(region), Promote { dry_run: true, ..request.clone() }).await?;
        let Some(signing) = page.signing else { return Ok(()) };
        for roles in roles_to_sign(&request.keys, &page.keys)?.chunks(SIGNED_ROLES_MAX) {
            let signed = self.sign(&signing.cluster_id, region, roles)?;
            client.call(Some(region), StoreSignedPromotion(signed)).await?;
        }
        Ok(())
    }

    /// Signs that `region` becomes the home of identities.
    pub(super) async fn sign_identity_home(
        self,
        client: &AdminClient,
        region: &Region,
    ) -> Result<(), SigningError> {
        let no_keys = Promote { keys: PromotedKeys::Sets(Vec::new()), after: None, dry_run: true };
        let Some(signing) = client.call(Some(region), no_keys).await?.signing else {
            return Ok(());
        };
        let role = (Role::IdentityHome, signing.identity_home_generation);
        let signed = self.sign(&signing.cluster_id, region, &[role])?;
        client.call(Some(region), StoreSignedPromotion(signed)).await?;
        Ok(())
    }

    pub(crate) fn sign(
        self,
        cluster_id: &str,
        region: &Region,
        roles: &[(Role, u32)],
    ) -> Result<SignedRoles, SigningError> {
        let at = self.clock.now();
        let mut signed = Vec::new();
        for &(role, generation) in roles {
            let signature = self.key.sign(cluster_id, role, generation, region, at)?;
            let key_id = match role {
                Role::Primary(key_id) => Some(key_id.to_string()),
                Role::IdentityHome => None,
            };
            signed.push(SignedRole { key_id, generation, signature: STANDARD.encode(signature) });
        }
        Ok(SignedRoles {
            certificate: STANDARD.encode(self.key.certificate()),
            signed_at_ms: at.as_millis(),
            roles: signed,
        })
    }
}

/// Returns the roles in a dry run, with their generations. If the operator named keys, only these
/// are signed, even if the node lists others.
fn roles_to_sign(
    selected: &PromotedKeys,
    listed: &[PromotedKey],
) -> Result<Vec<(Role, u32)>, SigningError> {
    let is_selected = |key: &&PromotedKey| match selected {
        PromotedKeys::Sets(named) => named.contains(&key.key_id),
        PromotedKeys::From(_) | PromotedKeys::All | PromotedKeys::Orphans => true,
    };
    let mut roles = Vec::new();
    for key in listed.iter().filter(is_selected) {
        let Some(generation) = key.generation else { continue };
        let key_id = key.key_id.parse().map_err(|_| SigningError::InvalidKeyId)?;
        roles.push((Role::Primary(key_id), generation));
    }
    Ok(roles)
}

#[cfg(test)]
mod tests {
    use meridian_model::KeyId;

    use super::*;

    fn listed(key_id: &impl ToString, generation: Option<u32>) -> PromotedKey {
        let key_id = key_id.to_string();
        PromotedKey { key_id, former: None, epoch: None, refused: None, generation }
    }

    #[test]
    fn only_selected_keys_with_a_generation_are_signed() {
        let [one, two, three] = [1, 2, 3].map(|byte| KeyId::multi_region([byte; 16]));
        let page = [listed(&one, Some(1)), listed(&two, Some(4)), listed(&three, None)];
        assert_eq!(
            roles_to_sign(&PromotedKeys::All, &page).unwrap(),
            [(Role::Primary(one), 1), (Role::Primary(two), 4)]
        );
        let named = PromotedKeys::Sets(vec![two.to_string(), three.to_string()]);
        assert_eq!(roles_to_sign(&named, &page).unwrap(), [(Role::Primary(two), 4)]);
    }

    #[test]
    fn an_invalid_key_id_is_not_signed() {
        let roles = roles_to_sign(&PromotedKeys::All, &[listed(&"key", Some(1))]);
        assert!(matches!(roles, Err(SigningError::InvalidKeyId)));
    }
}
