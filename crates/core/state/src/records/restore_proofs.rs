//! What a restore keeps so that other Regions can admit it without an operator.

use std::collections::BTreeMap;

use meridian_crypto::restore_proof::Answer;
use meridian_model::Region;
use serde::{Deserialize, Serialize};

use crate::records::groups::GroupId;

/// What a restore proves with the recovery key: it has begun `group` with the data of `former`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreClaim {
    /// The group that wrote the backup.
    pub former: GroupId,
    /// The new group.
    pub group: GroupId,
}

impl RestoreClaim {
    /// Returns the bytes to which the challenge of `admitting` is bound.
    #[must_use]
    pub fn text(&self, restored: &Region, admitting: &Region) -> Vec<u8> {
        let name = |GroupId { incarnation, founder, began_at }| {
            format!("{}/{founder}/{}", incarnation.0, began_at.as_millis())
        };
        format!("{restored} {admitting} {} {}", name(self.former), name(self.group)).into_bytes()
    }
}

/// The proof for one other Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreProof {
    /// What it proves.
    pub claim: RestoreClaim,
    /// The answer to that Region's challenge.
    pub answer: Answer,
}

/// A restore of a whole continuous backup, for which every other Region has sent a challenge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProvenRestore {
    /// The rank and the history with which that backup names its group.
    pub lineage: (u64, u32),
    /// Its last log entry.
    pub log_index: u64,
    /// The proof for each other Region.
    pub proofs: BTreeMap<Region, RestoreProof>,
}

/// Who admits the group that the last restore or recovery has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdmissionPath {
    /// An operator, for this reason.
    Manual(String),
    /// The other Regions, unless they find an obstacle.
    Automatic(ProvenRestore),
}
