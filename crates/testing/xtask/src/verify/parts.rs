//! The slowest steps of the extended tier, in fixed parts. One run of CI has one of the parts.
//!
//! Always true: a step that no part names is in every run.

use std::fmt;

use anyhow::{Context, Result, ensure};

use crate::command;

/// The steps of each part. The parts should take about the same time.
const PARTS: [&[&str]; 5] = [
    &["deployments"],
    &["packages", "compose", "runbook", "compose-uses"],
    &["timed"],
    &["chaos", "operations"],
    &["console", "programs"],
];

/// An index into [`PARTS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Part(usize);

/// The value of `--part`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    One(Part),
    All,
    /// Each commit has the part after that of its parent.
    Rotate,
}

impl Choice {
    pub(super) fn parse(text: &str) -> Result<Self> {
        match text {
            "all" => Ok(Self::All),
            "rotate" => Ok(Self::Rotate),
            _ => {
                let number = text.parse().unwrap_or(0);
                let last = PARTS.len();
                ensure!((1..=last).contains(&number), "expected 1 to {last}, `all` or `rotate`");
                Ok(Self::One(Part(number - 1)))
            }
        }
    }

    /// Returns `None` for all parts.
    pub(super) fn part(self) -> Result<Option<Part>> {
        match self {
            Self::One(part) => Ok(Some(part)),
            Self::All => Ok(None),
            Self::Rotate => {
                let mut git = command::command("git");
                git.args(["rev-list", "--count", "--first-parent", "HEAD"]);
                let commits = command::output_of(&mut git)?;
                let commits: usize = commits.trim().parse().context("cannot count the commits")?;
                Ok(Some(Part(commits % PARTS.len())))
            }
        }
    }
}

impl Part {
    pub(super) fn includes(self, step: &str) -> bool {
        !self.steps_left_out().contains(&step)
    }

    fn steps_left_out(self) -> Vec<&'static str> {
        let others = PARTS.iter().enumerate().filter(|(index, _)| *index != self.0);
        others.flat_map(|(_, steps)| steps.iter().copied()).collect()
    }
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let left_out = self.steps_left_out().join(", ");
        write!(formatter, "part {} of {}, which leaves out: {left_out}", self.0 + 1, PARTS.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verify::plan::{self, Tier};
    use crate::verify::steps::ALL;

    fn parts_with(step: &str) -> usize {
        (0..PARTS.len()).filter(|&index| Part(index).includes(step)).count()
    }

    #[test]
    fn the_parts_cover_every_step() {
        for step in ALL {
            assert!([1, PARTS.len()].contains(&parts_with(step.name)), "{}", step.name);
            assert!(step.needs.is_none_or(|name| parts_with(name) == PARTS.len()), "{}", step.name);
        }
        for name in PARTS.concat() {
            assert_eq!(plan::find(ALL, name).unwrap().tier, Tier::Extended, "{name}");
        }
    }

    #[test]
    fn every_run_checks_that_no_data_is_lost() {
        for name in ["recovery", "processes"] {
            assert_eq!(parts_with(plan::find(ALL, name).unwrap().name), PARTS.len());
        }
    }

    #[test]
    fn parts_are_numbered_from_one() {
        assert_eq!(Choice::parse("1").unwrap(), Choice::One(Part(0)));
        assert!(Choice::parse(&PARTS.len().to_string()).is_ok());
        for wrong in ["0", "first", &(PARTS.len() + 1).to_string()] {
            assert!(Choice::parse(wrong).is_err(), "{wrong}");
        }
    }
}
