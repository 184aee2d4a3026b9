//! The first contact of a node with the other Regions. They may have deleted access keys while it
//! was down, have removed its Region, or know that its data is outdated. So the node is not ready
//! before it has tried.

use std::time::Duration;

use futures::future::join_all;
use meridian_model::Region;
use meridian_replication::NoGreeting;
use meridian_system::pace::poll_pause;
use tokio::time::{Instant, timeout};

use crate::node::Readiness;
use crate::scheduler::Scheduler;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A Region that is down, or has very many changes, delays the start by at most this time.
const WAIT_MAX: Duration = Duration::from_secs(3);

impl Scheduler {
    pub(super) async fn greet_at_start(&self) {
        // A new cluster can take a while to link its Regions, but has no data that is outdated.
        let has_earlier_data = self.node.state().began_at().is_some();
        while !(Readiness { has_greeted: true, is_removed: false, ..self.node.readiness() })
            .is_ready()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.node.relink().await;
        // The survey meets the nodes of this Region that were restored meanwhile.
        let checks = async { tokio::join!(self.node.group().survey(), self.check_membership()) };
        let first_work = timeout(WAIT_MAX, self.await_first_work());
        let (missed, ..) = tokio::join!(self.catch_up(), timeout(WAIT_MAX, checks), first_work);
        if has_earlier_data && !missed.is_empty() {
            // Regions fail independently, so the node can't insist on an answer.
            let regions = missed.iter().map(Region::as_str).collect::<Vec<_>>().join(", ");
            tracing::warn!(regions, "serving requests before catching up with other Regions");
        }
        self.node.set_greeted();
    }

    /// Waits until a new Region has done its first work, which ends with the tracking of usage.
    /// Before that, it would refuse the access key of the first administrator.
    async fn await_first_work(&self) {
        let mut applied = self.node.group().applied();
        // This fails only when the node stops.
        let _ = applied.wait_for(|_| self.node.state().usage_tracked_since().is_some()).await;
    }

    /// Returns the Regions whose changes may still be missing afterwards.
    async fn catch_up(&self) -> Vec<Region> {
        let own = self.node.state().region().clone();
        let others = self.node.cluster_regions().regions.into_iter().filter(|it| *it != own);
        let attempts = others.map(|region| async move {
            let has_caught_up = timeout(WAIT_MAX, self.catch_up_with(&region)).await == Ok(true);
            (!has_caught_up && !self.is_new_to(&region)).then_some(region)
        });
        join_all(attempts).await.into_iter().flatten().collect()
    }

    /// Returns false if the other Region is down, or refuses this one.
    async fn catch_up_with(&self, region: &Region) -> bool {
        let Some(links) = self.node.replicator() else { return false };
        let last_applied = || self.node.state().cursor(region).last_applied;
        let mut applied = self.node.group().applied();
        let started = Instant::now();
        loop {
            let greeting = links.greet(region, |_| true).await;
            if self.is_new_to(region) {
                return true;
            }
            match greeting {
                // The groups aren't linked. After a plain restore, they will be in a moment.
                Ok(greeting) if greeting.last_sent == 0 => {
                    if self.node.state().proven_restore().is_none() {
                        return false;
                    }
                    tokio::time::sleep(poll_pause(started.elapsed(), RETRY_INTERVAL)).await;
                }
                Ok(greeting) => {
                    while last_applied() < greeting.last_sent && applied.changed().await.is_ok() {}
                    if !greeting.has_more_pages {
                        return true;
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Err(NoGreeting::NotYet) => {
                    tokio::time::sleep(poll_pause(started.elapsed(), RETRY_INTERVAL)).await;
                }
                Err(NoGreeting::Refused) => return false,
            }
        }
    }

    /// A Region that never had a message from `region` has nothing that could be outdated.
    fn is_new_to(&self, region: &Region) -> bool {
        self.node.state().cursor(region).last_applied == 0
    }
}
