//! How far a node has got in catching up with the other Regions, after its start or an outage.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_model::Region;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The stages follow each other in this order, and begin again after an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Other Regions may have taken access away, so the node refuses clients.
    Waiting,
    /// The node serves clients. It may not have heard yet that another Region owns a key set now.
    Serving,
    /// The node also accepts changes to shared data.
    Complete,
}

/// The current [`Stage`], and the Regions that this one hasn't caught up with.
#[derive(Debug)]
pub(crate) struct Start {
    stage: watch::Sender<Stage>,
    /// Follows from `stage`, so that requests need no lock.
    is_serving: AtomicBool,
    behind: Mutex<BTreeSet<Region>>,
}

impl Start {
    pub(super) fn new() -> Self {
        Self {
            stage: watch::Sender::new(Stage::Waiting),
            is_serving: AtomicBool::new(false),
            behind: Mutex::default(),
        }
    }

    pub(crate) fn enter(&self, stage: Stage) {
        self.is_serving.store(stage >= Stage::Serving, Ordering::Release);
        self.stage.send_replace(stage);
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Acquire)
    }

    /// Waits until the node is at this stage or a later one.
    pub(crate) async fn reached(&self, stage: Stage) {
        // The sender lives as long as `self`.
        drop(self.stage.subscribe().wait_for(|current| *current >= stage).await);
    }

    /// Returns the Regions whose revocations and identities may be missing here.
    pub(crate) fn behind(&self) -> BTreeSet<Region> {
        self.behind.lock().clone()
    }

    pub(crate) fn set_behind(&self, regions: BTreeSet<Region>) {
        *self.behind.lock() = regions;
    }

    pub(crate) fn note_caught_up(&self, region: &Region) {
        self.behind.lock().remove(region);
    }
}
