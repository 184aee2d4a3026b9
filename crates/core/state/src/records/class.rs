//! The class of each command, which decides the checks that come before its rule.

use meridian_model::{KeyId, KeyMaterialId};

use crate::records::command::Op;
use crate::records::groups::GroupChange;
use crate::records::identity_changes::IdentityChange;
use crate::records::key_stores::KeyStoreChange;
use crate::records::plans::{Consent, OwnerChange, PlanChange};
use crate::records::quorum::{Action, QuorumChange};

/// Who, besides this Region, has a say in a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpClass {
    /// No one.
    Local,
    /// It changes a property that the keys of a multi-Region set share.
    SharedProperty(KeyId),
    /// It adds or deletes imported key material, of which only the pending version is shared.
    ImportedMaterial(KeyId, KeyMaterialId),
    /// It changes the identities, which all Regions share.
    Identities,
    /// It changes the identities, and a quorum of operators must approve it.
    IdentitiesWithApproval(Action),
    /// A quorum of operators must approve it.
    NeedsApproval(Action),
    /// A quorum of operators must approve it if the key is protected.
    NeedsApprovalIfProtected(KeyId, Action),
}

impl Op {
    /// Returns the class of this command. The match has no catch-all, so that the author of a new
    /// command must choose one.
    pub(crate) fn class(&self) -> OpClass {
        use OpClass::{
            Identities, IdentitiesWithApproval, ImportedMaterial, Local, NeedsApproval,
            NeedsApprovalIfProtected, SharedProperty,
        };

        match self {
            Self::ReserveReplica(reserve) | Self::OfferReplica(reserve, _) => {
                SharedProperty(reserve.key_id)
            }
            Self::UpdatePrimaryRegion(update) => SharedProperty(update.key_id),
            Self::RotateKey(rotate) | Self::PrepareRotation(rotate) => {
                SharedProperty(rotate.key_id)
            }
            Self::EnableKeyRotation { key_id, .. } | Self::DisableKeyRotation(key_id) => {
                SharedProperty(*key_id)
            }
            Self::ImportMaterial(import) => ImportedMaterial(import.key_id, import.material.id),
            Self::DeleteImportedMaterial { key_id, material_id } => {
                material_id.map_or(Local, |id| ImportedMaterial(*key_id, id))
            }
            Self::Identity(change) if let IdentityChange::Account(change) = &**change => {
                IdentitiesWithApproval(change.action())
            }
            Self::Identity(change) if let IdentityChange::DecideSetAside(choice) = &**change => {
                IdentitiesWithApproval(choice.action())
            }
            Self::Identity(_) | Self::HandOverIdentityHome { .. } => Identities,

            Self::ScheduleKeyDeletion { key_id, .. } => {
                NeedsApprovalIfProtected(*key_id, Action::DeleteKey(*key_id))
            }
            Self::PutUncheckedKeyPolicy { key_id, .. } => {
                NeedsApprovalIfProtected(*key_id, Action::BypassLockout(*key_id))
            }
            Self::Promote(_) | Self::MoveIdentityHome { .. } => NeedsApproval(Action::Promote),
            Self::RemoveRegion { region } => NeedsApproval(Action::RemoveRegion(region.clone())),
            Self::ResetKeyPolicy(key_id) => NeedsApproval(Action::ResetPolicy(*key_id)),
            Self::SetRecoveryRecipient(new) => {
                NeedsApproval(Action::SetRecoveryKey(new.fingerprint.clone()))
            }
            Self::Quorum(QuorumChange::Unprotect(key_id)) => {
                NeedsApproval(Action::UnprotectKey(*key_id))
            }
            Self::Quorum(QuorumChange::SetSize(size)) => NeedsApproval(Action::SetQuorum(*size)),
            Self::Quorum(QuorumChange::AllowUnsignedPromotions) => {
                NeedsApproval(Action::AllowUnsignedPromotions)
            }
            Self::KeyStore(command) if matches!(command.change, KeyStoreChange::SetPassword(_)) => {
                NeedsApproval(Action::SetPin(command.id))
            }
            Self::Groups(change)
                if matches!(**change, GroupChange::Resume(_) | GroupChange::ServeUnadmitted) =>
            {
                NeedsApproval(Action::Resume)
            }
            Self::Plan(change) if is_operators_choice(change) => NeedsApproval(Action::ChangePlan),

            Self::Quorum(
                QuorumChange::Approve { .. }
                | QuorumChange::Protect(_)
                | QuorumChange::Withdraw(_)
                | QuorumChange::SetAuthorities(_),
            )
            | Self::KeyStore(_)
            | Self::Groups(_)
            | Self::Plan(_)
            | Self::CreateKey(_)
            | Self::UpdateKeyDescription { .. }
            | Self::EnableKey(_)
            | Self::DisableKey(_)
            | Self::CancelKeyDeletion(_)
            | Self::CreateAlias(_)
            | Self::UpdateAlias(_)
            | Self::DeleteAlias { .. }
            | Self::TagResource { .. }
            | Self::UntagResource { .. }
            | Self::PutKeyPolicy { .. }
            | Self::AddDomainKey(_)
            | Self::Tick
            | Self::ApplyVerdicts(_)
            | Self::AskForIdentityReports
            | Self::AskForKeySets(_)
            | Self::ApplyMessage { .. }
            | Self::ApplyMessageOf(..)
            | Self::ApplyMessagesOf(..)
            | Self::AcknowledgeOutbox { .. }
            | Self::CreateGrant(_)
            | Self::EndGrant { .. }
            | Self::RecordUsage(_)
            | Self::CredentialUsage(_)
            | Self::TrimOutbox { .. }
            | Self::SendDigests { .. }
            | Self::SetClock { .. }
            | Self::RaiseFormat(_)
            | Self::KeepSignedPromotions(_)
            | Self::RequireSignedPromotions(_)
            | Self::Monitoring(_)
            | Self::CreateManagedKey(_)
            | Self::EndSessions
            | Self::AcknowledgeMissingChanges { .. }
            | Self::AdoptRecoveryRecipient(_)
            | Self::RecordBackup(_)
            | Self::ListOverlookedBackup { .. }
            | Self::AdmitRegion { .. } => Local,
        }
    }
}

/// The leader checks the approvals before a plan ends with consent. Logs of released versions
/// contain that command without them.
const fn is_operators_choice(change: &PlanChange) -> bool {
    use OwnerChange::{Abandon, Disable, Enable};
    matches!(change, PlanChange::Owner(Enable(_) | Disable(_, Consent::Forced) | Abandon))
}
