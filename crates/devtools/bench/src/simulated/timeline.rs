//! Lag of every link over time, while one Region fails and returns.
//!
//! Lag is the age of the oldest message that the other Region has not applied, or zero without such
//! messages. While a Region is down, its lag grows with time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use meridian_consensus::Group;
use meridian_model::{Clock, KeyId, Region, Timestamp};
use meridian_state::RegionState;
use parking_lot::RwLock;
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::client_pool::ClientPool;
use super::cluster::{OffsetClock, SimulatedCluster, newest};
use super::many_keys::change;
use crate::client::KmsClient;
use crate::keys;
use crate::replication::trials::replication;
use crate::samples::micros;

/// Number of keys that are changed in turn.
const KEYS: usize = 50;
/// Interval between changes: 50 per second.
const CHANGE_INTERVAL: Duration = Duration::from_millis(20);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Range of rotation periods that the changes set in turn, in days.
const PERIODS: std::ops::Range<u32> = 90..2_560;

/// Recorded samples and events.
#[derive(Debug, Serialize)]
pub(super) struct Timeline {
    pub(super) from: Region,
    /// The other Regions, in the order of the links in [`Sample`].
    pub(super) to: Vec<Region>,
    pub(super) samples: Vec<Sample>,
    pub(super) events: Vec<Event>,
    /// Number of successful changes.
    pub(super) changes: u64,
}

/// State of all links at one time.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Sample {
    #[serde(rename = "at_us", serialize_with = "micros")]
    pub(super) at: Duration,
    pub(super) links: Vec<LinkSample>,
}

/// State of one link at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct LinkSample {
    #[serde(rename = "lag_us", serialize_with = "micros")]
    pub(super) lag: Duration,
    /// Messages that the other Region has not applied.
    pub(super) waiting: u64,
}

impl LinkSample {
    /// Returns the state of the link to `to`, which has applied all messages up to `applied`.
    fn of(state: &RegionState, to: &Region, applied: u64, now: Timestamp) -> Self {
        let oldest = state.outbox_after(to, applied).next().map(|row| row.committed_at);
        Self { lag: lag(oldest, now), waiting: state.cursor(to).last_sent.saturating_sub(applied) }
    }
}

fn lag(oldest: Option<Timestamp>, now: Timestamp) -> Duration {
    oldest.map_or(Duration::ZERO, |oldest| {
        Duration::from_millis(now.as_millis().saturating_sub(oldest.as_millis()))
    })
}

/// An event in a Region.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Event {
    #[serde(rename = "at_us", serialize_with = "micros")]
    pub(super) at: Duration,
    pub(super) text: String,
}

/// Makes changes continuously; stops the last Region for the time `outage`, and starts it again.
pub(super) async fn record(cluster: &mut SimulatedCluster, outage: Duration) -> Result<Timeline> {
    let (primary, others) = cluster.split();
    let from = primary.clone();
    let to = others.to_vec();
    let failing = to.last().context("--plot needs at least two Regions")?.clone();
    let crowd = ClientPool::new(&cluster.url(), 1)?;
    let keys = replicated_keys(&mut crowd.client(&from), &to, KEYS).await?;
    cluster.wait_connected().await?;
    let stop = CancellationToken::new();
    let writer = tokio::spawn(write(crowd.client(&from), keys, stop.clone()));
    let mut recorder = Recorder::start(cluster, stop.clone());
    tokio::time::sleep(outage / 3).await;
    recorder.note(format!("{failing} fails"));
    recorder.forget(&failing);
    cluster.fail(&failing).await;
    tokio::time::sleep(outage).await;
    recorder.note(format!("{failing} returns"));
    cluster.recover(&failing).await?;
    recorder.watch(&failing, cluster.groups(&failing));
    cluster.wait_connected().await?;
    recorder.note("link again".to_owned());
    tokio::time::sleep(outage / 3).await;
    stop.cancel();
    let (samples, events) = recorder.finish().await?;
    let changes = writer.await.context("the task that makes changes crashed")?;
    Ok(Timeline { from, to, samples, events, changes })
}

/// Creates `count` keys, each with a replica in every Region of `to`.
async fn replicated_keys(
    client: &mut KmsClient,
    to: &[Region],
    count: usize,
) -> Result<Vec<KeyId>> {
    let mut replicated = Vec::new();
    for _ in 0..count {
        let key_id = keys::create(client, true).await?.key_id;
        for region in to {
            client.call(replication(&key_id, region)).await?;
        }
        replicated.push(key_id.parse().context("the id of a new key")?);
    }
    Ok(replicated)
}

/// Changes one key after the other until `stop` is cancelled; returns the number of successful
/// changes.
async fn write(mut client: KmsClient, keys: Vec<KeyId>, stop: CancellationToken) -> u64 {
    let mut ticks = tokio::time::interval(CHANGE_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut successful = 0;
    for (at, period) in PERIODS.cycle().enumerate() {
        tokio::select! {
            () = stop.cancelled() => break,
            _ = ticks.tick() => {}
        }
        successful += u64::from(client.call(change(keys[at % keys.len()], period)).await.is_ok());
    }
    successful
}

type Watched = Arc<RwLock<BTreeMap<Region, Vec<Group>>>>;

/// Takes samples in its own task, which continues while nodes are stopped.
struct Recorder {
    began: Instant,
    watched: Watched,
    events: Vec<Event>,
    task: JoinHandle<Vec<Sample>>,
}

impl Recorder {
    fn start(cluster: &SimulatedCluster, stop: CancellationToken) -> Self {
        let began = Instant::now();
        let clock = Arc::clone(cluster.clock());
        let groups = cluster
            .regions()
            .iter()
            .map(|region| (region.clone(), cluster.groups(region)))
            .collect();
        let watched: Watched = Arc::new(RwLock::new(groups));
        let task = tokio::spawn(sample(
            began,
            cluster.regions().to_vec(),
            Arc::clone(&watched),
            clock,
            stop,
        ));
        Self { began, watched, events: Vec::new(), task }
    }

    fn note(&mut self, text: String) {
        self.events.push(Event { at: self.began.elapsed(), text });
    }

    fn forget(&self, region: &Region) {
        self.watched.write().remove(region);
    }

    fn watch(&self, region: &Region, groups: Vec<Group>) {
        self.watched.write().insert(region.clone(), groups);
    }

    async fn finish(self) -> Result<(Vec<Sample>, Vec<Event>)> {
        Ok((self.task.await.context("the recorder crashed")?, self.events))
    }
}

async fn sample(
    began: Instant,
    regions: Vec<Region>,
    watched: Watched,
    clock: Arc<OffsetClock>,
    stop: CancellationToken,
) -> Vec<Sample> {
    let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
    let (from, to) = regions.split_first().expect("a cluster has at least one Region");
    let mut applied = vec![0; to.len()];
    let mut samples = Vec::new();
    loop {
        ticks.tick().await;
        if stop.is_cancelled() {
            return samples; // no sample after the last change
        }
        let watched = watched.read();
        let state = |region: &Region| newest(watched.get(region)?.iter());
        // Read the positions of the other Regions first: changes committed after that count as
        // waiting.
        for (region, applied) in to.iter().zip(&mut applied) {
            *applied = state(region)
                .map_or(*applied, |state| state.cursor(from).last_applied.max(*applied));
        }
        let Some(source) = state(from) else { continue };
        let link = |(region, applied): (&Region, &u64)| {
            LinkSample::of(&source, region, *applied, clock.now())
        };
        samples.push(Sample {
            at: began.elapsed(),
            links: to.iter().zip(&applied).map(link).collect(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_age_of_the_oldest_message_that_waits() {
        let at = Timestamp::from_millis;
        assert_eq!(lag(Some(at(1_000)), at(3_500)), Duration::from_millis(2_500));
        assert_eq!(lag(None, at(3_500)), Duration::ZERO);
        assert_eq!(
            lag(Some(at(4_000)), at(3_500)),
            Duration::ZERO,
            "a leader's clock may be ahead"
        );
    }
}
