//! The uses of access keys and roles in a node's memory. It has one entry for each that is in use.
//!
//! The first use with each service goes to the leader at once. Further ones wait for the end of a
//! [`SPAN`], so a busy access key adds little to the Raft log.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use meridian_model::{Region, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::credential_usage::{Credential, CredentialUse};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

const SPAN: Duration = Duration::from_mins(1);
/// The number of parts of the table. Each has its own lock.
const SHARDS: usize = 16;

type Shard = HashMap<Box<str>, Entry>;

#[derive(Debug)]
struct Entry {
    credential: Credential,
    /// The time and the service of the last use.
    last: (Timestamp, &'static str),
    span_start: Timestamp,
    /// The services that were used since `span_start`.
    services: Vec<&'static str>,
}

impl Entry {
    /// The clock can be set back, which also ends a span.
    fn is_span_over(&self, now: Timestamp) -> bool {
        now.since(self.span_start).max(self.span_start.since(now)) >= SPAN
    }

    fn last_use(&self, region: &Region) -> CredentialUse {
        let (at, service) = self.last;
        let credential = self.credential.clone();
        CredentialUse { credential, at, region: region.clone(), service: service.to_owned() }
    }
}

#[derive(Debug)]
pub(super) struct PendingUses {
    region: Region,
    shards: [Mutex<Shard>; SHARDS],
    /// The uses to send at once, by the credential's ID. They stay until the leader has responded.
    urgent: watch::Sender<BTreeMap<Box<str>, CredentialUse>>,
    /// Notified when `urgent` gets a use.
    pub(super) has_urgent: Notify,
}

impl PendingUses {
    pub(super) fn new(region: Region) -> Self {
        Self {
            region,
            shards: Default::default(),
            urgent: watch::Sender::default(),
            has_urgent: Notify::new(),
        }
    }

    /// Notes a use of the credential with this ID. Repeated uses allocate nothing.
    pub(super) fn note(
        &self,
        id: &str,
        credential: impl FnOnce() -> Option<Credential>,
        service: &'static str,
        at: Timestamp,
    ) {
        // The lock is held to the end, so a concurrent request finds the use in `urgent`.
        let mut shard = self.shard(id);
        let last = (at, service);
        let used = if let Some(entry) = shard.get_mut(id) {
            entry.last = last;
            if entry.is_span_over(at) {
                entry.span_start = at;
                entry.services.clear();
            }
            if entry.services.contains(&service) {
                return;
            }
            entry.services.push(service);
            entry.last_use(&self.region)
        } else {
            let Some(credential) = credential() else { return };
            let entry = Entry { credential, last, span_start: at, services: vec![service] };
            let used = entry.last_use(&self.region);
            shard.insert(id.into(), entry);
            used
        };
        self.urgent.send_modify(|urgent| drop(urgent.insert(id.into(), used)));
        self.has_urgent.notify_one();
    }

    /// Returns the use of this credential that is on its way to the leader.
    pub(super) fn urgent_use(&self, id: &str) -> Option<CredentialUse> {
        self.urgent.borrow().get(id).cloned()
    }

    /// Waits until the leader has responded to the use of this credential.
    pub(super) async fn await_response(&self, id: &str) {
        let mut changes = self.urgent.subscribe();
        // `self` has the sender, so the channel stays open.
        let _ = changes.wait_for(|urgent| !urgent.contains_key(id)).await;
    }

    /// Ends the wait for these uses. Those that the leader hasn't stored are due after their span.
    pub(super) fn settle(&self, sent: &[CredentialUse]) {
        let sent: BTreeMap<_, _> = sent.iter().map(|used| (&used.credential, used)).collect();
        self.urgent.send_modify(|urgent| {
            urgent.retain(|_, used| sent.get(&used.credential) != Some(&&*used));
        });
    }

    /// Returns the uses to send at once.
    pub(super) fn urgent_uses(&self) -> Vec<CredentialUse> {
        self.urgent.borrow().values().cloned().collect()
    }

    /// Returns the uses whose span is over, and forgets the idle credentials whose use `state` has.
    pub(super) fn take_due(&self, state: &RegionState, now: Timestamp) -> Vec<CredentialUse> {
        let mut due = Vec::new();
        for shard in &self.shards {
            shard.lock().retain(|_, entry| {
                if !entry.is_span_over(now) {
                    return true;
                }
                let used = entry.last_use(&self.region);
                let is_new = state.is_new_use(&used);
                due.extend(is_new.then_some(used));
                is_new
            });
        }
        due
    }

    /// Returns all uses that `state` lacks, due or not.
    pub(super) fn unstored(&self, state: &RegionState) -> Vec<CredentialUse> {
        let mut all = Vec::new();
        for shard in &self.shards {
            all.extend(shard.lock().values().map(|entry| entry.last_use(&self.region)));
        }
        all.retain(|used| state.is_new_use(used));
        all
    }

    fn shard(&self, id: &str) -> MutexGuard<'_, Shard> {
        let random = id.bytes().next_back().unwrap_or_default();
        self.shards[usize::from(random) % SHARDS].lock()
    }
}
