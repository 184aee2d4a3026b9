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
//! A background thread indexes the records, compresses closed files, and keeps the trail within its
//! share of the disk. If the disk is nearly full anyway, records of clients are refused until there
//! is space again.
//!
//! If another program removes or changes the current file, the trail records the gap in a new file.
//! It checks twice per second, and before it records a change.

mod errors;
mod shared;

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

pub use errors::{OpenError, TrailError};
use meridian_model::{AccountId, Region};
use prometheus_client::registry::Registry;
pub(crate) use shared::{End, Shared};
use tokio::sync::{Semaphore, oneshot};

use self::shared::lock;
use crate::anchor::Anchor;
use crate::chain::Head;
use crate::files::list_files;
use crate::losses::Beginning;
use crate::record::{AuditRecord, UserIdentity};
use crate::recovery::{self, Recovery};
use crate::search::TrailReader;
use crate::throttle::Source;
use crate::witness::Report;
use crate::writer::{self, QueuedRecord, WriteQueue, Writer};

/// The configuration of a trail.
#[derive(Clone, Debug)]
pub struct TrailConfig {
    /// The directory. It must not contain another trail.
    pub directory: PathBuf,
    /// A file outside the directory in which the trail notes its end, so that it misses files that
    /// are removed while it is closed.
    pub anchor: Option<PathBuf>,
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
    /// True if the trail keeps to a share of its disk. It then drops its oldest files after a
    /// notice, shipped or not, and throttles callers rather than drop a record of the last day.
    pub fits_disk: bool,
    /// The shortest notice, for when the disk is about to be full.
    pub notice_min: Duration,
    /// The time between two runs of the maintenance of closed files.
    pub maintenance_interval: Duration,
}

impl TrailConfig {
    /// The defaults: files of 256 MiB, a sync every second, 64 MiB of waiting records; nothing is
    /// compressed or deleted.
    pub fn new(directory: impl Into<PathBuf>, region: Region, node: u64) -> Self {
        Self {
            directory: directory.into(),
            anchor: None,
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
            fits_disk: false,
            notice_min: Duration::from_secs(30),
            maintenance_interval: Duration::from_secs(10),
        }
    }
}

/// The trail of one node, open for writing.
pub struct Trail {
    directory: PathBuf,
    is_disk_failing: AtomicBool,
    desk: Arc<WriteQueue>,
    room: Arc<Semaphore>,
    arrival_rate: ArrivalRate,
    shared: Arc<Shared>,
    recovery: Recovery,
    beginning: Beginning,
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
        let anchor = Anchor::load(&config);
        let is_new = list_files(&config.directory).is_ok_and(|files| files.is_empty());
        let opened = recovery::open_anchored(&config, &anchor)?;
        let last = opened.recovery.head.sequence;
        let beginning = Beginning::now((!is_new || last > 0).then_some(last));
        log_recovery(&opened.recovery);
        let shared = Arc::new(Shared::new(opened.recovery.head, anchor));
        shared.check_space(&config);
        let queue_bytes = (config.queue_bytes_max as usize).max(RECORD_BYTES_MAX);
        let room = Arc::new(Semaphore::new(units(queue_bytes) as usize));
        let reader = TrailReader::new(&config, Arc::clone(&shared));
        let directory = config.directory.clone();
        let writer = Writer::new(
            config,
            opened.recovery.head,
            opened.current,
            Arc::clone(&shared),
            Arc::clone(&room),
        );
        let desk = writer::start(writer, lock)?;
        Ok(Self {
            directory,
            is_disk_failing: AtomicBool::new(false),
            desk,
            room,
            arrival_rate: ArrivalRate::begin(),
            shared,
            recovery: opened.recovery,
            beginning,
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
        if !record.read_only {
            // Alerts and restores depend on these records, and a change is slow anyway.
            self.shared.is_check_due.store(true, Ordering::Release);
        }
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

    /// Returns whether any caller may be throttled. If not, [`Self::admits`] is always true.
    #[must_use]
    pub fn is_throttling(&self) -> bool {
        self.shared.throttle.is_on()
    }

    /// Returns whether a caller in `account` is within its share of the trail. Must be called
    /// before a request changes anything, with the `read_only` of its record. A refusal isn't
    /// recorded.
    #[must_use]
    pub fn admits(&self, identity: &UserIdentity<'_>, account: AccountId, read_only: bool) -> bool {
        self.shared.throttle.admits(Source::of(identity, account, read_only), Instant::now())
    }

    /// Returns an account that [`Self::admits`] has refused lately.
    #[must_use]
    pub fn throttled_account(&self) -> Option<AccountId> {
        self.shared.throttle.refused_account(Instant::now())
    }

    /// Returns the trail's size limit in bytes, if operators must be told that it is close.
    #[must_use]
    pub fn announced_limit(&self) -> Option<u64> {
        Some(self.shared.announced_limit.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// The current end of the chain. If it is stored elsewhere, [`crate::verify()`] can check later
    /// that the trail still contains it.
    #[must_use]
    pub fn head(&self) -> Head {
        self.shared.end().head
    }

    /// Returns the report for the witnesses. It names the newest position that is synced to the
    /// disk, and that even a power failure can't undo.
    #[must_use]
    pub fn report(&self) -> Option<Report> {
        self.shared.anchor.synced().map(|head| Report { head, run: self.beginning.run })
    }

    pub(crate) const fn beginning(&self) -> Beginning {
        self.beginning
    }

    /// Returns the number of the first record after the newest gap, unless the gap is acknowledged.
    #[must_use]
    pub fn unacknowledged_gap(&self) -> Option<u64> {
        self.shared.anchor.gap()
    }

    /// Acknowledges the gap that [`Self::unacknowledged_gap`] has returned. Blocks.
    ///
    /// # Errors
    /// If the anchor can't be written. The gap is then reported again after a restart.
    pub fn acknowledge_gap(&self, sequence: u64) -> io::Result<()> {
        self.shared.anchor.acknowledge(sequence)
    }

    /// Returns a handle for searching and shipping the trail. It does not keep the trail open.
    #[must_use]
    pub fn reader(&self) -> TrailReader {
        self.reader.clone()
    }

    /// Returns the directory with the trail's files.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Stores the result of a test write. The trail can't notice that its own writes hang.
    pub fn set_disk_failing(&self, is_failing: bool) {
        self.is_disk_failing.store(is_failing, Ordering::Relaxed);
    }

    /// Returns whether the last write and the last sync succeeded, and the disk works and has
    /// space. A node that cannot record is not ready.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let is_written = self.shared.writable.load(Ordering::Relaxed)
            && !self.shared.unsynced.load(Ordering::Relaxed);
        is_written && !self.is_disk_failing.load(Ordering::Relaxed) && self.check_space().is_ok()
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
        registry.register(
            "audit_writes",
            "Batched writes to the audit trail",
            counts.writes.clone(),
        );
        registry.register(
            "audit_failures",
            "Audit records that could not be written",
            counts.failures.clone(),
        );
        let help = "Closed audit files that could not be indexed, compressed or deleted";
        registry.register("audit_maintenance_failures", help, counts.maintenance_failures.clone());
        registry.register(
            "audit_trail_bytes",
            "Total size of the audit files in bytes",
            counts.trail_bytes.clone(),
        );
        registry.register(
            "audit_free_bytes",
            "Free bytes on the audit trail's disk",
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
        if self.is_throttling() && record.request_id.is_some() {
            let source = Source::of(record.identity, record.recipient_account, record.read_only);
            let bytes = u32::try_from(text.len()).unwrap_or(u32::MAX);
            self.shared.throttle.charge(source, bytes, Instant::now());
        }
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

fn log_recovery(recovery: &Recovery) {
    if let Some(file) = &recovery.torn_file {
        tracing::warn!(
            file = %file.display(),
            "a partly written record at the end of the audit trail was set aside"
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
