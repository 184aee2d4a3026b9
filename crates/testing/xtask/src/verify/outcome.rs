//! What a step has found, and how it reads that from the programs that it runs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::junit::{self, Case};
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

    /// Adds the times and failures of the tests in a JUnit report, and returns the tests.
    pub(super) fn read_report(&mut self, file: &Path) -> Result<Vec<Case>> {
        let text = std::fs::read_to_string(file)
            .with_context(|| format!("the runner has not written {}", file.display()))?;
        let cases = junit::cases(&text);
        for case in &cases {
            self.times.push((case.name.clone(), case.seconds));
            if let Some(message) = &case.failure {
                self.failures.push(format!("FAILED: {}: {message}", case.name));
            }
        }
        Ok(cases)
    }

    /// Corrects the counts of nextest. It counts the tests of other steps as skipped, and a test
    /// that prints `SKIPPED` and returns as passed.
    pub(super) fn count_skipped(&mut self, cases: &[Case]) {
        self.counts.skipped = 0;
        for case in cases {
            if let Some(message) = &case.skip_message {
                self.counts.passed = self.counts.passed.saturating_sub(1);
                self.counts.skipped += 1;
                self.skipped.push(format!("{message} ({})", case.name));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_could_not_run_has_not_passed() {
        let case = |message: Option<&str>| Case {
            name: "disk".to_owned(),
            seconds: 0.1,
            skip_message: message.map(str::to_owned),
            failure: None,
        };
        let counts = Counts { passed: 2, failed: 0, skipped: 900 };
        let mut findings = Findings { counts, ..Findings::default() };
        findings.count_skipped(&[case(None), case(Some("SKIPPED: no root"))]);
        assert_eq!(findings.counts, Counts { passed: 1, failed: 0, skipped: 1 });
        assert_eq!(findings.skipped, ["SKIPPED: no root (disk)"]);
    }
}
