//! Compares a pattern with a whole kind of event, of which only some fields are known.
//!
//! Always true: a combination is ruled out only if no event of that kind can satisfy it.

use serde_json::Value;

use super::condition_set::ConditionSet;
use super::operator::{Operator, TextOperator};
use super::{Condition, Pattern, Shape};

/// The fields that are known for a kind of event, by their paths. Others can have any value.
pub type Outline<'a> = [(&'a str, Possible<'a>)];

/// The values that a field can have.
#[derive(Clone, Copy)]
pub enum Possible<'a> {
    /// The field is missing.
    Nothing,
    /// The field has one of these values.
    OneOf(&'a [Value]),
    /// The field is missing, or has strings with these shapes.
    Shaped(&'a [Shape]),
    /// The field is missing, or has strings that the function accepts.
    Strings(&'a dyn Fn(Literal<'_>) -> bool),
}

/// A string that a pattern asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Literal<'a> {
    /// The whole value.
    Exact(&'a str),
    /// The beginning of the value.
    Prefix(&'a str),
}

impl<'a> Literal<'a> {
    /// Returns the string.
    #[must_use]
    pub const fn text(self) -> &'a str {
        let (Self::Exact(text) | Self::Prefix(text)) = self;
        text
    }
}

impl Pattern {
    /// Returns false if no event with this outline can match.
    #[must_use]
    pub fn may_match(&self, outline: &Outline<'_>) -> bool {
        let failed = self.failed_conditions(outline);
        self.combinations.iter().any(|combination| combination.intersection(failed).is_empty())
    }

    /// Returns the part of the pattern that no event with this outline can match, if there is one.
    #[must_use]
    pub fn apart_from(self, outline: &Outline<'_>) -> Option<Self> {
        let failed = self.failed_conditions(outline);
        self.with_any_of(failed)
    }

    fn failed_conditions(&self, outline: &Outline<'_>) -> ConditionSet {
        let mut failed = ConditionSet::default();
        for (path, possible) in outline {
            let conditions = self.fields.get(*path).into_iter().flatten();
            for condition in conditions.filter(|condition| !condition.may_hold(*possible)) {
                failed.insert(condition.index);
            }
        }
        failed
    }
}

impl Condition {
    fn may_hold(&self, possible: Possible<'_>) -> bool {
        let mut operators = self.operators.iter();
        match possible {
            Possible::Nothing => {
                operators.any(|operator| matches!(operator, Operator::Exists(false)))
            }
            Possible::OneOf(values) => values.iter().any(|value| self.accepts(value)),
            Possible::Shaped(shapes) => {
                operators.any(|operator| shapes.iter().any(|shape| shape.may_satisfy(operator)))
            }
            Possible::Strings(is_possible) => {
                operators.any(|operator| literal(operator).is_none_or(is_possible))
            }
        }
    }
}

fn literal(operator: &Operator) -> Option<Literal<'_>> {
    match operator {
        Operator::Text(TextOperator::Equals(text)) => Some(Literal::Exact(text)),
        Operator::Text(TextOperator::Prefix(text)) => Some(Literal::Prefix(text)),
        Operator::Text(TextOperator::Wildcard(wildcard)) => Some(Literal::Prefix(wildcard.start())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn one_combination_must_fit_all_fields() {
        let is_key = |literal: Literal<'_>| literal != Literal::Exact("alias");
        let names = [json!("Enable"), json!("Disable")];
        let outline = [
            ("name", Possible::OneOf(&names)),
            ("error", Possible::Nothing),
            ("resource", Possible::Strings(&is_key)),
        ];
        for (pattern, may_match) in [
            (json!({"name": [{"prefix": "Dis"}], "resource": ["key"], "other": [1]}), true),
            (json!({"error": [{"exists": false}], "resource": [{"exists": false}]}), true),
            (json!({"$or": [{"name": ["Other"]}, {"resource": ["key"]}]}), true),
            (json!({"name": ["Dis*"]}), false),
            (json!({"error": [{"anything-but": "a"}]}), false),
            (
                json!({"name": ["Enable"], "$or": [{"error": ["a"]}, {"resource": ["alias"]}]}),
                false,
            ),
        ] {
            let parsed = Pattern::parse(&pattern.to_string()).unwrap();
            assert_eq!(parsed.may_match(&outline), may_match, "{pattern}");
        }
    }

    #[test]
    fn the_rest_of_a_pattern_has_only_the_combinations_that_do_not_fit() {
        let pattern = Pattern::parse(r#"{"$or": [{"name": ["a"]}, {"other": ["b"]}]}"#).unwrap();
        let rest = pattern.apart_from(&[("other", Possible::Nothing)]).unwrap();
        assert!(rest.matches(&json!({"other": "b"})) && !rest.matches(&json!({"name": "a"})));
        assert!(rest.apart_from(&[("name", Possible::Nothing)]).is_none());
    }
}
