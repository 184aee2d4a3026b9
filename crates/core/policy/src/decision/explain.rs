//! Decisions with an explanation: the result of every statement and of every grant.

use meridian_model::{AccountId, GrantOperation, KeyArn, WireEnum};

use super::keys::with_arn_text;
use super::{
    AccountScope, Denial, Findings, GrantToRetire, Inquiry, Layer, RequestContext, layer_of,
};
use crate::action::{self, with_lower_case};
use crate::document::Policy;
use crate::grant::{GrantMismatch, GrantTerms};
use crate::principal_element::NamedBy;
use crate::statement::{Effect, Mismatch};
use crate::steps::Steps;

/// The target of a request.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// A key.
    Key {
        /// The key.
        key: &'a KeyArn,
        /// The values that its grants check.
        request: RequestContext<'a>,
    },
    /// A grant on a key that is to be retired.
    Grant {
        /// The key.
        key: &'a KeyArn,
        /// The grant.
        grant: GrantToRetire<'a>,
    },
    /// An alias, or any other resource for which only identity policies decide.
    Resource {
        /// Its ARN.
        arn: &'a str,
        /// The account that owns it.
        owner: AccountId,
    },
    /// No specific resource.
    Account(&'a AccountScope),
}

/// A decision and its reasons.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// The decision.
    pub decision: Result<(), Denial>,
    /// Every statement of every policy that applies, in the order of the policies.
    pub statements: Vec<StatementReport>,
    /// Every grant, in the given order.
    pub grants: Vec<GrantReport>,
}

/// Position of a policy in a `PolicySet`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyPlace {
    /// The kind of the policy.
    pub layer: Layer,
    /// Index among the policies of this kind, from 0.
    pub index: usize,
}

/// Result of one statement for a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatementReport {
    /// The policy that contains the statement.
    pub place: PolicyPlace,
    /// Index of the statement in its policy, from 0.
    pub index: usize,
    /// The `Sid` of the statement, if it has one.
    pub sid: Option<String>,
    /// The effect of the statement if it applies.
    pub effect: Effect,
    /// The name by which the statement applies to the principal, or the reason why it does not.
    pub outcome: Result<NamedBy, Mismatch>,
}

/// Result of one grant for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrantReport {
    /// Index of the grant, from 0.
    pub index: usize,
    /// The result.
    pub outcome: GrantOutcome,
}

/// Effect of a grant on a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantOutcome {
    /// It allows the request.
    Allows,
    /// It names the account of the principal, whose identity policies must allow the request, too.
    DelegatesToAccount,
    /// It does not apply.
    DoesNotApply(GrantMismatch),
}

impl Inquiry<'_> {
    /// Decides about `action`, such as `kms:Decrypt`, and returns the reasons. For
    /// `kms:CreateGrant`, a grant that allows it is assumed to cover the new grant.
    #[must_use]
    pub fn explain(&self, action: &str, target: Target<'_>, grants: &[&GrantTerms]) -> Explanation {
        Explanation {
            decision: self.decision(action, target, grants),
            statements: self.statements(action, target),
            grants: self.grants(action, target, grants),
        }
    }

    fn decision(
        &self,
        action: &str,
        target: Target<'_>,
        grants: &[&GrantTerms],
    ) -> Result<(), Denial> {
        match target {
            Target::Key { key, request } => {
                let name = name_of(action);
                let is_granted = |findings: &mut Findings| {
                    self.is_granted(name, &request, grants.iter().copied(), findings)
                };
                self.decide_on_key(
                    action,
                    action::crosses_accounts(name).unwrap_or(false),
                    key,
                    is_granted,
                )
            }
            Target::Grant { key, grant } => self.decide_retirement(key, grant),
            Target::Resource { arn, owner } => self.decide_by_identity(action, arn, owner),
            Target::Account(scope) => self.decide_in_account(action, scope),
        }
    }

    fn statements(&self, action: &str, target: Target<'_>) -> Vec<StatementReport> {
        let steps = Steps::of_decision();
        let context = steps.limit(self.context);
        let mut reports = Vec::new();
        for (place, policy) in self.policies_in_order(target) {
            let mut check = |lower: &str, resource: &str| {
                let input = self.statement_input(lower, resource, &context);
                for (index, statement) in policy.statements().iter().enumerate() {
                    let outcome = statement.check(&input, policy.kind()).map_err(Mismatch::from);
                    let sid = statement.sid.as_deref().map(str::to_owned);
                    let effect = statement.effect;
                    reports.push(StatementReport { place, index, sid, effect, outcome });
                }
            };
            with_lower_case(action, |lower| match target {
                Target::Key { key, .. } | Target::Grant { key, .. } => {
                    with_arn_text(key, |resource| check(lower, resource));
                }
                Target::Resource { arn, .. } => check(lower, arn),
                Target::Account(scope) => check(lower, &scope.resource("")),
            });
        }
        // Without all comparisons, the outcomes would be wrong.
        if steps.are_exceeded() { Vec::new() } else { reports }
    }

    /// The policies that apply, in the order of the report.
    pub fn policies_in_order<'a>(
        &'a self,
        target: Target<'_>,
    ) -> impl Iterator<Item = (PolicyPlace, &'a Policy)> {
        let counts = matches!(target, Target::Key { .. } | Target::Grant { .. });
        let resource =
            self.policies.resource.filter(|_| counts).map(|policy| (layer_of(policy), 0, policy));
        let many = |layer, policies: &'a [std::sync::Arc<Policy>]| {
            policies.iter().enumerate().map(move |(index, policy)| (layer, index, &**policy))
        };
        let one = |layer, policy: Option<&'a Policy>| policy.map(|policy| (layer, 0, policy));
        let control = self.policies.control.iter().flatten().enumerate();
        resource
            .into_iter()
            .chain(many(Layer::Identity, self.policies.identity))
            .chain(one(Layer::Boundary, self.policies.boundary))
            .chain(many(Layer::Session, self.policies.session))
            .chain(one(Layer::Endpoint, self.policies.endpoint))
            .chain(control.map(|(index, policy)| (Layer::ServiceControl, index, &**policy)))
            .map(|(layer, index, policy)| (PolicyPlace { layer, index }, policy))
    }

    fn grants(&self, action: &str, target: Target<'_>, grants: &[&GrantTerms]) -> Vec<GrantReport> {
        let Target::Key { request, .. } = target else { return Vec::new() };
        let operation = GrantOperation::from_wire(name_of(action));
        let outcome = |grant: &GrantTerms| {
            let operation = operation.ok_or(GrantMismatch::Operation)?;
            grant.check(&self.principal, operation, &request)
        };
        let reports = grants.iter().enumerate().map(|(index, grant)| {
            let outcome = match outcome(grant) {
                Ok(NamedBy::Account) => GrantOutcome::DelegatesToAccount,
                Ok(NamedBy::Role | NamedBy::Itself) => GrantOutcome::Allows,
                Err(mismatch) => GrantOutcome::DoesNotApply(mismatch),
            };
            GrantReport { index, outcome }
        });
        reports.collect()
    }
}

fn name_of(action: &str) -> &str {
    action.strip_prefix("kms:").unwrap_or(action)
}
