//! The periods for which a trail has lost records.
//!
//! Damage normally makes a search fail. A gap is a loss that searches pass over: it is in or after
//! a file that is marked as damaged, or before the oldest file and not the work of the retention
//! settings. The files themselves decide, so a gap closes when somebody puts the lost file back.
//! The records of a former disk are a gap too (see [`crate::losses`]).

use std::fmt;

use meridian_model::{Clock, Timestamp};
use meridian_system::SystemClock;
use meridian_system::time_text::iso_seconds;
use serde::{Deserialize, Serialize};

use super::filter::Query;
use super::reader::{Files, at};
use super::{Filter, SearchError, Term, TrailReader};
use crate::blocks::Parsed;
use crate::chain::Head;
use crate::files::{Companion, Extent, file_name};
use crate::gaps::Opening;
use crate::index::{Entry, Times};
use crate::losses;
use crate::record::EVENT_SOURCE_INTERNAL;
use crate::retention::{self, Reason};
use crate::source::Source;

/// A period for which records are missing or damaged. Its bounds are whole seconds that lie outside
/// it, so a search that ends or begins exactly there is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GapPeriod {
    /// The lost records are later than this; `None` if no earlier record is left.
    pub after: Option<Timestamp>,
    /// The lost records are earlier than this.
    pub before: Timestamp,
}

impl GapPeriod {
    /// Returns the gap between two records with these times.
    pub(crate) fn between(previous: Option<Timestamp>, next: Timestamp) -> Self {
        let second = |time: Timestamp| time.as_millis() / 1_000;
        let time = |second: u64| Timestamp::from_millis(second * 1_000);
        // The clock may have been set back in between.
        let earliest = previous.map(|previous| previous.min(next));
        let latest = previous.map_or(next, |previous| previous.max(next));
        let after = earliest.and_then(|earliest| second(earliest).checked_sub(1));
        Self { after: after.map(time), before: time(second(latest) + 1) }
    }

    /// Returns the shortest period that contains both gaps.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self { after: self.after.min(other.after), before: self.before.max(other.before) }
    }

    /// Returns whether the lost records may have been in the time range of `filter`.
    #[must_use]
    pub fn concerns(self, filter: &Filter) -> bool {
        self.overlaps(Query::new(filter).times)
    }

    fn overlaps(self, times: Times) -> bool {
        times.lowest < self.before && self.after.is_none_or(|after| after < times.highest)
    }
}

impl fmt::Display for GapPeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let before = iso_seconds(self.before);
        match self.after {
            Some(after) => write!(f, "from between {} and {before}", iso_seconds(after)),
            None => write!(f, "from before {before}"),
        }
    }
}

/// What a block or a whole file shows about its damage.
#[derive(Clone, Copy, Debug, Default)]
struct Condition {
    is_damaged: bool,
    /// The time of the last record before any damage.
    intact_until: Option<Timestamp>,
    /// The time of the first record after all damage; `None` if the damage reaches the end.
    resumes_at: Option<Timestamp>,
}

impl Condition {
    fn followed_by(self, next: Self) -> Self {
        Self {
            is_damaged: self.is_damaged || next.is_damaged,
            intact_until: next.intact_until.filter(|_| !self.is_damaged).or(self.intact_until),
            resumes_at: self.resumes_at.filter(|_| !next.is_damaged).or(next.resumes_at),
        }
    }
}

impl TrailReader {
    /// Returns the gaps that overlap `times`.
    pub(super) fn gaps(
        &self,
        files: &mut Files,
        times: Times,
    ) -> Result<Vec<GapPeriod>, SearchError> {
        let all: Vec<Extent> = files.closed.iter().copied().chain([files.current.extent]).collect();
        let mut gaps = Vec::from_iter(self.lost_beginning(files, &all, times));
        gaps.extend(losses::noted(&self.directory).map_err(at(&self.directory))?);
        for (position, file) in all.iter().enumerate() {
            let condition = self.condition_if_marked(*file, &mut files.current)?;
            let Some(damaged) = condition.filter(|file| file.is_damaged) else { continue };
            let end_of_previous_file = || {
                let previous = all[..position].last()?;
                Some(self.shared.catalog.times(*previous)?.highest)
            };
            let next = damaged.resumes_at.unwrap_or_else(|| self.first_time(&all[position + 1..]));
            gaps.push(GapPeriod::between(damaged.intact_until.or_else(end_of_previous_file), next));
        }
        gaps.retain(|gap| gap.overlaps(times));
        Ok(gaps)
    }

    /// Returns the gap before the oldest file, unless the operator's settings alone have caused it.
    fn lost_beginning(&self, files: &mut Files, all: &[Extent], times: Times) -> Option<GapPeriod> {
        let oldest = all.first().filter(|oldest| oldest.first > 1)?;
        let gap = GapPeriod::between(None, self.first_time(all));
        let reports_gap = || self.opening(oldest).is_some_and(|opening| opening.report.is_some());
        let is_lost =
            gap.overlaps(times) && (reports_gap() || !self.has_expired_before(files, oldest.first));
        is_lost.then_some(gap)
    }

    /// Returns whether the retention settings have deleted the records before the number `first`.
    /// Finding that out can take a search of the whole trail, so the answer is kept.
    fn has_expired_before(&self, files: &mut Files, first: u64) -> bool {
        let catalog = &self.shared.catalog;
        if !catalog.is_expired(first - 1) && !catalog.is_unexplained_start(first) {
            match self.last_deleted_record(files) {
                Ok(Some((last, reason))) if last.sequence >= first - 1 => {
                    catalog.expire_before(first, reason);
                }
                Ok(_) => catalog.note_unexplained_start(first),
                Err(_) => {} // the search reports this error when it gets that far
            }
        }
        catalog.is_expired(first - 1) && catalog.deletion_reason() == Reason::Settings
    }

    /// Returns the last record that retention has deleted, if any, and the reason.
    fn last_deleted_record(
        &self,
        files: &mut Files,
    ) -> Result<Option<(Head, Reason)>, SearchError> {
        let filter = Filter {
            terms: vec![
                Term::EventName(retention::EVENT_NAME.to_owned()),
                Term::EventSource(EVENT_SOURCE_INTERNAL.to_owned()),
            ],
            includes_internal: true,
            ..Filter::default()
        };
        let query = Query::new(&filter);
        let mut before = None;
        loop {
            let page = self.search_files(files, &query, before, 1)?;
            let newest = page.found.first().map(|found| found.record.as_bytes());
            match (newest.and_then(retention::deletion), page.rest) {
                (Some(deletion), _) => return Ok(Some(deletion)),
                (None, Some(rest)) => before = Some(rest.before),
                (None, None) => return Ok(None),
            }
        }
    }

    fn opening(&self, file: &Extent) -> Option<Opening> {
        Opening::read(&self.directory.join(file_name(file.first)))
    }

    /// Returns a time that is no earlier than the records before `files`.
    fn first_time(&self, files: &[Extent]) -> Timestamp {
        let first = files.iter().find_map(|file| self.opening(file));
        first.map_or_else(|| SystemClock.now(), |opening| opening.time)
    }

    fn condition_if_marked(
        &self,
        file: Extent,
        current: &mut Source,
    ) -> Result<Option<Condition>, SearchError> {
        if !Companion::Damaged.exists(&self.directory, file.first) {
            Ok(None)
        } else if file == current.extent {
            self.file_condition(current).map(Some)
        } else {
            self.with_closed(file, |mut source| self.file_condition(&mut source))
        }
    }

    fn file_condition(&self, source: &mut Source) -> Result<Condition, SearchError> {
        let mut condition = Condition::default();
        for entry in self.entries(source, None)? {
            condition = condition.followed_by(self.block_condition(source, &entry)?);
        }
        Ok(condition)
    }

    /// A digest describes a block as it was. If the block was damaged since, a search that could
    /// have a match there reads it and notes the damage, and any other search has lost nothing.
    fn block_condition(
        &self,
        source: &mut Source,
        entry: &Entry,
    ) -> Result<Condition, SearchError> {
        let Entry { block, digest } = entry;
        if let Some(digest) =
            digest.as_ref().filter(|_| !self.shared.catalog.has_seen_damage(block))
        {
            return Ok(Condition {
                is_damaged: false,
                intact_until: Some(digest.times.highest),
                resumes_at: Some(digest.first_time),
            });
        }
        let mut content = Vec::new();
        source.read(block, &mut content).map_err(at(&source.path))?;
        let Parsed { is_intact, intact_until, resumes_at, .. } = block.records(&content);
        Ok(Condition { is_damaged: !is_intact, intact_until, resumes_at })
    }
}
