//! Compiled statements, and the check whether a statement applies to a request.

use crate::action::ActionSet;
use crate::condition::Condition;
use crate::context::{ConditionContext, PolicyContext};
use crate::document::PolicyKind;
use crate::pattern::Glob;
use crate::principal::Principal;
use crate::principal_element::{NamedBy, Principals};
use crate::tag_spellings::satisfy;

/// Effect of a statement that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Allows the request, unless another statement denies it.
    Allow,
    /// Denies the request, regardless of other statements.
    Deny,
}

/// A compiled statement.
#[derive(Clone, Debug)]
pub(crate) struct Statement {
    pub(crate) sid: Option<Box<str>>,
    pub(crate) effect: Effect,
    /// `None` in the policies of identities, which apply to the identity that they are attached
    /// to.
    pub(crate) principals: Option<Principals>,
    /// In lower case.
    pub(crate) actions: Targets,
    /// The actions of this service that `actions` includes.
    pub(crate) kms_actions: ActionSet,
    pub(crate) resources: Targets,
    pub(crate) conditions: Box<[Condition]>,
}

/// The actions or resources that a statement is about.
#[derive(Clone, Debug)]
pub(crate) enum Targets {
    Only(Box<[Glob]>),
    Except(Box<[Glob]>),
    /// The element is missing, so the statement has no effect.
    Missing,
}

impl Targets {
    pub(crate) fn include(&self, text: &str, lookup: &PolicyContext<'_>) -> bool {
        let any = |globs: &[Glob]| globs.iter().any(|glob| glob.matches(text, lookup));
        match self {
            Self::Only(globs) => any(globs),
            Self::Except(globs) => !any(globs),
            Self::Missing => false,
        }
    }

    fn is_missing(&self) -> bool {
        matches!(self, Self::Missing)
    }
}

/// Input for the evaluation of statements.
#[derive(Clone, Copy)]
pub(crate) struct StatementInput<'a> {
    pub(crate) principal: &'a Principal<'a>,
    /// True if the principal has a permissions boundary.
    pub(crate) has_boundary: bool,
    /// In lower case.
    pub(crate) action: &'a str,
    /// Number of the action, if it is an action of this service.
    pub(crate) number: Option<u8>,
    pub(crate) resource: &'a str,
    pub(crate) context: &'a dyn ConditionContext,
}

/// Reason why a statement does not apply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// It has no `Action` or no `Resource`, so it never applies.
    Incomplete,
    /// It is about other actions.
    Action,
    /// It is about other resources.
    Resource,
    /// It is about other principals.
    Principal,
    /// The request does not satisfy this condition.
    Condition {
        /// The operator, as the policy writes it.
        operator: String,
        /// The condition key, as the policy writes it.
        key: String,
    },
}

impl Statement {
    /// Returns how the statement names the principal of a request, or the reason why it does not
    /// apply.
    pub(crate) fn check(
        &self,
        input: &StatementInput<'_>,
        kind: PolicyKind,
    ) -> Result<NamedBy, MismatchRef<'_>> {
        if self.actions.is_missing() || self.resources.is_missing() {
            return Err(MismatchRef::Incomplete);
        }
        let lookup =
            PolicyContext { context: input.context, by_key_policy: kind == PolicyKind::Key };
        let is_about = match input.number {
            Some(number) => self.kms_actions.has(number),
            None => self.actions.include(input.action, &lookup),
        };
        if !is_about {
            return Err(MismatchRef::Action);
        }
        if !satisfy(&lookup, self.effect, |lookup| self.resources.include(input.resource, lookup)) {
            return Err(MismatchRef::Resource);
        }
        let via = match &self.principals {
            None => NamedBy::Itself,
            Some(principals) => {
                let via = principals.via(
                    input.principal,
                    self.effect == Effect::Deny,
                    input.has_boundary,
                );
                via.ok_or(MismatchRef::Principal)?
            }
        };
        let holds =
            |condition: &Condition| satisfy(&lookup, self.effect, |lookup| condition.holds(lookup));
        match self.conditions.iter().find(|condition| !holds(condition)) {
            Some(condition) => Err(MismatchRef::Condition(condition)),
            None => Ok(via),
        }
    }

    /// Returns whether `Resource` names the part that a request is for; see [`Glob::names_part`].
    pub(crate) fn names_part(&self, input: &StatementInput<'_>, kind: PolicyKind) -> bool {
        let Targets::Only(globs) = &self.resources else { return false };
        let lookup =
            PolicyContext { context: input.context, by_key_policy: kind == PolicyKind::Key };
        satisfy(&lookup, self.effect, |lookup| {
            globs.iter().any(|glob| glob.names_part(input.resource, lookup))
        })
    }
}

/// A [`Mismatch`] that needs no allocation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MismatchRef<'a> {
    Incomplete,
    Action,
    Resource,
    Principal,
    Condition(&'a Condition),
}

impl From<MismatchRef<'_>> for Mismatch {
    fn from(failed: MismatchRef<'_>) -> Self {
        match failed {
            MismatchRef::Incomplete => Self::Incomplete,
            MismatchRef::Action => Self::Action,
            MismatchRef::Resource => Self::Resource,
            MismatchRef::Principal => Self::Principal,
            MismatchRef::Condition(condition) => Self::Condition {
                operator: condition.operator.to_string(),
                key: condition.key.to_string(),
            },
        }
    }
}
