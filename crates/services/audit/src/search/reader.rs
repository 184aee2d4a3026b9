//! The handle for reading a trail, and the access to files that all ways of reading share.
//!
//! Always true: a reader never waits for a write, and sees only complete lines.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use super::SearchError;
use crate::blocks::{Block, Cut, Record};
use crate::files::{Companion, Extent, closed_extents, file_name};
use crate::index::{Entry, Index};
use crate::source::Source;
use crate::trail::{Shared, TrailConfig};

/// Reads the trail of a running node. Its methods block, except for [`Self::newest`].
#[derive(Clone)]
pub struct TrailReader {
    pub(super) directory: Arc<Path>,
    /// True if closed files are compressed.
    pub(super) compress: bool,
    pub(super) shared: Arc<Shared>,
}

impl std::fmt::Debug for TrailReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TrailReader").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// The files of a trail at one moment.
pub(super) struct Files {
    /// Oldest first.
    pub(super) closed: Vec<Extent>,
    pub(super) current: Source,
}

impl TrailReader {
    pub(crate) fn new(config: &TrailConfig, shared: Arc<Shared>) -> Self {
        Self { directory: config.directory.as_path().into(), compress: config.compress, shared }
    }

    /// The sequence number of the newest record; 0 if there has never been one.
    #[must_use]
    pub fn newest(&self) -> u64 {
        self.shared.end().head.sequence
    }

    /// Opens the current file with all records that are written by now.
    pub(super) fn open_current(&self) -> Result<Source, SearchError> {
        loop {
            let end = self.shared.end();
            let opened = Source::current(&self.directory, &end);
            // A file that was closed in this moment may already be compressed or deleted.
            if opened.is_ok() || self.shared.end().file == end.file {
                return opened.map_err(at(&self.directory.join(file_name(end.file))));
            }
        }
    }

    pub(super) fn open_files(&self) -> Result<Files, SearchError> {
        let current = self.open_current()?;
        Ok(Files { closed: self.closed_before(&current)?, current })
    }

    /// The closed files before `current`, oldest first.
    pub(super) fn closed_before(&self, current: &Source) -> Result<Vec<Extent>, SearchError> {
        closed_extents(&self.directory, current.extent.first).map_err(at(&self.directory))
    }

    /// Opens a closed file and calls `read` with it. Returns `None` if that fails because retention
    /// has deleted the file meanwhile.
    pub(super) fn with_closed<T>(
        &self,
        extent: Extent,
        read: impl FnOnce(Source) -> Result<T, SearchError>,
    ) -> Result<Option<T>, SearchError> {
        let opened = Source::closed(&self.directory, extent);
        match opened.map_err(at(&self.directory.join(file_name(extent.first)))).and_then(read) {
            Err(_) if self.shared.catalog.is_expired(extent.first) => Ok(None),
            result => result.map(Some),
        }
    }

    /// The blocks of `source`, with digests as far as it is indexed. Blocks before the place
    /// `resume` may be left out.
    pub(super) fn entries(
        &self,
        source: &mut Source,
        resume: Option<Cut>,
    ) -> Result<Vec<Entry>, SearchError> {
        if source.closed_at.is_some() {
            if let Some(index) = Index::load(&self.directory, source) {
                return Ok(index.entries);
            }
            self.shared.catalog.forget(source.extent);
        }
        self.entries_without_file(source, resume).map_err(at(&source.path))
    }

    fn entries_without_file(
        &self,
        source: &mut Source,
        resume: Option<Cut>,
    ) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        if source.is_compressed() {
            source.for_each_compressed_block(|block, _| {
                entries.push(Entry { block, digest: None });
                Ok(())
            })?;
        } else {
            entries = self.shared.catalog.entries(source);
            let indexed = entries.last().map_or(source.start(), |last| last.block.end);
            // The file may have been truncated since `resume` was noted.
            let is_usable =
                |resume: &Cut| resume.offset > indexed.offset && resume.offset <= source.bytes;
            let start = resume.filter(is_usable).unwrap_or(indexed);
            let blocks = source.plain_blocks(start)?;
            entries.extend(blocks.into_iter().map(|block| Entry { block, digest: None }));
        }
        Ok(entries)
    }

    /// Verifies `content`, the bytes of `block`, and returns its records in ascending order.
    pub(super) fn records<'a>(
        &self,
        source: &Source,
        block: &Block,
        content: &'a [u8],
    ) -> Result<Vec<Record<'a>>, SearchError> {
        let read = block.records(content);
        if read.is_intact {
            return Ok(read.records);
        }
        self.shared.catalog.note_damage(block);
        if source.is_marked {
            return Ok(read.records);
        }
        Err(SearchError::Damaged {
            path: source.path.clone(),
            first: block.first(),
            last: block.last(),
            mark: Companion::Damaged.path(&self.directory, source.extent.first),
        })
    }
}

/// The places at which recent calls of [`TrailReader::read_after`] have ended, by sequence number.
#[derive(Debug, Default)]
pub(crate) struct Cursors(Mutex<BTreeMap<u64, Cut>>);

impl Cursors {
    /// The latest known place in the file `extent` that is not after the record `sequence`.
    pub(super) fn find(&self, extent: Extent, sequence: u64) -> Option<Cut> {
        let cuts = self.0.lock().expect("no holder of this lock panics");
        let (found, cut) = cuts.range(..=sequence).next_back()?;
        (extent.first..=extent.last).contains(found).then_some(*cut)
    }

    /// Forgets all places, because a file was changed.
    pub(crate) fn clear(&self) {
        self.0.lock().expect("no holder of this lock panics").clear();
    }

    pub(super) fn note(&self, cut: Cut) {
        let mut cuts = self.0.lock().expect("no holder of this lock panics");
        cuts.insert(cut.head.sequence, cut);
        if cuts.len() > CURSORS_MAX {
            cuts.pop_first();
        }
    }
}

pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> SearchError {
    move |source| SearchError::Io { path: path.to_owned(), source }
}

/// Enough for several callers that follow the trail at different rates.
const CURSORS_MAX: usize = 64;
