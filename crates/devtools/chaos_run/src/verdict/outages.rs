//! Checks for how long the application was down, and how much of its work failed.
//!
//! A probe knows both. The requests give only two bounds: what is certain, and what is possible.

use meridian_faults::Percent;
use meridian_reports::application::{Analysis, Evidence, LAST_MOMENTS_MS, Period, Slowdown};
use meridian_reports::checks::{Check, Doubt};
use meridian_reports::probe::ProbeRun;
use meridian_reports::report::{Findings, seconds};
use meridian_system::time_text::millis;

use super::STALLED;
use super::faults::Faults;
use crate::limits::Limits;

const USE_PROBE: &str = "The requests alone can't show whether the application's work got done. \
                         Pass --probe with a URL or a command that does one real job.";
const LONGER_FAULT: &str = "Make the fault last longer, so that the application has to fail over.";

/// What an outage means for the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    Tolerable,
    /// It was tolerable only because the fault ended.
    Outlasting,
    /// It was too long, but the cluster may have caused that.
    Stalled,
    TooLong,
    Lasting,
}

pub(super) struct Rules<'a> {
    pub(super) limits: &'a Limits,
    pub(super) faults: &'a Faults,
    /// For how long the cluster couldn't encrypt, if it has missed its limit for that.
    pub(super) stall_ms: Option<u64>,
    /// The time that the application took to start.
    pub(super) start_ms: u64,
}

impl Rules<'_> {
    pub(super) fn check_probe(&self, probe: &ProbeRun) -> Vec<Check> {
        let reason =
            probe.failure.as_ref().map_or(String::new(), |it| format!(" (the probe {it})"));
        if probe.calls.is_empty() {
            let violation = format!("the application never worked{reason}");
            return vec![Check::new("The application works", &probe.target, [violation])];
        }
        let mut time = self.time_check(format!("{} (the probe)", probe.longest().length()));
        self.add_outage(&mut time, "the application", &probe.outages);

        let calls = probe.weighed_calls();
        // The calls that hang at the start of a failover may fail just after its end.
        let middle = |period: Period| period.from_ms.midpoint(period.to_ms);
        let with_result =
            |result| calls.iter().filter(move |(it, _)| it.has_succeeded == Some(result));
        let failed: Vec<_> =
            with_result(false).map(|(call, ms)| (middle(call.period), *ms)).collect();
        let share = self.share(&failed, with_result(true).map(|(_, ms)| ms).sum(), &probe.outages);
        let violation =
            self.excess(share, "the application's work").map(|it| format!("{it}{reason}"));
        vec![time, self.unless_stalled(self.share_check(share, violation))]
    }

    pub(super) fn check_requests(
        &self,
        analysis: &Analysis<'_>,
        findings: &Findings,
    ) -> Vec<Check> {
        let operations = analysis.rto();
        let Some(worst) = operations.first() else { return Vec::new() };
        let evidence = analysis.evidence();
        let mut time =
            self.time_check(format!("{} ({})", worst.period().length(), worst.subject()));
        for operation in &evidence {
            self.add_outage(&mut time, &operation.operation, &operation.certain);
        }
        if time.violations.is_empty() && time.doubts.is_empty() {
            time = time.with_doubts(evidence.iter().filter_map(|it| self.possible_outage(it)));
        }
        let silent_since = analysis.silent_since(millis(findings.duration));
        let mut doubts: Vec<String> = evidence.iter().flat_map(|it| self.weak_spots(it)).collect();
        doubts.extend(silent_since.map(|at_ms| {
            format!(
                "the application sent no requests after {}, so it may be hanging",
                seconds(at_ms)
            )
        }));
        if evidence.iter().all(|operation| operation.successes == 0) {
            doubts.push("none of the application's requests succeeded".to_owned());
        }
        let whole = Check::new("All parts of the application keep working", "", doubts);
        vec![time, self.check_lost_requests(&evidence), whole.only_doubting(USE_PROBE)]
    }

    /// Describes an outage that would have failed the test without its probe.
    pub(super) fn unnoticed_outage(&self, analysis: &Analysis<'_>) -> Option<String> {
        analysis.evidence().iter().find_map(|Evidence { operation, certain, .. }| {
            let outage = certain.iter().find(|it| self.weigh(it) >= Weight::TooLong)?;
            let length = outage.length();
            Some(format!("{operation} didn't work for {length}, and the probe didn't need it."))
        })
    }

    /// Turns the violations of a check into doubts if the cluster may have caused them.
    pub(super) fn unless_stalled(&self, check: Check) -> Check {
        if self.stall_ms.is_some() { check.only_doubting(STALLED) } else { check }
    }

    fn weigh(&self, outage: &Period) -> Weight {
        let limit_ms = millis(self.limits.outage().0);
        // The test has caused the restart, so the time that it normally takes doesn't count.
        let restart_ms = self.faults.restart_ms(outage).map_or(0, |ms| ms + self.start_ms);
        let allowed_ms = limit_ms + restart_ms;
        // A user who has chosen the limit accepts any outage within it.
        let accepted_ms =
            if self.limits.application.is_some() { limit_ms } else { LAST_MOMENTS_MS };
        if outage.is_lasting() {
            Weight::Lasting
        } else if outage.ms() > allowed_ms + self.stall_ms.unwrap_or(0) {
            Weight::TooLong
        } else if outage.ms() > allowed_ms {
            Weight::Stalled
        } else if outage.ms() > accepted_ms && self.faults.is_outlasted_by(outage) {
            Weight::Outlasting
        } else {
            Weight::Tolerable
        }
    }

    fn time_check(&self, evidence: String) -> Check {
        Check::new(format!("The application: RTO within {}", self.limits.outage()), evidence, [])
    }

    /// Adds the worst of some certain outages to a check.
    fn add_outage(&self, check: &mut Check, subject: &str, outages: &[Period]) {
        let weighed = outages.iter().map(|outage| (self.weigh(outage), outage));
        let Some((weight, outage)) = weighed.max_by_key(|(weight, it)| (*weight, it.ms())) else {
            return;
        };
        let down = format!("{subject} was down for {}", outage.length());
        let too_long = format!("{down}; the limit is {}", self.limits.outage());
        match weight {
            Weight::Tolerable => {}
            Weight::Outlasting => {
                check
                    .doubts
                    .push(Doubt::new(format!("{down}, until the fault ended"), LONGER_FAULT));
            }
            Weight::Stalled => check.doubts.push(Doubt::new(too_long, STALLED)),
            Weight::TooLong => check.violations.push(too_long),
            Weight::Lasting => check.violations.push(format!(
                "{subject} stopped working at {} and never recovered",
                seconds(outage.from_ms)
            )),
        }
    }

    fn possible_outage(&self, operation: &Evidence) -> Option<Doubt> {
        let serious =
            operation.possible.iter().filter(|(_, it)| self.weigh(it) != Weight::Tolerable);
        let (subject, outage) = serious.max_by_key(|(_, outage)| outage.ms())?;
        let (length, from) = (outage.length(), seconds(outage.from_ms));
        Some(Doubt::new(
            format!("{subject} may have been down for {length} from {from} on"),
            USE_PROBE,
        ))
    }

    /// Describes what suggests that a part of the application doesn't work.
    fn weak_spots(&self, evidence: &Evidence) -> Vec<String> {
        let Evidence { operation, useless_keys, slowdowns, .. } = evidence;
        let is_serious = |slow: &&Slowdown| {
            // A busy loop slows down with the machine, so a dip at the end needs a cause to count.
            let has_cause = self.faults.has_blow_shortly_before(slow.period.from_ms);
            let period = Period { has_ended: slow.period.has_ended || !has_cause, ..slow.period };
            self.weigh(&period) >= Weight::Stalled
        };
        let slow = slowdowns.iter().find(is_serious).map(|Slowdown { period, percent }| {
            format!(
                "{operation} stayed at or below {percent}% of its earlier rate for {}, so a part \
                 of the application may have stopped",
                period.length()
            )
        });
        let useless =
            |(key, code): &(_, _)| format!("{operation} with {key} never succeeded ({code})");
        useless_keys.iter().map(useless).chain(slow).collect()
    }

    fn check_lost_requests(&self, evidence: &[Evidence]) -> Check {
        let (mut violations, mut doubts, mut worst) = (Vec::new(), Vec::new(), Percent::default());
        for operation in evidence {
            let subject = format!("the {} requests", operation.operation);
            // Errors that end while the fault lasts may all have been attempts at one job.
            let mut stuck = operation.certain.clone();
            stuck.retain(|it| it.ms() > LAST_MOMENTS_MS && self.faults.is_outlasted_by(it));
            let mut certain = operation.certain_losses.clone();
            certain.retain(|(at_ms, _)| is_within(&stuck, *at_ms));
            let certain = self.share(&certain, operation.successes, &[]);
            let outages: Vec<Period> = operation.possible.iter().map(|(_, it)| *it).collect();
            let possible = self.share(&operation.possible_losses, operation.successes, &outages);
            violations.extend(self.excess(certain, &subject));
            doubts.extend(self.excess(possible, &subject).map(|it| Doubt::new(it, USE_PROBE)));
            worst = [certain, possible].into_iter().fold(worst, |a, b| if b > a { b } else { a });
        }
        doubts.retain(|_| violations.is_empty());
        self.unless_stalled(self.share_check(worst, violations)).with_doubts(doubts)
    }

    /// Returns the share of the failures, which each have a time and a weight. Those during a
    /// failover don't count, because the limit for outages is about them.
    fn share(&self, failures: &[(u64, u64)], successes: u64, outages: &[Period]) -> Percent {
        let failovers = self.faults.failovers(outages);
        let counted = failures.iter().filter(|(at_ms, _)| !is_within(&failovers, *at_ms));
        let failed: u64 = counted.map(|(_, count)| count).sum();
        Percent::of(failed, failed + successes)
    }

    fn excess(&self, share: Percent, subject: &str) -> Option<String> {
        let limit = self.limits.failures();
        (share > limit).then(|| {
            format!("{share} of {subject} failed, not counting failovers; the limit is {limit}")
        })
    }

    fn share_check(&self, share: Percent, violations: impl IntoIterator<Item = String>) -> Check {
        let name = format!("The application: at most {} fails", self.limits.failures());
        Check::new(name, format!("{share}, not counting failovers"), violations)
    }
}

fn is_within(periods: &[Period], at_ms: u64) -> bool {
    periods.iter().any(|period| (period.from_ms..=period.to_ms).contains(&at_ms))
}

#[cfg(test)]
mod tests {
    use meridian_reports::checks::Verdict::{self, Failed, Inconclusive, Passed};
    use meridian_reports::probe::Call;

    use super::*;

    const END_MS: u64 = 36_000;

    const fn period(from_ms: u64, to_ms: u64) -> Period {
        Period { from_ms, to_ms, has_ended: true }
    }

    /// Judges a probe that is called every 100 ms. The fault begins at 4 s.
    fn judge(rules: &Rules<'_>, fails: impl Fn(u64) -> bool) -> Verdict {
        let call = |at| Call { period: period(at, at + 5), has_succeeded: Some(!fails(at)) };
        let calls = (0..END_MS).step_by(100).map(call).collect();
        let checks = rules.check_probe(&ProbeRun::new(String::new(), calls, None, END_MS));
        checks.iter().map(Check::verdict).max().unwrap()
    }

    fn fault(until_ms: u64) -> Faults {
        Faults { periods: vec![period(4_000, until_ms)], blows_ms: vec![4_000], restarts: vec![] }
    }

    #[test]
    fn a_failover_may_take_a_while_but_must_be_complete() {
        let (limits, faults) = (&Limits::default(), &fault(24_000));
        let rules = Rules { limits, faults, stall_ms: None, start_ms: 0 };
        assert_eq!(judge(&rules, |at| (4_000..13_000).contains(&at)), Passed);
        assert_eq!(judge(&rules, |at| (4_000..15_000).contains(&at)), Failed);
        assert_eq!(judge(&rules, |at| (4_000..24_000).contains(&at) && at % 500 == 0), Failed);
        assert_eq!(judge(&rules, |at| at > 33_000), Failed);
    }

    #[test]
    fn slow_calls_weigh_more_than_quick_ones() {
        let (limits, faults) = (&Limits::default(), &fault(24_000));
        let rules = Rules { limits, faults, stall_ms: None, start_ms: 0 };
        let call = |at: u64| {
            let is_slow = (4_000..24_000).contains(&at);
            let period = period(at, at + if is_slow { 990 } else { 5 });
            let has_succeeded = Some(!is_slow || !at.is_multiple_of(4_000));
            (!is_slow || at.is_multiple_of(1_000)).then_some(Call { period, has_succeeded })
        };
        let calls = (0..END_MS).step_by(100).filter_map(call).collect();
        let checks = rules.check_probe(&ProbeRun::new(String::new(), calls, None, END_MS));
        assert!(checks[1].violations[0].starts_with("11.4% of"), "{checks:?}");
    }

    #[test]
    fn a_short_slowdown_at_the_end_counts_only_if_a_fault_has_caused_it() {
        let (limits, faults) = (&Limits::default(), &fault(24_000));
        let rules = Rules { limits, faults, stall_ms: None, start_ms: 0 };
        for (from_ms, ms, expected) in [(7_000, 3_000, 1), (27_000, 3_000, 0), (20_000, 11_000, 1)]
        {
            let period = Period { from_ms, to_ms: from_ms + ms, has_ended: false };
            let slowdowns = vec![Slowdown { period, percent: 80 }];
            let evidence = Evidence { slowdowns, ..Evidence::default() };
            assert_eq!(rules.weak_spots(&evidence).len(), expected, "{from_ms}");
        }
    }

    #[test]
    fn waiting_for_the_end_of_a_short_fault_is_no_failover() {
        let is_down = |at| (4_000..9_000).contains(&at);
        for (limits, expected) in [
            ("", Failed),
            ("failures = '100%'", Inconclusive),
            ("failures = '100%'\napplication = '6s'", Passed),
        ] {
            let (limits, faults) = (&toml::from_str(limits).unwrap(), &fault(9_000));
            let rules = Rules { limits, faults, stall_ms: None, start_ms: 0 };
            assert_eq!(judge(&rules, is_down), expected);
        }
    }

    #[test]
    fn the_application_is_not_blamed_for_the_cluster_or_the_restart() {
        let (limits, faults) = (&Limits::default(), &fault(24_000));
        let stalled = Rules { limits, faults, stall_ms: Some(3_000), start_ms: 0 };
        assert_eq!(judge(&stalled, |at| (4_000..16_000).contains(&at)), Inconclusive);
        assert_eq!(judge(&stalled, |at| (4_000..24_000).contains(&at)), Failed);
        let faults = &Faults { restarts: vec![period(4_000, 4_100)], ..fault(24_000) };
        let restarted = Rules { limits, faults, stall_ms: None, start_ms: 5_000 };
        assert_eq!(judge(&restarted, |at| (4_000..18_000).contains(&at)), Passed);
        assert_eq!(judge(&restarted, |at| (4_000..20_000).contains(&at)), Failed);
    }
}
