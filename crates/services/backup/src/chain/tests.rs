//! Chains on real shelves: written by streams, damaged in every way, and replayed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_crypto::backup::RecoveryKey;
use meridian_crypto::{DomainKey, RootKey, Secret};
use meridian_fuzz_support::Campaign;
use meridian_model::{Partition, Region, Timestamp};
use meridian_state::{Command, Op, RegionState, apply};
use meridian_storage::{Feed, Moment};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::catalog::{Content, Listed, expired};
use super::log::{self, LogHeader};
use super::names::{ChainId, Kind, Name};
use super::shelf::{Reply, Request};
use super::*;
use crate::{Author, ReadError};

const DAY: Duration = Duration::from_hours(24);

struct Root(RootKey);

impl AsRef<RootKey> for Root {
    fn as_ref(&self) -> &RootKey {
        &self.0
    }
}

fn root_key(byte: u8) -> RootKey {
    RootKey::from_seal(Secret::init(|key| key.fill(byte)))
}

fn region() -> Region {
    "us-east-1".parse().unwrap()
}

/// A node whose changes are new domain keys, one each second.
struct Node {
    state: RegionState,
    origin: Origin,
    applied: watch::Sender<u64>,
    recovery_keys: Vec<RecoveryKey>,
    streams: Streams,
}

impl Node {
    fn new() -> Self {
        let mut state = RegionState::new(region(), Partition::Aws);
        apply(&mut state, &Self::command(1));
        let (recovery_key, applied) = (RecoveryKey::generate().unwrap(), watch::Sender::new(1));
        let origin = Origin {
            author: Author { cluster_id: "cluster".into(), node: 1, version: "0.5.0".into() },
            region: region(),
            lineage: Lineage::of(&state).unwrap(),
            feed: Feed::new(Arc::new(state.clone()), 1),
            applied: applied.subscribe(),
            root_key: Arc::new(Root(root_key(1))),
            recipient: recovery_key.public().clone(),
        };
        Self {
            state,
            origin,
            applied,
            recovery_keys: vec![recovery_key],
            streams: Streams::new(Handle::current()),
        }
    }

    fn command(second: u64) -> Command {
        let at = Timestamp::from_millis(second * 1_000);
        let wrapped = root_key(1).wrap(&DomainKey::generate().unwrap(), &region(), at).unwrap();
        Command { at, op: Op::AddDomainKey(wrapped) }
    }

    fn change(&mut self) -> u64 {
        let index = *self.applied.borrow() + 1;
        let changes = apply(&mut self.state, &Self::command(index)).changes;
        self.origin.feed.record(&self.state, index, &changes);
        self.origin.feed.publish(Arc::new(self.state.clone()));
        self.applied.send_replace(index);
        index
    }

    /// Runs a stream to `place` for this many changes, each of which becomes a segment.
    async fn stream(&mut self, place: &Place, changes: usize) {
        let (place, shelter) = (place.clone(), Shelter::Elsewhere);
        let assignment = Assignment { place, shelter, with_root_key: false, yields_to: None };
        self.streams = Streams::new(Handle::current());
        self.streams.assign(BTreeMap::from([(String::new(), (self.origin.clone(), assignment))]));
        self.await_stored().await;
        for _ in 0..changes {
            self.change();
            self.await_stored().await;
        }
        self.streams.finish().await;
    }

    /// A busy machine can be slower than a change is willing to wait.
    async fn await_stored(&self) {
        let index = *self.applied.borrow();
        while !self.streams.await_stored(|mark| mark.moment.index >= index).await {
            let health = self.streams.report().remove(0).health;
            assert!(!matches!(health, Health::Refusing(_)), "{health:?}");
            tokio::task::yield_now().await;
        }
    }

    async fn replay(&self, places: &[&Place], until: Option<u64>) -> Result<Replayed, ReplayError> {
        let wanted = Wanted {
            recovery_keys: &self.recovery_keys,
            root_key: Some(&root_key(1)),
            until: until.map(Timestamp::from_millis),
            allows_fewer_keys: false,
        };
        Search::new(places.iter().copied().cloned().collect()).await.replay(&wanted).await
    }
}

fn shelf() -> (TempDir, Place) {
    let folder = tempfile::tempdir().unwrap();
    let place = Place::Folder(Shelf::new(folder.path(), Path::new("a/b"), 100, Some(DAY)));
    (folder, place)
}

fn files(folder: &TempDir, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder.path().join("a/b")).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|own| own == extension)).collect();
    paths.sort();
    paths
}

/// Splits a log into its head and its segments.
fn parts(log: &[u8]) -> Vec<Vec<u8>> {
    let mut ends = vec![9];
    while let Some(length) = log[ends[ends.len() - 1]..].first_chunk::<4>() {
        ends.push(ends[ends.len() - 1] + 4 + u32::from_be_bytes(*length) as usize);
    }
    ends.splice(..3, [0]);
    ends.windows(2).map(|pair| log[pair[0]..pair[1]].to_vec()).collect()
}

#[tokio::test]
async fn a_chain_gives_back_every_moment() {
    let (mut node, (folder, place)) = (Node::new(), shelf());
    node.stream(&place, 3).await;
    node.change();
    node.stream(&place, 2).await;
    assert_eq!(files(&folder, "base").len(), 1, "the second stream continues the chain");

    let newest = node.replay(&[&place], None).await.unwrap();
    assert_eq!(newest.contents.state.checksum(), node.state.checksum());
    assert_eq!((newest.problems, newest.is_cut_short), (Vec::new(), false));
    for index in 1..=7 {
        let earlier = node.replay(&[&place], Some(index * 1_000 + 999)).await.unwrap();
        assert_eq!(earlier.end.moment.index, index);
        assert_eq!(earlier.contents.state.domain_keys().count() as u64, index);
    }
    assert!(matches!(node.replay(&[&place], Some(999)).await, Err(ReplayError::TooEarly(_))));
}

#[tokio::test]
async fn a_place_that_has_missed_too_much_gets_a_new_base() {
    let (mut node, (folder, place)) = (Node::new(), shelf());
    node.stream(&place, 1).await;
    node.origin.feed.keep(0);
    (0..5).for_each(|_| _ = node.change());
    node.stream(&place, 1).await;
    assert_eq!(files(&folder, "base").len(), 2);
    let newest = node.replay(&[&place], None).await.unwrap();
    assert_eq!(newest.contents.state.checksum(), node.state.checksum());
}

#[tokio::test]
async fn a_bad_segment_is_named_and_another_place_takes_over() {
    let (mut node, (folder, place), (_other_folder, other)) = (Node::new(), shelf(), shelf());
    node.stream(&other, 0).await;
    node.stream(&place, 4).await;
    node.stream(&other, 0).await;
    let file = files(&folder, "segments").remove(0);
    let [head, one, two, three, four] = &parts(&fs::read(&file).unwrap())[..] else { panic!() };
    let mut flipped = three.clone();
    flipped[30] ^= 1;
    let (mut stranger, (its_folder, its_place)) = (Node::new(), shelf());
    stranger.stream(&its_place, 4).await;
    let foreign = parts(&fs::read(files(&its_folder, "segments").remove(0)).unwrap());

    for (case, content, reached) in [
        ("damaged", vec![head, one, two, &flipped, four], 3),
        ("truncated", vec![head, one, two, &three[..40].to_vec()], 3),
        ("reordered", vec![head, one, three, two, four], 2),
        ("left out", vec![head, one, two, four], 3),
        ("repeated", vec![head, one, one, two, three, four], 2),
        ("spliced", vec![head, one, &foreign[2], three, four], 2),
        ("foreign", foreign.iter().collect(), 1),
    ] {
        fs::write(&file, content.into_iter().flatten().copied().collect::<Vec<_>>()).unwrap();
        let place = Place::Folder(Shelf::new(folder.path(), Path::new("a/b"), 100, None));
        let alone = node.replay(&[&place], None).await.unwrap();
        let name = file.file_name().unwrap().to_str().unwrap();
        assert!(alone.problems.iter().any(|problem| problem.contains(name)), "{case}");
        assert_eq!((alone.end.moment.index, alone.is_cut_short), (reached, true), "{case}");
        let both = node.replay(&[&place, &other], None).await.unwrap();
        assert_eq!(both.contents.state.checksum(), node.state.checksum(), "{case}");
        assert!(!both.is_cut_short, "{case}");
    }
}

#[tokio::test]
async fn a_missing_log_stops_the_replay_at_the_gap() {
    let (mut node, (folder, place)) = (Node::new(), shelf());
    for _ in 0..3 {
        node.stream(&place, 2).await;
    }
    fs::remove_file(files(&folder, "segments").remove(1)).unwrap();
    let replayed = node.replay(&[&place], None).await.unwrap();
    assert_eq!((replayed.end.moment.index, replayed.is_cut_short), (3, true));
    assert!(replayed.problems[0].contains("goes on until 1970-01-01T00:00:07"));
    let earlier = node.replay(&[&place], Some(2_000)).await.unwrap();
    assert_eq!((earlier.problems, earlier.is_cut_short), (replayed.problems, true));
}

#[tokio::test]
async fn going_back_before_a_new_recovery_key_takes_both_keys() {
    // The first base for the new key is at the end of the old chain, or after it.
    for changes_between in 0..2 {
        let (mut node, (_folder, place)) = (Node::new(), shelf());
        node.stream(&place, 2).await;
        let new_key = RecoveryKey::generate().unwrap();
        node.origin.recipient = new_key.public().clone();
        (0..changes_between).for_each(|_| _ = node.change());
        node.stream(&place, 2).await;
        let refused = node.replay(&[&place], Some(2_000)).await;
        assert!(matches!(refused, Err(ReplayError::LaterKeys(_))), "{refused:?}");

        node.recovery_keys.push(new_key);
        let earlier = node.replay(&[&place], Some(2_000)).await.unwrap();
        assert_eq!((earlier.end.moment.index, earlier.is_cut_short), (2, false));
    }
}

#[tokio::test]
async fn only_an_authentic_base_can_demand_another_recovery_key() {
    let (mut node, (folder, place)) = (Node::new(), shelf());
    node.stream(&place, 1).await;
    node.origin.recipient = RecoveryKey::generate().unwrap().public().clone();
    node.origin.root_key = Arc::new(Root(root_key(2)));
    node.stream(&place, 0).await;
    let replayed = node.replay(&[&place], None).await.unwrap();
    assert_eq!((replayed.end.moment.index, replayed.problems.len()), (2, 1));

    fs::remove_dir_all(folder.path().join("a")).unwrap();
    node.origin.root_key = Arc::new(Root(root_key(1)));
    node.stream(&place, 0).await;
    let refused = node.replay(&[&place], None).await;
    assert!(matches!(refused, Err(ReplayError::Read(ReadError::WrongRecoveryKey { .. }))));
}

#[tokio::test]
async fn a_changed_log_yields_only_the_records_before_the_change() {
    let (mut node, (folder, place)) = (Node::new(), shelf());
    node.stream(&place, 3).await;
    let valid = fs::read(files(&folder, "segments").remove(0)).unwrap();
    let after = Moment { index: 1, at_ms: 1_000 };
    let header = LogHeader { region: region(), lineage: node.origin.lineage, after };
    let open = |bytes: &[u8]| {
        let mut records = Vec::new();
        let result = log::open(bytes, &header, &root_key(1), &node.recovery_keys, &mut records);
        (records, result)
    };
    let all = open(&valid).0;
    assert_eq!(all.len(), 3);
    let words = ["\0\0\0\0", "\x7f\x7f\x7f\x7f", "\"index\":", "18446744073709551615"];
    Campaign::new("backup segments").inputs([valid.clone()]).words(&words).run(|input| {
        let (records, result) = open(input);
        assert!(all.starts_with(&records));
        assert!(result.is_err() || valid.starts_with(input) || records.is_empty());
        assert!(result.is_err() || matches!(log::inspect(input, after), Content::Until(_)));
    });
}

#[tokio::test]
async fn no_request_changes_or_removes_what_a_shelf_has() {
    let (mut node, (folder, place)) = (Node::new(), shelf());
    node.stream(&place, 2).await;
    let Place::Folder(shelf) = &place else { unreachable!() };
    let paths = [files(&folder, "base").remove(0), files(&folder, "segments").remove(0)];
    let before = paths.clone().map(|path| fs::read(path).unwrap());
    let [base, log] =
        paths.clone().map(|path| Name::parse(path.file_name().unwrap().to_str().unwrap()).unwrap());
    let draft = Name { kind: Kind::Draft, ..base };
    shelf.call(Request::Append { name: draft, offset: 0 }, before[0].clone().into()).await;
    for request in [
        Request::Append { name: log, offset: 0 },
        Request::Append { name: log, offset: 20 },
        Request::Append { name: base, offset: before[0].len() as u64 },
        Request::Complete(draft),
        Request::Complete(log),
    ] {
        let (reply, _) = shelf.call(request, "other".into()).await;
        assert!(matches!(reply, Reply::Refused(_)), "{request:?}");
    }
    for name in [base, log] {
        shelf.call(Request::Discard(name), "".into()).await;
    }
    assert_eq!(paths.map(|path| fs::read(path).unwrap()), before);
}

#[test]
fn only_an_old_base_of_the_same_group_lets_files_expire() {
    let file = |history: u32, chain: u32, kind: Kind, index: u64, days: u32| {
        let chain = ChainId { lineage: Lineage { rank: 0, history }, keys: 0, random: chain };
        let name = Name { chain, start: Moment { index, at_ms: 0 }, kind, node: 1, random: 0 };
        assert_eq!(Name::parse(&name.to_string()), Some(name));
        Listed { name, bytes: 1, age: DAY * days, content: Content::Unread }
    };
    let old = [file(1, 1, Kind::Base, 10, 30), file(1, 1, Kind::Log, 10, 20)];
    for (case, later, is_expired) in [
        ("nothing later", vec![], false),
        ("a flood of new bases", (20..90).map(|at| file(1, 1, Kind::Base, at, 6)).collect(), false),
        ("a new chain", vec![file(1, 2, Kind::Base, 20, 6)], false),
        ("another group", vec![file(2, 2, Kind::Base, 20, 9)], false),
        ("a chain without a base", vec![file(1, 2, Kind::Log, 20, 0)], false),
        ("an old base in the chain", vec![file(1, 1, Kind::Base, 20, 9)], true),
        ("an old base in another chain", vec![file(1, 2, Kind::Base, 20, 9)], true),
    ] {
        let expected = if is_expired { old.map(|file| file.name).to_vec() } else { Vec::new() };
        assert_eq!(expired(&[&old[..], &later].concat(), DAY * 7), expected, "{case}");
    }
}
