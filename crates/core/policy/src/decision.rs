//! Decides whether a principal may perform an action on a resource.
//!
//! A matching `Deny` in any policy always denies the request (AWS IAM User Guide, "How AWS
//! enforcement code logic evaluates requests to allow or deny access"). Otherwise a request needs
//! permission:
//!
//! - for a key or a role: by the resource policy. It can name the principal, or the account of the
//!   principal, whose identity policies must then allow the request, too (AWS KMS Developer Guide,
//!   "Key policies in AWS KMS" and "Default key policy"). For a key, a grant can also give the
//!   permission ("Grants in AWS KMS");
//! - from another account: by both the resource policy and the identity policies of the caller (AWS
//!   IAM User Guide, "Cross-account policy evaluation logic"; AWS KMS Developer Guide, "Allowing
//!   users in other accounts to use a KMS key");
//! - for anything else: by the identity policies (AWS KMS Developer Guide, "Using IAM policies with
//!   AWS KMS");
//! - through an endpoint that has a policy: by that policy, in addition ("Connect to AWS KMS
//!   through a VPC endpoint").
//!
//! Service control policies limit everything that a principal of their account does, whatever gives
//! it permission (AWS Organizations User Guide, "SCP effects on permissions").
//!
//! Permissions boundaries and session policies limit what identity policies allow, and what a
//! resource policy allows to a role. They do not limit what a resource policy allows to a user or a
//! session that it names (AWS IAM User Guide, "Policy evaluation for requests within a single
//! account", "Permissions boundaries for IAM entities"). A grant has the same effect as a resource
//! policy that names the grantee (AWS KMS Developer Guide, "Determining access to AWS KMS keys").

mod denial;
mod explain;
mod grants;
mod keys;
#[cfg(test)]
mod tests;

use std::marker::PhantomData;
use std::sync::Arc;

use meridian_model::{AccountId, KeyArn, Partition, Region};

pub use self::denial::{Cause, Denial, Layer};
pub use self::explain::{
    Explanation, GrantOutcome, GrantReport, PolicyPlace, StatementReport, Target,
};
use crate::action::{InAccount, number_of, with_lower_case};
use crate::context::ConditionContext;
use crate::document::{Policy, PolicyKind, PolicyResult};
use crate::grant::{ContextPairs, GrantTerms};
use crate::principal::{Principal, PrincipalKind};
use crate::principal_element::NamedBy;
use crate::statement::StatementInput;
use crate::steps::Steps;

/// The policies that apply to a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct PolicySet<'a> {
    /// The resource policy: a key policy, or the trust policy of a role.
    pub resource: Option<&'a Policy>,
    /// The policies of the identity and of its groups.
    pub identity: &'a [Arc<Policy>],
    /// The permissions boundary of the identity.
    pub boundary: Option<&'a Policy>,
    /// The policies that were passed when the session was created. Without any, the session is not
    /// limited, but identity policies allow nothing to a federated user.
    pub session: &'a [Arc<Policy>],
    /// The policy of the endpoint that the request came through.
    pub endpoint: Option<&'a Policy>,
    /// The service control policies of each level above the principal that has any: its
    /// organization, its organizational units and its account.
    pub control: &'a [Vec<Arc<Policy>>],
}

/// A request to be authorized, without its action and its resource.
#[derive(Clone, Copy)]
pub struct Inquiry<'a> {
    /// The principal that sent the request.
    pub principal: Principal<'a>,
    /// The policies that apply.
    pub policies: PolicySet<'a>,
    /// The values that conditions read.
    pub context: &'a dyn ConditionContext,
}

/// The values that grants check, in addition to the principal.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestContext<'a> {
    /// The encryption context, for operations that have one.
    pub encryption_context: Option<&'a ContextPairs>,
    /// The resource for which a service sends the request: `aws:SourceArn`. Only services can set
    /// it.
    pub source_arn: Option<&'a str>,
}

/// A grant that is to be retired.
#[derive(Clone, Copy, Debug)]
pub struct GrantToRetire<'a> {
    /// The terms of the grant.
    pub terms: &'a GrantTerms,
    /// The account that created it.
    pub issuing_account: AccountId,
}

/// Proof that a principal may perform `A` on one key. Only a decision creates it.
#[derive(Debug)]
pub struct Allowed<A> {
    key: KeyArn,
    action: PhantomData<A>,
}

impl<A> Allowed<A> {
    pub(crate) fn of(key: KeyArn) -> Self {
        Self { key, action: PhantomData }
    }

    /// The key.
    #[must_use]
    pub fn key(&self) -> &KeyArn {
        &self.key
    }
}

/// Proof that a principal may perform `A` in its account. Only a decision creates it.
#[derive(Debug)]
pub struct AllowedInAccount<A> {
    account: AccountId,
    action: PhantomData<A>,
}

impl<A> AllowedInAccount<A> {
    /// The account.
    #[must_use]
    pub fn account(&self) -> AccountId {
        self.account
    }
}

/// The resources of one account in one Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountScope {
    /// The partition of the Region.
    pub partition: Partition,
    /// The Region.
    pub region: Region,
    /// The account.
    pub account: AccountId,
}

impl AccountScope {
    /// Returns a resource name for all resources of `kind`, or for all resources if `kind` is
    /// empty. It represents resources that do not exist yet: a pattern of a policy matches it only
    /// if the pattern includes all of these resources.
    fn resource(&self, kind: &str) -> String {
        let Self { partition, region, account } = self;
        format!("arn:{partition}:kms:{region}:{account}:{kind}*")
    }
}

impl Inquiry<'_> {
    /// Decides whether the principal may perform `action` on `resource`, which belongs to `owner`.
    /// Works for the resources of any service. Without a resource policy, only the identity
    /// policies decide, and only within their account.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn decide(&self, action: &str, resource: &str, owner: AccountId) -> Result<(), Denial> {
        let rule = match self.policies.resource {
            Some(policy) => PermissionSource::Resource { policy, owner, crosses_accounts: true },
            None => PermissionSource::Identity { owner },
        };
        self.decide_by(rule, action, resource, |_| false)
    }

    /// Checks that no `Deny` names `part`, which has its own ARN but gets its permissions from
    /// another resource, like a topic's subscription. A `NotResource` that spares that resource
    /// also spares its parts, so only `Resource` counts here.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn check_part(&self, action: &str, part: &str) -> Result<(), Denial> {
        let PolicySet { resource, identity, boundary, session, endpoint, control } = self.policies;
        let mut policies =
            (control.iter().flatten().map(|policy| (&**policy, Layer::ServiceControl)))
                .chain(resource.map(|policy| (policy, layer_of(policy))))
                .chain(identity.iter().map(|policy| (&**policy, Layer::Identity)))
                .chain(session.iter().map(|policy| (&**policy, Layer::Session)))
                .chain(boundary.map(|policy| (policy, Layer::Boundary)))
                .chain(endpoint.map(|policy| (policy, Layer::Endpoint)));
        let steps = Steps::of_decision();
        let context = steps.limit(self.context);
        let denying = with_lower_case(action, |lower| {
            let input = self.statement_input(lower, part, &context);
            policies.find(|(policy, _)| policy.denies_by_name(&input))
        });
        let cause = match denying {
            _ if steps.are_exceeded() => Cause::TooComplex,
            Some((_, layer)) => Cause::ExplicitDeny(layer),
            None => return Ok(()),
        };
        Err(Denial::new(cause, &self.principal, action, part))
    }

    /// Decides whether the principal may perform `A` in its account: an action without a specific
    /// key.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn authorize_in_account<A: InAccount>(
        &self,
        scope: &AccountScope,
    ) -> Result<AllowedInAccount<A>, Denial> {
        self.decide_in_account(A::FULL_NAME, scope)?;
        Ok(AllowedInAccount { account: scope.account, action: PhantomData })
    }

    fn decide_in_account(&self, action: &str, scope: &AccountScope) -> Result<(), Denial> {
        let decided = self.decide_by_identity(action, &scope.resource(""), scope.account);
        // AWS KMS reports `*` as the resource of these actions.
        decided.map_err(|denial| denial.about("*"))
    }

    /// Decides by identity policies only. Ignores the resource policy.
    fn decide_by_identity(
        &self,
        action: &str,
        resource: &str,
        owner: AccountId,
    ) -> Result<(), Denial> {
        self.decide_by(PermissionSource::Identity { owner }, action, resource, |_| false)
    }

    /// Every permission is decided here. `is_granted` is called last, and only if no policy allows
    /// the request.
    fn decide_by(
        &self,
        rule: PermissionSource<'_>,
        action: &str,
        resource: &str,
        is_granted: impl FnOnce(&mut Findings) -> bool,
    ) -> Result<(), Denial> {
        let steps = Steps::of_decision();
        let context = steps.limit(self.context);
        let decided = with_lower_case(action, |lower| {
            let input = self.statement_input(lower, resource, &context);
            self.check_control_policies(&input)?;
            let mut findings = self.evaluate_policies(rule, &input)?;
            if !findings.is_allowed(rule, &self.principal) && !is_granted(&mut findings) {
                return Err(findings.missing_permission(rule, &self.principal));
            }
            findings.endpoint = self.policies.endpoint.map(|policy| policy.evaluate(&input));
            findings.check_endpoint()
        });
        let decided = if steps.are_exceeded() { Err(Cause::TooComplex) } else { decided };
        decided.map_err(|cause| Denial::new(cause, &self.principal, action, resource))
    }

    fn statement_input<'b>(
        &'b self,
        action: &'b str,
        resource: &'b str,
        context: &'b dyn ConditionContext,
    ) -> StatementInput<'b> {
        let has_boundary = self.policies.boundary.is_some();
        let number = number_of(action);
        StatementInput {
            principal: &self.principal,
            has_boundary,
            action,
            number,
            resource,
            context,
        }
    }

    /// Checks that no service control policy denies the request, and that every level has one that
    /// allows it (AWS Organizations User Guide, "SCP evaluation").
    fn check_control_policies(&self, input: &StatementInput<'_>) -> Result<(), Cause> {
        // A level without an Allow doesn't end the loop, because a Deny further down is the cause
        // that AWS reports.
        let mut is_allowed_by_all = true;
        for level in self.policies.control {
            let mut is_allowed = false;
            for policy in level {
                is_allowed |= check_policy(policy, input, Layer::ServiceControl)?.is_some();
            }
            is_allowed_by_all &= is_allowed;
        }
        if is_allowed_by_all { Ok(()) } else { Err(Cause::NoAllow(Layer::ServiceControl)) }
    }

    /// Evaluates the policies of the resource and of the principal. Returns an error if one of them
    /// denies.
    fn evaluate_policies(
        &self,
        rule: PermissionSource<'_>,
        input: &StatementInput<'_>,
    ) -> Result<Findings, Cause> {
        let mut findings = Findings::default();
        if let Some(policy) = rule.policy() {
            findings.resource = check_policy(policy, input, layer_of(policy))?;
        }
        for policy in self.policies.identity {
            findings.identity |= check_policy(policy, input, Layer::Identity)?.is_some();
        }
        for policy in self.policies.session {
            findings.session |= check_policy(policy, input, Layer::Session)?.is_some();
        }
        findings.boundary = match self.policies.boundary {
            Some(policy) => check_policy(policy, input, Layer::Boundary)?.is_some(),
            None => true,
        };
        // AWS IAM User Guide, "AWS account root user"
        findings.identity |= self.principal.is_root();
        findings.identity &= self.principal.service().is_none();
        // A federated user has only the permissions of its session policies. Other principals are
        // not limited if there are no session policies (AWS IAM User Guide, "Permissions for
        // GetFederationToken").
        let is_federated = matches!(self.principal.kind, PrincipalKind::FederatedUser { .. });
        findings.session |= self.policies.session.is_empty() && !is_federated;
        Ok(findings)
    }
}

/// Returns how the policy names the principal, if it allows the request; an error if it denies.
fn check_policy(
    policy: &Policy,
    input: &StatementInput<'_>,
    layer: Layer,
) -> Result<Option<NamedBy>, Cause> {
    match policy.evaluate(input) {
        PolicyResult::Denies => Err(Cause::ExplicitDeny(layer)),
        PolicyResult::Allows(via) => Ok(Some(via)),
        PolicyResult::NoMatch => Ok(None),
    }
}

fn layer_of(policy: &Policy) -> Layer {
    if policy.kind() == PolicyKind::Trust { Layer::Trust } else { Layer::Resource }
}

/// The source of permission that a request needs.
#[derive(Clone, Copy, Debug)]
enum PermissionSource<'a> {
    /// The resource policy must allow it.
    Resource { policy: &'a Policy, owner: AccountId, crosses_accounts: bool },
    /// Only identity policies can allow it.
    Identity { owner: AccountId },
    /// Only a grant can allow it. The resource policy can deny it (AWS KMS API Reference,
    /// `RetireGrant`).
    Grant { policy: Option<&'a Policy> },
}

impl<'a> PermissionSource<'a> {
    /// The resource policy, if it applies.
    fn policy(self) -> Option<&'a Policy> {
        match self {
            Self::Resource { policy, .. } => Some(policy),
            Self::Grant { policy } => policy,
            Self::Identity { .. } => None,
        }
    }
}

/// Permissions that the policies give. None of the policies denies the request.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "one flag for each kind of policy")]
struct Findings {
    /// The name by which the resource policy allows the request of the principal.
    resource: Option<NamedBy>,
    identity: bool,
    boundary: bool,
    session: bool,
    endpoint: Option<PolicyResult>,
    /// True if a grant names the account of the principal, so that the identity policies must
    /// allow the request, too.
    is_delegated_by_grant: bool,
}

impl Findings {
    /// True if the account of the principal allows the request.
    fn is_allowed_by_account(&self) -> bool {
        self.identity && self.is_within_bounds()
    }

    fn is_within_bounds(&self) -> bool {
        self.boundary && self.session
    }

    fn is_allowed(&self, rule: PermissionSource<'_>, principal: &Principal<'_>) -> bool {
        match rule {
            PermissionSource::Grant { .. } => false,
            PermissionSource::Identity { owner } => {
                !is_foreign(principal, owner) && self.is_allowed_by_account()
            }
            PermissionSource::Resource { owner, crosses_accounts, .. } => match self.resource {
                None => false,
                Some(_) if is_foreign(principal, owner) => {
                    crosses_accounts && self.is_allowed_by_account()
                }
                Some(NamedBy::Itself) => true,
                Some(NamedBy::Role) => self.is_within_bounds(),
                Some(NamedBy::Account) => self.is_allowed_by_account(),
            },
        }
    }

    /// Returns the missing permission. If several are missing, returns one of them.
    fn missing_permission(&self, rule: PermissionSource<'_>, principal: &Principal<'_>) -> Cause {
        let is_allowed = match rule {
            PermissionSource::Resource { owner, crosses_accounts, .. }
                if is_foreign(principal, owner) =>
            {
                crosses_accounts && (self.resource.is_some() || self.is_delegated_by_grant)
            }
            PermissionSource::Resource { .. } => {
                self.resource.is_some() || self.is_delegated_by_grant
            }
            PermissionSource::Grant { .. } => self.is_delegated_by_grant,
            PermissionSource::Identity { owner } => !is_foreign(principal, owner),
        };
        if !is_allowed {
            return Cause::NoAllow(rule.policy().map_or(Layer::Resource, layer_of));
        }
        // A principal that the resource policy names by its role does not need an identity policy.
        let needs_identity = match rule {
            PermissionSource::Resource { owner, .. } => {
                is_foreign(principal, owner) || self.resource != Some(NamedBy::Role)
            }
            PermissionSource::Grant { .. } | PermissionSource::Identity { .. } => true,
        };
        Cause::NoAllow(if needs_identity && !self.identity {
            Layer::Identity
        } else if self.boundary {
            Layer::Session
        } else {
            Layer::Boundary
        })
    }

    fn check_endpoint(&self) -> Result<(), Cause> {
        match self.endpoint {
            None | Some(PolicyResult::Allows(_)) => Ok(()),
            Some(PolicyResult::Denies) => Err(Cause::ExplicitDeny(Layer::Endpoint)),
            Some(PolicyResult::NoMatch) => Err(Cause::NoAllow(Layer::Endpoint)),
        }
    }
}

/// True if the principal and the resource belong to different accounts. A service belongs to no
/// account.
fn is_foreign(principal: &Principal<'_>, owner: AccountId) -> bool {
    principal.service().is_none() && principal.account != owner
}
