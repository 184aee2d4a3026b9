//! Periodic tasks of the leader: the clock of the Region, its storage format, and handing
//! leadership to another node when this one cannot serve requests.
//!
//! Always true: after time was skipped, the first command with the new time is the correction of
//! the state's clock.

use std::borrow::Cow;
use std::time::Duration;

use meridian_model::Clock as _;
use meridian_state::rules::clock::correction;
use meridian_state::{Command, Op};
use meridian_storage::raft_types::Proposal;
use tokio::time::{sleep, timeout};

use crate::group::{Group, ProposeError};

/// Interval between two runs of the tasks.
const INTERVAL: Duration = Duration::from_secs(1);

impl Group {
    /// Returns the clock of the Region.
    #[must_use]
    pub fn clock(&self) -> meridian_system::RegionClock {
        self.core().clock.clone()
    }

    /// Returns the command, with the time of the Region if its own is too far ahead. The command
    /// may have been created just before a wrong clock was detected.
    pub(crate) fn with_valid_time<'a>(&self, command: &'a Command) -> Cow<'a, Command> {
        let now = self.core().clock.now();
        if command.at <= now.plus(AHEAD_MAX) {
            return Cow::Borrowed(command);
        }
        Cow::Owned(Command { at: now, op: command.op.clone() })
    }

    /// Waits until this node, if it leads, has applied all entries of earlier leaders. Before that,
    /// its state may not show that time was skipped.
    pub(crate) async fn wait_until_established(&self) -> Result<(), ProposeError> {
        let core = self.core();
        let limited = timeout(core.timing.election_max, core.wait_until_established()).await;
        limited.map_err(|_| ProposeError::NotLeader { leader: None })
    }

    /// Corrects the clock of the state if it is wrong. Every command waits for this.
    pub(crate) async fn correct_clock(&self) -> Result<(), ProposeError> {
        let clock = &self.core().clock;
        if !clock.is_set() {
            clock.follow_majority(&self.core().other_voters());
        }
        if !self.is_established_leader() || self.correction().is_none() {
            return Ok(());
        }
        let _guard = self.core().correcting.lock().await;
        let Some(op) = self.correction() else { return Ok(()) };
        let at = self.core().clock.now();
        let state = self.state();
        tracing::warn!(
            node = %self.name(), state_clock = state.clock().as_millis(), time = at.as_millis(),
            "the Region's clock was wrong, or time was skipped, so deletions and expirations are \
             paused for a while"
        );
        self.write(Proposal(Command { at, op }.encode().into())).await.map(drop)
    }

    async fn run_leader_tasks(&self) -> Result<(), ProposeError> {
        self.yield_leadership().await;
        self.wait_until_established().await?;
        if !self.is_established_leader() {
            return Ok(());
        }
        self.core().clock.follow_majority(&self.core().other_voters());
        self.correct_clock().await?;
        self.raise_format().await
    }

    /// Transfers leadership to another node if this one cannot serve all requests as a leader, for
    /// example because it is sealed or its disk is full.
    async fn yield_leadership(&self) {
        let Some(reason) = self.core().report().unfit_to_lead() else { return };
        if let Ok(successor) = self.transfer_leadership(None).await {
            tracing::warn!(
                node = %self.name(), %successor,
                "this node transferred leadership: {reason}"
            );
        }
    }

    fn correction(&self) -> Option<Op> {
        let clock = &self.core().clock;
        correction(
            &self.state(),
            clock.now(),
            clock.observed_since(),
            self.core().timing.deletion_grace,
        )
    }

    pub(super) async fn write_op(&self, op: Op) -> Result<(), ProposeError> {
        let command = Command { at: self.core().clock.now(), op };
        self.write(Proposal(command.encode().into())).await.map(drop)
    }
}

/// Maximum time by which a command's timestamp may be ahead of the time of the Region.
const AHEAD_MAX: Duration = Duration::from_secs(2);

/// Runs the periodic tasks while this node leads, until the group stops. They also run at once after
/// an election, and when a node reports another version.
pub(crate) async fn run(group: Group) {
    let stop = group.stop_token();
    let mut leadership = group.leadership();
    let duties = async {
        let mut has_reported_old_nodes = false;
        loop {
            tokio::select! {
                () = sleep(INTERVAL) => {}
                Ok(()) = leadership.changed() => {}
                () = group.core().reports.format_changed() => {}
            }
            if !leadership.borrow_and_update().is_leader {
                continue;
            }
            let limited = timeout(group.core().timing.propose, group.run_leader_tasks());
            match limited.await.unwrap_or(Err(ProposeError::Unknown)) {
                Ok(()) => {}
                Err(error @ ProposeError::OldNodes) if !has_reported_old_nodes => {
                    tracing::error!(node = %group.name(), "{error}");
                    has_reported_old_nodes = true;
                }
                Err(error) => {
                    tracing::debug!(%error, "the leader's periodic tasks failed; retrying");
                }
            }
        }
    };
    stop.run_until_cancelled(duties).await;
}
