//! A report of this node while values are added to it, and the limit on its size.

use std::collections::BTreeMap;

use crate::metrics::cell::Cell;
use crate::metrics::series::{Sample, SeriesId};
use crate::metrics::store::Cells;

/// Series at which a report is crowded. It has to fit into a message, which holds about 90,000.
const CROWDED_REPORT: usize = 30_000;
/// Series that each account may still have in a crowded report.
const SHARE_OF_CROWDED_REPORT: usize = 100;

#[derive(Default)]
pub(super) struct Draft {
    pub(super) cells: Cells,
    weight: usize,
    weight_by_owner: BTreeMap<u64, usize>,
}

impl Draft {
    pub(super) fn new(cells: Cells, weight_of: impl Fn(SeriesId) -> usize) -> Self {
        let mut draft = Self::default();
        for id in cells.keys() {
            draft.count(*id, weight_of(*id));
        }
        Self { cells, ..draft }
    }

    pub(super) fn has_room_for(&self, sample: &Sample) -> bool {
        if self.weight < CROWDED_REPORT || !sample.is_optional {
            return true;
        }
        let id = sample.series.id();
        self.cells.contains_key(&id)
            || self.weight_by_owner.get(&id.owner).is_none_or(|own| *own < SHARE_OF_CROWDED_REPORT)
    }

    pub(super) fn add(&mut self, id: SeriesId, weight: usize, cell: &Cell) {
        if !self.cells.contains_key(&id) {
            self.count(id, weight);
        }
        self.cells.entry(id).or_default().merge(cell);
    }

    fn count(&mut self, id: SeriesId, weight: usize) {
        self.weight += weight;
        *self.weight_by_owner.entry(id.owner).or_default() += weight;
    }
}
