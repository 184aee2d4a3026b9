use std::path::PathBuf;

use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use tempfile::TempDir;

use super::*;
use crate::log::files::{CHUNK_SIZE_MAX, open_files};
use crate::log::flushes::AcknowledgedPosition;
use crate::log::recovery::Unwritten;
use crate::log::rewrite::LogRepair;
use crate::raft_types::{Payload, Proposal, log_id};

fn entry(index: u64, length: usize) -> Entry {
    Entry {
        log_id: log_id(1, 1, index),
        payload: Payload::Normal(Proposal(Bytes::from(vec![7; length]))),
    }
}

async fn append(
    log: &mut LogStore,
    entries: impl IntoIterator<Item = Entry, IntoIter: Send> + Send,
) {
    let (sender, flushed) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::signal(sender)).await.unwrap();
    flushed.await.unwrap().unwrap();
}

/// Returns the files of the log in order, with their lengths.
fn files(folder: &TempDir) -> Vec<(PathBuf, u64)> {
    let entries = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap());
    let mut files: Vec<_> =
        entries.map(|entry| (entry.path(), entry.metadata().unwrap().len())).collect();
    files.retain(|(path, _)| path.extension().is_some_and(|extension| extension == "wal"));
    files.sort();
    files
}

#[tokio::test]
async fn a_truncation_is_durable_when_it_returns() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(folder.path()).unwrap();
    append(&mut log, (0..10).map(|index| entry(index, 100))).await;
    let before = log.0.flushes.mark.offset();
    log.truncate_after(Some(log_id(1, 1, 4))).await.unwrap();
    // The acknowledged position advances only after a sync.
    assert!(log.0.flushes.mark.offset() > before);
    assert_eq!(log.0.flushes.mark.offset(), files(&folder)[0].1);
}

/// Returns a log whose first file is almost full, so that the record of a purge begins the second.
async fn almost_full(folder: &TempDir) -> LogStore {
    let mut log = LogStore::open(folder.path()).unwrap();
    append(&mut log, [entry(0, 100)]).await;
    let first = files(folder)[0].1;
    append(&mut log, [entry(1, 100)]).await;
    let second = files(folder)[0].1;
    let left = u64::try_from(CHUNK_SIZE_MAX).unwrap() - second - (second - first);
    append(&mut log, [entry(2, usize::try_from(left).unwrap() + 99)]).await;
    log
}

#[tokio::test]
async fn a_purge_that_removes_the_file_of_the_acknowledged_position_is_no_damage() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = almost_full(&folder).await;
    assert_eq!(files(&folder).len(), 1);
    let mark = std::fs::read(folder.path().join("ACKNOWLEDGED")).unwrap();
    log.purge(log_id(1, 1, 2)).await.unwrap();
    log.close();
    let left = files(&folder);
    assert!(left.len() == 1 && left[0].1 < 1_000, "the first file was not removed: {left:?}");
    let mut log = LogStore::open(folder.path()).unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_purged_log_id, Some(log_id(1, 1, 2)));
    log.close();
    // After a power failure the file may contain the older position.
    std::fs::write(folder.path().join("ACKNOWLEDGED"), mark).unwrap();
    LogStore::open(folder.path()).unwrap().close();
}

#[tokio::test]
async fn a_missing_first_file_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = almost_full(&folder).await;
    append(&mut log, [entry(3, 100), entry(4, 100)]).await;
    log.close();
    assert_eq!(files(&folder).len(), 2);
    std::fs::remove_file(&files(&folder)[0].0).unwrap();
    let error = LogStore::open(folder.path()).unwrap_err();
    assert!(matches!(error, StorageError::LogUnreadable { .. }), "{error}");
}

/// One change of a log.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// Entries of a term: the term, the first index, and the index after the last one.
    Append(u64, u64, u64),
    TruncateAfter(u64),
    Purge(u64, u64),
    Commit(u64, u64),
    Vote(u64),
}

fn change(log: &mut RaftLog<Records>, change: Change) {
    let id = |term, index| PlainLogId { term, node: 1, index };
    let changed = match change {
        Change::Append(term, from, to) => log.append((from..to).map(|index| {
            let entry = Entry { log_id: log_id(term, 1, index), ..entry(index, 40) };
            entry_to_record(&entry)
        })),
        Change::TruncateAfter(index) => log.truncate(index + 1),
        Change::Purge(term, index) => log.purge(id(term, index)),
        Change::Commit(term, index) => log.commit(id(term, index)),
        Change::Vote(term) => log.save_vote(StoredVote::from(&Vote::new(term, 1))),
    };
    changed.unwrap();
    log.flush(false, None).unwrap();
    log.wait_worker_idle().unwrap();
}

fn content(log: &RaftLog<Records>) -> impl PartialEq + std::fmt::Debug + use<> {
    let entries: Vec<_> = log.read(0, u64::MAX).map(Result::unwrap).collect();
    (log.log_state().clone(), entries)
}

/// Writing the missing records again completes the log, regardless of how many of the last changes
/// have reached the disk. Only the last change that is not durable can be a truncation or a purge,
/// because the engine waits for these.
#[test]
fn a_log_is_completed_wherever_its_writer_has_stopped() {
    use Change::{Append, Commit, Purge, TruncateAfter, Vote};
    let cases: [(&[Change], &[Change]); 7] = [
        (&[], &[Vote(1), Append(1, 0, 3)]),
        (&[Append(1, 0, 10), Commit(1, 3)], &[Append(1, 10, 15), Commit(1, 11), Vote(2)]),
        (&[Append(1, 0, 10), Commit(1, 3)], &[Append(1, 10, 15), TruncateAfter(6)]),
        (&[Append(1, 0, 10), TruncateAfter(4)], &[Append(2, 5, 8), Commit(2, 6)]),
        (&[Append(1, 0, 10), Commit(1, 9)], &[Append(1, 10, 12), Commit(1, 11), Purge(1, 10)]),
        (&[Append(1, 0, 10), TruncateAfter(4)], &[Purge(2, 20)]),
        (&[Append(1, 0, 10), Purge(2, 20)], &[Append(2, 21, 25), Commit(2, 23)]),
    ];
    for (durable, lost) in cases {
        let folder = tempfile::tempdir().unwrap();
        let mark = AcknowledgedPosition::open(&folder.path().join("ACKNOWLEDGED")).unwrap();
        let mut log = open_files(folder.path(), &mark).unwrap();
        for next in durable {
            change(&mut log, *next);
        }
        let next_index = log.log_state().last().map_or(0, |id| id.index + 1);
        let (wal, begin) = files(&folder).remove(0);
        for next in lost {
            change(&mut log, *next);
        }
        let unwritten = Unwritten::of(&log, next_index).unwrap();
        let bytes = std::fs::read(&wal).unwrap();
        let first = usize::try_from(begin).unwrap();
        for length in (first..bytes.len()).step_by(19).chain([bytes.len()]) {
            let copy = tempfile::tempdir().unwrap();
            std::fs::write(copy.path().join(wal.file_name().unwrap()), &bytes[..length]).unwrap();
            let mut found = open_files(copy.path(), &mark).unwrap();
            unwritten.add_to(&mut found, &mut DiskFailure::default()).unwrap();
            assert_eq!(
                content(&found),
                content(&log),
                "{durable:?}, then {lost:?}, cut to {length}"
            );
        }
    }
}

/// Returns a log with a vote and the entries 0 to 4, whose first file is closed and too large for
/// the cache.
async fn with_two_files(folder: &TempDir) -> LogStore {
    let mut log = almost_full(folder).await;
    log.save_vote(&Vote::new(3, 1)).await.unwrap();
    append(&mut log, [entry(3, 1 << 20)]).await;
    log.save_committed(Some(log_id(1, 1, 3))).await.unwrap();
    append(&mut log, [entry(4, 100)]).await;
    assert_eq!(files(folder).len(), 2);
    log.0.disk.expect_repairs();
    assert_eq!(log.0.repair(folder.path()).unwrap(), LogRepair::Complete);
    assert_eq!(files(folder).len(), 2, "an intact log is left alone");
    log
}

async fn assert_restarts_with(log: &LogStore, folder: &TempDir, indexes: &[u64]) {
    log.close();
    let mut log = LogStore::open(folder.path()).unwrap();
    let entries = log.try_get_log_entries(..).await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.log_id.index).collect::<Vec<_>>(), indexes);
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(3, 1)));
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(1, 1, 3)));
}

#[tokio::test]
async fn a_purge_that_misses_its_file_waits_for_the_repair() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = with_two_files(&folder).await;
    std::fs::remove_file(&files(&folder)[0].0).unwrap();
    log.purge(log_id(1, 1, 2)).await.unwrap();
    assert!(log.0.read_now(RaftLog::wait_worker_idle).unwrap().is_err());
    let (sender, flushed) = TypeConfig::oneshot();
    log.append([entry(5, 100)], IOFlushed::signal(sender)).await.unwrap();
    while !log.0.awaits_rewrite() {
        std::thread::yield_now();
    }
    assert_eq!(log.0.repair(folder.path()).unwrap(), LogRepair::Complete);
    flushed.await.unwrap().unwrap();
    assert_restarts_with(&log, &folder, &[3, 4, 5]).await;
}

#[tokio::test]
async fn entries_that_only_a_truncated_file_had_must_be_purged_first() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = with_two_files(&folder).await;
    std::fs::write(&files(&folder)[0].0, []).unwrap();
    assert_eq!(log.0.repair(folder.path()).unwrap(), LogRepair::Unreadable { up_to: 2 });
    log.purge(log_id(1, 1, 2)).await.unwrap();
    assert_eq!(log.0.repair(folder.path()).unwrap(), LogRepair::Complete);
    assert_restarts_with(&log, &folder, &[3, 4]).await;
}

#[tokio::test]
async fn a_start_completes_a_rewrite_that_was_interrupted() {
    let folder = tempfile::tempdir().unwrap();
    let log = with_two_files(&folder).await;
    let [(closed, _), (open, _)] = files(&folder).try_into().unwrap();
    let remaining = std::fs::read(&open).unwrap();
    std::fs::remove_file(closed).unwrap();
    assert_eq!(log.0.repair(folder.path()).unwrap(), LogRepair::Complete);
    log.close();
    // The state after the decision, before any of the former files was removed.
    let [(new, _)] = files(&folder).try_into().unwrap();
    std::fs::rename(&new, new.with_extension("wal.new")).unwrap();
    std::fs::write(open, remaining).unwrap();
    assert_restarts_with(&log, &folder, &[0, 1, 2, 3, 4]).await;
}
