//! Counts the KMS requests that no node has answered, for the console of a test cluster.

use std::collections::BTreeMap;

use http::request::Parts;
use meridian_faults::api::Unserved;
use meridian_model::{Clock, Region, ServiceError};
use meridian_server::answer::{Answer, error_for};
use meridian_system::SystemClock;
use parking_lot::{Mutex, MutexGuard};

/// The number of counts that are kept; the oldest ones are dropped.
const COUNTS_MAX: usize = 20_000;

/// Marks a response that comes from the gateway itself.
#[derive(Clone, Copy)]
struct OwnError;

/// Returns an error of the gateway, for a request that no node has answered.
pub(crate) fn own_error(parts: &Parts, error: &ServiceError) -> Answer {
    let mut answer = error_for(parts, error);
    answer.extensions_mut().insert(OwnError);
    answer
}

/// The counts by minute and Region.
#[derive(Default)]
pub(crate) struct UnservedCounts(Mutex<BTreeMap<(u64, Region), u64>>);

/// A request that is counted when this value is dropped, so also if its client gives up.
pub(crate) struct Watched<'a> {
    counts: &'a UnservedCounts,
    region: &'a Region,
    is_served: bool,
}

impl UnservedCounts {
    pub(crate) const fn watch<'a>(&'a self, region: &'a Region) -> Watched<'a> {
        Watched { counts: self, region, is_served: false }
    }

    pub(crate) fn list(&self) -> Unserved {
        let counts = self.counts();
        let minutes =
            counts.iter().map(|((minute, region), count)| (*minute, region.clone(), *count));
        Unserved { now_ms: SystemClock.now().as_millis(), minutes: minutes.collect() }
    }

    fn counts(&self) -> MutexGuard<'_, BTreeMap<(u64, Region), u64>> {
        self.0.lock()
    }
}

impl Watched<'_> {
    pub(crate) fn end_with(mut self, answer: Option<&Answer>) {
        self.is_served = answer.is_none_or(|it| it.extensions().get::<OwnError>().is_none());
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        if self.is_served {
            return;
        }
        let minute = SystemClock.now().as_millis() / 60_000;
        let mut counts = self.counts.counts();
        *counts.entry((minute, self.region.clone())).or_default() += 1;
        if counts.len() > COUNTS_MAX {
            counts.pop_first();
        }
    }
}
