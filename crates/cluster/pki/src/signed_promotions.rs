//! Signed promotions: forced changes of a role that an operator has signed. The command line
//! creates them, and every leader that receives one verifies it.
//!
//! The signing key belongs to an operator's certificate and is not stored on any node.

use meridian_crypto::labels::SignatureDomain;
use meridian_crypto::{RegionKeyError, RegionSignatureError, RegionSigner, RegionVerifier};
use meridian_model::{Region, Timestamp};
use meridian_state::records::signed_promotions::{OperatorSignature, Role, SignedPromotion};

use crate::authority::Authority;
use crate::tls::{CertifiedPem, TlsError, certificate_der, verify_operator_certificate};

/// The key with which an operator signs promotions and approvals.
#[derive(Debug)]
pub struct OperatorKey {
    pub(crate) signer: RegionSigner,
    certificate: Vec<u8>,
}

/// Reason why an operator cannot sign.
#[derive(Debug, thiserror::Error)]
pub enum OperatorKeyError {
    /// The certificate is not valid.
    #[error("the operator's certificate cannot be used")]
    Certificate(#[source] TlsError),
    /// The key is not a valid P-256 key.
    #[error("the operator's key cannot be used")]
    Key(#[source] RegionKeyError),
}

/// Reason why a signed promotion is not valid.
#[derive(Debug, thiserror::Error)]
pub enum SignedPromotionError {
    /// The certificate does not belong to an operator, or was not valid at the time of the
    /// signature.
    #[error("the certificate does not belong to an operator")]
    Certificate(#[source] TlsError),
    /// The certified key is not a P-256 key.
    #[error("the operator's key cannot be used")]
    Key(#[source] RegionKeyError),
    /// The signature is for another signed promotion, or by another key.
    #[error("the signature is not the operator's")]
    Signature(#[source] RegionSignatureError),
}

impl OperatorKey {
    /// Reads the certificate and the key of an operator.
    ///
    /// # Errors
    /// [`OperatorKeyError`]
    pub fn new(own: &CertifiedPem) -> Result<Self, OperatorKeyError> {
        let certificate = certificate_der(&own.cert_pem).map_err(OperatorKeyError::Certificate)?;
        let signer = RegionSigner::from_pkcs8_pem(&own.key_pem).map_err(OperatorKeyError::Key)?;
        Ok(Self { signer, certificate })
    }

    /// The operator's certificate, DER.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Signs the promotion by which `region` starts this generation of a role in the cluster
    /// `cluster_id`. Returns the signature.
    ///
    /// # Errors
    /// If the operating system returns no random bytes.
    pub fn sign(
        &self,
        cluster_id: &str,
        role: Role,
        generation: u32,
        region: &Region,
        at: Timestamp,
    ) -> Result<Vec<u8>, RegionSignatureError> {
        self.signer.sign(
            SignatureDomain::SIGNED_PROMOTION,
            &SignedPromotion::text(cluster_id, role, generation, region, at),
        )
    }
}

/// Verifies the signature and the certificate of a signed promotion.
///
/// # Errors
/// If either is not valid.
pub fn check(
    authority: &Authority,
    cluster_id: &str,
    promotion: &SignedPromotion,
) -> Result<(), SignedPromotionError> {
    let SignedPromotion { role, generation, region, signed } = promotion;
    let text = SignedPromotion::text(cluster_id, *role, *generation, region, signed.at);
    verify_operator(authority, SignatureDomain::SIGNED_PROMOTION, &text, signed)
}

pub(crate) fn verify_operator(
    authority: &Authority,
    domain: SignatureDomain,
    text: &[u8],
    OperatorSignature { at, signature, certificate }: &OperatorSignature,
) -> Result<(), SignedPromotionError> {
    let key = verify_operator_certificate(&authority.0, certificate, *at)
        .map_err(SignedPromotionError::Certificate)?;
    let verifier = RegionVerifier::from_spki_der(&key).map_err(SignedPromotionError::Key)?;
    verifier.verify(domain, text, signature).map_err(SignedPromotionError::Signature)
}

#[cfg(test)]
mod tests {
    use meridian_model::KeyId;

    use super::*;
    use crate::tls::ClusterCa;

    const CLUSTER: &str = "cluster";

    fn at() -> Timestamp {
        let since_1970 =
            std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        Timestamp::from_millis(since_1970.as_millis().try_into().unwrap())
    }

    fn signed_by(own: &CertifiedPem, generation: u32) -> SignedPromotion {
        let role = Role::Primary(KeyId::multi_region([7; 16]));
        let region = "eu-west-1".parse::<Region>().unwrap();
        let key = OperatorKey::new(own).unwrap();
        let at = at();
        let signature = key.sign(CLUSTER, role, generation, &region, at).unwrap();
        let signed = OperatorSignature { at, signature, certificate: key.certificate().to_vec() };
        SignedPromotion { role, generation, region, signed }
    }

    #[test]
    fn an_operator_signs_exactly_one_promotion() {
        let ca = ClusterCa::generate().unwrap();
        let authority = Authority(ca.pem().cert_pem.clone());
        let promotion = signed_by(&ca.issue_operator("admin").unwrap(), 1);
        check(&authority, CLUSTER, &promotion).unwrap();
        assert!(matches!(
            check(&authority, "another", &promotion),
            Err(SignedPromotionError::Signature(_))
        ));
        let changed = [
            SignedPromotion { generation: 2, ..promotion.clone() },
            SignedPromotion { role: Role::IdentityHome, ..promotion.clone() },
            SignedPromotion {
                role: Role::Primary(KeyId::multi_region([8; 16])),
                ..promotion.clone()
            },
            SignedPromotion { region: "us-west-2".parse().unwrap(), ..promotion.clone() },
        ];
        for changed in changed {
            assert!(
                matches!(
                    check(&authority, CLUSTER, &changed),
                    Err(SignedPromotionError::Signature(_))
                ),
                "{changed:?}"
            );
        }
    }

    #[test]
    fn other_certificates_cannot_sign() {
        let ca = ClusterCa::generate().unwrap();
        let other = ClusterCa::generate().unwrap();
        let authority = Authority(ca.pem().cert_pem.clone());
        let region: Region = "eu-west-1".parse().unwrap();
        let node =
            meridian_model::NodeName { region: region.clone(), node: meridian_model::NodeId(1) };
        let others = [
            ca.issue_node(&node, &[], &[]).unwrap(),
            ca.issue_region(&region).unwrap(),
            other.issue_operator("admin").unwrap(),
        ];
        for own in others {
            let refused = check(&authority, CLUSTER, &signed_by(&own, 1));
            assert!(matches!(refused, Err(SignedPromotionError::Certificate(_))), "{refused:?}");
        }
        let mut expired = signed_by(&ca.issue_operator("admin").unwrap(), 1);
        expired.signed.at = at().plus(std::time::Duration::from_hours(3 * 365 * 24));
        assert!(matches!(
            check(&authority, CLUSTER, &expired),
            Err(SignedPromotionError::Certificate(_))
        ));
    }
}
