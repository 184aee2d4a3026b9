//! Compression of a closed file. Each block becomes a gzip member of its own, so that a search can
//! read it alone; gzip programs read such a file like any other.
//!
//! Always true: the original is removed only after the compressed file is complete, synced to the
//! disk and compared with it.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use crate::blocks::Member;
use crate::files::{GZIP, sync_directory, with_suffix};
use crate::index::{Index, Proceed};
use crate::source::Source;

/// Compression competes with requests on a busy node. The default level takes nearly twice as long,
/// and makes a trail only 7% smaller.
const LEVEL: Compression = Compression::new(2);

/// Replaces the closed file `source` by a compressed one with the same modification time, and
/// stores its `index` with the places of the members. Returns the length of the compressed file.
pub(crate) fn compress(
    directory: &Path,
    mut source: Source,
    mut index: Index,
    proceed: Proceed<'_>,
) -> io::Result<u64> {
    let unfinished = with_suffix(&source.path, UNFINISHED);
    let written = write_members(&mut source, &mut index, &unfinished, proceed)
        .and_then(|()| compare(&source.path, &unfinished, proceed))
        .and_then(|()| index.save(directory))
        .and_then(|()| std::fs::rename(&unfinished, with_suffix(&source.path, GZIP)));
    if let Err(error) = written {
        let _ = std::fs::remove_file(&unfinished); // if this fails, the next start removes it
        return Err(error);
    }
    sync_directory(directory)?;
    std::fs::remove_file(&source.path)?;
    sync_directory(directory)?;
    Ok(index.compressed_bytes)
}

/// Writes the blocks of `index` to `target`, syncs it, and notes their places in `index`.
fn write_members(
    source: &mut Source,
    index: &mut Index,
    target: &Path,
    proceed: Proceed<'_>,
) -> io::Result<()> {
    let original = File::open(&source.path)?;
    original.sync_all()?; // after a crash the original must not be shorter than its compressed form
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(target)?;
    let mut content = Vec::new();
    for block in index.entries.iter_mut().map(|entry| &mut entry.block) {
        proceed()?;
        source.read(block, &mut content)?;
        block.member =
            Member { file_offset: file.stream_position()?, content_offset: block.start.offset };
        let mut encoder = GzEncoder::new(&file, LEVEL);
        encoder.write_all(&content)?;
        encoder.finish()?;
    }
    index.compressed_bytes = file.stream_position()?;
    file.set_modified(original.metadata()?.modified()?)?;
    file.sync_all()
}

/// Checks that `compressed` has the content of `original`.
fn compare(original: &Path, compressed: &Path, proceed: Proceed<'_>) -> io::Result<()> {
    let mut original = File::open(original)?;
    let mut decoder = MultiGzDecoder::new(File::open(compressed)?);
    let mut expected = vec![0; COMPARED_BYTES];
    let mut found = vec![0; COMPARED_BYTES];
    loop {
        let bytes = original.read(&mut expected)?;
        if bytes == 0 {
            return Ok(());
        }
        proceed()?;
        decoder.read_exact(&mut found[..bytes])?;
        if found[..bytes] != expected[..bytes] {
            return Err(io::ErrorKind::InvalidData.into());
        }
    }
}

/// The suffix that is added to the name of a compressed file until it is complete.
pub(crate) const UNFINISHED: &str = ".gz.new";
const COMPARED_BYTES: usize = 256 << 10;
