//! The Region state machine as the engine uses it: applies entries, publishes states, builds and
//! installs snapshots.
//!
//! Readers get an `Arc` of the newest published state and never wait while entries are applied.
//! Snapshots are built from a copy of the state on a separate thread, and so is the state image
//! (see [`crate::image::writer`]).
//!
//! Always true: a state is published before the results of its entries are returned.

pub(crate) mod checksum;
pub(crate) mod feed;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{Stream, StreamExt};
use meridian_model::{Partition, Region};
use meridian_state::records::groups::Tenure;
use meridian_state::{Applied, Command, RegionState};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::codec::Position;
use crate::error::is_missing;
use crate::folder::disk::Disk;
use crate::image::panic_text;
use crate::image::writer::ImageWriter;
use crate::log::growth::LogGrowth;
use crate::machine::checksum::Checksums;
use crate::machine::feed::Feed;
use crate::raft_types::{
    Entry, LeaderId, LogId, Response, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::snapshot::file::SnapshotFile;
use crate::snapshot::store::Snapshots;

/// Maximum number of entries that are applied before their state is published. This limits how long
/// the first of them waits.
const ENTRIES_PER_PUBLICATION: usize = 256;

/// A snapshot is due after one entry for this many rows of the last snapshot, so that it writes
/// only a small multiple of the data that changed. It is due earlier if the log has grown too much
/// in bytes.
const ROWS_PER_ENTRY: u64 = 4;

/// Pause before a snapshot is written again after its folder was gone.
const REPAIR_PAUSE: Duration = Duration::from_millis(500);

/// Access to the newest applied state. Clones share it.
#[derive(Clone, Debug)]
pub struct StateReader(Arc<Published>);

#[derive(Debug)]
struct Published {
    state: RwLock<Arc<RegionState>>,
    applied: watch::Sender<u64>,
    snapshot_now: AtomicBool,
    checksums: Checksums,
    feed: Feed,
}

impl StateReader {
    /// Returns the newest applied state. Holds a lock only while it copies one pointer.
    #[must_use]
    pub fn state(&self) -> Arc<RegionState> {
        Arc::clone(&self.0.state.read())
    }

    /// Returns a receiver for the index of the last entry contained in [`StateReader::state`].
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.0.applied.subscribe()
    }

    /// Returns the checksums of the newest states. Nodes with different checksums at the same index
    /// have different states.
    #[must_use]
    pub fn checksums(&self) -> &Checksums {
        &self.0.checksums
    }

    /// Returns the rows that the newest entries have changed.
    #[must_use]
    pub fn feed(&self) -> &Feed {
        &self.0.feed
    }

    /// Makes the engine's next request for a snapshot succeed, regardless of how little has
    /// changed.
    pub fn force_snapshot(&self) {
        self.0.snapshot_now.store(true, Ordering::Release);
    }

    fn publish(&self, state: Arc<RegionState>, index: u64) {
        *self.0.state.write() = Arc::clone(&state);
        self.0.feed.publish(state);
        self.0.applied.send_replace(index);
    }
}

/// The state machine of one node.
#[derive(Debug)]
pub struct StateMachine {
    state: RegionState,
    position: Position,
    reader: StateReader,
    stores: Stores,
}

/// The stores to which a state machine writes its state.
#[derive(Clone, Debug)]
pub(crate) struct Stores {
    pub(crate) image: ImageWriter,
    pub(crate) snapshots: Snapshots,
    pub(crate) growth: LogGrowth,
    pub(crate) disk: Disk,
    /// The data folder, for error messages.
    pub(crate) folder: PathBuf,
}

/// The results of applied entries that are not published yet.
#[derive(Default)]
struct Batch {
    responses: Vec<(ApplyResponder<TypeConfig>, Response)>,
    entries: usize,
}

impl StateMachine {
    pub(crate) fn new(state: RegionState, position: Position, stores: Stores) -> Self {
        let shared = Arc::new(state.clone());
        let published = Published {
            feed: Feed::new(Arc::clone(&shared), position.index()),
            state: RwLock::new(shared),
            applied: watch::Sender::new(position.index()),
            snapshot_now: AtomicBool::new(false),
            checksums: Checksums::new(stores.disk.clone()),
        };
        published.checksums.loaded(&state, position.index());
        stores.image.note(Arc::clone(&published.state.read()), position.clone());
        Self { state, position, reader: StateReader(Arc::new(published)), stores }
    }

    pub(crate) fn reader(&self) -> StateReader {
        self.reader.clone()
    }

    fn apply_entry(&mut self, entry: Entry, batch: &mut Batch) -> io::Result<Response> {
        let id = entry.log_id;
        let is_command = matches!(entry.payload, EntryPayload::Normal(_));
        let applied = match entry.payload {
            EntryPayload::Blank => Some(apply_blank(&mut self.state, id)),
            EntryPayload::Normal(proposal) => {
                self.stores.growth.add(id.index, proposal.0.len());
                let command = Command::decode(&proposal.0)
                    .map_err(|error| undecodable(&id, &self.stores.folder, &error))?;
                let apply = AssertUnwindSafe(|| meridian_state::apply(&mut self.state, &command));
                Some(
                    catch_unwind(apply)
                        .map_err(|panic| panicked(&id, &panic_text(panic.as_ref())))?,
                )
            }
            EntryPayload::Membership(membership) => {
                self.position.membership = StoredMembership::new(Some(id), membership);
                None
            }
        };
        self.position.applied = Some(id);
        let checksum_change = applied.as_ref().map_or(0, |applied| applied.checksum_change);
        self.reader.0.checksums.applied(&self.state, id.index, checksum_change);
        let changes = applied.as_ref().map_or(&[][..], |applied| &applied.changes);
        self.reader.0.feed.record(&self.state, id.index, changes);
        batch.entries += 1;
        let Some(applied) = applied else { return Ok(Response(None)) };
        Ok(Response(is_command.then_some(applied.outcome)))
    }

    fn publish(&self, batch: &mut Batch) {
        let Batch { responses, entries } = std::mem::take(batch);
        if entries == 0 {
            return;
        }
        self.publish_state();
        for (responder, response) in responses {
            responder.send(response);
        }
    }

    fn publish_state(&self) {
        let state = Arc::new(self.state.clone());
        self.stores.image.note(Arc::clone(&state), self.position.clone());
        self.reader.publish(state, self.position.index());
    }

    /// Returns whether enough has changed since the last snapshot to write all rows again.
    fn is_snapshot_due(&self) -> bool {
        let Some(last) = self.stores.snapshots.current() else { return true };
        let entries = self.position.index().saturating_sub(last.position().index());
        entries >= last.rows() / ROWS_PER_ENTRY || self.stores.growth.is_due()
    }
}

/// Applies the entry `id`, which has no command, and may be the first one of its leader.
pub(crate) fn apply_blank(state: &mut RegionState, id: LogId) -> Applied {
    let LeaderId { term, node_id: node } = id.leader_id;
    let tenure = Tenure { first_index: id.index, term, node, first_command_at: None };
    meridian_state::apply_blank(state, tenure)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.position.applied, self.position.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut batch = Batch::default();
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let response = self.apply_entry(entry, &mut batch)?;
            batch.responses.extend(responder.map(|responder| (responder, response)));
            if batch.entries == ENTRIES_PER_PUBLICATION {
                self.publish(&mut batch);
            }
        }
        self.publish(&mut batch);
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        let wanted = self.reader.0.snapshot_now.swap(false, Ordering::AcqRel);
        if !(force || wanted || self.is_snapshot_due()) {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            state: Arc::new(self.state.clone()),
            position: self.position.clone(),
            stores: self.stores.clone(),
            log_bytes: self.stores.growth.total(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        if snapshot_meta(snapshot.position()) != *meta {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a snapshot does not match its metadata",
            ));
        }
        let region = self.state.region().clone();
        let partition = self.state.partition();
        let position = snapshot.position().clone();
        let installed = snapshot.clone();
        let load = move || load_verified(&installed, &region, partition);
        let state = self.stores.disk.run_blocking(load).await?;
        let snapshots = self.stores.snapshots.clone();
        self.stores
            .disk
            .retry_when_full(0, move || snapshots.make_current(snapshot.clone()))
            .await?;
        self.state = state;
        self.position = position;
        self.reader.0.checksums.loaded(&self.state, self.position.index());
        self.reader.0.feed.restart(&self.state, self.position.index());
        self.publish_state();
        self.stores.image.follow_snapshot(self.reader.state(), self.position.clone()).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.stores.snapshots.current().map(to_engine))
    }
}

type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// Writes one state to a snapshot file.
#[derive(Debug)]
pub struct SnapshotBuilder {
    state: Arc<RegionState>,
    position: Position,
    stores: Stores,
    /// The value of [`LogGrowth::total`] for the state.
    log_bytes: u64,
}

impl SnapshotBuilder {
    /// Returns the maximum length of the snapshot: that of the last one plus all changes since.
    fn length_max(&self) -> u64 {
        self.stores.snapshots.current().map_or(0, |last| last.length()) + self.stores.growth.bytes()
    }

    async fn write(&self) -> io::Result<SnapshotFile> {
        let state = Arc::clone(&self.state);
        let position = self.position.clone();
        let snapshots = self.stores.snapshots.clone();
        let disk = &self.stores.disk;
        let length_max = self.length_max();
        disk.wait_for_space(length_max).await?;
        disk.retry_when_full(length_max, move || snapshots.build(&state, &position)).await
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    /// Waits if there is not enough disk space or the folder is gone, because an error would stop
    /// the engine.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let file = loop {
            match self.write().await {
                Err(error) if is_missing(&error) && self.stores.disk.expects_repairs() => {
                    tokio::time::sleep(REPAIR_PAUSE).await;
                }
                written => break written?,
            }
        };
        self.stores.growth.snapshot_done(self.log_bytes);
        self.stores.image.follow_snapshot(Arc::clone(&self.state), self.position.clone()).await;
        Ok(to_engine(file))
    }
}

fn to_engine(file: SnapshotFile) -> Snapshot {
    Snapshot { meta: snapshot_meta(file.position()), snapshot: file }
}

/// Returns the engine's metadata of a snapshot that contains all entries up to `position`.
#[must_use]
pub fn snapshot_meta(position: &Position) -> SnapshotMeta {
    SnapshotMeta { last_log_id: position.applied, last_membership: position.membership.clone() }
}

/// Loads a snapshot of another node. Returns a panic caused by its rows as an error.
fn load_verified(
    snapshot: &SnapshotFile,
    region: &Region,
    partition: Partition,
) -> io::Result<RegionState> {
    catch_unwind(AssertUnwindSafe(|| snapshot.load(region, partition)))
        .unwrap_or_else(|panic| Err(io::Error::other(panic_text(panic.as_ref()))))
}

/// Returns the error for a command that cannot be decoded. The log detects damaged records, so only
/// a newer version can have written the command.
fn undecodable(id: &LogId, folder: &Path, error: &meridian_state::DecodeError) -> io::Error {
    let text = format!(
        "entry {} cannot be applied: it was written by a newer version of Meridian ({error}). \
         Upgrade this node; its data in {} is intact and won't be changed",
        id.index,
        folder.display(),
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn panicked(id: &LogId, text: &str) -> io::Error {
    io::Error::other(format!("applying entry {} panicked: {text}", id.index))
}
