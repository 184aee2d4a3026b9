//! Changed or foreign ciphertexts are refused, and the errors reveal nothing about keys of other
//! accounts.

use std::collections::BTreeMap;

use meridian_crypto::{MaterialCipher, Secret};
use meridian_model::shapes::{DecryptRequest, EncryptRequest, ReEncryptRequest};
use meridian_model::{Blob, ErrorCode, KeyId, SecretBlob};
use meridian_testkit::waiting::assert_refused;
use meridian_testkit::{Client, Cluster, Seed, account};

fn context(value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([("purpose".to_owned(), value.to_owned())])
}

fn encrypt_request(key_id: &str, value: &str) -> EncryptRequest {
    EncryptRequest {
        key_id: key_id.to_owned(),
        plaintext: SecretBlob::from(&b"sixteen bytes.."[..]),
        encryption_context: context(value),
        grant_tokens: Vec::new(),
        encryption_algorithm: None,
        dry_run: None,
    }
}

async fn encrypt_with_context(client: &Client, key_id: &str, value: &str) -> Blob {
    client.call(encrypt_request(key_id, value)).await.expect("encrypted").ciphertext_blob
}

async fn decrypt_code(
    client: &Client,
    ciphertext: &[u8],
    key_id: Option<&str>,
    value: &str,
) -> ErrorCode {
    let request = DecryptRequest {
        ciphertext_blob: Some(Blob::from(ciphertext)),
        encryption_context: context(value),
        key_id: key_id.map(str::to_owned),
        ..DecryptRequest::default()
    };
    client
        .call(request)
        .await
        .map(drop)
        .expect_err("only the original ciphertext can be decrypted")
        .code
}

/// Returns the position of `part` in `whole`.
fn range_of(whole: &[u8], part: &[u8]) -> std::ops::Range<usize> {
    let start = whole
        .windows(part.len())
        .position(|window| window == part)
        .expect("`whole` contains `part`");
    start..start + part.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_bit_of_a_ciphertext_can_be_changed() {
    let cluster = Cluster::builder().nodes(1).start().await;
    let client = cluster.client(&cluster.regions()[0]);
    let key_id = client.create_key("").await.expect("created").key_id;
    let original = encrypt_with_context(&client, &key_id, "test").await;
    let names_key =
        range_of(original.as_slice(), &key_id.parse::<KeyId>().expect("valid").to_bytes());
    let mut flips = 0;
    for position in 0..original.as_slice().len() {
        for bit in 0..8 {
            let mut changed = original.as_slice().to_vec();
            changed[position] ^= 1 << bit;
            let code = decrypt_code(&client, &changed, None, "test").await;
            // The change of the key ID gives the ID of a key that does not exist, or an invalid ID.
            let expected: &[ErrorCode] = if names_key.contains(&position) {
                &[ErrorCode::AccessDenied, ErrorCode::InvalidCiphertext]
            } else {
                &[ErrorCode::InvalidCiphertext]
            };
            assert!(expected.contains(&code), "bit {bit} of byte {position}: {code}");
            let code = decrypt_code(&client, &changed, Some(&key_id), "test").await;
            let expected: &[ErrorCode] = if names_key.contains(&position) {
                &[ErrorCode::IncorrectKey, ErrorCode::InvalidCiphertext]
            } else {
                &[ErrorCode::InvalidCiphertext]
            };
            assert!(
                expected.contains(&code),
                "bit {bit} of byte {position}, with the key named: {code}"
            );
            flips += 1;
        }
    }
    println!("{flips} changed ciphertexts refused");
    assert!(flips > 8 * 100, "a ciphertext is longer than that");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_part_of_a_ciphertext_can_be_left_out_added_or_exchanged() {
    let cluster = Cluster::builder().nodes(1).start().await;
    let client = cluster.client(&cluster.regions()[0]);
    let key_id = client.create_key("").await.expect("created").key_id;
    let original = encrypt_with_context(&client, &key_id, "test").await;
    let bytes = original.as_slice();
    let invalid = ErrorCode::InvalidCiphertext;
    for length in 1..bytes.len() {
        assert_eq!(
            decrypt_code(&client, &bytes[..length], None, "test").await,
            invalid,
            "cut to {length} bytes"
        );
    }
    assert_eq!(
        decrypt_code(&client, &[bytes, &[0]].concat(), None, "test").await,
        invalid,
        "one byte more"
    );
    for value in ["", "Test", "test "] {
        assert_eq!(decrypt_code(&client, bytes, None, value).await, invalid, "context {value:?}");
    }
    assert_refused(client.decrypt(&original).await, invalid);
    // Two ciphertexts of one key, of equal length: a prefix of one with the rest of the other is
    // refused.
    let other = encrypt_with_context(&client, &key_id, "test").await;
    let shared = bytes.iter().zip(other.as_slice()).take_while(|(one, other)| one == other).count();
    for cut in shared + 1..bytes.len() {
        let mixed = [&bytes[..cut], &other.as_slice()[cut..]].concat();
        if mixed != bytes {
            assert_eq!(
                decrypt_code(&client, &mixed, None, "test").await,
                invalid,
                "exchanged at {cut}"
            );
        }
    }
    let request = DecryptRequest {
        ciphertext_blob: Some(original),
        encryption_context: context("test"),
        ..DecryptRequest::default()
    };
    client.call(request).await.expect("the original can still be decrypted");
    cluster.shutdown().await;
}

/// Earlier versions accepted encryption contexts that are refused now. Imported key material, which
/// the test knows, makes such a ciphertext.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_ciphertexts_with_a_context_that_is_refused_now_still_decrypt() {
    let cluster = Cluster::builder().nodes(1).start().await;
    let client = cluster.client(&cluster.regions()[0]);
    let key_id = client.create_external_key(false).await.expect("created");
    let parameters = client.import_parameters(key_id).await.expect("a wrapping key");
    client.import(&parameters, &[7; 32], None).await.expect("imported");
    let material_id = client.describe(key_id).await.expect("described").current_key_material_id;
    let material_id = material_id.expect("imported").parse().expect("valid");
    let cipher = MaterialCipher::new(&Secret::init(|bytes| *bytes = [7; 32]), key_id, material_id);
    for value in [String::new(), "x".repeat(8_144), "x".repeat(60_000)] {
        let encrypt = encrypt_request(&key_id.to_string(), &value);
        assert_refused(client.call(encrypt).await, ErrorCode::Validation);
        let old = cipher.encrypt(&context(&value), b"old").expect("encrypted");
        let decrypt = DecryptRequest {
            ciphertext_blob: Some(Blob::from(old)),
            encryption_context: context(&value),
            ..DecryptRequest::default()
        };
        let opened = client.call(decrypt).await.expect("decrypted").plaintext;
        assert_eq!(opened.expect("for the caller").expose(), b"old", "{} bytes", value.len());
    }
    encrypt_with_context(&client, &key_id.to_string(), &"x".repeat(8_143)).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_ciphertexts_and_foreign_accounts_get_nothing() {
    let cluster = Cluster::builder().nodes(1).start().await;
    let elsewhere = Cluster::builder().nodes(1).start().await;
    let client = cluster.client(&cluster.regions()[0]);
    let key = client.create_key("").await.expect("created");
    let own = encrypt_with_context(&client, &key.key_id, "test").await;
    // A ciphertext of another cluster, which has the same Regions and accounts.
    let stranger = elsewhere.client(&elsewhere.regions()[0]);
    let foreign_key = stranger.create_key("").await.expect("created");
    let foreign = encrypt_with_context(&stranger, &foreign_key.key_id, "test").await;
    assert_eq!(
        decrypt_code(&client, foreign.as_slice(), None, "test").await,
        ErrorCode::AccessDenied
    );
    let code = decrypt_code(&client, foreign.as_slice(), Some(&key.key_id), "test").await;
    assert_eq!(code, ErrorCode::IncorrectKey);
    // The foreign ciphertext with the key ID of an own key in its header.
    let key_id: KeyId = key.key_id.parse().expect("valid");
    let foreign_id: KeyId = foreign_key.key_id.parse().expect("valid");
    let mut renamed = foreign.as_slice().to_vec();
    let place = range_of(&renamed, &foreign_id.to_bytes());
    renamed[place].copy_from_slice(&key_id.to_bytes());
    assert_eq!(decrypt_code(&client, &renamed, None, "test").await, ErrorCode::InvalidCiphertext);
    let mut seed = Seed::from_environment().derive("noise");
    for length in [1, 12, 60, own.as_slice().len(), 6_144] {
        let noise: Vec<u8> = (0..length).map(|_| seed.draw().to_le_bytes()[0]).collect();
        assert_eq!(
            decrypt_code(&client, &noise, None, "test").await,
            ErrorCode::InvalidCiphertext,
            "{length} bytes"
        );
    }
    // Another account can use the key neither by the ciphertext nor by its ARN or ID, and the
    // errors do not reveal whether it exists.
    let other = client.with_account(account(2));
    assert_eq!(decrypt_code(&other, own.as_slice(), None, "test").await, ErrorCode::AccessDenied);
    assert_eq!(
        decrypt_code(&other, own.as_slice(), Some(&key.arn), "test").await,
        ErrorCode::AccessDenied
    );
    assert_refused(other.encrypt(&key.arn, b"text").await, ErrorCode::AccessDenied);
    assert_refused(other.encrypt(&key.key_id, b"text").await, ErrorCode::NotFound);
    assert_refused(other.describe(&key.arn).await, ErrorCode::AccessDenied);
    assert_refused(other.schedule_deletion(&key.arn, 7).await, ErrorCode::AccessDenied);
    let others_key = other.create_key("").await.expect("created").key_id;
    let into_its_own = ReEncryptRequest {
        ciphertext_blob: Some(own),
        source_encryption_context: context("test"),
        destination_key_id: others_key,
        ..ReEncryptRequest::default()
    };
    assert_refused(other.call(into_its_own).await, ErrorCode::AccessDenied);
    elsewhere.shutdown().await;
    cluster.shutdown().await;
}
