//! Results of the authorization of a request that its audit record needs.

use std::sync::Arc;

use meridian_crypto::AttestedRecipient;
use meridian_model::KeyArn;
use serde::{Deserialize, Serialize};

/// Authorization results for an audit record. The leader sends them to the node that received the
/// request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AuditContext {
    /// Keys that the request uses.
    pub(crate) keys: Vec<KeyArn>,
    /// True if only the policy of the VPC endpoint denied the request. Such requests are not
    /// recorded (AWS KMS Developer Guide, "Logging your VPC endpoint").
    pub(crate) is_unrecorded: bool,
    /// Attested recipient of the response. Operations with a recipient run on the node that
    /// receives the request, so this is never sent.
    #[serde(skip)]
    pub(crate) recipient: Option<Arc<AttestedRecipient>>,
}
