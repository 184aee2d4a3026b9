//! The status of the plans of a Region, for operators.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use meridian_api_types::admin::{FailoverStatus, Listed, PlanStatus, StandbyStatus};
use meridian_model::Region;
use meridian_state::RegionState;
use meridian_state::records::plans::{OwnPlan, Phase, Watch, WatchPhase};
use meridian_state::records::signed_promotions::Role;
use tokio::time::Instant;

use crate::node::Failover;

/// The roles that a takeover would leave to an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// The primaries of this Region that have replicas, but none in its standby.
    uncovered: Listed<String>,
    /// The roles that this Region would skip as a standby, by their owner.
    skipped: BTreeMap<Region, Listed<String>>,
}

impl Gaps {
    /// Finds them. Reads all keys if the Region is the owner or the standby of a plan.
    #[must_use]
    pub fn of(state: &RegionState) -> Self {
        let mut gaps = Self::default();
        for owner in state.watches().map(|watch| &watch.plan.terms.owner) {
            let skipped = gaps.skipped.entry(owner.clone()).or_default();
            if state.identities().is_home(owner)
                && state.unsettled(owner).any(|role| role == Role::IdentityHome)
            {
                skipped.add(|| "identities".to_owned());
            }
        }
        let standby = state.active_plan().map(|own| &own.plan.terms.standby);
        let has_plans = standby.is_some() || !gaps.skipped.is_empty();
        for key in state.keys().take_while(|_| has_plans) {
            let Some(set) = &key.multi_region else { continue };
            let is_shared = set.primary == *state.region() && !set.replicas.is_empty();
            if is_shared && standby.is_some_and(|standby| !set.replicas.contains_key(standby)) {
                gaps.uncovered.add(|| key.key_id.to_string());
            }
            if let Some(skipped) = gaps.skipped.get_mut(&set.primary)
                && !state.would_take_over(key)
            {
                skipped.add(|| key.key_id.to_string());
            }
        }
        gaps
    }
}

impl Failover {
    /// Returns the status according to this node.
    #[must_use]
    pub fn status(&self, mut gaps: Gaps) -> FailoverStatus {
        let state = self.group.state();
        let blocker = self.blocker();
        let outdated: u64 = state.mandates().map(|mandates| mandates.outdated).sum();
        let standby_status = |watch: &Watch| {
            let skipped = gaps.skipped.remove(&watch.plan.terms.owner).unwrap_or_default();
            self.standby_status(watch, skipped)
        };
        FailoverStatus {
            is_protected: blocker.is_none(),
            blocker,
            standby_for: state.watches().map(standby_status).collect(),
            plan: state.active_plan().map(|own| self.plan_status(own, gaps.uncovered)),
            refused_decisions: outdated + self.refused_decisions.load(Ordering::Relaxed),
        }
    }

    /// Returns the reason why the loss of this Region would not be taken over now.
    #[must_use]
    pub fn blocker(&self) -> Option<String> {
        let state = self.group.state();
        if let Some(delay) = self.delay_of_first_plan() {
            return Some(format!("the plan of [failover] has not begun. {delay}"));
        }
        let Some(own) = state.active_plan() else {
            let is_restored = state.own_plan().is_some_and(|own| own.phase == Phase::Restored);
            let text =
                if is_restored { "its restore has ended its plan" } else { "it has no plan" };
            return Some(text.to_owned());
        };
        if !self.can_work() {
            return Some("it cannot commit changes; the status of its standby has more".to_owned());
        }
        let blocker = self.peer_status(own).blocker(own, Instant::now())?;
        let hint = if state.is_handing_over() { ", and a hand-over must end first" } else { "" };
        Some(blocker + hint)
    }

    fn plan_status(&self, own: &OwnPlan, uncovered_keys: Listed<String>) -> PlanStatus {
        let now = Instant::now();
        let peer_status = self.peer_status(own);
        let state = match own.phase {
            Phase::Paired if peer_status.is_taken_over(own, now) => "replaced",
            Phase::Paired => "paired",
            Phase::Alone | Phase::Disabled | Phase::Restored => "alone",
            Phase::Replaced | Phase::Returning => "replaced",
        };
        PlanStatus {
            terms: own.plan.terms.clone(),
            state: state.to_owned(),
            reaches_witness: !peer_status.witness.is_useless(now),
            uncovered_keys,
        }
    }

    fn standby_status(&self, watch: &Watch, skipped_roles: Listed<String>) -> StandbyStatus {
        let owner = &watch.plan.terms.owner;
        let (state, blocker) = match watch.phase {
            WatchPhase::Waiting => ("waiting", Some("this Region may lack its changes".to_owned())),
            WatchPhase::Joined => ("joined", self.standby_blocker(watch)),
            WatchPhase::TakingOver(_) => ("taking over", None),
            WatchPhase::TookOver => ("took over", None),
        };
        StandbyStatus {
            region: owner.clone(),
            state: state.to_owned(),
            silence_ms: self
                .failure_detector
                .silence(owner)
                .as_millis()
                .try_into()
                .unwrap_or(u64::MAX),
            blocker,
            skipped_roles,
            takeovers: watch.takeovers,
        }
    }

    fn standby_blocker(&self, watch: &Watch) -> Option<String> {
        let witness = &watch.plan.terms.witness;
        match self.could_be_replaced(&watch.plan.terms.owner) {
            None => Some(format!("the witness {witness} does not respond, or lacks the plan")),
            Some(false) => Some("it has continued without this Region".to_owned()),
            Some(true) => {
                self.lacks_signature(watch).then(|| "its plan has no valid signature".to_owned())
            }
        }
    }
}
