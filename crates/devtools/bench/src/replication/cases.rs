//! The two cases that a client can measure on any cluster: `keys` and `changes`.
//!
//! All times come from this client's monotonic clock, so the Regions' clocks have no influence.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use meridian_model::{Response, UpdateKeyDescriptionRequest};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::arguments::ReplicationArguments;
use super::lags::{EVERYWHERE, Lag, Measure, Results};
use super::regions::{Kms, Regions};
use super::schedule::{Schedule, start_of_call};
use super::trials::{Key, Trials, Turn, replication};
use super::watch::pause_until;
use crate::keys::{CLEAN_UP_MAX, deletion};
use crate::report::Show;
use crate::samples::{Samples, Summary};
use crate::simulated::SimulatedCase;
use crate::workload::create_key;

/// The number of writes that show how long one takes within a Region.
const LOCAL_WRITES: usize = 20;
/// Concurrent calls while keys are prepared or cleaned up.
const PREPARERS: usize = 64;
/// A case ends if this many calls fail before any has succeeded.
const LOSSES_AT_START_MAX: usize = 3;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Measures one case, if the arguments ask for it.
pub(crate) async fn measure(
    case: SimulatedCase,
    arguments: &ReplicationArguments,
    regions: &Arc<Regions>,
    show: Show<'_>,
) -> Result<Option<Results>> {
    if !arguments.simulation.has(case) {
        return Ok(None);
    }
    let trials = Trials::new(Arc::clone(regions), arguments.poll_interval.0, arguments.timeout.0);
    let mut run = CaseRun {
        case,
        arguments,
        trials: Arc::new(trials),
        show,
        keys: Vec::new(),
        deadline: Instant::now() + arguments.max_time.0,
        results: Results::default(),
    };
    let measured = if case == SimulatedCase::Keys { run.keys().await } else { run.changes().await };
    // Even after an error, so that no keys are left over.
    run.clean_up().await;
    measured.map(|()| Some(run.into_results()))
}

struct CaseRun<'a> {
    case: SimulatedCase,
    arguments: &'a ReplicationArguments,
    trials: Arc<Trials>,
    show: Show<'a>,
    keys: Vec<Arc<Key>>,
    deadline: Instant,
    results: Results,
}

impl CaseRun<'_> {
    /// Replicates new keys, and then changes each of them once.
    async fn keys(&mut self) -> Result<()> {
        let warm_up = usize::from(self.arguments.warmup_keys);
        let count = warm_up + usize::from(self.arguments.keys);
        let poll_interval = self.arguments.poll_interval.0;
        let destinations = self.trials.regions.to.len();
        (self.show)(&format!(
            "Replicating {} keys, and changing each once ...\n",
            self.arguments.keys
        ));
        self.create_keys(count).await?;
        self.results.durable_commit = self.local_writes().await?;

        let schedule =
            Schedule::for_keys(count * destinations, warm_up * destinations, poll_interval);
        let keys = self.keys.clone();
        self.follow(schedule, |trials, turn| {
            let key = Arc::clone(&keys[turn.number / destinations]);
            async move { trials.replicate(&key, turn.number % destinations, turn).await }
        })
        .await;

        // A change can't reach a replica that doesn't exist.
        if self.trials.record.lock().replicas.len() == schedule.count && destinations > 0 {
            self.follow(Schedule::for_keys(count, warm_up, poll_interval), |trials, turn| {
                let key = Arc::clone(&keys[turn.number]);
                async move { trials.change(&key, true, turn).await }
            })
            .await;
        }
        Ok(())
    }

    /// Makes shared changes at a steady rate.
    async fn changes(&mut self) -> Result<()> {
        if self.trials.regions.to.is_empty() {
            return Ok(());
        }
        let load = self.arguments.load();
        (self.show)(&format!("Preparing {} replicated keys for the load ...\n", load.keys()));
        self.create_keys(load.keys()).await?;
        self.replicate_all().await?;
        self.results.durable_commit = self.local_writes().await?;

        (self.show)(&format!("Warming up, and then making {load} ...\n"));
        let schedule = load.schedule();
        let keys = self.keys.clone();
        self.deadline =
            Instant::now() + self.arguments.max_time.0 + schedule.offset(schedule.warm_up);
        self.follow(schedule, |trials, turn| {
            let key = Arc::clone(&keys[turn.number % keys.len()]);
            let is_watched =
                turn.number.abs_diff(schedule.warm_up).is_multiple_of(load.watch_every);
            async move { trials.change(&key, is_watched, turn).await }
        })
        .await;
        Ok(())
    }

    /// Starts each trial when it is due, whether or not the earlier ones have ended.
    async fn follow<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        schedule: Schedule,
        trial: impl Fn(Arc<Trials>, Turn) -> F,
    ) {
        let began = Instant::now();
        let mut next_progress = began + PROGRESS_INTERVAL;
        let mut running = JoinSet::new();
        for number in 0..schedule.count {
            let due_at = began + schedule.offset(number);
            if let Some(reason) = self.reason_to_stop(due_at) {
                self.results
                    .notes
                    .push(format!("Stopped {reason}, after {number} of {} calls.", schedule.count));
                break;
            }
            pause_until(due_at).await;
            let due = number.checked_sub(schedule.warm_up).map(|number| schedule.offset(number));
            let turn = Turn { number, started: start_of_call(due_at), due };
            running.spawn(trial(Arc::clone(&self.trials), turn));
            while let Some(ended) = running.try_join_next() {
                ended.expect("a trial doesn't panic");
            }
            if due_at >= next_progress {
                next_progress += PROGRESS_INTERVAL;
                (self.show)(&format!("  {}% done\n", 100 * number / schedule.count));
            }
        }
        running.join_all().await;
    }

    fn reason_to_stop(&self, due_at: Instant) -> Option<&'static str> {
        let record = self.trials.record.lock();
        if record.successes == 0 && record.losses >= LOSSES_AT_START_MAX {
            return Some("because the first calls failed");
        }
        (due_at > self.deadline).then_some("by --max-time")
    }

    async fn create_keys(&mut self, count: usize) -> Result<()> {
        // One key alone shows wrong credentials soonest, and sets up the account for the others.
        let mut missing = count;
        let mut batch = 1;
        while missing > 0 {
            let calls =
                (0..batch).map(|_| self.trials.regions.primary.call(create_key(true).into()));
            let mut first_error = None;
            for result in futures::future::join_all(calls).await {
                match result {
                    Ok(Response::CreateKey(created)) => {
                        self.keys.push(Arc::new(Key::new(created.key_metadata.key_id)));
                    }
                    Ok(_) => bail!("CreateKey got an unexpected response"),
                    Err(error) => first_error = first_error.or(Some(error)),
                }
            }
            first_error.map_or(Ok(()), Err).context("creating a key")?;
            missing -= batch;
            batch = missing.min(PREPARERS);
        }
        Ok(())
    }

    async fn replicate_all(&self) -> Result<()> {
        let Trials { regions, record, .. } = &*self.trials;
        for (number, to) in regions.to.iter().enumerate() {
            let keys = stream::iter(&self.keys).map(anyhow::Ok);
            keys.try_for_each_concurrent(PREPARERS, |key| async move {
                regions.primary.call(replication(&key.id, &to.region)).await?;
                record.lock().replicas.push((number, key.id.clone()));
                Ok(())
            })
            .await
            .with_context(|| format!("replicating to {}", to.region))?;
        }
        Ok(())
    }

    async fn local_writes(&self) -> Result<Option<Summary>> {
        let mut times = Samples::default();
        for number in 0..LOCAL_WRITES {
            // Every description is different, because an unchanged one might not be written.
            let request = UpdateKeyDescriptionRequest {
                key_id: self.keys[0].id.clone(),
                description: format!("meridian bench {number}"),
            };
            let started = Instant::now();
            self.trials
                .regions
                .primary
                .call(request.into())
                .await
                .context("timing a local write")?;
            times.record(started.elapsed());
        }
        Ok(times.summary())
    }

    /// Schedules the deletion of replicas first, because a primary key is deleted only after them.
    async fn clean_up(&mut self) {
        let regions = &self.trials.regions;
        let replicas = std::mem::take(&mut self.trials.record.lock().replicas);
        let replicas = replicas.into_iter().map(|(to, key_id)| (&*regions.to[to].kms, key_id));
        let primaries = self.keys.iter().map(|key| (&*regions.primary, key.id.clone()));
        self.results.keys_created = replicas.len() + primaries.len();
        self.results.keys_scheduled_for_deletion =
            schedule_deletion(replicas).await + schedule_deletion(primaries).await;
    }

    fn into_results(self) -> Results {
        let record = std::mem::take(&mut *self.trials.record.lock());
        let lags = record.samples.into_iter().filter_map(|(name, samples)| {
            let limit = limit_of(name.0, &name.1, &self.trials.regions);
            Lag::new(self.case, name, samples, limit)
        });
        let errors = record.failures.into_iter().map(|((activity, _), (message, count))| {
            let times = if count == 1 { String::new() } else { format!(" ({count} times)") };
            format!("{activity}: {message}{times}")
        });
        Results {
            lags: lags.collect(),
            granularity: record.uncertainties.summary(),
            uncertainties: record.uncertainties,
            errors: errors.collect(),
            ..self.results
        }
    }
}

/// Returns the number of keys whose deletion was scheduled in time.
async fn schedule_deletion<'a>(
    keys: impl Iterator<Item = (&'a (dyn Kms + 'static), String)>,
) -> usize {
    let deadline = Instant::now() + CLEAN_UP_MAX;
    let calls = keys.map(|(kms, key_id)| timeout_at(deadline, kms.call(deletion(key_id).into())));
    let results = stream::iter(calls).buffer_unordered(PREPARERS);
    results.filter(|result| std::future::ready(matches!(result, Ok(Ok(_))))).count().await
}

/// Returns the time below which no protocol can get.
fn limit_of(measure: Measure, place: &str, regions: &Regions) -> Option<Duration> {
    let concerned =
        regions.to.iter().filter(|to| [to.region.as_str(), EVERYWHERE].contains(&place));
    let times = concerned.filter_map(|to| to.distance).map(|distance| match measure {
        Measure::ReplicateCall => distance.there + distance.back,
        Measure::ReplicaUsable | Measure::ChangeEverywhere | Measure::ChangeShown => distance.there,
    });
    times.max()
}
