//! The anchor: a small file outside the trail's directory that remembers how far the trail reaches.
//! It lets a node notice files that were removed while it was stopped.
//!
//! Always true: the anchor never names a record that isn't synced, so a power failure can't look
//! like a removal. The anchor guards against mistakes only, because root can remove it as well.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};

use crate::chain::Head;
use crate::trail::TrailConfig;
use crate::verify::node_of;

/// The name of the anchor in a node's data directory.
pub const ANCHOR_FILE: &str = "AUDIT_HEAD";

/// Returns a position that the trail in `directory` is known to have reached, according to the
/// anchor beside the directory, where it is by default.
#[must_use]
pub fn noted_end(directory: &Path) -> Option<Head> {
    // The directory may be a link to another disk, or be reached through one.
    let spellings = [std::path::absolute(directory), directory.canonicalize()];
    spellings.iter().flatten().find_map(|directory| noted_in(directory.parent()?, directory))
}

fn noted_in(data_dir: &Path, directory: &Path) -> Option<Head> {
    let path = data_dir.join(ANCHOR_FILE);
    let stored = Content::read(&path)?;
    let trail = fingerprint(&node_of(directory).ok()?, directory, &path);
    stored.synced.filter(|_| stored.trail == trail)
}

/// The anchor of an open trail.
#[derive(Debug, Default)]
pub(crate) struct Anchor {
    /// `None` if the content is only kept in memory.
    path: Option<PathBuf>,
    content: Mutex<Content>,
    /// Held while the file is written, so that readers of `content` never wait for the disk. True
    /// if the last write failed.
    has_failed: Mutex<bool>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Content {
    /// Identifies the node and the directory. Another directory may begin a new trail.
    trail: u32,
    synced: Option<Head>,
    /// The first record after the newest gap, until an operator acknowledges it.
    gap: Option<u64>,
}

impl Content {
    fn read(path: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(path).ok()?).ok()
    }
}

impl Anchor {
    /// Reads the anchor of a trail. A missing or damaged file knows nothing.
    pub(crate) fn load(config: &TrailConfig) -> Self {
        let Some(path) = &config.anchor else { return Self::default() };
        let stored = Content::read(path).unwrap_or_default();
        let trail = fingerprint(&config.node, &config.directory, path);
        let synced = stored.synced.filter(|_| stored.trail == trail);
        Self {
            path: Some(path.clone()),
            content: Mutex::new(Content { trail, synced, gap: stored.gap }),
            has_failed: Mutex::default(),
        }
    }

    /// The newest position that is known to have reached the disk.
    pub(crate) fn synced(&self) -> Option<Head> {
        self.content().synced
    }

    pub(crate) fn gap(&self) -> Option<u64> {
        self.content().gap
    }

    /// Notes that the trail is synced up to `head`. The anchor itself needs no sync, because an
    /// older position is still true.
    pub(crate) fn advance(&self, head: Head) {
        self.content().synced = Some(head);
        let _logged = self.save(false);
    }

    /// Notes a gap before the record `sequence`.
    pub(crate) fn note_gap(&self, sequence: u64) {
        self.content().gap = Some(sequence);
        let _logged = self.save(true);
    }

    /// Forgets the gap before the record `sequence`, but not a later one.
    pub(crate) fn acknowledge(&self, sequence: u64) -> io::Result<()> {
        self.content().gap.take_if(|gap| *gap == sequence);
        self.save(true)
    }

    fn save(&self, must_sync: bool) -> io::Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        let mut has_failed = self.has_failed.lock().expect("no holder of this lock panics");
        let content = *self.content();
        let saved = overwrite(path, content, must_sync);
        if let (Err(error), false) = (&saved, *has_failed) {
            let file = path.display();
            tracing::warn!(%error, %file, "the end of the audit trail could not be recorded");
        }
        *has_failed = saved.is_err();
        saved
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().expect("no holder of this lock panics")
    }
}

/// Writes in place and with a fixed length, which is cheap and also works on a full disk.
fn overwrite(path: &Path, content: Content, must_sync: bool) -> io::Result<()> {
    let line = format!("{:FILE_BYTES$}\n", serde_json::to_string(&content)?);
    let file =
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    file.write_all_at(line.as_bytes(), 0)?;
    if must_sync { file.sync_data() } else { Ok(()) }
}

/// Stays the same if the anchor and the trail are moved together.
fn fingerprint(node: &str, directory: &Path, anchor: &Path) -> u32 {
    let relative = anchor.parent().and_then(|parent| directory.strip_prefix(parent).ok());
    let normalized: PathBuf = relative.unwrap_or(directory).components().collect();
    crc32fast::hash(format!("{node} {}", normalized.display()).as_bytes())
}

/// Longer than any content, and shorter than a disk sector.
const FILE_BYTES: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_slashes_do_not_make_another_trail() {
        let of = |path| fingerprint("us-east-1/1", Path::new(path), Path::new("/data/AUDIT_HEAD"));
        assert_eq!(of("/disk/audit"), of("/disk//audit/"));
        assert_ne!(of("/disk/audit"), of("/disk/other"));
    }
}
