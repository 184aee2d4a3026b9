//! `AssumeRoleWithWebIdentity`: sessions of roles for users of other identity providers.
//!
//! Such a request is not signed. `authenticate_web_identity` verifies its token, as the
//! server otherwise verifies a signature, and the result is the caller of the request.
//!
//! Source: AWS STS API Reference, `AssumeRoleWithWebIdentity`; AWS IAM User Guide, "IAM and AWS STS
//! condition context keys" and "Pass session tags in AWS STS".
//!
//! Always true: only a trust policy that names the provider lets its users assume a role, and no
//! response reveals whether a role exists.

use meridian_aws_protocol::query::sts::AssumeRoleWithWebIdentity;
use meridian_aws_protocol::query::{
    Form, Members, QueryCode, QueryError, StsCall, StsRequest, Tag,
};
use meridian_aws_protocol::sigv4::SignatureError;
use meridian_identity::web_identity::{Provider, Token, TokenError};
use meridian_identity::{Caller, CallerKind, Session, WebIdentity};
use meridian_model::ErrorCode;
use meridian_model::entities::oidc_provider_url;
use meridian_state::RegionState;

use crate::iam::Iam;
use crate::iam::authority::Authority;
use crate::iam::request_conditions::RequestConditions;
use crate::iam::sessions::{
    Inherited, find_role, new_session, parse_role_arn, role_seconds, session_policies,
};

impl Iam {
    /// Verifies the token of a request for `AssumeRoleWithWebIdentity`, and returns its user as the
    /// caller of the request.
    ///
    /// # Errors
    /// If the request is malformed, the token is refused, or its provider is unknown or cannot be
    /// reached.
    pub async fn authenticate_web_identity(&self, form: &Form) -> Result<Caller, QueryError> {
        self.node.ring()?; // a sealed node refuses every request
        self.node.await_service(ErrorCode::ServiceUnavailable).await?;
        let StsRequest::AssumeRoleWithWebIdentity(request) = StsCall::read(form)?.request else {
            return Err(QueryError::from(&SignatureError::MissingAuthenticationToken));
        };
        if request.has_provider_id {
            let message = "OAuth 2.0 access tokens (ProviderId) are not available in this version \
                           of the service.";
            return Err(QueryError::new(QueryCode::UnsupportedOperation, message));
        }
        let (account, _) = parse_role_arn(&request.role_arn)?;
        let token = Token::parse(request.token.expose())?;
        let issuer = token.claimed_issuer()?.to_owned();
        let no_provider = || TokenError::no_provider(&issuer);
        let url = oidc_provider_url(&issuer).ok_or_else(no_provider)?;
        let keys = self.node.issuer_keys().keys(&issuer, token.key_id()).await;
        let keys = keys.map_err(|error| {
            let is_known = self.node.state().identities().oidc_provider(account, &url).is_some();
            if is_known { error } else { no_provider() }
        })?;
        let claims = token.verify(&keys)?;
        self.node.await_current_state().await?; // after the signature, because it asks the leader
        let state = self.node.state();
        let check_in = |state: &RegionState| {
            let record = state.identities().oidc_provider(account, &url).ok_or_else(no_provider)?;
            let provider = Provider {
                arn: &record.arn(state.partition()),
                url: &url,
                client_ids: &record.client_ids,
            };
            claims.check(provider, self.node.signature_time())
        };
        let identity = check_in(&state)?;
        // A set-aside change may have removed the provider, or one of its client IDs.
        for overlay in state.with_set_aside_rows(account) {
            check_in(&overlay)?;
        }
        Ok(Caller::web_identity(account, identity))
    }

    pub(super) fn assume_role_with_web_identity(
        &self,
        authority: &Authority<'_>,
        request: &AssumeRoleWithWebIdentity,
    ) -> Result<Members, QueryError> {
        let CallerKind::WebIdentity(identity) = &authority.caller.kind else {
            return Err(QueryError::from(&SignatureError::MissingAuthenticationToken));
        };
        if identity.roles.as_ref().is_some_and(|roles| !roles.contains(&request.role_arn)) {
            return Err(TokenError::OtherRole.into());
        }
        let state = &authority.state;
        let role = find_role(state, &request.role_arn)?
            .filter(|role| role.account == authority.account())
            .ok_or_else(|| not_authorized("sts:AssumeRoleWithWebIdentity"))?;
        let tags: Vec<Tag> = identity
            .tags
            .iter()
            .map(|(key, value)| Tag { key: key.clone(), value: value.clone() })
            .collect();
        let facts = conditions(identity, request, &tags);
        let allow = |action: &str| {
            authority.allow_by_trust(action, role, &facts).map_err(|refusal| match refusal.code {
                ErrorCode::AccessDenied => not_authorized(action),
                _ => refusal.into(),
            })
        };
        allow("sts:AssumeRoleWithWebIdentity")?;
        if !tags.is_empty() {
            allow("sts:TagSession")?;
        }
        if identity.source_identity.is_some() {
            allow("sts:SetSourceIdentity")?;
        }
        let seconds = role_seconds(authority, role, request.seconds)?;
        let (policies, policy_arns) = session_policies(authority, role.account, &request.policies)?;
        let session = Session {
            tags: identity.tags.clone(),
            transitive: Inherited::default().transitive(&tags, &identity.transitive_tag_keys)?,
            policies,
            policy_arns,
            source_identity: identity.source_identity.clone(),
            federated_provider: Some(identity.provider_arn.clone()),
            claims: identity.session_claims(),
            ..new_session(authority, seconds)
        };
        let members = self.role_session(state, role, &request.session_name, session)?;
        Ok(members
            .text("SubjectFromWebIdentityToken", &identity.subject)
            .text("Provider", &identity.provider_arn)
            .text("Audience", &identity.audience)
            .optional("SourceIdentity", identity.source_identity.as_deref()))
    }
}

/// Returns the condition keys for the trust policy. The claims come first, so that they cannot
/// replace other keys.
fn conditions(
    identity: &WebIdentity,
    request: &AssumeRoleWithWebIdentity,
    tags: &[Tag],
) -> RequestConditions {
    let claims = identity.conditions.iter();
    claims
        .fold(RequestConditions::default(), |facts, (claim, values)| {
            facts.with_claim(&identity.provider_url, claim, values)
        })
        .with("aws:federatedprovider", &identity.provider_arn)
        .with("sts:rolesessionname", &request.session_name)
        .with("sts:roleauthorizedbyidp", &identity.roles.is_some())
        .with_some("sts:sourceidentity", identity.source_identity.as_deref())
        .with_all("sts:transitivetagkeys", identity.transitive_tag_keys.iter().cloned())
        .with_request_tags(tags)
}

/// Returns the error of AWS, which does not say whether the role exists.
fn not_authorized(action: &str) -> QueryError {
    QueryError::new(QueryCode::AccessDenied, format!("Not authorized to perform {action}"))
}
