//! `cargo clients`: tests with unmodified client programs against a local cluster.
//!
//! Each folder of `tests/clients` has the test of one program and the list of its packages. The
//! programs run one after the other, each with an account of its own.
//!
//! Always true: a program that cannot be installed is reported as skipped, never as passed.

mod cluster;
mod packages;
mod program;
mod refusing_proxy;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use program::Program;
use refusing_proxy::RefusingProxy;

use crate::counts::Counts;
use crate::image;

/// Programs that are installed and tested within a minute. CI tests them as well.
const QUICK: [&str; 4] = ["eks-token", "opentofu", "sops", "tuf"];

/// Uses the newest packages, so its result can change without a change of the repository. It runs
/// only if it is named.
const NEWEST_MODELS: &str = "api-models";

/// The programs to test.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Names of folders in tests/clients. Without names, all programs except `api-models`.
    names: Vec<String>,
    /// Lists the programs and runs nothing.
    #[arg(long)]
    list: bool,
    /// Tests this binary instead of a new build.
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

/// The results of all programs.
#[derive(Default)]
pub(crate) struct Results {
    pub(crate) counts: Counts,
    /// One message for each program that was skipped.
    pub(crate) skipped: Vec<String>,
    /// The name of each program, and its seconds.
    pub(crate) times: Vec<(String, f64)>,
}

/// The programs of a step of `cargo verify`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    /// Those of [`QUICK`].
    Quick,
    /// All others, except [`NEWEST_MODELS`].
    Slow,
}

/// The result of one program, with the reason if it did not pass.
enum Outcome {
    Passed,
    Failed(String),
    Skipped(String),
}

/// Tests the chosen programs. Returns whether none failed.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let all = program::all()?;
    if options.list {
        for program in all {
            println!("{}", program.name);
        }
        return Ok(true);
    }
    let programs = choose(all, &options.names)?;
    let binary = match &options.binary {
        Some(path) => std::path::absolute(path).context("invalid --binary")?,
        None => image::build_selection(&["--workspace", "--bins", image::TEST_FEATURES])?,
    };
    let results = test(&programs, &binary)?;
    println!("{}", results.counts);
    Ok(results.counts.failed == 0)
}

/// Tests the selected programs.
pub(crate) fn test_selection(selection: Selection, binary: &Path) -> Result<Results> {
    let mut programs = choose(program::all()?, &[])?;
    let is_quick = selection == Selection::Quick;
    programs.retain(|program| QUICK.contains(&program.name.as_str()) == is_quick);
    test(&programs, binary)
}

fn choose(mut programs: Vec<Program>, names: &[String]) -> Result<Vec<Program>> {
    for name in names {
        let is_known = programs.iter().any(|program| program.name == *name);
        ensure!(is_known, "tests/clients has no program `{name}`; see --list");
    }
    programs.retain(|program| match names {
        [] => program.name != NEWEST_MODELS,
        _ => names.contains(&program.name),
    });
    Ok(programs)
}

fn test(programs: &[Program], binary: &Path) -> Result<Results> {
    let cluster = Cluster::start(binary)?;
    let proxy = RefusingProxy::start()?;
    let mut results = Results::default();
    let mut lines = Vec::new();
    for (program, account) in programs.iter().zip(FIRST_ACCOUNT..) {
        println!("{}:", program.name);
        let started = Instant::now();
        let outcome = match packages::install(program) {
            Ok(()) => program.test(&cluster, &proxy, account)?,
            Err(error) => Outcome::Skipped(format!("{error:#}")),
        };
        let seconds = started.elapsed().as_secs_f64();
        results.times.push((format!("client program {}", program.name), seconds));
        let line = format!("{:20} {seconds:7.1} s  {outcome}", program.name);
        println!("{line}");
        lines.push(line);
        results.add(program, &outcome);
    }
    println!("\n=== client programs ===\n{}", lines.join("\n"));
    cluster.stop()?;
    Ok(results)
}

impl Results {
    fn add(&mut self, program: &Program, outcome: &Outcome) {
        match outcome {
            Outcome::Passed => self.counts.passed += 1,
            Outcome::Failed(_) => self.counts.failed += 1,
            Outcome::Skipped(reason) => {
                self.counts.skipped += 1;
                self.skipped.push(format!("SKIPPED: client program {}: {reason}", program.name));
            }
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passed => formatter.write_str("ok"),
            Self::Failed(reason) => write!(formatter, "FAILED ({reason})"),
            Self::Skipped(reason) => write!(formatter, "SKIPPED ({reason})"),
        }
    }
}

/// Any number of 12 digits is the root access key of that account in a local cluster.
const FIRST_ACCOUNT: u64 = 300_000_000_001;

#[cfg(test)]
mod tests {
    use super::{NEWEST_MODELS, QUICK, choose, program};

    #[test]
    fn the_lists_name_programs_that_exist() {
        let names = QUICK.iter().chain([&NEWEST_MODELS]).map(|name| (*name).to_owned());
        let names: Vec<String> = names.collect();
        let chosen = choose(program::all().expect("readable"), &names).expect("all exist");
        assert_eq!(chosen.len(), names.len());
    }

    #[test]
    fn an_unknown_name_is_an_error() {
        let programs = program::all().expect("readable");
        assert!(choose(programs, &["sosp".to_owned()]).is_err());
    }
}
