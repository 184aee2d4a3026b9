//! Everything that commands show: their result as text or JSON, notes, progress and questions.
//!
//! Always true: with `--json`, nothing but the result, or a piped backup, reaches standard output.
//! Text can come from clients or other Regions, so no control character reaches the terminal.

mod confirmation;
mod table;

use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
pub(crate) use confirmation::Confirmation;
use meridian_system::shown_text::printable;
use serde::Serialize;
pub(crate) use table::Table;

/// Minimum time between two lines of a [`Counter`].
const COUNTER_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a command, in both forms.
#[derive(Debug, Default)]
pub(crate) struct Output {
    text: String,
    json: String,
    failure: Option<Failure>,
    /// True if standard output has other data of the command.
    is_on_standard_error: bool,
}

/// The ending of a command that has a result, but does not succeed.
#[derive(Debug)]
struct Failure {
    exit_code: u8,
    message: Option<String>,
}

impl Output {
    /// Returns the output for a result. Each line of `text` ends with a line feed.
    pub(crate) fn new(value: &impl Serialize, text: impl Into<String>) -> Result<Self> {
        Ok(Self::of_json(serde_json::to_string_pretty(value).context("writing JSON")?, text))
    }

    /// Returns the output for a result that is JSON already.
    pub(crate) fn of_json(json: String, text: impl Into<String>) -> Self {
        Self { text: text.into(), json: json + "\n", ..Self::default() }
    }

    /// Returns the output of a server that has ended, or of a command that has printed its result.
    pub(crate) fn none() -> Self {
        Self::default()
    }

    /// Shows the result on standard error.
    pub(crate) fn on_standard_error(self) -> Self {
        Self { is_on_standard_error: true, ..self }
    }

    /// Makes the process end with this exit code, after it has shown the result.
    pub(crate) fn with_exit_code(self, exit_code: u8) -> Self {
        Self { failure: Some(Failure { exit_code, message: None }), ..self }
    }

    /// Makes the process report this error, after it has shown the result.
    pub(crate) fn with_error(self, message: &str) -> Self {
        Self { failure: Some(Failure { exit_code: 1, message: Some(message.to_owned()) }), ..self }
    }
}

/// The standard streams of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Console {
    pub(crate) is_json: bool,
}

impl Console {
    /// Shows the result, and returns the exit code of the process.
    pub(crate) fn show(self, output: Output) -> Result<ExitCode> {
        let result = if self.is_json { &output.json } else { &output.text };
        if output.is_on_standard_error {
            print_stderr(result);
        } else {
            match print_stdout(result) {
                // The reader, such as `head`, has all that it wants.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
                printed => printed.context("writing to standard output")?,
            }
        }
        let Some(Failure { exit_code, message }) = output.failure else {
            return Ok(ExitCode::SUCCESS);
        };
        if let Some(message) = message {
            print_error(&message);
        }
        Ok(exit_code.into())
    }

    /// Shows lines that the operator needs before the command ends. A closed output does not stop
    /// the command halfway.
    pub(crate) fn note(self, text: &str) {
        if self.is_json {
            print_stderr(text);
        } else {
            drop(print_stdout(text));
        }
    }
}

/// Shows the step that a long command begins, if somebody watches.
pub(crate) fn progress(step: &str) {
    if io::stderr().is_terminal() {
        print_stderr(&format!("{step} ...\n"));
    }
}

/// Progress that is reported often, and shown once per second.
pub(crate) struct Counter {
    shown_at: Instant,
}

impl Counter {
    pub(crate) fn new() -> Self {
        Self { shown_at: Instant::now() }
    }

    pub(crate) fn report(&mut self, text: impl FnOnce() -> String) {
        if self.shown_at.elapsed() >= COUNTER_INTERVAL {
            self.shown_at = Instant::now();
            progress(&text());
        }
    }
}

/// Writes to standard output. Unlike `println!`, returns an error if the output is closed.
pub(crate) fn print_stdout(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(printable(text).as_bytes()).and_then(|()| stdout.flush())
}

/// Writes to standard error, which may be closed.
pub(crate) fn print_stderr(text: &str) {
    drop(io::stderr().write_all(printable(text).as_bytes()));
}

/// Reports the error that ends a command.
pub(crate) fn print_error(message: &str) {
    print_stderr(&format!("meridian: {message}\n"));
}
