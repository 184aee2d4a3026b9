//! Recorded latencies, and their exact percentiles.
//!
//! A sample has eight bytes, and their number is limited by the maximum number of requests of a
//! run.

use std::time::Duration;

use serde::{Serialize, Serializer};

/// Latencies in the order of recording.
#[derive(Clone, Debug, Default)]
pub(super) struct Samples {
    nanos: Vec<u64>,
}

impl Samples {
    pub(super) fn record(&mut self, latency: Duration) {
        self.nanos.push(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Adds the samples of `other`.
    pub(super) fn merge(&mut self, other: Self) {
        self.nanos.extend(other.nanos);
    }

    pub(super) fn len(&self) -> usize {
        self.nanos.len()
    }

    /// Returns the samples, the shortest first.
    pub(super) fn sorted(&self) -> Vec<Duration> {
        let mut sorted: Vec<_> = self.nanos.iter().copied().map(Duration::from_nanos).collect();
        sorted.sort_unstable();
        sorted
    }

    /// Returns the percentiles; `None` without samples.
    pub(super) fn summary(&self) -> Option<Summary> {
        let sorted = self.sorted();
        let max = *sorted.last()?;
        let at = |percent| sorted[rank(percent, sorted.len())];
        Some(Summary { count: sorted.len(), p50: at(50), p90: at(90), p99: at(99), max })
    }
}

impl FromIterator<Duration> for Samples {
    fn from_iter<I: IntoIterator<Item = Duration>>(latencies: I) -> Self {
        let mut samples = Self::default();
        latencies.into_iter().for_each(|latency| samples.record(latency));
        samples
    }
}

/// Returns the index of the nearest rank (NIST Engineering Statistics Handbook, section 7.2.6.2,
/// without interpolation): the smallest sample for which at least `percent` of all samples are not
/// larger. `count` must not be zero.
fn rank(percent: usize, count: usize) -> usize {
    (count * percent).div_ceil(100).max(1) - 1
}

/// Percentiles of latencies. Each value was measured, not interpolated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Summary {
    pub(super) count: usize,
    #[serde(rename = "p50_us", serialize_with = "micros")]
    pub(super) p50: Duration,
    #[serde(rename = "p90_us", serialize_with = "micros")]
    pub(super) p90: Duration,
    #[serde(rename = "p99_us", serialize_with = "micros")]
    pub(super) p99: Duration,
    #[serde(rename = "max_us", serialize_with = "micros")]
    pub(super) max: Duration,
}

impl Summary {
    /// Returns the 90th and the 99th percentile, each only if there are enough samples for it.
    /// With fewer, it would just be the maximum under another name.
    pub(super) fn upper_percentiles(&self) -> [Option<Duration>; 2] {
        [(self.count >= 10).then_some(self.p90), (self.count >= 100).then_some(self.p99)]
    }
}

/// Serializes a duration as a number of microseconds, with a resolution of one nanosecond.
#[allow(clippy::trivially_copy_pass_by_ref)] // the signature that serde needs
pub(super) fn micros<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(as_micros(*duration))
}

/// Returns microseconds with three decimals.
pub(super) fn as_micros(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e9).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(millis: impl IntoIterator<Item = u64>) -> Option<[u64; 4]> {
        let samples: Samples = millis.into_iter().map(Duration::from_millis).collect();
        let summary = samples.summary()?;
        Some(
            [summary.p50, summary.p90, summary.p99, summary.max]
                .map(|part| u64::try_from(part.as_millis()).expect("small")),
        )
    }

    #[test]
    fn percentiles_are_nearest_ranks() {
        assert_eq!(summary([]), None);
        assert_eq!(summary([7]), Some([7, 7, 7, 7]));
        assert_eq!(summary([2, 1]), Some([1, 2, 2, 2]));
        assert_eq!(summary((1..=100).rev()), Some([50, 90, 99, 100]));
        assert_eq!(summary(1..=1000), Some([500, 900, 990, 1000]));
        assert_eq!(summary(1..=101), Some([51, 91, 100, 101]));
    }

    #[test]
    fn a_percentile_needs_enough_samples() {
        for (count, expected) in [(9, [false; 2]), (99, [true, false]), (100, [true; 2])] {
            let samples: Samples = (0..count).map(Duration::from_millis).collect();
            let percentiles = samples.summary().unwrap().upper_percentiles();
            assert_eq!(percentiles.map(|it| it.is_some()), expected, "{count}");
        }
    }

    #[test]
    fn merged_samples_are_counted_together() {
        let mut samples: Samples = [Duration::from_millis(1)].into_iter().collect();
        samples.merge([Duration::from_millis(9), Duration::from_millis(5)].into_iter().collect());
        let summary = samples.summary().expect("three");
        assert_eq!(
            (summary.count, summary.p50, summary.max),
            (3, Duration::from_millis(5), Duration::from_millis(9))
        );
    }

    #[test]
    fn json_has_microseconds() {
        let samples: Samples = [Duration::from_nanos(1_234_567)].into_iter().collect();
        let json = serde_json::to_value(samples.summary()).expect("JSON");
        assert_eq!(json["p50_us"], 1234.567);
        assert_eq!(json["count"], 1);
    }
}
