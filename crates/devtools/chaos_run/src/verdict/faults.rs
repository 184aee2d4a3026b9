//! The times at which the steps of a run have disturbed the application.

use meridian_reports::application::Period;
use meridian_reports::report::{Findings, StepKind};
use meridian_system::time_text::millis;

/// By how much the clocks of steps, probes and the gateway can disagree about an event.
const MARGIN_MS: u64 = 300;
/// The time within which the rate of requests shows what a blow has done.
const AFTERMATH_MS: u64 = 6_000;

#[derive(Default)]
pub(super) struct Faults {
    /// The times in which any fault was active, in order.
    pub(super) periods: Vec<Period>,
    /// The times at which something began that the application may need a while to get over.
    pub(super) blows_ms: Vec<u64>,
    /// The times in which the application was being stopped for a restart.
    pub(super) restarts: Vec<Period>,
}

impl Faults {
    pub(super) fn of(findings: &Findings) -> Self {
        let mut faults = Self::default();
        for step in &findings.steps {
            let period = Period { from_ms: step.from_ms, to_ms: step.to_ms, has_ended: true };
            match step.kind {
                StepKind::Fault => faults.add(period),
                // What a command breaks may stay broken.
                StepKind::Command => {
                    faults.add(Period { to_ms: millis(findings.duration), ..period });
                }
                StepKind::Restart => faults.restarts.push(period),
                StepKind::Failover | StepKind::Takeover => continue,
            }
            faults.blows_ms.push(step.from_ms);
        }
        faults
    }

    pub(super) fn add(&mut self, period: Period) {
        match self.periods.last_mut() {
            Some(last) if period.from_ms <= last.to_ms + MARGIN_MS => {
                last.to_ms = last.to_ms.max(period.to_ms);
            }
            Some(_) | None => self.periods.push(period),
        }
    }

    pub(super) fn has_blow_shortly_before(&self, at_ms: u64) -> bool {
        self.blows_ms.iter().any(|blow_ms| (*blow_ms..=blow_ms + AFTERMATH_MS).contains(&at_ms))
    }

    /// Returns whether an outage went on until a fault had ended, so that it shows no failover.
    pub(super) fn is_outlasted_by(&self, outage: &Period) -> bool {
        let mut ends = self.periods.iter().map(|fault| fault.to_ms.saturating_sub(MARGIN_MS));
        ends.any(|end_ms| (outage.from_ms..=outage.to_ms).contains(&end_ms))
    }

    /// Returns the outages in which the application failed over: for each blow the longest one
    /// that followed it, if the application ended it by itself.
    pub(super) fn failovers(&self, outages: &[Period]) -> Vec<Period> {
        let starts = || self.blows_ms.iter().map(|at_ms| at_ms.saturating_sub(MARGIN_MS));
        let turns = starts().zip(starts().skip(1).chain([u64::MAX])).map(|(from, to)| from..to);
        let longest = turns.filter_map(|turn| {
            outages.iter().filter(|it| turn.contains(&it.from_ms)).max_by_key(|it| it.ms())
        });
        longest.filter(|outage| !self.is_outlasted_by(outage)).copied().collect()
    }

    /// Returns for how long the application was being stopped during an outage, if it was.
    pub(super) fn restart_ms(&self, outage: &Period) -> Option<u64> {
        let is_part = |restart: &&Period| {
            outage.overlaps(&Period { to_ms: restart.to_ms + MARGIN_MS, ..**restart })
        };
        self.restarts.iter().find(is_part).map(Period::ms)
    }
}
