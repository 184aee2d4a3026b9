//! The console of an operator, on a listener of its own.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::request::Parts;
use meridian_server::answer::Answer;
use meridian_server::body::{self, BodySource};
use meridian_server::{Connection, Handler, Limits, Listener};
use meridian_system::metrics::Metrics;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::web::response::redirect;
use crate::web::{Console, WithConsole};

/// Sends every request to the console.
struct NoApi(Limits);

impl Handler for NoApi {
    fn limits(&self) -> &Limits {
        &self.0
    }

    fn metrics(&self) -> Option<&Metrics> {
        None
    }

    async fn answer(&self, _: &Connection, _: &Parts, body: BodySource) -> Option<Answer> {
        body::skip(body, &self.0).await;
        Some(redirect(crate::settings::PATH))
    }
}

impl Console {
    /// Serves only this console, until the future is dropped.
    ///
    /// # Errors
    /// The threads for connections cannot be started.
    #[must_use]
    pub fn serve_alone(self, socket: TcpListener) -> BoxFuture<'static, std::io::Result<()>> {
        Box::pin(async move {
            let listener = Listener::new(&Limits::default(), None)?;
            let handler = WithConsole::new(Arc::new(NoApi(Limits::default())), Some(self));
            let stop = CancellationToken::new();
            let _stopping = stop.clone().drop_guard();
            listener.serve_boxed(socket, handler, stop).await;
            Ok(())
        })
    }
}
