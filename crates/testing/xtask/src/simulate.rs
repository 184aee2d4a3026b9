//! `cargo simulate`: the simulations, with any number of seeds.
//!
//! The crate `simulation` simulates the protocol between Regions, once for each tier of the fault
//! model, and a test in `consensus` simulates one Raft group. `cargo verify` runs all three.
//!
//! This task chooses the seeds and builds the tests with optimizations. Overflow checks, and the
//! debug assertions of our own crates, stay enabled.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

use crate::command;

/// The seeds to run.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of seeds for each simulation and tier.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Uses seeds that no earlier run has used, and prints the first one.
    #[arg(long, conflicts_with = "from")]
    new: bool,
    /// Continues after a failure, and lists all failed seeds at the end.
    #[arg(long)]
    keep_going: bool,
}

impl Options {
    /// Returns the options for this number of seeds that no earlier run has used.
    pub(crate) fn with_new_seeds(seeds: u64) -> Self {
        Self { seeds, from: 1, new: true, keep_going: false }
    }
}

/// Runs the seeds. Returns whether there were no violations.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let from = if options.new {
        unused_seed(SystemTime::now().duration_since(UNIX_EPOCH)?)
    } else {
        options.from
    };
    let seeds = options.seeds;
    from.checked_add(seeds).context("there are no seeds above 2^64")?;
    if options.new {
        eprintln!("to repeat this run: cargo simulate --from {from} --seeds {seeds}");
    }
    let mut cargo = command::cargo();
    cargo
        .args(["test", "--quiet", "--package", "meridian-simulation", "--test", "regions"])
        .args(["--package", "meridian-consensus", "--test", "group_simulation"])
        // This package has no such test, so nothing of it is built. But Cargo then selects the same
        // features of shared dependencies as in other builds.
        .args(["--package", "meridian", crate::image::TEST_FEATURES])
        .args(OPTIMIZED.iter().flat_map(|name| {
            ["--config".to_owned(), format!("profile.dev.package.{name}.opt-level=3")]
        }))
        .args(["--", "--exact", "--nocapture", "--test-threads=1"])
        .args(TESTS)
        .env("MERIDIAN_SIMULATION_FROM", from.to_string())
        .env("MERIDIAN_SIMULATION_SEEDS", seeds.to_string())
        .env("MERIDIAN_SIMULATION_KEEP_GOING", if options.keep_going { "1" } else { "0" });
    command::succeeds(&mut cargo)
}

/// Returns the first seed of a new range. `now` is the time since 1970. Each second has
/// [`SEEDS_PER_SECOND`] seeds, which is more than a machine can run in that time, so the ranges of
/// two runs do not overlap.
fn unused_seed(now: Duration) -> u64 {
    now.as_secs() * SEEDS_PER_SECOND + u64::from(now.subsec_millis()) * SEEDS_PER_SECOND / 1_000
}

const SEEDS_PER_SECOND: u64 = 10_000;

/// The simulation of a Raft group, and both tiers of the Region simulation. Each uses all cores.
const TESTS: [&str; 3] = [
    "all_invariants_hold_after_every_step_of_every_seed",
    "random_runs::every_covered_seed_keeps_all_promises",
    "random_runs::every_seed_beyond_the_fault_model_keeps_three_promises",
];

/// The packages in which the simulation spends its time. Only these are optimized, by settings of
/// the profile `dev`. With a separate profile, all dependencies would be built a second time.
const OPTIMIZED: [&str; 11] = [
    "meridian-consensus",
    "meridian-storage",
    "turmoil",
    "meridian-fuzz-support",
    "meridian-model",
    "meridian-crypto",
    "meridian-state",
    "meridian-simulation",
    "imbl",
    "postcard",
    "serde_core",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_begin_one_after_the_other_do_not_meet() {
        let begin = Duration::from_millis(1_700_000_000_123);
        let seeds = 200_000;
        let took = Duration::from_secs(seeds / SEEDS_PER_SECOND);
        assert!(unused_seed(begin) + seeds <= unused_seed(begin + took));
        assert!(unused_seed(begin) > 1 << 32, "far above the seeds that people choose");
    }
}
