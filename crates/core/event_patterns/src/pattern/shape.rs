//! Sets of strings, such as all key ARNs, and whether an operator accepts any string in a set.

use std::iter;

use super::operator::{Operator, TextOperator};
use super::wildcard::Symbol;

/// The strings that consist of some parts, one after the other.
#[derive(Clone, Debug, Default)]
pub struct Shape(Vec<Part>);

#[derive(Clone, Copy, Debug)]
enum Part {
    Character(char),
    One(fn(char) -> bool),
    AnyNumber(fn(char) -> bool),
}

impl Shape {
    /// Appends a fixed string.
    #[must_use]
    pub fn then(mut self, text: &str) -> Self {
        self.0.extend(text.chars().map(Part::Character));
        self
    }

    /// Appends `count` characters of a class.
    #[must_use]
    pub fn then_exactly(mut self, count: usize, class: fn(char) -> bool) -> Self {
        self.0.extend(iter::repeat_n(Part::One(class), count));
        self
    }

    /// Appends one or more characters of a class.
    #[must_use]
    pub fn then_some(mut self, class: fn(char) -> bool) -> Self {
        self.0.extend([Part::One(class), Part::AnyNumber(class)]);
        self
    }

    /// Returns false if the operator accepts no string of this shape.
    pub(super) fn may_satisfy(&self, operator: &Operator) -> bool {
        match operator {
            Operator::Text(operator) => self.may_satisfy_text(operator),
            Operator::Exists(_) | Operator::AnythingBut(_) => true,
            Operator::Null | Operator::Bool(_) | Operator::Number(_) => false,
        }
    }

    fn may_satisfy_text(&self, operator: &TextOperator) -> bool {
        let star = || iter::once(Symbol::Star);
        match operator {
            TextOperator::Equals(text) => self.fits(exact(text)),
            TextOperator::Prefix(text) => self.fits(exact(text).chain(star())),
            TextOperator::Suffix(text) => self.fits(star().chain(exact(text))),
            TextOperator::EqualsIgnoreCase(text) => self.fits_in_any_case(exact(text)),
            TextOperator::PrefixIgnoreCase(text) => {
                self.fits_in_any_case(exact(text).chain(star()))
            }
            TextOperator::SuffixIgnoreCase(text) => {
                self.fits_in_any_case(star().chain(exact(text)))
            }
            TextOperator::Wildcard(wildcard) => self.fits(wildcard.symbols()),
            TextOperator::Network(_) => false,
        }
    }

    fn fits(&self, symbols: impl IntoIterator<Item = Symbol>) -> bool {
        self.reaches_end(symbols, Part::accepts)
    }

    fn fits_in_any_case(&self, symbols: impl IntoIterator<Item = Symbol>) -> bool {
        self.reaches_end(symbols, |part, letter| {
            let mut spellings = letter.to_lowercase().chain(letter.to_uppercase());
            spellings.any(|spelling| part.accepts(spelling))
        })
    }

    /// Follows all positions in the shape to which the symbols can lead.
    fn reaches_end(
        &self,
        symbols: impl IntoIterator<Item = Symbol>,
        accepts: impl Fn(Part, char) -> bool,
    ) -> bool {
        let end = self.0.len();
        let mut positions = vec![0];
        for symbol in symbols {
            let Some(&first) = positions.first() else { return false };
            positions = match symbol {
                Symbol::Star => (first..=end).collect(),
                Symbol::Character(letter) => {
                    let accepts =
                        |at: &usize| self.0.get(*at).is_some_and(|part| accepts(*part, letter));
                    self.advance(positions.into_iter().filter(accepts))
                }
            };
        }
        positions.contains(&end)
    }

    /// Returns the positions after one character that the parts at `from` have accepted, in order.
    fn advance(&self, from: impl Iterator<Item = usize>) -> Vec<usize> {
        let repeats = |at: usize| matches!(self.0.get(at), Some(Part::AnyNumber(_)));
        let mut next = Vec::new();
        for at in from {
            let after = if repeats(at) { at } else { at + 1 };
            next.push(after);
            if repeats(after) {
                next.push(after + 1);
            }
        }
        next.sort_unstable();
        next.dedup();
        next
    }
}

impl Part {
    fn accepts(self, letter: char) -> bool {
        match self {
            Self::Character(own) => own == letter,
            Self::One(class) | Self::AnyNumber(class) => class(letter),
        }
    }
}

fn exact(text: &str) -> impl Iterator<Item = Symbol> {
    text.chars().map(Symbol::Character)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Pattern, Possible};

    #[test]
    fn an_operator_must_accept_some_string_of_the_shape() {
        let shape = Shape::default()
            .then("id:")
            .then_some(|letter| letter.is_ascii_lowercase())
            .then("/")
            .then_exactly(2, |digit| digit.is_ascii_digit());
        let outline = [("id", Possible::Shaped(std::slice::from_ref(&shape)))];
        for (operator, may_match) in [
            (json!("id:a/12"), true),
            (json!("id:abc/12"), true),
            (json!("id:/12"), false),
            (json!("id:a/1"), false),
            (json!("id:a/123"), false),
            (json!("id:*/12"), false),
            (json!("ID:A/12"), false),
            (json!({"equals-ignore-case": "ID:A/12"}), true),
            (json!({"equals-ignore-case": "ID:A/1"}), false),
            (json!({"prefix": "id:a"}), true),
            (json!({"prefix": "id:1"}), false),
            (json!({"prefix": {"equals-ignore-case": "ID"}}), true),
            (json!({"suffix": "z/12"}), true),
            (json!({"suffix": "/ab"}), false),
            (json!({"suffix": {"equals-ignore-case": "Z/12"}}), true),
            (json!({"wildcard": "*"}), true),
            (json!({"wildcard": "id:a*b*c/*"}), true),
            (json!({"wildcard": "*/*/*"}), false),
            (json!({"wildcard": "id:*/a*"}), false),
            (json!({"anything-but": "id:a/12"}), true),
            (json!({"exists": false}), true),
            (json!(12), false),
        ] {
            let pattern = Pattern::parse(&json!({"id": [operator]}).to_string()).unwrap();
            assert_eq!(pattern.may_match(&outline), may_match, "{operator}");
        }
    }
}
