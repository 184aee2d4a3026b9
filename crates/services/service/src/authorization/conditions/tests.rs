//! Tests of the values of condition keys, by operation.

mod global;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use meridian_identity::{CallContext, Caller, ServiceCall, VpcEndpoint};
use meridian_model::{
    KeyId, KeySpec, KeyState, KeyUsageType, Operation, OriginType, Partition, Region, Request,
    Timestamp,
};
use meridian_policy::{ConditionContext as _, ContextKey, ContextValue};
use meridian_state::{KeyRecord, MultiRegion, RegionState};

use crate::authorization::conditions::global::Global;
use crate::authorization::conditions::{Conditions, KeyProperties, Subject};

/// Input of a decision in a test.
struct Decision {
    state: RegionState,
    key: KeyRecord,
    caller: Caller,
    endpoint: Option<VpcEndpoint>,
}

impl Decision {
    fn new() -> Self {
        let region: Region = "us-west-2".parse().expect("a Region");
        let account = "111122223333".parse().expect("12 digits");
        let key = KeyRecord {
            key_id: KeyId::single_region([1; 16]),
            account,
            created_at: Timestamp::default(),
            description: String::new(),
            spec: KeySpec::Rsa2048,
            usage: KeyUsageType::SignVerify,
            origin: OriginType::External,
            state: KeyState::Enabled,
            deletion: None,
            current_material: None,
            multi_region: None,
        };
        let caller = Caller::user(Partition::Aws, account, "alice", "AIDAALICE", "AKIA");
        Self { state: RegionState::new(region, Partition::Aws), key, caller, endpoint: None }
    }

    fn about_a_symmetric_key() -> Self {
        let mut decision = Self::new();
        decision.key.spec = KeySpec::SymmetricDefault;
        decision.key.usage = KeyUsageType::EncryptDecrypt;
        decision
    }

    /// Returns the value of the condition key `name` in a decision about `action`. `operation` and
    /// `body` are the request.
    fn value(&self, operation: &str, action: &'static str, body: &str, name: &str) -> String {
        let operation = Operation::from_name(operation).expect(operation);
        let request = Request::decode(operation, body.as_bytes()).expect(body);
        self.value_about(Subject::Key(&self.state, &self.key), &request, action, name)
    }

    fn value_about(
        &self,
        subject: Subject<'_>,
        request: &Request,
        action: &'static str,
        name: &str,
    ) -> String {
        let context = CallContext {
            request_id: String::new(),
            caller: Arc::new(self.caller.clone()),
            source_ip: IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7)),
            user_agent: Some("aws-cli".to_owned()),
            referer: Some("https://console.example/".to_owned()),
            host_header: None,
            is_secure: true,
            tls: None,
            endpoint: self.endpoint.clone(),
            signed: None,
            late_grants: Vec::new(),
        };
        let now = Timestamp::from_millis(1_660_171_107_475);
        let global = Global { context: &context, state: &self.state, now, tags: None };
        let conditions = Conditions {
            global,
            action,
            request,
            subject,
            recipient: None,
            pending_usage: None,
            is_same_key: &|| action == "ReEncryptTo",
        };
        let key = ContextKey::parse(name).expect(name);
        match conditions.value(&key) {
            None => "absent".to_owned(),
            Some(ContextValue::One(value)) => value.into_owned(),
            Some(ContextValue::Many(values)) => format!("[{}]", values.join(" ")),
        }
    }
}

/// Checks the values that condition keys have for requests, each given by its operation and body
/// (AWS KMS Developer Guide, "AWS KMS condition keys": parameters, their defaults, and parameters
/// without a default).
fn check_parameters(cases: &[(&str, &str, &str, &str)]) {
    let decision = Decision::new();
    for (operation, body, name, expected) in cases {
        let action = Operation::from_name(operation).expect(operation).name();
        assert_eq!(decision.value(operation, action, body, name), *expected, "{operation} {name}");
    }
}

#[test]
fn parameters_and_their_defaults() {
    check_parameters(&[
        (
            "Encrypt",
            r#"{"KeyId":"k","Plaintext":"AAAA"}"#,
            "kms:EncryptionAlgorithm",
            "SYMMETRIC_DEFAULT",
        ),
        (
            "Encrypt",
            r#"{"KeyId":"k","Plaintext":"AAAA","EncryptionAlgorithm":"RSAES_OAEP_SHA_1"}"#,
            "kms:EncryptionAlgorithm",
            "RSAES_OAEP_SHA_1",
        ),
        ("GenerateDataKey", r#"{"KeyId":"k"}"#, "kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT"),
        ("DescribeKey", r#"{"KeyId":"k"}"#, "kms:EncryptionAlgorithm", "absent"),
        (
            "Sign",
            r#"{"KeyId":"k","Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}"#,
            "kms:MessageType",
            "RAW",
        ),
        (
            "Verify",
            r#"{"KeyId":"k","Message":"AAAA","Signature":"AAAA","MessageType":"DIGEST",
                "SigningAlgorithm":"ECDSA_SHA_256"}"#,
            "kms:SigningAlgorithm",
            "ECDSA_SHA_256",
        ),
        (
            "GenerateMac",
            r#"{"KeyId":"k","Message":"AAAA","MacAlgorithm":"HMAC_SHA_384"}"#,
            "kms:MacAlgorithm",
            "HMAC_SHA_384",
        ),
        (
            "GenerateDataKeyPair",
            r#"{"KeyId":"k","KeyPairSpec":"RSA_2048"}"#,
            "kms:DataKeyPairSpec",
            "RSA_2048",
        ),
        (
            "ScheduleKeyDeletion",
            r#"{"KeyId":"k"}"#,
            "kms:ScheduleKeyDeletionPendingWindowInDays",
            "30",
        ),
        (
            "ScheduleKeyDeletion",
            r#"{"KeyId":"k","PendingWindowInDays":7}"#,
            "kms:schedulekeydeletionpendingwindowindays",
            "7",
        ),
        ("EnableKeyRotation", r#"{"KeyId":"k"}"#, "kms:RotationPeriodInDays", "365"),
        (
            "PutKeyPolicy",
            r#"{"KeyId":"k","Policy":"x"}"#,
            "kms:BypassPolicyLockoutSafetyCheck",
            "absent",
        ),
        (
            "PutKeyPolicy",
            r#"{"KeyId":"k","Policy":"x","BypassPolicyLockoutSafetyCheck":true}"#,
            "kms:BypassPolicyLockoutSafetyCheck",
            "true",
        ),
        ("PutKeyPolicy", r#"{"KeyId":"k","Policy":"x"}"#, "kms:PolicyName", "default"),
        ("GetKeyPolicy", r#"{"KeyId":"k"}"#, "kms:PolicyName", "default"),
        ("GetKeyPolicy", r#"{"KeyId":"k","PolicyName":"AWS_RAM"}"#, "kms:PolicyName", "AWS_RAM"),
        ("ListKeyPolicies", r#"{"KeyId":"k"}"#, "kms:PolicyName", "absent"),
        (
            "DeriveSharedSecret",
            r#"{"KeyId":"k","KeyAgreementAlgorithm":"ECDH","PublicKey":"AAAA"}"#,
            "kms:KeyAgreementAlgorithm",
            "ECDH",
        ),
        ("GetPublicKey", r#"{"KeyId":"k"}"#, "kms:KeyAgreementAlgorithm", "absent"),
        (
            "ReplicateKey",
            r#"{"KeyId":"k","ReplicaRegion":"eu-west-1"}"#,
            "kms:ReplicaRegion",
            "eu-west-1",
        ),
        (
            "UpdatePrimaryRegion",
            r#"{"KeyId":"k","PrimaryRegion":"eu-west-1"}"#,
            "kms:PrimaryRegion",
            "eu-west-1",
        ),
        (
            "UpdatePrimaryRegion",
            r#"{"KeyId":"k","PrimaryRegion":"eu-west-1"}"#,
            "kms:ReplicaRegion",
            "absent",
        ),
        ("ListGrants", r#"{"KeyId":"k"}"#, "kms:GrantIsForAWSResource", "false"),
        ("RevokeGrant", r#"{"KeyId":"k","GrantId":"g"}"#, "kms:GrantIsForAWSResource", "false"),
        ("DescribeKey", r#"{"KeyId":"k"}"#, "kms:GrantIsForAWSResource", "absent"),
    ]);
}

/// The operations that create data keys, with a request for each.
const OF_DATA_KEYS: [(&str, &str); 4] = [
    ("GenerateDataKey", r#"{"KeyId":"alias/a","EncryptionContext":{"AppName":"ExampleApp"}}"#),
    (
        "GenerateDataKeyWithoutPlaintext",
        r#"{"KeyId":"alias/a","EncryptionContext":{"AppName":"ExampleApp"}}"#,
    ),
    (
        "GenerateDataKeyPair",
        r#"{"KeyId":"alias/a","KeyPairSpec":"ECC_NIST_P256",
            "EncryptionContext":{"AppName":"ExampleApp"}}"#,
    ),
    (
        "GenerateDataKeyPairWithoutPlaintext",
        r#"{"KeyId":"alias/a","KeyPairSpec":"ECC_NIST_P256",
            "EncryptionContext":{"AppName":"ExampleApp"}}"#,
    ),
];

#[test]
fn all_operations_that_make_data_keys_give_the_same() {
    let decision = Decision::about_a_symmetric_key();
    for (operation, body) in OF_DATA_KEYS {
        let makes_pairs = operation.contains("Pair");
        for (name, expected) in [
            ("kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT"),
            ("kms:EncryptionContext:AppName", "ExampleApp"),
            ("kms:EncryptionContextKeys", "[AppName]"),
            ("kms:RequestAlias", "alias/a"),
            ("kms:DataKeyPairSpec", if makes_pairs { "ECC_NIST_P256" } else { "absent" }),
        ] {
            assert_eq!(
                decision.value(operation, operation, body, name),
                expected,
                "{operation} {name}"
            );
        }
    }
}

#[test]
fn inverse_operations_have_the_same_condition_keys() {
    check_parameters(&[
        (
            "Decrypt",
            r#"{"CiphertextBlob":"AAAA","KeyId":"k","EncryptionAlgorithm":"RSAES_OAEP_SHA_256"}"#,
            "kms:EncryptionAlgorithm",
            "RSAES_OAEP_SHA_256",
        ),
        ("Decrypt", r#"{"CiphertextBlob":"AAAA"}"#, "kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT"),
        (
            "VerifyMac",
            r#"{"KeyId":"k","Message":"AAAA","Mac":"AAAA","MacAlgorithm":"HMAC_SHA_384"}"#,
            "kms:MacAlgorithm",
            "HMAC_SHA_384",
        ),
        (
            "Sign",
            r#"{"KeyId":"k","Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}"#,
            "kms:SigningAlgorithm",
            "ECDSA_SHA_256",
        ),
        (
            "Verify",
            r#"{"KeyId":"k","Message":"AAAA","Signature":"AAAA",
                "SigningAlgorithm":"ECDSA_SHA_256"}"#,
            "kms:MessageType",
            "RAW",
        ),
        (
            "TagResource",
            r#"{"KeyId":"k","Tags":[{"TagKey":"Restricted","TagValue":""}]}"#,
            "aws:TagKeys",
            "[Restricted]",
        ),
        (
            "UntagResource",
            r#"{"KeyId":"k","TagKeys":["Restricted"]}"#,
            "aws:TagKeys",
            "[Restricted]",
        ),
    ]);
}

#[test]
fn parameters_of_imports() {
    check_parameters(&[
        (
            "ImportKeyMaterial",
            r#"{"KeyId":"k","ImportToken":"AAAA","EncryptedKeyMaterial":"AAAA",
                "ValidTo":1546257599}"#,
            "kms:ValidTo",
            "1546257599",
        ),
        (
            "ImportKeyMaterial",
            r#"{"KeyId":"k","ImportToken":"AAAA","EncryptedKeyMaterial":"AAAA"}"#,
            "kms:ExpirationModel",
            "absent",
        ),
        (
            "ImportKeyMaterial",
            r#"{"KeyId":"k","ImportToken":"AAAA","EncryptedKeyMaterial":"AAAA",
                "ExpirationModel":"KEY_MATERIAL_DOES_NOT_EXPIRE"}"#,
            "kms:ExpirationModel",
            "KEY_MATERIAL_DOES_NOT_EXPIRE",
        ),
        (
            "GetParametersForImport",
            r#"{"KeyId":"k","WrappingAlgorithm":"RSAES_OAEP_SHA_1","WrappingKeySpec":"RSA_4096"}"#,
            "kms:WrappingKeySpec",
            "RSA_4096",
        ),
        (
            "GetParametersForImport",
            r#"{"KeyId":"k","WrappingAlgorithm":"RSAES_OAEP_SHA_1","WrappingKeySpec":"RSA_4096"}"#,
            "kms:WrappingAlgorithm",
            "RSAES_OAEP_SHA_1",
        ),
    ]);
}

#[test]
fn the_key_of_a_decision() {
    let mut decision = Decision::new();
    let describe = |decision: &Decision, name: &str| {
        decision.value("DescribeKey", "DescribeKey", r#"{"KeyId":"k"}"#, name)
    };
    for (name, expected) in [
        ("kms:KeySpec", "RSA_2048"),
        ("kms:CustomerMasterKeySpec", "RSA_2048"),
        ("kms:KeyUsage", "SIGN_VERIFY"),
        ("kms:CustomerMasterKeyUsage", "SIGN_VERIFY"),
        ("kms:KeyOrigin", "EXTERNAL"),
        ("kms:MultiRegion", "false"),
        ("kms:MultiRegionKeyType", "absent"),
        ("kms:CallerAccount", "111122223333"),
        ("kms:ViaService", "absent"),
        ("kms:ResourceAliases", "absent"),
        ("aws:ResourceTag/Purpose", "absent"),
        ("aws:ResourceAccount", "444455556666"),
        ("kms:NoSuchKey", "absent"),
    ] {
        decision.key.account = "444455556666".parse().expect("12 digits");
        assert_eq!(describe(&decision, name), expected, "{name}");
    }
    decision.key.multi_region = Some(MultiRegion {
        epoch: 1,
        version: 1,
        primary: "eu-west-1".parse().expect("a Region"),
        replicas: BTreeMap::default(),
        missing_materials: BTreeSet::default(),
    });
    for (name, expected) in [("kms:MultiRegion", "true"), ("kms:MultiRegionKeyType", "REPLICA")] {
        assert_eq!(describe(&decision, name), expected, "{name}, of a key in a set");
    }
}

#[test]
fn actions_without_a_key_have_no_keys_of_the_service() {
    let decision = Decision::new();
    let request = Request::decode(Operation::ListKeys, b"{}").expect("a request");
    let of_list = decision.value_about(Subject::Other, &request, "ListKeys", "kms:CallerAccount");
    assert_eq!(of_list, "111122223333");
    for name in [
        "kms:CallerAccount",
        "kms:KeySpec",
        "kms:MultiRegion",
        "kms:ViaService",
        "kms:RequestAlias",
    ] {
        assert_eq!(
            decision.value_about(Subject::Other, &request, "DeleteAlias", name),
            "absent",
            "{name}"
        );
    }
    let store = Request::decode(Operation::DescribeCustomKeyStores, b"{}").expect("a request");
    let of_store =
        |name| decision.value_about(Subject::KeyStores, &store, "DescribeCustomKeyStores", name);
    assert_eq!(of_store("kms:CallerAccount"), "111122223333");
    assert_eq!(of_store("kms:KeySpec"), "absent");
    let mut through_a_service = Decision::new();
    through_a_service.caller.service_call = Some(ServiceCall::by("s3.amazonaws.com"));
    let random =
        Request::decode(Operation::GenerateRandom, br#"{"NumberOfBytes":1}"#).expect("a request");
    let of_random =
        |name| through_a_service.value_about(Subject::Other, &random, "GenerateRandom", name);
    assert_eq!(
        (of_random("kms:ViaService"), of_random("aws:ViaAWSService")),
        ("absent".into(), "true".into())
    );
}

#[test]
fn a_new_key_is_what_the_request_makes() {
    let decision = Decision::new();
    let body = br#"{"MultiRegion":true,"Tags":[{"TagKey":"Purpose","TagValue":"Test"}]}"#;
    let request = Request::decode(Operation::CreateKey, body).expect("a request");
    let new_key = KeyProperties {
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::AwsKms,
        multi_region: Some(meridian_model::MultiRegionKeyType::Primary),
    };
    for (action, name, expected) in [
        ("CreateKey", "kms:KeySpec", "SYMMETRIC_DEFAULT"),
        ("CreateKey", "kms:KeyOrigin", "AWS_KMS"),
        ("CreateKey", "kms:MultiRegion", "true"),
        ("CreateKey", "kms:MultiRegionKeyType", "PRIMARY"),
        ("CreateKey", "kms:CallerAccount", "111122223333"),
        ("CreateKey", "kms:BypassPolicyLockoutSafetyCheck", "absent"),
        ("CreateKey", "aws:RequestTag/Purpose", "Test"),
        ("CreateKey", "aws:TagKeys", "[Purpose]"),
        ("CreateKey", "aws:ResourceTag/Purpose", "Test"),
        ("TagResource", "aws:ResourceTag/Purpose", "absent"),
        ("CreateKey", "kms:PolicyName", "absent"),
        ("PutKeyPolicy", "kms:PolicyName", "default"),
        ("TagResource", "aws:RequestTag/purpose", "Test"),
    ] {
        let value = decision.value_about(Subject::NewKey(new_key), &request, action, name);
        assert_eq!(value, expected, "{action} {name}");
    }
}

#[test]
fn encryption_contexts_by_name_and_as_a_list() {
    let decision = Decision::about_a_symmetric_key();
    let body = r#"{"KeyId":"k","Plaintext":"AAAA",
        "EncryptionContext":{"AppName":"ExampleApp","aws:geo:arn":"x"}}"#;
    let encrypt = |name: &str| decision.value("Encrypt", "Encrypt", body, name);
    for name in [
        "kms:EncryptionContext:AppName",
        "KMS:encryptioncontext:appname",
        "kms:EncryptionContext:APPNAME",
    ] {
        assert_eq!(encrypt(name), "ExampleApp", "{name}");
    }
    assert_eq!(encrypt("kms:EncryptionContext:aws:geo:arn"), "x");
    assert_eq!(encrypt("kms:EncryptionContext:Stage"), "absent");
    assert_eq!(encrypt("kms:EncryptionContextKeys"), "[AppName aws:geo:arn]");
    let without = r#"{"KeyId":"k","Plaintext":"AAAA"}"#;
    assert_eq!(
        decision.value("Encrypt", "Encrypt", without, "kms:EncryptionContextKeys"),
        "absent"
    );
    for name in ["kms:EncryptionContext:AppName", "kms:EncryptionContextKeys"] {
        let of_asymmetric_key = Decision::new().value("Encrypt", "Encrypt", body, name);
        assert_eq!(
            of_asymmetric_key, "absent",
            "only symmetric encryption keys have an encryption context: {name}"
        );
    }
}

#[test]
fn either_side_of_a_re_encryption_has_its_own() {
    let decision = Decision::about_a_symmetric_key();
    let body = r#"{"CiphertextBlob":"AAAA",
        "SourceKeyId":"alias/from","SourceEncryptionContext":{"a":"1"},
        "DestinationKeyId":"arn:aws:kms:us-west-2:111122223333:alias/to",
        "DestinationEncryptionContext":{"b":"2"},
        "SourceEncryptionAlgorithm":"RSAES_OAEP_SHA_1",
        "DestinationEncryptionAlgorithm":"RSAES_OAEP_SHA_256"}"#;
    for (action, name, expected) in [
        ("ReEncryptFrom", "kms:EncryptionContextKeys", "[a]"),
        ("ReEncryptTo", "kms:EncryptionContextKeys", "[b]"),
        ("ReEncryptFrom", "kms:RequestAlias", "alias/from"),
        ("ReEncryptTo", "kms:RequestAlias", "alias/to"),
        ("ReEncryptFrom", "kms:EncryptionAlgorithm", "RSAES_OAEP_SHA_1"),
        ("ReEncryptTo", "kms:EncryptionAlgorithm", "RSAES_OAEP_SHA_256"),
        ("ReEncryptFrom", "kms:ReEncryptOnSameKey", "false"),
        ("ReEncryptTo", "kms:ReEncryptOnSameKey", "true"),
    ] {
        assert_eq!(decision.value("ReEncrypt", action, body, name), expected, "{action} {name}");
    }
}

#[test]
fn an_alias_counts_only_where_a_request_may_name_its_key_by_one() {
    let decision = Decision::new();
    for (operation, body, expected) in [
        ("DescribeKey", r#"{"KeyId":"alias/finance-key"}"#, "alias/finance-key"),
        (
            "GetPublicKey",
            r#"{"KeyId":"arn:aws:kms:us-west-2:111122223333:alias/x/y"}"#,
            "alias/x/y",
        ),
        ("DescribeKey", r#"{"KeyId":"1234abcd-12ab-34cd-56ef-1234567890ab"}"#, "absent"),
        ("Decrypt", r#"{"CiphertextBlob":"AAAA"}"#, "absent"),
        ("CreateAlias", r#"{"AliasName":"alias/a","TargetKeyId":"alias/b"}"#, "absent"),
        (
            "Sign",
            r#"{"KeyId":"alias/a","Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}"#,
            "alias/a",
        ),
        (
            "Verify",
            r#"{"KeyId":"alias/a","Message":"AAAA","Signature":"AAAA",
                "SigningAlgorithm":"ECDSA_SHA_256"}"#,
            "alias/a",
        ),
        (
            "GenerateMac",
            r#"{"KeyId":"alias/a","Message":"AAAA","MacAlgorithm":"HMAC_SHA_384"}"#,
            "alias/a",
        ),
        (
            "VerifyMac",
            r#"{"KeyId":"alias/a","Message":"AAAA","Mac":"AAAA","MacAlgorithm":"HMAC_SHA_384"}"#,
            "alias/a",
        ),
        (
            "DeriveSharedSecret",
            r#"{"KeyId":"alias/a","KeyAgreementAlgorithm":"ECDH","PublicKey":"AAAA"}"#,
            "alias/a",
        ),
    ] {
        let action = Operation::from_name(operation).expect(operation).name();
        assert_eq!(
            decision.value(operation, action, body, "kms:RequestAlias"),
            expected,
            "{operation}"
        );
    }
}

#[test]
fn what_a_grant_would_give() {
    let decision = Decision::about_a_symmetric_key();
    let body = r#"{"KeyId":"k","GranteePrincipal":"arn:aws:iam::111122223333:role/r",
        "Operations":["Encrypt","Decrypt"],"Constraints":{
        "EncryptionContextSubset":{"Department":"IT"},"EncryptionContextEquals":{}}}"#;
    for (name, expected) in [
        ("kms:GrantOperations", "[Encrypt Decrypt]"),
        ("kms:GranteePrincipal", "arn:aws:iam::111122223333:role/r"),
        ("kms:RetiringPrincipal", "absent"),
        ("kms:GrantConstraintType", "EncryptionContextSubset"),
        ("kms:EncryptionContext:Department", "IT"),
        ("kms:EncryptionContextKeys", "[Department]"),
        ("kms:GrantIsForAWSResource", "false"),
    ] {
        assert_eq!(decision.value("CreateGrant", "CreateGrant", body, name), expected, "{name}");
    }
}

#[test]
fn what_a_grant_would_give_to_a_service() {
    let decision = Decision::about_a_symmetric_key();
    let body = r#"{"KeyId":"k","GranteeServicePrincipal":"s3.amazonaws.com",
        "RetiringServicePrincipal":"sns.amazonaws.com","Operations":["Decrypt"],
        "Constraints":{"SourceArn":"arn:aws:cloudtrail:us-east-1:111122223333:trail/t"}}"#;
    for (name, expected) in [
        ("kms:GranteeServicePrincipal", "s3.amazonaws.com"),
        ("kms:RetiringServicePrincipal", "sns.amazonaws.com"),
        ("kms:GrantConstraintSourceArn", "arn:aws:cloudtrail:us-east-1:111122223333:trail/t"),
        ("kms:GranteePrincipal", "absent"),
        ("kms:RetiringPrincipal", "absent"),
        ("kms:GrantConstraintType", "absent"),
    ] {
        assert_eq!(decision.value("CreateGrant", "CreateGrant", body, name), expected, "{name}");
    }
}
