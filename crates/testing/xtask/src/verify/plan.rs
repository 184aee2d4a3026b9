//! What a step is, and which steps a run includes.

use anyhow::{Context, Result};

use super::outcome::{Ending, Findings};
use super::{client_tests, rust_tests};

/// The extent of a run, and the kind of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tier {
    /// Needs only Rust, a C compiler and Python.
    Standard,
    /// Linters, simulations, and tests that need their own deployment or another program. CI runs
    /// it after the standard tier.
    Extended,
    /// More seeds, cases and client programs, optimized builds, and old releases.
    Long,
}

impl Tier {
    /// Returns whether a run of this tier has the steps of `other`.
    fn includes(self, other: Self) -> bool {
        self == Self::Long || self == other
    }

    /// Returns the flag of `cargo verify` for this tier.
    pub(super) const fn flag(self) -> Option<&'static str> {
        match self {
            Self::Standard => None,
            Self::Extended => Some("--extended"),
            Self::Long => Some("--long"),
        }
    }
}

/// Steps that run one after the other. The first three lanes run side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// The build, and then tests that keep processors busy and have deadlines.
    Busy,
    /// Steps that mostly wait, such as for downloads during the build.
    Waiting,
    /// Computations without deadlines. They have the lowest priority, and use the processor time
    /// that the other lanes leave.
    Background,
    /// Begins when all other lanes have ended. Steps that judge durations belong here: an image
    /// build or an installation can hold up every fsync on the disk. So do clusters in containers,
    /// which together get no more CPU time than a single busy process beside them.
    Last,
}

/// One check.
pub(super) struct Step {
    pub(super) name: &'static str,
    /// The first tier that includes it.
    pub(super) tier: Tier,
    pub(super) lane: Lane,
    /// The step that must have passed before this one begins. It needs no other one itself.
    pub(super) needs: Option<&'static str>,
    pub(super) about: &'static str,
    /// Advice after a failure.
    pub(super) advice: &'static str,
    pub(super) work: Work,
}

/// What a step does.
pub(super) enum Work {
    Rust(rust_tests::Group),
    Python(client_tests::Group),
    Other(fn(&mut Findings) -> Result<Ending>),
}

impl Work {
    pub(super) fn run(&self, tier: Tier, findings: &mut Findings) -> Result<Ending> {
        match self {
            Self::Rust(group) => group.run(tier, findings),
            Self::Python(group) => group.run(tier, findings),
            Self::Other(run) => run(findings),
        }
    }
}

/// Returns the step with this name.
pub(super) fn find<'a>(all: &'a [Step], name: &str) -> Result<&'a Step> {
    let found = all.iter().find(|step| step.name == name);
    found.with_context(|| format!("there is no step `{name}`; see --long --list"))
}

/// Returns the steps of `tier`, or else those in `only`, together with the steps that they need.
pub(super) fn choose<'a>(all: &'a [Step], tier: Tier, only: &[String]) -> Result<Vec<&'a Step>> {
    let wanted: Vec<&Step> = match only {
        [] => all.iter().filter(|step| tier.includes(step.tier)).collect(),
        names => names.iter().map(|name| find(all, name)).collect::<Result<_>>()?,
    };
    let is_included =
        |name| wanted.iter().any(|step| step.name == name || step.needs == Some(name));
    Ok(all.iter().filter(|step| is_included(step.name)).collect())
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;
    use crate::verify::steps::ALL;

    fn names(tier: Tier, only: &[&str]) -> Vec<&'static str> {
        let only: Vec<String> = only.iter().map(|name| (*name).to_owned()).collect();
        choose(ALL, tier, &only).unwrap().iter().map(|step| step.name).collect()
    }

    #[test]
    fn each_step_is_in_one_run_of_ci_or_only_in_a_long_run() {
        let [standard, extended, long] =
            [Tier::Standard, Tier::Extended, Tier::Long].map(|tier| names(tier, &[]));
        assert_eq!(standard, ["toolchain", "python", "build", "tests", "clients"]);
        assert!(standard.iter().all(|name| !extended.contains(name)));
        assert_eq!(long.len(), ALL.len());
    }

    #[test]
    fn each_group_of_tests_has_a_step() {
        for &group in rust_tests::Group::value_variants() {
            let step = ALL.iter().find(|step| matches!(step.work, Work::Rust(own) if own == group));
            let is_long =
                [rust_tests::Group::Upgrade, rust_tests::Group::LargestSearches].contains(&group);
            assert_eq!(step.map(|step| step.tier == Tier::Long), Some(is_long), "{group:?}");
        }
        for &group in client_tests::Group::value_variants() {
            let step =
                ALL.iter().find(|step| matches!(step.work, Work::Python(own) if own == group));
            let is_long = group == client_tests::Group::Released;
            assert_eq!(step.map(|step| step.tier == Tier::Long), Some(is_long), "{group:?}");
        }
    }

    #[test]
    fn a_named_step_of_any_tier_brings_what_it_needs() {
        assert_eq!(names(Tier::Standard, &["runbook"]), ["build-all", "runbook"]);
        assert_eq!(names(Tier::Long, &["format", "format"]), ["format"]);
        assert!(choose(ALL, Tier::Standard, &["fromat".to_owned()]).is_err());
    }

    /// Otherwise two lanes could wait for each other.
    #[test]
    fn names_are_unique_and_steps_need_only_earlier_ones() {
        for (index, step) in ALL.iter().enumerate() {
            assert!(find(&ALL[..index], step.name).is_err(), "{}", step.name);
            if let Some(name) = step.needs {
                let needed = find(&ALL[..index], name).unwrap();
                assert!(needed.needs.is_none() && needed.lane != Lane::Last, "{}", step.name);
            }
        }
    }
}
