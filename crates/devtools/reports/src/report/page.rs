//! The HTML page of a run. One part is about the user's application, and one about the cluster.

use maud::{Markup, html};
use meridian_faults::traffic::Work;
use meridian_system::plural::counted;

use super::plots::{self, NOTICEABLE_MS};
use super::{ApplicationRun, Findings, Report, Rto, StepKind, StepRun, seconds, work_name};
use crate::application::{Mistake, OperationRto, Period};
use crate::checks::{Check, Verdict};
use crate::render::{Cell, Page, Tone, badge, card, part, stat, table};

pub(super) fn render(report: &Report) -> String {
    let findings = &report.findings;
    let content = html! {
        @if let Some(run) = &findings.application { (application(report, run)) }
        @if findings.has_quiet_cluster() {
            (part("The cluster", &report.cluster_line()))
        } @else {
            (cluster(report))
        }
    };
    let page = Page {
        title: format!("Failover test: {}", report.scenario),
        description: report.description.clone(),
        facts: vec![
            report.date.clone(),
            format!("Meridian {}", report.version),
            findings.cluster.clone(),
            format!("seed {}", report.seed),
        ],
        verdict: (tone(report.result), report.verdict.clone()),
        content,
    };
    page.render()
}

const fn tone(verdict: Verdict) -> Tone {
    match verdict {
        Verdict::Passed => Tone::Good,
        Verdict::Inconclusive => Tone::Warn,
        Verdict::Failed => Tone::Bad,
    }
}

fn application(report: &Report, run: &ApplicationRun) -> Markup {
    let findings = &report.findings;
    let source = if findings.probe.is_some() {
        "Its probe decides the outage. Its requests, as the gateway saw them, only explain it."
    } else {
        "These figures come from its requests, as the gateway saw them."
    };
    let output_note = if run.failed > 0 { "until its first failure" } else { "" };
    html! {
        (part("Your application", source))
        (paragraphs("What would settle it", &report.advice()))
        @if !findings.mistakes.is_empty() { (mistakes(report.result, &findings.mistakes)) }
        @if let Some((outage, subject)) = findings.longest_outage() {
            (application_figures(findings, outage, &subject))
            (plots::of_application(findings))
        }
        (checks(findings.checks.iter().filter(|check| check.is_about_application)))
        @if !findings.operations.is_empty() { (operations(&findings.operations)) }
        (paragraphs("Also worth knowing", &findings.remarks))
        @if findings.has_quiet_cluster() { (steps(&findings.steps)) }
        @if !run.command.is_empty() { (output("Output", output_note, &run.command, &run.output)) }
        @if let Some(check) = &findings.check {
            (output("Output of the check", "", &check.target, &check.output))
        }
    }
}

fn paragraphs(title: &str, texts: &[impl AsRef<str>]) -> Markup {
    let content = html! { @for text in texts { p.advice { (text.as_ref()) } } };
    html! { @if !texts.is_empty() { (card(title, "", &content)) } }
}

fn output(title: &str, note: &str, command: &str, text: &str) -> Markup {
    card(title, note, &html! { pre { "$ " (command) "\n" (text) } })
}

fn mistakes(result: Verdict, mistakes: &[Mistake]) -> Markup {
    let content = html! {
        @for mistake in mistakes { p.advice { strong { (mistake.finding) } " " (mistake.advice) } }
    };
    let verb = if result == Verdict::Failed { "went" } else { "may have gone" };
    card(&format!("What {verb} wrong, and how to fix it"), "", &content)
}

fn application_figures(findings: &Findings, outage: Period, subject: &str) -> Markup {
    let from = seconds(outage.from_ms);
    let note = if outage.is_lasting() {
        format!("It began at {from}, and {subject} never recovered.")
    } else {
        format!("It began at {from}, and lasted until {subject} succeeded again.")
    };
    let sum = |count: fn(&OperationRto) -> u64| {
        findings.operations.iter().map(count).sum::<u64>().to_string()
    };
    html! {
        (stat("Longest outage (RTO)", &outage.length(), &note))
        @if let Some(probe) = &findings.probe {
            (stat("Jobs done", &probe.successes.to_string(), "These calls of the probe succeeded."))
            (stat("Jobs failed", &probe.failures.to_string(), "These calls of the probe failed."))
            (stat("Requests that went wrong", &sum(|it| it.failures + it.refusals),
                "The application may have retried these, or done without them."))
        } @else {
            (stat("Succeeded", &sum(|it| it.successes), "These got a successful response."))
            (stat("Failed", &sum(|it| it.failures),
                "These got a server error, were throttled, or got no response."))
            (stat("Refused", &sum(|it| it.refusals),
                "A working Region turned these down, for example with NotFoundException."))
        }
    }
}

fn operations(operations: &[OperationRto]) -> Markup {
    let row = |rto: &OperationRto| {
        let start = if rto.ms >= NOTICEABLE_MS { seconds(rto.from_ms) } else { "–".to_owned() };
        let counts = [rto.successes, rto.failures, rto.refusals];
        [Cell::text(&rto.subject()), outage(rto.ms, &rto.period().length()), Cell::number(&start)]
            .into_iter()
            .chain(counts.map(|count| Cell::number(&count.to_string())))
            .collect()
    };
    let rows: Vec<Vec<Cell>> = operations.iter().map(row).collect();
    let titles = ["Operation", "Longest outage", "Began at", "Succeeded", "Failed", "Refused"];
    let note =
        "An outage lasts from an unsuccessful request until the next successful one in any Region.";
    card("Operations", note, &table(&titles, &rows))
}

fn outage(ms: u64, text: &str) -> Cell {
    if ms >= NOTICEABLE_MS { Cell::Number(badge(Tone::Warn, text)) } else { Cell::number(text) }
}

fn cluster(report: &Report) -> Markup {
    let findings = &report.findings;
    let losses = report.explained_losses();
    html! {
        (part("The cluster",
            "The test measures it with its own clients, which call every Region \
             several times a second."))
        (cluster_figures(report))
        @if !losses.is_empty() {
            (card("Lost changes", "The test doesn't track your application's changes.",
                &html! { @for loss in losses { p { (loss) } } }))
        }
        (steps(&findings.steps))
        (outages_by_region(report))
        (plots::of_cluster(findings))
        (checks(findings.checks.iter().filter(|check| !check.is_about_application)))
    }
}

fn cluster_figures(report: &Report) -> Markup {
    let outages = [
        (Work::Cryptography, "Cryptography (RTO)", "no Region could encrypt or decrypt"),
        (
            Work::SharedChanges,
            "Shared changes (RTO)",
            "a multi-Region key's rotation couldn't be set",
        ),
        (Work::Iam, "IAM (RTO)", "users and roles couldn't be changed"),
    ];
    let outage = |(work, title, condition)| {
        let time = seconds(report.probes_rto(work, None)?.ms);
        Some(stat(title, &time, &format!("For this long, {condition}.")))
    };
    let acknowledged: usize = report.findings.rpo.iter().map(|loss| loss.acknowledged).sum();
    let rpo = report.rpo_ms().zip(report.lost()).map(|(ms, lost)| {
        let sentence = match lost {
            0 => format!("All {acknowledged} acknowledged changes survived."),
            _ => format!(
                "The test lost {} out of {acknowledged}, all made within a period of this \
                 length.",
                counted(lost, "acknowledged change")
            ),
        };
        stat("Lost changes (RPO)", &seconds(ms), &sentence)
    });
    html! { @for figure in outages.into_iter().filter_map(outage).chain(rpo) { (figure) } }
}

fn outages_by_region(report: &Report) -> Markup {
    let time =
        |rto: Option<&Rto>| rto.map_or(Cell::number("–"), |it| outage(it.ms, &seconds(it.ms)));
    let row = |(work, anywhere, in_regions): (Work, &Rto, Vec<Option<&Rto>>)| {
        let times = std::iter::once(Some(anywhere)).chain(in_regions).map(time);
        std::iter::once(Cell::text(work_name(work))).chain(times).collect()
    };
    let rows: Vec<Vec<Cell>> = report.probe_rows().into_iter().map(row).collect();
    let regions = report.findings.regions.iter().map(String::as_str);
    let titles: Vec<&str> = ["Requests", "All Regions"].into_iter().chain(regions).collect();
    let note = "Values up to 0.3 s are just the pause between two requests.";
    card("Longest outage in each Region", note, &table(&titles, &rows))
}

fn checks<'a>(checks: impl Iterator<Item = &'a Check>) -> Markup {
    let row = |check: &Check| {
        let result = badge(tone(check.verdict()), &check.verdict().to_string());
        let details = html! {
            span.muted { (check.evidence) }
            @for violation in &check.violations { p { (violation) } }
            @for doubt in &check.doubts { p { (doubt.finding) } }
        };
        vec![Cell::text(&check.name), Cell::Text(details), Cell::Number(result)]
    };
    let rows: Vec<_> = checks.map(row).collect();
    html! {
        @if !rows.is_empty() { (card("Checks", "", &table(&["Check", "Evidence", "Result"], &rows))) }
    }
}

fn steps(steps: &[StepRun]) -> Markup {
    let row = |step: &StepRun| {
        let actor = match step.kind {
            StepKind::Fault => "Fault",
            StepKind::Failover | StepKind::Command | StepKind::Restart => "Operator",
            StepKind::Takeover => "Automatic",
        };
        let hits = step.hits.map(|hits| format!("{hits} requests and messages were affected"));
        let result = step.problem.clone().or(hits).unwrap_or_else(|| step.result.clone());
        vec![
            Cell::text(actor),
            Cell::text(&step.name),
            Cell::Text(html! { span.muted { (result) } }),
            Cell::number(&seconds(step.from_ms)),
            Cell::number(&seconds(step.to_ms)),
        ]
    };
    let rows: Vec<_> = steps.iter().map(row).collect();
    card("Steps", "", &table(&["Kind", "Step", "Result", "From", "To"], &rows))
}
