//! Automatic failover on one node of a Region.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meridian_consensus::Group;
use meridian_model::{ErrorCode, Region, ServiceError};
use meridian_replication::{AskError, Replicator};
use meridian_state::records::plans::{Decision, OwnPlan, SignedDecision, Terms};
use parking_lot::{Mutex, MutexGuard};
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, RwLock};
use tokio::time::Instant;

use crate::failure_detector::FailureDetector;
use crate::leader::{HEARTBEAT, require_format, while_leader};
use crate::peer_status::{Contact, PeerStatus};
use crate::protocol::{self, Question, invalid, unavailable};
use crate::witness::Witness;

/// The part of one node in the plans of its Region.
pub struct Failover {
    pub(crate) group: Group,
    pub(crate) links: Replicator,
    witness: Witness,
    /// The silence of the Regions whose standby this one is.
    pub(crate) failure_detector: FailureDetector,
    /// For each of them, the contact with its witness. True if that could still replace it.
    witnesses: Mutex<BTreeMap<Region, Contact<bool>>>,
    peer_status: Mutex<PeerStatus>,
    /// Wakes the calls of the witness, for a change that waits.
    pub(crate) impatience: Notify,
    /// Read from a release to its hand-over, and written by an offer, which would make it void.
    pub(crate) releases: RwLock<()>,
    /// Held by the request of an operator.
    pub(crate) setup: tokio::sync::Mutex<()>,
    pub(crate) refused_decisions: AtomicU64,
    /// The last refusal of the plan of the configuration.
    first_refusal: Mutex<Option<String>>,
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
            first_refusal: Mutex::default(),
        }
    }

    /// Does the work of a leader, until the future is dropped. The node must be unsealed.
    pub async fn run(&self) {
        let as_party = while_leader(&self.group, |term| async move {
            self.failure_detector.begin(term);
            *self.peer_status.lock() = PeerStatus::new(0, Instant::now());
            self.witnesses().clear();
            while !self.has_plans() {
                tokio::time::sleep(HEARTBEAT).await;
            }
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

    /// Tries to begin the plan of the configuration, and keeps the reason of a refusal.
    pub async fn enable_first(&self, terms: &Terms) {
        let Err(error) = self.enable(terms.clone(), None).await else { return };
        if self.first_refusal.lock().replace(error.message.clone()).as_ref() != Some(&error.message)
        {
            tracing::info!(%error, "the plan of [failover] has not begun yet");
        }
    }

    /// Returns the reason why the plan of the configuration has not begun.
    #[must_use]
    pub fn delay_of_first_plan(&self) -> Option<String> {
        self.first_refusal.lock().clone().filter(|_| self.group.state().own_plan().is_none())
    }

    fn has_plans(&self) -> bool {
        let state = self.group.state();
        state.own_plan().is_some() || state.watches().next().is_some()
    }

    /// Answers the question of another Region; `None` if it is not about failover.
    pub async fn answer(&self, from: &Region, question: &[u8]) -> Option<Bytes> {
        let answer = match protocol::decode(question)? {
            Question::Standby(question) => self.answer_as_standby(from, question).await,
            Question::Witness(question) => {
                self.witness.answer(from, question, &self.links.notary()).await
            }
            Question::Format => require_format(&self.group).await.map(|()| protocol::answer(&())),
        };
        Some(answer.unwrap_or_else(|error| protocol::refusal(&error)))
    }

    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        party: &Region,
        question: &Question,
        within: Duration,
    ) -> Result<T, ServiceError> {
        let answer = self.links.call(party, &protocol::encode(question), within).await;
        let answer = answer.map_err(|error| match error {
            AskError::UnknownRegion(_) => invalid(format!(
                "{party} is in neither [[peer_regions]] nor [[witnesses]] of {}. `meridian \
                 deployment init --failover` creates a witness.",
                self.group.name()
            )),
            AskError::Unreachable { .. } => unavailable(format!("{party} does not respond.")),
            AskError::TooLong(_) => invalid("The plan is too long."),
        })?;
        protocol::decode(&answer).unwrap_or_else(|| {
            let message = format!("{party} runs an earlier version. Upgrade it first.");
            Err(ServiceError::new(ErrorCode::UnsupportedOperation, message))
        })
    }

    /// Returns whether this node could commit a change now.
    pub(crate) fn can_work(&self) -> bool {
        self.group.is_confirmed_leader()
            && self.group.has_space()
            && self.group.successor().is_none()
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
            tracing::warn!(witness = %terms.witness, "a decision is not valid and was ignored");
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

    pub(crate) fn witnesses(&self) -> MutexGuard<'_, BTreeMap<Region, Contact<bool>>> {
        self.witnesses.lock()
    }
}
