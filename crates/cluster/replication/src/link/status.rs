//! Status of the links of this node, for operators, metrics and tests.
//!
//! Only the leader of a Region has links. The status of other nodes shows no connection.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use meridian_model::{NodeId, Region, Timestamp};
use meridian_pki::RefusedCertificate;
use meridian_state::RegionState;
use meridian_state::records::groups::DataLoss;
use tokio::sync::watch;

use crate::wire::{self, Reason};

/// Status of the links between this Region and another one, as known to this node.
#[derive(Clone, Debug)]
pub struct LinkStatus {
    /// The other Region.
    pub peer: Region,
    /// Number of messages in the outbox for the other Region, sent or not.
    pub outbox: u64,
    /// Commit time of the oldest of them; `None` if the outbox is empty.
    pub waiting_since: Option<Timestamp>,
    /// Link from this Region to the other one.
    pub outgoing: OutgoingStatus,
    /// Link from the other Region to this one.
    pub incoming: IncomingStatus,
}

/// Status of the link to another Region.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OutgoingStatus {
    /// True if this node is the leader and has a session.
    pub connected: bool,
    /// Node of the other Region in the last session.
    pub peer_leader: Option<NodeId>,
    /// The newest message format that this node of the other Region reads.
    pub peer_message_format: Option<u32>,
    /// Sequence number of the newest message that the other Region is known to have applied.
    pub last_acked: u64,
    /// Number of messages that were sent and are not yet acknowledged.
    pub in_flight: usize,
    /// Round-trip time of the last heartbeat.
    pub round_trip: Option<Duration>,
    /// Number of sessions started so far.
    pub sessions: u64,
    /// The problem that ended the last session, or prevents a new one.
    pub problem: Option<LinkProblem>,
}

/// Status of the link from another Region.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IncomingStatus {
    /// True if this node is the leader and has a session.
    pub connected: bool,
    /// Node of the other Region in the last session.
    pub peer_leader: Option<NodeId>,
    /// Sequence number of the newest message applied here.
    pub last_applied: u64,
    /// Everything that the other Region committed before this time is applied here.
    pub complete_as_of: Option<Timestamp>,
    /// Lag of the newest 1,024 messages and heartbeats.
    pub lag: LagSummary,
    /// Number of refused envelopes and sessions, by reason.
    pub refused: BTreeMap<&'static str, u64>,
    /// Number of received envelopes that had already been applied.
    pub duplicates: u64,
    /// The problem that prevents a session, if known to this Region.
    pub problem: Option<LinkProblem>,
}

/// Protocol versions that one side supports, from `min` to `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest version.
    pub min: u32,
    /// The newest version.
    pub max: u32,
}

impl VersionRange {
    /// Versions that this build supports.
    pub const OWN: Self = Self { min: wire::VERSION_MIN, max: wire::VERSION_MAX };

    /// Returns the version that two sides use: the highest one that both support.
    #[must_use]
    pub fn highest_in_common(self, other: Self) -> Option<u32> {
        let min = self.min.max(other.min);
        let max = self.max.min(other.max);
        (min <= max).then_some(max)
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self { min, max } if min == max => write!(f, "{min}"),
            Self { min, max } => write!(f, "{min} to {max}"),
        }
    }
}

/// Lag: time from the commit of a message in the other Region until it is applied here.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LagSummary {
    /// Number of samples.
    pub samples: usize,
    /// Mean.
    pub mean: Duration,
    /// Median.
    pub p50: Duration,
    /// 99th percentile.
    pub p99: Duration,
}

/// Reason why a link does not transfer messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkProblem {
    /// No node could be reached, or the connection failed.
    #[error("no connection to the other Region")]
    Disconnected,
    /// A node of one Region has refused the certificate of a node of the other.
    #[error("no TLS connection to the other Region: {0}")]
    Certificate(RefusedCertificate),
    /// No frame arrived for too long.
    #[error("the other Region isn't responding")]
    Silent,
    /// The other Region has no leader, or the contacted node does not know it.
    #[error("the other Region has no known leader")]
    NoLeader,
    /// The other Region refused the session or an envelope.
    #[error("the other Region refused: {}", .0.label())]
    Refused(Reason),
    /// The two Regions have no protocol version in common.
    #[error(
        "this Region supports protocol versions {own}, the other Region supports {theirs}; \
         upgrade the older one",
        own = VersionRange::OWN
    )]
    NoCommonVersion {
        /// Versions that the other Region supports.
        theirs: VersionRange,
    },
    /// The other Region couldn't read or enforce what this one sends.
    #[error(
        "the other Region runs a version before 0.4.0; stop all its nodes, upgrade them, and start \
         them again"
    )]
    PeerTooOld,
    /// The other Region would ignore the policies of organizations and units.
    #[error("the other Region is too old for the policies of organizations; upgrade it")]
    PeerLacksUnitPolicies,
    /// The other Region violated the protocol.
    #[error("the other Region violated the protocol: {0}")]
    PeerProtocol(&'static str),
    /// This node cannot open key material.
    #[error("this node cannot open the key material to send")]
    CannotOpenMaterial,
    /// The other Region needs messages that were already removed from the outbox: it has lost state
    /// that it had acknowledged.
    #[error("the other Region has applied {applied} messages, but the oldest one kept is {oldest}")]
    PeerLostState {
        /// Sequence number of the last message that the other Region has applied, as it reports.
        applied: u64,
        /// Sequence number of the oldest message in the outbox.
        oldest: u64,
    },
    /// The other Region has applied messages that this Region does not know: this Region has lost
    /// state.
    #[error("the other Region has applied {applied} messages, but only {sent} were ever sent")]
    LostState {
        /// Sequence number of the last message that the other Region has applied, as it reports.
        applied: u64,
        /// Sequence number of the newest message that this Region knows.
        sent: u64,
    },
    /// This Region was restored, and no operator has admitted it in the other Region.
    #[error("this Region was restored; run `meridian region admit`")]
    NotAdmitted,
    /// The other Region was restored, and no operator has admitted it here.
    #[error("the other Region was restored, or has lost its data; see `meridian status` there")]
    PeerNotAdmitted,
    /// The nodes of the other Region have older data than those with which this Region was linked.
    #[error("the other Region is running without its data, or with outdated data; restore it")]
    PeerSuperseded,
    /// Another group of this Region has superseded this one.
    #[error("this Region is running without its data, or with outdated data")]
    Superseded,
    /// The other Region has accepted a group that supersedes this one, which serves nevertheless.
    #[error(
        "the other Region is linked to a different copy of this Region's data. Stop all nodes \
         here; restore one, or recover it if it has the right data; reset the others; then run \
         `meridian region admit`"
    )]
    Replaced,
    /// The other Region has applied a message that differs from the one with its number here.
    #[error("this Region runs on a copy of older data; recover it with `meridian node recover`")]
    RolledBack,
    /// This node cannot sign or generate random bytes.
    #[error("the operating system's random number generator failed")]
    NoRandomness,
}

/// Status of the links with one other Region, updated by their tasks.
#[derive(Debug)]
pub(crate) struct LinkStatusWatch {
    pub(crate) outgoing: watch::Sender<OutgoingStatus>,
    pub(crate) incoming: watch::Sender<IncomingStatus>,
    lag: Mutex<LagWindow>,
}

impl LinkProblem {
    /// Returns the loss if the other Region has seen data of this Region that it no longer has.
    #[must_use]
    pub const fn own_data_loss(&self) -> Option<DataLoss> {
        match self {
            Self::LostState { .. } | Self::RolledBack => Some(DataLoss::Forked),
            // This also happens to a new Region while the other one still knows its predecessor.
            Self::Replaced => Some(DataLoss::Behind),
            _ => None,
        }
    }

    /// Returns whether an operator has to solve the problem.
    #[must_use]
    pub const fn needs_operator(&self) -> bool {
        match self {
            Self::Disconnected | Self::Silent | Self::NoLeader => false,
            Self::Refused(reason) => !matches!(
                reason,
                Reason::Superseded
                    | Reason::Unavailable
                    | Reason::TransportKey
                    | Reason::Unspecified
            ),
            Self::Certificate(_)
            | Self::NoCommonVersion { .. }
            | Self::PeerTooOld
            | Self::PeerLacksUnitPolicies
            | Self::PeerProtocol(_)
            | Self::CannotOpenMaterial
            | Self::PeerLostState { .. }
            | Self::LostState { .. }
            | Self::NotAdmitted
            | Self::PeerNotAdmitted
            | Self::PeerSuperseded
            | Self::Superseded
            | Self::Replaced
            | Self::RolledBack
            | Self::NoRandomness => true,
        }
    }
}

impl LinkStatusWatch {
    pub(crate) fn new() -> Self {
        Self {
            outgoing: watch::Sender::new(OutgoingStatus::default()),
            incoming: watch::Sender::new(IncomingStatus::default()),
            lag: Mutex::new(LagWindow::default()),
        }
    }

    /// Records that a message or a heartbeat of the other Region was applied `lag` after its
    /// commit.
    pub(crate) fn record_lag(&self, lag: Duration) {
        self.lag.lock().expect("nothing panics while it holds the lock").add(lag);
    }

    pub(crate) fn status(&self, peer: &Region, state: &RegionState) -> LinkStatus {
        let lag = self.lag.lock().expect("nothing panics while it holds the lock").summary();
        let outgoing = self.outgoing.borrow().clone();
        LinkStatus {
            peer: peer.clone(),
            outbox: outbox_length(state, peer),
            waiting_since: state.outbox_for(peer).next().map(|row| row.committed_at),
            outgoing,
            incoming: self.incoming_status(peer, state, lag),
        }
    }

    /// Combines the status from the tasks of this node with the cursor, which every node of the
    /// Region has.
    fn incoming_status(
        &self,
        peer: &Region,
        state: &RegionState,
        lag: LagSummary,
    ) -> IncomingStatus {
        let status = self.incoming.borrow().clone();
        IncomingStatus {
            lag,
            last_applied: status.last_applied.max(state.cursor(peer).last_applied),
            complete_as_of: status.complete_as_of.max(state.complete_as_of(peer)),
            ..status
        }
    }
}

/// Returns the number of messages in the outbox for `peer`. Their sequence numbers have no gaps.
pub(crate) fn outbox_length(state: &RegionState, peer: &Region) -> u64 {
    let oldest = state.outbox_for(peer).next().map(|row| row.sequence);
    oldest.map_or(0, |oldest| (state.cursor(peer).last_sent + 1).saturating_sub(oldest))
}

/// The newest samples of lag.
#[derive(Debug, Default)]
struct LagWindow(VecDeque<Duration>);

impl LagWindow {
    fn add(&mut self, lag: Duration) {
        if self.0.len() == LAG_SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(lag);
    }

    fn summary(&self) -> LagSummary {
        let mut sorted: Vec<Duration> = self.0.iter().copied().collect();
        sorted.sort_unstable();
        let samples = sorted.len();
        let Ok(divisor) = u32::try_from(samples) else { return LagSummary::default() };
        if divisor == 0 {
            return LagSummary::default();
        }
        let rank = |percent: usize| sorted[(samples * percent).div_ceil(100) - 1];
        LagSummary {
            samples,
            mean: sorted.iter().sum::<Duration>() / divisor,
            p50: rank(50),
            p99: rank(99),
        }
    }
}

const LAG_SAMPLES_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_sides_use_the_highest_version_that_both_speak() {
        let range = |min, max| VersionRange { min, max };
        let cases = [
            (range(1, 2), range(1, 1), Some(1)),
            (range(1, 2), range(2, 9), Some(2)),
            (range(2, 5), range(1, 3), Some(3)),
            (range(1, 2), range(3, 4), None),
            (range(1, 2), range(0, 0), None),
            (range(1, 2), range(2, 1), None),
        ];
        for (one, other, expected) in cases {
            assert_eq!(one.highest_in_common(other), expected, "{one} and {other}");
            assert_eq!(other.highest_in_common(one), expected, "{other} and {one}");
        }
    }

    #[test]
    fn the_summary_of_lag_is_exact_and_its_memory_bounded() {
        let mut window = LagWindow::default();
        assert_eq!(window.summary(), LagSummary::default());
        (1..=100).for_each(|millis| window.add(Duration::from_millis(millis)));
        let expected = LagSummary {
            samples: 100,
            mean: Duration::from_micros(50_500),
            p50: Duration::from_millis(50),
            p99: Duration::from_millis(99),
        };
        assert_eq!(window.summary(), expected);
        (0..5_000).for_each(|_| window.add(Duration::from_millis(7)));
        let summary = window.summary();
        assert_eq!((summary.samples, summary.mean), (LAG_SAMPLES_MAX, Duration::from_millis(7)));
    }
}
