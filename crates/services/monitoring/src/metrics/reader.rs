//! Reads the values of many series in one pass over the reports.

use std::collections::BTreeMap;
use std::ops::Range;

use meridian_model::{AccountId, KeyId, Timestamp};
use meridian_state::RegionState;
use meridian_system::time_text::iso_seconds;
use meridian_system::workload::{Budget, Overload};

use crate::metrics::cell::Cell;
use crate::metrics::series::{KEPT_MINUTES, KMS, Series, SeriesId, minute_of, start_of};
use crate::metrics::store::MetricStore;

const EXPIRATION: &str = "SecondsUntilKeyMaterialExpiration";

/// The minutes of a query. Periods are counted from `minutes.start`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) minutes: Range<u64>,
    /// Only the periods that begin in these minutes are read.
    pub(crate) slice: Range<u64>,
    /// True if there are other slices.
    pub(crate) is_part: bool,
}

impl Window {
    pub(crate) fn whole(minutes: Range<u64>) -> Self {
        Self { slice: minutes.clone(), minutes, is_part: false }
    }

    /// Returns the minutes of the periods in the slice.
    fn covered(&self, period: u64) -> Range<u64> {
        let origin = self.minutes.start;
        let next_start =
            |minute: u64| origin + minute.saturating_sub(origin).next_multiple_of(period);
        next_start(self.slice.start)..next_start(self.slice.end).min(self.minutes.end)
    }

    /// Returns the first minute of each period in the slice.
    pub(crate) fn starts(&self, period: u64) -> impl Iterator<Item = u64> + use<> {
        self.covered(period).step_by(usize::try_from(period).unwrap_or(usize::MAX))
    }
}

/// A series to read.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub(crate) series: Series,
    pub(crate) window: Window,
    /// In minutes.
    pub(crate) period: u64,
}

/// The values of a series.
#[derive(Clone, Debug, Default)]
pub(crate) struct Values {
    pub(crate) unit: String,
    /// By the first minute of each period that has values.
    pub(crate) cells: BTreeMap<u64, Cell>,
    /// If the store may have dropped some of the values: the minute from which it has all.
    pub(crate) complete_from: Option<u64>,
}

/// Returns a sentence about the values that may have been dropped; `None` if all are there.
pub(crate) fn incompleteness(all: &[Values]) -> Option<String> {
    let minute = all.iter().filter_map(|values| values.complete_from).max()?;
    Some(format!(
        "Values before {} may be missing, because the account has more metrics than Meridian \
         keeps.",
        iso_seconds(start_of(minute))
    ))
}

/// A query that reads a stored series.
struct Reading {
    /// Its place among the wanted series.
    index: usize,
    minutes: Range<u64>,
    /// See [`Losses`](crate::metrics::store::Losses).
    optional_before: u64,
}

/// Returns the values of each wanted series.
pub(crate) fn read(
    store: &MetricStore,
    state: &RegionState,
    now: Timestamp,
    wanted: &[Wanted],
    budget: &Budget,
) -> Result<Vec<Values>, Overload> {
    let mut all = vec![Values::default(); wanted.len()];
    let mut stored: BTreeMap<SeriesId, Vec<Reading>> = BTreeMap::new();
    for (index, one) in wanted.iter().enumerate() {
        let id = one.series.id();
        if let Some(values) = expiration(state, now, one) {
            budget.allocate(values.cells.values().map(Cell::bytes).sum())?;
            all[index] = values;
            continue;
        }
        let known = store.series(id);
        if let Some(series) = &known {
            all[index].unit.clone_from(&series.unit);
        }
        // A series whose values were all dropped is unknown here.
        let optional_before = store.losses(&one.series, id).optional_before;
        let may_be_dropped = || {
            optional_before > 0 && store.series(Series::of_drops(one.series.account).id()).is_some()
        };
        if known.is_some() || may_be_dropped() {
            let minutes = one.window.covered(one.period);
            stored.entry(id).or_default().push(Reading { index, minutes, optional_before });
        }
    }
    let ranges = stored.values().flatten().map(|reading| reading.minutes.clone());
    let minutes = ranges.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or_default();
    store.read(minutes, &stored, budget, |readings, minute, cell| {
        let readings = readings.iter().filter(|reading| reading.minutes.contains(&minute));
        for Reading { index, minutes, optional_before } in readings {
            let Some(cell) = cell else {
                if minute < *optional_before {
                    all[*index].complete_from = Some(minute + 1);
                }
                continue;
            };
            let start = minute - (minute - minutes.start) % wanted[*index].period;
            let cells = &mut all[*index].cells;
            if !cells.contains_key(&start) {
                budget.allocate(cell.bytes())?;
            }
            cells.entry(start).or_default().merge(cell);
        }
        Ok(())
    })?;
    // This comes last, because the store may have been pruned in the meantime.
    let first_kept = minute_of(now).saturating_sub(KEPT_MINUTES);
    for (one, values) in
        wanted.iter().zip(&mut all).filter(|(one, _)| one.series.name != EXPIRATION)
    {
        let horizon = store.losses(&one.series, one.series.id()).removed_before;
        let minutes = one.window.covered(one.period);
        if minutes.start.max(first_kept) < minutes.end.min(horizon) {
            values.complete_from = values.complete_from.max(Some(horizon));
        }
    }
    Ok(all)
}

/// Returns the series of the time until the imported material of a key expires.
pub(crate) fn expiration_series(account: AccountId, key_id: KeyId) -> Series {
    Series::new(Some(account), KMS, EXPIRATION, &[("KeyId", &key_id.to_string())])
        .in_unit("Seconds")
}

/// Computes that series from the earliest expiry of the key. Returns `None` for other series.
#[allow(clippy::cast_precision_loss)]
fn expiration(state: &RegionState, now: Timestamp, wanted: &Wanted) -> Option<Values> {
    let key = state.key(wanted.series.dimensions.get("KeyId")?.parse().ok()?)?;
    let series = expiration_series(key.account, key.key_id);
    if series.id() != wanted.series.id() {
        return None;
    }
    let versions = state.versions_of(key.key_id);
    let present = versions.filter(|it| state.material(key.key_id, it.material_id).is_some());
    let expiry = present.filter_map(|version| version.import.as_ref()?.valid_to).min()?;
    let seconds_left = |minute: u64| expiry.since(start_of(minute + 1).min(now)).as_secs() as f64;
    let cells = wanted.window.starts(wanted.period).filter_map(|start| {
        let first = start.max(minute_of(key.created_at));
        let end = (start + wanted.period).min(wanted.window.minutes.end).min(minute_of(now) + 1);
        let count = end.checked_sub(first).filter(|count| *count > 0)? as f64;
        let (maximum, minimum) = (seconds_left(first), seconds_left(end - 1));
        Some((
            start,
            Cell::summary(count, f64::midpoint(minimum, maximum) * count, minimum, maximum),
        ))
    });
    Some(Values { unit: series.unit, cells: cells.collect(), complete_from: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_share_the_periods_without_a_gap_or_an_overlap() {
        let covered = |slice| Window { minutes: 100..123, slice, is_part: true }.covered(5);
        assert_eq!([0..107, 107..110, 110..200].map(covered), [100..110, 110..110, 110..123]);
    }
}
