//! Records the requests of applications while a scenario asks for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use meridian_faults::api::Traffic;
use meridian_findings::application::requests::{BURST_MS, Burst, KINDS_MAX, Reply, RequestKind};

/// Time after the last question at which the recording ends.
const LEASE: Duration = Duration::from_secs(10);

pub(crate) struct Recorder {
    origin: Instant,
    is_on: AtomicBool,
    state: Mutex<State>,
}

struct State {
    asked_at: Instant,
    ended: Bursts,
    /// The requests that are under way, by their numbers, each with its start in microseconds.
    pending: BTreeMap<u64, (RequestKind, u64)>,
    next_number: u64,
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
    pub(crate) reply: Reply,
}

impl Recorder {
    pub(crate) fn new() -> Self {
        let origin = Instant::now();
        let (ended, pending) = Default::default();
        let state = Mutex::new(State { asked_at: origin, ended, pending, next_number: 0 });
        Self { origin, is_on: AtomicBool::new(false), state }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(&self, kind: RequestKind) -> Recording<'_> {
        let mut state = self.state();
        let number = state.next_number;
        state.next_number += 1;
        state.pending.insert(number, (kind, self.now_us()));
        Recording { recorder: self, number, reply: Reply::Failure }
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
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        let mut state = self.recorder.state();
        if let Some((kind, began_us)) = state.pending.remove(&self.number) {
            let kind = RequestKind { reply: self.reply.clone(), ..kind };
            state.ended.add(kind, Burst::of_one(began_us, self.recorder.now_us()));
        }
        if state.asked_at.elapsed() > LEASE {
            self.recorder.is_on.store(false, Ordering::Relaxed);
        }
    }
}
