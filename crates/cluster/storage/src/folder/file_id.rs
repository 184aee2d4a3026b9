//! Tells whether a path still leads to a file that is open.

use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The device and inode of a file. No other file gets the same ones while this one is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId(u64, u64);

impl FileId {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self(metadata.dev(), metadata.ino())
    }
}

/// Returns whether opening `path` would give `file`.
pub(crate) fn is_at(file: &File, path: &Path) -> bool {
    let ids = file.metadata().and_then(|open| Ok((open, std::fs::metadata(path)?)));
    ids.is_ok_and(|(open, found)| FileId::of(&open) == FileId::of(&found))
}
