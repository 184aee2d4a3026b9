//! Topic policies. Identity policies decide who may use a topic, so the only statement with an
//! effect is a `Deny` for requests without TLS. Any other `Deny` is refused.

use meridian_aws_protocol::sigv4::MonitoringService;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::monitoring::{Body, Definition, Kind};
use serde_json::{Value, json};

use crate::Result;
use crate::input::invalid;
use crate::operations::{Context, OPERATIONS};

/// Actions that AWS accepts in a topic policy, and that Meridian has no operation for.
const ONLY_IN_AWS: [&str; 5] = [
    "AddPermission",
    "RemovePermission",
    "Receive",
    "GetDataProtectionPolicy",
    "PutDataProtectionPolicy",
];

/// Refuses a policy that somebody would rely on in vain, or that its author couldn't change again.
pub(super) fn check(context: &Context<'_>, topic: &str, text: &str) -> Result<()> {
    let refusal = |reason| invalid(format!("Invalid parameter: Policy Error: {reason}"));
    let actions = actions_needing_tls(text, &context.arn(Kind::Topic, topic)).map_err(refusal)?;
    if !actions.iter().all(|pattern| matches_an_action(pattern)) {
        return Err(refusal("a Deny names an action that SNS doesn't have. Check its spelling."));
    }
    if !context.is_secure && includes(&actions, "SetTopicAttributes") {
        return Err(refusal("it would lock you out, because this request doesn't use TLS."));
    }
    Ok(())
}

/// Applies the policy of a resource, if that is a topic with a policy.
pub(crate) fn enforce(context: &Context<'_>, row: &Definition) -> Result<()> {
    let Body::Topic(attributes) = &row.body else { return Ok(()) };
    let Some(policy) = attributes.get("Policy").filter(|_| !context.is_secure) else {
        return Ok(());
    };
    let arn = context.arn(Kind::Topic, &row.name);
    let action = context.operation.name;
    if !includes(&actions_needing_tls(policy, &arn).unwrap_or_default(), action) {
        return Ok(());
    }
    let message = format!(
        "User: {} is not authorized to perform: sns:{action} on resource: {arn} with an explicit \
         deny in a resource-based policy, which requires TLS",
        context.principal
    );
    Err(ServiceError::new(ErrorCode::AccessDenied, message))
}

fn matches_an_action(pattern: &str) -> bool {
    let own = OPERATIONS.iter().filter(|operation| operation.service == MonitoringService::Sns);
    own.map(|operation| operation.name).chain(ONLY_IN_AWS).any(|name| matches(pattern, name))
}

fn includes(patterns: &[String], operation: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, operation))
}

fn matches(pattern: &str, operation: &str) -> bool {
    let action = format!("sns:{operation}").to_ascii_lowercase();
    pattern.strip_suffix('*').map_or(pattern == action, |start| action.starts_with(start))
}

/// Returns the action patterns of all `Deny` statements, in lower case.
fn actions_needing_tls(text: &str, arn: &str) -> std::result::Result<Vec<String>, &'static str> {
    let policy: Value = serde_json::from_str(text).unwrap_or_default();
    let statements = &policy["Statement"];
    if !statements.is_array() && !statements.is_object() {
        return Err("it must be JSON with a Statement.");
    }
    let denials = items(statements).iter().filter(|statement| statement["Effect"] != "Allow");
    let actions: Option<Vec<_>> =
        denials.map(|statement| denied_without_tls(statement, arn)).collect();
    actions.map(|lists| lists.concat()).ok_or(
        "the only Deny that Meridian evaluates in a topic policy is one for all principals on this \
         topic when aws:SecureTransport is false. Put any other Deny into an identity-based \
         policy.",
    )
}

fn denied_without_tls(statement: &Value, arn: &str) -> Option<Vec<String>> {
    let (operator, keys) = only_field(&statement["Condition"])?;
    let (key, values) = only_field(keys)?;
    let is_false = |value: &Value| {
        *value == false || value.as_str().is_some_and(|text| text.eq_ignore_ascii_case("false"))
    };
    let is_understood = statement["Effect"] == "Deny"
        && [json!("*"), json!({"AWS": "*"}), json!({"AWS": ["*"]})]
            .contains(&statement["Principal"])
        && items(&statement["Resource"]).iter().any(|resource| resource == "*" || resource == arn)
        && matches!(operator, "Bool" | "BoolIfExists")
        && key.eq_ignore_ascii_case("aws:SecureTransport")
        && matches!(items(values), [value] if is_false(value));
    is_understood.then_some(())?;
    let is_simple = |text: &&str| !text.strip_suffix('*').unwrap_or(text).contains(['*', '?']);
    let pattern = |action: &Value| action.as_str().filter(is_simple).map(str::to_ascii_lowercase);
    items(&statement["Action"]).iter().map(pattern).collect()
}

/// Policies may have a single value in the place of a list.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn only_field(value: &Value) -> Option<(&str, &Value)> {
    let (name, content) = value.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    Some((name, content))
}
