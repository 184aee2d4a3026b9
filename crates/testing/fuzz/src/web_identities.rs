//! Fuzz target for tokens of identity providers, their claims, and documents with keys.

use std::collections::BTreeSet;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meridian_aws_protocol::query::QueryError;
use meridian_identity::WebIdentity;
use meridian_identity::web_identity::{KeySet, Provider, Token, TokenError};
use meridian_model::Timestamp;

/// The private key of RFC 7515, appendix A.3, which signed the saved tokens.
const PRIVATE: &str = "jpsQnnGQmL-YBIffH1136cspYG6-0iY7X1fCE9-E9LI";
const X: &str = "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU";
const Y: &str = "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0";
/// The time at which the saved tokens are valid.
const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);

/// Reads the input as a token, as the claims of a signed token, and as a document with keys.
///
/// # Panics
/// If a token of another user is accepted, or an error has a status code of a success or contains
/// the token.
pub fn web_identities(input: &[u8]) {
    let _ = KeySet::parse(input);
    let token = String::from_utf8_lossy(input);
    match read(&token) {
        Ok(identity) => assert_eq!(identity.subject, "alice"),
        Err(error) => check(error, &token),
    }
    let token = sign(input);
    match read(&token) {
        Ok(identity) => {
            assert!(!identity.subject.is_empty() && identity.audience == "client");
            assert!(identity.tags.len() <= 50);
        }
        Err(error) => check(error, &token),
    }
}

fn check(error: TokenError, token: &str) {
    let error = QueryError::from(error);
    assert!((400..500).contains(&error.code.status()));
    assert!(error.message.len() < 2_000, "{} bytes", error.message.len());
    assert!(token.len() < 100 || !error.message.contains(token));
}

fn read(token: &str) -> Result<WebIdentity, TokenError> {
    let document = format!(
        r#"{{"keys": [{{"kty": "EC", "crv": "P-256", "kid": "1", "x": "{X}", "y": "{Y}"}}]}}"#
    );
    let keys = KeySet::parse(document.as_bytes()).expect("a valid key");
    let client_ids = BTreeSet::from(["client".to_owned()]);
    let provider = Provider { arn: "arn", url: "issuer.example", client_ids: &client_ids };
    Token::parse(token)?.verify(&keys)?.check(provider, NOW)
}

/// Returns a signed token with any claims.
fn sign(claims: &[u8]) -> String {
    let decoded = |text: &str| URL_SAFE_NO_PAD.decode(text).expect("base64url");
    let point = [&[4], &decoded(X)[..], &decoded(Y)].concat();
    let key = EcdsaKeyPair::from_private_key_and_public_key(
        &ECDSA_P256_SHA256_FIXED_SIGNING,
        &decoded(PRIVATE),
        &point,
    )
    .expect("a valid key");
    let encoded = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
    let signed = format!("{}.{}", encoded(br#"{"alg":"ES256","kid":"1"}"#), encoded(claims));
    let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).expect("random");
    format!("{signed}.{}", encoded(signature.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_tokens_are_valid() {
        let token = include_str!("../corpus/web_identities/token");
        assert_eq!(read(token).expect("valid").subject, "alice");
        let claims = include_bytes!("../corpus/web_identities/claims");
        assert_eq!(read(&sign(claims)).expect("valid").tags.len(), 2);
    }
}
