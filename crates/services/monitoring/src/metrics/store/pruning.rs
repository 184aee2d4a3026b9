//! Keeps the files within their size, by writing them again without the values that
//! [`retention`](crate::metrics::retention) gives up.
//!
//! Always true: the new horizons are on disk before any value is removed, and every report keeps
//! its revision, even if it loses all its values. Other nodes would otherwise send it again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::metrics::cell::Cell;
use crate::metrics::files::{HEAD_BYTES, Head, Place, Reader};
use crate::metrics::retention::{Class, Horizons, Share, Watched, fair_limit};
use crate::metrics::series::{MINUTES_PER_DAY, Series, SeriesId};
use crate::metrics::store::{Content, MetricStore};

/// Pruning reads all files, so a failed attempt isn't retried at once.
const RETRY_PAUSE: Duration = Duration::from_mins(10);

/// What the files contain. Nothing is added to them while this exists.
struct Stored {
    /// Oldest first.
    reports: Vec<(Head, Place)>,
    /// Each series, and whether it is a detail.
    series: BTreeMap<SeriesId, (Arc<Series>, bool)>,
    watched: Arc<Watched>,
}

impl Stored {
    fn share_of(&self, id: SeriesId, minute: u64) -> Share {
        let class = if self.watched.first_minute(id).is_some_and(|first| first <= minute) {
            Class::Watched
        } else {
            Class::unless_watched(self.series.get(&id).is_none_or(|(_, is_detail)| *is_detail))
        };
        (id.owner, class)
    }

    /// Calls `visit` with the share, the minute and the size of each value, newest first. The first
    /// value of a series in each file also pays for its names.
    fn measure(&self, reader: &mut Reader<'_>, mut visit: impl FnMut(Share, u64, u64)) {
        for reports in self.days().rev() {
            let mut seen = BTreeSet::new();
            for (head, place) in reports.iter().rev() {
                for value in reader.read::<Vec<(SeriesId, Cell)>>(*place).unwrap_or_default() {
                    let id = value.0;
                    let names = seen.insert(id).then(|| self.series.get(&id)).flatten();
                    let bytes = size(&value) + names.map_or(0, |(series, _)| size(series));
                    visit(self.share_of(id, head.minute), head.minute, bytes);
                }
            }
        }
    }

    /// Returns the horizons with which the files take at most `bytes_max`.
    fn horizons(&self, reader: &mut Reader<'_>, bytes_max: u64) -> Horizons {
        let mut needs: BTreeMap<Share, u64> = BTreeMap::new();
        self.measure(reader, |share, _, bytes| *needs.entry(share).or_default() += bytes);
        // A report can have a second record with names.
        let heads = (2 * HEAD_BYTES * self.reports.len()) as u64;
        let limit = fair_limit(needs.into_values(), bytes_max.saturating_sub(heads));

        let mut horizons = Horizons::default();
        let mut taken: BTreeMap<Share, u64> = BTreeMap::new();
        self.measure(reader, |share, minute, bytes| {
            let taken = taken.entry(share).or_default();
            *taken += bytes;
            if *taken > limit {
                horizons.raise(share, minute + 1);
            }
        });
        horizons
    }

    fn days(&self) -> impl DoubleEndedIterator<Item = &[(Head, Place)]> {
        self.reports.chunk_by(|(one, _), (other, _)| day_of(*one) == day_of(*other))
    }
}

impl MetricStore {
    /// Prunes the files if they are too large. `failed_at` is the content of the lock for writing.
    pub(super) fn limit_size(&self, failed_at: &mut Option<Instant>, now: Instant) {
        let bytes_max = self.files.bytes_max();
        let must_wait = failed_at.is_some_and(|at| now.duration_since(at) < RETRY_PAUSE);
        if must_wait || self.files.bytes() <= bytes_max {
            return;
        }
        // The room that this leaves keeps pruning rare.
        if let Err(error) = self.prune(bytes_max / 4 * 3) {
            tracing::warn!(%error, "the metrics files are too large, and can't be pruned");
        }
        *failed_at = (self.files.bytes() > bytes_max).then_some(now);
    }

    /// Shrinks the files to `bytes_max`. The caller must hold the lock for writing.
    pub(super) fn prune(&self, bytes_max: u64) -> io::Result<()> {
        let stored = self.stored();
        let horizons = stored.horizons(&mut self.files.reader(), bytes_max);
        let mut index = self.index();
        index.horizons.merge(&horizons);
        index.store_horizons(&self.files)?;
        drop(index);
        stored.days().try_for_each(|reports| self.rewrite_day(&stored, reports, &horizons))
    }

    fn stored(&self) -> Stored {
        let watched = self.watched();
        let index = self.index();
        let reports = index.heads().filter_map(|(head, content)| match content {
            Content::File(place, _) => Some((head, *place)),
            Content::Memory(..) => None,
        });
        let series = index.series.iter();
        let series =
            series.map(|(id, known)| (*id, (Arc::clone(&known.series), known.series.is_detail())));
        Stored { reports: reports.collect(), series: series.collect(), watched }
    }

    /// Replaces the file that has these reports. Queries and alarms wait only for the last step.
    fn rewrite_day(
        &self,
        stored: &Stored,
        reports: &[(Head, Place)],
        horizons: &Horizons,
    ) -> io::Result<()> {
        let draft = self.files.draft();
        let mut reader = self.files.reader();
        let mut seen = BTreeSet::new();
        let mut written = Vec::new();
        for (head, place) in reports {
            let Some(mut cells) = reader.read::<Vec<(SeriesId, Cell)>>(*place) else { continue };
            cells.retain(|(id, _)| head.minute >= horizons.of(stored.share_of(*id, head.minute)));
            let new = cells.iter().filter(|(id, _)| seen.insert(*id));
            let names: Vec<&Series> =
                new.filter_map(|(id, _)| Some(&*stored.series.get(id)?.0)).collect();
            if !names.is_empty() {
                draft.files.append(Head { revision: 0, ..*head }, &names)?;
            }
            written.push((*head, draft.files.append(*head, &cells)?));
        }
        let Some(day) = written.first().map(|(head, _)| day_of(*head)) else { return Ok(()) };
        draft.sync(day)?;

        let _no_readers = self.places.write();
        let mut index = self.index();
        self.files.replace(day, &draft)?;
        for (head, place) in written {
            if let Some((_, content @ Content::File(..))) =
                index.reports.get_mut(&(head.minute, head.source))
            {
                *content = Content::File(place, Arc::default());
            }
        }
        for (id, known) in &mut index.series {
            known.stored_day.take_if(|stored| *stored == day && !seen.contains(id));
        }
        Ok(())
    }
}

const fn day_of(head: Head) -> u64 {
    head.minute / MINUTES_PER_DAY
}

fn size(value: &impl Serialize) -> u64 {
    postcard::experimental::serialized_size(value).unwrap_or_default() as u64
}
