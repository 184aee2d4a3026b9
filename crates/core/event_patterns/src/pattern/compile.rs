//! Compilation of the fields and `$or` arrays of a pattern into conditions and combinations.
//!
//! The lists of values are read by [`super::operator_syntax`].

use std::collections::BTreeMap;

use super::condition_set::ConditionSet;
use super::json::Json;
use super::operator::Operator;
use super::{Condition, Pattern, PatternError, operator_syntax};
use crate::limits::COMBINATIONS_MAX;

/// Compiles the JSON of a text that is within [`crate::PATTERN_CHARS_MAX`].
pub(super) fn compile(json: &Json) -> Result<Pattern, PatternError> {
    let Json::Object(members) = json else {
        return Err(PatternError::NotAnObject);
    };
    let mut compiler = Compiler {
        pattern: Pattern {
            fields: BTreeMap::new(),
            combinations: vec![ConditionSet::default()],
            accept_absence: ConditionSet::default(),
        },
        condition_count: 0,
    };
    compiler.add_object(members, Scope { prefix: "", inside_or: false })?;
    Ok(compiler.pattern)
}

/// The place of an object in a pattern.
#[derive(Clone, Copy)]
struct Scope<'a> {
    /// The keys that lead to the object, each followed by a dot.
    prefix: &'a str,
    inside_or: bool,
}

struct Compiler {
    /// The pattern so far. Inside `$or`, its combinations are those of the current element.
    pattern: Pattern,
    condition_count: usize,
}

impl Compiler {
    fn add_object(
        &mut self,
        members: &[(String, Json)],
        scope: Scope<'_>,
    ) -> Result<(), PatternError> {
        if members.is_empty() {
            return Err(PatternError::EmptyObject);
        }
        members.iter().try_for_each(|(key, value)| self.add_member(key, value, scope))
    }

    fn add_member(
        &mut self,
        key: &str,
        value: &Json,
        scope: Scope<'_>,
    ) -> Result<(), PatternError> {
        if key == "$or" {
            return self.add_alternatives(value, Scope { inside_or: true, ..scope });
        }
        if scope.inside_or && RESERVED_INSIDE_OR.contains(&key) {
            return Err(PatternError::ReservedKey(key.to_owned()));
        }
        let path = format!("{}{key}", scope.prefix);
        match value {
            Json::Object(members) => {
                self.add_object(members, Scope { prefix: &format!("{path}."), ..scope })
            }
            Json::Array(values) => {
                self.add_condition(path, operator_syntax::parse_list(values)?);
                Ok(())
            }
            _ => Err(PatternError::ScalarField(key.to_owned())),
        }
    }

    /// Continues each combination so far with each element of an `$or`.
    fn add_alternatives(&mut self, value: &Json, scope: Scope<'_>) -> Result<(), PatternError> {
        let Json::Array(alternatives) = value else {
            return Err(PatternError::OrNotAnArray);
        };
        let before = self.pattern.combinations.clone();
        let mut expanded = Vec::new();
        for alternative in alternatives {
            let Json::Object(members) = alternative else {
                return Err(PatternError::OrElementNotAnObject);
            };
            self.pattern.combinations.clone_from(&before);
            self.add_object(members, scope)?;
            expanded.append(&mut self.pattern.combinations);
            if expanded.len() > COMBINATIONS_MAX {
                return Err(PatternError::TooManyCombinations);
            }
        }
        if alternatives.len() < 2 {
            return Err(PatternError::OrTooShort);
        }
        self.pattern.combinations = expanded;
        Ok(())
    }

    /// Adds a condition to each combination, in place of an earlier one for the same field.
    fn add_condition(&mut self, path: String, operators: Vec<Operator>) {
        let index = self.condition_count;
        self.condition_count += 1;
        if operators.iter().any(|operator| matches!(operator, Operator::Exists(false))) {
            self.pattern.accept_absence.insert(index);
        }
        let conditions = self.pattern.fields.entry(path).or_default();
        let mut replaced = ConditionSet::default();
        for condition in conditions.iter() {
            replaced.insert(condition.index);
        }
        conditions.push(Condition { index, operators });
        for combination in &mut self.pattern.combinations {
            *combination = combination.without(replaced);
            combination.insert(index);
        }
    }
}

/// The names that AWS's matcher (aws/event-ruler) uses or reserves for operators.
const RESERVED_INSIDE_OR: [&str; 24] = [
    "<",
    "<=",
    "=",
    ">",
    ">=",
    "anything-but",
    "cidr",
    "date-after",
    "date-before",
    "date-on-or-after",
    "date-on-or-before",
    "equals-ignore-case",
    "exactly",
    "exists",
    "in-date-range",
    "ip-address-in-range",
    "ip-address-not-in-range",
    "not-equals-ignore-case",
    "not-wildcard",
    "numeric",
    "prefix",
    "regex",
    "suffix",
    "wildcard",
];
