//! `cargo verify`: the checks of the project, in three tiers. All steps run, even after a failure,
//! so that one run shows all problems.
//!
//! `steps` lists the steps, `plan` and `parts` choose among them, `schedule` runs them side by
//! side, and `report` sums them up. The other modules do the work of the steps.
//!
//! A step is skipped if it needs something that the machine does not have, such as a Docker engine
//! or access to the advisory database. The same holds for single tests. Failed and skipped ones are
//! listed again at the end.
//!
//! Always true: the last line is `N passed, N failed[, N skipped]`, the sum over all test runners.
//! A failed step without failed tests counts as one failure. The exit code is zero only if nothing
//! failed.

mod binaries;
mod checks;
mod client_tests;
mod documents;
mod features;
mod junit;
mod outcome;
mod parts;
mod plan;
mod report;
mod rust_runner;
mod rust_tests;
mod schedule;
mod steps;
mod targets;
mod types;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use plan::Tier;

use crate::workspace;

/// The steps to run.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only what CI runs after `cargo verify`: linters, simulations, and tests that need their own
    /// deployment or another program.
    #[arg(long, group = "tier")]
    extended: bool,
    /// Leaves out the slow steps of the other parts: a number, `all`, or `rotate` for the part that
    /// the current commit selects.
    #[arg(long, requires = "extended", conflicts_with = "only", value_parser = parts::Choice::parse)]
    part: Option<parts::Choice>,
    /// Everything, including the slowest tests, more seeds and cases, optimized builds and old releases.
    #[arg(long, group = "tier")]
    long: bool,
    /// Runs only this step, of any tier, and those that it needs. Can be given several times.
    #[arg(long, value_name = "STEP")]
    only: Vec<String>,
    /// Lists the steps and runs nothing.
    #[arg(long)]
    list: bool,
    /// Does the work of this step, in the process that the schedule has started for it.
    #[arg(long, hide = true)]
    work: Option<String>,
}

/// Runs the chosen steps. Returns whether none failed.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let tier = match options {
        Options { extended: true, .. } => Tier::Extended,
        Options { long: true, .. } => Tier::Long,
        _ => Tier::Standard,
    };
    if let Some(name) = &options.work {
        return schedule::work(plan::find(steps::ALL, name)?, tier).map(|()| true);
    }
    let mut chosen = plan::choose(steps::ALL, tier, &options.only)?;
    let part = options.part.map(parts::Choice::part).transpose()?.flatten();
    if let Some(part) = part {
        println!("{part}");
        chosen.retain(|step| part.includes(step.name));
    }
    if options.list {
        for step in chosen {
            println!("{:17} {}", step.name, step.about);
        }
        return Ok(true);
    }
    let _lock = workspace::lock(&folder().with_extension("lock"))?;
    workspace::make_empty(&folder())?;
    let started = Instant::now();
    let report = report::Report(schedule::run(&chosen, tier));
    println!("\n=== verify: {:.0} s in all ===", started.elapsed().as_secs_f64());
    if let Some(part) = part {
        println!("{part}");
    }
    println!("{report}");
    Ok(report.counts().failed == 0)
}

/// The folder with the logs and results of the steps of the last run.
fn folder() -> PathBuf {
    workspace::target().join("verify")
}
