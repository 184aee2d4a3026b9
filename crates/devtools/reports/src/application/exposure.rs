//! Which of the application's operations and keys the faults have tested.

use std::collections::BTreeSet;

use super::Analysis;
use super::requests::Seen;
use crate::report::{StepKind, StepRun};

/// What the faults of a run have tested.
pub struct Exposure<'a> {
    /// True if a fault has tested any operation.
    pub is_tested: bool,
    /// True if the application had used a key where a fault was to come.
    pub is_dependent: bool,
    /// The operations that no fault has tested.
    pub operations: Vec<&'a str>,
    /// The same for keys.
    pub keys: Vec<&'a str>,
}

impl<'a> Analysis<'a> {
    /// A fault tests what the application sends into it, and what it used to send there and sends
    /// elsewhere meanwhile.
    #[must_use]
    pub fn exposure(&self, steps: &[&StepRun]) -> Exposure<'a> {
        let names = |name: fn(&Seen<'a>) -> Option<&'a str>| {
            let mut tested = BTreeSet::new();
            for step in steps {
                // What a command breaks may stay broken.
                let to_ms = if step.kind == StepKind::Command { u64::MAX } else { step.to_ms };
                let in_reach = self.between(0, to_ms).filter(|seen| is_in_reach(step, seen));
                let in_reach: BTreeSet<_> = in_reach.filter_map(name).collect();
                let during = self.between(step.from_ms, to_ms).filter_map(name);
                tested.extend(during.filter(|it| in_reach.contains(it)));
            }
            let all: BTreeSet<_> = self.requests.iter().filter_map(name).collect();
            (!tested.is_empty(), all.difference(&tested).copied().collect())
        };
        let (is_tested, operations) = names(|seen| Some(&seen.kind.operation));
        let depends_on = |step: &&StepRun| {
            self.between(0, step.from_ms).any(|seen| !seen.is_read() && is_in_reach(step, seen))
        };
        let is_dependent = steps.iter().any(depends_on);
        Exposure { is_tested, is_dependent, operations, keys: names(|seen| seen.key).1 }
    }
}

/// Returns whether a step affects requests like this one while it lasts.
fn is_in_reach(step: &StepRun, seen: &Seen<'_>) -> bool {
    let Some(fault) = &step.fault else { return step.kind == StepKind::Command };
    let mut targets = fault.targets().peekable();
    let is_named = |name: &String| name.eq_ignore_ascii_case(&seen.kind.operation);
    (targets.peek().is_none() || targets.any(|it| it.region.as_str() == seen.kind.region))
        && (fault.operations.is_empty() || fault.operations.iter().any(is_named))
}
