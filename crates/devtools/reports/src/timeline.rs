//! What was observed over time, in slots of a fixed length. Times count from the start of the run.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_faults::traffic::{Burst, RequestKind, Work};
use meridian_system::time_text::millis;
use serde::Serialize;

use crate::application::requests;
use crate::application::requests::Requests;
use crate::tally::Tally;

/// The length of a slot.
pub(crate) const SLOT_MS: u64 = 250;
/// An owner that was not seen for this time has lost its role meanwhile.
const TENURE_GAP_MS: u64 = 900;

/// The sender of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// The clients of the run, which send requests all the time.
    Probes,
    /// The application of the user.
    Application,
}

/// Tallies by the number of their slot.
pub(crate) type Slots = BTreeMap<u64, Tally>;

/// The requests of one kind.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Series {
    pub(crate) source: Source,
    pub(crate) work: Work,
    /// `None` for a global service.
    pub(crate) region: Option<String>,
    pub(crate) slots: Slots,
}

/// A time for which a node or Region has had a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Tenure {
    pub(crate) owner: String,
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
}

/// The observations of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Timeline {
    pub(crate) series: Vec<Series>,
    /// For each Region and slot, the greatest age of a shared change that had not arrived there.
    pub(crate) lag_ms: BTreeMap<String, BTreeMap<u64, u64>>,
    /// The leaders of each Region.
    pub(crate) leaders: BTreeMap<String, Vec<Tenure>>,
    /// The homes of identities.
    pub(crate) homes: Vec<Tenure>,
    /// The requests of the application, in more detail than their series.
    pub(crate) application: Requests,
}

impl Timeline {
    /// Adds requests.
    pub fn count(&mut self, source: Source, work: Work, region: Option<&str>, tally: Tally) {
        let is_same =
            |it: &Series| (it.source, it.work, it.region.as_deref()) == (source, work, region);
        let at = self.series.iter().position(is_same).unwrap_or_else(|| {
            let region = region.map(str::to_owned);
            self.series.push(Series { source, work, region, slots: Slots::new() });
            self.series.len() - 1
        });
        self.series[at].slots.entry(tally.last_ms / SLOT_MS).or_default().merge(tally);
    }

    /// Adds requests of the application that have ended, and replaces those that have not.
    pub fn note_application(
        &mut self,
        ended: Vec<(RequestKind, Burst)>,
        pending: Vec<(RequestKind, Burst)>,
    ) {
        for (kind, burst) in ended {
            self.count(
                Source::Application,
                kind.work,
                Some(&kind.region),
                requests::tally(&burst, &kind.reply),
            );
            self.application.add(kind, burst);
        }
        self.application.set_pending(pending);
    }

    /// Records the age of the oldest shared change that a Region lacks.
    pub fn note_lag(&mut self, region: &str, at: Duration, lag: Duration) {
        let slots = self.lag_ms.entry(region.to_owned()).or_default();
        let greatest = slots.entry(millis(at) / SLOT_MS).or_default();
        *greatest = millis(lag).max(*greatest);
    }

    /// Records the leader of a Region at this time.
    pub fn note_leader(&mut self, region: &str, leader: &str, at: Duration) {
        note_owner(self.leaders.entry(region.to_owned()).or_default(), leader, at);
    }

    /// Records the home of identities at this time.
    pub fn note_home(&mut self, region: &str, at: Duration) {
        note_owner(&mut self.homes, region, at);
    }

    /// Returns all requests of one source.
    #[must_use]
    pub fn total(&self, source: Source) -> Tally {
        total(&self.select(source, None, None))
    }

    /// Returns the requests of one source together. `None` selects all kinds or Regions.
    pub(crate) fn select(&self, source: Source, work: Option<Work>, region: Option<&str>) -> Slots {
        let is_selected = |it: &&Series| {
            it.source == source
                && work.is_none_or(|work| it.work == work)
                && region.is_none_or(|region| it.region.as_deref() == Some(region))
        };
        let mut slots = Slots::new();
        for (slot, tally) in self.series.iter().filter(is_selected).flat_map(|it| &it.slots) {
            slots.entry(*slot).or_default().merge(*tally);
        }
        slots
    }
}

/// Records that `owner` has a role at this time.
pub(crate) fn note_owner(tenures: &mut Vec<Tenure>, owner: &str, at: Duration) {
    let at_ms = millis(at);
    match tenures.last_mut() {
        Some(last) if last.owner == owner && at_ms < last.to_ms + TENURE_GAP_MS => {
            last.to_ms = at_ms;
        }
        Some(_) | None => {
            tenures.push(Tenure { owner: owner.to_owned(), from_ms: at_ms, to_ms: at_ms });
        }
    }
}

/// Returns all requests together.
pub(crate) fn total(slots: &Slots) -> Tally {
    slots.values().sum()
}

/// Returns the longest time without a success, for a client that sends requests until `end_ms`.
pub(crate) fn longest_gap(slots: &Slots, end_ms: u64) -> u64 {
    let mut longest = 0;
    let mut since = 0;
    for (first, last) in slots.values().filter_map(|it| it.first_success_ms.zip(it.last_success_ms))
    {
        longest = first.min(end_ms).saturating_sub(since).max(longest);
        since = last;
    }
    end_ms.saturating_sub(since).max(longest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tally::Outcome;

    /// Parses requests such as `+100` (a success at 100 ms) and `-900/400` (a failure after 400
    /// ms).
    fn slots(requests: &str) -> Slots {
        let mut timeline = Timeline::default();
        for request in requests.split_whitespace() {
            let (sign, times) = request.split_at(1);
            let (at, latency) = times.split_once('/').unwrap_or((times, "0"));
            let time = |text: &str| Duration::from_millis(text.parse().unwrap());
            let outcome = if sign == "+" { Outcome::Success } else { Outcome::Failure };
            timeline.count(
                Source::Probes,
                Work::Iam,
                None,
                Tally::of(outcome, time(at), time(latency)),
            );
        }
        timeline.select(Source::Probes, None, None)
    }

    #[test]
    fn times_without_a_success() {
        for (requests, gap) in [
            ("", 10_000),
            ("+100 +5000 +9900", 4_900),
            ("+100 +1000 -1100 -4000 +7010 +9900", 6_010),
            ("+1000 -5000/2000 +6000 +9900", 5_000),
            ("+1000 +4000/2500 +7000 +9900", 3_000),
            ("+1000 -2000", 9_000),
            ("-1000 +1010 -6000 +6020 +9900", 5_010),
        ] {
            assert_eq!(longest_gap(&slots(requests), 10_000), gap, "{requests}");
        }
    }

    #[test]
    fn slots_do_not_grow_with_requests() {
        assert_eq!(slots(&"+100 -110 ".repeat(10_000)).len(), 1);
    }

    #[test]
    fn a_tenure_ends_with_another_owner_or_a_gap() {
        let mut tenures = Vec::new();
        for (owner, at) in [("a", 0), ("a", 300), ("b", 600), ("b", 900), ("b", 5_000)] {
            note_owner(&mut tenures, owner, Duration::from_millis(at));
        }
        let spans: Vec<_> = tenures.iter().map(|it| (it.from_ms, it.to_ms)).collect();
        assert_eq!(spans, [(0, 300), (600, 900), (5_000, 5_000)]);
    }
}
