//! Shipping: files are closed by age, offered oldest first, and kept until they are marked.

use std::io::Read;
use std::time::Duration;

use meridian_audit::verify::verify;
use meridian_audit::{Trail, TrailConfig, TrailReader};

use crate::events::{maintained, wait_for_compression};
use crate::support::{config, files, record, wait_for, written};

fn next(reader: &TrailReader) -> Option<u64> {
    reader.next_unshipped().unwrap().map(|closed| closed.first)
}

#[tokio::test]
async fn a_file_with_records_is_closed_by_age_without_another_record() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(TrailConfig {
        rotate_age: Some(Duration::from_millis(10)),
        sync_interval: Duration::from_hours(1),
        ..config(directory.path())
    })
    .unwrap();
    let reader = trail.reader();
    for first in [1, 2] {
        record(&trail, "only").await.unwrap();
        wait_for("the file is closed", || next(&reader) == Some(first));
        let mut closed = reader.next_unshipped().unwrap().unwrap();
        let mut content = String::new();
        closed.file.read_to_string(&mut content).unwrap();
        assert_eq!((closed.name, content.lines().count()), (format!("audit-{first:020}.jsonl"), 2));
        reader.mark_shipped(first).unwrap();
    }
    assert!(next(&reader).is_none() && reader.mark_shipped(3).is_err());
    trail.close().await.unwrap();
    assert_eq!(verify(directory.path(), Some(trail.head())).unwrap().files, 3);
}

#[tokio::test]
async fn a_continued_file_is_closed_at_once_and_has_no_mark() {
    let directory = tempfile::tempdir().unwrap();
    written(directory.path(), 0..2).await;
    std::fs::write(directory.path().join("audit-00000000000000000001.shipped"), "").unwrap();
    let rotate_age = Some(Duration::from_hours(1));
    let trail = Trail::open(TrailConfig { rotate_age, ..config(directory.path()) }).unwrap();
    wait_for("the file is closed", || next(&trail.reader()) == Some(1));
}

#[tokio::test]
async fn retention_waits_for_marks_and_marks_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let config = TrailConfig {
        compress: true,
        keeps_unshipped: true,
        retention_bytes_max: Some(1),
        retention_age: Some(Duration::ZERO),
        retention_delay: Duration::ZERO,
        ..maintained(directory.path(), 0)
    };
    let trail = Trail::open(config.clone()).unwrap();
    for _ in 0..4 {
        record(&trail, "kept").await.unwrap();
    }
    wait_for_compression(directory.path(), 3);
    let closed = trail.reader().next_unshipped().unwrap().unwrap();
    assert_eq!(closed.name, "audit-00000000000000000001.jsonl.gz");
    trail.close().await.unwrap();
    trail.reader().mark_shipped(1).unwrap();
    trail.reader().mark_shipped(3).unwrap();

    let trail = Trail::open(config).unwrap();
    assert_eq!(next(&trail.reader()), Some(2));
    wait_for("the oldest file is deleted with its mark", || {
        files(directory.path(), "audit-00000000000000000001.").is_empty()
    });
    trail.close().await.unwrap();
    assert_eq!(verify(directory.path(), None).unwrap().start.sequence, 1);
}

#[tokio::test]
async fn a_file_is_offered_uncompressed_only_after_its_compression_has_failed() {
    let directory = tempfile::tempdir().unwrap();
    let config = TrailConfig { compress: true, ..maintained(directory.path(), 0) };
    let blocker = directory.path().join("audit-00000000000000000001.jsonl.gz.new");
    std::fs::create_dir(blocker).unwrap();
    let trail = Trail::open(config).unwrap();
    record(&trail, "0").await.unwrap();
    record(&trail, "1").await.unwrap();
    wait_for("the file is offered", || next(&trail.reader()) == Some(1));
    let closed = trail.reader().next_unshipped().unwrap().unwrap();
    assert_eq!(closed.name, "audit-00000000000000000001.jsonl");

    trail.reader().mark_shipped(1).unwrap();
    record(&trail, "2").await.unwrap();
    wait_for("the next file is offered", || next(&trail.reader()) == Some(2));
    let closed = trail.reader().next_unshipped().unwrap().unwrap();
    assert_eq!(closed.name, "audit-00000000000000000002.jsonl.gz");
}
