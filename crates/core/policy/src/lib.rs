//! Authorization: decides whether a principal may perform an action.
//!
//! Policies are compiled once ([`Policy`]). An [`Inquiry`] contains the principal, the policies
//! that apply and the values that conditions read. It decides about keys, aliases, grants and
//! accounts, and also about any action on any resource of other services. Only a decision creates
//! an [`Allowed`], and only an [`Allowed`] gives access to key material.
//!
//! This crate has no I/O, no identities and no clock. The values of a request come from
//! [`ConditionContext`].

pub mod action;
mod compile;
mod condition;
mod condition_values;
mod context;
mod decision;
pub mod document;
mod empty_elements;
pub mod grant;
pub mod grant_creation;
mod grant_scope;
mod identity_rules;
mod json;
mod key_uses;
pub mod layout;
pub mod managed;
pub mod managed_keys;
pub mod mistakes;
mod pattern;
pub mod pinning;
pub mod principal;
mod principal_element;
mod reduction;
mod shared_providers;
mod statement;
mod steps;
pub mod stored;
mod tag_spellings;

pub use action::Action;
pub use context::{ConditionContext, ContextKey, ContextValue, NoContext};
pub use decision::{
    AccountScope, Allowed, AllowedInAccount, Cause, Denial, Explanation, GrantOutcome, GrantReport,
    GrantToRetire, Inquiry, Layer, PolicyPlace, PolicySet, RequestContext, StatementReport, Target,
};
pub use document::{Policy, PolicyKind, policy_size};
pub use grant::{Constraints, ContextConstraint, ContextPairs, GrantMismatch, GrantTerms};
pub use grant_scope::GrantScope;
pub use key_uses::KeyUse;
pub use managed_keys::ManagedKey;
pub use principal::{Party, Principal, PrincipalArn, PrincipalKind};
pub use principal_element::NamedBy;
pub use statement::{Effect, Mismatch};
pub use steps::Steps;
pub use stored::StoredPolicy;
