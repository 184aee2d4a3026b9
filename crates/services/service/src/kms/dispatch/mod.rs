//! Dispatch of KMS requests. Each one is authorized, executed and recorded.

mod changes;
pub(crate) mod managed_keys;
mod reads;

use futures::future::BoxFuture;
use meridian_policy::Steps;
use meridian_system::workload::Lane;
use std::sync::Arc;
use std::time::Instant;

use meridian_audit::{JsonText, response_elements};
use meridian_crypto::AttestedRecipient;
use meridian_identity::CallContext;
use meridian_model::{ErrorCode, Operation, Request, Response, Route, ServiceError, route};
use meridian_state::RegionState;
use tokio::task::JoinHandle;

use crate::audit::RecordDetails;
use crate::audit_context::AuditContext;
use crate::authorization::access::{Access, AuthorizationInput};
use crate::authorization::grant_tokens::NamedGrants;
use crate::authorization::service_calls;
use crate::kms::Kms;
use crate::kms::operations::work::Work;
use crate::kms::operations::{
    cryptography, data_key_pairs, grants, key_stores, macs, recipients, shared_secrets, signatures,
};

/// The policy work up to which a cryptographic operation waits for nothing else in its account.
const ORDINARY_STEPS_MAX: usize = 50_000;

/// The response of an operation in JSON, and its elements for the audit record.
struct Executed {
    body: Vec<u8>,
    elements: Option<JsonText>,
}

impl Kms {
    /// Authorizes, executes and records one authenticated, well-formed request. Returns the
    /// response.
    ///
    /// A change continues even if this future is dropped, so that every committed change is also
    /// recorded.
    ///
    /// # Errors
    /// The exceptions of the KMS API.
    #[must_use]
    pub fn call(
        &self,
        context: CallContext,
        request: Request,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            let is_change = Route::of(request.operation()) == Route::Change;
            if is_change || self.needs_managed_key(&context, &request) {
                return self.begin_change(context, request).await.unwrap_or_else(|panic| {
                    tracing::error!(%panic, "a change was aborted unexpectedly");
                    Err(ServiceError::internal())
                });
            }
            self.execute_and_count(&context, &request).await
        })
    }

    /// Starts a change in a separate task. This is a separate function so that the futures of other
    /// requests do not contain the future of a change.
    fn begin_change(
        &self,
        context: CallContext,
        request: Request,
    ) -> JoinHandle<Result<Vec<u8>, ServiceError>> {
        let service = self.clone();
        self.node.detach(async move { service.execute_and_count(&context, &request).await })
    }

    async fn execute_and_count(
        &self,
        context: &CallContext,
        request: &Request,
    ) -> Result<Vec<u8>, ServiceError> {
        let started = Instant::now();
        if Route::of(request.operation()) == Route::Cryptography {
            self.node.workload().note_key_use(context.caller.account, started);
        }
        let mut audit_context = AuditContext::default();
        let result = self.execute_and_record(context, request, &mut audit_context).await;
        let error = result.as_ref().err().map(|error| error.code);
        // The rate of a request shows the type of its key, which a refused caller must not learn.
        let keys =
            if error == Some(ErrorCode::AccessDenied) { &[] } else { &audit_context.keys[..] };
        self.monitoring.count_request(context.caller.account, request, keys, error, started);
        result
    }

    async fn execute_and_record(
        &self,
        context: &CallContext,
        request: &Request,
        audit_context: &mut AuditContext,
    ) -> Result<Vec<u8>, ServiceError> {
        let operation = request.operation();
        self.node.admit_record(&context.caller, operation.is_read_only())?;
        let parameters = meridian_audit::request_parameters(request);
        let of_store = |state: &RegionState| {
            key_stores::records::of_store(state, context.caller.account, request)
        };
        let before =
            operation.is_about_key_stores().then(|| of_store(&self.node.state())).flatten();
        let result = self.execute(context, request, audit_context).await;
        let of_recipient =
            audit_context.recipient.as_deref().map(recipients::additional_event_data);
        let is_denied = result.as_ref().is_err_and(|error| error.code == ErrorCode::AccessDenied);
        let of_key_store = {
            let state = self.node.state();
            let of_keys = key_stores::records::of_keys(&state, operation, &audit_context.keys);
            of_keys.or_else(|| of_store(&state)).or(before).filter(|_| !is_denied)
        };
        let parts = [of_recipient, of_key_store, grants::additional_event_data(request)];
        let additional = parts.into_iter().flatten().reduce(|all, part| all.merged(&part));
        let details =
            RecordDetails { parameters: parameters.as_ref(), additional: additional.as_ref() };
        if !audit_context.is_unrecorded {
            let outcome = result.as_ref().map(|executed| executed.elements.as_ref());
            let keys = &audit_context.keys;
            let event_id = self.node.record(context, operation, details, outcome, keys).await?;
            if result.is_ok() {
                self.note_use(context, operation, keys, event_id);
            }
        }
        result.map(|executed| executed.body)
    }

    async fn execute(
        &self,
        context: &CallContext,
        request: &Request,
        audit_context: &mut AuditContext,
    ) -> Result<Executed, ServiceError> {
        self.node.ring()?; // a sealed node refuses every request
        let code = stale_error_code(request.operation());
        self.node.await_service(code).await?;
        self.node.check_trail()?;
        service_calls::check_operation(&context.caller, request.operation())?;
        self.authenticator.usage.await_first_use(&context.caller, code).await?;
        if self.needs_managed_key(context, request) {
            self.change_keys(context, request, audit_context).await?;
        }
        // The future of a cryptographic operation is part of this one, because these operations are
        // the most frequent. The others are larger and are therefore boxed.
        let response = match Route::of(request.operation()) {
            Route::Cryptography => self.use_key(context, request, audit_context).await,
            Route::Read => Box::pin(self.read(context, request, audit_context)).await,
            Route::Change => {
                let (body, elements) = self.change_keys(context, request, audit_context).await?;
                return Ok(Executed { body, elements });
            }
        }?;
        let elements = response_elements(&response, audit_context.keys.last());
        Ok(Executed { body: response.to_json(), elements })
    }

    /// Executes a cryptographic operation on this node, on the newest applied state if that is
    /// fresh.
    ///
    /// A client can use a change on every node as soon as it is acknowledged. Therefore, before
    /// this node returns a refusal that newer state could change, it waits until it has applied
    /// everything that was acknowledged before.
    async fn use_key(
        &self,
        context: &CallContext,
        request: &Request,
        audit_context: &mut AuditContext,
    ) -> Result<Response, ServiceError> {
        let recipient = self.verify_recipient(context.caller.account, request).await?;
        let state = self.node.state_for_use(stale_error_code(request.operation())).await?;
        let (response, is_provisional) = self
            .use_key_in(Arc::clone(&state), context, request, recipient.clone(), audit_context)
            .await;
        if !is_provisional {
            return response;
        }
        // If the leader does not respond, the refusal stands: the state was fresh enough.
        let is_current = self.node.catch_up_before_refusal().await;
        let newest = self.node.state();
        if is_current && !Arc::ptr_eq(&state, &newest) {
            return self.use_key_in(newest, context, request, recipient, audit_context).await.0;
        }
        response
    }

    /// Returns the response from `state`, and whether it is a refusal that newer state could
    /// change.
    async fn use_key_in(
        &self,
        state: Arc<RegionState>,
        context: &CallContext,
        request: &Request,
        recipient: Option<Arc<AttestedRecipient>>,
        audit_context: &mut AuditContext,
    ) -> (Result<Response, ServiceError>, bool) {
        let refused = |refusal: ServiceError, lacks_version: bool| {
            let is_provisional = lacks_version || may_be_outdated(&refusal);
            (Err(refusal), is_provisional)
        };
        let account = context.caller.account;
        let may_be_limited = self.monitoring.may_limit_rates(&state, account);
        let named_grants =
            self.node.ring().map(|ring| NamedGrants::of(ring.grant_tokens(), request));
        let opened = named_grants.and_then(|grants| {
            Access::open(state, self.authorization_input(context, request), grants)
        });
        let mut access = match opened {
            Ok(access) => access.with_recipient(recipient),
            Err(error) => return refused(error, false),
        };
        access.steps = Steps::new(ORDINARY_STEPS_MAX);
        let mut work = self.authorize_use(&mut access, request);
        if access.steps.are_exceeded() {
            work = Box::pin(self.authorize_costly_use(&mut access, request)).await;
        }
        *audit_context = AuditContext { recipient: access.recipient, ..access.audit_context };
        let is_valid = work.as_ref().err().is_none_or(|it| it.code == ErrorCode::DryRunOperation);
        if may_be_limited
            && is_valid
            && let Err(throttled) =
                Box::pin(self.monitoring.charge(account, request, &audit_context.keys)).await
        {
            return (Err(throttled), false);
        }
        match work {
            Ok(work) => (work.finish(self, &context.caller).await, false),
            Err(refusal) => refused(refusal, access.lacks_version),
        }
    }

    /// Authorizes a request again within its caller's share, because its policies are expensive.
    async fn authorize_costly_use(
        &self,
        access: &mut Access<'_>,
        request: &Request,
    ) -> Result<Work, ServiceError> {
        access.audit_context = AuditContext::default();
        let claim = self.node.claim(access.caller, Lane::Requests);
        let _turn = claim.turn().await?;
        access.renew(self.node.state_for_use(stale_error_code(request.operation())).await?)?;
        access.steps = Steps::new(usize::MAX);
        claim.measure(|| self.authorize_use(access, request))
    }

    /// Returns the input of authorization decisions about `request`.
    pub(crate) fn authorization_input<'a>(
        &'a self,
        context: &'a CallContext,
        request: &'a Request,
    ) -> AuthorizationInput<'a> {
        AuthorizationInput {
            configured: self.node.configured_credentials(),
            pending_usage: None,
            context,
            request,
            now: self.node.now(),
            policy_cache: Some(&self.policy_cache),
        }
    }

    #[allow(clippy::unnested_or_patterns)] // `route!` makes whole patterns
    fn authorize_use(
        &self,
        access: &mut Access<'_>,
        request: &Request,
    ) -> Result<Work, ServiceError> {
        let ring = self.node.shared_ring()?;
        match request {
            Request::Encrypt(request) => cryptography::encrypt(access, ring, request),
            Request::Decrypt(request) => cryptography::decrypt(access, ring, request),
            Request::ReEncrypt(request) => cryptography::re_encrypt(access, ring, request),
            Request::GenerateDataKey(request) => {
                cryptography::generate_data_key(access, ring, request)
            }
            Request::GenerateDataKeyWithoutPlaintext(request) => {
                cryptography::generate_data_key_without_plaintext(access, ring, request)
            }
            Request::GenerateRandom(request) => cryptography::generate_random(access, request),
            Request::GenerateDataKeyPair(request) => {
                data_key_pairs::generate(access, ring, request)
            }
            Request::GenerateDataKeyPairWithoutPlaintext(request) => {
                data_key_pairs::generate_without_plaintext(access, ring, request)
            }
            Request::Sign(request) => signatures::sign(access, ring, request),
            Request::Verify(request) => signatures::verify(access, ring, request),
            Request::GetPublicKey(request) => signatures::get_public_key(access, ring, request),
            Request::GenerateMac(request) => macs::generate(access, ring, request),
            Request::VerifyMac(request) => macs::verify(access, ring, request),
            Request::DeriveSharedSecret(request) => shared_secrets::derive(access, ring, request),
            Request::Encapsulate(request) => shared_secrets::encapsulate(access, ring, request),
            Request::Decapsulate(request) => shared_secrets::decapsulate(access, ring, request),
            route!(Read: Request(_)) | route!(Change: Request(_)) => Err(unsupported(request)),
        }
    }
}

/// Returns the error code for a node that cannot check whether its state is fresh. Clients retry
/// after both codes. `KMSInternalException` is only for operations whose API does not list
/// `DependencyTimeoutException`.
fn stale_error_code(operation: Operation) -> ErrorCode {
    match operation {
        Operation::GenerateMac | Operation::VerifyMac => ErrorCode::KmsInternal,
        _ => ErrorCode::DependencyTimeout,
    }
}

/// Returns whether newer state could change the refusal of a cryptographic operation. It may
/// contain a new key, alias or permission, an enabled key, an alias with another target, or new key
/// material.
fn may_be_outdated(refusal: &ServiceError) -> bool {
    matches!(
        refusal.code,
        ErrorCode::NotFound
            | ErrorCode::UnrecognizedClient
            | ErrorCode::AccessDenied
            | ErrorCode::Disabled
            | ErrorCode::KmsInvalidState
            | ErrorCode::KeyUnavailable
            | ErrorCode::IncorrectKey
            | ErrorCode::CustomKeyStoreNotFound
            | ErrorCode::CustomKeyStoreInvalidState
    )
}

/// Returns the error for a request that has reached the dispatch table of another route.
fn unsupported(request: &Request) -> ServiceError {
    ServiceError::operation_not_supported(request.operation().name())
}
