//! Handles an authenticated request within its caller's share of the node.

use futures::future::BoxFuture;
use meridian_model::ServiceError;
use meridian_system::workload::Claim;

use crate::api::HandledCall;
use crate::limits::BODY_BYTES_SMALL;
use crate::unread;

/// Waits for the caller's turn, and then awaits `handle`.
pub(crate) async fn within_share<'a>(
    claim: &Claim,
    body_bytes: usize,
    handle: BoxFuture<'_, HandledCall<'a>>,
) -> Result<HandledCall<'a>, ServiceError> {
    let mut handled = claim.admit(body_bytes).await?.serve(handle).await;
    let length = unread::length(&handled.answer);
    // Only reads have such large responses, so the refusal never hides a change.
    if length > 8 * BODY_BYTES_SMALL {
        claim.require_room()?;
    }
    unread::name_owner(&mut handled.answer, claim);
    unread::keep_until_sent(&mut handled.answer, claim.hold(length)).await;
    Ok(handled)
}
