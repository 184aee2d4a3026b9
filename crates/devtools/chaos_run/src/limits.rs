//! The limits of a scenario, and their checks.

use std::time::Duration;

use meridian_faults::Percent;
use meridian_faults::traffic::Work;
use meridian_reports::checks::Check;
use meridian_reports::report::{Loss, Rto, seconds, work_name};
use meridian_reports::timeline::Source;
use meridian_system::plural::counted;
use meridian_system::time_text::{DurationArgument, millis};
use serde::Deserialize;

const APPLICATION_DEFAULT: Duration = Duration::from_secs(10);
const FAILURES_PERCENT_DEFAULT: u64 = 5;

/// `[limits]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Limits {
    /// The RTO of the application.
    pub(crate) application: Option<DurationArgument>,
    /// The share of its work that may fail after it has had the time to fail over.
    failures: Option<Percent>,
    /// The RPO, as a number of changes.
    lost_changes: Option<usize>,
    /// The RTO of the probes of all Regions together.
    any_region: Times,
    /// The RTO of the probes in every single Region.
    each_region: Times,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Times {
    cryptography: Option<DurationArgument>,
    changes: Option<DurationArgument>,
    shared_changes: Option<DurationArgument>,
    iam: Option<DurationArgument>,
}

impl Times {
    fn given(&self) -> impl Iterator<Item = (Work, DurationArgument)> + use<> {
        let all = [
            (Work::Cryptography, self.cryptography),
            (Work::Changes, self.changes),
            (Work::SharedChanges, self.shared_changes),
            (Work::Iam, self.iam),
        ];
        all.into_iter().filter_map(|(work, limit)| Some((work, limit?)))
    }
}

impl Limits {
    pub(crate) fn outage(&self) -> DurationArgument {
        self.application.unwrap_or(DurationArgument(APPLICATION_DEFAULT))
    }

    pub(crate) fn failures(&self) -> Percent {
        self.failures.unwrap_or(Percent::of(FAILURES_PERCENT_DEFAULT, 100))
    }

    /// Returns one check for each of the cluster's time limits that has something to measure.
    pub(crate) fn check_times(&self, rto: &[Rto]) -> Vec<Check> {
        let check = |(work, is_each, limit, measured)| {
            let place = if is_each { " in each Region" } else { "" };
            time_check(work_name(work), place, limit, measured)
        };
        self.measured(rto).map(check).collect()
    }

    pub(crate) fn check_losses(&self, rpo: &[Loss]) -> Option<Check> {
        self.lost_changes.map(|limit| loss_check(limit, rpo))
    }

    /// Returns for how long the cluster couldn't encrypt, if that was longer than it should be.
    pub(crate) fn stall_ms(&self, rto: &[Rto]) -> Option<u64> {
        let stalls = self.measured(rto).filter(|(work, _, limit, measured)| {
            *work == Work::Cryptography && measured.ms > millis(limit.0)
        });
        stalls.map(|(.., measured)| measured.ms).max()
    }

    /// Returns each time limit with the worst RTO that it applies to, and whether it's per Region.
    fn measured<'a>(
        &self,
        rto: &'a [Rto],
    ) -> impl Iterator<Item = (Work, bool, DurationArgument, &'a Rto)> {
        let of = |times: &Times, is_each: bool| {
            times.given().filter_map(move |(work, limit)| {
                let is_limited = |it: &&Rto| {
                    (it.source, it.work) == (Source::Probes, Some(work))
                        && (is_each || it.region.is_none())
                };
                Some((work, is_each, limit, rto.iter().filter(is_limited).max_by_key(|it| it.ms)?))
            })
        };
        of(&self.any_region, false).chain(of(&self.each_region, true))
    }
}

fn time_check(subject: &str, place: &str, limit: DurationArgument, measured: &Rto) -> Check {
    let region = measured.region.as_ref().map_or(String::new(), |region| format!(" in {region}"));
    let time = seconds(measured.ms);
    let violation = (measured.ms > millis(limit.0)).then(|| {
        let subject = if subject == work_name(Work::Iam) {
            format!("{subject} was")
        } else {
            format!("{} were", subject.to_lowercase())
        };
        format!("{subject} down{region} for {time}; the limit is {limit}")
    });
    Check::new(
        format!("{subject}: RTO{place} within {limit}"),
        format!("{time}{region}"),
        violation,
    )
}

fn loss_check(limit: usize, rpo: &[Loss]) -> Check {
    let lost: usize = rpo.iter().map(|loss| loss.lost).sum();
    let violation = (lost > limit)
        .then(|| format!("the cluster lost {}; the limit is {limit}", counted(lost, "change")));
    Check::new(format!("At most {limit} changes are lost"), format!("{lost} lost"), violation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_has_its_own_figure() {
        let time = |source, work, region: Option<&str>, ms| Rto {
            source,
            work,
            region: region.map(str::to_owned),
            ms,
            has_ended: true,
            successes: 1,
            refusals: 0,
            failures: 0,
        };
        let rto = [
            time(Source::Probes, Some(Work::Cryptography), None, 100),
            time(Source::Probes, Some(Work::Cryptography), Some("us-east-1"), 20_000),
            time(Source::Application, Some(Work::Cryptography), None, 3_000),
        ];
        let rpo = [Loss::new(Work::Iam, 9, &[std::time::Duration::ZERO], 1)];
        for (limits, holds) in [
            ("any_region.cryptography = '1s'", true),
            ("any_region.cryptography = '99ms'", false),
            ("each_region.cryptography = '1s'", false),
            ("lost_changes = 1", true),
            ("lost_changes = 0", false),
        ] {
            let parsed: Limits = toml::from_str(limits).unwrap();
            let mut checks = parsed.check_times(&rto);
            checks.extend(parsed.check_losses(&rpo));
            assert_eq!(checks.len(), 1);
            assert_eq!(checks[0].violations.is_empty(), holds, "{limits}");
        }
    }
}
