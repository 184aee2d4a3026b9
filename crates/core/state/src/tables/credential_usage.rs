//! Queries about the last uses of access keys and roles.

use std::sync::Arc;

use crate::records::credential_usage::{Credential, CredentialUse, UseTracking};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns how complete the uses are; `None` until the tracking has started.
    #[must_use]
    pub fn use_tracking(&self) -> Option<&UseTracking> {
        self.tables.use_tracking.as_deref()
    }

    /// Returns the last known use of an access key or role, in any Region.
    #[must_use]
    pub fn credential_use(&self, credential: &Credential) -> Option<&CredentialUse> {
        self.tables.credential_uses.get(credential).map(|(_, used)| &**used)
    }

    /// Returns all last uses, each with the number of its row.
    pub fn credential_uses(&self) -> impl Iterator<Item = &(u64, Arc<CredentialUse>)> {
        self.tables.credential_uses.values()
    }

    /// Returns whether the access key or role exists.
    #[must_use]
    pub fn has_credential(&self, credential: &Credential) -> bool {
        match credential {
            Credential::AccessKey(id) => self.identities().access_key(id.as_str()).is_some(),
            Credential::Role(id) => self.identities().role_by_id(id.as_str()).is_some(),
        }
    }

    /// Returns whether recording this use would change the state.
    #[must_use]
    pub fn is_new_use(&self, used: &CredentialUse) -> bool {
        self.has_credential(&used.credential)
            && self.credential_use(&used.credential).is_none_or(|known| used.is_later_than(known))
    }
}
