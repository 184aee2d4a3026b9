//! The data of a new Raft group with a given state, whose only member is this node.
//!
//! Always true: a node starts either with its former data or with the complete new data. The new
//! data is written to a folder of its own. Renaming this folder is the decision; if the process
//! ends afterwards, the next start completes the exchange.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use meridian_model::{Partition, Region};
use meridian_state::{Command, RegionState};
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftStateMachine};

use crate::folder::data_dir::{create_subfolder, sync_folder};
use crate::folder::identity::{self, CheckedFolder, Lineage, Owner};
use crate::folder::reset::{has_only_waited, has_raft_data, move_aside};
use crate::machine::apply_blank;
use crate::raft_types::{Member, Membership, Payload, StoredMembership, Vote, log_id};
use crate::{
    CatchUp, DataDir, LogStore, NodeLog as _, NodeStorage, Position, Snapshots, StorageError,
};

/// The folder of the new data while it is written.
const DRAFT: &str = "new-group.part";
/// The folder of the complete new data.
const READY: &str = "new-group";

/// The locked data folder of a node that does not run.
#[derive(Debug)]
pub struct StoppedNode {
    dir: DataDir,
    deployment: Arc<str>,
    region: Region,
    node: u64,
}

/// Everything that a stopped node knows.
#[derive(Debug)]
pub struct Survivor {
    /// The state after all entries of its log. Entries that it does not know to be committed may
    /// have been acknowledged too.
    pub state: RegionState,
    /// Term and index of the last entry.
    pub last: (u64, u64),
    /// The voters of its group, with their addresses.
    pub voters: BTreeMap<u64, String>,
    /// True if it may have lost data, and so doesn't vote until it has heard from the others.
    pub must_catch_up: bool,
}

impl StoppedNode {
    /// Locks the folder, and creates it if it is missing. It may hold the data of another
    /// deployment, which can be replaced but not read.
    ///
    /// # Errors
    /// If it is in use, or belongs to another node.
    pub fn lock(
        path: &Path,
        deployment: &str,
        region: &Region,
        node: u64,
    ) -> Result<Self, StorageError> {
        let dir = DataDir::open(path)?;
        let stopped = Self { dir, deployment: deployment.into(), region: region.clone(), node };
        identity::check(path, &Owner { deployment: None, ..stopped.owner() })?;
        complete(&stopped.dir)?;
        Ok(stopped)
    }

    /// Returns whether the folder contains Raft data. The files of a node that has only waited for
    /// a group don't count.
    #[must_use]
    pub fn has_data(&self) -> bool {
        has_raft_data(self.dir.path()) && !has_only_waited(self.dir.path())
    }

    /// Reads the state and the whole log.
    ///
    /// # Errors
    /// If the data is damaged, or belongs to another deployment.
    pub async fn read(&self, partition: Partition) -> Result<Survivor, StorageError> {
        let path = self.dir.path();
        let mut storage = NodeStorage::open_in(path, &Arc::default(), &self.owner(), partition)?;
        let survivor = replay(&mut storage, u64::MAX).await;
        storage.handle.close(true).await;
        survivor.map_err(|source| StorageError::io("read the log in", path, source))
    }

    /// Makes this node the only member of a new group with `state`, whose log continues after
    /// `index`. Returns the folder to which former Raft data was moved.
    ///
    /// # Errors
    /// If the disk is full, for example. The former data is then unchanged.
    pub async fn start_group(
        &self,
        state: &RegionState,
        index: u64,
        address: &str,
    ) -> Result<Option<PathBuf>, StorageError> {
        let path = self.dir.path();
        let had_data = self.has_data();
        let draft = path.join(DRAFT);
        let _ = fs::remove_dir_all(&draft); // left by an interrupted run, if it exists
        if let Err(source) = self.write(&draft, state, index, address).await {
            let _ = fs::remove_dir_all(&draft);
            return Err(StorageError::io("write", &draft, source));
        }
        rename(&draft, &path.join(READY), path)?;
        let aside = complete(&self.dir)?.filter(|_| had_data);
        let deployment = Arc::clone(&self.deployment);
        let lineage = state.group().map(|group| Lineage { deployment, group });
        CheckedFolder { lineage, ..identity::check(path, &self.owner())? }.write()?;
        Ok(aside)
    }

    async fn write(
        &self,
        folder: &Path,
        state: &RegionState,
        index: u64,
        address: &str,
    ) -> io::Result<()> {
        // Above every term of former groups, because other Regions prefer the higher term.
        let term = u64::from(state.incarnation().0);
        let last = log_id(term, self.node, index.saturating_add(1));
        let nodes = BTreeMap::from([(self.node, Member { address: address.to_owned() })]);
        let members = Membership::new(vec![BTreeSet::from([self.node])], nodes);
        let membership = StoredMembership::new(Some(last), members.map_err(io::Error::other)?);
        let (snapshots, _) = Snapshots::open(create_subfolder(folder, "snapshots")?)?;
        snapshots.build(state, &Position { applied: Some(last), membership })?;
        // A log on a full disk would wait for space.
        let space = rustix::fs::statvfs(folder)?;
        if space.f_bavail.saturating_mul(space.f_frsize) < LOG_SPACE {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut log = LogStore::open(&create_subfolder(folder, "raft")?)?;
        log.purge(last).await?;
        log.save_vote(&Vote::new(term, self.node)).await?; // also syncs the purge
        log.close();
        Ok(())
    }

    fn owner(&self) -> Owner {
        let deployment = Some(Arc::clone(&self.deployment));
        Owner { deployment, region: self.region.clone(), node: Some(self.node) }
    }
}

/// Space for two files of the log.
const LOG_SPACE: u64 = 2 * crate::log::files::CHUNK_SIZE_MAX as u64;

impl NodeStorage {
    /// Returns the state after all entries that this node knows to be committed. Before the engine
    /// runs, [`crate::StateReader`] may have an older one.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn committed_state(&mut self) -> io::Result<RegionState> {
        let end = self.log.read_committed().await?.map_or(0, |id| id.index + 1);
        Ok(replay(self, end).await?.state)
    }

    /// Returns the state after the whole log. After a crash, the last entries may have been
    /// acknowledged although this node doesn't know that they are committed.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn newest_state(&mut self) -> io::Result<RegionState> {
        Ok(replay(self, u64::MAX).await?.state)
    }
}

/// Applies the entries before the index `end` to a copy of the stored state.
async fn replay(storage: &mut NodeStorage, end: u64) -> io::Result<Survivor> {
    let mut state = RegionState::clone(&storage.handle.reader().state());
    let (mut last, stored) = storage.machine.applied_state().await?;
    let mut membership = stored.membership().clone();
    for entry in storage.log.try_get_log_entries(last.map_or(0, |id| id.index + 1)..end).await? {
        last = Some(entry.log_id);
        match entry.payload {
            Payload::Blank => drop(apply_blank(&mut state, entry.log_id)),
            Payload::Membership(changed) => membership = changed,
            Payload::Normal(proposal) => {
                let command = Command::decode(&proposal.0).map_err(io::Error::other)?;
                meridian_state::apply(&mut state, &command);
            }
        }
    }
    let address = |node: u64| Some((node, membership.get_node(&node)?.address.clone()));
    let voters = membership.voter_ids().filter_map(address).collect();
    let last = last.map_or((0, 0), |id| (id.leader_id.term, id.index));
    Ok(Survivor { state, last, voters, must_catch_up: storage.handle.newcomer().must_catch_up() })
}

/// Replaces the Raft data by that of a new group, if there is one. Can be repeated after a crash.
pub(crate) fn complete(dir: &DataDir) -> Result<Option<PathBuf>, StorageError> {
    let path = dir.path();
    let ready = path.join(READY);
    if !ready.exists() {
        return Ok(None);
    }
    let is_untouched = ready.join("snapshots").exists();
    let aside = (is_untouched && has_raft_data(path)).then(|| move_aside(dir)).transpose()?;
    for name in ["snapshots", "raft"].into_iter().filter(|name| ready.join(name).exists()) {
        rename(&ready.join(name), &path.join(name), path)?;
    }
    CatchUp::open(path, None)?.finish()?;
    identity::remove(path)?;
    fs::remove_dir(&ready)
        .and_then(|()| sync_folder(path))
        .map_err(|source| StorageError::io("remove", &ready, source))?;
    Ok(aside)
}

fn rename(from: &Path, to: &Path, parent: &Path) -> Result<(), StorageError> {
    let moved = fs::rename(from, to).and_then(|()| sync_folder(parent));
    moved.map_err(|source| StorageError::io("move", from, source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_that_has_only_waited_has_no_data() {
        let region: Region = "us-east-1".parse().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let lock = || StoppedNode::lock(folder.path(), "test", &region, 1).unwrap();
        let owner = lock().owner();
        let open = || NodeStorage::open_node(folder.path(), &owner, Partition::Aws).unwrap();
        for is_clean in [true, false, true] {
            open().handle.close(is_clean).await;
            assert!(!lock().has_data());
        }
        let mut storage = open();
        storage.log.save_vote(&Vote::new(1, 1)).await.unwrap();
        storage.handle.close(true).await;
        drop(storage);
        assert!(lock().has_data());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_exchange_that_ends_after_any_step_gives_the_old_or_the_new_group() {
        let region: Region = "us-east-1".parse().unwrap();
        let state = RegionState::new(region.clone(), Partition::Aws);
        let steps = [
            (DRAFT, READY),
            ("raft", "old-raft"),
            ("snapshots", "old-snapshots"),
            ("new-group/snapshots", "snapshots"),
            ("new-group/raft", "raft"),
        ];
        for done in 0..=steps.len() {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path();
            let node = StoppedNode::lock(path, "test", &region, 2).unwrap();
            node.start_group(&state, 10, "old:1").await.unwrap();
            node.write(&path.join(DRAFT), &state, 20, "new:1").await.unwrap();
            let owner = node.owner();
            drop(node);
            for (from, to) in &steps[..done] {
                fs::rename(path.join(from), path.join(to)).unwrap();
            }
            let mut storage = NodeStorage::open_node(path, &owner, Partition::Aws).unwrap();
            let found = replay(&mut storage, u64::MAX).await.unwrap();
            let expected = if done == 0 { (11, "old:1") } else { (21, "new:1") };
            assert_eq!((found.last.1, found.voters[&2].as_str()), expected, "after {done} steps");
            assert!(!storage.handle.newcomer().must_catch_up());
            storage.handle.close(true).await;
        }
    }
}
