//! Checks of a history. They must succeed after any fault.

use std::fmt;
use std::time::Duration;

use serde::Serialize;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::Action as Event;
use todc_utils::specifications::Specification;

use crate::history::{Access, Action, History, Span};

/// Time for which a node that is cut off keeps serving: the default of `max_staleness_ms`.
pub const MAX_STALENESS: Duration = Duration::from_secs(1);

/// The value of a register before the first write.
pub const INITIAL: u64 = 0;

/// Maximum number of violations that a check keeps.
const VIOLATIONS_MAX: usize = 20;

/// The result of a check, or of a whole run. The worse one is the greater one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It is known to be fine.
    Passed,
    /// The observations allow two readings.
    Inconclusive,
    /// It is known to be wrong.
    Failed,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Passed => "Passed",
            Self::Inconclusive => "Inconclusive",
            Self::Failed => "Failed",
        })
    }
}

/// A statement about a run.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    /// The statement.
    pub name: String,
    /// The observations that it is based on.
    pub evidence: String,
    /// The reasons why it is not true, one sentence for each.
    pub violations: Vec<String>,
    /// The reasons why it may not be true.
    pub doubts: Vec<Doubt>,
    /// True if it is about the user's application, and not about the cluster.
    pub is_about_application: bool,
}

/// An observation that allows two readings.
#[derive(Clone, Debug, Serialize)]
pub struct Doubt {
    /// The observation.
    pub finding: String,
    /// What would settle it.
    pub advice: &'static str,
}

impl Doubt {
    /// Returns a doubt.
    pub fn new(finding: impl Into<String>, advice: &'static str) -> Self {
        Self { finding: finding.into(), advice }
    }
}

impl Check {
    /// Returns a check with the first violations.
    pub fn new(
        name: impl Into<String>,
        evidence: impl Into<String>,
        violations: impl IntoIterator<Item = String>,
    ) -> Self {
        let mut all = violations.into_iter().fuse();
        let mut violations: Vec<String> = all.by_ref().take(VIOLATIONS_MAX).collect();
        let more = all.count();
        if more > 0 {
            violations.push(format!("and {more} more"));
        }
        let (name, evidence) = (name.into(), evidence.into());
        Self { name, evidence, violations, doubts: Vec::new(), is_about_application: false }
    }

    /// Returns the same check with the first of these doubts.
    #[must_use]
    pub fn with_doubts(mut self, doubts: impl IntoIterator<Item = Doubt>) -> Self {
        self.doubts.extend(doubts.into_iter().take(VIOLATIONS_MAX));
        self
    }

    /// Returns the same check with doubts in place of its violations.
    #[must_use]
    pub fn only_doubting(mut self, advice: &'static str) -> Self {
        let violations = std::mem::take(&mut self.violations);
        self.with_doubts(violations.into_iter().map(|finding| Doubt { finding, advice }))
    }

    /// Returns the same check as one about the user's application.
    #[must_use]
    pub fn about_application(self) -> Self {
        Self { is_about_application: true, ..self }
    }

    /// Returns its result.
    #[must_use]
    pub const fn verdict(&self) -> Verdict {
        match (self.violations.is_empty(), self.doubts.is_empty()) {
            (false, _) => Verdict::Failed,
            (true, false) => Verdict::Inconclusive,
            (true, true) => Verdict::Passed,
        }
    }
}

/// Returns the checks of the requests in a history.
#[must_use]
pub fn of_history(history: &History) -> Vec<Check> {
    vec![
        ciphertexts_decrypt(history),
        revocations_hold(history),
        reads_see_changes(history),
        nothing_valid_is_refused(history),
    ]
}

fn ciphertexts_decrypt(history: &History) -> Check {
    let evidence = format!("{} ciphertexts", history.messages.len());
    Check::new("Every ciphertext decrypts", evidence, history.undecrypted.clone())
}

fn revocations_hold(history: &History) -> Check {
    let mut violations = Vec::new();
    for (key_id, disabled) in &history.disabled {
        let last_use = history.uses.get(key_id).and_then(|uses| uses.iter().max());
        let in_force_at = disabled.from + history.revocation_delay;
        if let Some(late) = last_use.filter(|used| **used > in_force_at) {
            violations.push(format!(
                "{key_id}, disabled at {:?}, was still used at {late:?}",
                disabled.from
            ));
        }
    }
    violations.extend(history.revived.iter().cloned());
    let evidence = format!(
        "{} disabled keys, {} deleted access keys",
        revocations(history),
        history.deleted_access_keys
    );
    Check::new("Revocations hold", evidence, violations)
}

fn reads_see_changes(history: &History) -> Check {
    let mut violations = Vec::new();
    for (key_id, accesses) in &history.registers {
        if !is_linearizable(accesses) {
            violations.push(format!(
                "the {} reads and writes of the description of {key_id} are not linearizable",
                accesses.len()
            ));
        }
    }
    let accesses: usize = history.registers.values().map(Vec::len).sum();
    let evidence = format!("{accesses} reads and writes");
    Check::new("Reads in a Region see its acknowledged changes", evidence, violations)
}

fn nothing_valid_is_refused(history: &History) -> Check {
    let violations =
        history.refusals.iter().map(|refusal| format!("refused for no valid reason: {refusal}"));
    Check::new("No valid request is refused", format!("{} responses", history.answered), violations)
}

/// Checks that a Region does not act as the primary after another one has taken over. In the
/// `excused` periods, a primary was replaced by force and cannot know it yet.
#[must_use]
pub fn one_primary(claims: &[Claim], excused: &[Span]) -> Check {
    let mut by_acknowledgement: Vec<&Claim> = claims.iter().collect();
    by_acknowledgement.sort_by_key(|(_, request)| request.to);
    let stretches = stretches_between(&by_acknowledgement, excused);
    let violations = stretches.into_iter().filter_map(split_brain);
    let mut evidence = format!("{} responses", claims.len());
    if !excused.is_empty() {
        evidence += ", not counting those around a failover step";
    }
    Check::new("Only one primary acknowledges", evidence, violations)
}

/// A Region, and a request that it acknowledged although only the primary may.
pub type Claim = (String, Span);

/// Splits the claims wherever one overlaps an excused period, and leaves that one out. The primary
/// may change freely between two stretches.
fn stretches_between<'a>(claims: &'a [&'a Claim], excused: &[Span]) -> Vec<&'a [&'a Claim]> {
    let overlaps = |one: &Span, other: &Span| one.from <= other.to && other.from <= one.to;
    claims.split(|(_, request)| excused.iter().any(|period| overlaps(request, period))).collect()
}

/// Describes the violation in one stretch, if it has one.
///
/// The primary may move once. The first Region violates the rule only by acknowledging a request
/// that was sent after the second one had acknowledged, since overlapping requests have no order.
fn split_brain(claims: &[&Claim]) -> Option<String> {
    let (former, _) = claims.first()?;
    let (successor, takeover) = claims.iter().find(|(region, _)| region != former)?;
    let (_, late) =
        claims.iter().find(|(region, request)| region == former && request.from > takeover.to)?;
    Some(format!(
        "{former} was still the primary at {:.1?}, after {successor} had taken over",
        late.from
    ))
}

/// Returns whether there is an order of all accesses that agrees with their times and in which each
/// read returns the last written value (Herlihy and Wing, "Linearizability: a correctness condition
/// for concurrent objects", 1990).
#[must_use]
pub fn is_linearizable(accesses: &[Access]) -> bool {
    let mut events = Vec::new();
    for (number, access) in accesses.iter().enumerate() {
        if let Some(answered) = effective_by(access, accesses) {
            events.push((access.asked, number, Event::Call(access.action)));
            events.push((answered, number, Event::Response(access.action)));
        }
    }
    // At the same time, calls come first, so that the accesses count as concurrent.
    events.sort_by_key(|(at, _, event)| (*at, matches!(event, Event::Response(_))));
    let events: Vec<_> = events.into_iter().map(|(_, number, event)| (number, event)).collect();
    events.is_empty()
        || WGLChecker::<Register>::is_linearizable(todc_utils::History::from_actions(events))
}

/// Returns the time by which an access has certainly taken effect; `None` if the check can ignore
/// the access. A write without a response took effect before its value was read. If the value was
/// never read, the write can be ignored.
fn effective_by(access: &Access, all: &[Access]) -> Option<Duration> {
    let Action::Write(written) = access.action else { return access.answered };
    let reads = || {
        all.iter()
            .filter(|other| other.action == Action::Read(written))
            .filter_map(|read| read.answered)
    };
    access.answered.or_else(|| reads().min())
}

struct Register;

impl Specification for Register {
    type State = u64;
    type Operation = Action;

    fn init() -> u64 {
        INITIAL
    }

    fn apply(action: &Action, value: &u64) -> (bool, u64) {
        match action {
            Action::Write(written) => (true, *written),
            Action::Read(read) => (read == value, *value),
        }
    }
}

/// Returns the number of keys that clients still tried to use after [`MAX_STALENESS`].
#[must_use]
pub fn revocations(history: &History) -> usize {
    history.disabled.values().filter(|disabled| disabled.to > disabled.from + MAX_STALENESS).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(history: &History) -> Vec<String> {
        of_history(history).into_iter().flat_map(|check| check.violations).collect()
    }

    #[test]
    fn a_former_primary_stops_unless_it_was_replaced_by_force() {
        let span = |from, to| Span { from: Duration::from_secs(from), to: Duration::from_secs(to) };
        for (claims, excused, holds) in [
            (&[("a", 0, 1)][..], None, true),
            (&[("a", 0, 1), ("a", 2, 5), ("b", 3, 4), ("b", 6, 7)], None, true),
            (&[("a", 0, 1), ("b", 3, 4), ("a", 5, 6)], None, false),
            (&[("a", 0, 1), ("b", 3, 4), ("a", 5, 6), ("b", 8, 9)], Some(span(2, 7)), true),
            (&[("b", 3, 4), ("a", 8, 9), ("b", 10, 11), ("a", 12, 13)], Some(span(2, 7)), false),
        ] {
            let claims: Vec<_> = claims
                .iter()
                .map(|&(region, from, to)| (region.to_owned(), span(from, to)))
                .collect();
            let check = one_primary(&claims, excused.as_slice());
            assert_eq!(check.violations.is_empty(), holds, "{claims:?}");
        }
    }

    /// Parses an access. `w1 0-2` writes 1 from second 0 to 2, `w2 1-` writes 2 without a response,
    /// `r1 3-4` reads 1.
    fn access(text: &str) -> Access {
        let (action, times) = text.split_once(' ').expect("an action and its times");
        let (kind, value) = action.split_at(1);
        let value = value.parse().expect("a number");
        let action = if kind == "w" { Action::Write(value) } else { Action::Read(value) };
        let (asked, answered) = times.split_once('-').expect("a span");
        let seconds = |text: &str| text.parse().map(Duration::from_secs);
        Access {
            action,
            asked: seconds(asked).expect("a number"),
            answered: seconds(answered).ok(),
        }
    }

    #[test]
    fn registers() {
        for (accesses, holds) in [
            ("", true),
            ("r0 0-1", true),
            ("r1 0-1", false),
            ("w1 0-1,r1 2-3", true),
            ("w1 0-1,r0 2-3", false), // stale
            ("w1 0-3,r0 1-2", true),
            ("w1 0-9,r1 1-2,r0 3-4", false), // an older value after a newer one
            ("w1 0-1,w2 2-3,r2 4-5,r1 6-7", false),
            ("w1 0-9,w2 0-9,r2 1-2,r1 3-4", true),
            ("w1 0-,r0 5-6,r1 7-8", true), // took effect long after the request
            ("w1 0-,r1 2-3,r0 4-5", false), // once read, it has taken effect
            ("w1 0-,w2 1-2,r2 3-4,r1 5-6", true), // the first write took effect last
            ("w1 0-,w2 1-2,r1 3-4,r2 5-6", false), // an overwritten value returns
            ("w1 0-,w2 0-,w3 0-,w4 0-,r0 9-9", true), // none of them ever took effect
        ] {
            let accesses: Vec<Access> =
                accesses.split(',').filter(|text| !text.is_empty()).map(access).collect();
            assert_eq!(is_linearizable(&accesses), holds, "{accesses:?}");
        }
    }

    #[test]
    fn uses_of_a_disabled_key() {
        let history = |used: u64, looked_until: u64| {
            let key_id = "key".to_owned();
            let at = Duration::from_millis;
            let disabled = Span { from: at(5_000), to: at(looked_until) };
            let uses = [(key_id.clone(), vec![at(4_000), at(used)])].into();
            History { uses, disabled: [(key_id, disabled)].into(), ..History::default() }
        };
        assert_eq!(violations(&history(4_999, 7_000)), [] as [&str; 0], "before the response");
        assert_eq!(violations(&history(5_001, 7_000)).len(), 1);
        assert_eq!(revocations(&history(5_900, 7_000)), 1);
        assert_eq!(revocations(&history(5_900, 5_950)), 0, "too short for a check");
    }
}
