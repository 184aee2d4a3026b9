//! Attested recipients, such as Nitro enclaves. A response for them contains the secret in
//! encrypted form instead of the plaintext (`Recipient`, `CiphertextForRecipient`).
//!
//! The attestation document is verified before the authorization, because policies can have
//! conditions on its content.
//!
//! Always true: a response to a request with a recipient never contains a secret in plaintext.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_audit::JsonText;
use meridian_crypto::attestation::MeasurementSource;
use meridian_crypto::{AttestationError, AttestedRecipient, SecretBytes};
use meridian_model::AccountId;
use meridian_model::shapes::RecipientInfo;
use meridian_model::{Blob, Request, SecretBlob, ServiceError};

use crate::key_ring::log_internal;
use crate::kms::Kms;
use crate::kms::operations::cryptography::to_blob;

impl Kms {
    /// Verifies the attestation document of a request. Returns the recipient, if the request has
    /// one.
    pub(crate) async fn verify_recipient(
        &self,
        account: AccountId,
        request: &Request,
    ) -> Result<Option<Arc<AttestedRecipient>>, ServiceError> {
        let Some(info) = recipient_info(request) else { return Ok(None) };
        let (Some(document), Some(_only_one)) =
            (&info.attestation_document, info.key_encryption_algorithm)
        else {
            return Err(ServiceError::incomplete_recipient());
        };
        let roots = Arc::clone(self.node.attestation_roots());
        let document = document.clone();
        let now = self.node.now();
        let verified = self
            .node
            .key_workers()
            .run(account, move || roots.verify(document.as_slice(), now))
            .await?;
        verified
            .map(|recipient| Some(Arc::new(recipient)))
            .map_err(|error| attestation_error(&error))
    }
}

/// A secret in a response: as plaintext, or encrypted for the recipient.
pub(crate) struct SecretForCaller {
    pub(crate) plaintext: Option<SecretBlob>,
    pub(crate) sealed: Option<Blob>,
}

impl SecretForCaller {
    pub(crate) fn to(
        recipient: Option<&AttestedRecipient>,
        secret: &SecretBytes,
    ) -> Result<Self, ServiceError> {
        let Some(recipient) = recipient else {
            return Ok(Self { plaintext: Some(to_blob(secret)), sealed: None });
        };
        let sealed = recipient.seal(secret).map_err(log_internal("sealing a response"))?;
        Ok(Self { plaintext: None, sealed: Some(sealed.into()) })
    }
}

/// Returns the additional event data of the audit record: the module ID and the measurements of the
/// recipient (AWS KMS Developer Guide, "Monitoring requests for Nitro enclaves").
pub(crate) fn additional_event_data(recipient: &AttestedRecipient) -> JsonText {
    let recorded = |(index, value)| {
        Some((recorded_name(recipient.measurement_source, index)?, STANDARD.encode(value)))
    };
    let registers = recipient.registers().filter_map(recorded);
    let id = ("attestationDocumentModuleId".to_owned(), recipient.module_id.clone());
    let members: BTreeMap<String, String> = registers.chain([id]).collect();
    JsonText::object(|object| {
        object.pairs("recipient", &members);
    })
}

/// Returns the name of a register in audit records; `None` if it is not recorded.
fn recorded_name(measured: MeasurementSource, index: u8) -> Option<String> {
    match (measured, index) {
        (MeasurementSource::Enclave, 0) => Some("attestationDocumentEnclaveImageDigest".to_owned()),
        (MeasurementSource::Enclave, 1..=4 | 8) => {
            Some(format!("attestationDocumentEnclavePCR{index}"))
        }
        (MeasurementSource::Enclave, _) => None,
        (MeasurementSource::Tpm, _) => Some(format!("attestationDocumentNitroTPMPCR{index}")),
    }
}

fn recipient_info(request: &Request) -> Option<&RecipientInfo> {
    match request {
        Request::Decrypt(request) => request.recipient.as_ref(),
        Request::DeriveSharedSecret(request) => request.recipient.as_ref(),
        Request::GenerateDataKey(request) => request.recipient.as_ref(),
        Request::GenerateDataKeyPair(request) => request.recipient.as_ref(),
        Request::GenerateRandom(request) => request.recipient.as_ref(),
        _ => None,
    }
}

fn attestation_error(error: &AttestationError) -> ServiceError {
    if *error == AttestationError::NoRoots {
        return ServiceError::recipients_not_supported();
    }
    ServiceError::invalid_attestation_document(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registers_in_records() {
        for (measured, index, expected) in [
            (MeasurementSource::Enclave, 0, Some("attestationDocumentEnclaveImageDigest")),
            (MeasurementSource::Enclave, 4, Some("attestationDocumentEnclavePCR4")),
            (MeasurementSource::Enclave, 5, None),
            (MeasurementSource::Enclave, 8, Some("attestationDocumentEnclavePCR8")),
            (MeasurementSource::Tpm, 7, Some("attestationDocumentNitroTPMPCR7")),
        ] {
            assert_eq!(recorded_name(measured, index).as_deref(), expected, "{measured:?} {index}");
        }
    }
}
