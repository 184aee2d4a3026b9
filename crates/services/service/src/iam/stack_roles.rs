//! The roles that callers pass to CloudFormation, in clusters for tests.
//!
//! AWS CloudFormation User Guide, "CloudFormation service role".

use std::sync::Arc;

use meridian_identity::delegation::{PRINCIPAL, SESSION_NAME, ServiceRole};
use meridian_identity::{CallContext, Caller, ServiceCall};
use meridian_model::{EntityKind, ServiceError};
use meridian_state::records::identity_changes::Entity;

use crate::credentials::sessions::{SessionGrant, SessionHolder, TemporaryCredentials};
use crate::iam::Iam;
use crate::iam::request_conditions::RequestConditions;
use crate::iam::sessions::{find_role, new_session};

/// As long as a stack's own session.
const SESSION_SECONDS: u32 = 3_600;

impl Iam {
    /// Returns a session of the role that the caller passes for the stack with this ARN; `None` if
    /// the stack acts as the caller instead.
    pub(crate) fn assume_for_stack(
        &self,
        context: &CallContext,
        passed: &ServiceRole,
        stack_arn: &str,
    ) -> Result<Option<TemporaryCredentials>, ServiceError> {
        let authority = self.authority(context)?;
        let account = authority.account();
        let facts = RequestConditions::default().with("iam:passedtoservice", PRINCIPAL);
        let unusable = ServiceError::validation(format!(
            "Role {} is invalid or cannot be assumed",
            passed.arn
        ));
        let found = find_role(&authority.state, &passed.arn).ok().flatten();
        let Some(role) = found.filter(|role| role.account == account) else {
            if passed.may_be_absent {
                return Ok(None);
            }
            // Only a caller who could pass the role learns that it doesn't exist.
            authority.allow("iam:PassRole", &passed.arn, &facts)?;
            return Err(unusable);
        };
        // Without this, anyone who may deploy a stack would have the permissions of every role.
        let entity = Entity { account, kind: EntityKind::Role, name: role.name.clone() };
        authority.allow_on("iam:PassRole", &entity, facts)?;

        let as_service = context_of_service(context, stack_arn);
        let facts = RequestConditions::default().with("sts:rolesessionname", SESSION_NAME);
        if self.authority(&as_service)?.allow_by_trust("sts:AssumeRole", role, &facts).is_err() {
            return Err(unusable);
        }
        let holder =
            SessionHolder::Role { id: role.id.clone(), session_name: SESSION_NAME.to_owned() };
        let session = new_session(&authority, SESSION_SECONDS);
        self.authenticator.issue_session(SessionGrant { account, holder, session }).map(Some)
    }
}

/// Returns the request as if CloudFormation had sent it for a stack.
fn context_of_service(context: &CallContext, stack_arn: &str) -> CallContext {
    let account = context.caller.account;
    let call = ServiceCall {
        source_account: Some(account),
        source_arn: Some(stack_arn.to_owned()),
        ..ServiceCall::by(PRINCIPAL)
    };
    let service = Caller { service_call: Some(call), ..Caller::service(account, PRINCIPAL, "") };
    CallContext { caller: Arc::new(service), endpoint: None, ..context.clone() }
}
