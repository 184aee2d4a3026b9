//! Requests to add and remove nodes.

use meridian_api_types::admin::Response;
use meridian_consensus::MembershipError;
use meridian_model::{ErrorCode, NodeId, ServiceError};
use meridian_state::records::groups::GroupChange;

use crate::admin::{Admin, transfer_refused};
use crate::changes::commit::Rejected;

impl Admin {
    pub(super) async fn add_node(&self, node: u64, address: &str) -> Result<Response, Rejected> {
        let joining = self.node.group().add_member(NodeId(node), address.to_owned()).await;
        Ok(Response::Joining(joining.map_err(rejected)?))
    }

    pub(super) async fn remove_node(&self, node: u64) -> Result<Response, Rejected> {
        let is_expected = self.node.state().expected_nodes().any(|(expected, _)| *expected == node);
        if is_expected {
            self.node.commit(GroupChange::ForgetExpectedNode(node).into()).await?;
        }
        let node = NodeId(node);
        if self.node.group().status().members.iter().all(|member| member.node != node) {
            let unknown = || rejected(MembershipError::Refused(format!("there is no node {node}")));
            return is_expected.then_some(Response::Done).ok_or_else(unknown);
        }
        if node == self.node.group().name().node {
            self.node.group().transfer_leadership(None).await.map_err(transfer_refused)?;
            return Err(Rejected::NotLeader);
        }
        self.node.group().remove_member(node).await.map_err(rejected)?;
        Ok(Response::Done)
    }
}

fn rejected(error: MembershipError) -> Rejected {
    match error {
        MembershipError::NotLeader { .. } => Rejected::NotLeader,
        MembershipError::Refused(reason) => {
            let message = format!("The Region's nodes were not changed: {reason}.");
            ServiceError::new(ErrorCode::Validation, message).into()
        }
        MembershipError::Unknown | MembershipError::Stopped => {
            ServiceError::outcome_unknown().into()
        }
    }
}
