//! Result of an authorized cryptographic request: the response, or work that must not block a
//! thread of the runtime.

use meridian_crypto::KeyMaterial;
use meridian_identity::Caller;
use meridian_model::{KeySpec, Response, ServiceError};
use meridian_system::workload::Lane;

use crate::kms::Kms;
use crate::kms::operations::key_stores::layer::{OuterLayer, StoreWork};

/// Remaining work of an authorized request.
#[allow(clippy::large_enum_variant)] // moved once, and the large variant is the common one
pub(crate) enum Work {
    /// No work: this is the response.
    Done(Response),
    /// A slow operation with a key.
    Private(Box<dyn FnOnce() -> Result<Response, ServiceError> + Send>),
    /// The generation of a key, and the function that makes the response from it.
    NewKey(KeySpec, Box<dyn FnOnce(KeyMaterial) -> Result<Response, ServiceError> + Send>),
    /// A request to a custom key store.
    KeyStore(StoreWork),
}

impl Work {
    /// Returns finished work with its response.
    pub(crate) fn done(response: impl Into<Response>) -> Self {
        Self::Done(response.into())
    }

    /// Runs `job` at once, or returns it as work for the key workers if it is slow.
    pub(crate) fn run_or_defer<R: Into<Response>>(
        is_slow: bool,
        job: impl FnOnce() -> Result<R, ServiceError> + Send + 'static,
    ) -> Result<Self, ServiceError> {
        if is_slow {
            return Ok(Self::Private(Box::new(|| job().map(Into::into))));
        }
        job().map(|response| Self::Done(response.into()))
    }

    /// Adds the layer of a key store to the ciphertext in the response, if there is such a layer.
    pub(crate) fn inside(self, layer: Option<Box<OuterLayer>>) -> Self {
        match layer {
            Some(layer) => Self::KeyStore(StoreWork::Encrypt(layer, Box::new(self))),
            None => self,
        }
    }

    /// Completes the work, and returns the response.
    pub(crate) async fn finish(
        self,
        service: &Kms,
        caller: &Caller,
    ) -> Result<Response, ServiceError> {
        let key_workers = service.node.key_workers();
        let account = caller.account;
        match self {
            Self::Done(response) => Ok(response),
            Self::KeyStore(work) => Box::pin(work.finish(service, caller)).await,
            Self::Private(job) => key_workers.run(account, job).await?,
            Self::NewKey(spec, job) => {
                let claim = service.node.claim(caller, Lane::KeyGeneration);
                let material = key_workers.generate(account, claim, spec).await?;
                if is_slow(spec) {
                    key_workers.run(account, move || job(material)).await?
                } else {
                    job(material)
                }
            }
        }
    }
}

/// Returns whether private operations with a key of `spec`, and its preparation, would block a
/// thread of the runtime for too long.
pub(crate) const fn is_slow(spec: KeySpec) -> bool {
    use KeySpec as S;
    matches!(spec, S::Rsa2048 | S::Rsa3072 | S::Rsa4096 | S::MlDsa44 | S::MlDsa65 | S::MlDsa87)
}

/// Ends a dry run that has passed all checks.
pub(crate) fn check_dry_run(dry_run: Option<bool>) -> Result<(), ServiceError> {
    if dry_run == Some(true) { Err(ServiceError::dry_run_succeeded()) } else { Ok(()) }
}
