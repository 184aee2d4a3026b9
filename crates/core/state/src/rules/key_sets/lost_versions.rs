//! Versions that a restored primary lacks, while a new replica has them or is waiting for them.
//!
//! An unfinished replica's copy never wins, so the ownership rule alone would settle on the
//! backup's versions before every Region has been heard. Ciphertexts would then be called invalid.

use meridian_model::Region;

use crate::records::key_sets::{Intent, SetCopy, SetReport};
use crate::rules::key_sets::set::KeySet;

impl KeySet<'_> {
    /// Returns whether this restored primary has to fetch versions from `from`, whatever the ranks.
    pub(super) fn awaits_material_of(&self, from: &Region, theirs: &SetCopy) -> bool {
        let is_awaited = self.open.newer.get(from).is_some_and(|newer| newer.is_trusted);
        self.state.has_rules_of_format_16()
            && (self.believes_everyone() || is_awaited)
            && self.collects_from(from)
            && theirs.lists(self.here())
            && !theirs.held.is_subset(&self.copy.held)
    }

    /// Returns whether a replica waits for versions from here that this Region will never get.
    pub(super) fn has_lost_versions_awaited_by(&self, theirs: &SetCopy) -> bool {
        let has_heard_all = self.state.set_doubt().is_none()
            && self.open.newer.values().all(|newer| !newer.is_trusted);
        self.state.has_rules_of_format_16()
            && has_heard_all
            && theirs.primary() == self.here()
            && self.copy.missing.is_empty()
            && !theirs.missing.is_subset(&self.copy.held)
    }

    /// Returns whether this replica may stop waiting for the versions that its primary lacks.
    pub(super) fn may_give_up_versions(&self, primary: &Region, report: &SetReport) -> bool {
        // A restored primary begins a term of its own only after it has heard all Regions.
        let is_current = *report.copy.record.owner() == self.state.set_owner(primary);
        !self.state.has_rules_of_format_16()
            || is_current
            || report.intent == Intent::GiveUpVersions
            || self.copy.missing.is_subset(&report.copy.held)
    }
}
