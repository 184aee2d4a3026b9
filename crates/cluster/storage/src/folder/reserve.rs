//! Reserved disk space for the Raft log: a file without useful content that can be shortened.
//!
//! When the disk is full, the file is shortened step by step, so that votes and small records can
//! still be written. It grows back to its full size when there is space again.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use crate::error::is_out_of_space;
use crate::folder::data_dir::private_file;
use crate::folder::temporary_file::TemporaryFile;

const NAME: &str = "RESERVE";

/// The number of steps in which the file is shortened to nothing.
const STEPS: u64 = 4;

/// The file that holds the reserve.
#[derive(Debug)]
pub(crate) struct Reserve {
    path: PathBuf,
    size: u64,
}

impl Reserve {
    /// Creates a reserve of `size` bytes in `folder`. A size of 0 means no reserve.
    pub(crate) fn new(folder: &Path, size: u64) -> Self {
        Self { path: folder.join(NAME), size }
    }

    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Bytes that one step frees.
    pub(crate) fn step(&self) -> u64 {
        (self.size / STEPS).max(1)
    }

    /// The current length of the file in bytes.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        std::fs::metadata(&self.path).map_or(0, |metadata| metadata.len())
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.allocated_bytes() >= self.size
    }

    /// Allocates the full size again. If there is not enough space, the length does not change.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let held = self.allocated_bytes();
        if held >= self.size {
            return Ok(());
        }
        let file = private_file().create(true).truncate(false).open(&self.path)?;
        allocate(&file, held, self.size - held).inspect_err(|_| {
            // Other writes need the space that a partial allocation would occupy.
            let _ = file.set_len(held);
        })
    }

    /// Frees the whole reserve, so that a node can start on a full disk. Returns whether there was
    /// a reserve.
    pub(crate) fn remove(folder: &Path) -> bool {
        std::fs::remove_file(folder.join(NAME)).is_ok()
    }

    /// Frees one step of the reserve. Returns false if nothing was left to free.
    pub(crate) fn shrink(&self) -> bool {
        let held = self.allocated_bytes();
        let shorten = || private_file().open(&self.path)?.set_len(held.saturating_sub(self.step()));
        held > 0 && shorten().is_ok()
    }
}

/// Returns whether `bytes` can be written to a file in `folder` now. Also considers quotas.
pub(crate) fn has_space(folder: &Path, bytes: u64) -> io::Result<bool> {
    let probe = TemporaryFile::new(folder.join("ROOM.part"));
    let allocated = private_file()
        .create(true)
        .truncate(true)
        .open(probe.path())
        .and_then(|file| allocate(&file, 0, bytes));
    match allocated {
        Ok(()) => Ok(true),
        Err(error) if is_out_of_space(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Allocates `bytes` after the end of a file, so that it can grow by that much on a full disk.
pub(crate) fn allocate_after_end(path: &Path, bytes: u64) -> io::Result<()> {
    let file = private_file().open(path)?;
    let end = file.metadata()?.len();
    Ok(fallocate(&file, FallocateFlags::KEEP_SIZE, end, bytes)?)
}

/// Extends the file by `length` allocated bytes, from `offset`.
fn allocate(file: &File, offset: u64, length: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), offset, length) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => write_zeros(file, offset, length),
        result => Ok(result?),
    }
}

/// Replaces `fallocate` on file systems that do not support it.
fn write_zeros(mut file: &File, offset: u64, length: u64) -> io::Result<()> {
    io::Seek::seek(&mut file, io::SeekFrom::Start(offset))?;
    io::copy(&mut io::Read::take(io::repeat(0), length), &mut file)?;
    file.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_given_up_step_by_step() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(folder.path(), 4096 * 4);
        assert!(!reserve.is_whole() && !reserve.shrink());
        reserve.restore().unwrap();
        assert!(reserve.is_whole());
        let steps = std::iter::from_fn(|| reserve.shrink().then(|| reserve.allocated_bytes()));
        assert_eq!(steps.collect::<Vec<_>>(), [4096 * 3, 4096 * 2, 4096, 0]);
        reserve.restore().unwrap();
        assert!(reserve.is_whole());
    }

    #[test]
    fn zeros_are_written_where_fallocate_is_not_supported() {
        let file = tempfile::tempfile().unwrap();
        write_zeros(&file, 0, 10_000).unwrap();
        write_zeros(&file, 10_000, 5_000).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 15_000);
    }
}
