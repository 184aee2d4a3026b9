//! The policies of a caller, and the caller as a policy principal.

use std::sync::{Arc, LazyLock};

use meridian_identity::{CallContext, Caller, CallerKind, Session, VpcEndpoint};
use meridian_model::{EntityKind, EntityName, KeyArn, PolicyTarget};
use meridian_policy::{
    Action, Layer, Policy, PolicyKind, PolicySet, Principal, PrincipalKind, Steps, StoredPolicy,
    managed,
};
use meridian_state::RegionState;
use meridian_state::records::identities::{RoleRecord, Tags, UserRecord};
use meridian_state::tables::identities::{
    AttachedPolicy, IdentityTable, PolicyOrigin, PrincipalPolicies,
};

/// The policies that apply to a caller.
#[derive(Debug, Default)]
pub(crate) struct CallerPolicies {
    pub(crate) identity: Vec<Arc<Policy>>,
    pub(crate) boundary: Option<Arc<Policy>>,
    pub(crate) session: Vec<Arc<Policy>>,
    /// The service control policies of each level, from the organization down to the account.
    pub(crate) control: Vec<Vec<Arc<Policy>>>,
    entity: Entity,
}

/// The stored user or role of a caller.
#[derive(Debug, Default)]
enum Entity {
    #[default]
    None,
    User(Arc<UserRecord>),
    Role(Arc<RoleRecord>),
}

impl CallerPolicies {
    /// Returns the policies of `caller` in `state`. If its user or role was deleted, the caller has
    /// no permissions, even if a new one has the same name.
    pub(crate) fn of(state: &RegionState, caller: &Caller) -> Self {
        let identities = state.identities();
        let own = match &caller.kind {
            CallerKind::Root | CallerKind::Service { .. } | CallerKind::WebIdentity(_) => {
                Self::default()
            }
            _ if caller.is_configured() => {
                Self { identity: vec![Arc::clone(&ADMINISTRATOR_ACCESS)], ..Self::default() }
            }
            CallerKind::FederatedUser { user_id: None, .. } => Self::default(),
            CallerKind::IamUser { .. } | CallerKind::FederatedUser { .. } => {
                Self::of_user(identities, caller.user_id().and_then(|id| identities.user_by_id(id)))
            }
            CallerKind::AssumedRole { .. } => Self::of_role(
                identities,
                caller.entity_id().and_then(|id| identities.role_by_id(id)),
            ),
        };
        let session = caller.session.as_ref().map(|session| session_policies(identities, session));
        let mut control = Vec::new();
        if own.is_under_control(caller) {
            for (_, level) in identities.control_levels(caller.account) {
                let policies =
                    level.iter().map(|(_, policy)| policy.compiled(PolicyKind::Identity));
                control.push(policies.map(Arc::clone).collect());
            }
        }
        Self { session: session.unwrap_or_default(), control, ..own }
    }

    /// Service control policies limit the principals of an account, except service-linked roles.
    fn is_under_control(&self, caller: &Caller) -> bool {
        match caller.kind {
            CallerKind::Root | CallerKind::IamUser { .. } | CallerKind::FederatedUser { .. } => {
                true
            }
            CallerKind::AssumedRole { .. } => {
                !matches!(&self.entity, Entity::Role(role) if role.linked_service.is_some())
            }
            CallerKind::Service { .. } | CallerKind::WebIdentity(_) => false,
        }
    }

    /// Like [`Self::of`], but denies everything if compiling the policies would exceed `steps`.
    pub(crate) fn within(state: &RegionState, caller: &Caller, steps: &Steps) -> Self {
        let identities = state.identities();
        let of_user =
            || Some(identities.policies_of_user(identities.user_by_id(caller.user_id()?)?));
        let of_role =
            || Some(identities.policies_of_role(identities.role_by_id(caller.entity_id()?)?));
        let attached = of_user().or_else(of_role).unwrap_or_default().identity;
        let documents = attached.iter().filter_map(|policy| policy.document);
        if steps.spend(documents.map(StoredPolicy::compiling_steps).sum()) {
            Self::of(state, caller)
        } else {
            Self::deny_all()
        }
    }

    fn of_user(identities: &IdentityTable, user: Option<&Arc<UserRecord>>) -> Self {
        let Some(user) = user else { return Self::deny_all() };
        let mut own =
            Self::attached(&identities.policies_of_user(user), Entity::User(Arc::clone(user)));
        if identities.groups_of(user).count() < user.groups.len() {
            // A group that is not replicated yet could contain a Deny.
            own.identity.push(Arc::clone(&DENY_ALL));
        }
        own
    }

    fn of_role(identities: &IdentityTable, role: Option<&Arc<RoleRecord>>) -> Self {
        let Some(role) = role else { return Self::deny_all() };
        Self::attached(&identities.policies_of_role(role), Entity::Role(Arc::clone(role)))
    }

    fn deny_all() -> Self {
        Self { identity: vec![Arc::clone(&DENY_ALL)], ..Self::default() }
    }

    fn attached(policies: &PrincipalPolicies<'_>, entity: Entity) -> Self {
        Self {
            identity: policies.identity.iter().map(compiled).collect(),
            boundary: policies.boundary.as_ref().map(compiled),
            entity,
            ..Self::default()
        }
    }

    /// Reduces the identity policies to the statements that affect `A` on `key`.
    pub(crate) fn reduced<A: Action>(self, key: &KeyArn) -> Self {
        Self { identity: vec![Arc::new(Policy::reduced::<A>(&self.identity, key))], ..self }
    }

    /// Returns these policies together with those of the resource and the endpoint.
    pub(crate) fn with<'a>(
        &'a self,
        resource: Option<&'a Policy>,
        context: &'a CallContext,
    ) -> PolicySet<'a> {
        let endpoint = context.endpoint.as_ref().and_then(VpcEndpoint::policy);
        PolicySet {
            resource,
            identity: &self.identity,
            boundary: self.boundary.as_deref(),
            session: &self.session,
            endpoint: endpoint.map(Arc::as_ref),
            control: &self.control,
        }
    }

    /// The tags of the user, or of the role of a session.
    pub(crate) fn tags(&self) -> Option<&Tags> {
        match &self.entity {
            Entity::None => None,
            Entity::User(user) => Some(&user.tags),
            Entity::Role(role) => Some(&role.tags),
        }
    }
}

fn session_policies(identities: &IdentityTable, session: &Session) -> Vec<Arc<Policy>> {
    let given =
        session.policies.iter().map(|policy| Arc::clone(policy.compiled(PolicyKind::Session)));
    given.chain(session.policy_arns.iter().map(|arn| compiled(&identities.managed(arn)))).collect()
}

/// Returns the compiled policy. A policy that does not exist denies everything.
fn compiled(policy: &AttachedPolicy<'_>) -> Arc<Policy> {
    Arc::clone(policy.document.map_or(&*DENY_ALL, |it| it.compiled(PolicyKind::Identity)))
}

static ADMINISTRATOR_ACCESS: LazyLock<Arc<Policy>> = LazyLock::new(|| {
    Arc::new(Policy::parse_stored(managed::ADMINISTRATOR_ACCESS.document, PolicyKind::Identity))
});

/// Denies everything, like every document that cannot be parsed. The empty document cannot.
static DENY_ALL: LazyLock<Arc<Policy>> =
    LazyLock::new(|| Arc::new(Policy::parse_stored("", PolicyKind::Identity)));

/// Returns `caller` as a policy principal.
pub(crate) fn principal(caller: &Caller) -> Principal<'_> {
    let kind = match &caller.kind {
        CallerKind::Root => PrincipalKind::Root,
        CallerKind::IamUser { .. } => PrincipalKind::User,
        CallerKind::AssumedRole { role_arn, .. } => PrincipalKind::Session { role_arn },
        CallerKind::FederatedUser { user_arn, .. } => PrincipalKind::FederatedUser { user_arn },
        CallerKind::Service { name } => PrincipalKind::Service { name },
        CallerKind::WebIdentity(identity) => {
            PrincipalKind::WebIdentity { provider: &identity.provider_arn }
        }
    };
    let unique_id = caller.entity_id().or_else(|| caller.user_id());
    Principal { account: caller.account, arn: &caller.arn, kind, unique_id }
}

/// The names of a caller's policies, in the same order as in [`CallerPolicies`].
#[derive(Debug, Default)]
pub(crate) struct PolicyNames {
    pub(crate) identity: Vec<String>,
    pub(crate) control: Vec<Vec<String>>,
}

impl PolicyNames {
    pub(crate) fn of(state: &RegionState, caller: &Caller) -> Self {
        let identities = state.identities();
        let names = |policies: &PrincipalPolicies<'_>| {
            policies.identity.iter().map(|policy| policy_label(&policy.origin)).collect()
        };
        let identity = match CallerPolicies::of(state, caller).entity {
            Entity::None => Vec::new(),
            Entity::User(user) => names(&identities.policies_of_user(&user)),
            Entity::Role(role) => names(&identities.policies_of_role(&role)),
        };
        let levels = identities.control_levels(caller.account).into_iter();
        let control = levels.map(|(target, level)| {
            level.iter().map(|(name, _)| control_label(&target, name)).collect()
        });
        Self { identity, control: control.collect() }
    }
}

fn control_label(target: &PolicyTarget, name: &EntityName) -> String {
    let layer = Layer::ServiceControl;
    match target {
        PolicyTarget::Account(_) => format!("{layer} {name}"),
        PolicyTarget::Unit(_) => format!("{layer} {name} of {}", target.described()),
    }
}

fn policy_label(origin: &PolicyOrigin<'_>) -> String {
    match origin {
        PolicyOrigin::Inline(kind, owner, policy) => {
            let kind = match kind {
                EntityKind::User => "user",
                EntityKind::Group => "group",
                EntityKind::Role => "role",
            };
            format!("inline policy {policy} of {kind} {owner}")
        }
        PolicyOrigin::Managed(arn) => format!("managed policy {arn}"),
    }
}
