//! The interface through which a listener has requests executed.

use async_trait::async_trait;
use meridian_api_types::admin::{AdminRequest, Operator, Refusal, Response};

/// A long response, in parts.
pub type Download = futures::stream::BoxStream<'static, std::io::Result<Vec<u8>>>;

/// Executes the requests of operators.
#[async_trait]
pub trait Administrator: Send + Sync + 'static {
    /// Executes one request.
    async fn execute(&self, operator: Operator, ask: AdminRequest) -> Result<Response, Refusal>;

    /// Executes [`Request::Backup`](meridian_api_types::admin::Request::Backup).
    async fn download(&self, operator: Operator, ask: AdminRequest) -> Result<Download, Refusal> {
        let json = encode(self.execute(operator, ask).await?)?;
        Ok(Box::pin(futures::stream::iter([Ok(json)])))
    }
}

pub(crate) fn encode(response: Response) -> Result<Vec<u8>, Refusal> {
    response
        .into_json()
        .map_err(|error| Refusal::invalid(format!("The response cannot be encoded: {error}.")))
}
