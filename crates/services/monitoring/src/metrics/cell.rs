//! The values of a series in one period, and statistics of them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The upper end of the lowest bucket, in milliseconds.
const LOWEST: f64 = 1.0 / 64.0;
/// Buckets for each doubling, so that each one is 19 % wider than the one below.
const PER_DOUBLING: f64 = 4.0;

/// Any number of values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cell {
    pub(crate) count: f64,
    pub(crate) sum: f64,
    pub(crate) minimum: f64,
    pub(crate) maximum: f64,
    /// The number of latencies in each bucket; empty for other metrics.
    buckets: BTreeMap<u8, u32>,
}

impl Cell {
    /// Returns one value.
    #[must_use]
    pub fn of(value: f64) -> Self {
        Self::repeated(value, 1.0)
    }

    /// Returns `count` events, each with the value 1.
    #[must_use]
    #[allow(clippy::cast_precision_loss)]
    pub fn events(count: u64) -> Self {
        Self::repeated(1.0, count as f64)
    }

    pub(crate) fn repeated(value: f64, count: f64) -> Self {
        Self::summary(count, value * count, value, value)
    }

    pub(crate) fn summary(count: f64, sum: f64, minimum: f64, maximum: f64) -> Self {
        Self { count, sum, minimum, maximum, buckets: BTreeMap::new() }
    }

    /// Adds a latency, which counts for percentiles.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the cast saturates
    pub fn add_latency(&mut self, milliseconds: f64) {
        self.merge(&Self::of(milliseconds));
        let bucket = ((milliseconds / LOWEST).log2() * PER_DOUBLING).ceil() as u8;
        *self.buckets.entry(bucket).or_default() += 1;
    }

    /// Returns about the memory that it takes in a map.
    pub(crate) fn bytes(&self) -> usize {
        128 + 12 * self.buckets.len()
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        if self.count == 0.0 {
            return self.clone_from(other);
        }
        self.count += other.count;
        self.sum += other.sum;
        self.minimum = self.minimum.min(other.minimum);
        self.maximum = self.maximum.max(other.maximum);
        for (bucket, count) in &other.buckets {
            let own = self.buckets.entry(*bucket).or_default();
            *own = own.saturating_add(*count);
        }
    }

    /// Returns a statistic; `None` for a percentile of values that are not latencies.
    pub(crate) fn statistic(&self, statistic: Statistic) -> Option<f64> {
        let value = match statistic {
            Statistic::SampleCount => self.count,
            Statistic::Average => self.sum / self.count,
            Statistic::Sum => self.sum,
            Statistic::Minimum => self.minimum,
            Statistic::Maximum => self.maximum,
            Statistic::Percentile(percent) => self.percentile(percent)?,
        };
        value.is_finite().then_some(value)
    }

    fn percentile(&self, percent: f64) -> Option<f64> {
        let mut rank = self.buckets.values().copied().map(f64::from).sum::<f64>() * percent / 100.0;
        for (bucket, count) in &self.buckets {
            let count = f64::from(*count);
            if rank <= count {
                let position = f64::from(*bucket) - 1.0 + rank / count;
                let value = LOWEST * (position / PER_DOUBLING).exp2();
                return Some(value.max(self.minimum).min(self.maximum));
            }
            rank -= count;
        }
        None
    }
}

/// A way to turn the values of a period into one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Statistic {
    SampleCount,
    Average,
    Sum,
    Minimum,
    Maximum,
    Percentile(f64),
}

impl Statistic {
    /// The names of all but the percentiles.
    pub(crate) const NAMES: [&str; 5] = ["SampleCount", "Average", "Sum", "Minimum", "Maximum"];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "SampleCount" => Self::SampleCount,
            "Average" => Self::Average,
            "Sum" => Self::Sum,
            "Minimum" => Self::Minimum,
            "Maximum" => Self::Maximum,
            _ => {
                let percent = name.strip_prefix(['p', 'P'])?.parse().ok();
                Self::Percentile(percent.filter(|it| (0.0..=100.0).contains(it))?)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_merged_cells_are_near_the_true_ones() {
        let (mut low, mut high) = (Cell::default(), Cell::default());
        (1..=500).for_each(|value| low.add_latency(value.into()));
        (501..=1000).for_each(|value| high.add_latency(value.into()));
        low.merge(&high);
        for (name, expected) in [("p50", 500.0), ("p99", 990.0), ("p100", 1000.0), ("Minimum", 1.0)]
        {
            let value = low.statistic(Statistic::parse(name).unwrap()).unwrap();
            assert!((value / expected - 1.0).abs() < 0.05, "{name}: {value}");
        }
        assert_eq!(Cell::of(1.0).statistic(Statistic::Percentile(50.0)), None);
    }
}
