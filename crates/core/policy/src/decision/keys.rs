//! Decisions about keys and aliases.

use std::fmt::{self, Write as _};
use std::marker::PhantomData;

use meridian_model::{AccountId, ErrorCode, GrantOperation, KeyArn, ServiceError, WireEnum};

use super::{
    AccountScope, Allowed, AllowedInAccount, Cause, Denial, Findings, Inquiry, Layer,
    PermissionSource, PolicySet, RequestContext,
};
use crate::action::{Action, OnAlias, PutKeyPolicy};
use crate::grant::GrantTerms;
use crate::principal_element::NamedBy;

impl Inquiry<'_> {
    /// Decides whether the principal may perform `A` on `key`. The resource policy of the inquiry
    /// must be the policy of this key, and `grants` must contain all grants on the key that may be
    /// for the principal. Grants are checked last, and only if no policy allows the request.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn authorize<'g, A: Action>(
        &self,
        key: KeyArn,
        request: &RequestContext<'_>,
        grants: impl IntoIterator<Item = &'g GrantTerms>,
    ) -> Result<Allowed<A>, Denial> {
        let is_granted =
            |findings: &mut Findings| self.is_granted(A::NAME, request, grants, findings);
        self.decide_on_key(A::FULL_NAME, A::CROSSES_ACCOUNTS, &key, is_granted)?;
        Ok(Allowed::of(key))
    }

    /// Returns why the account of the principal does not allow it to perform `A` on `arn`, a key of
    /// another account. Returns `None` if the account allows it, and for services, which have no
    /// account. The key does not have to exist: without values of the key in the context, the
    /// result depends only on its ARN.
    #[must_use]
    pub fn denied_by_own_account<A: Action>(&self, arn: &str) -> Option<Denial> {
        let decided = self.decide_by_identity(A::FULL_NAME, arn, self.principal.account);
        decided.err().filter(|_| self.principal.service().is_none())
    }

    /// Decides whether the principal may perform `A` on the alias `arn` of `owner`. The permission
    /// on the keys of the alias is a separate decision.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn authorize_on_alias<A: OnAlias>(
        &self,
        arn: &str,
        owner: AccountId,
    ) -> Result<(), Denial> {
        self.decide_by_identity(A::FULL_NAME, arn, owner)
    }

    /// Decides whether the principal may perform `A` on a new key. Only an identity policy for all
    /// keys of the account and Region can allow it, because the key has no ARN yet.
    ///
    /// # Errors
    /// The reason, if the request is denied.
    pub fn authorize_on_new_key<A: Action>(
        &self,
        scope: &AccountScope,
    ) -> Result<AllowedInAccount<A>, Denial> {
        self.decide_by_identity(A::FULL_NAME, &scope.resource("key/"), scope.account)?;
        Ok(AllowedInAccount { account: scope.account, action: PhantomData })
    }

    /// Checks that the principal can still change the key policy of `key` after the resource policy
    /// of this inquiry has replaced it (AWS KMS API Reference, `PutKeyPolicy`,
    /// `BypassPolicyLockoutSafetyCheck`).
    ///
    /// # Errors
    /// `MalformedPolicyDocumentException` if the principal could not change it any more.
    pub fn check_lockout(&self, key: &KeyArn) -> Result<(), ServiceError> {
        // A later request can come through another endpoint.
        let lasting = Inquiry { policies: PolicySet { endpoint: None, ..self.policies }, ..*self };
        let action = PutKeyPolicy::FULL_NAME;
        let crosses_accounts = PutKeyPolicy::CROSSES_ACCOUNTS;
        lasting.decide_on_key(action, crosses_accounts, key, |_| false).map_err(|_| {
            let message =
                "The new key policy will not allow you to update the key policy in the future.";
            ServiceError::new(ErrorCode::MalformedPolicyDocument, message)
        })
    }

    pub(super) fn decide_on_key(
        &self,
        action: &str,
        crosses_accounts: bool,
        key: &KeyArn,
        is_granted: impl FnOnce(&mut Findings) -> bool,
    ) -> Result<(), Denial> {
        with_arn_text(key, |resource| {
            let Some(policy) = self.policies.resource else {
                // Every key has a policy. Without one, every request is denied.
                return Err(Denial::new(
                    Cause::NoAllow(Layer::Resource),
                    &self.principal,
                    action,
                    resource,
                ));
            };
            let rule = PermissionSource::Resource { policy, owner: key.account, crosses_accounts };
            self.decide_by(rule, action, resource, is_granted)
        })
    }

    /// True if one of `grants` allows the principal to perform the action `name`.
    pub(super) fn is_granted<'g>(
        &self,
        name: &str,
        request: &RequestContext<'_>,
        grants: impl IntoIterator<Item = &'g GrantTerms>,
        findings: &mut Findings,
    ) -> bool {
        let Some(operation) = GrantOperation::from_wire(name) else { return false };
        grants.into_iter().any(|grant| {
            grant
                .check(&self.principal, operation, request)
                .is_ok_and(|via| findings.is_grant_sufficient(via))
        })
    }
}

impl Findings {
    /// True if a grant that names the principal as `via` is enough to allow the request.
    pub(super) fn is_grant_sufficient(&mut self, via: NamedBy) -> bool {
        if via > NamedBy::Account {
            return true;
        }
        self.is_delegated_by_grant = true;
        self.is_allowed_by_account()
    }
}

/// Calls `then` with `key` as a string, without an allocation.
pub(super) fn with_arn_text<T>(key: &KeyArn, then: impl FnOnce(&str) -> T) -> T {
    let mut text = StackText { bytes: [0; 160], len: 0 };
    match write!(text, "{key}") {
        Ok(()) => then(text.as_str()),
        Err(fmt::Error) => then(&key.to_string()),
    }
}

/// A short string on the stack. The ARN of a key has at most 121 bytes.
struct StackText {
    bytes: [u8; 160],
    len: usize,
}

impl StackText {
    fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..self.len]).expect("only complete strings were written")
    }
}

impl fmt::Write for StackText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let room = self.bytes.get_mut(self.len..self.len + text.len()).ok_or(fmt::Error)?;
        room.copy_from_slice(text.as_bytes());
        self.len += text.len();
        Ok(())
    }
}
