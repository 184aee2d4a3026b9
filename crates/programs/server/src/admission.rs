//! Handles an authenticated request within its caller's share of the node.

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use meridian_model::ServiceError;
use meridian_system::workload::{Claim, HeldBytes};

use crate::api::HandledCall;
use crate::limits::BODY_BYTES_SMALL;

/// A response body that counts against its caller until it is sent.
struct UnreadBody {
    content: Bytes,
    _held: HeldBytes,
}

impl AsRef<[u8]> for UnreadBody {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

/// Waits for the caller's turn, and then awaits `handle`.
pub(crate) async fn within_share<'a>(
    claim: &Claim,
    body_bytes: usize,
    handle: BoxFuture<'_, HandledCall<'a>>,
) -> Result<HandledCall<'a>, ServiceError> {
    let mut handled = claim.admit(body_bytes).await?.serve(handle).await;
    let Ok(body) = std::mem::take(handled.answer.body_mut()).collect().await;
    let content = body.to_bytes();
    // Only reads have such large responses, so the refusal never hides a change.
    if content.len() > 8 * BODY_BYTES_SMALL {
        claim.require_room()?;
    }
    let unread = UnreadBody { _held: claim.hold(content.len()), content };
    *handled.answer.body_mut() = Full::new(Bytes::from_owner(unread));
    Ok(handled)
}
