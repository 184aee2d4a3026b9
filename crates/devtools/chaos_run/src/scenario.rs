//! The file of a scenario, and its checks.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use meridian_faults::api::Failover;
use meridian_faults::{Fault, Nodes, Target};
use meridian_model::Region;
use meridian_system::time_text::DurationArgument;
use serde::Deserialize;
use toml::Spanned;

use crate::jobs::Job;
use crate::limits::Limits;

const DURATION_MAX: Duration = Duration::from_hours(1);
/// Time after the last step, unless the scenario has a duration.
const AFTERMATH: Duration = Duration::from_secs(8);
const STEPS_MAX: usize = 200;
const REGIONS_MAX: usize = 8;
/// The number of nodes of a witness in a [`Shape`]: it is a target only as a whole, and has no API.
pub(crate) const WITNESS: u64 = 0;
pub(crate) const DEFAULT_REGIONS: [&str; 3] = ["us-east-1", "us-west-2", "eu-west-1"];
const AWS_IDENTITY_HOME: &str = "us-east-1";

/// A mistake in a scenario.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {mistake}")]
pub(crate) struct ScenarioError {
    pub(crate) line: usize,
    pub(crate) mistake: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    description: String,
    regions: Option<Spanned<Vec<Region>>>,
    duration: Option<Spanned<DurationArgument>>,
    #[serde(default)]
    like_aws: bool,
    probe: Option<Job>,
    check: Option<Job>,
    #[serde(default)]
    steps: Vec<StepEntry>,
    #[serde(default)]
    limits: Limits,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StepEntry {
    at: Spanned<DurationArgument>,
    fault: Option<Spanned<Fault>>,
    promote: Option<Spanned<Promotion>>,
    fail_back: Option<Spanned<Region>>,
    command: Option<Spanned<Vec<String>>>,
    restart: Option<Spanned<bool>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Promotion {
    region: Region,
    from: Region,
}

/// The task of a step.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Fault(Fault),
    Failover(Failover),
    Command(Vec<String>),
    /// Stops the application, and starts it again.
    Restart,
}

/// An action at a time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ScenarioStep {
    pub(crate) at: Duration,
    pub(crate) action: Action,
    pub(crate) line: usize,
}

/// A valid scenario.
#[derive(Debug)]
pub(crate) struct Scenario {
    pub(crate) description: String,
    /// The Regions that the file names, after their line.
    pub(crate) regions: Option<(usize, Vec<Region>)>,
    /// True if new grants need their tokens for a moment, and IAM lives in us-east-1.
    pub(crate) like_aws: bool,
    pub(crate) probe: Option<Job>,
    pub(crate) check: Option<Job>,
    pub(crate) duration: Duration,
    /// In the order of their times.
    pub(crate) steps: Vec<ScenarioStep>,
    pub(crate) limits: Limits,
}

/// The Regions of a cluster, each with the number of its highest node.
pub(crate) type Shape = Vec<(Region, u64)>;

impl Scenario {
    pub(crate) fn parse(text: &str) -> Result<Self, ScenarioError> {
        let line = |span: Range<usize>| {
            text.bytes().take(span.start).filter(|it| *it == b'\n').count() + 1
        };
        let file: File = toml::from_str(text).map_err(|error| ScenarioError {
            line: error.span().map_or(1, line),
            mistake: error.message().trim_end().replace('\n', ": "),
        })?;
        require((1..=STEPS_MAX).contains(&file.steps.len()), 1, || {
            format!("a scenario needs 1 to {STEPS_MAX} [[steps]]")
        })?;
        let mut steps =
            file.steps.into_iter().map(|it| it.into_step(line)).collect::<Result<Vec<_>, _>>()?;
        steps.sort_by_key(|step| step.at);
        let last_end = steps.iter().map(ScenarioStep::end).max().unwrap_or_default();
        let duration = match file.duration {
            Some(given) => {
                let is_possible = (last_end..=DURATION_MAX).contains(&given.get_ref().0);
                require(is_possible, line(given.span()), || {
                    format!(
                        "the duration must be between {} (when the last step ends) and 1h",
                        DurationArgument(last_end)
                    )
                })?;
                given.into_inner().0
            }
            None => last_end + AFTERMATH,
        };
        let regions = file.regions.map(|it| (line(it.span()), it.into_inner()));
        if let Some((line, regions)) = &regions {
            check_regions(*line, regions)?;
        }
        let File { description, like_aws, probe, check, limits, .. } = file;
        Ok(Self { description, regions, like_aws, probe, check, duration, steps, limits })
    }

    /// Returns the Regions of a cluster that is started for this scenario.
    pub(crate) fn own_regions(&self) -> Vec<Region> {
        let default = || DEFAULT_REGIONS.iter().filter_map(|it| it.parse().ok()).collect();
        self.regions.clone().map_or_else(default, |(_, regions)| regions)
    }

    /// Returns the identity home of a cluster that is started for this scenario, if it matters.
    pub(crate) fn identity_home(&self, regions: &[Region]) -> Option<Region> {
        let targets: Vec<Target> = self.steps.iter().flat_map(|it| it.action.targets()).collect();
        // On AWS, the outage of any other Region leaves IAM working.
        let rank = |region: &&Region| {
            (region.as_str() != AWS_IDENTITY_HOME, targets.iter().any(|it| it.region == **region))
        };
        regions.iter().min_by_key(rank).filter(|_| self.like_aws).cloned()
    }

    /// Checks that a cluster has all targets. Returns the Regions that are probed.
    pub(crate) fn fit(&self, shape: &Shape) -> Result<Vec<Region>, ScenarioError> {
        let find = |region: &Region, line| {
            let found = shape.iter().find(|(known, _)| known == region).map(|(_, nodes)| *nodes);
            found.ok_or_else(|| {
                let known: Vec<&str> = shape.iter().map(|(known, _)| known.as_str()).collect();
                ScenarioError {
                    line,
                    mistake: format!("{region} is not one of the Regions {}", known.join(", ")),
                }
            })
        };
        for step in &self.steps {
            for target in step.action.targets() {
                let nodes = find(&target.region, step.line)?;
                let exists =
                    !matches!(target.nodes, Nodes::One(id) if !(1..=nodes).contains(&id.0));
                require(exists, step.line, || format!("there is no node {target}"))?;
            }
        }
        let Some((line, regions)) = &self.regions else {
            let all = shape
                .iter()
                .filter(|(_, nodes)| *nodes != WITNESS)
                .map(|(region, _)| region.clone());
            return Ok(all.filter(|it| it.aws_partition() == shape[0].0.aws_partition()).collect());
        };
        regions.iter().try_for_each(|region| find(region, *line).map(drop))?;
        Ok(regions.clone())
    }
}

impl StepEntry {
    fn into_step(
        self,
        line: impl Fn(Range<usize>) -> usize,
    ) -> Result<ScenarioStep, ScenarioError> {
        let promote =
            |Promotion { region, from }| Action::Failover(Failover::Promote { region, from });
        let fail_back = |to| Action::Failover(Failover::FailBack { to });
        let given = [
            self.fault.map(|it| (it.span(), Action::Fault(it.into_inner()))),
            self.promote.map(|it| (it.span(), promote(it.into_inner()))),
            self.fail_back.map(|it| (it.span(), fail_back(it.into_inner()))),
            self.command.map(|it| (it.span(), Action::Command(it.into_inner()))),
            self.restart.filter(|it| *it.get_ref()).map(|it| (it.span(), Action::Restart)),
        ];
        let given: Vec<_> = given.into_iter().flatten().collect();
        let Ok([(span, action)]) = <[_; 1]>::try_from(given) else {
            let mistake =
                "a step needs exactly one of fault, promote, fail_back, command and restart"
                    .to_owned();
            return Err(ScenarioError { line: line(self.at.span()), mistake });
        };
        let step = ScenarioStep { at: self.at.into_inner().0, action, line: line(span) };
        step.action.check().map_err(|mistake| ScenarioError { line: step.line, mistake })?;
        require(step.end() <= DURATION_MAX, step.line, || "steps must end within 1h".to_owned())?;
        Ok(step)
    }
}

impl ScenarioStep {
    fn end(&self) -> Duration {
        match &self.action {
            Action::Fault(fault) => self.at + fault.duration.0,
            Action::Failover(_) | Action::Command(_) | Action::Restart => self.at,
        }
    }
}

impl Action {
    fn check(&self) -> Result<(), String> {
        match self {
            Self::Fault(fault) => fault.check().map_err(|mistake| mistake.to_string()),
            Self::Failover(Failover::Promote { region, from }) if region == from => {
                Err(format!("{region} cannot take over from itself"))
            }
            Self::Command(words) if words.is_empty() => Err("the command is empty".to_owned()),
            Self::Failover(_) | Self::Command(_) | Self::Restart => Ok(()),
        }
    }

    fn targets(&self) -> Vec<Target> {
        let whole = |region: &Region| Target { region: region.clone(), nodes: Nodes::All };
        match self {
            Self::Fault(fault) => fault.targets().cloned().collect(),
            Self::Failover(Failover::Promote { region, from }) => vec![whole(region), whole(from)],
            Self::Failover(Failover::FailBack { to }) => vec![whole(to)],
            Self::Command(_) | Self::Restart => Vec::new(),
        }
    }
}

pub(crate) fn check_regions(line: usize, regions: &[Region]) -> Result<(), ScenarioError> {
    let different = regions.iter().collect::<BTreeSet<_>>().len();
    require(different == regions.len() && (1..=REGIONS_MAX).contains(&different), line, || {
        format!("a scenario needs 1 to {REGIONS_MAX} different Regions")
    })?;
    let has_one_partition =
        regions.iter().all(|it| it.aws_partition() == regions[0].aws_partition());
    require(has_one_partition, line, || "the Regions must all be in the same partition".to_owned())
}

fn require(
    holds: bool,
    line: usize,
    mistake: impl FnOnce() -> String,
) -> Result<(), ScenarioError> {
    if holds { Ok(()) } else { Err(ScenarioError { line, mistake: mistake() }) }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn check(text: &str) -> Result<Scenario, ScenarioError> {
        let scenario = Scenario::parse(text)?;
        scenario.fit(&scenario.own_regions().into_iter().map(|it| (it, 3)).collect())?;
        Ok(scenario)
    }

    #[test]
    fn a_mistake_in_a_step_has_its_line() {
        for (action, expected) in [
            ("fault = { kind = 'explode' }", "unknown variant `explode`"),
            ("fault = { kind = 'stop' }", "stop needs `target`"),
            (
                "fault = { kind = 'stop', target = 'moon' }",
                "\"moon\" must be a Region, node or leader",
            ),
            ("fault = { kind = 'stop', target = 'eu-north-1' }", "eu-north-1 is not one of"),
            ("fault = { kind = 'stop', target = 'us-east-1/4' }", "no node us-east-1/4"),
            ("fault = { kind = 'hang', for = '5 weeks' }", "a number and a unit"),
            ("fault = { kind = 'hang', for = 5 }", "expected a string"),
            ("fault = { kind = 'hang', for = '2h' }", "within 1h"),
            ("fault = { kind = 'hang', fore = '5s' }", "unknown field `fore`"),
            ("promote = { region = 'us-east-1', from = 'us-east-1' }", "from itself"),
            ("fail_back = 'sa-east-1'", "sa-east-1 is not one of"),
            ("command = []", "is empty"),
            ("command = 'docker kill x'", "expected a sequence"),
            ("fault = {", "invalid inline table"),
        ] {
            let text = format!("description = 'é'\r\n[[steps]]\r\nat = '1s'\r\n{action}\r\n");
            let ScenarioError { line, mistake } = check(&text).expect_err(action);
            assert!(line == 4 && mistake.contains(expected), "{action}: {line}: {mistake}");
        }
    }

    #[test]
    fn other_mistakes_have_their_lines() {
        const STEP: &str = "[[steps]]\nat = '5s'\nfault = { kind = 'hang', for = '5s' }\n";
        for (text, expected) in [
            (String::new(), "line 1: a scenario needs 1 to"),
            ("\n[[steps]]\nat = '1s'".to_owned(), "line 3: a step needs exactly one of"),
            (format!("{STEP}command = ['true']"), "line 2: a step needs exactly one of"),
            (format!("\nduration = '9s'\n{STEP}"), "line 2: the duration must be between 10s"),
            (format!("regions = []\n{STEP}"), "line 1: a scenario needs 1 to 8"),
            (format!("regions = ['us-east-1', 'cn-north-1']\n{STEP}"), "line 1: the Regions"),
            (format!("{STEP}[limits]\napplication = '3'"), "line 5: \"3\" must be a number"),
            (format!("{STEP}[limits]\nfailures = '5'"), "line 5: \"5\" must be a percentage"),
            (format!("\nprobe = ''\n{STEP}"), "line 2: the command is empty"),
            (format!("{STEP}[limits.any_region]\nreads = '3s'"), "line 5: unknown field"),
        ] {
            let mistake = check(&text).expect_err(&text).to_string();
            assert!(mistake.starts_with(expected), "{text}: {mistake}");
        }
    }

    #[test]
    fn steps_are_sorted_and_a_fault_may_be_a_table() {
        let text = "[[steps]]\nat = '9s'\ncommand = ['true']\n\
                    [[steps]]\nat = '1s'\n[steps.fault]\nkind = 'hang'\nfor = '20s'";
        let scenario = check(text).unwrap();
        assert!(matches!(scenario.steps[0].action, Action::Fault(_)));
        assert_eq!(scenario.duration, Duration::from_secs(21) + AFTERMATH);
    }
}
