//! Finds out when a node that doesn't respond can be reached again.
//!
//! After an outage that loses packets silently, TCP waits for seconds before it tries again. A new
//! connection gets through at once.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

use crate::link::context::LinkContext;
use crate::link::dialer::PeerNode;
use crate::wire;

/// Nothing tells a link that the network is back, so this adds to its lag.
const PROBE_INTERVAL: Duration = Duration::from_millis(150);

/// Keeps opening connections to `peer`, and returns the first one on which it responds.
pub(super) async fn new_connection(site: &LinkContext, peer: &PeerNode) -> PeerNode {
    let mut ticks = interval_at(Instant::now() + PROBE_INTERVAL, PROBE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut probes = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => probes.push(timeout(site.timing.connect, probe(site, peer))),
            Some(result) = probes.next() => {
                if let Ok(Some(connected)) = result {
                    return connected;
                }
            }
        }
    }
}

/// Sends a greeting, because overlapping handshakes would end each other's sessions.
async fn probe(site: &LinkContext, peer: &PeerNode) -> Option<PeerNode> {
    site.gate.pass(&site.name, &peer.name).await.ok()?;
    let connected = peer.with_new_connection(&site.tls);
    let greeting =
        wire::GreetRequest { cluster_id: site.cluster_id.clone(), ..wire::GreetRequest::default() };
    connected.client().greet(greeting).await.ok()?;
    Some(connected)
}
