//! Metrics and checksums of a node's storage.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use meridian_model::{KeyId, KeySpec, KeyUsageType, OriginType, Partition, Timestamp};
use meridian_state::records::command::CreateKey;
use meridian_state::{Command, Op};
use meridian_storage::raft_types::{Entry, Payload, Proposal, Vote, log_id};
use meridian_storage::{NodeStorage, StateChecksum};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use prometheus_client::registry::Registry;
use tempfile::TempDir;

fn open(folder: &TempDir) -> NodeStorage {
    NodeStorage::open(folder.path(), &"eu-west-1".parse().unwrap(), Partition::Aws).unwrap()
}

fn create_key(description: &str) -> Payload {
    let op = Op::CreateKey(CreateKey {
        key_id: KeyId::single_region([5; 16]),
        account: "000000000000".parse().unwrap(),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::External,
        description: description.to_owned(),
        policy: None,
        tags: BTreeMap::new(),
        material: None,
    });
    let command = Command { at: Timestamp::from_millis(7), op };
    Payload::Normal(Proposal(Bytes::from(command.encode())))
}

/// Returns the checksum after an entry that creates a key with `description` and one blank entry,
/// once the node has applied further blank entries up to index `last`.
async fn checksum(description: &str, last: u64) -> StateChecksum {
    let folder = tempfile::tempdir().unwrap();
    let mut storage = open(&folder);
    let payloads =
        std::iter::once(create_key(description)).chain(std::iter::repeat(Payload::Blank));
    let entries: Vec<_> = payloads
        .zip(1..=last)
        .map(|(payload, index)| Ok((Entry { log_id: log_id(1, 1, index), payload }, None)))
        .collect();
    storage.machine.apply(futures::stream::iter(entries)).await.unwrap();
    let reader = storage.handle.reader();
    let known = async {
        while reader.checksums().newest().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), known).await.expect("a checksum");
    let of_all_rows = StateChecksum { index: last, checksum: reader.state().checksum() };
    assert_eq!(reader.checksums().newest(), Some(of_all_rows));
    let computed = reader.checksums().at(2).unwrap();
    storage.handle.close(false).await;
    computed
}

#[tokio::test]
async fn equal_states_have_equal_checksums_at_the_same_index() {
    let first = checksum("one", 2).await;
    assert_eq!(first, checksum("one", 1_500).await);
    assert_ne!(first, checksum("two", 2).await);
}

#[tokio::test]
async fn the_numbers_of_a_node_are_in_the_registry() {
    let folder = tempfile::tempdir().unwrap();
    let mut storage = open(&folder);
    storage.log.save_vote(&Vote::new(1, 1)).await.unwrap();
    storage.machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let mut registry = Registry::with_prefix("meridian");
    storage.handle.register(&mut registry);
    let encode = |registry: &Registry| {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, registry).unwrap();
        text
    };
    let text = encode(&registry);
    let value = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(&format!("meridian_{name} ")));
        line.unwrap_or_else(|| panic!("{name} is missing: {text}")).parse::<f64>().unwrap()
    };
    assert!(value("raft_log_sync_duration_seconds_count") >= 1.0);
    assert!(value("raft_log_bytes") > 0.0 && value("snapshot_bytes") > 0.0);
    assert!(value("disk_free_bytes") > 0.0 && value("disk_free_bytes") < value("disk_total_bytes"));
    assert!(text.contains("meridian_snapshots_total 1\n"), "{text}");
    storage.handle.close(true).await;
    assert!(!encode(&registry).contains("disk_free"), "a stopped node has no metrics");
}
