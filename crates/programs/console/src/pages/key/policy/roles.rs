//! Key policies that consist of lists of administrators and users.
//!
//! AWS KMS Developer Guide, "Default key policy". Always true: a policy is taken for such lists
//! only if they give the same policy again, so a change of a list loses nothing.

use std::collections::BTreeSet;

use meridian_model::{KeyArn, KeySpec, KeyUsageType, OriginType};
use meridian_policy::{PrincipalArn, layout};
use serde_json::{Value, json};

use super::document::one_or_many;

const ACCOUNT: &str = "Enable IAM User Permissions";
const ADMINISTRATORS: &str = "Allow access for Key Administrators";
const USERS: &str = "Allow use of the key";
const GRANTS: &str = "Allow attachment of persistent resources";

const ADMINISTRATION: [&str; 12] = [
    "kms:Create*",
    "kms:Describe*",
    "kms:Enable*",
    "kms:List*",
    "kms:Put*",
    "kms:Update*",
    "kms:Revoke*",
    "kms:Disable*",
    "kms:Get*",
    "kms:Delete*",
    "kms:TagResource",
    "kms:UntagResource",
];
const DELETION: [&str; 2] = ["kms:ScheduleKeyDeletion", "kms:CancelKeyDeletion"];

/// The properties of a key that decide which actions its administrators and users get.
#[derive(Clone, Debug)]
pub(crate) struct Traits {
    pub(crate) arn: KeyArn,
    pub(crate) spec: KeySpec,
    pub(crate) usage: KeyUsageType,
    pub(crate) origin: OriginType,
}

impl Traits {
    /// Returns the actions that administrators of some keys have, and whether this is such a key.
    fn special_actions(&self) -> [(&'static str, bool); 4] {
        let is_imported = self.origin == OriginType::External;
        let rotates = self.spec == KeySpec::SymmetricDefault
            && (is_imported || self.origin == OriginType::AwsKms);
        [
            ("kms:ImportKeyMaterial", is_imported),
            ("kms:ReplicateKey", self.arn.key_id.is_multi_region()),
            ("kms:UpdatePrimaryRegion", self.arn.key_id.is_multi_region()),
            ("kms:RotateKeyOnDemand", rotates),
        ]
    }

    fn user_actions(&self) -> Vec<String> {
        let names: &[&str] = match self.usage {
            KeyUsageType::EncryptDecrypt if self.spec == KeySpec::SymmetricDefault => {
                &["Encrypt", "Decrypt", "ReEncrypt*", "GenerateDataKey*"]
            }
            KeyUsageType::EncryptDecrypt => &["Encrypt", "Decrypt", "ReEncrypt*", "GetPublicKey"],
            KeyUsageType::SignVerify => &["Sign", "Verify", "GetPublicKey"],
            KeyUsageType::GenerateVerifyMac => &["GenerateMac", "VerifyMac"],
            KeyUsageType::KeyAgreement => &["DeriveSharedSecret", "GetPublicKey"],
            KeyUsageType::EncapsulateDecapsulate => &["Encapsulate", "Decapsulate", "GetPublicKey"],
        };
        names.iter().chain(&["DescribeKey"]).map(|name| format!("kms:{name}")).collect()
    }
}

/// A key policy as lists of principals.
#[derive(Clone, Debug)]
pub(crate) struct Roles {
    pub(crate) administrators: BTreeSet<String>,
    /// True if the administrators may delete the key.
    pub(crate) may_delete: bool,
    /// The users, also those of other accounts.
    pub(crate) users: BTreeSet<String>,
    /// True if the users may let services create grants.
    pub(super) has_grants: bool,
    pub(super) key: Traits,
    special_actions: Vec<&'static str>,
    id: Option<String>,
}

impl Roles {
    /// Returns the policy that leaves everything to the account.
    pub(crate) fn new(key: Traits) -> Self {
        let special = key.special_actions().into_iter().filter(|(_, is_fitting)| *is_fitting);
        Self {
            administrators: BTreeSet::new(),
            may_delete: true,
            users: BTreeSet::new(),
            has_grants: key.usage != KeyUsageType::GenerateVerifyMac,
            special_actions: special.map(|(action, _)| action).collect(),
            id: Some("key-consolepolicy".to_owned()),
            key,
        }
    }

    /// Returns the lists of a policy; `None` if it says anything else.
    pub(super) fn of(policy: &str, key: Traits) -> Option<Self> {
        let document: Value = serde_json::from_str(policy).ok()?;
        let find = |sid| one_or_many(&document["Statement"]).iter().find(|it| it["Sid"] == sid);
        let mut roles = Self { id: document["Id"].as_str().map(str::to_owned), ..Self::new(key) };
        if let Some(statement) = find(ADMINISTRATORS) {
            let actions = texts(&statement["Action"]);
            let special = roles.key.special_actions().into_iter().map(|(action, _)| action);
            roles.special_actions = special.filter(|it| actions.contains(*it)).collect();
            roles.may_delete = actions.contains(DELETION[0]);
            roles.administrators = texts(&statement["Principal"]["AWS"]);
        }
        if let Some(statement) = find(USERS) {
            roles.users = texts(&statement["Principal"]["AWS"]);
            roles.has_grants = find(GRANTS).is_some();
        }
        (canonical(&roles.document()) == canonical(&document)).then_some(roles)
    }

    /// Returns the text of the policy.
    pub(crate) fn policy(&self) -> String {
        layout::key_policy(&self.document().to_string(), self.key.arn.partition)
    }

    fn document(&self) -> Value {
        let root = PrincipalArn::root(self.key.arn.partition, self.key.arn.account);
        let mut statements = vec![statement(ACCOUNT, &json!(root), &json!("kms:*"))];
        if !self.administrators.is_empty() {
            let deletion = DELETION.iter().filter(|_| self.may_delete);
            let actions = ADMINISTRATION.iter().chain(deletion).chain(&self.special_actions);
            let actions: Value = actions.copied().collect();
            statements.push(statement(ADMINISTRATORS, &json!(self.administrators), &actions));
        }
        if !self.users.is_empty() {
            statements.push(statement(USERS, &json!(self.users), &json!(self.key.user_actions())));
        }
        if !self.users.is_empty() && self.has_grants {
            let actions = json!(["kms:CreateGrant", "kms:ListGrants", "kms:RevokeGrant"]);
            let mut grants = statement(GRANTS, &json!(self.users), &actions);
            grants["Condition"] = json!({"Bool": {"kms:GrantIsForAWSResource": "true"}});
            statements.push(grants);
        }
        let mut document = json!({"Version": "2012-10-17", "Statement": statements});
        if let Some(id) = &self.id {
            document["Id"] = json!(id);
        }
        document
    }
}

fn statement(sid: &str, principals: &Value, actions: &Value) -> Value {
    json!({
        "Sid": sid,
        "Effect": "Allow",
        "Principal": {"AWS": principals},
        "Action": actions,
        "Resource": "*",
    })
}

fn texts(value: &Value) -> BTreeSet<String> {
    one_or_many(value).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Returns a text that is the same for all orders and spellings of a part of a policy.
fn canonical(value: &Value) -> String {
    let parts: BTreeSet<String> = match value {
        Value::Array(items) if items.len() == 1 => return items.iter().map(canonical).collect(),
        Value::Array(items) => items.iter().map(canonical).collect(),
        Value::Object(members) => {
            members.iter().map(|(name, it)| format!("{name:?}:{}", canonical(it))).collect()
        }
        Value::Bool(truth) => return format!("\"{truth}\""),
        Value::Null | Value::Number(_) | Value::String(_) => return value.to_string(),
    };
    format!("({})", Vec::from_iter(parts).join(","))
}

#[cfg(test)]
mod tests {
    use meridian_policy::document::{default_policy, validate_key_policy};

    use super::*;

    fn key() -> Traits {
        let arn = "arn:aws:kms:us-east-1:111122223333:key/mrk-1234abcd12ab34cd56ef1234567890ab";
        Traits {
            arn: arn.parse().unwrap(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
        }
    }

    fn full() -> Roles {
        let arn = |name| format!("arn:aws:iam::111122223333:role/{name}");
        let administrators = [arn("a")].into();
        let users = [arn("b"), arn("c")].into();
        Roles { administrators, users, may_delete: false, ..Roles::new(key()) }
    }

    #[test]
    fn the_lists_are_read_back() {
        let policy = full().policy();
        validate_key_policy(&policy).unwrap();
        assert!(policy.contains("kms:ReplicateKey") && !policy.contains("kms:ImportKeyMaterial"));
        let read = Roles::of(&policy.replace("\"true\"", "true"), key()).unwrap();
        assert_eq!(read.policy(), policy);
        assert!(!read.may_delete);
    }

    #[test]
    fn the_default_policy_has_empty_lists() {
        let policy = default_policy(key().arn.partition, key().arn.account);
        assert_eq!(Roles::of(&policy, key()).unwrap().policy(), policy);
    }

    #[test]
    fn a_policy_that_says_anything_else_has_no_lists() {
        let changes = [
            ("\"Allow\"", "\"Deny\""),
            ("\"kms:Put*\", ", ""),
            ("kms:Encrypt", "kms:Sign"),
            ("\"Resource\"", "\"NotResource\""),
            ("\"true\"", "\"false\""),
            ("111122223333:root", "444455556666:root"),
            (GRANTS, "Other"),
        ];
        for (old, new) in changes {
            assert!(Roles::of(&full().policy().replace(old, new), key()).is_none(), "{old}");
        }
    }
}
