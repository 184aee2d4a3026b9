//! The format of snapshot files: a header, the rows in checksummed blocks, and a trailer that shows
//! that the file is complete.
//!
//! Layout, with big-endian numbers:
//! - Header: magic bytes, version (u32), length of Region and position (u32), Region and position,
//!   CRC-32 of the header.
//! - Blocks: length (u32, not 0), CRC-32, and rows, each as length, key, length, value.
//! - End: a length of 0, then the trailer: number of rows (u64), bytes in blocks (u64), CRC-32 of
//!   all block checksums, CRC-32 of the trailer, magic bytes.
//!
//! Always true: a file that [`SnapshotFile::open`] accepts has a valid trailer. If all its rows can
//! be read without an error, the file is exactly as it was written.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_model::{Partition, Region};
use meridian_state::RegionState;
use meridian_state::records::groups::is_lineage_row;

use crate::codec::Position;
use crate::folder::data_dir::private_file;
use crate::folder::file_id::is_at;
use crate::folder::temporary_file::TemporaryFile;
use crate::read_ahead::read_ahead;

const MAGIC: &[u8; 8] = b"MRDNSNAP";
const END_MAGIC: &[u8; 8] = b"MRDN END";
const VERSION: u32 = 1;
/// A block is written when it has at least this many bytes.
const BLOCK_SIZE: usize = 256 * 1024;
/// Maximum length of a block in bytes, enough for [`BLOCK_SIZE`] plus the longest row.
const BLOCK_MAX: u32 = 16 * 1024 * 1024;
/// Maximum length of Region and position in the header, in bytes.
const HEADER_MAX: u32 = 1024 * 1024;
/// Length of the trailer in bytes, without the zero length before it.
const TRAILER: usize = 8 + 8 + 4 + 4 + 8;

/// A complete snapshot file. Clones share the open file, so it can still be read after its removal.
///
/// A file that never became the current snapshot is removed when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    path: PathBuf,
    /// `None` once the file has its final name.
    temporary: Option<Arc<TemporaryFile>>,
    file: Arc<File>,
    length: u64,
    region: String,
    position: Position,
    rows: u64,
}

impl SnapshotFile {
    /// Writes `state` to a temporary file and syncs it. The caller gives the file its final name.
    ///
    /// # Errors
    /// Errors of the file system. The file is then removed.
    pub(crate) fn write(
        temporary: TemporaryFile,
        state: &RegionState,
        position: &Position,
    ) -> io::Result<Self> {
        let file = private_file().create(true).truncate(true).open(temporary.path())?;
        write_rows(BufWriter::with_capacity(1024 * 1024, &file), state, position)?;
        file.sync_all()?;
        Self::open_temporary(temporary)
    }

    /// Opens a snapshot file that does not have its final name yet.
    ///
    /// # Errors
    /// Those of [`SnapshotFile::open`]. The file is then removed.
    pub(crate) fn open_temporary(temporary: TemporaryFile) -> io::Result<Self> {
        let file = Self::open(temporary.path())?;
        Ok(Self { temporary: Some(Arc::new(temporary)), ..file })
    }

    /// Opens a snapshot file and checks its header and trailer, but not the rows.
    ///
    /// # Errors
    /// `InvalidData` if it is incomplete, damaged or of an unknown version.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        let (region, position, _) = read_header(&mut BufReader::new(&file))?;
        let trailer_at =
            length.checked_sub(TRAILER as u64).ok_or_else(|| damaged("it has no trailer"))?;
        let mut trailer = [0; TRAILER];
        file.read_exact_at(&mut trailer, trailer_at)?;
        let rows = read_trailer(&trailer)?.rows;
        Ok(Self {
            path: path.to_owned(),
            temporary: None,
            file: Arc::new(file),
            length,
            region,
            position,
            rows,
        })
    }

    /// Returns the position of the last entry that the snapshot contains.
    #[must_use]
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// Returns the length of the file in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the number of rows.
    pub(crate) fn rows(&self) -> u64 {
        self.rows
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the path still leads to this file.
    pub(crate) fn is_in_place(&self) -> bool {
        is_at(&self.file, &self.path)
    }

    /// Returns whether the file still has the length with which it was opened.
    pub(crate) fn has_its_length(&self) -> io::Result<bool> {
        Ok(self.file.metadata()?.len() == self.length)
    }

    /// Copies the open file to a temporary file and syncs it. The caller gives it its final name.
    ///
    /// # Errors
    /// `InvalidData` if the content is damaged, and errors of the file system.
    pub(crate) fn copy_to(&self, temporary: TemporaryFile) -> io::Result<Self> {
        let mut file = private_file().create(true).truncate(true).open(temporary.path())?;
        io::copy(&mut FileReader { file: &self.file, offset: 0 }, &mut file)?;
        file.sync_all()?;
        Self::open_temporary(temporary)
    }

    /// Changes the path after the file was renamed to its final name.
    pub(crate) fn with_final_path(self, path: PathBuf) -> Self {
        if let Some(temporary) = &self.temporary {
            temporary.keep();
        }
        Self { path, temporary: None, ..self }
    }

    /// Reads at most `bytes_max` bytes from `offset`. Returns no bytes at the end of the file.
    /// Blocks the thread.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn read_chunk(&self, offset: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let left = usize::try_from(self.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut chunk = vec![0; left.min(bytes_max)];
        self.file.read_exact_at(&mut chunk, offset)?;
        Ok(chunk)
    }

    /// Reads the whole file and verifies all checksums. Blocks the thread.
    ///
    /// # Errors
    /// `InvalidData` if the file is damaged.
    pub fn verify(&self) -> io::Result<()> {
        let mut rows = RowReader::new(FileReader { file: &self.file, offset: 0 })?;
        while rows.next_row()?.is_some() {}
        Ok(())
    }

    /// Like [`SnapshotFile::verify`], and returns a state with only the rows that say which
    /// deployment, group and history the snapshot belongs to.
    ///
    /// # Errors
    /// `InvalidData` if the file is damaged or belongs to another Region.
    pub fn lineage(&self, region: &Region, partition: Partition) -> io::Result<RegionState> {
        self.check_region(region)?;
        let mut rows = RowReader::new(FileReader { file: &self.file, offset: 0 })?;
        let mut lineage = Vec::new();
        while let Some(row) = rows.next_row()? {
            lineage.extend(Some(row).filter(|(id, _)| is_lineage_row(id)));
        }
        RegionState::from_rows(region.clone(), partition, lineage)
            .map_err(|error| damaged(&error.to_string()))
    }

    fn check_region(&self, region: &Region) -> io::Result<()> {
        if self.region == region.as_str() {
            return Ok(());
        }
        Err(damaged(&format!("it belongs to {}, not to {region}", self.region)))
    }

    /// Reads the whole file, verifies all checksums and builds the state. Blocks the thread.
    ///
    /// # Errors
    /// `InvalidData` if the file is damaged or belongs to another Region.
    pub(crate) fn load(&self, region: &Region, partition: Partition) -> io::Result<RegionState> {
        self.check_region(region)?;
        read_rows(FileReader { file: &self.file, offset: 0 }, region, partition)
    }
}

/// Writes `state` in the format of a snapshot file.
///
/// # Errors
/// Those of `out`.
pub fn write_rows(mut out: impl Write, state: &RegionState, position: &Position) -> io::Result<()> {
    out.write_all(&header(state.region().as_str(), position))?;
    let mut blocks = BlockWriter {
        out,
        block: Vec::with_capacity(BLOCK_SIZE * 2),
        rows: 0,
        bytes: 0,
        sums: crc32fast::Hasher::new(),
    };
    for (key, value) in state.rows() {
        blocks.write_row(&key, &value)?;
    }
    blocks.finish()
}

/// Reads the result of [`write_rows`] up to the end of `input`, and builds the state.
///
/// # Errors
/// Those of `input`, and `InvalidData` if it is damaged or incomplete.
pub fn read_rows(
    input: impl Read + Send,
    region: &Region,
    partition: Partition,
) -> io::Result<RegionState> {
    let mut rows = RowReader::new(input)?;
    let mut failure = None;
    let checked = std::iter::from_fn(|| {
        rows.next_row().unwrap_or_else(|error| {
            failure = Some(error);
            None
        })
    });
    let state = read_ahead(checked, |rows| RegionState::from_rows(region.clone(), partition, rows));
    match failure {
        Some(error) => Err(error),
        None => state.map_err(|error| damaged(&error.to_string())),
    }
}

/// Like [`read_rows`], but returns the id and value of each row without decoding them.
///
/// # Errors
/// Those of [`read_rows`].
pub fn read_encoded_rows(input: impl Read) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut rows = RowReader::new(input)?;
    std::iter::from_fn(|| rows.next_row().transpose()).collect()
}

struct BlockWriter<W: Write> {
    out: W,
    block: Vec<u8>,
    rows: u64,
    bytes: u64,
    sums: crc32fast::Hasher,
}

impl<W: Write> BlockWriter<W> {
    fn write_row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        for part in [key, value] {
            let length =
                u32::try_from(part.len()).map_err(|_| damaged("a row is longer than 4 GiB"))?;
            self.block.extend(length.to_be_bytes());
            self.block.extend_from_slice(part);
        }
        self.rows += 1;
        if self.block.len() >= BLOCK_SIZE { self.end_block() } else { Ok(()) }
    }

    fn end_block(&mut self) -> io::Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }
        let length = u32::try_from(self.block.len()).ok().filter(|length| *length <= BLOCK_MAX);
        let checksum = crc32fast::hash(&self.block).to_be_bytes();
        self.out.write_all(&length.ok_or_else(|| damaged("a row is too long"))?.to_be_bytes())?;
        self.out.write_all(&checksum)?;
        self.out.write_all(&self.block)?;
        self.sums.update(&checksum);
        self.bytes += self.block.len() as u64;
        self.block.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        self.end_block()?;
        self.out.write_all(&0_u32.to_be_bytes())?;
        let mut trailer = Vec::with_capacity(TRAILER);
        trailer.extend(self.rows.to_be_bytes());
        trailer.extend(self.bytes.to_be_bytes());
        trailer.extend(self.sums.finalize().to_be_bytes());
        trailer.extend(crc32fast::hash(&trailer).to_be_bytes());
        trailer.extend(END_MAGIC);
        self.out.write_all(&trailer)?;
        self.out.flush()
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Trailer {
    rows: u64,
    bytes: u64,
    sums: u32,
}

fn read_trailer(trailer: &[u8; TRAILER]) -> io::Result<Trailer> {
    let (body, rest) = trailer.split_at(20);
    if rest[4..] != *END_MAGIC || rest[..4] != crc32fast::hash(body).to_be_bytes() {
        return Err(damaged("it has no valid trailer"));
    }
    let number = |at: usize| u64::from_be_bytes(body[at..at + 8].try_into().expect("eight bytes"));
    let sums = u32::from_be_bytes(body[16..20].try_into().expect("four bytes"));
    Ok(Trailer { rows: number(0), bytes: number(8), sums })
}

fn header(region: &str, position: &Position) -> Vec<u8> {
    let position = position.encode();
    let length = u32::try_from(4 + region.len() + position.len())
        .expect("the membership of a few nodes is short");
    let mut header = MAGIC.to_vec();
    header.extend(VERSION.to_be_bytes());
    header.extend(length.to_be_bytes());
    header.extend(
        u32::try_from(region.len()).expect("a Region has at most 32 characters").to_be_bytes(),
    );
    header.extend(region.as_bytes());
    header.extend(position);
    let checksum = crc32fast::hash(&header);
    header.extend(checksum.to_be_bytes());
    header
}

fn read_header(input: &mut impl Read) -> io::Result<(String, Position, u64)> {
    let mut start = [0; 16];
    input.read_exact(&mut start)?;
    let number = |at: usize| u32::from_be_bytes(start[at..at + 4].try_into().expect("four bytes"));
    let version = number(8);
    let length = number(12);
    if start[..8] != *MAGIC {
        return Err(damaged("it is not a snapshot"));
    }
    if version != VERSION {
        return Err(damaged(&format!(
            "it has format version {version}, but this build reads only {VERSION}"
        )));
    }
    if length > HEADER_MAX {
        return Err(damaged("its header is damaged"));
    }
    let mut body = vec![0; length as usize + 4];
    input.read_exact(&mut body)?;
    let (body, checksum) = body.split_at(length as usize);
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&start);
    hasher.update(body);
    if hasher.finalize().to_be_bytes() != checksum {
        return Err(damaged("its header is damaged"));
    }
    let mut rest = body;
    let region = String::from_utf8(take_part(&mut rest)?.to_vec())
        .map_err(|_| damaged("its header is damaged"))?;
    Ok((region, Position::decode(rest)?, 16 + u64::from(length) + 4))
}

/// Removes a length and that many bytes from the start of `rest`, and returns the bytes.
fn take_part<'a>(rest: &mut &'a [u8]) -> io::Result<&'a [u8]> {
    let cut = || damaged("a row is incomplete");
    let (length, tail) = rest.split_first_chunk::<4>().ok_or_else(cut)?;
    let (part, tail) =
        tail.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or_else(cut)?;
    *rest = tail;
    Ok(part)
}

/// A reader of a shared file with its own offset.
struct FileReader<'a> {
    file: &'a File,
    offset: u64,
}

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

struct RowReader<R: Read> {
    input: BufReader<R>,
    block: Vec<u8>,
    at: usize,
    seen: Trailer,
    sums: crc32fast::Hasher,
    ended: bool,
}

impl<R: Read> RowReader<R> {
    fn new(input: R) -> io::Result<Self> {
        let mut input = BufReader::with_capacity(1024 * 1024, input);
        read_header(&mut input)?;
        let seen = Trailer { rows: 0, bytes: 0, sums: 0 };
        Ok(Self {
            input,
            block: Vec::new(),
            at: 0,
            seen,
            sums: crc32fast::Hasher::new(),
            ended: false,
        })
    }

    fn next_row(&mut self) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        if self.at == self.block.len() && !self.next_block()? {
            return Ok(None);
        }
        let mut rest = &self.block[self.at..];
        let key = take_part(&mut rest)?.to_vec();
        let value = take_part(&mut rest)?.to_vec();
        self.at = self.block.len() - rest.len();
        self.seen.rows += 1;
        Ok(Some((key, value)))
    }

    fn next_block(&mut self) -> io::Result<bool> {
        if self.ended {
            return Ok(false);
        }
        let mut word = [0; 4];
        self.input.read_exact(&mut word)?;
        let length = u32::from_be_bytes(word);
        if length == 0 {
            return self.check_trailer().map(|()| false);
        }
        if length > BLOCK_MAX {
            return Err(damaged("a block is damaged"));
        }
        let mut checksum = [0; 4];
        self.input.read_exact(&mut checksum)?;
        self.block.resize(length as usize, 0);
        self.input.read_exact(&mut self.block)?;
        if crc32fast::hash(&self.block).to_be_bytes() != checksum {
            return Err(damaged("a block is damaged"));
        }
        self.sums.update(&checksum);
        self.seen.bytes += u64::from(length);
        self.at = 0;
        Ok(true)
    }

    fn check_trailer(&mut self) -> io::Result<()> {
        self.ended = true;
        let mut trailer = [0; TRAILER];
        self.input.read_exact(&mut trailer)?;
        self.seen.sums = self.sums.clone().finalize();
        let nothing_behind = self.input.read(&mut [0])? == 0;
        if read_trailer(&trailer)? == self.seen && nothing_behind {
            Ok(())
        } else {
            Err(damaged("it is incomplete"))
        }
    }
}

fn damaged(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.to_owned())
}
