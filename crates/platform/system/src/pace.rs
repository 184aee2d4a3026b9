//! The pauses between rounds of background work, and between polls.
//!
//! Tests shorten these pauses by the factor in `MERIDIAN_TEST_SPEED`. Optimized builds ignore it.
//!
//! Never use this module for a timeout whose expiry counts as a failure, such as the election
//! timeout. A busy machine would miss the shorter one.

use std::sync::LazyLock;
use std::time::Duration;

/// Returns the pause between two rounds of work, which is `pause` except in tests.
#[must_use]
pub fn paced(pause: Duration) -> Duration {
    pause / *SPEED
}

/// Returns the pause before the next look at something that sends no notification, and that the
/// caller has `waited` for so far. A quick change is noticed quickly, and a long wait costs little.
#[must_use]
pub fn poll_pause(waited: Duration, longest: Duration) -> Duration {
    (waited / 4).max(POLL_PAUSE_MIN).min(paced(longest))
}

const POLL_PAUSE_MIN: Duration = Duration::from_millis(5);
/// With a higher factor, idle nodes would take the CPU from the tests.
const SPEED_MAX: u32 = 20;

static SPEED: LazyLock<u32> = LazyLock::new(|| {
    let is_test_build = cfg!(debug_assertions);
    speed(std::env::var("MERIDIAN_TEST_SPEED").ok().as_deref(), is_test_build)
});

fn speed(setting: Option<&str>, is_test_build: bool) -> u32 {
    let factor = setting.filter(|_| is_test_build).and_then(|text| text.parse().ok());
    factor.unwrap_or(1).clamp(1, SPEED_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_build_with_a_valid_factor_runs_faster() {
        assert_eq!(speed(Some("5"), true), 5);
        assert_eq!(speed(Some("5"), false), 1);
        assert_eq!(speed(Some("1000"), true), SPEED_MAX);
        for setting in [None, Some(""), Some("0"), Some("-2"), Some("fast")] {
            assert_eq!(speed(setting, true), 1, "{setting:?}");
        }
    }

    #[test]
    fn polls_become_rarer_up_to_their_limit() {
        let longest = Duration::from_secs(1);
        let pause = |waited_ms| poll_pause(Duration::from_millis(waited_ms), longest);
        assert_eq!(pause(0), POLL_PAUSE_MIN);
        assert_eq!(pause(100), Duration::from_millis(25));
        assert_eq!(pause(60_000), paced(longest));
    }
}
