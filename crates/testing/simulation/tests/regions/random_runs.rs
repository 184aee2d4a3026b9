//! Runs the seeds of both tiers, and shortens the ones that fail.

use meridian_fuzz_support::{Reached, Seed, SeedFailure, Seeds};

use crate::fault_model::Tier;
use crate::world::{Kind, World};

const STEPS: usize = 120;
const DEFAULT_SEEDS: u64 = 300;

/// Events without which the covered tier would show little.
const EXPECTED_IF_COVERED: &[&str] = &[
    "a disaster ends",
    "a Region is removed",
    "the witness is replaced",
    "a replica is acknowledged",
    "a hand-over is acknowledged",
    "a policy or a group membership is taken away",
    "a key is deleted",
    "the last copy of a key is kept",
    "a key without a primary is promoted",
    "a lost key change is listed",
    "the status asks for a promotion",
    "a lost identity change is listed",
    "a set-aside row is put back",
    "a set-aside row is dismissed",
    "a takeover follows a decision",
    "a promoted role is exempt from its plan",
    "a starting Region causes a trim",
    "a backup in the old format is restored after the upgrade",
    "a Region is admitted",
    "an admission is interrupted",
    "a key rejoins its set",
    "an offer is accepted",
    "an offer is declined",
    "a promotion is refused in a restored Region",
    "an access key is deleted outside of the home",
    "the home of identities returns",
    "a standby takes over",
    "a standby skips a role",
    "a replaced Region pairs again",
    "a change is confirmed",
    "a change is not acknowledged",
    "a released role moves",
    "a follower takes over from a crashed leader",
    "a request is committed late",
    "a message is committed late",
    "a Region goes down",
    "a link is cut",
    "deletions are held",
    "imported material expires",
    "a key is rotated to imported material",
    "a key is rotated on schedule",
    "rotation is turned off",
];

/// The same for the other tier.
const EXPECTED_BEYOND: &[&str] = &[
    "a second disaster",
    "a key is deleted",
    "the last copy of a key is kept",
    "a group stops",
    "a restored Region follows a newer group",
    "the status asks for a promotion",
];

/// Runs the steps of a seed that `is_kept` selects.
fn run(tier: Tier, seed: u64, is_kept: impl Fn(usize) -> bool) -> (World, Result<(), String>) {
    let mut world = World::new(&mut Seed::new(seed).derive("world"), Kind::of(tier, seed));
    let steps = (0..STEPS).filter(|step| is_kept(*step)).try_for_each(|step| {
        let mut drawn = Seed::new(seed.wrapping_mul(0x1_0000) + step as u64).derive("step");
        world.step(&mut drawn)
    });
    let mut result = steps.and_then(|()| world.finish_in(world.fault_model.tier()));
    // Otherwise most checks would be switched off unnoticed.
    if let Some(excess) = world.fault_model.excess().filter(|_| tier == Tier::Covered) {
        result = Err(format!("the run has left the fault model with {excess}"));
    }
    (world, result)
}

fn simulate(tier: Tier, seed: u64) -> Result<Reached, Failure> {
    let (world, result) = run(tier, seed, |_| true);
    result.map_err(|violation| Failure { tier, seed, violation })?;
    let events = world.reached.into_iter().chain(world.fault_model.excess());
    Ok(events.map(|event| (event, 1)).collect())
}

/// Returns the words of a violation without names and numbers, which change as steps are left out.
fn gist(violation: &str) -> Vec<&str> {
    let words = violation.lines().take(1).flat_map(|line| line.split(' '));
    words.filter(|word| word.chars().all(char::is_alphabetic)).collect()
}

struct Failure {
    tier: Tier,
    seed: u64,
    violation: String,
}

impl Failure {
    fn needed_steps(&self) -> [bool; STEPS] {
        let fails_alike = |kept: [bool; STEPS]| {
            let (_, result) = run(self.tier, self.seed, |step| kept[step]);
            result.is_err_and(|violation| gist(&violation) == gist(&self.violation))
        };
        let mut kept = [true; STEPS];
        for size in [30, 10, 3, 1, 1] {
            for first in (0..STEPS).step_by(size).rev() {
                let mut fewer = kept;
                fewer[first..first + size].fill(false);
                if fewer != kept && fails_alike(fewer) {
                    kept = fewer;
                }
            }
        }
        kept
    }
}

impl SeedFailure for Failure {
    fn summary(&self) -> String {
        self.violation.lines().take(1).collect()
    }

    fn details(&self) -> String {
        let seed = self.seed;
        let kept = self.needed_steps();
        let (world, result) = run(self.tier, seed, |step| kept[step]);
        let trace = world.trace.join("\n");
        let violation = result.unwrap_err();
        format!("{trace}\nseed {seed}: {violation}\nrepeat: cargo simulate --from {seed} --seeds 1")
    }
}

fn run_seeds(tier: Tier, expected: &[&str]) {
    let seeds = Seeds::from_environment(DEFAULT_SEEDS);
    let reached = seeds.run(|seed| simulate(tier, seed));
    for event in expected.iter().filter(|_| seeds.count() >= DEFAULT_SEEDS) {
        assert!(reached.contains_key(event), "never: {event}");
    }
}

#[test]
fn every_covered_seed_keeps_all_promises() {
    run_seeds(Tier::Covered, EXPECTED_IF_COVERED);
}

#[test]
fn every_seed_beyond_the_fault_model_keeps_three_promises() {
    run_seeds(Tier::Beyond, EXPECTED_BEYOND);
}

#[test]
fn a_seed_does_the_same_each_time() {
    for (seed, tier) in (1..5).zip([Tier::Covered, Tier::Beyond].into_iter().cycle()) {
        let trace = || run(tier, seed, |_| true).0.trace;
        assert_eq!(trace(), trace(), "seed {seed}");
    }
}
