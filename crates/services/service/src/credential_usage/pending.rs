//! The uses of access keys and roles in a node's memory. It has one entry for each that is in use.
//!
//! The first use with each service goes into the [`Journal`], and to the leader at once. Further
//! ones wait for the end of a [`SPAN`], so a busy access key adds little to the Raft log.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use meridian_model::{Region, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::credential_usage::{Credential, CredentialUse};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::credential_usage::journal::Journal;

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
    pub(super) journal: Journal,
    /// Notified when a use should be sent at once.
    pub(super) urgent: Notify,
}

impl PendingUses {
    pub(super) fn new(region: Region, folder: &Path) -> Self {
        let urgent = Notify::new();
        urgent.notify_one(); // for the uses that an earlier process has left
        Self { region, shards: Default::default(), journal: Journal::load(folder), urgent }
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
            self.journal.add(entry.last_use(&self.region));
        } else if let Some(credential) = credential() {
            let entry = Entry { credential, last, span_start: at, services: vec![service] };
            self.journal.add(entry.last_use(&self.region));
            shard.insert(id.into(), entry);
        }
        self.urgent.notify_one();
    }

    /// Returns the uses to send now, and forgets the idle credentials whose use `state` has.
    pub(super) fn take_due(&self, state: &RegionState, now: Timestamp) -> Vec<CredentialUse> {
        let mut due = self.journal.unconfirmed();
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
        let mut all = self.journal.unconfirmed();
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
