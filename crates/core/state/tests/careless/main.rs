//! Simulation of a careless operator. Backups, restores, recoveries, starts without data, returning
//! old nodes, promotions and admissions happen in any order, while users change keys and
//! identities. In the end, the operator does only what the status tells.
//!
//! Two thirds of the seeds also have plans for automatic failover, whose witness decides at any
//! time.
//! In half of those, the operator is careful, and no acknowledged change may be lost.
//!
//! A quarter of the seeds start in storage format 14 and upgrade Region by Region. In every run,
//! the [`ledger`] judges what happens to identities, and the [`key_ledger`] does so for key sets.
//!
//! The state machine and its decisions about groups are the real ones. `cargo simulate` sets the
//! seeds, as for the simulation in `testkit`, which has the faults of nodes, links and clocks.

mod acknowledgements;
mod checks;
mod identities;
mod key_ledger;
mod key_recoveries;
mod key_rows;
mod key_sets;
mod ledger;
mod links;
mod operator;
mod plans;
mod recoveries;
mod takeovers;
mod users;
mod world;

use std::collections::BTreeSet;

use meridian_fuzz_support::Seed;

use crate::world::{Kind, World};

const STEPS: usize = 120;

/// Events without which the simulation would show little.
const EXPECTED: [&str; 20] = [
    "a key is deleted",
    "a key without a primary is promoted",
    "a lost key change is listed",
    "the status asks for a promotion",
    "a lost identity change is listed",
    "a restore repeats a change",
    "a backup in the old format is restored after the upgrade",
    "a group stops",
    "a Region is admitted",
    "a restored Region follows a newer group",
    "a key rejoins its set",
    "a promotion is refused in a restored Region",
    "an access key is deleted outside of the home",
    "the home of identities returns",
    "a standby takes over",
    "a standby skips a role",
    "a replaced Region pairs again",
    "a change is confirmed",
    "a change is not acknowledged",
    "a released role moves",
];

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect(variable))
}

/// Runs the steps of a seed that `is_kept` selects.
fn run(seed: u64, kind: Kind, is_kept: impl Fn(usize) -> bool) -> (World, Result<(), String>) {
    let mut world = World::new(&mut Seed::new(seed).derive("world"), kind);
    let steps = (0..STEPS).filter(|step| is_kept(*step)).try_for_each(|step| {
        let mut drawn = Seed::new(seed.wrapping_mul(0x1_0000) + step as u64).derive("step");
        world.step(&mut drawn)
    });
    let result = steps.and_then(|()| world.finish());
    (world, result)
}

/// Returns the words of a violation without names and numbers, which change as steps are left out.
fn gist(result: &Result<(), String>) -> Option<Vec<&str>> {
    let words = result.as_ref().err()?.lines().next()?.split(' ');
    Some(words.filter(|word| word.chars().all(char::is_alphabetic)).collect())
}

/// Returns the report of a failed seed, without the steps that the failure does not need.
fn report(seed: u64, kind: Kind) -> String {
    let original = run(seed, kind, |_| true).1;
    let mut kept = [true; STEPS];
    for size in [30, 10, 3, 1, 1] {
        for first in (0..STEPS).step_by(size).rev() {
            let mut fewer = kept;
            fewer[first..first + size].fill(false);
            if fewer != kept && gist(&run(seed, kind, |step| fewer[step]).1) == gist(&original) {
                kept = fewer;
            }
        }
    }
    let (world, result) = run(seed, kind, |step| kept[step]);
    let trace = world.trace.join("\n");
    let violation = result.unwrap_err();
    format!("{trace}\nseed {seed}: {violation}\nrepeat: cargo simulate --from {seed} --seeds 1")
}

#[test]
fn all_invariants_hold_after_every_step_of_every_seed() {
    let from = number("MERIDIAN_SIMULATION_FROM", 1);
    let seeds = number("MERIDIAN_SIMULATION_SEEDS", 500);
    let workers = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    println!("careless operator: seeds {from} to {}", from + seeds - 1);
    let work = |worker: usize| {
        let mut reached = BTreeSet::new();
        let mut failed = Vec::new();
        for seed in (from..from + seeds).skip(worker).step_by(workers) {
            let (world, result) = run(seed, Kind::of(seed), |_| true);
            reached.extend(world.reached);
            failed.extend(result.err().map(|violation| (seed, violation)));
        }
        (reached, failed)
    };
    let results: Vec<_> = std::thread::scope(|scope| {
        let running: Vec<_> = (0..workers).map(|it| scope.spawn(move || work(it))).collect();
        running.into_iter().map(|worker| worker.join().unwrap()).collect()
    });
    let failed: Vec<_> = results.iter().flat_map(|(_, failed)| failed).collect();
    if let Some((seed, _)) = failed.first() {
        let summary = |(seed, violation): &&(u64, String)| {
            format!("{seed}: {}", violation.lines().next().unwrap())
        };
        let some: Vec<String> = failed.iter().take(40).map(summary).collect();
        panic!("{} seeds fail: {some:#?}\n{}", failed.len(), report(*seed, Kind::of(*seed)));
    }
    for event in EXPECTED.iter().filter(|_| seeds >= 300) {
        assert!(results.iter().any(|(reached, _)| reached.contains(event)), "never: {event}");
    }
}
