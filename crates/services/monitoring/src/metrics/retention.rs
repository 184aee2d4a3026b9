//! Which values are removed early when the files grow too large, and which are missing since.
//!
//! Each account has three [classes](Class) of values, and each class has an equal claim to the
//! space. A class that needs more loses its oldest values, so no account displaces another's.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::metrics::series::SeriesId;

/// A kind of values with a share of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Class {
    /// An alarm needs them.
    Watched,
    /// See [`Series::is_detail`](crate::metrics::Series::is_detail).
    Detail,
    /// All others.
    Basic,
}

impl Class {
    pub(super) const fn unless_watched(is_detail: bool) -> Self {
        if is_detail { Self::Detail } else { Self::Basic }
    }
}

/// An owner of series, and a class of its values.
pub(super) type Share = (u64, Class);

/// The series that alarms read, each with the first minute from which its values are protected.
#[derive(Clone, Debug, Default)]
pub struct Watched(BTreeMap<SeriesId, u64>);

impl Watched {
    pub(crate) fn add(&mut self, id: SeriesId, first_minute: u64) {
        let first = self.0.entry(id).or_insert(first_minute);
        *first = first_minute.min(*first);
    }

    pub(super) fn first_minute(&self, id: SeriesId) -> Option<u64> {
        self.0.get(&id).copied()
    }
}

/// The first minute from which each share is complete, if it has lost values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Horizons(BTreeMap<Share, u64>);

impl Horizons {
    pub(super) fn of(&self, share: Share) -> u64 {
        self.0.get(&share).copied().unwrap_or_default()
    }

    pub(super) fn raise(&mut self, share: Share, minute: u64) {
        let horizon = self.0.entry(share).or_default();
        *horizon = minute.max(*horizon);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (share, minute) in &other.0 {
            self.raise(*share, *minute);
        }
    }

    /// Returns those that matter for the values from `first_minute` on.
    pub(super) fn after(&self, first_minute: u64) -> Self {
        let later = self.0.iter().filter(|(_, horizon)| **horizon > first_minute);
        Self(later.map(|(share, horizon)| (*share, *horizon)).collect())
    }
}

/// Returns the most that any share may keep so that all fit into `budget`. What a small share
/// doesn't need goes to the larger ones.
pub(super) fn fair_limit(needs: impl Iterator<Item = u64>, mut budget: u64) -> u64 {
    let mut needs: Vec<u64> = needs.collect();
    needs.sort_unstable();
    for (served, need) in needs.iter().enumerate() {
        let equal_part = budget / (needs.len() - served) as u64;
        if *need > equal_part {
            return equal_part;
        }
        budget -= need;
    }
    u64::MAX
}
