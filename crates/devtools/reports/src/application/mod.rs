//! What happened to the application of a user, judged by its requests.
//!
//! [`requests`] has what the gateway saw, and `habits` what was normal before the faults.
//! `operation` finds what may have been outages, `certainty` those that can't have been anything
//! else, and `rates` a part of the application that has stopped. `mistakes` explains outages,
//! and `exposure` says what the faults have tested.

mod certainty;
mod exposure;
mod habits;
mod mistakes;
mod operation;
mod rates;
pub mod requests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use meridian_faults::traffic::Work;
use serde::Serialize;

pub use self::exposure::Exposure;
use self::habits::PAUSE_MARGIN_MS;
pub use self::mistakes::{Mistake, Pattern};
pub use self::operation::Times;
use self::operation::{Operation, Outage};
pub use self::rates::Slowdown;
use self::requests::{Requests, Seen};
use crate::report::seconds;
use crate::tally::Tally;

/// Time before the end of a run in which an operation need not recover.
pub const LAST_MOMENTS_MS: u64 = 2_000;

/// A stretch of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// Its start.
    pub from_ms: u64,
    /// Its end.
    pub to_ms: u64,
    /// False if it lasted until the end of the run.
    pub has_ended: bool,
}

impl Period {
    /// Returns its length.
    #[must_use]
    pub const fn ms(&self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms)
    }

    /// Returns whether it has a moment in common with another one.
    #[must_use]
    pub const fn overlaps(&self, other: &Self) -> bool {
        self.from_ms <= other.to_ms && other.from_ms <= self.to_ms
    }

    /// Returns whether it is an outage that the end of the run didn't merely cut short.
    #[must_use]
    pub const fn is_lasting(&self) -> bool {
        !self.has_ended && self.ms() > LAST_MOMENTS_MS
    }

    /// Returns its length as a text.
    #[must_use]
    pub fn length(&self) -> String {
        format!("{}{}", if self.is_lasting() { "≥ " } else { "" }, seconds(self.ms()))
    }
}

/// What the requests of one operation show.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The name of the operation.
    pub operation: String,
    /// The times in which the work that needs it was certainly down.
    pub certain: Vec<Period>,
    /// The times in which it may have been down, each with the operation's name and key.
    pub possible: Vec<(String, Period)>,
    /// The time and the number of requests that went wrong, and whose work was certainly not done.
    pub certain_losses: Vec<(u64, u64)>,
    /// The same for all requests that went wrong without a successful retry.
    pub possible_losses: Vec<(u64, u64)>,
    /// The number of successes.
    pub successes: u64,
    /// The times in which it succeeded less often than before the faults.
    pub slowdowns: Vec<Slowdown>,
    /// Keys that it kept asking for in vain, each with the error code.
    pub useless_keys: Vec<(String, String)>,
}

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
        subject(&self.operation, self.key.as_deref())
    }

    /// Returns the outage.
    #[must_use]
    pub const fn period(&self) -> Period {
        Period { from_ms: self.from_ms, to_ms: self.from_ms + self.ms, has_ended: self.has_ended }
    }
}

fn subject(operation: &str, key: Option<&str>) -> String {
    key.map_or_else(|| operation.to_owned(), |key| format!("{operation} with {key}"))
}

/// An operation with its outages.
struct Measured<'a> {
    operation: Operation<'a>,
    outages: Vec<Outage<'a>>,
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
            Some(Measured { operation, outages: all().collect(), longest, lasting })
        };
        let mut operations: Vec<_> =
            operations.into_iter().zip(&outages).filter_map(measure).collect();
        operations.sort_by_key(|measured| std::cmp::Reverse(measured.longest.ms()));
        Self { requests, operations }
    }

    /// Returns the RTO of each operation, the longest first.
    #[must_use]
    pub fn rto(&self) -> Vec<OperationRto> {
        let rto = |Measured { operation, longest, lasting, .. }: &Measured<'_>| {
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
        for Measured { operation, longest, lasting, .. } in &self.operations {
            let too_long = Some(*longest).filter(|outage| outage.ms() > tolerated_ms);
            let outage = too_long.or(lasting.filter(|outage| outage.ms() > LAST_MOMENTS_MS));
            let mistake = outage.and_then(|it| mistakes::diagnose(operation, it, &self.requests));
            let mistake = mistake.filter(|new| found.iter().all(|it| it.pattern != new.pattern));
            found.extend(mistake);
        }
        found
    }

    /// Returns what the requests of each operation show.
    #[must_use]
    pub fn evidence(&self) -> Vec<Evidence> {
        let context = certainty::Context::of(&self.requests);
        let evidence = |Measured { operation, outages, .. }: &Measured<'a>| {
            let certain = context.outages(operation);
            let loss = |seen: &Seen<'_>| (seen.burst.began_ms, seen.burst.count);
            let is_certain = |seen: &&Seen<'_>| {
                operation.is_error(seen) && contains(&certain, seen.burst.began_ms)
            };
            let named =
                |outage: &Outage<'_>| (subject(operation.name, outage.key), outage.period());
            Evidence {
                operation: operation.name.to_owned(),
                possible: outages.iter().map(named).collect(),
                certain_losses: operation.requests.iter().filter(is_certain).map(loss).collect(),
                possible_losses: operation.possible_losses().iter().map(loss).collect(),
                successes: operation.total().successes,
                slowdowns: rates::slowdowns(operation),
                useless_keys: operation.useless_keys(),
                certain,
            }
        };
        self.operations.iter().map(evidence).collect()
    }

    /// Returns the time of the last request if the application has been silent since for much
    /// longer than ever before.
    #[must_use]
    pub fn silent_since(&self, end_ms: u64) -> Option<u64> {
        let mut busy_until_ms = self.requests.first()?.burst.began_ms;
        let mut longest_pause_ms = 0;
        for Seen { burst, .. } in &self.requests {
            longest_pause_ms = longest_pause_ms.max(burst.began_ms.saturating_sub(busy_until_ms));
            busy_until_ms = busy_until_ms.max(burst.last_end_ms());
        }
        let expected_ms = busy_until_ms + longest_pause_ms * 3 / 2 + LAST_MOMENTS_MS;
        (expected_ms < end_ms).then_some(busy_until_ms)
    }

    /// Returns the aliases that the application has named.
    #[must_use]
    pub fn aliases(&self) -> BTreeSet<&'a str> {
        self.requests.iter().filter_map(|seen| seen.kind.key.alias.as_deref()).collect()
    }

    /// Returns the Regions in which a cryptographic operation has succeeded.
    #[must_use]
    pub fn working_regions(&self) -> BTreeSet<&'a str> {
        let has_worked =
            |seen: &&Seen<'a>| seen.is_success() && seen.kind.work == Work::Cryptography;
        self.requests.iter().filter(has_worked).map(|seen| seen.kind.region.as_str()).collect()
    }

    /// Returns whether the application has called an operation.
    #[must_use]
    pub fn has_called(&self, operation: &str) -> bool {
        self.operations.iter().any(|measured| measured.operation.name == operation)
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
            seen.is_success()
                && (seen.kind.work, seen.kind.region.as_str()) == (work, region)
                && !seen.is_read()
        };
        self.between(from_ms, to_ms).filter(is_change).map(|seen| seen.burst.count).sum()
    }

    fn between(&self, from_ms: u64, to_ms: u64) -> impl Iterator<Item = &Seen<'a>> {
        let overlaps =
            move |it: &&Seen<'a>| it.burst.last_end_ms() >= from_ms && it.burst.began_ms <= to_ms;
        self.requests.iter().filter(overlaps)
    }
}

/// Returns whether a time is in one of these periods, which are in order and don't overlap.
fn contains(periods: &[Period], at_ms: u64) -> bool {
    let next = periods.partition_point(|period| period.to_ms < at_ms);
    periods.get(next).is_some_and(|period| period.from_ms <= at_ms)
}
