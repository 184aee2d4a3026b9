//! Notices automatic takeovers: another Region begins to accept the changes of a probe's key.

use meridian_reports::history::Span;
use meridian_reports::report::{StepKind, StepRun, seconds};
use meridian_system::time_text::millis;

/// A takeover follows a silence of at least 5 s. Without a pause, two Regions are taking turns.
const PAUSE_MIN_MS: u64 = 2_000;

/// Returns the takeovers among `claims`, the changes that each Region has acknowledged.
/// `failovers` has the start and the end of each promotion and fail-back, which are not automatic.
pub(crate) fn find(claims: &[(String, Span)], failovers: &[(u64, u64)]) -> Vec<StepRun> {
    let takeover = |pair: &[(String, Span)]| {
        let [(former, last), (next, first)] = pair else { return None };
        let (from_ms, to_ms) = (millis(last.to), millis(first.to));
        let pause_ms = to_ms.saturating_sub(from_ms);
        let is_ordered =
            failovers.iter().any(|(began, ended)| *began <= to_ms && *ended >= from_ms);
        (former != next && pause_ms >= PAUSE_MIN_MS && !is_ordered).then(|| StepRun {
            to_ms,
            result: format!("changes paused for {}", seconds(pause_ms)),
            ..StepRun::begin(
                StepKind::Takeover,
                format!("{next} takes over from {former}"),
                last.to,
            )
        })
    };
    claims.windows(2).filter_map(takeover).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_change_of_the_primary_that_nobody_ordered_is_a_takeover() {
        let claims = [("us", 1), ("us", 4), ("eu", 20), ("us", 21), ("eu", 22), ("us", 36)];
        let claims = claims.map(|(region, second)| {
            let at = Duration::from_secs(second);
            (region.to_owned(), Span { from: at, to: at })
        });
        let found = find(&claims, &[(35_000, 37_000)]);
        let found: Vec<_> =
            found.iter().map(|it| (it.name.as_str(), it.from_ms, it.to_ms)).collect();
        assert_eq!(found, [("eu takes over from us", 4_000, 20_000)]);
    }
}
