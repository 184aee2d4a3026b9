//! Full disks: records of clients are refused before the disk is full, and accepted again when
//! there is space.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use meridian_audit::verify::verify;
use meridian_audit::{Trail, TrailConfig, TrailError};
use meridian_system::metrics::Reader;
use tempfile::TempDir;

use crate::support::{config, files, record, record_with, request_ids, wait_for};

/// A file system in memory. It is unmounted when this is dropped.
struct SmallDisk(TempDir);

impl SmallDisk {
    /// Mounts a disk. Prints the reason and returns `None` if the system does not permit that.
    fn mount(mebibytes: u32) -> Option<Self> {
        let folder = tempfile::tempdir().unwrap();
        let size = format!("size={mebibytes}m");
        let output = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "meridian-test"])
            .arg(folder.path())
            .output();
        match output {
            Ok(output) if output.status.success() => return Some(Self(folder)),
            Ok(output) => eprintln!(
                "SKIPPED: mounting is not permitted: {}",
                String::from_utf8_lossy(&output.stderr)
            ),
            Err(error) => eprintln!("SKIPPED: mounting is not possible: {error}"),
        }
        None
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Fills the disk up to the last `left` bytes. Returns the file that uses the space.
    fn fill_but(&self, left: u64) -> PathBuf {
        let path = self.path().join("ballast");
        let mut file = std::fs::File::create(&path).unwrap();
        while file.write_all(&[0; 4096]).is_ok() {}
        file.set_len(file.metadata().unwrap().len() - left).unwrap();
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.path()).output();
    }
}

#[tokio::test]
async fn a_full_disk_refuses_records_until_there_is_space() {
    let Some(disk) = SmallDisk::mount(4) else { return };
    let directory = disk.path().join("trail");
    for rotate_bytes in [1 << 30, 0] {
        let trail = Trail::open(TrailConfig {
            rotate_bytes,
            free_bytes_min: Some(0),
            ..config(&directory)
        })
        .unwrap();
        record(&trail, "before").await.unwrap();
        let ballast = disk.fill_but(0);
        let mut refusal = None;
        while refusal.is_none() {
            // the last block of the file may still have space
            refusal = record(&trail, "meanwhile").await.err();
        }
        let is_full = |cause: &std::io::Error| cause.kind() == ErrorKind::StorageFull;
        assert!(
            matches!(&refusal, Some(TrailError::Write(cause)) if is_full(cause)),
            "{refusal:?}"
        );
        assert!(!trail.is_healthy());
        std::fs::remove_file(ballast).unwrap();
        wait_for("the trail is ready again without a request", || trail.is_healthy());
        record(&trail, "after").await.unwrap();
        trail.close().await.unwrap();
        assert_eq!(verify(&directory, Some(trail.head())).unwrap().unfinished_bytes, 0);
        assert_eq!(request_ids(&directory).pop().unwrap(), "after");
    }
}

#[tokio::test]
async fn the_last_bytes_of_a_disk_are_left_to_others_and_to_operators() {
    let Some(disk) = SmallDisk::mount(8) else { return };
    let directory = disk.path().join("trail");
    let trail =
        Trail::open(TrailConfig { free_bytes_min: Some(4 << 20), ..config(&directory) }).unwrap();
    record(&trail, "before").await.unwrap();
    let ballast = disk.fill_but(3 << 20);
    wait_for("the trail sees that there is no space", || !trail.is_healthy());
    let refusal = record(&trail, "meanwhile").await.unwrap_err();
    assert!(
        matches!(refusal, TrailError::DiskNearlyFull { free_bytes } if free_bytes < 4 << 20),
        "{refusal}"
    );
    assert!(trail.check_space().is_err());
    record_with(&trail, None).await.unwrap();
    std::fs::remove_file(ballast).unwrap();
    wait_for("the trail sees that there is space", || trail.is_healthy());
    record(&trail, "after").await.unwrap();
    trail.close().await.unwrap();
    assert_eq!(request_ids(&directory), ["before", "after"]);
    assert_eq!(verify(&directory, None).unwrap().records, 3);
}

#[tokio::test]
async fn a_burst_between_two_periodic_measurements_leaves_the_reserve() {
    let Some(disk) = SmallDisk::mount(4) else { return };
    let trail = Trail::open(TrailConfig {
        free_bytes_min: Some(1 << 20),
        sync_interval: Duration::from_hours(1),
        ..config(&disk.path().join("trail"))
    })
    .unwrap();
    let refusal = loop {
        if let Err(refusal) = record(&trail, &"x".repeat(100_000)).await {
            break refusal;
        }
    };
    assert!(
        matches!(refusal, TrailError::DiskNearlyFull { free_bytes } if free_bytes > 512 << 10),
        "{refusal}"
    );
}

#[tokio::test]
async fn retention_frees_a_disk_that_is_nearly_full() {
    let Some(disk) = SmallDisk::mount(4) else { return };
    let directory = disk.path().join("trail");
    let every_record =
        TrailConfig { rotate_bytes: 0, free_bytes_min: Some(1 << 20), ..config(&directory) };
    let trail = Trail::open(every_record.clone()).unwrap();
    while record(&trail, &"x".repeat(100_000)).await.is_ok() {}
    trail.close().await.unwrap();
    let limited = TrailConfig {
        retention_bytes_max: Some(1 << 20),
        maintenance_interval: Duration::from_millis(5),
        compress: true,
        ..every_record
    };
    let trail = Trail::open(limited).unwrap();
    wait_for("there is space again", || trail.is_healthy());
    record(&trail, "after").await.unwrap();
    trail.close().await.unwrap();
    assert!(
        verify(&directory, Some(trail.head())).unwrap().start.sequence > 0
            || !files(&directory, ".gz").is_empty()
    );
}

#[tokio::test]
async fn space_and_failures_are_metrics() {
    let directory = tempfile::tempdir().unwrap();
    let never = TrailConfig { free_bytes_min: Some(u64::MAX), ..config(directory.path()) };
    let trail = Trail::open(never).unwrap();
    assert!(matches!(record(&trail, "1").await, Err(TrailError::DiskNearlyFull { .. })));
    let metrics = meridian_system::metrics::Metrics::new();
    metrics.register(|registry| trail.register(registry));
    wait_for("the files are measured", || {
        !metrics.encode(Reader::Public).contains("audit_trail_bytes 0")
    });
    let text = metrics.encode(Reader::Public);
    assert!(text.contains("\nmeridian_audit_failures_total 1\n"), "{text}");
    assert!(text.contains("\nmeridian_audit_maintenance_failures_total 0\n"), "{text}");
    let free = text
        .lines()
        .find_map(|line| line.strip_prefix("meridian_audit_free_bytes "))
        .expect("a metric");
    assert!(free.parse::<u64>().unwrap() > 0);
}
