//! The values of the gauges of a node's links.
//!
//! Always true: only the leader of a Region exports gauges, because other nodes have no links.

use meridian_model::Timestamp;
use meridian_state::RegionState;

use crate::link::context::{Link, LinkContext};
use crate::link::gauges::{LinkLabels, ReadLinks, Reading};

impl ReadLinks for LinkContext {
    fn readings(&self) -> Vec<Reading> {
        if !self.is_leader() {
            return Vec::new();
        }
        let state = self.local.state();
        let now = self.clock.now();
        self.links().values().map(|link| reading(self, link, &state, now)).collect()
    }
}

fn reading(site: &LinkContext, link: &Link, state: &RegionState, now: Timestamp) -> Reading {
    let status = link.status_watch.status(&link.peer, state);
    let health = state.link_health(&link.peer);
    let labels = |from: &str, to: &str| LinkLabels {
        node: site.name.node.0,
        from: from.into(),
        to: to.into(),
    };
    let here = site.region().as_str();
    let there = link.peer.as_str();
    let oldest = state.outbox_after(&link.peer, status.outgoing.last_acked).next();
    let age = |since: Timestamp| now.since(since).as_secs_f64();
    let round_trip = status.outgoing.round_trip.filter(|_| status.outgoing.connected);
    Reading {
        outgoing: labels(here, there),
        incoming: labels(there, here),
        connected: status.outgoing.connected.into(),
        outbox: count(status.outbox),
        digests_compared: count(health.compared),
        differing_keys: count(health.differing_keys),
        differing_identities: count(health.differing_identities),
        outbox_trims: count(health.trims),
        round_trip: round_trip.map(|round_trip| round_trip.as_secs_f64()),
        unacknowledged: oldest.map_or(0.0, |row| age(row.committed_at)),
        behind: status.incoming.complete_as_of.map(age),
    }
}

fn count(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
