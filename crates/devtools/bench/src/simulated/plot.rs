//! Drawing of a [`Timeline`]: the lag of every link on a logarithmic scale, and below it the number
//! of waiting messages.

use std::time::Duration;

use anyhow::{Context, Result};
use plotters::chart::ChartContext;
use plotters::coord::Shift;
use plotters::coord::ranged1d::{Ranged, ValueFormatter};
use plotters::coord::types::RangedCoordf64;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::timeline::{LinkSample, Timeline};

const SIZE: (u32, u32) = (960, 640);
/// Height of the upper chart.
const LAG_HEIGHT: u32 = 380;
/// Lowest lag in the drawing, in milliseconds; also used for links without waiting messages.
const LAG_FLOOR_MS: f64 = 1.0;
/// Colours by Okabe and Ito, which people with colour blindness can distinguish: blue, vermilion,
/// green, purple.
const COLOURS: [RGBColor; 4] =
    [RGBColor(0, 114, 178), RGBColor(213, 94, 0), RGBColor(0, 158, 115), RGBColor(204, 121, 167)];
/// Side of the line for the text of each event, alternating, so that texts of close events do not
/// overlap.
const EVENT_SIDES: [HPos; 2] = [HPos::Left, HPos::Right];
const FONT: &str = "sans-serif";

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Chart<'a, 'b, Y> = ChartContext<'a, SVGBackend<'b>, Cartesian2d<RangedCoordf64, Y>>;

/// Returns the drawing as SVG; `title` describes the links.
pub(super) fn draw(timeline: &Timeline, title: &str) -> Result<String> {
    let mut svg = String::new();
    let drawn = draw_into(&mut svg, timeline, title).map_err(|error| anyhow::anyhow!("{error}"));
    drawn.context("drawing the lag over time")?;
    Ok(svg)
}

fn draw_into(
    svg: &mut String,
    timeline: &Timeline,
    title: &str,
) -> Result<(), Box<dyn std::error::Error>> {
    let canvas = SVGBackend::with_string(svg, SIZE).into_drawing_area();
    canvas.fill(&WHITE)?;
    let root = canvas.titled(title, (FONT, 18))?;
    let (above, below) = root.split_vertically(LAG_HEIGHT);
    draw_lag(&above, timeline)?;
    draw_waiting(&below, timeline)?;
    root.present()?;
    Ok(())
}

fn draw_lag(area: &Area<'_>, timeline: &Timeline) -> Result<(), Box<dyn std::error::Error>> {
    let top = 4.0 * highest(timeline, lag_ms).max(10.0 * LAG_FLOOR_MS);
    let values = (LAG_FLOOR_MS..top).log_scale();
    let mut chart = margins(area).build_cartesian_2d(0.0..end(timeline), values)?;
    let mut mesh = chart.configure_mesh();
    mesh.y_desc("lag (logarithmic)").y_label_formatter(&|value| lag_label(*value)).disable_x_mesh();
    mesh.light_line_style(WHITE)
        .x_desc("")
        .axis_desc_style((FONT, 15))
        .label_style((FONT, 13))
        .y_labels(6);
    mesh.x_label_formatter(&|value| format!("{value:.0}")).draw()?;
    draw_events(&mut chart, timeline, LAG_FLOOR_MS, top, true)?;
    draw_links(&mut chart, timeline, lag_ms)?;
    let mut legend = chart.configure_series_labels();
    legend
        .position(SeriesLabelPosition::LowerMiddle)
        .background_style(WHITE)
        .border_style(BLACK.mix(0.3))
        .label_font((FONT, 14))
        .draw()?;
    Ok(())
}

fn draw_waiting(area: &Area<'_>, timeline: &Timeline) -> Result<(), Box<dyn std::error::Error>> {
    let top = 1.1 * highest(timeline, waiting).max(10.0);
    let mut chart = margins(area).build_cartesian_2d(0.0..end(timeline), 0.0..top)?;
    let mut mesh = chart.configure_mesh();
    mesh.y_desc("messages waiting")
        .x_desc("time (s)")
        .y_label_formatter(&|value| format!("{value:.0}"));
    mesh.x_label_formatter(&|value| format!("{value:.0}")).disable_x_mesh().light_line_style(WHITE);
    mesh.axis_desc_style((FONT, 15)).label_style((FONT, 13)).y_labels(5).draw()?;
    draw_events(&mut chart, timeline, 0.0, top, false)?;
    draw_links(&mut chart, timeline, waiting)
}

fn margins<'a, 'b, 'c>(area: &'a Area<'b>) -> ChartBuilder<'a, 'c, SVGBackend<'b>>
where
    'b: 'c,
{
    let mut builder = ChartBuilder::on(area);
    builder.margin(8).margin_right(20).x_label_area_size(38).y_label_area_size(78);
    builder
}

/// Draws one line per link, which connects its samples.
fn draw_links<Y>(
    chart: &mut Chart<'_, '_, Y>,
    timeline: &Timeline,
    value: fn(&LinkSample) -> f64,
) -> Result<(), Box<dyn std::error::Error>>
where
    Y: Ranged<ValueType = f64> + ValueFormatter<f64>,
{
    for (at, region) in timeline.to.iter().enumerate() {
        let style = COLOURS[at % COLOURS.len()].stroke_width(2);
        let points = timeline
            .samples
            .iter()
            .map(|sample| (sample.at.as_secs_f64(), value(&sample.links[at])));
        let series = chart.draw_series(LineSeries::new(points, style))?;
        let key = move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style);
        series.label(format!("{} to {region}", timeline.from)).legend(key);
    }
    Ok(())
}

fn draw_events<Y>(
    chart: &mut Chart<'_, '_, Y>,
    timeline: &Timeline,
    bottom: f64,
    top: f64,
    with_text: bool,
) -> Result<(), Box<dyn std::error::Error>>
where
    Y: Ranged<ValueType = f64> + ValueFormatter<f64>,
{
    for (number, event) in timeline.events.iter().enumerate() {
        let at = event.at.as_secs_f64();
        let line = PathElement::new([(at, bottom), (at, top)], BLACK.mix(0.5).stroke_width(1));
        chart.draw_series(std::iter::once(line))?;
        if with_text {
            let side = EVENT_SIDES[number % EVENT_SIDES.len()];
            let style = (FONT, 14).into_font().color(&BLACK).pos(Pos::new(side, VPos::Top));
            let text = Text::new(format!(" {} ", event.text), (at, top), style);
            chart.draw_series(std::iter::once(text))?;
        }
    }
    Ok(())
}

fn lag_ms(link: &LinkSample) -> f64 {
    (link.lag.as_secs_f64() * 1e3).max(LAG_FLOOR_MS)
}

#[allow(clippy::cast_precision_loss)] // counts are far below 2^52
fn waiting(link: &LinkSample) -> f64 {
    link.waiting as f64
}

fn highest(timeline: &Timeline, value: fn(&LinkSample) -> f64) -> f64 {
    timeline.samples.iter().flat_map(|sample| &sample.links).map(value).fold(0.0, f64::max)
}

fn end(timeline: &Timeline) -> f64 {
    timeline.samples.last().map_or(1.0, |sample| sample.at.as_secs_f64().max(1.0))
}

/// Formats a lag, such as `10 ms` or `10 s`; the lowest label includes all smaller values.
fn lag_label(value_ms: f64) -> String {
    let duration = Duration::from_secs_f64(value_ms / 1e3);
    if value_ms <= LAG_FLOOR_MS {
        format!("up to {LAG_FLOOR_MS:.0} ms")
    } else if duration < Duration::from_secs(1) {
        format!("{value_ms:.0} ms")
    } else {
        format!("{:.0} s", duration.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::super::timeline::{Event, Sample};
    use super::*;

    fn timeline() -> Timeline {
        let region = |name: &str| name.parse().expect("a Region");
        let sample = |second: u64| {
            let link = |lag: u64, waiting| LinkSample { lag: Duration::from_secs(lag), waiting };
            Sample {
                at: Duration::from_secs(second),
                links: vec![link(0, 0), link(second, second * 50)],
            }
        };
        let event =
            |second, text: &str| Event { at: Duration::from_secs(second), text: text.to_owned() };
        Timeline {
            from: region("us-east-1"),
            to: vec![region("us-west-2"), region("eu-west-1")],
            samples: (0..20).map(sample).collect(),
            events: vec![event(2, "eu-west-1 fails"), event(15, "eu-west-1 returns")],
            changes: 1_000,
        }
    }

    #[test]
    fn a_drawing_names_links_events_and_units() {
        let svg = draw(&timeline(), "Lag <over> time").expect("drawn");
        for text in [
            "Lag &lt;over&gt; time",
            "us-east-1 to us-west-2",
            "us-east-1 to eu-west-1",
            "eu-west-1 fails",
            "eu-west-1 returns",
            "time (s)",
            "lag (logarithmic)",
            "messages waiting",
            "10 ms",
        ] {
            assert!(svg.contains(text), "{text}");
        }
        assert!(svg.trim_end().ends_with("</svg>"));
    }

    #[test]
    fn labels_have_units() {
        assert_eq!(
            [1.0, 10.0, 999.0, 1_000.0, 30_000.0].map(lag_label),
            ["up to 1 ms", "10 ms", "999 ms", "1 s", "30 s"]
        );
    }

    #[test]
    fn nothing_seen_is_an_empty_drawing() {
        let empty = Timeline { samples: Vec::new(), events: Vec::new(), ..timeline() };
        assert!(draw(&empty, "nothing").expect("drawn").contains("messages waiting"));
    }
}
