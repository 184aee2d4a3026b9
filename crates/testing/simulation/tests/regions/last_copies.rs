//! When the last key of a set may be destroyed.
//!
//! A user who schedules a deletion counts on the keys that DescribeKey shows from then on. If one
//! of them is in a Region where no user ever deleted a key, the last key must stay. The exception
//! is a user who has cancelled the deletion after the status named that Region.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Region;

use crate::key_rows::Transition;

/// What the user of one key counts on.
#[derive(Clone, Default)]
pub(crate) struct Reliance {
    shown: BTreeSet<Region>,
    named_in_status: BTreeSet<Region>,
    given_up: BTreeSet<Region>,
}

impl Reliance {
    pub(crate) fn follow(&mut self, step: &Transition<'_>) {
        if step.before.key.deletion.is_none() || !step.checks_last_copy {
            return;
        }
        if step.after.is_some_and(|after| after.key.deletion.is_none()) {
            let given_up = std::mem::take(&mut self.named_in_status);
            *self = Self { given_up, ..Self::default() };
        } else {
            self.shown.extend(step.before.set().regions().cloned());
        }
    }

    pub(crate) fn warn(&mut self, regions: BTreeSet<Region>) {
        self.named_in_status = regions;
    }

    /// `was_deleted` has every Region that has had the key, and whether a user ever deleted it.
    pub(crate) fn check_destruction(
        &self,
        was_deleted: &BTreeMap<Region, bool>,
    ) -> Result<(), String> {
        let mut expected = self.shown.difference(&self.given_up);
        match expected.find(|region| was_deleted.get(region) == Some(&false)) {
            Some(region) => Err(format!("destroys the last copy, although {region} lost its key")),
            None => Ok(()),
        }
    }
}
