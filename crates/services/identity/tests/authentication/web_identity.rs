//! Tokens of other identity providers, signed by a test issuer with new keys.

use std::collections::BTreeSet;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meridian_aws_protocol::query::{QueryCode, QueryError};
use meridian_identity::web_identity::{KeySet, Provider, Token, TokenError};
use meridian_identity::{Caller, WebIdentity};
use meridian_model::Timestamp;
use serde_json::{Value, json};

const NOW: u64 = 1_700_000_000;
const ARN: &str = "arn:aws:iam::111122223333:oidc-provider/issuer.example/a";

struct Issuer(EcdsaKeyPair);

impl Issuer {
    fn new() -> Self {
        Self(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("random"))
    }

    fn keys(&self) -> KeySet {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let key = json!({
            "kty": "EC", "crv": "P-256", "kid": "k",
            "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y),
        });
        KeySet::parse(json!({"keys": [key]}).to_string().as_bytes()).expect("a key")
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed = format!("{}.{}", part(header), part(claims));
        let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).expect("signed");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn header() -> Value {
    json!({"alg": "ES256", "kid": "k", "typ": "JWT"})
}

fn claims() -> Value {
    json!({
        "iss": "https://issuer.example/a", "aud": "client", "sub": "system:serviceaccount:a:b",
        "iat": NOW - 10, "nbf": NOW - 10, "exp": NOW + 600,
    })
}

/// Returns valid claims with another value of `name`; `null` removes the claim.
fn claims_with(name: &str, value: impl Into<Value>) -> Value {
    let mut claims = claims();
    match value.into() {
        Value::Null => drop(claims.as_object_mut().expect("an object").remove(name)),
        value => claims[name] = value,
    }
    claims
}

fn read(token: &str, keys: &KeySet) -> Result<WebIdentity, TokenError> {
    let client_ids = BTreeSet::from(["other".to_owned(), "client".to_owned()]);
    let provider = Provider { arn: ARN, url: "issuer.example/a", client_ids: &client_ids };
    Token::parse(token)?.verify(keys)?.check(provider, Timestamp::from_millis(NOW * 1000))
}

fn read_claims(claims: &Value) -> Result<WebIdentity, TokenError> {
    let issuer = Issuer::new();
    read(&issuer.sign(&header(), claims), &issuer.keys())
}

#[test]
fn a_valid_token_names_its_user() {
    let identity = read_claims(&claims()).expect("valid");
    assert_eq!(identity.subject, "system:serviceaccount:a:b");
    assert_eq!((identity.audience.as_str(), identity.roles.as_ref()), ("client", None));
    assert_eq!(identity.conditions["aud"], ["client"]);
    let caller = Caller::web_identity("111122223333".parse().expect("12 digits"), identity);
    assert_eq!(caller.principal_id, format!("{ARN}:client:system:serviceaccount:a:b"));
}

#[test]
fn signatures_and_headers_are_checked() {
    let issuer = Issuer::new();
    let keys = issuer.keys();
    let token = issuer.sign(&header(), &claims());
    let other = issuer.sign(&header(), &claims_with("sub", "root"));
    let parts: Vec<&str> = token.split('.').collect();
    let changed = format!("{}.{}.{}", parts[0], other.split('.').nth(1).expect("claims"), parts[2]);
    let signed_as = |name: &str, value: Value| {
        let mut header = header();
        header[name] = value;
        issuer.sign(&header, &claims())
    };
    for (token, error) in [
        (changed, TokenError::InvalidSignature),
        (Issuer::new().sign(&header(), &claims()), TokenError::InvalidSignature),
        (format!("{}.{}.", parts[0], parts[1]), TokenError::InvalidSignature),
        (signed_as("kid", "other".into()), TokenError::NoKey),
        (signed_as("kid", Value::Null), TokenError::NoKey),
        (signed_as("alg", "RS256".into()), TokenError::NoKey),
        (signed_as("alg", "ES384".into()), TokenError::NoKey),
        (signed_as("alg", "none".into()), TokenError::Malformed),
        (signed_as("alg", "HS256".into()), TokenError::Malformed),
        (signed_as("alg", Value::Null), TokenError::Malformed),
        (signed_as("crit", json!(["exp"])), TokenError::Malformed),
        (format!("{token}="), TokenError::Malformed),
        (format!("{token}.{}", parts[2]), TokenError::Malformed),
        (format!(" {token}"), TokenError::Malformed),
        (format!("{}.{}", parts[0], parts[1]), TokenError::Malformed),
        (format!("{token}{}", "A".repeat(20_000)), TokenError::Malformed),
        ("an access token".to_owned(), TokenError::Malformed),
        (String::new(), TokenError::Malformed),
    ] {
        assert_eq!(read(&token, &keys).err(), Some(error), "{token}");
    }
}

#[test]
fn claims_are_checked() {
    for (name, value, error) in [
        ("iss", json!("https://issuer.example"), TokenError::no_provider("https://issuer.example")),
        ("iss", json!("issuer.example/a"), TokenError::no_provider("issuer.example/a")),
        ("iss", Value::Null, TokenError::MissingClaim("iss")),
        ("sub", Value::Null, TokenError::MissingClaim("sub")),
        ("sub", json!(""), TokenError::InvalidClaim("sub")),
        ("sub", json!("a".repeat(256)), TokenError::InvalidClaim("sub")),
        ("sub", json!("a\nb"), TokenError::InvalidClaim("sub")),
        ("aud", Value::Null, TokenError::MissingClaim("aud")),
        ("aud", json!([]), TokenError::MissingClaim("aud")),
        ("aud", json!("Client"), TokenError::WrongAudience),
        ("aud", json!(["a", "b"]), TokenError::WrongAudience),
        ("azp", json!("a"), TokenError::WrongAudience),
        ("azp", json!(["client"]), TokenError::WrongAudience),
        ("exp", Value::Null, TokenError::MissingClaim("exp")),
        ("exp", json!("1800000000"), TokenError::InvalidClaim("exp")),
        ("exp", json!(1.8e9), TokenError::InvalidClaim("exp")),
        ("exp", json!(NOW - 300), TokenError::Expired { now: NOW, expired_at: NOW - 300 }),
        ("iat", Value::Null, TokenError::MissingClaim("iat")),
        ("iat", json!(NOW - 86_401), TokenError::TooOld { age: 86_401 }),
        ("iat", json!(NOW + 301), TokenError::NotYetValid("iat")),
        ("nbf", json!(NOW + 301), TokenError::NotYetValid("nbf")),
        ("nbf", json!(-1), TokenError::InvalidClaim("nbf")),
    ] {
        assert_eq!(read_claims(&claims_with(name, value.clone())), Err(error), "{name} {value}");
    }
    for (name, value) in [
        ("aud", json!(["a", "client"])),
        ("azp", json!("other")),
        ("exp", json!(u64::MAX)),
        ("exp", json!(NOW - 299)),
        ("iat", json!(NOW - 86_400)),
        ("iat", json!(NOW + 300)),
        ("nbf", Value::Null),
    ] {
        let read = read_claims(&claims_with(name, value.clone()));
        assert!(read.is_ok(), "{name} {value}: {read:?}");
    }
}

#[test]
fn the_authorized_party_is_the_audience() {
    let identity = read_claims(&claims_with("azp", "other")).expect("valid");
    assert_eq!(identity.audience, "other");
    assert_eq!(identity.conditions["aud"], ["other"]);
    assert_eq!(identity.conditions["oaud"], ["client"]);
}

#[test]
fn claims_become_condition_keys() {
    let mut claims = claims_with("amr", json!(["mfa", "pwd"]));
    claims["ref_protected"] = true.into();
    claims["project_id"] = 7.into();
    claims["repository"] = "a/b".into();
    claims["unknown"] = "x".into();
    claims["email"] = json!({"a": "b"});
    let conditions = read_claims(&claims).expect("valid").conditions;
    assert_eq!(conditions["amr"], ["mfa", "pwd"]);
    assert_eq!(conditions["ref_protected"], ["true"]);
    assert_eq!(conditions["project_id"], ["7"]);
    assert_eq!(conditions["repository"], ["a/b"]);
    assert!(!conditions.contains_key("unknown") && !conditions.contains_key("email"));
}

#[test]
fn tokens_carry_tags_source_identity_and_roles() {
    let tags = json!({
        "principal_tags": {"Project": ["Alpha"], "Team": "a b"},
        "transitive_tag_keys": ["project"],
    });
    let mut claims = claims_with("https://aws.amazon.com/tags", tags);
    claims["https://aws.amazon.com/tags/principal_tags/Cost"] = "7".into();
    claims["https://aws.amazon.com/source_identity"] = "alice".into();
    claims["https://aws.amazon.com/roles"] = "arn:aws:iam::111122223333:role/r".into();
    let identity = read_claims(&claims).expect("valid");
    let tags: Vec<_> = identity.tags.iter().map(|(key, value)| (&**key, &**value)).collect();
    assert_eq!(tags, [("Cost", "7"), ("Project", "Alpha"), ("Team", "a b")]);
    assert_eq!(identity.transitive_tag_keys, ["project"]);
    assert_eq!(identity.source_identity.as_deref(), Some("alice"));
    assert_eq!(identity.roles.expect("a limit").len(), 1);
    let tags = "https://aws.amazon.com/tags";
    for (name, value) in [
        (tags, json!({"principal_tags": {"a": ["1", "2"]}})),
        (tags, json!({"principal_tags": {"a": "1", "A": "2"}})),
        (tags, json!({"principal_tags": {"a*": "1"}})),
        (tags, json!({"principal_tags": {"a": 1}})),
        (tags, json!({"principal_tags": "a"})),
        (tags, json!({"principal_tags": {"a": "1"}, "transitive_tag_keys": ["b"]})),
        (tags, json!({"transitive_tag_keys": 1})),
        ("https://aws.amazon.com/source_identity", json!("a b")),
        ("https://aws.amazon.com/roles", json!({"a": "b"})),
    ] {
        let refused = read_claims(&claims_with(name, value.clone())).err();
        assert_eq!(refused, Some(TokenError::InvalidClaim(name)), "{value}");
    }
}

#[test]
fn errors_have_the_codes_and_texts_of_aws() {
    for (error, code, text) in [
        (
            TokenError::Expired { now: 1_624_482_533, expired_at: 1_624_482_335 },
            QueryCode::ExpiredTokenException,
            "Token expired: current date/time 1624482533 must be before the expiration date/time \
             1624482335",
        ),
        (
            TokenError::TooOld { age: 441_398 },
            QueryCode::ExpiredTokenException,
            "Token too old: 441398",
        ),
        (
            TokenError::no_provider("https://a"),
            QueryCode::InvalidIdentityToken,
            "No OpenIDConnect provider found in your account for https://a",
        ),
        (
            TokenError::MissingClaim("aud"),
            QueryCode::InvalidIdentityToken,
            "Missing a required claim: aud",
        ),
        (TokenError::WrongAudience, QueryCode::InvalidIdentityToken, "Incorrect token audience"),
    ] {
        assert_eq!(QueryError::from(error), QueryError::new(code, text));
    }
    assert_eq!(QueryError::from(TokenError::ProviderUnreachable).code.status(), 400);
}
