//! Starts programs for tests and tasks, and finds free ports for them.
//!
//! Always true: a process never outlives the value that has started it.

mod ports;

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Child, ChildStderr, ChildStdout, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

pub use ports::free_ports;
pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

/// The interval between two checks of a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A child process without input. It is killed when this value is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program that appends all its output to the file `log`.
    ///
    /// # Errors
    /// If the file cannot be opened, or the program cannot be started.
    pub fn with_log(command: &mut Command, log: &Path) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn().map(Self)
    }

    /// Starts a program whose output the caller reads.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn with_pipes(command: &mut Command) -> io::Result<(Self, ChildStdout, ChildStderr)> {
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let stdout = child.stdout.take().expect("the stream is piped");
        let stderr = child.stderr.take().expect("the stream is piped");
        Ok((Self(child), stdout, stderr))
    }

    /// Returns the process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Returns the exit status if the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().expect("the process is a child of this one")
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Waits until the process ends. Returns `None` if it still runs after `limit`.
    pub fn wait_within(&mut self, limit: Duration) -> Option<ExitStatus> {
        poll(limit, || self.status())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait()); // it may have ended by itself
    }
}

/// Calls `look` until it returns a value, but for no longer than `limit`.
pub fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + limit;
    loop {
        let found = look();
        if found.is_some() || Instant::now() >= deadline {
            return found;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
