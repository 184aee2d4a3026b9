//! The metrics of a Region on one node. All functions can block.
//!
//! A *report* has the values that one run of one node has counted in one minute. Each change gives
//! it the next revision of that run, and a report replaces the one with a lower revision. So
//! nothing counts twice, and the highest known revision of each run tells which reports are
//! missing.

mod draft;
mod index;
mod pruning;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use meridian_system::workload::{Budget, Overload};
use parking_lot::{Mutex, MutexGuard, RwLock};
use serde::{Deserialize, Deserializer, Serialize};

use crate::metrics::cell::Cell;
use crate::metrics::files::{Files, Head, Place, Reader, Source};
use crate::metrics::retention::{Class, Horizons, Watched};
use crate::metrics::sections::Sections;
use crate::metrics::series::{
    ACTIVE_MINUTES, KEPT_MINUTES, MINUTES_PER_DAY, Sample, Series, SeriesId,
};
use crate::metrics::steady_clock::SteadyClock;
use crate::metrics::store::draft::Draft;

/// Time without a change after which a report goes to the file.
const SETTLED: Duration = Duration::from_secs(30);
/// Pruning can take longer than a node that stops may wait.
const FLUSH_WAIT: Duration = Duration::from_secs(2);
/// Cells after which an exchange takes no further report.
const CELLS_PER_EXCHANGE: usize = 20_000;

type Cells = BTreeMap<SeriesId, Cell>;

/// The highest known revision of each run of each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursors(BTreeMap<Source, u64>);

/// Reports for another node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Exchange {
    reports: Vec<(Head, Arc<Cells>)>,
    series: Vec<Arc<Series>>,
    /// True if further reports did not fit.
    pub has_more: bool,
    /// What these reports lack.
    #[serde(deserialize_with = "horizons_if_sent")]
    horizons: Horizons,
}

/// The message of version 0.4.0 ends before the horizons, because it removes no values early.
#[allow(clippy::unnecessary_wraps)] // the signature that serde needs
fn horizons_if_sent<'de, D: Deserializer<'de>>(message: D) -> Result<Horizons, D::Error> {
    Ok(Horizons::deserialize(message).unwrap_or_default())
}

/// The minutes in which a series can lack values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Losses {
    /// Earlier values were removed to save space.
    pub(crate) removed_before: u64,
    /// Earlier values were subject to the limits on optional series.
    pub(crate) optional_before: u64,
}

#[derive(Clone, Debug)]
enum Content {
    /// With the time of its last change.
    Memory(Arc<Cells>, Instant),
    /// With the place of each owner's values, once they are known.
    File(Place, Arc<OnceLock<Sections>>),
}

impl Content {
    /// Returns the values; none if their record is damaged.
    fn cells(&self, reader: &mut Reader<'_>) -> Arc<Cells> {
        self.intact_cells(reader).unwrap_or_default()
    }

    /// Returns the values of one owner, at a cost that doesn't grow with those of the others.
    fn cells_of(&self, owner: u64, reader: &mut Reader<'_>) -> Vec<(SeriesId, Cell)> {
        match self {
            Self::Memory(cells, _) => {
                let own =
                    cells.range(SeriesId { owner, hash: 0 }..=SeriesId { owner, hash: u64::MAX });
                own.map(|(id, cell)| (*id, cell.clone())).collect()
            }
            Self::File(place, sections) => {
                if sections.get().is_none()
                    && let Some(found) = Sections::of(*place, reader)
                {
                    drop(sections.set(found));
                }
                sections.get().and_then(|sections| sections.read(owner, reader)).unwrap_or_default()
            }
        }
    }

    fn intact_cells(&self, reader: &mut Reader<'_>) -> Option<Arc<Cells>> {
        match self {
            Self::Memory(cells, _) => Some(Arc::clone(cells)),
            Self::File(place, _) => reader.read(*place).map(Arc::new),
        }
    }
}

/// Returns what tells an account that `sample` was dropped.
fn dropped(sample: &Sample) -> Sample {
    Series::of_drops(sample.series.account).at(sample.minute, Cell::events(1))
}

#[derive(Debug)]
struct Known {
    series: Arc<Series>,
    last_minute: u64,
    /// The day of the last file that has got the names.
    stored_day: Option<u64>,
}

#[derive(Debug, Default)]
struct SeriesCount {
    active: usize,
    kept: usize,
}

#[derive(Debug, Default)]
struct Index {
    reports: BTreeMap<(u64, Source), (u64, Content)>,
    series: BTreeMap<SeriesId, Known>,
    cursors: Cursors,
    /// By owner.
    counts: BTreeMap<u64, SeriesCount>,
    /// The owners with so many series that they share a limit.
    large_owners: BTreeSet<u64>,
    /// The run in which this node counts.
    own: Source,
    /// For each run, the lowest revision that was dropped because it could not be written.
    dropped: BTreeMap<Source, u64>,
    /// The minute after the last of those reports.
    dropped_until: u64,
    horizons: Horizons,
    stored_horizons: Horizons,
    clock: SteadyClock,
}

/// The metrics of a Region on one node.
#[derive(Debug)]
pub struct MetricStore {
    files: Files,
    node: u64,
    /// Read from the files at the first use.
    index: OnceLock<Mutex<Index>>,
    watched: Mutex<Arc<Watched>>,
    /// Held while files are written, and taken before the other locks. It has the time at which
    /// pruning last failed.
    writing: Mutex<Option<Instant>>,
    /// Held for reading by whoever uses places in the files without the lock of the index.
    places: RwLock<()>,
}

impl MetricStore {
    /// Returns the store of `node` in `folder`, which is created with the first file.
    #[must_use]
    pub fn new(folder: PathBuf, node: u64) -> Self {
        Self {
            files: Files(folder),
            node,
            index: OnceLock::new(),
            watched: Mutex::default(),
            writing: Mutex::default(),
            places: RwLock::default(),
        }
    }

    /// Sets the series that alarms read, which no limit on the number of optional ones drops.
    pub fn watch(&self, watched: Watched) {
        *self.watched.lock() = Arc::new(watched);
    }

    fn watched(&self) -> Arc<Watched> {
        Arc::clone(&self.watched.lock())
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.get_or_init(|| Mutex::new(Index::load(&self.files, self.node))).lock()
    }

    /// Adds values that this node has counted.
    pub fn add(&self, samples: Vec<Sample>) {
        let watched = self.watched();
        let mut index = self.index();
        let own = index.own;
        let mut changed: BTreeMap<u64, Draft> = BTreeMap::new();
        for mut sample in samples {
            sample.is_optional =
                sample.is_optional && watched.first_minute(sample.series.id()).is_none();
            let draft = changed.entry(sample.minute).or_insert_with(|| {
                let former = index.reports.get(&(sample.minute, own));
                let former = former.map(|(_, content)| content.cells(&mut self.files.reader()));
                let cells = former.map(Arc::unwrap_or_clone).unwrap_or_default();
                Draft::new(cells, |id| index.weight_of(id))
            });
            let Sample { series, minute, cell, .. } =
                if draft.has_room_for(&sample) { index.admit(sample) } else { dropped(&sample) };
            let weight = series.weight();
            draft.add(index.note(Arc::new(series), minute), weight, &cell);
        }
        for (minute, Draft { cells, .. }) in changed {
            let revision = index.cursors.0.get(&own).map_or(1, |last| last + 1);
            let content = Content::Memory(Arc::new(cells), Instant::now());
            index.put(Head { minute, source: own, revision }, content);
        }
    }

    /// Returns the position of this node, for [`MetricStore::after`] on another one.
    #[must_use]
    pub fn cursors(&self) -> Cursors {
        self.index().cursors.clone()
    }

    /// Returns the reports that a node with these cursors lacks.
    #[must_use]
    pub fn after(&self, cursors: &Cursors) -> Exchange {
        let index = self.index();
        let mut missing: Vec<(Head, &Content)> = index
            .heads()
            .filter(|(head, _)| cursors.0.get(&head.source).is_none_or(|it| *it < head.revision))
            .collect();
        // A part of them must not raise a cursor beyond a report that is left out.
        missing.sort_by_key(|(head, _)| (head.source, head.revision));
        let (mut exchange, mut count) = (Exchange::default(), 0);
        let mut reader = self.files.reader();
        for (head, content) in missing {
            if count >= CELLS_PER_EXCHANGE {
                exchange.has_more = true;
                break;
            }
            // An empty report in place of a damaged one would keep out the copy of a third node.
            let Some(cells) = content.intact_cells(&mut reader) else { continue };
            count += cells.keys().map(|id| index.weight_of(*id)).sum::<usize>() + 1;
            exchange.reports.push((head, cells));
        }
        let ids: BTreeSet<_> = exchange.reports.iter().flat_map(|(_, it)| it.keys()).collect();
        let known = ids.into_iter().filter_map(|id| index.series.get(id));
        exchange.series = known.map(|known| Arc::clone(&known.series)).collect();
        let oldest = exchange.reports.iter().map(|(head, _)| head.minute).min();
        exchange.horizons = index.horizons.after(oldest.unwrap_or(u64::MAX));
        exchange
    }

    /// Adds the reports of another node.
    pub fn accept(&self, exchange: Exchange) {
        // Queries wait for this function, so it must not wait for pruning.
        let writing = self.writing.try_lock();
        let mut index = self.index();
        index.horizons.merge(&exchange.horizons);
        for series in exchange.series {
            index.note(series, 0);
        }
        for (head, cells) in exchange.reports {
            index.touch(&cells, head.minute);
            index.put(head, Content::Memory(cells, Instant::now()));
        }
        // The values of many days do not fit into the memory. `maintain` handles a failure.
        if exchange.has_more && writing.is_some() {
            drop(index.store(&self.files, Duration::ZERO));
        }
    }

    /// Writes the reports that have stopped changing, and removes old values. `minute` is that of
    /// the clock, which may be wrong.
    pub fn maintain(&self, minute: u64, now: Instant) {
        let mut writing = self.writing.lock();
        let mut index = self.index();
        let first = index.clock.read(minute, now).saturating_sub(KEPT_MINUTES);
        index.forget(first, minute);
        let old = self.files.days().into_iter().filter(|day| *day < first / MINUTES_PER_DAY);
        let removed = old.map(|day| self.files.remove(day)).fold(Ok(()), Result::and);
        match removed.and(index.store(&self.files, SETTLED)) {
            Ok(()) => index.ask_for_dropped(),
            Err(error) => {
                tracing::warn!(%error, "the metrics files cannot be written");
                let recent = index.first_affordable_minute();
                index.drop_unwritten(recent.max(minute.saturating_sub(ACTIVE_MINUTES)));
            }
        }
        drop(index);
        self.limit_size(&mut writing, now);
    }

    /// Writes all reports, including those that can still change.
    ///
    /// # Errors
    /// If a file can't be written, or pruning takes too long.
    pub fn flush(&self) -> std::io::Result<()> {
        let writing = self.writing.try_lock_for(FLUSH_WAIT);
        let _writing =
            writing.ok_or_else(|| std::io::Error::other("the files are being pruned"))?;
        self.index.get().map_or(Ok(()), |index| index.lock().store(&self.files, Duration::ZERO))
    }

    /// Writes all reports, before the node stops.
    pub fn close(&self) {
        if let Err(error) = self.flush() {
            tracing::warn!(%error, "the newest metrics were not written");
        }
    }

    /// Calls `visit` for the values of the `wanted` series in each report of these minutes. It
    /// gets `None` if a report lacks the series and has dropped values of its owner.
    pub(crate) fn read<T>(
        &self,
        minutes: Range<u64>,
        wanted: &BTreeMap<SeriesId, T>,
        budget: &Budget,
        mut visit: impl FnMut(&T, u64, Option<&Cell>) -> Result<(), Overload>,
    ) -> Result<(), Overload> {
        let _places = self.places.read();
        let first = (minutes.start, Source { node: 0, start: 0 });
        let reports: Vec<(u64, Content)> = self
            .index()
            .reports
            .range(first..)
            .take_while(|((minute, _), _)| *minute < minutes.end)
            .map(|((minute, _), (_, content))| (*minute, content.clone()))
            .collect();
        let mut reader = self.files.reader();
        let owners: BTreeSet<u64> = wanted.keys().map(|id| id.owner).collect();
        let drops = Series::of_drops(None).id();
        for (minute, content) in reports {
            budget.check()?;
            for owner in owners.iter().copied() {
                let cells = content.cells_of(owner, &mut reader);
                for (id, cell) in &cells {
                    if let Some(wanted) = wanted.get(id) {
                        visit(wanted, minute, Some(cell))?;
                    }
                }
                let has = |id: &SeriesId| cells.binary_search_by_key(id, |(id, _)| *id).is_ok();
                if has(&SeriesId { owner, ..drops }) {
                    let lacking = wanted.iter().filter(|(id, _)| id.owner == owner && !has(id));
                    for (_, wanted) in lacking {
                        visit(wanted, minute, None)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns what can be missing of a series.
    pub(crate) fn losses(&self, series: &Series, id: SeriesId) -> Losses {
        let watched_from = self.watched().first_minute(id);
        let is_detail = series.is_detail();
        let index = self.index();
        let of_class = index.horizons.of((id.owner, Class::unless_watched(is_detail)));
        // Any series may have been watched at the time, and its alarm deleted since.
        let removed = of_class.min(watched_from.unwrap_or(u64::MAX));
        let removed = removed.max(index.horizons.of((id.owner, Class::Watched)));
        Losses {
            removed_before: removed.max(index.dropped_until),
            optional_before: if is_detail { watched_from.unwrap_or(u64::MAX) } else { 0 },
        }
    }

    /// Returns a series that has values.
    pub(crate) fn series(&self, id: SeriesId) -> Option<Arc<Series>> {
        self.index().series.get(&id).map(|known| Arc::clone(&known.series))
    }

    /// Returns up to `limit` series of the owner of `first`, from that ID on. `is_wanted` gets each
    /// one with the minute of its last value.
    pub(crate) fn list(
        &self,
        first: SeriesId,
        limit: usize,
        is_wanted: impl Fn(&Series, u64) -> bool,
    ) -> Vec<(SeriesId, Arc<Series>)> {
        let index = self.index();
        let own = index.series.range(first..).take_while(|(id, _)| id.owner == first.owner);
        let wanted = own.filter(|(_, known)| is_wanted(&known.series, known.last_minute));
        wanted.take(limit).map(|(id, known)| (*id, Arc::clone(&known.series))).collect()
    }
}

#[cfg(test)]
mod tests;
