//! Requests as they are sent to a node.

use meridian_model::Region;
use serde::{Deserialize, Serialize};

use crate::admin::administration::Administration;
use crate::admin::passphrase::Passphrase;

/// Maximum size of a request in bytes. The largest one promotes 500 keys with IDs of 36 characters.
pub const REQUEST_BYTES_MAX: usize = 64 << 10;

/// A request of an operator.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct AdminRequest {
    /// The Region that the request is for. Optional if the socket serves only one Region.
    #[serde(default)]
    pub region: Option<Region>,
    /// The requested operation.
    pub request: Request,
}

/// An operation that an operator can request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub enum Request {
    /// Lists the Regions that this socket serves.
    Regions,
    /// Runs an operation on the Region.
    Region(Administration),
    /// Returns the private endpoints of this node, with their policies as configured.
    VpcEndpoints,
    /// Opens the root key of a sealed node.
    Unseal(Passphrase),
    /// Reloads the configuration and the certificates of this node.
    Reload,
    /// Stops every node of the Region. Only available if a whole cluster runs in one process, for
    /// development.
    StopRegion,
    /// Starts the nodes of a stopped Region again.
    StartRegion,
    /// Returns the part of the state of this node that other nodes do not know.
    Node,
    /// Gives a sealed node one share of its root key.
    UnsealShare(Passphrase),
    /// Makes a sealed node try the slots that need no operator.
    UnsealAutomatically,
    /// Makes the node start again without its root key.
    Seal,
    /// Returns a backup of the Region, as a stream of bytes.
    #[serde(rename_all = "camelCase")]
    Backup {
        /// True if the backup contains the root key.
        with_root_key: bool,
    },
    /// Makes the node start again, as soon as no command holds its data folder.
    Restart,
}
