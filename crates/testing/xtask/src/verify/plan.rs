//! What a step is, and which steps a run includes.

use anyhow::{Context, Result};

use super::outcome::{Ending, Findings};

/// The extent of a run. Each tier includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    Quick,
    Ci,
    Long,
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
    /// Begins when all other lanes have ended.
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
        [] => all.iter().filter(|step| step.tier <= tier).collect(),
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
    fn each_tier_adds_to_the_one_before() {
        let [quick, ci, long] = [Tier::Quick, Tier::Ci, Tier::Long].map(|tier| names(tier, &[]));
        assert!(quick.iter().all(|name| ci.contains(name)));
        assert!(ci.contains(&"compose") && !quick.contains(&"compose"));
        assert!(!ci.contains(&"runbook"));
        assert_eq!(long.len(), ALL.len());
    }

    #[test]
    fn a_named_step_of_any_tier_brings_what_it_needs() {
        assert_eq!(names(Tier::Quick, &["runbook"]), ["build", "runbook"]);
        assert_eq!(names(Tier::Long, &["format", "format"]), ["format"]);
        assert!(choose(ALL, Tier::Ci, &["fromat".to_owned()]).is_err());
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
