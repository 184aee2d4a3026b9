//! The ways in which a call reaches a server.

use crate::connection::{HttpResponse, LastingConnection, OutgoingRequest, TransportError};
use crate::pool::Pool;

/// Carries one signed request to a server. It decides about time limits and repetitions.
pub trait Transport: Send {
    /// Sends the request, and reads the whole response.
    fn send(
        self,
        request: OutgoingRequest,
    ) -> impl Future<Output = Result<HttpResponse, TransportError>> + Send;
}

impl Transport for &mut LastingConnection {
    async fn send(self, request: OutgoingRequest) -> Result<HttpResponse, TransportError> {
        self.exchange(request).await
    }
}

impl Transport for &Pool {
    async fn send(self, request: OutgoingRequest) -> Result<HttpResponse, TransportError> {
        self.exchange(&request, &mut None).await
    }
}
