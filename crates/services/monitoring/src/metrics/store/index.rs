//! What a store knows about its reports and series, and the limits on the memory for that.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use crate::metrics::files::{Files, Head, Source};
use crate::metrics::sections::Sections;
use crate::metrics::series::{ACTIVE_MINUTES, MINUTES_PER_DAY, Sample, Series, SeriesId};
use crate::metrics::store::{Cells, Content, Index, Known, SeriesCount, dropped};

/// Active series of an account, above which optional ones are dropped.
pub(super) const ACTIVE_SERIES_MAX: usize = 10_000;
/// All series of an account.
const KEPT_SERIES_MAX: usize = 100_000;
/// The series that the large accounts share, above which optional ones are dropped.
const SHARED_SERIES_MAX: usize = 50_000;
/// The series that any account may have. One with more is large.
const RESERVED_SERIES: usize = 1_000;
/// Values that may stay in memory while the files can't be written. They take about 40 MB.
const UNWRITTEN_CELLS_MAX: usize = 300_000;

impl Index {
    pub(super) fn load(files: &Files, node: u64) -> Self {
        let mut index = Self { own: Source::new_run(node), ..Self::default() };
        index.horizons = files.horizons();
        index.stored_horizons = index.horizons.clone();
        let mut reader = files.reader();
        for day in files.days() {
            let records = files.scan(day).unwrap_or_else(|error| {
                tracing::warn!(%error, day, "a metrics file cannot be read");
                Vec::new()
            });
            for (head, place) in records {
                if head.revision > 0 {
                    index.put(head, Content::File(place, Arc::default()));
                    continue;
                }
                for series in reader.read::<Vec<Arc<Series>>>(place).unwrap_or_default() {
                    index.note(series, head.minute);
                }
            }
        }
        // The names are stored with the first use of a day. Only the values tell the last one.
        let newest = index.reports.keys().next_back().map_or(0, |(minute, _)| *minute);
        let recent = index.heads().filter(|(head, _)| head.minute + ACTIVE_MINUTES >= newest);
        for (minute, content) in
            recent.map(|(head, content)| (head.minute, content.clone())).collect::<Vec<_>>()
        {
            index.touch(&content.cells(&mut reader), minute);
        }
        index
    }

    pub(super) fn heads(&self) -> impl Iterator<Item = (Head, &Content)> {
        self.reports.iter().map(|((minute, source), (revision, content))| {
            (Head { minute: *minute, source: *source, revision: *revision }, content)
        })
    }

    pub(super) fn put(&mut self, head: Head, content: Content) {
        let key = (head.minute, head.source);
        if self.reports.get(&key).is_none_or(|(known, _)| *known < head.revision) {
            self.reports.insert(key, (head.revision, content));
        }
        let cursor = self.cursors.0.entry(head.source).or_default();
        *cursor = head.revision.max(*cursor);
    }

    /// Remembers the names of a series that has a value in `minute`.
    pub(super) fn note(&mut self, series: Arc<Series>, minute: u64) -> SeriesId {
        let id = series.id();
        let known =
            self.series.entry(id).or_insert(Known { series, last_minute: 0, stored_day: None });
        known.last_minute = known.last_minute.max(minute);
        id
    }

    pub(super) fn weight_of(&self, id: SeriesId) -> usize {
        self.series.get(&id).map_or(1, |known| known.series.weight())
    }

    pub(super) fn touch(&mut self, cells: &Cells, minute: u64) {
        for id in cells.keys() {
            if let Some(known) = self.series.get_mut(id) {
                known.last_minute = known.last_minute.max(minute);
            }
        }
    }

    /// Returns the sample, or the count of a dropped one if its account has too many series.
    pub(super) fn admit(&mut self, sample: Sample) -> Sample {
        let id = sample.series.id();
        let is_active = |known: &Known| known.last_minute + ACTIVE_MINUTES >= sample.minute;
        if self.series.get(&id).is_some_and(is_active) {
            return sample;
        }
        let sharers = self.large_owners.len() + usize::from(!self.large_owners.contains(&id.owner));
        let share = (SHARED_SERIES_MAX / sharers).max(RESERVED_SERIES);
        let SeriesCount { active, kept } = self.counts.entry(id.owner).or_default();
        let is_new = !self.series.contains_key(&id);
        let kept_max = if sample.is_optional { share } else { KEPT_SERIES_MAX };
        if sample.is_optional && *active >= ACTIVE_SERIES_MAX || is_new && *kept >= kept_max {
            return dropped(&sample);
        }
        let weight = sample.series.weight();
        *active += weight;
        *kept += if is_new { weight } else { 0 };
        sample
    }

    /// Removes what is older than the minute `first`, and counts the series that are active `now`.
    pub(super) fn forget(&mut self, first: u64, now: u64) {
        self.reports = self.reports.split_off(&(first, Source { node: 0, start: 0 }));
        self.series.retain(|_, known| known.last_minute + MINUTES_PER_DAY >= first);
        self.counts.clear();
        for (id, known) in &self.series {
            let count = self.counts.entry(id.owner).or_default();
            let weight = known.series.weight();
            count.kept += weight;
            count.active += if known.last_minute + ACTIVE_MINUTES >= now { weight } else { 0 };
        }
        let large = self.counts.iter().filter(|(_, count)| count.kept > RESERVED_SERIES);
        self.large_owners = large.map(|(owner, _)| *owner).collect();
        self.horizons = self.horizons.after(first);
    }

    /// Returns the first minute from which the unwritten reports fit into memory.
    pub(super) fn first_affordable_minute(&self) -> u64 {
        let mut count = 0;
        for ((minute, _), (_, content)) in self.reports.iter().rev() {
            if let Content::Memory(cells, _) = content {
                count += cells.len();
            }
            if count > UNWRITTEN_CELLS_MAX {
                return minute + 1;
            }
        }
        0
    }

    /// Drops the reports before the minute `recent` that are only in the memory.
    pub(super) fn drop_unwritten(&mut self, recent: u64) {
        self.reports.retain(|(minute, source), (revision, content)| {
            let is_kept = *minute >= recent || matches!(content, Content::File(..));
            if !is_kept {
                let lowest = self.dropped.entry(*source).or_insert(*revision);
                *lowest = (*revision).min(*lowest);
                self.dropped_until = self.dropped_until.max(minute + 1);
            }
            is_kept
        });
    }

    /// Moves the cursors back, so that the other nodes send the dropped reports again.
    pub(super) fn ask_for_dropped(&mut self) {
        // The cursor of the present run gives the next revision, so it cannot go back.
        if self.dropped.contains_key(&self.own) {
            self.own = Source::new_run(self.own.node);
        }
        self.dropped_until = 0;
        for (source, revision) in std::mem::take(&mut self.dropped) {
            self.cursors.0.insert(source, revision.saturating_sub(1));
        }
    }

    /// Writes the reports that have not changed for `age`. A crash in between leaves no report in
    /// the files without those that have a lower revision.
    pub(super) fn store(&mut self, files: &Files, age: Duration) -> std::io::Result<()> {
        self.store_horizons(files)?;
        let now = Instant::now();
        let settled = self.heads().filter_map(|(head, content)| match content {
            Content::Memory(cells, changed) if now - *changed >= age => {
                Some((head, Arc::clone(cells)))
            }
            Content::Memory(..) | Content::File(..) => None,
        });
        let mut settled: Vec<(Head, Arc<Cells>)> = settled.collect();
        settled.sort_by_key(|(head, _)| head.revision);
        for (head, cells) in settled {
            self.store_names(files, head, &cells)?;
            let place = files.append(head, &cells)?;
            let sections = Sections::of(place, &mut files.reader());
            let content =
                Content::File(place, Arc::new(sections.map_or_else(OnceLock::new, OnceLock::from)));
            self.reports.insert((head.minute, head.source), (head.revision, content));
        }
        Ok(())
    }

    pub(super) fn store_horizons(&mut self, files: &Files) -> std::io::Result<()> {
        if self.horizons != self.stored_horizons {
            files.write_horizons(&self.horizons)?;
            self.stored_horizons = self.horizons.clone();
        }
        Ok(())
    }

    /// Writes the names of the series that the file of a report does not have yet.
    fn store_names(&mut self, files: &Files, head: Head, cells: &Cells) -> std::io::Result<()> {
        let day = Some(head.minute / MINUTES_PER_DAY);
        let known = cells.keys().filter_map(|id| self.series.get(id));
        let new: Vec<&Series> =
            known.filter(|known| known.stored_day != day).map(|known| &*known.series).collect();
        if !new.is_empty() {
            files.append(Head { revision: 0, ..head }, &new)?;
        }
        for id in cells.keys() {
            self.series.entry(*id).and_modify(|known| known.stored_day = day);
        }
        Ok(())
    }
}
