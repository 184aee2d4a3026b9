//! Cases with many keys: concurrent replication, a burst of changes, changes during the absence of
//! a Region, and promotion.
//!
//! Each shared change sets a new period of automatic rotation: it sends one message to each Region
//! of the key's set, and its value identifies the change.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use meridian_model::{EnableKeyRotationRequest, KeyId, KeyState, Region, Request, Response};
use meridian_state::RegionState;

use super::arguments::{SimulatedCase, SimulationArguments};
use super::client_pool::{BatchResult, ClientPool};
use super::cluster::SimulatedCluster;
use super::figures::Figure;
use super::{promotion, takeover};
use crate::cpu::{self, Process};
use crate::replication::trials::replication;
use crate::report::Show;
use crate::workload::create_key;

/// Time limit for one case.
const CASE_MAX: Duration = Duration::from_mins(10);
/// Shortest period of automatic rotation that the API accepts; the first change adds one day.
pub(super) const PERIOD_DAYS_MIN: u32 = 90;
/// Steps in which the clock advances during the absence of a Region.
const STEPS_AWAY: u32 = 10;

/// Runs the selected cases.
pub(super) async fn measure(
    cluster: &SimulatedCluster,
    arguments: &SimulationArguments,
    show: Show<'_>,
) -> Result<Vec<Figure>> {
    let count = arguments.many_keys();
    if count == 0 {
        return Ok(Vec::new());
    }
    let crowd = ClientPool::new(&cluster.url(), arguments.clients())?;
    let mut cases =
        ManyKeys { cluster, crowd, keys: Vec::new(), figures: Vec::new(), period: PERIOD_DAYS_MIN };
    show(&format!("Creating {count} keys ...\n"));
    cases.create(count).await?;
    for to in cluster.split().1 {
        show(&format!("Replicating them to {to} ...\n"));
        cases.replicate(to).await.with_context(|| format!("replicating to {to}"))?;
    }
    // For the other cases, this was only the preparation.
    cases.figures.retain(|figure| arguments.has(SimulatedCase::Bulk) || figure.has_failures());
    if arguments.has(SimulatedCase::Burst) {
        show("Making a burst of changes ...\n");
        cases.burst(arguments.burst()).await.context("the burst of changes")?;
    }
    if arguments.has(SimulatedCase::CatchUp) {
        show("Disconnecting a Region, and letting it catch up ...\n");
        cases.catch_up(arguments.burst(), arguments.away()).await.context("catching up")?;
    }
    if arguments.has(SimulatedCase::Takeover) {
        show("Waiting for an automatic failover ...\n");
        let figures = takeover::measure(cluster, &cases.keys).await.context("taking over")?;
        cases.figures.extend(figures);
    } else if arguments.has(SimulatedCase::Promotion) {
        show("Promoting the keys in another Region ...\n");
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
        let cpu_before = cpu::used(Process::Own);
        let answers = self.crowd.send(self.cluster.split().0, requests).await;
        let key_id = |(_, response): &(usize, Response)| match response {
            Response::CreateKey(created) => created.key_metadata.key_id.parse().ok(),
            _ => None,
        };
        self.keys = answers.responses.iter().filter_map(key_id).collect();
        let figure = Figure::new("keys created", self.keys.len(), answers.took);
        self.figures.push(figure.of_requests(&answers).with_cpu(cpu_since(cpu_before)));
        ensure!(!self.keys.is_empty(), "no key could be created: {:?}", answers.failures);
        Ok(())
    }

    /// Replicates all keys; later cases use only those that succeeded.
    async fn replicate(&mut self, to: &Region) -> Result<()> {
        let requests =
            self.keys.iter().map(|key_id| replication(&key_id.to_string(), to)).collect();
        let cpu_before = cpu::used(Process::Own);
        let started = Instant::now();
        let answers = self.crowd.send(self.cluster.split().0, requests).await;
        self.keys = succeeded(&self.keys, &answers);
        ensure!(!self.keys.is_empty(), "no key could be replicated: {:?}", answers.failures);
        let is_enabled = |state: &RegionState, key_id| {
            state.key(key_id).is_some_and(|key| key.state == KeyState::Enabled)
        };
        let arrived = self.cluster.wait_until_all(to, &self.keys, CASE_MAX, is_enabled).await?;
        let figure = Figure::new(format!("replicas in {to}"), self.keys.len(), arrived - started)
            .of_requests(&answers)
            .with_limit(self.cluster.delay_to(std::slice::from_ref(to)))
            .with_cpu(cpu_since(cpu_before));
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
        let figure = Figure::new("burst: in every Region", changed.len(), arrived - started);
        self.figures.push(figure.with_limit(self.cluster.delay_to(self.cluster.split().1)));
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
        let (changed, answers) = self.change(&keys).await?;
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
        let limit = self.cluster.delay_to(std::slice::from_ref(absent));
        self.figures.extend([
            Figure::new("catch-up: until the first message", 1, first - joined).with_limit(limit),
            Figure::new("catch-up: until the last message", waiting, last - joined)
                .with_limit(limit)
                .with_failures(answers.failures),
        ]);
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

fn cpu_since(before: Option<Duration>) -> Option<Duration> {
    cpu::used(Process::Own)?.checked_sub(before?)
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
