//! The outages of one operation.
//!
//! An outage lasts from a request that goes wrong until the operation succeeds again, in any Region.
//! The time before the first step of a scenario shows what is normal for the application.

use std::collections::{BTreeMap, BTreeSet};

use super::requests::{Reply, RequestKind, Seen};
use crate::tally::{Tally, Work};

/// Errors that follow each other within this time belong to one series.
pub(super) const SERIES_GAP_MS: u64 = 2_000;
/// An operation is called regularly if it succeeded this often before the first step…
const REGULAR_CALLS_MIN: usize = 5;
/// …and never paused for longer than this.
const REGULAR_PAUSE_MAX_MS: u64 = 1_000;
/// A regular operation has stopped if it pauses this much longer than usual while others succeed.
const SILENCE_MIN_MS: u64 = 1_000;

/// The two times that divide a run.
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
        self.to_ms.saturating_sub(self.from_ms)
    }
}

/// The requests for one operation.
pub(super) struct Operation<'a> {
    pub(super) name: &'a str,
    pub(super) work: Work,
    /// In the order in which they began.
    pub(super) requests: Vec<Seen<'a>>,
    pub(super) times: Times,
    /// The keys with which it succeeded before the first step.
    working_keys: BTreeSet<&'a str>,
    /// The error codes of its refusals before the first step, each with its keys.
    early_refusals: BTreeMap<&'a str, BTreeSet<Option<&'a str>>>,
    pub(super) has_succeeded: bool,
}

impl<'a> Operation<'a> {
    /// Returns the operation of `requests`, which must not be empty.
    pub(super) fn new(requests: Vec<Seen<'a>>, times: Times) -> Self {
        let early = || requests.iter().filter(|it| it.burst.last_end_ms() < times.first_step_ms);
        let mut early_refusals: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (code, key) in early().filter_map(|it| Some((it.refusal()?, it.key()))) {
            early_refusals.entry(code).or_default().insert(key);
        }
        Self {
            name: &requests[0].kind.operation,
            work: requests[0].kind.work,
            working_keys: early().filter(|it| it.is_success()).filter_map(Seen::key).collect(),
            early_refusals,
            has_succeeded: requests.iter().any(Seen::is_success),
            requests,
            times,
        }
    }

    pub(super) fn total(&self) -> Tally {
        let mut total = Tally::default();
        self.requests.iter().for_each(|it| total.merge(it.burst.tally(&it.kind.reply)));
        total
    }

    /// Returns whether requests got neither a success nor a refusal that the application expects.
    pub(super) fn is_error(&self, seen: &Seen<'_>) -> bool {
        match &seen.kind.reply {
            Reply::Success | Reply::Pending => false,
            Reply::Refusal { code, .. } => !self.is_expected(code, seen.key()),
            Reply::Throttled | Reply::Failure => true,
        }
    }

    fn is_expected(&self, code: &str, key: Option<&str>) -> bool {
        let was_normal = self.early_refusals.get(code).is_some_and(|keys| {
            keys.contains(&key) || key.is_none_or(|key| !self.working_keys.contains(key))
        });
        // Such as CreateAlias for an alias that a failover only wants to be sure of.
        let is_only_a_check = !self.has_succeeded && self.work != Work::Cryptography;
        was_normal || is_only_a_check
    }

    /// Returns the outages that the operation's own requests show. They may overlap.
    pub(super) fn outages(&self) -> Vec<Outage<'a>> {
        let mut outages = self.waits_for_a_success();
        outages.extend(self.requests.iter().map(|seen| self.wait_for_the_response(seen)));
        if self.work == Work::Cryptography {
            outages.extend(self.series_of_refusals());
        }
        outages
    }

    /// Returns the time from each error to the next success. A key that has worked all along says
    /// nothing about another one, but a key that appears after the first step may replace any.
    fn waits_for_a_success(&self) -> Vec<Outage<'a>> {
        let working_key =
            |seen: &Seen<'a>| seen.key().filter(|key| self.working_keys.contains(key));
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
        let wait = |seen: &Seen<'a>| {
            // Successes that overtake a failing request don't shorten the wait of its client.
            let next = |ends: &BTreeSet<u64>| ends.range(seen.burst.last_end_us..).next().copied();
            let with_key = |key| successes.get(&key).and_then(next);
            let recovered_us = match working_key(seen) {
                Some(key) => [Some(key), None].into_iter().filter_map(with_key).min(),
                None => next(&good_replies),
            };
            self.outage(seen, seen.burst.began_ms, recovered_us.map(|us| us / 1_000))
        };
        self.requests.iter().filter(|seen| self.is_error(seen)).map(wait).collect()
    }

    fn wait_for_the_response(&self, seen: &Seen<'a>) -> Outage<'a> {
        let ended_ms = seen.burst.last_end_ms();
        let from_ms = ended_ms.saturating_sub(seen.burst.slowest_us / 1_000);
        self.outage(seen, from_ms, (seen.kind.reply != Reply::Pending).then_some(ended_ms))
    }

    /// Returns the times in which the same refusal kept coming. Successes in between don't count:
    /// new ciphertexts may be readable while all older ones are not.
    fn series_of_refusals(&self) -> Vec<Outage<'a>> {
        let mut by_kind: BTreeMap<&RequestKind, Vec<Seen<'a>>> = BTreeMap::new();
        for seen in self.requests.iter().filter(|it| it.refusal().is_some() && self.is_error(it)) {
            by_kind.entry(seen.kind).or_default().push(*seen);
        }
        let outage = |series: &[Seen<'a>]| {
            let (first, last) = (&series[0], series[series.len() - 1].burst);
            let longest_gap = series.windows(2).map(|it| gap_ms(&it[0], &it[1])).max()?;
            let has_ended = last.last_end_ms() + 2 * longest_gap < self.times.end_ms;
            Some(self.outage(first, first.burst.began_ms, has_ended.then_some(last.last_end_ms())))
        };
        by_kind.values().flat_map(|refusals| series(refusals)).filter_map(outage).collect()
    }

    /// Returns the times in which the application stopped calling a regular operation after an
    /// error in another one, although the others worked again. `errors` has the times at which
    /// their errors began, and `successes` those at which their successes ended.
    pub(super) fn silences(
        &self,
        errors: &BTreeSet<u64>,
        successes: &BTreeSet<u64>,
    ) -> Vec<Outage<'a>> {
        let Some(usual_pause_ms) = self.usual_pause_ms() else { return Vec::new() };
        let next_requests = self.requests.iter().skip(1).map(Some).chain([None]);
        let silence = |(last, next): (&Seen<'a>, Option<&Seen<'a>>)| {
            let until_ms = next.map_or(self.times.end_ms, |next| next.burst.began_ms);
            let due_ms = last.burst.last_end_ms() + 2 * usual_pause_ms + SILENCE_MIN_MS;
            let from_ms = *errors.range(last.burst.began_ms..due_ms).next()?;
            let working_ms = *successes.range(due_ms..).next()?;
            let has_ended = next.is_some();
            let outage = Outage { from_ms, to_ms: until_ms, has_ended, key: None };
            (working_ms + SILENCE_MIN_MS < until_ms).then_some(outage)
        };
        self.requests.iter().zip(next_requests).filter_map(silence).collect()
    }

    /// Returns the longest pause of a cryptographic operation that was called regularly right up to
    /// the first step.
    fn usual_pause_ms(&self) -> Option<u64> {
        let first_step_ms = self.times.first_step_ms;
        let successes = self.requests.iter().filter(|it| it.is_success());
        let mut times: Vec<u64> =
            successes.map(|it| it.burst.began_ms).take_while(|it| *it < first_step_ms).collect();
        let is_frequent = self.work == Work::Cryptography && times.len() >= REGULAR_CALLS_MIN;
        times.push(first_step_ms);
        let longest = times.windows(2).map(|pair| pair[1] - pair[0]).max()?;
        (is_frequent && longest <= REGULAR_PAUSE_MAX_MS).then_some(longest)
    }

    /// Returns an outage that ends at `to_ms`, or lasts until the end of the run.
    fn outage(&self, seen: &Seen<'a>, from_ms: u64, to_ms: Option<u64>) -> Outage<'a> {
        let end_ms = self.times.end_ms;
        let to_ms = to_ms.filter(|to_ms| *to_ms <= end_ms);
        let key = seen.key().filter(|_| self.working_keys.len() > 1);
        Outage { from_ms, to_ms: to_ms.unwrap_or(end_ms), has_ended: to_ms.is_some(), key }
    }
}

/// Splits requests wherever there is a long pause.
pub(super) fn series<'s, 'a>(requests: &'s [Seen<'a>]) -> impl Iterator<Item = &'s [Seen<'a>]> {
    requests.chunk_by(|earlier, later| gap_ms(earlier, later) <= SERIES_GAP_MS)
}

fn gap_ms(earlier: &Seen<'_>, later: &Seen<'_>) -> u64 {
    later.burst.began_ms.saturating_sub(earlier.burst.last_end_ms())
}
