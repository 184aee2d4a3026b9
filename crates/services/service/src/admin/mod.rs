//! Requests of operators to a Region: its status, simulated authorization, and changes that clients
//! cannot make.
//!
//! The listener authenticates operators (see the crate `admin`); every authenticated operator may
//! send every request. Any node accepts them and forwards to the leader what only the leader can
//! do. Every request is recorded in the audit trail, refused ones too.

mod accounts;
mod admission;
mod empty_start;
mod fail_back;
mod failover;
mod identity_home;
mod key_store_pin;
mod link_outages;
mod members;
mod monitor;
mod monitoring;
mod no_leader;
mod node_settings;
mod operator_event;
mod policy_check;
mod policy_mistakes;
mod protection;
mod quorum;
mod recovery;
mod recovery_key;
pub(crate) mod relay;
mod restore_proofs;
mod risks;
mod session_keys;
mod set_aside;
mod signed_promotions;
mod state_log;
mod status;
mod supersession;
mod unadmitted;

use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_api_types::admin::{Administration, Leader, Operator, Response};
use meridian_audit::{JsonText, UserIdentity};
use meridian_consensus::{Effects, TransferError};
use meridian_crypto::TransportPublicKey;
use meridian_model::{ErrorCode, NodeId, NodeName, Region, ServiceError};
use meridian_state::Op;
use meridian_state::operator::key_records;
use meridian_state::records::quorum::QuorumChange;
pub use monitor::Monitor;
pub use operator_event::OperatorEvent;
use parking_lot::Mutex;
pub use recovery::BackupSource;
pub use restore_proofs::{challenge_in, challenge_request};
use tokio::time::Instant;

use crate::admin::link_outages::LinkOutages;
use crate::admin::protection::Comparison;
use crate::audit::not_recorded;
use crate::audit_context::AuditContext;
use crate::authorization::simulation::simulate;
use crate::changes::commit::Rejected;
use crate::changes::forwarding::LEADER_DEADLINE;
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::configuration::SettingDigests;
use crate::iam::Iam;
use crate::kms::Kms;
use crate::monitoring::Monitoring;
use crate::node::NodeContext;

/// The operator name under which the console asks for a status on behalf of an account.
pub(crate) const CONSOLE_OPERATOR: &str = "console";

/// A request that the leader has executed.
struct Executed {
    response: Response,
    /// The node that received the request responds once it has applied this entry of the log.
    log_index: u64,
}

/// The API for operators on one node.
#[derive(Clone, Debug)]
pub struct Admin {
    node: NodeContext,
    iam: Iam,
    monitoring: Arc<Monitoring>,
    kms: Kms,
    /// The last comparison with each other Region.
    comparisons: Arc<Mutex<BTreeMap<Region, Comparison>>>,
    /// On the leader, the settings of the other nodes.
    node_settings: Arc<Mutex<BTreeMap<NodeId, SettingDigests>>>,
    /// On the leader, the links that are down.
    link_outages: Arc<Mutex<LinkOutages>>,
    /// The recovery key in this node's file.
    file_recovery_key: Arc<Mutex<Option<TransportPublicKey>>>,
    /// On the leader, why the automatic admission of this Region has last failed.
    admission_obstacle: Arc<Mutex<Option<String>>>,
}

/// Returns false for the requests that examine or repair a Region without a quorum.
const fn needs_confirmed_leader(request: &Administration) -> bool {
    !matches!(
        request,
        Administration::Status { .. }
            | Administration::ListKeyRecords { .. }
            | Administration::TransferLeader { .. }
            | Administration::AddNode { .. }
            | Administration::RemoveNode { .. }
    )
}

impl Admin {
    pub(crate) fn new(node: NodeContext, iam: Iam, monitoring: Arc<Monitoring>, kms: Kms) -> Self {
        Self {
            node,
            iam,
            monitoring,
            kms,
            comparisons: Arc::default(),
            node_settings: Arc::default(),
            link_outages: Arc::default(),
            file_recovery_key: Arc::default(),
            admission_obstacle: Arc::default(),
        }
    }

    /// Executes a request of an operator, on the leader if necessary.
    ///
    /// The task continues if the operator disconnects, so that every committed change is also
    /// recorded.
    ///
    /// # Errors
    /// The reason for the refusal; `ValidationException` if the request is not valid.
    #[must_use]
    pub fn administer(
        &self,
        operator: Operator,
        request: Administration,
    ) -> BoxFuture<'_, Result<Response, ServiceError>> {
        Box::pin(async move {
            let service = self.clone();
            let task = self.node.detach(async move {
                let answer = service.execute_on_any_node(&operator, &request).await;
                let recorded =
                    service.record_administration(&operator, &request, answer.as_ref().err()).await;
                // Operators need the status most when something is broken, for example the audit trail.
                // So a failed record does not prevent the response.
                if !matches!(request, Administration::Status { .. }) {
                    recorded?;
                }
                answer
            });
            task.await.unwrap_or_else(|panic| {
            tracing::error!(%panic, "the task for an operator's request panicked or was cancelled");
            Err(ServiceError::internal())
        })
        })
    }

    pub(crate) async fn execute_on_any_node(
        &self,
        operator: &Operator,
        request: &Administration,
    ) -> Result<Response, ServiceError> {
        if let Administration::Simulate(simulation) = request {
            self.node.catch_up_or(no_leader).await?;
            return Ok(Response::Simulated(simulate(
                &self.node.state(),
                simulation,
                self.node.now(),
            )?));
        }
        if let Administration::SearchAudit(search) = request {
            return self.search_audit(search).await;
        }
        if let Administration::AskWitnesses(question) = request {
            return Ok(self.ask_witnesses(question).await);
        }
        if let Administration::CheckPolicies = request {
            self.node.catch_up_or(no_leader).await?;
            return Ok(Response::PolicyCheck(self.check_policies().await?));
        }
        if matches!(request, Administration::Resume) && self.node.state().began_at().is_none() {
            return self.start_empty().await;
        }
        if let Administration::Relay { to, request } = request {
            return self.relay(operator, to, request).await;
        }
        let deadline = Instant::now() + LEADER_DEADLINE;
        loop {
            let mut leadership = self.node.group().leadership();
            let is_here = leadership.borrow_and_update().is_leader;
            let reply = if is_here {
                self.execute_as_leader(operator, request).await
            } else {
                let forwarded = serde_json::to_vec(&(operator, request))
                    .map_err(|_| ServiceError::internal())?;
                match self.node.forward_administration(forwarded, effects_of(request)).await {
                    // The known leader does not respond. A status can also come from this node.
                    Err(_) if matches!(request, Administration::Status { .. }) => {
                        return self.read_status(operator, request).await;
                    }
                    reply => from_leader_reply(reply?),
                }
            };
            match reply {
                Ok(Executed { response, log_index }) => {
                    let visible = self.node.group().wait_applied(log_index, deadline).await;
                    visible.map_err(|_| ServiceError::outcome_unknown())?;
                    return Ok(response);
                }
                Err(Rejected::Refused(error)) => return Err(error),
                // Without a leader, this node reports the status itself, so that operators see that
                // there is no leader.
                Err(Rejected::NotLeader) if request.is_read_only() && !self.has_leader() => {
                    return self.read_status(operator, request).await;
                }
                Err(Rejected::NotLeader) => {
                    match self.node.await_leader(&mut leadership, deadline).await {
                        Err(_) if request.is_read_only() => {
                            return self.read_status(operator, request).await;
                        }
                        waited => waited?,
                    }
                }
            }
        }
    }

    /// A node remembers its last leader, even if that has returned without its data.
    fn has_leader(&self) -> bool {
        let status = self.node.group().status();
        status.leadership.leader.is_some() && (status.has_quorum || status.leadership.is_leader)
    }

    /// Executes the request on this node if it is the leader.
    async fn execute_as_leader(
        &self,
        operator: &Operator,
        request: &Administration,
    ) -> Result<Executed, Rejected> {
        if !self.node.is_leader() {
            return Err(Rejected::NotLeader);
        }
        // A leader that was replaced may not know it yet, and would answer from an old state.
        if needs_confirmed_leader(request) && !self.node.catch_up_before_refusal().await {
            return Err(Rejected::NotLeader);
        }
        let needs_service = !request.is_read_only()
            && !matches!(request, Administration::Resume | Administration::ApproveAction(_));
        if needs_service {
            self.node.require_not_superseded()?;
        }
        let response = self.execute_request(operator, request).await?;
        // The forwarding node need not wait until it has applied this index if nothing has changed,
        // and cannot if it is the removed node.
        let is_removal = matches!(request, Administration::RemoveNode { .. });
        let log_index =
            if request.is_read_only() || is_removal { 0 } else { self.node.applied_index() };
        Ok(Executed { response, log_index })
    }

    async fn execute_request(
        &self,
        operator: &Operator,
        request: &Administration,
    ) -> Result<Response, Rejected> {
        match request {
            Administration::TransferLeader { to } => self.transfer_leader(*to).await,
            Administration::Promote { keys, after, dry_run } => {
                self.promote(operator, keys, after.as_deref(), *dry_run).await
            }
            Administration::StoreSignedPromotion(signed) => {
                self.store_signed_promotion(&self.node.group().name().region, signed).await
            }
            Administration::MoveIdentityHome => self.promote_identities(operator).await,
            Administration::RemoveRegion { lost } => self.remove_region(lost).await,
            Administration::RenewSessionKeys => self.renew_session_keys().await,
            Administration::AddNode { node, address } => self.add_node(*node, address).await,
            Administration::RemoveNode { node } => self.remove_node(*node).await,
            Administration::RecordBackup { at_ms, node } => self.record_backup(*at_ms, *node).await,
            Administration::ReportOverlookedBackup { place, at_ms, index } => {
                self.list_overlooked_backup(place, *at_ms, *index).await
            }
            Administration::AdmitRegion { restored, ticket, home_sent, proof } => {
                self.admit_region(restored, ticket, *home_sent, proof.as_ref()).await
            }
            Administration::ApproveAction(signed) => self.approve_action(signed).await,
            Administration::SetQuorum(size) => {
                self.adopt_recovery_key().await; // a quorum ends the chance for that
                self.change_quorum(QuorumChange::SetSize(*size)).await
            }
            Administration::ProtectKey(key_id) => {
                self.change_quorum(QuorumChange::Protect(quorum::parse_key_id(key_id)?)).await
            }
            Administration::UnprotectKey(key_id) => {
                self.change_quorum(QuorumChange::Unprotect(quorum::parse_key_id(key_id)?)).await
            }
            Administration::AllowUnsignedPromotions => self.allow_unsigned_promotions().await,
            Administration::WithdrawApprovals(action) => self.withdraw_approvals(action).await,
            Administration::EndSessions => self.commit_for_operator(Op::EndSessions).await,
            Administration::AcknowledgeMissingChanges { through } => {
                self.commit_for_operator(Op::AcknowledgeMissingChanges { through: *through }).await
            }
            Administration::Resume => self.resume().await,
            Administration::FailBack { to, after, dry_run, .. } => {
                self.fail_back(to, after.as_deref(), *dry_run).await
            }
            Administration::HandOverIdentityHome { to, signed } => {
                self.hand_over_identity_home(to, signed.as_ref()).await
            }
            Administration::ResetKeyPolicy { key_id } => {
                self.commit_for_operator(Op::ResetKeyPolicy(quorum::parse_key_id(key_id)?)).await
            }
            Administration::SetRecoveryKey(key) => self.set_recovery_key(operator, key).await,
            Administration::SetKeyStorePin { custom_key_store_id, pin } => {
                self.set_key_store_pin(custom_key_store_id, pin).await
            }
            Administration::EnableFailover { terms, signed } => {
                self.node.failover()?.enable(terms.clone(), signed.clone()).await?;
                Ok(Response::Done)
            }
            Administration::DisableFailover { force } => self.disable_failover(*force).await,
            Administration::AcknowledgeAuditGap { node, gap } => {
                self.acknowledge_audit_gap(*node, *gap).await
            }
            Administration::Quotas(request) => self.manage_quotas(request).await,
            Administration::CreateAccount(request) => self.create_account(request.account_id).await,
            Administration::Accounts(request) => self.manage_accounts(request).await,
            Administration::Units(request) => self.manage_units(request).await,
            Administration::SetAside(request) => self.manage_set_aside(request).await,
            Administration::Status { .. }
            | Administration::SearchAudit(_)
            | Administration::AskWitnesses(_)
            | Administration::Simulate(_)
            | Administration::CheckPolicies
            | Administration::ListKeyRecords { .. }
            | Administration::Relay { .. } => {
                self.read_status(operator, request).await.map_err(Rejected::from)
            }
        }
    }

    /// Executes a request that the node `from` forwarded. That node has authenticated the operator.
    pub(crate) async fn execute_forwarded_admin_request(
        &self,
        from: &NodeName,
        operator: &Operator,
        request: &Administration,
    ) -> LeaderReply {
        let reply = self.execute_as_leader(operator, request).await;
        if reply.is_ok() && !request.is_read_only() {
            let identity =
                UserIdentity { principal_id: Some(&operator.name), ..UserIdentity::default() };
            self.node.record_forwarded(from, request.event_name(), &identity, None);
        }
        to_leader_reply(reply)
    }

    pub(crate) async fn read_status(
        &self,
        operator: &Operator,
        request: &Administration,
    ) -> Result<Response, ServiceError> {
        if let Administration::Status { key_set: None } = request {
            return Ok(Response::Status(Box::new(self.region_status().await)));
        }
        // Only the status of the Region can say that this node's data is in doubt.
        self.node.refuse_if_diverged(ErrorCode::ServiceUnavailable)?;
        match request {
            Administration::Status { key_set: Some(key_id) } => {
                Ok(Response::KeySet(Box::new(self.key_set_status(operator, key_id)?)))
            }
            Administration::ListKeyRecords { after } => {
                Ok(Response::KeyRecords(key_records::page(&self.node.state(), *after)))
            }
            _ => Err(no_leader()),
        }
    }

    async fn transfer_leader(&self, to: Option<u64>) -> Result<Response, Rejected> {
        let leader = self
            .node
            .group()
            .transfer_leadership(to.map(NodeId))
            .await
            .map_err(transfer_refused)?;
        Ok(Response::Leader(Leader { leader: leader.0 }))
    }

    /// Records a request of an operator that concerns only this node's process, for example
    /// `ReloadConfiguration`.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub async fn record_process_event(
        &self,
        operator: &Operator,
        name: &'static str,
        read_only: bool,
        outcome: Result<(), &ServiceError>,
    ) -> Result<(), ServiceError> {
        self.record_operator(operator, name, read_only, None, outcome.err()).await
    }

    async fn record_administration(
        &self,
        operator: &Operator,
        request: &Administration,
        error: Option<&ServiceError>,
    ) -> Result<(), ServiceError> {
        let parameters = request.audited_parameters().as_ref().map(JsonText::from_value);
        self.record_operator(
            operator,
            request.event_name(),
            request.is_read_only(),
            parameters.as_ref(),
            error,
        )
        .await
    }

    async fn record_operator(
        &self,
        operator: &Operator,
        event_name: &'static str,
        read_only: bool,
        parameters: Option<&JsonText>,
        error: Option<&ServiceError>,
    ) -> Result<(), ServiceError> {
        let event = OperatorEvent { operator, name: event_name, read_only, parameters, error };
        event
            .write(self.node.trail(), &self.node.group().name().region, self.node.now())
            .await
            .map_err(|error| not_recorded(&error))
    }
}

/// Encodes the result of a forwarded request for the node that forwarded it.
fn to_leader_reply(result: Result<Executed, Rejected>) -> LeaderReply {
    let audit_context = AuditContext::default();
    match result {
        Ok(Executed { response, log_index }) => match response.into_json() {
            Ok(body) => LeaderReply::Done(CommittedChange::new(body, audit_context, log_index)),
            Err(_) => LeaderReply::Refused(ServiceError::internal(), audit_context),
        },
        Err(Rejected::Refused(error)) => LeaderReply::Refused(error, audit_context),
        Err(Rejected::NotLeader) => LeaderReply::NotLeader,
    }
}

fn from_leader_reply(reply: LeaderReply) -> Result<Executed, Rejected> {
    match reply {
        LeaderReply::Done(CommittedChange { body, log_index, .. }) => {
            Ok(Executed { response: Response::Forwarded(body), log_index })
        }
        LeaderReply::Refused(error, _) => Err(Rejected::Refused(error)),
        LeaderReply::NotLeader => Err(Rejected::NotLeader),
    }
}

/// Returns a text such as `nodes 1, 2 and 3`; `None` if there are no nodes.
fn node_list(nodes: impl Iterator<Item = NodeId>) -> Option<String> {
    let numbers: Vec<String> = nodes.map(|node| node.to_string()).collect();
    Some(match numbers.split_last()? {
        (only, []) => format!("node {only}"),
        (last, others) => format!("nodes {} and {last}", others.join(", ")),
    })
}

fn no_leader() -> ServiceError {
    ServiceError::new(
        ErrorCode::ServiceUnavailable,
        "The Region has no leader at the moment. Try again.",
    )
}

const fn effects_of(request: &Administration) -> Effects {
    match request {
        Administration::TransferLeader { .. } | Administration::RemoveNode { .. } => {
            Effects::Handover
        }
        _ => Effects::Any,
    }
}

fn transfer_refused(error: TransferError) -> Rejected {
    let code = match error {
        TransferError::NotLeader => return Rejected::NotLeader,
        TransferError::NoSuccessor | TransferError::NotAMember(_) | TransferError::Unfit(..) => {
            ErrorCode::Validation
        }
        TransferError::Timeout => ErrorCode::ServiceUnavailable,
    };
    ServiceError::new(code, format!("Leadership was not handed over: {error}.")).into()
}

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(ErrorCode::Validation, message)
}
