//! The bytes of an index file. Numbers have 64 bits and are little-endian.
//!
//! ```text
//! file    "MERIDIDX", version, first and last sequence number, modification time,
//!         compressed length, number of entries, entries, CRC-32 of all preceding bytes
//! entry   start cut, end cut, file offset and content offset of the gzip member,
//!         number of filter words (0: no digest), digest
//! cut     offset, sequence number, hash (32 bytes)
//! digest  lowest, highest and first time in milliseconds, filter words, length of the tallies,
//!         tallies
//! ```
//!
//! Version 1 has no tallies, so a count reads its blocks.

use std::sync::Arc;

use meridian_model::Timestamp;

use super::{Digest, Entry, Index, Tallies, Times};
use crate::blocks::{Block, Cut, Member};
use crate::chain::Head;
use crate::files::Extent;

pub(super) fn encode(index: &Index) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    put(&mut out, &[VERSION, index.extent.first, index.extent.last, index.closed_at]);
    put(&mut out, &[index.compressed_bytes, index.entries.len() as u64]);
    for Entry { block, digest } in &index.entries {
        for cut in [block.start, block.end] {
            put(&mut out, &[cut.offset, cut.head.sequence]);
            out.extend_from_slice(&cut.head.hash);
        }
        let word_count = digest.as_ref().map_or(0, |digest| digest.words().len() as u64);
        put(&mut out, &[block.member.file_offset, block.member.content_offset, word_count]);
        if let Some(digest) = digest {
            let times = [digest.times.lowest, digest.times.highest, digest.first_time];
            put(&mut out, &times.map(Timestamp::as_millis));
            put(&mut out, digest.words());
            put(&mut out, &[digest.tallies.0.len() as u64]);
            out.extend_from_slice(&digest.tallies.0);
        }
    }
    let checksum = crc32fast::hash(&out);
    put(&mut out, &[checksum.into()]);
    out
}

/// Returns `None` if `bytes` are damaged or have a later version.
pub(super) fn decode(bytes: &[u8]) -> Option<Index> {
    let (content, checksum) = bytes.split_last_chunk()?;
    let mut input = Input(content.strip_prefix(MAGIC)?);
    let is_intact = u64::from_le_bytes(*checksum) == u64::from(crc32fast::hash(content));
    let version = input.number()?;
    if !is_intact || !(1..=VERSION).contains(&version) {
        return None;
    }
    Some(Index {
        extent: Extent { first: input.number()?, last: input.number()? },
        closed_at: input.number()?,
        compressed_bytes: input.number()?,
        entries: (0..input.number()?).map(|_| input.entry(version)).collect::<Option<_>>()?,
    })
}

fn put(out: &mut Vec<u8>, numbers: &[u64]) {
    out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
}

/// The bytes that are not decoded yet.
struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn entry(&mut self, version: u64) -> Option<Entry> {
        let block = Block {
            start: self.cut()?,
            end: self.cut()?,
            member: Member { file_offset: self.number()?, content_offset: self.number()? },
        };
        let digest = match usize::try_from(self.number()?).ok()? {
            0 => None,
            word_count => Some(Arc::new(self.digest(word_count, version)?)),
        };
        Some(Entry { block, digest })
    }

    fn cut(&mut self) -> Option<Cut> {
        let offset = self.number()?;
        Some(Cut { offset, head: Head { sequence: self.number()?, hash: self.array()? } })
    }

    fn digest(&mut self, word_count: usize, version: u64) -> Option<Digest> {
        let times = Times { lowest: self.time()?, highest: self.time()? };
        let first_time = self.time()?;
        let bytes = self.0.split_off(..word_count.checked_mul(size_of::<u64>())?)?;
        let words = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        let length = if version == 1 { 0 } else { usize::try_from(self.number()?).ok()? };
        let tallies = Tallies(self.0.split_off(..length)?.to_vec());
        Digest::from_words(times, first_time, words, tallies)
    }

    fn time(&mut self) -> Option<Timestamp> {
        self.number().map(Timestamp::from_millis)
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }
}

const MAGIC: &[u8] = b"MERIDIDX";
const VERSION: u64 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    fn index() -> Index {
        index_with(Tallies(vec![12, 13]))
    }

    fn index_with(tallies: Tallies) -> Index {
        let [lowest, first_time, highest] = [1, 2, 3].map(Timestamp::from_millis);
        let digest = Digest::from_words(Times { lowest, highest }, first_time, vec![4, 5], tallies);
        let block = Block {
            start: Cut { offset: 6, head: Head::genesis("n") },
            end: Cut::without_hash(7, 8),
            member: Member { file_offset: 9, content_offset: 6 },
        };
        Index {
            extent: Extent { first: 1, last: 8 },
            closed_at: 10,
            compressed_bytes: 11,
            entries: [digest.map(Arc::new), None].map(|digest| Entry { block, digest }).into(),
        }
    }

    #[test]
    fn an_index_is_read_as_it_was_written_or_not_at_all() {
        let bytes = encode(&index());
        assert_eq!(decode(&bytes), Some(index()));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!((decode(&changed), decode(&bytes[..at])), (None, None), "{at}");
        }
    }

    #[test]
    fn version_1_is_read_without_tallies() {
        let mut block = Vec::new();
        put(&mut block, &[6, 0]);
        block.extend(Head::genesis("n").hash);
        put(&mut block, &[7, 8, 0, 0, 0, 0, 9, 6]);
        let mut bytes = b"MERIDIDX".to_vec();
        put(&mut bytes, &[1, 1, 8, 10, 11, 2]);
        bytes.extend(&block);
        put(&mut bytes, &[2, 1, 3, 2, 4, 5]);
        bytes.extend(&block);
        put(&mut bytes, &[0]);
        let checksum = crc32fast::hash(&bytes);
        put(&mut bytes, &[checksum.into()]);
        assert_eq!(decode(&bytes), Some(index_with(Tallies::default())));
        assert!(Tallies::default().kinds().is_none());
    }

    #[test]
    fn a_later_version_is_not_read() {
        let mut bytes = encode(&index());
        bytes.truncate(bytes.len() - size_of::<u64>());
        bytes[MAGIC.len()] += 1;
        let checksum = crc32fast::hash(&bytes);
        put(&mut bytes, &[checksum.into()]);
        assert_eq!(decode(&bytes), None);
    }
}
