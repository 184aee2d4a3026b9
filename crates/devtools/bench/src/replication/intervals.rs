//! Confidence intervals for percentiles, by Woodruff's method with batch means.
//!
//! Lags that follow each other aren't independent: one stall makes a whole series of them long. So
//! the run is cut into blocks, and the interval is as wide as these blocks disagree.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::samples::{Samples, as_float, as_micros};

/// The number of blocks, and so the fewest samples that have an interval.
pub(super) const BLOCKS: usize = 10;
/// Student's t for 95% confidence and nine degrees of freedom.
const T_95: f64 = 2.262;

/// A percentile and its 95% confidence interval, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Estimate {
    #[serde(rename = "value_us")]
    pub(super) value: f64,
    #[serde(rename = "low_us")]
    pub(super) low: f64,
    #[serde(rename = "high_us")]
    pub(super) high: f64,
}

impl Estimate {
    /// Estimates the lag that `share` of all lags don't exceed. `samples` holds the same lags as
    /// `in_order`.
    pub(super) fn of(share: f64, in_order: &[Duration], samples: &Samples) -> Option<Self> {
        let count = in_order.len();
        if count < BLOCKS {
            return None;
        }
        let value = samples.at(share);
        let blocks: [&[Duration]; BLOCKS] = std::array::from_fn(|number| {
            &in_order[number * count / BLOCKS..(number + 1) * count / BLOCKS]
        });
        let shares = blocks.map(|block| {
            as_float(block.iter().filter(|lag| **lag <= value).count()) / as_float(block.len())
        });
        let mean = shares.iter().sum::<f64>() / as_float(BLOCKS);
        let squares: f64 = shares.iter().map(|share| (share - mean).powi(2)).sum();
        let between_blocks = squares / as_float(BLOCKS * (BLOCKS - 1));
        // Blocks can agree by chance, but no run is more certain than independent samples.
        let if_independent = share * (1.0 - share) / as_float(count);
        let margin = T_95 * between_blocks.max(if_independent).sqrt();
        Some(Self {
            value: as_micros(value),
            low: as_micros(samples.at(share - margin).min(without_worst_blocks(share, blocks))),
            high: as_micros(samples.at(share + margin)),
        })
    }
}

/// Another run may well lack the stall that this one has had, and a stall can straddle two blocks.
fn without_worst_blocks(share: f64, mut blocks: [&[Duration]; BLOCKS]) -> Duration {
    blocks.sort_by_cached_key(|block| block.iter().copied().collect::<Samples>().at(share));
    blocks[..BLOCKS - 2].concat().into_iter().collect::<Samples>().at(share)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn p99(is_slow: impl Fn(u64) -> bool) -> [f64; 3] {
        let lag = |number| Duration::from_millis(if is_slow(number) { 500 } else { 1 });
        let lags: Vec<_> = (0..1_000).map(lag).collect();
        let estimate = Estimate::of(0.99, &lags, &lags.iter().copied().collect()).expect("enough");
        [estimate.low, estimate.value, estimate.high].map(|micros| (micros / 1e3).round())
    }

    #[test]
    #[allow(clippy::float_cmp)] // whole numbers are exact
    fn one_stall_proves_less_than_as_many_slow_samples_all_over_the_run() {
        assert_eq!(p99(|number| (350..450).contains(&number)), [1.0, 500.0, 500.0]);
        assert_eq!(p99(|number| number % 40 == 0), [500.0; 3]);
    }
}
