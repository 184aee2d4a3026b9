//! Opens the storage of a node and chooses the state with which the node starts.
//!
//! The log is the source of truth. The state is loaded from the state image if that is complete and
//! consistent with the log, otherwise from the snapshot. Without either it is empty. The engine
//! then replays the rest of the log. An image that is inconsistent with the log is discarded.
//! If entries are missing between the state and the first entry of the log, the node does not
//! start.

pub(crate) mod repair;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Partition, Region};
use meridian_state::RegionState;
use meridian_state::records::groups::GroupId;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use crate::codec::Position;
use crate::folder::catch_up::{CatchUp, CatchUpReason};
use crate::folder::data_dir::{DataDir, create_subfolder};
use crate::folder::disk::{Disk, DiskSpace};
use crate::folder::divergence::DivergenceMark;
use crate::folder::generations::{GenerationFile, Generations};
use crate::folder::identity::{self, CheckedFolder, Lineage, Owner};
use crate::folder::log_origin::LogOrigin;
use crate::folder::reserve::Reserve;
use crate::image::store::Images;
use crate::image::writer::ImageWriter;
use crate::log::growth::LogGrowth;
use crate::log::{LogStore, NodeLog};
use crate::machine::{StateMachine, StateReader, Stores};
use crate::raft_types::LogId;
use crate::snapshot::store::Snapshots;
use crate::{StorageError, metrics};

/// The opened storage of a node.
#[derive(Debug)]
pub struct NodeStorage<L = LogStore> {
    /// Log, vote and committed position.
    pub log: L,
    /// The state machine with the newest usable state.
    pub machine: StateMachine,
    /// The handle that the node keeps while the engine owns the other two.
    pub handle: StorageHandle,
}

/// Handle to the storage of a running node: reads states, receives snapshots and closes the
/// storage.
#[derive(Clone, Debug)]
pub struct StorageHandle {
    reader: StateReader,
    snapshots: Snapshots,
    log: Arc<dyn NodeLog>,
    image: ImageWriter,
    growth: LogGrowth,
    disk: Disk,
    newcomer: Arc<CatchUp>,
    divergence: Arc<DivergenceMark>,
    generations: Arc<GenerationFile>,
    origin: Arc<LogOrigin>,
    folder: Arc<CheckedFolder>,
    /// `None` once closed.
    dir: Arc<Mutex<Option<DataDir>>>,
}

impl NodeStorage {
    /// Opens or creates the storage of a node in the folder `path`. Blocks the thread, for some
    /// seconds with a million keys.
    ///
    /// On a full disk it frees the reserve and tries again, because a start needs little space.
    ///
    /// # Errors
    /// [`StorageError`]; every variant names the file or folder and the defect.
    pub fn open_node(
        path: &Path,
        owner: &Owner,
        partition: Partition,
    ) -> Result<Self, StorageError> {
        let dir = DataDir::open(path)?;
        crate::new_group::complete(&dir)?;
        let dir = Arc::new(Mutex::new(Some(dir)));
        match Self::open_in(path, &dir, owner, partition) {
            Err(error) if error.is_out_of_space() && Reserve::remove(path) => {
                Self::open_in(path, &dir, owner, partition)
            }
            result => result,
        }
    }

    /// Like [`NodeStorage::open_node`], for commands that know only the Region of the node.
    ///
    /// # Errors
    /// [`StorageError`].
    pub fn open(path: &Path, region: &Region, partition: Partition) -> Result<Self, StorageError> {
        let owner = Owner { deployment: None, region: region.clone(), node: None };
        Self::open_node(path, &owner, partition)
    }

    pub(crate) fn open_in(
        path: &Path,
        dir: &Arc<Mutex<Option<DataDir>>>,
        owner: &Owner,
        partition: Partition,
    ) -> Result<Self, StorageError> {
        let folder = identity::check(path, owner)?;
        let disk = Disk::watch(path)?;
        let log = LogStore::open_on(&create_subfolder(path, "raft")?, disk.clone())?;
        let mut start = Start::new(folder, partition, log)?;
        let mut images = Images::open(create_subfolder(path, "state")?)?;
        let from_image = match images.load(&owner.region, partition, &disk)? {
            Some((state, position)) if start.is_consistent(&position)? => Some((state, position)),
            Some((_, position)) => {
                tracing::warn!(
                    applied = position.index(),
                    "the state image doesn't match the log; rebuilding it"
                );
                images.discard()?;
                None
            }
            None => None,
        };
        let (state, position) = match from_image {
            Some(loaded) => loaded,
            None => start.load_snapshot()?,
        };
        let marks = start.accept(&state)?;
        let image = ImageWriter::new(Some(images), disk.clone());
        start.finish(state, position, marks, image, disk, Arc::clone(dir))
    }
}

impl<L: NodeLog + Clone> NodeStorage<L> {
    /// Like [`NodeStorage::open_node`], for a deterministic simulation. The node uses `log` instead
    /// of the log in its folder, keeps no state image, and starts no thread.
    ///
    /// # Errors
    /// [`StorageError`].
    pub fn open_simulated(path: &Path, owner: &Owner, log: L) -> Result<Self, StorageError> {
        let dir = Arc::new(Mutex::new(Some(DataDir::open(path)?)));
        let mut start = Start::new(identity::check(path, owner)?, Partition::Aws, log)?;
        let (state, position) = start.load_snapshot()?;
        let marks = start.accept(&state)?;
        let disk = Disk::simulated(path);
        start.finish(state, position, marks, ImageWriter::new(None, disk.clone()), disk, dir)
    }
}

impl StorageHandle {
    /// Returns access to the newest applied state.
    #[must_use]
    pub fn reader(&self) -> &StateReader {
        &self.reader
    }

    /// Returns the snapshots.
    #[must_use]
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Returns the path of the data folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.folder.path
    }

    /// Returns the `cluster_id` in the configuration of the node.
    #[must_use]
    pub fn configured_deployment(&self) -> Option<&Arc<str>> {
        self.folder.owner.deployment.as_ref()
    }

    /// Returns the deployment that the data folder named when it was opened. After a restore, the
    /// folder has it before the state does.
    #[must_use]
    pub fn recorded_deployment(&self) -> Option<&Arc<str>> {
        self.folder.lineage.as_ref().map(|lineage| &lineage.deployment)
    }

    /// Checks that the applied state belongs to this node's deployment and to its data folder.
    ///
    /// # Errors
    /// [`StorageError::OtherDeployment`], [`StorageError::OtherPartition`] or
    /// [`StorageError::OtherGroup`].
    pub fn check_state(&self) -> Result<(), StorageError> {
        self.folder.check_state(&self.reader.state())
    }

    /// Waits until the state names its deployment, and then writes that into the data folder, so
    /// that another deployment refuses the folder without opening the data.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub async fn record_lineage(&self) -> std::io::Result<()> {
        let mut applied = self.reader.applied();
        let is_named = |_: &u64| self.reader.state().deployment().is_some();
        applied.wait_for(is_named).await.map_err(std::io::Error::other)?;
        let lineage = Lineage::of(&self.reader.state());
        if lineage == self.folder.lineage {
            return Ok(());
        }
        let folder = CheckedFolder { lineage, ..CheckedFolder::clone(&self.folder) };
        self.change_folder(move || Ok(folder.write()?)).await
    }

    /// Returns the group that has written this node's log, if a leader has named it.
    #[must_use]
    pub fn log_origin(&self) -> Option<GroupId> {
        self.origin.stored()
    }

    /// Durably stores the [`Self::log_origin`], unless there is one already.
    ///
    /// # Errors
    /// If the file cannot be written. Nothing has changed then.
    pub async fn store_log_origin(&self, group: GroupId) -> std::io::Result<()> {
        let file = Arc::clone(&self.origin);
        self.change_folder(move || file.store(group)).await
    }

    /// Returns how recent the data of each node is, as far as this one knows.
    #[must_use]
    pub fn generations(&self) -> Generations {
        self.generations.stored()
    }

    /// Durably stores those of `newer` that are higher than the known ones.
    ///
    /// # Errors
    /// If the file cannot be written. Nothing has changed then.
    pub async fn raise_generations(&self, newer: Generations) -> std::io::Result<()> {
        let file = Arc::clone(&self.generations);
        self.change_folder(move || file.raise(&newer)).await
    }

    /// Runs `change` while the folder stays locked. Once the storage is closed, the folder may
    /// belong to another process.
    async fn change_folder(
        &self,
        change: impl FnOnce() -> std::io::Result<()> + Send + 'static,
    ) -> std::io::Result<()> {
        let dir = Arc::clone(&self.dir);
        let locked = move || match &*dir.lock() {
            Some(_) => change(),
            None => Err(std::io::Error::other("the storage is closed")),
        };
        self.run_blocking(locked).await
    }

    /// Syncs the log whenever no entry has followed the last applied one for `pause`. The committed
    /// position is otherwise only written with the next entry, and a node that forgets it in a
    /// crash would let a leader with another history overwrite its newest entries.
    pub async fn sync_when_idle(&self, pause: Duration) {
        let mut applied = self.reader.applied();
        while applied.changed().await.is_ok() {
            tokio::time::sleep(pause).await;
            if applied.has_changed().is_ok_and(|has_changed| !has_changed) {
                self.log.begin_sync();
            }
        }
    }

    /// Returns the mark that shows whether the state of this node differs from its leader's.
    #[must_use]
    pub fn divergence(&self) -> &Arc<DivergenceMark> {
        &self.divergence
    }

    /// Returns a receiver for the free space of the disk. It is updated every second, and
    /// immediately after a write failed for lack of space. While the level is
    /// [`crate::SpaceLevel::Short`], the node must refuse requests that make the log grow, and
    /// should not lead.
    #[must_use]
    pub fn space(&self) -> watch::Receiver<DiskSpace> {
        self.disk.space()
    }

    /// Registers the metrics of this node's storage. The labels of `registry` must name the node if
    /// the process has several.
    pub fn register(&self, registry: &mut Registry) {
        metrics::register(registry, &self.log, &self.snapshots, self.space());
    }

    /// Ends every wait for disk space with an error. Must be called before the engine is stopped,
    /// because the engine would also wait.
    pub fn cancel_waits(&self) {
        self.disk.stop();
    }

    /// Waits until a snapshot is due because of the size of the log. The engine itself triggers
    /// snapshots only by the number of entries.
    pub async fn wait_until_snapshot_due(&self) {
        self.growth.wait_until_due().await;
    }

    /// Runs work on the files of this node on a thread where it may block.
    ///
    /// # Errors
    /// Those of `work`, and one if it panics.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
    ) -> std::io::Result<T> {
        self.disk.run_blocking(work).await
    }

    /// Returns the state that shows whether this node must catch up before it votes.
    #[must_use]
    pub fn newcomer(&self) -> &Arc<CatchUp> {
        &self.newcomer
    }

    /// Writes pending data, closes log and image, and unlocks the folder. Must be called after the
    /// engine has stopped.
    ///
    /// If `clean` is false, the image is left as after a crash.
    pub async fn close(&self, clean: bool) {
        self.image.close(clean).await;
        let log = Arc::clone(&self.log);
        // Closing the log joins its flush thread. The engine already knows of a panic in that
        // thread.
        let close = move || {
            log.close();
            Ok(())
        };
        let _ = self.run_blocking(close).await;
        self.dir.lock().take();
    }
}

/// The parts of the storage from which a node chooses its first state.
struct Start<L> {
    folder: CheckedFolder,
    partition: Partition,
    log: L,
    snapshots: Snapshots,
    /// The defect of a snapshot that could not be opened.
    unusable_snapshot: Option<StorageError>,
}

/// The small files that say how far the data of a node can be trusted.
struct Marks {
    newcomer: CatchUp,
    divergence: DivergenceMark,
    generations: GenerationFile,
    origin: LogOrigin,
}

impl Start<LogStore> {
    /// Returns whether the log continues the state at `position`, and no snapshot is newer.
    fn is_consistent(&self, position: &Position) -> Result<bool, StorageError> {
        let (purged, last) = self.span()?;
        let snapshot = self.snapshots.current().and_then(|snapshot| snapshot.position().applied);
        let within =
            purged <= position.applied && snapshot <= position.applied && position.applied <= last;
        // If the log still has the last applied entry, it must have the same log id.
        let same = match position.applied.filter(|id| purged.as_ref() < Some(id)) {
            Some(id) => {
                self.log.id_at(id.index).map_err(|source| log_error(&self.folder.path, source))?
                    == Some(id)
            }
            None => true,
        };
        Ok(within && same)
    }
}

impl<L: NodeLog + Clone> Start<L> {
    fn new(folder: CheckedFolder, partition: Partition, log: L) -> Result<Self, StorageError> {
        let snapshots = create_subfolder(&folder.path, "snapshots")?;
        let (snapshots, unusable_snapshot) = Snapshots::open(snapshots)?;
        Ok(Self { folder, partition, log, snapshots, unusable_snapshot })
    }

    /// Checks that `state` belongs to this node, and only then stores whether the node must catch
    /// up before it votes. A node with an empty log must catch up even if it has a snapshot,
    /// because a snapshot contains neither votes nor the entries after it.
    fn accept(&self, state: &RegionState) -> Result<Marks, StorageError> {
        let Self { folder, log, .. } = self;
        let path = &folder.path;
        folder.check_state(state)?;
        let is_pristine = log.is_pristine().map_err(|source| log_error(path, source))?;
        let empty = is_pristine.then_some(CatchUpReason::Empty);
        let reason = empty.or(folder.is_copy.then_some(CatchUpReason::Copied));
        let newcomer = CatchUp::open(path, reason)?;
        folder.write()?;
        let divergence = DivergenceMark::read(path);
        if is_pristine {
            divergence.set(false).map_err(|source| StorageError::io("change", path, source))?;
        }
        // A node without entries may join any group, and must not bring the generations of another.
        let has_entries = self.span()?.1.is_some() || self.snapshots.current().is_some();
        let has_log = has_entries && !is_pristine;
        let generations = GenerationFile::open(create_subfolder(path, "raft")?, has_log)?;
        let origin = LogOrigin::open(path.join("raft"), has_log)?;
        Ok(Marks { newcomer, divergence, generations, origin })
    }

    fn finish(
        self,
        state: RegionState,
        position: Position,
        marks: Marks,
        image: ImageWriter,
        disk: Disk,
        dir: Arc<Mutex<Option<DataDir>>>,
    ) -> Result<NodeStorage<L>, StorageError> {
        let growth = self.log_growth()?;
        let stores = Stores {
            image: image.clone(),
            snapshots: self.snapshots.clone(),
            growth: growth.clone(),
            disk: disk.clone(),
            folder: self.folder.path.clone(),
        };
        let machine = StateMachine::new(state, position, stores);
        let handle = StorageHandle {
            reader: machine.reader(),
            snapshots: self.snapshots,
            log: Arc::new(self.log.clone()),
            image,
            growth,
            disk,
            newcomer: Arc::new(marks.newcomer),
            divergence: Arc::new(marks.divergence),
            generations: Arc::new(marks.generations),
            origin: Arc::new(marks.origin),
            folder: Arc::new(self.folder),
            dir,
        };
        Ok(NodeStorage { log: self.log, machine, handle })
    }

    fn load_snapshot(&mut self) -> Result<(RegionState, Position), StorageError> {
        let purged = self.span()?.0;
        let region = &self.folder.owner.region;
        let Some(snapshot) = self.snapshots.current() else {
            return match (purged, self.unusable_snapshot.take()) {
                (Some(_), Some(error)) => Err(error),
                (Some(purged), None) => Err(self.gap(purged, 0)),
                (None, _) => {
                    Ok((RegionState::new(region.clone(), self.partition), Position::default()))
                }
            };
        };
        match snapshot.load(region, self.partition) {
            Ok(state) if purged <= snapshot.position().applied => {
                Ok((state, snapshot.position().clone()))
            }
            Ok(_) => Err(self.gap(
                purged.expect("`None` is never greater than a position"),
                snapshot.position().index(),
            )),
            Err(error) if purged.is_none() => {
                tracing::warn!(
                    %error,
                    "the snapshot is damaged; replaying the log from its beginning"
                );
                self.snapshots.discard(&snapshot);
                Ok((RegionState::new(region.clone(), self.partition), Position::default()))
            }
            Err(error) => Err(StorageError::SnapshotUnusable {
                path: snapshot.path().to_owned(),
                reason: error.to_string(),
            }),
        }
    }

    fn span(&self) -> Result<(Option<LogId>, Option<LogId>), StorageError> {
        let span = self.log.span().map_err(|source| log_error(&self.folder.path, source))?;
        Ok((span.last_purged_log_id, span.last_log_id))
    }

    fn log_growth(&self) -> Result<LogGrowth, StorageError> {
        let size = self.log.size().map_err(|source| log_error(&self.folder.path, source))?;
        Ok(LogGrowth::new(size, self.span()?.1.map_or(0, |last| last.index)))
    }

    fn gap(&self, purged: LogId, applied: u64) -> StorageError {
        StorageError::Gap { path: self.folder.path.clone(), purged: purged.index, applied }
    }
}

fn log_error(path: &Path, source: std::io::Error) -> StorageError {
    StorageError::LogUnreadable { path: path.to_owned(), source }
}
