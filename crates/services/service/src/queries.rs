//! Runs the part of a request whose cost the client chooses, within the caller's share.

use std::pin::pin;

use futures::future::{Either, select};
use meridian_identity::CallContext;
use meridian_model::ServiceError;
use meridian_system::workload::{Budget, Lane, Overload};
use tokio_util::sync::CancellationToken;

use crate::node::NodeContext;

impl NodeContext {
    /// Runs `job` on the pool, with clones of `service` and `context`.
    pub(crate) async fn query<S: Clone + Send + 'static, T: Send + 'static>(
        &self,
        service: &S,
        context: &CallContext,
        job: impl FnOnce(&S, &CallContext, &Budget) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let claim = self.claim(&context.caller, Lane::Queries);
        let service = service.clone();
        let context = context.clone();
        claim.run(move |budget| job(&service, &context, budget)).await
    }
}

/// Stops a read when its client has left. The caller still records the request.
pub(crate) async fn unless_abandoned<T>(
    client_left: &CancellationToken,
    read: impl Future<Output = Result<T, ServiceError>>,
) -> Result<T, ServiceError> {
    match select(pin!(read), pin!(client_left.cancelled())).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => Err(Overload::Cancelled.into()),
    }
}
