//! Authorizes and records the requests that CloudFormation receives, and opens the sessions in
//! which stacks act. Only clusters for tests do this.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use http::request::Parts;
use meridian_audit::{AuditRecord, EventType, JsonText, RecordedError, SourceAddress};
use meridian_aws_protocol::sigv4::{SignatureError, claimed_scope};
use meridian_identity::delegation::{Action, Grant, Question, StackSession, claimed_credentials};
use meridian_identity::{CallContext, ClaimedCredentials};
use meridian_model::{ErrorCode, ServiceError};
use meridian_monitoring::TagFacts;

use crate::audit::{identity, own_record, tls_details};
use crate::authorization::service_calls::check_direct;
use crate::console::ConsoleBackend;
use crate::credentials::console::{Source, digest};

const ONLY_FOR_TESTS: &str =
    "CloudFormation works only with nodes that have api.danger_allow_test_credentials.";

impl ConsoleBackend {
    /// Answers a question about the authenticated request in `context`.
    ///
    /// # Errors
    /// The error for the sender of that request.
    #[must_use]
    pub fn answer_question(
        &self,
        context: CallContext,
        question: Question,
    ) -> BoxFuture<'_, Result<Grant, ServiceError>> {
        Box::pin(async move {
            if !self.node.config().danger_serves_stacks {
                return Err(ServiceError::new(ErrorCode::UnsupportedOperation, ONLY_FOR_TESTS));
            }
            let account = context.caller.account;
            let (action, is_recorded) = match question {
                Question::Identify => return Ok(Grant { account, session: None }),
                Question::Authorize(action) => (action, true),
                Question::Try(action) => (action, false),
            };
            self.node.await_service(ErrorCode::ServiceUnavailable).await?;
            self.node.check_trail()?;
            self.node.admit_record(&context.caller, action.is_read_only)?;
            self.iam.await_first_use(&context.caller).await?;
            self.node.await_current_state().await?;
            let parts = context.signed.as_ref().ok_or_else(ServiceError::internal)?.parts()?;
            let session = self.decide(&context, &parts, &action);
            if is_recorded {
                self.record_action(&context, &parts, &action, session.as_ref().err()).await?;
            }
            Ok(Grant { account, session: session? })
        })
    }

    /// Authorizes an action, and returns the session for it if it needs one.
    fn decide(
        &self,
        context: &CallContext,
        parts: &Parts,
        action: &Action,
    ) -> Result<Option<StackSession>, ServiceError> {
        self.allow_action(context, action)?;
        let stack = action.permissions.first().map_or("*", |(_, stack)| stack);
        let of_role = match &action.role {
            Some(role) => self.iam.assume_for_stack(context, role, stack)?,
            None => None,
        };
        if !action.needs_session {
            return Ok(None);
        }
        let region = &self.node.group().name().region;
        let source = if let Some(role) = &of_role {
            let claimed = ClaimedCredentials {
                access_key_id: &role.access_key_id,
                session_token: Some(&role.session_token),
                region,
            };
            Source::StackWithRole(self.source_of(claimed)?)
        } else {
            let claimed = claimed_credentials(parts, region).ok_or_else(ServiceError::internal)?;
            Source::Stack(self.source_of(claimed)?)
        };
        let session = self.open_console(source)?;
        Ok(Some(StackSession {
            access_key_id: session.access_key_id,
            secret: session.secret.expose().to_owned(),
            token: Some(session.session_token),
        }))
    }

    fn allow_action(&self, context: &CallContext, action: &Action) -> Result<(), ServiceError> {
        check_direct(&context.caller, &action.operation)?;
        let tags = TagFacts {
            resource: Some(&action.resource_tags),
            added: Some(&action.request_tags),
            removed: &[],
        };
        let allow = |(name, resource): &(String, String)| {
            self.iam.allow_in_account(context, name, resource, tags)
        };
        action.permissions.iter().try_for_each(allow)?;
        let untagged = action.permissions.first().filter(|_| !action.removed_tag_keys.is_empty());
        let Some((_, stack)) = untagged else { return Ok(()) };
        let removal = TagFacts { added: None, removed: &action.removed_tag_keys, ..tags };
        self.iam.allow_in_account(context, "cloudformation:UntagResource", stack, removal)
    }

    fn source_of(&self, claimed: ClaimedCredentials<'_>) -> Result<Box<Source>, ServiceError> {
        let (id, token) = (claimed.access_key_id, claimed.session_token);
        let is_unverified =
            self.node.configured_credentials().danger_unverified_caller(claimed).is_some();
        let credentials = if is_unverified {
            Source::Unverified(id.to_owned(), token.map(str::to_owned))
        } else {
            let key = self.authenticator.look_up(|lookup| lookup.any_access_key(id, token));
            let key = key.map_err(SignatureError::from)?;
            let token = token.and_then(|token| STANDARD.decode(token).ok());
            Source::Credentials(id.to_owned(), token, digest(&key.secret))
        };
        Ok(Box::new(credentials))
    }

    async fn record_action(
        &self,
        context: &CallContext,
        parts: &Parts,
        action: &Action,
        refusal: Option<&ServiceError>,
    ) -> Result<(), ServiceError> {
        if refusal.is_some() {
            self.node.refusal_rates().admit_refusal(&context.caller)?;
        }
        let service = claimed_scope(parts).and_then(|scope| scope.other_service);
        let event_source = format!("{}.amazonaws.com", service.unwrap_or_default());
        let refusal =
            refusal.map(|it| RecordedError { code: it.code.as_str(), message: &it.message });
        let failure = action.error.as_ref().map(|(code, message)| RecordedError { code, message });
        let parameters = JsonText::from_value(&serde_json::json!(action.parameters));
        let (identity, region) = (identity(&context.caller), &self.node.group().name().region);
        let account = context.caller.account;
        let record = AuditRecord {
            event_source: &event_source,
            event_type: EventType::AwsApiCall,
            source_address: SourceAddress::Ip(context.source_ip),
            user_agent: context.user_agent.as_deref(),
            error: refusal.or(failure),
            request_parameters: Some(&parameters),
            request_id: Some(&context.request_id),
            read_only: action.is_read_only,
            tls: tls_details(context),
            ..own_record(&identity, region, &action.operation, self.node.now(), account)
        };
        self.node.write_record(&record).await
    }
}
