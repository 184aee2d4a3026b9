//! Operations that each key state allows: the key-state table of the AWS KMS Developer Guide as
//! data.

use std::sync::Arc;

use meridian_model::{KeyArn, KeyId, KeyState, ServiceError};

use crate::draft::Draft;
use crate::records::keys::KeyRecord;

/// Requirement of an operation for the state of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// Any state: reading, key policies, and removal of grants and aliases.
    Any,
    /// Cryptography and UpdatePrimaryRegion: enabled, or enabled and updating.
    Usable,
    /// GetPublicKey: as [`Requirement::Usable`], or disabled.
    Readable,
    /// CreateGrant: as [`Requirement::Usable`], or unavailable because the key store is
    /// disconnected.
    Grantable,
    /// ReplicateKey: enabled and not updating.
    Replicable,
    /// EnableKey, DisableKey.
    Switchable,
    /// Description, tags, and target of an alias: any state except pending deletion.
    Editable,
    /// ScheduleKeyDeletion.
    Deletable,
    /// CancelKeyDeletion.
    PendingDeletion,
    /// GetParametersForImport: enabled, disabled or pending import.
    Wrappable,
    /// ImportKeyMaterial: as [`Requirement::Wrappable`], or updating.
    Importable,
    /// DeleteImportedKeyMaterial: any state except creating, updating and unavailable.
    Emptiable,
}

impl Requirement {
    /// Returns whether a key in `state` meets the requirement.
    #[must_use]
    pub const fn allows(self, state: KeyState) -> bool {
        use KeyState as S;
        match self {
            Self::Any => true,
            Self::Usable => matches!(state, S::Enabled | S::Updating),
            Self::Readable => matches!(state, S::Enabled | S::Updating | S::Disabled),
            Self::Grantable => matches!(state, S::Enabled | S::Updating | S::Unavailable),
            Self::Replicable => matches!(state, S::Enabled),
            Self::Switchable => matches!(state, S::Enabled | S::Disabled | S::Unavailable),
            Self::Editable => !matches!(state, S::PendingDeletion | S::PendingReplicaDeletion),
            Self::Deletable => {
                !matches!(state, S::PendingDeletion | S::PendingReplicaDeletion | S::Updating)
            }
            Self::PendingDeletion => {
                matches!(state, S::PendingDeletion | S::PendingReplicaDeletion)
            }
            Self::Wrappable => matches!(state, S::Enabled | S::Disabled | S::PendingImport),
            Self::Importable => {
                matches!(state, S::Enabled | S::Disabled | S::PendingImport | S::Updating)
            }
            Self::Emptiable => !matches!(state, S::Creating | S::Updating | S::Unavailable),
        }
    }

    /// Checks the state of `key`.
    ///
    /// # Errors
    /// The exception of AWS KMS for the state, with its exact message.
    pub fn check(self, key: &KeyArn, state: KeyState) -> Result<(), ServiceError> {
        match self {
            _ if self.allows(state) => Ok(()),
            Self::PendingDeletion => Err(ServiceError::not_pending_deletion(key)),
            _ => Err(ServiceError::key_state(key, state)),
        }
    }
}

impl<'a> Draft<'a> {
    /// Returns the key if its state meets `requirement`.
    pub(crate) fn require(
        &self,
        key_id: KeyId,
        requirement: Requirement,
    ) -> Result<&'a Arc<KeyRecord>, ServiceError> {
        let key = self.key(key_id)?;
        requirement.check(&self.state.key_arn(key), self.state.key_state(key))?;
        Ok(key)
    }
}
