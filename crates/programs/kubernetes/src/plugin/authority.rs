//! Removes the header `:authority` from the requests of a connection.
//!
//! kube-apiserver 1.31 sends the path of the socket in it. That is not a host name, so the HTTP/2
//! library resets the stream before the plugin sees it, and the library has no setting for this.
//! Headers are compressed with a state of the connection (RFC 7541), so each block is decoded and
//! written again without compression. All other frames (RFC 9113) stay as they are.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use loona_hpack::encoder::encode_integer;
use tokio_util::codec::Decoder;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_LEN: usize = 9;

/// The initial limits of HTTP/2, which the server does not raise. The headers of a request must
/// fit into one frame; those of an API server have about 300 bytes.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
const TABLE_BYTES_MAX: usize = 4 << 10;

const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;

const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// Reasons to close a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum FrameError {
    #[error("the client does not use HTTP/2")]
    NoPreface,
    #[error("a frame or the headers of a request are too long")]
    TooLong,
    #[error("the headers of a request are invalid")]
    InvalidHeaders,
    #[error(transparent)]
    Read(#[from] io::Error),
}

/// Converts the bytes of a client into those for the server.
pub(super) struct AuthorityFilter {
    has_preface: bool,
    compression: loona_hpack::Decoder<'static>,
    /// A HEADERS frame with the fragments so far, while more of them follow.
    unfinished: Option<Frame>,
}

struct Frame {
    kind: u8,
    flags: u8,
    stream: [u8; 4],
    payload: BytesMut,
}

impl AuthorityFilter {
    pub(super) fn new() -> Self {
        let mut compression = loona_hpack::Decoder::new();
        compression.set_max_allowed_table_size(TABLE_BYTES_MAX);
        Self { has_preface: false, compression, unfinished: None }
    }

    /// Returns the frame for the server; `None` until a block of headers is complete.
    fn filter(&mut self, frame: Frame) -> Result<Option<Frame>, FrameError> {
        let is_last = frame.flags & END_HEADERS != 0;
        let block = match (self.unfinished.take(), frame.kind) {
            (None, HEADERS) => frame.into_fragment().ok_or(FrameError::InvalidHeaders)?,
            (Some(mut block), CONTINUATION) if block.stream == frame.stream => {
                block.payload.extend_from_slice(&frame.payload);
                block
            }
            (Some(_), _) => return Err(FrameError::InvalidHeaders),
            (None, _) => return Ok(Some(frame)),
        };
        if block.payload.len() > PAYLOAD_BYTES_MAX {
            return Err(FrameError::TooLong);
        }
        if !is_last {
            self.unfinished = Some(block);
            return Ok(None);
        }
        let payload = self.without_authority(&block.payload)?;
        Ok(Some(Frame { flags: (block.flags & END_STREAM) | END_HEADERS, payload, ..block }))
    }

    fn without_authority(&mut self, block: &[u8]) -> Result<BytesMut, FrameError> {
        let mut plain = BytesMut::new();
        let decoded = self.compression.decode_with_cb(block, |name, value| {
            if *name != *b":authority" && plain.len() <= PAYLOAD_BYTES_MAX {
                put_literal(&mut plain, &name, &value);
            }
        });
        decoded.map_err(|_| FrameError::InvalidHeaders)?;
        if plain.len() > PAYLOAD_BYTES_MAX { Err(FrameError::TooLong) } else { Ok(plain) }
    }
}

impl Decoder for AuthorityFilter {
    type Item = Bytes;
    type Error = FrameError;

    fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Bytes>, FrameError> {
        if !self.has_preface {
            if input.iter().zip(PREFACE).any(|(found, expected)| found != expected) {
                return Err(FrameError::NoPreface);
            }
            self.has_preface = input.len() >= PREFACE.len();
            return Ok(self.has_preface.then(|| input.split_to(PREFACE.len()).freeze()));
        }
        while let Some(frame) = Frame::take_from(input)? {
            if let Some(filtered) = self.filter(frame)? {
                return Ok(Some(filtered.encode()));
            }
        }
        Ok(None)
    }
}

impl Frame {
    /// Removes the first frame from `input`; `None` if it is not complete.
    fn take_from(input: &mut BytesMut) -> Result<Option<Self>, FrameError> {
        let Some(&[high, middle, low, kind, flags, stream @ ..]) = input.first_chunk::<HEAD_LEN>()
        else {
            return Ok(None);
        };
        let len = u32::from_be_bytes([0, high, middle, low]) as usize;
        if len > PAYLOAD_BYTES_MAX {
            return Err(FrameError::TooLong);
        }
        if input.len() < HEAD_LEN + len {
            return Ok(None);
        }
        let payload = input.split_to(HEAD_LEN + len).split_off(HEAD_LEN);
        Ok(Some(Self { kind, flags, stream, payload }))
    }

    /// Removes padding and priority from a HEADERS frame; `None` if it is too short for them.
    fn into_fragment(self) -> Option<Self> {
        let mut fragment = &self.payload[..];
        if self.flags & PADDED != 0 {
            let (padding, rest) = fragment.split_first()?;
            fragment = &rest[..rest.len().checked_sub(usize::from(*padding))?];
        }
        if self.flags & PRIORITY != 0 {
            fragment = fragment.get(5..)?;
        }
        Some(Self { payload: fragment.into(), ..self })
    }

    fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(HEAD_LEN + self.payload.len());
        bytes.put_uint(self.payload.len() as u64, 3);
        bytes.put_slice(&[self.kind, self.flags]);
        bytes.put_slice(&self.stream);
        bytes.put_slice(&self.payload);
        bytes.freeze()
    }
}

/// Appends a literal header field without indexing (RFC 7541, section 6.2.2).
fn put_literal(block: &mut BytesMut, name: &[u8], value: &[u8]) {
    block.put_u8(0);
    for text in [name, value] {
        block.put_slice(&encode_integer(text.len(), 7));
        block.put_slice(text);
    }
}

#[cfg(test)]
mod tests {
    use meridian_fuzz_support::Campaign;

    use super::*;

    const DATA: u8 = 0x0;
    /// `:method: POST` by its index, and `:authority: /a.sock` as a new entry of the table.
    const FIRST: &[u8] = b"\x83\x41\x07/a.sock";
    /// The same headers, both by their index.
    const SECOND: &[u8] = b"\x83\xbe";
    const FILTERED: &[u8] = b"\x00\x07:method\x04POST";

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        Frame { kind, flags, stream: [0, 0, 0, 1], payload: payload.into() }.encode().into()
    }

    /// Passes the bytes one by one.
    fn filtered(input: &[u8]) -> Result<Vec<u8>, FrameError> {
        let mut filter = AuthorityFilter::new();
        let mut buffer = BytesMut::new();
        let mut output = Vec::new();
        for byte in input {
            buffer.put_u8(*byte);
            output.extend(filter.decode(&mut buffer)?.unwrap_or_default());
        }
        Ok(output)
    }

    fn connection(frames: &[Vec<u8>]) -> Vec<u8> {
        [PREFACE, &frames.concat()].concat()
    }

    fn two_requests() -> Vec<u8> {
        let padded = [b"\x02\0\0\0\0\x10", &FIRST[..4], b"\0\0"].concat();
        connection(&[
            frame(HEADERS, PADDED | PRIORITY, &padded),
            frame(CONTINUATION, END_HEADERS, &FIRST[4..]),
            frame(DATA, END_STREAM, FIRST),
            frame(HEADERS, END_HEADERS | END_STREAM, SECOND),
        ])
    }

    #[test]
    fn only_the_authority_is_removed() {
        let expected = connection(&[
            frame(HEADERS, END_HEADERS, FILTERED),
            frame(DATA, END_STREAM, FIRST),
            frame(HEADERS, END_HEADERS | END_STREAM, FILTERED),
        ]);
        assert_eq!(filtered(&two_requests()).unwrap(), expected);
    }

    #[test]
    fn invalid_input_ends_the_connection() {
        assert!(matches!(filtered(b"GET /"), Err(FrameError::NoPreface)));
        for frames in [
            vec![frame(HEADERS, END_HEADERS, SECOND)],
            vec![frame(HEADERS, END_HEADERS | PADDED, b"\x02\x83")],
            vec![frame(HEADERS, 0, FIRST), frame(DATA, 0, b"")],
        ] {
            assert!(matches!(filtered(&connection(&frames)), Err(FrameError::InvalidHeaders)));
        }
    }

    #[test]
    fn frames_and_headers_are_limited() {
        let half = [0x83; PAYLOAD_BYTES_MAX / 2 + 1];
        for frames in [
            vec![frame(DATA, 0, &half.repeat(2))],
            vec![frame(HEADERS, 0, &half), frame(CONTINUATION, 0, &half)],
            vec![frame(HEADERS, END_HEADERS, &half)],
        ] {
            assert!(matches!(filtered(&connection(&frames)), Err(FrameError::TooLong)));
        }
    }

    #[test]
    fn hostile_input_is_refused_or_filtered_completely() {
        Campaign::new("HTTP/2").inputs([two_requests()]).run(|input| {
            if let Ok(output) = filtered(input) {
                assert_eq!(filtered(&output).unwrap(), output);
            }
        });
    }
}
