//! Reading a trail in ascending order, for callers that follow its end.

use super::reader::at;
use super::{Found, SearchError, TrailReader};
use crate::blocks::{Cut, Record};
use crate::source::Source;

impl TrailReader {
    /// Returns the records after `sequence` in ascending order, including internal ones. If these
    /// are deleted, it begins with the oldest record that is kept. The texts have at most
    /// `bytes_max` bytes together, but the first record is always returned.
    ///
    /// A call that continues a recent one reads only the new lines, and nothing if there are none.
    ///
    /// # Errors
    /// [`SearchError`] if the following part of the trail is unreadable or damaged.
    pub fn read_after(&self, sequence: u64, bytes_max: usize) -> Result<Vec<Found>, SearchError> {
        if sequence >= self.newest() {
            return Ok(Vec::new());
        }
        let mut following = Following {
            reader: self,
            sequence,
            free_bytes: bytes_max,
            found: Vec::new(),
            is_full: false,
            end: None,
        };
        following.run()?;
        if let Some(end) = following.end {
            self.shared.cursors.note(end);
        }
        Ok(following.found)
    }
}

/// One call of [`TrailReader::read_after`].
struct Following<'a> {
    reader: &'a TrailReader,
    sequence: u64,
    free_bytes: usize,
    found: Vec<Found>,
    is_full: bool,
    /// The place after the last record of `found`.
    end: Option<Cut>,
}

impl Following<'_> {
    fn run(&mut self) -> Result<(), SearchError> {
        let reader = self.reader;
        let current = reader.open_current()?;
        if self.sequence + 1 < current.extent.first {
            let mut extents = reader.closed_before(&current)?;
            extents.retain(|extent| extent.last > self.sequence);
            for extent in extents {
                reader.with_closed(extent, |source| self.file(source))?;
                if self.is_full {
                    return Ok(());
                }
            }
        }
        self.file(current)
    }

    fn file(&mut self, mut source: Source) -> Result<(), SearchError> {
        let resume = self.reader.shared.cursors.find(source.extent, self.sequence);
        let mut content = Vec::new();
        for block in self.reader.entries(&mut source, resume)?.iter().map(|entry| &entry.block) {
            if block.last() <= self.sequence || block.last() < block.first() {
                continue;
            }
            source.read(block, &mut content).map_err(at(&source.path))?;
            let mut records = self.reader.records(&source, block, &content)?;
            records.retain(|record| record.sequence > self.sequence);
            let mut last = None;
            for record in &records {
                self.is_full = record.text.len() > self.free_bytes && !self.found.is_empty();
                if self.is_full {
                    break;
                }
                self.free_bytes = self.free_bytes.saturating_sub(record.text.len());
                self.found.push(Found::of(record));
                last = Some(record);
            }
            self.end = last.map_or(self.end, Record::end);
            if self.is_full {
                break;
            }
        }
        Ok(())
    }
}
