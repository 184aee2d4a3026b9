//! Free space of the disk that contains the data folder.
//!
//! A thread reads it every second, and immediately after a write failed for lack of space. Large
//! writes wait for enough space before they start, and writes that failed wait until there is space
//! again. While the level is [`SpaceLevel::Short`], only the Raft log may grow.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::StorageError;
use crate::error::is_out_of_space;
use crate::folder::reserve::{Reserve, allocate_after_end, has_space};

/// Interval between two readings of the free space.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a log without space checks for free space.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum pause before a snapshot is written again after the disk was full.
const SNAPSHOT_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Size of the reserve for the log, enough for hundreds of thousands of votes. Smaller on a small
/// disk.
const RESERVE_MAX: u64 = 16 * 1024 * 1024;
const RESERVE_SHARE: u64 = 64;
/// The level is [`SpaceLevel::Short`] below this limit, which is more than a node writes between
/// two readings.
const SHORT_MAX: u64 = 256 * 1024 * 1024;
const SHORT_SHARE: u64 = 16;
/// The level is [`SpaceLevel::Low`] below this limit, so that an operator can act in time.
const LOW_MAX: u64 = 4 * 1024 * 1024 * 1024;
const LOW_SHARE: u64 = 8;

/// Classification of the free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    /// There is enough free space.
    Enough,
    /// An operator should free space: less than an eighth of the disk, at most 4 GiB, is free.
    Low,
    /// The node must refuse requests that need space: less than a sixteenth of the disk, at most
    /// 256 MiB, is free, or the reserve for the Raft log does not have its full size.
    Short,
}

/// Disk space that is available to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Free bytes, excluding the reserve for the Raft log.
    pub free: u64,
    /// Size of the file system in bytes.
    pub total: u64,
    /// The classification. The level improves only when free space exceeds the limit by a quarter.
    pub level: SpaceLevel,
}

/// The disk of a data folder. Clones share it; the thread ends when the last one is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Disk(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    folder: PathBuf,
    reserve: Mutex<Reserve>,
    space: watch::Sender<DiskSpace>,
    look_now: SyncSender<()>,
    is_stopped: AtomicBool,
    /// True if files that are gone will be written again.
    expects_repairs: AtomicBool,
    /// True if no other thread may be used, because a simulation must be repeatable.
    is_simulated: bool,
}

impl Disk {
    /// Creates the reserve in `folder` and starts the thread that reads the free space.
    pub(crate) fn watch(folder: &Path) -> Result<Self, StorageError> {
        Self::start(folder, true)
            .map_err(|source| StorageError::io("read the free space of", folder, source))
    }

    /// Starts the thread without creating a reserve, for a log that is used without a node.
    pub(crate) fn without_reserve(folder: &Path) -> Result<Self, StorageError> {
        Self::start(folder, false)
            .map_err(|source| StorageError::io("read the free space of", folder, source))
    }

    /// Returns a disk that is never full, and does all work on the calling thread.
    pub(crate) fn simulated(folder: &Path) -> Self {
        let space = DiskSpace { free: u64::MAX, total: u64::MAX, level: SpaceLevel::Enough };
        Self(Arc::new(Inner {
            folder: folder.to_owned(),
            reserve: Mutex::new(Reserve::new(folder, 0)),
            space: watch::Sender::new(space),
            look_now: sync_channel(1).0,
            is_stopped: AtomicBool::new(false),
            expects_repairs: AtomicBool::new(false),
            is_simulated: true,
        }))
    }

    fn start(folder: &Path, has_reserve: bool) -> io::Result<Self> {
        let (free, total) = read_space(folder)?;
        let size = if has_reserve { RESERVE_MAX.min(total / RESERVE_SHARE) } else { 0 };
        let (look_now, looks) = sync_channel(1);
        let inner = Arc::new(Inner {
            folder: folder.to_owned(),
            reserve: Mutex::new(Reserve::new(folder, size)),
            space: watch::Sender::new(DiskSpace { free, total, level: SpaceLevel::Enough }),
            look_now,
            is_stopped: AtomicBool::new(false),
            expects_repairs: AtomicBool::new(false),
            is_simulated: false,
        });
        inner.refresh();
        let watched = Arc::downgrade(&inner);
        std::thread::Builder::new().name("disk-space".into()).spawn(move || {
            while looks.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Disconnected) {
                let Some(inner) = watched.upgrade().filter(|inner| inner.check_running().is_ok())
                else {
                    return;
                };
                inner.refresh();
            }
        })?;
        Ok(Self(inner))
    }

    /// Returns a receiver for changes of the free space.
    pub(crate) fn space(&self) -> watch::Receiver<DiskSpace> {
        self.0.space.subscribe()
    }

    /// Returns the current level.
    pub(crate) fn level(&self) -> SpaceLevel {
        self.0.space.borrow().level
    }

    /// Announces that files which are gone will be written again.
    pub(crate) fn expect_repairs(&self) {
        self.0.expects_repairs.store(true, Ordering::Release);
    }

    /// Returns whether a write that misses a file should wait for its repair.
    pub(crate) fn expects_repairs(&self) -> bool {
        self.0.expects_repairs.load(Ordering::Acquire) && self.0.check_running().is_ok()
    }

    /// Reports that a write failed for lack of space.
    pub(crate) fn report_full(&self) {
        self.0.space.send_if_modified(|space| {
            std::mem::replace(&mut space.level, SpaceLevel::Short) != SpaceLevel::Short
        });
        // The channel is full if the thread was notified before; it then reads the free space soon.
        let _: Result<(), TrySendError<()>> = self.0.look_now.try_send(());
    }

    /// Waits until the Raft log can write `bytes`, and frees parts of the reserve if necessary.
    /// Blocks the thread.
    ///
    /// # Errors
    /// If the disk fails, or [`Disk::stop`] was called.
    pub(crate) fn wait_for_log_space(&self, bytes: u64) -> io::Result<()> {
        while !has_space(&self.0.folder, bytes)? {
            self.0.check_running()?;
            self.report_full();
            if !self.0.reserve().shrink() {
                std::thread::sleep(SPACE_CHECK_INTERVAL);
            }
        }
        Ok(())
    }

    /// Allocates the size of one reserve step after the end of the log's file, before other writes
    /// use the space. Votes and small records can then be written for a long time.
    pub(crate) fn preallocate(&self, log_file: &Path) {
        let step = self.0.reserve().step();
        if let Err(error) = allocate_after_end(log_file, step) {
            tracing::debug!(%error, "no space is reserved for the Raft log");
        }
    }

    /// Waits until `bytes` can be written without reaching [`SpaceLevel::Short`].
    ///
    /// # Errors
    /// If [`Disk::stop`] was called.
    pub(crate) async fn wait_for_space(&self, bytes: u64) -> io::Result<()> {
        let mut space = self.space();
        let has_room =
            |space: &DiskSpace| space.free >= bytes.saturating_add(short_limit(space.total));
        loop {
            self.0.check_running()?;
            let now = *space.borrow_and_update();
            if now.level != SpaceLevel::Short && has_room(&now) {
                return Ok(());
            }
            let _ = space.changed().await; // cannot fail: `self` owns the sender
        }
    }

    /// Runs `work` on a thread for blocking work. If it fails for lack of space, runs it again once
    /// `bytes` can be written.
    ///
    /// # Errors
    /// Errors of `work` other than a full disk, and one if [`Disk::stop`] was called.
    pub(crate) async fn retry_when_full<T: Send + 'static>(
        &self,
        bytes: u64,
        work: impl Fn() -> io::Result<T> + Send + Sync + 'static,
    ) -> io::Result<T> {
        let work = Arc::new(work);
        loop {
            let attempt = Arc::clone(&work);
            match self.run_blocking(move || attempt()).await {
                Err(error) if is_out_of_space(&error) => {
                    tracing::warn!(%error, "a snapshot cannot be stored yet");
                    self.report_full();
                    tokio::time::sleep(SNAPSHOT_RETRY_PAUSE).await;
                    self.wait_for_space(bytes).await?;
                }
                result => return result,
            }
        }
    }

    /// Runs `work` on a thread for blocking work.
    ///
    /// # Errors
    /// Those of `work`, and one if it panics.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if self.0.is_simulated {
            return work();
        }
        let ended = tokio::task::spawn_blocking(work).await;
        ended.unwrap_or_else(|error| Err(io::Error::other(error)))
    }

    /// Starts `work` on a thread of its own, and does not wait for it.
    ///
    /// # Errors
    /// If the system has no more threads.
    pub(crate) fn spawn(&self, name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        if self.0.is_simulated {
            work();
            return Ok(());
        }
        std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
    }

    /// Ends every wait for space with an error, and stops changing files in the folder.
    pub(crate) fn stop(&self) {
        let _reserve = self.0.reserve(); // waits for a change in progress
        self.0.is_stopped.store(true, Ordering::Release);
        self.0.space.send_modify(|_| {});
    }
}

impl Inner {
    fn reserve(&self) -> parking_lot::MutexGuard<'_, Reserve> {
        self.reserve.lock()
    }

    fn check_running(&self) -> io::Result<()> {
        let stopped = self.is_stopped.load(Ordering::Acquire);
        if stopped {
            Err(io::Error::other("the node was stopped while waiting for disk space"))
        } else {
            Ok(())
        }
    }

    /// Reads the free space, restores the reserve if there is enough, and publishes a change.
    fn refresh(&self) {
        let reserve = self.reserve();
        if self.is_stopped.load(Ordering::Acquire) {
            return;
        }
        let Ok((free, total)) = read_space(&self.folder) else { return };
        if !reserve.is_whole() && free >= reserve.size() + short_limit(total) {
            // This fails if a quota is exhausted although the disk has space. The level stays
            // `Short` until it succeeds.
            if let Err(error) = reserve.restore() {
                tracing::debug!(%error, "the reserve for the Raft log cannot be restored yet");
            }
        }
        let free = read_space(&self.folder).map_or(free, |(free, _)| free);
        let is_whole = reserve.is_whole();
        drop(reserve);
        self.publish(free, total, is_whole);
    }

    fn publish(&self, free: u64, total: u64, is_whole: bool) {
        let former = self.space.borrow().level;
        let level = classify(free, total, is_whole, former);
        let space = DiskSpace { free, total, level };
        self.space.send_if_modified(|known| std::mem::replace(known, space) != space);
        let path = self.folder.display();
        let free_mib = free >> 20;
        match level {
            _ if level == former => {}
            SpaceLevel::Enough => {
                tracing::info!(%path, free_mib, "there is enough disk space again");
            }
            SpaceLevel::Low => {
                tracing::warn!(
                    %path, free_mib,
                    "disk space is low; free some up before the node starts refusing changes"
                );
            }
            SpaceLevel::Short => {
                tracing::error!(
                    %path, free_mib,
                    "disk space has run out; the node refuses changes until you free some up"
                );
            }
        }
    }
}

fn read_space(folder: &Path) -> io::Result<(u64, u64)> {
    let found = rustix::fs::statvfs(folder)?;
    Ok((found.f_bavail * found.f_frsize, found.f_blocks * found.f_frsize))
}

fn short_limit(total: u64) -> u64 {
    SHORT_MAX.min(total / SHORT_SHARE)
}

fn classify(free: u64, total: u64, is_reserve_whole: bool, former: SpaceLevel) -> SpaceLevel {
    let is_below =
        |limit: u64, level| free < if former >= level { limit + limit / 4 } else { limit };
    if !is_reserve_whole || is_below(short_limit(total), SpaceLevel::Short) {
        SpaceLevel::Short
    } else if is_below(LOW_MAX.min(total / LOW_SHARE), SpaceLevel::Low) {
        SpaceLevel::Low
    } else {
        SpaceLevel::Enough
    }
}

#[cfg(test)]
mod tests {
    use super::SpaceLevel::{Enough, Low, Short};
    use super::*;

    #[test]
    fn a_level_is_left_only_with_some_room_to_spare() {
        let total = 1_600 << 20; // short below 100 MiB, low below 200 MiB
        let mut level = Enough;
        for (free, expected) in [
            (300, Enough),
            (199, Low),
            (240, Low),
            (99, Short),
            (120, Short),
            (130, Low),
            (260, Enough),
        ] {
            level = classify(free << 20, total, true, level);
            assert_eq!(level, expected, "{free} MiB");
        }
        assert_eq!(classify(total, total, false, Enough), Short, "the reserve is incomplete");
    }

    #[test]
    fn large_disks_warn_by_size() {
        let total = 1 << 40;
        assert_eq!(classify(5 << 30, total, true, Enough), Enough);
        assert_eq!(classify(3 << 30, total, true, Enough), Low);
        assert_eq!(classify(255 << 20, total, true, Low), Short);
    }
}
