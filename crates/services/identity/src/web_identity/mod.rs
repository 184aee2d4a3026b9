//! Web identities: users and workloads that have a signed token of an OpenID Connect provider.
//!
//! [`token`] parses tokens and verifies their signatures with the keys in a [`KeySet`]. [`claims`]
//! checks the claims against the provider in IAM; the result is a [`WebIdentity`]. Other crates get
//! the keys, and decide whether the identity may assume a role.
//!
//! Source: AWS STS API Reference, `AssumeRoleWithWebIdentity`; AWS IAM User Guide, "Create an
//! OpenID Connect (OIDC) identity provider in IAM" and "Pass session tags in AWS STS"; RFC 7515,
//! RFC 7517 and RFC 7519.
//!
//! Always true: claims can only be read from a token whose signature was verified, and no message
//! and no `Debug` output contains a token.

mod claims;
mod error;
mod key_set;
mod token;

use std::collections::{BTreeMap, BTreeSet};

pub use claims::{Claims, Provider};
pub use error::TokenError;
pub use key_set::{DOCUMENT_LEN_MAX, InvalidKeySet, KeySet};
use serde::{Deserialize, Serialize};
pub use token::Token;

/// A user or workload of an identity provider, as its token describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebIdentity {
    /// The ARN of the provider in IAM.
    pub provider_arn: String,
    /// The URL of the provider without `https://`. The names of condition keys begin with it.
    pub provider_url: String,
    /// The user or workload, as the provider names it: the claim `sub`.
    pub subject: String,
    /// The client ID that the token was issued for.
    pub audience: String,
    /// Values of the condition keys `<provider_url>:<name>`, by this name.
    pub conditions: BTreeMap<String, Vec<String>>,
    /// Session tags.
    pub tags: BTreeMap<String, String>,
    /// Keys of the transitive session tags.
    pub transitive_tag_keys: Vec<String>,
    /// The source identity of the session.
    pub source_identity: Option<String>,
    /// The only roles that may be assumed with the token; `None` if the provider does not limit
    /// them.
    pub roles: Option<BTreeSet<String>>,
}

impl WebIdentity {
    /// Returns the claims that stay condition keys in the session (AWS IAM User Guide, "Available
    /// keys for AWS OIDC federation").
    #[must_use]
    pub fn session_claims(&self) -> BTreeMap<String, Vec<String>> {
        let claim = |name: &str| Some((name.to_owned(), self.conditions.get(name)?.clone()));
        ["amr", "aud", "sub"].into_iter().filter_map(claim).collect()
    }

    /// The unique ID in audit records: provider, audience and subject.
    #[must_use]
    pub fn principal_id(&self) -> String {
        format!("{}:{}:{}", self.provider_arn, self.audience, self.subject)
    }
}
