//! Limits the work of a decision, which is the product of policy size and request size.
//!
//! A step is about the cost of comparing one character. Steps don't depend on the machine, so all
//! nodes make the same decision.

use std::cell::Cell;

use crate::context::{ConditionContext, ContextKey, ContextValue};

/// Enough to search every pattern of a principal's largest possible policies in a key ARN.
const DECISION_STEPS_MAX: usize = 10_000_000;
/// The cost of finding the value of a condition key.
pub(crate) const LOOKUP_STEPS: usize = 200;
/// The least cost of comparing two values.
pub(crate) const COMPARISON_STEPS: usize = 8;

/// A number of steps that may still be taken.
#[derive(Debug)]
pub struct Steps(Cell<Option<usize>>);

impl Steps {
    /// Allows `limit` steps.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self(Cell::new(Some(limit)))
    }

    /// Returns the steps for one decision.
    #[must_use]
    pub const fn of_decision() -> Self {
        Self::new(DECISION_STEPS_MAX)
    }

    /// Returns a context whose work is deducted from these steps.
    pub fn limit<'a>(&'a self, context: &'a dyn ConditionContext) -> impl ConditionContext + 'a {
        Limited { context, steps: self }
    }

    /// Deducts `steps`, and returns false if too few are left.
    pub fn spend(&self, steps: usize) -> bool {
        self.0.set(self.0.get().and_then(|left| left.checked_sub(steps)));
        !self.are_exceeded()
    }

    /// Returns whether a comparison was skipped, which might have matched a `Deny`.
    pub fn are_exceeded(&self) -> bool {
        self.0.get().is_none()
    }
}

struct Limited<'a> {
    context: &'a dyn ConditionContext,
    steps: &'a Steps,
}

impl ConditionContext for Limited<'_> {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        self.context.value(key)
    }

    fn spend(&self, steps: usize) -> bool {
        if self.steps.spend(steps) && !self.context.spend(steps) {
            self.steps.0.set(None);
        }
        !self.steps.are_exceeded()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{Cause, Inquiry, Policy, PolicyKind, PolicySet, Principal, PrincipalKind};

    struct Agent(String);

    impl ConditionContext for Agent {
        fn value(&self, _: &ContextKey) -> Option<ContextValue<'_>> {
            Some(ContextValue::one(self.0.as_str()))
        }
    }

    #[test]
    fn a_long_value_cannot_make_a_decision_skip_a_deny() {
        for patterns in [vec!["*a?b*".to_owned(); 450], vec!["${aws:UserAgent}".repeat(200)]] {
            let document = json!({"Version": "2012-10-17", "Statement": {
                "Effect": "Deny",
                "Action": "*",
                "Resource": "*",
                "Condition": {"StringLike": {"aws:UserAgent": patterns}},
            }});
            let policy = Policy::parse(&document.to_string(), PolicyKind::Identity).unwrap();
            let identity = [Arc::new(policy)];
            let account = "111122223333".parse().unwrap();
            let decide = |length: usize| {
                let inquiry = Inquiry {
                    principal: Principal {
                        account,
                        arn: "",
                        kind: PrincipalKind::Root,
                        unique_id: None,
                    },
                    policies: PolicySet { identity: &identity, ..PolicySet::default() },
                    context: &Agent("a".repeat(length)),
                };
                inquiry.decide("sns:Publish", "*", account).map_err(|denial| denial.cause)
            };
            assert_eq!(decide(500), Ok(()));
            assert_eq!(decide(60_000), Err(Cause::TooComplex));
        }
    }
}
