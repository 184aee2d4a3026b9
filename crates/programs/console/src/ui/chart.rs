//! Charts over time. The SVG stretches, and the labels are HTML, so that text keeps its size.

mod axis;

use std::fmt::Write as _;
use std::time::Duration;

use maud::{Markup, Render, html};
use meridian_model::Timestamp;
use serde_json::json;

use self::axis::Axis;
use crate::ui::format::{self, real};

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 100.0;

/// A value for each step of a [`Span`]. `None` is a gap.
pub(crate) type Points = Vec<Option<f64>>;

/// The times of the points of a chart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: Timestamp,
    pub(crate) step: Duration,
    /// The number of points, at most 300.
    pub(crate) steps: u32,
}

impl Span {
    /// Returns the span whose last step contains `now`.
    pub(crate) fn until(now: Timestamp, step: Duration, steps: u32) -> Self {
        let step_ms = u64::try_from(step.as_millis()).unwrap_or(u64::MAX).max(1);
        let first = (now.as_millis() / step_ms + 1).saturating_sub(steps.into());
        Self { start: Timestamp::from_millis(first * step_ms), step, steps }
    }

    /// Returns the beginning of a step.
    pub(crate) fn at(self, index: u32) -> Timestamp {
        self.start.plus(self.step * index)
    }

    /// Returns the step that contains a time.
    pub(crate) fn index_of(self, at: Timestamp) -> Option<usize> {
        let index = at.since(self.start).as_millis().checked_div(self.step.as_millis())?;
        usize::try_from(index).ok().filter(|_| at >= self.start && index < self.steps.into())
    }

    fn label(self, at: Timestamp) -> String {
        match (self.step * self.steps).as_secs() {
            ..=600 => format::clock_with_seconds(at),
            601..=172_800 => format::clock(at),
            _ => format::date(at).split_off(5),
        }
    }

    fn x(self, index: usize) -> f64 {
        real(index) * WIDTH / real(self.steps.saturating_sub(1).max(1))
    }
}

/// One line of a chart.
#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub(crate) name: String,
    /// From `ui::region_class` or `ui::series_class`.
    pub(crate) class: &'static str,
    pub(crate) points: Points,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    Lines,
    /// Lines on a logarithmic axis.
    Logarithmic,
    StackedAreas,
    StackedBars,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Number,
    Milliseconds,
    Percent,
}

impl Unit {
    pub(crate) fn text(self, value: f64) -> String {
        match self {
            Self::Number => format::number(value),
            Self::Milliseconds => format::millis(value),
            Self::Percent => format!("{}%", format::number(value)),
        }
    }
}

/// A chart with its legend, as the content of a card.
#[derive(Clone, Debug)]
pub(crate) struct Chart {
    /// For screen readers.
    pub(crate) label: String,
    pub(crate) span: Span,
    pub(crate) style: Style,
    pub(crate) unit: Unit,
    pub(crate) series: Vec<Series>,
    /// Events such as elections.
    pub(crate) marks: Vec<(Timestamp, String)>,
    /// The threshold of an alarm, or a limit.
    pub(crate) threshold: Option<f64>,
}

impl Chart {
    pub(crate) fn new(
        label: &str,
        span: Span,
        style: Style,
        unit: Unit,
        series: Vec<Series>,
    ) -> Self {
        Self {
            label: label.to_owned(),
            span,
            style,
            unit,
            series,
            marks: Vec::new(),
            threshold: None,
        }
    }

    /// Returns the lower and the upper end of each point of each series.
    fn bands(&self) -> Vec<Vec<Option<(f64, f64)>>> {
        let is_stacked = matches!(self.style, Style::StackedAreas | Style::StackedBars);
        let mut floor = vec![0.0; self.span.steps as usize];
        let mut band = |series: &Series| {
            let point = |(value, floor): (&Option<f64>, &mut f64)| {
                let ends = (*floor, *floor + value.filter(|it| it.is_finite())?);
                *floor = if is_stacked { ends.1 } else { 0.0 };
                Some(ends)
            };
            series.points.iter().zip(&mut floor).map(point).collect()
        };
        self.series.iter().map(&mut band).collect()
    }

    fn shapes(&self, band: &[Option<(f64, f64)>], axis: &Axis) -> Markup {
        let place = |(index, ends): (usize, &Option<(f64, f64)>)| {
            ends.map(|(low, high)| Place {
                x: self.span.x(index),
                low: axis.y(low),
                high: axis.y(high),
            })
        };
        let places: Vec<Option<Place>> = band.iter().enumerate().map(place).collect();
        html! {
            @match self.style {
                Style::StackedBars => path.bars d=(bars(&places)) {},
                Style::StackedAreas => {
                    path.area d=(area(&places)) {} path.line d=(line(&places)) {}
                },
                Style::Lines | Style::Logarithmic => {
                    path.line d=(line(&places)) {}
                    path.line.dots d=(dots(&places)) {}
                },
            }
        }
    }

    /// Returns the texts that the script shows for the point under the pointer.
    fn tooltips(&self) -> String {
        let texts = |series: &Series| {
            let text = |point: &Option<f64>| point.map(|it| self.unit.text(it)).unwrap_or_default();
            json!([series.name, series.points.iter().map(text).collect::<Vec<_>>()])
        };
        let series: Vec<_> = self.series.iter().map(texts).collect();
        let start = self.span.start.as_millis();
        let step = self.span.step.as_secs_f64() * 1e3;
        json!({"start": start, "step": step, "series": series}).to_string()
    }

    fn marks(&self) -> Markup {
        let shown = self.marks.iter().filter_map(|(at, text)| {
            let percent = self.span.x(self.span.index_of(*at)?) * 100.0 / WIDTH;
            Some((percent, format!("{} {text}", self.span.label(*at))))
        });
        html! {
            @for (row, (percent, text)) in shown.enumerate() {
                @let x = format!("{percent:.1}%");
                @let (dx, anchor) = if percent > 50.0 { (-6, "end") } else { (6, "start") };
                line.mark x1=(x) x2=(x) y1="0" y2="100%" {}
                text x=(x) dx=(dx) y=(16 * (row % 4 + 1)) text-anchor=(anchor) { (text) }
            }
        }
    }

    fn legend(&self) -> Markup {
        // The last step has only begun, and may have no value yet.
        let current = |series: &Series| series.points.iter().rev().take(2).find_map(|it| *it);
        html! {
            footer.legend {
                @for series in &self.series {
                    span {
                        i.swatch.(series.class) {}
                        (series.name)
                        b {
                            (current(series).map_or("no data".to_owned(), |it| self.unit.text(it)))
                        }
                    }
                }
                @if let Some(value) = self.threshold {
                    span.push { "Dashed line: " (self.unit.text(value)) }
                }
            }
        }
    }
}

impl Render for Chart {
    fn render(&self) -> Markup {
        let bands = self.bands();
        let values = bands.iter().flatten().flatten().map(|(_, high)| *high).chain(self.threshold);
        let axis = Axis::of(values, self.style == Style::Logarithmic);
        let last = self.span.steps.saturating_sub(1);
        html! {
            figure.chart data-points=(self.tooltips()) {
                div.y {
                    @for tick in axis.ticks().iter().rev() { span { (self.unit.text(*tick)) } }
                }
                svg role="img" aria-label=(self.label) {
                    svg viewBox="0 0 600 100" preserveAspectRatio="none" overflow="visible" {
                        path.grid d=(across(axis.ticks().iter().map(|tick| axis.y(*tick)))) {}
                        @for (series, band) in self.series.iter().zip(&bands) {
                            g.(series.class) { (self.shapes(band, &axis)) }
                        }
                        @if let Some(value) = self.threshold {
                            path.limit d=(across([axis.y(value)])) {}
                        }
                    }
                    (self.marks())
                }
                div.x {
                    @for quarter in 0..=4 {
                        span {
                            (self.span.label(self.span.start.plus(self.span.step * last * quarter /
                                4)))
                        }
                    }
                }
            }
            (self.legend())
        }
    }
}

/// Returns a small picture of some values, without axes.
pub(crate) fn sparkline(points: &[Option<f64>]) -> Markup {
    let most = points.iter().flatten().copied().fold(f64::MIN_POSITIVE, f64::max);
    let step = WIDTH / real(points.len().saturating_sub(1).max(1));
    let place = |(index, value): (usize, &Option<f64>)| {
        value.map(|it| Place {
            x: real(index) * step,
            low: HEIGHT,
            high: HEIGHT * (1.0 - it / most),
        })
    };
    let places: Vec<Option<Place>> = points.iter().enumerate().map(place).collect();
    html! {
        svg.s1 viewBox="0 0 600 100" preserveAspectRatio="none" aria-hidden="true" {
            path.area d=(area(&places)) {}
            path.line d=(line(&places)) {}
        }
    }
}

/// A point in the coordinates of the picture.
#[derive(Clone, Copy, Debug)]
struct Place {
    x: f64,
    low: f64,
    high: f64,
}

fn across(heights: impl IntoIterator<Item = f64>) -> String {
    heights.into_iter().fold(String::new(), |path, y| format!("{path}M0 {y:.1}H600"))
}

fn runs(places: &[Option<Place>]) -> impl Iterator<Item = Vec<Place>> {
    let runs = places.split(Option::is_none).filter(|run| !run.is_empty());
    runs.map(|run| run.iter().flatten().copied().collect())
}

fn through(points: impl Iterator<Item = (f64, f64)>) -> String {
    points.fold("M".to_owned(), |mut path, (x, y)| {
        let _ = write!(path, "{x:.0} {y:.1} ");
        path
    })
}

/// Returns a line through each run of points. `h0` makes a single point a dot.
fn line(places: &[Option<Place>]) -> String {
    runs(places).map(|run| through(run.iter().map(|it| (it.x, it.high))) + "h0").collect()
}

/// Returns the points that have no neighbours.
fn dots(places: &[Option<Place>]) -> String {
    runs(places).filter(|run| run.len() == 1).map(|run| line(&[Some(run[0])])).collect()
}

fn area(places: &[Option<Place>]) -> String {
    let outline = |run: Vec<Place>| {
        let back = run.iter().rev().map(|it| (it.x, it.low));
        through(run.iter().map(|it| (it.x, it.high)).chain(back)) + "Z"
    };
    runs(places).map(outline).collect()
}

fn bars(places: &[Option<Place>]) -> String {
    let room = WIDTH / real(places.len().max(1));
    let mut path = String::new();
    for (index, place) in places.iter().enumerate() {
        if let Some(Place { low, high, .. }) = place.filter(|it| it.high < it.low) {
            let left = room * (real(index) + 0.1);
            let width = room * 0.8;
            let _ = write!(path, "M{left:.1} {low:.1}V{high:.1}h{width:.1}V{low:.1}Z");
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_data_is_a_gap() {
        let at = |x| Some(Place { x, low: 100.0, high: 5.0 });
        assert_eq!(line(&[at(0.0), at(1.0), None, at(3.0)]), "M0 5.0 1 5.0 h0M3 5.0 h0");
    }

    #[test]
    fn a_span_ends_with_the_present_step() {
        let now = Timestamp::from_millis(630_000);
        let span = Span::until(now, Duration::from_mins(1), 5);
        assert_eq!(span.index_of(now), Some(4));
        assert_eq!(
            [359_999, 660_000].map(|it| span.index_of(Timestamp::from_millis(it))),
            [None; 2]
        );
    }
}
