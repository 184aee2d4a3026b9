//! Replicas that are offered together with the client's request.

use meridian_model::KeyId;
use meridian_replication::PendingOffer;
use meridian_state::records::messages::Delivered;
use meridian_state::{Op, RegionState};

use crate::delivery::until_connected;
use crate::forgery::RelayedCluster;
use crate::regions::{Cluster, Plan, RegionOfNodes, region, reserve};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

fn offer(east: &RegionOfNodes, request: &'static str) -> (KeyId, PendingOffer) {
    let (key_id, _) = east.create_key();
    let pending = east.replicator().prepare_offer(&region(WEST), request.into()).expect("small");
    let Op::ReserveReplica(replica) = reserve(key_id, WEST) else { unreachable!() };
    east.log.commit(Op::OfferReplica(replica, pending.ticket())).expect("reserved");
    (key_id, pending)
}

/// Waits until the reservation has ended, and checks that nothing of the key has reached the log.
async fn assert_declined(cluster: &Cluster, key_id: KeyId) {
    let has_no_replica = |state: &RegionState| {
        state.key(key_id).unwrap().multi_region.as_ref().unwrap().replicas.is_empty()
    };
    let east = cluster.region(EAST);
    east.log.until("the end of the reservation", has_no_replica).await;
    east.until_delivered(WEST).await;
    let west = &cluster.region(WEST).log;
    assert!(west.state().key(key_id).is_none());
    assert!(!west.arrivals().into_iter().flatten().any(|arrival| {
        matches!(arrival.message, Delivered::Material { reference, .. } if reference.key_id == key_id)
    }));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_allowed_offer_whose_client_still_waits_makes_a_replica() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    let (denied, _waiting) = offer(east, "denied");
    let (allowed, _waiting) = offer(east, "allowed");
    let (empty, _waiting) = offer(east, "");
    let (abandoned, pending) = offer(east, "allowed");
    drop(pending);
    cluster.gate.heal();

    cluster.region(WEST).until_enabled(allowed).await;
    for key_id in [denied, empty, abandoned] {
        assert_declined(&cluster, key_id).await;
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_would_ignore_the_request_gets_no_replica() {
    let middle = RelayedCluster::start().await;
    middle.use_protocol_version_2().await;
    let (key_id, _waiting) = offer(middle.cluster.region(EAST), "allowed");
    assert_declined(&middle.cluster, key_id).await;
    middle.shutdown().await;
}
