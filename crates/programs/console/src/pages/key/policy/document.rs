//! The text of a key policy: its layout for people, its version and its errors.

use meridian_policy::document::KEY_POLICY_BYTES_MAX;
use meridian_policy::{Policy, PolicyKind};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// The most characters of a line that a message repeats.
const QUOTED_MAX: usize = 80;
/// Longer input is far from a valid policy, and isn't worth parsing or comparing.
pub(super) const EXAMINED_BYTES_MAX: usize = 2 * KEY_POLICY_BYTES_MAX;
/// Deeper levels aren't indented further, or nesting would multiply the size of a page.
const INDENT_LEVELS_MAX: usize = 8;

/// Returns the elements of a list, or a value that stands for a list of one.
pub(super) fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Object(_) => {
            std::slice::from_ref(value)
        }
    }
}

/// Returns a text that differs for each policy.
pub(super) fn version(policy: &str) -> String {
    hex::encode(Sha256::digest(policy))
}

/// Returns each character of JSON with its position, and whether it is part of a string.
fn characters(json: &str) -> impl Iterator<Item = (usize, char, bool)> {
    let mut is_open = false;
    let mut is_escaped = false;
    json.char_indices().map(move |(at, character)| {
        let is_in_string = is_open || character == '"';
        is_open ^= character == '"' && !is_escaped;
        is_escaped = is_open && character == '\\' && !is_escaped;
        (at, character, is_in_string)
    })
}

/// Returns JSON with one value on each line, in the same order. Other text stays as it is.
pub(crate) fn indented(json: &str) -> String {
    if serde_json::from_str::<serde::de::IgnoredAny>(json).is_err() {
        return json.to_owned();
    }
    let line = |depth: usize| format!("\n{}", "  ".repeat(depth.min(INDENT_LEVELS_MAX)));
    let mut text = String::new();
    let mut depth = 0_usize;
    for (_, character, is_in_string) in characters(json) {
        match (character, is_in_string) {
            ('{' | '[', false) => {
                depth += 1;
                text.push(character);
                text.push_str(&line(depth));
            }
            ('}' | ']', false) => {
                depth = depth.saturating_sub(1);
                text.push_str(&line(depth));
                text.push(character);
            }
            (',', false) => text.extend([",", &line(depth)]),
            (':', false) => text.push_str(": "),
            (' ' | '\n' | '\r' | '\t', false) => {}
            (other, _) => text.push(other),
        }
    }
    text
}

/// Returns a policy for an editor: indented, unless that makes it too long to be saved.
pub(crate) fn editable(policy: &str) -> String {
    let text = indented(policy);
    if text.len() <= KEY_POLICY_BYTES_MAX { text } else { policy.to_owned() }
}

/// Returns the position and the text of each object that is directly within the outermost one.
fn statements(json: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    let mut starts = Vec::new();
    for (at, character, _) in characters(json).filter(|(.., is_in_string)| !is_in_string) {
        if character == '{' {
            starts.push(at);
        } else if character == '}' {
            let start = starts.pop().filter(|_| starts.len() == 1);
            found.extend(start.and_then(|start| Some((start, json.get(start..=at)?))));
        }
    }
    found
}

/// Compiles a key policy. The message of an error names its line, if it has one.
pub(crate) fn checked(policy: &str) -> Result<Policy, String> {
    if policy.len() > EXAMINED_BYTES_MAX {
        return Err(format!("A key policy can have at most {KEY_POLICY_BYTES_MAX} bytes."));
    }
    serde_json::from_str::<Value>(policy).map_err(|error| syntax_message(policy, &error))?;
    Policy::parse(policy, PolicyKind::Key).map_err(|error| {
        let has_error = |statement: &str| {
            let alone = format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#);
            Policy::parse(&alone, PolicyKind::Key).is_err_and(|it| it.message == error.message)
        };
        let wrong = statements(policy).into_iter().zip(1..).find(|((_, text), _)| has_error(text));
        let place = wrong.map(|((start, _), number)| {
            let line = policy.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
            format!("Statement {number}, from line {line}: ")
        });
        format!("{}{}", place.unwrap_or_default(), error.message)
    })
}

fn syntax_message(policy: &str, error: &serde_json::Error) -> String {
    let text = error.to_string();
    let cause = text.split(" at line ").next().unwrap_or_default().replace('`', "\"");
    let line = policy.lines().nth(error.line().saturating_sub(1)).unwrap_or_default().trim();
    let quoted: String = line.chars().take(QUOTED_MAX).collect();
    let place = format!("Line {}, column {}", error.line(), error.column());
    if quoted.is_empty() {
        return format!("{place}: {cause}.");
    }
    format!("{place}: {cause}. The line begins with: {quoted}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indentation_keeps_strings_and_order() {
        let text = indented(r#"{"b" : ["{,\" :\\", 1], "a":"é"}"#);
        assert_eq!(text, "{\n  \"b\": [\n    \"{,\\\" :\\\\\",\n    1\n  ],\n  \"a\": \"é\"\n}");
        assert_eq!(indented("{ no"), "{ no");
    }

    #[test]
    fn a_long_policy_stays_short_enough() {
        let policy = format!("[{}1]", "1,".repeat(10_000));
        assert_eq!(editable(&policy), policy);
    }

    #[test]
    fn errors_name_their_line() {
        let statement = |effect| {
            format!(r#"{{"Effect":"{effect}","Principal":"*","Action":"kms:*","Resource":"*"}}"#)
        };
        let policy = format!("{{\"Statement\":[\n{},\n{}]}}", statement("Deny"), statement("No}"));
        assert!(checked(&policy).unwrap_err().starts_with("Statement 2, from line 3: "));
        let message = checked("{\n\"a\": 1\n\"b\": 2}").unwrap_err();
        assert!(message.starts_with("Line 3, column 1: expected"), "{message}");
        assert!(!checked("{}").unwrap_err().contains("line"));
    }
}
