//! Runs the seeds, and shortens the ones that fail.

use meridian_fuzz_support::{Reached, Seed, SeedFailure, Seeds};

use crate::world::{Kind, World};

const STEPS: usize = 120;
const DEFAULT_SEEDS: u64 = 300;

/// Events without which the simulation would show little.
const EXPECTED: &[&str] = &[
    "a key is deleted",
    "the last copy of a key is kept",
    "a key without a primary is promoted",
    "a lost key change is listed",
    "the status asks for a promotion",
    "a lost identity change is listed",
    "a backup in the old format is restored after the upgrade",
    "a group stops",
    "a Region is admitted",
    "an admission is interrupted",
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

/// Runs the steps of a seed that `is_kept` selects.
fn run(seed: u64, is_kept: impl Fn(usize) -> bool) -> (World, Result<(), String>) {
    let mut world = World::new(&mut Seed::new(seed).derive("world"), Kind::of(seed));
    let steps = (0..STEPS).filter(|step| is_kept(*step)).try_for_each(|step| {
        let mut drawn = Seed::new(seed.wrapping_mul(0x1_0000) + step as u64).derive("step");
        world.step(&mut drawn)
    });
    let result = steps.and_then(|()| world.finish());
    (world, result)
}

fn simulate(seed: u64) -> Result<Reached, Failure> {
    let (world, result) = run(seed, |_| true);
    result.map_err(|violation| Failure { seed, violation })?;
    Ok(world.reached.into_iter().map(|event| (event, 1)).collect())
}

/// Returns the words of a violation without names and numbers, which change as steps are left out.
fn gist(violation: &str) -> Vec<&str> {
    let words = violation.lines().take(1).flat_map(|line| line.split(' '));
    words.filter(|word| word.chars().all(char::is_alphabetic)).collect()
}

struct Failure {
    seed: u64,
    violation: String,
}

impl Failure {
    fn needed_steps(&self) -> [bool; STEPS] {
        let fails_alike = |kept: [bool; STEPS]| {
            let (_, result) = run(self.seed, |step| kept[step]);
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
        let (world, result) = run(seed, |step| kept[step]);
        let trace = world.trace.join("\n");
        let violation = result.unwrap_err();
        format!("{trace}\nseed {seed}: {violation}\nrepeat: cargo simulate --from {seed} --seeds 1")
    }
}

#[test]
fn all_invariants_hold_after_every_step_of_every_seed() {
    let seeds = Seeds::from_environment(DEFAULT_SEEDS);
    let reached = seeds.run(simulate);
    for event in EXPECTED.iter().filter(|_| seeds.count() >= DEFAULT_SEEDS) {
        assert!(reached.contains_key(event), "never: {event}");
    }
}

/// These seeds reach rare states that the legacy rules leave behind. A change to the workload gives
/// them another meaning.
#[test]
fn the_switch_to_records_repairs_rare_states() {
    for (seed, state) in [
        (135_122, "a report about an unknown member arrives after the switch"),
        (196_276, "a replica has stopped waiting for its only version"),
        (686_536, "no Region has the key material of a pending rotation"),
        (1_311_888, "a restored home has missed its own announcement"),
        (7_402_860, "a home without data writes a first record of its own"),
        (7_694_684, "only a third Region has the record that names the home"),
        (7_723_303, "two empty Regions each take the other for the home"),
        (7_771_224, "an unrelated history brings back the only user"),
        (13_057_101, "a restored key is enabled without its first import"),
        (13_542_101, "a restored primary takes a pending rotation without key material"),
        (14_603_893, "a replica is created after its switch, without its rotation period"),
    ] {
        assert_eq!(run(seed, |_| true).1, Ok(()), "{state}");
    }
}

#[test]
fn a_seed_does_the_same_each_time() {
    for seed in 1..5 {
        let trace = || run(seed, |_| true).0.trace;
        assert_eq!(trace(), trace(), "seed {seed}");
    }
}
