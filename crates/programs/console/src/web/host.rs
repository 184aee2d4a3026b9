//! The console beside the API of a listener.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::header::X_CONTENT_TYPE_OPTIONS;
use http::request::Parts;
use http::{HeaderValue, Response};
use http_body_util::BodyExt as _;
use meridian_model::Region;
use meridian_server::answer::Answer;
use meridian_server::body::BodySource;
use meridian_server::{Connection, Handler, Limits, is_typed_address};
use meridian_system::metrics::Metrics;

use crate::client::Transport;
use crate::web::Console;

/// Returns whether a path belongs to the console.
#[must_use]
pub fn is_console(path: &str) -> bool {
    path.starts_with(crate::settings::PATH) || path == "/console"
}

/// Returns the Region that a request to the console names.
#[must_use]
pub fn region_of(parts: &Parts) -> Option<Region> {
    let mut parameters = form_urlencoded::parse(parts.uri.query()?.as_bytes());
    parameters.find(|(name, _)| name == "region")?.1.parse().ok()
}

/// Serves a console, and passes all other requests to the API. The console calls the same API.
pub struct WithConsole<H> {
    api: Arc<H>,
    console: Option<Console>,
}

impl<H> WithConsole<H> {
    /// Returns the handler of a listener. Without a console, it is just the API.
    pub const fn new(api: Arc<H>, console: Option<Console>) -> Self {
        Self { api, console }
    }
}

impl<H: Handler> Handler for WithConsole<H> {
    fn limits(&self) -> &Limits {
        self.api.limits()
    }

    fn metrics(&self) -> Option<&Metrics> {
        self.api.metrics()
    }

    async fn answer(
        &self,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Option<Answer> {
        let Some(console) = &self.console else {
            return self.api.answer(connection, parts, body).await;
        };
        let mut answer = if is_console(parts.uri.path()) {
            let api = Arc::new(InProcess(Arc::clone(&self.api), connection.duplicate()));
            console.answer(api, connection, parts, body).await
        } else if is_typed_address(parts) {
            super::response::redirect(crate::settings::PATH)
        } else {
            self.api.answer(connection, parts, body).await?
        };
        answer.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        Some(answer)
    }
}

/// An API, which sees the connection of the browser.
struct InProcess<H>(Arc<H>, Connection);

#[async_trait]
impl<H: Handler> Transport for InProcess<H> {
    async fn send(&self, parts: Parts, body: Bytes) -> Option<Response<Bytes>> {
        let answer = self.0.answer(&self.1, &parts, BodySource::Complete(body)).await?;
        let (head, body) = answer.into_parts();
        Some(Response::from_parts(head, body.collect().await.ok()?.to_bytes()))
    }
}
