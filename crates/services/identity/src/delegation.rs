//! The questions that CloudFormation asks a node about the requests it receives.
//!
//! CloudFormation runs in the gateway of a test cluster, which has no access keys. It passes each
//! request on to a node, with a [`Question`] in the header [`QUESTION`]. The node verifies the
//! signature, applies the caller's policies, writes the audit record and returns a [`Grant`].
//!
//! Only nodes that accept the public test credentials answer. Anywhere else, a captured request
//! could be exchanged for a session of its sender.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderName, HeaderValue};
use meridian_model::{AccountId, KeyId, Region};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::credentials::{ACCESS_KEY_ID_LENGTH_MAX, ClaimedCredentials};

/// The header that carries a [`Question`]. The signature doesn't cover it.
pub const QUESTION: HeaderName = HeaderName::from_static("x-meridian-question");
/// The signed header that makes a `CreateKey` request safe to retry. See [`key_id_for`].
pub const CREATION_TOKEN: HeaderName = HeaderName::from_static("x-amz-meridian-creation-token");
/// The services whose requests a node can be asked about. The CDK uploads its templates to S3.
pub const SERVICES: [&str; 2] = ["cloudformation", "s3"];

/// The service principal of CloudFormation.
pub const PRINCIPAL: &str = "cloudformation.amazonaws.com";
/// The name of the sessions that CloudFormation opens for roles.
pub const SESSION_NAME: &str = "AWSCloudFormation";

/// A question about a signed request.
#[derive(Debug, Serialize, Deserialize)]
pub enum Question {
    /// Asks for the caller's account. Nothing is recorded.
    Identify,
    /// Asks the node to authorize and record the request.
    Authorize(Box<Action>),
    /// Like [`Self::Authorize`], which follows later. Nothing is recorded.
    Try(Box<Action>),
}

/// The meaning of a request, for policies and for the audit trail.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Action {
    /// The name of the operation.
    pub operation: String,
    /// Each action that the caller needs, with its resource.
    pub permissions: Vec<(String, String)>,
    /// The tags of the resource.
    pub resource_tags: BTreeMap<String, String>,
    /// The tags in the request.
    pub request_tags: BTreeMap<String, String>,
    /// The keys of the tags that the request takes off the resource of the first permission.
    pub removed_tag_keys: Vec<String>,
    /// The request parameters to record.
    pub parameters: BTreeMap<String, String>,
    /// The code and message that the caller gets if it has the permissions.
    pub error: Option<(String, String)>,
    /// True if the operation changes nothing.
    pub is_read_only: bool,
    /// True if the operation goes on to make requests with the caller's permissions.
    pub needs_session: bool,
    /// The role whose permissions the operation uses instead.
    pub role: Option<ServiceRole>,
}

/// A role that the caller passes to CloudFormation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ServiceRole {
    /// Its ARN.
    pub arn: String,
    /// True if the caller's own permissions apply in case the role doesn't exist.
    pub may_be_absent: bool,
}

/// A node's answer to a [`Question`].
#[derive(Serialize, Deserialize)]
pub struct Grant {
    /// The caller's account.
    pub account: AccountId,
    /// The session, if the action needs one.
    pub session: Option<StackSession>,
}

/// Credentials that have exactly the permissions of the caller or its role. They can't be printed.
#[derive(Clone, Serialize, Deserialize)]
pub struct StackSession {
    /// The access key ID.
    pub access_key_id: String,
    /// The secret access key.
    pub secret: String,
    /// The session token.
    pub token: Option<String>,
}

impl Question {
    /// Returns the value of [`QUESTION`].
    #[must_use]
    pub fn to_header(&self) -> HeaderValue {
        let json = serde_json::to_vec(self).expect("all keys are strings");
        HeaderValue::try_from(STANDARD.encode(json)).expect("Base64 is valid in a header")
    }

    /// Reads the value of [`QUESTION`].
    #[must_use]
    pub fn from_header(value: &HeaderValue) -> Option<Self> {
        serde_json::from_slice(&STANDARD.decode(value).ok()?).ok()
    }
}

/// Returns the credentials that the headers of a request name. They aren't verified.
#[must_use]
pub fn claimed_credentials<'a>(
    parts: &'a Parts,
    region: &'a Region,
) -> Option<ClaimedCredentials<'a>> {
    let authorization = parts.headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (_, credential) = authorization.split_once("Credential=")?;
    let (access_key_id, _) = credential.split_once('/')?;
    let token = parts.headers.get("x-amz-security-token");
    let session_token = token.map(HeaderValue::to_str).transpose().ok()?;
    let claimed = ClaimedCredentials { access_key_id, session_token, region };
    (access_key_id.len() <= ACCESS_KEY_ID_LENGTH_MAX).then_some(claimed)
}

/// Returns the ID of the key that a request with this [`CREATION_TOKEN`] creates.
///
/// A Region refuses a second key with the same ID, so the request creates at most one key however
/// often it is sent. The ID is a hash, so that a caller can't pick the ID of someone else's key.
#[must_use]
pub fn key_id_for(
    token: &[u8],
    account: AccountId,
    region: &Region,
    is_multi_region: bool,
) -> KeyId {
    let digest = Sha256::new_with_prefix(format!("{account}/{region}/")).chain_update(token);
    let digest: [u8; 32] = digest.finalize().into();
    let bits = *digest.first_chunk().expect("a digest has 32 bytes");
    if is_multi_region { KeyId::multi_region(bits) } else { KeyId::single_region(bits) }
}
