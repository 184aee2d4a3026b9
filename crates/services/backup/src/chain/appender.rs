//! Adding records to the end of a chain.
//!
//! On a shelf, they become a segment of the open log. An object can't grow, so in a bucket they
//! become a small log of their own, a *piece*. Many pieces are then replaced by one larger log,
//! because a restore needs a request for each object.

use meridian_storage::Moment;

use super::log::LogWriter;
use super::names::{ChainId, Kind, Name};
use super::origin::Origin;
use super::place::{Place, PlaceError};

/// A shelf reads its open log again for each listing.
const LOG_BYTES_MAX: u64 = 1 << 20;
const PIECES_MAX: usize = 256;
/// A change may be waiting while its piece is uploaded.
const PIECE_BYTES_MAX: usize = 512 << 10;

pub(super) struct Appender<'a> {
    origin: &'a Origin,
    place: &'a Place,
    chain: ChainId,
    end: Moment,
    tail: Tail,
}

enum Tail {
    Log {
        name: Name,
        writer: LogWriter,
        length: u64,
    },
    /// The pieces since the last larger log, and all their records.
    Pieces {
        names: Vec<Name>,
        records: Vec<u8>,
    },
}

impl<'a> Appender<'a> {
    /// Continues `chain` after `end`. A shelf gets an empty log at once, which shows that it
    /// accepts files.
    pub(super) async fn begin(
        origin: &'a Origin,
        place: &'a Place,
        chain: ChainId,
        end: Moment,
    ) -> Result<Self, PlaceError> {
        let tail = if place.is_bucket() {
            Tail::Pieces { names: Vec::new(), records: Vec::new() }
        } else {
            let name = origin.name(chain, end, Kind::Log)?;
            let (writer, head) = origin.begin_log(end)?;
            let length = head.len() as u64;
            place.append(name, 0, head.into()).await?;
            Tail::Log { name, writer, length }
        };
        Ok(Self { origin, place, chain, end, tail })
    }

    /// Returns whether it is time to [begin](Self::begin) a new log.
    pub(super) const fn is_full(&self) -> bool {
        matches!(self.tail, Tail::Log { length, .. } if length >= LOG_BYTES_MAX)
    }

    /// Stores `new` records, which end at `end`. Returns the bytes that the chain has gained, and
    /// the pieces that it no longer needs. After an error, the appender must not be used again.
    pub(super) async fn append(
        &mut self,
        new: &[u8],
        end: Moment,
    ) -> Result<(u64, Vec<Name>), PlaceError> {
        let start = std::mem::replace(&mut self.end, end);
        match &mut self.tail {
            Tail::Log { name, writer, length } => {
                let segment = writer.segment(new, end);
                let gained = segment.len() as u64;
                self.place.append(*name, *length, segment.into()).await?;
                *length += gained;
                Ok((gained, Vec::new()))
            }
            Tail::Pieces { names, records } => {
                records.extend_from_slice(new);
                let is_last = names.len() >= PIECES_MAX || records.len() >= PIECE_BYTES_MAX;
                let (start, content) = match names.first() {
                    Some(first) if is_last => (first.start, &records[..]),
                    Some(_) | None => (start, new),
                };
                let name = self.origin.name(self.chain, start, Kind::ClosedLog(end))?;
                let (mut writer, mut log) = self.origin.begin_log(start)?;
                log.extend(writer.segment(content, end));
                self.place.append(name, 0, log.into()).await?;
                let replaced = if is_last {
                    records.clear();
                    std::mem::take(names)
                } else {
                    names.push(name);
                    Vec::new()
                };
                Ok((new.len() as u64, replaced))
            }
        }
    }
}
