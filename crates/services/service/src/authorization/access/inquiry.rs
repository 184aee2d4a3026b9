//! The one place where the inputs of a decision about a key come together.

use std::sync::Arc;

use meridian_policy::{Inquiry, Policy};

use super::{Access, AuthorizationInput};
use crate::authorization::caller_policies::CallerPolicies;
use crate::authorization::conditions::{Conditions, Subject};
use crate::authorization::grant_tokens::NamedGrants;
use crate::authorization::set_aside::{Decision, Overlay};

impl Access<'_> {
    /// Decides with the current identities, and then with the set-aside ones, if there are any.
    pub(super) fn decide_by<T: Decision>(
        &self,
        of_caller: &CallerPolicies,
        action: &'static str,
        subject: Subject<'_>,
        key_policy: Option<&Policy>,
        decide: impl Fn(&Inquiry<'_>) -> T,
    ) -> T {
        let decision = self.inquire(of_caller, action, subject, key_policy, &decide);
        if !decision.is_allowed() || !self.heeds_set_aside {
            return decision;
        }
        let owner = subject.owner().unwrap_or(self.account());
        for Overlay { state, context } in Overlay::all(&self.state, self.context(), owner) {
            let input = AuthorizationInput { context: &context, ..self.input };
            let overlaid = Access::unchecked(Arc::clone(&state), input, NamedGrants::default())
                .with_recipient(self.recipient.clone());
            let policies = CallerPolicies::within(&state, &context.caller, &self.steps);
            let other = overlaid.inquire(&policies, action, subject, key_policy, &decide);
            if !other.is_allowed() {
                return other.blame_set_aside();
            }
        }
        decision
    }

    /// Collects all inputs of a decision. This is the only function that does so.
    fn inquire<T>(
        &self,
        of_caller: &CallerPolicies,
        action: &'static str,
        subject: Subject<'_>,
        key_policy: Option<&Policy>,
        decide: impl FnOnce(&Inquiry<'_>) -> T,
    ) -> T {
        let conditions = Conditions {
            global: self.global(of_caller.tags()),
            action,
            request: self.input.request,
            subject,
            recipient: self.recipient.as_deref(),
            pending_usage: self.input.pending_usage,
            is_same_key: &|| self.is_same_key(action, subject),
        };
        decide(&Inquiry {
            principal: self.principal(),
            policies: of_caller.with(key_policy, self.input.context),
            context: &self.steps.limit(&conditions),
        })
    }
}
