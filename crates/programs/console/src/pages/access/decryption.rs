//! The IAM policies that allow decryption with all keys of the Region.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::client::Failure;
use crate::client::iam::{self, Document, Entity, Identity, ManagedPolicy};
use crate::context::RequestContext;

/// A pattern that matches both of these IDs is taken to match all.
const SAMPLE_IDS: [&str; 2] =
    ["01234567-89ab-cdef-0123-456789abcdef", "fedcba98-7654-3210-fedc-ba9876543210"];

/// A policy that allows decryption with all keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Broad {
    pub(super) name: String,
    pub(super) is_inline: bool,
    /// True if each such statement has a condition, or excepts some resources.
    pub(super) is_limited: bool,
    /// The users, groups and roles that have it.
    pub(super) holders: Vec<(Entity, String)>,
}

/// Returns the policies, and whether the account has more identities than were read.
pub(super) async fn load(context: &RequestContext) -> Result<(Vec<Broad>, bool), Failure> {
    let caller = context.caller()?;
    let partition = caller.arn.split(':').nth(1).unwrap_or_default();
    let prefix = format!("arn:{partition}:kms:{}:{}:key/", context.region(), caller.account);
    let read = |entity: Entity| context.read_all(move |marker| entity.details(marker.as_deref()));
    let (users, groups, roles, managed) = tokio::try_join!(
        read(Entity::User),
        read(Entity::Group),
        read(Entity::Role),
        context.read_all(|marker| iam::managed_policies(marker.as_deref()))
    )?;
    let is_partial =
        users.is_partial || groups.is_partial || roles.is_partial || managed.is_partial;
    let kinds = [(Entity::User, &users), (Entity::Group, &groups), (Entity::Role, &roles)];
    let all = kinds.into_iter().flat_map(|(kind, it)| it.items.iter().map(move |it| (kind, it)));
    Ok((broad(all, &managed.items, &SAMPLE_IDS.map(|id| format!("{prefix}{id}"))), is_partial))
}

/// Returns the items of a list, or the only item that stands for a list.
fn items(value: &Value) -> &[Value] {
    if value.is_null() {
        return &[];
    }
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn broad<'a>(
    identities: impl Iterator<Item = (Entity, &'a Identity)>,
    managed: &[ManagedPolicy],
    keys: &[String],
) -> Vec<Broad> {
    let judge = |name: &str, document: &Document, is_inline| {
        let is_limited = breadth(&serde_json::from_str(&document.text()).ok()?, keys)?;
        Some(Broad { name: name.to_owned(), is_inline, is_limited, holders: Vec::new() })
    };
    let by_arn = managed.iter().filter_map(|policy| {
        let current =
            policy.policy_version_list.iter().find(|version| version.is_default_version)?;
        Some((policy.arn.as_str(), judge(&policy.policy_name, &current.document, false)?))
    });
    let mut by_arn: BTreeMap<&str, Broad> = by_arn.collect();
    let mut found = Vec::new();
    for (kind, identity) in identities {
        let holder = (kind, identity.name.clone());
        for policy in &identity.inline_policies {
            let broad = judge(&policy.policy_name, &policy.policy_document, true);
            found.extend(broad.map(|broad| Broad { holders: vec![holder.clone()], ..broad }));
        }
        for attached in &identity.attached_managed_policies {
            if let Some(policy) = by_arn.get_mut(attached.policy_arn.as_str()) {
                policy.holders.push(holder.clone());
            }
        }
    }
    found.extend(by_arn.into_values().filter(|it| !it.holders.is_empty()));
    found.sort_by_key(|it| (it.is_limited, it.is_inline));
    found
}

/// Returns whether the permission to decrypt with all `keys` is limited; `None` if there is none.
fn breadth(policy: &Value, keys: &[String]) -> Option<bool> {
    let covers = |statement: &Value, element: &str, text: &str| {
        let matches = |patterns: &Value| {
            let mut patterns = items(patterns).iter().filter_map(Value::as_str);
            patterns.any(|pattern| is_match(&pattern.to_lowercase(), text))
        };
        match statement.get(format!("Not{element}")) {
            Some(excepted) => !matches(excepted),
            None => matches(&statement[element]),
        }
    };
    let is_broad = |it: &&Value| {
        it["Effect"] == "Allow"
            && covers(it, "Action", "kms:decrypt")
            && keys.iter().all(|key| covers(it, "Resource", key))
    };
    let is_limited = |it: &Value| {
        it["Condition"].as_object().is_some_and(|all| !all.is_empty())
            || it.get("NotResource").is_some()
    };
    items(&policy["Statement"]).iter().filter(is_broad).map(is_limited).min()
}

/// Returns whether a text matches a pattern with `*` and `?`.
fn is_match(pattern: &str, text: &str) -> bool {
    let [mut pattern, mut text] = [pattern, text].map(str::as_bytes);
    // Where to continue if the last `*` has to take one more byte.
    let mut retry = None;
    while let [next, rest @ ..] = text {
        (pattern, text) = match (pattern, retry) {
            ([b'*', after @ ..], _) => {
                retry = Some((pattern, rest));
                (after, text)
            }
            ([wanted, after @ ..], _) if wanted == next || *wanted == b'?' => (after, rest),
            (_, Some(positions)) => positions,
            (_, None) => return false,
        };
    }
    pattern.iter().all(|wanted| *wanted == b'*')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn breadth_of(mut statement: Value) -> Option<bool> {
        let keys = SAMPLE_IDS.map(|id| format!("arn:aws:kms:us-east-1:111122223333:key/{id}"));
        statement["Effect"] = "Allow".into();
        breadth(&json!({"Statement": statement}), &keys)
    }

    #[test]
    fn wildcards_and_exceptions_can_allow_decryption_with_all_keys() {
        for statement in [
            json!({"Action": "*", "Resource": "*"}),
            json!({"Action": ["s3:*", "KMS:De?ry*"], "Resource": "arn:aws:kms:*:*:key/*"}),
            json!({"NotAction": "iam:*", "Resource": "*", "Condition": {}}),
        ] {
            assert_eq!(breadth_of(statement), Some(false));
        }
        assert_eq!(breadth_of(json!({"Action": "kms:*", "NotResource": "other"})), Some(true));
        let condition = json!({"Bool": {"aws:SecureTransport": true}});
        let statement = json!({"Action": "kms:*", "Resource": "*", "Condition": condition});
        assert_eq!(breadth_of(statement), Some(true));
    }

    #[test]
    fn other_actions_and_some_keys_are_no_finding() {
        for statement in [
            json!({"Action": "kms:Describe*", "Resource": "*"}),
            json!({"NotAction": "kms:*", "Resource": "*"}),
            json!({"Action": "*", "Resource": "arn:aws:kms:*:*:key/0*"}),
            json!({"Action": "*", "Resource": "arn:aws:kms:*:*:alias/*"}),
            json!({"Action": "*"}),
        ] {
            assert_eq!(breadth_of(statement), None);
        }
    }
}
