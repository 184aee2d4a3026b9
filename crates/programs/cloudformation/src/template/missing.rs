//! Values that Meridian doesn't have, because they come from SSM or from a skipped resource.
//!
//! Such a value is written like a dynamic reference, `{{resolve:…}}`, which is one kind of it. So
//! it survives `Fn::Sub`, `Fn::Join` and exports, and shows exactly which strings depend on it.

use serde_json::Value;

use crate::template::error::{Result, TemplateError, unsupported};

const START: &str = "{{resolve:";
const OF_RESOURCE: &str = "{{resolve:resource:";
const OF_VALUE: &str = "{{resolve:value:";

/// Stands for the name or ARN of a skipped resource, which therefore names nothing in Meridian.
pub(super) fn name_of(logical_id: &str) -> String {
    [OF_RESOURCE, logical_id, "}}"].concat()
}

/// Stands for a value that could be anything, even the ARN of a key.
pub(crate) fn value_of(name: &str) -> String {
    [OF_VALUE, name, "}}"].concat()
}

/// Stands for what a function such as `Fn::Split` makes of a string with a missing value. That can
/// be anything, whatever the string began with.
pub(super) fn derived_from(text: &str) -> String {
    text[known_start(text).len()..].replace(OF_RESOURCE, OF_VALUE)
}

/// Returns the first string or field name in `value` that depends on a missing value.
pub(crate) fn find(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => is_in(text).then_some(text),
        Value::Array(items) => items.iter().find_map(find),
        Value::Object(fields) => {
            let name = fields.keys().map(String::as_str).find(|name| is_in(name));
            name.or_else(|| fields.values().find_map(find))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => None,
    }
}

pub(crate) fn is_in(text: &str) -> bool {
    text.contains(START)
}

/// Returns whether a string begins with the name or ARN of a skipped resource.
pub(crate) fn names_skipped_resource(text: &str) -> bool {
    text.starts_with(OF_RESOURCE)
}

/// Returns the part of a string before its first missing value.
pub(crate) fn known_start(text: &str) -> &str {
    text.split(START).next().unwrap_or_default()
}

pub(crate) fn require_none(value: &Value) -> Result<()> {
    find(value).map_or(Ok(()), |text| Err(error_for(text)))
}

/// Names the source of the first missing value. The rest of a dynamic reference can be secret.
pub(crate) fn error_for(text: &str) -> TemplateError {
    let reference = text.split_once(START).unwrap_or_default().1;
    let (service, rest) = reference.split_once(':').unwrap_or_default();
    let name = rest.split("}}").next().unwrap_or_default();
    unsupported(match service {
        "resource" | "value" => {
            format!("This needs a value of {name:.255}, which Meridian doesn't have.")
        }
        "ssm" | "ssm-secure" => "This needs a value from SSM, which Meridian doesn't have.".into(),
        _ => "This needs a value from Secrets Manager, which Meridian doesn't have.".into(),
    })
}
