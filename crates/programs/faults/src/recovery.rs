//! Whether the data that an application was handed can be opened in each Region.
//!
//! Always true: an [`Attempt`] changes nothing, and reveals only whether it has succeeded.

use std::collections::BTreeSet;
use std::net::IpAddr;

use meridian_identity::{CallerKind, ClaimedCredentials};
use meridian_model::{ErrorCode, Operation, Region, Request, ServiceError};
use meridian_server::{Api, Client};
use serde::{Deserialize, Serialize};

use crate::api::PROBE_AGENT;

/// What a gateway knows about the sender of a request. Nothing can be signed with it.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sender {
    /// The access key in the signature.
    pub access_key_id: String,
    /// The token of temporary credentials.
    pub session_token: Option<String>,
    /// The address of the client.
    pub address: IpAddr,
    /// True if the client uses TLS.
    pub is_secure: bool,
}

/// The kinds of data that need a key to be of any use later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataKind {
    /// From Encrypt and ReEncrypt.
    Ciphertext,
    /// From GenerateDataKey and its relatives.
    DataKey,
    /// From Sign.
    Signature,
    /// From GenerateMac.
    Mac,
}

impl DataKind {
    const fn opened_by(self) -> Operation {
        match self {
            Self::Ciphertext | Self::DataKey => Operation::Decrypt,
            Self::Signature => Operation::Verify,
            Self::Mac => Operation::VerifyMac,
        }
    }
}

/// A gateway's question to a node.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    /// On whose behalf the node answers.
    pub sender: Sender,
    /// The data, with the body of the request that opens it. `None` only asks who the sender is.
    pub data: Option<(DataKind, String)>,
}

/// The result of an [`Attempt`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Opening {
    /// It has succeeded for the user or role with this ARN.
    Opened(String),
    /// The Region has refused it.
    Refused,
    /// The Region couldn't say.
    Unknown,
}

impl Attempt {
    /// Makes the attempt at a node of `region`.
    pub async fn make(&self, api: &Api, region: &Region) -> Opening {
        match self.try_at(api, region).await {
            Ok(principal) => Opening::Opened(principal),
            Err(error) if error.code == ErrorCode::Throttling => Opening::Unknown,
            Err(error) if error.code.status() >= 500 => Opening::Unknown,
            Err(_) => Opening::Refused,
        }
    }

    async fn try_at(&self, api: &Api, region: &Region) -> Result<String, ServiceError> {
        let Sender { access_key_id, session_token, address, is_secure } = &self.sender;
        let session_token = session_token.as_deref();
        let caller =
            api.danger_caller_of(ClaimedCredentials { access_key_id, session_token, region })?;
        let principal = if let CallerKind::AssumedRole { role_arn, .. } = &caller.kind {
            role_arn.clone()
        } else {
            caller.arn.clone()
        };
        if let Some((kind, body)) = &self.data {
            let request = Request::decode(kind.opened_by(), body.as_bytes())?;
            let client = Client { address: *address, is_secure: *is_secure };
            api.danger_try_as(caller, client, PROBE_AGENT, region, request).await?;
        }
        Ok(principal)
    }
}

/// A test's question to a gateway.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Question {
    /// The Regions to try.
    pub regions: Vec<Region>,
    /// The access key ID of the test. It stands in for callers that may only write.
    pub access_key_id: String,
    /// Its session token.
    pub session_token: Option<String>,
}

/// The gateway's answer. Its times count from the start of the recording.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// All data that was handed out.
    pub batches: Vec<Batch>,
    /// The number of items under keys for which the gateway had no room.
    pub untried: u64,
    /// The ARN of each user and role, with the seconds in which it has sent requests.
    pub callers: Vec<(String, BTreeSet<u64>)>,
}

/// Data of one kind, under one key, that can be opened in the same Regions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Batch {
    /// Its kind.
    pub kind: DataKind,
    /// The ID of its key.
    pub key: String,
    /// The number of items.
    pub count: u64,
    /// The number of those that were tried, or have the same caller and context as a tried one.
    pub tried: u64,
    /// True if none of the application's callers can open them, so that the test has stood in.
    pub is_write_only: bool,
    /// True if `count` is extrapolated from a sample.
    pub is_estimate: bool,
    /// When the first one was made.
    pub from_ms: u64,
    /// When the last one was made.
    pub to_ms: u64,
    /// Where they can be opened.
    pub reach: Reach,
    /// True if the requests suggest that the application also keeps it under another key.
    pub may_have_copy: bool,
}

/// Where data can be opened.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// In exactly these Regions.
    Regions(Vec<String>),
    /// A Region couldn't say.
    Unknown,
}
