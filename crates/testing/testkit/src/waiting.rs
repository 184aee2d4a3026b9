//! Functions that wait for a leader or a state. They wait on watch channels, never by sleeping, and
//! always have a time limit.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_all};
use meridian_consensus::Leadership;
use meridian_model::{ErrorCode, NodeName, Region, ServiceError};
use meridian_state::RegionState;
use tokio::time::{Instant, timeout, timeout_at};

use crate::cluster::Cluster;
use crate::place::Place;

/// Time limit of every wait. Long enough for a busy machine, so that only a failing test reaches
/// it.
pub const WAIT_MAX: Duration = Duration::from_secs(30);

impl Cluster {
    /// Waits until `region` has a leader and returns it.
    ///
    /// # Panics
    /// If no node becomes the leader in time.
    pub async fn await_leader(&self, region: &Region) -> NodeName {
        self.await_leader_among(&self.running(region)).await
    }

    /// Waits until one of `nodes` is the leader and returns it.
    ///
    /// # Panics
    /// If no node becomes the leader in time.
    pub async fn await_leader_among(&self, nodes: &[NodeName]) -> NodeName {
        let leads = |standing: &Leadership| standing.is_leader;
        let waits = nodes.iter().map(|name| {
            let mut leadership = self.group(name).leadership();
            Box::pin(async move { leadership.wait_for(leads).await.is_ok().then(|| name.clone()) })
        });
        let led = timeout(WAIT_MAX, select_all(waits)).await;
        let (leader, ..) =
            led.unwrap_or_else(|_| panic!("none of {nodes:?} leads within {WAIT_MAX:?}"));
        leader.expect("a running node keeps its watch open")
    }

    /// Waits until all `nodes` report the same leader, and returns it.
    ///
    /// # Panics
    /// If they do not agree in time.
    pub async fn await_common_leader(&self, nodes: &[NodeName]) -> NodeName {
        let until = Instant::now() + WAIT_MAX;
        loop {
            let mut watches: Vec<_> =
                nodes.iter().map(|name| self.group(name).leadership()).collect();
            let known: Vec<_> =
                watches.iter_mut().map(|watch| watch.borrow_and_update().leader).collect();
            let agreed =
                nodes.iter().find(|name| known.iter().all(|leader| *leader == Some(name.node)));
            if let Some(leader) = agreed {
                return leader.clone();
            }
            let changes = watches.iter_mut().map(|watch| Box::pin(watch.changed()));
            let heard = timeout_at(until, select_all(changes)).await;
            assert!(
                heard.is_ok(),
                "{nodes:?} agree on a leader within {WAIT_MAX:?}; they know {known:?}"
            );
        }
    }

    /// Waits until the state of every running node of `place` satisfies `expected`. `what`
    /// describes the expected state in the message of a failure.
    ///
    /// # Panics
    /// If this takes longer than [`WAIT_MAX`].
    pub async fn await_state(
        &self,
        place: impl Into<Place>,
        what: &str,
        expected: impl Fn(&RegionState) -> bool,
    ) {
        let expected = &expected;
        let waits = self
            .running(place)
            .into_iter()
            .map(|name| self.await_state_of_node(name, what, expected));
        join_all(waits).await;
    }

    async fn await_state_of_node(
        &self,
        name: NodeName,
        what: &str,
        expected: impl Fn(&RegionState) -> bool,
    ) {
        let group = self.group(&name);
        let mut applied = group.applied();
        let until = Instant::now() + WAIT_MAX;
        loop {
            applied.borrow_and_update();
            if expected(&group.state()) {
                return;
            }
            let changed = timeout_at(until, applied.changed()).await;
            assert!(
                matches!(changed, Ok(Ok(()))),
                "{name} stopped, or did not reach this state within {WAIT_MAX:?}: {what}"
            );
        }
    }

    /// Waits until every running node of `region` has applied all changes that were acknowledged
    /// before the call.
    ///
    /// # Panics
    /// If a node cannot do so in time.
    pub async fn await_current(&self, region: &Region) {
        let until = Instant::now() + WAIT_MAX;
        let barriers = self.running(region).into_iter().map(|name| async move {
            let current = self.group(&name).read_barrier(until).await;
            current.unwrap_or_else(|error| panic!("{name} does not catch up: {error}"));
        });
        join_all(barriers).await;
    }

    /// Waits until all outboxes are empty: no message is on its way to another Region, or to the
    /// audit trail of its own Region.
    ///
    /// # Panics
    /// If this takes longer than [`WAIT_MAX`].
    pub async fn await_empty_outboxes(&self) {
        let regions = self.regions();
        let is_empty = |state: &RegionState| {
            regions.iter().all(|region| state.outbox_for(region).next().is_none())
        };
        self.await_state(Place::Everywhere, "every outbox is empty", is_empty).await;
    }

    /// Returns the newest state of a running node.
    #[must_use]
    pub fn state(&self, name: &NodeName) -> Arc<RegionState> {
        self.group(name).state()
    }

    /// Asserts that all running nodes of `region` have the same rows, byte for byte, and returns
    /// the number of rows.
    ///
    /// # Panics
    /// If their rows still differ after [`WAIT_MAX`].
    pub async fn assert_equal_rows(&self, region: &Region) -> usize {
        let nodes = self.running(region);
        let until = Instant::now() + WAIT_MAX;
        loop {
            self.await_current(region).await;
            let rows: Vec<Vec<_>> =
                nodes.iter().map(|name| self.state(name).rows().collect()).collect();
            if rows.iter().all(|of_node| of_node == &rows[0]) {
                return rows[0].len();
            }
            // A command of a link or of the scheduler may be applied between two reads, so one
            // difference proves nothing.
            let indexes: Vec<u64> =
                nodes.iter().map(|name| *self.group(name).applied().borrow()).collect();
            assert!(Instant::now() < until, "{nodes:?} at {indexes:?} hold different rows");
        }
    }
}

/// Repeats `attempt` until its result is not a retryable error.
///
/// # Panics
/// If all attempts fail until [`WAIT_MAX`] has passed.
///
/// # Errors
/// The first error that is not retryable.
pub async fn retry<T, F>(mut attempt: impl FnMut() -> F) -> Result<T, ServiceError>
where
    F: Future<Output = Result<T, ServiceError>>,
{
    let until = Instant::now() + WAIT_MAX;
    loop {
        match attempt().await {
            Err(error) if error.is_retryable() => {
                assert!(
                    Instant::now() < until,
                    "still refused after {WAIT_MAX:?}: {}: {error}",
                    error.code
                );
                tokio::task::yield_now().await;
            }
            outcome => return outcome,
        }
    }
}

/// Asserts that `outcome` is the error `code`.
///
/// # Panics
/// If it is a success or another error.
#[track_caller]
pub fn assert_refused<T>(outcome: Result<T, ServiceError>, code: ErrorCode) {
    match outcome {
        Ok(_) => panic!("not refused; expected {code}"),
        Err(error) => assert_eq!(error.code, code, "{error}"),
    }
}
