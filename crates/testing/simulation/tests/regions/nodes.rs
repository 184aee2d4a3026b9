//! A Region's nodes, as far as they affect the protocol between Regions. Elections are left to the
//! simulation in `consensus`.

use meridian_model::{Partition, Timestamp};
use meridian_state::{Command, Op, Outcome, RegionState, apply};

use crate::clocks::Clocks;
use crate::links::Envelope;

#[derive(Clone, Default)]
pub(crate) struct Nodes {
    pub(crate) is_down: bool,
    /// While the leader's log is stalled, the requests that it has accepted.
    pub(crate) stalled: Option<Vec<(String, Op)>>,
    /// Messages that a session proposed before it ended.
    pub(crate) late: Vec<Envelope>,
    /// A node that started from a snapshot, and has applied the encoded log since.
    pub(crate) follower: Option<Box<RegionState>>,
    /// `None` in a run in which all clocks are right.
    pub(crate) clocks: Option<Clocks>,
}

impl Nodes {
    pub(crate) fn time(&self, true_time: Timestamp) -> Timestamp {
        self.clocks.as_ref().map_or(true_time, |clocks| clocks.agreed_time(true_time))
    }

    pub(crate) fn start_follower(&mut self, leader: &RegionState) {
        let state = RegionState::from_rows(leader.region().clone(), Partition::Aws, leader.rows());
        self.follower = Some(Box::new(state.unwrap()));
    }

    /// Checks that a command has the same outcome on the follower as on the leader.
    pub(crate) fn replicate(&mut self, command: &Command, outcome: &Outcome) -> Result<(), String> {
        let Some(follower) = &mut self.follower else { return Ok(()) };
        if apply(follower, &Command::decode(&command.encode()).unwrap()).outcome == *outcome {
            return Ok(());
        }
        Err(format!("a follower in {} diverges\n{command:?}", follower.region()))
    }
}
