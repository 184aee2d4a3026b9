//! Limits for the shape of a request, which are checked before its tree is built. A map takes one
//! byte in CBOR and over 600 in memory, so the length of the body is not enough of a limit.

use meridian_model::ServiceError;
use serde_json::Value;

use crate::documents::malformed;

/// The largest valid request is a `PutMetricData` with 1,000 metrics, each with 30 dimensions, 150
/// values and 150 counts. It has 34,000 lists and maps.
const CONTAINERS_MAX: usize = 36_000;
/// The same request has 470,000 names and values.
const ITEMS_MAX: usize = 480_000;

/// Counts the parts of a document.
#[derive(Default)]
pub(super) struct Size {
    /// Lists and maps.
    pub(super) containers: usize,
    /// Names and values.
    pub(super) items: usize,
}

impl Size {
    pub(super) fn check(&self) -> Result<(), ServiceError> {
        if self.containers > CONTAINERS_MAX || self.items > ITEMS_MAX {
            return Err(malformed("it has too many values"));
        }
        Ok(())
    }
}

/// Parses JSON from a client. Lists and objects may be nested `depth_max` levels deep.
///
/// # Errors
/// `Serialization` if it isn't JSON, is nested more deeply, or has more values than any valid
/// request.
pub fn parse_json(bytes: &[u8], depth_max: usize) -> Result<Value, ServiceError> {
    let mut size = Size::default();
    let mut depth = 0_usize;
    let mut is_in_string = false;
    let mut rest = bytes.iter();
    while let Some(byte) = rest.next() {
        match (byte, is_in_string) {
            (b'"', _) => is_in_string = !is_in_string,
            (b'\\', true) => _ = rest.next(),
            (b'[' | b'{', false) if depth == depth_max => {
                return Err(malformed("it is nested too deeply"));
            }
            (b'[' | b'{', false) => {
                depth += 1;
                size.containers += 1;
                size.items += 1;
            }
            (b']' | b'}', false) => depth = depth.saturating_sub(1),
            (b',' | b':', false) => size.items += 1,
            _ => {}
        }
    }
    size.check()?;
    serde_json::from_slice(bytes).map_err(|_| malformed("it is not JSON"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::documents::{DEPTH_MAX, cbor, query};

    #[test]
    fn only_brackets_outside_of_strings_count_as_nesting() {
        assert!(parse_json(br#"[["\"[[["], {"a": "{{"}]"#, 2).is_ok());
        assert!(parse_json(br#"[["\\", []]]"#, 2).unwrap_err().message.contains("nested"));
    }

    #[test]
    fn every_protocol_refuses_too_many_values() {
        let form: Vec<_> = (0..4_000).map(|name| format!("{name}.a.a.a.a.a.a.a.a.a.a=")).collect();
        let mut errors = vec![query::decode("Action=A", form.join("&").as_bytes()).unwrap_err()];
        for value in [json!(vec![json!({}); CONTAINERS_MAX]), json!(vec![0; ITEMS_MAX + 1])] {
            errors.push(parse_json(value.to_string().as_bytes(), DEPTH_MAX).unwrap_err());
            errors.push(cbor::decode(&cbor::encode(&value)).unwrap_err());
        }
        assert!(errors.iter().all(|error| error.message.contains("too many values")), "{errors:?}");
    }

    #[test]
    fn the_largest_valid_request_passes() {
        let datum = json!({
            "MetricName": "é".repeat(100), "Unit": "Count", "Timestamp": 1.5,
            "StorageResolution": 60, "Values": vec![1; 150], "Counts": vec![1; 150],
            "Dimensions": vec![json!({"Name": "a", "Value": "b"}); 30],
        });
        let request = json!({"Namespace": "n", "MetricData": vec![datum; 1_000]});
        assert!(parse_json(request.to_string().as_bytes(), DEPTH_MAX).is_ok());
        assert!(cbor::decode(&cbor::encode(&request)).is_ok());
    }
}
