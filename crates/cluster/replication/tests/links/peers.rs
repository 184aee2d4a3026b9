//! Regions that are added, moved and removed while the others run.

use std::collections::BTreeMap;

use meridian_model::Region;
use meridian_replication::{PeerAddress, PeersChanged};
use tonic::Code;

use crate::delivery::until_connected;
use crate::impostor::Impostor;
use crate::regions::{Cluster, Plan, WAIT_MAX, region};
use crate::relay::Relay;

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
const EUROPE: &str = "eu-west-1";

fn addresses(cluster: &Cluster, of: &[&str]) -> BTreeMap<Region, Vec<PeerAddress>> {
    let nodes = |name: &&str| {
        let nodes = cluster.region(name).nodes.iter();
        let address = |node: &crate::regions::Node| PeerAddress {
            node: node.name.node,
            address: node.address.to_string(),
        };
        (region(name), nodes.map(address).collect())
    };
    of.iter().map(nodes).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_is_removed_and_added_again_while_the_others_go_on() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1), (EUROPE, 1)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    let europe = cluster.region(EUROPE);
    for to in [WEST, EUROPE] {
        until_connected(east, to, true).await;
    }
    let before = east.sessions(WEST);
    let removed =
        east.replicator().set_peers(addresses(&cluster, &[EAST, WEST])).await.expect("valid");
    assert_eq!(removed, PeersChanged { added: vec![], removed: vec![region(EUROPE)] });
    assert_eq!(east.replicator().status().len(), 1);
    assert!(east.replicator().watch_outgoing(&region(EUROPE)).is_none());
    let mut from_east = europe.replicator().watch_incoming(&region(EAST)).expect("linked");
    let ended = from_east.wait_for(|status| !status.connected);
    tokio::time::timeout(WAIT_MAX, ended).await.expect("in time").expect("the link exists");
    // Its nodes are refused now.
    let node = &east.nodes[0];
    let impostor = Impostor::new(&cluster.ca, EUROPE, EAST, (&node.name, node.address));
    let refused = impostor.open(meridian_replication::wire::LinkFrame::new(impostor.hello())).await;
    assert_eq!(refused.err().expect("refused").code(), Code::PermissionDenied);
    // Messages for the removed Region wait, and the other link continues in the same session.
    let (key_id, material) = east.create_key();
    east.reserve(key_id, WEST);
    west.until_enabled(key_id).await;
    east.reserve(key_id, EUROPE);
    assert_eq!(east.sessions(WEST), before);

    let added =
        east.replicator().set_peers(addresses(&cluster, &[WEST, EUROPE])).await.expect("valid");
    assert_eq!(added, PeersChanged { added: vec![region(EUROPE)], removed: vec![] });
    let state = europe.until_enabled(key_id).await;
    assert_eq!(europe.keeper.material(&state, key_id)[0].expose(), material.expose());
    assert_eq!(east.sessions(WEST), before);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_moves_is_found_at_its_new_address() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    until_connected(east, WEST, true).await;
    let (relay, address, server) = Relay::start(&cluster.ca, &region(EAST), &region(WEST)).await;
    relay.set_target(&west.nodes[0].name, west.nodes[0].address);
    let moved = BTreeMap::from([(region(WEST), vec![address])]);
    let changed = east.replicator().set_peers(moved).await.expect("valid");
    assert_eq!(changed, PeersChanged::default());
    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    cluster.gate.heal();
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    west.until_enabled(key_id).await;
    assert!(!relay.envelopes().borrow().is_empty(), "through the new address");

    cluster.shutdown().await;
    server.shutdown().await;
}
