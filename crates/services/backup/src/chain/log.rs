//! The format of a log, version 1. Numbers are big-endian, and a frame is a length (4 bytes) and so
//! many bytes.
//!
//! | part | content |
//! |---|---|
//! | 9 bytes | `MRD-SEGS` and the version |
//! | frame | the [`LogHeader`] as JSON, in plaintext |
//! | 2 frames | the content key, sealed to the recovery key |
//! | frames | the segments |
//!
//! A segment has the index and time of its last entry (8 bytes each), the encrypted records of
//! [`meridian_storage::Feed`], a tag (32 bytes) and a CRC-32 of all that. The tag is an HMAC under
//! the root key that also covers the previous tag, or for the first segment the hash of everything
//! before it. The CRC lets a place without any key find damage.

use bytes::{Buf, BufMut};
use meridian_crypto::backup::{ContentKey, RecoveryKey};
use meridian_crypto::mac::{MAC_LEN, MacKey};
use meridian_crypto::{RootKey, SealedEnvelope, TransportPublicKey};
use meridian_model::Region;
use meridian_storage::{Moment, Record};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::catalog::Content;
use super::names::Lineage;
use crate::WriteError;

const MAGIC: &[u8; 8] = b"MRD-SEGS";
const VERSION: u8 = 1;
/// Keeps these tags apart from that of a base, which has the same key.
const TAG_LABEL: &[u8] = b"meridian backup segment v1";

/// The part of a log that can be read without a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LogHeader {
    pub(super) region: Region,
    pub(super) lineage: Lineage,
    /// The first record follows this moment.
    pub(super) after: Moment,
}

/// Reasons why a log, or the rest of it, can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum LogError {
    #[error("it is cut off")]
    Truncated,
    #[error("it is damaged")]
    Damaged,
    #[error("it has format {0}; use a newer version of Meridian")]
    NewerFormat(u8),
    #[error("it was modified or reordered, or wasn't written by a node in this Region")]
    NotAuthentic,
    #[error("it needs another recovery key")]
    OtherRecoveryKey,
    #[error("it belongs to another history")]
    Foreign,
}

/// Encrypts the segments of one log, in their order.
#[derive(Debug)]
pub(super) struct LogWriter {
    key: ContentKey,
    tag_key: MacKey,
    previous: [u8; MAC_LEN],
}

impl LogWriter {
    /// Returns the writer, and the bytes before the first segment.
    pub(super) fn begin(
        header: &LogHeader,
        root_key: &RootKey,
        recipient: &TransportPublicKey,
    ) -> Result<(Self, Vec<u8>), WriteError> {
        let text = serde_json::to_vec(header)?;
        let (key, sealed) = ContentKey::generate(recipient, &text, None)?;
        let mut head = [&MAGIC[..], &[VERSION]].concat();
        for part in [&text, &sealed.encapsulated_key, &sealed.ciphertext] {
            put_frame(&mut head, part);
        }
        let previous = Sha256::digest(&head).into();
        Ok((Self { key, tag_key: root_key.backup_tag_key(), previous }, head))
    }

    /// Returns the next segment, whose `records` end at `end`.
    pub(super) fn segment(&mut self, records: &[u8], end: Moment) -> Vec<u8> {
        let mut body = Vec::with_capacity(records.len() + 128);
        body.put_u64(end.index);
        body.put_u64(end.at_ms);
        body.extend(self.key.seal(records));
        self.previous = self.tag_key.tag(&[TAG_LABEL, &self.previous, &body]);
        body.extend(self.previous);
        body.put_u32(crc32fast::hash(&body));
        let mut segment = Vec::with_capacity(body.len() + 4);
        put_frame(&mut segment, &body);
        segment
    }
}

fn put_frame(out: &mut Vec<u8>, frame: &[u8]) {
    out.put_u32(u32::try_from(frame.len()).expect("no log entry changes 4 GiB of rows"));
    out.put_slice(frame);
}

/// A log whose head was parsed, but not verified.
struct Parser<'a> {
    head: &'a [u8],
    header_text: &'a [u8],
    keys: SealedEnvelope,
    rest: &'a [u8],
}

struct Segment<'a> {
    end: Moment,
    /// The part that the tag covers.
    tagged: &'a [u8],
    ciphertext: &'a [u8],
    tag: &'a [u8; MAC_LEN],
}

impl<'a> Parser<'a> {
    fn begin(bytes: &'a [u8]) -> Result<Self, LogError> {
        let (magic, mut rest) = bytes.split_first_chunk::<8>().ok_or(LogError::Truncated)?;
        if magic != MAGIC {
            return Err(LogError::Damaged);
        }
        match rest.try_get_u8().map_err(|_| LogError::Truncated)? {
            VERSION => {}
            other => return Err(LogError::NewerFormat(other)),
        }
        let header_text = take_frame(&mut rest)?;
        let encapsulated_key = take_frame(&mut rest)?.to_vec();
        let keys = SealedEnvelope { encapsulated_key, ciphertext: take_frame(&mut rest)?.to_vec() };
        Ok(Self { head: &bytes[..bytes.len() - rest.len()], header_text, keys, rest })
    }

    fn next(&mut self) -> Result<Option<Segment<'a>>, LogError> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let frame = take_frame(&mut self.rest)?;
        let checked = frame
            .split_last_chunk::<4>()
            .filter(|(body, sum)| crc32fast::hash(body).to_be_bytes() == **sum);
        checked.and_then(|(body, _)| Segment::of(body)).map(Some).ok_or(LogError::Damaged)
    }
}

impl<'a> Segment<'a> {
    fn of(body: &'a [u8]) -> Option<Self> {
        let (tagged, tag) = body.split_last_chunk()?;
        let mut ciphertext = tagged;
        let index = ciphertext.try_get_u64().ok()?;
        let end = Moment { index, at_ms: ciphertext.try_get_u64().ok()? };
        Some(Self { end, tagged, ciphertext, tag })
    }
}

fn take_frame<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], LogError> {
    let length = bytes.try_get_u32().map_err(|_| LogError::Truncated)?;
    bytes.split_off(..length as usize).ok_or(LogError::Truncated)
}

/// Returns how far a log that begins after `start` is intact. This finds damage, but no forgery.
pub(super) fn inspect(bytes: &[u8], start: Moment) -> Content {
    let Ok(mut parser) = Parser::begin(bytes) else { return Content::Damaged(start) };
    let mut end = start;
    loop {
        match parser.next() {
            Ok(Some(segment)) => end = segment.end,
            Ok(None) => return Content::Until(end),
            Err(_) => return Content::Damaged(end),
        }
    }
}

/// Appends the authentic records of a log to `records`, up to the first error.
pub(super) fn open(
    bytes: &[u8],
    expected: &LogHeader,
    root_key: &RootKey,
    recovery_keys: &[RecoveryKey],
    records: &mut Vec<Record>,
) -> Result<(), LogError> {
    let mut parser = Parser::begin(bytes)?;
    let header: LogHeader =
        serde_json::from_slice(parser.header_text).map_err(|_| LogError::Damaged)?;
    if header != *expected {
        return Err(LogError::Foreign);
    }
    let tag_key = root_key.backup_tag_key();
    let mut previous: [u8; MAC_LEN] = Sha256::digest(parser.head).into();
    let open_key = |own: &RecoveryKey| own.open(&parser.keys, parser.header_text).ok();
    let mut key = recovery_keys.iter().find_map(open_key).map(|(key, _)| key);
    while let Some(segment) = parser.next()? {
        if !tag_key.verify(&[TAG_LABEL, &previous, segment.tagged], segment.tag) {
            return Err(LogError::NotAuthentic);
        }
        previous = *segment.tag;
        // The tag shows that the head is as it was written, so only the key can be wrong.
        let key = key.as_mut().ok_or(LogError::OtherRecoveryKey)?;
        let plaintext = key.open(segment.ciphertext.to_vec()).map_err(|_| LogError::Damaged)?;
        records.extend(Record::decode_all(&plaintext).ok_or(LogError::Damaged)?);
    }
    Ok(())
}
