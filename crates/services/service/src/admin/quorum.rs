//! Requests about the approval of irreversible actions.

use std::collections::{BTreeMap, BTreeSet};

use meridian_api_types::admin::{ActionStatus, LISTED_MAX, Listed, QuorumStatus, Response};
use meridian_model::{ErrorCode, KeyId, Region, ServiceError, Timestamp};
use meridian_pki::SignedAction;
use meridian_state::records::quorum::{Action, ActionRequest, QuorumChange, UnknownAction};
use meridian_state::{Op, RegionState};
use sha2::{Digest, Sha256};

use crate::admin::{Admin, invalid, no_leader};
use crate::changes::commit::Rejected;
use crate::configuration::REQUIRE_APPROVALS;

impl Admin {
    pub(super) async fn approve_action(&self, signed: &SignedAction) -> Result<Response, Rejected> {
        let action = parse_action(&signed.action)?;
        let operator = self.verify_approval(signed)?;
        self.ensure_authorities().await?;
        let until = Timestamp::from_millis(signed.until_ms);
        let change = QuorumChange::Approve { action: action.to_string(), operator, until };
        self.commit_for_operator(Op::Quorum(change)).await
    }

    /// Returns the operator who has signed an approval for this Region.
    pub(super) fn verify_approval(&self, signed: &SignedAction) -> Result<String, ServiceError> {
        let authority = self.node.replicator().ok_or_else(no_leader)?.authority_pem();
        signed
            .verify(&authority, self.node.state().region(), self.node.now())
            .map_err(|error| ServiceError::new(ErrorCode::AccessDenied, error.to_string()))
    }

    pub(super) async fn withdraw_approvals(&self, action: &str) -> Result<Response, Rejected> {
        let change = QuorumChange::Withdraw(parse_action(action)?.to_string());
        self.commit_for_operator(Op::Quorum(change)).await
    }

    /// Changes the rules, and compares them with those of the other Regions for the next status.
    pub(super) async fn change_quorum(&self, change: QuorumChange) -> Result<Response, Rejected> {
        let response = self.commit_for_operator(Op::Quorum(change)).await?;
        self.compare_protection().await;
        Ok(response)
    }

    /// Ends signed promotions. Any node that still has the setting would bring them back as leader.
    pub(super) async fn allow_unsigned_promotions(&self) -> Result<Response, Rejected> {
        self.compare_nodes().await;
        let is_configured = self.node.configuration().requires_signed_promotions;
        if is_configured || !self.is_same_on_all_nodes(REQUIRE_APPROVALS) {
            return Err(invalid(
                "First delete [admin] require_approvals on every node in this Region, and reload \
                 the nodes. All of them must be running.",
            )
            .into());
        }
        self.change_quorum(QuorumChange::AllowUnsignedPromotions).await
    }

    /// Stores the authorities that this node trusts. That ends all approvals if one was removed.
    pub(crate) async fn ensure_authorities(&self) -> Result<(), Rejected> {
        let state = self.node.state();
        let Some(links) = self.node.replicator() else {
            return Ok(());
        };
        let trusted = fingerprints(&links.authority_pem());
        if state.authorities() != Some(&trusted) {
            self.node.commit(Op::Quorum(QuorumChange::SetAuthorities(trusted))).await?;
        }
        Ok(())
    }
}

/// Returns a fingerprint for each certificate in a PEM text.
fn fingerprints(pem: &str) -> BTreeSet<String> {
    let fingerprint = |part: &str| {
        let (content, _) = part.split_once("-----END")?;
        Some(hex::encode(Sha256::digest(content.split_whitespace().collect::<String>())))
    };
    pem.split("-----BEGIN").filter_map(fingerprint).collect()
}

fn parse_action(text: &str) -> Result<Action, ServiceError> {
    text.parse().map_err(|error: UnknownAction| invalid(error.to_string()))
}

pub(super) fn parse_key_id(text: &str) -> Result<KeyId, ServiceError> {
    text.parse().map_err(|_| invalid(format!("{text} is not a key ID.")))
}

pub(super) fn quorum_status(
    state: &RegionState,
    now: Timestamp,
    weaker_regions: BTreeMap<Region, String>,
) -> QuorumStatus {
    let status = |request: &ActionRequest| ActionStatus {
        action: request.action.clone(),
        approved_by: request.operators(now).cloned().collect(),
    };
    let mut requests = Listed::default();
    for request in state.action_requests().filter(|it| it.operators(now).next().is_some()) {
        requests.add(|| status(request));
    }
    let protected_keys = Listed {
        count: state.protected_keys().len(),
        first: state.protected_keys().take(LISTED_MAX).map(ToString::to_string).collect(),
    };
    let requires_signatures = state.requires_signed_promotions();
    QuorumStatus {
        size: state.quorum(),
        requests,
        protected_keys,
        requires_signatures,
        weaker_regions,
    }
}
