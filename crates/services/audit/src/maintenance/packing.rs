//! The slow part of the maintenance: indexing and compression.
//!
//! Always true: an original is removed only after its compressed file is complete and synced.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use super::survey::TrailFile;
use crate::compression::compress;
use crate::index::{Indexer, Proceed};
use crate::source::Source;
use crate::space::Space;
use crate::trail::Shared;

/// setpriority(2): nice values end at 19.
const LOWEST_PRIORITY: i32 = 19;

/// How a piece of work competes with requests for the CPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// It uses idle time only. Since it may get none, it gives up once the trail has grown by this
    /// many bytes or the time is up, so that the priority is decided again.
    Idle { growth_max: u64, time_max: Duration },
    /// It has the priority of a request.
    Urgent,
}

/// Indexes and compresses the files of one trail.
pub(super) struct Packer {
    directory: PathBuf,
    shared: Arc<Shared>,
    indexer: Indexer,
    /// Its sender is dropped when the trail is closed.
    stopped: Mutex<Receiver<()>>,
}

impl Packer {
    pub(super) fn new(directory: PathBuf, shared: Arc<Shared>, stopped: Receiver<()>) -> Self {
        let indexer = Indexer::new(directory.clone(), Arc::clone(&shared));
        Self { directory, shared, indexer, stopped: Mutex::new(stopped) }
    }

    /// Waits for `time`. Returns false as soon as the trail is closed.
    pub(super) fn pause(&self, time: Duration) -> bool {
        self.stopped().recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }

    pub(super) fn is_closing(&self) -> bool {
        self.stopped().try_recv() == Err(TryRecvError::Disconnected)
    }

    /// Indexes the records that were written since the last call.
    pub(super) fn index_new_records(&self, priority: Priority) -> io::Result<Option<()>> {
        if !self.indexer.is_behind() {
            return Ok(Some(()));
        }
        self.run(priority, |proceed| self.indexer.follow(proceed))
    }

    pub(super) fn is_indexed(&self, file: &TrailFile) -> bool {
        self.indexer.is_indexed(file.extent)
    }

    /// Builds the index of a closed file if it is missing or damaged.
    pub(super) fn repair_index(
        &self,
        file: &TrailFile,
        priority: Priority,
    ) -> io::Result<Option<()>> {
        self.run(priority, |proceed| self.indexer.repair(file.extent, proceed))
    }

    /// Compresses a closed file, and returns its new length.
    pub(super) fn compress(&self, file: &TrailFile, priority: Priority) -> io::Result<Option<u64>> {
        self.run(priority, |proceed| {
            let proceed = || {
                // This can take minutes on a busy machine. The next round reports a lasting
                // failure.
                let _ = self.indexer.follow(proceed);
                // Nobody knows beforehand how much the file will shrink.
                if Space::of(&self.directory)?.is_some_and(Space::is_nearly_exhausted) {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                proceed()
            };
            let mut source = Source::closed(&self.directory, file.extent)?;
            let index = self.indexer.index_of(&mut source, &proceed)?;
            compress(&self.directory, source, index, &proceed)
        })
    }

    /// Returns `None` if the work was interrupted.
    fn run<T: Send>(
        &self,
        priority: Priority,
        work: impl FnOnce(Proceed<'_>) -> io::Result<T> + Send,
    ) -> io::Result<Option<T>> {
        let written = || self.shared.counts.bytes.get();
        let (written_before, began) = (written(), Instant::now());
        let is_interrupted = || match priority {
            _ if self.is_closing() => true,
            Priority::Idle { growth_max, time_max } => {
                written() - written_before > growth_max || began.elapsed() > time_max
            }
            Priority::Urgent => false,
        };
        let proceed =
            || if is_interrupted() { Err(io::Error::other("interrupted")) } else { Ok(()) };
        let result = match priority {
            Priority::Idle { .. } => in_idle_time(|| work(&proceed)),
            Priority::Urgent => work(&proceed),
        };
        match result {
            Err(_) if is_interrupted() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Lets the shipping know that the closed files before `first` have their final form.
    pub(super) fn release_before(&self, first: u64) {
        self.shared.compression_tried_below.store(first, Ordering::Release);
    }

    fn stopped(&self) -> MutexGuard<'_, Receiver<()>> {
        self.stopped.lock().expect("no holder of this lock panics")
    }
}

/// Runs `work` in a thread of its own, because a thread can't raise its priority again.
fn in_idle_time<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("audit-pack".to_owned());
        let thread = builder.spawn_scoped(scope, || {
            // Without a process ID, Linux changes the priority of the calling thread. If that
            // fails, the thread keeps its normal priority.
            let _ = rustix::process::setpriority_process(None, LOWEST_PRIORITY);
            work()
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
