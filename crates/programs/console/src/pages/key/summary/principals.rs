//! The principals that can use or administer a key, from its policy, its grants and simulations.

use std::collections::BTreeSet;

use meridian_model::{GrantConstraints, GrantListEntry, KeyUsageType, WireEnum};
use serde_json::Value;

use crate::client::iam::Evaluation;

/// The principal `*`, if a condition limits it to the account of the key.
pub(super) const ANYONE_IN_ACCOUNT: &str = "Anyone in this account";

const THROUGH_GRANT: &str = "grant";

/// Words for something that a principal may do, and the operations of which each suffices.
pub(super) type Ability = (&'static str, &'static [&'static str]);

const ADMINISTER: Ability = ("administer", &["PutKeyPolicy", "ScheduleKeyDeletion", "DisableKey"]);
const GRANT: Ability = ("grant", &["CreateGrant"]);

pub(super) const fn abilities(usage: KeyUsageType) -> &'static [Ability] {
    const ENCRYPT: &[&str] =
        &["Encrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "ReEncryptTo"];
    match usage {
        KeyUsageType::EncryptDecrypt => {
            &[("encrypt", ENCRYPT), ("decrypt", &["Decrypt", "ReEncryptFrom"]), GRANT, ADMINISTER]
        }
        KeyUsageType::SignVerify => {
            &[("sign", &["Sign"]), ("verify", &["Verify"]), GRANT, ADMINISTER]
        }
        KeyUsageType::GenerateVerifyMac => {
            &[("generate MACs", &["GenerateMac"]), ("verify", &["VerifyMac"]), GRANT, ADMINISTER]
        }
        KeyUsageType::KeyAgreement => {
            &[("derive secrets", &["DeriveSharedSecret"]), GRANT, ADMINISTER]
        }
        KeyUsageType::EncapsulateDecapsulate => &[
            ("encapsulate", &["Encapsulate"]),
            ("decapsulate", &["Decapsulate"]),
            GRANT,
            ADMINISTER,
        ],
    }
}

/// Returns the operations of some abilities.
pub(super) fn operations(abilities: &[Ability]) -> impl Iterator<Item = &'static str> {
    abilities.iter().flat_map(|(_, operations)| operations.iter().copied())
}

/// One way in which a principal has access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// An ARN, a service, `*` or [`ANYONE_IN_ACCOUNT`].
    pub(super) principal: String,
    pub(super) through: &'static str,
    pub(super) is_conditional: bool,
    pub(super) operations: BTreeSet<&'static str>,
}

/// Returns the items of a list, or a single value as one item.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        other => std::slice::from_ref(other),
    }
}

fn texts(value: &Value) -> impl Iterator<Item = &str> {
    items(value).iter().filter_map(Value::as_str)
}

/// Returns whether a pattern with `*` and `?` names an operation of KMS.
fn names(pattern: &str, operation: &str) -> bool {
    let action = format!("kms:{operation}").into_bytes();
    // The lengths of the beginnings of the action that the pattern matches so far.
    let mut ends = BTreeSet::from([0]);
    for byte in pattern.bytes() {
        let fits = |it: &u8| byte == b'?' || it.eq_ignore_ascii_case(&byte);
        ends = match (byte, ends.first()) {
            (_, None) => return false,
            (b'*', Some(first)) => (*first..=action.len()).collect(),
            _ => ends
                .iter()
                .filter(|end| action.get(**end).is_some_and(fits))
                .map(|it| it + 1)
                .collect(),
        };
    }
    ends.contains(&action.len())
}

/// Returns what the statements of a key policy allow, without regard to those that deny.
pub(super) fn of_policy(policy: &Value, account: &str, abilities: &[Ability]) -> Vec<Entry> {
    let mut entries = Vec::new();
    for statement in items(&policy["Statement"]).iter().filter(|it| it["Effect"] == "Allow") {
        let listed = |member, operation| texts(&statement[member]).any(|it| names(it, operation));
        let allows = |operation: &&'static str| match statement["NotAction"] {
            Value::Null => listed("Action", operation),
            _ => !listed("NotAction", operation),
        };
        let operations: BTreeSet<_> = operations(abilities).filter(allows).collect();
        let is_conditional = statement["Condition"].as_object().is_some_and(|it| !it.is_empty())
            || !statement["NotPrincipal"].is_null();
        entries.extend(principals(statement, account).into_iter().map(|principal| Entry {
            principal: principal.to_owned(),
            through: "key policy",
            is_conditional,
            operations: operations.clone(),
        }));
    }
    entries
}

fn principals<'a>(statement: &'a Value, account: &str) -> Vec<&'a str> {
    let named = match statement["Principal"].as_object() {
        Some(kinds) => kinds.values().flat_map(texts).collect(),
        None => vec!["*"],
    };
    let accounts = items(&statement["Condition"]["StringEquals"]["kms:CallerAccount"]);
    let is_limited = matches!(accounts, [only] if only == account);
    named
        .into_iter()
        .map(|it| if it == "*" && is_limited { ANYONE_IN_ACCOUNT } else { it })
        .collect()
}

pub(super) fn of_grant(grant: &GrantListEntry, abilities: &[Ability]) -> Option<Entry> {
    let grantee = grant.grantee_principal.as_ref().or(grant.grantee_service_principal.as_ref());
    let is_granted =
        |operation: &&str| grant.operations.iter().any(|granted| granted.as_str() == *operation);
    Some(Entry {
        principal: grantee?.to_owned(),
        through: THROUGH_GRANT,
        is_conditional: grant
            .constraints
            .as_ref()
            .is_some_and(|given| *given != GrantConstraints::default()),
        operations: operations(abilities).filter(is_granted).collect(),
    })
}

/// Corrects the entries of a principal with the results of its simulation: it removes what is
/// denied, and adds what they do not explain. A simulation has no context, so conditions stay.
pub(super) fn correct(
    entries: &mut Vec<Entry>,
    principal: &str,
    results: &[Evaluation],
    abilities: &[Ability],
) {
    for operation in operations(abilities) {
        let action = format!("kms:{operation}");
        let Some(result) = results.iter().find(|result| result.eval_action_name == action) else {
            continue;
        };
        let is_allowed = result.eval_decision == "allowed";
        let mut is_explained = false;
        for entry in entries.iter_mut().filter(|it| it.principal == principal) {
            is_explained |= entry.operations.contains(operation);
            if !is_allowed && !entry.is_conditional {
                entry.operations.remove(operation);
            }
        }
        if is_allowed && !is_explained {
            let mut matched = result.matched_statements.iter();
            let is_of_iam = matched.any(|statement| statement.source_policy_type == "IAM Policy");
            entries.push(Entry {
                principal: principal.to_owned(),
                through: if is_of_iam { "IAM policy" } else { "key policy" },
                is_conditional: false,
                operations: BTreeSet::from([operation]),
            });
        }
    }
}

/// Returns one entry for each principal and way, without the empty ones.
pub(super) fn merged(mut entries: Vec<Entry>) -> Vec<Entry> {
    let way = |it: &Entry| (it.principal.clone(), it.through, it.is_conditional);
    entries.retain(|it| !it.operations.is_empty());
    entries.sort_by_cached_key(way);
    entries.dedup_by(|later, kept| {
        let is_same = way(later) == way(kept);
        kept.operations.extend(later.operations.iter().filter(|_| is_same));
        is_same
    });
    entries
}

/// Returns the abilities of an entry, such as `Encrypt, decrypt`.
pub(super) fn words(entry: &Entry, abilities: &[Ability]) -> String {
    if operations(abilities).all(|it| entry.operations.contains(it)) {
        return "Everything".to_owned();
    }
    let has = |(_, needed): &&Ability| needed.iter().any(|it| entry.operations.contains(it));
    let text = abilities.iter().filter(has).map(|it| it.0).collect::<Vec<_>>().join(", ");
    let mut letters = text.chars();
    letters.next().map(|it| it.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

#[cfg(test)]
mod tests {
    use meridian_model::GrantOperation;
    use serde_json::json;

    use super::*;
    use crate::client::parsed;

    const ABILITIES: &[Ability] = abilities(KeyUsageType::SignVerify);

    fn rows(entries: Vec<Entry>) -> Vec<String> {
        let row =
            |it: &Entry| format!("{}: {}; {}", it.principal, words(it, ABILITIES), it.through);
        merged(entries).iter().map(row).collect()
    }

    #[test]
    fn patterns_name_operations() {
        for pattern in ["*", "kms:*", "KMS:sign", "kms:S?g*", "*:*n"] {
            assert!(names(pattern, "Sign"), "{pattern}");
        }
        for pattern in ["", "kms:Sig", "kms:Sign?", "s3:*", "*x*"] {
            assert!(!names(pattern, "Sign"), "{pattern}");
        }
    }

    #[test]
    fn statements_give_entries() {
        let own = json!({"StringEquals": {"kms:CallerAccount": "1"}});
        let policy = json!({"Statement": [
            {"Effect": "Allow", "Principal": "*", "Action": "kms:Verify"},
            {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "kms:*", "Condition": own},
            {"Effect": "Allow", "Principal": {"AWS": ["a"]}, "NotAction": ["kms:Sign"]},
            {"Effect": "Allow", "Principal": {"AWS": "b"}, "Action": "kms:List*"},
            {"Effect": "Deny", "Principal": {"AWS": "c"}, "Action": "kms:*"},
        ]});
        let expected = [
            "*: Verify; key policy",
            "Anyone in this account: Everything; key policy",
            "a: Verify, grant, administer; key policy",
        ];
        assert_eq!(rows(of_policy(&policy, "1", ABILITIES)), expected);
    }

    #[test]
    fn a_simulation_removes_what_is_denied_and_adds_what_iam_allows() {
        let grant = GrantListEntry {
            grantee_principal: Some("a".into()),
            operations: vec![GrantOperation::Sign, GrantOperation::Verify],
            ..GrantListEntry::default()
        };
        let mut entries = Vec::from_iter(of_grant(&grant, ABILITIES));
        let by_iam = json!([{"SourcePolicyType": "IAM Policy"}]);
        let results = [
            json!({"EvalActionName": "kms:Sign", "EvalDecision": "explicitDeny"}),
            json!({"EvalActionName": "kms:Verify", "EvalDecision": "allowed"}),
            json!({
                "EvalActionName": "kms:DisableKey",
                "EvalDecision": "allowed",
                "MatchedStatements": by_iam,
            }),
        ];
        correct(&mut entries, "a", &results.map(parsed), ABILITIES);
        assert_eq!(rows(entries), ["a: Administer; IAM policy", "a: Verify; grant"]);
    }
}
