//! Single calls, each watched in the other Regions while it is still running.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::{try_join, try_join_all};
use meridian_client::CallError;
use meridian_model::{EnableKeyRotationRequest, Region, ReplicateKeyRequest, Request};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::lags::{EVERYWHERE, Measure, Sample};
use super::regions::Regions;
use super::schedule::PERIOD_DAYS;
use super::watch::{Effect, Observation, Watcher};
use crate::client::failure_name;
use crate::samples::Samples;

/// A call's place in the schedule.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    pub(super) number: usize,
    pub(super) started: Instant,
    /// The time since the end of the warm-up; `None` during it.
    pub(super) due: Option<Duration>,
}

/// A multi-Region primary key.
pub(super) struct Key {
    pub(super) id: String,
    /// Locked during a change, so that the key's periods only ever grow.
    next_period: tokio::sync::Mutex<u32>,
}

impl Key {
    pub(super) fn new(id: String) -> Self {
        Self { id, next_period: tokio::sync::Mutex::new(*PERIOD_DAYS.start()) }
    }
}

/// What the calls of a case have shown so far.
#[derive(Default)]
pub(super) struct Record {
    pub(super) samples: BTreeMap<(Measure, String), Vec<Sample>>,
    pub(super) uncertainties: Samples,
    pub(super) successes: usize,
    /// The calls whose effect wasn't seen.
    pub(super) losses: usize,
    /// The first message and the number of each kind of failure.
    pub(super) failures: BTreeMap<(String, String), (String, usize)>,
    /// The key IDs for which ReplicateKey has succeeded, by the number of their destination.
    pub(super) replicas: Vec<(usize, String)>,
}

/// What the concurrent calls of one case share.
pub(super) struct Trials {
    pub(super) regions: Arc<Regions>,
    timeout: Duration,
    replica_watchers: Vec<Watcher>,
    change_watchers: Vec<Watcher>,
    pub(super) record: Mutex<Record>,
}

/// A failed request, and what it was for.
struct Failure {
    activity: String,
    error: CallError,
}

impl Trials {
    pub(super) fn new(regions: Arc<Regions>, poll_interval: Duration, timeout: Duration) -> Self {
        let [replica_watchers, change_watchers] = std::array::from_fn(|_| {
            regions.to.iter().map(|to| Watcher::new(to, poll_interval)).collect()
        });
        Self { regions, timeout, replica_watchers, change_watchers, record: Mutex::default() }
    }

    /// Replicates a key to destination number `to`, and measures that.
    pub(super) async fn replicate(&self, key: &Key, to: usize, turn: Turn) {
        let region = &self.regions.to[to].region;
        let call = async {
            let activity = format!("replicating to {region}");
            self.call(&activity, replication(&key.id, region)).await?;
            self.record.lock().replicas.push((to, key.id.clone()));
            self.note_lag(
                Measure::ReplicateCall,
                region.as_str(),
                turn,
                turn.started.elapsed(),
                false,
            );
            Ok(())
        };
        let watch = async {
            let seen = self.watch(&self.replica_watchers, to, key, Effect::Encrypts, turn).await?;
            self.note_observation(Measure::ReplicaUsable, region, turn, seen);
            Ok(())
        };
        self.finish(&format!("a replica in {region}"), turn, try_join(call, watch).map_ok(drop))
            .await;
    }

    /// Gives a key the next rotation period, which its replicas share.
    pub(super) async fn change(&self, key: &Key, is_watched: bool, turn: Turn) {
        let trial = async {
            let mut next_period = key.next_period.lock().await;
            let days = *next_period;
            *next_period += 1;
            let call = async {
                let request = EnableKeyRotationRequest {
                    key_id: key.id.clone(),
                    rotation_period_in_days: Some(days),
                };
                let result = self.call("changing a key", request.into()).await;
                drop(next_period);
                result
            };
            if !is_watched {
                return call.await;
            }
            try_join(call, self.watch_change(key, days, turn)).await.map(drop)
        };
        self.finish("a change", turn, trial).await;
    }

    async fn watch_change(&self, key: &Key, days: u32, turn: Turn) -> Result<(), Failure> {
        let watches = self.regions.to.iter().enumerate().map(|(number, to)| async move {
            let effect = Effect::HasPeriod(days);
            let seen = self.watch(&self.change_watchers, number, key, effect, turn).await?;
            self.note_observation(Measure::ChangeShown, &to.region, turn, seen);
            Ok(seen)
        });
        if let Some(last) = try_join_all(watches).await?.into_iter().max_by_key(|seen| seen.lag) {
            self.note_lag(
                Measure::ChangeEverywhere,
                EVERYWHERE,
                turn,
                last.lag,
                last.was_first_look,
            );
        }
        Ok(())
    }

    async fn call(&self, activity: &str, request: Request) -> Result<(), Failure> {
        let result = self.regions.primary.call(request).await;
        result.map(drop).map_err(|error| Failure { activity: activity.to_owned(), error })
    }

    async fn watch(
        &self,
        watchers: &[Watcher],
        to: usize,
        key: &Key,
        effect: Effect,
        turn: Turn,
    ) -> Result<Observation, Failure> {
        let activity = format!("watching {}", self.regions.to[to].region);
        let watch = watchers[to]
            .watch(&key.id, effect, turn.started, |error| self.note_error(&activity, error));
        watch.await.map_err(|error| Failure { activity: activity.clone(), error })
    }

    /// Runs a trial within its time limit, and records how it has ended.
    async fn finish(
        &self,
        what: &str,
        turn: Turn,
        trial: impl Future<Output = Result<(), Failure>>,
    ) {
        match timeout_at(turn.started + self.timeout, trial).await {
            Ok(Ok(())) => {
                self.record.lock().successes += 1;
                return;
            }
            Ok(Err(Failure { activity, error })) => self.note_error(&activity, &error),
            Err(_elapsed) => {
                let message = format!("not done after {} s", self.timeout.as_secs_f64());
                self.note_failure(&format!("waiting for {what}"), "timeout".to_owned(), message);
            }
        }
        self.record.lock().losses += 1;
    }

    fn note_error(&self, activity: &str, error: &CallError) {
        self.note_failure(activity, failure_name(error), error.to_string());
    }

    fn note_failure(&self, activity: &str, kind: String, message: String) {
        let mut record = self.record.lock();
        record.failures.entry((activity.to_owned(), kind)).or_insert((message, 0)).1 += 1;
    }

    fn note_observation(&self, measure: Measure, region: &Region, turn: Turn, seen: Observation) {
        self.note_lag(measure, region.as_str(), turn, seen.lag, seen.was_first_look);
        if turn.due.is_some() {
            self.record.lock().uncertainties.record(seen.uncertainty);
        }
    }

    fn note_lag(
        &self,
        measure: Measure,
        place: &str,
        turn: Turn,
        lag: Duration,
        was_first_look: bool,
    ) {
        let Some(due) = turn.due else { return };
        let mut record = self.record.lock();
        let samples = record.samples.entry((measure, place.to_owned())).or_default();
        samples.push(Sample { due, lag, was_first_look });
    }
}

pub(crate) fn replication(key_id: &str, to: &Region) -> Request {
    let key_id = key_id.to_owned();
    let replica_region = to.to_string();
    ReplicateKeyRequest { key_id, replica_region, ..ReplicateKeyRequest::default() }.into()
}
