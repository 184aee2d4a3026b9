//! AWS managed keys: the services that have one, with its description and its key policy.
//!
//! Such a policy allows the principals of an account to use the key only through the service, and
//! to read its properties. It allows nobody to change the key or the policy.
//!
//! Sources: the user guides of the services, and policies that the fakecloud project has recorded
//! (<https://github.com/faiscadev/fakecloud>, `crates/fakecloud-kms/tests/fixtures`). Those of
//! `fsx`, `workmail` and `workspaces` follow the same pattern.

mod services;

use meridian_model::{AccountId, AliasName, Partition, Region};

use self::services::{KEYS, PREDEFINED};

/// Prefix of the aliases of AWS managed keys.
const ALIAS_PREFIX: &str = "alias/aws/";

/// The AWS managed key of a service.
#[derive(Debug)]
pub struct ManagedKey {
    /// The alias without its prefix.
    name: &'static str,
    /// The data in the description of the key.
    data: &'static str,
    /// The ID of the key policy.
    policy_id: &'static str,
    statements: &'static [Statement],
}

/// Statement of a key policy. Texts can contain `{partition}`, `{region}` and `{account}`.
#[derive(Debug)]
struct Statement {
    sid: &'static str,
    effect: &'static str,
    principal: Member,
    actions: &'static [&'static str],
    /// Operators, each with condition keys and their values.
    conditions: &'static [(&'static str, &'static [Member])],
}

/// Name and values of a member. One value is written as a text, several as a list.
type Member = (&'static str, &'static [&'static str]);

impl ManagedKey {
    /// Returns the key that belongs to an alias; `None` if no service has this alias.
    #[must_use]
    pub fn of_alias(alias: &str) -> Option<&'static Self> {
        let name = alias.strip_prefix(ALIAS_PREFIX)?;
        KEYS.iter().find(|key| key.name == name)
    }

    /// Returns the keys whose aliases every account has before it uses them, in the order of their
    /// aliases.
    pub fn predefined() -> impl Iterator<Item = &'static Self> {
        KEYS.iter().filter(|key| PREDEFINED.contains(&key.name))
    }

    /// Returns the alias.
    ///
    /// # Panics
    /// Never: all names are valid.
    #[must_use]
    pub fn alias(&self) -> AliasName {
        format!("{ALIAS_PREFIX}{}", self.name).parse().expect("a valid name")
    }

    /// Returns the description of the key.
    #[must_use]
    pub fn description(&self) -> String {
        format!("Default key that protects my {} when no other key is defined", self.data)
    }

    /// Returns the key policy for an account and Region, formatted like those of AWS KMS.
    #[must_use]
    pub fn policy(&self, partition: Partition, region: &Region, account: AccountId) -> String {
        let statements: Vec<String> = self.statements.iter().map(Statement::to_json).collect();
        let policy = format!(
            "{{\n  \"Version\" : \"2012-10-17\",\n  \"Id\" : \"{}\",\n  \"Statement\" : [ {} ]\n}}",
            self.policy_id,
            statements.join(", ")
        );
        policy
            .replace("{partition}", partition.as_str())
            .replace("{region}", region.as_str())
            .replace("{account}", &account.to_string())
    }
}

impl Statement {
    fn to_json(&self) -> String {
        let mut members = vec![
            member("Sid", &[self.sid]),
            member("Effect", &[self.effect]),
            object("Principal", &[member(self.principal.0, self.principal.1)], 4),
            member("Action", self.actions),
            member("Resource", &["*"]),
        ];
        if !self.conditions.is_empty() {
            let operator = |(operator, keys): &(&str, &[Member])| {
                let keys: Vec<String> = keys.iter().map(|(key, of)| member(key, of)).collect();
                object(operator, &keys, 6)
            };
            let operators: Vec<String> = self.conditions.iter().map(operator).collect();
            members.push(object("Condition", &operators, 4));
        }
        format!("{{\n    {}\n  }}", members.join(",\n    "))
    }
}

fn member(name: &str, values: &[&str]) -> String {
    match values {
        [value] => format!("\"{name}\" : \"{value}\""),
        values => format!("\"{name}\" : [ \"{}\" ]", values.join("\", \"")),
    }
}

/// Returns a member that is an object. `indent` is the number of spaces before its name.
fn object(name: &str, members: &[String], indent: usize) -> String {
    let outer = " ".repeat(indent);
    let separator = format!(",\n{outer}  ");
    format!("\"{name}\" : {{\n{outer}  {}\n{outer}}}", members.join(&separator))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{Policy, PolicyKind};

    fn policy_of(name: &str) -> String {
        let key = ManagedKey::of_alias(&format!("alias/aws/{name}")).expect("a service");
        let region = "us-west-2".parse().expect("valid");
        key.policy(Partition::AwsCn, &region, "111122223333".parse().expect("12 digits"))
    }

    #[test]
    fn aliases_are_found_and_sorted() {
        let names: Vec<&str> = KEYS.iter().map(|key| key.name).collect();
        assert!(names.is_sorted(), "{names:?}");
        assert_eq!(ManagedKey::predefined().count(), PREDEFINED.len());
        for key in &KEYS {
            let found = ManagedKey::of_alias(key.alias().as_str()).expect("its own alias");
            assert_eq!(found.name, key.name);
        }
        for other in ["alias/aws/", "alias/aws/logs", "alias/ebs", "ebs", "alias/aws/ebs/x"] {
            assert!(ManagedKey::of_alias(other).is_none(), "{other}");
        }
    }

    /// The policy that AWS KMS shows.
    #[test]
    fn the_policy_of_ebs() {
        assert_eq!(policy_of("ebs") + "\n", include_str!("managed_keys/ebs_policy.json"));
    }

    /// Otherwise, somebody could change the policy, or delete the key.
    #[test]
    fn no_policy_allows_a_change_of_the_key() {
        for key in &KEYS {
            let text = policy_of(key.name);
            Policy::parse(&text, PolicyKind::Key).expect(key.name);
            let allowed = key.statements.iter().filter(|statement| statement.effect == "Allow");
            for action in allowed.flat_map(|statement| statement.actions) {
                let prefixes = [
                    "Encrypt",
                    "Decrypt",
                    "ReEncrypt",
                    "GenerateDataKey",
                    "Describe",
                    "Get",
                    "List",
                    "CreateGrant",
                    "RetireGrant",
                    "RevokeGrant",
                ];
                let name = action.strip_prefix("kms:").expect("an action of AWS KMS");
                assert!(prefixes.iter().any(|prefix| name.starts_with(prefix)), "{action}");
            }
        }
    }
}
