//! The state that the handle, the readers and the threads of a trail share.

use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::{OpenError, TrailConfig, TrailError};
use crate::anchor::Anchor;
use crate::chain::Head;
use crate::files::append_options;
use crate::index::Catalog;
use crate::search::Cursors;
use crate::space::Space;
use crate::throttle::Throttle;

/// The end of a trail after its last complete write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub(crate) head: Head,
    /// The number of the first record of the current file. Files with lower numbers are closed.
    pub(crate) file: u64,
    /// The length of the current file up to `head`.
    pub(crate) bytes: u64,
    /// The time at which the current file must be closed because of its age.
    pub(crate) rotate_at: Option<Instant>,
}

/// The state that the handle and the threads of a trail share.
#[derive(Debug)]
pub(crate) struct Shared {
    end: Mutex<End>,
    /// The locked file that keeps other processes out; `None` once the trail is closed.
    lock: Mutex<Option<File>>,
    pub(crate) anchor: Anchor,
    /// True if the next write must first check that the current file is still in place.
    pub(crate) is_check_due: AtomicBool,
    pub(crate) writable: AtomicBool,
    pub(crate) unsynced: AtomicBool,
    /// True if the sync failed because the disk was full, so that it can succeed later.
    pub(crate) can_resync: AtomicBool,
    /// True while the writing thread has to check the current file.
    pub(crate) is_probe_pending: AtomicBool,
    /// True if the disk has less free space than records of clients must leave.
    pub(crate) is_space_low: AtomicBool,
    /// Closed files with a lower number that are not compressed could not be compressed.
    pub(crate) compression_tried_below: AtomicU64,
    /// The number of writes and rotations. The syncing thread skips a sync if it has not changed.
    pub(crate) written: AtomicU64,
    /// The size at which the budget wants the current file closed.
    pub(crate) file_bytes_max: AtomicU64,
    /// The size limit at which the oldest records will be dropped; 0 while that is far off.
    pub(crate) announced_limit: AtomicU64,
    pub(crate) throttle: Throttle,
    pub(crate) counts: Counts,
    pub(crate) catalog: Catalog,
    pub(crate) cursors: Cursors,
}

impl Shared {
    pub(crate) fn new(head: Head, anchor: Anchor) -> Self {
        Self {
            end: End { head, file: 0, bytes: 0, rotate_at: None }.into(),
            lock: Mutex::default(),
            anchor,
            is_check_due: AtomicBool::new(false),
            writable: AtomicBool::new(true),
            unsynced: AtomicBool::new(false),
            can_resync: AtomicBool::new(false),
            is_probe_pending: AtomicBool::new(false),
            is_space_low: AtomicBool::new(false),
            compression_tried_below: AtomicU64::new(0),
            written: AtomicU64::new(0),
            file_bytes_max: AtomicU64::new(u64::MAX),
            announced_limit: AtomicU64::new(0),
            throttle: Throttle::default(),
            counts: Counts::default(),
            catalog: Catalog::default(),
            cursors: Cursors::default(),
        }
    }

    pub(crate) fn end(&self) -> End {
        *self.end.lock().expect("no holder of this lock panics")
    }

    pub(crate) fn set_end(&self, end: End) {
        *self.end.lock().expect("no holder of this lock panics") = end;
    }

    /// Holds `lock` instead of the former one.
    pub(crate) fn set_lock(&self, lock: Option<File>) {
        *self.lock.lock().expect("no holder of this lock panics") = lock;
    }

    /// Locks the directory again if its lock file was removed.
    pub(crate) fn renew_lock(&self, config: &TrailConfig) -> Result<(), OpenError> {
        if !config.directory.join(LOCK_FILE).exists() {
            self.set_lock(Some(lock(config)?));
        }
        Ok(())
    }

    /// Syncs `files` to the disk. After a failure, no more records are accepted.
    pub(crate) fn sync(&self, files: &[Arc<File>]) -> Result<(), TrailError> {
        let failed = files.iter().find_map(|file| file.sync_data().err());
        failed.map_or(Ok(()), |error| {
            self.stop_after_failed_sync(&error);
            Err(TrailError::Unsynced)
        })
    }

    /// Stops recording after a failed sync. A second sync would prove nothing, even if it succeeds:
    /// Linux marks pages that it could not write as written.
    pub(crate) fn stop_after_failed_sync(&self, error: &io::Error) {
        let is_full =
            matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        // After an error that needs a restart, a full disk changes nothing.
        let needs_restart =
            self.unsynced.swap(true, Ordering::Relaxed) && !self.can_resync.load(Ordering::Relaxed);
        let can_resync = is_full && !needs_restart;
        self.can_resync.store(can_resync, Ordering::Relaxed);
        let until = if can_resync { "there is space" } else { "a restart" };
        tracing::error!(
            %error,
            "the audit trail cannot be synced; requests are refused until {until}"
        );
    }

    /// Measures the free space of the disk, and logs when it becomes low and when it is sufficient
    /// again.
    pub(crate) fn check_space(&self, config: &TrailConfig) {
        // without a measurement, a failed write shows that the disk is full
        let Ok(Some(space)) = Space::of(&config.directory) else { return };
        self.counts.free_bytes.set(i64::try_from(space.free).unwrap_or(i64::MAX));
        let is_low = space.is_low(config.free_bytes_min);
        let was_low = self.is_space_low.swap(is_low, Ordering::Relaxed);
        let directory = config.directory.display();
        if is_low && !was_low {
            tracing::error!(
                %directory, free_bytes = space.free,
                "the audit trail's disk is nearly full; requests are refused"
            );
        } else if was_low && !is_low {
            tracing::info!(
                %directory, free_bytes = space.free,
                "the audit trail's disk has free space again"
            );
        }
    }
}

/// The metrics of a trail.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) records: Counter,
    pub(crate) bytes: Counter,
    pub(crate) writes: Counter,
    pub(crate) failures: Counter,
    pub(crate) maintenance_failures: Counter,
    pub(crate) trail_bytes: Gauge,
    pub(crate) free_bytes: Gauge,
}

pub(super) fn lock(config: &TrailConfig) -> Result<File, OpenError> {
    let path = config.directory.join(LOCK_FILE);
    let opened = append_options().create(true).open(&path);
    let file = opened.map_err(|source| OpenError::Io { path: path.clone(), source })?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => {
            Err(OpenError::InUse { directory: config.directory.clone() })
        }
        Err(std::fs::TryLockError::Error(source)) => Err(OpenError::Io { path, source }),
    }
}

const LOCK_FILE: &str = "lock";
