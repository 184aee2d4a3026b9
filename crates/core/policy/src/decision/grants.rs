//! Decisions about grants: creating, retiring and listing them.
//!
//! AWS KMS Developer Guide, "Grants in AWS KMS".

use meridian_model::{GrantOperation, KeyArn};

use super::keys::with_arn_text;
use super::{
    AccountScope, Allowed, AllowedInAccount, Cause, Denial, Findings, GrantToRetire, Inquiry,
    Layer, PermissionSource, RequestContext,
};
use crate::action::{Action, CreateGrant, ListRetirableGrants, RetireGrant};
use crate::grant::GrantTerms;
use crate::principal::PrincipalArn;
use crate::principal_element::NamedBy;

impl Inquiry<'_> {
    /// Decides whether the principal may create a grant with the terms `child` on `key`. If only
    /// another grant gives this permission, `child` must stay within the limits of that grant.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn authorize_grant_creation<'g>(
        &self,
        key: KeyArn,
        request: &RequestContext<'_>,
        grants: impl IntoIterator<Item = &'g GrantTerms>,
        child: &GrantTerms,
    ) -> Result<Allowed<CreateGrant>, Denial> {
        let is_granted = |findings: &mut Findings| {
            grants.into_iter().any(|parent| {
                let applies = parent.check(&self.principal, GrantOperation::CreateGrant, request);
                applies.is_ok_and(|via| parent.covers(child) && findings.is_grant_sufficient(via))
            })
        };
        self.decide_on_key(
            CreateGrant::FULL_NAME,
            CreateGrant::CROSSES_ACCOUNTS,
            &key,
            is_granted,
        )?;
        Ok(Allowed::of(key))
    }

    /// Decides whether the principal may retire `grant` on `key`. The terms of the grant can allow
    /// it, and so can the account that created the grant or owns the key. A key policy can only
    /// deny it.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn authorize_grant_retirement(
        &self,
        key: KeyArn,
        grant: GrantToRetire<'_>,
    ) -> Result<Allowed<RetireGrant>, Denial> {
        self.decide_retirement(&key, grant)?;
        Ok(Allowed::of(key))
    }

    pub(super) fn decide_retirement(
        &self,
        key: &KeyArn,
        grant: GrantToRetire<'_>,
    ) -> Result<(), Denial> {
        let by_terms = grant.terms.match_retiring_principal(&self.principal);
        let is_of_account = [key.account, grant.issuing_account].contains(&self.principal.account);
        let by_account =
            (is_of_account && self.principal.service().is_none()).then_some(NamedBy::Account);
        let is_granted = |findings: &mut Findings| {
            by_terms.max(by_account).is_some_and(|via| findings.is_grant_sufficient(via))
        };
        with_arn_text(key, |resource| {
            let rule = PermissionSource::Grant { policy: self.policies.resource };
            self.decide_by(rule, RetireGrant::FULL_NAME, resource, is_granted)
        })
    }

    /// Decides whether the principal may list the grants that `retiring` may retire. Identity
    /// policies can allow it, but only if `retiring` belongs to the same account.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn authorize_list_retirable_grants(
        &self,
        scope: &AccountScope,
        retiring: &PrincipalArn,
    ) -> Result<AllowedInAccount<ListRetirableGrants>, Denial> {
        if retiring.account() != scope.account {
            let cause = Cause::NoAllow(Layer::Resource);
            return Err(Denial::new(
                cause,
                &self.principal,
                ListRetirableGrants::FULL_NAME,
                retiring.as_str(),
            ));
        }
        self.authorize_in_account(scope)
    }
}
