//! The row that says who admits a restored group.

use std::sync::Arc;

use crate::records::restore_proofs::{AdmissionPath, ProvenRestore};
use crate::records::rows::{Change, Row};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Notes who admits the group that [`crate::restore`] has just begun. The state of a running
    /// group changes only through commands.
    pub fn record_admission_path(&mut self, path: AdmissionPath) {
        let group = self.group().unwrap_or_default();
        self.commit(Change::Put(Row::AdmissionPath(Arc::new((group, path)))));
    }

    /// Returns who admits this group, while it is waiting for that. The row of an earlier restore,
    /// which a backup may contain, doesn't count.
    #[must_use]
    pub fn admission_path(&self) -> Option<&AdmissionPath> {
        let (group, path) = self.tables.admission_path.as_deref()?;
        (self.group() == Some(*group) && self.awaits_admission()).then_some(path)
    }

    /// Returns the restore, if the other Regions have yet to admit it and may do so by themselves.
    #[must_use]
    pub fn proven_restore(&self) -> Option<&ProvenRestore> {
        match self.admission_path()? {
            AdmissionPath::Automatic(restore) => Some(restore),
            AdmissionPath::Manual(_) => None,
        }
    }
}
