//! The digest of a block: the range of its times, a Bloom filter of its searchable values, and its
//! tallies.
//!
//! The attributes, the hash function and the layout of the filter are part of the format of index
//! files. A change of any of them needs a new format version.

use std::hash::{BuildHasher, Hasher};

use fastbloom::{BloomFilter, DefaultHasher};
use meridian_model::Timestamp;

use super::Tallies;
use crate::blocks::Record;
use crate::fields::{Fields, last_segment};

/// The kinds of values in a filter.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Attribute {
    Account,
    EventId,
    EventName,
    EventSource,
    Username,
    CallerArn,
    RoleArn,
    AccessKeyId,
    RequestId,
    ErrorCode,
    KeyId,
    ChangedKeyId,
    // These have the empty text as their value.
    ReadOnly,
    NotReadOnly,
    ChangesKey,
    Failed,
}

/// An inclusive range of times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) lowest: Timestamp,
    pub(crate) highest: Timestamp,
}

impl Times {
    pub(crate) fn at(time: Timestamp) -> Self {
        Self { lowest: time, highest: time }
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self { lowest: self.lowest.min(other.lowest), highest: self.highest.max(other.highest) }
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.lowest.max(other.lowest) <= self.highest.min(other.highest)
    }
}

/// The digest of an intact block.
#[derive(Debug, PartialEq)]
pub(crate) struct Digest {
    pub(crate) times: Times,
    /// The time of the record with the lowest sequence number.
    pub(crate) first_time: Timestamp,
    pub(crate) tallies: Tallies,
    filter: BloomFilter,
}

impl Digest {
    /// Returns `None` if there are no records.
    pub(crate) fn of(records: Vec<Record<'_>>) -> Option<Self> {
        let first_time = records.first()?.time;
        let mut times = Times::at(first_time);
        let mut values = Values::with_capacity(3 * records.len());
        for record in &records {
            times = times.union(Times::at(record.time));
            values.add_record(&record.fields);
        }
        let filter = filter_of(&values.hashes);
        Some(Self { times, first_time, tallies: Tallies::of(records), filter })
    }

    /// Restores a digest from [`Self::words`]. Returns `None` if there are none.
    pub(crate) fn from_words(
        times: Times,
        first_time: Timestamp,
        words: Vec<u64>,
        tallies: Tallies,
    ) -> Option<Self> {
        let filter = (!words.is_empty()).then(|| BloomFilter::from_vec(words).hashes(HASHES))?;
        Some(Self { times, first_time, tallies, filter })
    }

    /// The bits of the filter.
    pub(crate) fn words(&self) -> &[u64] {
        self.filter.as_slice()
    }

    /// Returns false only if no record has the value with this [`hash`].
    pub(crate) fn may_contain(&self, hash: u64) -> bool {
        self.filter.contains_hash(hash)
    }
}

/// The hash by which a value is stored in a filter: SipHash-1-3 with a fixed key.
pub(crate) fn hash(attribute: Attribute, value: &str) -> u64 {
    let mut key = *b"meridian-audit/\0";
    key[15] = attribute as u8;
    let mut hasher = DefaultHasher::seeded(&key).build_hasher();
    hasher.write(value.as_bytes());
    hasher.finish()
}

fn filter_of(hashes: &[u64]) -> BloomFilter {
    let bits = (hashes.len() * BITS_PER_VALUE).max(BITS_MIN);
    let mut filter = BloomFilter::with_num_bits(bits).hashes(HASHES);
    for hash in hashes {
        filter.insert_hash(*hash);
    }
    filter
}

/// The hashes of the values of a block. Most repetitions are left out, so that the number of hashes
/// can determine the size of the filter.
struct Values<'a> {
    hashes: Vec<u64>,
    /// The previous value of each attribute. A repetition of it is not even hashed.
    previous: [Option<&'a str>; Attribute::Failed as usize + 1],
    /// Recent hashes, at the position that their lowest bits give.
    recent: Vec<Option<u64>>,
}

impl<'a> Values<'a> {
    fn with_capacity(count: usize) -> Self {
        Self {
            hashes: Vec::with_capacity(count),
            previous: Default::default(),
            recent: vec![None; RECENT_HASHES.into()],
        }
    }

    fn add_record(&mut self, fields: &'a Fields<'_>) {
        self.add(Attribute::Account, &fields.account);
        self.add(Attribute::EventName, &fields.event_name);
        self.add(Attribute::EventSource, &fields.event_source);
        self.add(if fields.read_only { Attribute::ReadOnly } else { Attribute::NotReadOnly }, "");
        // IDs are unique, and would only displace the recent hashes.
        self.hashes.push(hash(Attribute::EventId, &fields.event_id));
        self.hashes.extend(fields.request_id.as_ref().map(|id| hash(Attribute::RequestId, id)));
        for (attribute, value) in [
            (Attribute::Username, fields.username()),
            (Attribute::CallerArn, fields.caller_arn()),
            (Attribute::RoleArn, fields.role_arn()),
            (Attribute::AccessKeyId, fields.access_key_id()),
            (Attribute::ErrorCode, fields.error_code.as_deref()),
            (Attribute::Failed, fields.error_code.as_ref().map(|_| "")),
        ] {
            if let Some(value) = value {
                self.add(attribute, value);
            }
        }
        for arn in fields.keys() {
            self.add(Attribute::KeyId, last_segment(arn));
        }
        for arn in fields.changed_keys() {
            self.add(Attribute::ChangedKeyId, last_segment(arn));
            self.add(Attribute::ChangesKey, "");
        }
    }

    fn add(&mut self, attribute: Attribute, value: &'a str) {
        if self.previous[attribute as usize].replace(value) == Some(value) {
            return;
        }
        let hash = hash(attribute, value);
        let position = usize::try_from(hash % u64::from(RECENT_HASHES)).expect("a small number");
        if self.recent[position].replace(hash) != Some(hash) {
            self.hashes.push(hash);
        }
    }
}

/// With [`HASHES`], one of about 25,000 blocks is read in vain; 10 GB have 10,000 blocks.
const BITS_PER_VALUE: usize = 24;
const HASHES: u32 = 8;
const BITS_MIN: usize = 512;
const RECENT_HASHES: u16 = 2048;

#[cfg(test)]
mod tests {
    use super::*;

    /// A failure means that stored indexes would hide records: raise the format version.
    #[test]
    fn the_bits_of_a_filter_are_pinned() {
        let hashes = [hash(Attribute::KeyId, "key"), hash(Attribute::Failed, "")];
        let filter = filter_of(&hashes);
        let bytes: Vec<u8> = filter.iter().flat_map(u64::to_le_bytes).collect();
        assert_eq!(crc32fast::hash(&bytes), 2_346_554_733);
    }

    #[test]
    fn a_filter_has_its_values_and_hardly_any_others() {
        let of = |number: u32| hash(Attribute::EventId, &number.to_string());
        let filter = filter_of(&(0..2_000).map(of).collect::<Vec<_>>());
        assert!((0..2_000).all(|number| filter.contains_hash(of(number))));
        assert!((2_000..22_000).filter(|number| filter.contains_hash(of(*number))).count() < 5);
    }
}
