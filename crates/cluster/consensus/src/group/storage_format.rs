//! The storage format of a Region: the gate that every change passes, and rolling upgrades.
//!
//! Always true: no command but a clock correction is proposed before the state is converted. So
//! nothing above this crate has to ask which version has written the state.

use std::sync::Arc;

use meridian_model::NodeId;
use meridian_state::Op;
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::groups::GroupChange;

use crate::group::{Group, MemberStatus, ProposeError};

impl Group {
    /// Converts the state of a new Region, or of an old release. Every command waits for this.
    pub(crate) async fn convert(&self) -> Result<(), ProposeError> {
        if self.state().is_converted() {
            return Ok(());
        }
        // This node could otherwise be elected just before it writes the caller's command.
        if !self.is_established_leader() {
            return Err(ProposeError::NotLeader { leader: self.leadership().borrow().leader });
        }
        let _guard = self.core().correcting.lock().await;
        if self.state().is_converted() {
            return Ok(());
        }

        // A node that can't read the command stops, and the Region has to survive that. It doesn't
        // wait for all nodes, because a lost one can't be replaced before the conversion.
        let members = self.status().members;
        let voters: Vec<&MemberStatus> = members.iter().filter(|member| member.is_voter).collect();
        let upgraded = voters.iter().filter(|voter| self.is_upgraded(voter.node)).count();
        if upgraded * 2 <= voters.len() {
            return Err(ProposeError::OldNodes);
        }
        self.write_op(Op::RaiseFormat(COMMAND_FORMAT)).await
    }

    /// Makes the Region use the newest storage format once all members read it, and names its
    /// deployment and partition. Does nothing unless this node leads.
    pub(crate) async fn raise_format(&self) -> Result<(), ProposeError> {
        if !self.is_established_leader() {
            return Ok(());
        }
        self.convert().await?;
        let members = self.status().members;
        let all_are_upgraded = members.iter().all(|member| self.is_upgraded(member.node));
        if all_are_upgraded && self.state().format() < COMMAND_FORMAT {
            tracing::info!(
                node = %self.name(), format = COMMAND_FORMAT,
                "all nodes support a newer storage format"
            );
            self.write_op(Op::RaiseFormat(COMMAND_FORMAT)).await?;
        }
        self.name_deployment().await?;
        self.name_partition().await
    }

    fn is_upgraded(&self, node: NodeId) -> bool {
        let report = self.core().reports.report(node);
        node == self.name().node || report.is_some_and(|report| report.format >= COMMAND_FORMAT)
    }

    /// Stores the partition once all members agree on it. Nodes then refuse any other one.
    async fn name_partition(&self) -> Result<(), ProposeError> {
        let state = self.state();
        if state.stored_partition().is_some() {
            return Ok(());
        }
        let mut reports = self.status().members.into_iter().map(|member| member.report);
        if reports.all(|report| report.and_then(|own| own.partition) == Some(state.partition())) {
            self.write_op(GroupChange::NamePartition(state.partition()).into()).await?;
        }
        Ok(())
    }

    /// This is how data of an earlier version gets its identity. The name can be trusted, because a
    /// majority follows this leader, its root key opens the data, and all members have that name.
    async fn name_deployment(&self) -> Result<(), ProposeError> {
        let configured: Option<&Arc<str>> = self.core().storage.configured_deployment();
        let Some(name) = configured.filter(|_| self.state().deployment().is_none()) else {
            return Ok(());
        };
        let mut reports = self.status().members.into_iter().map(|member| member.report);
        if reports.all(|report| report.and_then(|own| own.cluster_id).as_ref() == Some(name)) {
            self.write_op(GroupChange::NameDeployment(name.to_string()).into()).await?;
        }
        Ok(())
    }
}
