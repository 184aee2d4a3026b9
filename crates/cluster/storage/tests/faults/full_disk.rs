//! A node on a full disk continues to run, acknowledges only durable entries, and recovers without
//! help.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use meridian_model::{KeyId, KeySpec, KeyUsageType, OriginType, Partition, Timestamp};
use meridian_state::records::command::CreateKey;
use meridian_state::{Command, Op};
use meridian_storage::raft_types::{Entry, Payload, Proposal, TypeConfig, Vote, log_id};
use meridian_storage::{LogStore, NodeStorage, SpaceLevel, StorageError};
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use openraft::{RaftLogReader, RaftSnapshotBuilder};
use tokio::time::timeout;

use crate::small_disk::SmallDisk;

/// A timeout that is long enough for a busy machine. Only failing tests reach it.
const WAIT_MAX: Duration = Duration::from_mins(1);
/// Time for which a test waits for an event that must not happen.
const MOMENT: Duration = Duration::from_millis(500);

fn open(folder: &Path) -> Result<NodeStorage, StorageError> {
    NodeStorage::open(folder, &"eu-west-1".parse().unwrap(), Partition::Aws)
}

/// Returns an entry that creates a key with a description of `length` bytes.
fn entry(index: u64, length: usize) -> Entry {
    let mut random = [0; 16];
    random[..8].copy_from_slice(&index.to_be_bytes());
    let op = Op::CreateKey(CreateKey {
        key_id: KeyId::single_region(random),
        account: "000000000000".parse().unwrap(),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::External,
        description: "x".repeat(length),
        policy: None,
        tags: BTreeMap::new(),
        material: None,
    });
    let command = Command { at: Timestamp::from_millis(index), op };
    Entry {
        log_id: log_id(1, 1, index),
        payload: Payload::Normal(Proposal(Bytes::from(command.encode()))),
    }
}

type Flushed = openraft::type_config::alias::OneshotReceiverOf<TypeConfig, std::io::Result<()>>;

/// Appends an entry. The returned receiver gets the result when the entry is durable.
async fn append(log: &mut LogStore, entry: Entry) -> Flushed {
    let (sender, flushed) = TypeConfig::oneshot();
    log.append([entry], IOFlushed::signal(sender)).await.unwrap();
    flushed
}

async fn apply(storage: &mut NodeStorage, entries: impl IntoIterator<Item = Entry>) {
    let entries: Vec<_> = entries.into_iter().map(|entry| Ok((entry, None))).collect();
    storage.machine.apply(futures::stream::iter(entries)).await.unwrap();
}

async fn wait_for_level(storage: &NodeStorage, is_right: impl Fn(SpaceLevel) -> bool) {
    let mut space = storage.handle.space();
    timeout(WAIT_MAX, space.wait_for(|space| is_right(space.level)))
        .await
        .expect("the level changes")
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_waits_for_space_and_loses_nothing() {
    let Some(disk) = SmallDisk::mount(64) else { return };
    let node = disk.path().join("node");
    let mut storage = open(&node).unwrap();
    assert_eq!(storage.handle.space().borrow().level, SpaceLevel::Enough);
    storage.log.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    for index in 0..10 {
        append(&mut storage.log, entry(index, 1_000)).await.await.unwrap().unwrap();
    }
    let ballast = disk.fill_but(0);
    wait_for_level(&storage, |level| level == SpaceLevel::Short).await;
    // Small records fit into the reserve, although another file occupies all space as soon as it is
    // free.
    for term in 2..1_000 {
        timeout(WAIT_MAX, storage.log.save_vote(&Vote::new(term, 2)))
            .await
            .expect("votes are written on a full disk")
            .unwrap();
        disk.fill_but(0);
    }
    // These entries do not fit into the reserve.
    let mut waiting = Vec::new();
    for index in 10..18 {
        waiting.push(append(&mut storage.log, entry(index, 400_000)).await);
    }
    let last = waiting.last_mut().unwrap();
    assert!(timeout(MOMENT, last).await.is_err(), "acknowledged without space");
    let read = storage.log.try_get_log_entries(9..).await.unwrap();
    assert_eq!(read.len(), 9, "entries that wait can be read");
    std::fs::remove_file(ballast).unwrap();
    for flushed in waiting {
        timeout(WAIT_MAX, flushed).await.expect("the log recovers").unwrap().unwrap();
    }
    append(&mut storage.log, entry(18, 1_000)).await.await.unwrap().unwrap();
    wait_for_level(&storage, |level| level != SpaceLevel::Short).await;
    storage.handle.close(false).await;

    let mut storage = open(&node).unwrap();
    let expected = (0..10)
        .map(|index| entry(index, 1_000))
        .chain((10..18).map(|index| entry(index, 400_000)))
        .chain([entry(18, 1_000)]);
    assert_eq!(storage.log.try_get_log_entries(..).await.unwrap(), expected.collect::<Vec<_>>());
    assert_eq!(storage.log.read_vote().await.unwrap(), Some(Vote::new(999, 2)));
    storage.handle.close(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_waits_for_space_can_be_stopped() {
    let Some(disk) = SmallDisk::mount(16) else { return };
    let mut storage = open(&disk.path().join("node")).unwrap();
    append(&mut storage.log, entry(0, 100)).await.await.unwrap().unwrap();
    disk.fill_but(0);
    let waiting = append(&mut storage.log, entry(1, 1_000_000)).await;
    storage.handle.cancel_waits();
    let result = timeout(WAIT_MAX, waiting).await.expect("the listener is notified").unwrap();
    assert!(result.is_err(), "nothing is acknowledged without space");
    timeout(WAIT_MAX, storage.handle.close(true)).await.expect("the storage is closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_waits_for_space() {
    let Some(disk) = SmallDisk::mount(64) else { return };
    let node = disk.path().join("node");
    let mut storage = open(&node).unwrap();
    apply(&mut storage, (0..100).map(|index| entry(index, 30_000))).await;
    let ballast = disk.fill_but(5 << 20);
    wait_for_level(&storage, |level| level != SpaceLevel::Enough).await;
    let mut builder = storage.machine.get_snapshot_builder().await;
    let mut build =
        tokio::spawn(async move { builder.build_snapshot().await.map(|snapshot| snapshot.meta) });
    assert!(timeout(MOMENT, &mut build).await.is_err(), "there is no space for the snapshot");
    assert_eq!(
        std::fs::read_dir(node.join("snapshots")).unwrap().count(),
        0,
        "the file was created without enough space"
    );
    std::fs::remove_file(ballast).unwrap();
    let meta = timeout(WAIT_MAX, build)
        .await
        .expect("it is written once there is space")
        .unwrap()
        .unwrap();
    assert_eq!(meta.last_log_id, Some(log_id(1, 1, 99)));
    storage.handle.close(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_image_has_what_was_applied_while_the_disk_was_full() {
    let Some(disk) = SmallDisk::mount(64) else { return };
    let node = disk.path().join("node");
    let mut storage = open(&node).unwrap();
    append(&mut storage.log, entry(0, 100)).await.await.unwrap().unwrap();
    apply(&mut storage, [entry(0, 100)]).await;
    let ballast = disk.fill_but(0);
    let entries: Vec<_> = (1..=300).map(|index| entry(index, 30_000)).collect();
    apply(&mut storage, entries[..200].to_vec()).await;
    wait_for_level(&storage, |level| level == SpaceLevel::Short).await;
    apply(&mut storage, entries[200..299].to_vec()).await;
    std::fs::remove_file(ballast).unwrap();
    wait_for_level(&storage, |level| level != SpaceLevel::Short).await;
    apply(&mut storage, entries[299..].to_vec()).await;
    for entry in entries {
        append(&mut storage.log, entry).await.await.unwrap().unwrap();
    }
    let rows: Vec<_> = storage.handle.reader().state().rows().collect();
    storage.handle.close(true).await;
    let mut storage = open(&node).unwrap();
    assert_eq!(
        storage.machine.applied_state().await.unwrap().0,
        Some(log_id(1, 1, 300)),
        "the state is not from the image"
    );
    assert_eq!(storage.handle.reader().state().rows().collect::<Vec<_>>(), rows);
    storage.handle.close(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_on_a_full_disk_with_its_reserve() {
    let Some(disk) = SmallDisk::mount(32) else { return };
    let node = disk.path().join("node");
    open(&node).unwrap().handle.close(true).await;
    disk.fill_but(0);
    let mut storage = open(&node).unwrap();
    storage.log.save_vote(&Vote::new(3, 1)).await.unwrap();
    storage.handle.close(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_that_cannot_be_used_is_named_with_the_remedy() {
    let Some(disk) = SmallDisk::mount(16) else { return };
    let node = disk.path().join("node");
    let name = node.to_str().unwrap();
    std::fs::create_dir(&node).unwrap();
    let ballast = disk.fill_but(0);
    let error = open(&node).unwrap_err().to_string();
    assert!(error.contains(name) && error.contains("make room on this disk"), "{error}");
    std::fs::remove_file(ballast).unwrap();
    open(&node).unwrap().handle.close(true).await;
    disk.make_read_only();
    let error = open(&node).unwrap_err().to_string();
    assert!(error.contains(name) && error.contains("make this file system writable"), "{error}");
}
