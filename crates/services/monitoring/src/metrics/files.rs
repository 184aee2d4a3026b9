//! The files of metrics, one for each day. Records are only appended, and are not synced: after a
//! crash, a node gets the missing ones from the others.
//!
//! A record has a head of six numbers of 8 bytes, little-endian: length and CRC-32 of its content,
//! minute, node, start and revision. A record with revision 0 has the names of series, any other
//! one the values of a report. The content is in postcard form.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::metrics::retention::Horizons;
use crate::metrics::series::MINUTES_PER_DAY;

/// The start of the name of a file, with the version of the format.
const PREFIX: &str = "metrics-1-";
const HORIZONS: &str = "metrics-horizons-1";
/// The subdirectory in which replacements are written.
const DRAFTS: &str = "metrics-drafts";
pub(super) const HEAD_BYTES: usize = 48;
/// The files may take a twentieth of their disk, within these bounds.
const DISK_DIVISOR: u64 = 20;
const BYTES_MAX_LOWEST: u64 = 16 << 20;
const BYTES_MAX_HIGHEST: u64 = 512 << 20;
/// The end of a file whose content is checked at the start, because a power failure can damage it.
const CHECKED_BYTES: u64 = 16 << 20;

/// One run of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) node: u64,
    pub(super) start: u64,
}

impl Source {
    pub(super) fn new_run(node: u64) -> Self {
        Self { node, start: meridian_audit::ids::unique_id().as_u64_pair().0 }
    }
}

/// The origin of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) minute: u64,
    pub(super) source: Source,
    /// Rises with each change of a report of this source, in any minute.
    pub(super) revision: u64,
}

/// The place of the content of a record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    day: u64,
    offset: u64,
    length: usize,
    checksum: u64,
}

impl Place {
    pub(super) const fn length(self) -> usize {
        self.length
    }

    /// Returns the place of some of the bytes, given all of them.
    pub(super) fn part(self, content: &[u8], range: std::ops::Range<usize>) -> Self {
        Self {
            day: self.day,
            offset: self.offset + range.start as u64,
            length: range.len(),
            checksum: crc32fast::hash(&content[range]).into(),
        }
    }

    /// Returns the bytes at this place; `None` if they are damaged.
    fn content_in(self, file: &File) -> Option<Vec<u8>> {
        let mut content = vec![0; self.length];
        file.read_exact_at(&mut content, self.offset).ok()?;
        (u64::from(crc32fast::hash(&content)) == self.checksum).then_some(content)
    }
}

/// The folder of the files.
#[derive(Debug)]
pub(super) struct Files(pub(super) PathBuf);

impl Files {
    fn path(&self, day: u64) -> PathBuf {
        self.0.join(format!("{PREFIX}{day}"))
    }

    /// Returns the days that have a file.
    pub(super) fn days(&self) -> Vec<u64> {
        let entries = std::fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries
            .filter_map(|it| it.file_name().to_str()?.strip_prefix(PREFIX)?.parse().ok())
            .collect()
    }

    /// Returns the size of the files of all days.
    pub(super) fn bytes(&self) -> u64 {
        let files = self.days().into_iter().filter_map(|day| self.path(day).metadata().ok());
        files.map(|file| file.len()).sum()
    }

    /// Returns the size that they may reach.
    pub(super) fn bytes_max(&self) -> u64 {
        let disk =
            rustix::fs::statvfs(&self.0).map(|disk| disk.f_blocks.saturating_mul(disk.f_frsize));
        (disk.unwrap_or(u64::MAX) / DISK_DIVISOR).clamp(BYTES_MAX_LOWEST, BYTES_MAX_HIGHEST)
    }

    /// Returns an empty place for replacements.
    pub(super) fn draft(&self) -> DraftFiles {
        let draft = DraftFiles { files: Self(self.0.join(DRAFTS)) };
        draft.clear(); // after a crash
        draft
    }

    pub(super) fn replace(&self, day: u64, draft: &DraftFiles) -> io::Result<()> {
        std::fs::rename(draft.files.path(day), self.path(day))
    }

    pub(super) fn horizons(&self) -> Horizons {
        let bytes = std::fs::read(self.0.join(HORIZONS)).unwrap_or_default();
        postcard::from_bytes(&bytes).unwrap_or_default()
    }

    /// Unlike the values, this file is synced: without it, removed values would read as zero.
    pub(super) fn write_horizons(&self, horizons: &Horizons) -> io::Result<()> {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let path = self.0.join(HORIZONS);
        let new = path.with_extension("new");
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(&postcard::to_stdvec(horizons).map_err(io::Error::other)?)?;
        file.sync_all()?;
        std::fs::rename(new, path)?;
        File::open(&self.0)?.sync_all()
    }

    pub(super) fn remove(&self, day: u64) -> io::Result<()> {
        std::fs::remove_file(self.path(day))
    }

    /// Returns the records of a day, and cuts the file at the first incomplete one.
    pub(super) fn scan(&self, day: u64) -> io::Result<Vec<(Head, Place)>> {
        let file = OpenOptions::new().read(true).write(true).open(self.path(day))?;
        let size = file.metadata()?.len();
        let mut records = Vec::new();
        let mut end = 0;
        let mut bytes = [0; HEAD_BYTES];
        while file.read_exact_at(&mut bytes, end).is_ok() {
            let [length, checksum, minute, node, start, revision] =
                std::array::from_fn(|index| u64::from_le_bytes(bytes.as_chunks().0[index]));
            let offset = end + HEAD_BYTES as u64;
            let is_complete = length <= size - offset && minute / MINUTES_PER_DAY == day;
            let Some(length) = usize::try_from(length).ok().filter(|_| is_complete) else { break };
            let head = Head { minute, source: Source { node, start }, revision };
            let place = Place { day, offset, length, checksum };
            if size - offset < CHECKED_BYTES && place.content_in(&file).is_none() {
                break;
            }
            records.push((head, place));
            end = offset + length as u64;
        }
        if end < size {
            file.set_len(end)?;
        }
        Ok(records)
    }

    pub(super) fn append(&self, head: Head, content: &impl Serialize) -> io::Result<Place> {
        let content = postcard::to_stdvec(content).map_err(io::Error::other)?;
        let checksum = crc32fast::hash(&content).into();
        let Head { minute, source, revision } = head;
        let numbers = [content.len() as u64, checksum, minute, source.node, source.start, revision];
        let mut record: Vec<u8> = numbers.into_iter().flat_map(u64::to_le_bytes).collect();
        record.extend(&content);
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let day = minute / MINUTES_PER_DAY;
        let mut file =
            OpenOptions::new().append(true).create(true).mode(0o600).open(self.path(day))?;
        let end = file.metadata()?.len();
        file.write_all(&record).or_else(|error| file.set_len(end).and(Err(error)))?;
        Ok(Place { day, offset: end + HEAD_BYTES as u64, length: content.len(), checksum })
    }

    pub(super) fn reader(&self) -> Reader<'_> {
        Reader { files: self, open: None }
    }
}

/// Files that are about to replace others. Those that don't are removed with this value.
pub(super) struct DraftFiles {
    pub(super) files: Files,
}

impl DraftFiles {
    pub(super) fn sync(&self, day: u64) -> io::Result<()> {
        File::open(self.files.path(day))?.sync_all()
    }

    fn clear(&self) {
        drop(std::fs::remove_dir_all(&self.files.0)); // it may not exist
    }
}

impl Drop for DraftFiles {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Reads records, and keeps the last file open.
pub(super) struct Reader<'a> {
    files: &'a Files,
    open: Option<(u64, File)>,
}

impl Reader<'_> {
    /// Returns the content of a record; `None` if it is damaged or removed.
    pub(super) fn read<T: DeserializeOwned>(&mut self, place: Place) -> Option<T> {
        postcard::from_bytes(&self.bytes(place)?).ok()
    }

    pub(super) fn bytes(&mut self, place: Place) -> Option<Vec<u8>> {
        if self.open.as_ref().is_none_or(|(day, _)| *day != place.day) {
            self.open = Some((place.day, File::open(self.files.path(place.day)).ok()?));
        }
        place.content_in(&self.open.as_ref()?.1)
    }
}
