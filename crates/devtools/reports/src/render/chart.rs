//! Charts and lanes. Their drawings stretch, and their labels are HTML, which keeps its size.

mod picture;

use std::fmt::Write as _;

use maud::{Markup, html};
pub use picture::picture;

use crate::render::page::Tone;

/// The scale of one direction.
#[derive(Clone, Debug, PartialEq)]
pub struct Axis {
    start: f64,
    end: f64,
    is_logarithmic: bool,
    ticks: Vec<(f64, String)>,
}

impl Axis {
    /// Returns an axis from 0 to `end`, with about `count` round ticks.
    #[must_use]
    pub fn until(end: f64, count: u8, unit: &str) -> Self {
        let end = if end > 0.0 { end } else { 1.0 };
        let step = round_step(end / f64::from(count));
        let values = (0..=2 * count).map(|number| f64::from(number) * step);
        let label = |value: f64| (value, format!("{}{unit}", (value * 1e3).round() / 1e3));
        let ticks = values.take_while(|value| *value <= end * 1.000_001).map(label).collect();
        Self { start: 0.0, end, is_logarithmic: false, ticks }
    }

    /// Returns an axis from 0 to the first tick that is not below `highest`.
    #[must_use]
    pub fn covering(highest: f64, count: u8, unit: &str) -> Self {
        let step = round_step(highest.max(f64::MIN_POSITIVE) / f64::from(count));
        Self::until(if highest > 0.0 { (highest / step).ceil() * step } else { 0.0 }, count, unit)
    }

    /// Returns a logarithmic axis for milliseconds, from 1 ms to at least `highest`.
    #[must_use]
    pub fn of_milliseconds(highest: f64) -> Self {
        let powers = (0..=7).map(|power| 10_f64.powi(power));
        let values = powers.take_while(|value| value / 10.0 < highest.max(100.0));
        let label = |it: f64| if it < 1e3 { format!("{it} ms") } else { format!("{} s", it / 1e3) };
        let ticks: Vec<_> = values.map(|value| (value, label(value))).collect();
        Self { start: 1.0, end: ticks.last().map_or(1.0, |it| it.0), is_logarithmic: true, ticks }
    }

    /// Returns the place of a value in percent.
    fn place(&self, value: f64) -> f64 {
        let scale = |value: f64| if self.is_logarithmic { value.ln() } else { value };
        let value = value.clamp(self.start, self.end);
        100.0 * (scale(value) - scale(self.start)) / (scale(self.end) - scale(self.start))
    }

    /// Returns the labels of a horizontal axis, below charts or lanes.
    #[must_use]
    pub fn labels(&self) -> Markup {
        html! {
            div.plot { div.x {
                @for (value, label) in &self.ticks {
                    span style=(format!("left:{:.2}%", self.place(*value))) { (label) }
                }
            } }
        }
    }

    fn extent(&self, from: f64, to: f64) -> String {
        let left = self.place(from);
        format!("left:{left:.2}%;width:{:.2}%", self.place(to) - left)
    }
}

/// Returns 1, 2 or 5 times a power of ten, not less than `least`.
fn round_step(least: f64) -> f64 {
    let power = 10_f64.powf(least.log10().floor());
    let steps = [1.0, 2.0, 5.0].map(|factor| factor * power);
    steps.into_iter().find(|step| *step >= least * 0.999).unwrap_or(10.0 * power)
}

/// One line of a chart.
#[derive(Clone, Debug)]
pub struct Line {
    /// Its name in the legend; none if it is empty.
    pub name: String,
    /// Its colour.
    pub tone: Tone,
    /// True for a dashed line.
    pub is_dashed: bool,
    /// Its points; `None` interrupts it.
    pub points: Vec<Option<(f64, f64)>>,
}

/// Returns the highest value of some lines.
#[must_use]
pub fn highest(lines: &[Line]) -> f64 {
    lines.iter().flat_map(|line| line.points.iter().flatten()).map(|it| it.1).fold(0.0, f64::max)
}

/// A chart of lines.
pub struct Chart<'a> {
    /// Its title.
    pub title: &'a str,
    /// The horizontal axis, whose labels are drawn separately.
    pub x: &'a Axis,
    /// The vertical axis.
    pub y: &'a Axis,
    /// The lines.
    pub lines: &'a [Line],
    /// Ranges of the horizontal axis that are shaded.
    pub shaded: &'a [(f64, f64)],
}

impl Chart<'_> {
    /// Returns the chart with its title and legend.
    #[must_use]
    pub fn render(&self) -> Markup {
        let Self { title, x, y, lines, shaded } = self;
        html! {
            div.caption {
                h3 { (title) }
                @for line in lines.iter().filter(|line| !line.name.is_empty()) {
                    span.(line.tone.class()) { i.swatch.dashed[line.is_dashed] {} (line.name) }
                }
            }
            div.plot.chart {
                div.y {
                    @for (value, label) in &y.ticks {
                        span style=(format!("bottom:{:.2}%", y.place(*value))) { (label) }
                    }
                }
                div.area {
                    @for (from, to) in *shaded { i.shade style=(x.extent(*from, *to)) {} }
                    svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img"
                        aria-label=(title) {
                        path.grid d=(self.grid()) {}
                        @for line in *lines {
                            path.line.dashed[line.is_dashed].(line.tone.class())
                                d=(self.path(&line.points)) {}
                        }
                    }
                }
            }
        }
    }

    fn grid(&self) -> String {
        let row =
            |(value, _): &(f64, String)| format!("M0 {:.2}H100", 100.0 - self.y.place(*value));
        self.y.ticks.iter().map(row).collect()
    }

    fn path(&self, points: &[Option<(f64, f64)>]) -> String {
        let mut path = String::new();
        for part in points.split(Option::is_none) {
            for (number, (x, y)) in part.iter().flatten().enumerate() {
                let place = format!("{:.2} {:.2}", self.x.place(*x), 100.0 - self.y.place(*y));
                // With the empty line after a move, a single point is visible.
                let _ =
                    if number == 0 { write!(path, "M{place}h0") } else { write!(path, "L{place}") };
            }
        }
        path
    }
}

/// A period in a lane.
#[derive(Clone, Debug)]
pub struct Bar {
    /// Its start.
    pub from: f64,
    /// Its end.
    pub to: f64,
    /// Its text.
    pub label: String,
    /// Its colour.
    pub tone: Tone,
}

/// Returns lanes, each with its name and its bars.
#[must_use]
pub fn lanes(title: &str, x: &Axis, lanes: &[(String, Vec<Bar>)]) -> Markup {
    html! {
        div.caption { h3 { (title) } }
        @for (name, bars) in lanes {
            div.plot.lane {
                span { (name) }
                div.area {
                    @for bar in bars {
                        b.(bar.tone.class()) style=(x.extent(bar.from, bar.to)) title=(bar.label) {
                            span { (bar.label) }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(axis: &Axis) -> String {
        axis.ticks.iter().map(|(_, label)| label.as_str()).collect::<Vec<_>>().join(",")
    }

    #[test]
    fn ticks_are_round() {
        assert_eq!(labels(&Axis::until(36.4, 8, " s")), "0 s,5 s,10 s,15 s,20 s,25 s,30 s,35 s");
        assert_eq!(labels(&Axis::covering(47.0, 3, "")), "0,20,40,60");
        assert_eq!(labels(&Axis::covering(0.25, 3, "")), "0,0.1,0.2,0.3");
        assert_eq!(labels(&Axis::covering(0.0, 2, "")), "0,0.5,1");
        assert_eq!(labels(&Axis::of_milliseconds(1_200.0)), "1 ms,10 ms,100 ms,1 s,10 s");
    }

    #[test]
    fn a_line_has_gaps_and_stays_inside() {
        let x = Axis::until(10.0, 5, "");
        let y = Axis::of_milliseconds(100.0);
        let chart = Chart { title: "", x: &x, y: &y, lines: &[], shaded: &[] };
        let points = [Some((0.0, 0.0)), Some((5.0, 10.0)), None, Some((20.0, 1e9))];
        assert_eq!(chart.path(&points), "M0.00 100.00h0L50.00 50.00M100.00 0.00h0");
    }
}
