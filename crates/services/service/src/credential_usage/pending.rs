//! The uses of access keys and roles in a node's memory. It has one entry for each that is in use.
//!
//! The first use with each service is sent to the leader at once. Further ones wait for the end of
//! a [`SPAN`], so a busy access key adds little to the Raft log.

use std::collections::HashMap;
use std::time::Duration;

use meridian_model::{Region, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::credential_usage::{Credential, CredentialUse};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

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
    is_urgent: bool,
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
    shards: [Mutex<Shard>; SHARDS],
    /// Notified when a use should be sent at once.
    pub(super) urgent: Notify,
}

impl PendingUses {
    pub(super) fn new() -> Self {
        Self { shards: Default::default(), urgent: Notify::new() }
    }

    /// Notes a use of the credential with this ID. Repeated uses allocate nothing.
    pub(super) fn note(
        &self,
        id: &str,
        credential: impl FnOnce() -> Option<Credential>,
        service: &'static str,
        at: Timestamp,
    ) {
        let mut shard = self.shard(id);
        let last = (at, service);
        if let Some(entry) = shard.get_mut(id) {
            entry.last = last;
            if entry.is_span_over(at) {
                entry.span_start = at;
                entry.services.clear();
            }
            if entry.services.contains(&service) {
                return;
            }
            entry.services.push(service);
            entry.is_urgent = true;
        } else if let Some(credential) = credential() {
            let services = vec![service];
            shard.insert(
                id.into(),
                Entry { credential, last, span_start: at, services, is_urgent: true },
            );
        }
        self.urgent.notify_one();
    }

    /// Returns the uses to send now, and forgets the idle credentials whose use `state` has.
    pub(super) fn take_due(&self, state: &RegionState, now: Timestamp) -> Vec<CredentialUse> {
        let mut due = Vec::new();
        for shard in &self.shards {
            shard.lock().retain(|_, entry| {
                let is_over = entry.is_span_over(now);
                if !std::mem::take(&mut entry.is_urgent) && !is_over {
                    return true;
                }
                let used = entry.last_use(state.region());
                let is_new = state.is_new_use(&used);
                due.extend(is_new.then_some(used));
                is_new || !is_over
            });
        }
        due
    }

    /// Makes uses due again that the leader hasn't confirmed.
    pub(super) fn retry(&self, uses: &[CredentialUse]) {
        for used in uses {
            let id = match &used.credential {
                Credential::AccessKey(id) => id.as_str(),
                Credential::Role(id) => id.as_str(),
            };
            if let Some(entry) = self.shard(id).get_mut(id) {
                entry.is_urgent = true;
                self.urgent.notify_one();
            }
        }
    }

    /// Returns all uses that `state` lacks, due or not.
    pub(super) fn unstored(&self, state: &RegionState) -> Vec<CredentialUse> {
        let mut all = Vec::new();
        for shard in &self.shards {
            all.extend(shard.lock().values().map(|entry| entry.last_use(state.region())));
        }
        all.retain(|used| state.is_new_use(used));
        all
    }

    fn shard(&self, id: &str) -> MutexGuard<'_, Shard> {
        let random = id.bytes().next_back().unwrap_or_default();
        self.shards[usize::from(random) % SHARDS].lock()
    }
}
