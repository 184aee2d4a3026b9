//! Closed files for a caller that copies them elsewhere.
//!
//! An empty file `audit-<number>.shipped` marks a file as shipped. Always true: a file is offered
//! until it has this mark, so a crash can repeat a file but cannot leave one out.

use std::fs::File;
use std::io;
use std::sync::atomic::Ordering;

use super::TrailReader;
use crate::files::{Companion, closed_extents, is_compressed, open_stored};

/// A file of a trail to which no more records are written.
#[derive(Debug)]
pub struct ClosedFile {
    /// The sequence number of its first record.
    pub first: u64,
    /// Its name in the directory of the trail; it ends in `.jsonl` or `.jsonl.gz`.
    pub name: String,
    /// The file, opened for reading. It stays readable if it is deleted.
    pub file: File,
}

impl TrailReader {
    /// Returns the oldest closed file that is not marked as shipped. If the trail is compressed,
    /// returns `None` until that file is compressed or an attempt to compress it has failed.
    ///
    /// # Errors
    /// If the directory or the file cannot be read.
    pub fn next_unshipped(&self) -> io::Result<Option<ClosedFile>> {
        // Read before the file is opened, so that a compression between the two is noticed.
        let tried_below = self.shared.compression_tried_below.load(Ordering::Acquire);
        let extents = closed_extents(&self.directory, self.shared.end().file)?;
        for first in extents.iter().map(|extent| extent.first) {
            if Companion::Shipped.exists(&self.directory, first) {
                continue;
            }
            let opened = open_stored(&self.directory, first);
            if self.shared.catalog.is_expired(first) {
                continue;
            }
            let (path, file) = opened?;
            let is_final = !self.compress || is_compressed(&path) || first < tried_below;
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            return Ok(is_final.then_some(ClosedFile { first, name, file }));
        }
        Ok(None)
    }

    /// Marks the closed file whose first record is `first` as shipped. The mark is synced to the
    /// disk.
    ///
    /// # Errors
    /// If the file is not closed, or the mark cannot be written.
    pub fn mark_shipped(&self, first: u64) -> io::Result<()> {
        if first >= self.shared.end().file {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the file is not closed"));
        }
        Companion::Shipped.mark(&self.directory, first)
    }
}
