//! The condition keys that a policy reads, in conditions and in variables.

use crate::action::with_lower_case;
use crate::condition::Condition;
use crate::context::{ConditionContext, ContextKey, ContextValue, NoContext, PolicyContext};
use crate::document::Policy;
use crate::pattern::Glob;
use crate::statement::{Effect, Statement, Targets};

/// A condition key in one statement.
#[derive(Clone, Copy, Debug)]
pub struct KeyUse<'a> {
    /// Index of the statement in its policy, from 0.
    pub index: usize,
    /// The key.
    pub key: &'a ContextKey,
    statement: &'a Statement,
}

impl KeyUse<'_> {
    /// Returns whether the statement is about `action`, such as `kms:Decrypt`.
    #[must_use]
    pub fn is_about(&self, action: &str) -> bool {
        with_lower_case(action, |action| {
            self.statement.actions.include(action, &lookup(&NoContext))
        })
    }

    /// Returns whether the statement's conditions on this key hold if the key has `value`.
    #[must_use]
    pub fn accepts(&self, value: &str) -> bool {
        let mut on_key =
            self.statement.conditions.iter().filter(|condition| condition.key == *self.key);
        on_key.all(|condition| condition.holds(&lookup(&Always(value))))
    }
}

/// A context in which every key has the same value.
struct Always<'a>(&'a str);

impl ConditionContext for Always<'_> {
    fn value(&self, _: &ContextKey) -> Option<ContextValue<'_>> {
        Some(ContextValue::one(self.0))
    }
}

fn lookup(context: &dyn ConditionContext) -> PolicyContext<'_> {
    PolicyContext { context, by_key_policy: false }
}

impl Policy {
    /// Returns the [`Self::key_uses`] of the statements that are about `action`.
    #[must_use]
    pub fn key_uses_about(&self, action: &str) -> Vec<KeyUse<'_>> {
        let all: Vec<KeyUse<'_>> = self.key_uses().collect();
        let statements = all.chunk_by(|one, next| one.index == next.index);
        statements.filter(|uses| uses[0].is_about(action)).flatten().copied().collect()
    }

    /// Returns whether a statement allows an action, on whatever resource and condition.
    #[must_use]
    pub fn could_allow(&self, action: &str) -> bool {
        let lookup = lookup(&NoContext);
        let mut allowing = self.statements().iter().filter(|it| it.effect == Effect::Allow);
        with_lower_case(action, |action| allowing.any(|it| it.actions.include(action, &lookup)))
    }

    /// Returns the condition keys of all statements, each once for a statement. Variables with a
    /// default value are left out.
    pub fn key_uses(&self) -> impl Iterator<Item = KeyUse<'_>> {
        self.statements().iter().enumerate().flat_map(|(index, statement)| {
            keys_of(statement).into_iter().map(move |key| KeyUse { index, key, statement })
        })
    }
}

fn keys_of(statement: &Statement) -> Vec<&ContextKey> {
    let resources: &[Glob] = match &statement.resources {
        Targets::Only(globs) | Targets::Except(globs) => globs,
        Targets::Missing => &[],
    };
    let of_conditions = statement.conditions.iter().flat_map(Condition::required_keys);
    let of_resources = resources.iter().flat_map(Glob::required_keys);
    let mut keys: Vec<&ContextKey> = of_conditions.chain(of_resources).collect();
    keys.sort_unstable_by_key(|key| key.as_str());
    keys.dedup();
    keys
}

#[cfg(test)]
mod tests {
    use crate::{Policy, PolicyKind};

    #[test]
    fn keys_of_conditions_and_variables() {
        let document = r#"{"Version":"2012-10-17","Statement":[
            {"Effect":"Allow","Action":"*","Resource":"*"},
            {"Effect":"Deny","NotAction":"kms:Get*","Resource":"arn:aws:iam::*:user/${a:resource}",
             "Condition":{"StringEquals":{"a:key":["${a:text}","${a:optional, 'x'}"]},
                          "ArnLike":{"a:key":"arn:aws:iam::${a:arn}:*"}}}]}"#;
        let policy = Policy::parse(document, PolicyKind::Identity).unwrap();
        let found: Vec<_> = policy.key_uses().map(|it| (it.index, it.key.as_str())).collect();
        assert_eq!(found, [(1, "a:arn"), (1, "a:key"), (1, "a:resource"), (1, "a:text")]);
        let first = policy.key_uses().next().unwrap();
        assert!(first.is_about("kms:Decrypt") && !first.is_about("kms:GetKeyPolicy"));
    }
}
