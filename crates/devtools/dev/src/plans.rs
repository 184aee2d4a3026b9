//! Automatic failover in a local cluster: a plan for each Region, and a witness for two Regions.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use meridian_model::nodes::default_witness;
use meridian_model::{ErrorCode, Region};
use meridian_service::Services;
use meridian_state::records::plans::Terms;
use meridian_system::pace::poll_pause;
use tokio::time::{Instant, sleep};

use crate::DevArguments;
use crate::local_cluster::LocalCluster;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A Region that has continued alone pairs only after twice the silence of its plan.
const PAIRING_TIME: Duration = Duration::from_secs(30);

/// Returns the witness that the plans of these Regions need. More Regions are each other's.
#[must_use]
pub fn witness_for(regions: &[Region]) -> Option<Region> {
    (regions.len() == 2).then(default_witness)
}

/// Returns the plans that the arguments ask for.
pub(crate) fn wanted(arguments: &DevArguments) -> Result<Vec<Terms>> {
    let DevArguments { regions, failover, failover_after, .. } = arguments;
    if !failover {
        return Ok(Vec::new());
    }
    ensure!(regions.len() > 1, "--failover needs at least two Regions; see --regions");
    Ok(Terms::ring(regions, witness_for(regions).as_ref(), *failover_after))
}

/// Returns the witness to run. Plans stay in the data, so it also runs if it has run before.
pub(crate) fn witness(arguments: &DevArguments, data_dir: &Path) -> Option<Region> {
    let has_run = data_dir.join(default_witness().as_str()).exists();
    let is_needed = arguments.failover && witness_for(&arguments.regions).is_some();
    (has_run || is_needed).then(default_witness)
}

/// Begins the plans, and waits until the loss of each Region would be taken over.
pub(crate) async fn begin(cluster: &LocalCluster, plans: &[Terms]) -> Result<()> {
    try_join_all(plans.iter().map(|terms| begin_one(cluster, terms))).await.map(drop)
}

async fn begin_one(cluster: &LocalCluster, terms: &Terms) -> Result<()> {
    let started = Instant::now();
    let mut blocker = "it has no leader".to_owned();
    while started.elapsed() < PAIRING_TIME {
        if let Some(node) =
            cluster.nodes_of(&terms.owner).find(|it| it.services().node.is_leading())
        {
            let state = node.group().state();
            let current = state.active_plan().map(|own| &own.plan.terms);
            match next_step(node.services(), terms, current).await? {
                Some(reason) => blocker = reason,
                None => return Ok(()),
            }
        }
        sleep(poll_pause(started.elapsed(), POLL_INTERVAL)).await;
    }
    tracing::warn!("automatic failover isn't ready for {} yet: {blocker}", terms.owner);
    Ok(())
}

/// Returns the reason why the Region is not protected yet.
async fn next_step(
    services: &Services,
    terms: &Terms,
    current: Option<&Terms>,
) -> Result<Option<String>> {
    let failover = services.node.failover()?;
    let result = match current {
        Some(current) if current == terms => return Ok(failover.blocker()),
        // A party of an earlier start may be missing.
        Some(_) => failover.disable(true).await,
        None => failover.enable(terms.clone(), None).await,
    };
    match result {
        Err(error) if error.code != ErrorCode::ServiceUnavailable => {
            Err(error).with_context(|| format!("setting up automatic failover for {}", terms.owner))
        }
        Err(error) => Ok(Some(error.message)),
        Ok(()) => Ok(Some("its failover plan was only just created".to_owned())),
    }
}
