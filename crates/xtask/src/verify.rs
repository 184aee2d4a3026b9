//! `cargo verify`: all checks of CI, step by step, each with its duration. All steps run, even
//! after a failure, so that one run shows all problems.
//!
//! A step is skipped if it needs something that the machine does not have, such as a Docker engine
//! or access to the advisory database. The same holds for single tests. Failed and skipped ones are
//! listed again at the end.
//!
//! Always true: the last line is `N passed, N failed[, N skipped]`, the sum over all test runners.
//! A failed step without failed tests counts as one failure. The exit code is zero only if nothing
//! failed.

mod steps;

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use steps::{ANALYSES, FIRST, Step, StepResult, TESTS, TestResults};

use crate::counts::Counts;

const LOWEST_PRIORITY: i32 = 19;

/// The steps to run.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Runs only this step. Can be given several times.
    #[arg(long, value_name = "STEP")]
    only: Vec<String>,
    /// Lists the steps and runs nothing.
    #[arg(long)]
    list: bool,
}

impl Options {
    fn includes(&self, step: &Step) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == step.name)
    }
}

/// Runs the chosen steps. Returns whether none failed.
pub(crate) fn run(options: &Options) -> Result<bool> {
    for name in &options.only {
        ensure!(
            steps::all().any(|step| step.name == name),
            "there is no step `{name}`; see --list"
        );
    }
    if options.list {
        for step in steps::all().filter(|step| options.includes(step)) {
            println!("{:10} {}", step.name, step.about);
        }
        return Ok(true);
    }
    Ok(run_all(options))
}

fn run_all(options: &Options) -> bool {
    let started = Instant::now();
    let report = Mutex::new(Report::default());
    let run_group = |group: &[Step]| {
        for step in group.iter().filter(|step| options.includes(step)) {
            run_step(step, &report);
        }
    };
    run_group(&FIRST);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // On Linux, this affects only this thread and the programs that it starts.
            if let Err(error) = rustix::process::setpriority_process(None, LOWEST_PRIORITY) {
                println!("cannot lower the priority of the analyses: {error}");
            }
            run_group(&ANALYSES);
        });
        run_group(&TESTS);
    });
    let report = report.into_inner().expect("no holder of this lock panics");
    report.print(started.elapsed());
    report.counts.failed == 0
}

fn run_step(step: &Step, report: &Mutex<Report>) {
    println!("\n=== {}: {} ===", step.name, step.about);
    let started = Instant::now();
    let mut found = TestResults::default();
    let ending = (step.run)(&mut found).unwrap_or_else(|error| {
        println!("error: {error:#}");
        StepResult::Failed
    });
    let mut report = report.lock().expect("no holder of this lock panics");
    report.add(step, started.elapsed(), &ending, found);
}

#[derive(Default)]
struct Report {
    counts: Counts,
    lines: Vec<String>,
    remarks: Vec<String>,
}

impl Report {
    fn add(&mut self, step: &Step, time: Duration, ending: &StepResult, mut found: TestResults) {
        self.remarks.append(&mut found.skipped);
        let how = match ending {
            StepResult::Passed => "ok".to_owned(),
            StepResult::Failed => {
                found.counts.failed = found.counts.failed.max(1);
                self.remarks.push(format!("FAILED: {}. What to do: {}", step.name, step.advice));
                "FAILED".to_owned()
            }
            StepResult::Skipped(reason) => {
                self.remarks.push(format!("SKIPPED: {}: {reason}", step.name));
                format!("SKIPPED ({reason})")
            }
        };
        let seconds = time.as_secs_f64();
        println!("--- {}: {how} in {seconds:.1} s", step.name);
        self.lines.push(format!("{:10} {seconds:8.1} s  {how}", step.name));
        self.counts = self.counts.plus(found.counts);
    }

    fn print(&self, time: Duration) {
        println!("\n=== verify: {:.0} s in all ===", time.as_secs_f64());
        for line in &self.lines {
            println!("{line}");
        }
        for remark in &self.remarks {
            println!("!!! {remark}");
        }
        println!("{}", self.counts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(endings: [(StepResult, TestResults); 2]) -> Report {
        let mut report = Report::default();
        for (step, (ending, found)) in FIRST.iter().zip(endings) {
            report.add(step, Duration::from_secs(1), &ending, found);
        }
        report
    }

    #[test]
    fn a_step_fails_once_or_as_often_as_its_tests() {
        let counts = Counts { passed: 7, failed: 2, skipped: 0 };
        let of_tests = TestResults { counts, skipped: vec!["SKIPPED: no disk".to_owned()] };
        let report =
            report([(StepResult::Failed, TestResults::default()), (StepResult::Failed, of_tests)]);
        assert_eq!(report.counts, Counts { passed: 7, failed: 3, skipped: 0 });
        assert_eq!(report.remarks.len(), 3, "{:?}", report.remarks);
    }

    #[test]
    fn what_is_skipped_does_not_fail() {
        let skipped = StepResult::Skipped("no engine".to_owned());
        let report = report([
            (StepResult::Passed, TestResults::default()),
            (skipped, TestResults::default()),
        ]);
        assert_eq!(report.counts, Counts::default());
        assert_eq!(report.remarks, [format!("SKIPPED: {}: no engine", FIRST[1].name)]);
    }
}
