//! The outer layer of encryption, which a key store adds to the ciphertexts of its keys.
//!
//! Always true: a client never gets the inner ciphertext, and cannot have it decrypted.

use std::sync::Arc;

use meridian_crypto::SecretBytes;
use meridian_crypto::store_ciphertext::{StoreCiphertext, associated_data};
use meridian_identity::{Caller, VpcEndpoint};
use meridian_key_stores::Client;
use meridian_model::key_stores::{BackingKeyUse, Encrypted, RequestMetadata};
use meridian_model::{Blob, KeyArn, KeyId, Operation, Response, ServiceError};
use meridian_policy::action::UsesMaterial;
use meridian_state::records::key_stores::{BackingKey, KeyStoreRecord};

use crate::authorization::access::Access;
use crate::kms::Kms;
use crate::kms::operations::cryptography::Context;
use crate::kms::operations::key_stores::keys::as_store_error;
use crate::kms::operations::key_use::KeyInUse;
use crate::kms::operations::work::Work;

/// An authorized use of the backing key of a KMS key.
pub(crate) struct OuterLayer {
    store: Arc<KeyStoreRecord>,
    key_id: KeyId,
    usage: BackingKeyUse,
}

impl OuterLayer {
    /// Returns `None` if the key is not in a key store.
    pub(crate) fn of<A: UsesMaterial>(
        access: &Access<'_>,
        key: &KeyInUse<A>,
        context: &Context,
    ) -> Option<Box<Self>> {
        let (store, backing_key) = key.state.store_of(&key.record)?;
        let key_id = key.record.key_id;
        let (name, metadata) = match backing_key {
            BackingKey::Hsm(_) => (key.arn(), RequestMetadata::default()),
            BackingKey::External(id) => {
                (id.clone(), request_metadata(access, Some(key.allowed.key())))
            }
        };
        let usage = BackingKeyUse {
            key: name,
            associated_data: associated_data(key_id, context),
            operation: access.request().operation(),
            metadata,
        };
        Some(Box::new(Self { store: Arc::clone(store), key_id, usage }))
    }
}

/// Describes the request for a proxy. `key` is `None` for a key that is being created.
pub(super) fn request_metadata(access: &Access<'_>, key: Option<&KeyArn>) -> RequestMetadata {
    let (global, context) = (access.global(None), access.context());
    let is_own = key.is_none_or(|key| key.account == access.account());
    let endpoint = context.endpoint.as_ref().filter(|_| is_own);
    RequestMetadata {
        aws_principal_arn: Some(global.principal_arn().unwrap_or(&access.caller.arn).to_owned()),
        aws_source_vpc: endpoint.and_then(VpcEndpoint::vpc_id).map(str::to_owned),
        aws_source_vpce: endpoint.map(|endpoint| endpoint.id().to_owned()),
        kms_key_arn: key.map(KeyArn::to_string),
        kms_operation: access.request().operation().name().to_owned(),
        kms_request_id: context.request_id.clone(),
        kms_via_service: global.via_service().map(Into::into),
    }
}

/// The work that continues with a result of a key store.
type Next<T> = Box<dyn FnOnce(T) -> Result<Work, ServiceError> + Send>;

/// Work that needs a key store.
pub(crate) enum StoreWork {
    /// Adds the layer to the ciphertext in the response of the work.
    Encrypt(Box<OuterLayer>, Box<Work>),
    /// Removes the layer.
    Decrypt(Box<OuterLayer>, Encrypted, Next<Blob>),
    /// Generates this number of random bytes.
    Random(Arc<KeyStoreRecord>, u32, Next<SecretBytes>),
}

impl StoreWork {
    pub(crate) async fn finish(
        self,
        service: &Kms,
        caller: &Caller,
    ) -> Result<Response, ServiceError> {
        let rest = match self {
            Self::Encrypt(layer, inner) => {
                let mut response = inner.finish(service, caller).await?;
                let blob = ciphertext_in(&mut response).ok_or_else(ServiceError::internal)?;
                let store = service.open_key_store(&layer.store)?;
                let keys = store.admit(layer.usage.operation)?;
                let encrypted = keys.encrypt(layer.usage, std::mem::take(blob).into_vec()).await?;
                *blob = StoreCiphertext { key_id: layer.key_id, encrypted }.encode().into();
                return Ok(response);
            }
            Self::Decrypt(layer, encrypted, next) => {
                let store = service.open_key_store(&layer.store)?;
                let keys = store.admit(layer.usage.operation)?;
                next(keys.decrypt(layer.usage, encrypted).await?.into())?
            }
            Self::Random(store, len, next) => {
                let store = service.open_key_store(&store).map_err(as_store_error)?;
                let Client::Hsm(hsms) = &store.client else {
                    return Err(ServiceError::random_from_external_store());
                };
                store.admit(Operation::GenerateRandom)?;
                next(hsms.random(len).await.map_err(as_store_error)?)?
            }
        };
        rest.finish(service, caller).await
    }
}

fn ciphertext_in(response: &mut Response) -> Option<&mut Blob> {
    match response {
        Response::Encrypt(response) => Some(&mut response.ciphertext_blob),
        Response::ReEncrypt(response) => Some(&mut response.ciphertext_blob),
        Response::GenerateDataKey(response) => Some(&mut response.ciphertext_blob),
        Response::GenerateDataKeyWithoutPlaintext(response) => Some(&mut response.ciphertext_blob),
        _ => None,
    }
}
