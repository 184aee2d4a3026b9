//! A forced failover of many keys: the Region of the primary keys is lost, and the next Region
//! takes over.
//!
//! The benchmark proposes the same commands as `meridian region promote` directly to the leader of
//! that Region. So it measures the state machine, its log and its links, but not the requests of
//! operators.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use meridian_consensus::Group;
use meridian_model::{Clock, KeyId, Region};
use meridian_state::quotas::PROMOTIONS_PER_COMMAND;
use meridian_state::records::command::Promote;
use meridian_state::{Command, CommandResult, Op, RegionState};

use super::cluster::SimulatedCluster;
use super::figures::Figure;

/// Time limit for the promotion.
const CASE_MAX: Duration = Duration::from_mins(10);

/// Disconnects the first Region, and promotes `keys` in the second one.
pub(super) async fn measure(cluster: &SimulatedCluster, keys: &[KeyId]) -> Result<Vec<Figure>> {
    let (lost, others) = cluster.split();
    let (promoted_region, further) = others.split_first().context("there is no other Region")?;
    cluster.links().disconnect(lost);
    let leader = cluster.leader(promoted_region)?.group();
    let started = Instant::now();
    let mut promoted = 0;
    for page in keys.chunks(PROMOTIONS_PER_COMMAND) {
        promoted += promote(cluster, leader, page).await?;
    }
    let name = format!("promoted in {promoted_region}");
    ensure!(promoted == keys.len(), "only {promoted} of {} keys were promoted", keys.len());
    let mut figures = vec![Figure::new(name, promoted, started.elapsed())];
    let knows = |state: &RegionState, key_id| primary(state, key_id) == Some(promoted_region);
    for region in further {
        let applied = cluster.wait_until_all(region, keys, CASE_MAX, knows).await?;
        let figure = Figure::new(format!("known in {region}"), keys.len(), applied - started);
        figures.push(figure.with_limit(cluster.links().conditions(promoted_region, region).delay));
    }
    Ok(figures)
}

/// Promotes one page of keys; returns the number of successes.
async fn promote(cluster: &SimulatedCluster, leader: &Group, keys: &[KeyId]) -> Result<usize> {
    let promote = Promote { keys: keys.to_vec(), request: b"meridian bench".to_vec() };
    let command = Command { at: cluster.clock().now(), op: Op::Promote(promote) };
    match leader.propose(&command).await?.outcome {
        Ok(CommandResult::Promoted(promotions)) => {
            Ok(promotions.iter().filter(|promotion| promotion.result.is_ok()).count())
        }
        Ok(_) => bail!("the promotion got an unexpected response"),
        Err(refused) => Err(refused).context("the promotion was refused"),
    }
}

pub(super) fn primary(state: &RegionState, key_id: KeyId) -> Option<&Region> {
    state.key(key_id)?.multi_region.as_ref().map(|set| &set.primary)
}
