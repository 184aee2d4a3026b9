//! What happened to the application of a user, judged by its requests.
//!
//! [`requests`] has what the gateway saw, and `habits` what was normal before the faults.
//! `operation` finds the outages, `mistakes` explains them, and `doubts` says what remains open.

mod doubts;
mod habits;
mod mistakes;
mod operation;
pub mod requests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meridian_faults::traffic::Work;
use serde::Serialize;

use self::habits::PAUSE_MARGIN_MS;
pub use self::mistakes::{Mistake, Pattern};
pub use self::operation::Times;
use self::operation::{Operation, Outage};
use self::requests::{Requests, Seen};
use crate::report::seconds;
use crate::tally::Tally;

/// Time before the end of a run in which an operation need not recover.
pub const LAST_MOMENTS_MS: u64 = 2_000;

/// The longest outage of one operation.
#[derive(Clone, Debug, Serialize)]
pub struct OperationRto {
    /// The name of the operation.
    pub operation: String,
    /// The kind of work that it does.
    pub work: Work,
    /// The key that was affected, if the application uses several with this operation.
    pub key: Option<String>,
    /// The start of the outage.
    pub from_ms: u64,
    /// Its length.
    pub ms: u64,
    /// False if it lasted until the end of the run.
    pub has_ended: bool,
    /// For how long the operation had been down when the run ended.
    pub down_at_end_ms: u64,
    /// Number of successes in the whole run.
    pub successes: u64,
    /// Number of refusals.
    pub refusals: u64,
    /// Number of failures.
    pub failures: u64,
}

impl OperationRto {
    /// Returns the name of the operation, with the key if only that one was affected.
    #[must_use]
    pub fn subject(&self) -> String {
        let Self { operation, key, .. } = self;
        key.as_ref().map_or_else(|| operation.clone(), |key| format!("{operation} with {key}"))
    }

    /// Returns whether the operation was still down at the end.
    #[must_use]
    pub const fn has_not_recovered(&self) -> bool {
        self.down_at_end_ms > LAST_MOMENTS_MS
    }
}

impl fmt::Display for OperationRto {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.has_not_recovered() && !self.has_ended { "≥ " } else { "" };
        f.pad(&format!("{bound}{}", seconds(self.ms)))
    }
}

/// An operation with its outages.
struct Measured<'a> {
    operation: Operation<'a>,
    longest: Outage<'a>,
    /// The longest outage that lasted until the end.
    lasting: Option<Outage<'a>>,
}

/// The application's operations.
pub struct Analysis<'a> {
    requests: Vec<Seen<'a>>,
    /// The one with the longest outage comes first.
    operations: Vec<Measured<'a>>,
}

impl<'a> Analysis<'a> {
    /// Measures the requests to one Region, or to all with `None`. `steps_ms` has the start of
    /// each step.
    #[must_use]
    pub fn new(
        requests: &'a Requests,
        times: Times,
        steps_ms: &[u64],
        region: Option<&str>,
    ) -> Self {
        let mut requests = requests.in_order();
        requests.retain(|seen| {
            seen.burst.began_ms < times.end_ms && region.is_none_or(|it| seen.kind.region == it)
        });
        let mut by_name: BTreeMap<(&str, Work), Vec<Seen<'_>>> = BTreeMap::new();
        for seen in &requests {
            by_name.entry((&seen.kind.operation, seen.kind.work)).or_default().push(*seen);
        }
        let operations: Vec<_> =
            by_name.into_values().map(|it| Operation::new(it, times)).collect();
        let errors = operations.iter().flat_map(|operation| {
            operation.requests.iter().filter(|seen| operation.is_error(seen))
        });
        let troubles: BTreeSet<u64> =
            errors.map(|seen| seen.burst.began_ms).chain(steps_ms.iter().copied()).collect();
        let outages: Vec<Vec<Outage<'a>>> = operations.iter().map(Operation::outages).collect();
        // An application that is stuck in one operation can't call the others.
        let is_explained = |silence: &Outage<'_>| {
            outages.iter().flatten().any(|outage| {
                outage.from_ms <= silence.from_ms + PAUSE_MARGIN_MS
                    && outage.to_ms + PAUSE_MARGIN_MS >= silence.to_ms
                    && outage.ms() >= PAUSE_MARGIN_MS
            })
        };
        let measure = |(operation, own): (Operation<'a>, &Vec<Outage<'a>>)| {
            let mut silences = operation.silences(&troubles);
            // In a single Region, silence only means that the application has moved on.
            silences.retain(|silence| region.is_none() && !is_explained(silence));
            let all = || own.iter().chain(&silences).copied();
            let longest = all().max_by_key(Outage::ms)?;
            let lasting = all().filter(|it| !it.has_ended).max_by_key(Outage::ms);
            Some(Measured { operation, longest, lasting })
        };
        let mut operations: Vec<_> =
            operations.into_iter().zip(&outages).filter_map(measure).collect();
        operations.sort_by_key(|measured| std::cmp::Reverse(measured.longest.ms()));
        Self { requests, operations }
    }

    /// Returns the RTO of each operation, the longest first.
    #[must_use]
    pub fn rto(&self) -> Vec<OperationRto> {
        let rto = |Measured { operation, longest, lasting }: &Measured<'_>| {
            let Tally { successes, refusals, failures, .. } = operation.total();
            OperationRto {
                operation: operation.name.to_owned(),
                work: operation.work,
                key: longest.key.map(str::to_owned),
                from_ms: longest.from_ms,
                ms: longest.ms(),
                has_ended: longest.has_ended,
                down_at_end_ms: lasting.map_or(0, |outage| outage.ms()),
                successes,
                refusals,
                failures,
            }
        };
        self.operations.iter().map(rto).collect()
    }

    /// Returns the known mistakes behind outages that were longer than `tolerated_ms`, or that
    /// never ended. Each kind of mistake is listed once.
    #[must_use]
    pub fn mistakes(&self, tolerated_ms: u64) -> Vec<Mistake> {
        let mut found: Vec<Mistake> = Vec::new();
        for Measured { operation, longest, lasting } in &self.operations {
            let too_long = Some(*longest).filter(|outage| outage.ms() > tolerated_ms);
            let outage = too_long.or(lasting.filter(|outage| outage.ms() > LAST_MOMENTS_MS));
            let mistake = outage.and_then(|it| mistakes::diagnose(operation, it, &self.requests));
            let mistake = mistake.filter(|new| found.iter().all(|it| it.pattern != new.pattern));
            found.extend(mistake);
        }
        found
    }

    /// Returns what the requests leave open, and what therefore weakens a passed run.
    #[must_use]
    pub fn doubts(&self) -> Vec<String> {
        let doubt = |it: &Measured<'_>| doubts::about(&it.operation, it.longest.ms());
        self.operations.iter().filter_map(doubt).collect()
    }

    /// Returns whether a request was under way at some time between these two.
    #[must_use]
    pub fn has_request_between(&self, from_ms: u64, to_ms: u64) -> bool {
        self.between(from_ms, to_ms).next().is_some()
    }

    /// Returns the number of changes of one kind that a Region acknowledged between two times.
    #[must_use]
    pub fn changes_between(&self, work: Work, region: &str, from_ms: u64, to_ms: u64) -> u64 {
        let is_change = |seen: &&Seen<'_>| {
            let is_read = ["Get", "List", "Simulate"].map(|it| seen.kind.operation.starts_with(it));
            seen.is_success()
                && (seen.kind.work, seen.kind.region.as_str()) == (work, region)
                && !is_read.contains(&true)
        };
        self.between(from_ms, to_ms).filter(is_change).map(|seen| seen.burst.count).sum()
    }

    fn between(&self, from_ms: u64, to_ms: u64) -> impl Iterator<Item = &Seen<'a>> {
        let overlaps =
            move |it: &&Seen<'a>| it.burst.last_end_ms() >= from_ms && it.burst.began_ms <= to_ms;
        self.requests.iter().filter(overlaps)
    }
}
