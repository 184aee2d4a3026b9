//! Finds the names that the expressions in a template refer to, and orders definitions by them.
//!
//! This needs no parameter values, so it also covers the branches that a deployment doesn't take.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::template::error::{Locate as _, Result, invalid};

/// Each function, with the least and the most items that its list of arguments can have.
const FUNCTIONS: [(&str, usize, usize); 26] = [
    ("Ref", 0, 0),
    ("Fn::And", 1, 10),
    ("Fn::Base64", 0, 0),
    ("Fn::Cidr", 3, 3),
    ("Fn::Contains", 2, 2),
    ("Fn::EachMemberEquals", 2, 2),
    ("Fn::EachMemberIn", 2, 2),
    ("Fn::Equals", 2, 2),
    ("Fn::FindInMap", 3, 4),
    ("Fn::GetAZs", 0, 0),
    ("Fn::GetAtt", 0, 2),
    ("Fn::GetStackOutput", 0, 0),
    ("Fn::If", 3, 3),
    ("Fn::ImportValue", 0, 0),
    ("Fn::Join", 2, 2),
    ("Fn::Length", 0, usize::MAX),
    ("Fn::Not", 1, 1),
    ("Fn::Or", 1, 10),
    ("Fn::RefAll", 0, 0),
    ("Fn::Select", 2, 2),
    ("Fn::Split", 2, 2),
    ("Fn::Sub", 0, 2),
    ("Fn::ToJsonString", 0, usize::MAX),
    ("Fn::Transform", 0, 0),
    ("Fn::ValueOf", 2, 2),
    ("Fn::ValueOfAll", 2, 2),
];

/// The beginning of the key of a loop.
pub(super) const FOR_EACH: &str = "Fn::ForEach::";

/// A name in an expression.
#[derive(Clone, Copy)]
pub(super) enum Reference<'a> {
    /// A parameter, a pseudo parameter or a resource.
    Value(&'a str),
    /// A resource whose attribute is read.
    Resource(&'a str),
    Condition(&'a str),
    /// A function that only `AWS::LanguageExtensions` has.
    Extension,
}

/// A part of the string in `Fn::Sub`.
pub(super) enum Piece<'a> {
    Text(&'a str),
    Variable(&'a str),
}

/// Returns the name and the argument if `value` is a call of a function.
pub(super) fn as_call(value: &Value) -> Option<(&str, &Value)> {
    let (name, argument) = value.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    let is_condition = name == "Condition" && argument.is_string();
    (name == "Ref" || name.starts_with("Fn::") || is_condition).then_some((name, argument))
}

/// Checks the form of each call in `value`, and passes each name to `found`.
pub(super) fn visit<'a>(
    value: &'a Value,
    found: &mut dyn FnMut(Reference<'a>) -> Result<()>,
) -> Result<()> {
    if let Some((name, argument)) = as_call(value) {
        return visit_call(name, argument, found).at(name);
    }
    match value {
        Value::Null => Err(invalid("'null' values are not allowed in templates.")),
        Value::Array(items) => {
            items.iter().enumerate().try_for_each(|(index, item)| visit(item, found).at(index))
        }
        Value::Object(fields) => fields.iter().try_for_each(|(key, field)| {
            if key.starts_with(FOR_EACH) {
                return found(Reference::Extension).at(key);
            }
            if key.starts_with("Fn::") {
                return Err(invalid(format!("{key} must be the only key of its map.")));
            }
            visit(field, found).at(key)
        }),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
    }
}

fn visit_call<'a>(
    name: &str,
    argument: &'a Value,
    found: &mut dyn FnMut(Reference<'a>) -> Result<()>,
) -> Result<()> {
    if let ("Condition", Some(condition)) = (name, argument.as_str()) {
        return found(Reference::Condition(condition));
    }
    if name.starts_with(FOR_EACH) {
        return found(Reference::Extension);
    }
    let function = FUNCTIONS.iter().find(|(known, ..)| *known == name);
    let (_, least, most) = function.ok_or_else(|| invalid("There is no such function."))?;
    let count = argument.as_array().map_or(0, Vec::len);
    if !(*least..=*most).contains(&count) {
        return Err(invalid("This function has the wrong number of arguments."));
    }
    let text = |value: &'a Value| value.as_str().ok_or_else(|| invalid("Expected a name."));
    match name {
        "Ref" => return found(Reference::Value(text(argument)?)),
        "Fn::GetAtt" => found(Reference::Resource(attribute_of(argument)?.0))?,
        "Fn::If" => found(Reference::Condition(text(&argument[0])?))?,
        "Fn::Length" | "Fn::ToJsonString" => found(Reference::Extension)?,
        "Fn::FindInMap" if count == 4 => found(Reference::Extension)?,
        "Fn::Sub" => {
            for piece in pieces(argument)? {
                let Piece::Variable(variable) = piece else { continue };
                match variable.split_once('.') {
                    _ if argument[1].get(variable).is_some() => {}
                    Some((resource, _)) => found(Reference::Resource(resource))?,
                    None => found(Reference::Value(variable))?,
                }
            }
        }
        _ => {}
    }
    visit(argument, found)
}

/// Returns the resource and the attribute in the argument of `Fn::GetAtt`.
pub(super) fn attribute_of(argument: &Value) -> Result<(&str, Value)> {
    let dotted = argument.as_str().and_then(|text| text.split_once('.'));
    let listed = || Some((argument[0].as_str()?, argument.get(1)?.clone()));
    let both = dotted.map(|(resource, attribute)| (resource, attribute.into())).or_else(listed);
    both.ok_or_else(|| invalid("Expected a resource and an attribute."))
}

/// Splits the string in the argument of `Fn::Sub`.
pub(super) fn pieces(argument: &Value) -> Result<Vec<Piece<'_>>> {
    let with_variables = || argument[0].as_str().filter(|_| argument[1].is_object());
    let text = argument.as_str().or_else(with_variables);
    let mut rest = text.ok_or_else(|| invalid("Expected a string, or a string and a map."))?;
    let mut pieces = Vec::new();
    while let Some((before, after)) = rest.split_once("${") {
        pieces.push(Piece::Text(before));
        let (piece, remainder) = if let Some(literal) = after.strip_prefix('!') {
            (Piece::Text("${"), literal)
        } else {
            let closed = after.split_once('}').ok_or_else(|| invalid("A ${ has no }."))?;
            (Piece::Variable(closed.0.trim()), closed.1)
        };
        pieces.push(piece);
        rest = remainder;
    }
    pieces.push(Piece::Text(rest));
    Ok(pieces)
}

/// Returns the names so that each comes after all that it needs, or the names in a cycle.
pub(super) fn in_order(
    needs: &BTreeMap<String, BTreeSet<String>>,
) -> std::result::Result<Vec<String>, Vec<String>> {
    let mut waiting: BTreeMap<&String, usize> =
        needs.iter().map(|(name, needed)| (name, needed.len())).collect();
    let mut users: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
    for (name, needed) in needs {
        for other in needed {
            users.entry(other).or_default().push(name);
        }
    }
    let mut ready: BTreeSet<&String> = needs.keys().filter(|name| waiting[name] == 0).collect();
    let mut order = Vec::new();
    while let Some(name) = ready.pop_first() {
        waiting.remove(name);
        order.push(name.clone());
        for user in users.remove(name).unwrap_or_default() {
            let count = waiting.entry(user).or_default();
            *count -= 1;
            if *count == 0 {
                ready.insert(user);
            }
        }
    }
    // Each remaining name needs another remaining one, so following them must lead into a cycle.
    let Some(mut name) = waiting.keys().next().copied() else { return Ok(order) };
    let next = |name: &String| needs[name].iter().find(|other| waiting.contains_key(other));
    let mut seen = BTreeSet::new();
    while seen.insert(name) {
        name = next(name).unwrap_or(name);
    }
    let rest = std::iter::successors(next(name), |it| next(it)).take_while(|it| *it != name);
    Err(std::iter::once(name).chain(rest).cloned().collect())
}
