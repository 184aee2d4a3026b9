//! What the leader of an owner knows about standby and witness, and the decisions that follow.

use std::time::Duration;

use meridian_api_types::admin::WitnessStatus;
use meridian_model::Region;
use meridian_state::records::ownership::Term;
use meridian_state::records::plans::{OwnPlan, Phase, Terms, WatchPhase};
use meridian_system::pace::paced;
use tokio::time::Instant;

use crate::failure_detector::TICK;
use crate::health::StandbyHealth;
use crate::protocol::StandbyReport;

/// A party that has not answered for this time counts as unreachable. Elections are shorter.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);
/// The pause between two offers grows up to 4 s.
const DOUBLINGS_MAX: u32 = 4;

/// The answers of one party.
#[derive(Clone, Debug)]
pub(crate) struct Contact<R> {
    /// The time of the last answer, or at which this leader began to ask.
    answered_at: Instant,
    /// The first answer after the last gap.
    unbroken_since: Option<Instant>,
    /// The last answer, if the party knows the plan.
    report: Option<R>,
}

impl<R> Contact<R> {
    pub(crate) const fn new(now: Instant) -> Self {
        Self { answered_at: now, unbroken_since: None, report: None }
    }

    pub(crate) fn record(&mut self, now: Instant, report: Option<R>) {
        let since = self.unbroken_since.filter(|_| !self.is_unreachable(now));
        *self = Self { answered_at: now, unbroken_since: since.or(Some(now)), report };
    }

    pub(crate) fn silence(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.answered_at)
    }

    fn is_unreachable(&self, now: Instant) -> bool {
        self.silence(now) > UNREACHABLE_AFTER
    }

    /// Returns the last answer, unless it is old.
    pub(crate) fn report(&self, now: Instant) -> Option<&R> {
        self.report.as_ref().filter(|_| !self.is_unreachable(now))
    }

    const fn lacks_plan(&self) -> bool {
        self.unbroken_since.is_some() && self.report.is_none()
    }

    pub(crate) fn is_useless(&self, now: Instant) -> bool {
        self.is_unreachable(now) || self.lacks_plan()
    }
}

/// The contacts of an owner for one plan.
#[derive(Clone, Debug)]
pub(crate) struct PeerStatus {
    pub(crate) serial: u64,
    pub(crate) standby: Contact<StandbyReport>,
    /// From the last answer of the standby.
    pub(crate) standby_health: StandbyHealth,
    /// The term of the identity home when the owner asked for that answer.
    pub(crate) asked_in: Option<Term>,
    pub(crate) witness: Contact<WitnessStatus>,
    /// The pairing in which a change has waited too long.
    pub(crate) wants_alone_in: Option<u64>,
    /// The last change whose client got no confirmation, until the standby has confirmed it.
    pub(crate) overdue: Option<Position>,
    offers_in_a_row: u32,
    next_offer_at: Instant,
}

/// A pairing, and the number of a message to the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) pairing: u64,
    pub(crate) through: u64,
}

/// The next command of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnerCommand {
    Offer,
    Return,
}

impl PeerStatus {
    pub(crate) fn new(serial: u64, now: Instant) -> Self {
        Self {
            serial,
            standby: Contact::new(now),
            standby_health: StandbyHealth::default(),
            asked_in: None,
            witness: Contact::new(now),
            wants_alone_in: None,
            overdue: None,
            offers_in_a_row: 0,
            next_offer_at: now,
        }
    }

    fn next_step(&self, own: &OwnPlan, now: Instant) -> Option<OwnerCommand> {
        let report = self.standby.report(now).filter(|_| !self.standby_health.has_lost_data)?;
        let is_current = report.pairing == own.pairing;
        let is_joined = is_current && report.phase == WatchPhase::Joined;
        let may_join = match report.phase {
            WatchPhase::Waiting | WatchPhase::Joined => true,
            WatchPhase::TakingOver(_) => false,
            WatchPhase::TookOver => report.pairing < own.next_offer(),
        };
        if is_joined && own.awaits_join() {
            return Some(OwnerCommand::Return);
        }
        let is_due = match own.phase {
            Phase::Paired => !is_joined || report.has_unsettled_roles,
            Phase::Replaced | Phase::Returning => true,
            Phase::Alone => self
                .standby
                .unbroken_since
                .is_some_and(|since| now >= since + paced(probation(own))),
            Phase::Disabled | Phase::Restored => false,
        };
        (is_due && may_join).then_some(OwnerCommand::Offer)
    }

    /// Returns whether a change could get neither a confirmation nor a decision.
    pub(crate) fn is_cut_off(&self, own: &OwnPlan, now: Instant) -> bool {
        self.is_cut_off_without(None, own, now)
    }

    /// Returns the same for the case that the Region `lost` stops responding too.
    pub(crate) fn is_cut_off_without(
        &self,
        lost: Option<&Region>,
        own: &OwnPlan,
        now: Instant,
    ) -> bool {
        if own.is_replaced() {
            return true;
        }
        // Otherwise each retry of a client would commit its change again.
        let is_stuck = self.overdue.is_some_and(|overdue| overdue.pairing == own.pairing);
        let lacks_standby = is_stuck
            || lost == Some(&own.plan.terms.standby)
            || self.standby.is_useless(now)
            || self.is_taken_over(own, now);
        if own.plan.terms.requires_standby {
            return lacks_standby;
        }
        let lacks_witness = lost == Some(&own.plan.terms.witness)
            || self.witness.is_useless(now)
            || self.witness_obstacle(now).is_some();
        own.phase == Phase::Paired && lacks_standby && lacks_witness
    }

    fn witness_obstacle(&self, now: Instant) -> Option<&String> {
        self.witness.report(now)?.obstacle.as_ref()
    }

    /// Returns a party that responds, but no longer has the plan.
    pub(crate) fn party_without_plan<'a>(&self, terms: &'a Terms) -> Option<&'a Region> {
        let standby = self.standby.lacks_plan().then_some(&terms.standby);
        standby.or(self.witness.lacks_plan().then_some(&terms.witness))
    }

    /// Returns the reason why the loss of the owner would not be taken over now.
    pub(crate) fn blocker(&self, own: &OwnPlan, now: Instant) -> Option<String> {
        let Terms { standby, witness, .. } = &own.plan.terms;
        if let Some(party) = self.party_without_plan(&own.plan.terms) {
            return Some(format!("{party} doesn't have the failover plan"));
        }
        let Some(report) = self.standby.report(now) else {
            let is_silent = self.standby.is_unreachable(now);
            let problem = if is_silent { "isn't responding" } else { "has not reported yet" };
            return Some(format!("its standby {standby} {problem}"));
        };
        if report.lacks_signature {
            let command = enable_command(&own.plan.terms);
            return Some(format!(
                "{standby} requires a signature; run `{command}` with --operator"
            ));
        }
        if report.has_taken_over(own.pairing) && self.witness.report(now).is_none() {
            return Some(format!("{standby} has taken over; they need {witness} to pair again"));
        }
        if !report.reaches_witness {
            return Some(format!("its standby {standby} can't reach the witness {witness}"));
        }
        if own.phase != Phase::Paired && self.witness.report(now).is_none() {
            return Some(format!("it needs the witness {witness} to pair with {standby}"));
        }
        let is_closed = self.standby_health.is_pairing_closed;
        self.health_blocker(&own.plan.terms, now)
            .or_else(|| pairing_blocker(own, report))
            .or_else(|| is_closed.then(|| format!("{witness} has not confirmed the pairing")))
    }

    fn health_blocker(&self, terms: &Terms, now: Instant) -> Option<String> {
        let Terms { standby, witness, .. } = terms;
        let health = &self.standby_health;
        if health.has_lost_data {
            return Some(format!(
                "its standby {standby} runs on a copy of older data; run `meridian node recover` \
                 there, and then `meridian region admit`"
            ));
        }
        if let Some(obstacle) = &health.obstacle {
            return Some(format!("its standby {standby} can't take over: {obstacle}"));
        }
        let obstacle = health.witness_obstacle.as_ref().or_else(|| self.witness_obstacle(now))?;
        Some(format!("the witness {witness} can't decide: {obstacle}"))
    }
}

impl PeerStatus {
    /// Returns whether the standby reports a takeover. Only the witness can prove it.
    pub(crate) fn is_taken_over(&self, own: &OwnPlan, now: Instant) -> bool {
        self.standby.report(now).is_some_and(|report| report.has_taken_over(own.pairing))
    }

    /// Returns the next step, but repeats offers that have no effect less and less often.
    pub(crate) fn paced_step(&mut self, own: &OwnPlan, now: Instant) -> Option<OwnerCommand> {
        let step = self.next_step(own, now);
        if step != Some(OwnerCommand::Offer) {
            self.offers_in_a_row = 0;
            self.next_offer_at = now;
        }
        step.filter(|_| now >= self.next_offer_at)
    }

    pub(crate) fn note_offer(&mut self, now: Instant) {
        self.next_offer_at = now + TICK * (1 << self.offers_in_a_row.min(DOUBLINGS_MAX));
        self.offers_in_a_row = self.offers_in_a_row.saturating_add(1);
    }
}

/// Returns the command that begins a plan with these terms.
#[must_use]
pub fn enable_command(terms: &Terms) -> String {
    let Terms { owner, standby, witness, after_seconds, requires_standby } = terms;
    let flag = if *requires_standby { " --require-standby" } else { "" };
    format!(
        "meridian failover enable --region {owner} --standby {standby} --witness {witness} \
         --after {after_seconds}s{flag}"
    )
}

fn pairing_blocker(own: &OwnPlan, report: &StandbyReport) -> Option<String> {
    let standby = &own.plan.terms.standby;
    let is_joined = (report.phase, report.pairing) == (WatchPhase::Joined, own.pairing);
    if own.is_replaced() || report.has_taken_over(own.pairing) {
        Some(format!(
            "{standby} has taken over; they will pair again as soon as they have the same data"
        ))
    } else if own.phase == Phase::Alone && !probation(own).is_zero() {
        let seconds = probation(own).as_secs();
        Some(format!(
            "it has continued without {standby}; they will pair again after {seconds} s of contact"
        ))
    } else if own.phase == Phase::Alone || !is_joined {
        Some(format!("{standby} does not have the same shared data yet"))
    } else {
        let text = format!(
            "{standby} doesn't cover the primary keys or identities that are moving or have just \
             moved"
        );
        report.has_unsettled_roles.then_some(text)
    }
}

/// Returns the time of unbroken contact before an owner that is alone pairs. Without it, a flapping
/// link would delay a change at each cut.
fn probation(own: &OwnPlan) -> Duration {
    let is_new = own.pairing == own.plan.serial;
    if is_new || own.plan.terms.requires_standby {
        Duration::ZERO
    } else {
        own.plan.terms.after() * 2
    }
}

#[cfg(test)]
mod tests {
    use meridian_state::records::plans::Plan;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn own(phase: Phase, pairing: u64) -> OwnPlan {
        let regions = ["us-east-1", "us-west-2", "eu-west-1"].map(|it| it.parse().unwrap());
        let plan =
            Plan { terms: Terms::ring(&regions, None, 15).remove(0), serial: 1, signed: None };
        OwnPlan {
            plan,
            pairing,
            phase,
            replaced_in: 0,
            offers: 0,
            was_signed: false,
            is_in_doubt: false,
        }
    }

    fn report(phase: WatchPhase, pairing: u64) -> StandbyReport {
        StandbyReport {
            token: 1,
            pairing,
            phase,
            has_unsettled_roles: false,
            reaches_witness: true,
            lacks_signature: false,
        }
    }

    fn peer_status(now: Instant, report: Option<StandbyReport>) -> PeerStatus {
        let mut peer_status = PeerStatus::new(1, now);
        peer_status.standby.record(now, report);
        peer_status.witness.record(now, Some(WitnessStatus::default()));
        peer_status
    }

    #[test]
    fn the_next_step_follows_from_both_phases() {
        let now = Instant::now();
        let joined = report(WatchPhase::Joined, 2);
        for (own, report, expected) in [
            (own(Phase::Alone, 1), report(WatchPhase::Waiting, 1), Some(OwnerCommand::Offer)),
            (own(Phase::Alone, 2), joined, None),
            (own(Phase::Paired, 2), joined, None),
            (own(Phase::Paired, 3), joined, Some(OwnerCommand::Offer)),
            (
                own(Phase::Paired, 2),
                StandbyReport { has_unsettled_roles: true, ..joined },
                Some(OwnerCommand::Offer),
            ),
            (own(Phase::Paired, 2), report(WatchPhase::TookOver, 2), None),
            (own(Phase::Replaced, 2), report(WatchPhase::TakingOver(None), 2), None),
            (own(Phase::Replaced, 2), report(WatchPhase::TookOver, 2), Some(OwnerCommand::Offer)),
            (own(Phase::Returning, 3), joined, Some(OwnerCommand::Offer)),
            (own(Phase::Returning, 2), joined, Some(OwnerCommand::Return)),
        ] {
            assert_eq!(
                peer_status(now, Some(report)).next_step(&own, now),
                expected,
                "{own:?} {report:?}"
            );
        }
    }

    #[test]
    fn an_owner_that_is_alone_pairs_after_unbroken_contact() {
        let start = Instant::now();
        let joined = Some(report(WatchPhase::Joined, 2));
        let mut peer_status = peer_status(start, joined);
        // The probation lasts 30 seconds, however much this run shortens its pauses.
        let mut alone = own(Phase::Alone, 2);
        alone.plan.terms.after_seconds *= (1..=100).find(|n| paced(SECOND * *n) >= SECOND).unwrap();
        let mut step_at = |seconds| {
            peer_status.standby.record(start + SECOND * seconds, joined);
            peer_status.next_step(&alone, start + SECOND * seconds)
        };
        let mut with_gap = (1..20).chain(25..);
        assert_eq!(with_gap.find(|seconds| step_at(*seconds).is_some()), Some(55));
    }

    #[test]
    fn changes_are_refused_only_if_nobody_could_allow_them() {
        let start = Instant::now();
        let later = start + SECOND * 4;
        let paired = own(Phase::Paired, 2);
        let mut peer_status = PeerStatus::new(1, start);
        assert!(!peer_status.is_cut_off(&paired, start), "a new leader has not asked yet");
        assert!(peer_status.is_cut_off(&paired, later));
        assert!(!peer_status.is_cut_off(&own(Phase::Alone, 2), later));
        assert!(peer_status.is_cut_off(&own(Phase::Replaced, 2), start));
        peer_status.witness.record(later, Some(WitnessStatus::default()));
        assert!(!peer_status.is_cut_off(&paired, later));
        let mut strict = paired;
        strict.plan.terms.requires_standby = true;
        assert!(peer_status.is_cut_off(&strict, later));
    }

    #[test]
    fn no_change_is_committed_behind_one_that_nobody_can_confirm() {
        let now = Instant::now();
        let mut strict = own(Phase::Paired, 2);
        strict.plan.terms.requires_standby = true;
        let mut peer_status = peer_status(now, Some(report(WatchPhase::Joined, 2)));
        peer_status.overdue = Some(Position { pairing: 2, through: 9 });
        assert!(peer_status.is_cut_off(&strict, now));
        assert!(!peer_status.is_cut_off(&own(Phase::Paired, 2), now), "the witness can allow it");
        assert!(!peer_status.is_cut_off(&OwnPlan { pairing: 3, ..strict }, now));
    }

    #[test]
    fn offers_without_effect_become_rare() {
        let start = Instant::now();
        let mut peer_status = PeerStatus::new(1, start);
        let is_offered = |ticks: &u32| {
            let now = start + TICK * *ticks;
            peer_status.standby.record(now, Some(report(WatchPhase::Waiting, 2)));
            peer_status
                .paced_step(&own(Phase::Paired, 2), now)
                .inspect(|_| peer_status.note_offer(now))
                .is_some()
        };
        let offered: Vec<u32> = (0..50).filter(is_offered).collect();
        assert_eq!(offered, [0, 1, 3, 7, 15, 31, 47]);
    }

    #[test]
    fn parties_that_answer_but_could_not_act_are_blockers() {
        let now = Instant::now();
        let paired = own(Phase::Paired, 2);
        let healthy = || peer_status(now, Some(report(WatchPhase::Joined, 2)));
        let full = || Some("full".to_owned());
        let fine = StandbyHealth::default;
        for (health, expected) in [
            (StandbyHealth { obstacle: full(), ..fine() }, "can't take over: full"),
            (StandbyHealth { witness_obstacle: full(), ..fine() }, "can't decide: full"),
            (StandbyHealth { has_lost_data: true, ..fine() }, "older data"),
            (StandbyHealth { is_pairing_closed: true, ..fine() }, "not confirmed"),
        ] {
            let peer_status = PeerStatus { standby_health: health, ..healthy() };
            let blocker = peer_status.blocker(&paired, now).unwrap();
            assert!(blocker.contains(expected), "{blocker}");
        }
        let mut peer_status = healthy();
        let later = now + SECOND * 4;
        let witness = WitnessStatus { obstacle: full(), ..WitnessStatus::default() };
        peer_status.witness.record(later, Some(witness));
        assert!(peer_status.is_cut_off(&paired, later), "nobody could allow a change");
    }

    #[test]
    fn each_blocker_is_named() {
        let now = Instant::now();
        let joined = report(WatchPhase::Joined, 2);
        let paired = own(Phase::Paired, 2);
        assert_eq!(peer_status(now, Some(joined)).blocker(&paired, now), None);
        let silent = peer_status(now, Some(joined)).blocker(&paired, now + SECOND * 4);
        assert_eq!(silent.unwrap(), "its standby us-west-2 isn't responding");
        let unasked = PeerStatus::new(1, now).blocker(&paired, now);
        assert_eq!(unasked.unwrap(), "its standby us-west-2 has not reported yet");
        for (own, report, expected) in [
            (&paired, None, "us-west-2 doesn't have the failover plan"),
            (
                &paired,
                Some(StandbyReport { reaches_witness: false, ..joined }),
                "reach the witness",
            ),
            (&paired, Some(StandbyReport { lacks_signature: true, ..joined }), "--operator"),
            (&paired, Some(StandbyReport { has_unsettled_roles: true, ..joined }), "just moved"),
            (&own(Phase::Paired, 3), Some(joined), "the same shared data"),
            (&own(Phase::Alone, 2), Some(joined), "after 30 s"),
            (&own(Phase::Replaced, 2), Some(joined), "has taken over"),
            (&paired, Some(report(WatchPhase::TookOver, 2)), "has taken over"),
        ] {
            let blocker = peer_status(now, report).blocker(own, now).unwrap();
            assert!(blocker.contains(expected), "{blocker}");
        }
    }
}
