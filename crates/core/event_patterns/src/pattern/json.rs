//! The JSON of a pattern, with the members of objects in the order of the text.
//!
//! `serde_json::Value` sorts keys and drops repeated ones. That would change which of two
//! conditions for a field counts, and which of two errors is reported.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Number;

use super::PatternError;
use crate::limits::PATTERN_DEPTH_MAX;

/// A JSON value.
#[derive(Debug)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Number(Number),
    String(String),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses a text whose nesting is within [`PATTERN_DEPTH_MAX`].
    pub(super) fn parse(text: &str) -> Result<Json, PatternError> {
        let json: Json = serde_json::from_str(text).map_err(|error| syntax_error(text, &error))?;
        if json.depth() > PATTERN_DEPTH_MAX {
            return Err(PatternError::TooDeep);
        }
        Ok(json)
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        match self {
            Json::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the first token of the value, for messages.
    pub(super) fn first_token(&self) -> String {
        match self {
            Json::Null => "null".to_owned(),
            Json::Bool(value) => value.to_string(),
            Json::Number(number) => number.to_string(),
            Json::String(text) => text.clone(),
            Json::Array(_) => "[".to_owned(),
            Json::Object(_) => "{".to_owned(),
        }
    }

    fn depth(&self) -> usize {
        let deepest = match self {
            Json::Array(elements) => elements.iter().map(Json::depth).max(),
            Json::Object(members) => members.iter().map(|(_, value)| value.depth()).max(),
            _ => return 0,
        };
        1 + deepest.unwrap_or(0)
    }
}

/// Translates an error of `serde_json`, which reveals its kind only in its message.
fn syntax_error(text: &str, error: &serde_json::Error) -> PatternError {
    let message = error.to_string();
    let line = text.split('\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
    let (before, rest) =
        line.split_at_checked(error.column().saturating_sub(1)).unwrap_or_default();
    let word = word_around(before, rest);
    let is_unknown_value =
        message.starts_with("expected value") || message.starts_with("expected ident");
    match rest.chars().next() {
        _ if message.starts_with("recursion limit") => PatternError::TooDeep,
        _ if is_unknown_value && !word.is_empty() => PatternError::UnknownToken(word),
        Some(first) if message.starts_with("key must be") => PatternError::UnquotedKey(first),
        _ => PatternError::Syntax(message),
    }
}

/// Returns the letters and digits at the end of `before` and at the start of `after`.
fn word_around(before: &str, after: &str) -> String {
    let is_separator = |character: char| !character.is_alphanumeric();
    let start = before.rsplit(is_separator).next().unwrap_or_default();
    let end = after.split(is_separator).next().unwrap_or_default();
    format!("{start}{end}")
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Json, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Number(value.into()))
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<Json, E> {
        Number::from_f64(value).map(Json::Number).ok_or_else(|| E::custom("number out of range"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Json, E> {
        Ok(Json::String(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Json, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = access.next_element()? {
            elements.push(element);
        }
        Ok(Json::Array(elements))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Json, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = access.next_entry()? {
            members.push(member);
        }
        Ok(Json::Object(members))
    }
}
