//! The lags as HTML: the main figures, their distribution, and the lag over time.

use std::time::Duration;

use maud::{Markup, html};
use meridian_reports::render::chart::{Axis, Chart, Line, highest};
use meridian_reports::render::{Tone, card, stat};

use super::lags::{Lag, Measure, Results};
use crate::report::rounded_millis;
use crate::samples::{Samples, as_float};
use crate::simulated::SimulatedCase;

/// The measures that are drawn, with their titles.
const DRAWN: [(SimulatedCase, Measure, &str); 3] = [
    (SimulatedCase::Keys, Measure::ReplicaUsable, "Until a new replica encrypts"),
    (SimulatedCase::Keys, Measure::ChangeShown, "Until a change shows"),
    (SimulatedCase::Changes, Measure::ChangeShown, "Until a change shows under load"),
];

/// A line has no more points than this, however long the run is.
const POINTS_MAX: usize = 1_000;

type Points = Vec<Option<(f64, f64)>>;

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Returns the figures, charts and the table of one cluster.
pub(super) fn cards(results: &Results, note: &str) -> Markup {
    let drawn = DRAWN.map(|(case, measure, title)| (title, results.rows(case, measure)));
    html! {
        @for (title, rows) in &drawn {
            @if let Some(slowest) = rows.iter().max_by_key(|row| row.latency.p50) {
                @let median = format!("{} ms", rounded_millis(slowest.latency.p50));
                (stat(title, &median, &format!("This is the median in {}.", slowest.region)))
            }
        }
        @for (title, rows) in drawn.iter().filter(|(_, rows)| !rows.is_empty()) {
            (card(title, note, &html! { (distribution(rows)) (over_time(rows)) }))
        }
        (results.table().card("All measurements", note, &results.remarks()))
    }
}

fn distribution(rows: &[&Lag]) -> Markup {
    let longest = rows.iter().flat_map(|row| row.limit.into_iter().chain([row.latency.max])).max();
    let x = Axis::covering(millis(longest.unwrap_or_default()) * 1.02, 10, " ms");
    let y = Axis::until(100.0, 2, "%");
    let lines = lines(rows, cumulative_shares, |limit| [(limit, 0.0), (limit, 100.0)]);
    let chart =
        Chart { title: "Samples within this time", x: &x, y: &y, lines: &lines, shaded: &[] };
    html! { div.tall { (chart.render()) } (x.labels()) }
}

fn over_time(rows: &[&Lag]) -> Markup {
    let last_calls = rows.iter().filter_map(|row| row.samples.last()).map(|sample| sample.due);
    let end = last_calls.max().unwrap_or_default().as_secs_f64();
    let x = Axis::until(end, 10, " s");
    let lines = lines(rows, longest_lags, |limit| [(0.0, limit), (end, limit)]);
    let y = Axis::covering(highest(&lines), 4, " ms");
    let chart = Chart { title: "Lag over time", x: &x, y: &y, lines: &lines, shaded: &[] };
    html! { div.tall { (chart.render()) } (x.labels()) }
}

/// Returns a line for each Region, and a dashed one for its physical limit.
fn lines(
    rows: &[&Lag],
    points: fn(&Lag) -> Points,
    ends_of_limit: impl Fn(f64) -> [(f64, f64); 2],
) -> Vec<Line> {
    let mut lines = Vec::new();
    for (number, row) in rows.iter().enumerate() {
        let tone = Tone::Series(number + 1);
        lines.push(Line { name: row.region.clone(), tone, is_dashed: false, points: points(row) });
        lines.extend(row.limit.map(|limit| Line {
            name: format!("limit {} ms", rounded_millis(limit)),
            tone,
            is_dashed: true,
            points: ends_of_limit(millis(limit)).map(Some).into(),
        }));
    }
    lines
}

fn cumulative_shares(row: &Lag) -> Points {
    let histogram: Samples = row.samples.iter().map(|sample| sample.lag).collect();
    let shares = (0..=POINTS_MAX).map(|step| as_float(step) / as_float(POINTS_MAX));
    shares.map(|share| Some((millis(histogram.at(share)), share * 100.0))).collect()
}

/// Where one point stands for several samples, it is their longest, so that no stall is hidden.
fn longest_lags(row: &Lag) -> Points {
    let groups = row.samples.chunks(row.samples.len().div_ceil(POINTS_MAX));
    let longest = groups.filter_map(|group| group.iter().max_by_key(|sample| sample.lag));
    longest.map(|sample| Some((sample.due.as_secs_f64(), millis(sample.lag)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::lags::tests::row;

    #[test]
    fn a_long_run_is_drawn_with_its_stall() {
        let lags = (0..5_000).map(|number| if number == 1_234 { 500.0 } else { 50.0 });
        let points = longest_lags(&row("eu-west-1", lags));
        assert_eq!(points.len(), POINTS_MAX);
        assert!(points.contains(&Some((1_234.0, 500.0))));
    }
}
