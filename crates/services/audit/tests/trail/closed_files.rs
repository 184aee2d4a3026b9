//! Closed files: they are compressed and deleted as configured, and files that are missing for
//! another reason are reported.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

use meridian_audit::verify::verify;
use meridian_audit::{Fault, Head, Trail, TrailConfig};
use meridian_system::metrics::{Metrics, Reader};

use crate::support::{config, fault, files, record, request_ids, wait_for, written};

/// Configures a trail with one file per record and a very short maintenance interval.
fn one_file_per_record(directory: &Path) -> TrailConfig {
    TrailConfig {
        rotate_bytes: 0,
        maintenance_interval: Duration::from_millis(5),
        ..config(directory)
    }
}

async fn write(trail: &Trail, ids: std::ops::Range<u32>) {
    for id in ids {
        record(trail, &id.to_string()).await.unwrap();
    }
}

/// Writes `records` records into one file each. Returns the end of the chain.
async fn many_files(directory: &Path, records: u32) -> Head {
    let trail = Trail::open(one_file_per_record(directory)).unwrap();
    write(&trail, 0..records).await;
    trail.close().await.unwrap();
    trail.head()
}

#[tokio::test]
async fn closed_files_are_compressed_and_read_like_others() {
    let directory = tempfile::tempdir().unwrap();
    many_files(directory.path(), 3).await;
    let oldest = files(directory.path(), ".jsonl").swap_remove(0);
    let last_written = SystemTime::now() - Duration::from_hours(100);
    OpenOptions::new().append(true).open(&oldest).unwrap().set_modified(last_written).unwrap();

    let trail =
        Trail::open(TrailConfig { compress: true, ..one_file_per_record(directory.path()) })
            .unwrap();
    write(&trail, 3..5).await;
    wait_for("all files but the newest are compressed", || {
        files(directory.path(), ".jsonl.gz").len() == 4
    });
    wait_for("the originals are removed", || files(directory.path(), ".jsonl").len() == 5);
    let compressed = files(directory.path(), ".gz").swap_remove(0).metadata().unwrap();
    assert_eq!(
        (compressed.modified().unwrap(), compressed.permissions().mode() & 0o777),
        (last_written, 0o600)
    );
    trail.close().await.unwrap();
    assert_eq!(verify(directory.path(), Some(trail.head())).unwrap().files, 5);
    assert_eq!(written(directory.path(), 5..6).await.sequence, 6);
    assert_eq!(request_ids(directory.path()), ["0", "1", "2", "3", "4", "5"]);
}

#[tokio::test]
async fn a_trail_of_compressed_files_alone_is_continued() {
    let directory = tempfile::tempdir().unwrap();
    let trail =
        Trail::open(TrailConfig { compress: true, ..one_file_per_record(directory.path()) })
            .unwrap();
    write(&trail, 0..3).await;
    wait_for("two files are compressed", || files(directory.path(), ".gz").len() == 2);
    wait_for("the originals are removed", || files(directory.path(), ".jsonl").len() == 3);
    trail.close().await.unwrap();
    std::fs::remove_file(files(directory.path(), ".jsonl").pop().unwrap()).unwrap();
    assert_eq!(written(directory.path(), 7..8).await.sequence, 3);
    assert_eq!(request_ids(directory.path()), ["0", "1", "7"]);
}

#[tokio::test]
async fn remains_of_an_interrupted_compression_are_ignored_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let head = many_files(directory.path(), 3).await;
    let names = files(directory.path(), ".jsonl");
    let beside = |name: &Path, suffix: &str| format!("{}{suffix}", name.display());
    // the compressed file is complete, but its original was not removed
    std::fs::copy(&names[0], beside(&names[0], ".gz")).unwrap();
    std::fs::write(beside(&names[1], ".gz.new"), "half").unwrap();
    assert_eq!(verify(directory.path(), Some(head)).unwrap().records, 3);
    let trail = Trail::open(one_file_per_record(directory.path())).unwrap();
    wait_for("the remains are removed", || files(directory.path(), ".gz").is_empty());
    trail.close().await.unwrap();
    assert_eq!(files(directory.path(), ".jsonl"), names);
}

#[tokio::test]
async fn damage_of_a_compressed_file_is_found() {
    let directory = tempfile::tempdir().unwrap();
    let trail =
        Trail::open(TrailConfig { compress: true, ..one_file_per_record(directory.path()) })
            .unwrap();
    write(&trail, 0..2).await;
    wait_for("a file is compressed", || files(directory.path(), ".gz").len() == 1);
    wait_for("its original is removed", || files(directory.path(), ".jsonl").len() == 2);
    trail.close().await.unwrap();
    let compressed = files(directory.path(), ".gz").remove(0);
    let file = File::options().read(true).write(true).open(&compressed).unwrap();
    let length = file.metadata().unwrap().len();
    file.set_len(length - 1).unwrap();
    assert_eq!(fault(directory.path(), None).1, Fault::DamagedCompression);
    file.write_all_at(&[0; 8], length - 8).unwrap(); // a wrong checksum
    assert_eq!(fault(directory.path(), None).1, Fault::DamagedCompression);
}

#[tokio::test]
async fn files_beyond_the_size_are_deleted_and_nothing_else_may_be_missing() {
    let directory = tempfile::tempdir().unwrap();
    let noted = many_files(directory.path(), 20).await;
    let before = tempfile::tempdir().unwrap();
    for path in files(directory.path(), ".jsonl") {
        std::fs::copy(&path, before.path().join(path.file_name().unwrap())).unwrap();
    }
    let limit =
        TrailConfig { retention_bytes_max: Some(5_000), ..one_file_per_record(directory.path()) };
    let trail = Trail::open(limit).unwrap();
    wait_for("old files are deleted", || files(directory.path(), ".jsonl").len() < 10);
    trail.close().await.unwrap();

    let kept = verify(directory.path(), Some(noted)).unwrap();
    assert!(kept.start.sequence >= 10 && kept.head.sequence > 20, "{kept:?}");
    let early = Head { sequence: 3, ..noted };
    assert!(matches!(fault(directory.path(), Some(early)).1, Fault::HeadDeleted { .. }));

    // A crash between two deletions leaves the newest of the files that were to be deleted.
    let last_deleted = format!("audit-{:020}.jsonl", kept.start.sequence);
    std::fs::copy(before.path().join(&last_deleted), directory.path().join(&last_deleted)).unwrap();
    assert_eq!(verify(directory.path(), None).unwrap().start.sequence, kept.start.sequence - 1);
    std::fs::remove_file(directory.path().join(&last_deleted)).unwrap();

    let oldest = files(directory.path(), ".jsonl").remove(0);
    std::fs::remove_file(oldest).unwrap();
    assert!(matches!(fault(directory.path(), None), (1, Fault::BeginningMissing { .. })));
}

#[tokio::test]
async fn files_beyond_the_age_are_deleted_but_never_the_newest() {
    let directory = tempfile::tempdir().unwrap();
    many_files(directory.path(), 4).await;
    let day = Duration::from_hours(24);
    for (index, path) in files(directory.path(), ".jsonl").iter().enumerate() {
        let age = if index == 2 { day / 2 } else { day * 2 };
        File::options()
            .append(true)
            .open(path)
            .unwrap()
            .set_modified(SystemTime::now() - age)
            .unwrap();
    }
    let patient = TrailConfig { retention_age: Some(day), ..one_file_per_record(directory.path()) };
    let trail = Trail::open(patient.clone()).unwrap();
    let metrics = Metrics::new();
    metrics.register(|registry| trail.register(registry));
    wait_for("the files are measured", || {
        !metrics.encode(Reader::Public).contains("audit_trail_bytes 0")
    });
    trail.close().await.unwrap();
    assert_eq!(files(directory.path(), ".jsonl").len(), 4, "the clock may be wrong for a moment");

    let trail = Trail::open(TrailConfig { retention_delay: Duration::ZERO, ..patient }).unwrap();
    wait_for("two files are deleted", || {
        !files(directory.path(), ".jsonl")[0].ends_with("audit-00000000000000000001.jsonl")
    });
    trail.close().await.unwrap();
    let kept = verify(directory.path(), None).unwrap();
    assert_eq!(kept.start.sequence, 2);
    assert_eq!(request_ids(directory.path()), ["2", "3"]);
}

#[tokio::test]
async fn a_file_from_the_future_expires_with_the_next_one() {
    let directory = tempfile::tempdir().unwrap();
    many_files(directory.path(), 4).await;
    let day = Duration::from_hours(24);
    let now = SystemTime::now();
    let times = [now + day * 365, now - day * 2, now + day * 365];
    for (path, time) in files(directory.path(), ".jsonl").iter().zip(times) {
        File::options().append(true).open(path).unwrap().set_modified(time).unwrap();
    }
    let trail = Trail::open(TrailConfig {
        retention_age: Some(day),
        retention_delay: Duration::ZERO,
        ..one_file_per_record(directory.path())
    })
    .unwrap();
    wait_for("two files are deleted", || {
        !files(directory.path(), ".jsonl")[0].ends_with("audit-00000000000000000001.jsonl")
    });
    trail.close().await.unwrap();
    assert_eq!(request_ids(directory.path()), ["2", "3"]);
}
