//! One type for each request, which names the type of its response. A response of the type
//! `String` is a sentence for the operator. A backup is not a call, because its response is not
//! JSON.

use meridian_identity::VpcEndpoint;
use meridian_model::Region;
use meridian_model::nodes::Joining;
use meridian_pki::SignedAction;
use meridian_state::records::plans::Terms;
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

/// Lists the Regions that the listener serves.
#[derive(Clone, Copy, Debug)]
pub struct ListRegions;

impl AdminCall for ListRegions {
    type Response = Vec<Region>;

    fn into_request(self) -> Request {
        Request::Regions
    }
}

/// Returns the status of the node itself.
#[derive(Clone, Copy, Debug)]
pub struct GetNodeStatus;

impl AdminCall for GetNodeStatus {
    type Response = NodeStatus;

    fn into_request(self) -> Request {
        Request::Node
    }
}

/// Returns the private endpoints of the node.
#[derive(Clone, Copy, Debug)]
pub struct ListVpcEndpoints;

impl AdminCall for ListVpcEndpoints {
    type Response = Vec<VpcEndpoint>;

    fn into_request(self) -> Request {
        Request::VpcEndpoints
    }
}

/// Opens the root key of a sealed node with its passphrase.
#[derive(Clone, Debug)]
pub struct Unseal(pub Passphrase);

impl AdminCall for Unseal {
    type Response = String;

    fn into_request(self) -> Request {
        Request::Unseal(self.0)
    }
}

/// Gives a sealed node one share of its root key.
#[derive(Clone, Debug)]
pub struct UnsealShare(pub Passphrase);

impl AdminCall for UnsealShare {
    type Response = String;

    fn into_request(self) -> Request {
        Request::UnsealShare(self.0)
    }
}

/// Makes a sealed node try the slots that need no operator.
#[derive(Clone, Copy, Debug)]
pub struct UnsealAutomatically;

impl AdminCall for UnsealAutomatically {
    type Response = String;

    fn into_request(self) -> Request {
        Request::UnsealAutomatically
    }
}

/// Makes the node start again without its root key.
#[derive(Clone, Copy, Debug)]
pub struct Seal;

impl AdminCall for Seal {
    type Response = String;

    fn into_request(self) -> Request {
        Request::Seal
    }
}

/// Reloads the configuration and the certificates of the node.
#[derive(Clone, Copy, Debug)]
pub struct Reload;

impl AdminCall for Reload {
    type Response = String;

    fn into_request(self) -> Request {
        Request::Reload
    }
}

/// Stops every node of a Region of a local cluster.
#[derive(Clone, Copy, Debug)]
pub struct StopRegion;

impl AdminCall for StopRegion {
    type Response = String;

    fn into_request(self) -> Request {
        Request::StopRegion
    }
}

/// Starts a stopped Region of a local cluster.
#[derive(Clone, Copy, Debug)]
pub struct StartRegion;

impl AdminCall for StartRegion {
    type Response = String;

    fn into_request(self) -> Request {
        Request::StartRegion
    }
}

/// Returns the status of the Region.
#[derive(Clone, Copy, Debug)]
pub struct GetStatus;

impl AdminCall for GetStatus {
    type Response = RegionStatus;

    fn into_request(self) -> Request {
        Request::Region(Administration::Status { key_set: None })
    }
}

/// Returns the status of a multi-Region key.
#[derive(Clone, Debug)]
pub struct GetKeySetStatus {
    /// Its key ID.
    pub key_id: String,
}

impl AdminCall for GetKeySetStatus {
    type Response = KeySetStatus;

    fn into_request(self) -> Request {
        Request::Region(Administration::Status { key_set: Some(self.key_id) })
    }
}

/// Transfers leadership to another node.
#[derive(Clone, Debug)]
pub struct TransferLeader {
    /// The new leader; `None` for the node with the most log entries.
    pub to: Option<u64>,
}

impl AdminCall for TransferLeader {
    type Response = Leader;

    fn into_request(self) -> Request {
        let Self { to } = self;
        Request::Region(Administration::TransferLeader { to })
    }
}

/// Evaluates the policies for a request without executing it.
#[derive(Clone, Debug)]
pub struct Simulate(pub Simulation);

impl AdminCall for Simulate {
    type Response = Simulated;

    fn into_request(self) -> Request {
        Request::Region(Administration::Simulate(self.0))
    }
}

/// Lists the stored policies that the current validation rules would refuse.
#[derive(Clone, Copy, Debug)]
pub struct CheckPolicies;

impl AdminCall for CheckPolicies {
    type Response = PolicyCheck;

    fn into_request(self) -> Request {
        Request::Region(Administration::CheckPolicies)
    }
}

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

impl AdminCall for Promote {
    type Response = PromotedPage;

    fn into_request(self) -> Request {
        let Self { keys, after, dry_run } = self;
        Request::Region(Administration::Promote { keys, after, dry_run })
    }
}

/// Stores an operator's signatures for a promotion, and returns their number.
#[derive(Clone, Debug)]
pub struct StoreSignedPromotion(pub SignedRoles);

impl AdminCall for StoreSignedPromotion {
    type Response = usize;

    fn into_request(self) -> Request {
        Request::Region(Administration::StoreSignedPromotion(self.0))
    }
}

/// Makes the Region the home of identities.
#[derive(Clone, Copy, Debug)]
pub struct MoveIdentityHome;

impl AdminCall for MoveIdentityHome {
    type Response = IdentityHome;

    fn into_request(self) -> Request {
        Request::Region(Administration::MoveIdentityHome)
    }
}

/// Takes the next step to remove another Region that will not return.
#[derive(Clone, Debug)]
pub struct RemoveRegion {
    /// The lost Region.
    pub lost: Region,
}

impl AdminCall for RemoveRegion {
    type Response = Removal;

    fn into_request(self) -> Request {
        let Self { lost } = self;
        Request::Region(Administration::RemoveRegion { lost })
    }
}

/// Ends all temporary credentials.
#[derive(Clone, Copy, Debug)]
pub struct RenewSessionKeys;

impl AdminCall for RenewSessionKeys {
    type Response = RenewedSessionKeys;

    fn into_request(self) -> Request {
        Request::Region(Administration::RenewSessionKeys)
    }
}

/// Takes the next step to add a node, or changes the address of a member.
#[derive(Clone, Debug)]
pub struct AddNode {
    /// Its number.
    pub node: u64,
    /// Its peer address.
    pub address: String,
}

impl AdminCall for AddNode {
    type Response = Joining;

    fn into_request(self) -> Request {
        let Self { node, address } = self;
        Request::Region(Administration::AddNode { node, address })
    }
}

/// Removes a node from the Region.
#[derive(Clone, Debug)]
pub struct RemoveNode {
    /// Its number.
    pub node: u64,
}

impl AdminCall for RemoveNode {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { node } = self;
        Request::Region(Administration::RemoveNode { node })
    }
}

/// Records that a backup is stored completely.
#[derive(Clone, Debug)]
pub struct RecordBackup {
    /// Its time, in milliseconds since 1970.
    pub at_ms: u64,
    /// The node that wrote it.
    pub node: u64,
}

impl AdminCall for RecordBackup {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { at_ms, node } = self;
        Request::Region(Administration::RecordBackup { at_ms, node })
    }
}

/// Continues the links with a Region that was restored.
#[derive(Clone, Debug)]
pub struct AdmitRegion {
    /// The restored Region.
    pub restored: Region,
    /// The ticket that the restore has printed.
    pub ticket: String,
}

impl AdminCall for AdmitRegion {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { restored, ticket } = self;
        Request::Region(Administration::AdmitRegion { restored, ticket })
    }
}

/// Stores an operator's approval of an irreversible action.
#[derive(Clone, Debug)]
pub struct ApproveAction(pub SignedAction);

impl AdminCall for ApproveAction {
    type Response = ();

    fn into_request(self) -> Request {
        Request::Region(Administration::ApproveAction(self.0))
    }
}

/// Sets the number of operators who must approve irreversible actions.
#[derive(Clone, Debug)]
pub struct SetQuorum {
    /// The number; 0 for none.
    pub size: u8,
}

impl AdminCall for SetQuorum {
    type Response = ();

    fn into_request(self) -> Request {
        Request::Region(Administration::SetQuorum(self.size))
    }
}

/// Makes the deletion of a key need approval.
#[derive(Clone, Debug)]
pub struct ProtectKey {
    /// Its key ID.
    pub key_id: String,
}

impl AdminCall for ProtectKey {
    type Response = ();

    fn into_request(self) -> Request {
        Request::Region(Administration::ProtectKey(self.key_id))
    }
}

/// Ends the protection of a key.
#[derive(Clone, Debug)]
pub struct UnprotectKey {
    /// Its key ID.
    pub key_id: String,
}

impl AdminCall for UnprotectKey {
    type Response = ();

    fn into_request(self) -> Request {
        Request::Region(Administration::UnprotectKey(self.key_id))
    }
}

/// Makes the node start again, as soon as no command holds its data folder.
#[derive(Clone, Copy, Debug)]
pub struct Restart;

impl AdminCall for Restart {
    type Response = String;

    fn into_request(self) -> Request {
        Request::Restart
    }
}

/// Removes all approvals of an action.
#[derive(Clone, Debug)]
pub struct WithdrawApprovals {
    /// The text of the action.
    pub action: String,
}

impl AdminCall for WithdrawApprovals {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { action } = self;
        Request::Region(Administration::WithdrawApprovals(action))
    }
}

/// Makes the Region refuse all session tokens that were issued until now.
#[derive(Clone, Copy, Debug)]
pub struct EndSessions;

impl AdminCall for EndSessions {
    type Response = ();

    fn into_request(self) -> Request {
        Request::Region(Administration::EndSessions)
    }
}

/// Removes changes from the list of those that a restore has lost.
#[derive(Clone, Debug)]
pub struct AcknowledgeMissingChanges {
    /// The number of the last one.
    pub through: u64,
}

impl AdminCall for AcknowledgeMissingChanges {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { through } = self;
        Request::Region(Administration::AcknowledgeMissingChanges { through })
    }
}

/// Lets a superseded Region serve again.
#[derive(Clone, Copy, Debug)]
pub struct Resume;

impl AdminCall for Resume {
    type Response = ();

    fn into_request(self) -> Request {
        Request::Region(Administration::Resume)
    }
}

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

impl AdminCall for FailBack {
    type Response = PromotedPage;

    fn into_request(self) -> Request {
        let Self { to, after, dry_run, approval } = self;
        Request::Region(Administration::FailBack { to, after, dry_run, approval })
    }
}

/// Makes another Region the home of identities, without the loss of a change.
#[derive(Clone, Debug)]
pub struct HandOverIdentityHome {
    /// The new home.
    pub to: Region,
    /// An operator's signature for it.
    pub signed: Option<SignedRoles>,
}

impl AdminCall for HandOverIdentityHome {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { to, signed } = self;
        Request::Region(Administration::HandOverIdentityHome { to, signed })
    }
}

/// Gives a key the default key policy.
#[derive(Clone, Debug)]
pub struct ResetKeyPolicy {
    /// Its key ID.
    pub key_id: String,
}

impl AdminCall for ResetKeyPolicy {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { key_id } = self;
        Request::Region(Administration::ResetKeyPolicy { key_id })
    }
}

/// Replaces the recipient of backups.
#[derive(Clone, Debug)]
pub struct SetRecoveryKey {
    /// The public recovery key, in hexadecimal.
    pub key: String,
}

impl AdminCall for SetRecoveryKey {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { key } = self;
        Request::Region(Administration::SetRecoveryKey(key))
    }
}

/// Gives the tokens of a key store a known PIN.
#[derive(Clone, Debug)]
pub struct SetKeyStorePin {
    /// The key store.
    pub custom_key_store_id: String,
    /// The new PIN.
    pub pin: Passphrase,
}

impl AdminCall for SetKeyStorePin {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { custom_key_store_id, pin } = self;
        Request::Region(Administration::SetKeyStorePin { custom_key_store_id, pin })
    }
}

/// Stores a plan for automatic failover.
#[derive(Clone, Debug)]
pub struct EnableFailover {
    /// The choices of the operator.
    pub terms: Terms,
    /// An operator's signature of them.
    pub signed: Option<OperatorSignature>,
}

impl AdminCall for EnableFailover {
    type Response = ();

    fn into_request(self) -> Request {
        let Self { terms, signed } = self;
        Request::Region(Administration::EnableFailover { terms, signed })
    }
}

/// Ends the plan of the Region.
#[derive(Clone, Copy, Debug)]
pub struct DisableFailover {
    /// True to end it although the standby may take over.
    pub force: bool,
}

impl AdminCall for DisableFailover {
    type Response = ();

    fn into_request(self) -> Request {
        Request::Region(Administration::DisableFailover { force: self.force })
    }
}
