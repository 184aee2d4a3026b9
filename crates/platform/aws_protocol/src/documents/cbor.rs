//! CBOR (RFC 8949). Responses are encoded here, because libraries shorten numbers to half
//! precision, which not every client reads.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ciborium::Value as Cbor;
use meridian_model::Timestamp;
use serde_json::Value;

use crate::documents::limits::Size;
use crate::documents::output::Object;
use crate::documents::{DEPTH_MAX, Result, malformed};

const UNSIGNED: u8 = 0;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const FALSE: u8 = 0xf4;
const TRUE: u8 = 0xf5;
const NULL: u8 = 0xf6;
const DOUBLE: u8 = 0xfb;
/// Ends an item of indefinite length.
const BREAK: u8 = 0xff;
/// The tag of seconds since 1970.
const EPOCH: u64 = 1;

pub(super) fn decode(mut body: &[u8]) -> Result<Value> {
    measure(body).check()?;
    let value = ciborium::de::from_reader_with_recursion_limit(&mut body, DEPTH_MAX).ok();
    let value = value.filter(|_| body.is_empty()).and_then(to_json);
    value.ok_or_else(|| malformed("it is not CBOR of this protocol, or is nested too deeply"))
}

/// Counts the data items. It stops where the body is cut off, which the decoder then reports.
fn measure(mut body: &[u8]) -> Size {
    let mut size = Size::default();
    while let Some((&first, rest)) = body.split_first() {
        let major = first >> 5;
        let minor = first & 0x1f;
        let width = if (24..28).contains(&minor) { 1 << (minor - 24) } else { 0 };
        let Some((argument, rest)) = rest.split_at_checked(width) else { break };
        let content_bytes = match major {
            BYTES | TEXT if minor < 24 => minor.into(),
            BYTES | TEXT => argument.iter().fold(0, |all, byte| all << 8 | usize::from(*byte)),
            _ => 0,
        };
        size.containers += usize::from(matches!(major, ARRAY | MAP));
        size.items += usize::from(first != BREAK);
        body = rest.get(content_bytes..).unwrap_or_default();
    }
    size
}

fn to_json(value: Cbor) -> Option<Value> {
    Some(match value {
        Cbor::Null => Value::Null,
        Cbor::Bool(flag) => flag.into(),
        Cbor::Integer(number) => i64::try_from(number).ok()?.into(),
        // As in the JSON protocol.
        Cbor::Float(number) if !number.is_finite() => number.to_string().into(),
        Cbor::Float(number) => number.into(),
        Cbor::Text(text) => text.into(),
        Cbor::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Cbor::Tag(EPOCH, seconds) => to_json(*seconds)?,
        Cbor::Array(items) => items.into_iter().map(to_json).collect::<Option<_>>()?,
        Cbor::Map(entries) => {
            let entry = |(key, value): (Cbor, Cbor)| Some((key.into_text().ok()?, to_json(value)?));
            Value::Object(entries.into_iter().map(entry).collect::<Option<_>>()?)
        }
        _ => return None,
    })
}

pub(super) fn encode(value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out, value);
    out
}

fn write(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(flag) => out.push(if *flag { TRUE } else { FALSE }),
        Value::Number(number) => match number.as_u64() {
            Some(number) => write_head(out, UNSIGNED, number),
            None => write_double(out, number.as_f64().unwrap_or_default()),
        },
        Value::String(text) => write_text(out, text),
        Value::Array(items) => {
            write_head(out, ARRAY, items.len() as u64);
            for item in items {
                write(out, item);
            }
        }
        Value::Object(members) => match Object::of(members) {
            Object::Time(at) => write_time(out, at),
            Object::Times(times) => {
                write_head(out, ARRAY, times.len() as u64);
                for at in times {
                    write_time(out, at);
                }
            }
            Object::Map(entries) => write_map(out, entries.iter()),
            Object::Structure(members) => write_map(out, members.into_iter()),
        },
    }
}

fn write_map<'a>(
    out: &mut Vec<u8>,
    entries: impl ExactSizeIterator<Item = (&'a String, &'a Value)>,
) {
    write_head(out, MAP, entries.len() as u64);
    for (key, value) in entries {
        write_text(out, key);
        write(out, value);
    }
}

fn write_time(out: &mut Vec<u8>, at: Timestamp) {
    write_head(out, TAG, EPOCH);
    write_double(out, at.as_epoch_seconds());
}

fn write_text(out: &mut Vec<u8>, text: &str) {
    write_head(out, TEXT, text.len() as u64);
    out.extend(text.as_bytes());
}

fn write_double(out: &mut Vec<u8>, number: f64) {
    out.push(DOUBLE);
    out.extend(number.to_be_bytes());
}

fn write_head(out: &mut Vec<u8>, major: u8, argument: u64) {
    let bytes = argument.to_be_bytes();
    let (minor, length) = match argument {
        0..24 => (bytes[7], 0),
        24..0x100 => (24, 1),
        0x100..0x1_0000 => (25, 2),
        0x1_0000..0x1_0000_0000 => (26, 4),
        0x1_0000_0000.. => (27, 8),
    };
    out.push(major << 5 | minor);
    out.extend(&bytes[8 - length..]);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::documents::Time;

    #[test]
    fn values_are_encoded_as_in_appendix_a_of_the_rfc() {
        assert_eq!(encode(&json!([23, 24, 1000])), [0x83, 0x17, 0x18, 0x18, 0x19, 0x03, 0xe8]);
        assert_eq!(encode(&json!({"a": 1, "b": null})), [0xa1, 0x61, 0x61, 0x01]);
        let at = json!(Time(Timestamp::from_millis(1_363_896_240_500)));
        assert_eq!(encode(&at), [0xc1, 0xfb, 0x41, 0xd4, 0x52, 0xd9, 0xec, 0x20, 0x00, 0x00]);
    }

    #[test]
    fn indefinite_lengths_are_accepted() {
        let body = [0xbf, 0x61, 0x61, 0x01, 0x61, 0x62, 0x9f, 0x02, 0x03, 0xff, 0xff];
        assert_eq!(decode(&body), Ok(json!({"a": 1, "b": [2, 3]})));
    }

    #[test]
    fn deep_nesting_huge_lengths_and_trailing_bytes_are_refused() {
        let deep = [vec![0x81; 100], vec![0]].concat();
        let huge = [0x9b, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
        for body in [&deep[..], &huge, &[0xa0, 0x00]] {
            assert!(decode(body).is_err(), "{body:?}");
        }
    }
}
