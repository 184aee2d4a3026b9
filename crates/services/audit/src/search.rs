//! Reading the trail of a running node: searches, new records, and closed files for shipping.
//!
//! [`TrailReader`] reads one trail, and [`merge()`] combines the pages of several nodes.
//!
//! Always true: a search is complete, or says where it ends and which [`GapPeriod`]s it has, or is an
//! error. Damage is a gap instead of an error if `audit-<number>.damaged` exists beside the file.
//! The trail creates this mark when it continues after a damaged or lost file, and an operator can
//! create it for any other damage.

mod counts;
mod filter;
mod following;
mod gaps;
mod merge;
mod newest_first;
mod reader;
mod shipping;
mod summary;

use std::io;
use std::path::PathBuf;

use meridian_model::Timestamp;
use serde::{Deserialize, Serialize};

pub use self::counts::{Call, Counts};
pub use self::filter::{Filter, Term};
pub use self::gaps::GapPeriod;
pub use self::merge::{Merged, merge};
pub(crate) use self::reader::Cursors;
pub use self::reader::TrailReader;
pub use self::shipping::ClosedFile;
pub use self::summary::Summary;
use crate::blocks::Record;
pub use crate::index::Tally;

/// One record of a trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// Its number in the trail of its node.
    pub sequence: u64,
    /// Its `eventTime`, in whole seconds.
    pub time: Timestamp,
    /// Its JSON text, as it is stored.
    pub record: String,
}

impl Found {
    fn of(record: &Record<'_>) -> Self {
        Self { sequence: record.sequence, time: record.time, record: record.text.to_owned() }
    }
}

/// The result of one call of [`TrailReader::search`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The matching records, by descending sequence number.
    pub found: Vec<Found>,
    /// The part of the trail that was not searched; `None` if the search is complete.
    pub rest: Option<Rest>,
    /// The gaps in the filter's whole time range, including those that this page doesn't reach.
    pub gaps: Vec<GapPeriod>,
}

/// The place at which a search has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rest {
    /// Records with a lower sequence number were not searched.
    pub before: u64,
    /// The time of the last record that was examined.
    pub time: Timestamp,
}

/// The error when a trail cannot be read completely.
#[derive(Debug, thiserror::Error)]
pub enum SearchError {
    /// A file or directory cannot be read.
    #[error("cannot read {}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file was changed or cut off, or the file after it is missing.
    #[error(
        "some of the records {first} to {last} are damaged or missing in or after {}; to search \
         without them, create the empty file {}",
        path.display(),
        mark.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The lowest sequence number that may be affected.
        first: u64,
        /// The highest sequence number that may be affected.
        last: u64,
        /// The file whose existence accepts the damage.
        mark: PathBuf,
    },
}
