//! Irreversible actions, and their approval by a quorum of operators.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use meridian_model::{
    AccountId, EntityName, KeyId, KeyStoreId, OrganizationPath, PolicyTarget, Region, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::recovery::{RECOVERY_FORMAT, SAFEGUARD_FORMAT};

/// Longest time for which an approval is valid.
pub const VALIDITY_MAX: Duration = Duration::from_hours(24);

/// The name in the certificate that a deployment creates for all its operators.
pub const SHARED_OPERATOR: &str = "admin";

/// Returns whether the approval of `operator` counts if `needed` operators must approve. Any of
/// them could have signed with the shared certificate as well.
#[must_use]
pub fn is_counted(operator: &str, needed: usize) -> bool {
    needed < 2 || operator != SHARED_OPERATOR
}

/// An action that needs approval. Operators sign its text form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Forced promotions of keys and identities in this Region.
    Promote,
    /// The removal of another Region.
    RemoveRegion(Region),
    /// The return of a Region that was removed.
    AddRegion(Region),
    /// `ScheduleKeyDeletion` for a protected key.
    DeleteKey(KeyId),
    /// The end of the protection of a key.
    UnprotectKey(KeyId),
    /// A new size of the quorum.
    SetQuorum(u8),
    /// A new Raft group from the data of this node.
    Recover(u64),
    /// The restore of the backup with this checksum.
    Restore(String),
    /// The export of a key for the public key with this fingerprint.
    ExportKey(KeyId, String),
    /// The default key policy for a key.
    ResetPolicy(KeyId),
    /// `PutKeyPolicy` without the lockout safety check for a protected key.
    BypassLockout(KeyId),
    /// The recovery key with this fingerprint as the recipient of backups.
    SetRecoveryKey(String),
    /// A known password for the tokens of a key store.
    SetPin(KeyStoreId),
    /// The service of a group that another one has superseded.
    Resume,
    /// The return of the roles that were taken over from this Region.
    FailBack(Region),
    /// A new plan for automatic failover of this Region, or the end of one.
    ChangePlan,
    /// The end of signed promotions in this Region.
    AllowUnsignedPromotions,
    /// A new account with an administrator.
    CreateAccount(AccountId),
    /// This place in an organization for an account.
    JoinOrganization(AccountId, OrganizationPath),
    /// The end of an account's membership in its organization.
    LeaveOrganization(AccountId),
    /// A service control policy with this name and this SHA-256 hash of its text.
    AttachControlPolicy(PolicyTarget, EntityName, String),
    /// The removal of the policy with this name.
    DetachControlPolicy(PolicyTarget, EntityName),
    /// The decision about set-aside identities that has this SHA-256 hash.
    DecideSetAside(String),
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote => f.write_str("promote"),
            Self::RemoveRegion(region) => write!(f, "remove-region:{region}"),
            Self::AddRegion(region) => write!(f, "add-region:{region}"),
            Self::DeleteKey(key_id) => write!(f, "delete-key:{key_id}"),
            Self::UnprotectKey(key_id) => write!(f, "unprotect-key:{key_id}"),
            Self::SetQuorum(size) => write!(f, "set-quorum:{size}"),
            Self::Recover(node) => write!(f, "recover:{node}"),
            Self::Restore(checksum) => write!(f, "restore:{checksum}"),
            Self::ExportKey(key_id, receiver) => write!(f, "export-key:{key_id}:{receiver}"),
            Self::ResetPolicy(key_id) => write!(f, "reset-policy:{key_id}"),
            Self::BypassLockout(key_id) => write!(f, "bypass-lockout:{key_id}"),
            Self::SetRecoveryKey(fingerprint) => write!(f, "set-recovery-key:{fingerprint}"),
            Self::SetPin(store) => write!(f, "set-pin:{store}"),
            Self::Resume => f.write_str("resume"),
            Self::FailBack(region) => write!(f, "fail-back:{region}"),
            Self::ChangePlan => f.write_str("change-failover"),
            Self::AllowUnsignedPromotions => f.write_str("allow-unsigned-promotions"),
            Self::CreateAccount(account) => write!(f, "create-account:{account}"),
            Self::JoinOrganization(account, path) => {
                write!(f, "join-organization:{account}:{path}")
            }
            Self::LeaveOrganization(account) => write!(f, "leave-organization:{account}"),
            Self::AttachControlPolicy(target, name, hash) => {
                write!(f, "attach-policy:{target}:{name}:{hash}")
            }
            Self::DetachControlPolicy(target, name) => write!(f, "detach-policy:{target}:{name}"),
            Self::DecideSetAside(hash) => write!(f, "decide-set-aside:{hash}"),
        }
    }
}

/// A text that names no [`Action`].
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("not an action; a command that needs approvals prints the action to approve")]
pub struct UnknownAction;

impl FromStr for Action {
    type Err = UnknownAction;

    fn from_str(text: &str) -> Result<Self, UnknownAction> {
        let hash = |text: &str| hexadecimal(text, 64);
        let action = match text.splitn(3, ':').collect::<Vec<_>>()[..] {
            ["promote"] => Some(Self::Promote),
            ["remove-region", region] => region.parse().ok().map(Self::RemoveRegion),
            ["add-region", region] => region.parse().ok().map(Self::AddRegion),
            ["delete-key", key_id] => key_id.parse().ok().map(Self::DeleteKey),
            ["unprotect-key", key_id] => key_id.parse().ok().map(Self::UnprotectKey),
            ["set-quorum", size] => size.parse().ok().map(Self::SetQuorum),
            ["recover", node] => node.parse().ok().map(Self::Recover),
            ["restore", checksum] => hash(checksum).map(Self::Restore),
            ["export-key", key_id, receiver] => key_id
                .parse()
                .ok()
                .zip(hash(receiver))
                .map(|(key_id, to)| Self::ExportKey(key_id, to)),
            ["reset-policy", key_id] => key_id.parse().ok().map(Self::ResetPolicy),
            ["bypass-lockout", key_id] => key_id.parse().ok().map(Self::BypassLockout),
            ["set-recovery-key", key] => hexadecimal(key, 32).map(Self::SetRecoveryKey),
            ["set-pin", store] => store.parse().ok().map(Self::SetPin),
            ["resume"] => Some(Self::Resume),
            ["fail-back", region] => region.parse().ok().map(Self::FailBack),
            ["change-failover"] => Some(Self::ChangePlan),
            ["allow-unsigned-promotions"] => Some(Self::AllowUnsignedPromotions),
            ["create-account", account] => account.parse().ok().map(Self::CreateAccount),
            ["join-organization", account, path] => {
                let path = OrganizationPath::complete(path).ok();
                account.parse().ok().zip(path).map(|(id, path)| Self::JoinOrganization(id, path))
            }
            ["leave-organization", account] => account.parse().ok().map(Self::LeaveOrganization),
            ["attach-policy", target, policy] => policy.split_once(':').and_then(|(name, text)| {
                let (target, name) = policy_of(target, name)?;
                Some(Self::AttachControlPolicy(target, name, hash(text)?))
            }),
            ["detach-policy", target, name] => policy_of(target, name)
                .map(|(target, name)| Self::DetachControlPolicy(target, name)),
            ["decide-set-aside", choice] => hash(choice).map(Self::DecideSetAside),
            _ => None,
        };
        action.ok_or(UnknownAction)
    }
}

fn policy_of(target: &str, name: &str) -> Option<(PolicyTarget, EntityName)> {
    target.parse().ok().zip(name.parse().ok())
}

fn hexadecimal(text: &str, digits: usize) -> Option<String> {
    let is_valid = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then(|| text.to_ascii_lowercase())
}

/// An action that at least one operator has approved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionRequest {
    /// The text of the [`Action`].
    pub action: String,
    /// The names of the operators, each with the expiry of the approval. The signatures are in the
    /// audit trail.
    pub approvals: BTreeMap<String, Timestamp>,
}

impl ActionRequest {
    /// Returns the operators whose approvals are valid at `now`.
    pub fn operators(&self, now: Timestamp) -> impl Iterator<Item = &String> {
        self.approvals.iter().filter(move |(_, until)| **until > now).map(|(name, _)| name)
    }
}

/// A change of approvals, or of the rules for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuorumChange {
    /// Stores an approval whose signature the leader has verified.
    Approve {
        /// The text of the [`Action`].
        action: String,
        /// The name in the certificate.
        operator: String,
        /// The expiry.
        until: Timestamp,
    },
    /// Sets the number of operators who must approve; 0 for none.
    SetSize(u8),
    /// Makes the deletion of a key need approval.
    Protect(KeyId),
    /// Ends that.
    Unprotect(KeyId),
    /// Removes all approvals of the action with this text.
    Withdraw(String),
    /// Stores the fingerprints of the trusted authorities. All approvals end if one is gone.
    SetAuthorities(BTreeSet<String>),
    /// Lets Regions take over keys and identities without an operator's signature again.
    AllowUnsignedPromotions,
}

impl QuorumChange {
    /// Returns the version of the encoding that introduced this change.
    pub(crate) const fn format(&self) -> u8 {
        match self {
            Self::Approve { .. } | Self::SetSize(_) | Self::Protect(_) | Self::Unprotect(_) => {
                RECOVERY_FORMAT
            }
            Self::Withdraw(_) | Self::SetAuthorities(_) => SAFEGUARD_FORMAT,
            Self::AllowUnsignedPromotions => OWNERSHIP_FORMAT,
        }
    }
}
