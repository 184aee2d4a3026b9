//! Spelling of header names over HTTP/1.1: `Content-Length`, `x-amzn-RequestId`.
//!
//! Names are the same in any case, but some clients compare them with the spelling of AWS. hyper
//! writes them in title case (see [`crate::listener`]), which is right for all but one. It uses
//! another spelling if the response has an extension with it, and only hyper can create this
//! extension: it does so for the headers of a request.

use std::cell::Cell;
use std::convert::Infallible;
use std::sync::LazyLock;

use bytes::Bytes;
use futures::FutureExt as _;
use http::{Extensions, Request, Response};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

/// Returns the extension for a response with the header `x-amzn-RequestId`.
pub(crate) fn request_id_spelling() -> Extensions {
    SPELLING.clone()
}

static SPELLING: LazyLock<Extensions> =
    LazyLock::new(|| read_extensions(b"GET / HTTP/1.1\r\nx-amzn-RequestId: 1\r\n\r\n"));

/// Has hyper read a request, and returns the extensions that it creates.
fn read_extensions(request: &[u8]) -> Extensions {
    let read = Cell::new(Extensions::new());
    let service = service_fn(|request: Request<Incoming>| {
        read.set(request.into_parts().0.extensions);
        async { Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new())) }
    });
    let connection = TokioIo::new(tokio::io::join(request, tokio::io::sink()));
    let _may_be_open = http1::Builder::new()
        .preserve_header_case(true)
        .header_read_timeout(None)
        .serve_connection(connection, service)
        .now_or_never(); // the whole request is in memory, so it is read at once
    read.into_inner()
}
