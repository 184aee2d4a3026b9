//! `meridian bench replication`: how long multi-Region keys and their changes take to reach other
//! Regions.
//!
//! `cases` starts `trials` on a `schedule`, and `watch` polls for their effects. `lags` sums them
//! up, `checks` judges them, and `findings` reports all that. This module does so for a running
//! cluster, and [`crate::simulated`] for clusters of its own.

pub(crate) mod arguments;
pub(crate) mod cases;
mod checks;
pub(crate) mod findings;
mod intervals;
pub(crate) mod lags;
mod link_delays;
mod page;
pub(crate) mod regions;
pub(crate) mod schedule;
#[cfg(test)]
mod tests;
pub(crate) mod trials;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use meridian_faults::FaultClient;
use meridian_faults::api::FaultList;
use meridian_model::Region;

use self::arguments::ReplicationArguments;
use self::checks::Baseline;
use self::findings::{Cluster, Findings};
use self::lags::Results;
use self::regions::{Connections, Destination, Distance, Regions};
use crate::report::{Document, Report, Show};
use crate::simulated::{self, SimulatedCase};

/// Runs the benchmark, shows the results and writes the reports.
pub(super) async fn run(arguments: ReplicationArguments, show: Show<'_>) -> Result<Report> {
    let arguments = arguments.checked()?;
    let clusters = arguments.simulation.networks().count().max(1);
    let baseline = arguments.baseline.as_deref().map(|file| Baseline::read(file, clusters));
    let baseline = baseline.transpose()?;
    for case in [SimulatedCase::Keys, SimulatedCase::Changes] {
        let is_missing = baseline.as_ref().is_some_and(|baseline| !baseline.has(case));
        ensure!(
            !(is_missing && arguments.simulation.has(case)),
            "the baseline lacks the case {case}"
        );
    }
    show(&format!("{}\n", Document::new("replication", &(), &()).heading()));
    if arguments.simulation.is_asked_for() {
        simulated::run(&arguments, show).await?.conclude(&arguments, baseline.as_ref(), show)
    } else {
        on_running_cluster(&arguments, show).await?.conclude(&arguments, baseline.as_ref(), show)
    }
}

async fn on_running_cluster(
    arguments: &ReplicationArguments,
    show: Show<'_>,
) -> Result<Findings<Results>> {
    // Only test clusters answer this.
    let faults = FaultClient(arguments.endpoint(&arguments.from)?).list().await.ok();
    let subject = match faults.as_ref().and_then(|list| list.build.as_ref()) {
        Some(build) => format!("The cluster at {} runs version {build}.", arguments.endpoint),
        None => format!("The cluster at {} doesn't name its build.", arguments.endpoint),
    };
    show(&format!("{subject}\n\n"));
    let regions = Arc::new(connect(arguments, faults.as_ref())?);
    let findings = measure(arguments, &regions, subject, show).await?;
    show(&findings.clusters[0].text());
    Ok(findings)
}

async fn measure(
    arguments: &ReplicationArguments,
    regions: &Arc<Regions>,
    subject: String,
    show: Show<'_>,
) -> Result<Findings<Results>> {
    let mut results = Results::default();
    for case in [SimulatedCase::Keys, SimulatedCase::Changes] {
        if let Some(measured) = cases::measure(case, arguments, regions, show).await? {
            results.add(&measured);
        }
    }
    let network = describe_network(regions);
    let cluster = Cluster { network, results: results.clone(), figures: Vec::new() };
    Ok(Findings { subject, clusters: vec![cluster], saved: results })
}

fn connect(arguments: &ReplicationArguments, faults: Option<&FaultList>) -> Result<Regions> {
    let credentials = arguments.credentials.resolve()?;
    let from = arguments.from.clone();
    let mut to = Vec::new();
    for region in &arguments.to {
        to.push(Destination {
            region: region.clone(),
            kms: Connections::to(region, arguments.endpoint(region)?, &credentials),
            distance: distance(arguments, faults, region),
        });
    }
    Ok(Regions {
        primary: Connections::to(&from, arguments.endpoint(&from)?, &credentials),
        from,
        to,
    })
}

fn distance(
    arguments: &ReplicationArguments,
    faults: Option<&FaultList>,
    to: &Region,
) -> Option<Distance> {
    if let Some(millis) = arguments.link_delay_ms {
        let delay = Duration::from_millis(millis.into());
        return Some(Distance { there: delay, back: delay, is_simulated: false });
    }
    faults.map(|list| Distance {
        there: link_delays::one_way(list, &arguments.from, to),
        back: link_delays::one_way(list, to, &arguments.from),
        is_simulated: true,
    })
}

fn describe_network(regions: &Regions) -> String {
    let delays = regions.to.iter().map(|to| match to.distance {
        Some(distance) => format!("{} ms to {}", distance.there.as_millis(), to.region),
        None => format!("unknown to {}", to.region),
    });
    format!("The one-way delay from {} is {}.", regions.from, delays.collect::<Vec<_>>().join(", "))
}
