//! Tests of nodes with wrong clocks: the Region uses the time of the majority, and a wrong clock
//! never destroys a key.

use std::time::Duration;

use meridian_consensus::Group;
use meridian_model::{Clock as _, NodeId, Timestamp};
use meridian_state::{Command, Op};
use tokio::time::Instant;

use crate::cluster::{Cluster, MachineClock, create_key, deadline, key_id};

const DAY: Duration = Duration::from_hours(24);

/// Waits until `is_so` holds for the group.
async fn until(group: &Group, what: &str, is_so: impl Fn(&Group) -> bool) {
    let until = deadline();
    let mut applied = group.applied();
    while !is_so(group) {
        assert!(Instant::now() < until, "{what} did not happen");
        let _ = tokio::time::timeout(Duration::from_millis(20), applied.changed()).await;
    }
}

async fn ready(cluster: &Cluster) -> (NodeId, Group) {
    let leader = cluster.settled_leader().await;
    (leader, cluster.group(leader))
}

fn op(group: &Group, op: Op) -> Command {
    Command { at: group.clock().now(), op }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_is_a_month_ahead_deletes_nothing() {
    let mut cluster = Cluster::start(3).await;
    let (leader, group) = ready(&cluster).await;
    group.propose(&create_key(1)).await.unwrap().outcome.unwrap();
    let deletion = Op::ScheduleKeyDeletion { key_id: key_id(1), window_days: 30 };
    group.propose(&op(&group, deletion)).await.unwrap().outcome.unwrap();
    cluster.clocks[&leader].jump(DAY * 31);
    // The command has the time of the leader's own clock, as in the first version.
    let wrong = Command { at: cluster.clocks[&leader].now(), op: Op::Tick };
    group.propose(&wrong).await.unwrap().outcome.unwrap();
    assert!(group.state().key(key_id(1)).is_some());
    assert!(group.state().clock() < MachineClock::START.plus(DAY));
    let ahead = group
        .status()
        .members
        .iter()
        .find(|member| member.node == leader)
        .unwrap()
        .clock_ahead_ms
        .unwrap();
    assert!(ahead.unsigned_abs().abs_diff(31 * 86_400_000) < 60_000, "{ahead}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_whose_clocks_all_jump_holds_deletions_back_and_recovers() {
    let mut cluster = Cluster::start(3).await;
    let (_, group) = ready(&cluster).await;
    group.propose(&create_key(1)).await.unwrap().outcome.unwrap();
    let deletion = Op::ScheduleKeyDeletion { key_id: key_id(1), window_days: 7 };
    group.propose(&op(&group, deletion)).await.unwrap().outcome.unwrap();
    let held = |group: &Group| group.state().deletions_held_until(group.clock().now());
    cluster.clocks.values().for_each(|clock| clock.jump(DAY * 31));
    until(&group, "a hold", |group| held(group).is_some()).await;
    assert!(group.state().clock() > MachineClock::START.plus(DAY * 30));
    group.propose(&op(&group, Op::Tick)).await.unwrap().outcome.unwrap();
    assert!(
        group.state().key(key_id(1)).is_some(),
        "the key is due for deletion, but the deletion must be held back"
    );
    group.propose(&op(&group, Op::CancelKeyDeletion(key_id(1)))).await.unwrap().outcome.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_is_ahead_of_its_nodes_is_set_back() {
    let mut cluster = Cluster::start(3).await;
    cluster.clocks.values().for_each(|clock| clock.jump(DAY * 31));
    let (_, group) = ready(&cluster).await;
    group.propose(&op(&group, Op::Tick)).await.unwrap().outcome.unwrap();
    cluster.stop_all().await;
    let ahead = group.state().clock();
    let started = Instant::now();
    for clock in cluster.clocks.values_mut() {
        *clock = std::sync::Arc::new(MachineClock::new(started));
    }
    for node in (1..=3).map(NodeId) {
        cluster.restart(node).await;
    }
    let group = cluster.group(cluster.leader().await);
    until(&group, "the correction", |group| group.state().clock() < ahead).await;
    let is_near = |time: Timestamp| time < MachineClock::START.plus(DAY);
    assert!(is_near(group.state().clock()));
    cluster.stop_all().await;
}
