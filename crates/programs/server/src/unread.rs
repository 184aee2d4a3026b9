//! Counts a response against its caller until the client has read it.

use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use meridian_system::workload::Claim;

use crate::answer::Answer;

/// Tells a gateway whose large response it is holding, because it can't authenticate callers.
pub const OWNER_HEADER: HeaderName = HeaderName::from_static("x-meridian-caller");
/// The largest response without [`OWNER_HEADER`]. An open request takes more memory than this.
pub const SMALL_BYTES_MAX: usize = 2 << 10;

struct UnreadBody<R> {
    content: Bytes,
    _reservation: R,
}

impl<R> AsRef<[u8]> for UnreadBody<R> {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

/// Returns the length of the body.
#[must_use]
pub fn length(answer: &Answer) -> usize {
    answer.body().size_hint().lower().try_into().unwrap_or(usize::MAX)
}

/// Adds [`OWNER_HEADER`] to a large response.
pub fn name_owner(answer: &mut Answer, claim: &Claim) {
    if length(answer) > SMALL_BYTES_MAX
        && let Some(Ok(owner)) = claim.owner().map(HeaderValue::try_from)
    {
        answer.headers_mut().insert(OWNER_HEADER, owner);
    }
}

/// Keeps `reservation` until the body has been sent or dropped.
pub async fn keep_until_sent(answer: &mut Answer, reservation: impl Send + 'static) {
    let Ok(body) = std::mem::take(answer.body_mut()).collect().await;
    let unread = UnreadBody { content: body.to_bytes(), _reservation: reservation };
    *answer.body_mut() = Bytes::from_owner(unread).into();
}
