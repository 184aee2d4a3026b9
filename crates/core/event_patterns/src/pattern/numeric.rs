//! Ranges of numbers, for the operator `numeric` and for exact numbers.
//!
//! Numbers are compared by value, so 300 equals 300.0. Two integers of up to 64 bits are compared
//! exactly, all other numbers as `f64`.

use std::cmp::Ordering;

use serde_json::Number;

use super::PatternError;
use super::json::Json;

/// The numbers between two bounds, either of which can be missing.
#[derive(Clone, Debug)]
pub(super) struct Range {
    lower: Option<Bound>,
    upper: Option<Bound>,
}

#[derive(Clone, Debug)]
struct Bound {
    number: Number,
    inclusive: bool,
}

impl Range {
    /// Returns the range of one number.
    pub(super) fn only(number: &Number) -> Range {
        let bound = Bound { number: number.clone(), inclusive: true };
        Range { lower: Some(bound.clone()), upper: Some(bound) }
    }

    /// Parses one comparison, or a lower and an upper bound such as `[">", 0, "<=", 5]`.
    pub(super) fn parse(terms: &[Json]) -> Result<Range, PatternError> {
        let comparison = match terms.first() {
            Some(Json::String(comparison)) => comparison.as_str(),
            Some(other) => return Err(PatternError::NumericMember(other.first_token())),
            None => return Err(PatternError::NumericMember("]".to_owned())),
        };
        if !matches!(comparison, "=" | "<" | "<=" | ">" | ">=") {
            return Err(PatternError::UnknownComparison(comparison.to_owned()));
        }
        let bound = Bound::parse(comparison, terms.get(1))?;
        match (comparison, terms.get(2..).unwrap_or_default()) {
            ("=", []) => Ok(Range::only(&bound.number)),
            ("<" | "<=", []) => Ok(Range { lower: None, upper: Some(bound) }),
            (_, []) => Ok(Range { lower: Some(bound), upper: None }),
            (">" | ">=", [second, rest @ ..]) => Range::parse_upper(bound, second, rest),
            _ => Err(PatternError::NumericTooLong),
        }
    }

    pub(super) fn contains(&self, number: &Number) -> bool {
        self.lower.as_ref().is_none_or(|lower| lower.admits(number, Ordering::Greater))
            && self.upper.as_ref().is_none_or(|upper| upper.admits(number, Ordering::Less))
    }

    fn parse_upper(lower: Bound, comparison: &Json, rest: &[Json]) -> Result<Range, PatternError> {
        let upper = match comparison.as_str() {
            Some(name @ ("<" | "<=")) => Bound::parse(name, rest.first())?,
            Some(name) => return Err(PatternError::RangeComparison(name.to_owned())),
            None => return Err(PatternError::RangeMember(comparison.first_token())),
        };
        if rest.len() > 1 {
            return Err(PatternError::RangeTooLong);
        }
        if compare(&lower.number, &upper.number) != Some(Ordering::Less) {
            return Err(PatternError::EmptyRange);
        }
        Ok(Range { lower: Some(lower), upper: Some(upper) })
    }
}

impl Bound {
    fn parse(comparison: &str, operand: Option<&Json>) -> Result<Bound, PatternError> {
        let Some(Json::Number(number)) = operand else {
            let name = if comparison == "=" { "equals" } else { comparison };
            return Err(PatternError::BoundNotANumber(name.to_owned()));
        };
        Ok(Bound { number: number.clone(), inclusive: comparison.ends_with('=') })
    }

    /// Returns whether the number is on the given side of this bound.
    fn admits(&self, number: &Number, side: Ordering) -> bool {
        compare(number, &self.number)
            .is_some_and(|order| order == side || (self.inclusive && order.is_eq()))
    }
}

fn compare(left: &Number, right: &Number) -> Option<Ordering> {
    match (left.as_i128(), right.as_i128()) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}
