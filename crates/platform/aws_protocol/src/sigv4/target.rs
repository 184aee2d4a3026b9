//! The header that names the operation in the JSON protocols.

use http::{HeaderMap, HeaderName};
use meridian_model::Operation;

/// The header with the operation of a request in the JSON protocol.
pub const TARGET: HeaderName = HeaderName::from_static("x-amz-target");

/// The operation in the header [`TARGET`]; `None` if the header is missing, repeated or unknown.
#[must_use]
pub fn requested_operation(headers: &HeaderMap) -> Option<Operation> {
    let mut targets = headers.get_all(TARGET).iter();
    let target = targets.next()?.to_str().ok()?;
    Operation::from_target(target).filter(|_| targets.next().is_none())
}
