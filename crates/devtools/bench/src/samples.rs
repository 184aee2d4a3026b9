//! Recorded latencies and their percentiles, in an HDR histogram that is exact to 0.1%.

use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize, Serializer};

const SIGNIFICANT_DIGITS: u8 = 3;

/// A figure that describes a set of latencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Statistic {
    Median,
    P90,
    P99,
    Max,
}

impl Statistic {
    pub(super) const ALL: [Self; 4] = [Self::Median, Self::P90, Self::P99, Self::Max];

    /// Returns the share of samples that aren't above it.
    pub(super) const fn share(self) -> f64 {
        match self {
            Self::Median => 0.5,
            Self::P90 => 0.9,
            Self::P99 => 0.99,
            Self::Max => 1.0,
        }
    }

    /// An upper percentile needs five samples above it. With fewer, it is mostly chance.
    pub(super) const fn samples_needed(self) -> usize {
        match self {
            Self::Median | Self::Max => 1,
            Self::P90 => 50,
            Self::P99 => 500,
        }
    }
}

impl fmt::Display for Statistic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Median => "median",
            Self::P90 => "p90",
            Self::P99 => "p99",
            Self::Max => "max",
        })
    }
}

/// A set of latencies.
#[derive(Clone, Debug)]
pub(super) struct Samples {
    micros: Histogram<u64>,
    max: Duration,
}

impl Default for Samples {
    fn default() -> Self {
        let micros = Histogram::new(SIGNIFICANT_DIGITS).expect("up to five digits are valid");
        Self { micros, max: Duration::ZERO }
    }
}

impl Samples {
    pub(super) fn record(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.micros.record(micros).expect("the histogram grows as needed");
        self.max = self.max.max(latency);
    }

    /// Adds the samples of `other`.
    pub(super) fn merge(&mut self, other: Self) {
        self.micros.add(other.micros).expect("the histogram grows as needed");
        self.max = self.max.max(other.max);
    }

    pub(super) fn len(&self) -> usize {
        usize::try_from(self.micros.len()).unwrap_or(usize::MAX)
    }

    /// Returns the latency that `share` of the samples don't exceed.
    pub(super) fn at(&self, share: f64) -> Duration {
        Duration::from_micros(self.micros.value_at_quantile(share.clamp(0.0, 1.0))).min(self.max)
    }

    /// Returns the percentiles; `None` without samples.
    pub(super) fn summary(&self) -> Option<Summary> {
        let count = self.len();
        let [p90, p99] = [Statistic::P90, Statistic::P99].map(|statistic| {
            (count >= statistic.samples_needed()).then(|| self.at(statistic.share()))
        });
        (count > 0).then(|| Summary { count, p50: self.at(0.5), p90, p99, max: self.max })
    }
}

impl FromIterator<Duration> for Samples {
    fn from_iter<I: IntoIterator<Item = Duration>>(latencies: I) -> Self {
        let mut samples = Self::default();
        latencies.into_iter().for_each(|latency| samples.record(latency));
        samples
    }
}

/// The percentiles that a set of latencies supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Summary {
    pub(super) count: usize,
    #[serde(rename = "p50_us", serialize_with = "micros")]
    pub(super) p50: Duration,
    #[serde(rename = "p90_us", serialize_with = "optional_micros")]
    p90: Option<Duration>,
    #[serde(rename = "p99_us", serialize_with = "optional_micros")]
    p99: Option<Duration>,
    #[serde(rename = "max_us", serialize_with = "micros")]
    pub(super) max: Duration,
}

impl Summary {
    pub(super) const fn get(&self, statistic: Statistic) -> Option<Duration> {
        match statistic {
            Statistic::Median => Some(self.p50),
            Statistic::P90 => self.p90,
            Statistic::P99 => self.p99,
            Statistic::Max => Some(self.max),
        }
    }
}

/// Serializes a duration as a number of microseconds.
#[allow(clippy::trivially_copy_pass_by_ref)] // the signature that serde needs
pub(super) fn micros<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(as_micros(*duration))
}

#[allow(clippy::ref_option)] // the signature that serde needs
pub(super) fn optional_micros<S: Serializer>(
    duration: &Option<Duration>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    duration.map(as_micros).serialize(serializer)
}

/// Returns microseconds with three decimals.
pub(super) fn as_micros(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e9).round() / 1e3
}

/// Converts a number of samples or requests for arithmetic.
#[allow(clippy::cast_precision_loss)] // counts are far below 2^53
pub(super) const fn as_float(count: usize) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(count: u64) -> Option<[Option<u128>; 4]> {
        let samples: Samples = (1..=count).rev().map(Duration::from_millis).collect();
        let summary = samples.summary()?;
        Some(Statistic::ALL.map(|statistic| Some(summary.get(statistic)?.as_millis())))
    }

    #[test]
    fn only_percentiles_with_enough_samples_are_given() {
        assert_eq!(summary(0), None);
        assert_eq!(summary(1), Some([Some(1), None, None, Some(1)]));
        assert_eq!(summary(49), Some([Some(25), None, None, Some(49)]));
        assert_eq!(summary(499), Some([Some(250), Some(450), None, Some(499)]));
        assert_eq!(summary(500), Some([250, 450, 495, 500].map(Some)));
    }

    #[test]
    fn merged_samples_are_counted_together() {
        let mut samples: Samples = [Duration::from_millis(1)].into_iter().collect();
        samples.merge([Duration::from_hours(9), Duration::from_millis(2)].into_iter().collect());
        let summary = samples.summary().expect("three");
        assert_eq!(
            (summary.count, summary.p50, summary.max),
            (3, Duration::from_millis(2), Duration::from_hours(9))
        );
    }

    #[test]
    fn json_has_microseconds() {
        let samples: Samples = [Duration::from_micros(1_234)].into_iter().collect();
        let json = serde_json::to_value(samples.summary()).expect("JSON");
        assert_eq!(json["p50_us"], 1234.0);
        assert_eq!((&json["count"], json["p99_us"].is_null()), (&1.into(), true));
    }
}
