//! Placeholders such as `{key.Arn}` in the values of a case.
//!
//! A placeholder begins with a letter and contains only letters, digits and `.:_-`, so JSON inside
//! a text needs no escapes. A text that consists of one placeholder takes the type of its value.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

/// Longest text that a placeholder may generate.
const GENERATED_MAX: usize = 1024 * 1024;

/// Values of placeholders, by their first name.
pub(crate) type Scope = Map<String, Value>;

/// Functions that generate a text from their parameters: `{repeat:a:129}`, `{zeros:33}`.
pub(crate) const FUNCTIONS: [&str; 2] = ["repeat", "zeros"];

/// Replaces all placeholders in `value`.
///
/// # Errors
/// If a placeholder has no value.
pub(crate) fn fill(value: &Value, scope: &Scope) -> Result<Value> {
    replace(value, &|path| {
        let found = generated(path)?.or_else(|| look_up(path, scope).cloned());
        found.map(Some).with_context(|| format!("{{{path}}} has no value"))
    })
}

/// Replaces the placeholders that begin with `each`, and leaves all others.
///
/// # Errors
/// If `each` does not have the member.
pub(crate) fn fill_each(value: &Value, each: &Value) -> Result<Value> {
    let scope = Scope::from_iter([("each".to_owned(), each.clone())]);
    replace(value, &|path| {
        if first_name(path) != "each" {
            return Ok(None);
        }
        let found = look_up(path, &scope).cloned();
        found.map(Some).with_context(|| format!("{{{path}}} has no value"))
    })
}

/// Returns the first names of all placeholders in `value`.
pub(crate) fn names_in(value: &Value, names: &mut Vec<String>) {
    match value {
        Value::String(text) => names.extend(
            Pieces(text).filter_map(|piece| Some(first_name(piece.placeholder?).to_owned())),
        ),
        Value::Array(items) => items.iter().for_each(|item| names_in(item, names)),
        Value::Object(members) => members.values().for_each(|member| names_in(member, names)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns the part of a placeholder that names its value or function.
fn first_name(path: &str) -> &str {
    path.split(['.', ':']).next().unwrap_or_default()
}

/// Finds a placeholder's value; `None` leaves the placeholder as it is.
type Find<'a> = dyn Fn(&str) -> Result<Option<Value>> + 'a;

fn replace(value: &Value, find: &Find<'_>) -> Result<Value> {
    Ok(match value {
        Value::String(text) => replace_in_text(text, find)?,
        Value::Array(items) => {
            Value::Array(items.iter().map(|item| replace(item, find)).collect::<Result<_>>()?)
        }
        Value::Object(members) => Value::Object(replace_in_members(members, find)?),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    })
}

/// Replaces placeholders in names and values. The members of an object named `+` are added to those
/// beside it, and replace those of the same name.
fn replace_in_members(members: &Scope, find: &Find<'_>) -> Result<Scope> {
    let mut replaced = Scope::new();
    let mut more = Scope::new();
    for (name, member) in members {
        match (name.as_str(), replace(member, find)?) {
            ("+", Value::Object(members)) => more = members,
            (name, value) => {
                replaced.insert(replace_in_name(name, find)?, value);
            }
        }
    }
    replaced.extend(more);
    Ok(replaced)
}

fn replace_in_name(name: &str, find: &Find<'_>) -> Result<String> {
    Ok(as_text(&replace_in_text(name, find)?))
}

fn replace_in_text(text: &str, find: &Find<'_>) -> Result<Value> {
    let mut replaced = String::new();
    for piece in Pieces(text) {
        replaced.push_str(piece.before);
        let Some(path) = piece.placeholder else { continue };
        match find(path)? {
            Some(value) if path.len() + 2 == text.len() => return Ok(value),
            Some(value) => replaced.push_str(&as_text(&value)),
            None => {
                replaced.push('{');
                replaced.push_str(path);
                replaced.push('}');
            }
        }
    }
    Ok(Value::String(replaced))
}

fn as_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn look_up<'a>(path: &str, scope: &'a Scope) -> Option<&'a Value> {
    let mut parts = path.split('.');
    let first = scope.get(parts.next()?)?;
    parts.try_fold(first, |value, part| match value {
        Value::Array(items) => items.get(part.parse::<usize>().ok()?),
        _ => value.get(part),
    })
}

fn generated(path: &str) -> Result<Option<Value>> {
    let parts: Vec<_> = path.split(':').collect();
    let text = match parts[..] {
        ["repeat", text, count] => text.repeat(length(path, count, text.len())?),
        ["zeros", count] => STANDARD.encode(vec![0; length(path, count, 1)?]),
        _ => return Ok(None),
    };
    Ok(Some(Value::String(text)))
}

fn length(path: &str, count: &str, unit: usize) -> Result<usize> {
    let count: usize = count.parse().with_context(|| format!("{{{path}}} needs a number"))?;
    let is_short = count.checked_mul(unit).is_some_and(|length| length <= GENERATED_MAX);
    ensure!(is_short, "{{{path}}} is longer than {GENERATED_MAX} bytes");
    Ok(count)
}

/// Splits a text into literal parts, each with the placeholder behind it.
struct Pieces<'a>(&'a str);

struct Piece<'a> {
    before: &'a str,
    placeholder: Option<&'a str>,
}

impl<'a> Iterator for Pieces<'a> {
    type Item = Piece<'a>;

    fn next(&mut self) -> Option<Piece<'a>> {
        let text = self.0;
        if text.is_empty() {
            return None;
        }
        for (start, _) in text.match_indices('{') {
            if let Some(path) = placeholder(&text[start + 1..]) {
                self.0 = &text[start + path.len() + 2..];
                return Some(Piece { before: &text[..start], placeholder: Some(path) });
            }
        }
        self.0 = "";
        Some(Piece { before: text, placeholder: None })
    }
}

/// Returns the placeholder at the start of `text`, which follows a `{`.
fn placeholder(text: &str) -> Option<&str> {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b".:_-".contains(&byte);
    let end = text.bytes().position(|byte| !is_part(byte))?;
    let path = &text[..end];
    let is_complete = text.as_bytes()[end] == b'}' && path.starts_with(|c: char| c.is_alphabetic());
    is_complete.then_some(path)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn scope() -> Scope {
        let scope = json!({
            "key": {"Arn": "arn:1", "Tags": [{"TagKey": "a"}]}, "number": 7, "unknown-key-id": "u"
        });
        scope.as_object().expect("an object").clone()
    }

    #[test]
    fn placeholders_are_replaced_by_values_of_their_type() {
        for (template, expected) in [
            (json!("{key.Arn}"), json!("arn:1")),
            (json!("<{key.Arn}> is {number}."), json!("<arn:1> is 7.")),
            (json!("{number}"), json!(7)),
            (json!("{key.Tags}"), json!([{"TagKey": "a"}])),
            (json!("{key.Tags.0.TagKey}"), json!("a")),
            (json!({"a": ["{unknown-key-id}", null, true]}), json!({"a": ["u", null, true]})),
            (json!({"{key.Arn}": 1}), json!({"arn:1": 1})),
            (
                json!({"a": 1, "c": 1, "+": {"b": "{number}", "c": 2}}),
                json!({"a": 1, "b": 7, "c": 2}),
            ),
            (json!("{repeat:ab:3}"), json!("ababab")),
            (json!("{zeros:3}"), json!("AAAA")),
            (json!("{\"a\": {}, \"b\": {\"c\": 1}}"), json!("{\"a\": {}, \"b\": {\"c\": 1}}")),
            (json!("{ {1} {-} {open"), json!("{ {1} {-} {open")),
            (json!("é{number}é"), json!("é7é")),
            (json!(""), json!("")),
        ] {
            assert_eq!(fill(&template, &scope()).expect("has values"), expected, "{template}");
        }
    }

    #[test]
    fn placeholders_without_a_value_are_errors() {
        for (text, part) in [
            ("{absent}", "{absent} has no value"),
            ("{key.Absent}", "{key.Absent} has no value"),
            ("{key.Tags.1}", "{key.Tags.1} has no value"),
            ("{repeat:a:x}", "needs a number"),
            ("{repeat:a:99999999999}", "longer than"),
            ("{zeros:1048577}", "longer than"),
            ("{zeros}", "{zeros} has no value"),
        ] {
            let error = fill(&json!(text), &scope()).expect_err(text).to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn each_is_replaced_before_the_others() {
        let each = json!({"state": "Disabled", "with": {"KeyId": "{key.Arn}"}});
        let filled = fill_each(&json!(["{each.state} {key.Arn}", "{each.with}"]), &each);
        let expected = json!(["Disabled {key.Arn}", {"KeyId": "{key.Arn}"}]);
        assert_eq!(filled.expect("has values"), expected);
        assert!(fill_each(&json!("{each.other}"), &each).is_err());
    }

    #[test]
    fn names_are_found_everywhere() {
        let mut names = Vec::new();
        names_in(
            &json!({"a": ["{key.Arn} {zeros:3}", {"b": "{own.KeyMetadata.Arn}"}]}),
            &mut names,
        );
        assert_eq!(names, ["key", "zeros", "own"]);
    }
}
