//! A KMS key that an operation may use: the caller has permission, and the key state, usage and
//! algorithm fit the operation.
//!
//! This module defines the order of the checks: key, permission, key state, usage, algorithm.

use std::sync::Arc;

use meridian_crypto::algorithms::{Algorithms, algorithms_for};
use meridian_crypto::{KeyUseError, MaterialCipher, PreparedKey};
use meridian_model::{KeyUsageType, Response, ServiceError, WireEnum};
use meridian_policy::Allowed;
use meridian_policy::action::UsesMaterial;
use meridian_state::rules::key_states::Requirement;
use meridian_state::{KeyRecord, RegionState};

use crate::authorization::access::{Access, IdentifierForms};
use crate::key_ring::KeyRing;
use crate::kms::operations::work::{Work, is_slow};

/// A key that the caller may use for the action `A`.
pub(crate) struct KeyInUse<A> {
    pub(crate) record: Arc<KeyRecord>,
    pub(crate) allowed: Allowed<A>,
    pub(crate) state: Arc<RegionState>,
    pub(crate) ring: Arc<KeyRing>,
}

impl<A: UsesMaterial> KeyInUse<A> {
    /// Finds the key that `identifier` names. Checks the permission, the key state and the usage.
    pub(crate) fn find(
        access: &mut Access<'_>,
        ring: &Arc<KeyRing>,
        identifier: &str,
        usage: KeyUsageType,
    ) -> Result<Self, ServiceError> {
        let (record, allowed) = access.key_in_state::<A>(
            identifier,
            IdentifierForms::KeyOrAlias,
            Requirement::Usable,
        )?;
        Self::of(access, ring, record, allowed, usage)
    }

    /// Checks the usage of a key whose permission and key state are already checked.
    pub(crate) fn of(
        access: &Access<'_>,
        ring: &Arc<KeyRing>,
        record: Arc<KeyRecord>,
        allowed: Allowed<A>,
        usage: KeyUsageType,
    ) -> Result<Self, ServiceError> {
        let key =
            Self { record, allowed, state: Arc::clone(&access.state), ring: Arc::clone(ring) };
        if key.record.usage == usage { Ok(key) } else { Err(key.wrong_usage()) }
    }

    /// Returns the ARN of the key for responses.
    pub(crate) fn arn(&self) -> String {
        self.allowed.key().to_string()
    }

    /// Returns whether the key is in a custom key store.
    pub(crate) fn is_in_store(&self) -> bool {
        self.state.store_of(&self.record).is_some()
    }

    /// Returns the ID of key material for responses. Keys in custom key stores show none.
    pub(crate) fn shown_material_id(&self, cipher: Option<&MaterialCipher>) -> Option<String> {
        cipher.filter(|_| !self.is_in_store()).map(|cipher| cipher.material_id().to_string())
    }

    /// Returns the algorithms that the key supports.
    pub(crate) fn algorithms(&self) -> Algorithms {
        algorithms_for(self.record.spec, self.record.usage)
    }

    /// Refuses an algorithm that is not in `offered`, the algorithms of the key for this operation.
    pub(crate) fn require<T: WireEnum + PartialEq>(
        &self,
        offered: &[T],
        algorithm: T,
    ) -> Result<(), ServiceError> {
        if offered.contains(&algorithm) {
            Ok(())
        } else {
            Err(self.wrong_algorithm(algorithm.as_str()))
        }
    }

    /// Returns the prepared key. Opens and parses its key material if it is not cached.
    pub(crate) fn prepared(&self) -> Result<Arc<PreparedKey>, ServiceError> {
        self.ring.prepared(&self.allowed, &self.state, &self.record)
    }

    /// Returns whether private operations with the key are slow.
    pub(crate) fn is_slow(&self) -> bool {
        is_slow(self.record.spec)
    }

    /// Returns whether public operations with the key are slow. They are fast as soon as the key is
    /// parsed.
    pub(crate) fn is_slow_with_public_key(&self) -> bool {
        self.is_slow() && !self.ring.is_prepared(&self.record)
    }

    /// Returns the error for the client after a failed operation with the key.
    pub(crate) fn service_error(&self, error: KeyUseError) -> ServiceError {
        match error {
            KeyUseError::WrongAlgorithm { algorithm, .. } => self.wrong_algorithm(algorithm),
            KeyUseError::MessageType { algorithm, message_type } => {
                ServiceError::incompatible_message_type(message_type, algorithm)
            }
            KeyUseError::DigestLength { algorithm, .. } => {
                ServiceError::invalid_digest_length(algorithm)
            }
            KeyUseError::PlaintextTooLong { max, .. } => {
                ServiceError::plaintext_too_long(&self.record.spec, max)
            }
            KeyUseError::InvalidPublicKey => ServiceError::invalid_public_key(),
            KeyUseError::InvalidSignature => ServiceError::invalid_signature(),
            KeyUseError::InvalidMac => ServiceError::invalid_mac(),
            KeyUseError::InvalidCiphertext => ServiceError::invalid_ciphertext(),
            KeyUseError::Engine => {
                tracing::error!(key = %self.allowed.key(), "the cryptographic engine failed");
                ServiceError::internal()
            }
        }
    }

    fn wrong_usage(&self) -> ServiceError {
        match A::NAME {
            "Decrypt" | "ReEncryptFrom" => ServiceError::incorrect_key(),
            name => ServiceError::wrong_key_usage(self.allowed.key(), self.record.usage, name),
        }
    }

    fn wrong_algorithm(&self, algorithm: &str) -> ServiceError {
        ServiceError::incompatible_algorithm(algorithm, &self.record.spec)
    }
}

impl<A: UsesMaterial + Send + 'static> KeyInUse<A> {
    /// Runs `job` with the private key, or returns it as work for the key workers if it is slow.
    pub(crate) fn with_private_key<R: Into<Response>>(
        self,
        job: impl FnOnce(&Self, &PreparedKey) -> Result<R, ServiceError> + Send + 'static,
    ) -> Result<Work, ServiceError> {
        Work::run_or_defer(self.is_slow(), move || job(&self, &*self.prepared()?))
    }

    /// Like [`Self::with_private_key`], for a job that needs only the public key.
    pub(crate) fn with_public_key<R: Into<Response>>(
        self,
        job: impl FnOnce(&Self, &PreparedKey) -> Result<R, ServiceError> + Send + 'static,
    ) -> Result<Work, ServiceError> {
        Work::run_or_defer(self.is_slow_with_public_key(), move || job(&self, &*self.prepared()?))
    }
}
