//! The state image: all rows of the state machine in sled, and their position in the log.
//!
//! It only saves replaying the log at start, and only small states have one ([`ROWS_MAX`]).
//!
//! Each row has a checksum. The number of rows and the sum of their checksums are stored with the
//! position, after all rows, so that loading the image detects a lost, duplicate or damaged row.
//! Any inconsistency is an error; the caller then discards the image and rebuilds it from snapshot
//! and log. Rows have less than 64 KiB, below the size at which sled stores a value in a separate
//! file.

pub(crate) mod store;
pub(crate) mod writer;

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use meridian_model::{Partition, Region};
use meridian_state::{DecodeError, RegionState};

use crate::codec::{CodecError, Position};
use crate::folder::data_dir::{private_file, sync_folder};
use crate::read_ahead::read_ahead;

/// Version of the layout, stored under [`META`].
const FORMAT: u32 = 1;
/// Maximum number of rows. A row loads four times as fast from a snapshot, so a larger state starts
/// sooner from its snapshot and the log after it.
pub(crate) const ROWS_MAX: usize = 5_000;
/// Size of sled's page cache in bytes. Each page is written or read once.
const CACHE: u64 = 4 * 1024 * 1024;
/// Key of the row that describes all others.
const META: &[u8] = &[0];
/// First byte of the keys of all rows of the state.
const ROW: u8 = 1;
/// Name of the file that lists the files of a cleanly closed image with their checksums.
const MANIFEST: &str = "MANIFEST";

/// A reason why an image cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImageError {
    #[error("its files changed after it was closed")]
    Manifest,
    #[error("sled failed")]
    Sled(#[from] sled::Error),
    #[error("its files cannot be read")]
    Io(#[from] io::Error),
    #[error("sled panicked: {0}")]
    Panicked(String),
    #[error("it is incomplete")]
    Incomplete,
    #[error("its row {0} is damaged")]
    DamagedRow(u64),
    #[error("it has {found} rows and should have {expected}, or their checksums do not match")]
    Totals { expected: u64, found: u64 },
    #[error("its position in the log cannot be read")]
    Position(#[from] CodecError),
    #[error("its rows cannot be decoded to a state")]
    Rows(#[from] DecodeError),
}

/// The number of all rows and the sum of their checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Totals {
    rows: u64,
    sum: u64,
}

impl Totals {
    fn add(&mut self, checksum: u32) {
        self.rows = self.rows.wrapping_add(1);
        self.sum = self.sum.wrapping_add(u64::from(checksum));
    }
}

/// An open image.
#[derive(Debug)]
pub(crate) struct Image {
    db: sled::Db,
    folder: PathBuf,
}

impl Image {
    /// Opens the image in `folder`, or creates an empty one. Refuses a cleanly closed image whose
    /// files have changed since, without opening it in sled.
    pub(crate) fn open(folder: &Path) -> Result<Self, ImageError> {
        check_manifest(folder)?;
        let config = sled::Config::new().path(folder).cache_capacity(CACHE).flush_every_ms(None);
        let db = catch_panics(|| config.open().map_err(ImageError::from))?;
        remove_if_there(&folder.join(MANIFEST))?;
        Ok(Self { db, folder: folder.to_owned() })
    }

    /// Reads the whole image. Returns `None` if it is empty.
    pub(crate) fn load(
        &self,
        region: &Region,
        partition: Partition,
    ) -> Result<Option<(RegionState, Position)>, ImageError> {
        catch_panics(|| self.load_rows(region, partition))
    }

    fn load_rows(
        &self,
        region: &Region,
        partition: Partition,
    ) -> Result<Option<(RegionState, Position)>, ImageError> {
        let Some(meta) = self.db.get(META)? else {
            return if self.db.is_empty() { Ok(None) } else { Err(ImageError::Incomplete) };
        };
        let (expected, position) = read_meta(&meta)?;
        let mut found = Totals::default();
        let mut failure = None;
        let rows = self.db.range([ROW].as_slice()..).map_while(|row| {
            let row = row
                .map_err(ImageError::from)
                .and_then(|(key, value)| read_row(&key, &value, &mut found));
            row.map_err(|error| failure = Some(error)).ok()
        });
        let state =
            read_ahead(rows, |rows| RegionState::from_rows(region.clone(), partition, rows));
        if let Some(error) = failure {
            return Err(error);
        }
        if found != expected {
            return Err(ImageError::Totals { expected: expected.rows, found: found.rows });
        }
        Ok(Some((state?, position)))
    }

    /// Writes a new image into `folder`, and closes it. An interruption leaves an image that is
    /// recognized as incomplete.
    pub(crate) fn write(
        folder: &Path,
        state: &RegionState,
        position: &Position,
    ) -> Result<(), ImageError> {
        let image = Self::open(folder)?;
        if let Err(error) = image.insert_rows(state, position).and_then(|()| image.sync()) {
            image.empty_files();
            image.leak();
            return Err(error);
        }
        drop(image);
        write_manifest(folder)
    }

    fn insert_rows(&self, state: &RegionState, position: &Position) -> Result<(), ImageError> {
        catch_panics(|| {
            let mut totals = Totals::default();
            for (key, value) in state.rows() {
                let key = row_key(&key);
                let value = row_value(&key, &value);
                totals.add(checksum_of(&value).expect("`row_value` starts with the checksum"));
                self.db.insert(key, value)?;
            }
            self.db.insert(META, meta_value(totals, position))?;
            Ok(())
        })
    }

    /// Syncs all files, so that everything written so far survives a power failure. The flush of
    /// sled does not fsync them.
    fn sync(&self) -> Result<(), ImageError> {
        catch_panics(|| {
            self.db.flush()?;
            for path in files_below(&self.folder)? {
                if let Some(file) = open_if_there(&path)? {
                    file.sync_data()?;
                }
            }
            Ok(sync_folder(&self.folder)?)
        })
    }

    /// Leaks an image that could not be written instead of closing it. While closing, sled would
    /// wait forever for the failed writes and hold a lock that all images of the process share. The
    /// memory of its cache is not freed.
    pub(crate) fn leak(self) {
        std::mem::forget(self.db);
    }

    /// Truncates the files of the image, because an open file occupies space even after its
    /// removal.
    fn empty_files(&self) {
        for path in files_below(&self.folder).unwrap_or_default() {
            let _ = private_file().truncate(true).open(path);
        }
    }
}

/// Writes the manifest of a closed image, by which the next start recognizes changed files.
fn write_manifest(folder: &Path) -> Result<(), ImageError> {
    let manifest = manifest_of(folder)?;
    let file = private_file().create(true).truncate(true).open(folder.join(MANIFEST))?;
    io::Write::write_all(&mut &file, manifest.as_bytes())?;
    file.sync_all()?;
    Ok(sync_folder(folder)?)
}

/// Runs `work` and returns a panic as an error, because sled panics on some damaged files.
fn catch_panics<T>(work: impl FnOnce() -> Result<T, ImageError>) -> Result<T, ImageError> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|panic| Err(ImageError::Panicked(panic_text(panic.as_ref()))))
}

/// Returns the message of a caught panic.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no message".to_owned())
}

fn row_key(key: &[u8]) -> Vec<u8> {
    [&[ROW], key].concat()
}

fn row_value(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(value);
    [hasher.finalize().to_be_bytes().as_slice(), value].concat()
}

fn checksum_of(stored: &[u8]) -> Option<u32> {
    stored.first_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}

fn read_row(
    key: &[u8],
    stored: &[u8],
    found: &mut Totals,
) -> Result<(Vec<u8>, Vec<u8>), ImageError> {
    let damaged = || ImageError::DamagedRow(found.rows);
    let checksum = checksum_of(stored).ok_or_else(damaged)?;
    if row_value(key, &stored[4..]) != stored {
        return Err(damaged());
    }
    found.add(checksum);
    Ok((key[1..].to_vec(), stored[4..].to_vec()))
}

/// Encodes format, number of rows and sum of checksums (big endian), the position, and a checksum
/// of all of it.
fn meta_value(totals: Totals, position: &Position) -> Vec<u8> {
    let mut value = FORMAT.to_be_bytes().to_vec();
    value.extend(totals.rows.to_be_bytes());
    value.extend(totals.sum.to_be_bytes());
    value.extend(position.encode());
    let checksum = crc32fast::hash(&value);
    value.extend(checksum.to_be_bytes());
    value
}

fn read_meta(value: &[u8]) -> Result<(Totals, Position), ImageError> {
    let (body, checksum) = value.split_last_chunk::<4>().ok_or(ImageError::Incomplete)?;
    let (format, rest) = body.split_first_chunk::<4>().ok_or(ImageError::Incomplete)?;
    let (rows, rest) = rest.split_first_chunk::<8>().ok_or(ImageError::Incomplete)?;
    let (sum, position) = rest.split_first_chunk::<8>().ok_or(ImageError::Incomplete)?;
    if crc32fast::hash(body).to_be_bytes() != *checksum || u32::from_be_bytes(*format) != FORMAT {
        return Err(ImageError::Incomplete);
    }
    let totals = Totals { rows: u64::from_be_bytes(*rows), sum: u64::from_be_bytes(*sum) };
    Ok((totals, Position::decode(position)?))
}

fn files_below(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_below(&path)?);
        } else if path.file_name().is_some_and(|name| name != MANIFEST) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// sled removes obsolete files in the background, even after a flush and after it was closed.
fn open_if_there(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// Returns one line per file: checksum, length, name.
fn manifest_of(folder: &Path) -> io::Result<String> {
    let mut lines = String::new();
    let mut buffer = vec![0; 256 * 1024];
    for path in files_below(folder)? {
        let Some(mut file) = open_if_there(&path)? else { continue };
        let mut hasher = crc32fast::Hasher::new();
        let mut length = 0;
        loop {
            let read = file.read(&mut buffer)?;
            if read == 0 {
                break;
            }
            hasher.update(&buffer[..read]);
            length += read;
        }
        let name = path.strip_prefix(folder).unwrap_or(&path).display();
        writeln!(lines, "{:08x} {length} {name}", hasher.finalize())
            .expect("writing to a String cannot fail");
    }
    Ok(lines)
}

/// Checks the files against the manifest. Without a manifest the image was not closed cleanly, and
/// only the recovery of sled and the totals detect damage.
fn check_manifest(folder: &Path) -> Result<(), ImageError> {
    let Some(file) = open_if_there(&folder.join(MANIFEST))? else { return Ok(()) };
    let manifest = io::read_to_string(file)?;
    let listed: BTreeSet<&str> = manifest.lines().collect();
    // A listed file may have been obsolete. If a needed one is gone, the totals show it.
    let is_unchanged = manifest_of(folder)?.lines().all(|line| listed.contains(line));
    if is_unchanged { Ok(()) } else { Err(ImageError::Manifest) }
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
