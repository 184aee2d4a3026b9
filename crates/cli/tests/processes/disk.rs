//! Small disks of a test, which can be full or read-only.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// A tmpfs of a fixed size, mounted until this value is dropped.
pub struct SmallDisk {
    folder: TempDir,
}

impl SmallDisk {
    /// Mounts a disk; reports the reason and returns `None` if the system does not allow it.
    pub fn mount(mebibytes: u32) -> Option<Self> {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let options = format!("size={mebibytes}m,mode=0700");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "meridian-test"])
            .arg(folder.path())
            .output();
        match mounted {
            Ok(output) if output.status.success() => Some(Self { folder }),
            Ok(output) => skip(&String::from_utf8_lossy(&output.stderr)),
            Err(error) => skip(&error.to_string()),
        }
    }

    /// Returns the root folder of the disk.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Makes the disk read-only.
    pub fn make_read_only(&self) {
        let output = Command::new("mount")
            .args(["-o", "remount,ro"])
            .arg(self.path())
            .output()
            .expect("mount worked before");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Fills the disk up to the last `left` bytes, and returns the file that fills it. The disk is
    /// never fuller in between, because a node that saw that would refuse requests for a while.
    pub fn fill_but(&self, left: u64) -> PathBuf {
        let path = self.path().join("ballast");
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(&path)
            .expect("can be opened");
        let free = || {
            let space = rustix::fs::statvfs(self.path()).expect("mounted");
            space.f_bavail * space.f_frsize
        };
        while free() > left && file.write_all(&[0; 4_096]).is_ok() {}
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // lazily, because a process of a failed test may still have open files
        let _ = Command::new("umount").arg("-l").arg(self.path()).output();
    }
}

fn skip<T>(reason: &str) -> Option<T> {
    eprintln!(
        "SKIPPED: this test needs to mount a file system, which is not permitted here: {}",
        reason.trim()
    );
    None
}

/// Overwrites 64 bytes of a file, at the length divided by `share`.
pub fn overwrite_middle(path: &Path, share: u64) {
    use std::io::{Seek, SeekFrom};
    let mut file = OpenOptions::new().write(true).open(path).expect("there is such a file");
    let length = file.metadata().expect("readable").len();
    let begin = length / share;
    file.seek(SeekFrom::Start(begin)).expect("within the file");
    let garbage: Vec<u8> = (0..64_u8).map(|byte| byte.wrapping_mul(167) ^ 0x5a).collect();
    file.write_all(&garbage).expect("writable");
    file.sync_all().expect("writable");
}

/// Truncates a file to `length`.
pub fn truncate(path: &Path, length: u64) {
    let file = OpenOptions::new().write(true).open(path).expect("there is such a file");
    file.set_len(length).expect("writable");
}

/// Returns every file below `folder` with its mode and content, for comparisons.
pub fn tree(folder: &Path) -> Vec<(PathBuf, u32, Vec<u8>)> {
    use std::os::unix::fs::PermissionsExt;
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a folder") {
            let entry = entry.expect("readable");
            let metadata = entry.metadata().expect("readable");
            if metadata.is_dir() {
                folders.push(entry.path());
                continue;
            }
            let content = std::fs::read(entry.path()).expect("readable");
            found.push((entry.path(), metadata.permissions().mode() & 0o7777, content));
        }
    }
    found.sort();
    found
}

/// Returns the length of a file.
pub fn length(path: &Path) -> u64 {
    File::open(path).and_then(|file| file.metadata()).expect("there is such a file").len()
}
