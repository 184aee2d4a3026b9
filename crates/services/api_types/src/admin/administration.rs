//! Requests to a Region. A node forwards them to its leader as the JSON of `(Operator,
//! Administration)`.

use std::net::IpAddr;

use meridian_model::{KeyId, Region};
use meridian_pki::SignedAction;
use meridian_state::records::plans::Terms;
use meridian_state::records::restore_proofs::RestoreProof;
use meridian_state::records::signed_promotions::OperatorSignature;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::admin::accounts::{CreateAccount, ManageAccounts, ManageUnits};
use crate::admin::failover::{PromotedKeys, SignedRoles};
use crate::admin::monitoring::{AskWitnesses, ManageQuotas, SearchAudit};
use crate::admin::passphrase::Passphrase;
use crate::admin::policies::Simulation;
use crate::admin::set_aside::ManageSetAside;

/// The operator who sent a request, as authenticated by the listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operator {
    /// The name, for example `operator/admin` for a certificate or `uid/0` for a user of the
    /// machine.
    pub name: String,
    /// The IP address, if the request came over the network.
    pub source: Option<IpAddr>,
}

/// A request of an operator to a Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Administration {
    /// Returns the status of the Region, or of one multi-Region key.
    Status {
        /// The key ID of a multi-Region key.
        #[serde(default)]
        key_set: Option<String>,
    },
    /// Transfers leadership to another node.
    TransferLeader {
        /// The new leader; `None` for the node with the most log entries.
        #[serde(default)]
        to: Option<u64>,
    },
    /// Evaluates the policies for a request without executing it, and returns the reasons.
    Simulate(Simulation),
    /// Lists the stored policies that the current validation rules would refuse.
    CheckPolicies,
    /// Returns the next page of the key sets' ownership records.
    ListKeyRecords {
        /// Continues after this key ID.
        after: Option<KeyId>,
    },
    /// Promotes replicas of this Region to primaries, because the Region of their primary is lost.
    /// At most `PROMOTIONS_PER_COMMAND` per request.
    Promote {
        /// The selected keys.
        keys: PromotedKeys,
        /// Continues after this key ID.
        #[serde(default)]
        after: Option<String>,
        /// Changes nothing, but reports which keys would be refused.
        #[serde(default)]
        dry_run: bool,
    },
    /// Stores operators' signatures that allow the Region to take over roles by force. Sent before
    /// [`Self::Promote`] and [`Self::MoveIdentityHome`].
    #[serde(rename = "approve")]
    StoreSignedPromotion(SignedRoles),
    /// Makes this Region the home of identities, because the former home is lost.
    MoveIdentityHome,
    /// Removes another Region that will not return.
    RemoveRegion {
        /// The lost Region.
        lost: Region,
    },
    /// Ends all temporary credentials, because a key for session tokens may have been stolen.
    RenewSessionKeys,
    /// Takes the next step to add a node to the Region, or changes the address of a member.
    AddNode {
        /// Its number.
        node: u64,
        /// Its peer address.
        address: String,
    },
    /// Removes a node from the Region.
    RemoveNode {
        /// Its number.
        node: u64,
    },
    /// Records that a backup is stored completely.
    RecordBackup {
        /// Its time, in milliseconds since 1970.
        at_ms: u64,
        /// The node that wrote it.
        node: u64,
    },
    /// Reports a backup of another Raft group, which may have keys that this one lacks.
    ReportOverlookedBackup {
        /// The description of the place that has it.
        place: String,
        /// The time of its last entry, in milliseconds since 1970.
        at_ms: u64,
        /// That entry.
        index: u64,
    },
    /// Continues the links with a Region that was restored.
    AdmitRegion {
        /// The restored Region.
        restored: Region,
        /// The ticket that the restore has printed.
        ticket: String,
        /// See [`crate::admin::calls::AdmitRegion::home_sent`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        home_sent: Option<u64>,
        /// See [`crate::admin::calls::AdmitRegion::proof`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proof: Option<RestoreProof>,
    },
    /// Stores an operator's approval of an irreversible action.
    ApproveAction(SignedAction),
    /// Sets the number of operators who must approve such actions.
    SetQuorum(u8),
    /// Makes the deletion of the key with this ID need approval.
    ProtectKey(String),
    /// Ends that.
    UnprotectKey(String),
    /// Stops requiring an operator's signature for promotions.
    AllowUnsignedPromotions,
    /// Removes all approvals of the action with this text.
    WithdrawApprovals(String),
    /// Makes this Region refuse all session tokens that were issued until now.
    EndSessions,
    /// Removes changes from the list of those that a restore has lost.
    AcknowledgeMissingChanges {
        /// The number of the last one.
        through: u64,
    },
    /// Lets a superseded Region serve again.
    Resume,
    /// Hands the next page of promoted keys back to the Region from which they were taken.
    FailBack {
        /// That Region.
        to: Region,
        /// Continues after this key ID.
        after: Option<String>,
        /// Changes nothing, but reports which keys would be refused.
        dry_run: bool,
        /// Needed if another Region relays the request, and this one requires signatures.
        approval: Option<SignedAction>,
    },
    /// Makes another Region the home of identities, without the loss of a change.
    HandOverIdentityHome {
        /// The new home.
        to: Region,
        /// An operator's signature for it.
        signed: Option<SignedRoles>,
    },
    /// Gives a key the default key policy.
    ResetKeyPolicy {
        /// Its key ID.
        key_id: String,
    },
    /// Replaces the recipient of backups by this public recovery key, in hexadecimal.
    SetRecoveryKey(String),
    /// Gives the tokens of a key store a known PIN.
    SetKeyStorePin {
        /// The key store.
        custom_key_store_id: String,
        /// The new PIN.
        pin: Passphrase,
    },
    /// Stores a plan for automatic failover of this Region in its three parties.
    EnableFailover {
        /// The choices of the operator.
        terms: Terms,
        /// An operator's signature of them.
        signed: Option<OperatorSignature>,
    },
    /// Ends the plan of this Region.
    DisableFailover {
        /// True to end it although the standby may take over.
        force: bool,
    },
    /// Searches the audit trails.
    SearchAudit(SearchAudit),
    /// Collects the witnessed heads of an audit trail.
    AskWitnesses(AskWitnesses),
    /// Removes a gap in a node's audit trail from the status.
    AcknowledgeAuditGap {
        /// The node.
        node: u64,
        /// The gap, as the node's report names it.
        gap: u64,
    },
    /// Lists or changes quotas.
    Quotas(ManageQuotas),
    /// Creates an account with its first administrator.
    CreateAccount(CreateAccount),
    /// Lists or changes accounts.
    Accounts(ManageAccounts),
    /// Lists or changes the policies of organizations and their units.
    Units(ManageUnits),
    /// Lists the identity changes that are set aside, or decides about them.
    SetAside(ManageSetAside),
    /// Passes a request on to another Region. That one executes only the steps of an admission or
    /// of a fail-back, and checks them itself.
    Relay {
        /// The other Region.
        to: Region,
        /// The request.
        request: Box<Administration>,
    },
}

impl Administration {
    /// Returns true if the request changes nothing.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        match self {
            Self::Status { .. }
            | Self::Simulate(_)
            | Self::CheckPolicies
            | Self::ListKeyRecords { .. }
            | Self::SearchAudit(_)
            | Self::AskWitnesses(_)
            | Self::Accounts(ManageAccounts::List(_))
            | Self::Units(ManageUnits::List(_))
            | Self::SetAside(ManageSetAside::List)
            | Self::Quotas(ManageQuotas::List(_)) => true,
            Self::Promote { dry_run, .. } | Self::FailBack { dry_run, .. } => *dry_run,
            Self::Relay { request, .. } => request.is_read_only(),
            _ => false,
        }
    }

    /// The event name in the audit trail.
    #[must_use]
    pub const fn event_name(&self) -> &'static str {
        match self {
            Self::Status { .. } => "GetClusterStatus",
            Self::TransferLeader { .. } => "TransferLeader",
            Self::Simulate(_) => "SimulatePolicy",
            Self::ListKeyRecords { .. } => "ListKeyRecords",
            Self::CheckPolicies => "CheckPolicies",
            Self::Promote { .. } => "PromoteReplicaKeys",
            Self::StoreSignedPromotion(_) => "ApproveForcedChanges",
            Self::MoveIdentityHome => "MoveIdentityHome",
            Self::RemoveRegion { .. } => "RemoveRegion",
            Self::RenewSessionKeys => "RenewSessionKeys",
            Self::AddNode { .. } => "AddNode",
            Self::RemoveNode { .. } => "RemoveNode",
            Self::RecordBackup { .. } => "RecordBackup",
            Self::ReportOverlookedBackup { .. } => "ReportOverlookedBackup",
            Self::AdmitRegion { .. } => "AdmitRegion",
            Self::ApproveAction(_) => "ApproveAction",
            Self::SetQuorum(_) => "SetQuorum",
            Self::ProtectKey(_) => "ProtectKey",
            Self::UnprotectKey(_) => "UnprotectKey",
            Self::AllowUnsignedPromotions => "AllowUnsignedPromotions",
            Self::WithdrawApprovals(_) => "WithdrawApprovals",
            Self::EndSessions => "EndSessions",
            Self::AcknowledgeMissingChanges { .. } => "AcknowledgeMissingChanges",
            Self::Resume => "ResumeRegion",
            Self::FailBack { .. } => "FailBack",
            Self::HandOverIdentityHome { .. } => "HandOverIdentityHome",
            Self::ResetKeyPolicy { .. } => "ResetKeyPolicy",
            Self::SetRecoveryKey(_) => "SetRecoveryKey",
            Self::SetKeyStorePin { .. } => "SetKeyStorePin",
            Self::EnableFailover { .. } => "EnableFailover",
            Self::DisableFailover { .. } => "DisableFailover",
            Self::SearchAudit(_) => "SearchAudit",
            Self::AskWitnesses(_) => "GetWitnessedAuditHeads",
            Self::AcknowledgeAuditGap { .. } => "AcknowledgeAuditGap",
            Self::Quotas(ManageQuotas::List(_)) => "ListQuotas",
            Self::Quotas(ManageQuotas::Set { .. }) => "SetQuota",
            Self::Quotas(ManageQuotas::Decide { .. }) => "DecideQuotaRequest",
            Self::CreateAccount(_) => "CreateAccount",
            Self::Accounts(request) => request.event_name(),
            Self::Units(request) => request.event_name(),
            Self::SetAside(ManageSetAside::List) => "ListSetAsideChanges",
            Self::SetAside(ManageSetAside::Decide { .. }) => "DecideSetAsideChanges",
            Self::Relay { .. } => "RelayRequest",
        }
    }

    /// Returns the parameters for the audit trail, without secrets.
    #[must_use]
    pub fn audited_parameters(&self) -> Option<serde_json::Value> {
        match self {
            Self::SetKeyStorePin { custom_key_store_id, .. } => {
                Some(json!({"customKeyStoreId": custom_key_store_id}))
            }
            Self::Relay { to, request } => Some(json!({"to": to, "request": request.event_name()})),
            Self::EnableFailover { terms, signed } => {
                Some(json!({"terms": terms, "isSigned": signed.is_some()}))
            }
            Self::AdmitRegion { restored, ticket, proof: Some(_), .. } => Some(
                json!({"admitRegion": {"restored": restored, "ticket": ticket, "automatic": true}}),
            ),
            Self::Accounts(request) => serde_json::to_value(request).ok(),
            Self::Units(request) => serde_json::to_value(request).ok(),
            other => serde_json::to_value(other).ok(),
        }
    }
}
