//! Finds the Regions whose identities have another history than the ones here.

use std::sync::Arc;

use meridian_model::Region;

use crate::records::ownership::Record;
use crate::records::timeline::{Descent, History, TimelinePage};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns the timeline of the identities, oldest page first.
    #[must_use]
    pub fn timeline(&self) -> impl DoubleEndedIterator<Item = &Arc<TimelinePage>> {
        self.tables.timeline.values()
    }

    /// Returns the Regions whose identities conflict with the ones here, because their owner was
    /// rolled back, or two Regions began as the home. Either copy has changes that the other lacks,
    /// so an operator has to choose.
    pub fn regions_with_other_history(&self) -> impl Iterator<Item = &Region> {
        self.other_regions().filter(|region| {
            self.reported_record(region).is_some_and(|theirs| {
                self.refuses_history(region, theirs) || self.has_outgrown_other_history(theirs)
            })
        })
    }

    /// Returns whether `sender` has offered another history, and neither has been promoted since.
    pub(crate) fn refuses_history(&self, sender: &Region, offered: &Record) -> bool {
        if self.has_other_founder(offered) {
            return true;
        }
        let refusal = self.tables.refused_histories.get(sender).zip(self.identity_record());
        refusal.is_some_and(|((_, refused_in), own)| {
            !own.is_promoted_since(*refused_in) && !offered.is_promoted_since(*refused_in)
        })
    }

    /// A lower copy is never sent here, but its record names its last change.
    fn has_outgrown_other_history(&self, theirs: &Record) -> bool {
        let Some((own, last)) = self.identity_record().zip(theirs.last_change()) else {
            return false;
        };
        if !own.replaces(theirs) || own.is_promoted_since(theirs.generation()) {
            return false;
        }
        let time_here = self.timeline().rev().find_map(|page| page.time_at(last));
        time_here.map_or_else(|| own.contradicts(theirs), |time| time != last.changed_at)
    }

    pub(crate) fn staged_timeline(
        &self,
        from: &Region,
    ) -> impl Iterator<Item = &Arc<TimelinePage>> {
        let ids = (from.clone(), 0)..=(from.clone(), u64::MAX);
        self.tables.staged_timelines.range(ids).map(|(_, (_, page))| page)
    }

    /// Compares the whole copy that `from` has sent with the one here.
    pub(crate) fn descent_of_staged_copy(&self, from: &Region, offered: &Record) -> Descent {
        let Some(record) = self.identity_record() else { return Descent::AsRecorded };
        let own = History { record, pages: self.timeline().map(Arc::as_ref).collect() };
        let pages = self.staged_timeline(from).map(Arc::as_ref).collect();
        own.descent_of(&History { record: offered, pages })
    }
}
