//! Finds the statement and the field that make a managed or service control policy invalid.
//!
//! The API answers with AWS's messages, which name no place. Here each field is tried on its own in
//! a valid statement, so the rules stay in [`crate::compile`].

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::compile::{DOCUMENT_MEMBERS, STATEMENT_MEMBERS};
use crate::document::{Policy, PolicyKind};
use crate::json::Json;

const VERSION: &str = "2012-10-17";

/// Returns the first mistake as part of a sentence; `None` if no single field is to blame.
#[must_use]
pub fn find(text: &str) -> Option<String> {
    if let Err(error) = serde_json::from_str::<Json>(text) {
        return Some(format!("it isn't valid JSON: {error}"));
    }
    let document: Value = serde_json::from_str(text).ok()?;
    let Some(fields) = document.as_object() else {
        return Some("expected an object with the fields Version and Statement".to_owned());
    };
    if let Some(name) = fields.keys().find(|name| !DOCUMENT_MEMBERS.contains(&name.as_str())) {
        return Some(format!("field {}: a policy has no such field", name.escape_debug()));
    }
    if document["Version"] != VERSION {
        return Some(format!("field Version: expected \"{VERSION}\""));
    }
    if statements(&document).is_empty() {
        return Some("field Statement: expected at least one statement".to_owned());
    }
    let mut sids = BTreeSet::new();
    for (index, statement) in statements(&document).iter().enumerate() {
        if let Some((field, problem)) = in_statement(statement) {
            return Some(format!("{}: {problem}", place(&document, index, &field)));
        }
        if statement["Sid"].as_str().is_some_and(|sid| !sid.is_empty() && !sids.insert(sid)) {
            let place = place(&document, index, "Sid");
            return Some(format!("{place}: an earlier statement has the same Sid"));
        }
    }
    None
}

/// Returns the statements of a policy, which may have a single one in place of a list.
#[must_use]
pub fn statements(document: &Value) -> &[Value] {
    match &document["Statement"] {
        Value::Null => &[],
        Value::Array(statements) => statements,
        statement => std::slice::from_ref(statement),
    }
}

/// Names a field of the statement at `index`, such as "statement 2 (KeepKeys), field Action".
#[must_use]
pub fn place(document: &Value, index: usize, field: &str) -> String {
    let sid = statements(document).get(index).and_then(|statement| statement["Sid"].as_str());
    let sid = sid.map(|sid| format!(" ({})", sid.escape_debug())).unwrap_or_default();
    format!("statement {}{sid}, field {}", index + 1, field.escape_debug())
}

/// Returns the field that is wrong, and what is wrong with it.
fn in_statement(statement: &Value) -> Option<(String, String)> {
    for (name, value) in statement.as_object().into_iter().flatten() {
        if !STATEMENT_MEMBERS.contains(&name.as_str()) {
            return Some((name.clone(), "a statement has no such field".to_owned()));
        }
        if name == "Condition" && value.is_object() {
            if let Some(mistake) = in_condition(value) {
                return Some(mistake);
            }
        } else if let Some(problem) = try_field(name, value) {
            return Some((name.clone(), problem));
        }
    }
    for name in ["Effect", "Action", "Resource"] {
        match (statement.get(name), statement.get(format!("Not{name}"))) {
            (None, None) => return Some((name.to_owned(), "it is missing".to_owned())),
            (Some(_), Some(_)) => {
                return Some((name.to_owned(), format!("it can't be combined with Not{name}")));
            }
            (Some(_), None) | (None, Some(_)) => {}
        }
    }
    None
}

fn in_condition(condition: &Value) -> Option<(String, String)> {
    let (operator, problem) = condition.as_object()?.iter().find_map(|(operator, keys)| {
        Some((operator, try_field("Condition", &json!({operator: keys}))?))
    })?;
    Some((format!("Condition.{operator}"), problem))
}

/// Returns why a valid statement becomes invalid with this field.
fn try_field(name: &str, value: &Value) -> Option<String> {
    let mut statement = json!({"Effect": "Allow", "Action": "*", "Resource": "*"});
    let kind = name.strip_prefix("Not").unwrap_or(name);
    statement.as_object_mut()?.remove(kind);
    statement[name] = value.clone();
    let document = json!({"Version": VERSION, "Statement": [statement]}).to_string();
    let message = Policy::parse(&document, PolicyKind::Managed).err()?.message;
    let is_vague = message.starts_with("Syntax errors") || message.ends_with("legacy parsing");
    if !is_vague {
        return Some(message.trim_end_matches('.').replace(char::is_control, " "));
    }
    let expected = match kind {
        "Effect" => "\"Allow\" or \"Deny\"",
        "Action" => "an action or a list of actions",
        "Resource" => "\"*\", a complete ARN or a list of them",
        "Condition" => "an operator such as StringEquals, with keys and values that suit it",
        _ => "a string",
    };
    Some(format!("expected {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_reported_with_its_statement_and_field() {
        let valid = r#""Effect":"Deny","Action":"kms:*","Resource":"*""#;
        for (second, expected) in [
            (valid.replace("Deny", "deny"), "statement 2, field Effect: expected \"Allow\" or"),
            (valid.replace("Action", "Actions"), "statement 2, field Actions: a statement has no"),
            (valid.replace("kms:*", "Decrypt"), "statement 2, field Action: Actions/Conditions"),
            (valid.replace(r#","Resource":"*""#, ""), "statement 2, field Resource: it is missing"),
            (format!(r#"{valid},"NotAction":"*""#), "field Action: it can't be combined"),
            (format!(r#"{valid},"Principal":"*""#), "field Principal: Policy document should not"),
            (format!(r#"{valid},"Sid":"A""#), "statement 2 (A), field Sid: an earlier statement"),
            (format!(r#"{valid},"Action":"*""#), "the field Action appears twice"),
            (
                format!(r#"{valid},"Condition":{{"StringEqual":{{"aws:userid":"a"}}}}"#),
                "statement 2, field Condition.StringEqual: expected an operator",
            ),
        ] {
            let text = format!(
                r#"{{"Version":"{VERSION}","Statement":[{{"Sid":"A",{valid}}},{{{second}}}]}}"#
            );
            assert!(Policy::parse(&text, PolicyKind::Managed).is_err(), "{text}");
            let mistake = find(&text).unwrap_or_default();
            assert!(mistake.contains(expected), "{mistake}");
        }
    }
}
