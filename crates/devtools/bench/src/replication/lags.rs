//! The lags that a case has measured, and how they are put into words and tables.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::intervals::Estimate;
use crate::report::{NONE, Table, rounded_millis};
use crate::samples::{Samples, Statistic, Summary, optional_micros};
use crate::simulated::SimulatedCase;

/// Region name in results for all Regions together.
pub(super) const EVERYWHERE: &str = "every Region";

/// A time that is measured from the start of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Measure {
    /// Until the new replica encrypts.
    #[serde(rename = "call until Enabled")]
    ReplicaUsable,
    /// Until ReplicateKey returns.
    #[serde(rename = "ReplicateKey call")]
    ReplicateCall,
    /// Until all replicas show a shared change.
    #[serde(rename = "shared change")]
    ChangeEverywhere,
    /// Until one replica shows it.
    #[serde(rename = "call until shown")]
    ChangeShown,
}

impl Measure {
    const fn label(self) -> &'static str {
        match self {
            Self::ReplicaUsable => "a new replica encrypts",
            Self::ReplicateCall => "ReplicateKey returns",
            Self::ChangeEverywhere | Self::ChangeShown => "a change shows",
        }
    }
}

/// One measured time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// When its call was due, from the end of the warm-up.
    pub(super) due: Duration,
    pub(super) lag: Duration,
    pub(super) was_first_look: bool,
}

/// The results of one measure in one Region.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Lag {
    pub(super) case: SimulatedCase,
    pub(super) measure: Measure,
    pub(super) region: String,
    pub(super) latency: Summary,
    pub(super) estimates: BTreeMap<Statistic, Estimate>,
    /// In the order of their calls.
    #[serde(skip)]
    pub(super) samples: Vec<Sample>,
    /// The number of samples whose first poll already found the effect.
    seen_at_first_look: usize,
    /// The time that the network alone takes, with the fewest messages that can do the job.
    #[serde(rename = "limit_us", serialize_with = "optional_micros")]
    pub(super) limit: Option<Duration>,
    /// The median divided by the limit.
    of_limit: Option<f64>,
    p99_of_limit: Option<f64>,
}

impl Lag {
    /// Returns `None` without samples.
    pub(super) fn new(
        case: SimulatedCase,
        (measure, region): (Measure, String),
        mut samples: Vec<Sample>,
        limit: Option<Duration>,
    ) -> Option<Self> {
        samples.sort_by_key(|sample| sample.due);
        let in_order: Vec<Duration> = samples.iter().map(|sample| sample.lag).collect();
        let histogram: Samples = in_order.iter().copied().collect();
        let latency = histogram.summary()?;
        let percentiles = [Statistic::Median, Statistic::P90, Statistic::P99].into_iter();
        let estimates = percentiles
            .filter(|statistic| latency.get(*statistic).is_some())
            .filter_map(|statistic| {
                Some((statistic, Estimate::of(statistic.share(), &in_order, &histogram)?))
            })
            .collect();
        let [of_limit, p99_of_limit] = [Statistic::Median, Statistic::P99].map(|statistic| {
            Some(latency.get(statistic)?.div_duration_f64(limit.filter(|time| !time.is_zero())?))
        });
        Some(Self {
            case,
            measure,
            region,
            latency,
            estimates,
            seen_at_first_look: samples.iter().filter(|sample| sample.was_first_look).count(),
            samples,
            limit,
            of_limit,
            p99_of_limit,
        })
    }

    /// Returns what has happened at the end of this time.
    pub(super) fn event(&self) -> String {
        let load = if self.case == SimulatedCase::Changes { " under load" } else { "" };
        format!("{}{load}", self.measure.label())
    }

    /// Names this row in a sentence.
    pub(super) fn title(&self) -> String {
        let preposition = if self.measure == Measure::ReplicateCall { "for" } else { "in" };
        format!("{} {preposition} {}", self.event(), self.region)
    }
}

/// The results of the cases that a client measures.
#[derive(Clone, Default, Serialize)]
pub(crate) struct Results {
    /// The time of UpdateKeyDescription in the Region of the primary keys, without other load.
    pub(crate) durable_commit: Option<Summary>,
    pub(crate) lags: Vec<Lag>,
    /// By how much polling may have overstated the lags.
    pub(super) granularity: Option<Summary>,
    #[serde(skip)]
    pub(super) uncertainties: Samples,
    pub(super) keys_created: usize,
    pub(super) keys_scheduled_for_deletion: usize,
    pub(crate) errors: Vec<String>,
    /// Why a case has ended early.
    pub(crate) notes: Vec<String>,
}

impl Results {
    /// Adds the results of another case.
    pub(crate) fn add(&mut self, other: &Self) {
        self.durable_commit = self.durable_commit.or(other.durable_commit);
        self.lags.extend_from_slice(&other.lags);
        self.uncertainties.merge(other.uncertainties.clone());
        self.granularity = self.uncertainties.summary();
        self.keys_created += other.keys_created;
        self.keys_scheduled_for_deletion += other.keys_scheduled_for_deletion;
        self.errors.extend_from_slice(&other.errors);
        self.notes.extend_from_slice(&other.notes);
    }

    pub(super) fn rows(&self, case: SimulatedCase, measure: Measure) -> Vec<&Lag> {
        self.lags.iter().filter(|lag| (lag.case, lag.measure) == (case, measure)).collect()
    }

    /// Says how soon replicas and changes can be used in other Regions.
    pub(super) fn answers(&self) -> Vec<String> {
        let questions = [
            (
                SimulatedCase::Keys,
                Measure::ReplicaUsable,
                "A new replica is usable in another Region",
            ),
            (SimulatedCase::Keys, Measure::ChangeEverywhere, "A change reaches all replicas"),
            (
                SimulatedCase::Changes,
                Measure::ChangeEverywhere,
                "Under load, a change reaches all replicas",
            ),
        ];
        let answers = questions.into_iter().filter_map(|(case, measure, event)| {
            Some(format!("{event} after {}.", figures_of(&self.rows(case, measure))?))
        });
        answers.collect()
    }

    pub(super) fn table(&self) -> Table {
        let mut table = Table::new([
            "from the call until",
            "Region",
            "samples",
            "median ms",
            "p90 ms",
            "p99 ms",
            "max ms",
            "limit ms",
        ]);
        for lag in &self.lags {
            let times = Statistic::ALL.map(|statistic| lag.latency.get(statistic));
            let times = times.into_iter().chain([lag.limit]);
            let mut cells = vec![lag.event(), lag.region.clone(), lag.latency.count.to_string()];
            cells.extend(times.map(|time| time.map_or_else(|| NONE.to_owned(), rounded_millis)));
            table.row(cells);
        }
        table
    }

    pub(super) fn remarks(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.lags.iter().any(|lag| lag.limit.is_some()) {
            let has_calls = self.lags.iter().any(|lag| lag.measure == Measure::ReplicateCall);
            let calls =
                if has_calls { ", or there and back for ReplicateKey to return" } else { "" };
            lines.push(format!("The limit is the network's delay alone, one way{calls}."));
        } else if !self.lags.is_empty() {
            lines.push("To see the physical limit, pass --link-delay-ms.".to_owned());
        }
        if let Some(Summary { p50, .. }) = self.durable_commit {
            lines.push(format!(
                "A write within one Region (UpdateKeyDescription) takes {} ms (median).",
                rounded_millis(p50)
            ));
        }
        if let Some(Summary { p50, max, .. }) = self.granularity {
            lines.push(format!(
                "Polling can overstate a lag by up to {} ms (median), or {} ms in the worst case.",
                rounded_millis(p50),
                rounded_millis(max)
            ));
        }
        if self.lags.iter().any(|lag| lag.latency.get(Statistic::P99).is_none()) {
            lines.push(format!(
                "A p90 needs {} samples, and a p99 needs {}.",
                Statistic::P90.samples_needed(),
                Statistic::P99.samples_needed()
            ));
        }
        lines.extend(self.errors.iter().map(|error| format!("Failed: {error}")));
        lines.extend(self.notes.iter().cloned());
        let created = self.keys_created;
        let scheduled = self.keys_scheduled_for_deletion;
        lines.push(format!("Keys created: {created}. Scheduled for deletion: {scheduled}."));
        lines
    }
}

/// Sums up rows with the highest value of each column, so that the words hold for all of them.
fn figures_of(rows: &[&Lag]) -> Option<String> {
    let [median, _, p99, max] = Statistic::ALL.map(|statistic| {
        rows.iter().filter_map(|row| row.latency.get(statistic)).max().map(rounded_millis)
    });
    let place = if rows.len() > 1 { " in the slowest Region" } else { "" };
    let p99 = p99.map(|p99| format!(", p99 {p99} ms")).unwrap_or_default();
    Some(format!("{} ms (median{place}{p99}, at most {} ms)", median?, max?))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::replication) fn row(region: &str, millis: impl IntoIterator<Item = f64>) -> Lag {
        let samples = (0..).zip(millis).map(|(second, millis)| Sample {
            due: Duration::from_secs(second),
            lag: Duration::from_secs_f64(millis / 1e3),
            was_first_look: false,
        });
        let name = (Measure::ReplicaUsable, region.to_owned());
        Lag::new(SimulatedCase::Keys, name, samples.collect(), None).expect("samples")
    }

    #[test]
    fn the_answer_holds_for_every_row_of_the_table() {
        let lags =
            vec![row("eu-west-1", [60.0, 61.0, 62.0]), row("us-west-2", [50.0, 51.0, 675.0])];
        assert_eq!(
            Results { lags, ..Results::default() }.answers(),
            [
                "A new replica is usable in another Region after 61.0 ms (median in the slowest Region, \
              at most 675.0 ms)."
            ]
        );
    }
}
