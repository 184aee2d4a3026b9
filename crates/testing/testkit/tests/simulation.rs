//! Simulation of the protocol between Regions with 2,000 seeds, or those that [`Seeds`] reads from
//! the environment. The report of a failure contains the shortest run that was found, step by step,
//! and a command that repeats it.

use meridian_fuzz_support::{SeedFailure, Seeds};
use meridian_testkit::simulation::{self, Failure, Reached};

#[test]
fn all_invariants_hold_after_every_step_of_every_seed() {
    let seeds = Seeds::from_environment(2_000);
    let reached = seeds.run(|seed| simulation::run(seed).map_err(Failed));
    if seeds.count() >= 2_000 {
        check_reached(&reached, seeds.count());
    }
}

struct Failed(Box<Failure>);

impl SeedFailure for Failed {
    fn summary(&self) -> String {
        let violation = &self.0.violation;
        let found = violation.found.lines().next().unwrap_or_default();
        format!("\"{}\" does not hold: {found}", violation.invariant)
    }

    fn details(&self) -> String {
        simulation::shortened(&self.0).to_string()
    }
}

/// Checks that every kind of event occurred often enough. Otherwise the simulation proves little.
fn check_reached(reached: &Reached, seeds: u64) {
    let wanted = [
        "a replica is requested",
        "a rotation on demand begins",
        "a rotation by schedule begins",
        "a change of the primary begins",
        "a deletion is scheduled",
        "material is imported",
        "a rotation to imported material",
        "identities change",
        "a replica is promoted",
        "a Region gets a resync",
        "the home of identities is moved by force",
        "a leader crashes",
        "a leader is deposed",
        "a link is cut",
        "a message is repeated",
        "all nodes of a Region stop",
        "a clock jumps",
        "deletions are held",
        "a clock is corrected",
        "a key is deleted when due",
        "imported material expires",
        "encrypted",
        "decrypted",
    ];
    for what in wanted {
        let count = reached.get(what).copied().unwrap_or_default();
        assert!(count >= seeds / 10, "\"{what}\" happened only {count} times in {seeds} seeds");
    }
}

#[test]
fn a_seed_does_the_same_each_time() {
    for seed in 1..20 {
        let run = || {
            simulation::run(seed)
                .unwrap_or_else(|failure| panic!("\n{}", simulation::shortened(&failure)))
        };
        assert_eq!(run(), run(), "seed {seed}");
    }
}
