//! A matrix of all operations on keys in the states `Creating` and `Updating`, with the exact
//! message of each refusal.
//!
//! Both states end as soon as the Regions can exchange messages, so the tests cut the link between
//! them. The tests with real clients cover the other states (`tests/python/kms/test_key_states.py`).

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use meridian_model::shapes::CreateAliasRequest;
use meridian_model::{Clock as _, ErrorCode, KeyId, KeyState, Operation, Region, Request};
use meridian_state::records::command::{ReserveReplica, UpdatePrimaryRegion};
use meridian_state::records::messages::Delivered;
use meridian_state::{Command, Op};
use meridian_testkit::imports::wrap_material;
use meridian_testkit::{Client, Cluster, region};
use serde_json::{Value, json};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

/// Columns: the operation, the kind of the key, the result for a replica that is `Creating`, the
/// result for a former primary that is `Updating`, and the request. Words that begin with `$` are
/// replaced by IDs and data of the key, see [`Substitutions`].
///
/// `ok`: succeeds. `-`: no key of this kind can be in this state. Other results: see [`refusal`]. A
/// former primary is a replica as soon as it hands over its role, so it refuses changes of the
/// rotation.
const MATRIX: &str = r#"
    CancelKeyDeletion                    aes       not_pending  not_pending  {"KeyId":"$KEY"}
    CreateAlias                          aes       ok           ok           {"TargetKeyId":"$KEY","AliasName":"alias/new"}
    CreateGrant                          aes       creating     ok           {"KeyId":"$KEY","GranteePrincipal":"arn:aws:iam::000000000001:root","Operations":["Decrypt"],"Name":"new"}
    Decapsulate                          kem       creating     ok           {"KeyId":"$KEY","EncapsulationAlgorithm":"ML_KEM","SharedSecretCiphertextBlob":"$MADE"}
    Decrypt                              aes       creating     ok           {"CiphertextBlob":"$MADE"}
    DeleteAlias                          aes       ok           ok           {"AliasName":"alias/new"}
    DeleteImportedKeyMaterial            aes       origin       origin       {"KeyId":"$KEY"}
    DeleteImportedKeyMaterial            imported  -            updating     {"KeyId":"$KEY"}
    DeriveSharedSecret                   ecdh      creating     ok           {"KeyId":"$KEY","KeyAgreementAlgorithm":"ECDH","PublicKey":"$MADE"}
    DescribeKey                          aes       ok           ok           {"KeyId":"$KEY"}
    DisableKey                           aes       creating     updating     {"KeyId":"$KEY"}
    DisableKeyRotation                   aes       creating     replica      {"KeyId":"$KEY"}
    EnableKey                            aes       creating     updating     {"KeyId":"$KEY"}
    EnableKeyRotation                    aes       creating     replica      {"KeyId":"$KEY"}
    Encapsulate                          kem       creating     ok           {"KeyId":"$KEY","EncapsulationAlgorithm":"ML_KEM"}
    Encrypt                              aes       creating     ok           {"KeyId":"$KEY","Plaintext":"AAAA"}
    GenerateDataKey                      aes       creating     ok           {"KeyId":"$KEY","KeySpec":"AES_256"}
    GenerateDataKeyPair                  aes       creating     ok           {"KeyId":"$KEY","KeyPairSpec":"ECC_NIST_P256"}
    GenerateDataKeyPairWithoutPlaintext  aes       creating     ok           {"KeyId":"$KEY","KeyPairSpec":"ECC_NIST_P256"}
    GenerateDataKeyWithoutPlaintext      aes       creating     ok           {"KeyId":"$KEY","KeySpec":"AES_256"}
    GenerateMac                          hmac      creating     ok           {"KeyId":"$KEY","Message":"AAAA","MacAlgorithm":"HMAC_SHA_256"}
    GetKeyLastUsage                      aes       ok           ok           {"KeyId":"$KEY"}
    GetKeyPolicy                         aes       ok           ok           {"KeyId":"$KEY"}
    GetKeyRotationStatus                 aes       ok           ok           {"KeyId":"$KEY"}
    GetParametersForImport               aes       origin       origin       {"KeyId":"$KEY","WrappingAlgorithm":"RSAES_OAEP_SHA_256","WrappingKeySpec":"RSA_2048"}
    GetParametersForImport               imported  -            updating     {"KeyId":"$KEY","WrappingAlgorithm":"RSAES_OAEP_SHA_256","WrappingKeySpec":"RSA_2048"}
    GetPublicKey                         ecdsa     creating     ok           {"KeyId":"$KEY"}
    ImportKeyMaterial                    aes       origin       origin       {"KeyId":"$KEY","ImportToken":"AAAA","EncryptedKeyMaterial":"AAAA","ExpirationModel":"KEY_MATERIAL_DOES_NOT_EXPIRE"}
    ImportKeyMaterial                    imported  -            ok           {"KeyId":"$KEY","ImportToken":"$TOKEN","EncryptedKeyMaterial":"$MADE","ExpirationModel":"KEY_MATERIAL_DOES_NOT_EXPIRE"}
    ListAliases                          aes       ok           ok           {"KeyId":"$KEY"}
    ListGrants                           aes       ok           ok           {"KeyId":"$KEY"}
    ListKeyPolicies                      aes       ok           ok           {"KeyId":"$KEY"}
    ListKeyRotations                     aes       ok           ok           {"KeyId":"$KEY"}
    ListResourceTags                     aes       ok           ok           {"KeyId":"$KEY"}
    PutKeyPolicy                         aes       ok           ok           {"KeyId":"$KEY","Policy":"{\"Statement\":{\"Effect\":\"Allow\",\"Principal\":\"*\",\"Action\":\"kms:*\",\"Resource\":\"*\"}}"}
    ReEncrypt                            aes       creating     ok           {"CiphertextBlob":"$MADE","DestinationKeyId":"alias/beside"}
    ReEncrypt                            aes       creating     ok           {"CiphertextBlob":"$BESIDE","DestinationKeyId":"$KEY"}
    ReplicateKey                         aes       creating     updating     {"KeyId":"$KEY","ReplicaRegion":"eu-west-1"}
    RetireGrant                          aes       hidden       ok           {"KeyId":"$KEY","GrantId":"$GRANT"}
    RevokeGrant                          hmac      no_grant     ok           {"KeyId":"$KEY","GrantId":"$GRANT"}
    RotateKeyOnDemand                    aes       creating     replica      {"KeyId":"$KEY"}
    ScheduleKeyDeletion                  ecdh      ok           updating     {"KeyId":"$KEY"}
    Sign                                 ecdsa     creating     ok           {"KeyId":"$KEY","Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}
    TagResource                          aes       ok           ok           {"KeyId":"$KEY","Tags":[{"TagKey":"a","TagValue":"b"}]}
    UntagResource                        aes       ok           ok           {"KeyId":"$KEY","TagKeys":["a"]}
    UpdateAlias                          aes       ok           ok           {"TargetKeyId":"$KEY","AliasName":"alias/beside"}
    UpdateKeyDescription                 aes       ok           ok           {"KeyId":"$KEY","Description":"new"}
    UpdatePrimaryRegion                  aes       creating     ok           {"KeyId":"$KEY","PrimaryRegion":"us-west-2"}
    Verify                               ecdsa     creating     ok           {"KeyId":"$KEY","Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256","Signature":"$MADE"}
    VerifyMac                            hmac      creating     ok           {"KeyId":"$KEY","Message":"AAAA","MacAlgorithm":"HMAC_SHA_256","Mac":"$MADE"}
"#;

/// Operations that refer to no existing key. They have no row.
const WITHOUT_KEY: [Operation; 10] = [
    Operation::ConnectCustomKeyStore,
    Operation::CreateCustomKeyStore,
    Operation::CreateKey,
    Operation::DeleteCustomKeyStore,
    Operation::DescribeCustomKeyStores,
    Operation::DisconnectCustomKeyStore,
    Operation::GenerateRandom,
    Operation::ListKeys,
    Operation::ListRetirableGrants,
    Operation::UpdateCustomKeyStore,
];

/// The kinds of keys, with key spec and key usage. The last three columns define the value of
/// `$MADE`: a member of the response to a request.
const KINDS: &str = r#"
    aes    SYMMETRIC_DEFAULT  ENCRYPT_DECRYPT          CiphertextBlob              Encrypt       {"KeyId":"$KEY","Plaintext":"AAAA"}
    ecdsa  ECC_NIST_P256      SIGN_VERIFY              Signature                   Sign          {"KeyId":"$KEY","Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}
    ecdh   ECC_NIST_P256      KEY_AGREEMENT            PublicKey                   GetPublicKey  {"KeyId":"$KEY"}
    hmac   HMAC_256           GENERATE_VERIFY_MAC      Mac                         GenerateMac   {"KeyId":"$KEY","Message":"AAAA","MacAlgorithm":"HMAC_SHA_256"}
    kem    ML_KEM_768         ENCAPSULATE_DECAPSULATE  SharedSecretCiphertextBlob  Encapsulate   {"KeyId":"$KEY","EncapsulationAlgorithm":"ML_KEM"}
"#;

/// The values of the words that begin with `$`.
type Substitutions = BTreeMap<&'static str, String>;

/// The keys of a Region by their kind. All are in the same state.
struct TestKeys {
    client: Client,
    keys: BTreeMap<String, Substitutions>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_while_a_key_is_creating_or_updating() {
    let cluster = Cluster::builder().regions(&[EAST, WEST]).nodes(1).start().await;
    let (creating, updating) = creating_and_updating(&cluster).await;
    let mut seen = BTreeSet::from(WITHOUT_KEY);
    for [name, kind, on_replica, on_primary, body] in rows(MATRIX) {
        let operation = Operation::from_name(name).unwrap_or_else(|| panic!("no operation {name}"));
        creating.check(operation, kind, on_replica, body).await;
        updating.check(operation, kind, on_primary, body).await;
        seen.insert(operation);
    }
    assert!(seen.iter().eq(Operation::ALL), "an operation has no row; there are {seen:?}");
    cluster.shutdown().await;
}

/// Returns the cells of each line. No cell contains white space, not even the request.
fn rows<const CELLS: usize>(table: &str) -> impl Iterator<Item = [&str; CELLS]> {
    let lines = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    lines.filter(|cells| !cells.is_empty()).map(|cells| cells.try_into().expect("a full row"))
}

fn request(operation: Operation, body: &str, words: &Substitutions) -> Request {
    let body =
        words.iter().fold(body.to_owned(), |body, (word, meaning)| body.replace(word, meaning));
    Request::decode(operation, body.as_bytes())
        .unwrap_or_else(|error| panic!("{operation} {body}: {error}"))
}

/// Creates a replica of every kind that never gets its material, and a former primary of every kind
/// whose successor never answers.
async fn creating_and_updating(cluster: &Cluster) -> (TestKeys, TestKeys) {
    let east = region(EAST);
    let west = region(WEST);
    let client = cluster.client(&east);
    let replicas = new_keys(&client).await;
    let mut primaries = new_keys(&client).await;
    primaries.insert("imported".to_owned(), new_imported_key(&client).await);
    for key_id in key_ids(&primaries) {
        client.replicate(key_id, &west).await.expect("replicated");
    }
    cluster.await_empty_outboxes().await;
    cluster.switchboard().partition(&east, &west);
    for key_id in key_ids(&replicas) {
        let reserve = ReserveReplica {
            key_id,
            region: west.clone(),
            created_at: cluster.clock().now(),
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
        };
        commit(cluster, &east, Op::ReserveReplica(reserve)).await;
    }
    deliver_without_material(cluster, &east, &west).await;
    for key_id in key_ids(&primaries) {
        let update = UpdatePrimaryRegion { key_id, region: west.clone(), request: Vec::new() };
        commit(cluster, &east, Op::UpdatePrimaryRegion(update)).await;
    }
    let creating = TestKeys::new(cluster.client(&west), replicas, KeyState::Creating).await;
    (creating, TestKeys::new(client, primaries, KeyState::Updating).await)
}

fn key_ids(keys: &BTreeMap<String, Substitutions>) -> Vec<KeyId> {
    keys.values().map(|words| words["$KEY"].parse().expect("a key ID")).collect()
}

async fn commit(cluster: &Cluster, region: &Region, op: Op) {
    let leader = cluster.await_leader(region).await;
    let command = Command { at: cluster.clock().now(), op };
    cluster
        .group(&leader)
        .propose(&command)
        .await
        .expect("committed")
        .outcome
        .expect("not refused");
}

/// Applies all messages in the outbox for `to` there, without the key material.
async fn deliver_without_material(cluster: &Cluster, from: &Region, to: &Region) {
    let leader = cluster.await_leader(from).await;
    for row in cluster.state(&leader).outbox_for(to) {
        let apply = Op::ApplyMessage {
            from: from.clone(),
            sequence: row.sequence,
            committed_at: row.committed_at,
            message: Delivered::Plain(row.message.clone()),
        };
        commit(cluster, to, apply).await;
    }
}

/// Creates a multi-Region key of every kind, with a grant and with the value of `$MADE`.
async fn new_keys(client: &Client) -> BTreeMap<String, Substitutions> {
    let mut keys = BTreeMap::new();
    for [kind, spec, usage, member, operation, body] in rows(KINDS) {
        let create = json!({ "KeySpec": spec, "KeyUsage": usage, "MultiRegion": true }).to_string();
        let created =
            answer(client, request(Operation::CreateKey, &create, &Substitutions::new())).await;
        let mut words = Substitutions::from([("$KEY", text(&created["KeyMetadata"]["KeyId"]))]);
        let operation = Operation::from_name(operation).expect("an operation");
        words
            .insert("$MADE", text(&answer(client, request(operation, body, &words)).await[member]));
        let grant = r#"{"KeyId":"$KEY","GranteePrincipal":"arn:aws:iam::000000000001:root",
            "Operations":["DescribeKey"],"Name":"old"}"#;
        words.insert(
            "$GRANT",
            text(&answer(client, request(Operation::CreateGrant, grant, &words)).await["GrantId"]),
        );
        keys.insert(kind.to_owned(), words);
    }
    keys
}

/// Creates a multi-Region key with imported material, and the data for a second import of it.
async fn new_imported_key(client: &Client) -> Substitutions {
    let key_id = client.create_external_key(true).await.expect("created");
    let parameters = client.import_parameters(key_id).await.expect("a wrapping key");
    client.import(&parameters, &MATERIAL, None).await.expect("imported");
    Substitutions::from([
        ("$KEY", key_id.to_string()),
        ("$TOKEN", BASE64.encode(parameters.import_token.as_slice())),
        ("$MADE", BASE64.encode(wrap_material(&parameters, &MATERIAL).as_slice())),
    ])
}

async fn answer(client: &Client, request: Request) -> Value {
    let response = client.send(request).await.expect("not refused");
    serde_json::from_slice(&response.to_json()).expect("JSON")
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

impl TestKeys {
    /// Checks that all keys are in `state`, and creates a single-Region key for requests that need
    /// two keys.
    async fn new(
        client: Client,
        mut keys: BTreeMap<String, Substitutions>,
        state: KeyState,
    ) -> Self {
        let beside = client.create_key("beside").await.expect("created").key_id;
        let alias = CreateAliasRequest {
            alias_name: "alias/beside".to_owned(),
            target_key_id: beside.clone(),
        };
        client.call(alias).await.expect("an alias");
        let ciphertext = client.encrypt(&beside, b"beside").await.expect("encrypted");
        for words in keys.values_mut() {
            words.insert("$BESIDE", BASE64.encode(ciphertext.as_slice()));
            assert_eq!(client.describe(&words["$KEY"]).await.expect("described").key_state, state);
        }
        Self { client, keys }
    }

    /// Sends the request of a row and compares the result with `cell`.
    async fn check(&self, operation: Operation, kind: &str, cell: &str, body: &str) {
        if cell == "-" {
            return;
        }
        let words = &self.keys[kind];
        let before = self.client.describe(&words["$KEY"]).await.expect("described");
        let outcome = self.client.send(request(operation, body, words)).await;
        let refused = outcome.err().map(|error| (error.code, error.message));
        let expected = (cell != "ok").then(|| refusal(cell, &before.arn, words));
        assert_eq!(refused, expected, "{operation} of {kind}, which is {}", before.key_state);
        if expected.is_some() {
            let after = self.client.describe(&words["$KEY"]).await.expect("described");
            assert_eq!(after, before, "{operation} was refused and changed something");
        }
    }
}

/// Returns the error code and the message for a cell of the table.
fn refusal(cell: &str, key: &str, words: &Substitutions) -> (ErrorCode, String) {
    let (code, text) = match cell {
        "creating" => (ErrorCode::KmsInvalidState, "is creating."),
        "updating" => (ErrorCode::KmsInvalidState, "is updating."),
        "not_pending" => (ErrorCode::KmsInvalidState, "is not pending deletion."),
        "replica" => (ErrorCode::UnsupportedOperation, "is not a multi-region primary key."),
        "origin" => (
            ErrorCode::UnsupportedOperation,
            "origin is AWS_KMS which is not valid for this operation.",
        ),
        "hidden" => {
            let account = key.split(':').nth(4).expect("an ARN");
            return (
                ErrorCode::AccessDenied,
                format!(
                    "User: arn:aws:iam::{account}:root is not authorized to perform: \
                     kms:RetireGrant on this resource because the resource does not exist in this \
                     Region, no resource-based policies allow access, or a resource-based policy \
                     explicitly denies access"
                ),
            );
        }
        "no_grant" => {
            return (ErrorCode::NotFound, format!("Grant ID {} not found", words["$GRANT"]));
        }
        other => panic!("no cell {other}"),
    };
    (code, format!("{key} {text}"))
}

/// The imported key material.
const MATERIAL: [u8; 32] = [7; 32];
