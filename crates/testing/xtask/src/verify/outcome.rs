//! What a step has found, and how it reads that from the programs that it runs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::junit;
use crate::command;
use crate::counts::{Counts, Runner};

/// The ending of a step.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Ending {
    Passed,
    Failed,
    /// The step could not run, with the reason. Only for requirements that the repository cannot
    /// provide.
    Skipped(String),
}

impl Ending {
    pub(super) fn of(has_passed: bool) -> Self {
        if has_passed { Self::Passed } else { Self::Failed }
    }

    /// Runs a program whose exit code is the result of the step.
    pub(super) fn of_command(command: &mut Command) -> Result<Self> {
        command::succeeds(command).map(Self::of)
    }

    /// Prints `faults`. The step has passed if there are none.
    pub(super) fn of_faults(faults: &[String]) -> Self {
        for fault in faults {
            println!("{fault}");
        }
        Self::of(faults.is_empty())
    }
}

/// The results of the tests of a step.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Findings {
    pub(super) counts: Counts,
    /// The messages of tests that could not run.
    pub(super) skipped: Vec<String>,
    /// The name of each test that has failed, with its message.
    pub(super) failures: Vec<String>,
    /// The name of each test, and its seconds.
    pub(super) times: Vec<(String, f64)>,
}

/// The result of a step.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) ending: Ending,
    pub(super) findings: Findings,
    pub(super) seconds: f64,
    /// The processor time of the programs that the step has started, without containers.
    pub(super) processor_seconds: f64,
}

impl Outcome {
    /// Returns the outcome of a step that has done nothing.
    pub(super) fn without_work(ending: Ending) -> Self {
        Self { ending, findings: Findings::default(), seconds: 0.0, processor_seconds: 0.0 }
    }

    /// Returns the counts of its tests. A step that fails or is skipped counts at least once.
    pub(super) fn counts(&self) -> Counts {
        let counts = self.findings.counts;
        match self.ending {
            Ending::Passed => counts,
            Ending::Failed => Counts { failed: counts.failed.max(1), ..counts },
            Ending::Skipped(_) => Counts { skipped: counts.skipped.max(1), ..counts },
        }
    }
}

impl Findings {
    /// Runs a test runner, and collects its counts and the messages of skipped tests.
    pub(super) fn run(&mut self, runner: Runner, command: &mut Command) -> Result<Ending> {
        let succeeded = command::tee(command, |line| {
            self.counts = self.counts.plus(Counts::of_line(runner, line));
            if line.trim_start().starts_with("SKIPPED") {
                self.skipped.push(line.trim().to_owned());
            }
        })?;
        let failed = self.counts.failed;
        ensure!(!succeeded || failed == 0, "the runner reports success and {failed} failed tests");
        Ok(Ending::of(succeeded))
    }

    /// Adds the times and failures of the tests in a JUnit report.
    pub(super) fn read_report(&mut self, file: &Path) -> Result<()> {
        let text = std::fs::read_to_string(file)
            .with_context(|| format!("the runner has not written {}", file.display()))?;
        for case in junit::cases(&text) {
            if let Some(message) = case.failure {
                self.failures.push(format!("FAILED: {}: {message}", case.name));
            }
            self.times.push((case.name, case.seconds));
        }
        Ok(())
    }
}
