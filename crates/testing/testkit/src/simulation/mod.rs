//! A simulation of the protocol between Regions with leaders, links, crashes, partitions and
//! clocks. Each run follows from one seed.
//!
//! | module | contents |
//! |---|---|
//! | `group` | the log and the nodes of a Region; leaders that crash or are replaced |
//! | `link` | sessions, windows, envelopes and acknowledgements between two leaders |
//! | `sealing` | sealed key material and ciphertexts, both real |
//! | `users` | requests of users and operators, and scheduled work of leaders |
//! | `operation_mix` | the operations that occur in one run, and their frequency |
//! | `faults` | faults, and recovery from them |
//! | `clocks` | the clocks of the nodes of a Region, which can be wrong, and the time on which the nodes agree |
//! | `dates` | the check that no key or key material is destroyed too early |
//! | `oracle` | the invariants after every step and at the end |
//! | `world` | all of these together; runs one step at a time |
//!
//! The state machine is the real one and gets encoded commands, as from a log. Links and Raft
//! groups are models; their modules list what they leave out. Nothing waits: the seed chooses the
//! next event among all that are possible.
//!
//! Always true: a run depends only on its seed. The random numbers of a step depend only on the
//! seed and the number of the step, so that [`shortened`] can leave out a step without changing
//! those of the other steps. Only the bytes of nonces differ between two runs of a seed.

mod clocks;
mod dates;
mod faults;
mod group;
mod link;
mod operation_mix;
mod oracle;
mod sealing;
mod users;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use world::World;

use crate::Seed;

/// Steps of a run before all faults are repaired.
pub const STEPS: u64 = 260;

/// An invariant that was violated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The short name of the invariant. [`shortened`] looks for runs that violate the same one.
    pub invariant: &'static str,
    /// The state that violates it.
    pub found: String,
}

impl Violation {
    pub(crate) fn new(invariant: &'static str, found: impl Into<String>) -> Self {
        Self { invariant, found: found.into() }
    }
}

/// A run that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed that repeats the run.
    pub seed: u64,
    /// The step after which the run failed; [`STEPS`] if it failed after all faults were repaired.
    pub step: u64,
    /// The violated invariant.
    pub violation: Violation,
    /// A description of each step, without the steps that [`shortened`] has removed.
    pub trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "  {line}")?;
        }
        let Self { seed, step, violation, .. } = self;
        writeln!(
            f,
            "seed {seed}, step {step}: \"{}\" does not hold: {}",
            violation.invariant, violation.found
        )?;
        write!(f, "to repeat it: cargo simulate --from {seed} --seeds 1")
    }
}

/// Number of occurrences of each kind of event, so that a test can check that all kinds occurred.
pub type Reached = BTreeMap<&'static str, u64>;

/// Runs the simulation of `seed`.
///
/// # Errors
/// The first violation, without a trace. [`shortened`] adds the trace.
pub fn run(seed: u64) -> Result<Reached, Box<Failure>> {
    attempt(seed, STEPS, &BTreeSet::new(), false)
}

/// Returns the same failure with fewer steps, as far as a simple search can remove some, and with a
/// trace.
#[must_use]
pub fn shortened(failure: &Failure) -> Box<Failure> {
    let seed = failure.seed;
    let invariant = failure.violation.invariant;
    let last = failure.step.min(STEPS);
    let steps = if failure.step >= STEPS { STEPS } else { last + 1 };
    let fails = |left_out: &BTreeSet<u64>, is_traced: bool| {
        attempt(seed, steps, left_out, is_traced)
            .err()
            .filter(|found| found.violation.invariant == invariant)
    };
    let mut left_out = BTreeSet::new();
    let mut chunk = steps.div_ceil(2);
    while chunk > 0 {
        for start in (0..steps).step_by(usize::try_from(chunk).expect("few steps")) {
            let mut without = left_out.clone();
            without.extend(start..(start + chunk).min(steps));
            if without.len() > left_out.len() && fails(&without, false).is_some() {
                left_out = without;
            }
        }
        chunk /= 2;
    }
    fails(&left_out, true).unwrap_or_else(|| Box::new(failure.clone()))
}

/// Runs the first `steps` steps of `seed` without those in `left_out`, then repairs all faults and
/// checks that the Regions converge.
fn attempt(
    seed: u64,
    steps: u64,
    left_out: &BTreeSet<u64>,
    is_traced: bool,
) -> Result<Reached, Box<Failure>> {
    let mut world = World::new(Seed::new(seed).derive("world"));
    let failed = |world: &mut World, step, violation| {
        let trace = world.take_trace();
        Box::new(Failure { seed, step, violation, trace })
    };
    world.prepare().map_err(|violation| failed(&mut world, 0, violation))?;
    if is_traced {
        world.start_trace();
    }
    for step in (0..steps).filter(|step| !left_out.contains(step)) {
        let mut drawn = Seed::new(seed.wrapping_mul(0x1_0000).wrapping_add(step)).derive("step");
        world.step(step, &mut drawn).map_err(|violation| failed(&mut world, step, violation))?;
    }
    world
        .repair_all_faults()
        .and_then(|()| world.check_converged())
        .map_err(|violation| failed(&mut world, STEPS, violation))?;
    Ok(world.reached())
}
