//! The public keys of an identity provider: a JSON Web Key Set (RFC 7517).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meridian_crypto::{TokenAlgorithm, TokenKey};
use serde::Deserialize;
use serde_json::Value;

/// Maximum length of a document in bytes. A key has 300 bytes, or a few thousand with certificates.
pub const DOCUMENT_LEN_MAX: usize = 256 << 10;

/// Maximum number of keys in a document.
const KEYS_MAX: usize = 100;

/// The keys of one provider that can verify tokens, by their IDs.
#[derive(Clone, Debug, Default)]
pub struct KeySet(BTreeMap<String, Vec<Key>>);

#[derive(Clone, Debug)]
struct Key {
    /// The only algorithm that the provider uses with this key, if it names one.
    algorithm: Option<TokenAlgorithm>,
    key: TokenKey,
}

/// The reason why a document is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKeySet {
    /// The document is longer than [`DOCUMENT_LEN_MAX`].
    #[error("it is longer than {DOCUMENT_LEN_MAX} bytes")]
    TooLong,
    /// The document has another structure.
    #[error("it is not a JSON Web Key Set: {{\"keys\": [...]}}")]
    Malformed,
    /// The document has too many keys.
    #[error("it has more than {KEYS_MAX} keys")]
    TooManyKeys,
    /// The document contains a secret, which must not leave the provider.
    #[error("it contains a private or symmetric key; only public keys belong there")]
    Secret,
    /// No key can be used.
    #[error("none of its keys has an ID (kid) and is an RSA or EC key for signatures")]
    NoKeys,
}

/// The members of a key that are needed here.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Members {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    n: String,
    e: String,
    crv: String,
    x: String,
    y: String,
}

impl KeySet {
    /// Parses a document. Keys for other purposes and of other kinds are left out.
    ///
    /// # Errors
    /// If the document is malformed, too large, contains a secret, or has no key that can be used.
    pub fn parse(document: &[u8]) -> Result<Self, InvalidKeySet> {
        if document.len() > DOCUMENT_LEN_MAX {
            return Err(InvalidKeySet::TooLong);
        }
        let document: Value =
            serde_json::from_slice(document).map_err(|_| InvalidKeySet::Malformed)?;
        let keys =
            document.get("keys").and_then(Value::as_array).ok_or(InvalidKeySet::Malformed)?;
        if keys.len() > KEYS_MAX {
            return Err(InvalidKeySet::TooManyKeys);
        }
        if keys.iter().any(|key| key.get("d").is_some() || key.get("k").is_some()) {
            return Err(InvalidKeySet::Secret);
        }
        let mut usable: BTreeMap<String, Vec<Key>> = BTreeMap::new();
        for (id, key) in keys.iter().filter_map(parse_key) {
            usable.entry(id).or_default().push(key);
        }
        if usable.is_empty() { Err(InvalidKeySet::NoKeys) } else { Ok(Self(usable)) }
    }

    /// Returns whether there is a key with this ID.
    #[must_use]
    pub fn contains(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// Returns the key with this ID for `algorithm`.
    pub(super) fn find(&self, id: &str, algorithm: TokenAlgorithm) -> Option<&TokenKey> {
        let is_for = |key: &&Key| {
            key.algorithm.is_none_or(|own| own == algorithm) && key.key.supports(algorithm)
        };
        self.0.get(id)?.iter().find(is_for).map(|key| &key.key)
    }
}

/// Returns a key with its ID; `None` if it cannot verify tokens.
fn parse_key(value: &Value) -> Option<(String, Key)> {
    let members = Members::deserialize(value).ok()?;
    if members.purpose.is_some_and(|purpose| purpose != "sig") {
        return None;
    }
    let algorithm = match &members.alg {
        Some(name) => Some(TokenAlgorithm::from_name(name)?),
        None => None,
    };
    let number = |text: &str| URL_SAFE_NO_PAD.decode(text).ok();
    let key = match members.kty.as_str() {
        "RSA" => TokenKey::rsa(&number(&members.n)?, &number(&members.e)?),
        "EC" => TokenKey::elliptic(&members.crv, &number(&members.x)?, &number(&members.y)?),
        _ => None,
    };
    Some((members.kid?, Key { algorithm, key: key? }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The public key of RFC 7515, appendix A.3.
    fn example() -> Value {
        json!({
            "kty": "EC", "crv": "P-256", "kid": "1",
            "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
            "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"
        })
    }

    fn with(name: &str, value: impl Into<Value>) -> Value {
        let mut key = example();
        key[name] = value.into();
        key
    }

    fn parse(keys: &[Value]) -> Result<KeySet, InvalidKeySet> {
        KeySet::parse(json!({ "keys": keys }).to_string().as_bytes())
    }

    #[test]
    fn keys_are_selected_by_id_and_algorithm() {
        let set =
            parse(&[with("kid", "2"), with("alg", "ES256"), with("use", "sig")]).expect("keys");
        assert!(set.contains("1") && set.contains("2") && !set.contains("3"));
        assert!(set.find("1", TokenAlgorithm::Es256).is_some());
        assert!(set.find("1", TokenAlgorithm::Es384).is_none());
        assert!(set.find("1", TokenAlgorithm::Rs256).is_none());
        assert!(set.find("3", TokenAlgorithm::Es256).is_none());
    }

    /// RFC 7515, appendices A.2 and A.3.
    #[test]
    fn published_signatures_verify() {
        const CLAIMS: &str = "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlL\
                              mNvbS9pc19yb290Ijp0cnVlfQ";
        let rsa = json!({
            "kty": "RSA", "kid": "rsa", "e": "AQAB",
            "n": "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJ\
                  PMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0\
                  LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uD\
                  Zlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2\
                  PAcDTW9gb54h4FRWyuXpoQ",
        });
        let set = parse(&[example(), rsa]).expect("keys");
        for (id, algorithm, header, signature) in [
            (
                "rsa",
                TokenAlgorithm::Rs256,
                "eyJhbGciOiJSUzI1NiJ9",
                "cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5\
                 YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h\
                 6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZE\
                 Sc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0ig\
                 cN_IoypGlUPQGe77Rw",
            ),
            (
                "1",
                TokenAlgorithm::Es256,
                "eyJhbGciOiJFUzI1NiJ9",
                "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg\
                 6NU1Q",
            ),
        ] {
            let key = set.find(id, algorithm).expect("a key");
            let signature = URL_SAFE_NO_PAD.decode(signature).expect("base64url");
            let message = format!("{header}.{CLAIMS}");
            assert!(key.verifies(algorithm, message.as_bytes(), &signature), "{id}");
            assert!(!key.verifies(algorithm, CLAIMS.as_bytes(), &signature), "{id}");
        }
    }

    #[test]
    fn other_keys_are_left_out() {
        let others = [
            with("use", "enc"),
            with("alg", "HS256"),
            with("alg", "none"),
            with("kty", "OKP"),
            with("kid", Value::Null),
            with("kid", 1),
            with("crv", "P-384"),
            with("x", "f83O"),
            with("x", "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU="),
            json!("a key"),
        ];
        for other in &others {
            assert_eq!(parse(std::slice::from_ref(other)).err(), Some(InvalidKeySet::NoKeys));
        }
        let set = parse(&[&others[..], &[example()]].concat()).expect("one key");
        assert!(set.find("1", TokenAlgorithm::Es256).is_some());
    }

    #[test]
    fn documents_have_limits() {
        for (document, error) in [
            ("", InvalidKeySet::Malformed),
            ("[]", InvalidKeySet::Malformed),
            (r#"{"keys": {}}"#, InvalidKeySet::Malformed),
            (r#"{"jwks_uri": "https://issuer.example/keys"}"#, InvalidKeySet::Malformed),
            (r#"{"keys": []}"#, InvalidKeySet::NoKeys),
        ] {
            assert_eq!(KeySet::parse(document.as_bytes()).err(), Some(error), "{document}");
        }
        assert_eq!(parse(&[example(), with("d", "AA")]).err(), Some(InvalidKeySet::Secret));
        assert_eq!(parse(&vec![example(); 101]).err(), Some(InvalidKeySet::TooManyKeys));
        let long = vec![b' '; DOCUMENT_LEN_MAX + 1];
        assert_eq!(KeySet::parse(&long).err(), Some(InvalidKeySet::TooLong));
    }
}
