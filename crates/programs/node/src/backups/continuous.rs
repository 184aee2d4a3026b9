//! The continuous backup of a running node: which streams it runs, and what waits for them.
//!
//! The leader writes to other Regions and to a bucket. Every node writes to a directory unless it
//! shares that with the leader, and without any destination each node keeps a copy of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::BoxFuture;
use meridian_api_types::admin::{Administration, ContinuousBackup, Operator};
use meridian_backup::chain::{
    Assignment, Lineage, Origin, Place, Report, Shelter, Shelves, Streams,
};
use meridian_backup::key_files::fingerprint;
use meridian_consensus::Leadership;
use meridian_crypto::RootKey;
use meridian_model::{Clock, Region};
use meridian_service::{BackupStreams, KeyRing};
use meridian_state::RegionState;
use meridian_state::records::ownership::CONVERTED_FORMAT;
use meridian_storage::Feed;
use meridian_system::pace::paced;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::calls::{OwnShelves, place_of};
use super::{destinations, exposure};
use crate::admin_handlers::NodeAdministrator;
use crate::config::NodeConfig;

/// A destination that has missed more than this gets a new base.
const FEED_BYTES: usize = 32 << 20;
/// Interval between two looks at the key file, the disks and the other Regions' nodes.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between two looks at what the places have of other Raft groups.
const OVERLOOKED_INTERVAL: Duration = Duration::from_secs(1);

/// The streams of one node.
pub(crate) struct Continuous {
    node: Arc<NodeAdministrator>,
    config: NodeConfig,
    own_copy: Place,
    own_store: Option<Place>,
    streams: Streams,
    review: Mutex<Review>,
}

/// The last decision about the streams.
#[derive(Default)]
struct Review {
    basis: Option<Basis>,
    /// `None` until the disks were compared.
    shelter_of_store: Option<Shelter>,
    /// The reason why the node has no streams.
    obstacle: Option<String>,
    /// True if the leader has streams that changes wait for, whichever node that is.
    has_destination: bool,
    is_finished: bool,
}

/// The facts that a waiting change can't afford to see half a second late.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Basis {
    leadership: Leadership,
    has_data: bool,
}

struct RootKeyOf(Arc<KeyRing>);

impl AsRef<RootKey> for RootKeyOf {
    fn as_ref(&self) -> &RootKey {
        self.0.root_key_for_backup()
    }
}

impl Continuous {
    /// Makes the node keep other Regions' backups, and its changes wait for its own.
    pub(crate) fn new(node: &Arc<NodeAdministrator>, config: &NodeConfig) -> Arc<Self> {
        let shelves = Shelves::new(&config.node.data_dir, config.backup.history());
        node.replicator.keep_backups(Box::new(OwnShelves(shelves)));
        let continuous = Arc::new(Self {
            node: Arc::clone(node),
            config: config.clone(),
            own_copy: destinations::own_copy(config),
            own_store: destinations::own_store(config),
            streams: Streams::new(Handle::current()),
            review: Mutex::default(),
        });
        continuous.feed().keep(FEED_BYTES);
        node.services.node.set_backup_streams(&(Arc::clone(&continuous) as Arc<dyn BackupStreams>));
        continuous
    }

    /// Starts and stops streams as needed, until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let compare_disks = async {
            loop {
                let this = Arc::clone(&self);
                // A network file system can hang.
                let compare = move || destinations::shelter_of_store(&this.config);
                let shelter = tokio::task::spawn_blocking(compare).await.ok();
                self.note_shelter(shelter);
                tokio::time::sleep(REVIEW_INTERVAL * 4).await;
            }
        };
        let review = async {
            let mut leadership = self.node.group.leadership();
            loop {
                self.review_streams(&mut self.review.lock());
                if let Ok(Err(_closed)) =
                    tokio::time::timeout(REVIEW_INTERVAL, leadership.changed()).await
                {
                    return;
                }
            }
        };
        let watch_other_groups = async {
            loop {
                tokio::time::sleep(paced(OVERLOOKED_INTERVAL)).await;
                self.report_overlooked_backup().await;
            }
        };
        tokio::select! {
            biased;
            () = compare_disks => {}
            () = review => {}
            () = watch_other_groups => {}
        }
    }

    /// A place that was down or not mounted when this Raft group began may have keys that it lacks.
    async fn report_overlooked_backup(&self) {
        let state = self.node.group.state();
        // Other Regions also keep the backups of a removed Region, whose name a new one may take.
        let is_ours = |report: &Report| !report.is_other_region || state.last_restore().is_some();
        let reports = self.streams.report().into_iter().filter(is_ours);
        let furthest = reports
            .filter_map(|report| Some((report.end_of_others?, report)))
            .max_by_key(|(end, _)| *end);
        let Some((end, report)) = furthest.filter(|(end, _)| state.has_overlooked(*end)) else {
            return;
        };
        let place = if report.is_other_region {
            report.place
        } else {
            format!("{} of node {}", report.place, self.node.node)
        };
        let (at_ms, index) = (end.at.as_millis(), end.index);
        let request = Administration::ReportOverlookedBackup { place, at_ms, index };
        let operator = Operator { name: "continuous-backup".to_owned(), source: None };
        // After a failure, the backup is still overlooked at the next look.
        let _ = self.node.services.admin.administer(operator, request).await;
    }

    /// Sends the last changes of a node that has stopped.
    pub(crate) async fn finish(&self) {
        self.review.lock().is_finished = true;
        self.streams.finish().await;
    }

    fn feed(&self) -> &Feed {
        self.node.group.reader().feed()
    }

    fn basis(&self) -> Basis {
        let state = self.node.group.state();
        let has_data = state.format() >= CONVERTED_FORMAT && state.newest_domain_key().is_some();
        Basis { leadership: *self.node.group.leadership().borrow(), has_data }
    }

    /// The status must not count a directory on the data disk until the next review.
    fn note_shelter(&self, shelter: Option<Shelter>) {
        let mut review = self.review.lock();
        review.shelter_of_store = shelter;
        self.review_streams(&mut review);
    }

    /// A new leader's first change must find its streams running.
    fn review_if_outdated(&self) {
        let mut review = self.review.lock();
        if review.basis != Some(self.basis()) {
            self.review_streams(&mut review);
        }
    }

    fn review_streams(&self, review: &mut Review) {
        if review.is_finished {
            return;
        }
        let basis = *review.basis.insert(self.basis());
        let shelter = review.shelter_of_store.unwrap_or(Shelter::OtherDisk);
        let wanted = self.wanted_streams(basis.leadership, shelter);
        review.obstacle = wanted.as_ref().err().map(|error| format!("{error:#}"));
        let has_store = self.own_store.is_some() && shelter != Shelter::None;
        review.has_destination = wanted.is_ok() && (has_store || !self.keepers().is_empty());
        self.streams.assign(wanted.unwrap_or_default());
    }

    fn keepers(&self) -> Vec<Region> {
        let (peers, chosen) = (self.node.replicator.peers(), self.config.backup.regions.as_deref());
        destinations::keepers(&self.node.region, &peers, chosen)
    }

    /// Returns the streams, each by a text that changes whenever the stream must start over.
    fn wanted_streams(
        &self,
        leadership: Leadership,
        shelter_of_store: Shelter,
    ) -> Result<BTreeMap<String, (Origin, Assignment)>> {
        let state = self.node.group.state();
        let origin = self.origin(&state)?;
        let mut wanted = BTreeMap::new();
        let mut add = |address: &str, assignment: Assignment| {
            let Assignment { place, shelter, with_root_key, yields_to } = &assignment;
            let keys = (origin.lineage, fingerprint(&origin.recipient), with_root_key);
            let text = format!("{place} {address} {:?}", (keys, shelter, yields_to));
            wanted.insert(text, (origin.clone(), assignment));
        };
        let plain =
            |place, shelter| Assignment { place, shelter, with_root_key: false, yields_to: None };

        let keepers = self.keepers();
        for region in keepers.iter().filter(|_| leadership.is_leader) {
            for node in self.node.replicator.nodes_of(region) {
                let caller = self.node.replicator.backup_caller(region, &node)?;
                add(&node.address, plain(place_of(caller), Shelter::Elsewhere));
            }
        }
        match &self.own_store {
            None if keepers.is_empty() => add("", plain(self.own_copy.clone(), Shelter::None)),
            None => {}
            Some(place) => {
                let with_root_key = self.config.backup.with_root_key
                    && self.node.require_undisputed_recipient(&state).is_ok();
                let store = Assignment { with_root_key, ..plain(place.clone(), shelter_of_store) };
                if leadership.is_leader {
                    add("", store);
                } else if let (Place::Folder(_), Some(leader)) = (place, leadership.leader) {
                    add(
                        "",
                        Assignment { yields_to: Some(leader.0), shelter: Shelter::None, ..store },
                    );
                }
            }
        }
        Ok(wanted)
    }

    fn origin(&self, state: &RegionState) -> Result<Origin> {
        // Until then, an operator who is upgrading can still keep the data in the Region.
        ensure!(
            state.format() >= CONVERTED_FORMAT,
            "continuous backups begin once all its nodes are upgraded"
        );
        let Some(lineage) = Lineage::of(state) else { bail!("it has only just started") };
        let group = &self.node.group;
        // Its changes would pass for those of the Region.
        ensure!(
            group.successor().is_none() && !group.has_diverged(),
            "this node's data is outdated"
        );
        let ring = self.node.services.node.shared_ring().ok().context("this node is sealed")?;
        let recipient = self.node.recipient(state).ok().context(
            "it has no recovery key; create one with `meridian backup create-recovery-key`, and \
             pass its public half to `meridian backup set-recovery-key`",
        )?;
        Ok(Origin {
            author: self.node.author(),
            region: self.node.region.clone(),
            lineage,
            feed: self.feed().clone(),
            applied: group.applied(),
            root_key: Arc::new(RootKeyOf(Arc::clone(ring))),
            recipient,
        })
    }
}

impl BackupStreams for Continuous {
    fn store(&self, index: u64) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.review_if_outdated();
            // A node that has just lost the lead has no streams, although its Region has some.
            let is_expected = self.review.lock().has_destination;
            self.streams.await_stored(|mark| mark.moment.index >= index).await || !is_expected
        })
    }

    fn settle(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.review_if_outdated();
            let changes = self.feed().head().mark.changes;
            self.streams.await_stored(|mark| mark.changes >= changes).await;
        })
    }

    fn status(&self) -> ContinuousBackup {
        let obstacle = self.review.lock().obstacle.clone();
        let (has_directory, now) = (self.own_store.is_some(), self.node.group.clock().now());
        exposure::status(&self.streams.report(), obstacle, has_directory, self.feed(), now)
    }
}
