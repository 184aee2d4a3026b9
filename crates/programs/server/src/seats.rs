//! Limits the number of connections, and closes idle ones to make room for new ones.
//!
//! Always true: a connection keeps its seat while one of its requests is being executed.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::activity::Activity;
use crate::addresses::network;
use crate::limits::Limits;

/// How often a waiting connection looks for one that has become idle.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);

/// The connections of all ports that a listener serves.
#[derive(Debug)]
pub(crate) struct Seats {
    /// A permit is returned only when its socket is closed.
    free: Arc<Semaphore>,
    per_address_max: usize,
    idle_time_min: Duration,
    next_id: AtomicU64,
    by_network: Mutex<Occupants>,
}

type Occupants = HashMap<IpAddr, HashMap<u64, Occupant>>;

#[derive(Debug)]
struct Occupant {
    activity: Arc<Activity>,
    evicted: CancellationToken,
}

/// The right to keep one connection open.
#[derive(Debug)]
pub(crate) struct Seat {
    pub(crate) activity: Arc<Activity>,
    /// Cancelled when another connection needs this seat.
    pub(crate) evicted: CancellationToken,
    seats: Arc<Seats>,
    network: IpAddr,
    id: u64,
    _permit: OwnedSemaphorePermit,
}

impl Seats {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            free: Arc::new(Semaphore::new(limits.connections_max)),
            per_address_max: limits.connections_per_address_max,
            idle_time_min: limits.idle_time_min,
            next_id: AtomicU64::new(0),
            by_network: Mutex::default(),
        })
    }

    /// Waits for a seat. Returns `None` if the address is at its limit, and none of its own
    /// connections is idle.
    pub(crate) async fn take(self: &Arc<Self>, address: IpAddr) -> Option<Seat> {
        let network = network(address);
        let own = self.by_network.lock().get(&network).map_or(0, HashMap::len);
        if own >= self.per_address_max && !self.evict(Some(network)) {
            return None;
        }
        let permit = self.await_permit().await;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (activity, evicted) = (Activity::begin(), CancellationToken::new());
        let occupant = Occupant { activity: Arc::clone(&activity), evicted: evicted.clone() };
        self.by_network.lock().entry(network).or_default().insert(id, occupant);
        Some(Seat { activity, evicted, seats: Arc::clone(self), network, id, _permit: permit })
    }

    async fn await_permit(&self) -> OwnedSemaphorePermit {
        loop {
            if self.free.available_permits() == 0 {
                self.evict(None);
            }
            let freed = timeout(SEARCH_INTERVAL, Arc::clone(&self.free).acquire_owned());
            if let Ok(permit) = freed.await {
                return permit.expect("the semaphore is never closed");
            }
        }
    }

    /// Tells an idle connection to close, from any network or `only` from one. Returns false if
    /// there is none.
    ///
    /// Connections that have never completed a request go first, and then those of the address
    /// that has the most. Among equals, it's the one that has been idle longest.
    fn evict(&self, only: Option<IpAddr>) -> bool {
        let mut occupants = self.by_network.lock();
        let networks =
            occupants.iter().filter(|(network, _)| only.is_none_or(|only| only == **network));
        let candidates = networks.flat_map(|(network, own)| {
            own.iter().filter_map(move |(id, Occupant { activity, .. })| {
                let idle_time = activity.idle_time().filter(|time| *time >= self.idle_time_min)?;
                Some(((activity.is_unused(), own.len(), idle_time), *network, *id))
            })
        });
        let Some((_, network, id)) = candidates.max() else { return false };
        if let Some(occupant) = remove(&mut occupants, network, id) {
            occupant.evicted.cancel();
        }
        true
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        remove(&mut self.seats.by_network.lock(), self.network, self.id);
    }
}

fn remove(occupants: &mut Occupants, network: IpAddr, id: u64) -> Option<Occupant> {
    let own = occupants.get_mut(&network)?;
    let occupant = own.remove(&id);
    if own.is_empty() {
        occupants.remove(&network);
    }
    occupant
}
