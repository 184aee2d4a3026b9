//! `GenerateDataKeyPair` and `GenerateDataKeyPairWithoutPlaintext`: key pairs for use outside of
//! the service. A symmetric encryption key encrypts the private key.

use std::sync::Arc;

use meridian_crypto::{DataKeyPair, KeyMaterial, data_key_pair};
use meridian_model::shapes::{
    GenerateDataKeyPairRequest, GenerateDataKeyPairResponse,
    GenerateDataKeyPairWithoutPlaintextRequest, GenerateDataKeyPairWithoutPlaintextResponse,
};
use meridian_model::{Blob, DataKeyPairSpec, Partition, Response, ServiceError};
use meridian_policy::action;
use meridian_policy::action::UsesMaterial;

use crate::authorization::access::Access;
use crate::key_ring::{KeyRing, log_internal};
use crate::kms::operations::cryptography::{Context, Sealer};
use crate::kms::operations::keys::supports_sm2;
use crate::kms::operations::recipients::SecretForCaller;
use crate::kms::operations::work::{Work, check_dry_run};

/// `GenerateDataKeyPair`
pub(crate) fn generate(
    access: &mut Access<'_>,
    ring: &Arc<KeyRing>,
    request: &GenerateDataKeyPairRequest,
) -> Result<Work, ServiceError> {
    check_spec(request.key_pair_spec, access.state.partition())?;
    let sealer = Sealer::for_data_key_pairs::<action::GenerateDataKeyPair>(
        access,
        ring,
        &request.key_id,
        &request.encryption_context,
    )?;
    check_dry_run(request.dry_run)?;
    let spec = request.key_pair_spec;
    let recipient = access.recipient.clone();
    Ok(new_pair(
        spec,
        sealer,
        request.encryption_context.clone(),
        move |sealer, pair, private_key_ciphertext_blob| {
            let secret = SecretForCaller::to(recipient.as_deref(), &pair.private_key_pkcs8)?;
            Ok(GenerateDataKeyPairResponse {
                private_key_ciphertext_blob,
                private_key_plaintext: secret.plaintext,
                public_key: pair.public_key_der.into(),
                key_id: sealer.key_arn(),
                key_pair_spec: spec,
                ciphertext_for_recipient: secret.sealed,
                key_material_id: sealer.material_id(),
            }
            .into())
        },
    ))
}

/// `GenerateDataKeyPairWithoutPlaintext`
pub(crate) fn generate_without_plaintext(
    access: &mut Access<'_>,
    ring: &Arc<KeyRing>,
    request: &GenerateDataKeyPairWithoutPlaintextRequest,
) -> Result<Work, ServiceError> {
    check_spec(request.key_pair_spec, access.state.partition())?;
    let sealer = Sealer::for_data_key_pairs::<action::GenerateDataKeyPairWithoutPlaintext>(
        access,
        ring,
        &request.key_id,
        &request.encryption_context,
    )?;
    check_dry_run(request.dry_run)?;
    let spec = request.key_pair_spec;
    Ok(new_pair(
        spec,
        sealer,
        request.encryption_context.clone(),
        move |sealer, pair, private_key_ciphertext_blob| {
            Ok(GenerateDataKeyPairWithoutPlaintextResponse {
                private_key_ciphertext_blob,
                public_key: pair.public_key_der.into(),
                key_id: sealer.key_arn(),
                key_pair_spec: spec,
                key_material_id: sealer.material_id(),
            }
            .into())
        },
    ))
}

/// Returns the work that generates a pair and encrypts its private key. `respond` makes the
/// response.
fn new_pair<A: UsesMaterial + Send + 'static>(
    spec: DataKeyPairSpec,
    sealer: Sealer<A>,
    context: Context,
    respond: impl FnOnce(&Sealer<A>, DataKeyPair, Blob) -> Result<Response, ServiceError>
    + Send
    + 'static,
) -> Work {
    let seal = move |material: KeyMaterial| {
        let pair = DataKeyPair::of(&material).map_err(log_internal("encoding a data key pair"))?;
        let ciphertext = sealer.seal(&context, pair.private_key_pkcs8.expose())?;
        respond(&sealer, pair, ciphertext)
    };
    Work::NewKey(data_key_pair::key_spec(spec), Box::new(seal))
}

fn check_spec(spec: DataKeyPairSpec, partition: Partition) -> Result<(), ServiceError> {
    if spec == DataKeyPairSpec::Sm2 && !supports_sm2(partition) {
        return Err(ServiceError::key_pair_spec_sm2());
    }
    Ok(())
}
