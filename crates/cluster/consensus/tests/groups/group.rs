//! Tests of a group of three nodes: elections, proposals, reads on every node, restarts,
//! partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_consensus::{
    Effects, ForwardError, ForwardHandler, Group, ProposeError, Timing, Unavailable,
};
use meridian_model::{NodeId, NodeName};
use meridian_state::records::rows::Row;
use meridian_storage::NodeLog as _;
use tokio::time::Instant;

use crate::cluster::{Cluster, WAIT_MAX, create_key, deadline, has_key, rows};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_on_the_leader_are_read_on_every_node() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.settled_leader().await;
    let index = cluster.propose(&[leader], &create_key(1)).await;
    for node in cluster.ids() {
        let group = cluster.group(node);
        group.wait_applied(index, deadline()).await.unwrap();
        assert!(has_key(&group.state(), 1));
        group.read_barrier(deadline()).await.unwrap();
        assert_eq!(rows(&group), rows(&cluster.group(leader)));
    }
    let follower = cluster.ids().into_iter().find(|node| *node != leader).unwrap();
    let refused = cluster.group(follower).propose(&create_key(2)).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(leader) }));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_barrier_on_a_follower_sees_what_was_acknowledged_before() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let followers: Vec<_> = cluster.ids().into_iter().filter(|node| *node != leader).collect();
    for number in 0..50 {
        cluster.propose(&[leader], &create_key(number)).await;
        let group = cluster.group(followers[usize::from(number % 2 == 0)]);
        group.read_barrier(deadline()).await.unwrap();
        assert!(has_key(&group.state(), number), "key {number}");
    }
    cluster.stop_all().await;
}

struct Echo;

impl ForwardHandler for Echo {
    fn handle<'a>(&'a self, from: &'a NodeName, body: Bytes) -> BoxFuture<'a, Bytes> {
        Box::pin(async move { format!("{from}: {}", String::from_utf8_lossy(&body)).into() })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_forwarded_to_the_leader() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for node in cluster.ids() {
        let group = cluster.group(node);
        let mut leadership = group.leadership();
        let known = leadership.wait_for(|now| now.leader == Some(leader));
        tokio::time::timeout(WAIT_MAX, known).await.unwrap().unwrap();
        assert_eq!(
            group.forward(Bytes::from_static(b"hello"), Effects::Any).await,
            Err(ForwardError::NotLeader(leader))
        );
    }
    cluster.group(leader).set_forward_handler(Arc::new(Echo));
    for node in cluster.ids() {
        let answer =
            cluster.group(node).forward(Bytes::from_static(b"hello"), Effects::Any).await.unwrap();
        assert_eq!(answer, format!("us-east-1/{node}: hello"));
    }
    cluster.stop_all().await;
}

/// A handler that returns the request. For requests that begin with "slow", it first waits for a
/// permit.
struct Gate(tokio::sync::Semaphore);

impl ForwardHandler for Gate {
    fn handle<'a>(&'a self, _from: &'a NodeName, body: Bytes) -> BoxFuture<'a, Bytes> {
        Box::pin(async move {
            if body.starts_with(b"slow") {
                drop(self.0.acquire().await);
            }
            body
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_in_one_message_do_not_wait_for_each_other() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let gate = Arc::new(Gate(tokio::sync::Semaphore::new(0)));
    cluster.group(leader).set_forward_handler(Arc::clone(&gate) as Arc<dyn ForwardHandler>);
    let follower = cluster.group(cluster.ids().into_iter().find(|node| *node != leader).unwrap());
    let mut leadership = follower.leadership();
    tokio::time::timeout(WAIT_MAX, leadership.wait_for(|now| now.leader == Some(leader)))
        .await
        .unwrap()
        .unwrap();
    let dispatch = |name: &str, number: u32| {
        let group = follower.clone();
        let body = Bytes::from(format!("{name} {number}"));
        tokio::spawn(async move { (group.forward(body.clone(), Effects::Any).await, body) })
    };
    // More requests than fit into one message. Every seventh is slow.
    let mut slow = Vec::new();
    let mut quick = Vec::new();
    for number in 0..100 {
        if number % 7 == 0 {
            slow.push(dispatch("slow", number));
        } else {
            quick.push(dispatch("quick", number));
        }
    }
    for request in quick {
        let (answer, sent) = tokio::time::timeout(WAIT_MAX, request).await.unwrap().unwrap();
        assert_eq!(answer, Ok(sent));
    }
    assert!(slow.iter().all(|request| !request.is_finished()));
    gate.0.add_permits(slow.len());
    for request in slow {
        let (answer, sent) = tokio::time::timeout(WAIT_MAX, request).await.unwrap().unwrap();
        assert_eq!(answer, Ok(sent));
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_and_catches_up_when_it_returns() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    cluster.propose(&[first], &create_key(1)).await;
    cluster.kill(first).await;
    let killed = Instant::now();
    let index = cluster.propose(&cluster.ids(), &create_key(2)).await;
    println!("writes were accepted again {:?} after the leader was killed", killed.elapsed());
    cluster.restart(first).await;
    let returned = cluster.group(first);
    returned.wait_applied(index, deadline()).await.unwrap();
    assert!(has_key(&returned.state(), 1) && has_key(&returned.state(), 2));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_survives_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start(3).await;
    cluster.settled_leader().await;
    for number in 0..20 {
        cluster.propose(&cluster.ids(), &create_key(number)).await;
    }
    let leader = cluster.group(cluster.leader().await);
    // The leader that is elected after the restart adds a row about itself.
    let lasting_rows = |group: &Group| {
        let mut rows = rows(group);
        rows.retain(|(id, value)| !matches!(Row::decode(id, value), Ok(Row::Tenure(_))));
        rows
    };
    let before = lasting_rows(&leader);
    for node in cluster.ids() {
        cluster.kill(node).await;
    }
    for node in 1..=3 {
        cluster.restart(NodeId(node)).await;
    }
    for node in cluster.ids() {
        let group = cluster.group(node);
        group.read_barrier(deadline()).await.unwrap();
        assert_eq!(lasting_rows(&group), before);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_minority_side_of_a_partition_neither_writes_nor_reads() {
    let mut cluster = Cluster::start(3).await;
    let old = cluster.settled_leader().await;
    cluster.propose(&[old], &create_key(1)).await;
    let majority: Vec<_> = cluster.ids().into_iter().filter(|node| *node != old).collect();
    cluster.switch.isolate([old]);
    let index = cluster.propose(&majority, &create_key(2)).await;
    let soon = Instant::now() + Duration::from_secs(1);
    let refused = cluster.group(old).read_barrier(soon).await;
    assert!(
        matches!(
            refused,
            Err(Unavailable::NoQuorum | Unavailable::NoLeader | Unavailable::Timeout)
        ),
        "{refused:?}"
    );
    assert!(!has_key(&cluster.group(old).state(), 2));
    assert!(cluster.group(old).freshness().is_none_or(|age| age > Duration::from_millis(500)));
    cluster.switch.isolate([]);
    cluster.group(old).wait_applied(index, deadline()).await.unwrap();
    cluster.group(old).read_barrier(deadline()).await.unwrap();
    assert_eq!(rows(&cluster.group(old)), rows(&cluster.group(majority[0])));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_receives_no_messages_is_replaced() {
    let mut cluster = Cluster::start(3).await;
    let deaf = cluster.leader().await;
    let others: Vec<_> = cluster.ids().into_iter().filter(|node| *node != deaf).collect();
    cluster.propose(&[deaf], &create_key(1)).await;
    cluster.switch.drop_messages_to(Some(deaf));
    let index = cluster.propose(&others, &create_key(2)).await;
    cluster.switch.drop_messages_to(None);
    cluster.group(deaf).wait_applied(index, deadline()).await.unwrap();
    cluster.stop_all().await;
}

/// A handler that responds only after `released` was notified.
#[derive(Default)]
struct Stuck {
    asked: tokio::sync::Notify,
    released: tokio::sync::Notify,
}

impl ForwardHandler for Stuck {
    fn handle<'a>(&'a self, _from: &'a NodeName, body: Bytes) -> BoxFuture<'a, Bytes> {
        Box::pin(async move {
            self.asked.notify_one();
            self.released.notified().await;
            body
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_requests_fail_after_the_leader_was_replaced() {
    let never = Duration::from_hours(1);
    let mut cluster = Cluster::start_with(3, Timing { forward: never, ..Timing::default() }).await;
    let leader = cluster.leader().await;
    let stuck = Arc::new(Stuck::default());
    cluster.group(leader).set_forward_handler(Arc::clone(&stuck) as Arc<dyn ForwardHandler>);
    let others: Vec<_> = cluster.ids().into_iter().filter(|node| *node != leader).collect();
    let follower = cluster.group(others[0]);
    let mut leadership = follower.leadership();
    tokio::time::timeout(WAIT_MAX, leadership.wait_for(|now| now.leader == Some(leader)))
        .await
        .unwrap()
        .unwrap();
    let forwarded = tokio::spawn(async move {
        follower.forward(Bytes::from_static(b"request"), Effects::Any).await
    });
    tokio::time::timeout(WAIT_MAX, stuck.asked.notified()).await.unwrap();
    cluster.group(leader).transfer_leadership(Some(others[1])).await.unwrap();
    let answer = tokio::time::timeout(WAIT_MAX, forwarded).await.unwrap().unwrap();
    assert!(
        matches!(&answer, Err(ForwardError::Unknown { node, .. }) if *node == leader),
        "{answer:?}"
    );
    stuck.released.notify_one();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_still_works_gets_more_time_for_a_forwarded_request() {
    let forward = Duration::from_millis(500);
    let mut cluster = Cluster::start_with(3, Timing { forward, ..Timing::default() }).await;
    let leader = cluster.leader().await;
    cluster.group(leader).set_forward_handler(Arc::new(Stuck::default()));
    let follower = cluster.group(cluster.ids().into_iter().find(|node| *node != leader).unwrap());
    follower.read_barrier(deadline()).await.unwrap();

    let sent_at = Instant::now();
    let answer = follower.forward(Bytes::from_static(b"slow"), Effects::Any).await;
    assert!(matches!(answer, Err(ForwardError::Unknown { .. })), "{answer:?}");
    assert!(sent_at.elapsed() >= forward * 3);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_handed_over_on_request_and_on_shutdown() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    cluster.propose(&[first], &create_key(1)).await;
    let second = cluster.ids().into_iter().find(|node| *node != first).unwrap();
    assert_eq!(cluster.group(first).transfer_leadership(Some(second)).await, Ok(second));
    assert!(cluster.group(second).leadership().borrow().is_leader);
    let watched = cluster.ids().into_iter().find(|node| *node != second).unwrap();
    let mut leadership = cluster.group(watched).leadership();
    cluster.stop(second).await;
    let moved = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != second));
    tokio::time::timeout(WAIT_MAX, moved).await.unwrap().unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_the_status_does_not_block_a_change_of_the_leader() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let second = cluster.ids().into_iter().find(|node| *node != first).unwrap();
    let done = Arc::new(AtomicBool::new(false));
    let readers = [first, second].map(|node| {
        let group = cluster.group(node);
        let done = Arc::clone(&done);
        std::thread::spawn(move || {
            while !done.load(Ordering::Relaxed) {
                drop(group.status());
            }
        })
    });
    for round in 0..10 {
        let leader = cluster.leader().await;
        cluster.propose(&cluster.ids(), &create_key(round)).await;
        let next = if leader == first { second } else { first };
        assert_eq!(cluster.group(leader).transfer_leadership(Some(next)).await, Ok(next));
    }
    done.store(true, Ordering::Relaxed);
    for reader in readers {
        reader.join().unwrap();
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_alone_forms_a_group() {
    let mut cluster = Cluster::start(1).await;
    cluster.propose(&cluster.ids(), &create_key(1)).await;
    let group = cluster.group(NodeId(1));
    group.read_barrier(deadline()).await.unwrap();
    assert_eq!(group.freshness().map(|age| age < Duration::from_secs(1)), Some(true));
    cluster.kill(NodeId(1)).await;
    cluster.restart(NodeId(1)).await;
    let group = cluster.group(NodeId(1));
    group.read_barrier(deadline()).await.unwrap();
    assert!(has_key(&group.state(), 1));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_and_removed() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.propose(&[leader], &create_key(1)).await;
    let fourth = NodeId(4);
    let address = cluster.start_new_node(fourth).await;
    let until = deadline();
    while cluster.group(leader).add_member(fourth, address.clone()).await
        != Ok(meridian_model::nodes::Joining::Voter)
    {
        assert!(Instant::now() < until, "the new member does not vote");
        cluster.group(leader).read_barrier(until).await.unwrap();
    }
    let removed =
        cluster.ids().into_iter().find(|node| *node != leader && *node != fourth).unwrap();
    cluster.kill(removed).await;
    cluster.group(leader).remove_member(removed).await.unwrap();
    let index = cluster.propose(&[leader], &create_key(2)).await;
    let group = cluster.group(fourth);
    group.wait_applied(index, deadline()).await.unwrap();
    group.read_barrier(deadline()).await.unwrap();
    assert!(has_key(&group.state(), 1) && has_key(&group.state(), 2));
    let members: Vec<_> =
        group.status().members.iter().map(|member| (member.node, member.is_voter)).collect();
    let expected: Vec<_> = cluster.ids().into_iter().map(|node| (node, true)).collect();
    assert_eq!(members, expected);
    assert_eq!(cluster.group(leader).transfer_leadership(Some(fourth)).await, Ok(fourth));
    cluster.stop_all().await;
}

/// Waits until `group` knows that its state was current after `moment`.
async fn wait_until_fresh(group: &Group, moment: Instant) {
    let until = deadline();
    while group.freshness().is_none_or(|age| age >= moment.elapsed()) {
        assert!(Instant::now() < until, "the node is never fresh: {:?}", group.freshness());
        // There is no notification when the state becomes fresh.
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_knows_how_fresh_it_is() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose(&cluster.ids(), &create_key(1)).await;
    let acknowledged = Instant::now();
    for node in cluster.ids() {
        let group = cluster.group(node);
        wait_until_fresh(&group, acknowledged).await;
        assert!(
            has_key(&group.state(), 1),
            "the state counts as fresh but lacks an acknowledged write"
        );
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_stay_fresh_when_round_trips_take_longer_than_a_heartbeat() {
    // The first entry of a new leader would make them fresh too.
    let without_elections =
        Timing { election_min: WAIT_MAX * 2, election_max: WAIT_MAX * 3, ..Timing::default() };
    let mut cluster = Cluster::start_with(3, without_elections).await;
    cluster.settled_leader().await;
    cluster.switch.delay_messages(cluster.timing.heartbeat * 3 / 5);
    // By then no message from before the delay can be the reason.
    let later = Instant::now() + cluster.timing.heartbeat * 5;
    for node in cluster.ids() {
        wait_until_fresh(&cluster.group(node), later).await;
    }
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_log_fails_stops_and_says_why() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.propose(&[leader], &create_key(1)).await;
    cluster.nodes[&leader].log.close();
    let refused = cluster.group(leader).propose(&create_key(2)).await;
    assert!(matches!(refused, Err(ProposeError::Stopped | ProposeError::Unknown)), "{refused:?}");
    let reason = tokio::time::timeout(WAIT_MAX, cluster.group(leader).stopped()).await.unwrap();
    assert!(
        reason.as_ref().is_some_and(|reason| reason.contains("the log is closed")),
        "{reason:?}"
    );
    let rest: Vec<_> = cluster.ids().into_iter().filter(|node| *node != leader).collect();
    cluster.propose(&rest, &create_key(2)).await;
    cluster.kill(leader).await;
    assert_eq!(
        tokio::time::timeout(WAIT_MAX, cluster.group(rest[0]).read_barrier(deadline()))
            .await
            .unwrap(),
        Ok(())
    );
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_was_cut_off_disturbs_nobody_when_it_returns() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.propose(&[leader], &create_key(1)).await;
    let before = *cluster.group(leader).leadership().borrow();
    let cut_off = cluster.ids().into_iter().find(|node| *node != leader).unwrap();
    cluster.switch.isolate([cut_off]);
    // Long enough for several elections. A fixed wait is necessary to show that the node does not
    // start one.
    tokio::time::sleep(cluster.timing.election_max * 4).await;
    let index = cluster.propose(&[leader], &create_key(2)).await;
    cluster.switch.isolate([]);
    cluster.group(cut_off).wait_applied(index, deadline()).await.unwrap();
    cluster.group(cut_off).read_barrier(deadline()).await.unwrap();
    assert_eq!(
        *cluster.group(leader).leadership().borrow(),
        before,
        "the term grew, or the leader changed"
    );
    cluster.stop_all().await;
}
