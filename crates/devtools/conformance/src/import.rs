//! Wraps key material for ImportKeyMaterial.

use anyhow::{Context, Result};
use aws_lc_rs::rsa::{OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicEncryptingKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// Parameters of GetParametersForImport that [`wrap`] fits to.
pub(crate) fn parameters(key: &Value) -> Value {
    json!({
        "KeyId": key, "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"
    })
}

/// Encrypts `material` with the public key of GetParametersForImport; both and the result are in
/// base64.
///
/// # Errors
/// If one of them is invalid, or the material is too long for RSA.
pub(crate) fn wrap(public_key: &Value, material: &Value) -> Result<Value> {
    let bytes = |value: &Value| STANDARD.decode(value.as_str().unwrap_or_default());
    let der = bytes(public_key).context("the wrapping key is not in base64")?;
    let material = bytes(material).context("the key material is not in base64")?;
    let key = PublicEncryptingKey::from_der(&der).ok();
    let key = key.and_then(|key| OaepPublicEncryptingKey::new(key).ok());
    let key = key.context("the wrapping key is invalid")?;
    let mut wrapped = vec![0; key.ciphertext_size()];
    let wrapped = key.encrypt(&OAEP_SHA256_MGF1SHA256, &material, &mut wrapped, None);
    let wrapped = wrapped.ok().context("the key material is too long")?;
    Ok(STANDARD.encode(wrapped).into())
}
