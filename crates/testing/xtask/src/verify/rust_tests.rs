//! The steps that run tests written in Rust.
//!
//! Always true: each test is in a step, because `tests` has all that no other filter selects.

use std::num::NonZero;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;

use super::binaries::{self, Binaries};
use super::outcome::{Ending, Findings};
use super::plan::Tier;
use crate::chaos::released;
use crate::counts::Runner;
use crate::{command, image, simulate, tools, workspace};

// Filters of nextest.
const PROCESSES: &str = "(package(=meridian) + package(=meridian-chaos)) & kind(test)";
const UPGRADE: &str = "test(=a_region_of_two_versions)";
const SIMULATION: &str = "package(=meridian-simulation)";
const RAFT_SIMULATION: &str = "binary_id(=meridian-consensus::group_simulation)";
const SEARCHES: &str = "package(=meridian-protocol-model)";
const LARGEST_SEARCHES: &str =
    "(package(=meridian-protocol-model) + package(=meridian-simulation)) & test(/largest::/)";

// Profiles in .config/nextest.toml.
const WITH_DEADLINES: &str = "default";
const BACKGROUND: &str = "background";

const NEW_SEEDS: u64 = 20_000;
const LONG_CHAOS_FAULTS: &str = "--faults=6";

pub(super) fn in_process(findings: &mut Findings) -> Result<Ending> {
    tools::provide(&[&tools::STRACE]);
    // One more than there are processors, because many tests wait.
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get) + 1;
    let mut nextest = binaries::nextest()?;
    nextest.arg(format!("--test-threads={threads}"));
    let filter = format!("not (({PROCESSES}) + {SIMULATION} + {RAFT_SIMULATION} + {SEARCHES})");
    run(nextest, WITH_DEADLINES, &filter, findings)
}

pub(super) fn processes(findings: &mut Findings) -> Result<Ending> {
    tools::provide(&[&tools::FAKETIME, &tools::SOFTHSM]);
    run(binaries::nextest()?, WITH_DEADLINES, &format!("({PROCESSES}) - {UPGRADE}"), findings)
}

pub(super) fn simulation(tier: Tier, findings: &mut Findings) -> Result<Ending> {
    let seeds = match tier {
        Tier::Quick => "200",
        Tier::Standard | Tier::Extended => "300",
        Tier::Long => "2000",
    };
    run_seeds(&format!("{SIMULATION} - ({LARGEST_SEARCHES})"), seeds, findings)
}

/// A seed of this simulation takes much longer, so CI runs fewer of them.
pub(super) fn raft_simulation(tier: Tier, findings: &mut Findings) -> Result<Ending> {
    let seeds = match tier {
        Tier::Quick | Tier::Standard | Tier::Extended => "200",
        Tier::Long => "2000",
    };
    run_seeds(RAFT_SIMULATION, seeds, findings)
}

fn run_seeds(filter: &str, seeds: &str, findings: &mut Findings) -> Result<Ending> {
    let mut nextest = binaries::nextest()?;
    nextest.env("MERIDIAN_SIMULATION_SEEDS", seeds);
    run(nextest, BACKGROUND, filter, findings)
}

pub(super) fn searches(findings: &mut Findings) -> Result<Ending> {
    run(binaries::nextest()?, BACKGROUND, &format!("{SEARCHES} - ({LARGEST_SEARCHES})"), findings)
}

pub(super) fn largest_searches(findings: &mut Findings) -> Result<Ending> {
    run(binaries::nextest()?, BACKGROUND, LARGEST_SEARCHES, findings)
}

pub(super) fn upgrade(commit: &str, findings: &mut Findings) -> Result<Ending> {
    let mut nextest = binaries::nextest()?;
    nextest.env_remove(released::VARIABLE);
    nextest.envs(released::built(commit)?.map(|binary| (released::VARIABLE, binary)));
    run(nextest, WITH_DEADLINES, UPGRADE, findings)
}

fn run(
    mut nextest: Command,
    profile: &str,
    filter: &str,
    findings: &mut Findings,
) -> Result<Ending> {
    // nextest ignores CARGO_TARGET_DIR for its reports.
    let report = workspace::root().join("target/nextest").join(profile).join("junit.xml");
    let _ = std::fs::remove_file(&report); // exists only after an earlier run
    nextest.args(["--profile", profile, "--filterset", filter, "--no-fail-fast"]);
    nextest.args(["--status-level=slow", "--final-status-level=fail"]);
    let ending = findings.run(Runner::Nextest, &mut nextest)?;
    let cases = findings.read_report(&report)?;
    findings.count_skipped(&cases);
    Ok(ending)
}

pub(super) fn doctests(findings: &mut Findings) -> Result<Ending> {
    let arguments = ["test", "--doc", "--workspace", "--locked", "--quiet", "--no-fail-fast"];
    findings.run(Runner::Libtest, command::cargo().args(arguments).arg(image::TEST_FEATURES))
}

pub(super) fn large_state(findings: &mut Findings) -> Result<Ending> {
    let mut cargo = command::cargo();
    cargo.args(["test", "--release", "--locked", "--quiet", "--package=meridian-storage"]);
    cargo.args(["--test=files", "--", "--ignored", "--nocapture"]);
    findings.run(Runner::Libtest, &mut cargo)
}

pub(super) fn new_seeds() -> Result<Ending> {
    simulate::run(&simulate::Options::with_new_seeds(NEW_SEEDS)).map(Ending::of)
}

pub(super) fn long_chaos(findings: &mut Findings) -> Result<Ending> {
    tools::provide(&[&tools::FAKETIME, &tools::SOFTHSM]);
    let seed = format!("--seed={}", SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
    println!("to repeat this run: cargo chaos {LONG_CHAOS_FAULTS} {seed}");
    let binaries = Binaries::load()?;
    let mut chaos = command::command(binaries.meridian.with_file_name("meridian-chaos"));
    binaries.pass_to(chaos.args([LONG_CHAOS_FAULTS, &seed]))?;
    chaos.envs(released::built(released::LAST)?.map(|binary| (released::VARIABLE, binary)));
    findings.run(Runner::Chaos, &mut chaos)
}
