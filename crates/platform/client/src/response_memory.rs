//! A memory budget for relayed responses, which stay in memory until their clients have read them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Body;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::connection::TransportError;

/// Responses up to this size never wait. That includes all cryptographic operations.
const SMALL_BYTES: usize = 256 << 10;
/// How long a large response waits for memory.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The memory for large responses. Clones share it.
#[derive(Clone, Debug)]
pub struct ResponseMemory(Arc<Semaphore>);

/// A body that returns its memory to the budget when it is dropped.
struct Reserved {
    content: Vec<u8>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

impl ResponseMemory {
    /// Returns a budget of this size.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes)))
    }

    /// Returns whether a body may be large enough to count.
    pub(crate) fn applies_to(body: &impl Body) -> bool {
        body.size_hint().upper().is_none_or(|length| length > SMALL_BYTES as u64)
    }

    /// Reads a body. It reserves all its memory at once, so that half-read bodies can't block each
    /// other. A large body of unknown length counts as `bytes_max`.
    pub(crate) async fn read<B>(&self, body: B, bytes_max: usize) -> Result<Bytes, TransportError>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        let declared = body.size_hint().upper().and_then(|length| usize::try_from(length).ok());
        let length = declared.unwrap_or(bytes_max);
        if length > bytes_max {
            return Err(TransportError::NoMemory);
        }
        let mut body = Limited::new(body, length);
        let mut content = Vec::new();
        let mut permit = None;
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(TransportError::Body)?.into_data().unwrap_or_default();
            if permit.is_none() && declared.unwrap_or(content.len() + data.len()) > SMALL_BYTES {
                permit = Some(self.reserve(length).await.ok_or(TransportError::NoMemory)?);
                content.reserve_exact(declared.unwrap_or_default());
            }
            content.extend_from_slice(&data);
        }
        Ok(Bytes::from_owner(Reserved { content, _permit: permit }))
    }

    async fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.0).acquire_many_owned(bytes.try_into().ok()?);
        tokio::time::timeout(WAIT_MAX, permit).await.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unread_response_holds_back_only_large_ones() {
        const LARGE: usize = 2 * SMALL_BYTES;
        let memory = ResponseMemory::new(LARGE);
        let read =
            |length| memory.read(http_body_util::Full::<Bytes>::from(vec![0; length]), LARGE);
        let unread = read(LARGE).await.unwrap();
        assert!(matches!(read(LARGE).await, Err(TransportError::NoMemory)));
        assert!(read(SMALL_BYTES).await.is_ok());
        drop(unread);
        assert_eq!(read(LARGE).await.unwrap().len(), LARGE);
    }
}
