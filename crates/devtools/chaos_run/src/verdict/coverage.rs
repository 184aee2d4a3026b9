//! Whether the faults have tested the application, and what they have left out.

use meridian_reports::application::{Analysis, Exposure, Period};
use meridian_reports::checks::{Check, Doubt};
use meridian_reports::report::{Findings, StepKind, StepRun, seconds};
use meridian_reports::tally::Tally;
use meridian_reports::timeline::Source;
use meridian_system::time_text::millis;

use super::Circumstances;
use super::faults::Faults;

const NAMES_MAX: usize = 8;

pub(super) fn check(
    findings: &Findings,
    analysis: &Analysis<'_>,
    faults: &Faults,
    circumstances: &Circumstances,
) -> Check {
    let exposure = analysis.exposure(&disruptions(findings));
    // An application whose probe succeeds without any request may well have a cache.
    let is_idle = |fault: &Period| !analysis.has_request_between(fault.from_ms, fault.to_ms);
    let may_be_reached =
        exposure.is_tested || exposure.is_dependent && faults.periods.iter().all(is_idle);
    let doubt = if let Some(since) = circumstances.blind_since {
        let since = seconds(millis(since));
        let finding = format!("the gateway stopped reporting requests at {since}");
        Some(Doubt::new(finding, "Keep the gateway running, and run one test at a time."))
    } else if !analysis.has_request_between(0, u64::MAX) {
        let advice = "Make sure that its AWS clients use the endpoint in AWS_ENDPOINT_URL.";
        Some(Doubt::new("the application didn't send any KMS requests", advice))
    } else if !may_be_reached {
        let advice = "Name the application's own Regions with --regions, and the one that should \
                      fail with --lose.";
        Some(Doubt::new("no fault reached the application's requests", advice))
    } else {
        faults.periods.iter().find(|it| findings.probe.is_none() && is_idle(it)).map(|fault| {
            let (from, to) = (seconds(fault.from_ms), seconds(fault.to_ms));
            let finding = format!("the application sent no requests from {from} to {to}");
            Doubt::new(finding, "Keep the application busy during the fault, or pass --probe.")
        })
    };
    let Tally { successes, refusals, failures, .. } = findings.timeline.total(Source::Application);
    let evidence = format!("successes: {successes}, refusals: {refusals}, failures: {failures}");
    Check::new("The faults reach the application", evidence, []).with_doubts(doubt)
}

/// Returns the steps that are known to have broken something.
fn disruptions(findings: &Findings) -> Vec<&StepRun> {
    let has_failures = |source| findings.timeline.total(source).failures > 0;
    let has_faults = findings.steps.iter().any(|step| step.kind == StepKind::Fault);
    // A command may do anything or nothing, so only failures show that it had an effect.
    let commands_count = has_failures(Source::Application)
        || findings.probe.as_ref().is_some_and(|probe| probe.failures > 0)
        || has_failures(Source::Probes) && !has_faults;
    let counts = |step: &&StepRun| match step.kind {
        StepKind::Fault => true,
        StepKind::Command => commands_count,
        StepKind::Failover | StepKind::Restart | StepKind::Takeover => false,
    };
    findings.steps.iter().filter(counts).collect()
}

pub(super) fn remarks(
    findings: &Findings,
    analysis: &Analysis<'_>,
    faults: &Faults,
    circumstances: &Circumstances,
) -> Vec<String> {
    let is_tested = |second: &u64| {
        let period =
            Period { from_ms: second * 1_000, to_ms: (second + 1) * 1_000, has_ended: true };
        faults.periods.iter().any(|fault| fault.overlaps(&period))
    };
    let callers = circumstances.recovery.iter().flatten().flat_map(|it| &it.callers);
    let callers = callers.filter(|(_, seconds)| !seconds.iter().any(is_tested));
    let callers = callers.map(|(arn, _)| arn.as_str()).collect();
    let Exposure { operations, keys, .. } = analysis.exposure(&disruptions(findings));
    let unused = [("Operations", operations), ("Keys", keys), ("Callers", callers)];
    let unused =
        unused.into_iter().filter(|(_, names)| !names.is_empty() && !faults.periods.is_empty());
    let mut remarks: Vec<String> = unused
        .map(|(kind, names)| format!("{kind} that no fault tested: {}.", listed(&names)))
        .collect();
    let others = [
        (
            circumstances.has_upstream_credentials,
            "Credential requests went to the upstream emulator, so no fault tested them.",
        ),
        (
            circumstances.skips_restart,
            "The application wasn't restarted, because it runs elsewhere.",
        ),
    ];
    remarks.extend(others.iter().filter(|(applies, _)| *applies).map(|(_, it)| (*it).to_owned()));
    remarks
}

/// Returns the first names, and the number of the others.
pub(super) fn listed(names: &[impl AsRef<str>]) -> String {
    let first: Vec<&str> = names.iter().take(NAMES_MAX).map(AsRef::as_ref).collect();
    match names.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
