//! Complete policies of the AWS KMS Developer Guide, each with requests that it allows and requests
//! that it denies.
//!
//! Each row of a table has the caller, the actions, the context of the request and the expected
//! result. This test does not check how the service determines the context.

mod services_and_networks;

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::{AccountId, KeyArn};
use meridian_policy::action::NAMES;
use meridian_policy::{
    AccountScope, ConditionContext, ContextKey, ContextValue, Inquiry, Policy, PolicyKind,
    PolicySet, Principal, PrincipalKind, RequestContext, Target, managed,
};

const KEY: &str = "arn:aws:kms:us-west-2:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";
const SECOND: &str = "arn:aws:kms:us-west-2:111122223333:key/0987dcba-09fe-87dc-65ba-ab0987654321";
const OF_OTHER: &str =
    "arn:aws:kms:us-east-1:444455556666:key/1234abcd-12ab-34cd-56ef-1234567890ab";
const ACCOUNT: &str = r#"{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:root"},
    "Action":"kms:*","Resource":"*"}"#;
const YES: bool = true;
const NO: bool = false;

/// `name=value;name=value`.
struct Facts(BTreeMap<String, String>);

impl Facts {
    fn parse(text: &str) -> Self {
        let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
        Self(pairs.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect())
    }
}

impl ConditionContext for Facts {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        self.0.get(&key.to_string().to_lowercase()).map(|value| ContextValue::one(value.as_str()))
    }
}

/// The policies that apply to one key and its callers.
struct Policies {
    key: KeyArn,
    key_policy: Policy,
    identity: Vec<Arc<Policy>>,
    endpoint: Option<Policy>,
}

/// Creates a document from one or several statements.
fn document(statements: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#)
}

fn identity(document: &str) -> Arc<Policy> {
    Arc::new(
        Policy::parse(document, PolicyKind::Identity)
            .unwrap_or_else(|error| panic!("{error}: {document}")),
    )
}

impl Policies {
    fn of(key: &str, statements: &str) -> Self {
        let text = document(statements);
        let key_policy =
            Policy::parse(&text, PolicyKind::Key).unwrap_or_else(|error| panic!("{error}: {text}"));
        Self { key: key.parse().expect("an ARN"), key_policy, identity: Vec::new(), endpoint: None }
    }

    fn key(statements: &str) -> Self {
        Self::of(KEY, statements)
    }

    fn with(mut self, statements: &str) -> Self {
        self.identity.push(identity(&document(statements)));
        self
    }

    fn allows(&self, caller: &str, action: &str, facts: &str) -> bool {
        let (arn, role) = names(caller);
        let request = RequestContext::default();
        let target = match action {
            "ListKeys" | "ListAliases" | "CreateKey" | "GenerateRandom" => None,
            _ => Some(Target::Key { key: &self.key, request }),
        };
        let principal = principal(&arn, &role);
        let policies = PolicySet {
            resource: target.map(|_| &self.key_policy),
            identity: &self.identity,
            endpoint: self.endpoint.as_ref(),
            ..PolicySet::default()
        };
        let inquiry = Inquiry { principal, policies, context: &Facts::parse(facts) };
        let KeyArn { partition, region, .. } = self.key.clone();
        let scope = AccountScope { partition, region, account: principal.account };
        let target = target.unwrap_or(Target::Account(&scope));
        inquiry.explain(&format!("kms:{action}"), target, &[]).decision.is_ok()
    }

    /// Each row: caller, actions, facts, and whether the requests are allowed.
    fn check(&self, rows: &[(&str, &str, &str, bool)]) {
        for (caller, actions, facts, expected) in rows {
            for action in actions.split_whitespace() {
                assert_eq!(
                    self.allows(caller, action, facts),
                    *expected,
                    "{caller} {action} {facts}"
                );
            }
        }
    }

    /// Checks that `caller` may perform `actions` and no other action of the service.
    fn check_exactly(&self, caller: &str, actions: &str) {
        let allowed: Vec<&str> = actions.split_whitespace().collect();
        for action in NAMES {
            assert_eq!(
                self.allows(caller, action, ""),
                allowed.contains(action),
                "{caller} {action}"
            );
        }
    }
}

/// Returns the ARN of the caller, and the ARN of its role. `role/r` is a session of that role, and
/// `444455556666/user/x` a user of that account.
fn names(caller: &str) -> (String, String) {
    if caller.ends_with(".amazonaws.com") {
        return (caller.to_owned(), String::new());
    }
    let (account, name) = match caller.split_once('/') {
        Some((account, name)) if account.parse::<AccountId>().is_ok() => (account, name),
        _ => ("111122223333", caller),
    };
    let arn = format!("arn:aws:iam::{account}:{name}");
    match name.strip_prefix("role/") {
        Some(role) => (format!("arn:aws:sts::{account}:assumed-role/{role}/session"), arn),
        None => (arn, String::new()),
    }
}

fn principal<'a>(arn: &'a str, role_arn: &'a str) -> Principal<'a> {
    let kind = match arn.rsplit(':').next() {
        _ if arn.ends_with(".amazonaws.com") => PrincipalKind::Service { name: arn },
        Some("root") => PrincipalKind::Root,
        _ if !role_arn.is_empty() => PrincipalKind::Session { role_arn },
        _ => PrincipalKind::User,
    };
    let account = arn.split(':').nth(4).unwrap_or("111122223333").parse().expect("12 digits");
    Principal { account, arn, kind, unique_id: None }
}

fn role(name: &str) -> String {
    format!(r#"{{"AWS":"arn:aws:iam::111122223333:role/{name}"}}"#)
}

fn allow(principal: &str, actions: &str) -> String {
    let actions: Vec<String> =
        actions.split_whitespace().map(|action| format!(r#""kms:{action}""#)).collect();
    format!(
        r#"{{"Effect":"Allow","Principal":{principal},"Action":[{}],"Resource":"*"}}"#,
        actions.join(",")
    )
}

const ADMINISTRATOR: &str =
    "Create* Describe* Enable* List* Put* Update* Revoke* Disable* Get* Delete*";

/// "Default key policy" and "Allows key administrators to administer the KMS key".
#[test]
fn administrators_of_a_key_manage_and_do_not_use_it() {
    let admin = |more: &str| {
        let statement = allow(&role("KMSKeyAdmin"), &format!("{ADMINISTRATOR} {more}"));
        Policies::key(&format!("{ACCOUNT},{statement}"))
    };
    admin("").check(&[
        (
            "role/KMSKeyAdmin",
            "DescribeKey PutKeyPolicy CreateAlias CreateGrant UpdateKeyDescription EnableKey \
             EnableKeyRotation RevokeGrant ListGrants DisableKey DisableKeyRotation GetKeyPolicy \
             GetPublicKey GetKeyRotationStatus DeleteAlias UpdateAlias DeleteImportedKeyMaterial \
             GetParametersForImport ListKeyPolicies ListResourceTags UpdatePrimaryRegion",
            "",
            YES,
        ),
        (
            "role/KMSKeyAdmin",
            "ScheduleKeyDeletion CancelKeyDeletion Encrypt Decrypt Sign TagResource UntagResource \
             ReplicateKey ImportKeyMaterial ListKeys ListAliases CreateKey",
            "",
            NO,
        ),
        ("role/Another", "DescribeKey PutKeyPolicy", "", NO),
        ("user/KMSKeyAdmin", "DescribeKey PutKeyPolicy", "", NO),
    ]);
    admin("ScheduleKeyDeletion CancelKeyDeletion").check(&[
        ("role/KMSKeyAdmin", "ScheduleKeyDeletion CancelKeyDeletion", "", YES),
        ("role/KMSKeyAdmin", "Encrypt GenerateDataKey ReEncryptFrom", "", NO),
    ]);
    admin("TagResource UntagResource ImportKeyMaterial ReplicateKey").check(&[(
        "role/KMSKeyAdmin",
        "TagResource UntagResource ImportKeyMaterial ReplicateKey",
        "",
        YES,
    )]);
}

/// "Allows key users to use the KMS key", by the kind of key.
#[test]
fn users_of_a_key_use_and_do_not_manage_it() {
    let symmetric = "Encrypt Decrypt ReEncryptFrom ReEncryptTo GenerateDataKey \
                     GenerateDataKeyWithoutPlaintext GenerateDataKeyPair \
                     GenerateDataKeyPairWithoutPlaintext DescribeKey";
    for (statement, allowed) in [
        ("Encrypt Decrypt ReEncrypt* GenerateDataKey* DescribeKey", symmetric),
        ("DescribeKey GenerateMac VerifyMac", "DescribeKey GenerateMac VerifyMac"),
        (
            "Encrypt Decrypt ReEncrypt* DescribeKey GetPublicKey",
            "Encrypt Decrypt ReEncryptFrom ReEncryptTo DescribeKey GetPublicKey",
        ),
        ("DescribeKey GetPublicKey Sign Verify", "DescribeKey GetPublicKey Sign Verify"),
        (
            "DescribeKey GetPublicKey DeriveSharedSecret",
            "DescribeKey GetPublicKey DeriveSharedSecret",
        ),
        ("Decrypt", "Decrypt"),
    ] {
        let policies =
            Policies::key(&format!("{ACCOUNT},{}", allow(&role("ExampleUserRole"), statement)));
        policies.check_exactly("role/ExampleUserRole", allowed);
        policies.check_exactly("role/Another", "");
    }
}

/// "Default key policy", the whole sample with administrators, users and services.
#[test]
fn the_sample_of_the_console() {
    for truth in ["true", "\"true\""] {
        let for_services = format!(
            r#"{{"Sid":"Allow attachment of persistent resources","Effect":"Allow","Principal":{},
                "Action":["kms:CreateGrant","kms:ListGrants","kms:RevokeGrant"],"Resource":"*",
                "Condition":{{"Bool":{{"kms:GrantIsForAWSResource":{truth}}}}}}}"#,
            role("ExampleUserRole")
        );
        let admin = format!(
            "{ADMINISTRATOR} TagResource UntagResource ScheduleKeyDeletion CancelKeyDeletion"
        );
        let statements = [
            ACCOUNT.to_owned(),
            allow(&role("ExampleAdminRole"), &admin),
            allow(
                &role("ExampleUserRole"),
                "Encrypt Decrypt ReEncrypt* GenerateDataKey* DescribeKey",
            ),
            for_services,
        ];
        let user = "role/ExampleUserRole";
        let grants = "CreateGrant ListGrants RevokeGrant";
        Policies::key(&statements.join(",")).check(&[
            (
                "role/ExampleAdminRole",
                "DisableKey TagResource PutKeyPolicy ScheduleKeyDeletion",
                "",
                YES,
            ),
            ("role/ExampleAdminRole", "Encrypt Decrypt GenerateDataKey", "", NO),
            (user, "Encrypt Decrypt GenerateDataKeyPair DescribeKey", "", YES),
            (user, "DisableKey PutKeyPolicy", "", NO),
            (user, grants, "", NO),
            (user, grants, "kms:GrantIsForAWSResource=false", NO),
            (user, grants, "kms:GrantIsForAWSResource=true", YES),
            ("root", "Encrypt DisableKey CreateGrant", "", YES),
            ("user/nobody", "Encrypt DisableKey", "", NO),
        ]);
    }
}

/// "Allowing users in other accounts to use a KMS key": a policy that names a role of the same
/// account and another account as a whole.
#[test]
fn a_key_that_is_shared() {
    let shared = r#"{"Effect":"Allow","Principal":{"AWS":[
        "arn:aws:iam::111122223333:role/ExampleRole","arn:aws:iam::444455556666:root"]},
        "Action":["kms:Encrypt","kms:Decrypt","kms:ReEncrypt*","kms:GenerateDataKey*",
        "kms:DescribeKey","kms:CreateGrant","kms:ScheduleKeyDeletion","kms:GetKeyPolicy",
        "kms:PutKeyPolicy"],"Resource":"*"}"#;
    let bob = "444455556666/user/bob";
    let uses = "Encrypt Decrypt ReEncryptFrom GenerateDataKey DescribeKey CreateGrant";
    let policies = || Policies::key(&format!("{ACCOUNT},{shared}"));
    policies().check(&[("role/ExampleRole", uses, "", YES), (bob, uses, "", NO)]);
    let iam = format!(r#"{{"Effect":"Allow","Action":"kms:*","Resource":"{KEY}"}}"#);
    policies().with(&iam).check(&[
        (bob, uses, "", YES),
        // No policy can allow these actions to another account.
        (bob, "ScheduleKeyDeletion GetKeyPolicy PutKeyPolicy", "", NO),
        (bob, "Sign RevokeGrant ListGrants", "", NO),
        ("555566667777/user/eve", uses, "", NO),
    ]);
    let one = r#"{"Effect":"Allow",
        "Principal":{"AWS":"arn:aws:iam::444455556666:role/ExampleRole"},
        "Action":"kms:Encrypt","Resource":"*"}"#;
    let of_role = || Policies::key(&format!("{ACCOUNT},{one}"));
    of_role().with(&iam).check(&[
        ("444455556666/role/ExampleRole", "Encrypt", "", YES),
        ("444455556666/role/Another", "Encrypt", "", NO),
    ]);
    of_role().check(&[("444455556666/role/ExampleRole", "Encrypt", "", NO)]);
    Policies::key(ACCOUNT).with(&iam).check(&[(bob, uses, "", NO)]);
    // "Allowing users in other accounts to use a KMS key": the actions that work from another
    // account if both accounts allow everything.
    let everything = r#"{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::444455556666:root"},
        "Action":"kms:*","Resource":"*"}"#;
    Policies::key(&format!("{ACCOUNT},{everything}")).with(&iam).check_exactly(
        bob,
        "CreateGrant Decapsulate Decrypt DeriveSharedSecret DescribeKey Encapsulate Encrypt \
         GenerateDataKey GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext \
         GenerateDataKeyWithoutPlaintext GenerateMac GetKeyRotationStatus GetPublicKey ListGrants \
         ReEncryptFrom ReEncryptTo RetireGrant RevokeGrant Sign Verify VerifyMac",
    );
    let denied = r#"{"Effect":"Deny","Principal":{"AWS":"444455556666"},
        "Action":"kms:Encrypt","Resource":"*"}"#;
    let all_principals =
        r#"{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"kms:Encrypt","Resource":"*"}"#;
    Policies::key(all_principals)
        .with(&iam)
        .check(&[(bob, "Encrypt", "", YES), (bob, "Decrypt", "", NO)]);
    Policies::key(&format!("{all_principals},{denied}"))
        .with(&iam)
        .check(&[(bob, "Encrypt", "", NO), ("555566667777/user/carol", "Encrypt", "", YES)]);
}

/// "Overview of access to keys": a key policy without the account, and the account without an
/// identity policy.
#[test]
fn the_account_needs_a_statement_in_the_key_policy() {
    let one = r#"{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:role/R1"},
        "Action":"kms:*","Resource":"*"}"#;
    let iam = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*"}"#;
    Policies::key(one).with(iam).check(&[
        ("role/R1", "Encrypt DescribeKey", "", YES),
        ("root", "Encrypt DescribeKey PutKeyPolicy", "", NO),
        ("user/creator", "Encrypt DescribeKey TagResource GetKeyRotationStatus", "", NO),
    ]);
    Policies::key(ACCOUNT).with(iam).check(&[(
        "user/creator",
        "Encrypt DescribeKey TagResource",
        "",
        YES,
    )]);
    Policies::key(ACCOUNT)
        .check(&[("user/creator", "Encrypt", "", NO), ("root", "Encrypt", "", YES)]);
    let named = allow(r#"{"AWS":"arn:aws:iam::111122223333:user/alice"}"#, "*");
    let denies =
        r#"{"Effect":"Deny","Action":["kms:DisableKey","kms:ScheduleKeyDeletion"],"Resource":"*"}"#;
    Policies::key(&named).with(denies).check(&[
        ("user/alice", "DisableKey ScheduleKeyDeletion", "", NO),
        ("user/alice", "EnableKey Encrypt", "", YES),
    ]);
    let without_resource = r#"{"Effect":"Allow","Principal":"*","Action":"kms:*"},
        {"Effect":"Deny","Principal":"*","Action":"kms:*"}"#;
    Policies::key(without_resource).check(&[("root", "Encrypt", "", NO)]);
    Policies::key(&format!("{ACCOUNT},{without_resource}")).check(&[("root", "Encrypt", "", YES)]);
}

/// Actions that a key policy can never allow: see the table of "AWS KMS permissions".
#[test]
fn actions_that_key_policies_cannot_allow() {
    let everything = allow(r#"{"AWS":"arn:aws:iam::111122223333:user/alice"}"#, "*");
    let actions = "ListKeys ListAliases CreateKey GenerateRandom";
    Policies::key(&everything).check(&[("user/alice", actions, "", NO)]);
    for (resource, expected) in [
        ("*", YES),
        ("arn:aws:kms:us-west-2:111122223333:*", YES),
        (KEY, NO),
        ("arn:aws:kms:*:*:key/*", NO),
    ] {
        let iam = format!(r#"{{"Effect":"Allow","Action":"kms:*","Resource":"{resource}"}}"#);
        Policies::key(ACCOUNT).with(&iam).check(&[("user/alice", actions, "", expected)]);
    }
}

/// "Examples of IAM policies".
#[test]
fn identity_policies() {
    let policies = |statements: &str| Policies::key(ACCOUNT).with(statements);
    let on = |key: &str, statements: &str| Policies::of(key, ACCOUNT).with(statements);
    let some = format!(
        r#"{{"Effect":"Allow","Action":["kms:DescribeKey","kms:GenerateDataKey","kms:Decrypt"],
        "Resource":["{KEY}"]}}"#
    );
    policies(&some).check(&[
        ("user/alice", "DescribeKey GenerateDataKey Decrypt", "", YES),
        ("user/alice", "Encrypt GenerateDataKeyPair ListKeys", "", NO),
    ]);
    on(SECOND, &some).check(&[("user/alice", "DescribeKey GenerateDataKey Decrypt", "", NO)]);
    let two_accounts = r#"{"Effect":"Allow","Action":["kms:DescribeKey","kms:GenerateDataKey"],
        "Resource":["arn:aws:kms:*:111122223333:key/*","arn:aws:kms:*:444455556666:key/*"]}"#;
    let cooperating = allow(r#"{"AWS":"111122223333"}"#, "DescribeKey GenerateDataKey");
    let of_third = "arn:aws:kms:us-east-1:555566667777:key/1234abcd-12ab-34cd-56ef-1234567890ab";
    for (key, expected) in [(KEY, YES), (OF_OTHER, YES), (of_third, NO)] {
        let policies = Policies::of(key, &cooperating).with(two_accounts);
        policies.check(&[("user/alice", "DescribeKey GenerateDataKey", "", expected)]);
    }
    let denied = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*"},
        {"Effect":"Deny","Action":["kms:CreateKey","kms:PutKeyPolicy","kms:CreateGrant",
        "kms:ScheduleKeyDeletion"],"Resource":"*"}"#;
    policies(denied).check(&[
        ("user/alice", "CreateKey PutKeyPolicy CreateGrant ScheduleKeyDeletion", "", NO),
        ("user/alice", "ListKeys Encrypt DisableKey TagResource", "", YES),
    ]);
    let lists = r#"{"Effect":"Allow","Action":["kms:CreateKey","kms:ListKeys","kms:ListAliases",
        "kms:ListResourceTags"],"Resource":"*"}"#;
    policies(lists).check(&[
        ("user/alice", "CreateKey ListKeys ListAliases ListResourceTags", "", YES),
        ("user/alice", "DescribeKey Encrypt", "", NO),
    ]);
    let alone = allow(&role("R1"), "*");
    Policies::key(&alone).with(lists).check(&[("user/alice", "ListResourceTags", "", NO)]);
    let viewer = r#"{"Effect":"Allow","Action":["kms:GetPublicKey","kms:GetKeyRotationStatus",
        "kms:GetKeyPolicy","kms:DescribeKey","kms:ListKeyPolicies","kms:ListResourceTags",
        "tag:GetResources"],"Resource":"arn:aws:kms:*:111122223333:key/*"},
        {"Effect":"Allow","Action":["kms:ListKeys","kms:ListAliases","iam:ListRoles",
        "iam:ListUsers"],"Resource":"*"}"#;
    policies(viewer).check_exactly(
        "user/alice",
        "GetPublicKey GetKeyRotationStatus GetKeyPolicy DescribeKey ListKeyPolicies \
         ListResourceTags ListKeys ListAliases",
    );
}

/// Resources of identity policies: keys by Region and account. A resource that is not the ARN of a
/// key does not match.
#[test]
fn resources_of_identity_policies() {
    for (resource, here, elsewhere, of_other) in [
        ("arn:aws:kms:*:111122223333:key/*", YES, YES, NO),
        ("arn:aws:kms:us-west-2:111122223333:key/*", YES, NO, NO),
        (KEY, YES, NO, NO),
        (SECOND, NO, NO, NO),
        ("arn:aws:kms:us-west-2:111122223333:alias/finance-key", NO, NO, NO),
        ("arn:aws:kms:*:444455556666:key/*", NO, NO, YES),
        ("*", YES, YES, YES),
    ] {
        let iam = format!(
            r#"{{"Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"{resource}"}}"#
        );
        let in_east = KEY.replace("us-west-2", "us-east-1");
        let shared = allow(r#"{"AWS":"111122223333"}"#, "Encrypt Decrypt");
        for (key, expected) in [(KEY, here), (in_east.as_str(), elsewhere), (OF_OTHER, of_other)] {
            Policies::of(key, &shared).with(&iam).check(&[(
                "user/alice",
                "Encrypt Decrypt",
                "",
                expected,
            )]);
        }
    }
    // Resources that are not ARNs are rejected in a new document, and match nothing in a stored
    // one.
    for resource in ["1234abcd-12ab-34cd-56ef-1234567890ab", "alias/finance-key"] {
        let text =
            document(&format!(r#"{{"Effect":"Allow","Action":"kms:*","Resource":"{resource}"}}"#));
        Policy::parse(&text, PolicyKind::Identity).expect_err("no ARN");
    }
}

/// "AWS managed policies for AWS KMS".
#[test]
fn the_power_user() {
    let power_user = || identity(managed::KEY_MANAGEMENT_POWER_USER.document);
    let mut delegating = Policies::key(ACCOUNT);
    delegating.identity.push(power_user());
    delegating.check(&[
        (
            "user/alice",
            "CreateKey CreateAlias DeleteAlias DescribeKey ListGrants ListKeyPolicies \
             GetKeyPolicy TagResource UntagResource GenerateRandom ListKeys ListAliases \
             GetPublicKey",
            "",
            YES,
        ),
        (
            "user/alice",
            "Encrypt Decrypt DisableKey ScheduleKeyDeletion UpdateAlias PutKeyPolicy CreateGrant",
            "",
            NO,
        ),
    ]);
    let mut closed = Policies::key(&allow(&role("R1"), "*"));
    closed.identity.push(power_user());
    closed.check(&[("user/alice", "TagResource GetKeyRotationStatus DescribeKey", "", NO)]);
}

/// "Determining access to KMS keys": a role uses a key of another account by its inline policy.
#[test]
fn a_role_uses_a_key_by_its_inline_policy() {
    let actions =
        r#""kms:Encrypt","kms:Decrypt","kms:ReEncrypt*","kms:GenerateDataKey","kms:DescribeKey""#;
    let shared = format!(
        r#"{{"Effect":"Allow","Principal":{{"AWS":"arn:aws:iam::111122223333:root"}},
        "Action":[{actions}],"Resource":"*"}}"#
    );
    let inline = format!(r#"{{"Effect":"Allow","Action":[{actions}],"Resource":"{OF_OTHER}"}}"#);
    let seven = "Encrypt Decrypt ReEncryptFrom ReEncryptTo GenerateDataKey DescribeKey";
    Policies::of(OF_OTHER, &shared).with(&inline).check(&[
        ("role/Engineering", seven, "", YES),
        ("role/Another", seven, "", YES), // the key policy names the whole account
        ("role/Engineering", "GenerateDataKeyPair", "", NO),
    ]);
    Policies::of(OF_OTHER, &shared).check(&[("role/Engineering", seven, "", NO)]);
    Policies::of(OF_OTHER, &ACCOUNT.replace("111122223333", "444455556666"))
        .with(&inline)
        .check(&[("role/Engineering", seven, "", NO)]);
}
