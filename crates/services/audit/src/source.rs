//! One file of a trail, opened to be read block by block, compressed or not.
//!
//! Always true: an opened file stays readable when it is compressed or deleted meanwhile. A damaged
//! gzip member reads as content that ends too early, which makes its block damaged.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use flate2::bufread::GzDecoder;

use crate::blocks::{BLOCK_BYTES, Block, Cut, Member, read_to_cut};
use crate::files::{
    Companion, Extent, file_name, is_compressed, is_damaged_compression, open_stored,
};
use crate::trail::End;

/// An opened file of a trail.
pub(crate) struct Source {
    pub(crate) path: PathBuf,
    pub(crate) extent: Extent,
    /// The length on the disk. Of the current file, only complete lines count.
    pub(crate) bytes: u64,
    /// The time of the last write in nanoseconds since the Unix epoch; `None` for the current file.
    pub(crate) closed_at: Option<u64>,
    /// True if the file is marked as damaged.
    pub(crate) is_marked: bool,
    /// The number of bytes of content that have been read or decompressed.
    pub(crate) read_bytes: u64,
    file: File,
    /// The state after the last block that was read from a compressed file.
    decompressor: Option<Decompressor>,
}

impl Source {
    /// Opens a closed file.
    pub(crate) fn closed(directory: &Path, extent: Extent) -> io::Result<Self> {
        let (path, file) = open_stored(directory, extent.first)?;
        let metadata = file.metadata()?;
        let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let closed_at = Some(u64::try_from(modified.as_nanos()).unwrap_or(u64::MAX));
        let bytes = metadata.len();
        let is_marked = Companion::Damaged.exists(directory, extent.first);
        Ok(Self {
            path,
            extent,
            bytes,
            closed_at,
            is_marked,
            read_bytes: 0,
            file,
            decompressor: None,
        })
    }

    /// Opens the current file as far as `end`.
    pub(crate) fn current(directory: &Path, end: &End) -> io::Result<Self> {
        let path = directory.join(file_name(end.file));
        Ok(Self {
            file: File::open(&path)?,
            path,
            extent: Extent { first: end.file, last: end.head.sequence },
            bytes: end.bytes,
            closed_at: None,
            is_marked: Companion::Damaged.exists(directory, end.file),
            read_bytes: 0,
            decompressor: None,
        })
    }

    pub(crate) fn is_compressed(&self) -> bool {
        is_compressed(&self.path)
    }

    /// The beginning of the file.
    pub(crate) fn start(&self) -> Cut {
        Cut::without_hash(0, self.extent.first.saturating_sub(1))
    }

    /// Divides an uncompressed file into blocks from `start` on. Reads a few lines per block.
    pub(crate) fn plain_blocks(&self, mut start: Cut) -> io::Result<Vec<Block>> {
        let mut blocks = Vec::new();
        while start.offset < self.bytes || start.head.sequence < self.extent.last {
            let end = self.cut_after(start)?;
            blocks.push(Block { start, end, member: Member::default() });
            start = end;
        }
        Ok(blocks)
    }

    fn cut_after(&self, start: Cut) -> io::Result<Cut> {
        let file_end = Cut::without_hash(self.bytes, self.extent.last);
        let offset = start.offset + BLOCK_BYTES;
        if offset >= self.bytes {
            return Ok(file_end);
        }
        (&self.file).seek(SeekFrom::Start(offset))?;
        let reader = BufReader::new((&self.file).take(self.bytes - offset));
        let mut rest = Vec::new();
        let head = read_to_cut(reader, &mut rest, start.head, self.extent.last)?;
        Ok(head.map_or(file_end, |head| Cut { offset: offset + rest.len() as u64, head }))
    }

    /// Decompresses the whole file, and calls `visit` with each block and its content.
    pub(crate) fn for_each_compressed_block(
        &mut self,
        mut visit: impl FnMut(Block, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        self.decompressor = None; // all handles of the file have one position
        let decompressor = Decompressor::at(&self.file, Member::default())?;
        let mut reader = BufReader::with_capacity(BUFFER_BYTES, decompressor);
        let mut content = Vec::new();
        let mut start = self.start();
        while !reader.fill_buf()?.is_empty() || start.head.sequence < self.extent.last {
            let member = reader.get_ref().member;
            content.clear();
            reader.by_ref().take(BLOCK_BYTES).read_to_end(&mut content)?;
            let head = read_to_cut(&mut reader, &mut content, start.head, self.extent.last)?;
            let offset = start.offset + content.len() as u64;
            let file_end = Cut::without_hash(offset, self.extent.last);
            let end = head.map_or(file_end, |head| Cut { offset, head });
            visit(Block { start, end, member }, &content)?;
            start = end;
        }
        self.read_bytes += start.offset;
        Ok(())
    }

    /// The number of bytes that must be read or decompressed to get `block` alone.
    pub(crate) fn cost(&self, block: &Block) -> u64 {
        if self.is_compressed() {
            block.end.offset - block.member.content_offset
        } else {
            block.bytes()
        }
    }

    /// Replaces `content` by the bytes of `block`. Blocks of one gzip member should be read in
    /// ascending order, because the member can only be decompressed from its beginning.
    pub(crate) fn read(&mut self, block: &Block, content: &mut Vec<u8>) -> io::Result<()> {
        content.clear();
        content.reserve(usize::try_from(block.bytes()).map_err(io::Error::other)?);
        if self.is_compressed() {
            self.decompress(block, content)?;
        } else {
            self.file.seek(SeekFrom::Start(block.start.offset))?;
            (&self.file).take(block.bytes()).read_to_end(content)?;
        }
        self.read_bytes += content.len() as u64;
        Ok(())
    }

    fn decompress(&mut self, block: &Block, content: &mut Vec<u8>) -> io::Result<()> {
        let mut decompressor = match self.decompressor.take() {
            Some(used) if used.member == block.member && used.offset <= block.start.offset => used,
            _ => Decompressor::at(&self.file, block.member)?,
        };
        let distance = block.start.offset - decompressor.offset;
        self.read_bytes += io::copy(&mut decompressor.by_ref().take(distance), &mut io::sink())?;
        decompressor.by_ref().take(block.bytes()).read_to_end(content)?;
        self.decompressor = Some(decompressor);
        Ok(())
    }
}

/// Reads consecutive gzip members, and knows where the present one begins. One read returns bytes
/// of one member only.
struct Decompressor {
    /// `None` after the last member or a damaged one.
    decoder: Option<GzDecoder<BufReader<File>>>,
    member: Member,
    /// The offset of the next byte in the uncompressed content.
    offset: u64,
}

impl Decompressor {
    fn at(file: &File, member: Member) -> io::Result<Self> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, file.try_clone()?);
        input.seek(SeekFrom::Start(member.file_offset))?;
        Ok(Self { decoder: Some(GzDecoder::new(input)), member, offset: member.content_offset })
    }

    fn begin_next_member(&mut self) -> io::Result<()> {
        if let Some(mut input) = self.decoder.take().map(GzDecoder::into_inner)
            && !input.fill_buf()?.is_empty()
        {
            self.member =
                Member { file_offset: input.stream_position()?, content_offset: self.offset };
            self.decoder = Some(GzDecoder::new(input));
        }
        Ok(())
    }
}

impl Read for Decompressor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            match decoder.read(buffer) {
                Ok(0) if !buffer.is_empty() => self.begin_next_member()?,
                Err(error) if is_damaged_compression(&error) => self.decoder = None,
                result => return result.inspect(|bytes| self.offset += *bytes as u64),
            }
        }
        Ok(0)
    }
}

const BUFFER_BYTES: usize = 64 << 10;
