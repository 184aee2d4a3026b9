//! Faults of the network between nodes, controlled by a test.
//!
//! A test can *cut*, *delay* or *hold* messages. A cut message is lost, and its sender gets an
//! error at once, as from a refused connection. A held message waits, as if the receiving process
//! were frozen; its sender only notices by its own time limit. Cuts and delays apply to one
//! direction.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use meridian_model::NodeName;
use meridian_system::fault_gate::{FaultGate, MessageDropped};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::Seed;
use crate::place::Place;

/// The network faults of a cluster. All messages between two nodes pass through it, requests and
/// responses alike.
pub struct NetworkFaults {
    rules: watch::Sender<Rules>,
    seed: Seed,
    jitter: Mutex<BTreeMap<(NodeName, NodeName), Seed>>,
}

/// The faults that apply to messages now.
#[derive(Clone, Debug, Default)]
struct Rules {
    cuts: Vec<Direction>,
    delays: Vec<(Direction, Delay)>,
    paused: Vec<Place>,
}

/// One direction: all messages from one part of the cluster to another.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Direction {
    from: Place,
    to: Place,
}

#[derive(Clone, Copy, Debug)]
struct Delay {
    least: Duration,
    jitter: Duration,
}

impl Direction {
    fn matches(&self, from: &NodeName, to: &NodeName) -> bool {
        from != to && self.from.contains(from) && self.to.contains(to)
    }
}

impl Rules {
    fn is_cut(&self, from: &NodeName, to: &NodeName) -> bool {
        self.cuts.iter().any(|way| way.matches(from, to))
    }

    fn is_held(&self, from: &NodeName, to: &NodeName) -> bool {
        from != to && self.paused.iter().any(|place| place.contains(from) || place.contains(to))
    }

    /// Returns the delay of the newest rule that matches.
    fn delay(&self, from: &NodeName, to: &NodeName) -> Option<Delay> {
        self.delays.iter().rev().find(|(way, _)| way.matches(from, to)).map(|(_, delay)| *delay)
    }
}

impl NetworkFaults {
    /// Returns a network without faults. `seed` determines the jitter of later delays.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self {
            rules: watch::Sender::default(),
            seed: seed.derive("switchboard"),
            jitter: Mutex::default(),
        }
    }

    /// Drops all messages between `one` and `other`, in both directions.
    pub fn partition(&self, one: impl Into<Place>, other: impl Into<Place>) {
        let one = one.into();
        let other = other.into();
        self.cut(one.clone(), other.clone());
        self.cut(other, one);
    }

    /// Drops all messages from `from` to `to`.
    pub fn cut(&self, from: impl Into<Place>, to: impl Into<Place>) {
        let way = Direction { from: from.into(), to: to.into() };
        self.rules.send_modify(|rules| rules.cuts.push(way));
    }

    /// Drops all messages to and from the nodes of `place`, including those between these nodes.
    pub fn isolate(&self, place: impl Into<Place>) {
        self.partition(place, Place::Everywhere);
    }

    /// Removes all cuts. Delays and pauses stay.
    pub fn heal(&self) {
        self.rules.send_modify(|rules| rules.cuts.clear());
    }

    /// Delays all messages from `from` to `to` by `least` plus a random time below `jitter`.
    pub fn delay(
        &self,
        from: impl Into<Place>,
        to: impl Into<Place>,
        least: Duration,
        jitter: Duration,
    ) {
        let way = Direction { from: from.into(), to: to.into() };
        self.rules.send_modify(|rules| rules.delays.push((way, Delay { least, jitter })));
    }

    /// Removes all delays. Messages that are already delayed stay delayed.
    pub fn clear_delays(&self) {
        self.rules.send_modify(|rules| rules.delays.clear());
    }

    /// Holds all messages to and from `place` until [`NetworkFaults::resume`].
    pub fn pause(&self, place: impl Into<Place>) {
        let place = place.into();
        self.rules.send_modify(|rules| rules.paused.push(place));
    }

    /// Releases the messages that [`NetworkFaults::pause`] holds.
    pub fn resume(&self, place: impl Into<Place>) {
        let place = place.into();
        self.rules.send_modify(|rules| rules.paused.retain(|paused| *paused != place));
    }

    fn time(&self, delay: Delay, from: &NodeName, to: &NodeName) -> Duration {
        let Some(bound) = u64::try_from(delay.jitter.as_micros()).ok().filter(|bound| *bound > 0)
        else {
            return delay.least;
        };
        let mut jitter = self.jitter();
        let pair = jitter
            .entry((from.clone(), to.clone()))
            .or_insert_with(|| self.seed.derive(&format!("{from}-{to}")));
        delay.least + Duration::from_micros(pair.below(bound))
    }

    fn jitter(&self) -> MutexGuard<'_, BTreeMap<(NodeName, NodeName), Seed>> {
        self.jitter.lock()
    }

    /// Waits while messages from `from` to `to` are held, then returns an error if they are cut.
    async fn wait_until_free(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped> {
        let mut rules = self.rules.subscribe();
        let free =
            rules.wait_for(|rules| !rules.is_held(from, to)).await.map_err(|_| MessageDropped)?;
        if free.is_cut(from, to) { Err(MessageDropped) } else { Ok(()) }
    }
}

impl fmt::Debug for NetworkFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Switchboard").field("rules", &*self.rules.borrow()).finish_non_exhaustive()
    }
}

#[async_trait]
impl FaultGate for NetworkFaults {
    async fn pass(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped> {
        self.wait_until_free(from, to).await?;
        let delay = self.rules.borrow().delay(from, to);
        if let Some(delay) = delay {
            tokio::time::sleep(self.time(delay, from, to)).await;
            // A message that is on its way when the connection is cut is lost too.
            self.wait_until_free(from, to).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::FutureExt;
    use tokio::time::Instant;

    use super::*;
    use crate::place::{node, region};

    fn switchboard() -> NetworkFaults {
        NetworkFaults::new(Seed::new(1))
    }

    #[tokio::test(start_paused = true)]
    async fn cuts_are_one_way_and_heal() {
        let east = region("us-east-1");
        let west = region("us-west-2");
        let a = node(&east, 1);
        let b = node(&west, 1);
        let c = node(&east, 2);
        let board = switchboard();
        board.cut(&east, &west);
        assert_eq!(board.pass(&a, &b).await, Err(MessageDropped));
        assert_eq!(board.pass(&b, &a).await, Ok(()));
        assert_eq!(board.pass(&a, &c).await, Ok(()));
        board.isolate(&c);
        assert_eq!(board.pass(&a, &c).await, Err(MessageDropped));
        assert_eq!(board.pass(&b, &c).await, Err(MessageDropped));
        assert_eq!(board.pass(&c, &c).await, Ok(()));
        board.heal();
        assert_eq!(board.pass(&a, &b).await, Ok(()));
        assert_eq!(board.pass(&c, &b).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn delays_follow_from_the_seed_and_stay_in_their_bounds() {
        let east = region("us-east-1");
        let a = node(&east, 1);
        let b = node(&east, 2);
        let least = Duration::from_millis(10);
        let jitter = Duration::from_millis(5);
        let mut runs = Vec::new();
        for _ in 0..2 {
            let board = switchboard();
            board.delay(&a, &b, least, jitter);
            let mut times = Vec::new();
            for _ in 0..20 {
                let start = Instant::now();
                board.pass(&a, &b).await.expect("not cut");
                times.push(start.elapsed());
            }
            assert!(times.iter().all(|time| (least..=least + jitter).contains(time)), "{times:?}");
            assert!(times.iter().any(|time| time != &times[0]), "{times:?}");
            assert_eq!(
                board.pass(&b, &a).now_or_never(),
                Some(Ok(())),
                "the other direction is not delayed"
            );
            runs.push(times);
        }
        assert_eq!(runs[0], runs[1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_under_way_is_lost_when_the_line_is_cut() {
        let east = region("us-east-1");
        let a = node(&east, 1);
        let b = node(&east, 2);
        let board = Arc::new(switchboard());
        board.delay(&a, &b, Duration::from_secs(1), Duration::ZERO);
        let sending = Arc::clone(&board);
        let ends = (a.clone(), b);
        let message = tokio::spawn(async move { sending.pass(&ends.0, &ends.1).await });
        tokio::time::advance(Duration::from_millis(500)).await;
        board.isolate(&a);
        assert_eq!(message.await.expect("no panic"), Err(MessageDropped));
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_node_holds_messages_until_it_goes_on() {
        let east = region("us-east-1");
        let a = node(&east, 1);
        let b = node(&east, 2);
        let board = switchboard();
        board.pause(&b);
        let mut message = std::pin::pin!(board.pass(&a, &b));
        assert_eq!(message.as_mut().now_or_never(), None);
        assert_eq!(board.pass(&b, &a).now_or_never(), None);
        board.resume(&b);
        assert_eq!(message.now_or_never(), Some(Ok(())));
    }
}
