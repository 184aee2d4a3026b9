//! The query protocol: a request is a form, and a response is XML.

use meridian_model::{ErrorCode, ServiceError};
use meridian_system::time_text::iso_millis;
use serde_json::{Map, Value};

use crate::documents::limits::Size;
use crate::documents::output::Object;
use crate::documents::{DEPTH_MAX, Result, malformed};
use crate::query::{ActionOutput, Form, Members, Value as Tree};

/// `GetMetricData` has up to 500 queries of about 15 parameters.
const PARAMETERS_MAX: usize = 12_000;

/// Returns the action and the parameters of a form.
pub(super) fn decode(query: &str, body: &[u8]) -> Result<(String, Map<String, Value>)> {
    let form = Form::parse_at_most(&[query.as_bytes(), body], PARAMETERS_MAX)
        .map_err(|error| ServiceError::new(ErrorCode::Serialization, error.message))?;
    let mut tree = Map::new();
    let mut size = Size::default();
    for (name, value) in form.parameters() {
        insert(&mut tree, name, value, &mut size)
            .ok_or_else(|| malformed("a name is not valid"))?;
        size.check()?;
    }
    let parameters =
        with_containers(tree).ok_or_else(|| malformed("a list or map is not valid"))?;
    Ok((form.action().to_owned(), parameters))
}

/// Adds a parameter such as `Tags.member.1.Key`, with one level for each part of its name.
fn insert(
    mut level: &mut Map<String, Value>,
    name: &str,
    value: &str,
    size: &mut Size,
) -> Option<()> {
    let parts: Vec<&str> = name.splitn(DEPTH_MAX + 1, '.').collect();
    let (last, enclosing) = parts.split_last().filter(|_| parts.len() <= DEPTH_MAX)?;
    for part in enclosing {
        size.containers += usize::from(!level.contains_key(*part));
        level = level.entry(*part).or_insert_with(|| Map::new().into()).as_object_mut()?;
    }
    level.insert((*last).to_owned(), value.into()).is_none().then_some(())
}

/// Turns the levels `member.<number>` into lists, and `entry.<number>` into maps.
fn with_containers(members: Map<String, Value>) -> Option<Map<String, Value>> {
    members.into_iter().map(|(name, value)| Some((name, container(value)?))).collect()
}

fn container(value: Value) -> Option<Value> {
    let Value::Object(mut members) = value else { return Some(value) };
    if let Some(items) = members.remove("member") {
        return numbered(items).filter(|_| members.is_empty()).map(Value::Array);
    }
    if let Some(entries) = members.remove("entry") {
        let entries = numbered(entries).filter(|_| members.is_empty())?;
        return entries.into_iter().map(entry).collect::<Option<_>>().map(Value::Object);
    }
    with_containers(members).map(Value::Object)
}

fn numbered(items: Value) -> Option<Vec<Value>> {
    let Value::Object(items) = items else { return None };
    let item = |(number, item): (String, Value)| Some((number.parse().ok()?, container(item)?));
    let mut items: Vec<(u32, Value)> = items.into_iter().map(item).collect::<Option<_>>()?;
    items.sort_by_key(|(number, _)| *number);
    Some(items.into_iter().map(|(_, item)| item).collect())
}

fn entry(entry: Value) -> Option<(String, Value)> {
    let Value::Object(mut entry) = entry else { return None };
    let mut take = |names: [&str; 2]| names.into_iter().find_map(|name| entry.remove(name));
    Some((take(["key", "Name"])?.as_str()?.to_owned(), take(["value", "Value"])?))
}

/// Returns a response in the form from which XML is written.
pub(super) fn to_output(output: &Value) -> ActionOutput {
    match to_tree(output) {
        Tree::Members(members) => Some(members),
        _ => None,
    }
}

fn to_tree(value: &Value) -> Tree {
    match value {
        Value::Null => Tree::Text(String::new()),
        Value::Bool(_) | Value::Number(_) => Tree::Text(value.to_string()),
        Value::String(text) => Tree::Text(text.clone()),
        Value::Array(items) => Tree::List(items.iter().map(to_tree).collect()),
        Value::Object(members) => match Object::of(members) {
            Object::Time(at) => Tree::Text(iso_millis(at, "Z")),
            Object::Times(times) => {
                Tree::List(times.into_iter().map(|at| Tree::Text(iso_millis(at, "Z"))).collect())
            }
            Object::Map(entries) => {
                let entry = |all: Members, (key, value): (&String, &Value)| {
                    all.nested(
                        "entry",
                        Members::new().text("key", key).with("value", to_tree(value)),
                    )
                };
                Tree::Members(entries.iter().fold(Members::new(), entry))
            }
            Object::Structure(members) => {
                let member = |all: Members, (name, value): (&String, &Value)| {
                    all.with(name.clone(), to_tree(value))
                };
                Tree::Members(members.into_iter().fold(Members::new(), member))
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_are_ordered_by_number_and_maps_get_their_keys() {
        let body = b"Action=A&L.member.10=c&L.member.2=b&M.entry.1.key=k&M.entry.1.value=v";
        let (_, parameters) = decode("", body).unwrap();
        assert_eq!(Value::Object(parameters), json!({"L": ["b", "c"], "M": {"k": "v"}}));
    }

    #[test]
    fn contradicting_and_deep_names_are_refused() {
        let deep = format!("Action=A&{}x=1", "a.".repeat(DEPTH_MAX));
        for body in ["Action=A&L=1&L.member.1=2", "Action=A&L.member.x=1", &deep] {
            assert_eq!(decode("", body.as_bytes()).unwrap_err().code, ErrorCode::Serialization);
        }
    }
}
