//! The steps that run tests written in Rust.
//!
//! Always true: each test is in exactly one [`Group`], because one function assigns them.

use std::ffi::OsString;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;

use super::binaries::{Binaries, EXTENDED_PACKAGES};
use super::outcome::{Ending, Findings};
use super::plan::Tier;
use super::rust_runner::{self, Load, Run, Test};
use crate::chaos::released;
use crate::counts::Runner;
use crate::{command, image, simulate, tools};

const TEST_TIME_MAX: Duration = Duration::from_mins(4);
const COMPUTATION_TIME_MAX: Duration = Duration::from_mins(30);
const SEEDS: &str = "MERIDIAN_SIMULATION_SEEDS";
/// Unoptimized builds divide the pauses between rounds of background work by this factor.
const SPEED: &str = "MERIDIAN_TEST_SPEED";
const SPEED_FACTOR: &str = "5";
const NEW_SEEDS: u64 = 20_000;
const LONG_CHAOS_FAULTS: &str = "--faults=6";

/// The Rust tests of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Group {
    /// Need nothing but their own process.
    InProcess,
    /// Start the binary or another program, or use the AWS SDK.
    Processes,
    Chaos,
    Upgrade,
    Simulation,
    RaftSimulation,
    Searches,
    LargestSearches,
}

impl Group {
    fn of(package: &str, program: Option<&str>, test: &str) -> Self {
        match (package, program) {
            ("meridian-simulation" | "meridian-protocol-model", _)
                if test.contains("largest::") =>
            {
                Self::LargestSearches
            }
            ("meridian-simulation", _) => Self::Simulation,
            ("meridian-protocol-model", _) => Self::Searches,
            ("meridian-consensus", Some("group_simulation")) => Self::RaftSimulation,
            ("meridian-chaos", Some(_)) if test == "a_region_of_two_versions" => Self::Upgrade,
            ("meridian-chaos", Some(_)) => Self::Chaos,
            ("meridian", Some(_)) => Self::Processes,
            // These need strace.
            ("meridian-storage", Some("faults")) if test.starts_with("durability::") => {
                Self::Processes
            }
            _ if EXTENDED_PACKAGES.contains(&package) => Self::Processes,
            _ => Self::InProcess,
        }
    }

    pub(super) fn run(self, tier: Tier, findings: &mut Findings) -> Result<Ending> {
        let mut variables: Vec<(&str, OsString)> = Vec::new();
        match self {
            Self::InProcess => variables.push((SPEED, SPEED_FACTOR.into())),
            Self::Processes => {
                tools::provide(&[&tools::STRACE]);
                variables.push((SPEED, SPEED_FACTOR.into()));
            }
            // Scenarios take a fixed time, so they keep the real timers.
            Self::Chaos => tools::provide(&[&tools::FAKETIME, &tools::SOFTHSM]),
            Self::Searches | Self::LargestSearches => {}
            Self::Upgrade => {
                let binary = released::built(released::LAST)?;
                variables.extend(binary.map(|path| (released::VARIABLE, path.into())));
            }
            Self::Simulation | Self::RaftSimulation if tier == Tier::Long => {
                variables.push((SEEDS, "2000".into()));
            }
            Self::Simulation => variables.push((SEEDS, "300".into())),
            Self::RaftSimulation => variables.push((SEEDS, "200".into())),
        }

        let binaries = Binaries::load()?;
        let mut tests = rust_runner::list(&binaries.tests)?;
        tests.retain(|Test { program, name }| {
            Self::of(&program.package, program.name.as_deref(), name) == self
        });
        let run = Run {
            binaries: &binaries,
            variables: &variables,
            time_limit: TEST_TIME_MAX,
            tests_with_nodes_max: 3,
            load_of,
        };
        match self {
            Self::InProcess | Self::Processes | Self::Upgrade => run.all(&tests, findings),
            // Each scenario keeps its clients and nodes busy.
            Self::Chaos => Run { tests_with_nodes_max: 2, ..run }.all(&tests, findings),
            // Each of these tests uses all cores.
            Self::Simulation | Self::RaftSimulation | Self::Searches | Self::LargestSearches => {
                Run { time_limit: COMPUTATION_TIME_MAX, load_of: |_| Load::Alone, ..run }
                    .all(&tests, findings)
            }
        }
    }
}

fn load_of(Test { program, name }: &Test<'_>) -> Load {
    match (program.package.as_str(), program.name.as_deref()) {
        // Twelve nodes have three seconds to meet after a restart.
        _ if name == "dev::a_cluster_is_ready_soon_and_its_data_survive_restarts" => Load::Alone,
        // Twelve nodes that form beside other clusters miss so many heartbeats that none is ready.
        _ if name.starts_with("dev::a_cluster_that_is_stopped_or_killed_while") => Load::Alone,
        _ if name.starts_with("real_groups::") => Load::Nodes,
        ("meridian-testkit", Some("clusters"))
        | ("meridian-consensus", Some("groups"))
        | ("meridian" | "meridian-chaos" | "meridian-fixture" | "meridian-sdk-tests", Some(_)) => {
            Load::Nodes
        }
        _ => Load::Light,
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The step `build` doesn't compile them, so their tests would never run.
    #[test]
    fn no_extended_package_is_in_the_standard_tier() {
        for package in EXTENDED_PACKAGES {
            for program in [None, Some("new")] {
                assert_ne!(Group::of(package, program, "new"), Group::InProcess, "{package}");
            }
        }
        assert_eq!(Group::of("meridian-new", None, "new"), Group::InProcess);
    }
}
