//! The limits of one running job.

use std::cell::Cell;
use std::sync::Weak;
use std::time::{Duration, Instant};

use super::claim::thread_time;
use super::{Claim, Overload};

const JOB_BYTES_MAX: usize = 128 << 20;
/// How long a job runs or pauses between two looks at its account's CPU share.
const SLICE: Duration = Duration::from_millis(5);

/// The memory and time that a job has left. A job must consult it in every loop whose length a
/// client can choose, but never while it holds a lock that other accounts need.
#[derive(Debug)]
pub struct Budget {
    bytes_left: Cell<usize>,
    job: Option<Job>,
}

#[derive(Debug)]
struct Job {
    claim: Claim,
    waiter: Weak<()>,
    deadline: Instant,
    next_look: Cell<Instant>,
    charged_through: Cell<Duration>,
}

/// A budget without a deadline, for work outside a node.
impl Default for Budget {
    fn default() -> Self {
        Self { bytes_left: Cell::new(JOB_BYTES_MAX), job: None }
    }
}

impl Budget {
    pub(super) fn of_job(claim: Claim, waiter: Weak<()>, time_limit: Duration) -> Self {
        let now = Instant::now();
        let job = Job {
            claim,
            waiter,
            deadline: now + time_limit,
            next_look: Cell::new(now + SLICE),
            charged_through: Cell::new(thread_time()),
        };
        Self { job: Some(job), ..Self::default() }
    }

    /// Accounts for memory that the job is about to allocate, and then calls [`Self::check`].
    ///
    /// # Errors
    /// If the job must stop.
    pub fn allocate(&self, bytes: usize) -> Result<(), Overload> {
        self.bytes_left.set(self.bytes_left.get().checked_sub(bytes).ok_or(Overload::TooLarge)?);
        self.check()
    }

    /// Ends `items` early if the job must stop. Call [`Self::check`] before you use the result.
    pub fn limit<I: IntoIterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.into_iter().take_while(|_| self.check().is_ok())
    }

    /// Calls `work`, which must free what it allocates, and then gives those bytes back.
    pub fn temporarily<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = self.bytes_left.get();
        let result = work();
        self.bytes_left.set(before);
        result
    }

    /// Pauses while the account is above its CPU share.
    ///
    /// # Errors
    /// If the job must stop. All later calls fail too.
    pub fn check(&self) -> Result<(), Overload> {
        let Some(job) = &self.job else { return Ok(()) };
        while Instant::now() >= job.next_look.get() {
            if job.waiter.strong_count() == 0 {
                return Err(Overload::Cancelled);
            }
            if Instant::now() >= job.deadline {
                return Err(Overload::TooSlow);
            }
            match job.settle() {
                Duration::ZERO => job.next_look.set(Instant::now() + SLICE),
                pause => std::thread::sleep(pause.clamp(SLICE, SLICE * 10)),
            }
        }
        Ok(())
    }
}

impl Job {
    /// Charges the CPU time since the last call, and returns the pause that it needs.
    fn settle(&self) -> Duration {
        let now = thread_time();
        self.claim.charge_and_get_pause(now.saturating_sub(self.charged_through.replace(now)))
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.settle();
    }
}
