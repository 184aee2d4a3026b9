//! Builds indexes in the maintenance thread.
//!
//! Every line is verified first, so that an index of changed content cannot hide a record.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Digest, Entry, Index};
use crate::blocks::{BLOCK_BYTES, Block};
use crate::files::{Companion, Extent, closed_extents};
use crate::source::Source;
use crate::trail::{End, Shared};

/// A function that long work calls before each block. Its error ends the work.
pub(crate) type Proceed<'a> = &'a dyn Fn() -> io::Result<()>;

/// Builds the indexes of one trail.
pub(crate) struct Indexer {
    directory: PathBuf,
    shared: Arc<Shared>,
}

impl Indexer {
    /// Must be called before the first record is written.
    pub(crate) fn new(directory: PathBuf, shared: Arc<Shared>) -> Self {
        shared.catalog.follow(shared.end().file);
        Self { directory, shared }
    }

    /// Returns whether [`Self::follow`] has anything to do.
    pub(crate) fn is_behind(&self) -> bool {
        let (end, catalog) = (self.shared.end(), &self.shared.catalog);
        catalog.followed_file() != end.file || end.bytes > catalog.followed_bytes() + BLOCK_BYTES
    }

    /// Indexes the records that were written since the last call, except for an incomplete block.
    pub(crate) fn follow(&self, proceed: Proceed<'_>) -> io::Result<()> {
        let end = self.shared.end();
        let followed = self.shared.catalog.followed_file();
        if followed != end.file {
            let stored = closed_extents(&self.directory, end.file).and_then(|extents| {
                let mut new = extents.into_iter().filter(|extent| extent.first >= followed);
                new.try_for_each(|extent| self.store(extent, proceed))
            });
            // After a failure, `repair` stores the missing indexes.
            self.shared.catalog.follow(end.file);
            stored?;
        }
        self.extend(&end, proceed)
    }

    /// Returns whether a closed file is known to have a valid index.
    pub(crate) fn is_indexed(&self, extent: Extent) -> bool {
        self.shared.catalog.is_indexed(extent)
            && Companion::Index.exists(&self.directory, extent.first)
    }

    /// Checks the index of a closed file, and builds it if it is not usable.
    pub(crate) fn repair(&self, extent: Extent, proceed: Proceed<'_>) -> io::Result<()> {
        let source = Source::closed(&self.directory, extent)?;
        let Some(index) = Index::load(&self.directory, &source) else {
            return self.store(extent, proceed);
        };
        self.shared.catalog.note(&index);
        Ok(())
    }

    /// Returns the index of a closed file. Builds one in memory if none is stored.
    pub(crate) fn index_of(&self, source: &mut Source, proceed: Proceed<'_>) -> io::Result<Index> {
        Index::load(&self.directory, source).map_or_else(|| self.build(source, proceed), Ok)
    }

    /// Adds the complete blocks of the current file to the catalog.
    fn extend(&self, end: &End, proceed: Proceed<'_>) -> io::Result<()> {
        let catalog = &self.shared.catalog;
        if end.bytes <= catalog.followed_bytes() + BLOCK_BYTES {
            return Ok(());
        }
        let mut source = Source::current(&self.directory, end)?;
        let start = catalog.entries(&source).last().map_or(source.start(), |last| last.block.end);
        let mut blocks = source.plain_blocks(start)?;
        blocks.pop(); // it may still grow
        let mut content = Vec::new();
        for block in blocks {
            proceed()?;
            source.read(&block, &mut content)?;
            catalog.push(entry(block, &content));
        }
        Ok(())
    }

    /// Builds and stores the index of a closed file, unless it would use the reserve of the disk.
    fn store(&self, extent: Extent, proceed: Proceed<'_>) -> io::Result<()> {
        if self.shared.is_space_low.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut source = Source::closed(&self.directory, extent)?;
        let index = self.build(&mut source, proceed)?;
        index.save(&self.directory)?;
        self.shared.catalog.note(&index);
        Ok(())
    }

    fn build(&self, source: &mut Source, proceed: Proceed<'_>) -> io::Result<Index> {
        let mut entries = Vec::new();
        if source.is_compressed() {
            source.for_each_compressed_block(|block, content| {
                entries.push(entry(block, content));
                proceed()
            })?;
        } else {
            entries = self.shared.catalog.entries(source);
            let start = entries.last().map_or(source.start(), |last| last.block.end);
            let mut content = Vec::new();
            for block in source.plain_blocks(start)? {
                proceed()?;
                source.read(&block, &mut content)?;
                entries.push(entry(block, &content));
            }
        }
        Ok(Index {
            extent: source.extent,
            closed_at: source.closed_at.expect("the file is closed"),
            compressed_bytes: if source.is_compressed() { source.bytes } else { 0 },
            entries,
        })
    }
}

/// Indexes one block. A damaged block gets no digest, so every search reads it.
fn entry(block: Block, content: &[u8]) -> Entry {
    let read = block.records(content);
    let digest = read.is_intact.then(|| Digest::of(read.records)).flatten();
    Entry { block, digest: digest.map(Arc::new) }
}
