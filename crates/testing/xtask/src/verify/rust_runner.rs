//! Runs Rust tests side by side, each in its own process.
//!
//! `cargo test` runs one test program after the other, and all tests of a program in one process.
//! That is slower, and fuzzing tests lower the memory limit of their process.
//!
//! Always true: a test has passed only if its program says so and exits with 0.

use std::ffi::OsString;
use std::fs;
use std::num::NonZero;
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use meridian_processes::{POLL_INTERVAL, Process};

use super::binaries::{Binaries, TestProgram};
use super::outcome::{Ending, Findings};
use crate::command;
use crate::counts::{Counts, Runner};

/// One test function.
pub(super) struct Test<'a> {
    pub(super) program: &'a TestProgram,
    pub(super) name: String,
}

/// How many other tests may run beside a test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    Light,
    /// Starts Raft nodes.
    Nodes,
    /// Needs the whole machine.
    Alone,
}

/// The conditions under which tests run.
pub(super) struct Run<'a> {
    pub(super) binaries: &'a Binaries,
    pub(super) variables: &'a [(&'static str, OsString)],
    /// A test that takes longer is killed, and has failed.
    pub(super) time_limit: Duration,
    /// On a small machine, too many tests with nodes would delay each other's elections.
    pub(super) tests_with_nodes_max: usize,
    pub(super) load_of: fn(&Test<'_>) -> Load,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    /// The test has `#[ignore]`.
    Ignored,
    /// The line with `SKIPPED:` that the test has printed.
    Skipped(String),
    Failed(String),
}

struct Finished {
    name: String,
    verdict: Verdict,
    seconds: f64,
}

/// Tests that several threads take in turn.
struct Queue<'a> {
    tests: Vec<&'a Test<'a>>,
    taken: AtomicUsize,
}

/// Returns the tests of `programs`.
pub(super) fn list(programs: &[TestProgram]) -> Result<Vec<Test<'_>>> {
    let mut tests = Vec::new();
    for program in programs {
        let mut list = command::command(&program.path);
        let lines = command::output_of(list.args(["--list", "--format=terse"]))?;
        let names = lines.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.map(|name| Test { program, name: name.to_owned() }));
    }
    Ok(tests)
}

impl Run<'_> {
    /// Runs `tests`, and adds their results to `findings`.
    pub(super) fn all(&self, tests: &[Test<'_>], findings: &mut Findings) -> Result<Ending> {
        ensure!(!tests.is_empty(), "the step has no tests");
        let [alone, nodes, light] = [Load::Alone, Load::Nodes, Load::Light].map(|load| Queue {
            tests: tests.iter().filter(|test| (self.load_of)(test) == load).collect(),
            taken: AtomicUsize::new(0),
        });
        let mut finished = self.drain(&[&alone]);
        // Tests with nodes take longest, so they start first. They mostly wait, which leaves time
        // for the others.
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let threads = cores + self.tests_with_nodes_max - 1;
        let queues = [&nodes, &light];
        thread::scope(|scope| {
            let workers: Vec<_> = (0..threads)
                .map(
                    |index| {
                        if index < self.tests_with_nodes_max { &queues[..] } else { &queues[1..] }
                    },
                )
                .map(|own_queues| scope.spawn(|| self.drain(own_queues)))
                .collect();
            for worker in workers {
                finished.extend(worker.join().expect("a worker reports errors as failed tests"));
            }
        });

        for Finished { name, verdict, seconds } in finished {
            match verdict {
                Verdict::Passed => findings.counts.passed += 1,
                Verdict::Ignored => continue,
                Verdict::Skipped(message) => {
                    findings.counts.skipped += 1;
                    findings.skipped.push(format!("{message} ({name})"));
                }
                Verdict::Failed(reason) => {
                    findings.counts.failed += 1;
                    findings.failures.push(format!("FAILED: {name}: {reason}"));
                }
            }
            findings.times.push((name, seconds));
        }
        println!("Rust tests: {}", findings.counts);
        Ok(Ending::of(findings.counts.failed == 0))
    }

    /// Runs tests until all `queues` are empty.
    fn drain(&self, queues: &[&Queue<'_>]) -> Vec<Finished> {
        let mut finished = Vec::new();
        for queue in queues {
            while let Some(test) = queue.tests.get(queue.taken.fetch_add(1, Ordering::Relaxed)) {
                let name = format!("{} {}", test.program.package, test.name);
                let started = Instant::now();
                let verdict =
                    self.one(test).unwrap_or_else(|error| Verdict::Failed(format!("{error:#}")));
                finished.push(Finished { name, verdict, seconds: started.elapsed().as_secs_f64() });
            }
        }
        finished
    }

    fn one(&self, test: &Test<'_>) -> Result<Verdict> {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        // A file, because a pipe stays open as long as any process that the test has left behind.
        let log = super::folder().join(format!("test-{}-{number}.out", std::process::id()));

        let mut command = Command::new(&test.program.path);
        command.args(["--exact", &test.name, "--nocapture", "--color=never"]);
        command.current_dir(&test.program.directory);
        command.env("CARGO_MANIFEST_DIR", &test.program.directory);
        self.binaries.pass_to(command.envs(self.variables.iter().cloned()))?;
        let process = Process::with_log(&mut command, &log).context("cannot start the test")?;
        let status = wait_or_kill(process, self.time_limit);

        let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        fs::remove_file(log)?;
        let verdict = judge(status, &output);
        if let Verdict::Failed(_) = verdict {
            println!("\n--- output of {} {} ---\n{output}", test.program.package, test.name);
        }
        Ok(verdict)
    }
}

/// Returns `None` if the process had to be killed.
fn wait_or_kill(mut process: Process, limit: Duration) -> Option<ExitStatus> {
    let started = Instant::now();
    while started.elapsed() < limit {
        if let Some(status) = process.status() {
            return Some(status);
        }
        // Most tests take a few milliseconds.
        thread::sleep((started.elapsed() / 10).clamp(Duration::from_millis(1), POLL_INTERVAL));
    }
    None
}

fn judge(status: Option<ExitStatus>, output: &str) -> Verdict {
    let Some(status) = status else {
        return Verdict::Failed("it exceeded the time limit".to_owned());
    };
    if !status.success() {
        let mut from_panic = output.lines().skip_while(|line| !line.contains("panicked at"));
        return Verdict::Failed(
            from_panic.nth(1).map_or_else(|| status.to_string(), str::to_owned),
        );
    }
    // The last summary, because some tests start their own program again.
    let summary = output.lines().rfind(|line| line.starts_with("test result:"));
    match Counts::of_line(Runner::Libtest, summary.unwrap_or_default()) {
        Counts { passed: 1, failed: 0, skipped: 0 } => {
            match output.lines().find_map(|line| Some(&line[line.find("SKIPPED:")?..])) {
                Some(message) => Verdict::Skipped(message.to_owned()),
                None => Verdict::Passed,
            }
        }
        Counts { passed: 0, failed: 0, skipped: 1 } => Verdict::Ignored,
        _ => Verdict::Failed("its program exited without a result".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn a_test_passes_only_if_it_has_run_to_its_end() {
        const PASSED: &str = "test result: ok. 1 passed; 0 failed; 0 ignored; 9 filtered out\n";
        const NONE: &str = "test result: ok. 0 passed; 0 failed; 0 ignored; 10 filtered out\n";
        const IGNORED: &str = "test result: ok. 0 passed; 0 failed; 1 ignored; 9 filtered out\n";
        let skipped = format!("test disk ... SKIPPED: no root\n{PASSED}");
        let no_result = "its program exited without a result";
        for (exit_code, output, expected) in [
            (Some(0), PASSED, Verdict::Passed),
            (Some(0), IGNORED, Verdict::Ignored),
            (Some(0), &skipped, Verdict::Skipped("SKIPPED: no root".to_owned())),
            (Some(0), "running 1 test\n", Verdict::Failed(no_result.to_owned())),
            (Some(0), &format!("{PASSED}{NONE}"), Verdict::Failed(no_result.to_owned())),
            (Some(1), PASSED, Verdict::Failed("exit status: 1".to_owned())),
            (Some(101), "panicked at a.rs:1:\n1 < 0\n", Verdict::Failed("1 < 0".to_owned())),
            (None, PASSED, Verdict::Failed("it exceeded the time limit".to_owned())),
        ] {
            let status = exit_code.map(|code| ExitStatus::from_raw(code << 8));
            assert_eq!(judge(status, output), expected, "{output}");
        }
    }

    #[test]
    fn a_test_that_hangs_is_killed() {
        let (process, _, _) = Process::with_pipes(Command::new("sleep").arg("600")).unwrap();
        let entry = PathBuf::from(format!("/proc/{}", process.id()));
        assert_eq!(wait_or_kill(process, Duration::from_millis(10)), None);
        assert!(!entry.exists());
    }
}
