//! Approvals of irreversible actions, as operators send them to a Region or pass them on in files.

use meridian_crypto::labels::SignatureDomain;
use meridian_crypto::{RegionSignatureError, RegionVerifier};
use meridian_model::{Region, Timestamp};
use meridian_state::records::quorum::{Action, VALIDITY_MAX};
use serde::{Deserialize, Serialize};

use crate::signed_promotions::OperatorKey;
use crate::tls::{operator_of, verify_operator_certificate};

/// The clock of an operator may be ahead by this time.
const CLOCK_AHEAD_MAX: std::time::Duration = std::time::Duration::from_mins(5);

/// The approval of one action in one Region by one operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct SignedAction {
    /// The text of the [`Action`].
    pub action: String,
    /// The Region.
    pub region: Region,
    /// The expiry, in milliseconds since 1970.
    pub until_ms: u64,
    /// The operator's certificate, DER in hexadecimal.
    certificate: String,
    /// The signature in hexadecimal.
    signature: String,
}

/// A reason why an approval does not count.
#[derive(Debug, thiserror::Error)]
pub enum ActionError {
    /// It names another Region.
    #[error("the approval is for {0}")]
    OtherRegion(Region),
    /// Its time is over.
    #[error("the approval has expired")]
    Expired,
    /// It expires after more than [`VALIDITY_MAX`].
    #[error("the approval is valid for more than 24 hours")]
    TooLong,
    /// Signature or certificate is not valid.
    #[error("the approval is not signed by an operator of this cluster")]
    NotAuthentic,
}

impl SignedAction {
    /// Signs an action.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn new(
        key: &OperatorKey,
        action: &Action,
        region: Region,
        until: Timestamp,
    ) -> Result<Self, RegionSignatureError> {
        let mut signed = Self {
            action: action.to_string(),
            region,
            until_ms: until.as_millis(),
            certificate: hex::encode(key.certificate()),
            signature: String::new(),
        };
        signed.signature = hex::encode(key.signer.sign(SignatureDomain::ACTION, &signed.text())?);
        Ok(signed)
    }

    /// Verifies the approval, and returns the name of the operator.
    ///
    /// # Errors
    /// [`ActionError`]
    pub fn verify(
        &self,
        authority_pem: &str,
        region: &Region,
        now: Timestamp,
    ) -> Result<String, ActionError> {
        if self.region != *region {
            return Err(ActionError::OtherRegion(self.region.clone()));
        }
        if self.until_ms <= now.as_millis() {
            return Err(ActionError::Expired);
        }
        if self.until_ms > now.plus(VALIDITY_MAX + CLOCK_AHEAD_MAX).as_millis() {
            return Err(ActionError::TooLong);
        }
        self.signer(authority_pem, now).ok_or(ActionError::NotAuthentic)
    }

    fn signer(&self, authority_pem: &str, now: Timestamp) -> Option<String> {
        let certificate = hex::decode(&self.certificate).ok()?;
        let key = verify_operator_certificate(authority_pem, &certificate, now).ok()?;
        let signature = hex::decode(&self.signature).ok()?;
        let verifier = RegionVerifier::from_spki_der(&key).ok()?;
        verifier.verify(SignatureDomain::ACTION, &self.text(), &signature).ok()?;
        operator_of(&certificate.into())
    }

    fn text(&self) -> Vec<u8> {
        format!("{} {} {}", self.region, self.until_ms, self.action).into_bytes()
    }
}
