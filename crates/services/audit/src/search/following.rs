//! Reading a trail in ascending order, for callers that follow its end.

use super::reader::at;
use super::{Found, SearchError, TrailReader};
use crate::blocks::{Cut, Record};
use crate::chain::Line;
use crate::source::Source;

impl TrailReader {
    /// Returns the records after `sequence` in ascending order, including internal ones. If these
    /// are deleted, it begins with the oldest record that is kept. The texts have at most
    /// `bytes_max` bytes together, but the first record is always returned.
    ///
    /// Also returns the last sequence number that it has passed. Unless `wants_reads` is set, it
    /// skips blocks that have only read-only records, without verifying them.
    ///
    /// A call that continues a recent one reads only the new lines, and nothing if there are none.
    ///
    /// # Errors
    /// [`SearchError`] if the following part of the trail is unreadable or damaged.
    pub fn read_after(
        &self,
        sequence: u64,
        bytes_max: usize,
        wants_reads: bool,
    ) -> Result<(Vec<Found>, u64), SearchError> {
        if sequence >= self.newest() {
            return Ok((Vec::new(), sequence));
        }
        let mut following = Following {
            reader: self,
            sequence,
            wants_reads,
            free_bytes: bytes_max,
            found: Vec::new(),
            is_full: false,
            end: None,
        };
        following.run()?;
        if let Some(end) = following.end {
            self.shared.cursors.note(end);
        }
        let last = following.found.last().map_or(sequence, |found| found.sequence);
        Ok((following.found, last.max(following.sequence)))
    }
}

/// One call of [`TrailReader::read_after`].
struct Following<'a> {
    reader: &'a TrailReader,
    sequence: u64,
    wants_reads: bool,
    free_bytes: usize,
    found: Vec<Found>,
    is_full: bool,
    /// The place after the last record that was found or skipped.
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
            if !self.wants_reads
                && has_only_reads(&content, block.last() - block.first() + 1)
                && let Some(line) = last_line(&content)
            {
                self.sequence = block.last();
                // The last block of a file ends without a hash, but the file may still grow.
                self.end = Some(Cut { head: line.head, ..block.end });
                self.free_bytes = self.free_bytes.saturating_sub(content.len() / SKIPPING_SPEED);
                self.is_full = self.free_bytes == 0;
                if self.is_full {
                    break;
                }
                continue;
            }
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

/// About how many times faster a block is skipped than read.
const SKIPPING_SPEED: usize = 8;

fn last_line(content: &[u8]) -> Option<Line<'_>> {
    content.strip_suffix(b"\n")?.rsplit(|byte| *byte == b'\n').next().and_then(Line::parse)
}

/// Returns false if a record changes something, or if damage may have destroyed such a record.
fn has_only_reads(content: &[u8], records: u64) -> bool {
    const FIELD: &[u8] = b"\"readOnly\":";
    let mut fields = memchr::memmem::find_iter(content, FIELD);
    let reads = fields.try_fold(0, |count, at| {
        content[at + FIELD.len()..].starts_with(b"true").then_some(count + 1)
    });
    reads == Some(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_cannot_pass_for_a_read() {
        assert!(has_only_reads(br#"{"readOnly":true} {"readOnly":true}"#, 2));
        assert!(!has_only_reads(br#"{"readOnly":true} {"damaged"#, 2));
        assert!(!has_only_reads(br#"{"tags":{"readOnly":true},"readOnly":false}"#, 1));
    }
}
