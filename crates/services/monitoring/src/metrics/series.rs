//! The names of metrics.

use std::collections::BTreeMap;

use meridian_model::{AccountId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::metrics::catalog;
use crate::metrics::cell::Cell;
use crate::text::digest;

/// The namespace of the metrics that AWS KMS has.
pub const KMS: &str = "AWS/KMS";
/// The namespace of the metrics of topics.
pub const SNS: &str = "AWS/SNS";
/// The namespace of the use of quotas.
pub const USAGE: &str = "AWS/Usage";
/// The namespace of the metrics that only Meridian has.
pub const MERIDIAN: &str = "Meridian";

/// The metrics in [`MERIDIAN`] that belong to the Region, and not to an account.
pub const OF_CLUSTER: [&str; 4] = ["AvailableNodes", "ReplicationLag", "Term", "WaitingMessages"];

pub(crate) const MINUTES_PER_DAY: u64 = 24 * 60;
/// Minutes for which values are kept.
pub(crate) const KEPT_MINUTES: u64 = 15 * MINUTES_PER_DAY;
/// Minutes for which a series counts as active after its last value.
pub(crate) const ACTIVE_MINUTES: u64 = 3 * 60;
/// The size of the names up to which a series counts as one.
const BYTES_PER_SERIES: usize = 256;

/// Returns the number of the minute of a time, counted from 1970.
#[must_use]
pub const fn minute_of(at: Timestamp) -> u64 {
    at.as_millis() / 60_000
}

/// Returns the beginning of a minute.
pub(crate) const fn start_of(minute: u64) -> Timestamp {
    Timestamp::from_millis(minute * 60_000)
}

/// A metric with the values of its dimensions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// The owner; `None` for a metric of the cluster.
    pub account: Option<AccountId>,
    /// The namespace.
    pub namespace: String,
    /// The name of the metric.
    pub name: String,
    /// The dimensions.
    pub dimensions: BTreeMap<String, String>,
    /// The unit. Unlike the other members, it does not distinguish series.
    pub unit: String,
}

/// The owner of a series, and a hash of its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct SeriesId {
    pub(crate) owner: u64,
    pub(crate) hash: u64,
}

impl SeriesId {
    /// Returns the lowest ID of an owner. The cluster is the last one.
    pub(crate) fn first_of(account: Option<AccountId>) -> Self {
        let owner = account.and_then(|account| account.to_string().parse().ok());
        Self { owner: owner.unwrap_or(u64::MAX), hash: 0 }
    }
}

impl Series {
    /// Returns a series with the unit `Count`.
    #[must_use]
    pub fn new(
        account: Option<AccountId>,
        namespace: &str,
        name: &str,
        dimensions: &[(&str, &str)],
    ) -> Self {
        let dimensions = dimensions.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        Self {
            account,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            dimensions: dimensions.collect(),
            unit: "Count".to_owned(),
        }
    }

    /// Returns the series that counts the values that an account's limits have dropped.
    pub(crate) fn of_drops(account: Option<AccountId>) -> Self {
        Self::new(account, MERIDIAN, "DroppedSeries", &[])
    }

    /// Returns whether this is one of the series whose number grows with an account's keys, or
    /// with the values of its own dimensions.
    pub(crate) fn is_detail(&self) -> bool {
        if catalog::is_own(self) {
            self.name == "SuccessfulRequest"
        } else {
            !self.dimensions.is_empty()
        }
    }

    /// Returns this series with another unit.
    #[must_use]
    pub fn in_unit(self, unit: &str) -> Self {
        Self { unit: unit.to_owned(), ..self }
    }

    /// Returns a value of this series.
    #[must_use]
    pub fn at(self, minute: u64, cell: Cell) -> Sample {
        Sample { series: self, minute, cell, is_optional: false }
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        let dimensions = self.dimensions.iter().flat_map(|(name, value)| [name, value]);
        [&self.namespace, &self.name].into_iter().chain(dimensions).map(String::as_str)
    }

    /// Returns how often this series counts towards limits, so that they also bound the memory.
    pub(crate) fn weight(&self) -> usize {
        self.names().map(str::len).sum::<usize>().div_ceil(BYTES_PER_SERIES).max(1)
    }

    pub(crate) fn id(&self) -> SeriesId {
        let hash = digest(&self.names().collect::<Vec<_>>());
        let hash = u64::from_be_bytes(*hash.first_chunk().expect("a digest has 16 bytes"));
        SeriesId { hash, ..SeriesId::first_of(self.account) }
    }
}

/// Values of one series in one minute.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The series.
    pub series: Series,
    /// See [`minute_of`].
    pub minute: u64,
    /// The values.
    pub cell: Cell,
    /// True if it is dropped when its account has too many series.
    pub is_optional: bool,
}
