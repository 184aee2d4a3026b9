//! What may have been outages of one operation.
//!
//! An outage lasts from a request that goes wrong until the operation succeeds again, in any Region.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use meridian_faults::traffic::{BURST_MS, Reply, RequestKind, Retry, Work};

use super::Period;
use super::habits::Habits;
use super::requests::Seen;
use crate::application::requests::tally;
use crate::tally::Tally;

/// Errors that follow each other within this time belong to one series.
const SERIES_GAP_MS: u64 = 2_000;
/// The same for failures in a Region that doesn't work in between.
const FAILURE_GAP_MS: u64 = 5_000;
/// The time within which an application that handles an error has retried it.
const RETRY_MS: u64 = 1_000;

/// The times that divide a run.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// The start of the first step.
    pub first_step_ms: u64,
    /// The end of the run.
    pub end_ms: u64,
}

/// A time in which an operation did not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outage<'a> {
    pub(super) from_ms: u64,
    pub(super) to_ms: u64,
    /// False if it lasted until the end of the run.
    pub(super) has_ended: bool,
    /// The key that was affected, if the application uses several with this operation.
    pub(super) key: Option<&'a str>,
}

impl Outage<'_> {
    pub(super) const fn ms(&self) -> u64 {
        self.period().ms()
    }

    pub(super) const fn period(&self) -> Period {
        Period { from_ms: self.from_ms, to_ms: self.to_ms, has_ended: self.has_ended }
    }
}

/// The requests for one operation.
pub(super) struct Operation<'a> {
    pub(super) name: &'a str,
    pub(super) work: Work,
    /// In the order in which they began.
    pub(super) requests: Vec<Seen<'a>>,
    pub(super) times: Times,
    pub(super) habits: Habits<'a>,
    pub(super) has_succeeded: bool,
    /// The unusually long times without a success. No refusal in them is normal.
    droughts: Vec<Range<u64>>,
}

impl<'a> Operation<'a> {
    /// Returns the operation of `requests`, which must not be empty.
    pub(super) fn new(requests: Vec<Seen<'a>>, times: Times) -> Self {
        let habits = Habits::new(&requests, times.first_step_ms);
        let successes = requests.iter().filter(|it| it.is_success()).map(|it| it.burst.began_ms);
        let successes: Vec<u64> = successes.collect();
        let next_successes = successes.iter().copied().skip(1).chain([times.end_ms]);
        let is_unusual = |gap: &Range<u64>| {
            habits.unusual_pause_ms().is_some_and(|unusual| gap.end - gap.start > unusual)
        };
        let gaps = successes.iter().zip(next_successes).map(|(last, next)| *last..next);
        Self {
            name: &requests[0].kind.operation,
            work: requests[0].kind.work,
            has_succeeded: !successes.is_empty(),
            droughts: gaps.filter(is_unusual).collect(),
            habits,
            requests,
            times,
        }
    }

    pub(super) fn total(&self) -> Tally {
        let mut total = Tally::default();
        self.requests.iter().for_each(|it| total.merge(tally(it.burst, &it.kind.reply)));
        total
    }

    /// Returns whether requests got neither a success nor a refusal that the application expects.
    pub(super) fn is_error(&self, seen: &Seen<'_>) -> bool {
        match &seen.kind.reply {
            Reply::Success | Reply::Pending => false,
            Reply::Refusal { code, .. } => !self.is_expected(code, seen),
            Reply::Throttled | Reply::Failure => true,
        }
    }

    fn is_expected(&self, code: &str, seen: &Seen<'_>) -> bool {
        let began_ms = seen.burst.began_ms;
        let is_in_drought = began_ms >= self.times.first_step_ms
            && self.droughts.iter().any(|drought| drought.contains(&began_ms));
        // Such as CreateAlias for an alias that a failover only wants to be sure of.
        let is_only_a_check = !self.has_succeeded && self.work != Work::Cryptography;
        // An operation that never finds its key is broken, even if it always was.
        let is_misconfigured = !self.has_succeeded && seen.lacks_key();
        self.habits.has_refusal(code, seen.key) && !is_in_drought && !is_misconfigured
            || is_only_a_check
    }

    /// Returns the outages that the operation's own requests show. They may overlap.
    pub(super) fn outages(&self) -> Vec<Outage<'a>> {
        let mut outages = self.waits_for_a_success();
        outages.extend(self.requests.iter().map(|seen| self.wait_for_the_response(seen)));
        outages.extend(self.series_of_errors());
        outages
    }

    /// Returns the time from each error to the next success. A key that has worked all along says
    /// nothing about another one, but a key that appears after the first step may replace any.
    fn waits_for_a_success(&self) -> Vec<Outage<'a>> {
        let working_key = |seen: &Seen<'a>| seen.key.filter(|key| self.habits.has_worked(key));
        let mut successes: BTreeMap<Option<&str>, BTreeSet<u64>> = BTreeMap::new();
        let mut good_replies = BTreeSet::new();
        for seen in self.requests.iter().filter(|it| it.kind.reply != Reply::Pending) {
            let ends = [seen.burst.first_end_ms * 1_000, seen.burst.last_end_us];
            if seen.is_success() {
                successes.entry(working_key(seen)).or_default().extend(ends);
            }
            if !self.is_error(seen) {
                good_replies.extend(ends);
            }
        }
        let mut waits = Vec::new();
        let mut next_with_key: BTreeMap<Option<&str>, &Seen<'a>> = BTreeMap::new();
        for seen in self.requests.iter().rev() {
            let next = next_with_key.insert(seen.key, seen);
            if !self.is_error(seen) {
                continue;
            }
            // Successes that overtake a failing request don't shorten the wait of its client.
            let first = |ends: &BTreeSet<u64>| ends.range(seen.burst.last_end_us..).next().copied();
            let with_key = |key| successes.get(&key).and_then(first);
            let recovered_us = match working_key(seen) {
                Some(key) if self.is_about_its_key(seen, next) => {
                    [Some(key), None].into_iter().filter_map(with_key).min()
                }
                Some(_) => successes.values().filter_map(first).min(),
                None => first(&good_replies),
            };
            waits.push(self.outage(seen, seen.burst.began_ms, recovered_us.map(|us| us / 1_000)));
        }
        waits
    }

    /// Returns false for a single failure of a key that is seldom used. The time until its `next`
    /// use is then no outage, as long as other keys work.
    fn is_about_its_key(&self, error: &Seen<'_>, next: Option<&Seen<'_>>) -> bool {
        error.refusal().is_some()
            || next.is_some_and(|next| self.is_error(next))
            || error.key.is_some_and(|key| self.habits.uses_often(key))
    }

    fn wait_for_the_response(&self, seen: &Seen<'a>) -> Outage<'a> {
        let ended_ms = seen.burst.last_end_ms();
        let from_ms = ended_ms.saturating_sub(seen.burst.slowest_us / 1_000);
        self.outage(seen, from_ms, (seen.kind.reply != Reply::Pending).then_some(ended_ms))
    }

    fn is_loss(&self, seen: &Seen<'_>) -> bool {
        self.is_error(seen) && (self.work == Work::Cryptography || seen.refusal().is_none())
    }

    /// Returns the errors that aren't known to have been retried with success.
    pub(super) fn possible_losses(&self) -> Vec<Seen<'a>> {
        // If all jobs send the same data, only its haste tells a retry from the next job.
        let haste_ms = self.habits.mean_pause_ms().filter(|ms| *ms >= BURST_MS).map(|ms| ms / 4);
        let possible = self.requests.iter().filter(|it| it.kind.retry == Retry::Possible);
        let starts_ms: BTreeSet<u64> = possible.map(|it| it.burst.began_ms).collect();
        let is_retried_in_haste = |seen: &Seen<'_>| {
            let end_ms = seen.burst.last_end_ms();
            haste_ms.is_some_and(|ms| starts_ms.range(end_ms..=end_ms + ms).next().is_some())
        };
        let is_failure = |seen: &Seen<'_>| self.is_loss(seen) && seen.refusal().is_none();
        let errors = self.without_retry(Retry::Certain, is_failure);
        let others: Vec<_> = errors.iter().filter(|it| !is_retried_in_haste(it)).copied().collect();
        // An application that retries does so nearly always. Otherwise the haste is a coincidence.
        let mut losses = if 4 * others.len() <= errors.len() { others } else { errors };
        // The caller's next job would have been refused too, so a success after that is a retry.
        losses
            .extend(self.without_retry(Retry::Possible, |it| self.is_loss(it) && !is_failure(it)));
        losses
    }

    /// Returns the selected requests that no retry has followed which is at least this `sure`.
    fn without_retry(&self, sure: Retry, is_selected: impl Fn(&Seen<'a>) -> bool) -> Vec<Seen<'a>> {
        let retries = self.requests.iter().filter(|it| it.kind.retry >= sure);
        let retries: BTreeSet<u64> = retries.map(|it| it.burst.last_end_us).collect();
        let is_unhandled = |seen: &&Seen<'a>| {
            let soon = seen.burst.last_end_us..seen.burst.last_end_us + RETRY_MS * 1_000;
            is_selected(seen) && retries.range(soon).next().is_none()
        };
        self.requests.iter().filter(is_unhandled).copied().collect()
    }

    /// Returns the keys with which a cryptographic operation was refused and never succeeded, each
    /// with the error code. The application may expect that, or not.
    pub(super) fn useless_keys(&self) -> Vec<(String, String)> {
        let successes = self.requests.iter().filter(|seen| seen.is_success());
        let working: BTreeSet<_> = successes.map(|seen| seen.key).collect();
        let refusals = self.without_retry(Retry::Possible, |seen| {
            self.work == Work::Cryptography && !working.contains(&seen.key)
        });
        let named = |seen: &Seen<'a>| Some((seen.key?.to_owned(), seen.refusal()?.to_owned()));
        refusals.iter().filter_map(named).collect::<BTreeMap<_, _>>().into_iter().collect()
    }

    /// Returns the times in which the same error kept coming. Other successes in between don't
    /// count: new ciphertexts may be readable while all older ones are not, and one worker may have
    /// stayed behind.
    fn series_of_errors(&self) -> Vec<Outage<'a>> {
        let mut by_kind: BTreeMap<&RequestKind, Vec<Seen<'a>>> = BTreeMap::new();
        for seen in self.without_retry(Retry::Possible, |seen| self.is_loss(seen)) {
            by_kind.entry(seen.kind).or_default().push(seen);
        }
        let successes = self.requests.iter().filter(|seen| seen.is_success());
        let successes: BTreeSet<_> =
            successes.map(|seen| (seen.kind.region.as_str(), seen.burst.began_ms)).collect();
        let outage = |series: &[Seen<'a>]| {
            let (first, last) = (&series[0], series[series.len() - 1].burst);
            let longest_gap = series.windows(2).map(|it| gap_ms(&it[0], &it[1])).max()?;
            let has_ended =
                last.last_end_ms() + (2 * longest_gap).min(SERIES_GAP_MS) < self.times.end_ms;
            Some(self.outage(first, first.burst.began_ms, has_ended.then_some(last.last_end_ms())))
        };
        let belongs = |one: &Seen<'a>, next: &Seen<'a>| {
            if one.refusal().is_none() {
                let region = one.kind.region.as_str();
                let between = (region, one.burst.began_ms)..=(region, next.burst.began_ms);
                return gap_ms(one, next) <= FAILURE_GAP_MS
                    && successes.range(between).next().is_none();
            }
            // A Region that doesn't find a working key doesn't find it between two requests either.
            let is_lasting =
                one.lacks_key() && one.key.is_some_and(|it| self.habits.has_worked(it));
            is_lasting || gap_ms(one, next) <= SERIES_GAP_MS
        };
        by_kind.values().flat_map(|errors| errors.chunk_by(belongs)).filter_map(outage).collect()
    }

    /// Returns the times in which the application didn't call a regular operation, after one of the
    /// `troubles`: the times at which a step or any of its errors began.
    pub(super) fn silences(&self, troubles: &BTreeSet<u64>) -> Vec<Outage<'a>> {
        let is_regular = self.work == Work::Cryptography && self.habits.is_regular();
        let Some(unusual_ms) = self.habits.unusual_pause_ms().filter(|_| is_regular) else {
            return Vec::new();
        };
        let mut busy_until_ms = 0;
        let mut silences = Vec::new();
        let next_requests = self.requests.iter().skip(1).map(Some).chain([None]);
        for (last, next) in self.requests.iter().zip(next_requests) {
            busy_until_ms = last.burst.last_end_ms().max(busy_until_ms);
            let to_ms = next.map_or(self.times.end_ms, |next| next.burst.began_ms);
            let around = busy_until_ms.saturating_sub(unusual_ms)..busy_until_ms + unusual_ms;
            let trouble =
                troubles.range(around).next().filter(|_| to_ms > busy_until_ms + unusual_ms);
            silences.extend(trouble.map(|trouble_ms| Outage {
                from_ms: busy_until_ms.max(*trouble_ms),
                to_ms,
                has_ended: next.is_some(),
                key: None,
            }));
        }
        silences
    }

    /// Returns an outage that ends at `to_ms`, or lasts until the end of the run.
    fn outage(&self, seen: &Seen<'a>, from_ms: u64, to_ms: Option<u64>) -> Outage<'a> {
        let end_ms = self.times.end_ms;
        let to_ms = to_ms.filter(|to_ms| *to_ms <= end_ms);
        let key = seen.key.filter(|_| self.habits.has_several_keys());
        Outage { from_ms, to_ms: to_ms.unwrap_or(end_ms), has_ended: to_ms.is_some(), key }
    }
}

fn gap_ms(earlier: &Seen<'_>, later: &Seen<'_>) -> u64 {
    later.burst.began_ms.saturating_sub(earlier.burst.last_end_ms())
}
