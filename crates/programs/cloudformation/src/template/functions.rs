//! The functions whose result depends only on their evaluated arguments.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ipnet::IpNet;
use serde_json::Value;

use crate::template::budget::{Budget, VALUE_BYTES};
use crate::template::error::{Result, invalid};
use crate::template::evaluator::{UNKNOWN, is_unknown};

/// The limit of AWS for `Fn::Cidr`.
const BLOCKS_MAX: usize = 256;

/// Returns the parts of an argument that a function has to know. It only passes the others on.
pub(super) fn inspected<'a>(name: &str, argument: &'a Value) -> Vec<&'a Value> {
    let unless_list = |value: &'a Value| Some(value).filter(|value| !value.is_array());
    match name {
        "Fn::Join" | "Fn::Select" => {
            [&argument[0]].into_iter().chain(unless_list(&argument[1])).collect()
        }
        "Fn::Length" => unless_list(argument).into_iter().collect(),
        "Fn::ToJsonString" => Vec::new(),
        "Fn::FindInMap" => vec![&argument[0], &argument[1], &argument[2]],
        _ => vec![argument],
    }
}

pub(super) fn apply(name: &str, argument: &Value, budget: &mut Budget) -> Result<Value> {
    let (first, second) = (&argument[0], &argument[1]);
    Ok(match name {
        "Fn::Base64" => {
            let text = text(argument)?;
            budget.charge(2 * text.len())?;
            STANDARD.encode(text).into()
        }
        "Fn::Join" => {
            let (separator, items) = (text(first)?, texts(second)?);
            budget.charge(items.iter().map(|item| item.len() + separator.len()).sum())?;
            items.join(&separator).into()
        }
        "Fn::Split" => {
            let (separator, whole) = (text(first)?, text(second)?);
            if separator.is_empty() {
                return Err(invalid("The delimiter can't be empty."));
            }
            budget.charge(whole.len() + VALUE_BYTES * whole.split(&separator).count())?;
            whole.split(&separator).collect()
        }
        "Fn::Select" => {
            let item = list(second)?.get(number(first)?);
            budget.copy(item.ok_or_else(|| invalid("The list has no item with this index."))?)?
        }
        "Fn::Length" => list(argument)?.len().into(),
        "Fn::ToJsonString" if is_unknown(argument) => {
            // The result must still show that it is unknown.
            budget.copy(&argument.to_string().replace(r"\u0000", UNKNOWN).into())?
        }
        "Fn::ToJsonString" => budget.copy(&argument.to_string().into())?,
        "Fn::Cidr" => budget.copy(&cidr(argument)?)?,
        "Fn::Equals" if first.is_array() => (texts(first)? == texts(second)?).into(),
        "Fn::Equals" => (text(first)? == text(second)?).into(),
        "Fn::Not" => (!flag(first)?).into(),
        "Fn::And" => flags(argument)?.iter().all(|flag| *flag).into(),
        "Fn::Or" => flags(argument)?.contains(&true).into(),
        "Fn::Contains" => texts(first)?.contains(&text(second)?).into(),
        "Fn::EachMemberEquals" => {
            let expected = text(second)?;
            texts(first)?.iter().all(|item| *item == expected).into()
        }
        "Fn::EachMemberIn" => {
            let mut allowed = texts(second)?;
            allowed.sort();
            texts(first)?.iter().all(|item| allowed.binary_search(item).is_ok()).into()
        }
        _ => return Err(invalid("There is no such function.")),
    })
}

fn cidr(argument: &Value) -> Result<Value> {
    let network: IpNet = text(&argument[0])?.parse().map_err(|_| invalid("Expected a CIDR."))?;
    let (count, host_bits) = (number(&argument[1])?, number(&argument[2])?);
    let prefix =
        u8::try_from(host_bits).ok().and_then(|it| network.max_prefix_len().checked_sub(it));
    let subnets = prefix.and_then(|prefix| network.subnets(prefix).ok()).into_iter().flatten();
    let blocks: Vec<_> = subnets.take(count.min(BLOCKS_MAX)).map(|it| it.to_string()).collect();
    if blocks.len() < count {
        return Err(invalid("The network doesn't have that many blocks of this size."));
    }
    Ok(blocks.into())
}

/// Returns a string, a number or a flag as a string.
pub(super) fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

pub(crate) fn text(value: &Value) -> Result<String> {
    scalar_text(value).ok_or_else(|| invalid("Expected a string."))
}

pub(crate) fn flag(value: &Value) -> Result<bool> {
    let flag = scalar_text(value).and_then(|text| text.to_ascii_lowercase().parse().ok());
    flag.ok_or_else(|| invalid("Expected true or false."))
}

pub(crate) fn list(value: &Value) -> Result<&Vec<Value>> {
    value.as_array().ok_or_else(|| invalid("Expected a list."))
}

fn number(value: &Value) -> Result<usize> {
    text(value)?.parse().map_err(|_| invalid("Expected a whole number."))
}

pub(super) fn texts(value: &Value) -> Result<Vec<String>> {
    list(value)?.iter().map(text).collect()
}

fn flags(value: &Value) -> Result<Vec<bool>> {
    list(value)?.iter().map(flag).collect()
}
