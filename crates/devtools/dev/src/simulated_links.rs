//! Simulated links between Regions, with delay, jitter and loss, for demonstrations and benchmarks
//! on one machine.
//!
//! Always true: messages within a Region are not delayed, and the random numbers of one direction
//! depend on the seed only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fastrand::Rng;
use meridian_faults::Faults;
use meridian_faults::links::{LinkConditions, MessageDelay, sleep_exactly};
use meridian_model::{NodeName, Region};
use meridian_system::fault_gate::{FaultGate, MessageDropped};
use parking_lot::{Mutex, MutexGuard};

/// Counters for the messages between Regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkCounts {
    /// Messages that passed without a loss.
    pub passed: u64,
    /// Total delay of these messages.
    pub held: Duration,
    /// Messages that were lost at least once.
    pub retransmitted: u64,
    /// Messages that broke their connection.
    pub broken: u64,
}

impl LinkCounts {
    /// Returns the measured mean one-way time of messages that were not lost.
    #[must_use]
    pub fn mean_one_way(&self) -> Option<Duration> {
        u32::try_from(self.passed).ok().and_then(|passed| self.held.checked_div(passed))
    }
}

/// Links between the Regions of this process: delays every message from one Region to another.
#[derive(Debug)]
pub struct SimulatedLinks {
    conditions: LinkConditions,
    /// The directions that have other conditions.
    exceptions: BTreeMap<(Region, Region), LinkConditions>,
    seed: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    draws: BTreeMap<(Region, Region), Rng>,
    cut_off: BTreeSet<Region>,
    counts: LinkCounts,
}

impl SimulatedLinks {
    /// Returns links with equal conditions; `seed` determines jitter and losses.
    #[must_use]
    pub fn new(conditions: LinkConditions, seed: u64) -> Self {
        Self { conditions, exceptions: BTreeMap::new(), seed, state: Mutex::default() }
    }

    /// Gives one pair of Regions other conditions, in both directions.
    pub fn set_pair(&mut self, [first, second]: [Region; 2], conditions: LinkConditions) {
        self.exceptions.insert((first.clone(), second.clone()), conditions);
        self.exceptions.insert((second, first), conditions);
    }

    /// Returns the conditions for messages from one Region to another.
    #[must_use]
    pub fn conditions(&self, from: &Region, to: &Region) -> LinkConditions {
        self.exceptions.get(&(from.clone(), to.clone())).copied().unwrap_or(self.conditions)
    }

    /// Disconnects a Region from all others, in both directions.
    pub fn disconnect(&self, region: &Region) {
        self.state().cut_off.insert(region.clone());
    }

    /// Connects a Region to the others again.
    pub fn reconnect(&self, region: &Region) {
        self.state().cut_off.remove(region);
    }

    /// Returns the counters.
    #[must_use]
    pub fn counts(&self) -> LinkCounts {
        self.state().counts
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn draw(&self, from: &Region, to: &Region) -> Result<MessageDelay, MessageDropped> {
        let mut state = self.state();
        if state.cut_off.contains(from) || state.cut_off.contains(to) {
            return Err(MessageDropped);
        }
        let direction = (from.clone(), to.clone());
        let draws = state
            .draws
            .entry(direction)
            .or_insert_with_key(|(from, to)| draws_of(self.seed, from, to));
        let hold = self.conditions(from, to).draw(draws);
        state.counts.broken += u64::from(hold.is_err());
        hold
    }

    /// Counts a delivered message. A message is lost if one of the Regions was disconnected
    /// meanwhile.
    fn arrive(
        &self,
        from: &Region,
        to: &Region,
        hold: MessageDelay,
        took: Duration,
    ) -> Result<(), MessageDropped> {
        let mut state = self.state();
        if state.cut_off.contains(from) || state.cut_off.contains(to) {
            return Err(MessageDropped);
        }
        if hold.losses == 0 {
            state.counts.passed += 1;
            state.counts.held += took;
        } else {
            state.counts.retransmitted += 1;
        }
        Ok(())
    }
}

#[async_trait]
impl FaultGate for SimulatedLinks {
    async fn pass(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped> {
        let from = &from.region;
        let to = &to.region;
        if from == to {
            return Ok(());
        }
        let started = Instant::now();
        let hold = self.draw(from, to)?;
        if !hold.time.is_zero() {
            sleep_exactly(hold.time).await;
        }
        self.arrive(from, to, hold, started.elapsed())
    }
}

/// The links of `meridian dev`, and the faults of its user.
pub(crate) struct LinksWithFaults {
    pub(crate) links: SimulatedLinks,
    pub(crate) faults: Arc<Faults>,
}

#[async_trait]
impl FaultGate for LinksWithFaults {
    async fn pass(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped> {
        self.links.pass(from, to).await?;
        self.faults.pass(from, to).await
    }
}

/// Returns the random numbers of one direction.
fn draws_of(seed: u64, from: &Region, to: &Region) -> Rng {
    let name = from.as_str().bytes().chain([0]).chain(to.as_str().bytes());
    name.fold(Rng::with_seed(seed), |mut draws, byte| {
        Rng::with_seed(draws.u64(..) ^ u64::from(byte))
    })
}

#[cfg(test)]
mod tests {
    use meridian_model::NodeId;

    use super::*;

    const SEED: u64 = 7;

    fn node(region: &str) -> NodeName {
        NodeName { region: region.parse().expect("a Region"), node: NodeId(1) }
    }

    #[test]
    fn each_direction_has_its_own_numbers() {
        let first = |from, to| draws_of(SEED, &node(from).region, &node(to).region).u64(..);
        assert_eq!(first("us-east-1", "us-west-2"), first("us-east-1", "us-west-2"));
        assert_ne!(first("us-east-1", "us-west-2"), first("us-west-2", "us-east-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_region_that_is_cut_off_neither_sends_nor_hears_until_it_is_joined() {
        let links = SimulatedLinks::new(LinkConditions::delay(Duration::from_millis(50)), SEED);
        let east = node("us-east-1");
        let west = node("us-west-2");
        let europe = node("eu-west-1");
        links.disconnect(&west.region);
        assert_eq!(links.pass(&east, &west).await, Err(MessageDropped));
        assert_eq!(links.pass(&west, &europe).await, Err(MessageDropped));
        assert_eq!(links.pass(&east, &europe).await, Ok(()));
        assert_eq!(links.pass(&west, &west).await, Ok(()), "its own nodes stay connected");
        links.reconnect(&west.region);
        assert_eq!(links.pass(&east, &west).await, Ok(()));
        assert_eq!(links.counts().passed, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_on_the_way_when_a_region_is_cut_off_is_lost() {
        let links = SimulatedLinks::new(LinkConditions::delay(Duration::from_millis(50)), SEED);
        let east = node("us-east-1");
        let west = node("us-west-2");
        let cut = async {
            tokio::time::sleep(Duration::from_millis(10)).await;
            links.disconnect(&west.region);
        };
        let (passed, ()) = tokio::join!(links.pass(&east, &west), cut);
        assert_eq!(passed, Err(MessageDropped));
    }
}
