//! The layout of a backup, version 1. A frame is a length (4 bytes, big-endian) and so many bytes.
//!
//! | part | content |
//! |---|---|
//! | 9 bytes | `MRD-BACK` and the version |
//! | frame | the [`Header`] as JSON, in clear |
//! | 2 frames | the content key and optionally the root key, sealed to the recovery key |
//! | frames | a snapshot file in encrypted chunks, then an empty frame |
//! | 32 bytes | HMAC under the root key of the SHA-256 of all earlier bytes |
//! | 32 bytes | the checksum: SHA-256 of all earlier bytes |

use meridian_crypto::backup::fingerprint;
use meridian_crypto::{RootKey, TransportPublicKey};
use meridian_model::{Partition, Region};
use meridian_state::RegionState;
use meridian_storage::Moment;
use serde::{Deserialize, Serialize};

pub(crate) const MAGIC: &[u8; 8] = b"MRD-BACK";
pub(crate) const VERSION: u8 = 1;
/// Maximum number of bytes of a snapshot in one frame.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
pub(crate) const FRAME_BYTES_MAX: usize = 2 * CHUNK_BYTES;

/// The part of a backup that can be read without a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// The name of the cluster.
    pub cluster_id: String,
    /// The Region.
    pub region: Region,
    /// Its partition.
    pub partition: Partition,
    /// The node that wrote the backup.
    pub node: u64,
    /// The version of its program.
    pub version: String,
    /// The backup contains all changes that were acknowledged before this time, in milliseconds
    /// since 1970.
    pub at_ms: u64,
    /// It contains all entries of the log up to this one.
    pub log_index: u64,
    /// The version of its rows.
    pub row_format: u8,
    /// The number of KMS keys.
    pub keys: usize,
    /// The fingerprint of the root key.
    pub root_key: String,
    /// The fingerprint of the recovery key.
    pub recovery_key: String,
    /// True if the backup contains the root key.
    pub has_root_key: bool,
    /// The time of the Region's last restore in seconds since 1970, or 0. Backups of version 0.2.0
    /// do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u32>,
}

/// The node that writes backups.
#[derive(Clone, Debug)]
pub struct Author {
    /// The name of its cluster.
    pub cluster_id: String,
    /// Its number.
    pub node: u64,
    /// The version of its program.
    pub version: String,
}

impl Author {
    /// Returns the header for a backup of `state`, which has everything up to `moment`.
    #[must_use]
    pub fn header(
        &self,
        state: &RegionState,
        moment: Moment,
        root_key: &RootKey,
        recipient: &TransportPublicKey,
        with_root_key: bool,
    ) -> Header {
        Header {
            cluster_id: self.cluster_id.clone(),
            region: state.region().clone(),
            partition: state.partition(),
            node: self.node,
            version: self.version.clone(),
            at_ms: moment.at_ms,
            log_index: moment.index,
            row_format: state.format(),
            keys: state.total_keys(),
            root_key: root_key.fingerprint(),
            recovery_key: fingerprint(recipient),
            has_root_key: with_root_key,
            incarnation: Some(state.incarnation().0),
        }
    }
}

impl Header {
    /// Returns whether this backup has fewer keys than an `earlier` one of another history, and no
    /// restore in between explains that.
    #[must_use]
    pub fn is_emptier_than(&self, earlier: &Self) -> bool {
        let is_restored_since =
            self.incarnation.is_some_and(|seconds| u64::from(seconds) >= earlier.at_ms / 1_000);
        self.keys < earlier.keys && !is_restored_since
    }
}
