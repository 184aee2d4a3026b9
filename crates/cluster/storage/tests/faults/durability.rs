//! System calls before an entry is acknowledged, observed with strace, and the behaviour of the log
//! when such a call fails.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use bytes::Bytes;
use meridian_storage::LogStore;
use meridian_storage::raft_types::{Entry, Payload, Proposal, TypeConfig, Vote, log_id};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;

/// Number of entries that the appending process writes.
const ENTRIES: u64 = 20;

/// Environment variable that makes this test binary the appending process. Its value is the folder
/// of the log.
const FOLDER: &str = "MERIDIAN_APPEND_TO";

/// The appending process, which prints acknowledged entries to standard output and ends at the
/// first failure. Does nothing in a normal test run.
#[test]
fn append_and_tell() {
    let Ok(folder) = std::env::var(FOLDER) else { return };
    let runtime =
        tokio::runtime::Builder::new_current_thread().build().expect("the runtime can be created");
    if let Err(error) = runtime.block_on(append(&folder)) {
        print_line(&format!("failed: {error}"));
        std::process::exit(1);
    }
}

async fn append(folder: &str) -> Result<(), Box<dyn std::error::Error>> {
    let mut log = LogStore::open(folder.as_ref())?;
    let first = log.get_log_state().await?.last_log_id.map_or(0, |last| last.index + 1);
    print_line(&format!("opened, next is {first}"));
    log.save_vote(&Vote::new_committed(1, 1)).await?;
    for index in first..first + ENTRIES {
        let payload = Payload::Normal(Proposal(Bytes::from(vec![7; 100])));
        let (sender, flushed) = TypeConfig::oneshot();
        log.append([Entry { log_id: log_id(1, 1, index), payload }], IOFlushed::signal(sender))
            .await?;
        flushed.await??;
        print_line(&format!("acknowledged {index}"));
    }
    Ok(())
}

/// Prints a line with a single system call.
fn print_line(text: &str) {
    let mut out = std::io::stdout().lock();
    out.write_all(format!("{text}\n").as_bytes())
        .and_then(|()| out.flush())
        .expect("standard output is open");
}

/// The traced system calls: those that write, sync and read.
const CALLS: &str = "trace=write,writev,pwrite64,fdatasync,fsync,read,pread64,fadvise64";

/// Adds the arguments and the environment of the appending process to `command`.
fn appending(mut command: Command, folder: &str) -> Command {
    command.args(["durability::append_and_tell", "--exact", "--nocapture"]).env(FOLDER, folder);
    command
}

/// Runs the appending process under strace. Prints a message and returns `None` if that is not
/// possible.
fn traced(folder: &str, trace: &str, extra: &[&str]) -> Option<Output> {
    let mut strace = Command::new("strace");
    strace.args(["-f", "-y", "-s", "64", "-o", trace, "-e", CALLS]).args(extra);
    strace.arg(std::env::current_exe().expect("the path of the test binary is known"));
    let output = appending(strace, folder).output();
    match output {
        Ok(output) if String::from_utf8_lossy(&output.stderr).contains("not permitted") => {
            eprintln!("SKIPPED: strace is not allowed here, durability was not observed");
            None
        }
        Ok(output) => Some(output),
        Err(error) => {
            eprintln!("SKIPPED: strace cannot be run ({error}), durability was not observed");
            None
        }
    }
}

#[test]
fn nothing_is_acknowledged_before_its_fsync_returned() {
    let temp = tempfile::tempdir().unwrap();
    let folder = temp.path().join("log");
    let trace = temp.path().join("trace");
    std::fs::create_dir(&folder).unwrap();
    let Some(output) = traced(folder.to_str().unwrap(), trace.to_str().unwrap(), &[]) else {
        return;
    };
    assert!(output.status.success(), "{output:?}");
    let trace = std::fs::read_to_string(trace).unwrap();
    let mut is_written = false;
    let mut is_synced = false;
    let mut acknowledged = 0;
    for line in trace.lines() {
        let call = line.split_once(' ').map_or("", |(_, call)| call.trim_start());
        let is_done = |name: &str| {
            let begun =
                call.starts_with(&format!("{name}(")) && !call.ends_with("<unfinished ...>");
            (begun || call.starts_with(&format!("<... {name} resumed>"))) && !call.contains("= -1")
        };
        if (call.starts_with("write") && call.contains(".wal>")) || is_done("writev") {
            (is_written, is_synced) = (true, false);
        } else if is_done("fdatasync") || is_done("fsync") {
            is_synced = is_written;
        } else if call.starts_with("write(1") && call.contains("acknowledged") {
            assert!(is_written && is_synced, "acknowledged without a sync: {line}\n{trace}");
            (is_written, is_synced) = (false, false);
            acknowledged += 1;
        }
    }
    assert_eq!(acknowledged, ENTRIES, "{trace}");
}

/// Runs the appending process while strace injects `fault` into calls on the first file of the log.
/// Returns the output of the process and the number of acknowledged entries.
fn append_with(fault: &str, folder: &Path) -> Option<(Output, u64)> {
    // strace traces only calls on this file, so only these fail.
    let wal = folder.join("r-00_000_000_000_000_000_000.wal");
    let inject = format!("inject={fault}");
    let trace = folder.with_extension("trace");
    let extra = ["-e", inject.as_str(), "-P", wal.to_str().unwrap()];
    let output = traced(folder.to_str().unwrap(), trace.to_str().unwrap(), &extra)?;
    assert!(!String::from_utf8_lossy(&output.stderr).contains("panicked"), "{output:?}");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let acknowledged = stdout.lines().filter(|line| line.contains("acknowledged")).count() as u64;
    Some((output, acknowledged))
}

/// Returns the number of entries in the log after its process has ended.
fn entries_in(folder: &Path) -> u64 {
    let log = LogStore::open(folder).unwrap();
    let state = futures::executor::block_on(log.clone().get_log_state()).unwrap();
    state.last_log_id.map_or(0, |last| last.index + 1)
}

#[test]
fn a_failing_disk_is_an_error_and_nothing_acknowledged_is_lost() {
    for fault in ["fdatasync:error=EIO:when=9+", "writev,write:error=EIO:when=9+"] {
        let temp = tempfile::tempdir().unwrap();
        let Some((output, acknowledged)) = append_with(fault, temp.path()) else { return };
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(1), "{fault}: {output:?}");
        assert!(stdout.lines().any(|line| line.starts_with("failed: ")), "{fault}: {stdout}");
        assert!(acknowledged > 0 && acknowledged < ENTRIES, "{fault}: {stdout}");
        assert!(entries_in(temp.path()) >= acknowledged, "{fault}: {stdout}");
    }
}

#[test]
fn a_full_disk_delays_the_log_and_nothing_acknowledged_is_lost() {
    for fault in ["writev,write:error=ENOSPC:when=9..12", "fdatasync:error=EDQUOT:when=9"] {
        let temp = tempfile::tempdir().unwrap();
        let Some((output, acknowledged)) = append_with(fault, temp.path()) else { return };
        assert!(output.status.success(), "{fault}: {output:?}");
        assert_eq!(acknowledged, ENTRIES, "{fault}");
        assert_eq!(entries_in(temp.path()), ENTRIES, "{fault}");
    }
}

/// Runs the appending process and kills it while it appends.
fn kill_while_appending(folder: &str) {
    let program = std::env::current_exe().expect("the path of the test binary is known");
    let mut process =
        appending(Command::new(program), folder).stdout(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(process.stdout.take().unwrap());
    let acknowledged =
        output.lines().map_while(Result::ok).filter(|line| line.contains("acknowledged")).nth(3);
    assert!(acknowledged.is_some(), "the process ended before it was killed");
    process.kill().unwrap();
    process.wait().unwrap();
}

/// Asserts that the end of the log was synced and dropped from the page cache before it was read.
fn assert_read_from_disk(trace: &Path) {
    let trace = std::fs::read_to_string(trace).unwrap();
    let calls = trace.lines().filter(|line| line.contains(".wal>")).take(3);
    let names: Vec<_> = calls
        .filter_map(|line| line.split_whitespace().nth(1)?.split_once('('))
        .map(|(name, _)| name)
        .collect();
    assert_eq!(names[..2], ["fdatasync", "fadvise64"], "{trace}");
    assert!(names[2].contains("read"), "{trace}");
}

#[test]
fn a_restarted_log_reads_only_what_is_on_the_disk() {
    for fault in [None, Some("fdatasync:error=EIO:when=9+")] {
        let temp = tempfile::tempdir().unwrap();
        let folder_path = temp.path().join("log");
        let trace = temp.path().join("trace");
        std::fs::create_dir(&folder_path).unwrap();
        let folder = folder_path.to_str().unwrap();
        let trace_text = trace.to_str().unwrap();
        if let Some(fault) = fault {
            let Some(failed) = traced(folder, trace_text, &["-e", &format!("inject={fault}")])
            else {
                return;
            };
            assert_eq!(failed.status.code(), Some(1), "{failed:?}");
        } else {
            kill_while_appending(folder);
        }
        let Some(restarted) = traced(folder, trace_text, &[]) else { return };
        assert!(restarted.status.success(), "{fault:?}: {restarted:?}");
        assert_read_from_disk(&trace);
    }
}
