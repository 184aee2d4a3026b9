//! A process of the binary: tests start it, read its output line by line, and send signals. It
//! never outlives its test.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read};
use std::process::{ChildStderr, ChildStdout, Command, ExitStatus};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use meridian_processes::poll;
use parking_lot::{Condvar, Mutex};
use rustix::process::Signal;

/// Time limit for events, long enough for the busiest machine; only failing tests reach it.
pub const WAIT_LIMIT: Duration = Duration::from_secs(40);
/// Time limit for the end of a process after a signal.
pub const END_LIMIT: Duration = Duration::from_secs(15);

/// A process that runs or has ended.
pub struct Process {
    name: String,
    child: meridian_processes::Process,
    started: Instant,
    stdout: Arc<Lines>,
    stderr: Arc<Lines>,
    readers: Vec<JoinHandle<()>>,
}

/// Result of a process that has ended.
#[derive(Debug)]
pub struct Ended {
    /// The exit code; `None` if a signal ended the process.
    pub code: Option<i32>,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
    /// Time from the signal, or from the start, to the end.
    pub took: Duration,
}

impl Process {
    /// Starts `meridian` with `arguments`.
    pub fn start(name: &str, arguments: &[&str]) -> Self {
        Self::start_with(name, arguments, &BTreeMap::new())
    }

    /// Starts `meridian` with `arguments`; `environment` has all of its `MERIDIAN_*` variables.
    pub fn start_with(
        name: &str,
        arguments: &[impl AsRef<OsStr>],
        environment: &BTreeMap<&str, String>,
    ) -> Self {
        let (mut process, stdout, stderr) = Self::spawn(name, arguments, environment);
        process.readers =
            vec![read_lines(stdout, &process.stdout), read_lines(stderr, &process.stderr)];
        process
    }

    /// Starts `meridian` with `arguments`; its output pipes are closed.
    pub fn start_unread(name: &str, arguments: &[impl AsRef<OsStr>]) -> Self {
        Self::spawn(name, arguments, &BTreeMap::new()).0
    }

    fn spawn(
        name: &str,
        arguments: &[impl AsRef<OsStr>],
        environment: &BTreeMap<&str, String>,
    ) -> (Self, ChildStdout, ChildStderr) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_meridian"));
        for (key, _) in std::env::vars_os() {
            if key == "RUST_LOG" || key.to_string_lossy().starts_with("MERIDIAN_") {
                command.env_remove(key);
            }
        }
        command.args(arguments).env("MERIDIAN_TEST_SPEED", "5").envs(environment);
        let started = Instant::now();
        let (child, stdout, stderr) =
            meridian_processes::Process::with_pipes(&mut command).expect("the binary starts");
        let process = Self {
            name: name.to_owned(),
            child,
            started,
            stdout: Arc::default(),
            stderr: Arc::default(),
            readers: Vec::new(),
        };
        (process, stdout, stderr)
    }

    /// Waits for a line of standard output that contains `text`; returns the time since the start.
    pub fn wait_stdout(&mut self, text: &str) -> Duration {
        let deadline = Instant::now() + WAIT_LIMIT;
        let found = self.stdout.wait(text, deadline);
        assert!(found, "{}: no line with {text:?}\n{}", self.name, self.everything());
        self.started.elapsed()
    }

    /// Waits for a line of standard error that contains `text`.
    pub fn wait_stderr(&mut self, text: &str) {
        let deadline = Instant::now() + WAIT_LIMIT;
        let found = self.stderr.wait(text, deadline);
        assert!(found, "{}: no line with {text:?}\n{}", self.name, self.everything());
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns whether the process still runs.
    pub fn is_running(&mut self) -> bool {
        self.child.status().is_none()
    }

    /// Sends `signal`, and waits until the process ends.
    pub fn end(mut self, signal: Signal) -> Ended {
        let signalled = Instant::now();
        self.signal(signal);
        self.finish(signalled, END_LIMIT)
    }

    /// Kills the process with SIGKILL, like a crash.
    pub fn kill(self) -> Ended {
        self.end(Signal::KILL)
    }

    /// Waits until the process ends by itself.
    pub fn wait_end(self) -> Ended {
        self.wait_end_within(WAIT_LIMIT)
    }

    /// Waits up to `limit` until the process ends by itself.
    pub fn wait_end_within(mut self, limit: Duration) -> Ended {
        let started = self.started;
        self.finish(started, limit)
    }

    /// Returns warnings and errors in standard error, without lines that contain one of `expected`.
    pub fn complaints(&self, expected: &[&str]) -> Vec<String> {
        warnings_and_errors(&self.stderr.text(), expected)
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        self.child
            .signal(signal)
            .unwrap_or_else(|error| panic!("{}: cannot be signalled: {error}", self.name));
    }

    fn finish(&mut self, since: Instant, limit: Duration) -> Ended {
        let Some(status) = self.child.wait_within(limit) else {
            panic!("{}: has not ended within {limit:?}\n{}", self.name, self.everything())
        };
        let took = since.elapsed();
        self.ended(status, took)
    }

    fn ended(&mut self, status: ExitStatus, took: Duration) -> Ended {
        for reader in self.readers.drain(..) {
            reader.join().expect("readers do not panic");
        }
        Ended { code: status.code(), stdout: self.stdout.text(), stderr: self.stderr.text(), took }
    }

    fn everything(&self) -> String {
        format!("--- stdout\n{}\n--- stderr\n{}", self.stdout.text(), self.stderr.text())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("=== {}\n{}", self.name, self.everything());
        }
    }
}

impl Ended {
    /// Checks that the process ended with exit code 0, and without warnings and errors.
    pub fn assert_clean(&self) {
        assert_eq!(self.code, Some(0), "exit code\n{}", self.stderr);
        let complaints = warnings_and_errors(&self.stderr, &[]);
        assert!(complaints.is_empty(), "unexpected log lines:\n{}", complaints.join("\n"));
    }

    /// Checks that the process failed with a message that contains all of `parts`.
    pub fn assert_refused(&self, parts: &[&str]) {
        assert!(
            self.code.is_some_and(|code| code != 0),
            "exit code {:?}\n{}",
            self.code,
            self.stderr
        );
        let start = self
            .stderr
            .find("meridian: ")
            .or_else(|| self.stderr.find("error: "))
            .unwrap_or_else(|| panic!("no message: {}", self.stderr));
        let message = &self.stderr[start..];
        for part in parts {
            assert!(message.contains(part), "{part:?} is missing in: {message}");
        }
        assert!(!self.stderr.contains("panicked"), "{}", self.stderr);
    }
}

/// Returns warnings and errors in `log`, without lines that contain one of `expected`.
pub fn warnings_and_errors(log: &str, expected: &[&str]) -> Vec<String> {
    let is_complaint = |line: &&str| {
        [" WARN ", "ERROR ", "panicked", "RUST_BACKTRACE"].iter().any(|mark| line.contains(mark))
            && !expected.iter().chain(&ABOUT_THE_MACHINE).any(|part| line.contains(part))
    };
    log.lines().filter(is_complaint).map(str::to_owned).collect()
}

/// Warnings that depend on the machine of the test. A large disk with a tenth of free space is
/// enough for all tests.
const ABOUT_THE_MACHINE: [&str; 1] = ["a node's disk is nearly full"];

/// Lines of an output stream, and whether it is closed.
#[derive(Default)]
struct Lines {
    state: Mutex<(Vec<String>, bool)>,
    changed: Condvar,
}

impl Lines {
    fn push(&self, line: String) {
        self.state.lock().0.push(line);
        self.changed.notify_all();
    }

    fn close(&self) {
        self.state.lock().1 = true;
        self.changed.notify_all();
    }

    /// Waits until `deadline` for a line that contains `text`; returns whether there is one.
    fn wait(&self, text: &str, deadline: Instant) -> bool {
        let mut state = self.state.lock();
        loop {
            if state.0.iter().any(|line| line.contains(text)) {
                return true;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if state.1 || left.is_zero() {
                return false;
            }
            self.changed.wait_for(&mut state, left);
        }
    }

    fn text(&self) -> String {
        self.state.lock().0.join("\n")
    }
}

fn read_lines(stream: impl Read + Send + 'static, lines: &Arc<Lines>) -> JoinHandle<()> {
    let lines = Arc::clone(lines);
    std::thread::spawn(move || {
        let mut reader = BufReader::new(stream);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
            lines.push(String::from_utf8_lossy(&line).trim_end().to_owned());
            line.clear();
        }
        lines.close();
    })
}

/// Polls until `look` returns a value.
pub fn wait_for<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    poll(WAIT_LIMIT, look).unwrap_or_else(|| panic!("{what}: not within {WAIT_LIMIT:?}"))
}
