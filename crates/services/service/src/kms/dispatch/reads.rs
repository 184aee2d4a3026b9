//! Dispatch of control plane reads. They are linearizable: an acknowledged change is visible on
//! every node.

use meridian_identity::CallContext;
use meridian_model::{Request, Response, ServiceError, route};
use meridian_system::workload::await_share;

use crate::audit_context::AuditContext;
use crate::authorization::access::Access;
use crate::authorization::grant_tokens::NamedGrants;
use crate::kms::Kms;
use crate::kms::dispatch::unsupported;
use crate::kms::operations::{aliases, grants, key_stores, keys, policies, rotation, tags};

impl Kms {
    /// Executes a read after this node has applied every command that was committed when the read
    /// arrived.
    pub(crate) async fn read(
        &self,
        context: &CallContext,
        request: &Request,
        audit_context: &mut AuditContext,
    ) -> Result<Response, ServiceError> {
        self.node.await_current_state().await?;
        await_share().await?;
        let named_grants = NamedGrants::of(self.node.ring()?.grant_tokens(), request);
        let mut access = Access::open(
            self.node.state(),
            self.authorization_input(context, request),
            named_grants,
        )?;
        let response = match request {
            Request::GetKeyLastUsage(request) => self.last_usage(&mut access, request),
            Request::GetParametersForImport(request) => {
                self.import_parameters(&mut access, request).await
            }
            request => read_from_state(&mut access, request),
        };
        *audit_context = access.audit_context;
        // Only authorized reads count. GetParametersForImport is charged before it generates a key.
        if response.is_ok() && !matches!(request, Request::GetParametersForImport(_)) {
            self.monitoring.charge(context.caller.account, request, &[]).await?;
        }
        response
    }
}

#[allow(clippy::unnested_or_patterns)] // `route!` makes whole patterns
fn read_from_state(access: &mut Access<'_>, request: &Request) -> Result<Response, ServiceError> {
    match request {
        Request::DescribeKey(request) => keys::describe(access, request),
        Request::ListKeys(request) => keys::list(access, request),
        Request::ListAliases(request) => aliases::list(access, request),
        Request::ListResourceTags(request) => tags::list(access, request),
        Request::GetKeyPolicy(request) => policies::read(access, request),
        Request::ListGrants(request) => grants::list(access, request),
        Request::ListRetirableGrants(request) => grants::list_retirable(access, request),
        Request::ListKeyPolicies(request) => policies::list(access, request),
        Request::GetKeyRotationStatus(request) => rotation::status(access, request),
        Request::ListKeyRotations(request) => rotation::list(access, request),
        Request::DescribeCustomKeyStores(request) => key_stores::describe(access, request),
        // `read` executes these operations.
        Request::GetKeyLastUsage(_)
        | Request::GetParametersForImport(_)
        | route!(Cryptography: Request(_))
        | route!(Change: Request(_)) => Err(unsupported(request)),
    }
}
