//! Records the requests of applications while a scenario asks for them.

use std::collections::{BTreeMap, VecDeque};
use std::hash::RandomState;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use meridian_faults::api::Traffic;
use meridian_faults::traffic::{BURST_MS, Burst, KINDS_MAX, Reply, RequestKind, Work};
use meridian_model::Region;
use parking_lot::{Mutex, MutexGuard};

use crate::observation::Fields;

/// Time after the last question at which the recording ends.
const LEASE: Duration = Duration::from_secs(10);
/// The number of refused requests whose retries are recognized.
const REFUSED_MAX: usize = 256;

pub(crate) struct Recorder {
    origin: Instant,
    is_on: AtomicBool,
    hasher: RandomState,
    state: Mutex<State>,
}

struct State {
    asked_at: Instant,
    ended: Bursts,
    /// The requests that are under way, by their numbers, each with its start in microseconds.
    pending: BTreeMap<u64, (RequestKind, u64)>,
    next_number: u64,
    /// The fingerprints of the latest refused requests that have not succeeded since.
    refused: VecDeque<u64>,
}

/// Requests by their kind and the slot in which they began.
#[derive(Default)]
struct Bursts(BTreeMap<(RequestKind, u64), Burst>);

impl Bursts {
    fn add(&mut self, kind: RequestKind, burst: Burst) {
        let mut place = (kind, burst.began_ms / BURST_MS);
        if self.0.len() >= KINDS_MAX && !self.0.contains_key(&place) {
            place.0.forget_key();
        }
        self.0.entry(place).and_modify(|known| known.merge(burst)).or_insert(burst);
    }

    fn into_list(self) -> Vec<(RequestKind, Burst)> {
        self.0.into_iter().map(|((kind, _), burst)| (kind, burst)).collect()
    }
}

/// A request that ends when this value is dropped, so also if its client gives up.
pub(crate) struct Recording<'a> {
    recorder: &'a Recorder,
    number: u64,
    fingerprint: u64,
    pub(crate) reply: Reply,
    /// The key that the response names.
    pub(crate) key_id: Option<String>,
}

impl Recorder {
    pub(crate) fn new() -> Self {
        let origin = Instant::now();
        let (ended, pending, refused) = Default::default();
        let state = Mutex::new(State { asked_at: origin, ended, pending, next_number: 0, refused });
        Self { origin, is_on: AtomicBool::new(false), hasher: RandomState::new(), state }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(
        &self,
        operation: &str,
        work: Work,
        region: &Region,
        body: &[u8],
    ) -> Recording<'_> {
        let fields = Fields::of(body);
        let kind = RequestKind {
            operation: fields.operation_name(operation),
            work,
            region: region.to_string(),
            key: fields.key_use(region),
            reply: Reply::Pending,
            is_retry: false,
        };
        let fingerprint = fields.fingerprint(&kind.operation, &self.hasher);
        let mut state = self.state();
        let number = state.next_number;
        state.next_number += 1;
        state.pending.insert(number, (kind, self.now_us()));
        Recording { recorder: self, number, fingerprint, reply: Reply::Failure, key_id: None }
    }

    /// Returns the requests since the last call, and continues the recording.
    pub(crate) fn take(&self) -> Traffic {
        let mut state = self.state();
        let is_complete = self.is_on.swap(true, Ordering::Relaxed);
        state.asked_at = Instant::now();
        let now_us = self.now_us();
        let mut pending = Bursts::default();
        for (kind, began_us) in state.pending.values() {
            pending.add(kind.clone(), Burst::of_one(*began_us, now_us));
        }
        Traffic {
            now_ms: now_us / 1_000,
            is_complete,
            ended: std::mem::take(&mut state.ended).into_list(),
            pending: pending.into_list(),
        }
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Remembers a refusal. Returns true for the success of a request that was refused before.
    fn note_reply(&mut self, fingerprint: u64, reply: &Reply) -> bool {
        let position = self.refused.iter().position(|refused| *refused == fingerprint);
        match (reply, position) {
            (Reply::Success, Some(position)) => return self.refused.remove(position).is_some(),
            (Reply::Refusal { .. }, None) => {
                self.refused.push_front(fingerprint);
                self.refused.truncate(REFUSED_MAX);
            }
            (Reply::Success, None)
            | (Reply::Refusal { .. }, Some(_))
            | (Reply::Throttled | Reply::Failure | Reply::Pending, _) => {}
        }
        false
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        let mut state = self.recorder.state();
        if let Some((mut kind, began_us)) = state.pending.remove(&self.number) {
            kind.is_retry = state.note_reply(self.fingerprint, &self.reply);
            kind.reply = self.reply.clone();
            if kind.key.alias.is_some() && kind.key.alias == kind.key.name {
                kind.key.name = self.key_id.take().or(kind.key.name);
            }
            state.ended.add(kind, Burst::of_one(began_us, self.recorder.now_us()));
        }
        if state.asked_at.elapsed() > LEASE {
            self.recorder.is_on.store(false, Ordering::Relaxed);
        }
    }
}
