//! The application of the user. Whenever it ends during the run, it is started again.

use std::ffi::OsString;
use std::time::Duration;

use meridian_reports::report::{ApplicationRun, seconds};
use meridian_system::time_text::millis;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::probes::Log;
use crate::programs::{Group, NAME_WORDS, Output, Program, Stop, failure, shown};

/// Minimum time between two starts.
const START_INTERVAL: Duration = Duration::from_millis(200);
/// Number of failures whose times are kept.
const FAILURES_MAX: usize = 10;

/// Each asks for a restart, and is dropped when the application has stopped.
pub(crate) type Restarts = mpsc::Receiver<oneshot::Sender<()>>;

pub(crate) struct Application<'a> {
    command: &'a [OsString],
    group: Group,
    output: Output,
    record: ApplicationRun,
    /// The output at the time of the first failure.
    first_failure: Option<String>,
    /// True if it has ignored SIGTERM for too long.
    pub(crate) was_killed: bool,
}

impl<'a> Application<'a> {
    pub(crate) fn new(command: &'a [OsString], group: Group) -> Self {
        let words: Vec<_> = command.iter().map(|word| word.to_string_lossy()).collect();
        let record =
            ApplicationRun { command: shown(&words, NAME_WORDS), ..ApplicationRun::default() };
        let output = Output::default();
        Self { command, group, output, record, first_failure: None, was_killed: false }
    }

    /// Runs the command again and again, until `end`.
    pub(crate) async fn run(
        &mut self,
        log: &Log<'_>,
        mut restarts: Restarts,
        end: &CancellationToken,
    ) {
        while !end.is_cancelled() {
            let next_start = Instant::now() + START_INTERVAL;
            self.record.starts += 1;
            match self.group.spawn(self.command, &self.output) {
                Ok(mut program) => tokio::select! {
                    ending = program.wait() => match failure(ending) {
                        None => self.record.completed += 1,
                        Some(failure) => self.note_failure(&failure, log),
                    },
                    () = end.cancelled() => self.stop(program, log).await,
                    Some(_stopped) = restarts.recv() => self.stop(program, log).await,
                },
                Err(error) => self.note_failure(&format!("could not run: {error}"), log),
            }
            end.run_until_cancelled(sleep_until(next_start)).await;
        }
    }

    /// Ends the application and all that it has started. What it reports meanwhile counts.
    async fn stop(&mut self, mut program: Program, log: &Log<'_>) {
        let Stop { endings, is_complete } = self.group.stop(&mut program).await;
        self.was_killed |= !is_complete;
        if let Some(failure) = endings.into_iter().find_map(failure) {
            self.note_failure(&format!("was stopped, and {failure}"), log);
        }
        if let Err(error) = self.group.renew() {
            self.note_failure(&format!("could not be killed: {error:#}"), log);
        }
    }

    fn note_failure(&mut self, failure: &str, log: &Log<'_>) {
        self.record.failed += 1;
        log.has_application_failed.set(true);
        if self.first_failure.is_none() {
            log.show(&format!("the application {failure}"));
            self.first_failure = Some(self.output.text());
        }
        if self.record.failures.len() < FAILURES_MAX {
            let at = seconds(millis(log.now()));
            self.record.failures.push(format!("the application {failure} at {at}"));
        }
    }

    /// Kills what is left of the application.
    pub(crate) fn finish(self) -> ApplicationRun {
        let output = self.first_failure.unwrap_or_else(|| self.output.text());
        ApplicationRun { output, ..self.record }
    }
}
