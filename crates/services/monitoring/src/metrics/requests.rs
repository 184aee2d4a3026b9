//! Counts of requests. Counting takes one lock that other threads seldom want, and makes no text.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use meridian_model::{AccountId, ErrorCode, KeyArn, KeyId, Operation};
use meridian_state::RegionState;
use parking_lot::Mutex;

use crate::metrics::cell::Cell;
use crate::metrics::series::{KMS, MERIDIAN, Sample, Series};
use crate::quotas::{Rate, Rates};

const SHARDS: usize = 16;
/// Counts of keys in one shard, above which successes count as dropped series.
const KEYS_PER_SHARD: usize = 50_000;

/// The properties of a request that metrics distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    /// The minute of the response.
    pub minute: u64,
    /// The account of the caller.
    pub account: AccountId,
    /// The operation.
    pub operation: Operation,
    /// The error, if there was one.
    pub error: Option<ErrorCode>,
    /// The quotas that it uses.
    pub rates: Rates,
}

/// Something that a request has done with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KeyEvent {
    /// It has used the key.
    Success(KeyId),
    /// It was refused because the key is pending deletion.
    PendingDeletion(KeyId),
}

#[derive(Debug, Default)]
struct Shard {
    latencies: HashMap<Request, Cell>,
    /// By minute, owner, operation and event; without an event if the shard was full.
    keys: HashMap<(u64, AccountId, Operation, Option<KeyEvent>), u64>,
}

/// The requests of a node since the last [`RequestCounts::take`].
#[derive(Debug, Default)]
pub struct RequestCounts([Mutex<Shard>; SHARDS]);

static THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: usize = THREADS.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

impl RequestCounts {
    /// Counts a request, and its events with the owner of each key.
    pub fn count(
        &self,
        request: Request,
        took: Duration,
        events: impl Iterator<Item = (AccountId, KeyEvent)>,
    ) {
        let mut shard = self.0[SHARD.with(|shard| *shard)].lock();
        shard.latencies.entry(request).or_default().add_latency(took.as_secs_f64() * 1000.0);
        for (owner, event) in events {
            let mut key = (request.minute, owner, request.operation, Some(event));
            let is_full = shard.keys.len() >= KEYS_PER_SHARD && !shard.keys.contains_key(&key);
            if is_full && matches!(event, KeyEvent::Success(_)) {
                key.3 = None;
            }
            *shard.keys.entry(key).or_default() += 1;
        }
    }

    /// Returns the counts as values of metrics, and begins again.
    pub fn take(&self, state: &RegionState) -> Vec<Sample> {
        let mut samples = Vec::new();
        for shard in &self.0 {
            let Shard { latencies, keys } = std::mem::take(&mut *shard.lock());
            for (request, latency) in latencies {
                add_request(&mut samples, request, &latency);
            }
            for ((minute, owner, operation, event), count) in keys {
                let is_optional = matches!(event, Some(KeyEvent::Success(_)));
                let series = series_of_key(state, owner, operation, event).into_iter();
                let cell = Cell::events(count);
                samples
                    .extend(series.map(|it| Sample { is_optional, ..it.at(minute, cell.clone()) }));
            }
        }
        samples
    }
}

fn add_request(samples: &mut Vec<Sample>, request: Request, latency: &Cell) {
    let Request { minute, account, operation, error, rates } = request;
    let series =
        |name, dimensions: &[(&str, &str)]| Series::new(Some(account), MERIDIAN, name, dimensions);
    let operation = ("Operation", operation.name());
    let mut counted = Vec::new();
    for dimensions in [&[][..], &[operation]] {
        let latencies = series("Latency", dimensions).in_unit("Milliseconds");
        samples.push(latencies.at(minute, latency.clone()));
        counted.push(series("Requests", dimensions));
        counted.extend(error.map(|_| series("Errors", dimensions)));
    }
    if let Some(error) = error {
        let code = ("ErrorCode", error.as_str());
        counted.extend([series("Errors", &[code]), series("Errors", &[code, operation])]);
    }
    let rates = rates.into_iter().flatten().map(Rate::quota);
    if error == Some(ErrorCode::Throttling) {
        counted.extend([series("Throttles", &[]), series("Throttles", &[operation])]);
        counted.extend(rates.clone().map(|it| series("Throttles", &[("Resource", it.resource)])));
    }
    counted.extend(rates.filter_map(|quota| quota.usage(account)));
    samples.extend(counted.into_iter().map(|it| it.at(minute, Cell::repeated(1.0, latency.count))));
}

fn series_of_key(
    state: &RegionState,
    account: AccountId,
    operation: Operation,
    event: Option<KeyEvent>,
) -> Vec<Series> {
    let owner = Some(account);
    match event {
        None => vec![Series::of_drops(owner)],
        Some(KeyEvent::Success(key_id)) => {
            let region = state.region().clone();
            let arn = KeyArn { partition: state.partition(), region, account, key_id }.to_string();
            let dimensions = [("KeyArn", arn.as_str()), ("Operation", operation.name())];
            vec![Series::new(owner, KMS, "SuccessfulRequest", &dimensions)]
        }
        Some(KeyEvent::PendingDeletion(key_id)) => vec![
            Series::new(owner, MERIDIAN, "PendingDeletionAttempts", &[]),
            Series::new(
                owner,
                MERIDIAN,
                "PendingDeletionAttempts",
                &[("KeyId", &key_id.to_string())],
            ),
        ],
    }
}
