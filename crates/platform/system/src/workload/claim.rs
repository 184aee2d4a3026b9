//! A principal's right to threads, memory and CPU time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use meridian_model::{AccountId, ServiceError};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::ledger::Ledger;
use super::{Budget, Lane, Machine, Overload};

/// The memory that a principal can reserve at once.
pub(super) const MEMORY_BYTES: usize = 64 << 20;
/// The longest pause before work that the CPU share hasn't paid for yet. Without a limit, one
/// user's debt would lock out the others.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The recent CPU time above which a principal counts as a heavy user.
const HEAVY_USE: Duration = Duration::from_millis(250);

/// What a principal, or its whole account, may hold.
#[derive(Debug)]
pub(super) struct Allowance {
    turns: Arc<Semaphore>,
    memory: Arc<Semaphore>,
    /// The bytes of requests that wait, and of responses that their clients haven't read.
    pub(super) held_bytes: Mutex<usize>,
    /// 1 for a principal, and 2 for an account.
    pub(super) scale: usize,
    ledger: Mutex<Ledger>,
}

impl Allowance {
    fn new(scale: usize, cores: f64, lane: Lane) -> Self {
        Self {
            turns: Arc::new(Semaphore::new(scale)),
            memory: Arc::new(Semaphore::new(scale * MEMORY_BYTES)),
            held_bytes: Mutex::default(),
            scale,
            ledger: Mutex::new(Ledger::new(cores, lane.burst(), Instant::now())),
        }
    }

    fn is_rested(&self) -> bool {
        self.ledger.lock().used(Instant::now()).is_zero()
    }
}

/// One lane of one account.
#[derive(Debug)]
pub(super) struct AccountShare {
    machine: Arc<Machine>,
    account: Option<AccountId>,
    lane: Lane,
    allowance: Allowance,
    /// Light users have a small share of their own, so that they don't pause for the heavy ones.
    light_ledger: Mutex<Ledger>,
    principals: Mutex<BTreeMap<String, Arc<Allowance>>>,
}

impl AccountShare {
    pub(super) fn new(machine: Arc<Machine>, account: Option<AccountId>, lane: Lane) -> Self {
        Self {
            allowance: Allowance::new(2, machine.cores_per_share, lane),
            light_ledger: Mutex::new(Ledger::new(
                machine.cores_per_share / 4.0,
                lane.burst(),
                Instant::now(),
            )),
            machine,
            account,
            lane,
            principals: Mutex::default(),
        }
    }

    pub(super) fn is_rested(&self) -> bool {
        self.allowance.is_rested() && self.light_ledger.lock().used(Instant::now()).is_zero()
    }

    pub(super) fn claim(self: Arc<Self>, principal: &str) -> Claim {
        let mut principals = self.principals.lock();
        let own = principals.get(principal).cloned().unwrap_or_else(|| {
            let new = Arc::new(Allowance::new(1, self.machine.cores_per_share / 8.0, self.lane));
            principals
                .retain(|_, allowance| Arc::strong_count(allowance) > 1 || !allowance.is_rested());
            principals.insert(principal.to_owned(), Arc::clone(&new));
            new
        });
        drop(principals);
        Claim { share: self, own, principal: principal.into() }
    }
}

/// One principal in one lane. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Claim {
    share: Arc<AccountShare>,
    own: Arc<Allowance>,
    principal: Arc<str>,
}

/// A turn or a memory reservation, which ends when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Permit {
    _parts: Vec<OwnedSemaphorePermit>,
    /// Without any claim, the principal would be forgotten and get a new allowance.
    _claim: Claim,
}

impl Claim {
    /// Names the account and the principal. The Region's own work has no owner.
    #[must_use]
    pub fn owner(&self) -> Option<String> {
        Some(format!("{}/{}", self.share.account?, self.principal))
    }

    /// Runs `job` on a pool thread when the principal's turn comes. Dropping the future cancels the
    /// job at its next use of the budget.
    ///
    /// # Errors
    /// The job's own error, or an [`Overload`].
    pub async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Budget) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let turn = self.turn().await?;
        let thread =
            self.acquire(&[&self.share.machine.threads[self.share.lane as usize]], 1).await?;
        let interest = Arc::new(());
        let waiter = Arc::downgrade(&interest);
        let claim = self.clone();
        on_thread(move || {
            let _permits = [turn, thread];
            let time_limit = claim.share.lane.time_limit();
            job(&Budget::of_job(claim, waiter, time_limit))
        })
        .await?
    }

    /// Runs a short step off the request threads at once, and charges its CPU time. The caller
    /// must hold a reservation, which limits the number of such steps.
    ///
    /// # Errors
    /// If the step panics, or the node is stopping.
    pub async fn run_step<T: Send + 'static>(
        &self,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let claim = self.clone();
        on_thread(move || claim.measure(step)).await
    }

    /// Awaits `work`, and does everything between its waits with [`Self::run_step`].
    ///
    /// # Errors
    /// If the work panics, or the node is stopping.
    pub async fn run_in_steps<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let wakeup = Arc::new(Wakeup(Notify::new()));
        let mut work = Box::pin(work);
        loop {
            let waker = Waker::from(Arc::clone(&wakeup));
            let step = move || (work.as_mut().poll(&mut Context::from_waker(&waker)), work);
            match self.run_step(step).await? {
                (Poll::Ready(result), _) => return Ok(result),
                (Poll::Pending, rest) => work = rest,
            }
            wakeup.0.notified().await;
        }
    }

    /// Waits for the principal's earlier work, and for the account's CPU share.
    ///
    /// # Errors
    /// If a request has waited too long.
    pub async fn turn(&self) -> Result<Permit, Overload> {
        let turn = self.acquire(&self.allowances().map(|allowance| &allowance.turns), 1).await?;
        let pause = self.charge_and_get_pause(Duration::ZERO);
        if !pause.is_zero() {
            sleep(pause.min(PAUSE_MAX)).await;
        }
        Ok(turn)
    }

    /// Waits for the account's CPU share. While nothing is owed, requests don't queue for turns.
    pub(super) async fn await_share(&self) -> Result<(), Overload> {
        if self.require_share().is_ok() {
            return Ok(());
        }
        self.turn().await.map(drop)
    }

    /// Waits until the account has room for `bytes` more.
    ///
    /// # Errors
    /// If a request has waited too long.
    pub async fn reserve(&self, bytes: usize) -> Result<Permit, Overload> {
        let bytes = u32::try_from(bytes.min(MEMORY_BYTES)).expect("the limit fits");
        self.acquire(&self.allowances().map(|allowance| &allowance.memory), bytes).await
    }

    /// Checks that the account owes no pause. This is for work that takes too long to be paid for
    /// by the short pause of a [turn](Self::turn).
    ///
    /// # Errors
    /// If the account has exceeded its CPU share while others use keys.
    pub fn require_share(&self) -> Result<(), Overload> {
        let pause = self.charge_and_get_pause(Duration::ZERO);
        if pause.is_zero() { Ok(()) } else { Err(Overload::Busy) }
    }

    /// Charges CPU time that was spent elsewhere.
    pub fn charge(&self, time: Duration) {
        self.charge_and_get_pause(time);
    }

    /// Calls `work` on this thread, and charges its CPU time.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = thread_time();
        let result = work();
        self.charge(thread_time().saturating_sub(before));
        result
    }

    /// Awaits `work`, and charges its CPU time beyond `free`.
    pub async fn meter<T>(&self, mut free: Duration, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let before = thread_time();
            let progress = work.as_mut().poll(context);
            let used = thread_time().saturating_sub(before);
            if let Some(excess) = used.checked_sub(free) {
                self.charge(excess);
            }
            free = free.saturating_sub(used);
            progress
        })
        .await
    }

    pub(super) fn charge_and_get_pause(&self, time: Duration) -> Duration {
        let AccountShare { machine, account, allowance, light_ledger, .. } = &*self.share;
        let now = Instant::now();
        let is_contended =
            account.is_some_and(|account| machine.key_users.lock().has_other_than(account, now));
        let mut own = self.own.ledger.lock();
        own.charge(time, false, now);
        let ledger = if own.used(now) > HEAVY_USE { &allowance.ledger } else { light_ledger };
        ledger.lock().charge(time, is_contended, now)
    }

    pub(super) fn allowances(&self) -> [&Allowance; 2] {
        [&self.own, &self.share.allowance]
    }

    async fn acquire(&self, sources: &[&Arc<Semaphore>], count: u32) -> Result<Permit, Overload> {
        let acquiring = async {
            let mut parts = Vec::new();
            for source in sources {
                let part = Arc::clone(source).acquire_many_owned(count).await;
                parts.push(part.expect("the semaphores are never closed"));
            }
            Permit { _parts: parts, _claim: self.clone() }
        };
        timeout(self.share.lane.patience(), acquiring).await.map_err(|_| Overload::Busy)
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ServiceError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        tracing::debug!(%error, "a job panicked or was cancelled");
        ServiceError::internal()
    })
}

/// Returns this thread's CPU time, which doesn't grow while other threads have the core.
pub(super) fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
