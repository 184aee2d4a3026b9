//! The plots of a run, on one time axis.

use std::ops::Range;

use maud::{Markup, html};
use meridian_system::time_text::millis;

use super::{Findings, Loss, StepKind, work_name};
use crate::application::Period;
use crate::render::chart::{Axis, Bar, Chart, Line, highest, lanes};
use crate::render::{Tone, card};
use crate::tally::Tally;
use crate::timeline::{SLOT_MS, Source, Tenure, note_owner};

/// Outages from this length on are highlighted.
pub(super) const NOTICEABLE_MS: u64 = 1_000;
/// Maximum number of points of a line.
const POINTS_MAX: u64 = 200;
/// A point covers at least the second before it, so that a steady rate is a straight line, and no
/// effect is drawn before its cause.
const WINDOW_MIN: u64 = 1_000 / SLOT_MS;

type Lanes = Vec<(String, Vec<Bar>)>;

struct Plots<'a> {
    findings: &'a Findings,
    time: Axis,
    /// The periods of the faults.
    shaded: Vec<(f64, f64)>,
    /// The number of slots that a point covers.
    window: u64,
    /// The slots of each point.
    points: Vec<Range<u64>>,
}

pub(super) fn of_application(findings: &Findings) -> Markup {
    let plots = Plots::new(findings);
    let content = html! {
        (plots.lanes("Steps", &plots.steps()))
        (plots.lanes("Longest outages", &plots.outages()))
        (plots.jobs())
        (plots.rates("Successful requests per second", Source::Application, |it| it.successes))
        (plots.rates("Failures and refusals per second", Source::Application,
            |it| it.failures + it.refusals))
        (plots.latency("Slowest successful request", Source::Application))
        (plots.time.labels())
    };
    card("Timeline", "Faults are shaded.", &content)
}

pub(super) fn of_cluster(findings: &Findings) -> Markup {
    let plots = Plots::new(findings);
    let content = html! {
        (plots.lanes("Steps", &plots.steps()))
        (plots.lanes("Lost changes", &plots.losses()))
        (plots.time.labels())
        (plots.rates("Successes per second", Source::Probes, |it| it.successes))
        (plots.rates("Failures per second", Source::Probes, |it| it.failures))
        (plots.latency("Slowest successful request", Source::Probes))
        (plots.lag())
        (plots.lanes("Leaders", &plots.leaders()))
        (plots.lanes("Primary keys and the identity home", &plots.roles()))
        (plots.time.labels())
    };
    card("Timeline", "Faults are shaded.", &content)
}

impl<'a> Plots<'a> {
    fn new(findings: &'a Findings) -> Self {
        let slots = millis(findings.duration) / SLOT_MS;
        let stride = (slots / POINTS_MAX).max(1);
        let window = stride.max(WINDOW_MIN);
        let ends = (0..).map(|number| window + number * stride).take_while(|end| *end <= slots);
        let faults = findings.steps.iter().filter(|step| step.kind == StepKind::Fault);
        Self {
            findings,
            time: Axis::until(findings.duration.as_secs_f64(), 10, " s"),
            shaded: faults.map(|step| (seconds(step.from_ms), seconds(step.to_ms))).collect(),
            window,
            points: ends.map(|end| end - window..end).collect(),
        }
    }

    fn lanes(&self, title: &str, content: &Lanes) -> Markup {
        html! { @if !content.is_empty() { (lanes(title, &self.time, content)) } }
    }

    fn steps(&self) -> Lanes {
        let mut lanes: Lanes = Vec::new();
        for step in &self.findings.steps {
            let (name, tone) = match step.kind {
                StepKind::Fault => ("fault", Tone::Bad),
                StepKind::Failover | StepKind::Command | StepKind::Restart => {
                    ("operator", Tone::Plain)
                }
                StepKind::Takeover => ("automatic", Tone::Good),
            };
            let bar = bar(step.from_ms, step.to_ms, step.name.clone(), tone);
            let is_free = |(of, bars): &&mut (String, Vec<Bar>)| {
                tone == Tone::Bad && of == name && bars.iter().all(|it| it.to <= bar.from)
            };
            match lanes.iter_mut().find(is_free) {
                Some((_, bars)) => bars.push(bar),
                None => lanes.push((name.to_owned(), vec![bar])),
            }
        }
        lanes
    }

    fn outages(&self) -> Lanes {
        let Findings { probe, operations, .. } = self.findings;
        let of_probe = probe.iter().map(|probe| ("Probe", probe.longest()));
        let all = of_probe.chain(operations.iter().map(|it| (it.operation.as_str(), it.period())));
        let lane = |(name, outage): (&str, Period)| {
            (name.to_owned(), vec![bar(outage.from_ms, outage.to_ms, outage.length(), Tone::Warn)])
        };
        all.filter(|(_, outage)| outage.ms() >= NOTICEABLE_MS).map(lane).collect()
    }

    fn jobs(&self) -> Markup {
        let Some(probe) = &self.findings.probe else { return html! {} };
        let line = |(name, tone, result): (&str, Tone, bool)| {
            let point = |slots: &Range<u64>| {
                let position =
                    |slot: u64| probe.calls.partition_point(|it| it.period.to_ms < slot * SLOT_MS);
                let calls = &probe.calls[position(slots.start)..position(slots.end)];
                let count = calls.iter().filter(|it| it.has_succeeded == Some(result)).count();
                let rate = number(count as u64) / seconds(self.window * SLOT_MS);
                Some((seconds(slots.end * SLOT_MS), rate))
            };
            let points = self.points.iter().map(point).collect();
            Line { name: name.to_owned(), tone, is_dashed: !result, points }
        };
        let lines = [("done", Tone::Good, true), ("failed", Tone::Bad, false)].map(line);
        self.chart("Probe calls per second", &Axis::covering(highest(&lines), 3, ""), &lines)
    }

    fn losses(&self) -> Lanes {
        let lane = |loss: &Loss| {
            let periods = loss.periods.iter();
            let bars = periods.map(|it| bar(it.from_ms, it.to_ms, String::new(), Tone::Warn));
            (work_name(loss.work).to_owned(), bars.collect())
        };
        self.findings.rpo.iter().filter(|loss| loss.lost > 0).map(lane).collect()
    }

    fn leaders(&self) -> Lanes {
        let lane = |region: &String| {
            let tenures = self.findings.timeline.leaders.get(region)?;
            Some((region.clone(), tenures.iter().map(|it| self.tenure(it, region)).collect()))
        };
        self.findings.regions.iter().filter_map(lane).collect()
    }

    fn roles(&self) -> Lanes {
        let bars =
            |tenures: &[Tenure]| tenures.iter().map(|it| self.tenure(it, &it.owner)).collect();
        let primary = |region: &String| {
            let mut tenures = Vec::new();
            for (_, claim) in self.findings.history.claims.iter().filter(|(of, _)| of == region) {
                note_owner(&mut tenures, region, claim.to);
            }
            ("primary".to_owned(), bars(&tenures))
        };
        let home = ("home".to_owned(), bars(&self.findings.timeline.homes));
        let mut lanes: Lanes = self.findings.regions.iter().map(primary).chain([home]).collect();
        lanes.retain(|(_, bars)| !bars.is_empty());
        lanes
    }

    fn tenure(&self, tenure: &Tenure, region: &str) -> Bar {
        let number = self.findings.regions.iter().position(|it| it == region);
        bar(
            tenure.from_ms,
            tenure.to_ms,
            tenure.owner.clone(),
            number.map_or(Tone::Plain, Tone::Series),
        )
    }

    fn rates(&self, title: &str, source: Source, count: fn(&Tally) -> u64) -> Markup {
        let rate = |tally: Tally| Some(number(count(&tally)) / seconds(self.window * SLOT_MS));
        let lines = self.lines(|region| self.of_requests(source, region, rate));
        self.chart(title, &Axis::covering(highest(&lines).max(2.0), 3, ""), &lines)
    }

    fn latency(&self, title: &str, source: Source) -> Markup {
        let slowest = |tally: Tally| (tally.successes > 0).then(|| number(tally.slowest_us) / 1e3);
        let lines = self.lines(|region| self.of_requests(source, region, slowest));
        self.chart(title, &Axis::of_milliseconds(highest(&lines)), &lines)
    }

    fn lag(&self) -> Markup {
        let lines = self.lines(|region| {
            let slots = self.findings.timeline.lag_ms.get(region)?;
            let greatest = |point| slots.range(point).map(|(_, lag)| *lag).max().map(number);
            Some(self.points.iter().cloned().map(greatest).collect())
        });
        self.chart(
            "Replication lag of shared changes",
            &Axis::of_milliseconds(highest(&lines)),
            &lines,
        )
    }

    /// Returns the value of each point; `None` if there are no requests at all.
    fn of_requests(
        &self,
        source: Source,
        region: &str,
        value: impl Fn(Tally) -> Option<f64>,
    ) -> Option<Vec<Option<f64>>> {
        let slots = self.findings.timeline.select(source, None, Some(region));
        let of_point = |point| value(slots.range(point).map(|(_, tally)| tally).sum());
        (!slots.is_empty()).then(|| self.points.iter().cloned().map(of_point).collect())
    }

    /// Returns a line for each Region that has values.
    fn lines(&self, values_of: impl Fn(&str) -> Option<Vec<Option<f64>>>) -> Vec<Line> {
        let point = |(slots, value): (&Range<u64>, Option<f64>)| {
            Some((seconds(slots.end * SLOT_MS), value?))
        };
        let line = |(number, region): (usize, &String)| {
            let points = self.points.iter().zip(values_of(region)?).map(point).collect();
            Some(Line {
                name: region.clone(),
                tone: Tone::Series(number),
                is_dashed: false,
                points,
            })
        };
        self.findings.regions.iter().enumerate().filter_map(line).collect()
    }

    fn chart(&self, title: &str, y: &Axis, lines: &[Line]) -> Markup {
        let chart = Chart { title, x: &self.time, y, lines, shaded: &self.shaded };
        html! { @if !lines.is_empty() { (chart.render()) } }
    }
}

fn bar(from_ms: u64, to_ms: u64, label: String, tone: Tone) -> Bar {
    Bar { from: seconds(from_ms), to: seconds(to_ms), label, tone }
}

fn seconds(millis: u64) -> f64 {
    number(millis) / 1e3
}

#[expect(clippy::cast_precision_loss, reason = "a plot needs three digits")]
fn number(whole: u64) -> f64 {
    whole as f64
}
