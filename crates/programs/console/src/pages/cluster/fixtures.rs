//! Healthy clusters, which tests damage.

use meridian_api_types::admin::RegionStatus;
use meridian_model::{Region, Timestamp};
use serde_json::json;

use super::survey::{Seen, Survey};
use crate::context::Known;

pub(crate) const NOW: Timestamp = Timestamp::from_millis(1_000_000_000);

/// Returns `eu-west-1` for 0, and so on.
pub(crate) fn region(index: usize) -> Region {
    format!("eu-west-{}", index + 1).parse().unwrap()
}

/// Returns Regions of three nodes. The first one is the home of identities.
pub(crate) fn healthy(count: usize) -> Survey {
    let seen = |index| Seen {
        region: region(index),
        answer: Ok(Known { value: status(index, count), old_since: None }),
    };
    Survey { now: NOW, regions: (0..count).map(seen).collect() }
}

impl Survey {
    pub(crate) fn status_mut(&mut self, index: usize) -> &mut RegionStatus {
        &mut self.regions[index].answer.as_mut().unwrap().value
    }

    /// Ends all sessions of a Region with the others.
    pub(crate) fn cut_off(&mut self, index: usize) {
        for own in 0..self.regions.len() {
            let links = self.status_mut(own).links.iter_mut();
            for link in links.filter(|link| own == index || link.peer == region(index)) {
                (link.outgoing.connected, link.incoming.connected) = (false, false);
            }
        }
    }

    /// Also leaves only an old answer of it.
    pub(crate) fn lose(&mut self, index: usize) {
        self.cut_off(index);
        self.regions[index].answer.as_mut().unwrap().old_since = Some(NOW);
    }
}

fn status(index: usize, count: usize) -> RegionStatus {
    let node =
        |node: u64| json!({"node": node, "address": "", "isVoter": true, "lastContactMs": 0});
    let link = |peer: usize| {
        json!({
            "peer": region(peer),
            "outbox": 0,
            "peerNodes": [1, 2, 3],
            "outgoing": {"connected": true, "lastAcked": 0, "inFlight": 0, "roundTripMs": 120},
            "incoming": {
                "connected": true, "lastApplied": 0, "refused": {}, "duplicates": 0,
                "lag": {"samples": 1, "meanMs": 60, "p50Ms": 60, "p99Ms": 60},
            },
            "health": {"compared": 0, "differingKeys": 0, "differingIdentities": 0, "trims": 0},
        })
    };
    let links: Vec<_> = (0..count).filter(|peer| *peer != index).map(link).collect();
    let empty = json!({"count": 0, "first": []});
    let status = json!({
        "region": region(index), "answeredBy": 1, "leader": 1, "term": 1, "keys": 0,
        "identityHome": region(0), "nodes": [node(1), node(2), node(3)], "links": links,
        "pendingPrimaries": empty, "pendingRotations": empty, "reservedReplicas": empty,
        "replicasOf": {}, "lostChanges": empty, "lostIdentities": empty,
    });
    serde_json::from_value(status).unwrap()
}
