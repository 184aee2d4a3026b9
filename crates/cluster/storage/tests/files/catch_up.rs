//! Data folders with which a node must catch up before it votes, folders that are refused, and the
//! reset of a node.

use std::path::Path;

use meridian_model::{Partition, Region, Timestamp};
use meridian_state::records::groups::{GroupChange, LINEAGE_FORMAT};
use meridian_state::{Command, Op};
use meridian_storage::raft_types::{Entry, Payload, Proposal, TypeConfig, Vote, log_id};
use meridian_storage::{
    CatchUpReason, Generation, Generations, NodeStorage, Owner, StorageError, reset,
};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine, StorageHelper};
use openraft::type_config::TypeConfigExt;
use tempfile::TempDir;

fn region() -> Region {
    "eu-west-1".parse().unwrap()
}

fn owner(deployment: &str, node: u64) -> Owner {
    Owner { deployment: Some(deployment.into()), region: region(), node: Some(node) }
}

fn open(folder: &Path) -> Result<NodeStorage, StorageError> {
    NodeStorage::open_node(folder, &owner("production", 2), Partition::Aws)
}

/// Starts the node in `folder` and returns the reason why it must catch up.
async fn reason(folder: &Path) -> Option<CatchUpReason> {
    let storage = open(folder).unwrap();
    let reason = storage.handle.newcomer().reason();
    storage.handle.close(true).await;
    reason
}

/// Returns the data of a stopped node that has caught up, with ten entries and a snapshot of them.
async fn prepared() -> TempDir {
    prepared_with(&[]).await
}

/// Returns the same for a group of the deployment "production" that began at this time.
async fn named(began_at: u64) -> TempDir {
    let at = Timestamp::from_millis(began_at);
    let name = GroupChange::NameDeployment("production".to_owned());
    prepared_with(&[Op::RaiseFormat(LINEAGE_FORMAT), name.into()].map(|op| Command { at, op }))
        .await
}

async fn prepared_with(commands: &[Command]) -> TempDir {
    let temp = tempfile::tempdir().unwrap();
    let mut storage = open(&temp.path().join("node")).unwrap();
    assert_eq!(storage.handle.newcomer().reason(), Some(CatchUpReason::Empty));
    storage.handle.newcomer().finish().unwrap();
    storage.log.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    let blanks = std::iter::repeat_n(Payload::Blank, 10 - commands.len());
    let proposals =
        commands.iter().map(|command| Payload::Normal(Proposal(command.encode().into())));
    let entries: Vec<_> = (0..)
        .zip(blanks.chain(proposals))
        .map(|(index, payload)| Entry { log_id: log_id(1, 1, index), payload })
        .collect();
    let (sender, flushed) = TypeConfig::oneshot();
    storage.log.append(entries.clone(), IOFlushed::signal(sender)).await.unwrap();
    flushed.await.unwrap().unwrap();
    storage
        .machine
        .apply(futures::stream::iter(entries.into_iter().map(|entry| Ok((entry, None)))))
        .await
        .unwrap();
    storage.machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    if !commands.is_empty() {
        storage.handle.record_lineage().await.unwrap();
    }
    storage.handle.close(true).await;
    temp
}

/// Copies a folder like `cp -a`: existing files are overwritten, not replaced.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let source = entry.unwrap().path();
        let target = to.join(source.file_name().unwrap());
        if source.is_dir() {
            copy(&source, &target);
        } else {
            std::fs::copy(&source, &target).unwrap();
        }
    }
}

#[tokio::test]
async fn an_empty_log_is_enough_to_make_a_node_catch_up() {
    let temp = prepared().await;
    let node = temp.path().join("node");
    assert_eq!(reason(&node).await, None);
    std::fs::remove_dir_all(node.join("raft")).unwrap();
    let mut storage = open(&node).unwrap();
    assert_eq!(storage.handle.newcomer().reason(), Some(CatchUpReason::Empty));
    // The node starts from the snapshot, and the engine accepts it with the empty log.
    let mut helper = StorageHelper::new(&mut storage.log, &mut storage.machine).with_id(2);
    helper.get_initial_state().await.unwrap();
    assert_eq!(storage.log.get_log_state().await.unwrap().last_log_id, Some(log_id(1, 1, 9)));
    storage.handle.close(true).await;
    assert_eq!(reason(&node).await, Some(CatchUpReason::Empty), "until it has caught up");
}

#[tokio::test]
async fn a_copied_folder_makes_a_node_catch_up() {
    let temp = prepared().await;
    let node = temp.path().join("node");
    let copied = temp.path().join("copy");
    let backup = temp.path().join("backup");
    copy(&node, &copied);
    copy(&node, &backup);
    assert_eq!(reason(&copied).await, Some(CatchUpReason::Copied));
    assert_eq!(reason(&copied).await, Some(CatchUpReason::Copied), "until it has caught up");
    assert_eq!(reason(&node).await, None, "the original folder need not catch up");
    // Copies the backup back into the original folder.
    copy(&backup, &node);
    assert_eq!(reason(&node).await, Some(CatchUpReason::Copied));
    let storage = open(&node).unwrap();
    storage.handle.newcomer().finish().unwrap();
    storage.handle.close(true).await;
    assert_eq!(reason(&node).await, None);
    std::fs::rename(&node, temp.path().join("moved")).unwrap();
    assert_eq!(reason(&temp.path().join("moved")).await, None, "a renamed folder is not a copy");
}

#[tokio::test]
async fn a_folder_of_the_released_version_counts_as_original() {
    let temp = prepared().await;
    let node = temp.path().join("node");
    let copied = temp.path().join("copy");
    std::fs::remove_file(node.join("IDENTITY")).unwrap();
    copy(&node, &copied);
    assert_eq!(reason(&copied).await, None);
    assert!(copied.join("IDENTITY").exists());
}

#[tokio::test]
async fn another_deployment_refuses_a_folder_even_without_its_identity_file() {
    let temp = named(1_000).await;
    let node = temp.path().join("node");
    let refuse = || {
        let opened = NodeStorage::open_node(&node, &owner("staging", 2), Partition::Aws);
        let error = opened.unwrap_err();
        assert!(matches!(error, StorageError::OtherDeployment { .. }), "{error}");
    };
    refuse();
    std::fs::remove_file(node.join("IDENTITY")).unwrap();
    refuse();
    assert!(!node.join("IDENTITY").exists(), "a refused start changes nothing");
    assert_eq!(reason(&node).await, None);
}

#[tokio::test]
async fn a_folder_with_the_files_of_two_groups_is_refused() {
    let (own, other) = (named(1_000).await, named(2_000).await);
    let node = own.path().join("node");
    std::fs::copy(other.path().join("node/IDENTITY"), node.join("IDENTITY")).unwrap();
    let error = open(&node).unwrap_err();
    assert!(matches!(error, StorageError::OtherGroup { .. }), "{error}");
}

#[tokio::test]
async fn a_folder_of_another_node_or_a_newer_version_is_refused() {
    let temp = prepared().await;
    let node = temp.path().join("node");
    let name = node.to_str().unwrap();
    let error = NodeStorage::open_node(&node, &owner("production", 3), Partition::Aws)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains(name) && error.contains("node 2 of eu-west-1, not of node 3"),
        "{error}"
    );
    let other = "us-east-1".parse().unwrap();
    let error = NodeStorage::open(&node, &other, Partition::Aws).unwrap_err().to_string();
    assert!(error.contains(name) && error.contains("not of a node of us-east-1"), "{error}");
    assert_eq!(reason(&node).await, None, "a refused start changes nothing");
    NodeStorage::open(&node, &region(), Partition::Aws).unwrap().handle.close(true).await;
    assert!(
        NodeStorage::open_node(&node, &owner("production", 3), Partition::Aws).is_err(),
        "opening the folder without a number removed the stored number"
    );

    std::fs::write(node.join("IDENTITY"), r#"{"format":7,"node":{"name":"two"}}"#).unwrap();
    let error = open(&node).unwrap_err();
    assert!(matches!(error, StorageError::NewerFormat { found: 7, .. }), "{error}");
    assert!(error.to_string().contains(name), "{error}");
    for damaged in [&b"damaged"[..], b"not UTF-8: \xff"] {
        std::fs::write(node.join("IDENTITY"), damaged).unwrap();
        assert_eq!(
            reason(&node).await,
            Some(CatchUpReason::Copied),
            "a folder with a damaged file may be a copy"
        );
    }
}

#[tokio::test]
async fn a_reset_moves_the_raft_data_and_nothing_else() {
    let temp = prepared().await;
    let node = temp.path().join("node");
    std::fs::create_dir(node.join("audit")).unwrap();
    std::fs::write(node.join("audit/trail"), "kept").unwrap();
    let running = open(&node).unwrap();
    assert!(matches!(reset(&node).unwrap_err(), StorageError::InUse { .. }));
    running.handle.close(true).await;
    let aside = reset(&node).unwrap();
    assert_eq!(aside.parent().unwrap(), node);
    for name in ["raft", "snapshots", "state"] {
        assert!(aside.join(name).exists() && !node.join(name).exists(), "{name}");
    }
    assert_eq!(std::fs::read_to_string(node.join("audit/trail")).unwrap(), "kept");
    assert!(matches!(reset(&node).unwrap_err(), StorageError::NoNode { .. }));
    assert!(matches!(reset(&temp.path().join("absent")).unwrap_err(), StorageError::NoNode { .. }));
    assert_eq!(reason(&node).await, Some(CatchUpReason::Empty));
}

/// In another group, these generations would make healthy nodes believe that they are outdated.
#[tokio::test]
async fn a_node_that_stops_before_its_first_entry_forgets_the_generations() {
    let generations = Generations::from_iter([(1, Generation { disk: 3, age: 0 })]);
    let cases = [
        (prepared().await, generations.clone()),
        (TempDir::new().unwrap(), Generations::default()),
    ];
    for (temp, expected) in cases {
        let mut storage = open(&temp.path().join("node")).unwrap();
        storage.log.save_vote(&Vote::new(2, 1)).await.unwrap();
        storage.handle.raise_generations(generations.clone()).await.unwrap();
        storage.handle.close(true).await;
        drop(storage);
        let storage = open(&temp.path().join("node")).unwrap();
        assert_eq!(storage.handle.generations(), expected);
        storage.handle.close(true).await;
    }
}
