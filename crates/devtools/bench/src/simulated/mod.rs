//! Replication over simulated links, with one cluster in this process for each delay of the command
//! line.
//!
//! The cases `keys` and `changes` are the same as for any cluster ([`super::replication`]). The
//! others need access to the cluster: they disconnect links, move the clock, stop a Region, or read
//! the state of nodes.
//!
//! The nodes of all Regions and the clients share the cores of one machine.

mod arguments;
mod client_pool;
mod cluster;
pub(crate) mod figures;
mod many_keys;
mod network;
mod plot;
mod promotion;
mod takeover;
mod timeline;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
pub use arguments::{SimulatedCase, SimulationArguments};
use cluster::SimulatedCluster;
use figures::Figure;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::Endpoint;
use meridian_dev::simulated_links::LinkCounts;
use meridian_faults::api::build;
use meridian_identity::credentials::DEV_ACCESS_KEY;
use meridian_system::private_files::ownership::write_report;
use network::Network;
use serde::Serialize;
use timeline::Timeline;

use super::replication::arguments::ReplicationArguments;
use super::replication::cases;
use super::replication::findings::{Cluster, Findings};
use super::replication::lags::{Lag, Results};
use super::replication::regions::{Connections, Destination, Distance, Regions};
use super::report::{REPORT_SIGNS, Show};
use super::samples::{Summary, micros};

/// Results for one delay.
#[derive(Serialize)]
struct Run {
    #[serde(rename = "delay_us", serialize_with = "micros")]
    delay: Duration,
    links: Links,
    keys: Option<Results>,
    changes: Vec<Lag>,
    /// The time of a local write before these changes.
    changes_commit: Option<Summary>,
    changes_errors: Vec<String>,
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
pub(super) struct SimulatedResults {
    runs: Vec<Run>,
    timeline: Option<Timeline>,
}

/// Measures one cluster for each delay, and draws the lag if `--plot` is given.
pub(super) async fn run(
    arguments: &ReplicationArguments,
    show: Show<'_>,
) -> Result<Findings<SimulatedResults>> {
    let simulation = &arguments.simulation;
    let subject = format!(
        "The cluster runs in one process (version {}), without backups. Regions: {}. Nodes in \
         each: {}. Random seed: {}.",
        build(),
        simulation.regions().len(),
        simulation.nodes_per_region(),
        simulation.seed()
    );
    show(&format!("{subject}\n"));
    let saved = SimulatedResults { runs: Vec::new(), timeline: None };
    let mut findings = Findings { subject, clusters: Vec::new(), saved };
    for network in simulation.networks() {
        show("\nStarting the cluster ...\n");
        let cluster = start(simulation, network).await?;
        let measured = measure(arguments, &cluster, network, show).await;
        cluster.shutdown().await;
        let (shown, saved) = measured.with_context(|| format!("measuring with {network}"))?;
        show(&shown.text());
        findings.clusters.push(shown);
        findings.saved.runs.push(saved);
    }
    if let Some((path, network)) = simulation.plot().zip(simulation.networks().next()) {
        show("\nRecording the lag while a Region fails and returns ...\n");
        findings.saved.timeline = Some(draw(simulation, network, path).await?);
        show(&format!("Wrote the lag chart to {}.\n", path.display()));
    }
    Ok(findings)
}

async fn start(simulation: &SimulationArguments, network: Network<'_>) -> Result<SimulatedCluster> {
    let nodes = simulation.nodes_per_region();
    let links = network.links(simulation.seed());
    SimulatedCluster::start(simulation.regions(), nodes, simulation.witness(), links).await
}

async fn measure(
    arguments: &ReplicationArguments,
    cluster: &SimulatedCluster,
    network: Network<'_>,
    show: Show<'_>,
) -> Result<(Cluster, Run)> {
    let regions = Arc::new(connect(cluster)?);
    let keys = cases::measure(SimulatedCase::Keys, arguments, &regions, show).await?;
    let changes = cases::measure(SimulatedCase::Changes, arguments, &regions, show).await?;
    drop(regions);
    let figures = many_keys::measure(cluster, &arguments.simulation, show).await?;

    let mut results = keys.clone().unwrap_or_default();
    let changes = changes.unwrap_or_default();
    results.add(&changes);
    let saved = Run {
        delay: network.usual.delay,
        links: cluster.links().counts().into(),
        keys,
        changes: changes.lags,
        changes_commit: changes.durable_commit,
        changes_errors: changes.errors,
        many_keys: figures.clone(),
    };
    Ok((Cluster { network: format!("Simulated network: {network}."), results, figures }, saved))
}

fn connect(cluster: &SimulatedCluster) -> Result<Regions> {
    let endpoint = Endpoint::parse(&cluster.url(), None)?;
    let credentials = ClientCredentials::new(DEV_ACCESS_KEY, DEV_ACCESS_KEY);
    let (from, others) = cluster.split();
    let to = others.iter().map(|region| Destination {
        region: region.clone(),
        kms: Connections::to(region, endpoint.clone(), &credentials),
        distance: Some(Distance::simulated(cluster.links().conditions(from, region).delay)),
    });
    let to = to.collect();
    Ok(Regions { primary: Connections::to(from, endpoint, &credentials), from: from.clone(), to })
}

async fn draw(
    simulation: &SimulationArguments,
    network: Network<'_>,
    path: &Path,
) -> Result<Timeline> {
    let mut cluster = start(simulation, network).await?;
    let recorded = timeline::record(&mut cluster, simulation.plot_outage()).await;
    cluster.shutdown().await;
    let timeline = recorded.context("recording the lag over time")?;
    let title = format!("Lag between Regions: {network}, 50 changes per second");
    write_report(path, &plot::draw(&timeline, &title), REPORT_SIGNS)?;
    Ok(timeline)
}
