//! Requests that one Region passes to another for its operators.
//!
//! Always true: the receiver does not believe the sender. It executes only steps that the state of
//! a restored Region justifies, or that give the sender nothing that it could not take by force.

use std::time::Duration;

use bytes::Bytes;
use meridian_api_types::admin::{Administration, Operator, PromotedKeys, Response};
use meridian_model::{ErrorCode, KeyId, Region, ServiceError};
use meridian_pki::SignedAction;
use meridian_state::records::quorum::Action;
use meridian_state::records::restore_proofs::RestoreClaim;
use serde::{Deserialize, Serialize};

use crate::admin::admission::not_shown;
use crate::admin::{Admin, invalid};

/// No other request between Regions begins like this.
const PREFIX: &[u8] = b"\xffoperator\n";
/// Long enough for an election in the other Region.
const RELAY_TIME: Duration = Duration::from_secs(6);

/// A request to the leader of another Region.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Question {
    /// The request of an operator.
    Relayed(Operator, Administration),
    /// The rules and settings of the Region, and the protection of these keys.
    Protection(Vec<KeyId>),
    /// A challenge for a restore of the sender's Region.
    Challenge(RestoreClaim),
}

/// The JSON of the response, or the refusal.
type Answer = Result<Vec<u8>, ServiceError>;

impl Admin {
    pub(super) async fn relay(
        &self,
        operator: &Operator,
        to: &Region,
        request: &Administration,
    ) -> Result<Response, ServiceError> {
        if matches!(request, Administration::SetKeyStorePin { .. } | Administration::Relay { .. }) {
            return Err(not_relayed());
        }
        let question = Question::Relayed(operator.clone(), request.clone());
        self.ask_for_operator(to, &question, RELAY_TIME).await.map(Response::Forwarded)
    }

    pub(super) async fn ask_for_operator(
        &self,
        to: &Region,
        question: &Question,
        within: Duration,
    ) -> Answer {
        let asked = self.links()?.ask(to, encode_question(question), within).await;
        let answer = asked.map_err(|error| {
            ServiceError::new(ErrorCode::ServiceUnavailable, format!("No response: {error}."))
        })?;
        decode_answer(&answer, to)
    }

    /// Returns `None` if `question` is another kind of request.
    pub(crate) async fn answer_for_operator(
        &self,
        from: &Region,
        question: &[u8],
    ) -> Option<Bytes> {
        let answer: Answer = match serde_json::from_slice(question.strip_prefix(PREFIX)?) {
            Ok(Question::Relayed(operator, request)) => {
                self.execute_relayed(from, operator, request).await
            }
            Ok(Question::Protection(keys)) => {
                serde_json::to_vec(&self.protection_of(&keys)).map_err(|_| ServiceError::internal())
            }
            Ok(Question::Challenge(claim)) => self.challenge(from, claim),
            Err(_) => Err(not_relayed()),
        };
        let encoded = postcard::to_extend(&answer, PREFIX.to_vec());
        Some(encoded.expect("postcard can encode every answer").into())
    }

    async fn execute_relayed(
        &self,
        from: &Region,
        operator: Operator,
        request: Administration,
    ) -> Answer {
        let name: String = operator.name.chars().take(128).collect();
        // Never `None`, which stands for the socket of a node.
        let source = operator.source.or(Some(std::net::Ipv4Addr::UNSPECIFIED.into()));
        let operator = Operator { name: format!("{from}/{name}"), source };
        if let Err(error) = self.check_relayed(&request).await {
            self.record_administration(&operator, &request, Some(&error)).await?;
            return Err(error);
        }
        let response = self.administer(operator, request).await?;
        response.into_json().map_err(|_| ServiceError::internal())
    }

    async fn check_relayed(&self, request: &Administration) -> Result<(), ServiceError> {
        match request {
            // The last two have no effect without a valid signature, where one is required.
            Administration::Status { .. }
            | Administration::ListKeyRecords { .. }
            | Administration::Promote { dry_run: true, .. }
            | Administration::Promote { keys: PromotedKeys::Orphans, .. }
            | Administration::StoreSignedPromotion(_)
            | Administration::HandOverIdentityHome { .. } => Ok(()),
            Administration::Promote { keys: PromotedKeys::From(restored), .. } => {
                self.require_waiting(restored).await
            }
            // The admission checks the ticket against the Region's greeting.
            Administration::AdmitRegion { restored, .. } => {
                let greeting = self.links()?.greet(restored, |_| true).await;
                greeting.map(drop).map_err(|_| not_shown(restored))
            }
            Administration::MoveIdentityHome if self.node.state().identities_lack_owner() => Ok(()),
            // An operator signs for the current home again.
            Administration::MoveIdentityHome
                if self.node.state().owns_identities()
                    && self.node.state().requires_signed_promotions() =>
            {
                Ok(())
            }
            Administration::MoveIdentityHome => {
                let known = self.node.state().identities().regions().cloned();
                self.require_waiting(&known.ok_or_else(not_relayed)?.home).await
            }
            Administration::FailBack { to, approval, .. } => {
                self.check_fail_back(to, approval.as_ref())
            }
            Administration::Promote { .. }
            | Administration::TransferLeader { .. }
            | Administration::Simulate(_)
            | Administration::SearchAudit(_)
            | Administration::AskWitnesses(_)
            | Administration::AcknowledgeAuditGap { .. }
            | Administration::Quotas(_)
            | Administration::CreateAccount(_)
            | Administration::Accounts(_)
            | Administration::Units(_)
            | Administration::SetAside(_)
            | Administration::CheckPolicies
            | Administration::RemoveRegion { .. }
            | Administration::RenewSessionKeys
            | Administration::AddNode { .. }
            | Administration::RemoveNode { .. }
            | Administration::RecordBackup { .. }
            | Administration::ReportOverlookedBackup { .. }
            | Administration::ApproveAction(_)
            | Administration::SetQuorum(_)
            | Administration::ProtectKey(_)
            | Administration::UnprotectKey(_)
            | Administration::AllowUnsignedPromotions
            | Administration::WithdrawApprovals(_)
            | Administration::EndSessions
            | Administration::AcknowledgeMissingChanges { .. }
            | Administration::Resume
            | Administration::ResetKeyPolicy { .. }
            | Administration::SetRecoveryKey(_)
            | Administration::SetKeyStorePin { .. }
            | Administration::EnableFailover { .. }
            | Administration::DisableFailover { .. }
            | Administration::Relay { .. } => Err(not_relayed()),
        }
    }

    fn check_fail_back(
        &self,
        to: &Region,
        approval: Option<&SignedAction>,
    ) -> Result<(), ServiceError> {
        if !self.node.state().requires_signed_promotions() {
            return Ok(());
        }
        let action = Action::FailBack(to.clone()).to_string();
        let signed = approval.filter(|signed| signed.action == action).ok_or_else(|| {
            let message = "This Region requires an operator's signature. Pass --operator.";
            ServiceError::new(ErrorCode::AccessDenied, message)
        })?;
        self.verify_approval(signed).map(drop)
    }
}

pub(super) fn encode_question(question: &Question) -> Bytes {
    let json = serde_json::to_vec(question).expect("a question has only text keys");
    [PREFIX, &json].concat().into()
}

pub(super) fn decode_answer(answer: &[u8], from: &Region) -> Answer {
    let decoded = answer.strip_prefix(PREFIX).and_then(|body| postcard::from_bytes(body).ok());
    decoded.unwrap_or_else(|| {
        let message = format!("{from} doesn't support this request; run the commands there.");
        Err(ServiceError::new(ErrorCode::UnsupportedOperation, message))
    })
}

fn not_relayed() -> ServiceError {
    invalid("This request must be sent directly to a node in the Region that it applies to.")
}
