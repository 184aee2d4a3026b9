//! Admits authenticated requests, before they are decoded.

use std::sync::Arc;
use std::time::Duration;

use super::{Claim, Overload, Permit};

/// The bytes that a principal may hold in waiting requests and unread responses.
const HELD_BYTES_MAX: usize = 32 << 20;
/// What a request holds besides its body.
const REQUEST_BYTES: usize = 16 << 10;
/// The most memory that one byte of a body takes once it is decoded and copied.
const DECODED_BYTES: usize = 64;
/// A request that is about as cheap as a cryptographic operation isn't charged either.
const FREE_TIME: Duration = Duration::from_micros(250);

tokio::task_local! {
    static CURRENT: Arc<Admission>;
}

/// Bytes that count against a principal until this value is dropped.
#[derive(Debug)]
#[must_use]
pub struct HeldBytes {
    claim: Claim,
    bytes: usize,
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        for allowance in self.claim.allowances() {
            *allowance.held_bytes.lock() -= self.bytes;
        }
    }
}

/// The right to execute one request.
#[derive(Debug)]
pub struct Admission {
    claim: Claim,
    _memory: Permit,
}

impl Claim {
    /// Waits until the principal may execute a request with a body of this length.
    ///
    /// # Errors
    /// If too many requests wait, or this one has waited too long.
    pub async fn admit(&self, body_bytes: usize) -> Result<Admission, Overload> {
        let needed_bytes = 4 * REQUEST_BYTES + DECODED_BYTES * body_bytes;
        let memory = self.queue(REQUEST_BYTES + body_bytes, needed_bytes).await?;
        Ok(Admission { claim: self.clone(), _memory: memory })
    }

    /// Waits for `needed_bytes` of memory and for the CPU share, while holding `waiting_bytes`.
    ///
    /// # Errors
    /// If too many requests wait, or this one has waited too long.
    pub async fn queue(
        &self,
        waiting_bytes: usize,
        needed_bytes: usize,
    ) -> Result<Permit, Overload> {
        self.require_room()?;
        let _waiting = self.hold(waiting_bytes);
        let memory = self.reserve(needed_bytes).await?;
        self.await_share().await?;
        Ok(memory)
    }

    /// Checks that the principal may hold more bytes.
    ///
    /// # Errors
    /// If the principal or its account holds too many already.
    pub fn require_room(&self) -> Result<(), Overload> {
        let mut allowances = self.allowances().into_iter();
        let is_full = allowances.any(|own| *own.held_bytes.lock() >= own.scale * HELD_BYTES_MAX);
        if is_full { Err(Overload::Busy) } else { Ok(()) }
    }

    /// Counts bytes that are already in memory. One huge response can't fill more than the
    /// principal's half of the account.
    pub fn hold(&self, bytes: usize) -> HeldBytes {
        let bytes = bytes.min(HELD_BYTES_MAX);
        for allowance in self.allowances() {
            *allowance.held_bytes.lock() += bytes;
        }
        HeldBytes { claim: self.clone(), bytes }
    }
}

impl Admission {
    /// Executes the request, and charges its CPU time.
    pub async fn serve<T>(self, request: impl Future<Output = T>) -> T {
        Arc::new(self).enter(request).await
    }

    async fn enter<T>(self: Arc<Self>, work: impl Future<Output = T>) -> T {
        CURRENT.scope(Arc::clone(&self), self.claim.meter(FREE_TIME, work)).await
    }
}

/// Waits for the CPU share of the current request, if it has an admission. Call this before costly
/// work that follows a wait, because many requests can be admitted before any of them is charged.
///
/// # Errors
/// If the request has waited too long.
pub async fn await_share() -> Result<(), Overload> {
    match CURRENT.try_with(Arc::clone) {
        Ok(admission) => admission.claim.await_share().await,
        Err(_) => Ok(()),
    }
}

/// Prepares part of the current request for another task. That task is charged like the request,
/// and keeps its memory reserved, so a client gains nothing by disconnecting.
pub fn in_current_admission<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    let admission = CURRENT.try_with(Arc::clone).ok();
    let work = Box::pin(work);
    async move {
        match admission {
            Some(admission) => admission.enter(work).await,
            None => work.await,
        }
    }
}
