//! The thread that writes the state image asynchronously, so that the state machine does not wait
//! for the disk.
//!
//! Jobs run in order. Nothing is written while disk space is short, because sled does not survive a
//! full disk: once there is space again, the state machine sends its whole state. After any other
//! failure there is no image until the next start, which replays the log.
//!
//! An image that has become too large gets no more changes, and is removed once a newer snapshot
//! exists.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meridian_state::{RegionState, RowChange};
use tokio::sync::{mpsc, oneshot};

use crate::codec::Position;
use crate::folder::disk::{Disk, SpaceLevel};
use crate::image::store::Images;
use crate::image::{ImageError, ROWS_MAX};

/// Maximum number of jobs in the queue. When it is full, applying entries waits for the disk, which
/// limits the memory in use.
const QUEUE: usize = 1024;

/// Number of rows after which no further jobs are added to a batch.
const BATCH_ROWS: usize = 4096;

/// Time for which a write waits for further ones, so that rows that change with every command are
/// written once for many commands. The image may lag behind, because the log contains all entries.
const BATCH_DELAY: Duration = Duration::from_millis(25);

#[derive(Debug)]
enum Job {
    Write { changes: Vec<RowChange>, position: Position },
    Reset { state: Box<RegionState>, position: Position },
    Checkpoint,
    Close { clean: bool, done: oneshot::Sender<()> },
}

/// The handle to the thread. The thread ends when the last handle is dropped, and leaves the image
/// as after a crash.
#[derive(Clone, Debug)]
pub(crate) struct ImageWriter {
    jobs: mpsc::Sender<Job>,
    disk: Disk,
    /// True while the image lacks changes because there was no space for them.
    lacks_changes: Arc<AtomicBool>,
    /// True while the state is too large for an image.
    is_outgrown: Arc<AtomicBool>,
}

impl ImageWriter {
    /// Starts the thread, which first replaces the image with `content`, if there is any.
    pub(crate) fn start(
        images: Images,
        content: Option<(RegionState, Position)>,
        disk: Disk,
    ) -> std::io::Result<Self> {
        let (jobs, queue) = mpsc::channel(QUEUE);
        if let Some((state, position)) = content {
            let reset = Job::Reset { state: Box::new(state), position };
            jobs.try_send(reset).expect("a new queue is not full");
        }
        let is_missing = Arc::new(AtomicBool::new(false));
        let is_outgrown = Arc::new(AtomicBool::new(false));
        let writer = Writer {
            images,
            is_current: true,
            is_missing: Arc::clone(&is_missing),
            is_outgrown: Arc::clone(&is_outgrown),
            disk: disk.clone(),
            jobs: queue,
        };
        std::thread::Builder::new().name("state-image".into()).spawn(move || writer.run())?;
        Ok(Self { jobs, disk, lacks_changes: is_missing, is_outgrown })
    }

    /// Returns a writer without a thread, for a node that keeps no image.
    pub(crate) fn without_image(disk: Disk) -> Self {
        let (jobs, _) = mpsc::channel(1);
        Self { jobs, disk, lacks_changes: Arc::default(), is_outgrown: Arc::default() }
    }

    /// Returns true if the image lacks changes because the disk was full, and there is space again.
    /// The caller must then call [`ImageWriter::reset`], because further calls return false.
    pub(crate) fn take_reset_request(&self) -> bool {
        self.lacks_changes.load(Ordering::Acquire)
            && self.disk.level() != SpaceLevel::Short
            && self.lacks_changes.swap(false, Ordering::AcqRel)
    }

    /// Queues changed rows. Waits only if the queue is full.
    pub(crate) async fn write(&self, changes: Vec<RowChange>, position: Position) {
        if !self.is_outgrown.load(Ordering::Acquire) {
            self.send(Job::Write { changes, position }).await;
        }
    }

    /// Replaces the whole image. A state that has been too large does not get one again.
    pub(crate) async fn reset(&self, state: RegionState, position: Position) {
        self.send(Job::Reset { state: Box::new(state), position }).await;
    }

    /// Queues a sync of all changes so far.
    pub(crate) async fn checkpoint(&self) {
        self.send(Job::Checkpoint).await;
    }

    /// Writes the queued changes and ends the thread. If `clean`, syncs the image and writes its
    /// manifest.
    pub(crate) async fn close(&self, clean: bool) {
        let (done, closed) = oneshot::channel();
        self.send(Job::Close { clean, done }).await;
        let _ = closed.await;
    }

    async fn send(&self, job: Job) {
        // Fails only after `Close`, when the image is not needed any more.
        let _ = self.jobs.send(job).await;
    }
}

/// The state of the thread.
struct Writer {
    images: Images,
    /// True while the image has all changes so far.
    is_current: bool,
    is_missing: Arc<AtomicBool>,
    is_outgrown: Arc<AtomicBool>,
    disk: Disk,
    jobs: mpsc::Receiver<Job>,
}

impl Writer {
    fn run(mut self) {
        let mut next = None;
        while let Some(job) = next.take().or_else(|| self.jobs.blocking_recv()) {
            let is_short = self.disk.level() == SpaceLevel::Short;
            let result = match job {
                Job::Close { clean, done } => {
                    self.close(clean, is_short);
                    let _ = done.send(());
                    return;
                }
                Job::Checkpoint if self.is_outgrown() => self.remove_outgrown(),
                Job::Write { .. } if self.is_outgrown() => Ok(()),
                Job::Reset { state, .. }
                    if self.is_outgrown() || state.rows().nth(ROWS_MAX).is_some() =>
                {
                    self.is_outgrown.store(true, Ordering::Release);
                    self.remove_outgrown()
                }
                // sled does not survive a full disk, and the log needs the remaining space.
                Job::Write { .. } | Job::Reset { .. } if is_short => {
                    self.is_current = false;
                    self.is_missing.store(true, Ordering::Release);
                    Ok(())
                }
                Job::Write { mut changes, mut position } if self.is_current => {
                    std::thread::sleep(BATCH_DELAY);
                    next = merge_queued_writes(&mut self.jobs, &mut changes, &mut position);
                    self.write(&changes, &position)
                }
                Job::Reset { state, position } => {
                    self.is_current = true;
                    self.images.current_or_new().and_then(|image| image.reset(&state, &position))
                }
                Job::Checkpoint if self.is_current => {
                    self.images.current().map_or(Ok(()), |image| image.checkpoint())
                }
                Job::Write { .. } | Job::Checkpoint => Ok(()),
            };
            if let Err(error) = result {
                self.discard_failed_image(&error);
            }
        }
    }

    fn write(&mut self, changes: &[RowChange], position: &Position) -> Result<(), ImageError> {
        let Some(image) = self.images.current() else { return Ok(()) };
        image.write(changes, position)?;
        self.is_outgrown.store(image.is_too_large(), Ordering::Release);
        Ok(())
    }

    fn is_outgrown(&self) -> bool {
        self.is_outgrown.load(Ordering::Acquire)
    }

    fn remove_outgrown(&mut self) -> Result<(), ImageError> {
        if self.images.current().is_none() {
            return Ok(());
        }
        tracing::debug!("the state is too large for an image");
        // Closing the image writes to the disk, which sled does not survive if it is full.
        let is_short = self.disk.level() == SpaceLevel::Short;
        let removed = if is_short { self.images.discard_failed() } else { self.images.discard() };
        removed.map_err(|error| std::io::Error::other(error).into())
    }

    /// Removes an image that cannot be written any more. This also frees disk space.
    fn discard_failed_image(&mut self, error: &ImageError) {
        report(error);
        if let Err(error) = self.images.discard_failed() {
            tracing::debug!(%error, "the state image will be removed at the next start");
        }
        self.is_current = false;
        self.is_missing.store(error.is_out_of_space(), Ordering::Release);
    }

    fn close(self, clean: bool, is_short: bool) {
        if is_short {
            self.images.abandon();
        } else if clean {
            self.images.close().unwrap_or_else(|error| report(&error));
        }
    }
}

/// Merges queued writes into this one. Returns the first job of another kind, if there is one.
fn merge_queued_writes(
    jobs: &mut mpsc::Receiver<Job>,
    changes: &mut Vec<RowChange>,
    position: &mut Position,
) -> Option<Job> {
    while changes.len() < BATCH_ROWS {
        match jobs.try_recv() {
            Ok(Job::Write { changes: more, position: newer }) => {
                changes.extend(more);
                *position = newer;
            }
            Ok(other) => return Some(other),
            Err(_) => return None,
        }
    }
    None
}

fn report(error: &ImageError) {
    tracing::error!(
        error = %error,
        cause = std::error::Error::source(error).map(ToString::to_string),
        "the state image cannot be written; the log stays complete, but the next start may take \
         longer"
    );
}
