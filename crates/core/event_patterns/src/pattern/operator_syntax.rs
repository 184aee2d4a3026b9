//! The syntax of the list of values of a field, such as `["a", {"prefix": "b"}]`.
//!
//! The operands of `numeric` and `wildcard` are read by their own modules.

use std::net::IpAddr;

use ipnet::IpNet;

use super::PatternError;
use super::json::Json;
use super::numeric::Range;
use super::operator::{Operator, TextOperator};
use super::wildcard::{self, Wildcard};

/// Parses the list of values of one field.
pub(super) fn parse_list(values: &[Json]) -> Result<Vec<Operator>, PatternError> {
    if values.is_empty() {
        return Err(PatternError::EmptyArray);
    }
    let operators = values.iter().map(parse_value).collect::<Result<Vec<_>, _>>()?;
    wildcard::check_complexity(&operators.iter().flat_map(Operator::wildcards).collect())?;
    Ok(operators)
}

fn parse_value(value: &Json) -> Result<Operator, PatternError> {
    match value {
        Json::Null => Ok(Operator::Null),
        Json::Bool(value) => Ok(Operator::Bool(*value)),
        Json::Number(number) => Ok(Operator::Number(Range::only(number))),
        // AWS's matcher compares IP addresses by value, so all spellings of one are equal.
        Json::String(text) => Ok(Operator::Text(match text.parse::<IpAddr>() {
            Ok(address) => TextOperator::Network(address.into()),
            Err(_) => TextOperator::Equals(text.clone()),
        })),
        Json::Array(_) => Err(PatternError::NestedArray),
        Json::Object(members) => {
            let (name, operand) = only_member(members, PatternError::MissingOperator)?;
            parse_operator(name, operand)
        }
    }
}

fn parse_operator(name: &str, operand: &Json) -> Result<Operator, PatternError> {
    match (name, operand) {
        ("exists", Json::Bool(exists)) => Ok(Operator::Exists(*exists)),
        ("exists", _) => Err(PatternError::ExistsNotABoolean),
        ("numeric", Json::Array(terms)) => Range::parse(terms).map(Operator::Number),
        ("numeric", _) => Err(PatternError::NumericNotAnArray),
        ("anything-but", _) => parse_exclusions(operand).map(Operator::AnythingBut),
        _ => parse_text_operator(name, operand).map(Operator::Text),
    }
}

fn parse_text_operator(name: &str, operand: &Json) -> Result<TextOperator, PatternError> {
    Ok(match (name, operand) {
        ("prefix", Json::Object(members)) => TextOperator::PrefixIgnoreCase(parse_affix(members)?),
        ("suffix", Json::Object(members)) => TextOperator::SuffixIgnoreCase(parse_affix(members)?),
        ("prefix", _) => TextOperator::Prefix(string(operand, "prefix")?),
        ("suffix", _) => TextOperator::Suffix(string(operand, "suffix")?),
        ("exactly", _) => TextOperator::Equals(string(operand, "exact")?),
        (IGNORE_CASE, _) => TextOperator::EqualsIgnoreCase(string(operand, IGNORE_CASE)?),
        ("wildcard", _) => TextOperator::Wildcard(Wildcard::parse(&string(operand, "wildcard")?)?),
        // AWS's message for `cidr` names the operator `prefix`.
        ("cidr", _) => TextOperator::Network(parse_network(&string(operand, "prefix")?)?),
        _ => return Err(PatternError::UnknownOperator(name.to_owned())),
    })
}

/// Returns the text of `{"equals-ignore-case": text}` inside `prefix` or `suffix`.
fn parse_affix(members: &[(String, Json)]) -> Result<String, PatternError> {
    match only_member(members, PatternError::MissingOperator)? {
        (IGNORE_CASE, operand) => string(operand, IGNORE_CASE),
        (name, _) => Err(PatternError::UnsupportedAffixOperator(name.to_owned())),
    }
}

/// Parses the operand of `anything-but` into the operators that a leaf must not satisfy.
fn parse_exclusions(operand: &Json) -> Result<Vec<Operator>, PatternError> {
    let Json::Object(members) = operand else {
        return parse_excluded_values(one_or_many(operand)?);
    };
    let (name, texts) = only_member(members, PatternError::MissingExclusion)?;
    let parse_text: fn(&Json) -> Result<TextOperator, PatternError> = match name {
        "prefix" => |text| excluded_affix(text).map(TextOperator::Prefix),
        "suffix" => |text| excluded_affix(text).map(TextOperator::Suffix),
        "wildcard" => |text| parse_text_operator("wildcard", text),
        IGNORE_CASE => |text| match text {
            Json::String(text) => Ok(TextOperator::EqualsIgnoreCase(text.clone())),
            _ => Err(PatternError::IgnoreCaseExclusionType),
        },
        _ => return Err(PatternError::UnsupportedExclusion(name.to_owned())),
    };
    one_or_many(texts)?.iter().map(|text| parse_text(text).map(Operator::Text)).collect()
}

fn parse_excluded_values(values: &[Json]) -> Result<Vec<Operator>, PatternError> {
    let mut texts = Vec::new();
    let mut numbers = Vec::new();
    for value in values {
        match value {
            Json::String(text) => texts.push(Operator::Text(TextOperator::Equals(text.clone()))),
            Json::Number(number) => numbers.push(Operator::Number(Range::only(number))),
            _ => return Err(PatternError::ExclusionElementType),
        }
    }
    match (texts.is_empty(), numbers.is_empty()) {
        (false, true) => Ok(texts),
        (true, false) => Ok(numbers),
        _ => Err(PatternError::MixedExclusions),
    }
}

fn excluded_affix(value: &Json) -> Result<String, PatternError> {
    let affix = string(value, "prefix/suffix")?;
    if affix.is_empty() {
        return Err(PatternError::EmptyAffixExclusion);
    }
    Ok(affix)
}

fn one_or_many(operand: &Json) -> Result<&[Json], PatternError> {
    match operand {
        Json::Array(values) => Ok(values),
        Json::String(_) | Json::Number(_) => Ok(std::slice::from_ref(operand)),
        _ => Err(PatternError::ExclusionType),
    }
}

/// Parses a network. Like AWS's matcher, it refuses a network of one address.
fn parse_network(text: &str) -> Result<IpNet, PatternError> {
    let parts: Vec<&str> = text.split('/').collect();
    let [address_text, mask_text] = parts[..] else {
        return Err(PatternError::CidrSlashes);
    };
    let mask: i32 = mask_text.parse().map_err(|_| PatternError::CidrMaskNotAnInteger)?;
    if mask < 0 {
        return Err(PatternError::CidrMaskNegative);
    }
    let address: IpAddr =
        address_text.parse().map_err(|_| PatternError::CidrAddress(address_text.to_owned()))?;
    let (version, bits) = if address.is_ipv4() { (4, 32) } else { (6, 128) };
    u8::try_from(mask)
        .ok()
        .filter(|length| *length < bits)
        .and_then(|length| IpNet::new(address, length).ok())
        .ok_or(PatternError::CidrMaskTooLong { version, bits })
}

fn only_member(
    members: &[(String, Json)],
    if_empty: PatternError,
) -> Result<(&str, &Json), PatternError> {
    match members {
        [] => Err(if_empty),
        [(name, operand)] => Ok((name, operand)),
        _ => Err(PatternError::SeveralOperators),
    }
}

fn string(operand: &Json, operator: &'static str) -> Result<String, PatternError> {
    operand.as_str().map(str::to_owned).ok_or(PatternError::OperandNotAString(operator))
}

const IGNORE_CASE: &str = "equals-ignore-case";
