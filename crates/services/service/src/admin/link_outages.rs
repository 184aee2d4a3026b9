//! How long the links with other Regions have been down.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::Region;
use meridian_replication::{LinkStatus, Replicator};
use tokio::time::Instant;

use crate::admin::Admin;

/// An election in either Region interrupts a link for less than this.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// The Regions with which a link is down, each with the time when that was first seen.
#[derive(Debug, Default)]
pub(super) struct LinkOutages(BTreeMap<Region, Instant>);

impl LinkOutages {
    fn update(&mut self, down: impl Iterator<Item = Region>, now: Instant) {
        let with_start = |peer: Region| {
            let since = self.0.get(&peer).copied().unwrap_or(now);
            (peer, since)
        };
        self.0 = down.map(with_start).collect();
    }

    fn lasting(&self, now: Instant) -> Vec<Region> {
        let lasting = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= OUTAGE_MAX);
        lasting.map(|(peer, _)| peer.clone()).collect()
    }
}

impl Admin {
    /// Looks at the links, and returns the Regions with which one stays down in either direction.
    pub(super) fn observe_links(&self) -> Vec<Region> {
        // Only the leader has links, so a new leader begins to count when it is elected.
        let replicator = self.node.replicator().filter(|_| self.node.is_leader());
        let links = replicator.map(Replicator::status).unwrap_or_default();
        let is_down = |link: &LinkStatus| !link.outgoing.connected || !link.incoming.connected;
        let now = Instant::now();
        let mut outages = self.link_outages.lock();
        outages.update(links.into_iter().filter(is_down).map(|link| link.peer), now);
        outages.lasting(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_outage_lasts() {
        let peer: Region = "eu-west-1".parse().unwrap();
        let (mut outages, start) = (LinkOutages::default(), Instant::now());
        for (seconds, is_down, expected) in
            [(0, true, 0), (9, true, 0), (10, true, 1), (11, false, 0), (12, true, 0)]
        {
            let now = start + Duration::from_secs(seconds);
            outages.update(is_down.then(|| peer.clone()).into_iter(), now);
            assert_eq!(outages.lasting(now).len(), expected, "after {seconds} s");
        }
    }
}
