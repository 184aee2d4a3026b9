//! The threads of a trail. One writes the queue when callers cannot empty it, one syncs the files
//! and checks the free space and the current file, and one indexes and maintains the
//! files (see [`crate::maintenance`]).

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak, mpsc as std_mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, oneshot};

use super::{Message, WriteQueue, Writer};
use crate::maintenance::{Deleter, Maintenance};
use crate::trail::{OpenError, Shared, TrailConfig, TrailError};

/// Starts the threads of a trail. They end when it is closed or dropped, and hold `lock` until
/// then.
pub(crate) fn start(writer: Writer, lock: File) -> Result<Arc<WriteQueue>, OpenError> {
    let config = writer.config.clone();
    let shared = Arc::clone(&writer.shared);
    shared.set_lock(Some(lock));
    let files = Arc::clone(&writer.unsynced_files);
    let (sender, messages) = mpsc::unbounded_channel();
    let probes = sender.downgrade();
    let desk = Arc::new(WriteQueue {
        writer: Mutex::new(Some(writer)),
        queue: Mutex::default(),
        thread: sender,
        is_drain_pending: AtomicBool::new(false),
        shared: Arc::clone(&shared),
    });
    let weak = Arc::downgrade(&desk);
    let syncer = Syncer {
        config: config.clone(),
        shared: Arc::clone(&shared),
        files: Arc::clone(&files),
        probes,
        seen: 0,
        requested_rotation: None,
    };
    let deleter = Deleter::new(config.clone(), Arc::clone(&shared), files, Weak::clone(&weak));
    let (stop_syncing, stopped) = std_mpsc::sync_channel(0);
    let syncing = spawn("audit-sync", &config, move || syncer.run(&stopped))?;
    let (stop_maintenance, stopped) = std_mpsc::sync_channel(0);
    let maintenance = Maintenance::new(config.clone(), Arc::clone(&shared), deleter, stopped);
    let maintaining = spawn("audit-files", &config, move || maintenance.run())?;
    let work = move || {
        let closing = run(&weak, messages);
        drop((stop_syncing, stop_maintenance));
        let result = syncing.join().unwrap_or(Err(TrailError::Unsynced));
        let _panicked = maintaining.join(); // a panic leaves the trail valid
        // first, so that the trail can be opened again when the close is reported
        shared.set_lock(None);
        if let Some(done) = closing {
            let _gone = done.send(result);
        }
    };
    spawn("audit-write", &config, work)?;
    Ok(desk)
}

/// Processes messages until the trail is closed or its handle is dropped. Returns the channel for
/// the result of the close.
fn run(
    desk: &Weak<WriteQueue>,
    mut messages: mpsc::UnboundedReceiver<Message>,
) -> Option<oneshot::Sender<Result<(), TrailError>>> {
    while let Some(message) = messages.blocking_recv() {
        let desk = desk.upgrade();
        if let Some(desk) = &desk {
            desk.is_drain_pending.store(false, Ordering::Release);
            desk.drain_all();
        }
        match message {
            Message::Drain => {}
            Message::Probe => {
                if let Some(desk) = &desk {
                    desk.probe();
                    desk.shared.is_probe_pending.store(false, Ordering::Release);
                }
            }
            Message::Close(done) => {
                if let Some(desk) = desk {
                    desk.end();
                }
                return Some(done);
            }
        }
    }
    None
}

fn spawn<T: Send + 'static>(
    name: &str,
    config: &TrailConfig,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, OpenError> {
    let started = thread::Builder::new().name(name.to_owned()).spawn(work);
    started.map_err(|source| OpenError::Io { path: config.directory.clone(), source })
}

/// Syncs written lines to the disk at an interval, and checks the free space.
struct Syncer {
    config: TrailConfig,
    shared: Arc<Shared>,
    /// The files that may contain unsynced lines. The last one is the current file.
    files: Arc<Mutex<Vec<Arc<File>>>>,
    /// The channel for [`Message::Probe`]. The reference is weak, so that it does not keep the
    /// writing thread running.
    probes: mpsc::WeakUnboundedSender<Message>,
    seen: u64,
    /// The newest time for closing a file that was passed on to the writing thread.
    requested_rotation: Option<Instant>,
}

impl Syncer {
    /// Syncs at an interval until the sender of `stopped` is dropped, and then once more.
    fn run(mut self, stopped: &std_mpsc::Receiver<()>) -> Result<(), TrailError> {
        let mut synced_at = Instant::now();
        while stopped.recv_timeout(self.pause(synced_at))
            == Err(std_mpsc::RecvTimeoutError::Timeout)
        {
            self.request_probe();
            if synced_at.elapsed() >= self.config.sync_interval {
                self.shared.check_space(&self.config);
                self.sync();
                synced_at = Instant::now();
            }
        }
        self.sync();
        if self.shared.unsynced.load(Ordering::Relaxed) {
            Err(TrailError::Unsynced)
        } else {
            Ok(())
        }
    }

    /// The time until the next sync or probe, or until the current file can become too old.
    fn pause(&self, synced_at: Instant) -> Duration {
        let until_sync = self.config.sync_interval.saturating_sub(synced_at.elapsed());
        let longest = until_sync.min(PROBE_INTERVAL);
        let Some(age) = self.config.rotate_age else { return longest };
        let rotate_at =
            self.shared.end().rotate_at.filter(|at| Some(*at) != self.requested_rotation);
        let left = rotate_at.map_or(age, |at| at.saturating_duration_since(Instant::now()));
        left.max(PAUSE_MIN).min(longest)
    }

    fn request_probe(&mut self) {
        self.requested_rotation = self.shared.end().rotate_at.filter(|at| *at <= Instant::now());
        if let Some(thread) = self.probes.upgrade()
            && !self.shared.is_probe_pending.swap(true, Ordering::AcqRel)
        {
            let _closed = thread.send(Message::Probe);
        }
    }

    fn sync(&mut self) {
        let written = self.shared.written.load(Ordering::Acquire);
        if written == self.seen {
            return;
        }
        self.seen = written;
        let head = self.shared.end().head;
        let files = self.files.lock().expect("no holder of this lock panics").clone();
        if self.shared.sync(&files).is_ok() {
            let mut remaining = self.files.lock().expect("no holder of this lock panics");
            let finished = files.len() - 1; // lines may have been written to the last one meanwhile
            remaining.drain(..finished);
            drop(remaining);
            if !self.shared.unsynced.load(Ordering::Relaxed) {
                self.shared.anchor.advance(head);
            }
        }
    }
}

/// The longest time for which a lost file goes unnoticed.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Keeps the syncing thread from spinning if files have a maximum age of zero.
const PAUSE_MIN: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use std::io;

    use tokio::sync::Semaphore;

    use super::*;
    use crate::anchor::Anchor;
    use crate::recovery;
    use crate::writer::tests::write_one;

    #[test]
    fn nothing_is_recorded_after_a_failed_sync() {
        let directory = tempfile::tempdir().unwrap();
        let config = TrailConfig::new(directory.path(), "us-east-1".parse().unwrap(), 1);
        let opened = recovery::open(directory.path(), &config.node).unwrap();
        let shared = Arc::new(Shared::new(opened.recovery.head, Anchor::default()));
        let room = Arc::new(Semaphore::new(0));
        let mut writer =
            Writer::new(config, opened.recovery.head, opened.current, Arc::clone(&shared), room);
        write_one(&mut writer, "{}").unwrap();
        let (_other_end, pipe) = io::pipe().unwrap();
        let unsyncable = Arc::new(File::from(std::os::fd::OwnedFd::from(pipe)));
        let (sender, _messages) = mpsc::unbounded_channel();
        let mut syncer = Syncer {
            config: writer.config.clone(),
            shared: Arc::clone(&shared),
            files: Arc::new(Mutex::new(vec![unsyncable])),
            probes: sender.downgrade(),
            seen: 0,
            requested_rotation: None,
        };
        syncer.sync();
        assert!(matches!(write_one(&mut writer, "{}"), Err(TrailError::Unsynced)));
        shared.stop_after_failed_sync(&io::ErrorKind::StorageFull.into());
        writer.probe();
        let result = write_one(&mut writer, "{}");
        assert!(matches!(result, Err(TrailError::Unsynced)), "only a restart helps");
    }
}
