//! Runs the lanes side by side. Each step is a process of its own that writes into a log, which is
//! printed in one piece when the step has ended.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::outcome::{Ending, Findings, Outcome};
use super::plan::{Lane, Step, Tier};
use super::report;
use crate::command;

const LOWEST_PRIORITY: i32 = 19;
/// This program. Not `current_exe`, because the build replaces the file from which it was started.
const THIS_PROGRAM: &str = "/proc/self/exe";
/// The unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Runs `steps`, and returns each with its outcome.
pub(super) fn run(steps: &[&'static Step], tier: Tier) -> Vec<(&'static Step, Outcome)> {
    let mut outcomes: BTreeMap<&str, OnceLock<Outcome>> =
        steps.iter().map(|step| (step.name, OnceLock::new())).collect();
    let run_lane = |lane: Lane| {
        for step in steps.iter().filter(|step| step.lane == lane) {
            let failed = step.needs.filter(|name| outcomes[name].wait().ending != Ending::Passed);
            outcomes[step.name].get_or_init(|| match failed {
                Some(name) => {
                    Outcome::without_work(Ending::Skipped(format!("`{name}` has failed")))
                }
                None => run_and_show(step, tier),
            });
        }
    };
    std::thread::scope(|scope| {
        for lane in [Lane::Busy, Lane::Waiting, Lane::Background] {
            scope.spawn(move || run_lane(lane));
        }
    });
    run_lane(Lane::Last);
    let mut take = |name| outcomes.remove(name)?.into_inner();
    steps.iter().map(|step| (*step, take(step.name).expect("all lanes have ended"))).collect()
}

fn run_and_show(step: &Step, tier: Tier) -> Outcome {
    let log = file_of(step, "log");
    show(&format!("{} begins; its output is in {}\n", step.name, log.display()));
    let result = run_process(step, tier);
    let mut output = String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned();
    let outcome = result.unwrap_or_else(|error| {
        output = format!("{output}error: {error:#}\n");
        Outcome::without_work(Ending::Failed)
    });
    let line = report::line(step, &outcome);
    show(&format!("\n=== {}: {} ===\n{output}--- {line}\n\n", step.name, step.about));
    outcome
}

fn show(text: &str) {
    // A closed terminal must not stop the checks, because the exit code is still needed.
    let _ = std::io::stdout().write_all(text.as_bytes());
}

fn run_process(step: &Step, tier: Tier) -> Result<Outcome> {
    let log = File::create(file_of(step, "log"))?;
    let mut process = command::command(THIS_PROGRAM);
    process.args(["verify", "--work", step.name]).args(tier.flag());
    let status = process.stdout(log.try_clone()?).stderr(log).status()?;
    ensure!(status.success(), "the process of the step has ended with {status}");
    Ok(serde_json::from_slice(&fs::read(file_of(step, "json"))?)?)
}

/// Does the work of a step in this process, and writes its outcome into a file.
pub(super) fn work(step: &Step, tier: Tier) -> Result<()> {
    if step.lane == Lane::Background
        && let Err(error) = rustix::process::setpriority_process(None, LOWEST_PRIORITY)
    {
        println!("cannot lower the priority: {error}");
    }
    let started = Instant::now();
    let mut findings = Findings::default();
    let ending = step.work.run(tier, &mut findings).unwrap_or_else(|error| {
        println!("error: {error:#}");
        Ending::Failed
    });
    let seconds = started.elapsed().as_secs_f64();
    let processor_seconds = seconds_of_children(&fs::read_to_string("/proc/self/stat")?);
    let outcome = Outcome { ending, findings, seconds, processor_seconds };
    let file = file_of(step, "json");
    fs::write(&file, serde_json::to_vec(&outcome)?).with_context(|| file.display().to_string())
}

/// Returns the sum of `cutime` and `cstime`, the fields 16 and 17 of `/proc/PID/stat`.
fn seconds_of_children(stat: &str) -> f64 {
    let from_third = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks = from_third.skip(13).take(2).filter_map(|field| field.parse::<f64>().ok());
    ticks.sum::<f64>() / TICKS_PER_SECOND
}

fn file_of(step: &Step, ending: &str) -> PathBuf {
    super::folder().join(format!("{}.{ending}", step.name))
}

#[cfg(test)]
mod tests {
    use super::seconds_of_children;

    #[test]
    fn the_processor_time_is_that_of_the_children() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 80 0 0 11 22 300 150 20 0 1 0";
        assert_eq!(seconds_of_children(stat).to_string(), "4.5");
    }
}
