//! Progress of a resynchronization with another Region.

use meridian_model::{KeyId, Region};
use serde::{Deserialize, Serialize};

use crate::records::rows::IdentityRowId;

/// Remaining part of sending all identities to a Region: first the IDs of all rows, so that the
/// Region deletes all others, then the rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityPart {
    /// The IDs after this one; `None` for all.
    Ids(Option<IdentityRowId>),
    /// The rows of this stage after this one, and the rows of later stages.
    Rows {
        /// Position in the order in which types of rows are sent: policies before the users that
        /// refer to them.
        place: u8,
        /// The last row that was sent; `None` if none was.
        after: Option<IdentityRowId>,
    },
}

impl IdentityPart {
    /// The start: nothing was sent yet.
    pub(crate) const FIRST: Self = Self::Ids(None);
}

/// Progress of the resynchronization with a Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResyncProgress {
    /// The receiving Region.
    pub to: Region,
    /// Number of pages sent so far.
    pub page: u32,
    /// Remaining identities; `None` if all were sent.
    pub identities: Option<IdentityPart>,
    /// Remaining keys; `None` if all were sent.
    pub keys: Option<RemainingKeys>,
}

/// Position in the keys, in the order of their IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemainingKeys {
    /// All keys remain.
    All,
    /// The keys after this one remain.
    After(KeyId),
}
