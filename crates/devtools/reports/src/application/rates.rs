//! Notices that an operation succeeds less often than before, as when one of its workers dies.

use meridian_faults::traffic::Work;

use super::Period;
use super::operation::Operation;

/// The time over which successes are counted, if the application has worked for that long before
/// the first step.
const WINDOW_MS: u64 = 3_000;
const WINDOW_MIN_MS: u64 = 1_000;
const STRIDE_MS: usize = 250;
/// Fewer successes in a window are too few to show a change.
const SUCCESSES_MIN: u64 = 10;
/// Low enough for the jitter of a steady application, and high enough to miss one worker in seven.
const SLOW_PERCENT: u64 = 87;

/// A time in which an operation stayed below its earlier rate.
#[derive(Clone, Copy, Debug)]
pub struct Slowdown {
    /// The time for which that is certain.
    pub period: Period,
    /// Its best rate in that time, in percent of the earlier one.
    pub percent: u64,
}

pub(super) fn slowdowns(operation: &Operation<'_>) -> Vec<Slowdown> {
    let successes = operation.requests.iter().filter(|seen| seen.is_success());
    let successes: Vec<_> = successes.map(|seen| seen.burst).collect();
    let count = |from_ms: u64, to_ms: u64| -> u64 {
        let position = |ms: u64| successes.partition_point(|burst| burst.began_ms < ms);
        successes[position(from_ms)..position(to_ms)].iter().map(|burst| burst.count).sum()
    };
    let (step_ms, end_ms) = (operation.times.first_step_ms, operation.times.end_ms);
    let first_ms = successes.first().map_or(step_ms, |burst| burst.began_ms);
    let window_ms = step_ms.saturating_sub(first_ms).min(WINDOW_MS);
    // The second half alone, too, in case the application was catching up after its start.
    let usual =
        count(step_ms - window_ms, step_ms).min(2 * count(step_ms - window_ms / 2, step_ms) + 1);
    if operation.work != Work::Cryptography || window_ms < WINDOW_MIN_MS || usual < SUCCESSES_MIN {
        return Vec::new();
    }
    let starts = (step_ms..=end_ms.saturating_sub(window_ms)).step_by(STRIDE_MS);
    let windows: Vec<_> = starts.map(|at| (at, 100 * count(at, at + window_ms) / usual)).collect();
    let slowdown = |slow: &[(u64, u64)]| {
        let has_ended = slow.last() != windows.last();
        // A window is also slow if only a part of it is.
        let to_ms = if has_ended { slow.last()?.0 } else { end_ms };
        let period = Period { from_ms: slow.first()?.0 + window_ms, to_ms, has_ended };
        Some(Slowdown { period, percent: slow.iter().map(|(_, percent)| *percent).max()? })
    };
    windows.split(|(_, percent)| *percent >= SLOW_PERCENT).filter_map(slowdown).collect()
}
