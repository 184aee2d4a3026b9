//! Automatic failover with the default settings: the cost of a plan for shared changes, and the
//! time from the loss of a Region until its standby accepts them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use meridian_model::{KeyId, Region};
use meridian_state::RegionState;
use meridian_state::records::plans::{DEFAULT_AFTER_SECONDS, Terms};

use super::client_pool::ClientPool;
use super::cluster::SimulatedCluster;
use super::figures::Figure;
use super::many_keys::{PERIOD_DAYS_MIN, change};
use super::promotion::primary;

/// Time limit for each step.
const CASE_MAX: Duration = Duration::from_mins(10);
/// Changes whose latency is measured, with and without the plan.
const CHANGES: u32 = 50;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Gives the first Region a plan, and disconnects it.
pub(super) async fn measure(cluster: &SimulatedCluster, keys: &[KeyId]) -> Result<Vec<Figure>> {
    let regions = cluster.regions();
    let witness = meridian_dev::witness_for(regions);
    let terms = Terms::ring(regions, witness.as_ref(), DEFAULT_AFTER_SECONDS).remove(0);
    let Terms { owner, standby, .. } = &terms;
    // The takeover reaches this key last.
    let key_id = *keys.iter().max().context("there are no keys")?;
    let client = ClientPool::new(&cluster.url(), 1)?;

    let without = changes(&client, owner, key_id, "changes without a plan").await;
    let failover = cluster.leader(owner)?.services().node.failover()?;
    failover.enable(terms.clone(), None).await?;
    cluster.wait_until("the pairing", CASE_MAX, || failover.blocker().is_none()).await?;
    let with = changes(&client, owner, key_id, "changes with a plan").await;

    cluster.links().disconnect(owner);
    let lost = Instant::now();
    while client.send(standby, vec![change(key_id, PERIOD_DAYS_MIN)]).await.responses.is_empty() {
        ensure!(lost.elapsed() < CASE_MAX, "{standby} has not taken over");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let first = Figure::new(format!("first change in {standby}"), 1, lost.elapsed());
    let is_taken = |state: &RegionState, key_id| primary(state, key_id) == Some(standby);
    let ended = cluster.wait_until_all(standby, keys, CASE_MAX, is_taken).await?;
    let all = Figure::new(format!("taken over by {standby}"), keys.len(), ended - lost);
    Ok(vec![without, with, first, all])
}

async fn changes(client: &ClientPool, region: &Region, key_id: KeyId, name: &str) -> Figure {
    let requests = (1..=CHANGES).map(|days| change(key_id, PERIOD_DAYS_MIN + days));
    let answers = client.send(region, requests.collect()).await;
    Figure::new(name, answers.responses.len(), answers.took).of_requests(&answers)
}
