//! The search of one trail, from its newest record to its oldest.
//!
//! Event times are not monotonic, so a search does not end at the first record that is too old.
//! Always true: every call passes at least one record or completes the search.

use std::ops::ControlFlow;

use meridian_model::Timestamp;

use super::filter::Query;
use super::reader::{Files, at};
use super::{Counts, Filter, Found, Page, Rest, SearchError, TrailReader};
use crate::blocks::{Block, Record};
use crate::files::Extent;
use crate::index::{Digest, Entry, Tally};
use crate::source::Source;

impl TrailReader {
    /// Returns up to `limit` matching records with a sequence number below `before`, newest first.
    /// A `limit` of 0 counts as 1. All records whose writing was complete before the call are seen.
    ///
    /// A call reads at most 64 MiB of records, and ends when it has found 4 MiB. So a page with
    /// [`Page::rest`] can be short or empty. Only a compressed file that has no index yet, or that
    /// is a single gzip member, must be decompressed from its beginning regardless of this limit.
    ///
    /// # Errors
    /// [`SearchError`] if a part of the trail that may contain a match is unreadable or damaged.
    pub fn search(
        &self,
        filter: &Filter,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Page, SearchError> {
        let mut files = self.open_files()?;
        let query = Query::new(filter);
        let page = self.search_files(&mut files, &query, before, limit)?;
        Ok(Page { gaps: self.gaps(&mut files, query.times)?, ..page })
    }

    /// Like [`Self::search`], but counts the matching records. The page has none of them.
    ///
    /// # Errors
    /// [`SearchError`] if a part of the trail that has to be read is unreadable or damaged.
    pub fn count(
        &self,
        filter: &Filter,
        before: Option<u64>,
    ) -> Result<(Page, Counts), SearchError> {
        let mut files = self.open_files()?;
        let query = Query::new(filter);
        let mut search = Search::new(self, &query, before, Wanted::Counts);
        let rest = search.until_limit(&mut files)?;
        let gaps = self.gaps(&mut files, query.times)?;
        Ok((Page { found: Vec::new(), rest, gaps }, search.counts))
    }

    /// Searches like [`Self::search`], but doesn't look for gaps.
    pub(super) fn search_files(
        &self,
        files: &mut Files,
        query: &Query<'_>,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Page, SearchError> {
        let mut search = Search::new(self, query, before, Wanted::Records { limit });
        let rest = search.until_limit(files)?;
        Ok(Page { found: search.found, rest, gaps: Vec::new() })
    }
}

/// What a search does with the records that match.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Records { limit: usize },
    Counts,
}

/// One call of a search. Its methods return a break when a limit is reached.
struct Search<'a> {
    reader: &'a TrailReader,
    query: &'a Query<'a>,
    wanted: Wanted,
    counts: Counts,
    found: Vec<Found>,
    found_bytes: usize,
    read_bytes: u64,
    filter_bytes: usize,
    rest: Rest,
}

type Flow = Result<ControlFlow<()>, SearchError>;

impl<'a> Search<'a> {
    fn new(
        reader: &'a TrailReader,
        query: &'a Query<'a>,
        before: Option<u64>,
        wanted: Wanted,
    ) -> Self {
        Self {
            reader,
            query,
            wanted,
            counts: Counts::default(),
            found: Vec::new(),
            found_bytes: 0,
            read_bytes: 0,
            filter_bytes: 0,
            rest: Rest { before: before.unwrap_or(u64::MAX), time: Timestamp::default() },
        }
    }

    /// Searches, and returns the part of the trail that is left.
    fn until_limit(&mut self, files: &mut Files) -> Result<Option<Rest>, SearchError> {
        let has_rest = self.run(files)?.is_break() && self.rest.before > 1;
        Ok(has_rest.then_some(self.rest))
    }

    fn run(&mut self, Files { closed, current }: &mut Files) -> Flow {
        let reader = self.reader;
        if self.file(current)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
        for &extent in closed.iter().rev() {
            if !self.needs(extent) {
                continue;
            }
            if self.read_bytes >= READ_BYTES_MAX || self.filter_bytes >= FILTER_BYTES_MAX {
                return Ok(ControlFlow::Break(()));
            }
            match reader.with_closed(extent, |mut source| self.file(&mut source))? {
                Some(ControlFlow::Continue(())) => {}
                Some(ControlFlow::Break(())) => return Ok(ControlFlow::Break(())),
                None => break, // older files are deleted too
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn needs(&self, extent: Extent) -> bool {
        let times = self.reader.shared.catalog.times(extent);
        extent.first < self.rest.before
            && times.is_none_or(|times| times.overlaps(self.query.times))
    }

    fn file(&mut self, source: &mut Source) -> Flow {
        if source.extent.first >= self.rest.before {
            return Ok(ControlFlow::Continue(()));
        }
        let mut entries = self.reader.entries(source, None)?;
        entries.retain(|Entry { block, .. }| {
            block.first() <= block.last() && block.first() < self.rest.before
        });
        while let Some(entry) = entries.pop() {
            if let Some(digest) = &entry.digest
                && (!self.query.may_match(digest) || self.add_tallies(&entry.block, digest))
            {
                self.filter_bytes += size_of_val(digest.words());
                self.rest = Rest { before: entry.block.first(), time: digest.first_time };
                if self.is_full() {
                    return Ok(ControlFlow::Break(()));
                }
                continue;
            }
            let is_too_much = self.read_bytes + source.cost(&entry.block) > READ_BYTES_MAX;
            if self.read_bytes > 0 && is_too_much {
                return Ok(ControlFlow::Break(()));
            }
            let mut batch = vec![entry.block];
            if source.is_compressed() {
                self.add_blocks_of_member(&mut batch, &mut entries);
            }
            if self.batch(source, &batch)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Counts the matches in `block` without reading it. Returns false if that isn't possible.
    fn add_tallies(&mut self, block: &Block, digest: &Digest) -> bool {
        // An earlier page may have ended within the block.
        let is_untouched = block.last() < self.rest.before;
        let is_possible = self.wanted == Wanted::Counts
            && is_untouched
            && self.query.is_decided_by_tallies(digest);
        if !is_possible {
            return false;
        }
        let Some((kinds, bytes)) = digest.tallies.kinds() else { return false };
        self.read_bytes += bytes as u64;
        for (kind, tally) in kinds {
            if self.query.matches_at_any_time(&kind) {
                self.counts.add_kind(&kind, tally);
            }
        }
        true
    }

    fn is_full(&self) -> bool {
        match self.wanted {
            Wanted::Records { limit } => {
                self.found.len() >= limit.max(1) || self.found_bytes >= FOUND_BYTES_MAX
            }
            Wanted::Counts => self.counts.tallies().len() >= TALLIES_MAX,
        }
    }

    /// Moves the next blocks that may match from `entries` to `batch`, as long as they are in the
    /// gzip member of the batch. They are decompressed on the way to its first block anyway.
    fn add_blocks_of_member(&self, batch: &mut Vec<Block>, entries: &mut Vec<Entry>) {
        let member = batch[0].member;
        let mut bytes = batch[0].bytes();
        while bytes < BATCH_BYTES_MAX
            && let Some(entry) = entries.pop_if(|entry| entry.block.member == member)
        {
            if entry.digest.is_none_or(|digest| self.query.may_match(&digest)) {
                bytes += entry.block.bytes();
                batch.push(entry.block);
            }
        }
    }

    /// Searches `blocks`, which are in descending order.
    fn batch(&mut self, source: &mut Source, blocks: &[Block]) -> Flow {
        let mut contents = vec![Vec::new(); blocks.len()];
        for (block, content) in blocks.iter().zip(&mut contents).rev() {
            source.read(block, content).map_err(at(&source.path))?;
        }
        self.read_bytes += std::mem::take(&mut source.read_bytes);
        for (block, content) in blocks.iter().zip(&contents) {
            let records = self.reader.records(source, block, content)?;
            if records.iter().rev().try_for_each(|record| self.examine(record)).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            self.rest.before = block.first();
        }
        Ok(ControlFlow::Continue(()))
    }

    fn examine(&mut self, record: &Record<'_>) -> ControlFlow<()> {
        if record.sequence >= self.rest.before {
            return ControlFlow::Continue(());
        }
        self.rest = Rest { before: record.sequence, time: record.time };
        if !self.query.matches(record) {
            return ControlFlow::Continue(());
        }
        match self.wanted {
            Wanted::Records { .. } => {
                self.found_bytes += record.text.len();
                self.found.push(Found::of(record));
            }
            Wanted::Counts => self.counts.add_kind(&record.fields, Tally::one(record.time)),
        }
        if self.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Keeps a page of counts about as small as one of records.
const TALLIES_MAX: usize = 1_000;
/// Limits the time of a call to a fraction of a second.
const READ_BYTES_MAX: u64 = 64 << 20;
/// The Bloom filters of about 40 GB of records.
const FILTER_BYTES_MAX: usize = 256 << 20;
/// The record that exceeds this size is the last one of its page.
const FOUND_BYTES_MAX: usize = 4 << 20;
/// Limits the memory for the blocks of one gzip member.
const BATCH_BYTES_MAX: u64 = 16 << 20;
