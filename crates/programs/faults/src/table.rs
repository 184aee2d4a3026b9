//! The faults of one process, and their effect on the messages between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use fastrand::Rng;
use meridian_model::NodeName;
use meridian_system::fault_gate::{FaultGate, MessageDropped};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::api::ListedFault;
use crate::fault::{Fault, FaultKind};
use crate::links::sleep_exactly;

/// Number of ended faults that are kept for their hits.
const ENDED_MAX: usize = 256;

/// A fault that has begun.
#[derive(Debug)]
pub struct ActiveFault {
    id: String,
    /// Its description.
    pub fault: Fault,
    ends_at: watch::Sender<Instant>,
    hits: AtomicU64,
    /// The hits that other processes have reported, by their names.
    other_hits: Mutex<BTreeMap<String, u64>>,
    draws: Mutex<Rng>,
}

impl ActiveFault {
    /// Counts a request or message that the fault affects.
    pub fn hit(&self) {
        self.hits.fetch_add(1, Ordering::Relaxed);
    }

    /// Decides whether a selected request is in the affected share, and counts it then.
    pub fn hits_request(&self) -> bool {
        let is_hit = self.fault.share.is_none_or(|share| share.occurs(&mut self.draws.lock()));
        self.hits.fetch_add(is_hit.into(), Ordering::Relaxed);
        is_hit
    }

    /// Waits until the fault has expired or was cleared.
    pub async fn ended(&self) {
        let mut ends_at = self.ends_at.subscribe();
        loop {
            let deadline = *ends_at.borrow_and_update();
            if timeout_at(deadline, ends_at.changed()).await.is_err() {
                return;
            }
        }
    }

    fn remaining(&self) -> Duration {
        self.ends_at.borrow().saturating_duration_since(Instant::now())
    }

    fn listed(&self) -> ListedFault {
        let other_hits = self.other_hits.lock().values().fold(0, |sum, it| it.saturating_add(sum));
        let remaining_ms = self.remaining().as_nanos().div_ceil(1_000_000);
        ListedFault {
            id: self.id.clone(),
            fault: self.fault.clone(),
            remaining_ms: u64::try_from(remaining_ms).unwrap_or(u64::MAX),
            hits: self.hits.load(Ordering::Relaxed).saturating_add(other_hits),
        }
    }

    async fn hold_message(&self) -> Result<(), MessageDropped> {
        self.hit();
        match self.fault.kind {
            FaultKind::Stop | FaultKind::Partition => Err(MessageDropped),
            FaultKind::Freeze => {
                self.ended().await;
                Err(MessageDropped)
            }
            FaultKind::Delay => {
                let delay = self.fault.link().draw(&mut self.draws.lock())?;
                tokio::select! {
                    () = sleep_exactly(delay.time) => Ok(()),
                    () = self.ended() => Ok(()),
                }
            }
            FaultKind::Error
            | FaultKind::Throttle
            | FaultKind::Hang
            | FaultKind::LoseResponse
            | FaultKind::Reset
            | FaultKind::LateGrants => Ok(()),
        }
    }
}

/// The faults of one process.
#[derive(Debug, Default)]
pub struct Faults {
    /// False if certainly no fault is active.
    may_be_active: AtomicBool,
    known: Mutex<Vec<Arc<ActiveFault>>>,
}

impl Faults {
    /// Begins a fault that lasts for `time`. For a known `id`, only the time changes.
    pub fn put(&self, id: &str, fault: Fault, time: Duration) -> ListedFault {
        let ends_at = Instant::now() + time;
        let mut known = self.known.lock();
        self.may_be_active.store(true, Ordering::Relaxed);
        if let Some(renewed) = known.iter().find(|it| it.id == id) {
            renewed.ends_at.send_replace(ends_at);
            return renewed.listed();
        }
        let has_ended = |it: &Arc<ActiveFault>| it.remaining().is_zero();
        if known.iter().filter(|it| has_ended(it)).count() >= ENDED_MAX
            && let Some(oldest) = known.iter().position(has_ended)
        {
            known.remove(oldest);
        }
        let begun = Arc::new(ActiveFault {
            id: id.to_owned(),
            draws: Mutex::new(Rng::with_seed(fault.seed.unwrap_or_default())),
            fault,
            ends_at: watch::Sender::new(ends_at),
            hits: AtomicU64::new(0),
            other_hits: Mutex::default(),
        });
        known.push(Arc::clone(&begun));
        begun.listed()
    }

    /// Ends one fault, or all. Returns whether the fault is known.
    pub fn clear(&self, id: Option<&str>) -> bool {
        let known = self.known.lock();
        let mut is_known = id.is_none();
        for fault in known.iter().filter(|it| id.is_none_or(|id| it.id == id)) {
            fault.ends_at.send_modify(|ends_at| *ends_at = Instant::now().min(*ends_at));
            is_known = true;
        }
        is_known
    }

    /// Returns the faults that are active now.
    pub fn active(&self) -> Vec<Arc<ActiveFault>> {
        if !self.may_be_active.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let known = self.known.lock();
        let active: Vec<_> = known.iter().filter(|it| !it.remaining().is_zero()).cloned().collect();
        self.may_be_active.store(!active.is_empty(), Ordering::Relaxed);
        active
    }

    /// Returns the faults that are active, or have ended less than `time` ago.
    pub fn list(&self, time: Duration) -> Vec<ListedFault> {
        let known = self.known.lock();
        let is_recent = |it: &&Arc<ActiveFault>| it.ends_at.borrow().elapsed() < time;
        known.iter().filter(is_recent).map(|it| it.listed()).collect()
    }

    /// Records the hits that another process has counted so far.
    pub fn note_hits(&self, process: &str, reported: &[ListedFault]) {
        for known in self.known.lock().iter() {
            if let Some(reported) = reported.iter().find(|it| it.id == known.id) {
                let mut hits = known.other_hits.lock();
                let hits = hits.entry(process.to_owned()).or_default();
                *hits = reported.hits.max(*hits); // a restart makes it count from zero
            }
        }
    }
}

#[async_trait]
impl FaultGate for Faults {
    async fn pass(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped> {
        for active in self.active().iter().filter(|it| it.fault.affects_message(from, to)) {
            active.hold_message().await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::tests::{fault, node};

    const MINUTE: Duration = Duration::from_mins(1);

    async fn pass(faults: &Faults) -> (bool, u64) {
        let started = Instant::now();
        let passed = faults.pass(&node("us-east-1/1"), &node("eu-west-1/1")).await;
        (passed.is_ok(), started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_fault_expires_and_keeps_its_hits() {
        let faults = Faults::default();
        faults.put("a", fault("stop --target us-east-1"), MINUTE);
        assert_eq!(pass(&faults).await, (false, 0));
        let reported = faults.list(MINUTE);
        faults.note_hits("other", &reported);
        faults.note_hits("other", &reported);
        tokio::time::advance(MINUTE).await;
        assert_eq!(pass(&faults).await, (true, 0));
        let listed = &faults.list(MINUTE)[0];
        assert_eq!((listed.remaining_ms, listed.hits), (0, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_message_waits_for_the_end_of_the_fault() {
        let faults = Faults::default();
        let freeze = || faults.put("a", fault("freeze --target us-east-1"), MINUTE);
        freeze();
        let renew_and_clear = async {
            tokio::time::sleep(MINUTE / 2).await;
            freeze();
            tokio::time::sleep(Duration::from_secs(40)).await;
            assert!(faults.clear(Some("a")) && !faults.clear(Some("b")));
        };
        assert_eq!(tokio::join!(pass(&faults), renew_and_clear).0, (false, 70));
    }

    #[tokio::test(start_paused = true)]
    async fn delays_add_up_and_end_with_their_fault() {
        let faults = Faults::default();
        faults.put("a", fault("delay --between us-east-1 --time 2500ms"), MINUTE);
        faults.put("b", fault("delay --between eu-west-1 --time 3s"), MINUTE);
        assert_eq!(pass(&faults).await, (true, 5));
        faults.clear(None);
        faults.put("c", fault("delay --between eu-west-1 --time 1h"), MINUTE);
        assert_eq!(pass(&faults).await, (true, 60));
    }

    #[tokio::test]
    async fn a_share_of_the_requests_is_hit() {
        let faults = Faults::default();
        faults.put("a", fault("error --share 20% --random-seed 1"), MINUTE);
        let hits = (0..10_000).filter(|_| faults.active()[0].hits_request()).count();
        assert!((1_850..2_150).contains(&hits), "{hits}");
        assert_eq!(faults.list(MINUTE)[0].hits, hits as u64);
    }

    #[tokio::test]
    async fn ended_faults_do_not_pile_up() {
        let faults = Faults::default();
        for id in 0..2 * ENDED_MAX {
            faults.put(&id.to_string(), fault("error"), Duration::ZERO);
        }
        assert_eq!(faults.list(Duration::MAX).len(), ENDED_MAX);
    }
}
