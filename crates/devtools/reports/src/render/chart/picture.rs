//! Charts as an SVG file, for use outside a report.

use maud::{Markup, html};

use super::Chart;
use crate::render::page::Tone;

const WIDTH: f64 = 960.0;
const TITLE_HEIGHT: f64 = 36.0;
/// The height of a chart with its caption and labels.
const CHART_HEIGHT: f64 = 300.0;
// The area of the lines inside a chart.
const LEFT: f64 = 70.0;
const TOP: f64 = 40.0;
const AREA_WIDTH: f64 = WIDTH - LEFT - 30.0;
const AREA_HEIGHT: f64 = CHART_HEIGHT - TOP - 35.0;
const LEGEND_STEP: f64 = 210.0;

/// Colours by Okabe and Ito, which people with colour blindness can tell apart.
const COLOURS: [&str; 4] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7"];

/// Returns the charts one below the other. `events` are places on their horizontal axis.
#[must_use]
pub fn picture(title: &str, charts: &[Chart<'_>], events: &[(f64, &str)]) -> String {
    let tops = std::iter::successors(Some(TITLE_HEIGHT), |top| Some(top + CHART_HEIGHT));
    let height = tops.clone().nth(charts.len()).unwrap_or(TITLE_HEIGHT);
    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" width=(WIDTH) height=(height)
            font-family="sans-serif" font-size="13" {
            rect width="100%" height="100%" fill="#fff" {}
            text x="50%" y="26" text-anchor="middle" font-size="17" { (title) }
            @for (chart, top) in charts.iter().zip(tops) {
                g transform=(format!("translate({LEFT} {})", top + TOP)) {
                    (caption(chart)) (area(chart)) (marks(chart, events))
                }
            }
        }
    };
    svg.into_string()
}

/// Returns the title, and the legend from right to left.
fn caption(chart: &Chart<'_>) -> Markup {
    let ends = std::iter::successors(Some(AREA_WIDTH), |end| Some(end - LEGEND_STEP));
    html! {
        text y="-14" font-weight="bold" { (chart.title) }
        @for (line, end) in chart.lines.iter().rev().zip(ends) {
            text x=(end) y="-14" text-anchor="end" fill=(colour(line.tone)) { (line.name) }
        }
    }
}

fn area(chart: &Chart<'_>) -> Markup {
    html! {
        @for (value, label) in &chart.y.ticks {
            @let y = AREA_HEIGHT * (1.0 - chart.y.place(*value) / 100.0);
            text x="-8" y=(format!("{y:.1}")) dy="4" text-anchor="end" { (label) }
        }
        @for (value, label) in &chart.x.ticks {
            text x=(x_of(chart, *value)) y=(AREA_HEIGHT + 20.0) text-anchor="middle" { (label) }
        }
        svg width=(AREA_WIDTH) height=(AREA_HEIGHT) viewBox="0 0 100 100"
            preserveAspectRatio="none" overflow="visible" fill="none" {
            path d=(chart.grid()) stroke="#ddd" vector-effect="non-scaling-stroke" {}
            @for line in chart.lines {
                path d=(chart.path(&line.points)) stroke=(colour(line.tone)) stroke-width="2"
                    vector-effect="non-scaling-stroke" {}
            }
        }
    }
}

/// The texts alternate between the sides of their lines, so that those of close events stay apart.
fn marks(chart: &Chart<'_>, events: &[(f64, &str)]) -> Markup {
    let sides = [("start", 5), ("end", -5)].into_iter().cycle();
    html! {
        @for ((at, text), (anchor, gap)) in events.iter().zip(sides) {
            @let x = x_of(chart, *at);
            line x1=(x) x2=(x) y2=(AREA_HEIGHT) stroke="#888" {}
            text x=(x) y="14" dx=(gap) text-anchor=(anchor) { (text) }
        }
    }
}

fn x_of(chart: &Chart<'_>, value: f64) -> String {
    format!("{:.1}", AREA_WIDTH * chart.x.place(value) / 100.0)
}

const fn colour(tone: Tone) -> &'static str {
    match tone {
        Tone::Series(number) => COLOURS[number % COLOURS.len()],
        Tone::Good | Tone::Warn | Tone::Bad | Tone::Plain => "#333",
    }
}
