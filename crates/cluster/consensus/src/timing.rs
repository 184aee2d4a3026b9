//! The time limits of a group.

use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy};

/// The time limits of a group.
///
/// A failed leader is replaced after `election_min`, or after one and a half heartbeats if its
/// connections are closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Interval between the heartbeats of a leader.
    pub heartbeat: Duration,
    /// Time without a message of its leader after which a follower votes for another node.
    pub election_min: Duration,
    /// Time after which every follower has become a candidate, and for which a leader accepts
    /// proposals without a confirmation by a quorum.
    pub election_max: Duration,
    /// The age up to which this node serves from its own state. Revocations wait that long for it.
    pub max_staleness: Duration,
    /// Timeout of a proposal. After it, the outcome of the command is unknown.
    pub propose: Duration,
    /// Timeout for sending entries to a peer.
    pub append: Duration,
    /// Timeout for one part of a snapshot, and for installing the whole snapshot.
    pub snapshot: Duration,
    /// Timeout for the request of a read index from the leader.
    pub read_index: Duration,
    /// Timeout of a forwarded request. A leader that still answers pings gets three times as long.
    pub forward: Duration,
    /// Timeout for the transfer of leadership, for example when the leader shuts down. A follower
    /// that has asked for a transfer waits as long for the former leader's response.
    pub transfer: Duration,
    /// Number of entries after which the engine requests a snapshot.
    pub snapshot_after_entries: u64,
    /// Time for which no key is destroyed after time was skipped or a clock was wrong.
    pub deletion_grace: Duration,
    /// Number of entries before a snapshot that stay in the log, for followers with a small lag.
    pub entries_kept: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(700),
            max_staleness: Duration::from_secs(1),
            propose: Duration::from_secs(5),
            append: Duration::from_secs(2),
            snapshot: Duration::from_mins(1),
            read_index: Duration::from_secs(1),
            forward: Duration::from_secs(10),
            transfer: Duration::from_secs(2),
            snapshot_after_entries: 5_000,
            deletion_grace: Duration::from_hours(24),
            entries_kept: 1_000,
        }
    }
}

impl Timing {
    /// Returns the time after a heartbeat at which the next one should have arrived.
    pub(crate) fn overdue(&self) -> Duration {
        self.heartbeat * 3 / 2
    }

    /// Returns how long a leader waits for entries that could carry its commit index.
    pub(crate) fn commit_notice(&self) -> Duration {
        self.heartbeat / 5
    }

    pub(crate) fn engine(&self, group: &str) -> Result<Config, ConfigError> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: group.to_owned(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            install_snapshot_timeout: millis(self.snapshot),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_after_entries),
            max_in_snapshot_log_to_keep: self.entries_kept,
            purge_batch_size: self.entries_kept / 4,
            max_payload_entries: 1024,
            // The engine waits twice before an election, and knows nothing of nodes that must not
            // lead. `group::heartbeats` and `group::elections` replace its two timers.
            enable_tick: false,
            enable_elect: false,
            // A restarted leader must be elected again before it may serve reads.
            enable_leader_restore: Some(false),
            // Lets the leader send all entries again to a member that lost its disk. This is safe
            // only because such a member abstains at first (see `crate::group::rejoin`).
            allow_log_reversion: Some(true),
            backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
            ..Config::default()
        };
        config.validate()
    }
}
