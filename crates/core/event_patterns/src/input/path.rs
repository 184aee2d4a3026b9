//! The part of JSONPath that EventBridge supports: keys, indexes and wildcards.
//!
//! Filters, slices and recursive descent are refused.

use std::borrow::Cow;

use serde_json::Value;

use super::InputError;

/// A path into an event: `$`, followed by steps of the forms `.key`, `['key']`, `[0]`, `.*` and
/// `[*]`. A path with a wildcard selects the array of all its matches.
#[derive(Clone, Debug)]
pub struct JsonPath {
    steps: Vec<PathSegment>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum PathSegment {
    Key(String),
    QuotedKey(String),
    Index(usize),
    Wildcard,
}

impl JsonPath {
    pub(super) fn parse(text: &str) -> Result<JsonPath, InputError> {
        let mut rest = text.strip_prefix('$').ok_or(InputError::InvalidPath)?;
        let mut steps = Vec::new();
        while !rest.is_empty() {
            let (step, after) = PathSegment::parse(rest).ok_or(InputError::InvalidPath)?;
            steps.push(step);
            rest = after;
        }
        Ok(JsonPath { steps })
    }

    /// Parses a path without quoted keys, as the API requires for the paths of a transformer.
    pub(super) fn parse_dot_notation(text: &str) -> Result<JsonPath, InputError> {
        let path = JsonPath::parse(text)?;
        if path.steps.iter().any(|step| matches!(step, PathSegment::QuotedKey(_))) {
            return Err(InputError::InvalidPath);
        }
        Ok(path)
    }

    /// Returns the selected value, if the event has one.
    pub(super) fn select<'a>(&self, event: &'a Value) -> Option<Cow<'a, Value>> {
        let mut values = vec![event];
        for step in &self.steps {
            values = values.into_iter().flat_map(|value| step.children(value)).collect();
        }
        if self.steps.contains(&PathSegment::Wildcard) {
            return Some(Cow::Owned(values.into_iter().cloned().collect()));
        }
        values.pop().map(Cow::Borrowed)
    }
}

impl PathSegment {
    /// Returns the first step of a text and the text after it.
    fn parse(text: &str) -> Option<(PathSegment, &str)> {
        if let Some(after_dot) = text.strip_prefix('.') {
            let end = after_dot.find(['.', '[', ']']).unwrap_or(after_dot.len());
            return match after_dot.split_at(end) {
                ("", _) => None,
                ("*", rest) => Some((PathSegment::Wildcard, rest)),
                (key, rest) => Some((PathSegment::Key(key.to_owned()), rest)),
            };
        }
        let inner = text.strip_prefix('[')?;
        if let Some(quote) = inner.chars().next().filter(|first| matches!(first, '\'' | '"')) {
            let (key, rest) = inner.strip_prefix(quote)?.split_once(quote)?;
            return Some((PathSegment::QuotedKey(key.to_owned()), rest.strip_prefix(']')?));
        }
        match inner.split_once(']')? {
            ("*", rest) => Some((PathSegment::Wildcard, rest)),
            (index, rest) => Some((PathSegment::Index(index.parse().ok()?), rest)),
        }
    }

    fn children<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        match (self, value) {
            (PathSegment::Key(key) | PathSegment::QuotedKey(key), _) => {
                value.get(key).into_iter().collect()
            }
            (PathSegment::Index(index), _) => value.get(index).into_iter().collect(),
            (PathSegment::Wildcard, Value::Array(elements)) => elements.iter().collect(),
            (PathSegment::Wildcard, Value::Object(members)) => members.values().collect(),
            (PathSegment::Wildcard, _) => Vec::new(),
        }
    }
}
