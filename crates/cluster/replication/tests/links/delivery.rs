//! Delivery of committed messages: every Region applies each message once and in order, even after
//! failures.

use std::time::{Duration, Instant};

use meridian_model::Region;
use meridian_replication::wire::{Envelope, LinkFrame, WINDOW_BYTES};
use meridian_replication::{LinkProblem, TransportKeyLimits};
use meridian_state::records::command::ReserveReplica;
use meridian_state::records::groups::DataLoss;
use meridian_state::{Op, RegionState};
use prost::Message as _;

use crate::regions::{Cluster, Plan, RegionOfNodes, WAIT_MAX, region, reserve};
use crate::relay::Relay;

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
const EUROPE: &str = "eu-west-1";

pub(crate) async fn until_connected(from: &RegionOfNodes, to: &str, connected: bool) {
    let mut status = from.replicator().watch_outgoing(&region(to)).expect("linked");
    let waiting = status.wait_for(|status| status.connected == connected);
    tokio::time::timeout(WAIT_MAX, waiting).await.expect("in time").expect("the link exists");
}

pub(crate) async fn replicate(cluster: &Cluster, keys: usize) {
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    let keys: Vec<_> = (0..keys).map(|_| east.create_key()).collect();
    for (key_id, _) in &keys {
        east.reserve(*key_id, WEST);
    }
    for (key_id, material) in &keys {
        let state = west.until_enabled(*key_id).await;
        assert_eq!(west.keeper.material(&state, *key_id)[0].expose(), material.expose());
    }
    west.until_delivered(EAST).await; // its response makes the first Region announce the membership
    east.until_delivered(WEST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_arrives_with_its_material_and_every_region_knows_the_set() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1), (EUROPE, 1)]).start().await;
    let east = cluster.region(EAST);
    let (key_id, material) = east.create_key();
    east.reserve(key_id, WEST);
    cluster.region(WEST).until_enabled(key_id).await;
    east.reserve(key_id, EUROPE);
    cluster.region(EUROPE).until_enabled(key_id).await;

    let all_regions: Vec<Region> = [EUROPE, EAST, WEST].map(region).to_vec();
    for here in cluster.regions.values() {
        let state = here
            .log
            .until("the whole set", |state| {
                let Some(set) = state.key(key_id).and_then(|key| key.multi_region.clone()) else {
                    return false;
                };
                let mut regions: Vec<Region> = set.regions().cloned().collect();
                regions.sort();
                regions == all_regions && set.primary == region(EAST)
            })
            .await;
        assert_eq!(here.keeper.material(&state, key_id)[0].expose(), material.expose());
    }
    for (from, to) in [(EAST, WEST), (EAST, EUROPE), (WEST, EAST), (EUROPE, EAST)] {
        cluster.region(from).until_delivered(to).await;
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_on_the_wire_or_in_a_row_holds_the_material() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    let (relay, address, server) = Relay::start(&plan.ca, &region(EAST), &region(WEST)).await;
    plan.detours.push((region(EAST), region(WEST), address));
    let cluster = plan.start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    relay.set_target(&west.nodes[0].name, west.nodes[0].address);
    let (key_id, material) = east.create_key();
    east.reserve(key_id, WEST);
    let there = west.until_enabled(key_id).await;
    east.until_delivered(WEST).await;

    let bytes = &material.expose()[1..]; // without the first byte, which is the type
    let holds = |haystack: &[u8], needle: &[u8]| {
        haystack.windows(needle.len()).any(|window| window == needle)
    };
    let frames = relay.seen();
    // Hello, Welcome, an envelope, an Ack, heartbeats
    assert!(frames.len() >= 5, "{}", frames.len());
    assert!(frames.iter().any(|frame| holds(frame, EAST.as_bytes())), "the search itself works");
    for part in bytes.chunks(8) {
        assert!(!frames.iter().any(|frame| holds(frame, part)));
        for (_, row) in there.rows().chain(east.log.state().rows()) {
            assert!(!holds(&row, part));
        }
    }
    cluster.shutdown().await;
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healed_partition_delivers_what_was_committed_meanwhile() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    until_connected(east, WEST, true).await;
    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    let status = &east.replicator().status()[0];
    assert_eq!((status.outbox, status.outgoing.connected), (2, false));
    assert!(status.waiting_since.is_some());
    assert!(west.log.state().key(key_id).is_none());

    cluster.gate.heal();
    west.until_enabled(key_id).await;
    east.until_delivered(WEST).await;
    assert_eq!(east.replicator().status()[0].outbox, 0);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn either_leader_may_change_at_any_time() {
    let cluster = Plan::of(&[(EAST, 3), (WEST, 3)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    for term in 2..=7 {
        let (key_id, _) = east.create_key();
        east.reserve(key_id, WEST);
        if term % 2 == 0 {
            west.set_leader(term % 3 + 1, term);
        } else {
            east.set_leader(term % 3 + 1, term);
        }
        west.until_enabled(key_id).await;
    }
    west.until_delivered(EAST).await; // its response makes the first Region announce the membership
    east.until_delivered(WEST).await;
    let cursor = (east.log.state().cursor(&region(WEST)), west.log.state().cursor(&region(EAST)));
    assert_eq!(cursor.0.last_sent, cursor.1.last_applied);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_in_flight_is_bounded_while_the_other_region_does_not_commit() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    // A session that ends on a busy machine would send its envelopes again.
    plan.timing.silence_max = WAIT_MAX;
    let (relay, address, server) = Relay::start(&plan.ca, &region(EAST), &region(WEST)).await;
    plan.detours.push((region(EAST), region(WEST), address));
    let cluster = plan.start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    relay.set_target(&west.nodes[0].name, west.nodes[0].address);
    until_connected(east, WEST, true).await;
    west.log.held.send_replace(true);
    let keys: Vec<_> = (0..100).map(|_| east.create_key().0).collect();
    for key_id in &keys {
        let Op::ReserveReplica(small) = reserve(*key_id, WEST) else { unreachable!() };
        let large = ReserveReplica { description: "x".repeat(WINDOW_BYTES / 75), ..small };
        east.log.commit(Op::ReserveReplica(large)).expect("reserved");
    }
    let bytes = |envelopes: &[Envelope]| -> usize {
        envelopes.iter().map(|envelope| LinkFrame::new(envelope.clone()).encoded_len()).sum()
    };
    let mut envelopes = relay.envelopes();
    let full = envelopes.wait_for(|envelopes| bytes(envelopes) >= WINDOW_BYTES);
    drop(tokio::time::timeout(WAIT_MAX, full).await.expect("in time").expect("the relay exists"));
    // The sender has seen all rows by the time it has sent two more heartbeats.
    let mut status = east.replicator().watch_outgoing(&region(WEST)).expect("linked");
    for _ in 0..2 {
        let before = status.borrow().round_trip;
        drop(status.wait_for(|status| status.round_trip != before).await.expect("linked"));
    }
    let link = &east.replicator().status()[0];
    assert!(link.outgoing.in_flight < 160 && link.outbox == 200, "{link:?}");

    west.log.held.send_replace(false);
    for key_id in &keys {
        west.until_enabled(*key_id).await;
    }
    west.until_delivered(EAST).await;
    east.until_delivered(WEST).await;
    // A replica, its material and the membership per key, each sent once.
    let sent = relay.envelopes().borrow().clone();
    let numbers =
        sent.iter().flat_map(|envelope| (envelope.sequence..).take(envelope.entries().count()));
    assert!(numbers.eq(1..=300));
    cluster.shutdown().await;
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_have_waited_share_one_log_entry() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    let keys: Vec<_> = (0..200).map(|_| east.create_key().0).collect();
    for key_id in &keys {
        east.reserve(*key_id, WEST);
    }
    cluster.gate.heal();
    let west = cluster.region(WEST);
    west.until_enabled(keys[199]).await;
    let sizes: Vec<_> = west.log.arrivals().iter().map(Vec::len).take(2).collect();
    assert_eq!(sizes, [256, 144]);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_hang_do_not_delay_the_search_for_the_leader() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 3)]);
    plan.timing.connect = 2 * WAIT_MAX;
    let cluster = plan.start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    until_connected(east, WEST, true).await;
    *cluster.gate.hanging.lock() = west.nodes[..2].iter().map(|node| node.name.clone()).collect();
    west.set_leader(3, 2);
    replicate(&cluster, 1).await;
    cluster.gate.hanging.lock().clear();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_returns_without_waiting_for_a_handshake_that_the_outage_has_swallowed() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    plan.timing.connect = 2 * WAIT_MAX;
    let cluster = plan.start().await;
    let east = cluster.region(EAST);
    until_connected(east, WEST, true).await;
    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    // By then, a Hello is among the dropped frames.
    let mut dropped = cluster.gate.dropped.subscribe();
    drop(dropped.wait_for(|dropped| *dropped > 10).await.expect("the gate exists"));
    cluster.gate.heal();
    replicate(&cluster, 1).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_is_only_slow_gets_no_further_connections() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    plan.timing.connect = 2 * WAIT_MAX;
    let (relay, address, server) = Relay::start(&plan.ca, &region(EAST), &region(WEST)).await;
    plan.detours.push((region(EAST), region(WEST), address));
    let cluster = plan.start().await;
    let west = cluster.region(WEST);
    // Without a target, the relay holds the handshake for five heartbeats of the opposite link.
    let mut status = west.replicator().watch_outgoing(&region(EAST)).expect("linked");
    for _ in 0..5 {
        let before = status.borrow().round_trip;
        drop(status.wait_for(|status| status.round_trip != before).await.expect("linked"));
    }
    relay.set_target(&west.nodes[0].name, west.nodes[0].address);
    replicate(&cluster, 1).await;
    assert_eq!(relay.greetings(), 0, "each new connection begins with one");
    cluster.shutdown().await;
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_outlive_transport_keys_that_serve_one_envelope() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    plan.timing.transport_keys =
        TransportKeyLimits { envelopes: 1, grace: Duration::ZERO, ..plan.timing.transport_keys };
    let cluster = plan.start().await;
    replicate(&cluster, 10).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transport_keys_are_replaced_without_ending_the_session() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    plan.timing.transport_keys.envelopes = 5;
    plan.timing.transport_keys.lifetime = Duration::from_millis(200);
    let cluster = plan.start().await;
    replicate(&cluster, 40).await;
    assert_eq!(cluster.region(EAST).replicator().status()[0].outgoing.sessions, 1);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sealed_region_takes_nothing_until_it_is_unsealed() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    west.keeper.sealed.send_replace(true);
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    let mut status = east.replicator().watch_outgoing(&region(WEST)).expect("linked");
    let refused = LinkProblem::Refused(meridian_replication::wire::Reason::Sealed);
    let waiting = status.wait_for(|status| status.problem.as_ref() == Some(&refused));
    tokio::time::timeout(WAIT_MAX, waiting).await.expect("in time").expect("the link exists");
    west.keeper.sealed.send_replace(false);
    west.until_enabled(key_id).await;
    cluster.shutdown().await;
}

/// Replicates a key, and returns the number of the last message once both links are idle.
async fn replicate_a_key(east: &RegionOfNodes, west: &RegionOfNodes) -> u64 {
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    west.until_enabled(key_id).await;
    // Each Region answers the other's messages, so wait for a round without a new one.
    let last_sent = || east.log.state().cursor(&region(WEST)).last_sent;
    loop {
        let sent_before = last_sent();
        east.until_delivered(WEST).await;
        west.until_delivered(EAST).await;
        if last_sent() == sent_before {
            return sent_before;
        }
    }
}

async fn until_one_of(east: &RegionOfNodes, problems: &[LinkProblem]) {
    let mut status = east.replicator().watch_outgoing(&region(WEST)).expect("linked");
    let waiting =
        status.wait_for(|status| status.problem.as_ref().is_some_and(|it| problems.contains(it)));
    tokio::time::timeout(WAIT_MAX, waiting).await.expect("in time").expect("the link exists");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_that_lost_state_notices_it() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    let before = east.log.state();
    let applied = replicate_a_key(east, cluster.region(WEST)).await;

    east.log.restore(before);
    east.set_leader(1, 2);

    // The second problem replaces the first as soon as the loss is noted in the state.
    until_one_of(east, &[LinkProblem::LostState { applied, sent: 0 }, LinkProblem::RolledBack])
        .await;
    let is_noted = |state: &RegionState| state.data_loss(&region(WEST)) == Some(DataLoss::Forked);
    east.log.until("a note of the loss", is_noted).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_notices_that_the_receiver_lost_state() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    let before = west.log.state();
    let sent = replicate_a_key(east, west).await;

    west.log.restore(before);
    let (another, _) = east.create_key();
    east.reserve(another, WEST);

    until_one_of(east, &[LinkProblem::PeerLostState { applied: 0, oldest: sent + 1 }]).await;
    cluster.shutdown().await;
}

/// Under ideal conditions, a replica is usable after one one-way delay and two commits. The limit
/// is higher, because the machine may be busy.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_usable_within_three_round_trips_and_four_commits() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    let one_way = Duration::from_millis(40);
    let commit = Duration::from_millis(5);
    *cluster.gate.one_way.lock() = one_way;
    *west.log.commit_takes.lock() = commit;
    until_connected(east, WEST, true).await;
    let mut status = east.replicator().watch_outgoing(&region(WEST)).expect("linked");
    let measured = status.wait_for(|status| status.round_trip.is_some_and(|trip| trip >= one_way));
    tokio::time::timeout(WAIT_MAX, measured).await.expect("in time").expect("the link exists");

    let mut took = Duration::MAX; // the best of five, because the machine may be busy
    for _ in 0..5 {
        let (key_id, _) = east.create_key();
        let start = Instant::now();
        east.reserve(key_id, WEST);
        west.until_enabled(key_id).await;
        took = took.min(start.elapsed());
    }
    println!("usable after {took:?} with {one_way:?} one way and {commit:?} per commit");
    assert!(took >= one_way && took < one_way * 6 + commit * 4, "{took:?}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_is_measured_while_messages_flow_and_while_they_do_not() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let west = cluster.region(WEST);
    replicate(&cluster, 3).await;
    let idle_from = west.replicator().status()[0].incoming.complete_as_of;
    let mut status = west.replicator().watch_incoming(&region(EAST)).expect("linked");
    let beats = status.wait_for(|status| status.complete_as_of > idle_from);
    tokio::time::timeout(WAIT_MAX, beats).await.expect("in time").expect("the link exists");
    let lag = west.replicator().status()[0].incoming.lag;
    // 3 messages for each of 3 keys, and heartbeats; with some tolerance
    assert!(lag.samples >= 7, "{lag:?}");
    assert!(lag.p50 <= lag.p99 && lag.p99 < Duration::from_secs(10), "{lag:?}");
    cluster.shutdown().await;
}
