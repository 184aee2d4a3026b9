//! A small file system that tests can fill.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{FallocateFlags, fallocate};
use tempfile::TempDir;

/// A file system in memory with a fixed size. Dropping this unmounts it.
pub(crate) struct SmallDisk {
    folder: TempDir,
    /// Prevents tests from running concurrently, because the child process for `mount` briefly
    /// inherits the locks of data folders that other tests open.
    _alone: MutexGuard<'static, ()>,
}

static ALONE: Mutex<()> = Mutex::new(());

impl SmallDisk {
    /// Mounts the file system. Prints a message and returns `None` if the system does not permit
    /// this.
    pub(crate) fn mount(mebibytes: u32) -> Option<Self> {
        let alone = ALONE.lock();
        let folder = tempfile::tempdir().expect("a temporary folder");
        let options = format!("size={mebibytes}m,mode=0700");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &options, "meridian-test"]).arg(folder.path());
        let reason = match mount.output() {
            Ok(output) if output.status.success() => return Some(Self { folder, _alone: alone }),
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(error) => error.to_string(),
        };
        eprintln!(
            "SKIPPED: this test needs to mount a file system, which is not permitted here: {}",
            reason.trim()
        );
        None
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Creates or extends a file so that only `left` bytes are free. Returns its path; removing it
    /// frees the space.
    pub(crate) fn fill_but(&self, left: u64) -> PathBuf {
        let path = self.path().join("ballast");
        let options = File::options().create(true).truncate(false).write(true).open(&path);
        let file = options.expect("an empty file needs no space here");
        loop {
            let space = rustix::fs::statvfs(self.path()).expect("mounted");
            let more = (space.f_bavail * space.f_frsize).saturating_sub(left);
            let taken = file.metadata().expect("open").len();
            // Fails if the node has written since. The next round calculates the free space again.
            if more == 0 || fallocate(&file, FallocateFlags::empty(), taken, more).is_ok() {
                return path;
            }
        }
    }

    /// Remounts the file system read-only.
    pub(crate) fn make_read_only(&self) {
        let mut mount = Command::new("mount");
        mount.args(["-o", "remount,ro"]).arg(self.path());
        // The file system is busy until the threads of a closed storage have released their files.
        let until = Instant::now() + Duration::from_secs(20);
        while !mount.status().expect("mount worked before").success() {
            assert!(Instant::now() < until, "a file is still open for writing");
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily, because a thread of a failed test may still have open files.
        let _ = Command::new("umount").arg("-l").arg(self.path()).output();
    }
}
