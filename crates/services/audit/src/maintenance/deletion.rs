//! Deletes the oldest files of a trail.
//!
//! Always true: files are deleted oldest first, and only after a retention record about them is
//! synced (see [`crate::retention`]). So a crash at any point leaves a valid trail.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Instant, SystemTime};

use super::survey::{TrailFile, closed, numbered_paths};
use super::{MaintenanceError, at};
use crate::chain::Head;
use crate::compression::UNFINISHED;
use crate::files::{
    Companion, GZIP, first_sequence, is_compressed, list_files, parse_file_name, sync_directory,
};
use crate::retention::{Reason, retention_record};
use crate::trail::{Shared, TrailConfig, TrailError};
use crate::verify::FileReader;
use crate::writer::WriteQueue;

/// Deletes the files of one trail.
pub(crate) struct Deleter {
    config: TrailConfig,
    shared: Arc<Shared>,
    /// The files that may contain unsynced lines.
    unsynced_files: Arc<Mutex<Vec<Arc<File>>>>,
    desk: Weak<WriteQueue>,
    /// The end of the deleted files, from the newest retention record of this process.
    recorded_through: Option<Head>,
    /// The time since which there have been files that are too old.
    expired_since: Option<Instant>,
}

impl Deleter {
    pub(crate) const fn new(
        config: TrailConfig,
        shared: Arc<Shared>,
        unsynced_files: Arc<Mutex<Vec<Arc<File>>>>,
        desk: Weak<WriteQueue>,
    ) -> Self {
        Self { config, shared, unsynced_files, desk, recorded_through: None, expired_since: None }
    }

    /// Returns the number of the oldest closed files that are older than `retention_age`. Returns 0
    /// until such files have existed for `retention_delay`: a clock that is wrong for a short time
    /// must not delete the trail.
    pub(super) fn count_expired(&mut self, files: &[TrailFile]) -> usize {
        let now = SystemTime::now();
        let Some(oldest) = self.config.retention_age.and_then(|age| now.checked_sub(age)) else {
            return 0;
        };
        // A file from a time when the clock was ahead is older than the next one all the same.
        let times = closed(files).iter().map(|file| file.modified);
        let times: Vec<SystemTime> = times.take_while(|at| *at < oldest || *at > now).collect();
        let count = times.iter().rposition(|at| *at < oldest).map_or(0, |last| last + 1);
        if count == 0 {
            self.expired_since = None;
            return 0;
        }
        let since = *self.expired_since.get_or_insert_with(Instant::now);
        if since.elapsed() < self.config.retention_delay { 0 } else { count }
    }

    /// Deletes the `count` oldest of `files`, but never the last one.
    pub(super) fn delete_oldest(
        &mut self,
        files: &[TrailFile],
        count: usize,
        reason: Reason,
    ) -> Result<(), MaintenanceError> {
        let Some(TrailFile { path, extent, .. }) = files.get(count).filter(|_| count > 0) else {
            return Ok(());
        };
        let header = FileReader::open(path)
            .and_then(|mut reader| reader.read_header())
            .map_err(at(path))?
            .ok_or_else(|| MaintenanceError::NoHeader { path: path.clone() })?;
        let through = header.previous;
        if self.recorded_through != Some(through) {
            let text = retention_record(&self.config.region, through, count, reason);
            self.write_durably(text.as_str().as_bytes())
                .map_err(MaintenanceError::RetentionRecord)?;
            self.recorded_through = Some(through);
        }
        // The number in the name is used, because the header may be damaged.
        self.shared.catalog.expire_before(extent.first, reason);
        self.remove_files(|first, _| first < extent.first)?;
        tracing::info!(files = count, %through, ?reason, "old audit files were deleted");
        Ok(())
    }

    fn write_durably(&self, record: &[u8]) -> Result<(), TrailError> {
        self.desk.upgrade().ok_or(TrailError::Closed)?.write_blocking(record)?;
        let files = self.unsynced_files.lock().expect("no holder of this lock panics").clone();
        self.shared.sync(&files)
    }

    /// Removes the files that a crash has left: those that are not complete, and compressed files
    /// whose original still exists.
    pub(super) fn remove_leftover_files(&self) -> Result<(), MaintenanceError> {
        let originals = list_files(&self.config.directory).map_err(at(&self.config.directory))?;
        let originals: BTreeSet<u64> = originals
            .iter()
            .filter(|path| !is_compressed(path))
            .filter_map(|path| first_sequence(path))
            .collect();
        self.remove_files(|first, rest| {
            rest.ends_with(UNFINISHED)
                || rest == Companion::UnfinishedIndex.suffix()
                || rest.ends_with(GZIP) && originals.contains(&first)
        })
    }

    /// Removes the files for which `is_chosen` returns true, oldest first. Its arguments are the
    /// number in the name of the file and the rest of the name.
    fn remove_files(&self, is_chosen: impl Fn(u64, &str) -> bool) -> Result<(), MaintenanceError> {
        let directory = &self.config.directory;
        let mut chosen = numbered_paths(directory).map_err(at(directory))?;
        chosen.retain(|(_, path)| {
            parse_file_name(path).is_some_and(|(first, rest)| is_chosen(first, rest))
        });
        for (_, path) in &chosen {
            std::fs::remove_file(path).map_err(at(path))?;
        }
        if chosen.is_empty() { Ok(()) } else { sync_directory(directory).map_err(at(directory)) }
    }
}
