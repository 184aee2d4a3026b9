//! What a failover test needs to know about a request and its response.
//!
//! Always true: of what was encrypted, only a keyed hash is kept, which never leaves the gateway.
//! Signed messages and encryption contexts go only to the nodes, which have seen them before.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::StatusCode;
use meridian_client::HttpResponse;
use meridian_crypto::store_ciphertext::key_of;
use meridian_faults::recovery::DataKind;
use meridian_faults::traffic::{KeyUse, Reply};
use meridian_model::{ErrorCode, Region, ServiceError};
use serde::Deserialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

/// The longest alias name.
const NAME_LENGTH_MAX: usize = 256;
/// The error with which a dry run succeeds.
const DRY_RUN_CODE: &str = "DryRunOperationException";
/// The AWS Encryption SDK reserves the names in an encryption context that begin like this.
const KEYRING_CONTEXT_PREFIX: &str = "aws-crypto-";

/// The fields of KMS requests and responses that a test looks at.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Fields {
    key_id: Option<String>,
    source_key_id: Option<String>,
    destination_key_id: Option<String>,
    target_key_id: Option<String>,
    key_metadata: Option<Box<Fields>>,
    key_material_id: Option<String>,
    pub(crate) grant_id: Option<String>,
    #[serde(alias = "PrivateKeyCiphertextBlob")]
    ciphertext_blob: Option<String>,
    #[serde(alias = "PrivateKeyPlaintext")]
    plaintext: Option<Zeroizing<String>>,
    message: Option<String>,
    message_type: Option<String>,
    #[serde(alias = "Mac")]
    signature: Option<String>,
    encryption_context: Option<BTreeMap<String, String>>,
    destination_encryption_context: Option<BTreeMap<String, String>>,
    #[serde(rename = "EncryptionAlgorithm", alias = "DestinationEncryptionAlgorithm")]
    #[serde(alias = "SigningAlgorithm", alias = "MacAlgorithm")]
    algorithm: Option<String>,
    dry_run: Option<bool>,
}

/// Data that a response has handed out.
pub(crate) struct Item {
    pub(crate) kind: DataKind,
    /// The ARN of its key.
    pub(crate) key_arn: String,
    /// The request that opens it, without the key.
    pub(crate) opener: Value,
    /// A hash of all that can make a Region treat it differently from another item under its key.
    pub(crate) class: u64,
    /// A hash of what it protects, or of the ciphertext that it was made from.
    pub(crate) source: Option<u64>,
    /// A hash of its ciphertext.
    pub(crate) ciphertext: Option<u64>,
    /// True if the AWS Encryption SDK has asked for it, whose keyrings need not all use KMS.
    pub(crate) is_for_keyring: bool,
}

impl Fields {
    pub(crate) fn of(body: &[u8]) -> Self {
        serde_json::from_slice(body).unwrap_or_default()
    }

    /// Returns the name under which a request counts. A dry run does none of the real work.
    pub(crate) fn operation_name(&self, operation: &str) -> String {
        let suffix = if self.dry_run == Some(true) { " (dry run)" } else { "" };
        format!("{operation}{suffix}")
    }

    /// Returns the key that a request to `region` is about.
    pub(crate) fn key_use(&self, region: &Region) -> KeyUse {
        let identifiers =
            [&self.key_id, &self.source_key_id, &self.destination_key_id, &self.target_key_id];
        // Of ReEncrypt's two keys, one in another Region is the one that explains a refusal.
        let is_local =
            |key: &KeyUse| key.arn_region.as_ref().is_none_or(|it| it == region.as_str());
        let named = identifiers.into_iter().flatten().map(|it| parse_identifier(it));
        let named = named.min_by_key(is_local).unwrap_or_default();
        let ciphertext = self.ciphertext_blob.as_ref().and_then(|text| STANDARD.decode(text).ok());
        let of_ciphertext = ciphertext.and_then(|blob| key_of(&blob)).map(|id| id.to_string());
        KeyUse { name: of_ciphertext.or(named.name), ..named }
    }

    /// Returns the ID of the key that a response names.
    pub(crate) fn key_id(&self) -> Option<String> {
        let named = self.key_metadata.as_deref().unwrap_or(self).key_id.as_ref()?;
        parse_identifier(named).name
    }

    /// Returns a number that stays the same if the request is retried with another key or Region.
    pub(crate) fn fingerprint(&self, operation: &str, hasher: &RandomState) -> u64 {
        if let Some(ciphertext) = &self.ciphertext_blob {
            return hasher.hash_one((operation, ciphertext));
        }
        let plaintext = self.plaintext.as_deref();
        hasher.hash_one((operation, plaintext, &self.message, &self.encryption_context))
    }
}

impl Item {
    /// Returns the data that a successful request has handed out.
    pub(crate) fn of(
        operation: &str,
        request: &Fields,
        response: &Fields,
        hasher: &RandomState,
    ) -> Option<Self> {
        let Fields { message, message_type, .. } = request;
        let Fields { ciphertext_blob, signature, algorithm, key_material_id, .. } = response;
        let (kind, context) = match operation {
            "Encrypt" => (DataKind::Ciphertext, &request.encryption_context),
            "ReEncrypt" => (DataKind::Ciphertext, &request.destination_encryption_context),
            "Sign" => (DataKind::Signature, &None),
            "GenerateMac" => (DataKind::Mac, &None),
            name if name.starts_with("GenerateDataKey") => {
                (DataKind::DataKey, &request.encryption_context)
            }
            _ => return None,
        };
        let opener = match kind {
            DataKind::Ciphertext | DataKind::DataKey => json!({
                "CiphertextBlob": ciphertext_blob,
                "EncryptionContext": context,
                "EncryptionAlgorithm": algorithm,
            }),
            DataKind::Signature => json!({
                "Message": message,
                "MessageType": message_type,
                "Signature": signature,
                "SigningAlgorithm": algorithm,
            }),
            DataKind::Mac => {
                json!({"Message": message, "Mac": signature, "MacAlgorithm": algorithm})
            }
        };
        let plaintext = request.plaintext.as_deref().or(response.plaintext.as_deref());
        let source = plaintext.or(message.as_ref()).or(request.ciphertext_blob.as_ref());
        let mut names = context.iter().flat_map(BTreeMap::keys);
        Some(Self {
            kind,
            key_arn: response.key_id.clone()?,
            opener,
            class: hasher.hash_one((context, algorithm, key_material_id)),
            source: source.map(|text| hasher.hash_one(text)),
            ciphertext: ciphertext_blob.as_ref().map(|text| hasher.hash_one(text)),
            is_for_keyring: names.any(|name| name.starts_with(KEYRING_CONTEXT_PREFIX)),
        })
    }
}

fn parse_identifier(identifier: &str) -> KeyUse {
    let (arn_region, resource) = match identifier.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "kms", region, _, resource] => (region.parse::<Region>().ok(), resource),
        _ => (None, identifier),
    };
    let name = resource.strip_prefix("key/").unwrap_or(resource);
    let is_name = (1..=NAME_LENGTH_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/_-".contains(&byte));
    let name = is_name.then(|| name.to_owned());
    KeyUse {
        alias: name.clone().filter(|name| name.starts_with("alias/")),
        name,
        arn_region: arn_region.map(|region| region.to_string()),
    }
}

/// Returns what a response means for the client.
pub(crate) fn reply(status: StatusCode, body: Bytes) -> Reply {
    if status.is_success() {
        return Reply::Success;
    }
    if !status.is_client_error() {
        return Reply::Failure;
    }
    let response = HttpResponse { status, etag: None, body };
    let code = response.xml_error_code().or_else(|| response.error_code()).unwrap_or_default();
    if code == DRY_RUN_CODE {
        return Reply::Success;
    }
    if code.starts_with("Throttling") {
        return Reply::Throttled;
    }
    let is_key_missing = code == ErrorCode::NotFound.as_str()
        || response.error_message() == ServiceError::key_of_ciphertext_not_found().message;
    Reply::Refusal { code, is_key_missing }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_recognized_in_every_form() {
        const ARN: &str = "arn:aws:kms:us-east-1:111122223333";
        for (fields, expected) in [
            (r#""KeyId":"mrk-1""#.to_owned(), [Some("mrk-1"), None, None]),
            (format!(r#""KeyId":"{ARN}:key/mrk-1""#), [Some("mrk-1"), None, Some("us-east-1")]),
            (r#""KeyId":"alias/a""#.to_owned(), [Some("alias/a"), Some("alias/a"), None]),
            (
                format!(r#""SourceKeyId":"1","DestinationKeyId":"{ARN}:alias/a""#),
                [Some("alias/a"), Some("alias/a"), Some("us-east-1")],
            ),
            (r#""KeyId":"<b>","CiphertextBlob":"AAAA""#.to_owned(), [None; 3]),
            (r#""KeyId":7"#.to_owned(), [None; 3]),
        ] {
            let fields_of_request = Fields::of(format!("{{{fields}}}").as_bytes());
            let key = fields_of_request.key_use(&"eu-west-1".parse().unwrap());
            let found = [&key.name, &key.alias, &key.arn_region].map(Option::as_deref);
            assert_eq!(found, expected, "{fields}");
        }
    }

    #[test]
    fn throttling_is_not_a_refusal() {
        let refusal =
            |code: &str, is_key_missing| Reply::Refusal { code: code.into(), is_key_missing };
        for (status, body, expected) in [
            (200, "{}", Reply::Success),
            (412, r#"{"__type":"DryRunOperationException"}"#, Reply::Success),
            (503, "{}", Reply::Failure),
            (400, r#"{"__type":"ThrottlingException"}"#, Reply::Throttled),
            (400, "<Error><Code>Throttling</Code></Error>", Reply::Throttled),
            (400, r#"{"__type":"NotFoundException"}"#, refusal("NotFoundException", true)),
            (403, "<Error><Code>AccessDenied</Code></Error>", refusal("AccessDenied", false)),
        ] {
            assert_eq!(reply(StatusCode::from_u16(status).unwrap(), body.into()), expected);
        }
    }
}
