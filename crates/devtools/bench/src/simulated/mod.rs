//! Replication over simulated links, with one cluster in this process for each delay of the command
//! line.
//!
//! The measurement of one key after the other is the same as for any cluster
//! ([`super::replication`]). Other cases need access to the cluster: they disconnect links, move
//! the clock, stop a Region, or read the state of nodes.
//!
//! The nodes of all Regions and the clients share the cores of one machine.

mod arguments;
mod client_pool;
mod cluster;
mod figures;
mod light_load;
mod many_keys;
mod plot;
mod promotion;
mod takeover;
mod timeline;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
pub use arguments::{SimulatedCase, SimulationArguments};
pub(super) use cluster::SimulatedCluster;
use figures::Figure;
use maud::{Markup, html};
use meridian_dev::simulated_links::LinkCounts;
use meridian_faults::links::LinkConditions;
use meridian_reports::render::Tone;
use meridian_system::private_files::ownership::write_report;
use serde::Serialize;
use timeline::Timeline;

use super::lags::{self, Lag, Results};
use super::page;
use super::replication::{self, ReplicationArguments};
use super::report::{Document, NONE, REPORT_SIGNS, Report, Show, check_files, millis};
use super::samples::{Summary, micros};

/// Results for one delay.
#[derive(Serialize)]
struct Run {
    #[serde(rename = "delay_us", serialize_with = "micros")]
    delay: Duration,
    links: Links,
    keys: Option<Results>,
    changes: Vec<Lag>,
    /// Durable commits between these changes.
    changes_commit: Option<Summary>,
    many_keys: Vec<Figure>,
}

/// Statistics of the simulated links.
#[derive(Serialize)]
struct Links {
    /// Mean one-way time of messages that were not lost. Timers are late, so on short links it is
    /// longer than the configured delay, which the limits are based on.
    mean_one_way_us: Option<f64>,
    passed: u64,
    retransmitted: u64,
    broken: u64,
}

impl From<LinkCounts> for Links {
    fn from(counts: LinkCounts) -> Self {
        let LinkCounts { passed, retransmitted, broken, .. } = counts;
        Self {
            mean_one_way_us: counts.mean_one_way().map(super::samples::as_micros),
            passed,
            retransmitted,
            broken,
        }
    }
}

/// Results of all runs.
#[derive(Serialize)]
struct SimulatedResults {
    runs: Vec<Run>,
    timeline: Option<Timeline>,
}

/// Runs the benchmark, shows and writes the report, and draws the lag if `--plot` is given.
pub(super) async fn run(arguments: &ReplicationArguments, show: Show<'_>) -> Result<Report> {
    let simulation = arguments.simulation();
    check_files([simulation.plot()])?;
    let mut results = SimulatedResults { runs: Vec::new(), timeline: None };
    let heading = Document::new("replication", arguments, &results).heading();
    show(&format!("{heading}\nSimulated links, with --random-seed {}.\n", simulation.seed()));
    for conditions in simulation.conditions() {
        let what = || format!("measuring with a delay of {} ms", conditions.delay.as_millis());
        let run = with_delay(arguments, conditions).await.with_context(what)?;
        show(&format!("{run}\n"));
        results.runs.push(run);
    }
    if let Some((path, conditions)) = simulation.plot().zip(simulation.conditions().next()) {
        results.timeline = Some(draw(simulation, conditions, path).await?);
        show(&format!("\nWrote the lag chart to {}.\n", path.display()));
    }
    let document = Document::new("replication", arguments, &results);
    if let Some(file) = &arguments.report {
        let regions = simulation.regions();
        let keys = results.runs.iter().rev().find_map(|run| Some((run.delay, run.keys.as_ref()?)));
        let verdict =
            keys.map_or((Tone::Plain, "All cases were measured.".to_owned()), |(delay, keys)| {
                let (tone, answer) = page::verdict(keys);
                (tone, format!("With a one-way delay of {} ms: {answer}", delay.as_millis()))
            });
        let content = html! { @for run in &results.runs { (run.cards(regions[0].as_str())) } };
        let description =
            format!("{} Regions in one process, with simulated links.", regions.len());
        document.write_page(file, &description, verdict, content)?;
    }
    document.finish(arguments.out())
}

async fn start(
    simulation: &SimulationArguments,
    conditions: LinkConditions,
) -> Result<SimulatedCluster> {
    let regions = simulation.regions();
    let nodes = simulation.nodes_per_region();
    SimulatedCluster::start(regions, nodes, simulation.witness(), conditions, simulation.seed())
        .await
}

async fn with_delay(arguments: &ReplicationArguments, conditions: LinkConditions) -> Result<Run> {
    let simulation = arguments.simulation();
    let cluster = start(simulation, conditions).await?;
    let measured = cases(arguments, &cluster, conditions).await;
    cluster.shutdown().await;
    measured
}

async fn cases(
    arguments: &ReplicationArguments,
    cluster: &SimulatedCluster,
    conditions: LinkConditions,
) -> Result<Run> {
    let simulation = arguments.simulation();
    let one_way = SimulationArguments::mean_one_way(conditions);
    let mut keys = None;
    let mut changes = Vec::new();
    let mut changes_commit = None;
    if simulation.has(SimulatedCase::Keys) {
        let arguments = arguments.on_cluster(cluster.url(), cluster.regions());
        let results = replication::measure_keys(&arguments, &|_| Some(one_way)).await?;
        ensure!(
            cluster.regions().len() == 1 || results.has_samples(),
            "no key could be replicated"
        );
        keys = Some(results);
    }
    if simulation.has(SimulatedCase::Changes) && cluster.regions().len() > 1 {
        let measured = light_load::measure(cluster, one_way).await;
        (changes, changes_commit) = measured.context("measuring single changes")?;
    }
    let many_keys = if simulation.needs_many_keys() {
        many_keys::measure(cluster, simulation, conditions.delay).await?
    } else {
        Vec::new()
    };
    Ok(Run {
        delay: conditions.delay,
        links: cluster.links().counts().into(),
        keys,
        changes,
        changes_commit,
        many_keys,
    })
}

async fn draw(
    simulation: &SimulationArguments,
    conditions: LinkConditions,
    path: &Path,
) -> Result<Timeline> {
    let mut cluster = start(simulation, conditions).await?;
    let recorded = timeline::record(&mut cluster, simulation.plot_outage()).await;
    cluster.shutdown().await;
    let timeline = recorded.context("recording the lag over time")?;
    let LinkConditions { delay, jitter, loss } = conditions;
    let delay = delay.as_millis();
    let jitter = jitter.as_millis();
    let title = format!(
        "Lag between Regions: {delay} ms one way, up to {jitter} ms jitter, {loss} lost, 50 \
         changes per second"
    );
    let svg = plot::draw(&timeline, &title);
    write_report(path, &svg, REPORT_SIGNS)?;
    Ok(timeline)
}

impl Run {
    /// Returns the results as HTML. The primaries are in `from`.
    fn cards(&self, from: &str) -> Markup {
        let note = format!("{} ms one way", self.delay.as_millis());
        let remarks = figures::remarks(&self.many_keys);
        html! {
            @if let Some(keys) = &self.keys { (page::of_keys(keys, from, &note)) }
            @if !self.changes.is_empty() {
                (lags::table(&self.changes).card("Changes, without polling", &note, &[]))
            }
            @if !self.many_keys.is_empty() {
                (figures::table(&self.many_keys).card("Many keys", &note, &remarks))
            }
        }
    }
}

impl std::fmt::Display for Run {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Links { mean_one_way_us, passed, retransmitted, broken } = &self.links;
        writeln!(f, "\nWith a one-way delay of {} ms:\n", self.delay.as_secs_f64() * 1e3)?;
        let lags = self.keys.as_ref().map_or(&self.changes, |keys| &keys.lags);
        lags::answers(lags).iter().try_for_each(|answer| writeln!(f, "{answer}"))?;
        if let Some(mean) = mean_one_way_us {
            let mean = mean / 1e3;
            writeln!(
                f,
                "\nMessages took {mean:.3} ms on average; {passed} passed, {retransmitted} were \
                 retransmitted, {broken} broke a connection."
            )?;
        }
        if let Some(keys) = &self.keys {
            write!(f, "\n{}", keys.table())?;
            keys.remarks().iter().try_for_each(|line| writeln!(f, "{line}"))?;
        }
        if !self.changes.is_empty() {
            let commit =
                self.changes_commit.map_or_else(|| NONE.to_owned(), |commit| millis(commit.p50));
            write!(f, "\n{}", lags::table(&self.changes))?;
            writeln!(
                f,
                "Changes are recorded when a Region applies them, without polling. Durable \
                 commits between the changes: p50 {commit} ms."
            )?;
        }
        if !self.many_keys.is_empty() {
            write!(f, "\n{}", figures::table(&self.many_keys))?;
            figures::remarks(&self.many_keys).iter().try_for_each(|line| writeln!(f, "{line}"))?;
        }
        Ok(())
    }
}
