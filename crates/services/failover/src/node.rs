//! Automatic failover on one node of a Region.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meridian_api_types::admin::WitnessStatus;
use meridian_consensus::Group;
use meridian_model::{ErrorCode, Region, ServiceError};
use meridian_replication::{AskError, Replicator};
use meridian_state::RegionState;
use meridian_state::records::ownership::Term;
use meridian_state::records::plans::{Decision, OwnPlan, SignedDecision, Terms};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, RwLock};
use tokio::time::Instant;

use crate::failure_detector::FailureDetector;
use crate::health::{WitnessHealth, leader_obstacle};
use crate::leader::{CALL_TIME, wait_for_state, while_leader};
use crate::peer_status::{Contact, PeerStatus};
use crate::protocol::{
    self, PeerCall, Question, WitnessQuestion, WitnessReport, invalid, unavailable,
};
use crate::witness::Witness;

/// The part of one node in the plans of its Region.
pub struct Failover {
    pub(crate) group: Group,
    pub(crate) links: Replicator,
    witness: Witness,
    /// The silence of the Regions whose standby this one is.
    pub(crate) failure_detector: FailureDetector,
    /// For each of them, the contact with its witness.
    witnesses: Mutex<BTreeMap<Region, Contact<WitnessView>>>,
    peer_status: Mutex<PeerStatus>,
    /// Wakes the calls of the witness, for a change that waits.
    pub(crate) impatience: Notify,
    /// Read from a release to its hand-over, and written by an offer, which would make it void.
    pub(crate) releases: RwLock<()>,
    /// Held by the request of an operator.
    pub(crate) setup: tokio::sync::Mutex<()>,
    pub(crate) refused_decisions: AtomicU64,
    /// The reason why the last attempt to begin or resume a plan without an operator has failed.
    pub(crate) last_refusal: Mutex<Option<String>>,
    /// Another Region that accepts a takeover only under a signed plan.
    pub(crate) strict_region: Mutex<Option<Region>>,
}

/// What a standby has last heard from the witness of a plan.
#[derive(Clone, Debug)]
pub(crate) struct WitnessView {
    /// The pairing that the standby has asked about.
    pub(crate) pairing: u64,
    /// True if the witness could still replace the owner in this pairing.
    pub(crate) is_open: bool,
    /// The reason why it couldn't make or sign that decision.
    pub(crate) obstacle: Option<String>,
    /// The last message that the standby has acknowledged, according to the owner.
    pub(crate) acknowledged: Option<u64>,
}

/// The answer to a call of a witness.
pub(crate) struct WitnessAnswer {
    /// `None` if the witness lacks the plan.
    pub(crate) report: Option<WitnessReport>,
    pub(crate) status: WitnessStatus,
    pub(crate) acknowledged: Option<u64>,
}

impl Failover {
    /// Returns the part of the node of `group`.
    #[must_use]
    pub fn new(group: Group, links: Replicator) -> Self {
        Self {
            witness: Witness::new(group.clone()),
            group,
            links,
            failure_detector: FailureDetector::default(),
            witnesses: Mutex::default(),
            peer_status: Mutex::new(PeerStatus::new(0, Instant::now())),
            impatience: Notify::new(),
            releases: RwLock::default(),
            setup: tokio::sync::Mutex::default(),
            refused_decisions: AtomicU64::new(0),
            last_refusal: Mutex::default(),
            strict_region: Mutex::default(),
        }
    }

    /// Tells the status whether another Region requires signed promotions.
    pub fn set_strict_region(&self, region: Option<Region>) {
        *self.strict_region.lock() = region;
    }

    /// Does the work of a leader, until the future is dropped. The node must be unsealed.
    pub async fn run(&self) {
        let as_party = while_leader(&self.group, |term| async move {
            self.failure_detector.begin(term);
            *self.peer_status.lock() = PeerStatus::new(0, Instant::now());
            self.witnesses().clear();
            wait_for_state(&self.group, has_plans).await;
            tokio::join!(
                self.failure_detector.count_time(|| self.group.is_confirmed_leader()),
                self.call_standby(),
                self.call_witness(),
                self.confirm_overdue(),
                self.watch_owners(),
                self.take_over_keys(),
            );
        });
        tokio::join!(as_party, self.witness.run());
    }

    /// Answers the question of another Region; `None` if it is not about failover.
    pub async fn answer(&self, from: &Region, question: &[u8]) -> Option<Bytes> {
        let (question, acknowledged) = protocol::decode_question(question)?;
        let answer = match question {
            Question::Standby(question) => self.answer_as_standby(from, question).await,
            Question::Witness(question) => {
                self.witness.answer(from, question, acknowledged, &self.links.notary()).await
            }
            Question::Format => Ok(protocol::answer(&())),
        };
        Some(answer.unwrap_or_else(|error| protocol::refusal(&error)))
    }

    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        party: &Region,
        question: &Question,
        within: Duration,
    ) -> Result<T, ServiceError> {
        let answer = self.send(party, question, within).await?;
        protocol::decode(&answer).unwrap_or_else(|| Err(unreadable_answer(party)))
    }

    /// Calls the witness of a plan.
    pub(crate) async fn call(
        &self,
        terms: &Terms,
        call: PeerCall,
    ) -> Result<WitnessAnswer, ServiceError> {
        let is_owner = terms.owner == self.group.name().region;
        let told = self.group.state().acknowledged_by(&terms.standby).filter(|_| is_owner);
        let question = (Question::Witness(WitnessQuestion::Call(call)), told);
        let (report, health): (_, WitnessHealth) =
            self.ask_with_health(&terms.witness, &question, CALL_TIME).await?;
        Ok(WitnessAnswer {
            report,
            acknowledged: health.acknowledged,
            status: health.checked(&terms.witness, &self.links.notary()),
        })
    }

    pub(crate) async fn ask_with_health<T: DeserializeOwned, H: DeserializeOwned>(
        &self,
        party: &Region,
        question: &(impl Serialize + Sync),
        within: Duration,
    ) -> Result<(T, H), ServiceError> {
        let answer = self.send(party, question, within).await?;
        protocol::decode_with_health(&answer).unwrap_or_else(|| Err(unreadable_answer(party)))
    }

    async fn send(
        &self,
        party: &Region,
        question: &(impl Serialize + Sync),
        within: Duration,
    ) -> Result<Bytes, ServiceError> {
        let answer = self.links.call(party, &protocol::encode(question), within).await;
        answer.map_err(|error| match error {
            AskError::UnknownRegion(_) => invalid(format!(
                "{party} is not listed in [[peer_regions]] or [[witnesses]] on {}. To create a \
                 witness, run `meridian deployment init --failover`.",
                self.group.name()
            )),
            AskError::Unreachable { .. } => unavailable(format!("{party} isn't responding.")),
            AskError::TooOld(_) => unavailable(format!("{error}.")),
            AskError::TooLong(_) => invalid("The failover plan is too large."),
        })
    }

    /// Returns whether this node leads, and can commit, sign and serve.
    pub(crate) fn can_work(&self) -> bool {
        self.obstacle().is_none()
    }

    /// Returns the reason why this node can't work.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        if !self.group.is_confirmed_leader() || self.group.successor().is_some() {
            return Some("it cannot commit changes");
        }
        leader_obstacle(&self.group)
    }

    pub(crate) fn is_linked(&self, region: &Region) -> bool {
        self.links.watch_outgoing(region).is_some_and(|link| link.borrow().connected)
    }

    /// Returns whether the witness of a plan has signed this decision about this pairing.
    pub(crate) fn is_valid(&self, signed: &SignedDecision, terms: &Terms, pairing: u64) -> bool {
        let Decision { terms: decided, pairing: number, .. } = &signed.decision;
        let is_valid =
            (decided, *number) == (terms, pairing) && self.links.notary().is_genuine(signed);
        if !is_valid {
            tracing::warn!(witness = %terms.witness, "an invalid witness decision was ignored");
            self.refused_decisions.fetch_add(1, Ordering::Relaxed);
        }
        is_valid
    }

    pub(crate) fn peer_status(&self, own: &OwnPlan) -> MutexGuard<'_, PeerStatus> {
        let mut peer_status = self.peer_status.lock();
        if peer_status.serial != own.plan.serial {
            *peer_status = PeerStatus::new(own.plan.serial, Instant::now());
        }
        peer_status
    }

    pub(crate) fn witnesses(&self) -> MutexGuard<'_, BTreeMap<Region, Contact<WitnessView>>> {
        self.witnesses.lock()
    }
}

/// Changes whenever the identity home moves.
pub(crate) fn home_term(state: &RegionState) -> Option<Term> {
    Some(state.home_view()?.record()?.rank.term.clone())
}

fn has_plans(state: &RegionState) -> bool {
    state.own_plan().is_some() || state.watches().next().is_some()
}

fn unreadable_answer(party: &Region) -> ServiceError {
    let message = format!("{party} runs an earlier version. Upgrade it first.");
    ServiceError::new(ErrorCode::UnsupportedOperation, message)
}
