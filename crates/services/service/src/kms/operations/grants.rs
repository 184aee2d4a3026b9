//! Operations that create, list, retire and revoke grants.
//!
//! The crate `policy` decides what a grant allows. Always true: no audit record, list or log
//! contains a grant token.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use meridian_audit::JsonText;
use meridian_crypto::random;
use meridian_identity::credentials::is_service_principal;
use meridian_model::shapes::{
    CreateGrantRequest, CreateGrantResponse, GrantConstraints, GrantListEntry, ListGrantsRequest,
    ListGrantsResponse, ListRetirableGrantsRequest, ListRetirableGrantsResponse,
    RetireGrantRequest, RetireGrantResponse, RevokeGrantRequest, RevokeGrantResponse,
};
use meridian_model::{GrantId, KeyId, Partition, Request, Response, ServiceError};
use meridian_policy::{
    Action, Constraints, ContextConstraint, GrantTerms, Party, PrincipalArn, action, grant_creation,
};
use meridian_state::records::command::CreateGrant;
use meridian_state::rules::grants;
use meridian_state::rules::key_states::Requirement;
use meridian_state::{CommandResult, GrantRecord, KeyRecord, Op, RegionState};

use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::Subject;
use crate::authorization::grant_tokens::{encode_token, open_token, parse_token_unverified};
use crate::authorization::principals;
use crate::changes::plan::Plan;
use crate::key_ring::{KeyRing, log_internal};
use crate::kms::operations::work::check_dry_run;
use crate::pages;

/// Default number of grants per page.
const PAGE_DEFAULT: u32 = 50;

/// Maximum number of grants per page.
const PAGE_MAX: u32 = 100;

/// `CreateGrant`
pub(crate) fn create(
    access: &mut Access<'_>,
    ring: &KeyRing,
    request: &CreateGrantRequest,
) -> Result<Plan, ServiceError> {
    let is_dry_run = request.dry_run;
    let terms = terms(access.state.partition(), request)?;
    grant_creation::check_terms(&terms)?;
    let decide =
        |access: &mut Access<'_>, key: &KeyRecord| access.allow_grant_creation(key, &terms);
    let (key, allowed) = access.resolve_and_decide::<action::CreateGrant, _>(
        &request.key_id,
        IdentifierForms::Key,
        decide,
    )?;
    let terms = with_unique_ids(access, terms)?;
    Requirement::Grantable.check(allowed.key(), access.state.key_state(&key))?;
    grant_creation::check_support(allowed.key(), key.spec, key.usage, &terms)?;
    if is_dry_run == Some(true) {
        grants::check_quota(&access.state, key.key_id)?;
    }
    check_dry_run(is_dry_run)?;
    let op = Op::CreateGrant(CreateGrant {
        key_id: key.key_id,
        grant_id: random::grant_id().map_err(log_internal("generating a grant ID"))?,
        name: request.name.clone(),
        issuing_account: access.account(),
        terms,
    });
    let salt =
        random::random_bytes().map_err(log_internal("generating the salt of a grant token"))?;
    let tokens = Arc::clone(ring.grant_tokens());
    Ok(Plan::new(op, move |_, done| {
        let CommandResult::Grant(grant) = done else {
            unreachable!("the result of this command is its grant")
        };
        let token = tokens.issue(grant.key_id, grant.grant_id, salt);
        CreateGrantResponse {
            grant_token: encode_token(&token),
            grant_id: grant.grant_id.to_string(),
        }
    }))
}

/// `RetireGrant`: the terms of the grant decide who may retire it.
pub(crate) fn retire(
    access: &mut Access<'_>,
    ring: &KeyRing,
    request: &RetireGrantRequest,
) -> Result<Plan, ServiceError> {
    let permitted = find_retirable_grant(access, ring, request);
    let (key, grant_id) = permitted.map_err(|error| match &request.key_id {
        Some(identifier) => {
            access.hide_existence::<action::RetireGrant>(identifier, IdentifierForms::Key, error)
        }
        None => error,
    })?;
    check_dry_run(request.dry_run)?;
    Ok(Plan::new(Op::EndGrant { key_id: key.key_id, grant_id }, |_, _| RetireGrantResponse {}))
}

/// Finds the grant of the request, and checks that the caller may retire it.
fn find_retirable_grant(
    access: &mut Access<'_>,
    ring: &KeyRing,
    request: &RetireGrantRequest,
) -> Result<(Arc<KeyRecord>, GrantId), ServiceError> {
    let (key, grant_id) = grant_to_retire(access, ring, request)?;
    let found = access.state.grants().get(key.key_id, grant_id).cloned();
    let grant = found.ok_or_else(|| no_grant_to_retire(access))?;
    access.allow_grant_retirement(&key, &grant)?;
    Ok((key, grant_id))
}

/// Finds the grant of the request: by token, or by key and grant ID.
fn grant_to_retire(
    access: &Access<'_>,
    ring: &KeyRing,
    request: &RetireGrantRequest,
) -> Result<(Arc<KeyRecord>, GrantId), ServiceError> {
    match (&request.grant_token, &request.key_id, &request.grant_id) {
        (Some(token), None, None) => {
            let token = open_token(ring.grant_tokens(), token)?;
            let key = access.state.key(token.key_id).ok_or_else(|| no_grant_to_retire(access))?;
            Ok((Arc::clone(key), token.grant_id))
        }
        (None, Some(identifier), Some(grant_id)) => {
            let grant_id = parse_grant_id(grant_id)?;
            Ok((access.find(identifier, IdentifierForms::Key)?, grant_id))
        }
        _ => Err(ServiceError::missing_grant_to_retire()),
    }
}

/// Returns the error for a grant that does not exist: the one of a caller who may not retire it.
fn no_grant_to_retire(access: &Access<'_>) -> ServiceError {
    access.hidden(action::RetireGrant::FULL_NAME, "").into()
}

/// Returns the additional event data of an audit record. For `RetireGrant`, whose parameters are
/// not recorded, this is the grant ID. Other operations have none.
pub(crate) fn additional_event_data(request: &Request) -> Option<JsonText> {
    let Request::RetireGrant(request) = request else { return None };
    let named = request.grant_id.as_deref().and_then(|grant_id| grant_id.parse::<GrantId>().ok());
    let by_token = || {
        request.grant_token.as_deref().and_then(parse_token_unverified).map(|token| token.grant_id)
    };
    named.or_else(by_token).map(|grant_id| {
        JsonText::object(|object| {
            object.unescaped("grantId", grant_id);
        })
    })
}

/// `RevokeGrant`
pub(crate) fn revoke(
    access: &mut Access<'_>,
    request: &RevokeGrantRequest,
) -> Result<Plan, ServiceError> {
    let grant_id = parse_grant_id(&request.grant_id)?;
    let (key, _) = access.key::<action::RevokeGrant>(&request.key_id, IdentifierForms::Key)?;
    find(&access.state, key.key_id, grant_id)?;
    check_dry_run(request.dry_run)?;
    Ok(Plan::new(Op::EndGrant { key_id: key.key_id, grant_id }, |_, _| RevokeGrantResponse {}))
}

/// `ListGrants`
pub(crate) fn list(
    access: &mut Access<'_>,
    request: &ListGrantsRequest,
) -> Result<Response, ServiceError> {
    let after: Option<GrantId> = pages::parse_marker(request.marker.as_deref())?;
    let grant_id = request.grant_id.as_deref().map(parse_grant_id).transpose()?;
    let grantee = at_most_one(
        "Grantee",
        request.grantee_principal.as_ref(),
        request.grantee_service_principal.as_ref(),
    )?;
    let (key, _) = access.key::<action::ListGrants>(&request.key_id, IdentifierForms::Key)?;
    let state = &access.state;
    let key_id = key.key_id;
    let limit = pages::page_size(request.limit, PAGE_DEFAULT, PAGE_MAX);
    let last = |grant: &&Arc<GrantRecord>| grant.grant_id.to_string();
    let names = grantee.map(|name| principals::names_in_grants(state, name));
    let page = match (grant_id, names) {
        (Some(grant_id), names) => {
            let found = state.grants().get(key_id, grant_id).into_iter();
            let is_wanted = |grant: &&Arc<GrantRecord>| {
                names
                    .as_ref()
                    .is_none_or(|names| names.iter().any(|name| name == grant.terms.grantee.name()))
                    && after.is_none_or(|after| grant.grant_id > after)
            };
            pages::page(found.filter(is_wanted), limit, last)
        }
        (None, Some(names)) => {
            let of_name = |name: &String| {
                state.grants().of_grantee(key_id, name.as_str().into(), after).take(limit + 1)
            };
            let mut found: Vec<_> = names.iter().flat_map(of_name).collect();
            found.sort_unstable_by_key(|grant| grant.grant_id);
            pages::page(found.into_iter(), limit, last)
        }
        (None, None) => pages::page(state.grants().of_key(key_id, after), limit, last),
    };
    let pages::Page { items: grants, next_marker } =
        page.render(last, |grant| entry(state, &key, grant), entry_size);
    Ok(ListGrantsResponse { grants, truncated: next_marker.is_some(), next_marker }.into())
}

/// `ListRetirableGrants`: lists grants on keys of all accounts, for a retiring principal in the
/// account of the caller. A service principal belongs to no account. Of its grants, the list
/// contains those that the account of the caller created, or whose keys it owns.
pub(crate) fn list_retirable(
    access: &mut Access<'_>,
    request: &ListRetirableGrantsRequest,
) -> Result<Response, ServiceError> {
    let after: Option<Position> = pages::parse_marker(request.marker.as_deref())?;
    let principal = request.retiring_principal.as_ref();
    let service = request.retiring_service_principal.as_ref();
    let name = at_most_one("Retiring", principal, service)?
        .ok_or_else(|| ServiceError::missing_member("retiringPrincipal"))?;
    let is_service = service.is_some() || is_service_principal(name);
    if is_service {
        access.allow_in_account::<action::ListRetirableGrants>(Subject::Other)?;
    } else {
        let arn = parse_principal(access.state.partition(), name)?;
        access.allow_listing_of_retirable(&arn)?;
    }
    let state = &access.state;
    let account = access.account();
    let after = after.map(|position| (position.key_id, position.grant_id));
    let is_visible = |(key, grant): &(&Arc<KeyRecord>, &Arc<GrantRecord>)| {
        !is_service || key.account == account || grant.issuing_account == account
    };
    let limit = pages::page_size(request.limit, PAGE_DEFAULT, PAGE_MAX);
    let of_name = |name: String| {
        let named = state.grants().of_retiring(name.into(), after);
        named
            .filter_map(|grant| Some((state.key(grant.key_id)?, grant)))
            .filter(is_visible)
            .take(limit + 1)
    };
    let mut found: Vec<_> =
        principals::names_in_grants(state, name).into_iter().flat_map(of_name).collect();
    found.sort_unstable_by_key(|(key, grant)| (key.key_id, grant.grant_id));
    let last = |(key, grant): &(&Arc<KeyRecord>, &Arc<GrantRecord>)| {
        format!("{}/{}", key.key_id, grant.grant_id)
    };
    let page = pages::page(found.into_iter(), limit, last);
    let pages::Page { items: grants, next_marker } =
        page.render(last, |(key, grant)| entry(state, key, grant), entry_size);
    Ok(ListRetirableGrantsResponse { grants, truncated: next_marker.is_some(), next_marker }.into())
}

/// Returns the encoded length of a grant's encryption context, the only part that can be large.
fn entry_size(entry: &GrantListEntry) -> usize {
    let Some(constraints) = &entry.constraints else { return 0 };
    let contexts = [&constraints.encryption_context_equals, &constraints.encryption_context_subset];
    serde_json::to_vec(&contexts).map_or(0, |json| json.len())
}

/// Last grant of a page of retirable grants.
struct Position {
    key_id: KeyId,
    grant_id: GrantId,
}

impl FromStr for Position {
    type Err = meridian_model::ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (key_id, grant_id) = text.split_once('/').unwrap_or((text, ""));
        Ok(Self { key_id: key_id.parse()?, grant_id: grant_id.parse()? })
    }
}

/// Returns the list entry of a grant. A grant without a name has an empty name, and there are
/// separate members for service principals (AWS KMS API Reference, `GrantListEntry`). Clients
/// that are older than these members and than `SourceArn` find services in the other members.
pub(crate) fn entry(state: &RegionState, key: &KeyRecord, grant: &GrantRecord) -> GrantListEntry {
    let terms = &grant.terms;
    let is_service = |party: &&Party| matches!(party, Party::Service(_));
    let grantee = Some(&terms.grantee);
    let retiring = terms.retiring.as_ref();
    let service =
        |party: Option<&Party>| party.filter(is_service).map(|party| party.name().to_owned());
    let principal = |party: Option<&Party>| {
        let shown = party.filter(|it| !is_service(it) || terms.constraints.source_arn.is_none());
        shown.map(|party| principals::unpin_party(state, party))
    };
    GrantListEntry {
        key_id: state.key_arn(key).to_string(),
        grant_id: grant.grant_id.to_string(),
        name: Some(grant.name.clone().unwrap_or_default()),
        creation_date: grant.created_at,
        grantee_principal: principal(grantee),
        retiring_principal: principal(retiring),
        issuing_account: PrincipalArn::root(state.partition(), grant.issuing_account).to_string(),
        operations: terms.operations.iter().copied().collect(),
        constraints: constraints_entry(&terms.constraints),
        grantee_service_principal: service(grantee),
        retiring_service_principal: service(retiring),
    }
}

fn constraints_entry(constraints: &Constraints) -> Option<GrantConstraints> {
    if *constraints == Constraints::default() {
        return None;
    }
    let (equals, subset) = match constraints.encryption_context.clone() {
        Some(ContextConstraint::Equals(pairs)) => (Some(pairs), None),
        Some(ContextConstraint::Subset(pairs)) => (None, Some(pairs)),
        None => (None, None),
    };
    Some(GrantConstraints {
        encryption_context_equals: equals,
        encryption_context_subset: subset,
        source_arn: constraints.source_arn.clone(),
    })
}

/// Returns the terms of the requested grant.
fn terms(partition: Partition, request: &CreateGrantRequest) -> Result<GrantTerms, ServiceError> {
    let party = |kind, principal, service| parse_party(partition, kind, principal, service);
    let grantee = party(
        "Grantee",
        request.grantee_principal.as_ref(),
        request.grantee_service_principal.as_ref(),
    )?
    .ok_or_else(|| ServiceError::missing_member("granteePrincipal"))?;
    let retiring = party(
        "Retiring",
        request.retiring_principal.as_ref(),
        request.retiring_service_principal.as_ref(),
    )?;
    let constraints =
        request.constraints.as_ref().map(constraints).transpose()?.unwrap_or_default();
    if request.grantee_service_principal.is_some()
        && (constraints.source_arn.is_none() || retiring.is_none())
    {
        return Err(ServiceError::missing_constraints_for_service());
    }
    Ok(GrantTerms {
        grantee,
        retiring,
        operations: request.operations.iter().copied().collect(),
        constraints,
    })
}

/// Replaces the ARNs of users and roles in `terms` by unique IDs, as the state stores them. Call
/// this only after the authorization, because an error shows that a principal does not exist.
fn with_unique_ids(access: &Access<'_>, terms: GrantTerms) -> Result<GrantTerms, ServiceError> {
    let party = |party| {
        let pinned = principals::pin_party(&access.state, access.configured(), party);
        pinned.ok_or_else(ServiceError::invalid_principal)
    };
    let grantee = party(terms.grantee)?;
    let retiring = terms.retiring.map(party).transpose()?;
    Ok(GrantTerms { grantee, retiring, ..terms })
}

/// Parses the constraints of a request. An empty map means no constraint, because SDKs send one for
/// the constraint that is not used.
fn constraints(constraints: &GrantConstraints) -> Result<Constraints, ServiceError> {
    let given =
        |pairs: &Option<BTreeMap<String, String>>| pairs.clone().filter(|pairs| !pairs.is_empty());
    let encryption_context = match (
        given(&constraints.encryption_context_equals),
        given(&constraints.encryption_context_subset),
    ) {
        (Some(_), Some(_)) => {
            return Err(ServiceError::several_grant_constraints());
        }
        (Some(pairs), None) => Some(ContextConstraint::Equals(pairs)),
        (None, Some(pairs)) => Some(ContextConstraint::Subset(pairs)),
        (None, None) => None,
    };
    Ok(Constraints { encryption_context, source_arn: constraints.source_arn.clone() })
}

fn parse_party(
    partition: Partition,
    kind: &str,
    principal: Option<&String>,
    service: Option<&String>,
) -> Result<Option<Party>, ServiceError> {
    let name = at_most_one(kind, principal, service)?;
    match (principal, name) {
        (_, None) => Ok(None),
        (Some(_), Some(name)) if !is_service_principal(name) => {
            parse_principal(partition, name).map(|arn| Some(Party::Principal(arn)))
        }
        (_, Some(name)) => Ok(Some(Party::Service(name.to_owned()))),
    }
}

fn at_most_one<'a>(
    kind: &str,
    principal: Option<&'a String>,
    service: Option<&'a String>,
) -> Result<Option<&'a str>, ServiceError> {
    if principal.is_some() && service.is_some() {
        return Err(ServiceError::several_principals(kind));
    }
    Ok(principal.or(service).map(String::as_str))
}

fn parse_principal(partition: Partition, text: &str) -> Result<PrincipalArn, ServiceError> {
    let arn = PrincipalArn::parse(text).filter(|arn| arn.partition() == partition);
    arn.ok_or_else(ServiceError::invalid_principal)
}

fn parse_grant_id(text: &str) -> Result<GrantId, ServiceError> {
    text.parse().map_err(|_| ServiceError::invalid_grant_id(text))
}

fn find(
    state: &RegionState,
    key_id: KeyId,
    grant_id: GrantId,
) -> Result<Arc<GrantRecord>, ServiceError> {
    state
        .grants()
        .get(key_id, grant_id)
        .cloned()
        .ok_or_else(|| ServiceError::grant_not_found(grant_id))
}
