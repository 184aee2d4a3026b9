//! Tests of nodes that lost their disk. After a restart they get all data from the leader, and vote
//! only after that.

use std::time::Duration;

use meridian_consensus::{Group, Timing};
use meridian_model::NodeId;
use tokio::time::Instant;

use crate::cluster::{Cluster, create_key, create_key_with, deadline, has_key, rows};

/// Keeps few entries in the log, so that a node that lost its data needs a snapshot.
fn hasty_snapshots() -> Timing {
    Timing { snapshot_after_entries: 40, entries_kept: 5, ..Timing::default() }
}

async fn until(
    group: &Group,
    what: &str,
    is_so: impl Fn(&meridian_consensus::GroupStatus) -> bool,
) {
    let until = deadline();
    let mut applied = group.applied();
    while !is_so(&group.status()) {
        assert!(Instant::now() < until, "{what} did not happen: {:?}", group.status());
        // Checks the status again after the next applied entry, or after 20 milliseconds.
        let _ = tokio::time::timeout(Duration::from_millis(20), applied.changed()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_disk_is_sent_a_snapshot_and_votes_again() {
    let mut cluster = Cluster::start_with(3, hasty_snapshots()).await;
    let leader = cluster.settled_leader().await;
    for number in 0..90 {
        // Long rows, so that the snapshot has several blocks.
        cluster.propose(&[leader], &create_key_with(number, "x".repeat(8_000))).await;
    }
    until(&cluster.group(leader), "a snapshot", |status| status.snapshot_index > 40).await;
    let lost = cluster.ids().into_iter().find(|node| *node != leader).unwrap();
    cluster.kill(lost).await;
    std::fs::remove_dir_all(cluster.data(lost)).unwrap();
    let index = cluster.propose(&[leader], &create_key(1_000)).await;
    cluster.restart(lost).await;
    let returned = cluster.group(lost);
    returned.wait_applied(index, deadline()).await.unwrap();
    assert_eq!(rows(&returned), rows(&cluster.group(leader)));
    assert!(
        std::fs::read_dir(cluster.data(lost).join("snapshots")).unwrap().count() > 0,
        "no snapshot was needed"
    );
    until(&returned, "catching up", |status| !status.is_newcomer).await;
    // The remaining nodes need its vote to elect a leader.
    cluster.kill(leader).await;
    cluster.propose(&cluster.ids(), &create_key(1_001)).await;
    cluster.restart(leader).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_data_does_not_vote_before_it_has_caught_up() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let index = cluster.propose(&[leader], &create_key(1)).await;
    let [lost, other] =
        *cluster.ids().into_iter().filter(|node| *node != leader).collect::<Vec<_>>()
    else {
        panic!("three nodes");
    };
    cluster.group(other).wait_applied(index, deadline()).await.unwrap();
    cluster.kill(lost).await;
    std::fs::remove_dir_all(cluster.data(lost)).unwrap();
    cluster.switch.isolate([leader]);
    cluster.restart(lost).await;
    // The two nodes are a majority, but one of them has lost the entries that it had acknowledged.
    let elected =
        tokio::time::timeout(Duration::from_millis(2_500), cluster.leader_among(&[lost, other]))
            .await;
    assert!(elected.is_err(), "{elected:?} was elected by a node that must catch up");
    assert!(cluster.group(lost).status().is_newcomer);
    cluster.switch.isolate([]);
    until(&cluster.group(lost), "catching up", |status| !status.is_newcomer).await;
    assert!(has_key(&cluster.group(lost).state(), 1));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lowest_node_forms_no_second_group_when_it_lost_its_disk() {
    let mut cluster = Cluster::start(3).await;
    let index = cluster.propose(&cluster.ids(), &create_key(1)).await;
    let lowest = NodeId(1);
    cluster.kill(lowest).await;
    std::fs::remove_dir_all(cluster.data(lowest)).unwrap();
    cluster.propose(&cluster.ids(), &create_key(2)).await;
    cluster.restart(lowest).await;
    let group = cluster.group(lowest);
    group.wait_applied(index, deadline()).await.unwrap();
    group.read_barrier(deadline()).await.unwrap();
    assert!(has_key(&group.state(), 1) && has_key(&group.state(), 2));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_snapshot_is_noticed_by_its_receiver_and_written_anew() {
    let mut cluster = Cluster::start_with(3, hasty_snapshots()).await;
    let leader = cluster.settled_leader().await;
    for number in 0..100 {
        cluster.propose(&[leader], &create_key(number)).await;
    }
    until(&cluster.group(leader), "a snapshot", |status| status.snapshot_index > 40).await;
    let lost = cluster.ids().into_iter().find(|node| *node != leader).unwrap();
    cluster.kill(lost).await;
    std::fs::remove_dir_all(cluster.data(lost)).unwrap();
    let snapshots = std::fs::read_dir(cluster.data(leader).join("snapshots")).unwrap();
    for path in snapshots.map(|entry| entry.unwrap().path()) {
        let mut bytes = std::fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&path, bytes).unwrap();
    }
    let index = cluster.propose(&[leader], &create_key(1_000)).await;
    cluster.restart(lost).await;
    cluster.group(lost).wait_applied(index, deadline()).await.unwrap();
    assert_eq!(rows(&cluster.group(lost)), rows(&cluster.group(leader)));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_is_lost_while_its_node_runs_is_written_again_at_the_stop() {
    let mut cluster = Cluster::start_with(1, hasty_snapshots()).await;
    let node = cluster.settled_leader().await;
    for number in 0..50 {
        cluster.propose(&[node], &create_key(number)).await;
    }
    until(&cluster.group(node), "a snapshot", |status| status.snapshot_index > 0).await;
    let files = |cluster: &Cluster| -> Vec<_> {
        let entries = std::fs::read_dir(cluster.data(node).join("snapshots")).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    };
    for is_removed in [false, true] {
        let [file] = &files(&cluster)[..] else { panic!("there must be one snapshot") };
        if is_removed {
            std::fs::remove_file(file).unwrap();
        } else {
            std::fs::write(file, "damaged").unwrap();
        }
        cluster.stop(node).await;
        let [file] = &files(&cluster)[..] else { panic!("there must be a new snapshot") };
        assert!(std::fs::metadata(file).unwrap().len() > 1_000);
        cluster.restart(node).await;
        cluster.group(node).read_barrier(deadline()).await.unwrap();
    }
    cluster.stop_all().await;
}
