//! The part of the index that is in memory: the entries of the current file, and a few numbers for
//! each closed file. The maintenance thread fills it, and searches read it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use super::{Entry, Index, Times};
use crate::blocks::Block;
use crate::files::Extent;
use crate::retention::Reason;
use crate::source::Source;

/// The index in memory.
#[derive(Debug, Default)]
pub(crate) struct Catalog(Mutex<Content>);

#[derive(Debug, Default)]
struct Content {
    /// The file that `entries` belong to. It is the current one, or was until recently.
    followed_file: u64,
    entries: Vec<Entry>,
    /// The closed files whose stored index was found valid, with [`Index::times`].
    indexed: BTreeMap<Extent, Option<Times>>,
    /// Retention deletes the files before this one.
    first_kept: u64,
    deletion_reason: Reason,
    /// An oldest file whose predecessors are missing, although retention hasn't deleted them.
    unexplained_start: Option<u64>,
    /// The first records of the blocks that a reader has found damaged, whatever their index says.
    damaged_blocks: BTreeSet<u64>,
}

impl Catalog {
    pub(super) fn followed_file(&self) -> u64 {
        self.content().followed_file
    }

    /// Begins to keep the entries of the file `first`.
    pub(super) fn follow(&self, first: u64) {
        let mut content = self.content();
        content.followed_file = first;
        content.entries.clear();
    }

    /// Adds the next entry of the followed file.
    pub(super) fn push(&self, entry: Entry) {
        self.content().entries.push(entry);
    }

    /// The length of the indexed part of the followed file.
    pub(super) fn followed_bytes(&self) -> u64 {
        self.content().entries.last().map_or(0, |entry| entry.block.end.offset)
    }

    /// The entries of the first blocks of the uncompressed file `source`, if it is followed.
    pub(crate) fn entries(&self, source: &Source) -> Vec<Entry> {
        let content = self.content();
        // After a gap, the file with this name may be another one.
        let may_be_replaced = source.is_marked && source.closed_at.is_some();
        let is_followed = content.followed_file == source.extent.first && !may_be_replaced;
        let is_within = |entry: &&Entry| is_followed && entry.block.end.offset <= source.bytes;
        content.entries.iter().take_while(is_within).cloned().collect()
    }

    /// Notes that `index` is stored and valid.
    pub(super) fn note(&self, index: &Index) {
        let times = index.times();
        self.content().indexed.insert(index.extent, times);
    }

    pub(super) fn is_indexed(&self, extent: Extent) -> bool {
        self.content().indexed.contains_key(&extent)
    }

    /// Notes that the stored index of a file is not usable, so that it is built again.
    pub(crate) fn forget(&self, extent: Extent) {
        self.content().indexed.remove(&extent);
    }

    /// The range of the times in a closed file, if it is known.
    pub(crate) fn times(&self, extent: Extent) -> Option<Times> {
        self.content().indexed.get(&extent).copied().flatten()
    }

    /// Notes that retention has deleted the files before `first`, or is about to.
    pub(crate) fn expire_before(&self, first: u64, reason: Reason) {
        let mut content = self.content();
        if first >= content.first_kept {
            (content.first_kept, content.deletion_reason) = (first, reason);
        }
        content.damaged_blocks.retain(|block| *block >= first);
        content.indexed.retain(|extent, _| extent.first >= first);
    }

    /// Returns whether retention has deleted the file `first`, or is about to.
    pub(crate) fn is_expired(&self, first: u64) -> bool {
        first < self.content().first_kept
    }

    /// Returns why retention has last deleted files.
    pub(crate) fn deletion_reason(&self) -> Reason {
        self.content().deletion_reason
    }

    pub(crate) fn note_damage(&self, block: &Block) {
        self.content().damaged_blocks.insert(block.first());
    }

    pub(crate) fn has_seen_damage(&self, block: &Block) -> bool {
        self.content().damaged_blocks.contains(&block.first())
    }

    pub(crate) fn note_unexplained_start(&self, first: u64) {
        self.content().unexplained_start = Some(first);
    }

    pub(crate) fn is_unexplained_start(&self, first: u64) -> bool {
        self.content().unexplained_start == Some(first)
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().expect("no holder of this lock panics")
    }
}
