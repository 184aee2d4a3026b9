//! The times of promotions. No status and no metric has them, so pages note them as they appear.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Region, Timestamp};
use parking_lot::Mutex;

use crate::pages::cluster::survey::Survey;

/// After a longer time without a status, the time of a promotion is not known well enough.
const GAP_MAX: Duration = Duration::from_mins(2);
const MARKS_MAX: usize = 16;

#[derive(Default)]
struct Observed {
    /// The time of the last status of each Region, and the Regions whose roles it had then.
    last: BTreeMap<Region, (Timestamp, BTreeSet<Region>)>,
    marks: VecDeque<(Timestamp, String)>,
}

/// The promotions that the pages of one console have seen. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Takeovers(Arc<Mutex<Observed>>);

impl Takeovers {
    /// Notes the roles that Regions have taken since the last survey.
    pub(crate) fn observe(&self, survey: &Survey) {
        let mut observed = self.0.lock();
        for status in survey.serving() {
            let taken: BTreeSet<Region> = status.recovery.taken_over.keys().cloned().collect();
            let former = observed.last.insert(status.region.clone(), (survey.now, taken.clone()));
            let is_new = |(at, former): (Timestamp, BTreeSet<Region>)| {
                survey.now.since(at) <= GAP_MAX && !taken.is_subset(&former)
            };
            if former.is_some_and(is_new) {
                observed.marks.truncate(MARKS_MAX - 1);
                observed.marks.push_front((survey.now, format!("{} promoted", status.region)));
            }
        }
    }

    pub(super) fn marks(&self) -> Vec<(Timestamp, String)> {
        self.0.lock().marks.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use meridian_api_types::admin::TakenOver;

    use super::*;
    use crate::pages::cluster::fixtures::{healthy, region};

    #[test]
    fn a_promotion_is_marked_once_if_its_time_is_known() {
        for (minutes, expected) in [(1, 1), (3, 0)] {
            let takeovers = Takeovers::default();
            let mut survey = healthy(2);
            takeovers.observe(&survey);
            survey.now = survey.now.plus(Duration::from_mins(minutes));
            survey.status_mut(1).recovery.taken_over.insert(region(0), TakenOver::default());
            takeovers.observe(&survey);
            takeovers.observe(&survey);
            assert_eq!(takeovers.marks().len(), expected);
        }
    }
}
