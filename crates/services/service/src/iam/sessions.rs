//! STS: the identity of the caller, and temporary credentials.
//!
//! Source: AWS STS API Reference; AWS IAM User Guide, "Pass session tags in AWS STS", "Monitor and
//! control actions taken with assumed roles" (source identity) and "Session policies". Sessions are
//! not stored, because the session token contains all their data.
//!
//! Always true: the response does not reveal whether a role exists, unless the caller may assume
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_aws_protocol::query::sts::{AssumeRole, GetFederationToken, SessionPolicies};
use meridian_aws_protocol::query::{
    ActionOutput, Members, QueryCode, QueryError, StsCall, StsRequest, Tag, Value,
};
use meridian_identity::{CallContext, Caller, CallerKind, Session};
use meridian_model::{AccountId, EntityName, ErrorCode, PolicyArn, ServiceError};
use meridian_policy::{Policy, PolicyKind, StoredPolicy, managed};
use meridian_state::RegionState;
use meridian_state::records::identities::RoleRecord;
use meridian_system::workload::await_share;

use crate::audit_context::AuditContext;
use crate::credentials::sessions::{SessionGrant, SessionHolder, TemporaryCredentials};
use crate::iam::authority::Authority;
use crate::iam::names::validation;
use crate::iam::request_conditions::RequestConditions;
use crate::iam::{Iam, managed_policies};

/// Default duration of a role session: one hour.
const ROLE_SECONDS_DEFAULT: u32 = 3600;

/// Default duration of a user session: twelve hours.
const USER_SECONDS_DEFAULT: u32 = 43_200;

/// Maximum duration of a session that is requested by a role session or a root user: one hour.
const CHAINED_SECONDS_MAX: u32 = 3600;

/// Returns the ARN of the role that a request assumes.
fn assumed_role(request: &StsRequest) -> Option<&str> {
    match request {
        StsRequest::AssumeRole(request) => Some(&request.role_arn),
        StsRequest::AssumeRoleWithWebIdentity(request) => Some(&request.role_arn),
        StsRequest::GetAccessKeyInfo { .. }
        | StsRequest::GetCallerIdentity
        | StsRequest::GetFederationToken(_)
        | StsRequest::GetSessionToken { .. } => None,
    }
}

impl Iam {
    pub(super) async fn answer_sts(
        &self,
        context: &CallContext,
        call: &StsCall,
        audit_context: &mut AuditContext,
    ) -> Result<ActionOutput, QueryError> {
        if call.request == StsRequest::GetCallerIdentity {
            // Services such as Vault authenticate their users with this call.
            self.node.state_for_use(ErrorCode::ServiceUnavailable).await?;
            self.node.confirm_caller(&context.caller).await?;
            return Ok(Some(caller_identity(&context.caller)));
        }
        self.node.await_current_state().await?;
        await_share().await.map_err(ServiceError::from)?;
        let (members, state) = {
            let authority = self.authority(context)?;
            let answer = self.answer_with(&authority, &call.request);
            audit_context.is_unrecorded = authority.is_denied_by_endpoint_alone();
            (answer?, authority.state)
        };
        if let Some(arn) = assumed_role(&call.request)
            && let Some(role) = find_role(&state, arn)?
        {
            self.authenticator.usage.store_assumption(role).await?;
        }
        Ok(Some(members))
    }

    fn answer_with(
        &self,
        authority: &Authority<'_>,
        request: &StsRequest,
    ) -> Result<Members, QueryError> {
        match request {
            StsRequest::AssumeRole(request) => self.assume_role(authority, request),
            StsRequest::AssumeRoleWithWebIdentity(request) => {
                self.assume_role_with_web_identity(authority, request)
            }
            StsRequest::GetAccessKeyInfo { access_key_id } => {
                access_key_info(authority, access_key_id)
            }
            StsRequest::GetCallerIdentity => Ok(caller_identity(authority.caller)),
            StsRequest::GetFederationToken(request) => self.federation_token(authority, request),
            StsRequest::GetSessionToken { seconds, shows_mfa } => {
                self.session_token(authority, *seconds, *shows_mfa)
            }
        }
    }

    fn assume_role(
        &self,
        authority: &Authority<'_>,
        request: &AssumeRole,
    ) -> Result<Members, QueryError> {
        refuse_mfa(request.has_mfa_code)?;
        if request.has_provided_contexts {
            let message = "ProvidedContexts are not available in this version of the service.";
            return Err(QueryError::new(QueryCode::UnsupportedOperation, message));
        }
        if matches!(authority.caller.kind, CallerKind::Root) {
            return Err(QueryError::new(
                QueryCode::AccessDenied,
                "Roles may not be assumed by root accounts.",
            ));
        }
        // AWS IAM User Guide, "Compare AWS STS credentials": the only action of STS for a federated
        // user is `GetCallerIdentity`.
        if matches!(authority.caller.kind, CallerKind::FederatedUser { .. }) {
            return Err(denied(authority.caller, "sts:AssumeRole", &request.role_arn));
        }
        let state = &authority.state;
        let not_authorized = || denied(authority.caller, "sts:AssumeRole", &request.role_arn);
        let role = find_role(state, &request.role_arn)?.ok_or_else(not_authorized)?;
        let inherited = Inherited::of(authority.caller);
        let source_identity = inherited.source_identity(request.source_identity.as_deref())?;
        let facts = role_facts(request, source_identity);
        authority.allow_by_trust("sts:AssumeRole", role, &facts)?;
        let tags = inherited.tags(&request.tags)?;
        if !tags.is_empty() {
            authority.allow_by_trust("sts:TagSession", role, &facts)?;
        }
        if source_identity.is_some() {
            authority.allow_by_trust("sts:SetSourceIdentity", role, &facts)?;
        }
        let transitive = inherited.transitive(&request.tags, &request.transitive_tag_keys)?;
        let seconds = role_seconds(authority, role, request.seconds)?;
        let (policies, policy_arns) = session_policies(authority, role.account, &request.policies)?;
        let session = Session {
            tags,
            transitive,
            policies,
            policy_arns,
            source_identity: source_identity.map(str::to_owned),
            ..new_session(authority, seconds)
        };
        let members = self.role_session(state, role, &request.session_name, session)?;
        Ok(members.optional("SourceIdentity", source_identity))
    }

    /// Issues the credentials of a session of `role`, and returns them with the members that
    /// describe the session.
    pub(super) fn role_session(
        &self,
        state: &RegionState,
        role: &RoleRecord,
        session_name: &str,
        session: Session,
    ) -> Result<Members, QueryError> {
        let is_packed = is_packed(&session);
        let holder =
            SessionHolder::Role { id: role.id.clone(), session_name: session_name.to_owned() };
        let issued = self.authenticator.issue_session(SessionGrant {
            account: role.account,
            holder,
            session,
        })?;
        let (partition, account, name) = (state.partition(), role.account, &role.name);
        let arn = format!("arn:{partition}:sts::{account}:assumed-role/{name}/{session_name}");
        let assumed = Members::new()
            .text("AssumedRoleId", format!("{}:{session_name}", role.id))
            .text("Arn", arn);
        let members = Members::new()
            .nested("Credentials", credentials(&issued))
            .nested("AssumedRoleUser", assumed);
        Ok(with_token_size(members, is_packed.then_some(issued.packed_percent), &issued))
    }

    fn federation_token(
        &self,
        authority: &Authority<'_>,
        request: &GetFederationToken,
    ) -> Result<Members, QueryError> {
        refuse_sessions(authority.caller, "GetFederationToken")?;
        let account = authority.account();
        let partition = authority.state.partition();
        let arn = format!("arn:{partition}:sts::{account}:federated-user/{}", request.name);
        let facts = RequestConditions::default().with_request_tags(&request.tags);
        authority.allow("sts:GetFederationToken", &arn, &facts)?;
        if !request.tags.is_empty() {
            authority.allow("sts:TagSession", &arn, &facts)?;
        }
        let seconds = user_seconds(authority.caller, request.seconds);
        let (policies, policy_arns) = session_policies(authority, account, &request.policies)?;
        let tags = request.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect();
        let session = Session { tags, policies, policy_arns, ..new_session(authority, seconds) };
        let is_packed = is_packed(&session);
        let requester = match holder_of_caller(authority)? {
            SessionHolder::User { id } => Some(id),
            _ => None,
        };
        let holder = SessionHolder::Federated { name: request.name.clone(), issuer: requester };
        let issued = self.authenticator.issue_session(SessionGrant { account, holder, session })?;
        let federated = Members::new()
            .text("FederatedUserId", format!("{account}:{}", request.name))
            .text("Arn", arn);
        let members = Members::new()
            .nested("Credentials", credentials(&issued))
            .nested("FederatedUser", federated);
        let packed_percent = if is_packed { issued.packed_percent } else { 0 };
        Ok(with_token_size(members, Some(packed_percent), &issued))
    }

    /// `GetSessionToken`. It needs no permission, and policies cannot deny it (AWS STS API
    /// Reference, `GetSessionToken`).
    fn session_token(
        &self,
        authority: &Authority<'_>,
        seconds: Option<u32>,
        shows_mfa: bool,
    ) -> Result<Members, QueryError> {
        refuse_mfa(shows_mfa)?;
        refuse_sessions(authority.caller, "GetSessionToken")?;
        let seconds = user_seconds(authority.caller, seconds);
        let account = authority.account();
        let holder = holder_of_caller(authority)?;
        let session = new_session(authority, seconds);
        let issued = self.authenticator.issue_session(SessionGrant { account, holder, session })?;
        let members = Members::new().nested("Credentials", credentials(&issued));
        Ok(with_token_size(members, None, &issued))
    }
}

fn caller_identity(caller: &Caller) -> Members {
    Members::new()
        .text("UserId", &caller.principal_id)
        .text("Account", caller.account)
        .text("Arn", &caller.arn)
}

/// `GetAccessKeyInfo`. Access keys of sessions are not stored, so only that of the caller is known.
fn access_key_info(authority: &Authority<'_>, id: &str) -> Result<Members, QueryError> {
    authority.allow("sts:GetAccessKeyInfo", "*", &RequestConditions::default())?;
    let stored = authority.state.identities().access_key(id).map(|key| key.account);
    let own = (authority.caller.access_key_id == id).then(|| authority.account());
    let account = stored.or(own).ok_or_else(|| {
        validation(format!("The access key {id} does not exist, or belongs to a session."))
    })?;
    Ok(Members::new().text("Account", account))
}

fn credentials(issued: &TemporaryCredentials) -> Members {
    Members::new()
        .text("AccessKeyId", &issued.access_key_id)
        .with("SecretAccessKey", Value::Secret(issued.secret.expose().to_owned().into()))
        .with("SessionToken", Value::Secret(issued.session_token.clone().into()))
        .time("Expiration", issued.expires_at)
}

/// Adds the size of the session token. `PackedPolicySize` is the former name of its share of the
/// maximum size. For sessions of roles, only responses about those with policies or tags have it.
fn with_token_size(
    members: Members,
    packed_percent: Option<u32>,
    issued: &TemporaryCredentials,
) -> Members {
    let number = |number: u32| Value::Number(number.into());
    let members = match packed_percent {
        Some(percent) => members.with("PackedPolicySize", number(percent)),
        None => members,
    };
    members
        .with("SessionTokenUtilization", number(issued.packed_percent))
        .with("SessionTokenSize", Value::Number(issued.session_token.len() as u64))
}

fn is_packed(session: &Session) -> bool {
    !(session.policies.is_empty() && session.policy_arns.is_empty() && session.tags.is_empty())
}

/// Returns a session that starts now, without tags and policies.
pub(super) fn new_session(authority: &Authority<'_>, seconds: u32) -> Session {
    Session {
        issued_at: authority.now,
        expires_at: authority.now.plus(Duration::from_secs(seconds.into())),
        mfa_at: None,
        tags: BTreeMap::new(),
        transitive: BTreeSet::new(),
        policies: Vec::new(),
        policy_arns: Vec::new(),
        source_identity: None,
        federated_provider: None,
        claims: BTreeMap::new(),
    }
}

/// Returns the session holder for the caller, which is a user or a root user.
fn holder_of_caller(authority: &Authority<'_>) -> Result<SessionHolder, QueryError> {
    let CallerKind::IamUser { user_name } = &authority.caller.kind else {
        return Ok(SessionHolder::Root);
    };
    let name: Option<EntityName> = user_name.parse().ok();
    let user = name
        .and_then(|name| authority.state.identities().user(authority.account(), &name))
        .filter(|_| !authority.caller.is_configured())
        .ok_or_else(|| {
            let message = "This user is defined only in the configuration file, so it can't get \
                           temporary credentials.";
            QueryError::new(QueryCode::AccessDenied, message)
        })?;
    Ok(SessionHolder::User { id: user.id.clone() })
}

/// Refuses callers with temporary credentials, and services that call on behalf of a user.
fn refuse_sessions(caller: &Caller, action: &str) -> Result<(), QueryError> {
    let is_long_term = matches!(caller.kind, CallerKind::Root | CallerKind::IamUser { .. })
        && caller.session.is_none()
        && caller.service_call.is_none();
    if is_long_term {
        return Ok(());
    }
    Err(QueryError::new(
        QueryCode::AccessDenied,
        format!("Cannot call {action} with session credentials"),
    ))
}

fn refuse_mfa(shows_mfa: bool) -> Result<(), QueryError> {
    let message = "MultiFactorAuthentication failed, unable to validate MFA code. Please verify \
                   your MFA serial number is valid and associated with this user.";
    if shows_mfa { Err(QueryError::new(QueryCode::AccessDenied, message)) } else { Ok(()) }
}

/// Returns the AWS error for a role that does not exist or that the caller may not assume.
fn denied(caller: &Caller, action: &str, resource: &str) -> QueryError {
    let message = format!(
        "User: {} is not authorized to perform: {action} on resource: {resource}",
        caller.arn
    );
    QueryError::new(QueryCode::AccessDenied, message)
}

/// Returns the account and the path with the name in the ARN of a role.
pub(super) fn parse_role_arn(arn: &str) -> Result<(AccountId, &str), ServiceError> {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    let parsed = match parts.as_slice() {
        ["arn", _, "iam", "", account, resource] => {
            resource.strip_prefix("role/").and_then(|role| Some((account.parse().ok()?, role)))
        }
        _ => None,
    };
    parsed.ok_or_else(|| validation(format!("{arn} is invalid")))
}

/// Returns the role with exactly this ARN, including the path.
pub(super) fn find_role<'a>(
    state: &'a RegionState,
    arn: &str,
) -> Result<Option<&'a RoleRecord>, ServiceError> {
    let (account, role) = parse_role_arn(arn)?;
    let name = role.rsplit('/').next().and_then(|name| name.parse::<EntityName>().ok());
    let found = name.and_then(|name| state.identities().role(account, &name));
    Ok(found.map(AsRef::as_ref).filter(|role: &&RoleRecord| role.arn(state.partition()) == arn))
}

/// Returns the condition keys for trust policies (AWS IAM User Guide, "IAM and AWS STS condition
/// context keys").
fn role_facts(request: &AssumeRole, source_identity: Option<&str>) -> RequestConditions {
    RequestConditions::default()
        .with("sts:rolesessionname", &request.session_name)
        .with_some("sts:externalid", request.external_id.as_deref())
        .with_some("sts:sourceidentity", source_identity)
        .with_all("sts:transitivetagkeys", request.transitive_tag_keys.iter().cloned())
        .with_request_tags(&request.tags)
}

/// Returns the duration of a session of `role` in seconds.
pub(super) fn role_seconds(
    authority: &Authority<'_>,
    role: &RoleRecord,
    wanted: Option<u32>,
) -> Result<u32, ServiceError> {
    let seconds = wanted.unwrap_or(ROLE_SECONDS_DEFAULT);
    let is_chained = authority.caller.session.is_some(); // also for sessions from `GetSessionToken`
    if is_chained && seconds > CHAINED_SECONDS_MAX {
        let message = "The requested DurationSeconds exceeds the 1 hour session limit for roles \
                       assumed by role chaining.";
        return Err(validation(message.to_owned()));
    }
    if seconds > authority.session_seconds_max(role) {
        let message =
            "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.";
        return Err(validation(message.to_owned()));
    }
    Ok(seconds)
}

/// Returns the duration of a user session in seconds. For a root user, it is at most one hour.
fn user_seconds(caller: &Caller, wanted: Option<u32>) -> u32 {
    match caller.kind {
        CallerKind::Root => {
            wanted.map_or(CHAINED_SECONDS_MAX, |seconds| seconds.min(CHAINED_SECONDS_MAX))
        }
        _ => wanted.unwrap_or(USER_SECONDS_DEFAULT),
    }
}

/// Returns the session policies. Managed policies must be AWS managed, or belong to the account of
/// the session.
pub(super) fn session_policies(
    authority: &Authority<'_>,
    account: AccountId,
    policies: &SessionPolicies,
) -> Result<(Vec<StoredPolicy>, Vec<PolicyArn>), ServiceError> {
    let state = &authority.state;
    if let Some(document) = &policies.document {
        Policy::parse(document, PolicyKind::Session)?;
    }
    let documents = policies.document.iter().map(|document| document.as_str().into()).collect();
    let find = |text: &String| {
        let arn = text.parse::<PolicyArn>().ok().filter(|arn| match arn.owner() {
            Some(owner) => owner == account && state.identities().policy_by_arn(arn).is_some(),
            None => {
                managed::document_of(arn).is_some() || managed_policies::is_emulated(authority, arn)
            }
        });
        arn.ok_or_else(|| validation(format!("Policy {text} does not exist or is not attachable.")))
    };
    Ok((documents, policies.arns.iter().map(find).collect::<Result<_, _>>()?))
}

/// Properties that a new session inherits from the caller's session.
#[derive(Debug, Default)]
pub(super) struct Inherited<'a> {
    tags: BTreeMap<&'a str, &'a str>,
    source_identity: Option<&'a str>,
}

impl<'a> Inherited<'a> {
    fn of(caller: &'a Caller) -> Self {
        let Some(session) = &caller.session else { return Self::default() };
        let is_transitive = |(key, _): &(&String, &String)| session.transitive.contains(*key);
        let tags = session.tags.iter().filter(is_transitive);
        Self {
            tags: tags.map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            source_identity: session.source_identity.as_deref(),
        }
    }

    /// Returns the source identity of the new session. Once set, it cannot be changed.
    fn source_identity<'b>(&self, wanted: Option<&'b str>) -> Result<Option<&'b str>, ServiceError>
    where
        'a: 'b,
    {
        match (self.source_identity, wanted) {
            (Some(inherited), Some(wanted)) if inherited != wanted => {
                let message = "The source identity of the calling session cannot be changed.";
                Err(validation(message.to_owned()))
            }
            (Some(inherited), _) => Ok(Some(inherited)),
            (None, wanted) => Ok(wanted),
        }
    }

    /// Returns the tags of the new session: those of the request, and the transitive tags of the
    /// caller's session.
    fn tags(&self, wanted: &[Tag]) -> Result<BTreeMap<String, String>, QueryError> {
        let is_inherited = |key: &str| {
            self.tags.keys().any(|inherited| inherited.to_lowercase() == key.to_lowercase())
        };
        if wanted.iter().any(|tag| is_inherited(&tag.key)) {
            let message = "One of the specified transitive tag keys can't be set because it \
                           conflicts with a transitive tag key from the calling session.";
            return Err(QueryError::new(QueryCode::InvalidParameterValue, message));
        }
        let inherited =
            self.tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Ok(inherited.chain(wanted.iter().map(|tag| (tag.key.clone(), tag.value.clone()))).collect())
    }

    /// Returns the keys of the tags that later sessions inherit from the new one.
    pub(super) fn transitive(
        &self,
        tags: &[Tag],
        wanted: &[String],
    ) -> Result<BTreeSet<String>, QueryError> {
        let mut keys: BTreeSet<String> = self.tags.keys().map(|key| (*key).to_owned()).collect();
        for key in wanted {
            let tag = tags
                .iter()
                .find(|tag| tag.key.to_lowercase() == key.to_lowercase())
                .ok_or_else(|| {
                    let message =
                        "The specified transitive tag key must be included in the requested tags.";
                    QueryError::new(QueryCode::InvalidParameterValue, message)
                })?;
            keys.insert(tag.key.clone());
        }
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tag(key: &str, value: &str) -> Tag {
        Tag { key: key.to_owned(), value: value.to_owned() }
    }

    #[test]
    fn transitive_tags_go_on_and_cannot_be_replaced() {
        let inherited =
            Inherited { tags: BTreeMap::from([("Team", "a")]), source_identity: Some("me") };
        let tags = inherited.tags(&[tag("Other", "b")]).expect("no conflict");
        assert_eq!(
            tags,
            BTreeMap::from([
                ("Team".to_owned(), "a".to_owned()),
                ("Other".to_owned(), "b".to_owned())
            ])
        );
        assert!(inherited.tags(&[tag("team", "b")]).is_err());
        let transitive = inherited
            .transitive(&[tag("Other", "b")], &["other".to_owned()])
            .expect("the request contains the tag");
        assert_eq!(transitive, BTreeSet::from(["Other".to_owned(), "Team".to_owned()]));
        assert!(inherited.transitive(&[], &["Other".to_owned()]).is_err());
    }

    #[test]
    fn a_source_identity_stays() {
        let inherited = Inherited { source_identity: Some("me"), ..Inherited::default() };
        assert_eq!(inherited.source_identity(None), Ok(Some("me")));
        assert_eq!(inherited.source_identity(Some("me")), Ok(Some("me")));
        assert!(inherited.source_identity(Some("you")).is_err());
        assert_eq!(Inherited::default().source_identity(Some("you")), Ok(Some("you")));
    }
}
