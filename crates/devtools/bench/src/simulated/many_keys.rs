//! Cases with many keys: concurrent replication, a burst of changes, changes during the absence of
//! a Region, and promotion.
//!
//! Each shared change sets a new period of automatic rotation: it sends one message to each Region
//! of the key's set, and its value identifies the change.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use meridian_model::{
    EnableKeyRotationRequest, KeyId, KeyState, Region, ReplicateKeyRequest, Request, Response,
};
use meridian_state::RegionState;

use super::arguments::{SimulatedCase, SimulationArguments};
use super::client_pool::{BatchResult, ClientPool};
use super::cluster::SimulatedCluster;
use super::figures::Figure;
use super::{promotion, takeover};
use crate::workload::create_key;

/// Time limit for one case.
const CASE_MAX: Duration = Duration::from_mins(10);
/// Shortest period of automatic rotation that the API accepts; the first change adds one day.
pub(super) const PERIOD_DAYS_MIN: u32 = 90;
/// Steps in which the clock advances during the absence of a Region.
const STEPS_AWAY: u32 = 10;
/// Target for two Regions with a negligible delay.
const REPLICATIONS_PER_SECOND: f64 = 1_000.0;
const LOOPBACK_DELAY_MAX: Duration = Duration::from_millis(1);

/// Runs the selected cases.
pub(super) async fn measure(
    cluster: &SimulatedCluster,
    arguments: &SimulationArguments,
    delay: Duration,
) -> Result<Vec<Figure>> {
    let crowd = ClientPool::new(&cluster.url(), arguments.clients())?;
    let has_rate_target = cluster.regions().len() == 2 && delay <= LOOPBACK_DELAY_MAX;
    let mut cases =
        ManyKeys { cluster, crowd, keys: Vec::new(), figures: Vec::new(), period: PERIOD_DAYS_MIN };
    cases.create(arguments.bulk_keys()).await?;
    for to in cluster.split().1 {
        cases
            .replicate(to, has_rate_target)
            .await
            .with_context(|| format!("replicating to {to}"))?;
    }
    if arguments.has(SimulatedCase::Burst) {
        cases.burst(arguments.burst()).await.context("the burst of changes")?;
    }
    if arguments.has(SimulatedCase::CatchUp) {
        cases.catch_up(arguments.burst(), arguments.away()).await.context("catching up")?;
    }
    if arguments.has(SimulatedCase::Takeover) {
        let figures = takeover::measure(cluster, &cases.keys).await.context("taking over")?;
        cases.figures.extend(figures);
    } else if arguments.has(SimulatedCase::Promotion) {
        let figures = promotion::measure(cluster, &cases.keys).await.context("promoting")?;
        cases.figures.extend(figures);
    }
    Ok(cases.figures)
}

struct ManyKeys<'a> {
    cluster: &'a SimulatedCluster,
    crowd: ClientPool,
    /// Keys that were replicated to every Region so far.
    keys: Vec<KeyId>,
    figures: Vec<Figure>,
    /// Latest period of automatic rotation, in days.
    period: u32,
}

impl ManyKeys<'_> {
    async fn create(&mut self, count: usize) -> Result<()> {
        let requests = (0..count).map(|_| create_key(true).into()).collect();
        let answers = self.crowd.send(self.cluster.split().0, requests).await;
        let key_id = |(_, response): &(usize, Response)| match response {
            Response::CreateKey(created) => created.key_metadata.key_id.parse().ok(),
            _ => None,
        };
        self.keys = answers.responses.iter().filter_map(key_id).collect();
        self.figures
            .push(Figure::new("keys created", self.keys.len(), answers.took).of_requests(&answers));
        ensure!(!self.keys.is_empty(), "no key could be created: {:?}", answers.failures);
        Ok(())
    }

    /// Replicates all keys; later cases use only those that succeeded.
    async fn replicate(&mut self, to: &Region, has_target: bool) -> Result<()> {
        let request = |key_id: &KeyId| {
            let key_id = key_id.to_string();
            let replica_region = to.to_string();
            ReplicateKeyRequest { key_id, replica_region, ..ReplicateKeyRequest::default() }.into()
        };
        let started = Instant::now();
        let answers =
            self.crowd.send(self.cluster.split().0, self.keys.iter().map(request).collect()).await;
        self.keys = succeeded(&self.keys, &answers);
        ensure!(!self.keys.is_empty(), "no key could be replicated: {:?}", answers.failures);
        let is_enabled = |state: &RegionState, key_id| {
            state.key(key_id).is_some_and(|key| key.state == KeyState::Enabled)
        };
        let arrived = self.cluster.wait_until_all(to, &self.keys, CASE_MAX, is_enabled).await?;
        let mut figure =
            Figure::new(format!("replicas in {to}"), self.keys.len(), arrived - started)
                .of_requests(&answers);
        if has_target {
            figure = figure
                .with_target("1,000 per s", |figure| figure.per_second >= REPLICATIONS_PER_SECOND);
        }
        self.figures.push(figure);
        Ok(())
    }

    async fn burst(&mut self, count: usize) -> Result<()> {
        let keys = self.first(count);
        let started = Instant::now();
        let (changed, answers) = self.change(&keys).await?;
        let answered = Instant::now();
        let arrived = self.until_everywhere(self.cluster.split().1, &changed).await?;
        self.figures.push(
            Figure::new("burst: answered", changed.len(), answered - started).of_requests(&answers),
        );
        self.figures.push(Figure::new("burst: in every Region", changed.len(), arrived - started));
        Ok(())
    }

    /// Disconnects the last Region, makes changes while time passes, and connects it again.
    async fn catch_up(&mut self, count: usize, away: Duration) -> Result<()> {
        let (from, others) = self.cluster.split();
        let (absent, present) = others.split_last().context("there is no other Region")?;
        self.cluster.links().disconnect(absent);
        let is_disconnected = || !self.cluster.has_session_with(absent);
        self.cluster.wait_until("the session has ended", CASE_MAX, is_disconnected).await?;
        let keys = self.first(count);
        let (changed, _) = self.change(&keys).await?;
        for _ in 0..STEPS_AWAY {
            self.cluster.clock().advance(away / STEPS_AWAY);
            // the other Regions continue to apply changes
            self.until_everywhere(present, &changed).await?;
        }
        let applied =
            || self.cluster.state(absent).map_or(0, |state| state.cursor(from).last_applied);
        let before = applied();
        let waiting =
            self.cluster.state(from).map_or(0, |state| state.outbox_after(absent, before).count());
        let joined = Instant::now();
        self.cluster.links().reconnect(absent);
        let first =
            self.cluster.wait_until("the first message", CASE_MAX, || applied() > before).await?;
        let last = self.until_everywhere(std::slice::from_ref(absent), &changed).await?;
        self.figures.push(Figure::new("catch-up: until the first message", 1, first - joined));
        self.figures.push(Figure::new("catch-up: until the last message", waiting, last - joined));
        Ok(())
    }

    fn first(&self, count: usize) -> Vec<KeyId> {
        self.keys[..count.min(self.keys.len())].to_vec()
    }

    /// Changes a shared property of each key; returns the keys that succeeded.
    async fn change(&mut self, keys: &[KeyId]) -> Result<(Vec<KeyId>, BatchResult)> {
        self.period += 1;
        let period = self.period;
        let request = |key_id: &KeyId| change(*key_id, period);
        let answers =
            self.crowd.send(self.cluster.split().0, keys.iter().map(request).collect()).await;
        let changed = succeeded(keys, &answers);
        ensure!(!changed.is_empty(), "no key could be changed: {:?}", answers.failures);
        Ok((changed, answers))
    }

    /// Waits until all `regions` have applied the latest change of each key.
    async fn until_everywhere(&self, regions: &[Region], keys: &[KeyId]) -> Result<Instant> {
        let mut last = Instant::now();
        for region in regions {
            let shows = |state: &RegionState, key_id| period(state, key_id) == Some(self.period);
            last = self.cluster.wait_until_all(region, keys, CASE_MAX, shows).await?;
        }
        Ok(last)
    }
}

/// Returns a request that sets the period of automatic rotation, which is a shared change.
pub(super) fn change(key_id: KeyId, period_days: u32) -> Request {
    let rotation_period_in_days = Some(period_days);
    EnableKeyRotationRequest { key_id: key_id.to_string(), rotation_period_in_days }.into()
}

pub(super) fn period(state: &RegionState, key_id: KeyId) -> Option<u32> {
    state.rotation(key_id)?.automatic.map(|automatic| automatic.period_days)
}

/// Returns the keys whose requests succeeded; requests have the same order as keys.
fn succeeded(keys: &[KeyId], answers: &BatchResult) -> Vec<KeyId> {
    answers.responses.iter().map(|(number, _)| keys[*number]).collect()
}
