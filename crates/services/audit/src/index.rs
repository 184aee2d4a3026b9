//! The index of a trail: for each block its place, its times, a Bloom filter of its values, and
//! tallies of its calls.
//!
//! The index of a closed file is stored beside it. That of the current file is only in memory,
//! because a power loss can take back lines that were already indexed.
//!
//! Always true: an index only allows a search to skip blocks. Without one, the answer is the same.

mod catalog;
mod digest;
mod format;
mod indexer;
mod tallies;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

pub(crate) use self::catalog::Catalog;
pub(crate) use self::digest::{Attribute, Digest, Times, hash};
pub(crate) use self::indexer::{Indexer, Proceed};
use self::tallies::Tallies;
pub use self::tallies::Tally;
use crate::blocks::Block;
use crate::files::{Companion, Extent};
use crate::source::Source;

/// The index of one closed file. It holds for the uncompressed and the compressed form.
#[derive(Debug, PartialEq)]
pub(crate) struct Index {
    pub(crate) extent: Extent,
    /// See [`Source::closed_at`]. Compression keeps this time.
    pub(crate) closed_at: u64,
    /// The length of the compressed form; 0 if there is none.
    pub(crate) compressed_bytes: u64,
    pub(crate) entries: Vec<Entry>,
}

/// One block in an index.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) block: Block,
    /// `None` if the block is damaged or not indexed, so that every search must read it.
    pub(crate) digest: Option<Arc<Digest>>,
}

impl Index {
    /// Reads the index of `source`. Returns `None` if it is missing or damaged, has another format
    /// version, or was made of other content.
    pub(crate) fn load(directory: &Path, source: &Source) -> Option<Self> {
        let bytes = std::fs::read(Companion::Index.path(directory, source.extent.first)).ok()?;
        format::decode(&bytes).filter(|index| index.describes(source))
    }

    /// Stores the index without a sync: after a power loss, its checksum shows any damage.
    pub(crate) fn save(&self, directory: &Path) -> io::Result<()> {
        let unfinished = Companion::UnfinishedIndex.path(directory, self.extent.first);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let target = Companion::Index.path(directory, self.extent.first);
        let saved = options
            .open(&unfinished)
            .and_then(|mut file| file.write_all(&format::encode(self)))
            .and_then(|()| std::fs::rename(&unfinished, target));
        if saved.is_err() {
            let _ = std::fs::remove_file(&unfinished); // if this fails, the next start removes it
        }
        saved
    }

    fn describes(&self, source: &Source) -> bool {
        let content_bytes = self.entries.last().map_or(0, |entry| entry.block.end.offset);
        let bytes = if source.is_compressed() { self.compressed_bytes } else { content_bytes };
        self.extent == source.extent
            && Some(self.closed_at) == source.closed_at
            && bytes == source.bytes
    }

    /// The range of the times of all records; `None` if a block is damaged.
    fn times(&self) -> Option<Times> {
        let times = self.entries.iter().map(|entry| Some(entry.digest.as_ref()?.times));
        times.reduce(|all, next| Some(all?.union(next?))).flatten()
    }
}
