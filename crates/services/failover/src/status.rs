//! The status of the plans of a Region, for operators.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use meridian_api_types::admin::{FailoverStatus, Listed, PlanStatus, StandbyStatus};
use meridian_model::{KeyState, Region};
use meridian_state::RegionState;
use meridian_state::records::plans::{OwnPlan, Phase, Plan, Terms, Watch, WatchPhase};
use meridian_state::records::signed_promotions::Role;
use tokio::time::Instant;

use crate::health::identity_conflict;
use crate::node::{Failover, home_term};
use crate::peer_status::enable_command;

/// The roles that a takeover would leave to an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// The primaries of this Region that have no replica in its standby.
    uncovered: Listed<String>,
    /// True if a primary of this Region depends on its standby, and a promotion would end that.
    has_dependent_keys: bool,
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
            // A key that is pending deletion can't be replicated, and needs no primary.
            let needs_replica =
                set.primary == *state.region() && key.state != KeyState::PendingDeletion;
            if needs_replica && standby.is_some_and(|standby| !set.replicas.contains_key(standby)) {
                gaps.uncovered.add(|| key.key_id.to_string());
            }
            gaps.has_dependent_keys = gaps.has_dependent_keys
                || (state.depends_on_standby(key.key_id) && state.can_promote(key.key_id).is_ok());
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
            blocked_changes: self.blocked_changes(gaps.has_dependent_keys),
            standby_for: state.watches().map(standby_status).collect(),
            plan: state.active_plan().map(|own| self.plan_status(own, gaps.uncovered)),
            refused_decisions: outdated + self.refused_decisions.load(Ordering::Relaxed),
        }
    }

    /// Returns the reason why the loss of this Region would not be taken over now.
    #[must_use]
    pub fn blocker(&self) -> Option<String> {
        let state = self.group.state();
        let refusal = self.last_refusal.lock().clone();
        let reason = refusal.as_ref().map(|reason| format!(". {reason}")).unwrap_or_default();
        let Some(own) = state.active_plan() else {
            return Some(match state.own_plan() {
                Some(own) if state.interrupted_plan().is_some() => {
                    interruption(&state, &own.plan.terms, &reason)
                }
                Some(own) if own.phase == Phase::Restored => {
                    "its failover plan was disabled by a restore".into()
                }
                None if refusal.is_some() => format!(
                    "the failover plan in [failover] hasn't taken effect{reason} If its standby or \
                     witness is gone for good, change or delete that section and reload the nodes"
                ),
                Some(_) | None => "it has no failover plan".to_owned(),
            });
        };
        if let Some(obstacle) = self.obstacle() {
            return Some(format!("{obstacle}; see its standby's status for details"));
        }
        let Terms { standby, witness, .. } = &own.plan.terms;
        if state.has_removed(witness) {
            return Some(format!("its failover plan can't work, {}", without_witness(witness)));
        }
        let blocker = self.peer_status(own).blocker(own, Instant::now());
        let unlinked =
            || (!self.is_linked(standby)).then(|| format!("it has no link to {standby}"));
        let blocker = blocker
            .or_else(unlinked)
            .or_else(|| doubtful_data(&state))
            .or_else(|| self.missing_signature(&own.plan))
            .or_else(|| region_without_standby(&state, standby))
            .or_else(|| self.uncovered_home(own))?;
        if self.plan_to_resume().is_some() {
            return Some(format!("{blocker}, but will get it again automatically{reason}"));
        }
        let hint = if state.is_handing_over() { ", and a handover must finish first" } else { "" };
        Some(blocker + hint)
    }

    /// The standby's last answer may be from before this Region became the identity home.
    fn uncovered_home(&self, own: &OwnPlan) -> Option<String> {
        let Terms { owner, standby, .. } = &own.plan.terms;
        let is_home = self.group.state().identities().is_home(owner);
        let term = home_term(&self.group.state());
        let heard = self.peer_status(own);
        (is_home && (heard.asked_in != term || heard.standby_health.skips_identities))
            .then(|| format!("{standby} has not confirmed that it covers the identities"))
    }

    /// The standby only checks its own rule, but every Region has to accept its takeover.
    fn missing_signature(&self, plan: &Plan) -> Option<String> {
        let state = self.group.state();
        let here = state.requires_signed_promotions().then(|| state.region().clone());
        let strict = here.or_else(|| self.strict_region.lock().clone())?;
        plan.signed.is_none().then(|| {
            format!(
                "{strict} would reject the takeover, because the failover plan isn't signed; run \
                 `{}` with --operator",
                enable_command(&plan.terms)
            )
        })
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
            witness: peer_status.witness.report(now).cloned(),
            standby_would_refuse_changes: peer_status.standby_health.needs_owner,
            standby_has_expired_certificate: peer_status.standby_health.has_expired_certificate,
            is_health_known: true,
            uncovered_keys,
        }
    }

    fn standby_status(&self, watch: &Watch, skipped_roles: Listed<String>) -> StandbyStatus {
        let owner = &watch.plan.terms.owner;
        let (state, blocker) = match watch.phase {
            WatchPhase::Waiting => {
                ("waiting", Some("this Region may be missing some of its changes".to_owned()))
            }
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
        let health = self.health(&watch.plan.terms.owner);
        if health.has_lost_data {
            return Some("this Region runs on a copy of older data".to_owned());
        }
        if let Some(obstacle) = health.obstacle {
            return Some(format!("this Region can't work: {obstacle}"));
        }
        match (self.could_be_replaced(&watch.plan.terms.owner), health.witness_obstacle) {
            (None, _) => Some(format!(
                "the witness {witness} isn't responding, or doesn't have the failover plan"
            )),
            (Some(false), _) => Some("it has continued without this Region".to_owned()),
            (Some(true), Some(obstacle)) => {
                Some(format!("the witness {witness} can't decide: {obstacle}"))
            }
            (Some(true), None) => self
                .lacks_signature(watch)
                .then(|| "its failover plan has no valid signature".to_owned()),
        }
    }
}

/// Says what becomes of an interrupted plan. `reason` is why the last try to resume it has failed.
fn interruption(state: &RegionState, terms: &Terms, reason: &str) -> String {
    let witness = &terms.witness;
    if state.has_removed(witness) {
        return format!("its failover plan can't resume, {}", without_witness(witness));
    }
    format!("its failover plan was interrupted, and will resume automatically{reason}")
}

fn without_witness(witness: &Region) -> String {
    format!(
        "because the witness {witness} has left the cluster; run `meridian failover enable` with \
         another witness, or `meridian failover disable`"
    )
}

/// A standby would inherit these problems with the data.
fn doubtful_data(state: &RegionState) -> Option<String> {
    let loss = state.data_losses().next().map(|_| "it runs on a copy of older data".to_owned());
    loss.or_else(|| identity_conflict(state))
}

/// A Region that has removed the standby, or hasn't admitted it, gets none of its changes.
fn region_without_standby(state: &RegionState, standby: &Region) -> Option<String> {
    let group = &state.peer_group(standby)?.group;
    let lacks_standby = |region: &&Region| {
        let report = state.identity_report(region);
        report.is_some_and(|report| report.groups.get(standby) != Some(group))
    };
    let region = state.other_regions().find(lacks_standby)?;
    Some(format!("{region} would miss the takeover, because it has no link to {standby}"))
}
