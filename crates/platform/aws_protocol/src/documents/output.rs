//! Values of responses that JSON has no type for. Each protocol encodes them in its own way.
//!
//! A response is a JSON value. Members that are `null` are left out, and a response that is `null`
//! belongs to an operation without output.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

const TIME: &str = "$time";
const TIMES: &str = "$times";
const MAP: &str = "$map";

/// A point in time in a response. It is serialized with a mark, which the protocols replace by their
/// own form, and deserialized from the form that the JSON protocol sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(pub Timestamp);

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([(TIME, self.0.as_millis())])
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let seconds = f64::deserialize(deserializer)?;
        let since_1970 = Duration::try_from_secs_f64(seconds).map_err(serde::de::Error::custom)?;
        Ok(Self(Timestamp::default().plus(since_1970)))
    }
}

/// Serializes a list of times with a single mark, because each mark takes over 600 bytes of memory.
/// Use it with `#[serde(serialize_with)]`. Clients get the same as for a list of [`Time`].
///
/// # Errors
/// If the serializer fails.
pub fn serialize_times<S: Serializer>(times: &[Time], serializer: S) -> Result<S::Ok, S::Error> {
    let millis: Vec<u64> = times.iter().map(|time| time.0.as_millis()).collect();
    serializer.collect_map([(TIMES, millis)])
}

/// A map in a response, whose keys are data and not field names. It has a mark like [`Time`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Entries<V>(pub BTreeMap<String, V>);

impl<V: Serialize> Serialize for Entries<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([(MAP, &self.0)])
    }
}

/// The meaning of a JSON object in a response.
pub(crate) enum Object<'a> {
    Time(Timestamp),
    Times(Vec<Timestamp>),
    Map(&'a Map<String, Value>),
    Structure(Vec<(&'a String, &'a Value)>),
}

impl<'a> Object<'a> {
    pub(crate) fn of(members: &'a Map<String, Value>) -> Self {
        if let Some(millis) = members.get(TIME).and_then(Value::as_u64) {
            return Self::Time(Timestamp::from_millis(millis));
        }
        if let Some(list) = members.get(TIMES).and_then(Value::as_array) {
            let millis = list.iter().filter_map(Value::as_u64);
            return Self::Times(millis.map(Timestamp::from_millis).collect());
        }
        match members.get(MAP).and_then(Value::as_object) {
            Some(entries) => Self::Map(entries),
            None => Self::Structure(members.iter().filter(|(_, it)| !it.is_null()).collect()),
        }
    }
}

/// Returns a response as the JSON protocol sends it.
#[must_use]
pub fn to_json(value: &Value) -> Value {
    let member = |(name, value): (&String, &Value)| (name.clone(), to_json(value));
    match value {
        Value::Array(items) => items.iter().map(to_json).collect(),
        Value::Object(members) => match Object::of(members) {
            Object::Time(at) => at.as_epoch_seconds().into(),
            Object::Times(times) => times.into_iter().map(Timestamp::as_epoch_seconds).collect(),
            Object::Map(entries) => Value::Object(entries.iter().map(member).collect()),
            Object::Structure(members) => Value::Object(members.into_iter().map(member).collect()),
        },
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::documents::{cbor, query};

    #[test]
    fn a_list_with_one_mark_is_encoded_like_a_list_of_times() {
        let times = [1_500, 60_000].map(|millis| Time(Timestamp::from_millis(millis)));
        let encoded = |list: Value| {
            let response = serde_json::json!({"Timestamps": list});
            (to_json(&response), cbor::encode(&response), query::to_output(&response))
        };
        for times in [&times[..], &[]] {
            let marked = serialize_times(times, serde_json::value::Serializer).unwrap();
            assert_eq!(encoded(marked), encoded(serde_json::json!(times)));
        }
    }
}
