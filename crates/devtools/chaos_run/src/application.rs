//! The application of the user. Whenever it ends during the run, it is started again.

use std::ffi::OsString;
use std::time::Duration;

use meridian_reports::report::{ApplicationRun, seconds};
use meridian_system::shown_text::word_without_credentials;
use meridian_system::time_text::millis;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::probes::Log;
use crate::programs::{Group, Output, failure};

/// Minimum time between two starts.
const START_INTERVAL: Duration = Duration::from_millis(200);
/// Time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(3);
/// Number of failures whose times are kept.
const FAILURES_MAX: usize = 10;

pub(crate) struct Application<'a> {
    command: &'a [OsString],
    group: Group,
    output: Output,
    record: ApplicationRun,
    /// The output at the time of the first failure.
    first_failure: Option<String>,
}

impl<'a> Application<'a> {
    pub(crate) fn new(command: &'a [OsString], group: Group) -> Self {
        let words: Vec<_> =
            command.iter().map(|word| word_without_credentials(&word.to_string_lossy())).collect();
        let record = ApplicationRun { command: words.join(" "), ..ApplicationRun::default() };
        Self { command, group, output: Output::default(), record, first_failure: None }
    }

    /// Runs the command again and again, until `end`.
    pub(crate) async fn run(&mut self, log: &Log<'_>, end: &CancellationToken) {
        while !end.is_cancelled() {
            let next_start = Instant::now() + START_INTERVAL;
            self.record.starts += 1;
            let ending = match self.group.spawn(self.command, &self.output) {
                Ok(mut program) => {
                    let Some(ending) = end.run_until_cancelled(program.wait()).await else {
                        self.group.terminate();
                        let _any_status = timeout(GRACE, program.wait()).await;
                        return;
                    };
                    ending
                }
                Err(error) => Err(error),
            };
            self.note_end(failure(ending), log);
            end.run_until_cancelled(sleep_until(next_start)).await;
        }
    }

    fn note_end(&mut self, failure: Option<String>, log: &Log<'_>) {
        let Some(failure) = failure else {
            self.record.completed += 1;
            return;
        };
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
