//! The first contact of a node with the other Regions. They may have deleted access keys while it
//! was down, have removed its Region, or know that its data is outdated. So the node is not ready
//! before it has tried.

use std::time::Duration;

use futures::future::join_all;
use meridian_model::Region;

use crate::node::Readiness;
use crate::scheduler::Scheduler;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A Region that is down, or has very many changes, delays the start by at most this time.
const WAIT_MAX: Duration = Duration::from_secs(3);

impl Scheduler {
    pub(super) async fn greet_at_start(&self) {
        while !(Readiness { has_greeted: true, is_removed: false, ..self.node.readiness() })
            .is_ready()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.node.relink().await;
        let regions = self.node.cluster_regions().regions;
        let greetings = join_all(regions.iter().map(|region| self.catch_up_with(region)));
        // The survey meets the nodes of this Region that were restored meanwhile.
        let survey = self.node.group().survey();
        let tried = async { tokio::join!(greetings, survey, self.check_membership()) };
        let _ = tokio::time::timeout(WAIT_MAX, tried).await; // Regions fail independently
        self.node.set_greeted();
    }

    async fn catch_up_with(&self, region: &Region) {
        let Some(links) = self.node.replicator() else { return };
        let last_applied = || self.node.state().cursor(region).last_applied;
        let mut applied = self.node.group().applied();
        while let Some(greeting) = links.greet(region, |_| true).await {
            // A Region that never had a message has nothing that could be outdated.
            if last_applied() == 0 {
                return;
            }
            while last_applied() < greeting.last_sent && applied.changed().await.is_ok() {}
            if !greeting.has_more_pages {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
