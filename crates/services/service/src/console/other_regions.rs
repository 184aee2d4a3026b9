//! Reads in other Regions. The signed request travels over the link; the other Region verifies it,
//! and executes only a fixed list of operations.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use meridian_api_types::console::{ReadInRegion, Request as _};
use meridian_aws_protocol::sigv4::Service as SignedService;
use meridian_identity::CallContext;
use meridian_model::{ErrorCode, Operation, Region, Request, ServiceError};
use meridian_monitoring::MonitoringCall;
use meridian_system::workload::Lane;
use serde_json::Value;

use super::decode;
use crate::changes::forwarding::ForwardedOrigin;
use crate::changes::signed_calls::{self, Attachment, VerifiedRequest};
use crate::console::ConsoleBackend;

/// The beginning of questions and answers. No other message of a link has it.
const PREFIX: &[u8] = b"\xffread\n";
const TIME: Duration = Duration::from_secs(3);

/// The JSON of the response.
type Answer = Result<Vec<u8>, ServiceError>;

/// Returns whether a Region executes a request for another one. None of them changes something or
/// returns a plaintext.
fn is_allowed(read: &ReadInRegion) -> bool {
    match (read.service.as_str(), read.operation.as_str()) {
        ("kms", "Decrypt") => read.parameters.get("DryRun") == Some(&Value::Bool(true)),
        ("kms", name) => [
            "DescribeKey",
            "GetKeyLastUsage",
            "GetKeyPolicy",
            "ListAliases",
            "ListGrants",
            "ListKeyRotations",
            "ListResourceTags",
            "Verify",
            "VerifyMac",
        ]
        .contains(&name),
        ("monitoring", "DescribeAlarms" | "GetMetricData") | ("meridian", "DescribeCluster") => {
            true
        }
        _ => false,
    }
}

fn check(read: &ReadInRegion) -> Result<(), ServiceError> {
    let refusal = || {
        ServiceError::validation(
            "This request must be sent directly to the Region that it applies to.",
        )
    };
    is_allowed(read).then_some(()).ok_or_else(refusal)
}

impl ConsoleBackend {
    pub(super) async fn read_in_region(
        &self,
        context: &CallContext,
        read: &ReadInRegion,
    ) -> Result<Value, ServiceError> {
        check(read)?;
        // The other Region may not know that the session has ended.
        self.node.try_to_refresh().await;
        self.node.confirm_caller(&context.caller).await?;
        let to = &read.region;
        let is_peer =
            self.node.cluster_regions().regions.contains(to) && to != self.node.state().region();
        let links = self.node.replicator().filter(|_| is_peer);
        let links = links.ok_or_else(|| ServiceError::unknown_region(to.as_str()))?;
        let signed = Attachment::of(context);
        let question = signed_calls::encode(&ForwardedOrigin::from(context), signed.as_ref());
        let answer = links.call(to, &[PREFIX, &question].concat().into(), TIME).await;
        let answer = answer.map_err(|_| {
            ServiceError::new(ErrorCode::ServiceUnavailable, format!("{to} isn't responding."))
        })?;
        let answer = answer.strip_prefix(PREFIX).and_then(|it| postcard::from_bytes(it).ok());
        let answer: Answer = answer.ok_or_else(|| {
            let message = format!("{to} doesn't support this request.");
            ServiceError::new(ErrorCode::UnsupportedOperation, message)
        })?;
        serde_json::from_slice(&answer?).map_err(|_| ServiceError::internal())
    }

    /// Answers a read of another Region. Returns `None` for other questions.
    pub(crate) async fn answer_read(&self, from: &Region, question: &[u8]) -> Option<Bytes> {
        let answer = self.execute_read(from, question.strip_prefix(PREFIX)?).await;
        let encoded = postcard::to_extend(&answer, PREFIX.to_vec());
        Some(encoded.expect("postcard can encode every answer").into())
    }

    async fn execute_read(&self, from: &Region, question: &[u8]) -> Answer {
        let unknown = ServiceError::request_unknown_to_node;
        let Ok((mut origin, Some(signed))) = signed_calls::decode::<ForwardedOrigin>(question)
        else {
            return Err(unknown());
        };
        let (caller, call) = match self.authenticator.verify_request(&signed.request, from)? {
            (caller, VerifiedRequest::Monitoring(call)) => (caller, call),
            (_, VerifiedRequest::Keys(_) | VerifiedRequest::Identities(_)) => return Err(unknown()),
        };
        let read: ReadInRegion = decode(&call)?;
        if call.operation.name != ReadInRegion::NAME || read.region != *self.node.state().region() {
            return Err(unknown());
        }
        check(&read)?;
        origin.complete(&signed);
        let claim = self.node.claim(&caller, Lane::Forwarded);
        let admission = claim.admit(signed.request.body().len()).await?;
        admission.serve(self.execute_as_caller(origin.into_context(caller, None), read)).await
    }

    fn execute_as_caller(&self, context: CallContext, read: ReadInRegion) -> BoxFuture<'_, Answer> {
        let ReadInRegion { service, operation, parameters, .. } = read;
        let unknown = ServiceError::request_unknown_to_node;
        let execution = async move {
            let service = SignedService::ALL.into_iter().find(|it| it.as_str() == service);
            if let Some(SignedService::Monitoring(service)) = service {
                let operation = meridian_monitoring::Operation::find(service, &operation);
                let call = MonitoringCall { operation: operation.ok_or_else(unknown)?, parameters };
                return Ok(self.call_monitoring(context, call).await?.to_string().into_bytes());
            }
            let operation = Operation::from_name(&operation);
            let body = Value::Object(parameters).to_string();
            let request = Request::decode(operation.ok_or_else(unknown)?, body.as_bytes())?;
            self.kms.call(context, request).await
        };
        execution.boxed()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(service: &str, operation: &str, parameters: &Value) -> ReadInRegion {
        let request = json!({
            "Region": "eu-west-1", "Service": service, "Operation": operation,
            "Parameters": parameters,
        });
        serde_json::from_value(request).unwrap()
    }

    #[test]
    fn no_change_and_no_plaintext_is_allowed() {
        let allowed = |parameters| {
            let is_in = |it: &&Operation| is_allowed(&read("kms", it.name(), &parameters));
            Operation::ALL.iter().filter(is_in).copied().collect::<Vec<_>>()
        };
        assert!(allowed(json!({"DryRun": true})).iter().all(|it| it.is_read_only()));
        assert!(allowed(json!({"DryRun": true})).contains(&Operation::Decrypt));
        for parameters in [json!({}), json!({"DryRun": false}), json!({"DryRun": "true"})] {
            assert!(!allowed(parameters).contains(&Operation::Decrypt));
        }
        assert!(!is_allowed(&read("meridian", "ReadInRegion", &json!({}))));
        assert!(!is_allowed(&read("monitoring", "PutMetricAlarm", &json!({}))));
    }
}
