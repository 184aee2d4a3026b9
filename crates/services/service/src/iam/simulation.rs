//! `SimulatePrincipalPolicy` and `SimulateCustomPolicy`.
//!
//! As on AWS, only the given policies and those of the principal count. The exception is a key of
//! this Region and account, if the request has no policies of its own: then the key policy and the
//! grants count too, so that the decision is that of a real request.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_api_types::admin::{SimulatedDecision, Simulation};
use meridian_aws_protocol::query::iam::PolicySimulation;
use meridian_aws_protocol::query::{Members, Value};
use meridian_identity::{CallContext, Caller};
use meridian_model::{AccountId, ErrorCode, KeyArn, ServiceError};
use meridian_policy::{Inquiry, Layer, Policy, PolicyKind, RequestContext, Target};
use meridian_state::RegionState;

use crate::authorization::caller_policies::{CallerPolicies, PolicyNames, principal};
use crate::authorization::conditions::global::Global;
use crate::authorization::service_calls::lacks_mfa_for_iam;
use crate::authorization::set_aside::Overlay;
use crate::authorization::simulation::{
    Explained, caller, context_of, explain_with, simulate_with,
};
use crate::iam::Iam;
use crate::iam::authority::Authority;
use crate::iam::reads::Reader;
use crate::iam::request_conditions::{IamConditions, RequestConditions};
use crate::pages::{encode_marker, parse_marker};

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(ErrorCode::IamInvalidInput, message)
}

fn account_in(arn: &str) -> Option<AccountId> {
    arn.split(':').nth(4)?.parse().ok()
}

fn parse(document: &str, kind: PolicyKind) -> Result<Arc<Policy>, ServiceError> {
    Policy::parse(document, kind).map(Arc::new).map_err(|error| invalid(error.message))
}

/// The most pairs of action and resource in one page.
const DECISIONS_PER_PAGE: usize = 1_000;

/// Returns whether a stored key has the value of a condition key.
fn is_property_of_key(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let starts = [
        "aws:resourcetag/",
        "kms:key",
        "kms:customermasterkey",
        "kms:multiregion",
        "kms:resourcealiases",
        "kms:calleraccount",
    ];
    starts.iter().any(|start| name.starts_with(start))
}

/// A decision. The stricter one is the greater one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Allowed,
    ImplicitDeny,
    ExplicitDeny,
}

/// The result for one action, on one resource or several.
#[derive(Clone, Debug)]
struct Evaluation {
    verdict: Verdict,
    /// Policy and number of the deciding statements.
    matched: BTreeSet<(String, usize)>,
    missing: BTreeSet<String>,
    /// `None` without a permissions boundary.
    is_within_boundary: Option<bool>,
    /// `None` without service control policies.
    is_within_control: Option<bool>,
}

impl Evaluation {
    fn of(
        decision: &SimulatedDecision,
        missing: BTreeSet<String>,
        policies: &CallerPolicies,
        names: &PolicyNames,
    ) -> Self {
        let applying = |effect: &'static str| {
            decision.statements.iter().filter(move |it| it.applies && it.effect == effect)
        };
        let (verdict, effect) = match decision.allowed {
            true => (Verdict::Allowed, "Allow"),
            false if applying("Deny").next().is_some() => (Verdict::ExplicitDeny, "Deny"),
            false => (Verdict::ImplicitDeny, ""),
        };
        let is_within = |layer: Layer| {
            let has = |effect| applying(effect).any(|it| is_of(layer, &it.policy));
            has("Allow") && !has("Deny")
        };
        // A service control policy can take a permission away, but never gives one.
        let deciding = applying(effect)
            .filter(|it| !decision.allowed || !is_of(Layer::ServiceControl, &it.policy));
        let has_control = !policies.control.is_empty();
        let is_allowed_at_each_level = names
            .control
            .iter()
            .all(|level| applying("Allow").any(|statement| level.contains(&statement.policy)));
        Self {
            verdict,
            matched: deciding.map(|it| (it.policy.clone(), it.statement)).collect(),
            missing,
            is_within_boundary: policies.boundary.is_some().then(|| is_within(Layer::Boundary)),
            is_within_control: has_control
                .then(|| is_allowed_at_each_level && is_within(Layer::ServiceControl)),
        }
    }

    /// Returns the memory that this result takes on its way into the response, with all copies.
    fn response_bytes(&self) -> usize {
        let names = self.matched.iter().map(|(policy, _)| policy).chain(&self.missing);
        names.map(|name| 2_000 + 40 * name.len()).sum()
    }

    fn and(mut self, other: Self) -> Self {
        self.verdict = self.verdict.max(other.verdict);
        self.matched.extend(other.matched);
        self.missing.extend(other.missing);
        self.is_within_boundary = self.is_within_boundary.min(other.is_within_boundary);
        self.is_within_control = self.is_within_control.min(other.is_within_control);
        self
    }

    /// Returns the members of a result, with the verdict in `name`.
    fn members(&self, name: &'static str) -> Members {
        let verdict = match self.verdict {
            Verdict::Allowed => "allowed",
            Verdict::ImplicitDeny => "implicitDeny",
            Verdict::ExplicitDeny => "explicitDeny",
        };
        let matched = self.matched.iter().map(|(policy, _)| {
            let kind = match policy.as_str() {
                "key policy" => "Resource Policy",
                name if is_of(Layer::ServiceControl, name) => "Service Control Policy",
                _ => "IAM Policy",
            };
            Members::new().text("SourcePolicyId", policy).text("SourcePolicyType", kind)
        });
        let members = Members::new()
            .text(name, verdict)
            .list("MatchedStatements", matched)
            .texts("MissingContextValues", self.missing.iter().cloned());
        let Some(is_within) = self.is_within_boundary else { return members };
        let detail = Members::new().with("AllowedByPermissionsBoundary", Value::Flag(is_within));
        members.nested("PermissionsBoundaryDecisionDetail", detail)
    }

    /// Returns the members of the result for a whole action.
    fn members_of_action(&self) -> Members {
        let members = self.members("EvalDecision");
        let Some(is_within) = self.is_within_control else { return members };
        let detail = Members::new().with("AllowedByOrganizations", Value::Flag(is_within));
        members.nested("OrganizationsDecisionDetail", detail)
    }
}

/// Returns whether a simulation gives this name to a policy of `layer`.
fn is_of(layer: Layer, policy: &str) -> bool {
    policy.starts_with(&layer.to_string())
}

/// The principal and the policies of a simulation.
struct Scene<'a> {
    request: &'a PolicySimulation,
    state: Arc<RegionState>,
    context: CallContext,
    policies: CallerPolicies,
    names: PolicyNames,
    resource_policy: Option<Arc<Policy>>,
    /// The same with set-aside identity changes, which have to allow a request too.
    overlaid: Vec<Self>,
}

impl Iam {
    /// Returns false if the caller lacks a permission outside of KMS, whatever the tags of the
    /// request and of the resource are. An ARN that ends with `*` has a name that is not known yet.
    pub(crate) fn could_allow_in_account(
        &self,
        context: &CallContext,
        action: &str,
        resource: &str,
    ) -> bool {
        if action.starts_with("iam:") && lacks_mfa_for_iam(&context.caller) {
            return false;
        }
        let Ok(authority) = self.authority(context) else { return false };
        let policies = CallerPolicies::of(&authority.state, &context.caller);
        let mut uses = policies.identity.iter().flat_map(|policy| policy.key_uses_about(action));
        let has_open_name = resource != "*" && resource.ends_with('*');
        let is_on_tags = |name: &str| name.ends_with("tag") || name == "aws:tagkeys";
        authority.allow(action, resource, &RequestConditions::default()).is_ok()
            || uses.any(|used| is_on_tags(used.key.name()))
            || has_open_name && policies.identity.iter().any(|policy| policy.could_allow(action))
    }

    /// Checks that the caller may simulate the requests of a principal of its account.
    pub(crate) fn allow_simulation_of(
        &self,
        context: &CallContext,
        principal: &str,
    ) -> Result<(), ServiceError> {
        if lacks_mfa_for_iam(&context.caller) {
            let message = "These temporary credentials cannot call IAM.";
            return Err(ServiceError::new(ErrorCode::AccessDenied, message));
        }
        let authority = self.authority(context)?;
        authority.allow_simulation("iam:SimulatePrincipalPolicy", Some(principal))?;
        authority.own_principal(principal).map(drop)
    }
}

impl Authority<'_> {
    fn allow_simulation(&self, action: &str, arn: Option<&str>) -> Result<(), ServiceError> {
        let source = arn.and_then(|arn| self.own_principal(arn).ok());
        let mut facts = RequestConditions::default();
        let policies = source.as_ref().map(|it| CallerPolicies::of(&self.state, it));
        if let Some(tags) = policies.as_ref().and_then(CallerPolicies::tags) {
            facts = facts.with_resource_tags(tags);
        }
        // The ARN as it is stored: the request may have another path or letter case.
        let resource = source.as_ref().map(Caller::entity_arn).or(arn);
        self.allow(action, resource.unwrap_or("*"), &facts)
    }

    /// Returns a user or role of the caller's account.
    fn own_principal(&self, arn: &str) -> Result<Caller, ServiceError> {
        let is_own = account_in(arn) == Some(self.account());
        caller(&self.state, arn).ok().filter(|_| is_own).ok_or_else(|| {
            ServiceError::new(
                ErrorCode::IamNoSuchEntity,
                format!("This account has no user or role {arn}."),
            )
        })
    }
}

impl Reader<'_> {
    pub(super) fn simulate(&self, request: &PolicySimulation) -> Result<Members, ServiceError> {
        self.authority.allow_simulation(&self.action, request.source.as_deref())?;
        if let Some(name) = request.unsupported {
            return Err(invalid(format!("The parameter {name} is not supported by Meridian.")));
        }
        // With a key ID or an alias, the key policy would be left out unnoticed.
        if let Some(other) =
            request.resources.iter().find(|it| *it != "*" && !it.starts_with("arn:"))
        {
            return Err(invalid(format!("The resource {other} is not an ARN.")));
        }
        let scene = self.scene(request)?;
        let first: usize = parse_marker(request.page.marker.as_deref())?.unwrap_or(0);
        let limit = request.page.items_max.min(DECISIONS_PER_PAGE / request.resources.len().max(1));
        let actions = request.actions.iter().skip(first).take(limit);
        let results = actions.map(|action| self.evaluate_action(&scene, action));
        let results = results.collect::<Result<Vec<_>, _>>()?;
        let next =
            Some(first.saturating_add(results.len())).filter(|it| *it < request.actions.len());
        Ok(Members::new()
            .list("EvaluationResults", results)
            .with("IsTruncated", Value::Flag(next.is_some()))
            .optional("Marker", next.map(|next| encode_marker(&next.to_string()))))
    }

    fn scene<'a>(&self, request: &'a PolicySimulation) -> Result<Scene<'a>, ServiceError> {
        let state = &self.authority.state;
        let source =
            request.source.as_deref().map(|arn| self.authority.own_principal(arn)).transpose()?;
        let mut scene = self.scene_in(state, request, source.as_ref())?;
        if source.is_some() {
            for overlay in Overlay::all(state, &scene.context, self.authority.account()) {
                let overlaid = self.scene_in(&overlay.state, request, source.as_ref())?;
                scene.overlaid.push(Scene { context: overlay.context, ..overlaid });
            }
        }
        Ok(scene)
    }

    fn scene_in<'a>(
        &self,
        state: &Arc<RegionState>,
        request: &'a PolicySimulation,
        source: Option<&Caller>,
    ) -> Result<Scene<'a>, ServiceError> {
        let mut policies = source.map(|it| CallerPolicies::of(state, it)).unwrap_or_default();
        let mut names = source.map(|it| PolicyNames::of(state, it)).unwrap_or_default();
        names.identity.resize(policies.identity.len(), String::new());
        for (number, document) in (1..).zip(&request.policies) {
            self.budget.check()?;
            policies.identity.push(parse(document, PolicyKind::Identity)?);
            names.identity.push(format!("PolicyInputList.{number}"));
        }
        if let Some(document) = &request.boundary {
            policies.boundary = Some(parse(document, PolicyKind::Identity)?);
        }
        let unnamed =
            || Caller::user(state.partition(), self.authority.account(), "simulated", "", "");
        let other_caller =
            request.caller.as_deref().map(|arn| self.authority.own_principal(arn)).transpose()?;
        let resource_policy =
            request.resource_policy.as_deref().map(|it| parse(it, PolicyKind::Key));
        Ok(Scene {
            request,
            state: Arc::clone(state),
            context: context_of(other_caller.or_else(|| source.cloned()).unwrap_or_else(unnamed)),
            policies,
            names,
            resource_policy: resource_policy.transpose()?,
            overlaid: Vec::new(),
        })
    }

    /// Returns the result for one action: the strictest decision, and that for each resource.
    fn evaluate_action(&self, scene: &Scene<'_>, action: &str) -> Result<Members, ServiceError> {
        let resources = &scene.request.resources;
        let each = resources.iter().map(|resource| self.evaluate(scene, action, resource));
        let each = each.collect::<Result<Vec<_>, _>>()?;
        let Some(all) = each.iter().cloned().reduce(Evaluation::and) else {
            let result = self.evaluate(scene, action, "*")?.members_of_action();
            return Ok(result.text("EvalActionName", action).text("EvalResourceName", "*"));
        };
        let specific = each.iter().zip(resources);
        let specific = specific
            .map(|(one, arn)| one.members("EvalResourceDecision").text("EvalResourceName", arn));
        Ok(all
            .members_of_action()
            .text("EvalActionName", action)
            .text("EvalResourceName", if let [only] = &resources[..] { only } else { "*" })
            .list("ResourceSpecificResults", specific))
    }

    fn evaluate(
        &self,
        scene: &Scene<'_>,
        action: &str,
        resource: &str,
    ) -> Result<Evaluation, ServiceError> {
        let (mut decision, mut missing) = self.with_policies(scene, action, resource)?;
        let mut deciding = scene;
        for overlaid in &scene.overlaid {
            let (other, its_missing) = self.with_policies(overlaid, action, resource)?;
            if decision.allowed && !other.allowed {
                (decision, missing, deciding) = (other, its_missing, overlaid);
            }
        }
        if let Some(real) = self.with_stored_key(scene.request, action, resource) {
            decision = real;
            missing.retain(|key| !is_property_of_key(key));
        }
        let evaluation = Evaluation::of(&decision, missing, &deciding.policies, &deciding.names);
        self.budget.allocate(evaluation.response_bytes())?;
        Ok(evaluation)
    }

    /// Returns the decision with the policy and the grants of a key, if they count.
    fn with_stored_key(
        &self,
        request: &PolicySimulation,
        action: &str,
        resource: &str,
    ) -> Option<SimulatedDecision> {
        let is_plain = request.policies.is_empty()
            && request.boundary.is_none()
            && request.resource_policy.is_none()
            && request.caller.is_none();
        let is_own = account_in(resource) == Some(self.authority.account());
        let (service, name) = action.split_once(':')?;
        (is_plain
            && is_own
            && service.eq_ignore_ascii_case("kms")
            && resource.parse::<KeyArn>().is_ok())
        .then_some(())?;
        let simulation = Simulation {
            principal: request.source.clone()?,
            action: name.to_owned(),
            key: Some(resource.to_owned()),
            alias: None,
            grant: None,
            endpoint_policy: None,
            context: request.context.clone(),
        };
        simulate_with(&self.authority.state, &simulation, self.authority.now, Explained::Candidates)
            .ok()?
            .decisions
            .pop()
    }

    fn with_policies(
        &self,
        scene: &Scene<'_>,
        action: &str,
        resource: &str,
    ) -> Result<(SimulatedDecision, BTreeSet<String>), ServiceError> {
        let named_owner = scene.request.resource_owner.as_deref().and_then(account_in);
        let owner = account_in(resource).or(named_owner).unwrap_or(self.authority.account());
        let key = resource.parse::<KeyArn>().ok();
        let target = match (&scene.resource_policy, &key) {
            (None, _) => Target::Resource { arn: resource, owner },
            (Some(_), Some(key)) => Target::Key { key, request: RequestContext::default() },
            (Some(_), None) => {
                return Err(invalid(
                    "If you specify a ResourcePolicy, all ResourceArns must be key ARNs.",
                ));
            }
        };
        let global = Global {
            context: &scene.context,
            state: &scene.state,
            now: self.authority.now,
            tags: scene.policies.tags(),
        };
        let policies = scene.policies.with(scene.resource_policy.as_deref(), &scene.context);
        let context = IamConditions { global, facts: &RequestConditions::default(), owner };
        let inquiry =
            Inquiry { principal: principal(&scene.context.caller), policies, context: &context };
        explain_with(&inquiry, &scene.request.context, action, target, &scene.names)
    }
}
