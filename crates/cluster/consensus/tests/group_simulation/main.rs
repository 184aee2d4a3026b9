//! Deterministic simulation of one Raft group under turmoil.
//!
//! Each node runs the real `consensus` crate, the real state machine, and the real files that
//! record a data directory's identity and snapshots. The Raft log, the network and time are
//! simulated, and one seed decides everything. Clients record their calls in a ledger.
//!
//! `RUST_LOG=meridian=info cargo simulate --from SEED --seeds 1` shows what the nodes log.

mod disk;
mod faults;
mod log;
mod network;
mod node;
mod shared;
mod stories;
mod workload;
mod world;

use meridian_fuzz_support::Seeds;

use crate::faults::ForeignDisks;

#[test]
fn all_invariants_hold_after_every_step_of_every_seed() {
    let seeds = Seeds::from_environment(100);
    let foreign = ForeignDisks::make(&[3, 5]);
    let reached = seeds.run(|seed| faults::run(seed, &foreign).map(|run| run.reached));
    if seeds.count() < 200 {
        return;
    }
    for event in faults::EVENTS {
        let count = reached.get(event).copied().unwrap_or_default();
        assert!(count >= seeds.count() / 20, "\"{event}\" happened only {count} times");
    }
}

#[test]
fn seeds_that_have_found_rare_faults_pass() {
    let foreign = ForeignDisks::make(&[3, 5]);
    for seed in [703_915, 705_527, 709_775, 821_686, 834_711, 909_156, 1_207_998, 1_305_698] {
        faults::run(seed, &foreign).unwrap();
    }
}

#[test]
fn a_seed_does_the_same_each_time() {
    let foreign = ForeignDisks::make(&[3, 5]);
    for seed in 1..=5 {
        let run = || faults::run(seed, &foreign).unwrap();
        assert!(run() == run(), "seed {seed}");
    }
}
