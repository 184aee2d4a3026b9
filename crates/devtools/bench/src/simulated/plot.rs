//! Drawing of a [`Timeline`]: the lag of every link on a logarithmic scale, and below it the number
//! of waiting messages.

use meridian_reports::render::Tone;
use meridian_reports::render::chart::{Axis, Chart, Line, highest, picture};

use super::timeline::{LinkSample, Timeline};

/// Returns the drawing as SVG; `title` describes the links.
pub(super) fn draw(timeline: &Timeline, title: &str) -> String {
    let lags = lines(timeline, |link| link.lag.as_secs_f64() * 1e3);
    #[allow(clippy::cast_precision_loss)] // counts are far below 2^52
    let waiting = lines(timeline, |link| link.waiting as f64);
    let end = timeline.samples.last().map_or(0.0, |sample| sample.at.as_secs_f64());
    let x = &Axis::until(end, 10, " s");
    let lag_axis = Axis::of_milliseconds(highest(&lags));
    let count_axis = Axis::covering(highest(&waiting).max(10.0), 5, "");
    let charts = [
        Chart { title: "lag (logarithmic)", x, y: &lag_axis, lines: &lags, shaded: &[] },
        Chart { title: "messages waiting", x, y: &count_axis, lines: &waiting, shaded: &[] },
    ];
    let events = timeline.events.iter().map(|event| (event.at.as_secs_f64(), event.text.as_str()));
    picture(title, &charts, &events.collect::<Vec<_>>())
}

/// Returns one line for each link.
fn lines(timeline: &Timeline, value: fn(&LinkSample) -> f64) -> Vec<Line> {
    let line = |(link, region)| Line {
        name: format!("{} to {region}", timeline.from),
        tone: Tone::Series(link),
        is_dashed: false,
        points: timeline
            .samples
            .iter()
            .map(|sample| Some((sample.at.as_secs_f64(), value(&sample.links[link]))))
            .collect(),
    };
    timeline.to.iter().enumerate().map(line).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
        let svg = draw(&timeline(), "Lag <over> time");
        for text in [
            "Lag &lt;over&gt; time",
            "us-east-1 to us-west-2",
            "us-east-1 to eu-west-1",
            "eu-west-1 fails",
            "eu-west-1 returns",
            "18 s",
            "lag (logarithmic)",
            "messages waiting",
            "10 ms",
        ] {
            assert!(svg.contains(text), "{text}");
        }
        assert!(svg.trim_end().ends_with("</svg>"));
    }

    #[test]
    fn nothing_seen_is_an_empty_drawing() {
        let empty = Timeline { samples: Vec::new(), events: Vec::new(), ..timeline() };
        assert!(draw(&empty, "nothing").contains("messages waiting"));
    }
}
