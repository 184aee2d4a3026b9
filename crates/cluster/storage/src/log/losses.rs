//! Finds out whether the files of the log are still those that it writes to.
//!
//! `raft-log` keeps its files open, so it goes on working after one is deleted, replaced or
//! truncated. Only the next start would notice.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use raft_log::RaftLog;

use crate::error::is_missing;
use crate::folder::file_id::FileId;
use crate::log::files::LogFiles;
use crate::log::records::Records;
use crate::log::rewrite::unfinished_rewrites;
use crate::log::scan::log_files;

/// What the folder of the log contained at one time.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The acknowledged position, read before the files. They can't end before it.
    acknowledged: u64,
    /// The files, by the offset at which each begins.
    files: BTreeMap<u64, ListedFile>,
    has_unfinished_rewrite: bool,
}

#[derive(Debug)]
struct ListedFile {
    path: PathBuf,
    id: FileId,
    length: u64,
}

/// The part of the log that one file must hold.
#[derive(Clone, Copy, Debug)]
struct Extent {
    start: u64,
    end: u64,
}

impl LogFiles {
    /// Lists the folder. A folder that is gone has no files.
    pub(crate) fn list(&self) -> io::Result<Listing> {
        let acknowledged = self.flushes.mark.offset();
        let paths = match log_files(&self.folder) {
            Err(error) if is_missing(&error) => return Ok(Listing::default()),
            paths => paths?,
        };
        let mut files = BTreeMap::new();
        // The newest first, because a purge removes the oldest first and so leaves no hole.
        for (start, path) in paths.into_iter().rev() {
            match std::fs::metadata(&path) {
                Ok(found) => {
                    let file = ListedFile { path, id: FileId::of(&found), length: found.len() };
                    files.insert(start, file);
                }
                Err(error) if is_missing(&error) => {}
                Err(error) => return Err(error),
            }
        }
        let has_unfinished_rewrite = !unfinished_rewrites(&self.folder)?.is_empty();
        Ok(Listing { acknowledged, files, has_unfinished_rewrite })
    }

    /// Returns whether a start would read `log` from the listed files. The answer can be a wrong
    /// "no" if the log has changed since the listing.
    pub(crate) fn is_stored(&self, log: &RaftLog<Records>, listing: &Listing) -> bool {
        let stat = log.stat();
        let chunks = stat.closed_chunks.iter().chain([&stat.open_chunk]);
        let extents: Vec<Extent> = chunks
            .map(|chunk| Extent { start: chunk.global_start, end: chunk.global_end })
            .collect();
        let mut own_files = self.own_files.lock();
        // The log doesn't reveal its descriptors. If a file is replaced before it is first listed,
        // it doesn't get the next record, and its length gives it away.
        for Extent { start, .. } in &extents {
            if let Some(file) = listing.files.get(start) {
                own_files.entry(*start).or_insert(file.id);
            }
        }
        own_files
            .retain(|start, _| *start >= extents[0].start || listing.files.contains_key(start));
        let is_intact = |extent: &Extent| {
            let is_own = |file: &ListedFile| own_files.get(&extent.start) == Some(&file.id);
            listing.files.get(&extent.start).is_some_and(is_own) && listing.covers(*extent)
        };
        extents.iter().all(is_intact)
            && !listing.has_stray_file(&extents)
            && !listing.has_unfinished_rewrite
    }

    /// Returns the listed files that this log has not written.
    pub(crate) fn foreign_files(&self, listing: Listing) -> Vec<PathBuf> {
        let own_files = self.own_files.lock();
        let files = listing.files.into_iter();
        let foreign = files.filter(|(start, file)| own_files.get(start) != Some(&file.id));
        foreign.map(|(_, file)| file.path).collect()
    }
}

impl Listing {
    /// Returns whether the file has all acknowledged bytes of `extent`, and nothing after its end.
    fn covers(&self, Extent { start, end }: Extent) -> bool {
        let possible_ends = self.acknowledged.min(end)..=end;
        self.files.get(&start).is_some_and(|file| possible_ends.contains(&(start + file.length)))
    }

    /// Returns whether a start would stumble over a file that is not part of the log. Purged files
    /// that wait for their removal lead up to the first extent. An empty file at the end is what a
    /// full disk leaves behind, and a start removes it.
    fn has_stray_file(&self, extents: &[Extent]) -> bool {
        let first = extents[0].start;
        let mut next = first;
        for (start, _) in self.files.range(..first).rev() {
            if !self.covers(Extent { start: *start, end: next }) {
                return true;
            }
            next = *start;
        }
        let is_used = |start: u64| extents.iter().any(|extent| extent.start == start);
        self.files.range(first..).any(|(start, file)| !is_used(*start) && file.length > 0)
    }
}
