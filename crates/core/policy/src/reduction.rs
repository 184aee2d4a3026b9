//! Reduces the policies of an identity to the statements about one action on one key.
//!
//! An identity can have dozens of policies, and most of their statements are about other things.
//! The reduced policy gives the same result in every context, and usually has only one statement.

use std::sync::Arc;

use meridian_model::KeyArn;

use crate::Action;
use crate::action::number_of;
use crate::document::{Policy, PolicyKind};
use crate::pattern::Glob;
use crate::statement::{Effect, Statement, Targets};
use crate::steps::Steps;

impl Policy {
    /// Returns one policy that gives the same result for `A` on `key` as all `policies` of one
    /// identity together, in every context. Its result for other actions and keys is meaningless.
    #[must_use]
    pub fn reduced<A: Action>(policies: &[Arc<Self>], key: &KeyArn) -> Self {
        let number = number_of(A::FULL_NAME);
        let resource = key.to_string();
        let statements = policies.iter().flat_map(|policy| policy.statements());
        let relevant =
            statements.map(|statement| (statement, statement.applicability(number, &resource)));
        let (denies, allows): (Vec<_>, Vec<_>) = relevant
            .filter(|(_, reach)| *reach != Applicability::Never)
            .partition(|(statement, _)| statement.effect == Effect::Deny);
        let certain = allows.iter().position(|(_, reach)| *reach == Applicability::Always);
        // it always applies, so the other `Allow` statements are not needed
        let allows = certain.map_or(&*allows, |at| &allows[at..=at]);
        let statements =
            denies.iter().chain(allows).map(|(statement, _)| Arc::clone(statement)).collect();
        Self::of_statements(PolicyKind::Identity, statements)
    }

    /// Deducts the work of [`Self::reduced`] from `steps`, and returns false if they run out.
    pub fn spend_on_reduction(policies: &[Arc<Self>], key: &KeyArn, steps: &Steps) -> bool {
        let resource = key.to_string();
        policies.iter().flat_map(|policy| policy.statements()).all(|statement| {
            match &statement.resources {
                Targets::Only(globs) | Targets::Except(globs) => {
                    globs.iter().all(|glob| steps.spend(glob.steps_without_context(&resource)))
                }
                Targets::Missing => true,
            }
        })
    }

    /// The number of statements.
    #[must_use]
    pub fn statement_count(&self) -> usize {
        self.statements().len()
    }
}

/// The contexts in which a statement applies to one action on one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Applicability {
    Never,
    Some,
    Always,
}

impl Statement {
    fn applicability(&self, number: Option<u8>, resource: &str) -> Applicability {
        let is_about = number.is_none_or(|number| self.kms_actions.has(number));
        match self.resources.include_in_every_context(resource) {
            Some(false) => Applicability::Never,
            _ if !is_about => Applicability::Never,
            Some(true)
                if number.is_some() && self.principals.is_none() && self.conditions.is_empty() =>
            {
                Applicability::Always
            }
            _ => Applicability::Some,
        }
    }
}

impl Targets {
    /// Returns whether `text` is included; `None` if that depends on the values of variables.
    fn include_in_every_context(&self, text: &str) -> Option<bool> {
        let any = |globs: &[Glob]| {
            let found: Vec<Option<bool>> =
                globs.iter().map(|glob| glob.matches_without_context(text)).collect();
            if found.contains(&Some(true)) {
                Some(true)
            } else {
                found.iter().all(Option::is_some).then_some(false)
            }
        };
        match self {
            Self::Only(globs) => any(globs),
            Self::Except(globs) => any(globs).map(|is_one| !is_one),
            Self::Missing => Some(false),
        }
    }
}
