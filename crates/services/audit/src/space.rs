//! Free space on the disk of the trail, and the reserve that records of clients must not use.
//!
//! The Raft log may be on the same disk and must not run out of space, so the trail stops first.
//! Actions of the node and its operators are recorded as long as the disk has any space.

use std::io;
use std::path::Path;

use crate::budget::Disk;

/// Space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Space {
    /// The space that a process without privileges can still use.
    pub(crate) free: u64,
    total: u64,
    /// The number of files that it can hold; 0 if there is no such limit.
    inodes: u64,
}

impl Space {
    /// The space of the disk that holds `directory`; `None` if the file system does not report it.
    pub(crate) fn of(directory: &Path) -> io::Result<Option<Self>> {
        let status = rustix::fs::statvfs(directory)?;
        let bytes = |blocks: u64| blocks.saturating_mul(status.f_frsize);
        let space = Self {
            free: bytes(status.f_bavail),
            total: bytes(status.f_blocks),
            inodes: status.f_files,
        };
        Ok(Some(space).filter(|space| space.total > 0))
    }

    /// Returns whether less than `reserve` is free. `None` means the default reserve for a disk of
    /// this size.
    pub(crate) fn is_low(self, reserve: Option<u64>) -> bool {
        self.free < reserve.unwrap_or_else(|| self.default_reserve())
    }

    /// Returns whether even work that frees space in the end must not take any more.
    pub(crate) fn is_nearly_exhausted(self) -> bool {
        self.free < self.default_reserve() / 4
    }

    /// Returns the disk as the budget sees it.
    pub(crate) fn disk(self, reserve: Option<u64>) -> Disk {
        let reserve = reserve.unwrap_or_else(|| self.default_reserve());
        Disk { total: self.total, spare: self.free.saturating_sub(reserve) }
    }

    /// Returns the share of the disk that even an empty file takes, by using an inode.
    pub(crate) fn bytes_per_inode(self) -> u64 {
        self.total.checked_div(self.inodes).unwrap_or(0)
    }

    fn default_reserve(self) -> u64 {
        RESERVE_BYTES.min(self.total / RESERVE_SHARE)
    }
}

/// Bytes that may be written between two measurements: some hundred records.
pub(crate) const UNMEASURED_BYTES_MAX: u64 = 256 << 10;
/// The default reserve. The Raft log needs less than this until an operator has freed space.
const RESERVE_BYTES: u64 = 512 << 20;
/// On smaller disks, the default reserve is the size of the disk divided by this number.
const RESERVE_SHARE: u64 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_reserve_is_smaller_on_small_disks() {
        let large = |free| Space { free, total: 1 << 40, inodes: 0 }.is_low(None);
        assert!(large(RESERVE_BYTES - 1) && !large(RESERVE_BYTES));
        let small = |free| Space { free, total: 1 << 30, inodes: 0 }.is_low(None);
        assert!(small(102 << 20) && !small(103 << 20));
        assert!(Space { free: 99, total: 1 << 30, inodes: 0 }.is_low(Some(100)));
        assert!(!Space { free: 0, total: 1 << 30, inodes: 0 }.is_low(Some(0)));
    }
}
