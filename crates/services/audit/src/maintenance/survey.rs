//! The files of a trail with their sizes and ages, from one listing of the directory.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::files::{Companion, Extent, first_sequence, is_compressed, parse_file_name};

/// One file of a trail.
#[derive(Debug)]
pub(super) struct TrailFile {
    pub(super) path: PathBuf,
    pub(super) extent: Extent,
    pub(super) modified: SystemTime,
    /// The length of the file itself.
    pub(super) bytes: u64,
    /// The lengths of its index and of the other files with its number.
    pub(super) companion_bytes: u64,
    /// What all these take from the disk beyond their lengths.
    pub(super) overhead: u64,
    pub(super) is_shipped: bool,
}

impl TrailFile {
    pub(super) fn is_compressed(&self) -> bool {
        is_compressed(&self.path)
    }
}

/// Returns the closed files and the open file `current`, oldest first. Each directory entry takes
/// at least `entry_bytes`, so that many small files can't use up the disk's inodes.
pub(super) fn survey(
    directory: &Path,
    current: u64,
    entry_bytes: u64,
) -> io::Result<Vec<TrailFile>> {
    let mut files: BTreeMap<u64, TrailFile> = BTreeMap::new();
    // In this order, the uncompressed form of a file comes before the compressed one.
    let (mut parts, companions): (Vec<_>, Vec<_>) = numbered_paths(directory)?
        .into_iter()
        .partition(|(_, path)| first_sequence(path).is_some());
    parts.retain(|(first, _)| *first <= current);
    for (first, path) in parts.into_iter().chain(companions) {
        let metadata = match path.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        let bytes = metadata.len();
        let overhead = (metadata.blocks() * 512).max(entry_bytes).saturating_sub(bytes);
        if let Some(file) = files.get_mut(&first) {
            file.companion_bytes += bytes;
            file.overhead += overhead;
            file.is_shipped |= path == Companion::Shipped.path(directory, first);
        } else if first_sequence(&path).is_some() {
            let (extent, modified) = (Extent { first, last: u64::MAX }, metadata.modified()?);
            let (companion_bytes, is_shipped) = (0, false);
            let file =
                TrailFile { path, extent, modified, bytes, companion_bytes, overhead, is_shipped };
            files.insert(first, file);
        }
    }
    let mut files: Vec<TrailFile> = files.into_values().collect();
    for next in 1..files.len() {
        files[next - 1].extent.last = files[next].extent.first - 1;
    }
    Ok(files)
}

/// Returns the files of the trail and those derived from them, with their numbers, oldest first.
pub(super) fn numbered_paths(directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if let Some((first, _)) = parse_file_name(&path) {
            paths.push((first, path));
        }
    }
    paths.sort();
    Ok(paths)
}

/// Returns all of `files` except the newest one, to which records are written.
pub(super) fn closed(files: &[TrailFile]) -> &[TrailFile] {
    files.split_last().map_or(&[], |(_, closed)| closed)
}
