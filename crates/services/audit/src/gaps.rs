//! Gaps: records that are lost because another program removed or changed the newest file.
//!
//! The trail resumes in a new file, whose first record reports the gap. Always true: that file
//! continues the chain after the lost records. Their numbers are not used again, so the chain stays
//! broken unless somebody puts them back.

use std::io;
use std::path::Path;

use meridian_model::Timestamp;
use meridian_system::time_text::iso_seconds;

use crate::chain::Head;
use crate::fields::Fields;
use crate::files::{Companion, closed_extents, file_name};
use crate::json::JsonText;
use crate::own_records;
use crate::recovery::{OpenFile, begin_file_with, torn_file_path};
use crate::trail::TrailConfig;
use crate::verify::{FileReader, NextLine};

/// The name of the event that reports a gap.
pub(crate) const EVENT_NAME: &str = "DetectAuditGap";

/// What happened to the newest file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Removed,
    Replaced,
    Resized,
    LostWhileStopped,
}

impl Cause {
    const fn text(self) -> &'static str {
        match self {
            Self::Removed => "the open file was deleted or renamed",
            Self::Replaced => "the open file was replaced",
            Self::Resized => "the open file was truncated or overwritten",
            Self::LostWhileStopped => "files were removed or truncated while the node was stopped",
        }
    }
}

/// A gap as its record reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GapReport {
    /// The position after which the trail resumes.
    pub resumes_after: Head,
    /// When the node noticed the gap, in ISO 8601.
    pub time: String,
    /// What happened to the file.
    pub cause: String,
}

impl GapReport {
    /// Returns the report at the beginning of the file `path`, if it has one.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        Opening::read(path)?.report
    }
}

/// The first record of a file.
pub(crate) struct Opening {
    pub(crate) time: Timestamp,
    /// The gap that the record reports, if it does.
    pub(crate) report: Option<GapReport>,
}

impl Opening {
    /// Returns `None` unless the file `path` begins with an intact record.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        let mut reader = FileReader::open(path).ok()?;
        let resumes_after = reader.read_header().ok()??.previous;
        let NextLine::Record(line) = reader.next(resumes_after).ok()? else { return None };
        let time = Fields::parse(str::from_utf8(line.record).ok()?)?.time()?;
        let report = own_records::parse(line.record, EVENT_NAME).and_then(|record| {
            let cause = record["serviceEventDetails"]["cause"].as_str()?;
            let cause = cause.replace(char::is_control, " ");
            Some(GapReport { resumes_after, time: iso_seconds(time), cause })
        });
        Some(Self { time, report })
    }
}

/// Begins the file that continues after the lost position `head`. Returns the file, and the
/// position of the record that reports the gap.
pub(crate) fn resume_after(
    config: &TrailConfig,
    head: Head,
    cause: Cause,
) -> io::Result<(OpenFile, Head)> {
    let directory = &config.directory;
    let first = head.sequence + 1;
    // The name is in use if the lost file had no records and was replaced.
    let path = directory.join(file_name(first));
    if path.is_file() {
        std::fs::rename(&path, torn_file_path(&path, 0))?;
    }
    // Readers expect the lost records in the file before the new one, and would stop there.
    if let Some(before) = closed_extents(directory, first)?.last() {
        Companion::Damaged.mark(directory, before.first)?;
    }
    let details = JsonText::object(|object| {
        object.unescaped("resumesAfter", head).unescaped("cause", cause.text());
    });
    let record = own_records::create(&config.region, EVENT_NAME, &details);
    let resumed = begin_file_with(directory, &config.node, head, &[record.as_str().as_bytes()])?;
    tracing::error!(
        directory = %directory.display(), %head,
        "the audit trail has a gap, because {}; it continues in a new file", cause.text()
    );
    Ok(resumed)
}
