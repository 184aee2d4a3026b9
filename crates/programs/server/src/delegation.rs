//! Requests that CloudFormation passes on with a question, in clusters for tests.

use std::sync::Arc;

use meridian_aws_protocol::sigv4::claimed_scope;
use meridian_identity::Caller;
use meridian_identity::delegation::{QUESTION, Question, SERVICES};
use meridian_model::{ErrorCode, Region, ServiceError};
use meridian_system::metrics;

use crate::answer::success;
use crate::api::{Api, HandledCall, IncomingCall, UNKNOWN_OPERATION};
use crate::body::{self, BodySource};
use crate::handler::Handler as _;

/// The label of these requests in the metrics.
const OPERATION: &str = "CloudFormation:Authorize";

pub(crate) async fn handle(call: IncomingCall<'_>, body: BodySource) -> HandledCall<'_> {
    let (caller, region) = match authenticate(call, body).await {
        Ok(authenticated) => authenticated,
        Err(error) => return call.error_response(UNKNOWN_OPERATION, None, &error),
    };
    let (region, endpoint) = call.endpoint(&region);
    let grant = async {
        let question = call.parts().headers.get(QUESTION).and_then(Question::from_header);
        let question =
            question.ok_or_else(|| ServiceError::validation(format!("{QUESTION} is invalid.")))?;
        let context = call.context(caller, Some(call.signed_request(&[])));
        let grant = endpoint.answer_question(context, question).await?;
        serde_json::to_vec(&grant).map_err(|_| ServiceError::internal())
    };
    match grant.await {
        Ok(grant) => HandledCall {
            answer: success(grant, call.request_id),
            region: Some(region),
            operation: OPERATION,
            code: metrics::OK,
        },
        Err(error) => call.error_response(OPERATION, Some(region), &error),
    }
}

/// Reads the body and verifies the signature. Returns the caller and the Region.
async fn authenticate(
    call: IncomingCall<'_>,
    body: BodySource,
) -> Result<(Arc<Caller>, Region), ServiceError> {
    let Api { regions, other_regions, verifier, clock, body_memory, .. } = call.api;
    let limits = call.api.limits();
    let body = body::read(body, limits, body_memory).await;
    let body = body.map_err(|error| error.to_service_error(limits))?;
    let refusal = |message| ServiceError::new(ErrorCode::InvalidSignature, message);
    let scope = claimed_scope(call.parts()).unwrap_or_default();
    let service = scope.other_service.filter(|service| SERVICES.contains(&service.as_str()));
    let service =
        service.ok_or_else(|| refusal("The request is signed for another service.".to_owned()))?;
    let region = scope.region.filter(|region| regions.contains(region)).ok_or_else(|| {
        refusal(format!(
            "The request is signed for a Region that isn't served here. {other_regions}"
        ))
    })?;
    let now = clock.now();
    let verify =
        || verifier.verify_for_other_service(call.parts(), &body.bytes, now, &service, &region);
    let caller = call.with_current_access_keys(verify).await?;
    Ok((caller, region))
}
