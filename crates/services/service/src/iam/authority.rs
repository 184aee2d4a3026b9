//! Authorization of actions on identities. The identity policies of the caller decide, within its
//! permissions boundary and session policies. If a role is assumed, its trust policy also decides.
//!
//! Always true: no response contains information about an entity before the caller is allowed to
//! act on it, not even whether the entity exists.

use std::cell::Cell;
use std::sync::Arc;

use meridian_identity::{CallContext, Caller, CredentialStore};
use meridian_model::{AccountId, PolicyArn, ServiceError, Timestamp};
use meridian_policy::{Denial, Inquiry, Policy, PolicyKind};
use meridian_state::RegionState;
use meridian_state::records::identities::{RoleRecord, Tags};
use meridian_state::records::identity_changes::Entity;

use crate::authorization::caller_policies::{CallerPolicies, principal};
use crate::authorization::conditions::global::Global;
use crate::authorization::set_aside::{Decision, Overlay};
use crate::credentials::callers::check_current;
use crate::iam::names::{boundary, entity_arn, entity_tags};
use crate::iam::request_conditions::{IamConditions, RequestConditions};

/// A caller, and all data for decisions about its requests.
pub(super) struct Authority<'a> {
    pub(super) state: Arc<RegionState>,
    pub(super) caller: &'a Caller,
    pub(super) now: Timestamp,
    /// The principals outside of IAM.
    pub(super) configured: &'a dyn CredentialStore,
    context: &'a CallContext,
    policies: CallerPolicies,
    is_denied_by_endpoint_alone: Cell<bool>,
}

impl<'a> Authority<'a> {
    /// Collects the data for decisions about `caller` in `state`.
    ///
    /// # Errors
    /// If the caller's credentials are not valid any more in `state`.
    pub(super) fn new(
        state: Arc<RegionState>,
        configured: &'a dyn CredentialStore,
        context: &'a CallContext,
        now: Timestamp,
    ) -> Result<Self, ServiceError> {
        let caller = &*context.caller;
        check_current(&state, caller)?;
        let policies = CallerPolicies::of(&state, caller);
        Ok(Self {
            state,
            caller,
            now,
            configured,
            context,
            policies,
            is_denied_by_endpoint_alone: Cell::new(false),
        })
    }

    /// The account of the caller.
    pub(super) fn account(&self) -> AccountId {
        self.caller.account
    }

    /// Checks that the caller may perform `action`, for example `iam:CreateUser`, on a resource of
    /// its own account.
    pub(super) fn allow(
        &self,
        action: &str,
        resource: &str,
        facts: &RequestConditions,
    ) -> Result<(), ServiceError> {
        let owner = self.account();
        self.require(owner, |authority| authority.decide_on(owner, action, resource, facts))
    }

    /// Same as [`Authority::allow`], for a stored resource of the account `owner`. `tags_in`
    /// returns its tags, which a set-aside change may have altered.
    pub(super) fn allow_on_tagged(
        &self,
        owner: AccountId,
        action: &str,
        resource: &str,
        facts: RequestConditions,
        tags_in: impl Fn(&RegionState) -> Option<&Tags>,
    ) -> Result<(), ServiceError> {
        self.require(owner, move |authority| {
            let facts = facts.clone().with_tags_of(tags_in(&authority.state));
            authority.decide_on(owner, action, resource, &facts)
        })
    }

    /// Checks that the caller may perform `action` on `role`. The trust policy of the role also
    /// decides.
    pub(super) fn allow_by_trust(
        &self,
        action: &str,
        role: &RoleRecord,
        facts: &RequestConditions,
    ) -> Result<(), ServiceError> {
        let arn = role.arn(self.state.partition());
        let owner = role.account;
        self.require(owner, |authority| {
            let version = authority.state.identities().role_by_id(role.id.as_str());
            let role = version.map_or(role, AsRef::as_ref);
            let trust = role.trust.compiled(PolicyKind::Trust);
            let facts = facts.clone().with_resource_tags(&role.tags);
            let ask = |inquiry: &Inquiry<'_>| inquiry.decide(action, &arn, owner);
            authority.decide(owner, Some(trust), &facts, ask)
        })
    }

    /// Returns the longest session that every version of `role` allows, in seconds.
    pub(super) fn session_seconds_max(&self, role: &RoleRecord) -> u32 {
        let overlays = self.state.with_set_aside_rows(role.account);
        let versions =
            overlays.iter().filter_map(|it| it.identities().role_by_id(role.id.as_str()));
        versions.map(|it| it.session_seconds_max).fold(role.session_seconds_max, u32::min)
    }

    /// Checks that no `Deny` names a part of a resource in the caller's account.
    pub(super) fn check_part(
        &self,
        action: &str,
        part: &str,
        facts: &RequestConditions,
    ) -> Result<(), ServiceError> {
        let owner = self.account();
        self.require(owner, |authority| {
            authority.decide(owner, None, facts, |inquiry| inquiry.check_part(action, part))
        })
    }

    /// Returns true if the last decision was a denial by the endpoint policy alone.
    pub(super) fn is_denied_by_endpoint_alone(&self) -> bool {
        self.is_denied_by_endpoint_alone.get()
    }

    /// Decides with the current identities, and then with the set-aside ones, if there are any.
    fn require(
        &self,
        owner: AccountId,
        decide: impl Fn(&Authority<'_>) -> Result<(), Denial>,
    ) -> Result<(), ServiceError> {
        decide(self).inspect_err(|denial| {
            self.is_denied_by_endpoint_alone.set(denial.is_by_endpoint_alone());
        })?;
        for Overlay { state, context } in Overlay::all(&self.state, self.context, owner) {
            let overlaid = Authority {
                policies: CallerPolicies::of(&state, &context.caller),
                state,
                caller: &context.caller,
                now: self.now,
                configured: self.configured,
                context: &context,
                is_denied_by_endpoint_alone: Cell::new(false),
            };
            decide(&overlaid).blame_set_aside()?;
        }
        Ok(())
    }

    fn decide_on(
        &self,
        owner: AccountId,
        action: &str,
        resource: &str,
        facts: &RequestConditions,
    ) -> Result<(), Denial> {
        self.decide(owner, None, facts, |inquiry| inquiry.decide(action, resource, owner))
    }

    fn decide(
        &self,
        owner: AccountId,
        trust: Option<&Policy>,
        facts: &RequestConditions,
        ask: impl FnOnce(&Inquiry<'_>) -> Result<(), Denial>,
    ) -> Result<(), Denial> {
        let global = Global {
            context: self.context,
            state: &self.state,
            now: self.now,
            tags: self.policies.tags(),
        };
        let circumstances = IamConditions { global, facts, owner };
        let policies = self.policies.with(trust, self.context);
        let inquiry =
            Inquiry { principal: principal(self.caller), policies, context: &circumstances };
        ask(&inquiry)
    }
}

impl Authority<'_> {
    /// Checks that the caller may perform `action` on a user, group or role of its account. The
    /// entity need not exist.
    pub(super) fn allow_on(
        &self,
        action: &str,
        entity: &Entity,
        facts: RequestConditions,
    ) -> Result<(), ServiceError> {
        let owner = self.account();
        self.require(owner, move |authority| {
            let state = &authority.state;
            let with_tags = facts.clone().with_tags_of(entity_tags(state, entity));
            let with_boundary = match boundary(state, entity) {
                Some(arn) => with_tags.with_default("iam:permissionsboundary", arn),
                None => with_tags,
            };
            authority.decide_on(owner, action, &entity_arn(state, entity), &with_boundary)
        })
    }

    /// Checks that the caller may perform `action` on a managed policy. AWS managed policies count
    /// as policies of the caller's account.
    pub(super) fn allow_on_policy(
        &self,
        action: &str,
        arn: &PolicyArn,
        facts: RequestConditions,
    ) -> Result<(), ServiceError> {
        let owner = arn.owner().unwrap_or(self.account());
        self.allow_on_tagged(owner, action, arn.as_str(), facts, |state| {
            state.identities().policy_by_arn(arn).map(|row| &row.tags)
        })
    }
}
