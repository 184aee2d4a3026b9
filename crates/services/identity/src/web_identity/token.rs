//! Signed tokens: JSON Web Tokens in the compact form (RFC 7515, section 3.1).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meridian_aws_protocol::query::sts::TOKEN_LEN_MAX;
use meridian_crypto::TokenAlgorithm;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use crate::web_identity::{Claims, KeySet, TokenError};

/// A well-formed token whose signature was not verified yet.
pub struct Token<'a> {
    algorithm: TokenAlgorithm,
    key_id: String,
    /// Header and claims as they were signed.
    signed: &'a str,
    claims: Map<String, Value>,
    signature: Vec<u8>,
}

/// The members of the header that are needed here.
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that a recipient must understand. None is supported.
    crit: Option<IgnoredAny>,
}

impl<'a> Token<'a> {
    /// Parses a token.
    ///
    /// # Errors
    /// [`TokenError::Malformed`], also for algorithms other than RSA and ECDSA signatures, and
    /// [`TokenError::NoKey`] if the token does not name a key.
    pub fn parse(text: &'a str) -> Result<Self, TokenError> {
        if text.len() > TOKEN_LEN_MAX {
            return Err(TokenError::Malformed);
        }
        let (signed, signature) = text.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        let header: Header =
            serde_json::from_slice(&decoded(header)?).map_err(|_| TokenError::Malformed)?;
        let algorithm = TokenAlgorithm::from_name(&header.alg)
            .filter(|_| header.crit.is_none())
            .ok_or(TokenError::Malformed)?;
        let claims =
            serde_json::from_slice(&decoded(claims)?).map_err(|_| TokenError::Malformed)?;
        let signature = decoded(signature)?;
        let key_id = header.kid.ok_or(TokenError::NoKey)?;
        Ok(Self { algorithm, key_id, signed, claims, signature })
    }

    /// The issuer that the token names. It is not verified: use it only to find the keys.
    ///
    /// # Errors
    /// If the token names none.
    pub fn claimed_issuer(&self) -> Result<&str, TokenError> {
        let issuer = self.claims.get("iss").and_then(Value::as_str);
        issuer.ok_or(TokenError::MissingClaim("iss"))
    }

    /// The ID of the key that the token claims to be signed with.
    #[must_use]
    pub fn key_id(&self) -> &str {
        &self.key_id
    }

    /// Verifies the signature with the keys of the issuer, and returns the claims.
    ///
    /// # Errors
    /// [`TokenError::NoKey`] if `keys` does not have the key; [`TokenError::InvalidSignature`].
    pub fn verify(self, keys: &KeySet) -> Result<Claims, TokenError> {
        let key = keys.find(&self.key_id, self.algorithm).ok_or(TokenError::NoKey)?;
        if key.verifies(self.algorithm, self.signed.as_bytes(), &self.signature) {
            Ok(Claims::of_verified_token(self.claims))
        } else {
            Err(TokenError::InvalidSignature)
        }
    }
}

impl fmt::Debug for Token<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}, {} bytes)", self.algorithm.name(), self.signed.len())
    }
}

fn decoded(part: &str) -> Result<Vec<u8>, TokenError> {
    URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::Malformed)
}
