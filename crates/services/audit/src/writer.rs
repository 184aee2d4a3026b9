//! The writer of a trail and its queue.
//!
//! A caller that gets the lock of the writer writes its own record, and then the records that were
//! queued meanwhile: passing a record to a thread and waiting for the result costs more than the
//! write. The other callers queue their records, so that a write that stalls blocks only one
//! thread. While records arrive at short intervals, all callers first queue their records and then
//! try to get the lock: one write then serves all records that are ready.
//!
//! Always true: the head in memory advances only after the lines are in the file. After a failed
//! write, the file is truncated to its last complete line before the next write. No queued record
//! is forgotten: a caller tries to get the lock after it has queued its record, and a thread that
//! releases the lock checks the queue again afterwards.

mod threads;
mod watching;

use std::fs::File;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::time::Instant;

use tokio::sync::{Semaphore, mpsc, oneshot};

pub(crate) use self::threads::start;
use crate::chain::{Head, write_line};
use crate::files::list_files;
use crate::recovery::{self, OpenFile, begin_file};
use crate::space::UNMEASURED_BYTES_MAX;
use crate::trail::{End, Shared, TrailConfig, TrailError};

/// A record in the queue.
pub(crate) struct QueuedRecord {
    pub(crate) text: Vec<u8>,
    pub(crate) units: u32,
    pub(crate) done: oneshot::Sender<Result<(), TrailError>>,
}

/// A message to the writing thread.
pub(crate) enum Message {
    /// Write the queue, because a caller has written its maximum number of groups.
    Drain,
    /// Check that the current file is in place and writable, and close it if it is too old.
    Probe,
    /// Write the queued records and close the trail.
    Close(oneshot::Sender<Result<(), TrailError>>),
}

/// The writer and its queue, shared by all callers and the writing thread.
pub(crate) struct WriteQueue {
    /// `None` once the trail is closed.
    writer: Mutex<Option<Writer>>,
    /// Bounded in bytes by the trail's semaphore.
    queue: Mutex<Vec<QueuedRecord>>,
    thread: mpsc::UnboundedSender<Message>,
    /// True while a [`Message::Drain`] is pending, so that no second one is sent.
    is_drain_pending: AtomicBool,
    shared: Arc<Shared>,
}

impl WriteQueue {
    /// Writes `text` in this thread. Returns `None` if another thread is writing.
    pub(crate) fn try_write_now(&self, text: &[u8]) -> Option<Result<(), TrailError>> {
        let writer = self.try_lock_writer()?;
        Some(self.write_and_drain(writer, text))
    }

    /// Writes `text` in this thread. Waits for the lock if another thread is writing.
    pub(crate) fn write_blocking(&self, text: &[u8]) -> Result<(), TrailError> {
        self.write_and_drain(self.writer(), text)
    }

    fn write_and_drain(
        &self,
        mut writer: MutexGuard<'_, Option<Writer>>,
        text: &[u8],
    ) -> Result<(), TrailError> {
        let result =
            writer.as_mut().map_or(Err(TrailError::Closed), |writer| writer.write_all(&[text]));
        self.drain(writer);
        result
    }

    /// Queues `job`. If another thread is writing, it writes this record as well; otherwise the
    /// next [`Self::drain_if_idle`] does.
    pub(crate) fn queue(&self, job: QueuedRecord) {
        self.jobs().push(job);
    }

    /// Writes the queued records, unless another thread is writing. That thread checks the queue
    /// again after it has released the lock.
    pub(crate) fn drain_if_idle(&self) {
        if !self.jobs().is_empty()
            && let Some(writer) = self.try_lock_writer()
        {
            self.drain(writer);
        }
    }

    /// Closes the trail after the queued records are written.
    pub(crate) fn close(
        &self,
        done: oneshot::Sender<Result<(), TrailError>>,
    ) -> Result<(), TrailError> {
        self.thread.send(Message::Close(done)).map_err(|_| TrailError::Closed)
    }

    /// Writes the queued records, and those that are queued meanwhile. After [`CALLER_GROUPS_MAX`]
    /// groups, the writing thread continues, so that the caller is not delayed any longer.
    fn drain(&self, writer: MutexGuard<'_, Option<Writer>>) {
        let mut held = Some(writer);
        for _ in 0..CALLER_GROUPS_MAX {
            // the thread that has the lock checks the queue again
            let Some(mut writer) = held.take().or_else(|| self.try_lock_writer()) else { return };
            self.write_group(&mut writer);
            drop(writer);
            if self.jobs().is_empty() {
                return;
            }
        }
        if !self.is_drain_pending.swap(true, Ordering::AcqRel) {
            // fails only if the trail is closed, which drops the queued records
            let _closed = self.thread.send(Message::Drain);
        }
    }

    /// Writes all queued records, without a limit. As in [`Self::drain`], the queue is checked
    /// again after the lock is released.
    fn drain_all(&self) {
        while !self.jobs().is_empty() {
            self.write_group(&mut self.writer());
        }
    }

    /// Checks whether writing works again. This cannot be left to the next request: a node that
    /// cannot write is not ready, so it may receive no requests. For the same reason, an old
    /// file is closed here, and a lost one is replaced.
    fn probe(&self) {
        if let Some(writer) = self.writer().as_mut() {
            writer.probe();
            writer.check_file();
        }
        self.drain_all();
    }

    /// Drops the writer and the queued records. Their callers receive [`TrailError::Closed`].
    fn end(&self) {
        drop(self.writer().take());
        self.jobs().clear();
    }

    /// Writes the oldest queued records with one call. If the trail is closed, drops them: their
    /// callers then receive [`TrailError::Closed`].
    fn write_group(&self, writer: &mut Option<Writer>) {
        let mut group = {
            let mut jobs = self.jobs();
            let count = jobs.len().min(GROUP_RECORDS_MAX);
            let rest = jobs.split_off(count);
            std::mem::replace(&mut *jobs, rest)
        };
        if let Some(writer) = writer.as_mut().filter(|_| !group.is_empty()) {
            writer.write(&mut group);
        }
    }

    fn try_lock_writer(&self) -> Option<MutexGuard<'_, Option<Writer>>> {
        match self.writer.try_lock() {
            Ok(writer) => Some(writer),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Poisoned(_)) => unreachable!("no holder of this lock panics"),
        }
    }

    fn writer(&self) -> MutexGuard<'_, Option<Writer>> {
        self.writer.lock().expect("no holder of this lock panics")
    }

    fn jobs(&self) -> MutexGuard<'_, Vec<QueuedRecord>> {
        self.queue.lock().expect("no holder of this lock panics")
    }
}

/// Adds records to the hash chain and writes them.
pub(crate) struct Writer {
    config: TrailConfig,
    head: Head,
    current: OpenFile,
    /// True if a failed write may have left a part of a line after `current.bytes`.
    must_truncate: bool,
    /// The time at which the current file must be closed because of its age.
    rotate_at: Option<Instant>,
    /// True if that time has come.
    must_rotate: bool,
    /// Bytes written since this writer last measured the free space.
    unmeasured_bytes: u64,
    lines: Vec<u8>,
    shared: Arc<Shared>,
    room: Arc<Semaphore>,
    unsynced_files: Arc<Mutex<Vec<Arc<File>>>>,
}

impl Writer {
    pub(crate) fn new(
        config: TrailConfig,
        head: Head,
        current: OpenFile,
        shared: Arc<Shared>,
        room: Arc<Semaphore>,
    ) -> Self {
        let syncs = Arc::new(Mutex::new(vec![Arc::clone(&current.file)]));
        // The age of records from before the start is unknown.
        let holds_records = head.sequence > current.start;
        let rotate_at = (holds_records && config.rotate_age.is_some()).then(Instant::now);
        let writer = Self {
            config,
            head,
            current,
            must_truncate: false,
            rotate_at,
            must_rotate: false,
            unmeasured_bytes: 0,
            lines: Vec::new(),
            shared,
            room,
            unsynced_files: syncs,
        };
        writer.publish_end();
        writer
    }

    /// Makes the written lines visible to readers.
    fn publish_end(&self) {
        self.shared.set_end(End {
            head: self.head,
            file: self.current.start + 1,
            bytes: self.current.bytes,
            rotate_at: self.rotate_at,
        });
    }

    /// Writes `jobs` with one call and sends the result to each caller.
    fn write(&mut self, jobs: &mut Vec<QueuedRecord>) {
        let texts: Vec<&[u8]> = jobs.iter().map(|job| job.text.as_slice()).collect();
        let result = self.write_all(&texts);
        let units: u32 = jobs.iter().map(|job| job.units).sum();
        for job in jobs.drain(..) {
            // fails if the caller no longer waits
            let _gone = job.done.send(result.clone());
        }
        self.room.add_permits(units as usize);
    }

    /// Writes records with one call, and counts them.
    pub(crate) fn write_all(&mut self, texts: &[&[u8]]) -> Result<(), TrailError> {
        let result = self.try_write(texts);
        let counts = &self.shared.counts;
        match &result {
            Ok(bytes) => {
                counts.records.inc_by(texts.len() as u64);
                counts.bytes.inc_by(*bytes);
                counts.writes.inc();
                self.watch_space(*bytes);
            }
            Err(_) => drop(counts.failures.inc_by(texts.len() as u64)),
        }
        self.log_health_change(result.as_ref().err());
        result.map(|_| ())
    }

    /// Measures the free space after a number of bytes. The periodic measurement alone is not
    /// enough: a burst of records can use the whole reserve within one interval.
    fn watch_space(&mut self, written: u64) {
        self.unmeasured_bytes += written;
        if self.unmeasured_bytes >= UNMEASURED_BYTES_MAX {
            self.unmeasured_bytes = 0;
            self.shared.check_space(&self.config);
        }
    }

    fn try_write(&mut self, texts: &[&[u8]]) -> Result<u64, TrailError> {
        if self.shared.unsynced.load(Ordering::Relaxed) {
            return Err(TrailError::Unsynced);
        }
        self.prepare_file().map_err(write_error)?;
        let mut head = self.head;
        self.lines.clear();
        for text in texts {
            head = head.next(text);
            write_line(&mut self.lines, head, text);
        }
        if let Err(error) = (&*self.current.file).write_all(&self.lines) {
            self.must_truncate = true;
            return Err(write_error(error));
        }
        let bytes = self.lines.len() as u64;
        self.lines.shrink_to(LINES_BYTES_KEPT);
        self.current.bytes += bytes;
        self.head = head;
        if self.rotate_at.is_none() {
            self.rotate_at = self.config.rotate_age.and_then(|age| Instant::now().checked_add(age));
        }
        self.publish_end();
        self.shared.written.fetch_add(1, Ordering::Release);
        Ok(bytes)
    }

    /// Prepares the current file for a write: removes the remains of a failed write, and begins the
    /// next file if this one is lost, full or too old.
    fn prepare_file(&mut self) -> io::Result<()> {
        // A truncation to the expected length would hide that the file has become shorter.
        if self.shared.is_check_due.swap(false, Ordering::AcqRel) || self.must_truncate {
            self.replace_lost_file()?;
        }
        self.truncate_remains()?;
        let holds_records = self.head.sequence > self.current.start;
        let budgeted_bytes = self.shared.file_bytes_max.load(Ordering::Relaxed);
        let is_full = self.current.bytes >= self.config.rotate_bytes.min(budgeted_bytes);
        let is_due = self.must_rotate || is_full;
        if holds_records && is_due && !self.shared.unsynced.load(Ordering::Relaxed) {
            // Recovery reads only the newest file, so a power failure must not shorten this one.
            self.shared.sync(&[Arc::clone(&self.current.file)]).map_err(io::Error::other)?;
            if !self.replace_lost_file()? {
                let next = begin_file(&self.config.directory, &self.config.node, self.head)?;
                self.continue_in(next);
            }
        }
        Ok(())
    }

    fn continue_in(&mut self, next: OpenFile) {
        self.unsynced_files
            .lock()
            .expect("no holder of this lock panics")
            .push(Arc::clone(&next.file));
        self.current = next;
        self.rotate_at = None;
        self.must_rotate = false;
        self.publish_end();
        // so that the syncing thread releases the closed file even if no record follows
        self.shared.written.fetch_add(1, Ordering::Release);
    }

    /// Begins the next file if the current one is lost or too old. A failure has the same effect as
    /// for a full file: records are refused until it succeeds.
    fn check_file(&mut self) {
        if self.shared.unsynced.load(Ordering::Relaxed) {
            return;
        }
        self.must_rotate |= self.rotate_at.is_some_and(|at| at <= Instant::now());
        let checked = self.replace_lost_file().and_then(|_| {
            // A full file waits for the next record.
            if self.must_rotate { self.prepare_file() } else { Ok(()) }
        });
        if let Err(error) = checked {
            self.log_health_change(Some(&write_error(error)));
        }
    }

    fn truncate_remains(&mut self) -> io::Result<()> {
        if self.must_truncate {
            self.current.file.set_len(self.current.bytes)?;
            self.must_truncate = false;
        }
        Ok(())
    }

    /// After a failed sync, writes the lines again that may be lost. After a failed write, appends
    /// some bytes after the last line as a test and removes them again.
    fn probe(&mut self) {
        if self.shared.can_resync.load(Ordering::Relaxed)
            && self.resync().is_ok_and(|is_intact| is_intact)
        {
            self.shared.can_resync.store(false, Ordering::Relaxed);
            self.shared.unsynced.store(false, Ordering::Relaxed);
            tracing::info!("the audit trail is synced again");
        }
        if self.shared.writable.load(Ordering::Relaxed) {
            return;
        }
        let result = self.prepare_file().and_then(|()| {
            self.must_truncate = true;
            (&*self.current.file).write_all(&[b' '; PROBE_BYTES])?;
            self.prepare_file()
        });
        self.log_health_change(result.map_err(write_error).as_ref().err());
    }

    /// Rewrites the files that may contain unsynced lines. Returns whether all of their lines were
    /// still present.
    fn resync(&mut self) -> io::Result<bool> {
        self.truncate_remains()?;
        let unsynced = self.unsynced_files.lock().expect("no holder of this lock panics").len();
        let files = list_files(&self.config.directory)?;
        let mut head = None;
        for path in &files[files.len().saturating_sub(unsynced)..] {
            head = recovery::rewrite(path, &self.config.node)?;
            if head.is_none() {
                return Ok(false);
            }
        }
        Ok(head == Some(self.head))
    }

    /// Logs once when writing stops working, and once when it works again.
    fn log_health_change(&self, error: Option<&TrailError>) {
        let was_writable = self.shared.writable.swap(error.is_none(), Ordering::Relaxed);
        match error {
            Some(error) if was_writable => {
                let cause = std::error::Error::source(error).map(ToString::to_string);
                tracing::error!(
                    %error, cause,
                    "audit records cannot be written; requests are refused"
                );
            }
            None if !was_writable => tracing::info!("audit records can be written again"),
            _ => {}
        }
    }
}

impl Drop for Writer {
    /// Callers that wait for space in the queue receive an error.
    fn drop(&mut self) {
        self.room.close();
    }
}

fn write_error(error: io::Error) -> TrailError {
    TrailError::Write(Arc::new(error))
}

/// Limits the time that callers wait for a write, not the throughput.
const GROUP_RECORDS_MAX: usize = 512;
/// The number of groups that a caller writes before the writing thread continues.
const CALLER_GROUPS_MAX: usize = 16;
const LINES_BYTES_KEPT: usize = 4 << 20;
/// The block size of common file systems, so that this write fails on a full disk.
const PROBE_BYTES: usize = 4096;

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;

    use super::*;
    use crate::anchor::Anchor;
    use crate::verify::verify;

    fn job(text: &str) -> (QueuedRecord, oneshot::Receiver<Result<(), TrailError>>) {
        let (done, outcome) = oneshot::channel();
        (QueuedRecord { text: text.as_bytes().to_vec(), units: 1, done }, outcome)
    }

    pub(super) fn write_one(writer: &mut Writer, text: &str) -> Result<(), TrailError> {
        let (job, mut outcome) = job(text);
        writer.write(&mut vec![job]);
        outcome.try_recv().expect("`write` sends the result before it returns")
    }

    fn with_one_file_per_record(directory: &std::path::Path) -> (Writer, Arc<Shared>) {
        let config = TrailConfig {
            rotate_bytes: 0,
            ..TrailConfig::new(directory, "us-east-1".parse().unwrap(), 1)
        };
        let opened = recovery::open(directory, &config.node).unwrap();
        let shared = Arc::new(Shared::new(opened.recovery.head, Anchor::default()));
        let room = Arc::new(Semaphore::new(0));
        let head = opened.recovery.head;
        (Writer::new(config, head, opened.current, Arc::clone(&shared), room), shared)
    }

    #[test]
    fn a_failed_write_refuses_its_records_and_leaves_nothing_behind() {
        let directory = tempfile::tempdir().unwrap();
        let config = TrailConfig::new(directory.path(), "us-east-1".parse().unwrap(), 1);
        let opened = recovery::open(directory.path(), &config.node).unwrap();
        let shared = Arc::new(Shared::new(opened.recovery.head, Anchor::default()));
        let original = Arc::clone(&opened.current.file);
        let room = Arc::new(Semaphore::new(0));
        let mut writer = Writer::new(
            config,
            opened.recovery.head,
            opened.current,
            Arc::clone(&shared),
            Arc::clone(&room),
        );
        write_one(&mut writer, "{\"n\":1}").unwrap();

        writer.current.file = Arc::new(OpenOptions::new().append(true).open("/dev/full").unwrap());
        let refused = write_one(&mut writer, "{\"n\":2}").unwrap_err();
        assert!(
            matches!(
                &refused,
                TrailError::Write(cause) if cause.kind() == io::ErrorKind::StorageFull
            ),
            "{refused}"
        );
        assert!(!shared.writable.load(Ordering::Relaxed));
        assert_eq!(shared.counts.failures.get(), 1);

        (&*original).write_all(b"{\"sequence\":2,\"ha").unwrap(); // an incomplete write
        writer.current.file = original;
        write_one(&mut writer, "{\"n\":3}").unwrap();
        assert!(shared.writable.load(Ordering::Relaxed));
        assert_eq!(room.available_permits(), 3);
        let verified = verify(directory.path(), None).unwrap();
        assert_eq!((verified.records, verified.head), (2, writer.head));
    }

    #[test]
    fn no_file_is_begun_before_the_former_one_is_on_the_disk() {
        let directory = tempfile::tempdir().unwrap();
        let (mut writer, _) = with_one_file_per_record(directory.path());
        write_one(&mut writer, "{}").unwrap();
        // It takes writes, but cannot be synced.
        writer.current.file = Arc::new(OpenOptions::new().append(true).open("/dev/null").unwrap());
        assert!(write_one(&mut writer, "{}").is_err());
        writer.probe();
        assert_eq!(list_files(directory.path()).unwrap().len(), 1);
    }

    #[test]
    fn lines_lost_on_a_full_disk_are_written_again() {
        let directory = tempfile::tempdir().unwrap();
        let (mut writer, shared) = with_one_file_per_record(directory.path());
        write_one(&mut writer, "{\"n\":1}").unwrap();
        write_one(&mut writer, "{\"n\":2}").unwrap();
        shared.stop_after_failed_sync(&io::ErrorKind::StorageFull.into());
        assert!(matches!(write_one(&mut writer, "{}"), Err(TrailError::Unsynced)));
        writer.probe();
        write_one(&mut writer, "{\"n\":3}").unwrap();
        assert_eq!(verify(directory.path(), Some(writer.head)).unwrap().records, 3);

        shared.stop_after_failed_sync(&io::ErrorKind::StorageFull.into());
        let newest = list_files(directory.path()).unwrap().pop().unwrap();
        let header = std::fs::read_to_string(&newest).unwrap().find('\n').unwrap() + 1;
        OpenOptions::new().write(true).open(&newest).unwrap().set_len(header as u64).unwrap();
        writer.probe();
        assert!(
            matches!(write_one(&mut writer, "{}"), Err(TrailError::Unsynced)),
            "a record is lost"
        );
    }
}
