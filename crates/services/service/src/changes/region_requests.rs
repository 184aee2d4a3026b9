//! Requests to another Region that are part of a change.

use std::time::Duration;

use bytes::Bytes;
use meridian_identity::CallContext;
use meridian_model::{AccountId, KeyId, Partition, Region, ServiceError};
use meridian_replication::AskError;
use serde::{Deserialize, Serialize};

use crate::authorization::conditions::KeyProperties;
use crate::changes::forwarding::ForwardedCall;
use crate::changes::signed_calls;
use crate::changes::signed_calls::Attachment;
use crate::node::NodeContext;

/// Maximum time for the response of the other Region. Together with the time for creating a replica, it is
/// shorter than the timeout of a forwarded change.
const ASK_DEADLINE: Duration = Duration::from_secs(3);

/// A request of one Region to another. Requests are idempotent. The receiving Region authorizes the
/// caller with its own state.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RegionRequest {
    /// Checks that the caller may create a replica of the key in the receiving Region, and that
    /// this is possible.
    CreateReplica {
        /// Partition of the sending Region.
        partition: Partition,
        /// Owner of the key.
        account: AccountId,
        /// The key.
        key_id: KeyId,
        /// Properties of the replica.
        replica: KeyProperties,
        /// The `ReplicateKey` request.
        call: ForwardedCall,
    },
    /// Checks that the caller may make the key of the receiving Region the primary key, and that
    /// this is possible.
    BecomePrimary {
        /// The key.
        key_id: KeyId,
        /// The `UpdatePrimaryRegion` request.
        call: ForwardedCall,
    },
    /// Creates the service-linked role for multi-Region keys in the account, if it does not exist.
    /// The receiver is the home Region of identities.
    MultiRegionRole {
        /// Owner of the multi-Region keys.
        account: AccountId,
    },
    /// Waits until the continuous backup of the receiving Region has everything that it has
    /// applied.
    AwaitBackup,
}

impl RegionRequest {
    /// Encodes this request, followed by the client's signed one.
    pub(crate) fn encode(&self, context: Option<&CallContext>) -> Bytes {
        signed_calls::encode(self, context.and_then(Attachment::of).as_ref()).into()
    }

    /// Returns the request of the client that led to this one, if there is one.
    pub(crate) fn call(&self) -> Option<&ForwardedCall> {
        match self {
            Self::CreateReplica { call, .. } | Self::BecomePrimary { call, .. } => Some(call),
            Self::MultiRegionRole { .. } | Self::AwaitBackup => None,
        }
    }
}

pub(crate) type Answer = Result<(), ServiceError>;

impl NodeContext {
    /// Sends a request to `region`. A refusal of `region` is returned as the error for the client.
    /// `context` is that of the request of the client.
    pub(crate) async fn send_to_region(
        &self,
        region: &Region,
        question: &RegionRequest,
        context: Option<&CallContext>,
    ) -> Result<(), ServiceError> {
        let payload = question.encode(context);
        let replicator =
            self.replicator().ok_or_else(|| ServiceError::unknown_region(region.as_str()))?;
        let answer = replicator.ask(region, payload, ASK_DEADLINE).await.map_err(|error| {
            match error {
                AskError::UnknownRegion(_) => {
                    return ServiceError::unknown_region(region.as_str());
                }
                AskError::TooLong(_) => {
                    return ServiceError::signed_request_too_long();
                }
                AskError::TooOld(_) => return ServiceError::old_region(region),
                AskError::Unreachable { .. } => {}
            }
            tracing::warn!(
                %region, error = &error as &dyn std::error::Error,
                "a Region did not respond to a request"
            );
            ServiceError::unreachable_region(region)
        })?;
        postcard::from_bytes::<Answer>(&answer).map_err(|_| ServiceError::internal())?
    }
}
