//! The parts of a valid policy that can never take effect, such as a misspelled action.

use std::sync::LazyLock;

use meridian_aws_protocol::query;
use meridian_aws_protocol::sigv4::Service;
use meridian_model::{ErrorCode, ServiceError};
use meridian_policy::{Policy, PolicyKind, action, mistakes};
use meridian_state::tables::identities::IdentityTable;
use serde_json::{Value, json};

use crate::admin::invalid;
use crate::authorization::conditions::table::{self, Sources, Supply};

/// The actions of IAM and STS. It is no mistake to name one that Meridian doesn't support.
static IDENTITY_ACTIONS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let of_service = |service: Service| {
        query::actions(service).into_keys().map(move |name| format!("{service}:{name}"))
    };
    let operations = [Service::Iam, Service::Sts].into_iter().flat_map(of_service);
    operations
        .chain(table::actions().iter().filter(|name| is_of_identities(name)).cloned())
        .collect()
});

/// Refuses a service control policy that would limit less than it seems to, however the cluster
/// changes later.
pub(super) fn check_control_policy(
    identities: &IdentityTable,
    document: &str,
) -> Result<(), ServiceError> {
    let policy = match Policy::parse(document, PolicyKind::Managed) {
        Ok(policy) => policy,
        Err(error) if error.code == ErrorCode::LimitExceeded => return Err(error),
        Err(error) => {
            let mistake = mistakes::find(document);
            return Err(mistake.map_or(error, |mistake| not_attached(&[mistake])));
        }
    };
    let mut found = unknown_actions(document);
    let keys = keys_without_value(identities, &policy, document);
    found.extend(keys.into_iter().filter(|(supply, _)| is_mistake(*supply)).map(|(_, text)| text));
    if found.is_empty() && denies_only_other_services(document) {
        found.push("it denies only actions of services that Meridian doesn't have".to_owned());
    }
    if found.is_empty() { Ok(()) } else { Err(not_attached(&found)) }
}

fn not_attached(reasons: &[String]) -> ServiceError {
    invalid(format!("The policy wasn't attached: {}.", reasons.join("; ")))
}

/// Returns the reasons why an attached service control policy may limit less than it seems to.
pub(super) fn warnings(identities: &IdentityTable, document: &str) -> Vec<String> {
    let policy = Policy::parse_stored(document, PolicyKind::Identity);
    let keys = keys_without_value(identities, &policy, document);
    let of_keys = keys.into_iter().map(|(_, warning)| warning);
    unknown_actions(document).into_iter().chain(of_keys).collect()
}

/// Returns a sentence for each action of KMS, IAM or STS that doesn't exist. Policies are often
/// shared with AWS, so they may name any action of another service.
pub(super) fn unknown_actions(document: &str) -> Vec<String> {
    let is_unknown = |pattern: &String| {
        let lower = pattern.to_ascii_lowercase();
        lower.starts_with("kms:")
            || (is_of_identities(&lower) && !matches_any(&json!(pattern), &IDENTITY_ACTIONS))
    };
    let unknown: Vec<_> = action::unknown_in(document).into_iter().filter(is_unknown).collect();
    if unknown.is_empty() {
        return Vec::new();
    }
    let document: Value = serde_json::from_str(document).unwrap_or_default();
    let mut sentences = Vec::new();
    for (index, statement) in mistakes::statements(&document).iter().enumerate() {
        let field = if statement.get("NotAction").is_some() { "NotAction" } else { "Action" };
        let named = &statement[field];
        let named = named.as_array().map_or(std::slice::from_ref(named), Vec::as_slice);
        for pattern in unknown.iter().filter(|pattern| named.iter().any(|name| name == *pattern)) {
            let place = mistakes::place(&document, index, field);
            sentences.push(format!("{place}: {} matches no action", pattern.escape_debug()));
        }
    }
    sentences
}

fn is_of_identities(action: &str) -> bool {
    action.starts_with("iam:") || action.starts_with("sts:")
}

/// Returns whether `patterns`, the value of an `Action` element, include one of the actions.
fn matches_any(patterns: &Value, actions: &[String]) -> bool {
    let statement = json!({"Effect": "Allow", "Action": patterns, "Resource": "*"});
    let document = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
    let policy = Policy::parse_stored(&document, PolicyKind::Identity);
    actions.iter().any(|action| policy.could_allow(action))
}

/// This also finds a misspelled service. An Allow for another service does have an effect: in an
/// allow list, it leaves out everything here.
fn denies_only_other_services(document: &str) -> bool {
    let document: Value = serde_json::from_str(document).unwrap_or_default();
    mistakes::statements(&document).iter().all(|statement| {
        let patterns = statement.get("Action").filter(|_| statement["Effect"] == "Deny");
        patterns.is_some_and(|patterns| !matches_any(patterns, table::actions()))
    })
}

fn keys_without_value(
    identities: &IdentityTable,
    policy: &Policy,
    document: &str,
) -> Vec<(Supply, String)> {
    let sources = Sources::of(identities);
    let document: Value = serde_json::from_str(document).unwrap_or_default();
    let keys = policy.key_uses().filter_map(|used| {
        let supply = table::supply(&used, PolicyKind::Identity, &sources);
        let problem = supply.problem()?;
        let key = used.key.to_string();
        let statement = mistakes::statements(&document).get(used.index)?;
        // A key can also be a variable in a resource.
        let condition = statement["Condition"].to_string().to_lowercase();
        let field = if condition.contains(&key.to_lowercase()) { "Condition" } else { "Resource" };
        let place = mistakes::place(&document, used.index, field);
        Some((supply, format!("{place}: {} {problem}", key.escape_debug())))
    });
    keys.collect()
}

const fn is_mistake(supply: Supply) -> bool {
    match supply {
        Supply::UnknownKey | Supply::OtherActions => true,
        // Providers and organizations can be added later, and a Deny without MFA does apply.
        Supply::UnknownProvider
        | Supply::NoOrganization
        | Supply::NeverTrue
        | Supply::Usual
        | Supply::New => false,
    }
}
