//! A Raft log in memory that loses unsynced writes in a crash.
//!
//! It syncs what the real log syncs: entries before their callback, and votes and truncations
//! before the call returns. The committed position and purges only go along with the next sync.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use meridian_storage::raft_types::{Entry, LogId, TypeConfig, Vote};
use meridian_storage::{NodeLog, encode_entry};
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::node::Machine;

/// The content of a log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Records {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

#[derive(Clone)]
enum Write {
    Vote(Vote),
    Committed(LogId),
    Entry(Entry),
    Truncate { from: u64 },
    Purge(LogId),
}

enum Unsynced {
    Write(Write),
    Engine(IOFlushed<TypeConfig>),
    Caller(oneshot::Sender<()>),
}

impl Records {
    fn write(&mut self, write: Write) {
        match write {
            Write::Vote(vote) => self.vote = Some(vote),
            Write::Committed(id) => self.committed = Some(id),
            Write::Entry(entry) => drop(self.entries.insert(entry.log_id.index, entry)),
            Write::Truncate { from } => drop(self.entries.split_off(&from)),
            Write::Purge(upto) => {
                self.entries = self.entries.split_off(&(upto.index + 1));
                self.purged = Some(upto);
            }
        }
    }

    fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, entry)| entry.log_id).or(self.purged)
    }
}

/// The log of one run of a node. What it syncs goes to the disk of its machine.
#[derive(Clone)]
pub(crate) struct SimulatedLog(Arc<Inner>);

struct Inner {
    machine: Arc<Machine>,
    written: Mutex<Records>,
    unsynced: Mutex<VecDeque<Unsynced>>,
    sync_wanted: Notify,
}

impl SimulatedLog {
    pub(crate) fn open(machine: Arc<Machine>) -> Self {
        let written = Mutex::new(machine.disk.lock().log.clone());
        Self(Arc::new(Inner {
            machine,
            written,
            unsynced: Mutex::default(),
            sync_wanted: Notify::new(),
        }))
    }

    /// Syncs writes after a random delay, while the disk does not stall.
    pub(crate) async fn run(self) {
        loop {
            self.0.sync_wanted.notified().await;
            let count = self.0.unsynced.lock().len();
            tokio::time::sleep(self.0.machine.shared.millis_below(15)).await;
            self.0.machine.wait_for_disk().await;
            self.sync(count);
        }
    }

    /// Keeps a random part of the unsynced writes, as a power failure does.
    pub(crate) fn crash(&self) {
        let shared = &self.0.machine.shared;
        let mut unsynced = self.0.unsynced.lock();
        unsynced.retain(|item| matches!(item, Unsynced::Write(_)));
        let kept = usize::try_from(shared.below(unsynced.len() as u64 + 1)).unwrap();
        if unsynced.drain(kept..).any(|lost| matches!(lost, Unsynced::Write(Write::Entry(_)))) {
            shared.count("a crash loses unsynced entries");
        }
        drop(unsynced);
        self.close();
    }

    fn sync(&self, count_max: usize) {
        let mut unsynced = self.0.unsynced.lock();
        let count = count_max.min(unsynced.len());
        for item in unsynced.drain(..count) {
            match item {
                Unsynced::Write(write) => self.0.machine.disk.lock().log.write(write),
                Unsynced::Engine(callback) => callback.io_completed(Ok(())),
                Unsynced::Caller(caller) => drop(caller.send(())),
            }
        }
    }

    fn write(&self, write: Write) {
        self.0.written.lock().write(write.clone());
        self.0.unsynced.lock().push_back(Unsynced::Write(write));
    }

    fn request_sync(&self, listener: Unsynced) {
        self.0.unsynced.lock().push_back(listener);
        self.0.sync_wanted.notify_one();
    }

    async fn write_durably(&self, write: Write) -> io::Result<()> {
        self.write(write);
        let (caller, synced) = oneshot::channel();
        self.request_sync(Unsynced::Caller(caller));
        synced.await.map_err(io::Error::other)
    }
}

impl Debug for SimulatedLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimulatedLog").finish_non_exhaustive()
    }
}

impl NodeLog for SimulatedLog {
    fn span(&self) -> io::Result<LogState<TypeConfig>> {
        let records = self.0.written.lock();
        Ok(LogState { last_purged_log_id: records.purged, last_log_id: records.last() })
    }

    fn size(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn is_pristine(&self) -> io::Result<bool> {
        Ok(*self.0.written.lock() == Records::default())
    }

    fn begin_sync(&self) {
        self.request_sync(Unsynced::Caller(oneshot::channel().0));
    }

    fn close(&self) {
        self.sync(usize::MAX);
    }
}

impl RaftLogReader<TypeConfig> for SimulatedLog {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        Ok(self.0.written.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let purged = self.0.written.lock().purged;
        assert!(purged.is_none_or(|id| id.index < start), "entry {start} is read after its purge");
        self.try_get_log_entries(start..end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.written.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for SimulatedLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.span()
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write_durably(Write::Vote(*vote)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let records = self.0.written.lock();
        let is_new = committed > records.committed && committed <= records.last();
        let Some(committed) = committed.filter(|_| is_new) else { return Ok(()) };
        let first = records.committed.map_or(0, |id| id.index + 1).min(committed.index);
        for (index, entry) in records.entries.range(first..=committed.index) {
            self.0.machine.shared.note_committed(self.0.machine.node, *index, &encode_entry(entry));
        }
        drop(records);
        self.write(Write::Committed(committed));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.0.written.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        entries.into_iter().for_each(|entry| self.write(Write::Entry(entry)));
        self.request_sync(Unsynced::Engine(callback));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.0.machine.shared.count("a log is truncated");
        self.write_durably(Write::Truncate { from: last.map_or(0, |id| id.index + 1) }).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.write(Write::Purge(upto));
        self.begin_sync();
        Ok(())
    }
}
