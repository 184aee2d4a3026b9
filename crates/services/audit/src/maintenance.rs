//! Maintenance of the files of a trail in the background.
//!
//! Each round lists the files, keeps the trail within its [`Budget`] and its retention settings,
//! and then indexes and compresses for a while. The open file is never changed here.

mod deletion;
mod notice;
mod packing;
mod survey;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant, SystemTime};

use meridian_system::pace::paced;

pub(crate) use self::deletion::Deleter;
use self::notice::Notice;
use self::packing::{Packer, Priority};
use self::survey::{TrailFile, closed, survey};
use crate::budget::{Budget, DAY, Plan, Stored, count_beyond, count_droppable};
use crate::retention::Reason;
use crate::space::Space;
use crate::trail::{Shared, TrailConfig, TrailError};

/// Keeps the part of the trail that searches must scan short.
const INDEX_INTERVAL: Duration = Duration::from_secs(1);
/// After packing for this long, a round ends so that the budget is checked again.
const PACKING_TIME: Duration = Duration::from_secs(1);
/// Files are shipped only once they are compressed.
const SHIPPING_DELAY_MAX: Duration = Duration::from_mins(1);
/// A file is closed, compressed and shipped within this time of its last record.
const SHIPPING_TIME_MAX: Duration = Duration::from_mins(15);
/// Compressing this much takes a few milliseconds, which no request will miss.
const TRIVIAL_BYTES: u64 = 1 << 20;
/// A file that waits for compression counts as if it shrank by this factor. That is more than real
/// files do, so no record is dropped for which compression would have made room.
const HOPED_SHRINKAGE: u64 = 16;
/// How much records shrink, until the first file is compressed.
const USUAL_SHRINKAGE: f64 = 8.0;
/// A file from further in the future was written when the clock was wrong.
const CLOCK_TOLERANCE: Duration = Duration::from_hours(1);

/// Indexes, compresses and deletes the files of one trail.
pub(crate) struct Maintenance {
    config: TrailConfig,
    shared: Arc<Shared>,
    packer: Packer,
    deleter: Deleter,
    budget: Budget,
    notice: Notice,
    /// The factor by which the last compressed file shrank.
    shrinkage: f64,
    /// The files that couldn't be compressed. Each interval, they get another try.
    incompressible: BTreeSet<u64>,
    has_failed: bool,
}

/// An error that leaves some of the maintenance to a later round.
#[derive(Debug, thiserror::Error)]
enum MaintenanceError {
    #[error("cannot use {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("the deletion of old files cannot be recorded")]
    RetentionRecord(#[source] TrailError),
    #[error("{} has no header, so the files before it are kept", path.display())]
    NoHeader { path: PathBuf },
}

/// Whether a round has left work for the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Finished,
    Unfinished,
}

impl Maintenance {
    /// The maintenance ends when the sender of `stopped` is dropped.
    pub(crate) fn new(
        config: TrailConfig,
        shared: Arc<Shared>,
        deleter: Deleter,
        stopped: Receiver<()>,
    ) -> Self {
        Self {
            packer: Packer::new(config.directory.clone(), Arc::clone(&shared), stopped),
            deleter,
            budget: Budget::new(config.retention_bytes_max),
            notice: Notice::new(&config.directory, config.notice_min),
            shrinkage: if config.compress { USUAL_SHRINKAGE } else { 1.0 },
            incompressible: BTreeSet::new(),
            has_failed: false,
            config,
            shared,
        }
    }

    /// Runs rounds until the trail is closed.
    pub(crate) fn run(mut self) {
        let cleaned = self.deleter.remove_leftover_files();
        self.report_failure(cleaned.err());
        loop {
            let current = self.shared.end().file;
            // Tried once in each series of rounds, so that a bad file can't keep this thread busy.
            let mut tried = BTreeSet::new();
            let mut failure = None;
            while self.round(&mut tried, &mut failure) == Progress::Unfinished {
                if self.packer.is_closing() {
                    return;
                }
            }
            self.report_failure(failure);
            if !self.index_until_next_round(current) {
                return;
            }
        }
    }

    /// Indexes new records until the interval is over, or the file `current` is closed. Returns
    /// false if the trail is closed.
    fn index_until_next_round(&self, current: u64) -> bool {
        let began = Instant::now();
        let pause = paced(INDEX_INTERVAL);
        loop {
            let left = self.config.maintenance_interval.saturating_sub(began.elapsed());
            if !self.packer.pause(left.min(pause)) {
                return false;
            }
            if left <= pause || self.shared.end().file != current || self.shared.throttle.is_on() {
                return true;
            }
            let growth_max = self.shared.file_bytes_max.load(Ordering::Relaxed);
            // The next round reports a failure that lasts.
            let _ = self.packer.index_new_records(Priority::Idle { growth_max, time_max: left });
        }
    }

    /// Keeps the first error in `failure`, and goes on with the work that doesn't depend on it.
    fn round(
        &mut self,
        tried: &mut BTreeSet<u64>,
        failure: &mut Option<MaintenanceError>,
    ) -> Progress {
        let mut note = |error| *failure = failure.take().or(Some(error));
        let directory = self.config.directory.clone();
        let space = Space::of(&directory).ok().flatten();
        let entry_bytes = space.map_or(0, Space::bytes_per_inode);
        let current = self.shared.end().file;
        let files = match survey(&directory, current, entry_bytes) {
            Ok(files) => files,
            Err(error) => {
                note(at(&directory)(error));
                return Progress::Finished;
            }
        };
        self.incompressible
            .retain(|first| files.first().is_some_and(|oldest| oldest.extent.first <= *first));
        let bytes: u64 = files.iter().map(|file| file.bytes + file.companion_bytes).sum();
        self.shared.counts.trail_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));

        let stored: Vec<Stored> = files.iter().map(|file| self.stored(file)).collect();
        let disk = space
            .filter(|_| self.config.fits_disk)
            .map(|space| space.disk(self.config.free_bytes_min));
        let plan = disk.map(|disk| self.budget.plan(&stored, disk));
        if let Some(plan) = &plan {
            self.follow_plan(plan, &files);
        }

        let (count, reason) = self.count_unwanted(&files, &stored, plan.as_ref());
        match self.deleter.delete_oldest(&files, count, reason) {
            Ok(()) if count > 0 => return Progress::Unfinished,
            Ok(()) => {}
            Err(error) => note(error),
        }
        let priority = priority(&stored, plan.as_ref(), self.config.keeps_unshipped);
        self.pack(&files, priority, tried, &mut note)
    }

    fn awaits_compression(&self, file: &TrailFile) -> bool {
        self.config.compress && !file.is_compressed()
    }

    /// Returns the length that a file and its companions will have in the end.
    fn final_length(&self, file: &TrailFile) -> u64 {
        let will_shrink =
            self.awaits_compression(file) && !self.incompressible.contains(&file.extent.first);
        file.companion_bytes + if will_shrink { file.bytes / HOPED_SHRINKAGE } else { file.bytes }
    }

    fn stored(&self, file: &TrailFile) -> Stored {
        Stored {
            bytes: file.bytes + file.companion_bytes + file.overhead,
            final_bytes: self.final_length(file) + file.overhead,
            age: age_of(file),
        }
    }

    /// Passes the budget's verdict on to the writer, the throttle and the status.
    fn follow_plan(&mut self, plan: &Plan, files: &[TrailFile]) {
        self.shared.file_bytes_max.store(plan.file_bytes, Ordering::Relaxed);
        self.shared.throttle.set(plan.pressure, self.shrinkage, Instant::now());

        let oldest = closed(files).first();
        if oldest.is_some() {
            self.notice.update(plan);
        }
        // Once the dropping has begun, it needs no more attention while the shipping keeps up. A
        // file that is stuck brings the notice back a day before it could be dropped.
        let is_stuck = |file: &TrailFile| !file.is_shipped && age_of(file) >= SHIPPING_TIME_MAX;
        let has_begun = oldest.is_some_and(|file| file.is_shipped && file.extent.first > 1);
        let is_routine = has_begun && !closed(files).iter().any(is_stuck);
        let announced = if self.notice.is_up() && !is_routine { plan.limit } else { 0 };
        if self.shared.announced_limit.swap(announced, Ordering::Relaxed) == 0 && announced > 0 {
            tracing::warn!(
                limit_bytes = plan.limit,
                "the audit trail is reaching its share of the disk; its oldest records will be \
                 dropped"
            );
        }
    }

    /// Returns the number of the oldest files to delete.
    fn count_unwanted(
        &mut self,
        files: &[TrailFile],
        stored: &[Stored],
        plan: Option<&Plan>,
    ) -> (usize, Reason) {
        let lengths = files.iter().map(|file| self.final_length(file));
        let too_large = self.config.retention_bytes_max.map_or(0, |max| count_beyond(lengths, max));
        let too_old = self.deleter.count_expired(files);
        let is_released = |file: &&TrailFile| file.is_shipped || !self.config.keeps_unshipped;
        let by_settings =
            too_large.max(too_old).min(closed(files).iter().take_while(is_released).count());
        if by_settings > 0 {
            return (by_settings, Reason::Settings);
        }
        // Files are shipped oldest first, so the shipped ones go first.
        let allowed_size = plan.and_then(|plan| self.notice.allowed_size(plan));
        (allowed_size.map_or(0, |size| count_droppable(stored, size)), Reason::Space)
    }

    /// Indexes and compresses for a while. Compression begins with the oldest file, because the
    /// shipping waits for that one.
    fn pack(
        &mut self,
        files: &[TrailFile],
        priority: Priority,
        tried: &mut BTreeSet<u64>,
        note: &mut impl FnMut(MaintenanceError),
    ) -> Progress {
        match self.packer.index_new_records(priority) {
            Ok(Some(())) => {}
            Ok(None) => return Progress::Unfinished,
            Err(error) => note(at(&self.config.directory)(error)),
        }
        let began = Instant::now();
        let mut progress = Progress::Finished;
        for file in closed(files) {
            if self.awaits_compression(file) && !tried.contains(&file.extent.first) {
                if began.elapsed() >= PACKING_TIME || !self.compress(file, priority, note) {
                    return Progress::Unfinished;
                }
                tried.insert(file.extent.first);
                progress = Progress::Unfinished; // the sizes have changed
            }
            self.packer.release_before(file.extent.last + 1);
        }
        if progress == Progress::Unfinished {
            return progress;
        }
        for file in closed(files).iter().rev().filter(|file| !self.packer.is_indexed(file)) {
            match self.packer.repair_index(file, priority) {
                Ok(Some(())) if self.packer.is_indexed(file) && began.elapsed() >= PACKING_TIME => {
                    return Progress::Unfinished;
                }
                Ok(Some(())) => {}
                Ok(None) => return Progress::Unfinished,
                Err(error) => note(at(&file.path)(error)),
            }
        }
        Progress::Finished
    }

    /// Returns false if the compression was interrupted.
    #[expect(clippy::cast_precision_loss, reason = "a factor needn't be exact")]
    fn compress(
        &mut self,
        file: &TrailFile,
        priority: Priority,
        note: &mut impl FnMut(MaintenanceError),
    ) -> bool {
        match self.packer.compress(file, priority) {
            Ok(Some(bytes)) => {
                self.incompressible.remove(&file.extent.first);
                self.shrinkage = file.bytes as f64 / (bytes + file.companion_bytes) as f64;
            }
            Ok(None) => return false,
            Err(error) => {
                self.incompressible.insert(file.extent.first);
                note(at(&file.path)(error));
            }
        }
        true
    }

    /// Counts a failure, and logs the first one of a series.
    fn report_failure(&mut self, failure: Option<MaintenanceError>) {
        let had_failed = std::mem::replace(&mut self.has_failed, failure.is_some());
        if let Some(error) = failure {
            self.shared.counts.maintenance_failures.inc();
            if !had_failed {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(
                    error,
                    "closed audit files could not be indexed, compressed or deleted"
                );
            }
        }
    }
}

fn age_of(file: &TrailFile) -> Duration {
    match SystemTime::now().duration_since(file.modified) {
        Ok(age) => age,
        Err(ahead) if ahead.duration() < CLOCK_TOLERANCE => Duration::ZERO,
        // It must not block the dropping of later files until that time has come.
        Err(_) => DAY,
    }
}

/// Compression uses idle time, unless the disk or the shipping can't wait for that.
fn priority(files: &[Stored], plan: Option<&Plan>, is_shipping: bool) -> Priority {
    let closed = &files[..files.len().saturating_sub(1)];
    let waiting = || closed.iter().filter(|file| file.bytes > file.final_bytes);
    let backlog: u64 = waiting().map(|file| file.bytes - file.final_bytes).sum();
    let backlog_max = plan.map_or(u64::MAX, |plan| plan.backlog_max);
    let time_max = if is_shipping { SHIPPING_DELAY_MAX } else { Duration::MAX };

    let is_trivial = (1..=TRIVIAL_BYTES).contains(&backlog);
    let is_overdue = waiting().any(|file| file.age >= time_max);
    if is_trivial || is_overdue || backlog >= backlog_max {
        Priority::Urgent
    } else {
        Priority::Idle { growth_max: backlog_max / 2, time_max }
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> MaintenanceError {
    let path = path.to_owned();
    move |source| MaintenanceError::Io { path, source }
}
