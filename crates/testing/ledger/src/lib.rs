//! The record that a test keeps of its own calls, and the check of that record. The simulation of
//! a Raft group and the robustness test on real processes both use it.
//!
//! A *subject* is anything that has one value at a time, such as the state of a key or the target
//! of an alias. A test records every change of a subject and every value that it reads. The check
//! then looks for reads that no single history can explain: an acknowledged change was missing, a
//! refused one took effect, or an old value came back.
//!
//! The check uses only the test's own clock, and nothing that the service says about itself.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The value of every subject before its first change.
pub const ABSENT: &str = "absent";

/// The time from a request to its response, counted from the start of the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// When the request was sent.
    pub from: Duration,
    /// When the response arrived, or the caller gave up.
    pub to: Duration,
}

/// What the caller learned about a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The change took effect before the response.
    Acknowledged,
    /// The change must never take effect.
    Refused,
    /// The change may take effect at any later time, or never.
    Unknown,
}

/// An attempt to give a subject a value. The check is strongest if each value is written once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The new value.
    pub value: String,
    /// The time of the call.
    pub span: Span,
    /// The result of the call.
    pub outcome: Outcome,
}

/// A value that a node has returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// The value.
    pub value: String,
    /// The time of the call.
    pub span: Span,
    /// The node that was asked, for the report.
    pub node: String,
    /// How old the value may be. Zero for a linearizable read.
    pub staleness: Duration,
}

/// A read that no single history explains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The subject that was read.
    pub subject: String,
    /// The read.
    pub read: Read,
    /// Why its value is wrong.
    pub cause: Cause,
}

/// The reason why the value of a read is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No call could have written the value by then.
    NeverWritten,
    /// Another value had replaced it.
    Replaced {
        /// The newer value.
        by: String,
        /// When the newer value was acknowledged or read.
        at: Duration,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Read { value, span, node, .. } = &self.read;
        write!(f, "at {:.3?}, {node} said that {} is {value}, but ", span.to, self.subject)?;
        match &self.cause {
            Cause::NeverWritten => write!(f, "no accepted call had written that"),
            Cause::Replaced { by, at } => write!(f, "it had become {by} by {at:.3?}"),
        }
    }
}

/// All calls of a test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    subjects: BTreeMap<String, Calls>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Calls {
    changes: Vec<Change>,
    reads: Vec<Read>,
}

impl Ledger {
    /// Records an attempt to change `subject`.
    pub fn add_change(&mut self, subject: &str, change: Change) {
        self.subjects.entry(subject.to_owned()).or_default().changes.push(change);
    }

    /// Records a read of `subject`.
    pub fn add_read(&mut self, subject: &str, read: Read) {
        self.subjects.entry(subject.to_owned()).or_default().reads.push(read);
    }

    /// Returns the number of changes with this outcome.
    #[must_use]
    pub fn changes(&self, outcome: Outcome) -> usize {
        let changes = self.subjects.values().flat_map(|calls| &calls.changes);
        changes.filter(|change| change.outcome == outcome).count()
    }

    /// Returns the number of reads.
    #[must_use]
    pub fn reads(&self) -> usize {
        self.subjects.values().map(|calls| calls.reads.len()).sum()
    }

    /// Returns the first wrong read of each subject, in the order of time. Call it only when every
    /// call has been recorded.
    #[must_use]
    pub fn violations(&self) -> Vec<Violation> {
        let first_violation = |(subject, calls): (&String, &Calls)| {
            let (read, cause) = calls.first_wrong_read()?;
            Some(Violation { subject: subject.clone(), read: read.clone(), cause })
        };
        let mut violations: Vec<_> = self.subjects.iter().filter_map(first_violation).collect();
        violations.sort_by_key(|violation| violation.read.span.to);
        violations
    }
}

impl Read {
    /// Returns the period in which the value must have been current at some moment.
    fn period(&self) -> Span {
        Span { from: self.span.from.saturating_sub(self.staleness), to: self.span.to }
    }
}

impl Calls {
    fn first_wrong_read(&self) -> Option<(&Read, Cause)> {
        let wrong = self.reads.iter().filter_map(|read| Some((read, self.judge(read)?)));
        wrong.min_by_key(|(read, _)| read.span.to)
    }

    fn judge(&self, read: &Read) -> Option<Cause> {
        let was_sent = |change: &Change| change.span.from <= read.span.to;
        if read.value != ABSENT && !self.writes_of(&read.value).any(was_sent) {
            return Some(Cause::NeverWritten);
        }
        let written_by = self.written_by(&read.value);
        let lies_between = |span: &Span| written_by <= span.from && span.to < read.period().from;
        self.sightings()
            .find(|(value, span)| *value != read.value && lies_between(span))
            .map(|(value, span)| Cause::Replaced { by: value.to_owned(), at: span.to })
    }

    /// Returns the calls that may have written `value`.
    fn writes_of<'a>(&'a self, value: &'a str) -> impl Iterator<Item = &'a Change> {
        let writes = self.changes.iter().filter(move |change| change.value == value);
        writes.filter(|change| change.outcome != Outcome::Refused)
    }

    /// Returns a time after which no call can write `value` any more.
    fn written_by(&self, value: &str) -> Duration {
        let end = |change: &Change| match change.outcome {
            Outcome::Acknowledged => change.span.to.saturating_add(Duration::from_nanos(1)),
            Outcome::Unknown | Outcome::Refused => Duration::MAX,
        };
        let last_end = self.writes_of(value).map(end).max().unwrap_or(Duration::ZERO);
        if value == ABSENT || self.writes_of(value).count() > 1 {
            return last_end;
        }
        // A read shows that the only call with this value has taken effect.
        let reads = self.reads.iter().filter(|read| read.value == value);
        let read_ends = reads.map(|read| read.span.to.saturating_add(Duration::from_nanos(1)));
        read_ends.fold(last_end, Duration::min)
    }

    /// Returns values with periods in which they are known to have been current.
    fn sightings(&self) -> impl Iterator<Item = (&str, Span)> {
        let changes = self.changes.iter().filter(|change| change.outcome == Outcome::Acknowledged);
        let changes = changes.map(|change| (change.value.as_str(), change.span));
        changes.chain(self.reads.iter().map(|read| (read.value.as_str(), read.period())))
    }
}

#[cfg(test)]
mod tests;
