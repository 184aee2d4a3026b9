//! The tallies of a block: how often each kind of call occurs in it. They answer a count without
//! reading the block.

use std::collections::BTreeMap;
use std::io::Read as _;

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use meridian_model::Timestamp;
use serde::{Deserialize, Serialize};

use crate::blocks::Record;
use crate::fields::Fields;

/// A block with more kinds of calls gets no tallies, which would be nearly as large as the block.
const KINDS_MAX: usize = 256;

/// A number of calls, and the time of the latest one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The number of calls.
    pub count: u64,
    /// The latest `eventTime`.
    pub last: Timestamp,
}

impl Tally {
    pub(crate) const fn one(time: Timestamp) -> Self {
        Self { count: 1, last: time }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.count += other.count;
        self.last = self.last.max(other.last);
    }
}

/// The tallies in the compressed form in which they are stored. Empty if the block has none.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Tallies(pub(super) Vec<u8>);

impl Tallies {
    pub(super) fn of(records: Vec<Record<'_>>) -> Self {
        let mut kinds: BTreeMap<Fields<'_>, Tally> = BTreeMap::new();
        for record in records {
            kinds.entry(record.fields.into_kind()).or_default().add(Tally::one(record.time));
            if kinds.len() > KINDS_MAX {
                return Self::default();
            }
        }
        let encoded = postcard::to_stdvec(&kinds).expect("postcard can encode every tally");
        let mut compressed = Vec::new();
        DeflateEncoder::new(encoded.as_slice(), Compression::fast())
            .read_to_end(&mut compressed)
            .expect("reading from memory cannot fail");
        Self(compressed)
    }

    /// Returns each kind of call with its tally, and their uncompressed size in bytes. `None` if
    /// the block has to be read.
    pub(crate) fn kinds(&self) -> Option<(Vec<(Fields<'static>, Tally)>, usize)> {
        let mut encoded = Vec::new();
        DeflateDecoder::new(self.0.as_slice()).read_to_end(&mut encoded).ok()?;
        Some((postcard::from_bytes(&encoded).ok()?, encoded.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A failure means that stored tallies would be misread: raise the format version.
    #[test]
    fn the_encoding_of_a_kind_is_pinned() {
        let record = r#"{"userIdentity": {"type": "a", "principalId": "b", "arn": "c",
            "accessKeyId": "d", "userName": "e", "sessionContext": {"sessionIssuer": {"arn": "f"}},
            "invokedBy": "g"}, "eventTime": "-", "eventSource": "h", "eventName": "i",
            "errorCode": "j", "requestID": "-", "eventID": "-", "readOnly": true,
            "resources": [{"type": "k", "ARN": "l"}], "eventType": "m", "recipientAccountId": "n"}"#;
        let kind = Fields::parse(record).unwrap().into_kind();
        let encoded = postcard::to_stdvec(&(kind, Tally::one(Timestamp::from_millis(2)))).unwrap();
        let expected = "1a11b11c11d11e11f11g01h1i11j00111k1l1m1n12";
        let shown = |byte: u8| char::from(if byte < 10 { b'0' + byte } else { byte });
        assert_eq!(encoded.into_iter().map(shown).collect::<String>(), expected);
    }
}
