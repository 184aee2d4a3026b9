//! The table of actions and their condition keys, which is in `table.json`, and the search for keys
//! that never have a value.
//!
//! `tests/python/iam/test_condition_keys.py` compares the table with the Service Authorization
//! Reference of AWS, and with the decisions of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use meridian_aws_protocol::documents::Description;
use meridian_aws_protocol::query;
use meridian_aws_protocol::sigv4::{MonitoringService, Service};
use meridian_monitoring::operations::OPERATIONS;
use meridian_policy::{ContextKey, KeyUse, PolicyKind, action};
use meridian_state::tables::identities::IdentityTable;
use serde::Deserialize;

/// Keys that can have a value for each of the actions. An action can end with `*`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    keys: Vec<String>,
    actions: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
    /// True if the keys had no value for these actions in version 0.2.0.
    #[serde(default)]
    new: bool,
}

/// The actions for which a key can have a value.
#[derive(Default)]
struct Actions {
    all: BTreeSet<&'static str>,
    new: BTreeSet<&'static str>,
}

/// The state of a condition key in one statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Supply {
    /// It can have a value, or the statement is only about other services.
    Usual,
    /// It has a value for an action for which it had none in version 0.2.0.
    New,
    /// No action has it: it is misspelled, or about something that does not exist here.
    UnknownKey,
    /// Only other actions have it, or only other kinds of policies.
    OtherActions,
    /// It is a claim, but no account has its provider.
    UnknownProvider,
    /// It is about organizations, and there are none.
    NoOrganization,
    /// The statement depends on whether the caller has used MFA, which nobody can.
    NeverTrue,
}

/// Permissions that are not the name of an AWS operation.
const OTHER_PERMISSIONS: [&str; 4] =
    ["meridian:DescribeCluster", "iam:PassRole", "sts:SetSourceIdentity", "sts:TagSession"];

/// Actions of KMS that use no existing key, except those of key stores.
const WITHOUT_KEY: [&str; 5] = [
    "kms:CreateKey",
    "kms:GenerateRandom",
    "kms:ListAliases",
    "kms:ListKeys",
    "kms:ListRetirableGrants",
];
/// Stands for the URL of a provider in the table.
const PROVIDER: &str = "<provider>";

static ACTIONS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let of_service = |service: Service| {
        let supported = query::actions(service).into_iter().filter(|(_, is_there)| *is_there);
        supported.map(move |(name, _)| format!("{service}:{name}"))
    };
    let of_kms = action::NAMES.iter().map(|name| format!("kms:{name}"));
    let of_identities = [Service::Iam, Service::Sts].into_iter().flat_map(of_service);
    // The console's operations need the permissions of the AWS operations that they stand for.
    let of_monitoring = OPERATIONS
        .iter()
        .filter(|operation| operation.service != MonitoringService::Meridian)
        .map(|operation| {
            format!("{}:{}", Description::of(operation.service).action_prefix, operation.name)
        });
    of_kms
        .chain(of_identities)
        .chain(of_monitoring)
        .chain(OTHER_PERMISSIONS.map(str::to_owned))
        .collect()
});

/// Returns the actions that policies decide about.
pub(crate) fn actions() -> &'static [String] {
    &ACTIONS
}

static BY_KEY: LazyLock<BTreeMap<String, Actions>> = LazyLock::new(|| {
    let mut by_key: BTreeMap<String, Actions> = BTreeMap::new();
    for row in rows() {
        let is_in_row = |it: &&str| includes(&row.actions, it) && !includes(&row.except, it);
        let actions: Vec<&str> = ACTIONS.iter().map(String::as_str).filter(is_in_row).collect();
        for key in &row.keys {
            let key = ContextKey::parse(key).expect("a test parses the table");
            let entry = by_key.entry(table_name(&key)).or_default();
            entry.all.extend(&actions);
            entry.new.extend(actions.iter().filter(|_| row.new));
        }
    }
    by_key
});

fn rows() -> Vec<Row> {
    serde_json::from_str(include_str!("table.json")).expect("a test parses the table")
}

fn includes(patterns: &[String], action: &str) -> bool {
    patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => action.starts_with(prefix),
        None => pattern == action,
    })
}

/// Returns the name of a key without the parts that the author of a policy chooses: the name of a
/// tag, or the URL of a provider.
fn table_name(key: &ContextKey) -> String {
    let lower = key.as_str().to_ascii_lowercase();
    match lower.split_once(':') {
        Some(("kms", name)) if is_unknown_measurement(name) => lower,
        Some(("aws" | "iam" | "kms" | "sts", _)) if key.attribute().is_some() => {
            format!("{}/*", key.name())
        }
        Some(("aws" | "iam" | "kms" | "sts", _)) | None => lower,
        Some(_) => format!("{PROVIDER}:{}", lower.rsplit(':').next().unwrap_or_default()),
    }
}

/// `*` is the form in the table.
fn is_unknown_measurement(name: &str) -> bool {
    name.strip_prefix("recipientattestation:").is_some_and(|measurement| {
        let index = measurement.trim_start_matches("nitrotpm").strip_prefix("pcr");
        !matches!(measurement, "imagesha384" | "*")
            && index.is_none_or(|index| index.parse::<u8>().is_err())
    })
}

fn has_unknown_provider(key: &ContextKey, providers: &[&str]) -> bool {
    let url = key.as_str().rsplit_once(':').map_or("", |(url, _)| url);
    table_name(key).starts_with(PROVIDER)
        && !providers.iter().any(|it| it.eq_ignore_ascii_case(url))
}

/// Returns whether `key` can have a value for `action`, such as `kms:Decrypt`.
pub(crate) fn has_key(action: &str, key: &ContextKey) -> bool {
    BY_KEY.get(&table_name(key)).is_some_and(|actions| actions.all.contains(action))
}

/// What some keys need in order to have a value.
#[derive(Debug, Default)]
pub(crate) struct Sources<'a> {
    /// The URLs of all OpenID Connect providers.
    providers: Vec<&'a str>,
    has_organizations: bool,
}

impl<'a> Sources<'a> {
    pub(crate) fn of(identities: &'a IdentityTable) -> Self {
        let providers = identities.oidc_provider_urls();
        Self { providers, has_organizations: identities.has_organizations() }
    }
}

fn is_about_organization(key: &ContextKey) -> bool {
    key.name().ends_with("orgid") || key.name().ends_with("orgpaths")
}

/// Returns the state of a key in a statement of a policy of this kind.
pub(crate) fn supply(key_use: &KeyUse<'_>, kind: PolicyKind, sources: &Sources<'_>) -> Supply {
    let applies = |action: &str| decides_about(kind, action) && key_use.is_about(action);
    let known = BY_KEY.get(&table_name(key_use.key));
    let is_hidden = kind == PolicyKind::Key && key_use.key.is_hidden_from_key_policies();
    match known.filter(|_| !is_hidden) {
        _ if !ACTIONS.iter().any(|it| applies(it)) => Supply::Usual,
        Some(_) if has_unknown_provider(key_use.key, &sources.providers) => Supply::UnknownProvider,
        Some(_) if !sources.has_organizations && is_about_organization(key_use.key) => {
            Supply::NoOrganization
        }
        Some(_) if depends_on_mfa(key_use) => Supply::NeverTrue,
        Some(actions) if actions.new.iter().any(|it| applies(it)) => Supply::New,
        Some(actions) if actions.all.iter().any(|it| applies(it)) => Supply::Usual,
        _ if known.is_some() => Supply::OtherActions,
        _ => Supply::UnknownKey,
    }
}

fn depends_on_mfa(key_use: &KeyUse<'_>) -> bool {
    key_use.key.name() == "aws:multifactorauthpresent"
        && key_use.accepts("true") != key_use.accepts("false")
}

fn decides_about(kind: PolicyKind, action: &str) -> bool {
    match kind {
        PolicyKind::Key => action.starts_with("kms:") && !is_without_key(action),
        PolicyKind::Trust => action.starts_with("sts:") && !action.starts_with("sts:Get"),
        PolicyKind::Identity | PolicyKind::Managed | PolicyKind::Endpoint | PolicyKind::Session => {
            true
        }
    }
}

fn is_without_key(action: &str) -> bool {
    WITHOUT_KEY.contains(&action) || action.contains("CustomKeyStore")
}

impl Supply {
    /// Returns the reason why the key never has a value, if that is so.
    pub(crate) const fn problem(self) -> Option<&'static str> {
        match self {
            Self::Usual | Self::New => None,
            Self::UnknownKey => Some("never has a value; it is misspelled or unsupported"),
            Self::NeverTrue => Some("is never true, because Meridian has no MFA devices"),
            Self::OtherActions => Some("never has a value in this statement"),
            Self::UnknownProvider => Some("has no value, because no account has this provider"),
            Self::NoOrganization => {
                Some("has no value, because no account belongs to an organization")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_policy::Policy;

    use super::*;

    #[test]
    fn the_table_names_only_actions_that_exist() {
        for row in rows() {
            for pattern in row.actions.iter().chain(&row.except) {
                let pattern = std::slice::from_ref(pattern);
                assert!(ACTIONS.iter().any(|it| includes(pattern, it)), "{pattern:?}");
            }
        }
    }

    #[test]
    fn keys_without_a_value_are_found() {
        use PolicyKind::{Identity, Key};
        let sources = Sources { providers: vec!["issuer.example/1"], has_organizations: false };
        for (kind, action, key, expected) in [
            (Key, "kms:*", "kms:viaservice", Supply::Usual),
            (Identity, "kms:*", "kms:viaservice", Supply::New),
            (Key, "kms:Decrypt", "kms:EncryptionContext:a:b", Supply::Usual),
            (Key, "kms:*", "kms:EncryptionContext", Supply::UnknownKey),
            (Key, "kms:*", "kms:ViaServce", Supply::UnknownKey),
            (Key, "kms:*", "kmss:ViaService", Supply::UnknownKey),
            (Key, "kms:*", "aws:PrincipalOrgID", Supply::NoOrganization),
            (Key, "kms:Encrypt", "kms:SigningAlgorithm", Supply::OtherActions),
            (Key, "*", "sts:ExternalId", Supply::OtherActions),
            (Key, "kms:*", "aws:ResourceTag/a", Supply::OtherActions),
            (Key, "kms:Disable*", "kms:TrailingDaysWithoutKeyUsage", Supply::New),
            (Key, "kms:Sign", "issuer.example/1:sub", Supply::New),
            (Key, "kms:Sign", "issuer.exampel/1:sub", Supply::UnknownProvider),
            (Key, "kms:*", "kms:RecipientAttestation:NitroTPMPCR4", Supply::Usual),
            (Key, "kms:*", "kms:RecipientAttestation:ImageSha384", Supply::Usual),
            (Key, "kms:*", "kms:RecipientAttestation:ImageSha348", Supply::UnknownKey),
            (Identity, "kms:Sign", "aws:ResourceTag/a", Supply::Usual),
            (Identity, "kms:*", "aws:ResourceAccount", Supply::Usual),
            (Identity, "sts:*", "aws:ResourceAccount", Supply::New),
            (Identity, "sns:Subscribe", "sns:Endpoint", Supply::UnknownKey),
            (Identity, "cloudwatch:*", "cloudwatch:namespace", Supply::UnknownKey),
            (Identity, "cloudwatch:GetMetricData", "aws:ResourceTag/a", Supply::OtherActions),
            (Identity, "events:PutRule", "aws:RequestTag/a", Supply::Usual),
            (Identity, "s3:*", "s3:prefix", Supply::Usual),
        ] {
            let principal = if kind == Key { r#""Principal":"*","# } else { "" };
            let document = format!(
                r#"{{"Statement":{{"Effect":"Deny",{principal}"Action":"{action}","Resource":"*",
                "Condition":{{"Null":{{"{key}":"false"}}}}}}}}"#
            );
            let policy = Policy::parse_stored(&document, kind);
            let found: Vec<_> = policy.key_uses().map(|it| supply(&it, kind, &sources)).collect();
            assert_eq!(found, [expected], "{action} {key}");
        }
    }

    #[test]
    fn conditions_that_ask_for_mfa_are_found() {
        for (effect, operator, value, expected) in [
            ("Allow", "Bool", true, Supply::NeverTrue),
            ("Deny", "BoolIfExists", false, Supply::NeverTrue),
            ("Deny", "Null", true, Supply::Usual),
        ] {
            let document = serde_json::json!({"Statement": {
                "Effect": effect, "Action": "kms:*", "Resource": "*",
                "Condition": {operator: {"aws:MultiFactorAuthPresent": value}},
            }});
            let policy = Policy::parse_stored(&document.to_string(), PolicyKind::Identity);
            let key_use = policy.key_uses().next().unwrap();
            let found = supply(&key_use, PolicyKind::Identity, &Sources::default());
            assert_eq!(found, expected, "{operator}");
        }
    }
}
