//! Reads the body of a request within limits of length, time and memory.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use meridian_model::{ErrorCode, ServiceError};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

pub use crate::activity::AwaitedBody;
use crate::limits::{BODY_BYTES_SMALL, Limits};

/// Memory for bodies that arrive in pieces, over all connections. It limits the memory that
/// unauthenticated clients can use.
///
/// A short body reserves memory for the bytes that have arrived. It is refused if too little is
/// left, and does not wait: while waiting, it would keep its reservation from other bodies. A long
/// body waits until the longest one would fit, and returns the surplus once it is complete.
///
/// Clones share the same memory.
#[derive(Clone)]
pub struct BodyMemory {
    /// One permit per KiB of short bodies.
    short: Arc<Semaphore>,
    /// One permit per KiB of long bodies.
    long: Arc<Semaphore>,
}

impl BodyMemory {
    /// Returns the memory that `limits` allow.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        let short = limits.short_bodies_bytes_max / KIB;
        let long = limits.large_bodies_max * limits.body_bytes_max.div_ceil(KIB);
        Self { short: Arc::new(Semaphore::new(short)), long: Arc::new(Semaphore::new(long)) }
    }

    /// Reserves memory for `length` more bytes of a short body.
    fn reserve_short(&self, length: usize) -> Result<SemaphorePermit<'_>, BodyError> {
        self.short.try_acquire_many(permits(length)).map_err(|_| BodyError::NoMemory)
    }

    async fn reserve_long(&self, length: usize) -> SemaphorePermit<'_> {
        self.long.acquire_many(permits(length)).await.expect("the semaphore is never closed")
    }
}

const KIB: usize = 1 << 10;

fn permits(length: usize) -> u32 {
    length.div_ceil(KIB).try_into().unwrap_or(u32::MAX)
}

/// The body of a request.
pub enum BodySource {
    /// It is still to be read from the connection.
    Incoming(Incoming, Option<AwaitedBody>),
    /// A gateway in this process has read it.
    Complete(Bytes),
}

/// A complete body, and its memory reservation.
pub struct Body<'a> {
    /// The content.
    pub bytes: Bytes,
    _reservation: Option<SemaphorePermit<'a>>,
}

/// Reasons why a body could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyError {
    /// The body, or its declared length, is longer than allowed.
    TooLong,
    /// Other incomplete bodies use all the memory reserved for them.
    NoMemory,
    /// The body did not arrive in time.
    TooSlow,
    /// The connection ended, or the framing is invalid.
    Broken,
}

impl BodyError {
    /// Returns the error for the client.
    #[must_use]
    pub fn to_service_error(self, limits: &Limits) -> ServiceError {
        match self {
            Self::TooLong => {
                let text = format!("The request is longer than {} bytes.", limits.body_bytes_max);
                ServiceError::new(ErrorCode::RequestEntityTooLarge, text)
            }
            Self::NoMemory => ServiceError::new(
                ErrorCode::ServiceUnavailable,
                "Too many incomplete requests are in progress. Try again.",
            ),
            Self::TooSlow => ServiceError::new(
                ErrorCode::Serialization,
                "The request body did not arrive in time.",
            ),
            Self::Broken => {
                ServiceError::new(ErrorCode::Serialization, "The request body is incomplete.")
            }
        }
    }
}

/// Reads `body` within `limits`, and reserves memory for it in `room` if it arrives in pieces.
///
/// # Errors
/// [`BodyError`]
pub async fn read<'a>(
    body: BodySource,
    limits: &Limits,
    room: &'a BodyMemory,
) -> Result<Body<'a>, BodyError> {
    let (mut body, _awaited) = match body {
        BodySource::Incoming(body, awaited) => (body, awaited),
        BodySource::Complete(bytes) if bytes.len() > limits.body_bytes_max => {
            return Err(BodyError::TooLong);
        }
        BodySource::Complete(bytes) => return Ok(Body { bytes, _reservation: None }),
    };
    let reading = async {
        let declared = body.size_hint().lower();
        let read = if declared > limits.body_bytes_max as u64 {
            Err(BodyError::TooLong)
        } else {
            collect(&mut body, limits.body_bytes_max, room).await
        };
        if matches!(read, Err(BodyError::TooLong)) {
            discard(&mut body).await;
        }
        read
    };
    timeout(limits.body_time_max, reading).await.unwrap_or(Err(BodyError::TooSlow))
}

/// Reads and discards a body that is not needed, within the same time limit.
pub async fn skip(body: BodySource, limits: &Limits) {
    if let BodySource::Incoming(mut body, _awaited) = body {
        let _ = timeout(limits.body_time_max, discard(&mut body)).await;
    }
}

/// Discards up to [`DISCARDED_BYTES_MAX`] more bytes. If a connection is closed while it has unread
/// bytes, TCP resets it, and the client does not receive the response.
async fn discard(body: &mut Incoming) {
    let mut remaining = DISCARDED_BYTES_MAX;
    while let Ok(Some(bytes)) = next(body).await {
        let Some(rest) = remaining.checked_sub(bytes.len()) else { return };
        remaining = rest;
    }
}

async fn collect<'a>(
    body: &mut Incoming,
    bytes_max: usize,
    room: &'a BodyMemory,
) -> Result<Body<'a>, BodyError> {
    let Some(first) = next(body).await? else {
        return Ok(Body { bytes: Bytes::new(), _reservation: None });
    };
    if body.is_end_stream() && first.len() <= bytes_max {
        // the usual case: it arrived with the head
        return Ok(Body { bytes: first, _reservation: None });
    }
    let mut taken = room.reserve_short(0)?;
    let mut is_long = false;
    let mut all = Vec::with_capacity(first.len() * 2);
    let mut piece = Some(first);
    while let Some(bytes) = piece {
        let length = all.len() + bytes.len();
        if length > bytes_max {
            return Err(BodyError::TooLong);
        }
        if length <= BODY_BYTES_SMALL {
            taken.merge(room.reserve_short(length.saturating_sub(taken.num_permits() * KIB))?);
        } else if !is_long {
            taken = room.reserve_long(bytes_max).await;
            is_long = true;
        }
        all.extend_from_slice(&bytes);
        piece = next(body).await?;
    }
    // A gateway keeps the body for as long as the request waits on a node.
    all.shrink_to_fit();
    Ok(Body { _reservation: taken.split(all.len().div_ceil(KIB)), bytes: all.into() })
}

/// Returns the next piece of data. Ignores trailers.
async fn next(body: &mut Incoming) -> Result<Option<Bytes>, BodyError> {
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame.map_err(|_| BodyError::Broken)?.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

const DISCARDED_BYTES_MAX: usize = 8 << 20;
