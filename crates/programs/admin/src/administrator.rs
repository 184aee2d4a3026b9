//! The interface through which a listener has requests executed.

use futures::StreamExt;
use futures::future::BoxFuture;
use meridian_api_types::admin::{AdminRequest, Operator, Refusal, Response};

/// A long response, in parts.
pub type Download = futures::stream::BoxStream<'static, std::io::Result<Vec<u8>>>;

/// Executes the requests of operators.
pub trait Administrator: Send + Sync + 'static {
    /// Executes one request.
    fn execute(
        &self,
        operator: Operator,
        ask: AdminRequest,
    ) -> BoxFuture<'_, Result<Response, Refusal>>;

    /// Executes [`Request::Backup`](meridian_api_types::admin::Request::Backup).
    fn download(
        &self,
        operator: Operator,
        ask: AdminRequest,
    ) -> BoxFuture<'_, Result<Download, Refusal>> {
        Box::pin(async move {
            let json = encode(self.execute(operator, ask).await?)?;
            Ok(futures::stream::iter([Ok(json)]).boxed())
        })
    }
}

pub(crate) fn encode(response: Response) -> Result<Vec<u8>, Refusal> {
    response
        .into_json()
        .map_err(|error| Refusal::invalid(format!("The response cannot be encoded: {error}.")))
}
