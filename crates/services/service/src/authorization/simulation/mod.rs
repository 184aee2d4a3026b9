//! Simulation of authorization, with reasons: `meridian policy simulate`.
//!
//! It uses the same code, state and policies as the authorization of real requests. Only the
//! request does not exist: condition keys that follow from the principal, the key and the time are
//! computed, and all others come from the operator or are absent.

mod own_permissions;
mod report;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use meridian_api_types::admin::{Simulated, SimulatedDecision, Simulation};
use meridian_identity::{CallContext, Caller, StaticCredentials, VpcEndpoint};
use meridian_model::shapes::ListKeysRequest;
use meridian_model::{
    AliasName, GrantId, GrantOperation, Request, ServiceError, Timestamp, WireEnum as _,
};
use meridian_policy::{
    ConditionContext, ContextKey, ContextPairs, ContextValue, GrantScope, GrantToRetire, Inquiry,
    RequestContext, Target, action,
};
use meridian_state::{GrantRecord, KeyRecord, RegionState};

pub(crate) use self::own_permissions::could_be_allowed;
use crate::authorization::access::{Access, AuthorizationInput, IdentifierForms};
use crate::authorization::caller_policies::PolicyNames;
use crate::authorization::conditions::{Subject, table};
use crate::authorization::grant_tokens::NamedGrants;
use crate::authorization::set_aside::{Decision, Overlay};
use crate::credentials::callers::represented_caller;

/// Maximum number of grants in one decision.
const GRANTS_MAX: usize = 1_000;

/// Maximum number of condition keys in one simulation.
const CONTEXT_MAX: usize = 200;

/// Simulates a request in `state`, at the time `now`.
///
/// # Errors
/// `ValidationException` for an unknown principal, action or condition key, and if the resources do
/// not fit the action; `NotFoundException` for the key or the grant;
/// `MalformedPolicyDocumentException` for the endpoint policy.
pub fn simulate(
    state: &Arc<RegionState>,
    simulation: &Simulation,
    now: Timestamp,
) -> Result<Simulated, ServiceError> {
    simulate_with(state, simulation, now, Explained::AllGrants)
}

/// The grants of a key that a simulation reports on. The decision is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Explained {
    /// Also those that don't apply, with the reason. A key can have 50,000.
    AllGrants,
    /// Only those that may allow the request.
    Candidates,
}

/// Like [`simulate`], with a choice of the grants.
pub(crate) fn simulate_with(
    state: &Arc<RegionState>,
    simulation: &Simulation,
    now: Timestamp,
    explained: Explained,
) -> Result<Simulated, ServiceError> {
    let caller = caller(state, &simulation.principal)?;
    let given = OperatorContext::of(&simulation.context)?;
    let action = action_name(&simulation.action)?;
    let policy = simulation.endpoint_policy.clone();
    let endpoint =
        policy.map(|policy| VpcEndpoint::new(String::new(), None, Some(policy))).transpose()?;
    let context = CallContext { endpoint, ..context_of(caller) };
    let warnings = RefCell::new(unsupplied_keys(action, simulation).collect());
    let decide_in = |state: &Arc<RegionState>, context: &CallContext| {
        // Only a placeholder. The condition keys of the simulated request come from `given`.
        let request = Request::ListKeys(ListKeysRequest::default());
        let configured = &StaticCredentials::new();
        let input = AuthorizationInput {
            context,
            request: &request,
            now,
            policy_cache: None,
            configured,
            pending_usage: None,
        };
        let access = Access::unchecked(Arc::clone(state), input, NamedGrants::default());
        SimulatedRequest { access: &access, action, given: &given, explained, warnings: &warnings }
            .decisions(simulation)
    };
    let mut decisions = decide_in(state, &context)?;
    let key_owner = simulation.key.as_deref().and_then(|arn| state_account(arn).ok());
    for overlay in Overlay::all(state, &context, key_owner.unwrap_or(context.caller.account)) {
        let overlaid = decide_in(&overlay.state, &overlay.context)?;
        for (decision, other) in decisions.iter_mut().zip(overlaid) {
            if decision.allowed && !other.allowed {
                *decision = other.blame_set_aside();
            }
        }
    }
    let allowed = decisions.iter().all(|decision| decision.allowed);
    Ok(Simulated {
        allowed,
        decisions,
        elsewhere: permissions_in_other_region(action).map(str::to_owned),
        warnings: warnings.into_inner().into_iter().collect(),
    })
}

/// Returns the context of a simulated request, which has no connection.
pub(crate) fn context_of(caller: Caller) -> CallContext {
    CallContext {
        request_id: String::new(),
        caller: Arc::new(caller),
        source_ip: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        user_agent: None,
        referer: None,
        host_header: None,
        is_secure: false,
        tls: None,
        endpoint: None,
        signed: None,
        late_grants: Vec::new(),
    }
}

/// Explains a decision with `given` values of condition keys. Also returns the keys that the
/// policies use, but that have no value.
pub(crate) fn explain_with(
    inquiry: &Inquiry<'_>,
    given: &BTreeMap<String, Vec<String>>,
    action: &str,
    target: Target<'_>,
    names: &PolicyNames,
) -> Result<(SimulatedDecision, BTreeSet<String>), ServiceError> {
    let context = Context { given: &OperatorContext::of(given)?, known: inquiry.context };
    let inquiry = Inquiry { context: &context, ..*inquiry };
    let uses =
        inquiry.policies_in_order(target).flat_map(|(_, policy)| policy.key_uses_about(action));
    let missing = uses.filter(|used| context.value(used.key).is_none());
    let missing = missing.map(|it| it.key.as_str().to_owned()).collect();
    Ok((
        report::decision(String::new(), &inquiry.explain(action, target, &[]), names, &[]),
        missing,
    ))
}

/// Returns a warning for each given condition key that real requests do not have.
fn unsupplied_keys(action: &str, simulation: &Simulation) -> impl Iterator<Item = String> {
    let action = format!("kms:{action}");
    simulation.context.keys().filter_map(move |name| {
        let is_missing = !table::has_key(&action, &ContextKey::parse(name)?);
        is_missing.then(|| format!("{} never has a value for {action}", name.escape_debug()))
    })
}

/// Returns the permissions that `action` needs in another Region. The policies there are not known
/// here.
fn permissions_in_other_region(action: &str) -> Option<&'static str> {
    match action {
        "ReplicateKey" => Some(
            "kms:CreateKey in the replica's Region, and kms:TagResource if the replica has tags",
        ),
        "UpdatePrimaryRegion" => {
            Some("kms:UpdatePrimaryRegion on the replica that becomes the primary, in its Region")
        }
        _ => None,
    }
}

pub(crate) fn caller(state: &RegionState, arn: &str) -> Result<Caller, ServiceError> {
    let simulator = Caller::service(state_account(arn)?, "simulation", "");
    represented_caller(state, &simulator, arn).ok_or_else(|| {
        ServiceError::validation(format!(
            "{arn} is not a known user or role, or an account's root user."
        ))
    })
}

fn state_account(arn: &str) -> Result<meridian_model::AccountId, ServiceError> {
    let account = arn.split(':').nth(4).and_then(|account| account.parse().ok());
    account.ok_or_else(|| ServiceError::validation(format!("{arn} is not a principal ARN.")))
}

/// Returns the name of an action of AWS KMS.
fn action_name(action: &str) -> Result<&'static str, ServiceError> {
    let name = action.strip_prefix("kms:").unwrap_or(action);
    let known =
        meridian_policy::action::NAMES.iter().find(|known| known.eq_ignore_ascii_case(name));
    known
        .copied()
        .ok_or_else(|| ServiceError::validation(format!("kms:{name} is not a KMS permission.")))
}

/// The condition keys that the operator provided.
struct OperatorContext {
    values: BTreeMap<String, Vec<String>>,
    encryption_context: ContextPairs,
    source_arn: Option<String>,
}

impl OperatorContext {
    fn of(context: &BTreeMap<String, Vec<String>>) -> Result<Self, ServiceError> {
        if context.len() > CONTEXT_MAX {
            return Err(ServiceError::validation(format!(
                "You can specify at most {CONTEXT_MAX} condition keys."
            )));
        }
        let mut given =
            Self { values: BTreeMap::new(), encryption_context: BTreeMap::new(), source_arn: None };
        for (name, values) in context {
            let key = ContextKey::parse(name).ok_or_else(|| {
                ServiceError::validation(format!("{name} is not a valid condition key name."))
            })?;
            match (key.name(), key.attribute(), values.first()) {
                ("kms:encryptioncontext", Some(pair), Some(value)) => {
                    given.encryption_context.insert(pair.to_owned(), value.clone());
                }
                ("aws:sourcearn", None, Some(value)) => given.source_arn = Some(value.clone()),
                _ => {}
            }
            given.values.insert(normal(&key), values.clone());
        }
        Ok(given)
    }
}

/// Returns the key for lookups: names of condition keys are not case-sensitive.
fn normal(key: &ContextKey) -> String {
    key.to_string().to_ascii_lowercase()
}

/// Condition context of a simulation: the provided condition keys, then those that follow from the
/// principal, the key and the time.
struct Context<'a> {
    given: &'a OperatorContext,
    known: &'a dyn ConditionContext,
}

impl Context<'_> {
    /// Returns a warning if `key` is about the connection, and the operator has not given it.
    fn assumption(&self, key: &ContextKey) -> Option<String> {
        let is_assumed =
            matches!(key.name(), "aws:securetransport" | "aws:sourceip" | "aws:vpcsourceip");
        if !is_assumed || self.given.values.contains_key(&normal(key)) {
            return None;
        }
        let ContextValue::One(value) = self.known.value(key)? else { return None };
        Some(format!("{key} is assumed to be {value}, because the context doesn't specify it"))
    }
}

impl ConditionContext for Context<'_> {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        if let Some(values) = self.given.values.get(&normal(key)) {
            return Some(match &values[..] {
                [value] if !is_list(key.name()) => ContextValue::one(value.as_str()),
                values => {
                    ContextValue::Many(values.iter().map(|value| value.as_str().into()).collect())
                }
            });
        }
        if key.name() == "kms:encryptioncontextkeys" && !self.given.encryption_context.is_empty() {
            let names = self.given.encryption_context.keys();
            return Some(ContextValue::Many(names.map(|name| name.as_str().into()).collect()));
        }
        if is_of_connection(key.name()) { None } else { self.known.value(key) }
    }
}

/// Returns true if the condition key can have several values.
fn is_list(name: &str) -> bool {
    matches!(
        name,
        "kms:encryptioncontextkeys"
            | "kms:grantoperations"
            | "kms:resourcealiases"
            | "aws:tagkeys"
            | "aws:calledvia"
            | "aws:principalservicenameslist"
    ) || name.ends_with("orgpaths")
}

/// Returns true if the condition key describes a connection. Simulated requests do not have one.
fn is_of_connection(name: &str) -> bool {
    matches!(
        name,
        "aws:sourceip"
            | "aws:vpcsourceip"
            | "aws:sourcevpc"
            | "aws:sourcevpcarn"
            | "aws:sourcevpce"
            | "aws:vpceaccount"
            | "aws:securetransport"
            | "aws:useragent"
            | "aws:referer"
    )
}

struct SimulatedRequest<'a> {
    access: &'a Access<'a>,
    action: &'static str,
    given: &'a OperatorContext,
    explained: Explained,
    warnings: &'a RefCell<BTreeSet<String>>,
}

impl SimulatedRequest<'_> {
    /// Makes the same decisions as the operation that needs the action.
    fn decisions(&self, simulation: &Simulation) -> Result<Vec<SimulatedDecision>, ServiceError> {
        let Simulation { key, alias, grant, .. } = simulation;
        let is_in_account = action::IN_ACCOUNT.contains(&self.action);
        let is_on_key = !is_in_account
            && !action::ON_ALIAS.contains(&self.action)
            && self.action != "RetireGrant";
        match (self.action, key.as_deref(), alias.as_deref(), grant.as_deref()) {
            (_, None, None, None) if is_in_account => Ok(vec![self.decide_on_account()]),
            ("DeleteAlias", None, Some(alias), None) => self.decide_on_alias(alias, None),
            ("CreateAlias" | "UpdateAlias", Some(key), Some(alias), None) => {
                self.decide_on_alias(alias, Some(key))
            }
            ("RetireGrant", Some(key), None, Some(grant)) => self.decide_on_grant(key, grant),
            (_, Some(key), None, None) if is_on_key => {
                let key = self.access.find(key, IdentifierForms::KeyOrAlias)?;
                Ok(vec![self.decide_on_key(&key)])
            }
            _ => Err(self.resource_mismatch()),
        }
    }

    fn resource_mismatch(&self) -> ServiceError {
        let resource = match self.action {
            "DeleteAlias" => "an alias",
            "CreateAlias" | "UpdateAlias" => "an alias and a key",
            "RetireGrant" => "a key and a grant on it",
            name if action::IN_ACCOUNT.contains(&name) => "no resource",
            _ => "a key",
        };
        ServiceError::validation(format!("To check kms:{}, specify {resource}.", self.action))
    }

    fn decide_on_account(&self) -> SimulatedDecision {
        let subject = own_permissions::subject_in_account(self.action);
        let scope = self.access.scope();
        let explain = |inquiry: &Inquiry<'_>| {
            self.explain(inquiry, Target::Account(&scope), "*".to_owned(), &[])
        };
        self.access.decide(self.action, subject, None, explain)
    }

    /// Decides about the alias, its current key and its new key.
    fn decide_on_alias(
        &self,
        alias: &str,
        key: Option<&str>,
    ) -> Result<Vec<SimulatedDecision>, ServiceError> {
        let name: AliasName = alias
            .parse()
            .map_err(|_| ServiceError::validation(format!("{alias} is not a valid alias name.")))?;
        let state = &self.access.state;
        let owner = self.access.account();
        let arn = state.alias_arn(owner, &name);
        let target = Target::Resource { arn: &arn, owner };
        let explain = |inquiry: &Inquiry<'_>| self.explain(inquiry, target, arn.clone(), &[]);
        let on_alias = self.access.decide(self.action, Subject::Other, None, explain);
        let current = state
            .alias(owner, &name)
            .filter(|_| self.action != "CreateAlias")
            .and_then(|alias| state.key(alias.target))
            .cloned();
        let next = key.map(|key| self.access.find(key, IdentifierForms::Key)).transpose()?;
        let on_keys = current.iter().chain(&next).map(|key| self.decide_on_key(key));
        Ok(std::iter::once(on_alias).chain(on_keys).collect())
    }

    fn decide_on_key(&self, key: &KeyRecord) -> SimulatedDecision {
        let state = &self.access.state;
        let arn = state.key_arn(key);
        let request = RequestContext {
            encryption_context: Some(&self.given.encryption_context),
            source_arn: self.given.source_arn.as_deref(),
        };
        let grants = self.grants_to_explain(key, &request);
        let target = Target::Key { key: &arn, request };
        let explain =
            |inquiry: &Inquiry<'_>| self.explain(inquiry, target, arn.to_string(), &grants);
        self.access.decide_on_key(self.action, key, explain)
    }

    fn grants_to_explain(
        &self,
        key: &KeyRecord,
        request: &RequestContext<'_>,
    ) -> Vec<&GrantRecord> {
        let state = &self.access.state;
        let all = state.grants().of_key(key.key_id, None).map(AsRef::as_ref);
        match (self.explained, GrantOperation::from_wire(self.action)) {
            (Explained::AllGrants, _) => all.collect(),
            (Explained::Candidates, None) => Vec::new(),
            // The index would need the terms of the new grant, which a simulation doesn't have.
            (Explained::Candidates, Some(operation @ GrantOperation::CreateGrant)) => {
                all.filter(|grant| grant.terms.operations.contains(&operation)).collect()
            }
            (Explained::Candidates, Some(operation)) => {
                let names = self.access.principal().names(state.partition()).collect();
                let wanted = GrantScope::of_request(operation, request);
                let found = state.grants().allowing(key.key_id, names, wanted, |_| true);
                found.map(AsRef::as_ref).collect()
            }
        }
    }

    fn decide_on_grant(
        &self,
        key: &str,
        grant: &str,
    ) -> Result<Vec<SimulatedDecision>, ServiceError> {
        let key = self.access.find(key, IdentifierForms::Key)?;
        let grant_id: GrantId = grant
            .parse()
            .map_err(|_| ServiceError::validation(format!("{grant} is not a valid grant ID.")))?;
        let state = &self.access.state;
        let grant = state
            .grants()
            .get(key.key_id, grant_id)
            .ok_or_else(|| ServiceError::grant_not_found(grant_id))?;
        let arn = state.key_arn(&key);
        let to_retire =
            GrantToRetire { terms: &grant.terms, issuing_account: grant.issuing_account };
        let target = Target::Grant { key: &arn, grant: to_retire };
        let explain = |inquiry: &Inquiry<'_>| self.explain(inquiry, target, arn.to_string(), &[]);
        Ok(vec![self.access.decide_on_grant(&key, &grant.terms, explain)])
    }

    fn explain(
        &self,
        inquiry: &Inquiry<'_>,
        target: Target<'_>,
        resource: String,
        grants: &[&GrantRecord],
    ) -> SimulatedDecision {
        let context = Context { given: self.given, known: inquiry.context };
        let terms: Vec<_> = grants.iter().map(|grant| &grant.terms).collect();
        let inquiry = Inquiry { context: &context, ..*inquiry };
        let action = format!("kms:{}", self.action);
        let explanation = inquiry.explain(&action, target, &terms);
        let names = PolicyNames::of(&self.access.state, self.access.caller);
        let sources = table::Sources::of(self.access.state.identities());
        let warnings =
            report::warnings(inquiry.policies_in_order(target), &action, &names, &sources);
        let uses = inquiry
            .policies_in_order(target)
            .flat_map(|(_, policy)| policy.key_uses_about(&action));
        let assumed = uses.filter_map(|usage| context.assumption(usage.key));
        self.warnings.borrow_mut().extend(assumed.chain(warnings));
        report::decision(resource, &explanation, &names, grants)
    }
}
