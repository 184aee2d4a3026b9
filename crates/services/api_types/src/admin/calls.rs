//! One type for each request, which names the type of its response. A response of the type
//! `String` is a sentence for the operator. A backup is not a call, because its response is not
//! JSON.

use meridian_identity::VpcEndpoint;
use meridian_model::nodes::Joining;
use meridian_model::{KeyId, Region};
use meridian_pki::SignedAction;
use meridian_state::operator::key_records::KeyEntry;
use meridian_state::records::plans::Terms;
use meridian_state::records::restore_proofs::RestoreProof;
use meridian_state::records::signed_promotions::OperatorSignature;
use serde::de::DeserializeOwned;

use crate::admin::{
    Administration, IdentityHome, KeySetStatus, Leader, NodeStatus, Passphrase, PolicyCheck,
    PromotedKeys, PromotedPage, RegionStatus, Removal, RenewedSessionKeys, Request, SignedRoles,
    Simulated, Simulation,
};

/// A request with a known type of response.
pub trait AdminCall {
    /// The result of the request.
    type Response: DeserializeOwned;

    /// Returns the request as it is sent.
    fn into_request(self) -> Request;
}

/// Implements [`AdminCall`], with the type of the response and the conversion into a request.
macro_rules! admin_call {
    ($call:ty => $response:ty, |$value:pat_param| $request:expr) => {
        impl AdminCall for $call {
            type Response = $response;

            fn into_request(self) -> Request {
                let $value = self;
                $request
            }
        }
    };
}

/// Lists the Regions that the listener serves.
#[derive(Clone, Copy, Debug)]
pub struct ListRegions;
admin_call!(ListRegions => Vec<Region>, |_| Request::Regions);

/// Returns the status of the node itself.
#[derive(Clone, Copy, Debug)]
pub struct GetNodeStatus;
admin_call!(GetNodeStatus => NodeStatus, |_| Request::Node);

/// Returns the private endpoints of the node.
#[derive(Clone, Copy, Debug)]
pub struct ListVpcEndpoints;
admin_call!(ListVpcEndpoints => Vec<VpcEndpoint>, |_| Request::VpcEndpoints);

/// Opens the root key of a sealed node with its passphrase.
#[derive(Clone, Debug)]
pub struct Unseal(pub Passphrase);
admin_call!(Unseal => String, |call| Request::Unseal(call.0));

/// Gives a sealed node one share of its root key.
#[derive(Clone, Debug)]
pub struct UnsealShare(pub Passphrase);
admin_call!(UnsealShare => String, |call| Request::UnsealShare(call.0));

/// Makes a sealed node try the slots that need no operator.
#[derive(Clone, Copy, Debug)]
pub struct UnsealAutomatically;
admin_call!(UnsealAutomatically => String, |_| Request::UnsealAutomatically);

/// Makes the node start again without its root key.
#[derive(Clone, Copy, Debug)]
pub struct Seal;
admin_call!(Seal => String, |_| Request::Seal);

/// Reloads the configuration and the certificates of the node.
#[derive(Clone, Copy, Debug)]
pub struct Reload;
admin_call!(Reload => String, |_| Request::Reload);

/// Stops every node of a Region of a local cluster.
#[derive(Clone, Copy, Debug)]
pub struct StopRegion;
admin_call!(StopRegion => String, |_| Request::StopRegion);

/// Starts a stopped Region of a local cluster.
#[derive(Clone, Copy, Debug)]
pub struct StartRegion;
admin_call!(StartRegion => String, |_| Request::StartRegion);

/// Returns the status of the Region.
#[derive(Clone, Copy, Debug)]
pub struct GetStatus;
admin_call!(GetStatus => RegionStatus, |_| {
    Request::Region(Administration::Status { key_set: None })
});

/// Returns the status of a multi-Region key.
#[derive(Clone, Debug)]
pub struct GetKeySetStatus {
    /// Its key ID.
    pub key_id: String,
}
admin_call!(GetKeySetStatus => KeySetStatus, |call| {
    Request::Region(Administration::Status { key_set: Some(call.key_id) })
});

/// Transfers leadership to another node.
#[derive(Clone, Debug)]
pub struct TransferLeader {
    /// The new leader; `None` for the node with the most log entries.
    pub to: Option<u64>,
}
admin_call!(TransferLeader => Leader, |TransferLeader { to }| {
    Request::Region(Administration::TransferLeader { to })
});

/// Evaluates the policies for a request without executing it.
#[derive(Clone, Debug)]
pub struct Simulate(pub Simulation);
admin_call!(Simulate => Simulated, |call| Request::Region(Administration::Simulate(call.0)));

/// Lists the stored policies that the current validation rules would refuse.
#[derive(Clone, Copy, Debug)]
pub struct CheckPolicies;
admin_call!(CheckPolicies => PolicyCheck, |_| Request::Region(Administration::CheckPolicies));

/// Returns the next page of the key sets' ownership records. The last page is empty.
#[derive(Clone, Copy, Debug)]
pub struct ListKeyRecords {
    /// Continues after this key ID.
    pub after: Option<KeyId>,
}
admin_call!(ListKeyRecords => Vec<KeyEntry>, |ListKeyRecords { after }| {
    Request::Region(Administration::ListKeyRecords { after })
});

/// Promotes one page of replicas to primaries.
#[derive(Clone, Debug)]
pub struct Promote {
    /// The selected keys.
    pub keys: PromotedKeys,
    /// Continues after this key ID.
    pub after: Option<String>,
    /// Changes nothing, but reports which keys would be refused.
    pub dry_run: bool,
}
admin_call!(Promote => PromotedPage, |Promote { keys, after, dry_run }| {
    Request::Region(Administration::Promote { keys, after, dry_run })
});

/// Stores an operator's signatures for a promotion, and returns their number.
#[derive(Clone, Debug)]
pub struct StoreSignedPromotion(pub SignedRoles);
admin_call!(StoreSignedPromotion => usize, |call| {
    Request::Region(Administration::StoreSignedPromotion(call.0))
});

/// Makes the Region the home of identities.
#[derive(Clone, Copy, Debug)]
pub struct MoveIdentityHome;
admin_call!(MoveIdentityHome => IdentityHome, |_| {
    Request::Region(Administration::MoveIdentityHome)
});

/// Takes the next step to remove another Region that will not return.
#[derive(Clone, Debug)]
pub struct RemoveRegion {
    /// The lost Region.
    pub lost: Region,
}
admin_call!(RemoveRegion => Removal, |RemoveRegion { lost }| {
    Request::Region(Administration::RemoveRegion { lost })
});

/// Ends all temporary credentials.
#[derive(Clone, Copy, Debug)]
pub struct RenewSessionKeys;
admin_call!(RenewSessionKeys => RenewedSessionKeys, |_| {
    Request::Region(Administration::RenewSessionKeys)
});

/// Takes the next step to add a node, or changes the address of a member.
#[derive(Clone, Debug)]
pub struct AddNode {
    /// Its number.
    pub node: u64,
    /// Its peer address.
    pub address: String,
}
admin_call!(AddNode => Joining, |AddNode { node, address }| {
    Request::Region(Administration::AddNode { node, address })
});

/// Removes a node from the Region.
#[derive(Clone, Debug)]
pub struct RemoveNode {
    /// Its number.
    pub node: u64,
}
admin_call!(RemoveNode => (), |RemoveNode { node }| {
    Request::Region(Administration::RemoveNode { node })
});

/// Records that a backup is stored completely.
#[derive(Clone, Debug)]
pub struct RecordBackup {
    /// Its time, in milliseconds since 1970.
    pub at_ms: u64,
    /// The node that wrote it.
    pub node: u64,
}
admin_call!(RecordBackup => (), |RecordBackup { at_ms, node }| {
    Request::Region(Administration::RecordBackup { at_ms, node })
});

/// Continues the links with a Region that was restored.
#[derive(Clone, Debug)]
pub struct AdmitRegion {
    /// The restored Region.
    pub restored: Region,
    /// The ticket that the restore has printed.
    pub ticket: String,
    /// The last message that the admitting Region has from the identity home. It is given only if
    /// that Region's copy has no record, and the restored data had already sent the message.
    pub home_sent: Option<u64>,
    /// Present if the restored Region asks by itself, without an operator.
    pub proof: Option<RestoreProof>,
}
admin_call!(AdmitRegion => (), |AdmitRegion { restored, ticket, home_sent, proof }| {
    Request::Region(Administration::AdmitRegion { restored, ticket, home_sent, proof })
});

/// Stores an operator's approval of an irreversible action.
#[derive(Clone, Debug)]
pub struct ApproveAction(pub SignedAction);
admin_call!(ApproveAction => (), |call| Request::Region(Administration::ApproveAction(call.0)));

/// Sets the number of operators who must approve irreversible actions.
#[derive(Clone, Debug)]
pub struct SetQuorum {
    /// The number; 0 for none.
    pub size: u8,
}
admin_call!(SetQuorum => (), |call| Request::Region(Administration::SetQuorum(call.size)));

/// Makes the deletion of a key need approval.
#[derive(Clone, Debug)]
pub struct ProtectKey {
    /// Its key ID.
    pub key_id: String,
}
admin_call!(ProtectKey => (), |call| Request::Region(Administration::ProtectKey(call.key_id)));

/// Ends the protection of a key.
#[derive(Clone, Debug)]
pub struct UnprotectKey {
    /// Its key ID.
    pub key_id: String,
}
admin_call!(UnprotectKey => (), |call| Request::Region(Administration::UnprotectKey(call.key_id)));

/// Makes the node start again, as soon as no command holds its data folder.
#[derive(Clone, Copy, Debug)]
pub struct Restart;
admin_call!(Restart => String, |_| Request::Restart);

/// Removes all approvals of an action.
#[derive(Clone, Debug)]
pub struct WithdrawApprovals {
    /// The text of the action.
    pub action: String,
}
admin_call!(WithdrawApprovals => (), |WithdrawApprovals { action }| {
    Request::Region(Administration::WithdrawApprovals(action))
});

/// Makes the Region stop requiring an operator's signature for promotions.
#[derive(Clone, Copy, Debug)]
pub struct AllowUnsignedPromotions;
admin_call!(AllowUnsignedPromotions => (), |_| {
    Request::Region(Administration::AllowUnsignedPromotions)
});

/// Makes the Region refuse all session tokens that were issued until now.
#[derive(Clone, Copy, Debug)]
pub struct EndSessions;
admin_call!(EndSessions => (), |_| Request::Region(Administration::EndSessions));

/// Removes changes from the list of those that a restore has lost.
#[derive(Clone, Debug)]
pub struct AcknowledgeMissingChanges {
    /// The number of the last one.
    pub through: u64,
}
admin_call!(AcknowledgeMissingChanges => (), |AcknowledgeMissingChanges { through }| {
    Request::Region(Administration::AcknowledgeMissingChanges { through })
});

/// Removes a gap in a node's audit trail from the status.
#[derive(Clone, Copy, Debug)]
pub struct AcknowledgeAuditGap {
    /// The node.
    pub node: u64,
    /// The gap, as the node's report names it.
    pub gap: u64,
}
admin_call!(AcknowledgeAuditGap => (), |AcknowledgeAuditGap { node, gap }| {
    Request::Region(Administration::AcknowledgeAuditGap { node, gap })
});

/// Lets a superseded Region serve again.
#[derive(Clone, Copy, Debug)]
pub struct Resume;
admin_call!(Resume => (), |_| Request::Region(Administration::Resume));

/// Hands one page of promoted keys back.
#[derive(Clone, Debug)]
pub struct FailBack {
    /// The Region from which they were taken.
    pub to: Region,
    /// Continues after this key ID.
    pub after: Option<String>,
    /// Changes nothing, but reports which keys would be refused.
    pub dry_run: bool,
    /// An operator's approval.
    pub approval: Option<SignedAction>,
}
admin_call!(FailBack => PromotedPage, |FailBack { to, after, dry_run, approval }| {
    Request::Region(Administration::FailBack { to, after, dry_run, approval })
});

/// Makes another Region the home of identities, without the loss of a change.
#[derive(Clone, Debug)]
pub struct HandOverIdentityHome {
    /// The new home.
    pub to: Region,
    /// An operator's signature for it.
    pub signed: Option<SignedRoles>,
}
admin_call!(HandOverIdentityHome => (), |HandOverIdentityHome { to, signed }| {
    Request::Region(Administration::HandOverIdentityHome { to, signed })
});

/// Gives a key the default key policy.
#[derive(Clone, Debug)]
pub struct ResetKeyPolicy {
    /// Its key ID.
    pub key_id: String,
}
admin_call!(ResetKeyPolicy => (), |ResetKeyPolicy { key_id }| {
    Request::Region(Administration::ResetKeyPolicy { key_id })
});

/// Replaces the recipient of backups.
#[derive(Clone, Debug)]
pub struct SetRecoveryKey {
    /// The public recovery key, in hexadecimal.
    pub key: String,
}
admin_call!(SetRecoveryKey => (), |SetRecoveryKey { key }| {
    Request::Region(Administration::SetRecoveryKey(key))
});

/// Gives the tokens of a key store a known PIN.
#[derive(Clone, Debug)]
pub struct SetKeyStorePin {
    /// The key store.
    pub custom_key_store_id: String,
    /// The new PIN.
    pub pin: Passphrase,
}
admin_call!(SetKeyStorePin => (), |SetKeyStorePin { custom_key_store_id, pin }| {
    Request::Region(Administration::SetKeyStorePin { custom_key_store_id, pin })
});

/// Stores a plan for automatic failover.
#[derive(Clone, Debug)]
pub struct EnableFailover {
    /// The choices of the operator.
    pub terms: Terms,
    /// An operator's signature of them.
    pub signed: Option<OperatorSignature>,
}
admin_call!(EnableFailover => (), |EnableFailover { terms, signed }| {
    Request::Region(Administration::EnableFailover { terms, signed })
});

/// Ends the plan of the Region.
#[derive(Clone, Copy, Debug)]
pub struct DisableFailover {
    /// True to end it although the standby may take over.
    pub force: bool,
}
admin_call!(DisableFailover => (), |call| {
    Request::Region(Administration::DisableFailover { force: call.force })
});
