//! Which changes must be in force on every node of the Region before their caller gets a response.
//!
//! Nodes use keys without asking their leader, so one of them may not have applied a change yet.
//! That is harmless if the change only gives access, because a node asks before it refuses. The
//! matches have no catch-all, so that the author of a new command must decide.

use crate::records::accounts::AccountChange;
use crate::records::command::Op;
use crate::records::identities::AccessKeyStatus;
use crate::records::identity_changes::IdentityChange;
use crate::records::key_stores::KeyStoreChange;
use crate::records::monitoring::{Edit, Kind};

impl Op {
    /// Returns whether a caller's command can take access away, or moves an alias.
    #[must_use]
    pub fn can_revoke(&self) -> bool {
        match self {
            Self::Identity(change) => change.can_revoke(),
            Self::KeyStore(command) => command.change.can_revoke(),
            Self::Monitoring(change) => change.edits.iter().any(Edit::can_revoke),

            Self::DisableKey(_)
            | Self::ScheduleKeyDeletion { .. }
            | Self::DeleteImportedMaterial { .. }
            | Self::PutKeyPolicy { .. }
            | Self::PutUncheckedKeyPolicy { .. }
            | Self::ResetKeyPolicy(_)
            | Self::EndGrant { .. }
            | Self::EndSessions
            | Self::RemoveRegion { .. }
            // A Deny can depend on a key's tags, on its aliases, and on whether it is the primary.
            | Self::TagResource { .. }
            | Self::UntagResource { .. }
            | Self::CreateAlias(_)
            | Self::UpdateAlias(_)
            | Self::DeleteAlias { .. }
            | Self::UpdatePrimaryRegion(_)
            | Self::Promote(_) => true,

            Self::CreateKey(_)
            | Self::CreateManagedKey(_)
            | Self::UpdateKeyDescription { .. }
            | Self::EnableKey(_)
            | Self::CancelKeyDeletion(_)
            | Self::CreateGrant(_)
            | Self::ImportMaterial(_)
            | Self::EnableKeyRotation { .. }
            | Self::DisableKeyRotation(_)
            | Self::PrepareRotation(_)
            | Self::RotateKey(_)
            | Self::ReserveReplica(_)
            | Self::OfferReplica(..)
            | Self::AddDomainKey(_)
            // These restrict only changes, and the leader decides those.
            | Self::Quorum(_)
            | Self::MoveIdentityHome { .. }
            | Self::HandOverIdentityHome { .. }
            | Self::KeepSignedPromotions(_)
            | Self::RequireSignedPromotions(_)
            | Self::Plan(_)
            // No caller in this Region waits for these.
            | Self::Tick
            | Self::ApplyVerdicts(_)
            | Self::ApplyMessage { .. }
            | Self::ApplyMessageOf(..)
            | Self::ApplyMessagesOf(..)
            // Bookkeeping.
            | Self::AcknowledgeOutbox { .. }
            | Self::TrimOutbox { .. }
            | Self::SendDigests { .. }
            | Self::AskForIdentityReports
            | Self::AskForKeySets(_)
            | Self::RecordUsage(_)
            | Self::CredentialUsage(_)
            | Self::SetClock { .. }
            | Self::RaiseFormat(_)
            | Self::Groups(_)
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
    fn can_revoke(&self) -> bool {
        match self {
            Self::UpdateAccessKey { status, .. } => *status != AccessKeyStatus::Active,
            Self::CreatePolicyVersion { set_as_default, .. } => *set_as_default,

            Self::DeleteAccessKey { .. }
            | Self::DeleteEntity(_)
            | Self::DeleteServiceLinkedRole { .. }
            | Self::ReplaceSessionKeys(_)
            | Self::RemoveUserFromGroup(_)
            | Self::DeleteInlinePolicy { .. }
            | Self::DetachPolicy { .. }
            | Self::SetBoundary { .. }
            | Self::SetDefaultPolicyVersion { .. }
            | Self::UpdateAssumeRolePolicy { .. }
            | Self::UpdateRole { .. }
            | Self::UpdateOidcProvider { .. }
            | Self::DeleteOidcProvider { .. }
            // A session can name a managed policy that isn't attached to anything.
            | Self::DeletePolicy { .. }
            | Self::DecideSetAside(_)
            // A new policy, tag, name or organization can bring a Deny into effect.
            | Self::AddUserToGroup(_)
            | Self::PutInlinePolicy { .. }
            | Self::AttachPolicy { .. }
            | Self::AttachUnknownPolicy { .. }
            | Self::Tag { .. }
            | Self::Untag { .. }
            | Self::UpdateEntity { .. }
            | Self::Account(
                AccountChange::Join(_)
                | AccountChange::Leave(_)
                | AccountChange::AttachPolicy(_)
                | AccountChange::DetachPolicy(..)
                | AccountChange::AttachUnitPolicy(_)
                | AccountChange::DetachUnitPolicy(..),
            ) => true,

            Self::SetRegions { .. }
            | Self::AddSessionKey(_)
            | Self::Account(AccountChange::Create { .. })
            | Self::CreateAdministrator { .. }
            | Self::CreateUser(_)
            | Self::CreateGroup(_)
            | Self::CreateRole(_)
            | Self::CreatePolicy(_)
            | Self::CreateAccessKey(_)
            | Self::CreateOidcProvider(_)
            // No decision depends on these.
            | Self::DeletePolicyVersion { .. }
            | Self::CreateInstanceProfile(_)
            | Self::DeleteInstanceProfile { .. }
            | Self::AddRoleToInstanceProfile { .. }
            | Self::RemoveRoleFromInstanceProfile { .. }
            | Self::CreateAccountAlias { .. }
            | Self::DeleteAccountAlias { .. } => false,
        }
    }
}

impl KeyStoreChange {
    const fn can_revoke(&self) -> bool {
        match self {
            // An update can replace the backend of a connected key store.
            Self::Disconnect | Self::Update { .. } | Self::Delete => true,

            Self::Create { .. }
            | Self::Connect { .. }
            | Self::BeginRotation(_)
            | Self::Connected { .. }
            | Self::ConnectedWithFormerPassword
            | Self::Failed(_)
            | Self::Disconnected
            | Self::CreateKey(..)
            | Self::ForgetKey(_)
            | Self::SetPassword(_) => false,
        }
    }
}

impl Edit {
    /// Only signing out of the console counts. Requests about alarms, topics, rules and log groups
    /// check with the leader, so they never see an old policy or tag.
    fn can_revoke(&self) -> bool {
        match self {
            Self::Put(definition) => definition.kind() == Kind::SignOut,
            Self::Delete(..) => false,
        }
    }
}
