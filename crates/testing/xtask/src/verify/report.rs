//! The end of the output: the slowest tests, the time of each step, what has failed or was skipped,
//! and the counts.

use std::fmt;

use super::outcome::{Ending, Outcome};
use super::plan::Step;
use crate::counts::Counts;

const SLOWEST_TESTS: usize = 15;

/// The steps of a run.
pub(super) struct Report(pub(super) Vec<(&'static Step, Outcome)>);

impl Report {
    pub(super) fn counts(&self) -> Counts {
        self.0.iter().map(|(_, outcome)| outcome.counts()).fold(Counts::default(), Counts::plus)
    }

    fn slowest_tests(&self) -> Vec<&(String, f64)> {
        let mut times: Vec<_> =
            self.0.iter().flat_map(|(_, outcome)| &outcome.findings.times).collect();
        times.sort_by(|one, other| other.1.total_cmp(&one.1));
        times.truncate(SLOWEST_TESTS);
        times
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, seconds) in self.slowest_tests() {
            writeln!(formatter, "{:17} {seconds:7.1} s  {name}", "slow test")?;
        }
        for (step, outcome) in &self.0 {
            writeln!(formatter, "{}", line(step, outcome))?;
        }
        for remark in self.0.iter().flat_map(|(step, outcome)| remarks(step, outcome)) {
            writeln!(formatter, "!!! {remark}")?;
        }
        write!(formatter, "{}", self.counts())
    }
}

/// Returns the times and the result of a step.
pub(super) fn line(step: &Step, outcome: &Outcome) -> String {
    let Outcome { seconds, processor_seconds, .. } = outcome;
    let result = match outcome.ending {
        Ending::Passed => "ok",
        Ending::Failed => "FAILED",
        Ending::Skipped(_) => "SKIPPED",
    };
    format!("{:17} {seconds:7.1} s  {processor_seconds:7.1} s of processors  {result}", step.name)
}

fn remarks(step: &Step, outcome: &Outcome) -> Vec<String> {
    let of_step = match &outcome.ending {
        Ending::Passed => None,
        Ending::Failed => Some(format!("FAILED: {}. What to do: {}", step.name, step.advice)),
        Ending::Skipped(reason) => Some(format!("SKIPPED: {}: {reason}", step.name)),
    };
    let of_tests = outcome.findings.skipped.iter().chain(&outcome.findings.failures);
    of_tests.cloned().chain(of_step).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verify::steps::ALL;

    fn report(outcomes: [Outcome; 2]) -> String {
        Report(ALL.iter().zip(outcomes).collect()).to_string()
    }

    #[test]
    fn a_step_fails_once_or_as_often_as_its_tests() {
        let mut of_tests = Outcome::without_work(Ending::Failed);
        of_tests.findings.counts = Counts { passed: 7, failed: 2, skipped: 0 };
        of_tests.findings.skipped.push("SKIPPED: no disk".to_owned());
        let text = report([Outcome::without_work(Ending::Failed), of_tests]);
        assert!(text.ends_with("\n7 passed, 3 failed"), "{text}");
        assert_eq!(text.matches("!!! ").count(), 3, "{text}");
    }

    #[test]
    fn what_is_skipped_neither_fails_nor_passes() {
        let endings = [Ending::Passed, Ending::Skipped("no engine".to_owned())];
        let text = report(endings.map(Outcome::without_work));
        let end = format!("!!! SKIPPED: {}: no engine\n0 passed, 0 failed, 1 skipped", ALL[1].name);
        assert!(text.ends_with(&end), "{text}");
    }

    #[test]
    fn the_slowest_tests_of_all_steps_are_first() {
        let text = report([0..20, 20..40].map(|numbers| {
            let mut outcome = Outcome::without_work(Ending::Passed);
            outcome.findings.times = numbers.map(|it| (format!("t{it}"), f64::from(it))).collect();
            outcome
        }));
        assert!(text.lines().next().unwrap().ends_with("39.0 s  t39"), "{text}");
        assert_eq!(text.matches("slow test").count(), SLOWEST_TESTS);
    }
}
