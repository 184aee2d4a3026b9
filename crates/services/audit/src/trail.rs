//! The audit trail of one node. A record is in the file before the response of its request is sent.
//!
//! [`Trail::record`] serializes a record and writes it. If another thread is writing, the record is
//! queued, and that thread writes all queued records with one `write(2)`. So a crash of the process
//! loses no record of an answered request. A power loss may lose the records of the last
//! [`TrailConfig::sync_interval`]: a thread syncs the files at that interval, and [`Trail::close`]
//! syncs them once more. A sync per record would cost more than the recorded operation.
//!
//! Always true: if a record cannot be written, its request fails, and the result of the request
//! must not be sent. The queue is bounded in bytes; when it is full, requests wait.
//!
//! When the disk is nearly full, records of clients are refused until there is space again. A
//! thread of low priority indexes the records, and compresses and deletes closed files.

mod errors;

use std::fs::File;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

pub use errors::{OpenError, TrailError};
use meridian_model::Region;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::{Semaphore, oneshot};

use crate::chain::Head;
use crate::files::append_options;
use crate::index::Catalog;
use crate::record::AuditRecord;
use crate::recovery::{self, Recovery};
use crate::search::{Cursors, TrailReader};
use crate::space::Space;
use crate::writer::{self, QueuedRecord, WriteQueue, Writer};

/// The configuration of a trail.
#[derive(Clone, Debug)]
pub struct TrailConfig {
    /// The directory. It must not contain another trail.
    pub directory: PathBuf,
    /// The Region of the node.
    pub region: Region,
    /// The name of the node, such as `us-east-1/1`. It is part of the hash chain.
    pub node: String,
    /// A new file begins when the current one has this number of bytes.
    pub rotate_bytes: u64,
    /// A file is closed at the latest when its first record was written this long ago, also if no
    /// further record arrives. A file with records from before the start is closed at once.
    pub rotate_age: Option<Duration>,
    /// The interval at which written records are synced to the disk.
    pub sync_interval: Duration,
    /// The maximum size of the queue in bytes. One record of the maximum length always fits.
    pub queue_bytes_max: u32,
    /// Records of clients are refused while the disk has fewer free bytes than this. `None` means
    /// a default that depends on the size of the disk.
    pub free_bytes_min: Option<u64>,
    /// True if closed files are compressed.
    pub compress: bool,
    /// Closed files are deleted when their last write is longer ago than this; `None` keeps them.
    pub retention_age: Option<Duration>,
    /// The time for which files must have been older than `retention_age` before they are deleted.
    pub retention_delay: Duration,
    /// The oldest closed files are deleted while all files together have more bytes than this;
    /// `None` keeps them.
    pub retention_bytes_max: Option<u64>,
    /// True if retention deletes only files that [`TrailReader::mark_shipped`] has marked.
    pub keeps_unshipped: bool,
    /// The time between two runs of the maintenance of closed files.
    pub maintenance_interval: Duration,
}

impl TrailConfig {
    /// The defaults: files of 256 MiB, a sync every second, 64 MiB of waiting records; nothing is
    /// compressed or deleted.
    pub fn new(directory: impl Into<PathBuf>, region: Region, node: u64) -> Self {
        Self {
            directory: directory.into(),
            node: format!("{region}/{node}"),
            region,
            rotate_bytes: 256 << 20,
            rotate_age: None,
            sync_interval: Duration::from_secs(1),
            queue_bytes_max: 64 << 20,
            free_bytes_min: None,
            compress: false,
            retention_age: None,
            retention_delay: Duration::from_hours(1),
            retention_bytes_max: None,
            keeps_unshipped: false,
            maintenance_interval: Duration::from_secs(10),
        }
    }
}

/// The trail of one node, open for writing.
pub struct Trail {
    desk: Arc<WriteQueue>,
    room: Arc<Semaphore>,
    arrival_rate: ArrivalRate,
    shared: Arc<Shared>,
    recovery: Recovery,
    reader: TrailReader,
    log_position: OnceLock<PositionSource>,
}

type PositionSource = Box<dyn Fn() -> Option<String> + Send + Sync>;

impl std::fmt::Debug for Trail {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trail").field("head", &self.head()).finish_non_exhaustive()
    }
}

impl Trail {
    /// Returns whether the trail in `config.directory` is open, in any process.
    #[must_use]
    pub fn is_in_use(config: &TrailConfig) -> bool {
        matches!(lock(config), Err(OpenError::InUse { .. }))
    }

    /// Opens the trail in `config.directory` and continues its chain. Blocks while it reads the
    /// newest file.
    ///
    /// # Errors
    /// [`OpenError`]. Damage that a crash has left is not an error, see [`Trail::recovery`].
    pub fn open(config: TrailConfig) -> Result<Self, OpenError> {
        recovery::create_directory(&config.directory)?;
        let lock = lock(&config)?;
        let opened = recovery::open(&config.directory, &config.node)?;
        log_recovery(&opened.recovery);
        let shared = Arc::new(Shared::starting_at(opened.recovery.head));
        shared.check_space(&config);
        let queue_bytes = (config.queue_bytes_max as usize).max(RECORD_BYTES_MAX);
        let room = Arc::new(Semaphore::new(units(queue_bytes) as usize));
        let reader = TrailReader::new(&config, Arc::clone(&shared));
        let writer = Writer::new(
            config,
            opened.recovery.head,
            opened.current,
            Arc::clone(&shared),
            Arc::clone(&room),
        );
        let desk = writer::start(writer, lock)?;
        Ok(Self {
            desk,
            room,
            arrival_rate: ArrivalRate::begin(),
            shared,
            recovery: opened.recovery,
            reader,
            log_position: OnceLock::new(),
        })
    }

    /// Adds the field `logPosition` to the records of all later changes. `source` returns how far
    /// the node has applied the Raft log. Only the first call has an effect.
    pub fn record_log_positions(
        &self,
        source: impl Fn() -> Option<String> + Send + Sync + 'static,
    ) {
        self.log_position.get_or_init(|| Box::new(source));
    }

    /// Writes `record`, or queues it if another thread is writing or records arrive at short
    /// intervals. The future resolves when the record is in the file.
    ///
    /// Unless the queue is full, the record is written or queued before this function returns, and
    /// will be written even if the future is dropped.
    ///
    /// # Errors
    /// [`TrailError`]. The response to the request must then be a service error.
    pub fn record(
        &self,
        record: &AuditRecord<'_>,
    ) -> impl Future<Output = Result<(), TrailError>> + Send + use<> {
        let started = self.check_and_serialize(record).map_or_else(
            |refusal| RecordState::Ended(Err(refusal)),
            |text| self.write_or_queue(text),
        );
        let waiting = matches!(started, RecordState::Full(_))
            .then(|| (Arc::clone(&self.desk), Arc::clone(&self.room)));
        async move {
            let done = match (started, waiting) {
                (RecordState::Ended(result), _) => return result,
                (RecordState::Queued(done, turn), _) => {
                    // other tasks of this thread that are ready can queue their records first
                    tokio::task::yield_now().await;
                    drop(turn);
                    done
                }
                (RecordState::Full(text), Some((desk, room))) => {
                    let units = units(text.len());
                    room.acquire_many(units).await.map_err(|_| TrailError::Closed)?.forget();
                    let (done, turn) = queue(&desk, text, units);
                    drop(turn);
                    done
                }
                (RecordState::Full(_), None) => {
                    unreachable!("`waiting` is set if the queue is full")
                }
            };
            done.await.unwrap_or(Err(TrailError::Closed))
        }
    }

    /// Checks that the disk has space for records of clients. Must be called before a request
    /// changes anything.
    ///
    /// # Errors
    /// [`TrailError::DiskNearlyFull`]; the record of the request would be refused as well.
    pub fn check_space(&self) -> Result<(), TrailError> {
        if self.shared.is_space_low.load(Ordering::Relaxed) {
            let free_bytes = u64::try_from(self.shared.counts.free_bytes.get()).unwrap_or_default();
            return Err(TrailError::DiskNearlyFull { free_bytes });
        }
        Ok(())
    }

    /// The current end of the chain. If it is stored elsewhere, [`crate::verify()`] can check later
    /// that the trail still contains it.
    #[must_use]
    pub fn head(&self) -> Head {
        self.shared.end().head
    }

    /// Returns a handle for searching and shipping the trail. It does not keep the trail open.
    #[must_use]
    pub fn reader(&self) -> TrailReader {
        self.reader.clone()
    }

    /// Returns whether the last write and the last sync succeeded and the disk has space. A node
    /// that cannot record is not ready.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let is_written = self.shared.writable.load(Ordering::Relaxed)
            && !self.shared.unsynced.load(Ordering::Relaxed);
        is_written && self.check_space().is_ok()
    }

    /// The result of the recovery when the trail was opened.
    #[must_use]
    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// Adds the metrics of the trail to `registry`.
    pub fn register(&self, registry: &mut Registry) {
        let counts = &self.shared.counts;
        registry.register("audit_records", "Audit records written", counts.records.clone());
        registry.register("audit_bytes", "Bytes of audit records written", counts.bytes.clone());
        registry.register("audit_writes", "Group writes to the audit trail", counts.writes.clone());
        registry.register(
            "audit_failures",
            "Audit records that could not be written",
            counts.failures.clone(),
        );
        let help = "Closed files of the audit trail that were not indexed, compressed or deleted";
        registry.register("audit_maintenance_failures", help, counts.maintenance_failures.clone());
        registry.register(
            "audit_trail_bytes",
            "Bytes of all files of the audit trail",
            counts.trail_bytes.clone(),
        );
        registry.register(
            "audit_free_bytes",
            "Free bytes on the disk of the audit trail",
            counts.free_bytes.clone(),
        );
    }

    /// Writes the queued records, syncs them to the disk and closes the trail. Later records are
    /// refused.
    ///
    /// # Errors
    /// [`TrailError::Write`] or [`TrailError::Unsynced`] if the last records may not be on the
    /// disk.
    pub async fn close(&self) -> Result<(), TrailError> {
        let (done, closed) = oneshot::channel();
        self.desk.close(done)?;
        closed.await.unwrap_or(Err(TrailError::Closed))
    }

    /// Serializes `record`. Fails if it belongs to a request of a client and the disk is nearly
    /// full. Records without a request ID come from the node and its operators, who must be able to
    /// work while the disk is full.
    fn check_and_serialize(&self, record: &AuditRecord<'_>) -> Result<Vec<u8>, TrailError> {
        if record.request_id.is_some() {
            self.check_space().inspect_err(|_| {
                self.shared.counts.failures.inc();
            })?;
        }
        let mut text = Vec::with_capacity(RECORD_BYTES_TYPICAL);
        let source = self.log_position.get().filter(|_| !record.read_only);
        record.write(&mut text, source.and_then(|source| source()).as_deref());
        Ok(text)
    }

    /// Writes `text` in this thread, or queues it if records arrive at short intervals or another
    /// thread is writing.
    fn write_or_queue(&self, text: Vec<u8>) -> RecordState {
        if text.len() > RECORD_BYTES_MAX {
            return RecordState::Ended(Err(TrailError::TooLong {
                bytes: text.len(),
                limit: RECORD_BYTES_MAX,
            }));
        }
        let written =
            if self.arrival_rate.is_fast() { None } else { self.desk.try_write_now(&text) };
        written.map_or_else(|| self.try_queue(text), RecordState::Ended)
    }

    fn try_queue(&self, text: Vec<u8>) -> RecordState {
        let units = units(text.len());
        let Ok(permit) = self.room.try_acquire_many(units) else { return RecordState::Full(text) };
        permit.forget();
        let (done, turn) = queue(&self.desk, text, units);
        RecordState::Queued(done, turn)
    }
}

/// The state of a record when [`Trail::record`] returns.
enum RecordState {
    /// The record was written or refused.
    Ended(Result<(), TrailError>),
    /// The record is in the queue. The next thread that gets the lock writes it.
    Queued(Outcome, DrainOnDrop),
    /// The queue is full.
    Full(Vec<u8>),
}

type Outcome = oneshot::Receiver<Result<(), TrailError>>;

fn queue(desk: &Arc<WriteQueue>, text: Vec<u8>, units: u32) -> (Outcome, DrainOnDrop) {
    let (done, outcome) = oneshot::channel();
    desk.queue(QueuedRecord { text, units, done });
    (outcome, DrainOnDrop(Arc::clone(desk)))
}

/// Guard for a queued record: when it is dropped, it writes the queue, unless another thread is
/// writing.
struct DrainOnDrop(Arc<WriteQueue>);

impl Drop for DrainOnDrop {
    fn drop(&mut self) {
        self.0.drain_if_idle();
    }
}

/// Measures the interval between records. Writing several records together costs little more than
/// writing one, but a single record should not wait for others.
#[derive(Debug)]
struct ArrivalRate {
    begun: Instant,
    /// The time of the newest record, in nanoseconds after `begun`.
    newest: AtomicU64,
    /// The time until which records count as fast.
    fast_until: AtomicU64,
}

impl ArrivalRate {
    fn begin() -> Self {
        Self { begun: Instant::now(), newest: AtomicU64::new(0), fast_until: AtomicU64::new(0) }
    }

    /// Stores the time of a record. Returns whether two records have lately arrived within
    /// [`FAST_NANOS`], which shows that several clients are at work.
    fn is_fast(&self) -> bool {
        self.is_fast_at(u64::try_from(self.begun.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    fn is_fast_at(&self, now: u64) -> bool {
        if now.saturating_sub(self.newest.swap(now, Ordering::Relaxed)) < FAST_NANOS {
            self.fast_until.store(now.saturating_add(LATELY_NANOS), Ordering::Relaxed);
        }
        now < self.fast_until.load(Ordering::Relaxed)
    }
}

/// The end of a trail after its last complete write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub(crate) head: Head,
    /// The number of the first record of the current file. Files with lower numbers are closed.
    pub(crate) file: u64,
    /// The length of the current file up to `head`.
    pub(crate) bytes: u64,
    /// The time at which the current file must be closed because of its age.
    pub(crate) rotate_at: Option<Instant>,
}

/// The state that the handle and the threads of a trail share.
#[derive(Debug)]
pub(crate) struct Shared {
    end: std::sync::Mutex<End>,
    pub(crate) writable: AtomicBool,
    pub(crate) unsynced: AtomicBool,
    /// True if the sync failed because the disk was full, so that it can succeed later.
    pub(crate) can_resync: AtomicBool,
    /// True while the writing thread has to check whether writing works again.
    pub(crate) is_probe_pending: AtomicBool,
    /// True if the disk has less free space than records of clients must leave.
    pub(crate) is_space_low: AtomicBool,
    /// Closed files with a lower number that are not compressed could not be compressed.
    pub(crate) compression_tried_below: AtomicU64,
    /// The number of writes and rotations. The syncing thread skips a sync if it has not changed.
    pub(crate) written: AtomicU64,
    pub(crate) counts: Counts,
    pub(crate) catalog: Catalog,
    pub(crate) cursors: Cursors,
}

impl Shared {
    pub(crate) fn starting_at(head: Head) -> Self {
        Self {
            end: End { head, file: 0, bytes: 0, rotate_at: None }.into(),
            writable: AtomicBool::new(true),
            unsynced: AtomicBool::new(false),
            can_resync: AtomicBool::new(false),
            is_probe_pending: AtomicBool::new(false),
            is_space_low: AtomicBool::new(false),
            compression_tried_below: AtomicU64::new(0),
            written: AtomicU64::new(0),
            counts: Counts::default(),
            catalog: Catalog::default(),
            cursors: Cursors::default(),
        }
    }

    pub(crate) fn end(&self) -> End {
        *self.end.lock().expect("no holder of this lock panics")
    }

    pub(crate) fn set_end(&self, end: End) {
        *self.end.lock().expect("no holder of this lock panics") = end;
    }

    /// Syncs `files` to the disk. After a failure, no more records are accepted.
    pub(crate) fn sync(&self, files: &[Arc<File>]) -> Result<(), TrailError> {
        let failed = files.iter().find_map(|file| file.sync_data().err());
        failed.map_or(Ok(()), |error| {
            self.stop_after_failed_sync(&error);
            Err(TrailError::Unsynced)
        })
    }

    /// Stops recording after a failed sync. A second sync would prove nothing, even if it succeeds:
    /// Linux marks pages that it could not write as written.
    pub(crate) fn stop_after_failed_sync(&self, error: &io::Error) {
        let is_full =
            matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        // After an error that needs a restart, a full disk changes nothing.
        let needs_restart =
            self.unsynced.swap(true, Ordering::Relaxed) && !self.can_resync.load(Ordering::Relaxed);
        let can_resync = is_full && !needs_restart;
        self.can_resync.store(can_resync, Ordering::Relaxed);
        let until = if can_resync { "there is space" } else { "a restart" };
        tracing::error!(
            %error,
            "the audit trail cannot be synced; requests are refused until {until}"
        );
    }

    /// Measures the free space of the disk, and logs when it becomes low and when it is sufficient
    /// again.
    pub(crate) fn check_space(&self, config: &TrailConfig) {
        // without a measurement, a failed write shows that the disk is full
        let Ok(Some(space)) = Space::of(&config.directory) else { return };
        self.counts.free_bytes.set(i64::try_from(space.free).unwrap_or(i64::MAX));
        let is_low = space.is_low(config.free_bytes_min);
        let was_low = self.is_space_low.swap(is_low, Ordering::Relaxed);
        let directory = config.directory.display();
        if is_low && !was_low {
            tracing::error!(
                %directory, free_bytes = space.free,
                "the disk of the audit trail is nearly full; requests are refused"
            );
        } else if was_low && !is_low {
            tracing::info!(
                %directory, free_bytes = space.free,
                "the disk of the audit trail has space again"
            );
        }
    }
}

/// The metrics of a trail.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) records: Counter,
    pub(crate) bytes: Counter,
    pub(crate) writes: Counter,
    pub(crate) failures: Counter,
    pub(crate) maintenance_failures: Counter,
    pub(crate) trail_bytes: Gauge,
    pub(crate) free_bytes: Gauge,
}

fn lock(config: &TrailConfig) -> Result<File, OpenError> {
    let path = config.directory.join("lock");
    let opened = append_options().create(true).open(&path);
    let file = opened.map_err(|source| OpenError::Io { path: path.clone(), source })?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => {
            Err(OpenError::InUse { directory: config.directory.clone() })
        }
        Err(std::fs::TryLockError::Error(source)) => Err(OpenError::Io { path, source }),
    }
}

fn log_recovery(recovery: &Recovery) {
    if let Some(file) = &recovery.torn_file {
        tracing::warn!(
            file = %file.display(),
            "a half-written end of the audit trail was set aside"
        );
    }
    if let Some(damage) = &recovery.damage {
        tracing::error!(
            %damage, head = %recovery.head,
            "the audit trail is damaged; it continues in a new file"
        );
    }
}

/// The number of units that `bytes` take in the queue. The queue is counted in units of
/// [`UNIT_BYTES`], so that the permits of a semaphore suffice.
fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).expect("records and the queue have a maximum length")
}

/// About twenty times the duration of a write.
const FAST_NANOS: u64 = 100_000;
const LATELY_NANOS: u64 = 5_000_000;
const UNIT_BYTES: usize = 1024;
const RECORD_BYTES_TYPICAL: usize = 1536;
/// The body of a request has at most 1 MiB, and its members do not become longer in a record.
const RECORD_BYTES_MAX: usize = 2 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_at_short_intervals_are_fast() {
        let pace = ArrivalRate::begin();
        let close = 3 * FAST_NANOS - 1;
        for (now, is_fast) in [
            (FAST_NANOS, false),
            (2 * FAST_NANOS, false),
            (close, true),
            (close + LATELY_NANOS / 2, true),
            (close + LATELY_NANOS, false),
            (LATELY_NANOS, true), // has read its clock before the previous record
        ] {
            assert_eq!(pace.is_fast_at(now), is_fast, "{now}");
        }
    }

    #[tokio::test]
    async fn the_first_drop_writes_all_queued_records() {
        let directory = tempfile::tempdir().unwrap();
        let trail =
            Trail::open(TrailConfig::new(directory.path(), "us-east-1".parse().unwrap(), 1))
                .unwrap();
        let queued = ["{\"n\":1}", "{\"n\":2}", "{\"n\":3}"].map(|text| {
            match trail.try_queue(text.as_bytes().to_vec()) {
                RecordState::Queued(done, turn) => (done, turn),
                RecordState::Ended(_) | RecordState::Full(_) => panic!("the queue is not full"),
            }
        });
        assert_eq!(trail.shared.counts.records.get(), 0);
        for (mut done, turn) in queued {
            drop(turn);
            assert_eq!(
                done.try_recv()
                    .expect("the first drop writes all records")
                    .map_err(|error| error.to_string()),
                Ok(())
            );
        }
        assert_eq!((trail.shared.counts.records.get(), trail.shared.counts.writes.get()), (3, 1));
        trail.close().await.unwrap();
    }
}
