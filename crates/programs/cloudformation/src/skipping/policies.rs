//! Policies that need a missing value.
//!
//! Always true: for every request that Meridian decides, the result denies all that the original
//! denies, and allows nothing that the original doesn't.

use std::borrow::Cow;

use serde_json::Value;

use super::{one_or_many, remove_items};
use crate::template::error::{Locate as _, Result};
use crate::template::evaluator::{Place, UNKNOWN, is_unknown};
use crate::template::missing;

/// The services whose requests Meridian decides, as actions and ARNs name them.
const OWN_SERVICES: [&str; 11] = [
    "cloudformation",
    "cloudtrail",
    "cloudwatch",
    "events",
    "iam",
    "kms",
    "logs",
    "servicequotas",
    "sns",
    "sts",
    "tag",
];
const MAY_DENY: &str = "Skipping it could drop a Deny.";

/// What becomes of a statement.
enum Fate {
    /// It has the same effect in Meridian as the original would have.
    Equivalent,
    /// It allows less.
    Narrowed,
    Dropped,
}

/// Rewrites a policy so that it needs no missing value. Returns the paths of the statements that
/// now allow less. A policy of which nothing would be left stays as it is.
pub(super) fn trim(policy: &mut Value, place: &Place) -> Result<Vec<String>> {
    let Some(needed) = missing::find(policy) else { return Ok(Vec::new()) };
    let Some(mut document) = parsed(policy).map(Cow::into_owned) else {
        return Err(missing::error_for(needed).with_note(MAY_DENY));
    };
    let mut kept = Vec::new();
    let mut paths = Vec::new();
    for (index, statement) in one_or_many(&document["Statement"]).iter().enumerate() {
        let mut statement = statement.clone();
        let fate = trim_statement(&mut statement, place).at(index).at("Statement")?;
        if !matches!(fate, Fate::Equivalent) {
            paths.push(format!("Statement/{index}"));
        }
        if !matches!(fate, Fate::Dropped) {
            kept.push(statement);
        }
    }
    if !kept.is_empty() {
        document["Statement"] = kept.into();
        *policy = document;
    }
    Ok(paths)
}

/// Returns whether evaluated properties have a policy that may contain a Deny statement.
pub(super) fn may_deny(properties: &Value) -> bool {
    let Value::Object(fields) = properties else { return true };
    fields.iter().any(|(name, value)| match name.as_str() {
        "PolicyDocument" | "AssumeRolePolicyDocument" | "DataProtectionPolicy" => {
            parsed(value).is_none_or(|policy| !one_or_many(&policy["Statement"]).iter().all(allows))
        }
        "Policies" => value.as_array().is_none_or(|policies| policies.iter().any(may_deny)),
        _ => false,
    })
}

/// Returns whether a policy may deny a request that Meridian decides.
pub(super) fn may_deny_own_service(policy: &Value) -> bool {
    let Some(policy) = parsed(policy) else { return true };
    // Tag policies and backup policies have no statements.
    let statements = policy.get("Statement").map(one_or_many).unwrap_or_default();
    statements.iter().any(|statement| !allows(statement) && !is_about_other_services(statement))
}

/// Returns a policy as a map, whether the template has it as a map or as JSON text.
fn parsed(policy: &Value) -> Option<Cow<'_, Value>> {
    let policy = match policy {
        // JSON has no literal control characters.
        Value::String(text) => {
            Cow::Owned(serde_json::from_str(&text.replace(UNKNOWN, r"\u0000")).ok()?)
        }
        other => Cow::Borrowed(other),
    };
    policy.is_object().then_some(policy)
}

fn allows(statement: &Value) -> bool {
    statement["Effect"] == "Allow"
}

fn trim_statement(statement: &mut Value, place: &Place) -> Result<Fate> {
    if missing::find(statement).is_none() {
        return Ok(Fate::Equivalent);
    }
    // Meridian never decides about another service, or about a resource that doesn't exist.
    let is_irrelevant = is_about_other_services(statement);
    for field in ["Resource", "NotResource"] {
        replace_arns(statement, field, place, |arn| is_irrelevant || is_foreign(arn));
    }
    if is_irrelevant && missing::find(&statement["Condition"]).is_some() && !allows(statement) {
        // Without its condition, the Deny covers every value that the condition could have had.
        statement.as_object_mut().map(|fields| fields.remove("Condition"));
    }
    let Some(needed) = missing::find(statement) else { return Ok(Fate::Equivalent) };
    if !allows(statement) {
        return Err(missing::error_for(needed).with_note(MAY_DENY));
    }
    // Fewer resources and fewer principals can only mean less access. In a condition or in one of
    // the negated fields, it could be the other way round.
    replace_arns(statement, "Resource", place, |_| true);
    let principals = statement.get_mut("Principal").and_then(Value::as_object_mut);
    for names in principals.into_iter().flat_map(|kinds| kinds.values_mut()) {
        if let Value::Array(names) = names
            && names.iter().any(|name| missing::find(name).is_none())
        {
            remove_items(names, |name| missing::find(name).is_some());
        }
    }
    Ok(if missing::find(statement).is_some() { Fate::Dropped } else { Fate::Narrowed })
}

/// Replaces the chosen ARNs that need a missing value with one that matches nothing.
fn replace_arns(
    statement: &mut Value,
    field: &str,
    place: &Place,
    is_chosen: impl Fn(&str) -> bool,
) {
    let arns = match statement.get_mut(field) {
        Some(Value::Array(arns)) => arns.as_mut_slice(),
        Some(arn) => std::slice::from_mut(arn),
        None => return,
    };
    for arn in arns {
        if arn.as_str().is_some_and(|arn| missing::is_in(arn) && is_chosen(arn)) {
            *arn = place.arn("skipped", "resource").into();
        }
    }
}

fn is_about_other_services(statement: &Value) -> bool {
    one_or_many(&statement["Action"]).iter().all(|action| {
        let service = action.as_str().and_then(|action| action.split_once(':'));
        !is_unknown(action) && service.is_some_and(|(service, _)| is_other_service(service))
    })
}

/// Returns whether an ARN can't name anything in Meridian, whatever its missing values are.
fn is_foreign(arn: &str) -> bool {
    match missing::known_start(arn).splitn(4, ':').collect::<Vec<_>>()[..] {
        ["arn", _, service, _] => is_other_service(service),
        _ => missing::names_skipped_resource(arn),
    }
}

fn is_other_service(name: &str) -> bool {
    let is_literal = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_literal && !OWN_SERVICES.iter().any(|own| own.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const QUEUE: &str = "{{resolve:resource:Queue}}";
    const FROM_SSM: &str = "{{resolve:ssm:/name}}";
    const NOTHING: &str = "arn:aws:skipped:us-east-1:111122223333:resource";

    /// Returns what is left of a statement, and whether it is listed.
    fn trimmed(statement: &Value) -> Result<(Value, bool)> {
        let place =
            Place::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap(), "s", "1");
        let mut policy = json!({"Statement": [{"Effect": "Allow"}, statement]});
        let mut text = policy.to_string().into();
        let paths = trim(&mut policy, &place);
        assert_eq!(trim(&mut text, &place), paths);
        assert!(paths.is_err() || text == policy);
        Ok((policy["Statement"][1].clone(), paths? == ["Statement/1"]))
    }

    fn statement(effect: &str, action: &str, field: &str, value: impl Into<Value>) -> Value {
        json!({"Effect": effect, "Action": action, field: value.into()})
    }

    #[test]
    fn what_meridian_never_decides_about_gets_a_placeholder() {
        let table = format!("arn:aws:dynamodb:*:*:table/{FROM_SSM}");
        for effect in ["Allow", "Deny"] {
            for field in ["Resource", "NotResource"] {
                for (action, arn) in [("*", QUEUE), ("*", &table), ("s3:*", FROM_SSM)] {
                    let expected = (statement(effect, action, field, NOTHING), false);
                    assert_eq!(trimmed(&statement(effect, action, field, arn)), Ok(expected));
                }
            }
        }
    }

    #[test]
    fn an_allow_is_narrowed_or_dropped_and_listed() {
        let allow = |field, value: Value| statement("Allow", "kms:*", field, value);
        for (given, left) in [
            (allow("Resource", json!([FROM_SSM, "*"])), allow("Resource", json!([NOTHING, "*"]))),
            (
                allow("Principal", json!({"AWS": [QUEUE, "a"]})),
                allow("Principal", json!({"AWS": ["a"]})),
            ),
            (allow("Principal", json!({"AWS": [QUEUE]})), Value::Null),
            (allow("NotResource", json!(["a", FROM_SSM])), Value::Null),
            (allow("NotPrincipal", json!({"AWS": [QUEUE, "a"]})), Value::Null),
            (allow("Condition", json!({"ArnNotLike": {"a:b": ["a", QUEUE]}})), Value::Null),
        ] {
            assert_eq!(trimmed(&given), Ok((left, true)), "{given}");
        }
    }

    #[test]
    fn a_deny_that_could_matter_is_refused() {
        for given in [
            statement("Deny", "kms:Decrypt", "Resource", FROM_SSM),
            statement("Deny", "K?S:*", "Resource", format!("arn:aws:kms:*:*:key/{QUEUE}")),
            statement("Deny", "*", "Resource", format!("arn:aws:{FROM_SSM}")),
            statement("Deny", "*", "Principal", json!({"AWS": [FROM_SSM, "a"]})),
            statement("Deny", "*", "Condition", json!({"ArnLike": {"a:b": QUEUE}})),
            statement("Deny", "*", "Condition", json!({"Null": {FROM_SSM: "true"}})),
            statement(FROM_SSM, "*", "Resource", "*"),
            json!({"Effect": "Deny", "NotAction": "s3:*", "Resource": FROM_SSM}),
            json!(FROM_SSM),
        ] {
            let error = trimmed(&given).unwrap_err();
            assert!(!error.is_unsupported() && error.to_string().ends_with(MAY_DENY), "{given}");
        }
    }
}
