//! Decides whether a run has met its thresholds, and whether it is slower than an earlier one.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meridian_system::text_file;
use meridian_system::time_text::DurationArgument;
use serde::{Deserialize, Serialize, Serializer};

use super::intervals::Estimate;
use super::lags::{Lag, Measure};
use crate::report::rounded_millis;
use crate::samples::{Statistic, as_micros};
use crate::simulated::SimulatedCase;

/// Two runs on one machine differ by more than their samples show, so a smaller slowdown than this
/// isn't a regression.
const TOLERANCE: f64 = 0.1;
const REPORT_MEBIBYTES_MAX: u64 = 64;

/// An upper limit for one figure of every lag.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Threshold {
    pub(super) statistic: Statistic,
    limit: DurationArgument,
}

impl FromStr for Threshold {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let hint = "must be median, p90, p99 or max, and a time, such as p99=65ms";
        let (name, limit) = text.split_once('=').ok_or(hint)?;
        let statistic = Statistic::ALL.into_iter().find(|known| known.to_string() == name);
        Ok(Self { statistic: statistic.ok_or(hint)?, limit: limit.parse()? })
    }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.statistic, self.limit)
    }
}

impl Serialize for Threshold {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The result of one comparison.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Check {
    pub(super) passed: bool,
    pub(super) text: String,
}

impl Threshold {
    /// Checks every lag. The time that a call takes to return isn't one.
    pub(super) fn check(self, lags: &[Lag]) -> Vec<Check> {
        let Self { statistic, limit } = self;
        let lags = lags.iter().filter(|lag| lag.measure != Measure::ReplicateCall);
        let checks = lags.map(|lag| {
            let value = lag.latency.get(statistic);
            let passed = value.is_some_and(|value| value <= limit.0);
            let word = if passed { "Met" } else { "Missed" };
            let value = value.map_or_else(
                || "unknown, for lack of samples".to_owned(),
                |value| format!("{} ms", rounded_millis(value)),
            );
            let text = format!("{word} {self}: until {}, the {statistic} is {value}.", lag.title());
            Check { passed, text }
        });
        checks.collect()
    }
}

/// The parts of an earlier report that a comparison needs.
#[derive(Debug, Deserialize)]
pub(super) struct Baseline {
    /// What was measured, in sentences.
    pub(super) conditions: Vec<String>,
    is_complete: bool,
    #[serde(default)]
    lags: Vec<SavedLag>,
    #[serde(default)]
    runs: Vec<SavedRun>,
}

#[derive(Debug, Deserialize)]
struct SavedRun {
    keys: Option<SavedKeys>,
    changes: Vec<SavedLag>,
}

#[derive(Debug, Deserialize)]
struct SavedKeys {
    lags: Vec<SavedLag>,
}

#[derive(Debug, Deserialize)]
struct SavedLag {
    case: SimulatedCase,
    measure: Measure,
    region: String,
    estimates: BTreeMap<Statistic, Estimate>,
}

impl Baseline {
    /// Reads the report of a run with as many `clusters` as this one.
    pub(super) fn read(file: &Path, clusters: usize) -> Result<Self> {
        #[derive(Deserialize)]
        struct Saved {
            results: Baseline,
        }

        let name = file.display();
        let text = text_file::read(file, REPORT_MEBIBYTES_MAX)
            .with_context(|| format!("reading the baseline {name}"))?;
        let Saved { results } = serde_json::from_str(&text).with_context(|| {
            format!("{name} isn't a report from this version's `meridian bench replication --out`")
        })?;
        // The slowest samples of such a run are missing.
        ensure!(results.is_complete, "{name} is from a run that had failures or ended early");
        let saved = results.runs.len().max(1);
        ensure!(saved == clusters, "{name} is for {saved} delays, but this run is for {clusters}");
        Ok(results)
    }

    /// Compares the lags of cluster number `cluster`. Polling can't tell times apart that differ by
    /// less than `resolution`.
    pub(super) fn check(&self, cluster: usize, lags: &[Lag], resolution: Duration) -> Vec<Check> {
        let mut checks = Vec::new();
        for lag in lags {
            let before = self.estimates_for(cluster, lag).filter(|before| !before.is_empty());
            let Some(before) = before else {
                let text = format!(
                    "Not compared: the baseline has too few samples of the time until {}.",
                    lag.title()
                );
                checks.push(Check { passed: false, text });
                continue;
            };
            for (statistic, now) in &lag.estimates {
                let Some(before) = before.get(statistic) else { continue };
                let passed = !is_regression(*before, *now, resolution);
                let text = format!(
                    "{}: until {}, the {statistic} is {}, and was {}.",
                    if passed { "No clear regression" } else { "Regression" },
                    lag.title(),
                    with_interval(*now),
                    with_interval(*before),
                );
                checks.push(Check { passed, text });
            }
        }
        checks
    }

    pub(super) fn has(&self, case: SimulatedCase) -> bool {
        self.lags_of(0).any(|saved| saved.case == case)
    }

    fn estimates_for(&self, cluster: usize, lag: &Lag) -> Option<&BTreeMap<Statistic, Estimate>> {
        let same = self.lags_of(cluster).find(|saved| {
            (saved.case, saved.measure, &saved.region) == (lag.case, lag.measure, &lag.region)
        });
        same.map(|saved| &saved.estimates)
    }

    fn lags_of(&self, cluster: usize) -> impl Iterator<Item = &SavedLag> {
        let run = self.runs.get(cluster).into_iter();
        let of_run =
            run.flat_map(|run| run.keys.iter().flat_map(|keys| &keys.lags).chain(&run.changes));
        self.lags.iter().chain(of_run)
    }
}

fn is_regression(before: Estimate, now: Estimate, resolution: Duration) -> bool {
    let is_certain = now.low > before.high;
    let is_large = now.value > before.value * (1.0 + TOLERANCE) + as_micros(resolution);
    is_certain && is_large
}

fn with_interval(Estimate { value, low, high }: Estimate) -> String {
    format!("{:.1} ms ({:.1} to {:.1})", value / 1e3, low / 1e3, high / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::lags::tests::row;

    /// Returns a run of 1,000 lags around 54 ms, with a drift of its own and a stall.
    fn run(draws: &mut fastrand::Rng, factor: f64) -> Lag {
        let drift = draws.f64() * 2.0;
        let stall_at = draws.usize(..1_000);
        let stall = stall_at..stall_at + draws.usize(..30);
        let lags = (0..1_000).map(|number| {
            let stalled = if stall.contains(&number) { 200.0 } else { 0.0 };
            (52.0 + drift + stalled - draws.f64().ln()) * factor
        });
        row("eu-west-1", lags.collect::<Vec<_>>())
    }

    fn baseline(lag: &Lag) -> Baseline {
        let saved = serde_json::json!({"conditions": [], "is_complete": true, "lags": [lag]});
        serde_json::from_value(saved).expect("a report")
    }

    fn regressions(factor: f64) -> usize {
        let mut draws = fastrand::Rng::with_seed(7);
        let is_reported = (0..40).map(|_| {
            let before = baseline(&run(&mut draws, 1.0));
            let checks = before.check(0, &[run(&mut draws, factor)], Duration::from_millis(1));
            assert_eq!(checks.len(), 3);
            checks.iter().any(|check| !check.passed)
        });
        is_reported.filter(|is_reported| *is_reported).count()
    }

    #[test]
    fn a_slowdown_of_a_fifth_is_reported_and_chance_is_not() {
        assert_eq!([1.0, 1.2, 0.8].map(regressions), [0, 40, 0]);
    }

    #[test]
    fn what_cannot_be_judged_does_not_pass() {
        let lags = [row("eu-west-1", [1.0; 20])];
        let elsewhere = baseline(&row("us-west-2", [1.0; 20]));
        assert!(!elsewhere.check(0, &lags, Duration::ZERO)[0].passed);
        let passed = ["p99=1s", "max=1ms", "max=0ms"]
            .map(|text| text.parse::<Threshold>().expect("valid").check(&lags)[0].passed);
        assert_eq!(passed, [false, true, false]);
    }
}
