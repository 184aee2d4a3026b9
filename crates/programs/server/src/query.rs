//! The query protocol of STS and IAM: requests are forms, responses are XML or JSON.
//!
//! `identity` decodes the forms, and the endpoint of a Region executes them.

use std::sync::Arc;

use meridian_aws_protocol::query::answer::success;
use meridian_aws_protocol::query::sts::ASSUME_ROLE_WITH_WEB_IDENTITY;
use meridian_aws_protocol::query::{Form, QueryError, known_action};
use meridian_aws_protocol::sigv4::{Service, SignatureError};
use meridian_identity::{Caller, SignedRequest, Verified};
use meridian_model::Region;
use meridian_system::metrics;

use crate::admission::within_share;
use crate::answer;
use crate::api::{AuthenticationError, HandledCall, IncomingCall, UNKNOWN_OPERATION};
use crate::body::BodySource;
use crate::endpoint::Endpoint;

/// Handles one request of the query protocol.
pub(crate) async fn handle(call: IncomingCall<'_>, body: BodySource) -> HandledCall<'_> {
    if !call.is_signed() {
        return handle_unsigned(call, body).await;
    }
    let (body, verified) = match call.authenticate(body, &[Service::Sts, Service::Iam]).await {
        Ok(authenticated) => authenticated,
        Err(error) => {
            let service = answer::expected_service(call.parts());
            return error_response(call, service, UNKNOWN_OPERATION, None, &query_error(error));
        }
    };
    let Verified { service, caller, region: signed_region, .. } = verified;
    let (region, endpoint) = match service {
        Service::Iam => call.iam_endpoint(),
        Service::Sts | Service::Kms | Service::Monitoring(_) => call.endpoint(&signed_region),
    };
    let refused =
        |error: QueryError| error_response(call, service, UNKNOWN_OPERATION, Some(region), &error);
    let claim = endpoint.claim(&caller);
    let body_bytes = body.len();
    let handle = async move {
        let form = match parse_form(call, &body) {
            Ok(form) => form,
            Err(error) => return refused(error),
        };
        let signed = (service == Service::Iam).then(|| call.signed_request(&body));
        if is_web_identity(&form) && service == Service::Sts {
            return Box::pin(with_web_identity(call, region, endpoint, form)).await;
        }
        execute(call, region, endpoint, AuthenticatedForm { service, form, caller, signed }).await
    };
    let handled = async { within_share(&claim?, body_bytes, Box::pin(handle)).await };
    handled.await.unwrap_or_else(|error| refused(error.into()))
}

/// Handles a request without a signature. Only `AssumeRoleWithWebIdentity` needs none. It goes to
/// the Region where identities are changed, because no signature names another one.
async fn handle_unsigned(call: IncomingCall<'_>, body: BodySource) -> HandledCall<'_> {
    let form = match call.read_unsigned(body).await {
        Some(body) => parse_form(call, &body.bytes).ok().filter(is_web_identity),
        None => None,
    };
    let Some(form) = form else {
        let error = QueryError::from(&SignatureError::MissingAuthenticationToken);
        return error_response(call, Service::Sts, UNKNOWN_OPERATION, None, &error);
    };
    let (region, endpoint) = call.iam_endpoint();
    with_web_identity(call, region, endpoint, form).await
}

/// Handles `AssumeRoleWithWebIdentity`. The token determines the caller.
async fn with_web_identity<'a>(
    call: IncomingCall<'a>,
    region: &'a Region,
    endpoint: &'a dyn Endpoint,
    form: Form,
) -> HandledCall<'a> {
    let service = Service::Sts;
    match endpoint.authenticate_web_identity(&form).await {
        Ok(caller) => {
            let claim = endpoint.claim(&caller);
            let bytes = form.parameters().map(|(_, value)| value.len()).sum();
            let request = AuthenticatedForm { service, form, caller: caller.into(), signed: None };
            let handle = Box::pin(execute(call, region, endpoint, request));
            let handled = async { within_share(&claim?, bytes, handle).await };
            handled.await.unwrap_or_else(|error| {
                error_response(call, service, ASSUME_ROLE_WITH_WEB_IDENTITY, None, &error.into())
            })
        }
        Err(error) => error_response(call, service, ASSUME_ROLE_WITH_WEB_IDENTITY, None, &error),
    }
}

/// A request whose caller is known.
struct AuthenticatedForm {
    service: Service,
    form: Form,
    caller: Arc<Caller>,
    signed: Option<Arc<SignedRequest>>,
}

async fn execute<'a>(
    call: IncomingCall<'a>,
    region: &'a Region,
    endpoint: &'a dyn Endpoint,
    request: AuthenticatedForm,
) -> HandledCall<'a> {
    let AuthenticatedForm { service, form, caller, signed } = request;
    let action = form.action().to_owned();
    let operation = known_action(service, &form).unwrap_or(UNKNOWN_OPERATION);
    match endpoint.query(call.context(caller, signed), service, form).await {
        Ok(members) => {
            let response =
                success(answer::format(call.parts()), service, &action, &members, call.request_id);
            HandledCall {
                answer: answer::query(response, call.request_id),
                region: Some(region),
                operation,
                code: metrics::OK,
            }
        }
        Err(error) => error_response(call, service, operation, Some(region), &error),
    }
}

fn parse_form(call: IncomingCall<'_>, body: &[u8]) -> Result<Form, QueryError> {
    Form::parse(&[call.parts().uri.query().unwrap_or_default().as_bytes(), body])
}

fn is_web_identity(form: &Form) -> bool {
    form.action() == ASSUME_ROLE_WITH_WEB_IDENTITY
}

fn error_response<'a>(
    call: IncomingCall<'a>,
    service: Service,
    operation: &'static str,
    region: Option<&'a Region>,
    error: &QueryError,
) -> HandledCall<'a> {
    let response = error.to_response(answer::format(call.parts()), service, call.request_id);
    HandledCall {
        answer: answer::query(response, call.request_id),
        region,
        operation,
        code: error.code.as_str(),
    }
}

fn query_error(error: AuthenticationError) -> QueryError {
    match error {
        AuthenticationError::Signature(error) => QueryError::from(&error),
        AuthenticationError::Body(error) => QueryError::from(error),
    }
}
