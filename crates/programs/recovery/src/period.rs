//! The period whose changes a new group may lack.

use std::fmt;
use std::time::Duration;

use meridian_model::{Region, Timestamp};
use meridian_system::time_text::{iso_seconds, millis};

/// Each node dates its own audit records, so the search reaches this far beyond the period.
const CLOCK_MARGIN: Duration = Duration::from_mins(1);

/// The time between the end of some data and its restore or recovery.
pub(crate) struct MissingPeriod<'a> {
    pub(crate) region: &'a Region,
    /// `None` if the Region has had a second history, which may have split off at any time.
    pub(crate) start: Option<Timestamp>,
    pub(crate) end: Timestamp,
}

impl MissingPeriod<'_> {
    /// Returns the command that lists the changes in this period.
    fn search_command(&self) -> String {
        let since = self.start.map_or_else(String::new, |start| {
            let since = start.as_millis().saturating_sub(millis(CLOCK_MARGIN));
            format!(" --since {}", iso_seconds(Timestamp::from_millis(since)))
        });
        format!(
            "meridian audit search --region {} --changes --internal{since} --until {} \
             --limit 100000",
            self.region,
            iso_seconds(self.end.plus(CLOCK_MARGIN))
        )
    }
}

impl fmt::Display for MissingPeriod<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = iso_seconds(self.end);
        match self.start {
            Some(start) => write!(f, "changes between {} and {end}", iso_seconds(start))?,
            None => write!(f, "this Region has had a second history, so changes before {end}")?,
        }
        write!(
            f,
            " may be missing, including revocations; list them with `{}`",
            self.search_command()
        )
    }
}
