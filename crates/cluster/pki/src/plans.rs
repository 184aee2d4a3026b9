//! Signatures of automatic failover: an operator signs a plan, and its witness each decision.

use meridian_crypto::RegionSignatureError;
use meridian_crypto::labels::SignatureDomain;
use meridian_model::Timestamp;
use meridian_state::records::plans::{Decision, Mandate, SignedDecision, Terms};
use meridian_state::records::signed_promotions::OperatorSignature;
use serde::Serialize;

use crate::authority::{Authority, RegionIdentity};
use crate::signed_promotions::{OperatorKey, SignedPromotionError, verify_operator};

/// Signs and verifies for one cluster.
#[derive(Clone, Debug)]
pub struct Notary {
    /// The name of the cluster.
    pub cluster_id: String,
    /// Its certificate authority.
    pub authority: Authority,
    /// The identity of this Region or witness; `None` while its key is sealed.
    pub identity: Option<RegionIdentity>,
}

fn text(parts: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(parts).expect("postcard can encode names and numbers")
}

impl OperatorKey {
    /// Signs a plan for the cluster `cluster_id`.
    ///
    /// # Errors
    /// If the operating system returns no random bytes.
    pub fn sign_plan(
        &self,
        cluster_id: &str,
        terms: &Terms,
        at: Timestamp,
    ) -> Result<OperatorSignature, RegionSignatureError> {
        let signature = self.signer.sign(SignatureDomain::PLAN, &text(&(cluster_id, terms, at)))?;
        Ok(OperatorSignature { at, signature, certificate: self.certificate().to_vec() })
    }
}

impl Notary {
    /// Verifies an operator's signature of a plan.
    ///
    /// # Errors
    /// [`SignedPromotionError`]
    pub fn check_plan(
        &self,
        terms: &Terms,
        signed: &OperatorSignature,
    ) -> Result<(), SignedPromotionError> {
        let text = text(&(&self.cluster_id, terms, signed.at));
        verify_operator(&self.authority, SignatureDomain::PLAN, &text, signed)
    }

    /// Signs a decision of this witness; `None` if it cannot sign.
    #[must_use]
    pub fn sign_decision(&self, decision: Decision) -> Option<SignedDecision> {
        let identity = self.identity.as_ref()?;
        let text = text(&(&self.cluster_id, &decision));
        let signature = identity.signer.sign(SignatureDomain::DECISION, &text).ok()?;
        Some(SignedDecision { decision, signature, certificate: identity.certificate.to_vec() })
    }

    /// Returns whether the witness that a decision names has signed it.
    #[must_use]
    pub fn is_genuine(&self, signed: &SignedDecision) -> bool {
        let text = text(&(&self.cluster_id, &signed.decision));
        let witness = &signed.decision.terms.witness;
        self.authority.verifier_of(witness, &signed.certificate).is_ok_and(|verifier| {
            verifier.verify(SignatureDomain::DECISION, &text, &signed.signature).is_ok()
        })
    }

    /// Returns whether an operator of this cluster has signed the mandate.
    #[must_use]
    pub fn accepts(&self, Mandate { operator, signed }: &Mandate) -> bool {
        self.is_genuine(signed) && self.check_plan(&signed.decision.terms, operator).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::Region;
    use meridian_state::records::plans::Verdict;

    use super::*;
    use crate::tls::ClusterCa;

    fn notary(ca: &ClusterCa, name: &Region) -> Notary {
        let own = ca.issue_region(name).unwrap();
        Notary {
            cluster_id: "cluster".to_owned(),
            authority: Authority(ca.pem().cert_pem.clone()),
            identity: Some(RegionIdentity::from_pem(&own.cert_pem, &own.key_pem).unwrap()),
        }
    }

    #[test]
    fn a_mandate_needs_the_operator_and_the_witness_of_exactly_its_plan() {
        let regions = ["us-east-1", "us-west-2", "eu-west-1"].map(|it| it.parse().unwrap());
        let [terms, other, _] = <[Terms; 3]>::try_from(Terms::ring(&regions, None, 15)).unwrap();
        let ca = ClusterCa::generate().unwrap();
        let witness = notary(&ca, &terms.witness);
        let key = OperatorKey::new(&ca.issue_operator("admin").unwrap()).unwrap();
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
        let sign = |terms| key.sign_plan("cluster", terms, Timestamp::from_millis(now)).unwrap();
        let decision = Decision { terms: terms.clone(), pairing: 7, verdict: Verdict::Replaced };
        let signed = witness.sign_decision(decision.clone()).unwrap();
        let mandate = Mandate { operator: sign(&terms), signed: signed.clone() };
        assert!(witness.accepts(&mandate));

        assert!(!witness.accepts(&Mandate { operator: sign(&other), ..mandate.clone() }));
        assert!(!Notary { cluster_id: "other".to_owned(), ..witness.clone() }.accepts(&mandate));
        let stranger = notary(&ClusterCa::generate().unwrap(), &terms.witness);
        for forged in [
            notary(&ca, &terms.standby).sign_decision(decision.clone()).unwrap(),
            stranger.sign_decision(decision.clone()).unwrap(),
            SignedDecision {
                decision: Decision { pairing: 8, ..decision.clone() },
                ..signed.clone()
            },
            SignedDecision { decision: Decision { verdict: Verdict::Alone, ..decision }, ..signed },
        ] {
            assert!(!witness.accepts(&Mandate { signed: forged, ..mandate.clone() }));
        }
    }
}
