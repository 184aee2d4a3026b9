//! Tests of nodes that run on an old copy of their data. They lack entries that they had
//! acknowledged, and must not elect a leader that also lacks them.

use std::path::Path;
use std::time::Duration;

use meridian_consensus::Group;
use meridian_model::NodeId;
use tokio::time::Instant;

use crate::cluster::{Cluster, create_key, deadline, has_key};

/// Replaces the data of a stopped node with `copy`.
fn restore(copy: &Path, data: &Path) {
    std::fs::remove_dir_all(data).unwrap();
    copy_folder(copy, data);
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

async fn until_it_votes(group: &Group) {
    let until = deadline();
    let mut applied = group.applied();
    while group.status().is_newcomer {
        assert!(Instant::now() < until, "{:?}", group.status());
        let _ = tokio::time::timeout(Duration::from_millis(20), applied.changed()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_on_an_old_copy_does_not_elect_a_leader_without_its_acknowledged_entries() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let index = cluster.propose(&[leader], &create_key(1)).await;
    let [copied, behind] =
        *cluster.ids().into_iter().filter(|node| *node != leader).collect::<Vec<_>>()
    else {
        panic!("three nodes");
    };
    for node in [copied, behind] {
        cluster.group(node).wait_applied(index, deadline()).await.unwrap();
    }
    let copy = tempfile::tempdir().unwrap();
    cluster.kill(copied).await;
    copy_folder(&cluster.data(copied), copy.path());
    cluster.restart(copied).await;
    // The next entry is acknowledged by the leader and by the node whose data is replaced below.
    // The third node does not receive it.
    cluster.switch.isolate([behind]);
    let index = cluster.propose(&[leader], &create_key(2)).await;
    cluster.group(copied).wait_applied(index, deadline()).await.unwrap();
    cluster.kill(copied).await;
    restore(copy.path(), &cluster.data(copied));
    cluster.switch.isolate([leader]);
    cluster.restart(copied).await;
    let elected =
        tokio::time::timeout(Duration::from_millis(2_500), cluster.leader_among(&[copied, behind]))
            .await;
    assert!(elected.is_err(), "{elected:?} was elected without an acknowledged entry");
    cluster.switch.isolate([]);
    until_it_votes(&cluster.group(copied)).await;
    assert!(has_key(&cluster.group(copied).state(), 2));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_whose_nodes_all_moved_to_other_disks_finds_a_leader() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose(&cluster.ids(), &create_key(1)).await;
    let nodes = cluster.ids();
    for node in &nodes {
        cluster.kill(*node).await;
        let copy = tempfile::tempdir().unwrap();
        copy_folder(&cluster.data(*node), copy.path());
        restore(copy.path(), &cluster.data(*node));
    }
    for node in &nodes {
        cluster.restart(*node).await;
    }
    cluster.propose(&nodes, &create_key(2)).await;
    for node in &nodes {
        until_it_votes(&cluster.group(*node)).await;
    }
    assert!(has_key(&cluster.group(NodeId(1)).state(), 1));
    cluster.stop_all().await;
}
