//! The result of a run, with its `steps` and its `losses`. `text` shows it in a terminal, and `page`
//! and `plots` show it as HTML.

mod losses;
mod page;
mod plots;
mod steps;
mod text;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use meridian_faults::recovery::Batch;
use meridian_faults::traffic::Work;
use meridian_model::Clock;
use meridian_system::plural::counted;
use meridian_system::private_files::ownership::check_report_file;
use meridian_system::time_text::millis;
use meridian_system::{SystemClock, time_text};
use serde::Serialize;

pub use self::losses::{CHANGE_INTERVAL, Loss};
pub use self::steps::{Promotion, StepKind, StepRun};
use crate::application::{Analysis, Mistake, OperationRto, Period, Times};
use crate::checks::{self, Check, Doubt, Verdict};
use crate::history::History;
use crate::probe::ProbeRun;
use crate::render::junit;
use crate::tally::Tally;
use crate::timeline::{Source, Timeline, longest_gap, total};

/// The name of the page in the folder of a report.
pub const PAGE_FILE: &str = "report.html";
const FILES: [&str; 4] = [PAGE_FILE, "report.json", "junit.xml", "history.json"];
/// What each of [`FILES`] contains, to tell it from a file of the user's with the same name.
const SIGNS: [&str; 4] = [" · Meridian</title>", "\n  \"rto\": [", junit::SIGN, "{\"requests\":"];

const WORKS: [Work; 5] =
    [Work::Cryptography, Work::Reads, Work::Changes, Work::SharedChanges, Work::Iam];

/// The requests and the output of the application.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ApplicationRun {
    /// Its command line; empty if it runs elsewhere.
    pub command: String,
    /// Number of its starts.
    pub starts: u32,
    /// Number of its ends with exit code 0.
    pub completed: u32,
    /// Number of its other ends.
    pub failed: u32,
    /// The first failures.
    pub failures: Vec<String>,
    /// The end of its output, at its first failure if there is one.
    pub output: String,
}

/// The result of `--check`.
#[derive(Clone, Debug, Serialize)]
pub struct CheckRun {
    /// Its command or URL.
    pub target: String,
    /// Why it has failed.
    pub failure: Option<String>,
    /// The end of its output.
    pub output: String,
}

/// The longest time without a success. For the application, it is that of its worst operation.
#[derive(Clone, Debug, Serialize)]
pub struct Rto {
    /// The sender of the requests.
    pub source: Source,
    /// `None` for all kinds of requests together.
    pub work: Option<Work>,
    /// `None` for all Regions together.
    pub region: Option<String>,
    /// The time in milliseconds.
    pub ms: u64,
    /// False if no success of the application has followed, so that the time lasts until the end.
    pub has_ended: bool,
    /// Number of successes.
    pub successes: u64,
    /// Number of refusals.
    pub refusals: u64,
    /// Number of failures.
    pub failures: u64,
}

impl Rto {
    fn new(source: Source, work: Option<Work>, region: Option<&str>, ms: u64, all: Tally) -> Self {
        let Tally { successes, refusals, failures, .. } = all;
        let region = region.map(str::to_owned);
        Self { source, work, region, ms, has_ended: true, successes, refusals, failures }
    }
}

/// Everything that a run has found.
#[derive(Debug, Default, Serialize)]
pub struct Findings {
    /// A description of the cluster.
    pub cluster: String,
    /// The Regions that were probed.
    pub regions: Vec<String>,
    /// The time for which requests were sent.
    #[serde(skip)]
    pub duration: Duration,
    /// The checks, the most important ones first.
    pub checks: Vec<Check>,
    /// Facts that have no effect on the result, such as what the faults never tested.
    pub remarks: Vec<String>,
    /// The steps.
    pub steps: Vec<StepRun>,
    /// The lost changes; empty if they were not counted.
    pub rpo: Vec<Loss>,
    /// The application, if there was one.
    pub application: Option<ApplicationRun>,
    /// The calls of `--probe`.
    pub probe: Option<ProbeRun>,
    /// The result of `--check`.
    pub check: Option<CheckRun>,
    /// The data that the application was handed, and where it can be opened.
    pub data: Vec<Batch>,
    /// The RTO of each of its operations, the longest first.
    pub operations: Vec<OperationRto>,
    /// The known mistakes behind its outages.
    pub mistakes: Vec<Mistake>,
    /// The time at which the first step was requested.
    #[serde(skip)]
    pub first_step: Option<Duration>,
    /// The requests of the probes.
    #[serde(skip)]
    pub history: History,
    /// The observations over time.
    #[serde(skip)]
    pub timeline: Timeline,
}

impl Findings {
    /// Analyzes the application's requests to one Region, or to all with `None`.
    #[must_use]
    pub fn analysis(&self, region: Option<&str>) -> Analysis<'_> {
        let times = Times {
            first_step_ms: millis(self.first_step.unwrap_or(self.duration)),
            end_ms: millis(self.duration),
        };
        let steps_ms: Vec<u64> = self.steps.iter().map(|step| step.from_ms).collect();
        Analysis::new(&self.timeline.application, times, &steps_ms, region)
    }

    /// Returns the RTO for each kind of request and each Region that has had requests.
    #[must_use]
    pub fn rto(&self) -> Vec<Rto> {
        let regions =
            || std::iter::once(None).chain(self.regions.iter().map(|it| Some(it.as_str())));
        let kinds = WORKS.into_iter().flat_map(|work| regions().map(move |it| (work, it)));
        let mut all: Vec<Rto> = kinds.filter_map(|(work, it)| self.of_probes(work, it)).collect();
        for region in regions() {
            let operations = self.analysis(region).rto();
            let works = std::iter::once(None).chain(WORKS.map(Some));
            all.extend(works.filter_map(|work| self.of_application(&operations, work, region)));
        }
        all
    }

    fn of_probes(&self, work: Work, region: Option<&str>) -> Option<Rto> {
        let slots = self.timeline.select(Source::Probes, Some(work), region);
        let ms = longest_gap(&slots, millis(self.duration));
        (!slots.is_empty()).then(|| Rto::new(Source::Probes, Some(work), region, ms, total(&slots)))
    }

    fn of_application(
        &self,
        operations: &[OperationRto],
        work: Option<Work>,
        region: Option<&str>,
    ) -> Option<Rto> {
        let of_probe = self.probe.as_ref().filter(|_| work.is_none() && region.is_none());
        let of_requests = operations.iter().find(|it| work.is_none_or(|work| it.work == work));
        let worst = of_probe.map(ProbeRun::longest).or(of_requests.map(OperationRto::period))?;
        let requests = total(&self.timeline.select(Source::Application, work, region));
        let rto = Rto::new(Source::Application, work, region, worst.ms(), requests);
        Some(Rto { has_ended: worst.has_ended, ..rto })
    }

    /// Returns the application's longest outage, and what it was measured with.
    fn longest_outage(&self) -> Option<(Period, String)> {
        let of_probe = self.probe.as_ref().map(|probe| (probe.longest(), "the probe".to_owned()));
        of_probe.or_else(|| self.operations.first().map(|worst| (worst.period(), worst.subject())))
    }

    /// Returns whether only the application's part of the report needs details.
    fn has_quiet_cluster(&self) -> bool {
        let is_fine = |it: &Check| it.is_about_application || it.verdict() == Verdict::Passed;
        self.application.is_some() && self.checks.iter().all(is_fine)
    }

    /// Returns a finding if the application has made changes like the lost ones, at the same time.
    #[must_use]
    pub fn endangered_changes(&self) -> Option<String> {
        let analysis = self.analysis(None);
        let margin_ms = millis(CHANGE_INTERVAL);
        let periods =
            self.rpo.iter().flat_map(|it| it.periods.iter().map(|period| (it.work, period)));
        let changes = periods.filter_map(|(work, period)| {
            let (_, Promotion { from, .. }) = period.promotion(&self.steps)?;
            let (from_ms, to_ms) =
                (period.from_ms.saturating_sub(margin_ms), period.to_ms + margin_ms);
            Some(analysis.changes_between(work, from, from_ms, to_ms))
        });
        let changes = usize::try_from(changes.sum::<u64>()).ok().filter(|count| *count > 0)?;
        Some(format!(
            "the forced promotion has probably discarded {} that the application made",
            counted(changes, "change")
        ))
    }
}

/// The result of one run of a scenario.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The name of the scenario.
    pub scenario: String,
    description: String,
    /// The seed of all random choices.
    pub seed: String,
    date: String,
    version: &'static str,
    duration_ms: u64,
    /// The worst result of any check.
    pub result: Verdict,
    /// True if there are neither violations nor doubts.
    pub passed: bool,
    /// The result in one sentence.
    pub verdict: String,
    /// The violations of all checks.
    pub violations: Vec<String>,
    /// The doubts of all checks.
    pub doubts: Vec<Doubt>,
    /// Number of faults.
    pub faults: usize,
    /// Number of the probes' requests with a known result.
    pub answered: u64,
    /// Number of those with an unknown result.
    pub unanswered: u64,
    /// The longest time without an acknowledged write, in milliseconds.
    pub longest_pause_ms: u64,
    /// Number of disabled keys whose refusal was checked.
    pub revocations: usize,
    /// The folder with the logs and data of the nodes, if they are kept.
    pub kept: Option<PathBuf>,
    rto: Vec<Rto>,
    #[serde(flatten)]
    findings: Findings,
}

impl Report {
    /// Returns the report about these findings.
    #[must_use]
    pub fn new(scenario: &str, description: &str, seed: String, findings: Findings) -> Self {
        let violations: Vec<String> =
            findings.checks.iter().flat_map(|it| it.violations.clone()).collect();
        let result = findings.checks.iter().map(Check::verdict).max().unwrap_or(Verdict::Passed);
        let history = &findings.history;
        let mut report = Self {
            scenario: scenario.to_owned(),
            description: description.to_owned(),
            seed,
            date: time_text::date_and_time(SystemClock.now()),
            version: env!("CARGO_PKG_VERSION"),
            duration_ms: millis(findings.duration),
            result,
            passed: result == Verdict::Passed,
            verdict: String::new(),
            violations,
            doubts: findings.checks.iter().flat_map(|it| it.doubts.clone()).collect(),
            faults: findings.steps.iter().filter(|step| step.kind == StepKind::Fault).count(),
            answered: history.answered,
            unanswered: history.unanswered,
            longest_pause_ms: millis(history.longest_pause()),
            revocations: checks::revocations(history),
            kept: None,
            rto: findings.rto(),
            findings,
        };
        report.verdict = report.judge();
        report
    }

    /// Returns the figures of the run in one line, and its violations below it.
    #[must_use]
    pub fn summary(&self) -> String {
        let Self { scenario, faults, answered, unanswered, revocations, .. } = self;
        let pause = seconds(self.longest_pause_ms);
        let verdict = if self.passed { "no violations" } else { "VIOLATED" };
        let figures = format!(
            "{scenario:<16} {faults} faults, {answered} requests answered, {unanswered} \
             unanswered, {pause} at most without a write, {revocations} revocations: {verdict}"
        );
        let kept = self.kept.iter().map(|folder| {
            format!("{}: logs, data and the report are in {}", self.seed, folder.display())
        });
        let lines: Vec<_> =
            [figures].into_iter().chain(self.violations.clone()).chain(kept).collect();
        lines.join("\n  ")
    }

    fn judge(&self) -> String {
        let first = self.violations.first().or(self.doubts.first().map(|doubt| &doubt.finding));
        if let Some(first) = first {
            return format!("{}: {}.", self.result, first.trim_end_matches('.'));
        }
        let mut parts = vec![format!("all {} checks succeeded", self.findings.checks.len())];
        match self.findings.longest_outage() {
            Some((outage, subject)) => parts.push(format!(
                "the application's longest outage was {} ({subject})",
                outage.length()
            )),
            None => parts.extend(self.losses()),
        }
        format!("{}: {}.", self.result, parts.join("; "))
    }

    fn losses(&self) -> Option<String> {
        self.lost().map(|lost| match lost {
            0 => "no acknowledged change was lost".to_owned(),
            _ => format!(
                "the forced promotion discarded {} that the test itself made",
                counted(lost, "change")
            ),
        })
    }

    /// Returns all that there is to say about a cluster that has passed its checks.
    fn cluster_line(&self) -> String {
        let checks = self.findings.checks.iter().filter(|check| !check.is_about_application);
        let losses = self.losses().map_or(String::new(), |losses| format!(", and {losses}"));
        format!("The cluster passed its {}{losses}.", counted(checks.count(), "check"))
    }

    /// Returns what would settle an inconclusive run, without repetitions.
    fn advice(&self) -> Vec<&'static str> {
        let mut advice = Vec::new();
        for doubt in self.doubts.iter().filter(|_| self.result == Verdict::Inconclusive) {
            if !advice.contains(&doubt.advice) {
                advice.push(doubt.advice);
            }
        }
        advice
    }

    fn lost(&self) -> Option<usize> {
        self.findings.rpo.iter().map(|loss| loss.lost).reduce(usize::saturating_add)
    }

    /// Returns the longest time from which changes are missing; `None` if they were not counted.
    fn rpo_ms(&self) -> Option<u64> {
        self.findings.rpo.iter().map(|loss| loss.ms).max()
    }

    fn explained_losses(&self) -> Vec<String> {
        let Findings { rpo, steps, .. } = &self.findings;
        rpo.iter().flat_map(|loss| loss.explanations(steps)).collect()
    }

    fn probes_rto(&self, work: Work, region: Option<&str>) -> Option<&Rto> {
        let wanted = (Source::Probes, Some(work), region);
        self.rto.iter().find(|it| (it.source, it.work, it.region.as_deref()) == wanted)
    }

    /// Returns each kind of the probes' requests, with its RTO in any Region and in each one.
    fn probe_rows(&self) -> Vec<(Work, &Rto, Vec<Option<&Rto>>)> {
        let row = |work| {
            let regions = self.findings.regions.iter().map(|it| self.probes_rto(work, Some(it)));
            Some((work, self.probes_rto(work, None)?, regions.collect()))
        };
        WORKS.into_iter().filter_map(row).collect()
    }

    /// Creates the folder, and removes an earlier report, so that none outlives a failed run.
    ///
    /// # Errors
    /// If files cannot be written there, or one of their names belongs to a file of the user's.
    pub fn prepare_folder(folder: &Path) -> Result<()> {
        for (name, sign) in FILES.iter().zip(SIGNS) {
            check_report_file(&folder.join(name), &[sign])?;
        }
        let prepare = || {
            std::fs::create_dir_all(folder)?;
            FILES.iter().map(|name| folder.join(name)).try_for_each(|file| {
                std::fs::write(&file, "").and_then(|()| std::fs::remove_file(&file))
            })
        };
        prepare().with_context(|| format!("writing into {}", folder.display()))
    }

    /// Writes the report in all formats, and the history.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&self, folder: &Path) -> Result<()> {
        let Findings { history, timeline, .. } = &self.findings;
        let history = serde_json::json!({"requests": history, "timeline": timeline});
        let contents = [
            page::render(self),
            serde_json::to_string_pretty(self)?,
            self.junit(),
            history.to_string(),
        ];
        Self::prepare_folder(folder)?;
        for (file, content) in FILES.iter().map(|name| folder.join(name)).zip(contents) {
            std::fs::write(&file, content)
                .with_context(|| format!("writing {}", file.display()))?;
        }
        Ok(())
    }

    fn junit(&self) -> String {
        let case = |check: &Check| {
            let doubts = check.doubts.iter().map(|it| format!("{}. {}", it.finding, it.advice));
            let reasons = check.violations.iter().cloned().chain(doubts).collect();
            junit::Case { name: check.name.clone(), verdict: check.verdict(), reasons }
        };
        let Findings { checks, application, check, duration, mistakes, .. } = &self.findings;
        let mut cases: Vec<_> = checks.iter().map(case).collect();
        // A CI server hides the cases that have passed, so the first other one carries the advice.
        if let Some(first) = cases.iter_mut().find(|case| case.verdict == self.result) {
            first.reasons.extend(mistakes.iter().map(|it| format!("{} {}", it.finding, it.advice)));
        }
        let outputs =
            application.iter().map(|it| &it.output).chain(check.iter().map(|it| &it.output));
        let output: String = outputs.map(String::as_str).collect();
        junit::document(&self.scenario, duration.as_secs_f64(), &cases, &output)
    }
}

/// Returns the name of a kind of requests.
#[must_use]
pub const fn work_name(work: Work) -> &'static str {
    match work {
        Work::Cryptography => "Cryptographic operations",
        Work::Reads => "Reads",
        Work::Changes => "Single-Region changes",
        Work::SharedChanges => "Shared changes",
        Work::Iam => "IAM",
    }
}

/// Returns milliseconds as a text such as `12.5 s`.
#[must_use]
pub fn seconds(millis: u64) -> String {
    format!("{:.1} s", Duration::from_millis(millis).as_secs_f64())
}
