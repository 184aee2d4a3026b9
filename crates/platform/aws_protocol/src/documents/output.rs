//! Values of responses that JSON has no type for. Each protocol encodes them in its own way.
//!
//! A response is a JSON value. Members that are `null` are left out, and a response that is `null`
//! belongs to an operation without output.

use meridian_model::Timestamp;
use serde_json::{Map, Value, json};

const TIME: &str = "$time";
const MAP: &str = "$map";

/// Returns a point in time.
#[must_use]
pub fn time(at: Timestamp) -> Value {
    json!({TIME: at.as_millis()})
}

/// Returns a map, whose keys are data and not names of members.
pub fn map<K: Into<String>, V: Into<Value>>(entries: impl IntoIterator<Item = (K, V)>) -> Value {
    let entries = entries.into_iter().map(|(key, value)| (key.into(), value.into()));
    json!({MAP: entries.collect::<Map<_, _>>()})
}

/// The meaning of a JSON object in a response.
pub(crate) enum Object<'a> {
    Time(Timestamp),
    Map(&'a Map<String, Value>),
    Structure(Vec<(&'a String, &'a Value)>),
}

impl<'a> Object<'a> {
    pub(crate) fn of(members: &'a Map<String, Value>) -> Self {
        if let Some(millis) = members.get(TIME).and_then(Value::as_u64) {
            return Self::Time(Timestamp::from_millis(millis));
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
            Object::Map(entries) => Value::Object(entries.iter().map(member).collect()),
            Object::Structure(members) => Value::Object(members.into_iter().map(member).collect()),
        },
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}
