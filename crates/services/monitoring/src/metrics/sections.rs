//! Finds one account's values in a stored report, which has those of all accounts in order.
//! Otherwise an account with many series would slow down everyone's alarms.

use std::ops::Range;

use crate::metrics::cell::Cell;
use crate::metrics::files::{Place, Reader};
use crate::metrics::series::SeriesId;

/// Small accounts share a section up to this size, which keeps the index small.
const SHARED_BYTES_MAX: usize = 16 << 10;

/// The parts of a report, each with its first owner.
#[derive(Debug)]
pub(super) struct Sections(Vec<(u64, Place)>);

impl Sections {
    /// Reads a whole report; `None` if it is damaged.
    pub(super) fn of(place: Place, reader: &mut Reader<'_>) -> Option<Self> {
        let content = reader.bytes(place)?;
        let (_count, mut rest) = postcard::take_from_bytes::<usize>(&content).ok()?;
        let mut owners: Vec<(u64, Range<usize>)> = Vec::new();
        while !rest.is_empty() {
            let start = content.len() - rest.len();
            let (id, _) = take_cell(&mut rest)?;
            let end = content.len() - rest.len();
            match owners.last_mut() {
                Some((owner, range)) if *owner == id.owner => range.end = end,
                Some(_) | None => owners.push((id.owner, start..end)),
            }
        }
        owners.dedup_by(|(_, next), (_, section)| {
            let fits = next.end - section.start <= SHARED_BYTES_MAX;
            if fits {
                section.end = next.end;
            }
            fits
        });
        Some(Self(
            owners.into_iter().map(|(owner, range)| (owner, place.part(&content, range))).collect(),
        ))
    }

    pub(super) fn read(
        &self,
        owner: u64,
        reader: &mut Reader<'_>,
    ) -> Option<Vec<(SeriesId, Cell)>> {
        let (first, place) = self.0.iter().rfind(|(first, _)| *first <= owner)?;
        if *first != owner && place.length() > SHARED_BYTES_MAX {
            return None;
        }
        let content = reader.bytes(*place)?;
        let mut rest = content.as_slice();
        let cells = std::iter::from_fn(|| take_cell(&mut rest));
        Some(cells.filter(|(id, _)| id.owner == owner).collect())
    }
}

fn take_cell(bytes: &mut &[u8]) -> Option<(SeriesId, Cell)> {
    let (cell, rest) = postcard::take_from_bytes(bytes).ok()?;
    *bytes = rest;
    Some(cell)
}
