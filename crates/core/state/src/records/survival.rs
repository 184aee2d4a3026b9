//! Which changes must survive the loss of all of a Region's disks.

use crate::records::command::Op;
use crate::records::identity_changes::IdentityChange;
use crate::records::rows::RowChange;

/// The numbers of the tables in [`crate::records::table_list`].
const CLOCK_TABLE: u8 = 1;
const MATERIAL_TABLE: u8 = 3;
const USAGE_TABLE: u8 = 13;
const STORE_KEY_TABLE: u8 = 40;

impl Op {
    /// Returns whether this command adds key material, saves it from deletion or can take access
    /// away. Its caller gets a response only once a backup has it. The match has no catch-all, so
    /// that the author of a new command must decide.
    #[must_use]
    pub fn must_survive(&self) -> bool {
        match self {
            Self::Identity(change) => !change.only_adds_unused_entity(),

            Self::CreateKey(_)
            | Self::CreateManagedKey(_)
            | Self::ImportMaterial(_)
            | Self::PrepareRotation(_)
            | Self::RotateKey(_)
            | Self::KeyStore(_)
            | Self::CancelKeyDeletion(_)
            | Self::DisableKey(_)
            | Self::ScheduleKeyDeletion { .. }
            | Self::DeleteImportedMaterial { .. }
            | Self::PutKeyPolicy { .. }
            | Self::PutUncheckedKeyPolicy { .. }
            | Self::ResetKeyPolicy(_)
            | Self::EndGrant { .. }
            // Policies can depend on tags and aliases.
            | Self::TagResource { .. }
            | Self::UntagResource { .. }
            | Self::CreateAlias(_)
            | Self::UpdateAlias(_)
            | Self::DeleteAlias { .. }
            | Self::EndSessions
            | Self::RemoveRegion { .. }
            | Self::Quorum(_) => true,

            Self::UpdateKeyDescription { .. }
            | Self::EnableKey(_)
            | Self::CreateGrant(_)
            | Self::EnableKeyRotation { .. }
            | Self::DisableKeyRotation(_)
            | Self::AddDomainKey(_)
            | Self::Tick
            | Self::ApplyVerdicts(_)
            | Self::ReserveReplica(_)
            | Self::OfferReplica(..)
            | Self::UpdatePrimaryRegion(_)
            | Self::ApplyMessage { .. }
            | Self::ApplyMessageOf(..)
            | Self::ApplyMessagesOf(..)
            | Self::AcknowledgeOutbox { .. }
            | Self::TrimOutbox { .. }
            | Self::SendDigests { .. }
            | Self::AskForIdentityReports
            | Self::AskForKeySets(_)
            | Self::Promote(_)
            | Self::MoveIdentityHome { .. }
            | Self::HandOverIdentityHome { .. }
            | Self::KeepSignedPromotions(_)
            | Self::RequireSignedPromotions(_)
            | Self::RecordUsage(_)
            | Self::CredentialUsage(_)
            | Self::SetClock { .. }
            | Self::RaiseFormat(_)
            | Self::Groups(_)
            | Self::Plan(_)
            | Self::Monitoring(_)
            | Self::AcknowledgeMissingChanges { .. }
            | Self::SetRecoveryRecipient(_)
            | Self::AdoptRecoveryRecipient(_)
            | Self::RecordBackup(_)
            | Self::ListOverlookedBackup { .. }
            | Self::AdmitRegion { .. } => false,
        }
    }
}

impl IdentityChange {
    /// Almost any other change can bring a Deny into effect, or end an Allow.
    const fn only_adds_unused_entity(&self) -> bool {
        matches!(
            self,
            Self::SetRegions { .. }
                | Self::AddSessionKey(_)
                | Self::CreateAdministrator { .. }
                | Self::CreateUser(_)
                | Self::CreateGroup(_)
                | Self::CreateRole(_)
                | Self::CreatePolicy(_)
                | Self::CreateAccessKey(_)
                | Self::CreateInstanceProfile(_)
                | Self::CreateAccountAlias { .. }
                | Self::CreateOidcProvider(_)
        )
    }
}

/// What the loss of a changed row would mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Worth {
    /// Nothing: only the Region's clock has moved.
    Clock,
    /// A key would seem to have been used earlier than it was.
    LastUse,
    /// Data could not be decrypted.
    KeyMaterial,
    /// Somebody would have to make a change again.
    Other,
}

impl RowChange {
    /// Returns what the loss of this change would mean.
    #[must_use]
    pub fn worth(&self) -> Worth {
        match (self.key.first().copied(), &self.value) {
            (Some(CLOCK_TABLE), _) => Worth::Clock,
            (Some(USAGE_TABLE), Some(_)) => Worth::LastUse,
            (Some(MATERIAL_TABLE | STORE_KEY_TABLE), Some(_)) => Worth::KeyMaterial,
            _ => Worth::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::{KeyId, KeyMaterialId};

    use super::*;
    use crate::records::rows::RowId;

    #[test]
    fn the_numbers_are_those_of_the_tables() {
        let key_id: KeyId = "1234abcd-12ab-34cd-56ef-1234567890ab".parse().unwrap();
        let material_id: KeyMaterialId = "ab".repeat(32).parse().unwrap();
        for (id, expected) in [
            (RowId::Meta, Worth::Clock),
            (RowId::Usage(key_id), Worth::LastUse),
            (RowId::Material(key_id, material_id), Worth::KeyMaterial),
            (RowId::StoreKey(key_id), Worth::KeyMaterial),
            (RowId::Key(key_id), Worth::Other),
        ] {
            assert_eq!(RowChange { key: id.encode(), value: Some(Vec::new()) }.worth(), expected);
        }
    }
}
