//! Sort keys for an index of grants, which finds the grants for a request without checking all of
//! them.
//!
//! [`GrantTerms::check`] decides whether a grant applies. A scope contains only conditions that are
//! necessary for this. A grant with constraints on the encryption context has two scopes, because
//! these constraints apply only to some of its operations.

use std::collections::BTreeSet;

use meridian_model::GrantOperation;

use crate::decision::RequestContext;
use crate::grant::{
    Constraints, ContextConstraint, ContextPairs, GrantTerms, has_encryption_context,
};
use crate::steps::COMPARISON_STEPS;

/// The cost of finding one scope in an index.
const SEEK_STEPS: usize = 1_000;

/// Operations and needs. In the scope of a grant, requests must satisfy the needs; in the scope of
/// a request, the request satisfies them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GrantScope {
    /// Sorted and without duplicates.
    needs: Vec<Need>,
    operations: BTreeSet<GrantOperation>,
}

/// One property of a request that a grant can need.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// The resource for which a service sends the request.
    Source(Box<str>),
    /// The number of pairs in the encryption context.
    Pairs(usize),
    /// A pair of the encryption context, with its name in lower case.
    Pair(Box<str>, Box<str>),
}

impl GrantScope {
    /// Returns the scope of a request for `operation`. For `CreateGrant`, use
    /// [`GrantScope::of_parent`].
    #[must_use]
    pub fn of_request(operation: GrantOperation, context: &RequestContext<'_>) -> Self {
        let none = ContextPairs::new();
        let pairs = pair_needs(context.encryption_context.unwrap_or(&none), true);
        Self::new(source(context.source_arn).chain(pairs), [operation].into())
    }

    /// Returns the scope that a parent grant must include to create a grant with the terms `child`;
    /// see [`GrantTerms::covers`].
    #[must_use]
    pub fn of_parent(child: &GrantTerms) -> Self {
        let operations =
            child.operations.iter().copied().chain([GrantOperation::CreateGrant]).collect();
        Self::new(needs(&child.constraints), operations)
    }

    /// Returns the scopes of a grant.
    pub fn of_grant(terms: &GrantTerms) -> impl Iterator<Item = Self> + use<> {
        let constraints = &terms.constraints;
        let operations = &terms.operations;
        let whole = Self::new(needs(constraints), operations.clone());
        // All constraints of a grant also apply to the grants that are created with it.
        let is_free = |operation: &GrantOperation| {
            !has_encryption_context(*operation) && *operation != GrantOperation::CreateGrant
        };
        let free_operations = operations.iter().copied().filter(is_free).collect();
        let free = Self::new(source(constraints.source_arn.as_deref()), free_operations);
        let has_free = constraints.encryption_context.is_some() && !free.operations.is_empty();
        std::iter::once(whole).chain(has_free.then_some(free))
    }

    fn new(needs: impl Iterator<Item = Need>, operations: BTreeSet<GrantOperation>) -> Self {
        Self { needs: needs.collect::<BTreeSet<_>>().into_iter().collect(), operations }
    }

    /// True if a grant of this scope allows `wanted`.
    #[must_use]
    pub fn includes(&self, wanted: &Self) -> bool {
        self.is_met_by(wanted) && wanted.operations.is_subset(&self.operations)
    }

    /// Returns the most work that finding this scope and checking its grant can take.
    #[must_use]
    pub fn steps_against(&self, wanted: &Self) -> usize {
        let steps = self.needs.iter().map(|need| {
            let bytes = match need {
                Need::Source(arn) => arn.len(),
                Need::Pairs(_) => 0,
                Need::Pair(name, value) => name.len() + value.len(),
            };
            bytes + wanted.needs.len() * (COMPARISON_STEPS + bytes / 16)
        });
        SEEK_STEPS + steps.sum::<usize>()
    }

    /// True if `wanted` satisfies all needs.
    #[must_use]
    pub fn is_met_by(&self, wanted: &Self) -> bool {
        self.first_unmet(wanted).is_none()
    }

    /// Returns the next scope in sort order whose needs `wanted` can satisfy; `None` if there is
    /// none. Call this only if `wanted` does not satisfy the needs of this scope.
    #[must_use]
    pub fn next_met_by(&self, wanted: &Self) -> Option<Self> {
        // Every scope that starts with the same needs, up to the first one that is not satisfied,
        // is not satisfied either.
        (0..=self.first_unmet(wanted)?).rev().find_map(|at| {
            let next = wanted.needs.iter().find(|need| **need > self.needs[at])?;
            let needs = self.needs[..at].iter().chain([next]).cloned().collect();
            Some(Self { needs, operations: BTreeSet::new() })
        })
    }

    fn first_unmet(&self, wanted: &Self) -> Option<usize> {
        self.needs.iter().position(|need| wanted.needs.binary_search(need).is_err())
    }
}

fn needs(constraints: &Constraints) -> impl Iterator<Item = Need> {
    let pairs = constraints.encryption_context.iter().flat_map(|constraint| match constraint {
        ContextConstraint::Equals(pairs) => pair_needs(pairs, true),
        ContextConstraint::Subset(pairs) => pair_needs(pairs, false),
    });
    source(constraints.source_arn.as_deref()).chain(pairs)
}

fn source(arn: Option<&str>) -> impl Iterator<Item = Need> + use<> {
    arn.map(|arn| Need::Source(arn.into())).into_iter()
}

/// Returns a need for each of `pairs`. If `is_whole`, adds their number, which excludes other
/// pairs.
fn pair_needs(pairs: &ContextPairs, is_whole: bool) -> impl Iterator<Item = Need> {
    let pair = |(name, value): (&String, &String)| {
        Need::Pair(name.to_ascii_lowercase().into(), value.as_str().into())
    };
    is_whole.then_some(Need::Pairs(pairs.len())).into_iter().chain(pairs.iter().map(pair))
}
