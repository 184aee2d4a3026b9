//! `TagResources` and `UntagResources` of the Tagging API. The leader turns them into one request
//! for each resource. They are here because the monitoring services can't call KMS.

use std::collections::BTreeMap;

use futures::FutureExt as _;
use meridian_aws_protocol::documents::Entries;
use meridian_identity::CallContext;
use meridian_model::{ErrorCode, ServiceError};
use meridian_monitoring::{MonitoringCall, Reply, TagCall};
use serde_json::{Value, json};

use crate::audit_context::AuditContext;
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::kms::Kms;

impl Kms {
    /// Authorizes, executes and records one of the two operations.
    pub(crate) async fn change_tags(
        &self,
        context: CallContext,
        call: MonitoringCall,
    ) -> Result<Value, ServiceError> {
        let execution =
            self.monitoring.execute_recorded(self.clone(), context, call, |kms, context, call| {
                Box::pin(async move {
                    let as_leader = || kms.change_tags_as_leader(context, call).boxed();
                    kms.monitoring.change_on_leader(context, &as_leader).await
                })
            });
        execution.await
    }

    pub(crate) async fn change_tags_as_leader(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
    ) -> LeaderReply {
        if !self.node.is_leader() {
            return LeaderReply::NotLeader;
        }
        let calls = match self.monitoring.run_operation(context, call).await {
            Ok(Reply::Tag(calls)) => calls,
            Ok(_) => {
                return LeaderReply::Refused(ServiceError::internal(), AuditContext::default());
            }
            Err(error) => return self.node.confirm_refusal(error, AuditContext::default()).await,
        };
        let mut failures = BTreeMap::new();
        for (arn, call) in calls {
            // Repeating the whole request on the next leader does no harm.
            if !self.node.is_leader() {
                return LeaderReply::NotLeader;
            }
            // The signature isn't for this request, so it can't be forwarded.
            let context = CallContext { signed: None, ..context.clone() };
            let outcome = match call {
                Ok(TagCall::Key(request)) => self.call(context, *request).await.map(drop),
                Ok(TagCall::Definition(call)) => {
                    self.monitoring.call(context, call).await.map(drop)
                }
                Err(error) => Err(error),
            };
            failures.extend(outcome.err().map(|error| (arn, failure(&error))));
        }
        let body = json!({"FailedResourcesMap": Entries(failures)}).to_string().into_bytes();
        LeaderReply::Done(CommittedChange::new(
            body,
            AuditContext::default(),
            self.node.applied_index(),
        ))
    }
}

fn failure(error: &ServiceError) -> Value {
    let code = match error.code {
        code if code.status() >= 500 => "InternalServiceException",
        ErrorCode::InvalidParameterValue | ErrorCode::Validation => "InvalidParameterException",
        ErrorCode::NotFound => "ResourceNotFoundException",
        code => code.as_str(),
    };
    json!({"StatusCode": error.code.status(), "ErrorCode": code, "ErrorMessage": error.message})
}
