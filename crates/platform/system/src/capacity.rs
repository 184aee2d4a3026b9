//! The file descriptors and the memory that this process has, and what connections may use of them.
//!
//! Always true: all connections together leave descriptors for snapshots, logs, the audit trail and
//! links, because a node that can't open a file has to stop.

use std::fs::read_to_string;
use std::num::NonZero;
use std::path::Path;
use std::sync::LazyLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The default of Linux's `fs.nr_open`, which no limit can exceed.
const OPEN_FILES_MAX: u64 = 1 << 20;
/// An event loop has up to this many descriptors of its own.
const FILES_PER_THREAD: usize = 4;

/// What a process can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// The limit on open files, which include sockets.
    pub open_files: usize,
    /// The machine's memory, or the cgroup's limit if that is lower.
    pub memory_bytes: usize,
}

impl Capacity {
    /// Returns the capacity of this process. The first call raises the soft limit on open files.
    #[must_use]
    pub fn of_process() -> Self {
        static MEASURED: LazyLock<Capacity> = LazyLock::new(|| {
            raise_open_files_limit();
            let open_files = getrlimit(Resource::Nofile).current.unwrap_or(OPEN_FILES_MAX);
            Capacity {
                open_files: usize::try_from(open_files).unwrap_or(usize::MAX),
                memory_bytes: memory_limit(Path::new("/")).unwrap_or(usize::MAX),
            }
        });
        *MEASURED
    }

    /// Returns how many connections the clients of all ports can have together.
    #[must_use]
    pub fn client_connections(self) -> usize {
        self.share_of_files(4)
    }

    /// Returns how many connections the monitoring port can have.
    #[must_use]
    pub fn monitoring_connections(self) -> usize {
        self.share_of_files(32)
    }

    /// Returns how many requests can be under way to other servers, such as a gateway's nodes.
    /// That's one for each client connection.
    #[must_use]
    pub fn outgoing_requests(self) -> usize {
        self.client_connections()
    }

    /// Returns how many connections to other servers can stay open between requests.
    #[must_use]
    pub fn idle_outgoing_connections(self) -> usize {
        self.share_of_files(8)
    }

    /// Returns how many connections to webhooks can be open.
    #[must_use]
    pub fn webhook_connections(self) -> usize {
        self.share_of_files(16)
    }

    /// Returns how many threads a listener gets: one for each core, if there are enough
    /// descriptors.
    #[must_use]
    pub fn listener_threads(self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        cores.min(self.share_of_files(32 * FILES_PER_THREAD))
    }

    fn share_of_files(self, divisor: usize) -> usize {
        (self.open_files / divisor).max(1)
    }
}

/// Raises the soft limit on open files to the hard limit. The usual soft limit of 1,024 only exists
/// for programs that call `select`.
pub fn raise_open_files_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(OPEN_FILES_MAX).min(OPEN_FILES_MAX);
    if current.is_some_and(|current| current < wanted) {
        // If the kernel refuses, all shares follow the limit that remains.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}

/// Returns the lowest limit on memory that the files below `root` show.
fn memory_limit(root: &Path) -> Option<usize> {
    let cgroups = read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let of_cgroups = cgroups.lines().filter_map(|line| cgroup_limit(root, line));
    of_cgroups.chain(machine_memory(root)).min()
}

fn machine_memory(root: &Path) -> Option<usize> {
    let text = read_to_string(root.join("proc/meminfo")).ok()?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<usize>().ok()?.checked_mul(1 << 10)
}

/// Takes a line of `/proc/self/cgroup`. The limits of all parents apply as well, and a container
/// may see its own cgroup at the top, whatever path the line has.
fn cgroup_limit(root: &Path, line: &str) -> Option<usize> {
    let (_, rest) = line.split_once(':')?;
    let (controllers, path) = rest.split_once(':')?;
    let (mount, file) = if controllers.is_empty() {
        ("sys/fs/cgroup", "memory.max")
    } else if controllers.split(',').any(|name| name == "memory") {
        ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return None;
    };
    let limit_of = |cgroup: &Path| {
        let text = read_to_string(root.join(mount).join(cgroup).join(file)).ok()?;
        text.trim().parse::<usize>().ok() // `max` means that there is none
    };
    Path::new(path.trim_start_matches('/')).ancestors().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(files: &[(&str, &str)]) -> Option<usize> {
        let root = tempfile::tempdir().unwrap();
        for (name, content) in [("proc/meminfo", "MemTotal:   8 kB\n")].iter().chain(files) {
            let file = root.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, content).unwrap();
        }
        memory_limit(root.path())
    }

    #[test]
    fn the_lowest_limit_on_memory_counts() {
        assert_eq!(limit_with(&[]), Some(8_192));
        let in_a_slice = [
            ("proc/self/cgroup", "0::/slice/unit\n"),
            ("sys/fs/cgroup/slice/unit/memory.max", "max\n"),
            ("sys/fs/cgroup/slice/memory.max", "4096\n"),
        ];
        assert_eq!(limit_with(&in_a_slice), Some(4_096));
        assert_eq!(limit_with(&in_a_slice[..2]), Some(8_192));
        let in_a_container = [
            ("proc/self/cgroup", "5:pids:/a\n4:memory:/docker/a\n0::/\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "2048\n"),
        ];
        assert_eq!(limit_with(&in_a_container), Some(2_048));
    }
}
