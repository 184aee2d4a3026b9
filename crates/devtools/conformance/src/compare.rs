//! Compares responses with what a case expects.

use serde_json::{Map, Value};

use crate::cases::Expected;

/// A response of the service.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    Success(Value),
    Error { code: String, message: String },
}

/// Longest value in a description of a difference, in characters.
const SHOWN_MAX: usize = 300;

/// Returns how `answer` differs from what is `expected`; nothing if it does not. Placeholders are
/// replaced already.
pub(crate) fn differences(expected: &Expected, answer: &Answer) -> Vec<String> {
    match (expected, answer) {
        (Expected::Success(members), Answer::Success(body)) => {
            let mut found = Vec::new();
            if !members.is_null() {
                compare("", members, Some(body), &mut found);
            }
            found
        }
        (Expected::Error { code, message }, Answer::Error { code: found, message: text }) => {
            let mut differences = Vec::new();
            if !matches(code, found) {
                differences.push(format!("the error is {found}, not {code}"));
            }
            if let Some(message) = message.as_deref().filter(|message| !matches(message, text)) {
                differences.push(format!("the message is '{text}', not '{message}'"));
            }
            differences
        }
        (Expected::Success(_), Answer::Error { code, .. }) => {
            vec![format!("the request is refused with {code}")]
        }
        (Expected::Error { code, .. }, Answer::Success(_)) => {
            vec![format!("the request succeeds; the error {code} is missing")]
        }
    }
}

/// Compares one value: `null` stands for an absent one, `"*"` for any. Members that are not
/// expected do not count.
fn compare(place: &str, expected: &Value, found: Option<&Value>, differences: &mut Vec<String>) {
    let found = found.filter(|value| !value.is_null());
    let name = if place.is_empty() { "the response" } else { place };
    match (expected, found) {
        (Value::Null, None) => {}
        (Value::Null, Some(value)) => {
            differences.push(format!("{name} should be absent, and is {}", shown(value)));
        }
        (_, None) => differences.push(format!("{name} is missing")),
        (Value::String(any), Some(_)) if any == "*" => {}
        (Value::Object(members), Some(Value::Object(others))) => {
            compare_members(place, members, others, differences);
        }
        (Value::Array(items), Some(Value::Array(others))) if items.len() == others.len() => {
            for (position, (item, other)) in items.iter().zip(others).enumerate() {
                compare(&format!("{place}[{position}]"), item, Some(other), differences);
            }
        }
        (_, Some(value)) if is_equal(expected, value) => {}
        (_, Some(value)) => {
            differences.push(format!("{name} is {}, not {}", shown(value), shown(expected)));
        }
    }
}

fn compare_members(
    place: &str,
    members: &Map<String, Value>,
    others: &Map<String, Value>,
    differences: &mut Vec<String>,
) {
    for (name, member) in members {
        let place = if place.is_empty() { name.clone() } else { format!("{place}.{name}") };
        compare(&place, member, others.get(name), differences);
    }
}

/// Numbers are equal if their values are: AWS writes some whole numbers as `90.0`.
fn is_equal(expected: &Value, found: &Value) -> bool {
    match (expected.as_f64(), found.as_f64()) {
        (Some(expected), Some(found)) => (expected - found).abs() < f64::EPSILON,
        _ => expected == found,
    }
}

/// Returns whether `text` is what `pattern` says, in which `*` stands for any text.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    for part in parts {
        match rest.find(part) {
            Some(start) => rest = &rest[start + part.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

/// Returns a value as JSON; the end of a long one is left out.
pub(crate) fn shown(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}... ({} bytes)", &text[..end], text.len()),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn success(expected: Value, body: Value) -> Vec<String> {
        differences(&Expected::Success(expected), &Answer::Success(body))
    }

    #[test]
    fn named_members_must_be_equal() {
        let body = json!({"KeyId": "k", "Days": 90.0, "Tags": [{"TagKey": "a", "TagValue": "b"}]});
        for expected in [
            json!(null),
            json!({}),
            json!({"KeyId": "k", "Days": 90}),
            json!({"KeyId": "*", "Marker": null, "Tags": [{"TagKey": "a"}]}),
            json!({"Tags": "*"}),
        ] {
            assert_eq!(success(expected.clone(), body.clone()), [""; 0], "{expected}");
        }
        for (expected, difference) in [
            (json!({"KeyId": "other"}), r#"KeyId is "k", not "other""#),
            (json!({"KeyId": null}), r#"KeyId should be absent, and is "k""#),
            (json!({"Marker": "*"}), "Marker is missing"),
            (json!({"Days": 91}), "Days is 90.0, not 91"),
            (json!({"Days": "90"}), r#"Days is 90.0, not "90""#),
            (json!({"Tags": []}), r#"Tags is [{"TagKey":"a","TagValue":"b"}], not []"#),
            (json!({"Tags": [{"TagKey": "c"}]}), r#"Tags[0].TagKey is "a", not "c""#),
        ] {
            assert_eq!(success(expected, body.clone()), [difference]);
        }
    }

    #[test]
    fn errors_are_compared_by_code_and_message() {
        let expected = |message: Option<&str>| Expected::Error {
            code: "NotFoundException".to_owned(),
            message: message.map(str::to_owned),
        };
        let answer = |code: &str, message: &str| Answer::Error {
            code: code.to_owned(),
            message: message.to_owned(),
        };
        let found = |message| differences(&expected(message), &answer("NotFoundException", "no k"));
        assert!(found(None).is_empty() && found(Some("no *")).is_empty());
        assert_eq!(found(Some("")), ["the message is 'no k', not ''"]);
        let other = differences(&expected(Some("no k")), &answer("InvalidArnException", "bad"));
        assert_eq!(other.len(), 2, "{other:?}");
        let success = differences(&expected(None), &Answer::Success(json!({})));
        assert_eq!(success, ["the request succeeds; the error NotFoundException is missing"]);
        let refused = differences(&Expected::Success(Value::Null), &answer("A", "b"));
        assert_eq!(refused, ["the request is refused with A"]);
    }

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, text, is_match) in [
            ("a", "a", true),
            ("a", "ab", false),
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("a*c", "abc", true),
            ("a*c", "ac", true),
            ("a*a", "a", false),
            ("*b*d*", "abcde", true),
            ("*d*b*", "abcde", false),
            ("a*b*b", "axb", false),
            ("é*é", "éé", true),
        ] {
            assert_eq!(matches(pattern, text), is_match, "{pattern} {text}");
        }
    }

    #[test]
    fn long_values_are_cut() {
        let long = shown(&json!("é".repeat(1000)));
        assert!(long.ends_with("... (2002 bytes)") && long.len() < 700, "{long}");
    }
}
