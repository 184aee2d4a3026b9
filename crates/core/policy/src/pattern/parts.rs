//! Patterns for an ARN that consists of another resource's ARN, a colon and a random ID, as a
//! subscription's does.
//!
//! A pattern for topic names, such as `*db*`, matches some IDs by chance. Such a match mustn't
//! count, or the same policy would deny some subscriptions and allow others at random.

use super::{Glob, PIECE_STEPS, Pattern, Piece, Segment};
use crate::context::PolicyContext;

/// A pattern is very unlikely to contain this many consecutive characters of an ID by chance.
const QUOTED_CHARACTERS: usize = 8;

impl Glob {
    /// Returns whether the pattern matches the ARN `part` on purpose: it either quotes some of the
    /// ID, or can't be read as a pattern for the parent's name.
    pub(crate) fn names_part(&self, part: &str, lookup: &PolicyContext<'_>) -> bool {
        let Some((parent, id)) = part.rsplit_once(':') else { return false };
        let Some(pattern) = self.resolve(lookup) else { return false };
        // A pattern that matches has at most about two symbols for each of the ARN's characters.
        let steps = part.len() * (PIECE_STEPS + id.len() * QUOTED_CHARACTERS);
        if !(pattern.matches_if_affordable(part, lookup) && lookup.spend(steps)) {
            return false;
        }
        let symbols = pattern.symbols();
        quotes(&symbols, id) || !with_any_last_field(symbols).matches_if_affordable(parent, lookup)
    }
}

impl Pattern {
    /// Returns one piece for each character and wildcard.
    fn symbols(&self) -> Vec<Piece> {
        match self {
            Self::Anything => vec![Piece::AnyText],
            Self::Exact(segment) => segment.symbols(),
            Self::Split { first, middle, last } => {
                let segments = [first].into_iter().chain(middle).chain([last]);
                segments.map(Segment::symbols).collect::<Vec<_>>().join(&Piece::AnyText)
            }
        }
    }
}

impl Segment {
    fn symbols(&self) -> Vec<Piece> {
        match self {
            Self::Text(text) => text.chars().map(symbol).collect(),
            Self::Characters(characters) => {
                characters.iter().map(|it| it.map_or(Piece::AnyCharacter, symbol)).collect()
            }
        }
    }
}

fn symbol(character: char) -> Piece {
    Piece::Text(character.into())
}

fn quotes(symbols: &[Piece], id: &str) -> bool {
    let id: Vec<Piece> = id.chars().map(symbol).collect();
    id.windows(QUOTED_CHARACTERS)
        .any(|quote| symbols.windows(QUOTED_CHARACTERS).any(|written| written == quote))
}

/// Replaces everything after the last colon with `*`.
fn with_any_last_field(mut symbols: Vec<Piece>) -> Pattern {
    let colon = symbol(':');
    symbols.truncate(symbols.iter().rposition(|it| *it == colon).map_or(0, |at| at + 1));
    symbols.push(Piece::AnyText);
    Pattern::new(&symbols)
}
