//! Log messages about changes that operators must know about. They use the terms of `meridian
//! status`, and there is one message per change.
//!
//! Every node logs whether it has a leader. Only the leader logs problems of other nodes and of
//! keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_consensus::{MemberStatus, NodeReport};
use meridian_model::Region;
use meridian_state::{Epoch, RegionState};
use tokio::time::Instant;

use crate::admin::status::PendingCounts;

/// A missing leader is logged after this time. Elections take less.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// The same limit after the start of the node. It is longer because the other nodes may be starting
/// too.
const REPORT_AFTER_START: Duration = Duration::from_secs(20);

/// A node that does not respond is logged as lost after this time. Restarts take less.
const NODE_LOST_AFTER: Duration = Duration::from_secs(15);

/// Minimum clock difference from the time of the Region that is logged. AWS Signature Version 4
/// requests are refused from a difference of five minutes.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 5_000;

/// A node that is further behind the leader is logged. A busy Region writes this many entries
/// within seconds.
const LAG_ENTRIES_MAX: u64 = 10_000;

/// Changes that wait longer for other Regions are logged.
const PENDING_MAX: Duration = Duration::from_mins(15);

/// Observation of the node and its Region at one time.
pub(super) struct Observation {
    /// The leader that a majority follows, if this node can reach it.
    pub(super) leader: Option<u64>,
    /// The term of the leader.
    pub(super) term: u64,
    /// True if this node is the leader.
    pub(super) is_leader: bool,
    /// The nodes of the Region. Only the leader has complete data about them.
    pub(super) members: Vec<MemberStatus>,
    /// Index of the last log entry.
    pub(super) last_log_index: u64,
    /// Changes of keys that wait for other Regions.
    pub(super) pending: PendingCounts,
    /// The newest applied state.
    pub(super) state: Arc<RegionState>,
}

/// Writes the log messages, and remembers which problems were logged already.
pub(super) struct StateLog {
    leader: Option<(u64, u64)>,
    /// The time since when there is no leader, and true if that was logged.
    missing: Option<(Instant, bool)>,
    /// The time since when this node is the leader.
    leading_since: Option<Instant>,
    /// Problems of other nodes that were logged and still exist.
    problems: BTreeSet<(u64, Problem)>,
    /// The time since when changes of keys wait for other Regions, and true if that was logged.
    pending: Option<(Instant, bool)>,
    state: Arc<RegionState>,
}

/// A problem of one node that its leader detects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    Lost,
    WrongClock,
    /// More than [`LAG_ENTRIES_MAX`] entries behind the leader.
    Behind,
    DiskNearlyFull,
    ShortOfDisk,
    Diverged,
}

impl Problem {
    /// The log messages for the start and the end of the problem.
    const fn lines(self) -> (&'static str, &'static str) {
        match self {
            Self::Lost => ("node lost: it isn't responding to the leader", "node is back"),
            Self::WrongClock => (
                "a node's clock is wrong; check its time synchronization",
                "the node's clock is correct again",
            ),
            Self::Behind => {
                ("a node is far behind its leader", "the node has caught up with its leader")
            }
            Self::DiskNearlyFull => {
                ("a node's disk is nearly full", "the disk has enough free space again")
            }
            Self::ShortOfDisk => (
                "a node's disk is full, so the node refuses changes",
                "the disk has free space again",
            ),
            Self::Diverged => (
                "a node's state differs from the other nodes', so it isn't serving requests",
                "the node's state matches the other nodes' again",
            ),
        }
    }
}

impl StateLog {
    pub(super) fn new(state: Arc<RegionState>) -> Self {
        Self {
            leader: None,
            missing: None,
            leading_since: None,
            problems: BTreeSet::new(),
            pending: None,
            state,
        }
    }

    /// Logs the differences from the previous observation.
    pub(super) fn log_changes(&mut self, observation: Observation) {
        self.log_leader(&observation);
        self.log_problems(&observation);
        self.log_pending(&observation);
        let before = std::mem::replace(&mut self.state, observation.state);
        if observation.is_leader && !Arc::ptr_eq(&before, &self.state) {
            log_identity_home(&before, &self.state);
            log_fenced_keys(&before, &self.state);
        }
    }

    /// Returns true if a missing leader was logged.
    #[cfg(test)]
    fn is_missing_reported(&self) -> bool {
        self.missing.is_some_and(|(_, reported)| reported)
    }

    fn log_problems(&mut self, observation: &Observation) {
        if !observation.is_leader {
            self.leading_since = None;
            self.problems.clear();
            return;
        }
        let leading = self.leading_since.get_or_insert_with(Instant::now).elapsed();
        let found: BTreeSet<(u64, Problem)> = observation
            .members
            .iter()
            .flat_map(|member| {
                // A new leader has no contact times yet, so its time as the leader is the upper
                // limit.
                let silence = member.last_contact.unwrap_or(Duration::MAX).min(leading);
                problems(member, observation.last_log_index, silence)
                    .map(|problem| (member.node.0, problem))
            })
            .collect();
        let region = self.state.region();
        for (node, problem) in found.difference(&self.problems) {
            tracing::warn!(%region, node, "{}", problem.lines().0);
        }
        for (node, problem) in self.problems.difference(&found) {
            tracing::info!(%region, node, "{}", problem.lines().1);
        }
        self.problems = found;
    }

    fn log_pending(&mut self, observation: &Observation) {
        let PendingCounts { primaries, rotations, replicas } = observation.pending;
        if !observation.is_leader || primaries + rotations + replicas == 0 {
            if self.pending.take().is_some_and(|(_, reported)| reported && observation.is_leader) {
                tracing::info!("the other Regions have confirmed all key changes");
            }
            return;
        }
        let (since, reported) = self.pending.unwrap_or_else(|| (Instant::now(), false));
        let is_due = !reported && since.elapsed() >= PENDING_MAX;
        if is_due {
            tracing::warn!(
                primaries,
                rotations,
                replicas,
                "key changes are waiting for another Region; see `meridian status`"
            );
        }
        self.pending = Some((since, reported || is_due));
    }

    fn log_leader(&mut self, observation: &Observation) {
        let region = self.state.region();
        let Some(leader) = observation.leader else {
            let (since, reported) = self.missing.unwrap_or_else(|| (Instant::now(), false));
            let report_after =
                if self.leader.is_some() { REPORT_AFTER } else { REPORT_AFTER_START };
            let is_due = !reported && since.elapsed() >= report_after;
            if is_due {
                tracing::warn!(
                    %region,
                    "no leader: this node cannot reach a majority of the Region's nodes"
                );
            }
            self.missing = Some((since, reported || is_due));
            return;
        };
        let was_reported = self.missing.take().filter(|(_, reported)| *reported);
        if let Some((since, _)) = was_reported {
            let after_seconds = since.elapsed().as_secs();
            tracing::info!(
                %region, leader, term = observation.term, after_seconds,
                "there is a leader again"
            );
        } else if self.leader != Some((leader, observation.term)) {
            tracing::info!(%region, leader, term = observation.term, "leader changed");
        }
        self.leader = Some((leader, observation.term));
    }
}

/// Returns true if less than a tenth of the disk is free.
fn is_disk_nearly_full(report: &NodeReport) -> bool {
    let space = report.disk_free_bytes.zip(report.disk_total_bytes);
    space.is_some_and(|(free, total)| free < total / 10)
}

/// Returns the problems of a member whose last response is `silence` ago.
fn problems(
    member: &MemberStatus,
    last_log_index: u64,
    silence: Duration,
) -> impl Iterator<Item = Problem> {
    let reports = |fact: fn(&NodeReport) -> bool| member.report.as_ref().is_some_and(fact);
    let is_lost = silence >= NODE_LOST_AFTER;
    let has_wrong_clock =
        member.clock_ahead_ms.is_some_and(|ahead| ahead.unsigned_abs() >= CLOCK_DIFFERENCE_MS_MAX);
    let found = [
        (Problem::Lost, is_lost),
        (Problem::WrongClock, has_wrong_clock && !is_lost),
        (
            Problem::Behind,
            member.matched_index.is_some_and(|matched| matched + LAG_ENTRIES_MAX < last_log_index),
        ),
        (Problem::DiskNearlyFull, reports(is_disk_nearly_full)),
        (Problem::ShortOfDisk, reports(|report| report.is_short_of_disk)),
        (Problem::Diverged, reports(|report| report.has_diverged)),
    ];
    found.into_iter().filter_map(|(problem, applies)| applies.then_some(problem))
}

fn log_identity_home(before: &RegionState, now: &RegionState) {
    let home =
        |state: &RegionState| state.identities().regions().map(|regions| regions.home.clone());
    if let (Some(former), Some(home)) = (home(before), home(now))
        && former != home
    {
        tracing::warn!(%home, %former, "the identity home has moved to another Region");
    }
}

/// Logs keys whose primary another Region took over in a forced failover.
fn log_fenced_keys(before: &RegionState, now: &RegionState) {
    for (primary, (keys, epoch)) in fenced_keys(before, now) {
        tracing::warn!(
            %primary, keys, %epoch,
            "keys fenced: a forced failover moved their primary to another Region"
        );
    }
}

/// Returns the number of fenced keys and their newest epoch, by the Region of the new primary.
fn fenced_keys(before: &RegionState, now: &RegionState) -> BTreeMap<Region, (usize, Epoch)> {
    let mut fenced = BTreeMap::new();
    for (old, new) in now.keys_changed_since(before) {
        let (Some(old), Some(new)) = (&old.multi_region, &new.multi_region) else { continue };
        let is_forced = Epoch(new.epoch).generation() > Epoch(old.epoch).generation();
        if is_forced && old.primary == *now.region() && new.primary != old.primary {
            let (keys, epoch) = fenced.entry(new.primary.clone()).or_insert((0, Epoch(0)));
            *keys += 1;
            *epoch = Epoch(new.epoch).max(*epoch);
        }
    }
    fenced
}

#[cfg(test)]
mod tests {
    use meridian_model::Partition;

    use super::*;

    fn log() -> StateLog {
        StateLog::new(Arc::new(RegionState::new("us-east-1".parse().unwrap(), Partition::Aws)))
    }

    /// Observation of a healthy leader in a Region with one node.
    fn healthy_observation(log: &StateLog) -> Observation {
        Observation {
            leader: Some(1),
            term: 3,
            is_leader: true,
            members: Vec::new(),
            last_log_index: 9,
            pending: PendingCounts::default(),
            state: Arc::clone(&log.state),
        }
    }

    fn observe(log: &mut StateLog, leader: Option<u64>) {
        log.log_changes(Observation { leader, is_leader: false, ..healthy_observation(log) });
    }

    #[tokio::test(start_paused = true)]
    async fn a_region_without_a_leader_is_reported_when_elections_would_be_over() {
        let mut log = log();
        observe(&mut log, Some(1));
        observe(&mut log, None);
        tokio::time::advance(REPORT_AFTER / 2).await;
        observe(&mut log, None);
        assert!(!log.is_missing_reported());
        tokio::time::advance(REPORT_AFTER / 2).await;
        observe(&mut log, None);
        assert!(log.is_missing_reported());
        observe(&mut log, Some(2));
        assert!(!log.is_missing_reported());
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_reports_a_node_that_does_not_answer_and_its_return() {
        let mut log = log();
        let member = |last_contact: Option<Duration>| MemberStatus {
            node: meridian_model::NodeId(2),
            address: String::new(),
            is_voter: true,
            matched_index: None,
            last_contact,
            clock_ahead_ms: Some(0),
            report: None,
        };
        let mut look = |contact: Option<u64>| {
            let members = vec![member(contact.map(Duration::from_secs))];
            log.log_changes(Observation { members, ..healthy_observation(&log) });
            log.problems.contains(&(2, Problem::Lost))
        };
        assert!(!look(None), "this node has just become the leader");
        tokio::time::advance(NODE_LOST_AFTER).await;
        assert!(look(None));
        assert!(!look(Some(0)));
        assert!(look(Some(28)));
    }

    #[tokio::test(start_paused = true)]
    async fn changes_that_wait_for_long_are_reported_once() {
        let mut log = log();
        let mut look = |rotations| {
            let pending = PendingCounts { rotations, ..PendingCounts::default() };
            log.log_changes(Observation { pending, ..healthy_observation(&log) });
            log.pending.is_some_and(|(_, reported)| reported)
        };
        assert!(!look(1));
        tokio::time::advance(PENDING_MAX).await;
        assert!(look(1));
        assert!(!look(0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_starts_waits_longer_for_its_leader() {
        let mut log = log();
        observe(&mut log, None);
        tokio::time::advance(REPORT_AFTER).await;
        observe(&mut log, None);
        assert!(!log.is_missing_reported());
        tokio::time::advance(REPORT_AFTER_START).await;
        observe(&mut log, None);
        assert!(log.is_missing_reported());
    }
}
