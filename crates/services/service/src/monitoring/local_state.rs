//! The memory and the files of a node for metrics, rates and notifications.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use meridian_audit::witness::WitnessStore;
use meridian_monitoring::events::RuleCache;
use meridian_monitoring::metrics::{MetricStore, RequestCounts};
use meridian_monitoring::quotas::{Limiter, Shares};
use meridian_monitoring::topics::Signer;
use parking_lot::Mutex;

use crate::monitoring::deliveries::Feed;
use crate::monitoring::filter_positions::FilterPositions;
use crate::monitoring::tallies::Tallies;

pub(super) struct LocalState {
    pub(super) counts: RequestCounts,
    pub(super) store: MetricStore,
    /// Held while counts move to the store, so that a reader finds them in one of the two.
    pub(super) collecting: Mutex<()>,
    pub(super) limiter: Limiter,
    pub(super) shares: Shares,

    pub(super) signer: OnceLock<Signer>,
    pub(super) rules: RuleCache,
    pub(super) tallies: Mutex<Tallies>,
    /// One that may skip read-only records, and one that has all. Locked while records are read.
    pub(super) feeds: [tokio::sync::Mutex<Feed>; 2],
    /// The record up to which the trail was sent to each subscription, by account and name.
    pub(super) positions: Mutex<BTreeMap<String, u64>>,
    /// Locked while it is written.
    pub(super) positions_file: Mutex<PathBuf>,
    /// The record up to which each account's metric filters have read the trail.
    pub(super) filter_positions: FilterPositions,
    /// The heads of the other nodes' audit trails.
    pub(super) witnessed: WitnessStore,
    /// True if the last of these heads could not be stored.
    pub(super) witnessing_fails: AtomicBool,
    /// True once this node's own trail was compared with its witnesses. Locked while they're asked.
    pub(super) is_disk_checked: tokio::sync::Mutex<bool>,
}

impl fmt::Debug for LocalState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalState").finish_non_exhaustive()
    }
}

impl LocalState {
    pub(super) fn new(folder: &Path, node: u64) -> Self {
        let positions_file = folder.join("positions-1.json");
        // Without the file, subscriptions continue near the end of the trail.
        let stored = std::fs::read(&positions_file).ok();
        let positions = stored.and_then(|json| serde_json::from_slice(&json).ok());
        Self {
            counts: RequestCounts::default(),
            store: MetricStore::new(folder.to_owned(), node),
            collecting: Mutex::default(),
            limiter: Limiter::default(),
            shares: Shares::default(),

            signer: OnceLock::new(),
            rules: RuleCache::default(),
            tallies: Mutex::default(),
            feeds: Default::default(),
            positions: Mutex::new(positions.unwrap_or_default()),
            positions_file: Mutex::new(positions_file),
            filter_positions: FilterPositions::load(folder.join("filter-positions-1.json")),
            witnessed: WitnessStore::new(folder.join("audit-heads-1")),
            witnessing_fails: AtomicBool::new(false),
            is_disk_checked: tokio::sync::Mutex::default(),
        }
    }
}
