//! Numbers of passed, failed and skipped tests, from the summaries of the test runners.
//!
//! Only summary lines count. If a runner ends before its summary, its step fails, not this module.
//! Tests that a step doesn't select aren't counted at all.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The test runner that wrote the output.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Runner {
    Libtest,
    Pytest,
    /// Has no summary, but one line for each scenario that it skips.
    Chaos,
}

/// Numbers of tests. The sum over all runners is the last line of `cargo verify`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) passed: u64,
    pub(crate) failed: u64,
    pub(crate) skipped: u64,
}

impl Counts {
    /// Returns the counts in a line of output; zero if the line is not a summary of `runner`.
    pub(crate) fn of_line(runner: Runner, line: &str) -> Self {
        let line = line.trim();
        let summary = match runner {
            Runner::Libtest => line.strip_prefix("test result:"),
            Runner::Chaos => line.starts_with("SKIPPED").then_some("1 skipped"),
            Runner::Pytest => {
                let of_run = line.trim_matches('=').trim().split_once(" in ");
                of_run.filter(|(_, time)| time.ends_with(['s', ')'])).map(|(counts, _)| counts)
            }
        };
        summary
            .unwrap_or_default()
            .split([',', ';', '.'])
            .map(Self::of_part)
            .fold(Self::default(), Self::plus)
    }

    /// Returns the sum of both.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            passed: self.passed + other.passed,
            failed: self.failed + other.failed,
            skipped: self.skipped + other.skipped,
        }
    }

    /// Parses a part of a summary such as `12 passed`. Other texts count as zero.
    fn of_part(part: &str) -> Self {
        let mut words = part.split_whitespace();
        let (Some(Ok(number)), Some(what)) = (words.next().map(str::parse), words.next()) else {
            return Self::default();
        };
        match what {
            "passed" => Self { passed: number, ..Self::default() },
            "failed" | "error" | "errors" => Self { failed: number, ..Self::default() },
            "skipped" | "ignored" => Self { skipped: number, ..Self::default() },
            _ => Self::default(),
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} passed, {} failed", self.passed, self.failed)?;
        if self.skipped > 0 {
            write!(formatter, ", {} skipped", self.skipped)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Counts, Runner};

    #[test]
    fn summaries_of_the_runners() {
        let counts = |passed, failed, skipped| Counts { passed, failed, skipped };
        let failed = "test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered \
                      out; finished in 0.10s";
        for (runner, line, expected) in [
            (
                Runner::Libtest,
                "test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; \
                 finished in 0.10s",
                counts(3, 0, 1),
            ),
            (Runner::Libtest, failed, counts(3, 2, 0)),
            (Runner::Libtest, "running 3 tests", counts(0, 0, 0)),
            (
                Runner::Pytest,
                "=== 2 failed, 88 passed, 1 skipped, 3 warnings, 1 error in 75.10s (0:01:15) ===",
                counts(88, 3, 1),
            ),
            (Runner::Chaos, "SKIPPED: disk-full did not run", counts(0, 0, 1)),
            (Runner::Pytest, "88 passed, 9 deselected in 5.10s", counts(88, 0, 0)),
            (Runner::Pytest, "no tests ran in 0.01s", counts(0, 0, 0)),
            (Runner::Pytest, "2026-01-01 12 passed by the way", counts(0, 0, 0)),
        ] {
            assert_eq!(Counts::of_line(runner, line), expected, "{line}");
        }
    }

    #[test]
    fn the_last_line() {
        assert_eq!(Counts { passed: 3, failed: 0, skipped: 0 }.to_string(), "3 passed, 0 failed");
        assert_eq!(
            Counts { passed: 3, failed: 1, skipped: 2 }.to_string(),
            "3 passed, 1 failed, 2 skipped"
        );
    }
}
