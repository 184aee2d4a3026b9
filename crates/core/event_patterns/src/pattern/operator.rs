//! The tests of one leaf of an event: a string, a number, a boolean or null.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use super::numeric::Range;
use super::wildcard::Wildcard;

/// One entry in the list of values of a field.
#[derive(Clone, Debug)]
pub(super) enum Operator {
    Null,
    Bool(bool),
    Number(Range),
    Text(TextOperator),
    /// `Exists(false)` accepts no leaf; [`super::matching`] decides about absent fields.
    Exists(bool),
    /// Accepts each leaf that none of these accepts, also a leaf of another type.
    AnythingBut(Vec<Operator>),
}

impl Operator {
    pub(super) fn accepts(&self, leaf: &Value) -> bool {
        match self {
            Operator::Null => leaf.is_null(),
            Operator::Bool(value) => leaf.as_bool() == Some(*value),
            Operator::Number(range) => leaf.as_number().is_some_and(|value| range.contains(value)),
            Operator::Text(operator) => leaf.as_str().is_some_and(|text| operator.accepts(text)),
            Operator::Exists(exists) => *exists,
            Operator::AnythingBut(excluded) => !excluded.iter().any(|other| other.accepts(leaf)),
        }
    }

    /// Returns the most characters that the test of a string with this length compares.
    pub(super) fn steps(&self, length: usize) -> usize {
        match self {
            Operator::AnythingBut(excluded) => {
                excluded.iter().map(|other| other.steps(length)).sum()
            }
            Operator::Text(operator) => 1 + operator.steps(length),
            Operator::Null | Operator::Bool(_) | Operator::Number(_) | Operator::Exists(_) => 4,
        }
    }

    /// Returns the wildcards of this operator and of those inside it.
    pub(super) fn wildcards(&self) -> Vec<&Wildcard> {
        match self {
            Operator::Text(TextOperator::Wildcard(wildcard)) => vec![wildcard],
            Operator::AnythingBut(excluded) => excluded.iter().flat_map(Self::wildcards).collect(),
            _ => Vec::new(),
        }
    }
}

/// An operator that accepts only strings.
#[derive(Clone, Debug)]
pub(super) enum TextOperator {
    Equals(String),
    Prefix(String),
    Suffix(String),
    EqualsIgnoreCase(String),
    PrefixIgnoreCase(String),
    SuffixIgnoreCase(String),
    Wildcard(Wildcard),
    Network(IpNet),
}

impl TextOperator {
    fn steps(&self, length: usize) -> usize {
        match self {
            Self::Equals(own) | Self::Prefix(own) | Self::Suffix(own) => own.len().min(length),
            Self::EqualsIgnoreCase(own)
            | Self::PrefixIgnoreCase(own)
            | Self::SuffixIgnoreCase(own) => 8 * own.len().min(length),
            Self::Wildcard(_) | Self::Network(_) => length,
        }
    }

    fn accepts(&self, text: &str) -> bool {
        match self {
            Self::Equals(expected) => text == expected,
            Self::Prefix(prefix) => text.starts_with(prefix),
            Self::Suffix(suffix) => text.ends_with(suffix),
            Self::EqualsIgnoreCase(expected) => {
                let mut rest = text.chars();
                starts_ignoring_case(&mut rest, expected.chars()) && rest.next().is_none()
            }
            Self::PrefixIgnoreCase(prefix) => starts_ignoring_case(text.chars(), prefix.chars()),
            Self::SuffixIgnoreCase(suffix) => {
                starts_ignoring_case(text.chars().rev(), suffix.chars().rev())
            }
            Self::Wildcard(wildcard) => wildcard.matches(text),
            Self::Network(network) => {
                text.parse::<IpAddr>().is_ok_and(|address| network.contains(&address))
            }
        }
    }
}

fn starts_ignoring_case(
    mut text: impl Iterator<Item = char>,
    mut start: impl Iterator<Item = char>,
) -> bool {
    start.all(|expected| text.next().is_some_and(|found| is_same_letter(expected, found)))
}

/// Compares both cases, because a capital letter can have two small ones, like the Greek sigma.
fn is_same_letter(left: char, right: char) -> bool {
    left.to_lowercase().eq(right.to_lowercase()) || left.to_uppercase().eq(right.to_uppercase())
}
