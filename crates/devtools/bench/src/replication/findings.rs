//! What a run has found, as text, as a page and as JSON. All three are made from the same results.

use std::fmt::Write as _;

use anyhow::Result;
use maud::{Markup, html};
use meridian_reports::render::{Tone, card};
use serde::Serialize;

use super::arguments::ReplicationArguments;
use super::checks::{Baseline, Check};
use super::lags::Results;
use super::page;
use crate::report::{Document, Report, Show};
use crate::simulated::figures::{self, Figure};

/// The results of one cluster.
pub(crate) struct Cluster {
    /// Describes its network.
    pub(crate) network: String,
    pub(crate) results: Results,
    pub(crate) figures: Vec<Figure>,
}

impl Cluster {
    fn has_failures(&self) -> bool {
        !self.results.errors.is_empty() || self.figures.iter().any(Figure::has_failures)
    }

    fn has_client_results(&self) -> bool {
        self.results.keys_created > 0
    }

    pub(crate) fn text(&self) -> String {
        let mut text = format!("\n{}\n", self.network);
        if self.has_failures() {
            text += "Some requests failed, so the figures may lack the slowest samples.\n";
        }
        text.extend(self.results.answers().into_iter().map(|answer| answer + "\n"));
        if !self.results.lags.is_empty() {
            let _ = write!(text, "\n{}", self.results.table());
        }
        if self.has_client_results() {
            let _ = writeln!(text, "\n{}", self.results.remarks().join("\n"));
        }
        if !self.figures.is_empty() {
            let remarks = figures::remarks(&self.figures).join("\n");
            let _ = writeln!(text, "\n{}\n{remarks}", figures::table(&self.figures));
        }
        text
    }

    fn cards(&self) -> Markup {
        html! {
            @if self.has_client_results() { (page::cards(&self.results, &self.network)) }
            @if !self.figures.is_empty() {
                @let remarks = figures::remarks(&self.figures);
                (figures::table(&self.figures).card("Many keys", &self.network, &remarks))
            }
        }
    }
}

/// A finished run.
pub(crate) struct Findings<R> {
    /// Describes the cluster and its build.
    pub(crate) subject: String,
    pub(crate) clusters: Vec<Cluster>,
    /// The same results in the shape of the JSON report.
    pub(crate) saved: R,
}

#[derive(Serialize)]
struct Saved<'a, R> {
    #[serde(flatten)]
    results: &'a R,
    conditions: &'a [String],
    /// False if a request has failed, or a case has ended early.
    is_complete: bool,
    checks: &'a [Check],
}

impl<R: Serialize> Findings<R> {
    /// Judges the run, and writes its reports.
    pub(super) fn conclude(
        self,
        arguments: &ReplicationArguments,
        baseline: Option<&Baseline>,
        show: Show<'_>,
    ) -> Result<Report> {
        let conditions = self.conditions(arguments);
        let gap = self.gap();
        let is_judged = baseline.is_some() || !arguments.thresholds.is_empty();
        // The slowest samples of such a run are missing, so a check could pass wrongly.
        let checks = if gap.is_some() { Vec::new() } else { self.checks(arguments, baseline) };
        let mut lines = Vec::new();
        if let Some(gap) = gap.filter(|_| is_judged) {
            lines.push(format!("Nothing was checked, because {gap}."));
        } else if let Some(baseline) = baseline {
            let different = baseline.conditions.iter().filter(|line| !conditions.contains(line));
            lines.extend(
                different.map(|line| format!("Unlike this run, the baseline says: {line}")),
            );
            lines.push("The figures in parentheses are 95% confidence intervals.".to_owned());
        }
        lines.extend(checks.iter().map(|check| check.text.clone()));
        if !lines.is_empty() {
            show(&format!("\n{}\n", lines.join("\n")));
        }

        let failure = gap
            .or_else(|| (is_judged && checks.is_empty()).then_some("no lag could be checked"))
            .or_else(|| checks.iter().any(|check| !check.passed).then_some("a check has failed"));
        let is_complete = gap.is_none();
        let saved =
            Saved { results: &self.saved, conditions: &conditions, is_complete, checks: &checks };
        let document = Document::new("replication", arguments, &saved);
        if let Some(file) = &arguments.report {
            let content = html! {
                @if !lines.is_empty() {
                    (card("Checks", "", &html! { @for line in &lines { p { (line) } } }))
                }
                @for cluster in &self.clusters { (cluster.cards()) }
            };
            document.write_page(file, &conditions.join(" "), self.headline(failure), content)?;
        }
        Ok(Report { failure, ..document.finish(arguments.out.as_deref())? })
    }

    fn conditions(&self, arguments: &ReplicationArguments) -> Vec<String> {
        let mut conditions = vec![self.subject.clone()];
        conditions.extend(self.clusters.iter().map(|cluster| cluster.network.clone()));
        if arguments.simulation.has(crate::SimulatedCase::Changes) {
            conditions.push(format!("The load is {}.", arguments.load()));
        }
        conditions
    }

    fn checks(&self, arguments: &ReplicationArguments, baseline: Option<&Baseline>) -> Vec<Check> {
        let mut checks = Vec::new();
        for (number, cluster) in self.clusters.iter().enumerate() {
            let lags = &cluster.results.lags;
            let first = checks.len();
            checks.extend(arguments.thresholds.iter().flat_map(|threshold| threshold.check(lags)));
            if let Some(baseline) = baseline {
                checks.extend(baseline.check(number, lags, arguments.poll_interval.0));
            }
            if self.clusters.len() > 1 {
                for check in &mut checks[first..] {
                    check.text = format!("{} {}", check.text, cluster.network);
                }
            }
        }
        checks
    }

    /// Returns why the results aren't the whole truth, if they aren't.
    fn gap(&self) -> Option<&'static str> {
        if self.clusters.iter().any(Cluster::has_failures) {
            return Some("some requests failed");
        }
        let has_ended_early = self.clusters.iter().any(|cluster| !cluster.results.notes.is_empty());
        has_ended_early.then_some("a case ended early")
    }

    fn headline(&self, failure: Option<&str>) -> (Tone, String) {
        if let Some(failure) = failure {
            return (Tone::Bad, format!("This run has failed: {failure}."));
        }
        let answers = match &self.clusters[..] {
            [only] => only.results.answers(),
            _ => Vec::new(),
        };
        if answers.is_empty() {
            return (Tone::Plain, "Every request succeeded.".to_owned());
        }
        (Tone::Good, answers.join(" "))
    }
}
