//! Cross-origin requests of browsers (CORS), answered like the endpoints of AWS do: every page may
//! send requests and read the responses. That gives it no rights, because requests are signed and
//! there are no cookies. A port whose access keys are public refuses pages earlier, in `web_pages`.
//!
//! Requests without an `Origin` get no such headers.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use meridian_audit::ids;

use crate::answer::{Answer, empty};

/// Adds the headers that let a page read this response.
pub fn allow(request: &HeaderMap, response: &mut HeaderMap) {
    if request.contains_key(ORIGIN) {
        response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, ANY_ORIGIN);
        response.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    }
}

/// Answers a browser that asks whether a page may send a request. Returns `None` for any other
/// request.
pub(crate) fn answer_preflight(parts: &Parts) -> Option<Answer> {
    let request = &parts.headers;
    if parts.method != Method::OPTIONS || !request.contains_key(ORIGIN) {
        return None;
    }
    let method = request.get(ACCESS_CONTROL_REQUEST_METHOD)?;
    let mut answer = empty(&ids::unique_id().to_string());
    let headers = answer.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, method.clone());
    if let Some(names) = request.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    headers.insert(ACCESS_CONTROL_MAX_AGE, TWO_DAYS);
    Some(answer)
}

const ANY_ORIGIN: HeaderValue = HeaderValue::from_static("*");
/// The list of AWS. This server does not send the two headers about errors.
const EXPOSED: HeaderValue =
    HeaderValue::from_static("x-amzn-RequestId,x-amzn-ErrorType,x-amzn-ErrorMessage,Date");
const TWO_DAYS: HeaderValue = HeaderValue::from_static("172800");
