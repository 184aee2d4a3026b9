//! What a step is, and which steps a run includes.

use anyhow::{Context, Result};

use super::outcome::{Ending, Findings};

/// The extent of a run, and the kind of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// Starts no processes.
    Quick,
    /// Needs no Docker, browser, root or large download.
    Standard,
    /// Needs one of those, or waits for long faults. CI runs it after the standard tier.
    Extended,
    /// More seeds, cases and client programs, optimized builds, and old releases.
    Long,
}

impl Tier {
    /// Returns whether a run of this tier has the steps of `other`.
    fn includes(self, other: Self) -> bool {
        match self {
            Self::Quick | Self::Standard | Self::Long => other <= self,
            Self::Extended => other == self,
        }
    }

    /// Returns the flag of `cargo verify` for this tier.
    pub(super) const fn flag(self) -> Option<&'static str> {
        match self {
            Self::Quick => Some("--quick"),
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
    /// Steps that mostly wait: for downloads during the build, and then for containers.
    Waiting,
    /// Computations without deadlines. They have the lowest priority, and use the processor time
    /// that the other lanes leave.
    Background,
    /// Begins when all other lanes have ended. Steps that judge durations belong here: an image
    /// build or an installation can hold up every fsync on the disk.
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
    pub(super) run: fn(Tier, &mut Findings) -> Result<Ending>,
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
    use super::*;
    use crate::verify::steps::ALL;

    fn names(tier: Tier, only: &[&str]) -> Vec<&'static str> {
        let only: Vec<String> = only.iter().map(|name| (*name).to_owned()).collect();
        choose(ALL, tier, &only).unwrap().iter().map(|step| step.name).collect()
    }

    #[test]
    fn the_two_runs_of_ci_share_only_the_build() {
        let [quick, standard, extended, long] =
            [Tier::Quick, Tier::Standard, Tier::Extended, Tier::Long].map(|tier| names(tier, &[]));
        assert!(quick.iter().all(|name| standard.contains(name)));
        assert!(extended.contains(&"compose") && extended.contains(&"runbook"));
        let shared: Vec<_> = standard.iter().filter(|name| extended.contains(name)).collect();
        assert_eq!(shared, [&"build"]);
        assert_eq!(long.len(), ALL.len());
    }

    #[test]
    fn a_named_step_of_any_tier_brings_what_it_needs() {
        assert_eq!(names(Tier::Quick, &["runbook"]), ["build", "runbook"]);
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
