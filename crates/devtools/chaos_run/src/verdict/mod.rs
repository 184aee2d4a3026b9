//! Judges the user's application. A check fails only for what is known, and has a doubt where the
//! observations allow two readings.
//!
//! `outages` is about the time for which it was down, `data` about what it has stored, and
//! `coverage` about what the faults have tested. `faults` knows when they happened.

mod coverage;
mod data;
mod faults;
mod outages;

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_faults::recovery::Recovery;
use meridian_reports::application::LAST_MOMENTS_MS;
use meridian_reports::checks::{Check, Doubt, Verdict};
use meridian_reports::report::{ApplicationRun, CheckRun, Findings};

use self::data::Data;
use self::faults::Faults;
use self::outages::Rules;
use crate::scenario::Scenario;

const STALLED: &str =
    "The cluster itself stalled. Run the test again when the machine is less busy.";

/// What a verdict needs to know beyond the findings.
#[derive(Default)]
pub(crate) struct Circumstances {
    /// The time that the application took to start.
    pub(crate) start_ms: u64,
    /// The time from which the gateway may have missed requests.
    pub(crate) blind_since: Option<Duration>,
    pub(crate) was_killed: bool,
    pub(crate) skips_restart: bool,
    pub(crate) has_upstream_credentials: bool,
    /// Where the application's data can be opened, or why that is unknown.
    pub(crate) recovery: Option<Result<Recovery, String>>,
    /// The key that each of its aliases leads to in each Region.
    pub(crate) aliases: BTreeMap<String, BTreeMap<String, String>>,
}

/// Adds everything about the application to the findings, with its checks before the cluster's.
pub(crate) fn judge(findings: &mut Findings, scenario: &Scenario, circumstances: &Circumstances) {
    let Some(run) = &findings.application else { return };
    let analysis = findings.analysis(None);
    let faults = Faults::of(findings);
    let stall_ms = scenario.limits.stall_ms(&findings.rto());
    let rules = Rules {
        limits: &scenario.limits,
        faults: &faults,
        stall_ms,
        start_ms: circumstances.start_ms,
    };
    let availability = match &findings.probe {
        Some(probe) => rules.check_probe(probe),
        None if circumstances.blind_since.is_some() => Vec::new(),
        None => rules.check_requests(&analysis, findings),
    };
    let has_suffered = availability.iter().any(|check| check.verdict() != Verdict::Passed);
    let mut mistakes = if has_suffered { analysis.mistakes(LAST_MOMENTS_MS) } else { Vec::new() };
    let data = Data::of(findings, &analysis, circumstances);
    mistakes.extend(data.mistake());

    let mut checks = Vec::new();
    checks
        .extend((run.starts > 0).then(|| rules.unless_stalled(does_not_exit(run, circumstances))));
    checks.extend(availability);
    checks.push(data.check());
    checks.extend(findings.check.as_ref().map(succeeds));
    checks.push(coverage::check(findings, &analysis, &faults, circumstances));
    let mut remarks = data.remarks();
    remarks.extend(coverage::remarks(findings, &analysis, &faults, circumstances));
    if findings.probe.is_some() && !has_suffered {
        remarks.extend(rules.unnoticed_outage(&analysis));
    }

    (findings.operations, findings.data) = (analysis.rto(), data.batches.to_vec());
    findings.checks.splice(..0, checks.into_iter().map(Check::about_application));
    findings.remarks = remarks;
    findings.mistakes = mistakes;
}

fn does_not_exit(run: &ApplicationRun, circumstances: &Circumstances) -> Check {
    let ApplicationRun { starts, completed, failed, failures, .. } = run;
    let evidence = format!("starts: {starts}, exits with code 0: {completed}, failures: {failed}");
    let doubt = circumstances.was_killed.then(|| {
        let finding = "the application had to be killed, so it couldn't say whether it had failed";
        Doubt::new(finding, "Make all its processes exit within ten seconds of SIGTERM.")
    });
    Check::new("The application does not fail", evidence, failures.clone()).with_doubts(doubt)
}

fn succeeds(check: &CheckRun) -> Check {
    let violation = check.failure.as_ref().map(|failure| format!("the check {failure}"));
    Check::new("The application's own check succeeds", &check.target, violation)
}
