//! The programs that a run starts: the application, its probe and check, and the commands of steps.
//!
//! They are in the process group of a guard, which kills the group when the run ends in any way.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::io::{self, PipeReader, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpgrp, getpid, kill_current_process_group,
    kill_process_group, set_child_subreaper, waitid, waitpgid,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

/// The end of the output that is kept.
const OUTPUT_BYTES_MAX: usize = 32 << 10;
const LINE_LENGTH_MAX: usize = 200;
/// Pause after each read, so that endless output does not take the processor from the cluster.
const READ_PAUSE: Duration = Duration::from_millis(2);
/// A program with its script, but without their arguments.
pub(crate) const NAME_WORDS: usize = 2;
/// Time from SIGTERM to SIGKILL, as in Docker.
const GRACE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Variables that would give a program other credentials than those of the cluster.
const OTHER_CREDENTIALS: [&str; 4] =
    ["AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN"];

/// Runs `meridian chaos guard`: waits for the end of standard input, and kills its process group.
///
/// # Errors
/// If this process does not lead a group of its own.
pub async fn guard() -> Result<()> {
    ensure!(
        getpgrp() == getpid() && !io::IsTerminal::is_terminal(&io::stdin()),
        "this command is for internal use by `meridian chaos run`"
    );
    // These go to the whole group, and must neither end nor stop the guard.
    let signals =
        [Signal::TERM, Signal::TTIN, Signal::TTOU].map(|it| SignalKind::from_raw(it.as_raw()));
    let _survived = signals.map(signal).into_iter().collect::<io::Result<Vec<_>>>()?;
    tokio::task::spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink())).await?.ok();
    Ok(kill_current_process_group(Signal::KILL)?)
}

/// Returns whether a command can be started.
pub(crate) fn exists(program: &OsStr) -> bool {
    let is_executable = |file: &Path| {
        file.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    };
    if program.as_encoded_bytes().contains(&b'/') {
        return is_executable(Path::new(program));
    }
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).any(|folder| is_executable(&folder.join(program)))
}

/// The end of what programs have printed. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Output(Arc<Mutex<Tail>>);

#[derive(Default)]
struct Tail {
    bytes: VecDeque<u8>,
    left_out: u64,
}

impl Output {
    pub(crate) fn add(&self, bytes: &[u8]) {
        let mut tail = self.0.lock();
        tail.bytes.extend(bytes);
        let surplus = tail.bytes.len().saturating_sub(OUTPUT_BYTES_MAX);
        tail.bytes.drain(..surplus);
        tail.left_out += surplus as u64;
    }

    fn read(&self, mut pipe: PipeReader) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = pipe.read(&mut buffer) {
            self.add(&buffer[..length]);
            std::thread::sleep(READ_PAUSE);
        }
    }

    /// Returns the problem of a program, with the last line that it has printed.
    pub(crate) fn explain(&self, problem: &str) -> String {
        match self.last_line().as_str() {
            "" => problem.to_owned(),
            line => format!("{problem}: {line}"),
        }
    }

    pub(crate) fn last_line(&self) -> String {
        let text = self.text();
        let line = text.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
        line.chars().take(LINE_LENGTH_MAX).collect()
    }

    pub(crate) fn text(&self) -> String {
        let mut tail = self.0.lock();
        let text = meridian_reports::render::printable(&String::from_utf8_lossy(
            tail.bytes.make_contiguous(),
        ));
        if tail.left_out == 0 { text } else { format!("[{} bytes omitted]\n{text}", tail.left_out) }
    }
}

/// A process group. Dropping this value kills its processes.
pub(crate) struct Group {
    guard: Child,
    variables: Vec<(&'static str, String)>,
}

/// A program that runs.
pub(crate) struct Program {
    child: Child,
    reader: std::thread::JoinHandle<()>,
}

impl Group {
    /// Starts a guard. The programs of the group get these variables.
    pub(crate) fn start(variables: Vec<(&'static str, String)>) -> Result<Self> {
        let mut guard =
            Command::new(std::env::current_exe().context("locating the meridian executable")?);
        guard.args(["chaos", "guard"]).process_group(0);
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self {
            guard: guard.spawn().context("starting the process that cleans up child processes")?,
            variables,
        })
    }

    /// Kills all programs, and continues with a new group.
    pub(crate) fn renew(&mut self) -> Result<()> {
        *self = Self::start(self.variables.clone())?;
        Ok(())
    }

    /// Starts a command, which must not be empty.
    pub(crate) fn spawn(
        &self,
        words: &[impl AsRef<OsStr>],
        output: &Output,
    ) -> io::Result<Program> {
        let (pipe, writer) = io::pipe()?;
        let mut command = Command::new(&words[0]);
        command
            .args(&words[1..])
            .process_group(Pid::from_child(&self.guard).as_raw_nonzero().get());
        for name in OTHER_CREDENTIALS {
            command.env_remove(name);
        }
        command.envs(self.variables.clone());
        let child =
            command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        let output = output.clone();
        Ok(Program { child, reader: std::thread::Builder::new().spawn(move || output.read(pipe))? })
    }

    /// Sends SIGTERM to all programs, and waits for them to end.
    pub(crate) async fn stop(&self, program: &mut Program) -> Stop {
        let group = Pid::from_child(&self.guard);
        // A shell script dies at once. Adopting its children is the only way to their exit codes.
        let _unsupported = set_child_subreaper(Some(getpid()));
        let _already_gone = kill_process_group(group, Signal::TERM);
        let mut endings = Vec::new();
        let all_ended = timeout(GRACE, async {
            endings.push(program.wait().await);
            loop {
                while let Ok(Some((_, status))) = waitpgid(group, WaitOptions::NOHANG) {
                    endings.push(Ok(ExitStatus::from_raw(status.as_raw())));
                }
                if !has_members(group) {
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
        let is_complete = all_ended.await.is_ok();
        let _unsupported = set_child_subreaper(None);
        endings.retain(|ending| !ending.as_ref().is_ok_and(|status| is_terminated(*status)));
        Stop { endings, is_complete }
    }
}

/// How the programs of a group have ended after SIGTERM.
pub(crate) struct Stop {
    /// The results of those that didn't simply die from the signal.
    pub(crate) endings: Vec<io::Result<ExitStatus>>,
    /// False if some are still running.
    pub(crate) is_complete: bool,
}

/// Returns whether a process group has a process besides its guard that is running, or whose exit
/// code is still to be collected here.
fn has_members(group: Pid) -> bool {
    let [group, this] = [group, getpid()].map(|id| id.as_raw_nonzero().to_string());
    let is_member = |process: std::fs::DirEntry| {
        let stat = std::fs::read_to_string(process.path().join("stat")).unwrap_or_default();
        let fields = stat.rsplit(") ").next().unwrap_or_default();
        let fields: Vec<&str> = fields.split(' ').take(3).collect();
        // A process looks like a zombie as soon as its first thread has ended.
        let [state, parent, own] = fields[..] else { return false };
        own == group && (state != "Z" || parent == this) && process.file_name() != *group
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().any(is_member)
}

impl Drop for Group {
    fn drop(&mut self) {
        let _already_gone = kill_process_group(Pid::from_child(&self.guard), Signal::KILL);
        let _status = self.guard.wait();
    }
}

impl Program {
    /// A process in the background is stopped when it reads the terminal, as for a password.
    fn is_stopped(&self) -> bool {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
        waitid(WaitId::Pid(Pid::from_child(&self.child)), options).is_ok_and(|it| it.is_some())
    }

    /// Waits for the end of the program, and briefly for the rest of its output.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = loop {
            if let Some(status) = self.child.try_wait()? {
                break status;
            }
            if self.is_stopped() {
                return Err(io::Error::other(
                    "it was suspended, probably because it tried to read from the terminal",
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        // Its children may keep the pipe open.
        for _ in (0..10).take_while(|_| !self.reader.is_finished()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(status)
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // It may have left the group.
        if self.child.kill().is_ok() {
            let _status = self.child.wait();
        }
    }
}

/// Returns whether SIGTERM has ended a program, or the other end of its pipe. Shells and Java
/// report a signal as an exit code.
fn is_terminated(status: ExitStatus) -> bool {
    let is_cause = |signal| status.signal() == Some(signal) || status.code() == Some(128 + signal);
    [Signal::TERM, Signal::PIPE].map(Signal::as_raw).into_iter().any(is_cause)
}

/// Returns the first words of a command for a report. Options and variables may hold secrets, so it
/// ends before them.
pub(crate) fn shown(words: &[impl AsRef<str>], words_max: usize) -> String {
    let is_plain = |word: &&str| {
        !word.starts_with('-')
            && word.chars().all(|it| it.is_alphanumeric() || "/._-+".contains(it))
    };
    let plain: Vec<&str> =
        words.iter().map(AsRef::as_ref).take_while(is_plain).take(words_max).collect();
    let rest = (plain.len() < words.len()).then_some("…");
    plain.into_iter().chain(rest).collect::<Vec<_>>().join(" ")
}

/// Describes the end of a program that has failed.
pub(crate) fn failure(ending: io::Result<ExitStatus>) -> Option<String> {
    match ending {
        Ok(status) if status.success() => None,
        Ok(status) => Some(status.code().map_or_else(
            || format!("was terminated by {status}"),
            |code| format!("exited with code {code}"),
        )),
        Err(error) => Some(format!("could not run: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_shown_without_what_may_be_secret() {
        for (line, expected) in [
            ("python app.py", "python app.py"),
            ("./app --password secret", "./app …"),
            ("python app.py secret", "python app.py …"),
            ("psql postgres://user:secret@db", "psql …"),
            ("PGPASSWORD=secret psql", "…"),
        ] {
            assert_eq!(shown(&line.split(' ').collect::<Vec<_>>(), NAME_WORDS), expected);
        }
    }

    #[test]
    fn only_the_end_of_the_output_is_kept() {
        let output = Output::default();
        for _ in 0..3 {
            output.add(&vec![b'x'; OUTPUT_BYTES_MAX]);
        }
        output.add(b"\xff\0end");
        let text = output.text();
        assert!(text.starts_with("[65541 bytes omitted]\nxx") && text.ends_with("x\u{fffd}end"));
        assert!(text.len() < OUTPUT_BYTES_MAX + 40);
    }
}
