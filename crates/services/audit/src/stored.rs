//! Parses stored records, whatever a caller has put into them.

use std::fmt;

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde_json::{Map, Value};

/// Deeper than the record of any valid request.
const DEPTH_MAX: usize = 24;
const TOO_DEEP: &str = "[nested too deeply]";

/// Parses a record or a trail line. Returns `None` if it isn't JSON.
///
/// Version 0.3.0 recorded parameters that are nested more deeply than JSON parsers accept. A note
/// replaces such values, so that the rest of the record stays readable.
#[must_use]
pub fn parse_record(text: &[u8]) -> Option<Value> {
    let mut parser = serde_json::Deserializer::from_slice(text);
    let record = Levels(DEPTH_MAX).deserialize(&mut parser).ok()?;
    parser.end().is_ok().then_some(record)
}

/// Reads this many levels of a value.
struct Levels(usize);

impl<'de> DeserializeSeed<'de> for Levels {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        if self.0 == 0 {
            // Skipping a value needs no recursion, so it has no depth limit.
            return IgnoredAny::deserialize(parser).map(|_| TOO_DEEP.into());
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Levels {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| items.next_element_seed(Self(self.0 - 1)).transpose()).collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = entries.next_key()? {
            fields.insert(name, entries.next_value_seed(Self(self.0 - 1))?);
        }
        Ok(fields.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deep_nesting_hides_nothing_else() {
        let deep = "[".repeat(500) + &"]".repeat(500);
        let text = format!(r#"{{"deep":{deep},"rest":[null,true,-1,2,0.5,"a"]}}"#);
        let record = parse_record(text.as_bytes()).unwrap();
        assert_eq!(record["rest"], serde_json::json!([null, true, -1, 2, 0.5, "a"]));
        assert!(record["deep"].to_string().contains(TOO_DEEP));
        assert!(crate::fields::Fields::parse(&text).is_some());
        assert_eq!(parse_record(b"{} x"), None);
    }
}
