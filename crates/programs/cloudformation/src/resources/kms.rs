//! Keys, replica keys and aliases.

use meridian_identity::delegation::key_id_for;
use meridian_model::Region;
use serde_json::{Value, json};

use super::call::Service::Kms;
use super::call::{Call, Lookup, Step, items, steps};
use super::schema::Shape::{Choice, Flag, Integer, Policy, Sized};
use super::schema::{Properties, Property, TAGS, optional, required};
use super::subject::Subject;
use super::{INERT, ResourceType};
use crate::template::error::{Locate as _, Result, invalid};
use crate::template::evaluator::{REF, UNKNOWN};

const SYMMETRIC: &str = "SYMMETRIC_DEFAULT";
const SPECS: &[&str] = &[
    SYMMETRIC,
    "RSA_2048",
    "RSA_3072",
    "RSA_4096",
    "ECC_NIST_P256",
    "ECC_NIST_P384",
    "ECC_NIST_P521",
    "ECC_SECG_P256K1",
    "ECC_NIST_EDWARDS25519",
    "HMAC_224",
    "HMAC_256",
    "HMAC_384",
    "HMAC_512",
    "SM2",
    "ML_DSA_44",
    "ML_DSA_65",
    "ML_DSA_87",
    "ML_KEM_512",
    "ML_KEM_768",
    "ML_KEM_1024",
];
const USAGES: &[&str] = &[
    "ENCRYPT_DECRYPT",
    "SIGN_VERIFY",
    "GENERATE_VERIFY_MAC",
    "KEY_AGREEMENT",
    "ENCAPSULATE_DECAPSULATE",
];
const BYPASS: &str = "BypassPolicyLockoutSafetyCheck";
const NOT_FOUND: &[&str] = &["NotFoundException"];
const DELETED: &[&str] =
    &["NotFoundException", " is pending deletion.", " is pending replica deletion."];

const DESCRIPTION: Property = optional("Description", Sized(0, 8_192)).dispensable();
const ENABLED: Property = optional("Enabled", Flag).set_later();
const PENDING_WINDOW: Property = optional("PendingWindowInDays", Integer(7, 30));

pub(super) const KEY: ResourceType = ResourceType {
    name: "AWS::KMS::Key",
    properties: &[
        optional(BYPASS, Flag),
        DESCRIPTION,
        ENABLED,
        optional("EnableKeyRotation", Flag).set_later(),
        optional("KeyPolicy", Policy),
        optional("KeySpec", Choice(SPECS)).or(SYMMETRIC).fixed(),
        optional("KeyUsage", Choice(USAGES)).or("ENCRYPT_DECRYPT").fixed(),
        optional("MultiRegion", Flag).or("false").fixed(),
        optional("Origin", Choice(&["AWS_KMS", "EXTERNAL"])).or("AWS_KMS").fixed(),
        PENDING_WINDOW,
        optional("RotationPeriodInDays", Integer(90, 2_560)).set_later(),
        TAGS,
    ],
    values: &[(REF, key_id), ("KeyId", key_id), ("Arn", key_arn)],
    check: check_key,
    create: Some(create_key),
    assigned_field: Some("KeyId"),
    update: update_key,
    delete: schedule_deletion,
    ..INERT
};

pub(super) const REPLICA_KEY: ResourceType = ResourceType {
    name: "AWS::KMS::ReplicaKey",
    properties: &[
        DESCRIPTION,
        ENABLED,
        required("KeyPolicy", Policy),
        PENDING_WINDOW,
        required("PrimaryKeyArn", Sized(1, 256)).replacing(),
        TAGS,
    ],
    check: check_replica,
    claims: |it| {
        let pick =
            |found: &Value| Some(json!({"Description": found["KeyMetadata"]["Description"]}));
        vec![describe(&key_id(it)).picking(pick)]
    },
    details: |it| {
        let policy = Kms.call("GetKeyPolicy", json!({"KeyId": key_id(it)}));
        vec![policy.tolerating(NOT_FOUND).picking_at("")]
    },
    create: Some(replicate_key),
    settle: |it| {
        let is_usable = |key: &Value| key["KeyMetadata"]["KeyState"] != "Creating";
        vec![Step::Await(Kms.call("DescribeKey", json!({"KeyId": key_id(it)})), is_usable)]
    },
    ..KEY
};

pub(super) const ALIAS: ResourceType = ResourceType {
    name: "AWS::KMS::Alias",
    properties: &[
        required("AliasName", Sized(1, 256)).replacing(),
        required("TargetKeyId", Sized(1, 256)),
    ],
    values: &[(REF, |it| it.text("AliasName").to_owned())],
    check: check_alias,
    claims: |it| vec![find_alias(it)],
    create: Some(|it| Kms.call("CreateAlias", it.select(&["AliasName", "TargetKeyId"]))),
    update: |old, new| {
        let update = || Kms.call("UpdateAlias", new.select(&["AliasName", "TargetKeyId"]));
        steps(old.differs(new, "TargetKeyId").then(update))
    },
    delete: |it| steps([Kms.call("DeleteAlias", it.select(&["AliasName"])).tolerating(NOT_FOUND)]),
    ..INERT
};

/// Returns the ID of a key or replica, which is known before the key is created.
fn key_id(key: &Subject<'_>) -> String {
    if let Some((_, id)) = split_key_arn(key.text("PrimaryKeyArn")) {
        return id.to_owned();
    }
    if !key.assigned_id.is_empty() {
        return key.assigned_id.to_owned();
    }
    let (place, is_multi_region) = (key.place, key.get("MultiRegion") == true);
    key_id_for(key.token.as_bytes(), place.account, &place.region, is_multi_region).to_string()
}

fn key_arn(key: &Subject<'_>) -> String {
    key.place.arn("kms", &format!("key/{}", key_id(key)))
}

fn split_key_arn(arn: &str) -> Option<(Region, &str)> {
    let ["arn", _, "kms", region, _, resource] = arn.split(':').collect::<Vec<_>>()[..] else {
        return None;
    };
    Some((region.parse().ok()?, resource.strip_prefix("key/")?))
}

fn check_key(key: &Properties) -> Result<()> {
    let is_other = |name: &str, usual: &str| key[name] != usual && key[name] != UNKNOWN;
    let is_rotated = key.get("EnableKeyRotation") == Some(&Value::Bool(true));
    if is_rotated && (is_other("KeySpec", SYMMETRIC) || is_other("Origin", "AWS_KMS")) {
        let message =
            "Only symmetric encryption keys with the origin AWS_KMS rotate automatically.";
        return Err(invalid(message)).at("EnableKeyRotation");
    }
    // A local cluster would obey this tag, and the stack could no longer tell which key is its own.
    if key.get("Tags").is_some_and(|tags| items(tags).iter().any(|it| it["Key"] == "_custom_id_")) {
        return Err(invalid("A stack can't choose a key ID with the tag _custom_id_.")).at("Tags");
    }
    Ok(())
}

fn check_replica(replica: &Properties) -> Result<()> {
    let arn = replica["PrimaryKeyArn"].as_str().unwrap_or_default();
    if arn == UNKNOWN || split_key_arn(arn).is_some_and(|(_, id)| id.starts_with("mrk-")) {
        return Ok(());
    }
    Err(invalid("Expected the ARN of a multi-Region key.")).at("PrimaryKeyArn")
}

fn check_alias(alias: &Properties) -> Result<()> {
    let name = alias["AliasName"].as_str().unwrap_or_default();
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ":/_-".contains(letter);
    let rest = name.strip_prefix("alias/").unwrap_or_default();
    if rest.starts_with("aws/") {
        return Err(invalid("The prefix alias/aws/ is reserved.")).at("AliasName");
    }
    if name == UNKNOWN || !rest.is_empty() && rest.chars().all(is_allowed) {
        return Ok(());
    }
    Err(invalid("Expected alias/ followed by letters, digits and :/_-")).at("AliasName")
}

fn create_key(key: &Subject<'_>) -> Call {
    let mut parameters =
        key.select(&[BYPASS, "Description", "KeySpec", "KeyUsage", "MultiRegion", "Origin"]);
    parameters["Policy"] = own_policy(key).into();
    parameters["Tags"] = kms_tags(key.list("Tags"));
    Call { creation_token: Some(key.token.to_owned()), ..Kms.call("CreateKey", parameters) }
}

/// Returns the request to the Region of the primary key.
fn replicate_key(replica: &Subject<'_>) -> Call {
    let primary = replica.text("PrimaryKeyArn");
    let parameters = json!({
        "KeyId": primary,
        "ReplicaRegion": replica.place.region.as_str(),
        "Description": replica.text("Description"),
        "Policy": replica.get("KeyPolicy"),
        "Tags": kms_tags(replica.list("Tags")),
    });
    let region = split_key_arn(primary).map(|(region, _)| region);
    Call { region, ..Kms.call("ReplicateKey", parameters) }
}

/// The order is that of AWS, so that the same key policies allow the same updates. Rotation can be
/// changed only while the key is enabled.
fn update_key<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let call = |operation, mut parameters: Value| {
        parameters["KeyId"] = key_id(new).into();
        Kms.call(operation, parameters)
    };
    let [was_enabled, is_enabled] = [old, new].map(|key| key.get("Enabled") != false);
    let [was_rotated, is_rotated] = [old, new].map(|key| key.get("EnableKeyRotation") == true);
    let mut calls = Vec::new();
    if is_enabled && !was_enabled {
        calls.push(call("EnableKey", json!({})));
    }
    if is_rotated && (!was_rotated || old.differs(new, "RotationPeriodInDays")) {
        let days = new.get("RotationPeriodInDays").as_u64().or(was_rotated.then_some(365));
        calls.push(call("EnableKeyRotation", json!({"RotationPeriodInDays": days})));
    } else if was_rotated && !is_rotated {
        calls.push(call("DisableKeyRotation", json!({})));
    }
    if was_enabled && !is_enabled {
        calls.push(call("DisableKey", json!({})));
    }
    if old.differs(new, "Description") {
        calls.push(call("UpdateKeyDescription", json!({"Description": new.text("Description")})));
    }
    if old.differs(new, "KeyPolicy") {
        let policy = own_policy(new).map_or_else(|| default_policy(new), Into::into);
        calls.push(call("PutKeyPolicy", json!({"Policy": policy, BYPASS: new.get(BYPASS)})));
    }
    let (removed, added) = old.tag_changes(new);
    calls.extend(removed.map(|keys| call("UntagResource", json!({"TagKeys": keys}))));
    calls.extend(added.map(|tags| call("TagResource", json!({"Tags": kms_tags(tags)}))));
    steps(calls)
}

/// An empty string stands for the default policy, as on AWS.
fn own_policy<'a>(key: &Subject<'a>) -> Option<&'a str> {
    Some(key.text("KeyPolicy")).filter(|policy| !policy.is_empty())
}

fn default_policy(key: &Subject<'_>) -> String {
    let statement = json!({
        "Sid": "Enable IAM User Permissions",
        "Effect": "Allow",
        "Principal": {"AWS": key.place.arn("iam", "root")},
        "Action": "kms:*",
        "Resource": "*",
    });
    json!({"Version": "2012-10-17", "Id": "key-default", "Statement": [statement]}).to_string()
}

fn schedule_deletion(key: &Subject<'_>) -> Vec<Step> {
    let days = key.get("PendingWindowInDays");
    let parameters = json!({"KeyId": key_id(key), "PendingWindowInDays": days});
    steps([Kms.call("ScheduleKeyDeletion", parameters).tolerating(DELETED)])
}

fn describe(key_id: &str) -> Call {
    Kms.call("DescribeKey", json!({"KeyId": key_id})).tolerating(NOT_FOUND)
}

/// Finds an alias, and reports its target in the form that the template uses.
fn find_alias(alias: &Subject<'_>) -> Lookup {
    let field = if alias.text("TargetKeyId").starts_with("arn:") { "Arn" } else { "KeyId" };
    let pick = move |found: &Value| Some(json!({"TargetKeyId": found["KeyMetadata"][field]}));
    describe(alias.text("AliasName")).picking(pick)
}

/// Returns tags with the field names of KMS, or `null` if there are none.
fn kms_tags<'a>(tags: impl IntoIterator<Item = &'a Value>) -> Value {
    let rename = |tag: &Value| json!({"TagKey": tag["Key"], "TagValue": tag["Value"]});
    let tags: Vec<_> = tags.into_iter().map(rename).collect();
    if tags.is_empty() { Value::Null } else { tags.into() }
}
