//! CPU time of processes, from procfs. Client and server may share cores, and the rate alone does
//! not show which of them is the limit.

use std::time::Duration;

/// Ticks per second in `/proc/PID/stat`. See proc_pid_stat(5): Linux reports 100 clock ticks per
/// second on all supported architectures.
const TICKS_PER_SECOND: u64 = 100;

/// A process whose CPU time is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Process {
    /// This process.
    Own,
    /// Another process on this machine.
    Id(u32),
}

/// Returns the user and system time of all threads of a process, with a resolution of 10 ms; `None`
/// if the process or procfs does not exist.
pub(super) fn used(process: Process) -> Option<Duration> {
    let path = match process {
        Process::Own => "/proc/self/stat".to_owned(),
        Process::Id(id) => format!("/proc/{id}/stat"),
    };
    parse(&std::fs::read_to_string(path).ok()?)
}

fn parse(stat: &str) -> Option<Duration> {
    // The second field is the program's name in parentheses, which may contain spaces and
    // parentheses.
    let (_, fields) = stat.rsplit_once(')')?;
    // fields 14 and 15 of proc_pid_stat(5); the first one here is field 3
    let mut times = fields.split_ascii_whitespace().skip(11).map(str::parse::<u64>);
    let ticks = times.next()?.ok()?.checked_add(times.next()?.ok()?)?;
    Some(Duration::from_millis(ticks.checked_mul(1000 / TICKS_PER_SECOND)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_and_system_time_are_added() {
        let stat = "42 (a (b) c) S 1 42 42 0 -1 4194560 100 0 0 0 150 50 7 8 20 0 3 0 100 0 0";
        assert_eq!(parse(stat), Some(Duration::from_secs(2)));
        for broken in ["", "42 (a) S 1", "42 (a) S 1 42 42 0 -1 4194560 100 0 0 0 x 50"] {
            assert_eq!(parse(broken), None, "{broken}");
        }
    }

    #[test]
    fn this_process_has_a_time() {
        assert!(used(Process::Own).is_some());
        assert_eq!(used(Process::Id(u32::MAX)), None);
    }
}
