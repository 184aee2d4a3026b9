//! Records the requests of applications while a scenario asks for them.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use lru::LruCache;
use meridian_faults::api::Traffic;
use meridian_faults::recovery::Sender;
use meridian_faults::traffic::{BURST_MS, Burst, KINDS_MAX, Reply, RequestKind, Retry, Work};
use meridian_identity::delegation::claimed_credentials;
use meridian_model::Region;
use meridian_server::Client;
use parking_lot::{Mutex, MutexGuard};

use crate::ledger::Ledger;
use crate::node::Request;
use crate::observation::{Fields, Item};

/// Time after the last question at which the recording ends.
const LEASE: Duration = Duration::from_secs(10);
/// The number of recent requests whose retries are recognized.
const RECENT_MAX: usize = 1 << 16;

pub(crate) struct Recorder {
    origin: Instant,
    is_on: AtomicBool,
    hasher: RandomState,
    state: Mutex<State>,
}

struct State {
    asked_at: Instant,
    /// The start of the recording, from which the times in the ledger count.
    began_us: u64,
    ended: Bursts,
    /// The requests that are under way, by their numbers, each with its start in microseconds.
    pending: BTreeMap<u64, (RequestKind, u64)>,
    next_number: u64,
    /// The fingerprints of the latest requests, each with what its next success would be.
    recent: LruCache<u64, Retry>,
    ledger: Ledger,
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
    sender: Option<Arc<Sender>>,
    request: Fields,
    reply: Reply,
    response: Fields,
}

impl Recording<'_> {
    pub(crate) fn end_with(&mut self, reply: Reply, response: Fields) {
        (self.reply, self.response) = (reply, response);
    }
}

impl Recorder {
    pub(crate) fn new() -> Self {
        let origin = Instant::now();
        let state = Mutex::new(State::new());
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
        request: Request<'_>,
    ) -> Recording<'_> {
        let fields = Fields::of(request.body);
        let kind = RequestKind {
            operation: fields.operation_name(operation),
            work,
            region: region.to_string(),
            key: fields.key_use(region),
            reply: Reply::Pending,
            retry: Retry::No,
        };
        let mut state = self.state();
        let number = state.next_number;
        state.next_number += 1;
        state.pending.insert(number, (kind, self.now_us()));
        drop(state);
        Recording {
            recorder: self,
            number,
            sender: sender_of(request, region).map(Arc::new),
            request: fields,
            reply: Reply::Failure,
            response: Fields::default(),
        }
    }

    /// Ends the recording, and returns the data that was handed out.
    pub(crate) fn finish(&self) -> Ledger {
        self.is_on.store(false, Ordering::Relaxed);
        std::mem::take(&mut self.state().ledger)
    }

    /// Returns the requests since the last call, and continues the recording.
    pub(crate) fn take(&self, is_first: bool) -> Traffic {
        let mut state = self.state();
        if is_first {
            *state =
                State { next_number: state.next_number, began_us: self.now_us(), ..State::new() };
        }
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

fn sender_of(request: Request<'_>, region: &Region) -> Option<Sender> {
    let claimed = claimed_credentials(request.parts, region)?;
    let Client { address, is_secure } = request.connection.peer();
    let session_token = claimed.session_token.map(str::to_owned);
    Some(Sender { access_key_id: claimed.access_key_id.into(), session_token, address, is_secure })
}

impl State {
    fn new() -> Self {
        let (began_us, ended, pending, next_number, ledger) = Default::default();
        let (asked_at, recent) = (Instant::now(), LruCache::unbounded());
        Self { asked_at, began_us, ended, pending, next_number, recent, ledger }
    }

    /// Remembers a reply, and returns whether it has made up for an error.
    fn note_reply(&mut self, fingerprint: u64, reply: &Reply) -> Retry {
        let known = self.recent.get(&fingerprint).copied();
        let (this, next) = match (*reply == Reply::Success, known) {
            (true, _) => (known.unwrap_or(Retry::No), Retry::No),
            (false, None | Some(Retry::Certain)) => (Retry::No, Retry::Certain),
            (false, Some(Retry::No | Retry::Possible)) => (Retry::No, Retry::Possible),
        };
        self.recent.put(fingerprint, next);
        if self.recent.len() > RECENT_MAX {
            self.recent.pop_lru();
        }
        this
    }
}

impl Recording<'_> {
    /// Includes the sender, because one caller's success doesn't make up for another one's refusal.
    fn fingerprint(&self, operation: &str) -> u64 {
        let hasher = &self.recorder.hasher;
        let access_key_id = self.sender.as_ref().map(|sender| &sender.access_key_id);
        hasher.hash_one((access_key_id, self.request.fingerprint(operation, hasher)))
    }

    fn note_in(&self, ledger: &mut Ledger, kind: &RequestKind, began_ms: u64) {
        let Some(sender) = &self.sender else { return };
        ledger.note_sender(sender, began_ms);
        let Some(key_id) = self.response.key_id().filter(|_| kind.work == Work::Cryptography)
        else {
            return;
        };
        ledger.note_use(&key_id, (kind.operation.clone(), kind.region.clone()), sender);
        let hasher = &self.recorder.hasher;
        if let Some(item) = Item::of(&kind.operation, &self.request, &self.response, hasher) {
            ledger.add(item, sender, began_ms);
        }
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        let ended_us = self.recorder.now_us();
        let mut state = self.recorder.state();
        if let Some((mut kind, began_us)) = state.pending.remove(&self.number) {
            kind.retry = state.note_reply(self.fingerprint(&kind.operation), &self.reply);
            kind.reply = self.reply.clone();
            if kind.key.alias.is_some() && kind.key.alias == kind.key.name {
                kind.key.name = self.response.key_id().or(kind.key.name);
            }
            let at_ms = began_us.saturating_sub(state.began_us) / 1_000;
            self.note_in(&mut state.ledger, &kind, at_ms);
            state.ended.add(kind, Burst::of_one(began_us, ended_us));
        }
        if state.asked_at.elapsed() > LEASE {
            self.recorder.is_on.store(false, Ordering::Relaxed);
        }
    }
}
