//! Strings of policies that contain wildcards, or variables that are replaced by values of the
//! request.
//!
//! AWS IAM User Guide, "IAM policy elements: Variables and tags". A wildcard in the value of a
//! variable is an ordinary character.
//!
//! Always true: no text is searched twice for the same part of a pattern. The time to match depends
//! on the size of text and pattern, never on the number of possible matches. For parts with `?`,
//! each character of the text costs one bit operation per character of the part.

mod parts;

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::context::{ContextKey, ContextValue, PolicyContext};
use crate::steps::COMPARISON_STEPS;

/// The cost of preparing one piece of a pattern for a search.
const PIECE_STEPS: usize = 32;
/// Without a limit, each `${` that is never closed would be followed to the end of the policy.
const VARIABLE_BYTES_MAX: usize = 1_024;

/// Special characters that a string of a policy can contain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Syntax {
    /// `*` and `?`
    pub(crate) wildcards: bool,
    /// `${name}`. Only documents of version 2012-10-17 have variables.
    pub(crate) variables: bool,
}

/// A string without wildcards.
#[derive(Clone, Debug)]
pub(crate) enum Text {
    Fixed(Box<str>),
    WithVariables(Box<[Piece]>),
}

impl Text {
    pub(crate) fn parse(text: &str, variables: bool) -> Self {
        let pieces = pieces(text, Syntax { wildcards: false, variables });
        match &pieces[..] {
            [] => Self::Fixed("".into()),
            [Piece::Text(text)] => Self::Fixed(text.as_str().into()),
            _ => Self::WithVariables(pieces.into()),
        }
    }

    pub(crate) fn required_keys(&self) -> impl Iterator<Item = &ContextKey> {
        required_keys(if let Self::WithVariables(pieces) = self { pieces } else { &[] })
    }

    /// Returns the string for a request, with the values of its variables; `None` if one has no
    /// value.
    pub(crate) fn resolve(&self, lookup: &PolicyContext<'_>) -> Option<Cow<'_, str>> {
        match self {
            Self::Fixed(text) => Some(Cow::Borrowed(text)),
            Self::WithVariables(pieces) => {
                let mut text = String::new();
                for piece in pieces {
                    text.push_str(&piece.text(lookup)?);
                }
                Some(Cow::Owned(text))
            }
        }
    }
}

/// A string with wildcards.
#[derive(Clone, Debug)]
pub(crate) enum Glob {
    Fixed(Pattern),
    WithVariables(Box<[Piece]>),
}

impl Glob {
    pub(crate) fn parse(text: &str, variables: bool) -> Self {
        let pieces = pieces(text, Syntax { wildcards: true, variables });
        if pieces.iter().any(|piece| matches!(piece, Piece::Variable { .. })) {
            Self::WithVariables(pieces.into())
        } else {
            Self::Fixed(Pattern::new(&pieces))
        }
    }

    pub(crate) fn required_keys(&self) -> impl Iterator<Item = &ContextKey> {
        required_keys(if let Self::WithVariables(pieces) = self { pieces } else { &[] })
    }

    /// Returns the most work that [`Self::matches_without_context`] takes.
    pub(crate) fn steps_without_context(&self, text: &str) -> usize {
        if let Self::Fixed(pattern) = self { pattern.steps(text) } else { COMPARISON_STEPS }
    }

    /// Returns whether the pattern matches `text`; `None` if that depends on the values of
    /// variables.
    pub(crate) fn matches_without_context(&self, text: &str) -> Option<bool> {
        if let Self::Fixed(pattern) = self { Some(pattern.matches(text)) } else { None }
    }

    /// Returns whether the pattern matches `text`. If a variable has no value, the pattern matches
    /// nothing.
    pub(crate) fn matches(&self, text: &str, lookup: &PolicyContext<'_>) -> bool {
        self.resolve(lookup).is_some_and(|pattern| pattern.matches_if_affordable(text, lookup))
    }

    /// Returns the pattern for a request; `None` if a variable has no value.
    fn resolve(&self, lookup: &PolicyContext<'_>) -> Option<Cow<'_, Pattern>> {
        match self {
            Self::Fixed(pattern) => Some(Cow::Borrowed(pattern)),
            Self::WithVariables(pieces) if !lookup.spend(pieces.len() * PIECE_STEPS) => None,
            Self::WithVariables(pieces) => {
                let resolved: Option<Vec<Piece>> =
                    pieces.iter().map(|piece| piece.resolve(lookup)).collect();
                Some(Cow::Owned(Pattern::new(&resolved?)))
            }
        }
    }
}

/// A pattern for ARNs, compared part by part: a wildcard does not match any of the first five
/// colons.
#[derive(Clone, Debug)]
pub(crate) enum ArnGlob {
    Anything,
    Parts(Box<[Glob; 6]>),
}

impl ArnGlob {
    /// Returns `None` if `text` is neither `*` nor has the six parts of an ARN.
    pub(crate) fn parse(text: &str, variables: bool) -> Option<Self> {
        if text == "*" {
            return Some(Self::Anything);
        }
        let parts: Vec<Glob> = arn_parts(text, variables)
            .into_iter()
            .map(|part| Glob::parse(part, variables))
            .collect();
        parts.try_into().ok().map(|parts| Self::Parts(Box::new(parts)))
    }

    pub(crate) fn required_keys(&self) -> impl Iterator<Item = &ContextKey> {
        let globs: &[Glob] = if let Self::Parts(globs) = self { &**globs } else { &[] };
        globs.iter().flat_map(Glob::required_keys)
    }

    pub(crate) fn matches(&self, text: &str, lookup: &PolicyContext<'_>) -> bool {
        let Self::Parts(globs) = self else { return true };
        let mut parts = text.splitn(6, ':');
        globs.iter().all(|glob| parts.next().is_some_and(|part| glob.matches(part, lookup)))
    }
}

/// Returns the keys of the variables that have no default value.
fn required_keys(pieces: &[Piece]) -> impl Iterator<Item = &ContextKey> {
    pieces.iter().filter_map(|piece| {
        if let Piece::Variable { key, default: None } = piece { key.as_ref() } else { None }
    })
}

/// Splits at the first five colons that are not part of a variable.
fn arn_parts(text: &str, variables: bool) -> Vec<&str> {
    let mut parts = Vec::with_capacity(6);
    let mut start = 0;
    let mut at = 0;
    while let Some(next) = text[at..].chars().next() {
        if variables && text[at..].starts_with("${") {
            at += variable_len(&text[at..]).unwrap_or(2);
            continue;
        }
        if next == ':' && parts.len() < 5 {
            parts.push(&text[start..at]);
            start = at + 1;
        }
        at += next.len_utf8();
    }
    parts.push(&text[start..]);
    parts
}

/// A piece of a string of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Text(String),
    /// `*`
    AnyText,
    /// `?`
    AnyCharacter,
    /// A variable. Without a key, its name is invalid and it never has a value.
    Variable {
        key: Option<ContextKey>,
        default: Option<String>,
    },
}

impl Piece {
    /// The text of the piece; `None` for a wildcard, and for a variable without a value.
    fn text(&self, lookup: &PolicyContext<'_>) -> Option<Cow<'_, str>> {
        let text = match self {
            Self::Text(text) => Some(Cow::Borrowed(text.as_str())),
            Self::AnyText | Self::AnyCharacter => None,
            Self::Variable { key, default } => {
                // Multivalued keys cannot be used as variables.
                let values = key.as_ref().and_then(|key| lookup.value(key));
                let value = values.and_then(|values| match values {
                    ContextValue::One(value) => Some(Cow::Owned(value.into_owned())),
                    ContextValue::Many(_) => None,
                });
                value.or_else(|| default.as_deref().map(Cow::Borrowed))
            }
        };
        text.filter(|text| lookup.spend(text.len() * COMPARISON_STEPS))
    }

    /// Replaces a variable by its value.
    fn resolve(&self, lookup: &PolicyContext<'_>) -> Option<Self> {
        match self {
            Self::AnyText | Self::AnyCharacter => Some(self.clone()),
            Self::Text(_) | Self::Variable { .. } => {
                self.text(lookup).map(|text| Self::Text(text.into_owned()))
            }
        }
    }
}

/// Splits `text` into pieces. Two pieces of ordinary text are never adjacent.
fn pieces(text: &str, syntax: Syntax) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let variable = if syntax.variables { parse_variable(rest) } else { None };
        let (piece, len) = match (variable, next) {
            (Some(variable), _) => variable,
            (None, '*') if syntax.wildcards => (Piece::AnyText, 1),
            (None, '?') if syntax.wildcards => (Piece::AnyCharacter, 1),
            (None, _) => (Piece::Text(next.into()), next.len_utf8()),
        };
        rest = &rest[len..];
        match (pieces.last_mut(), piece) {
            (Some(Piece::Text(before)), Piece::Text(text)) => before.push_str(&text),
            (_, piece) => pieces.push(piece),
        }
    }
    pieces
}

/// Parses the variable at the start of `text`. Returns it with its length, or `None` for ordinary
/// text that only looks like a variable.
fn parse_variable(text: &str) -> Option<(Piece, usize)> {
    let len = variable_len(text)?;
    let inside = &text[2..len - 1];
    if matches!(inside, "*" | "?" | "$") {
        return Some((Piece::Text(inside.to_owned()), len));
    }
    let (name, default) = match inside.split_once(',') {
        Some((name, default)) => {
            (name, Some(default.trim().strip_prefix('\'')?.strip_suffix('\'')?.to_owned()))
        }
        None => (inside, None),
    };
    Some((Piece::Variable { key: ContextKey::parse(name.trim()), default }, len))
}

/// Returns the length of the variable at the start of `text`. A brace between quotes does not end
/// it.
fn variable_len(text: &str) -> Option<usize> {
    let inside = text.strip_prefix("${")?;
    let mut is_quoted = false;
    let end = inside[..inside.floor_char_boundary(VARIABLE_BYTES_MAX)].find(|next| {
        is_quoted ^= next == '\'';
        next == '}' && !is_quoted
    })?;
    Some(end + 3)
}

/// A pattern without variables.
#[derive(Clone, Debug)]
pub(crate) enum Pattern {
    /// `*`
    Anything,
    /// Without `*`
    Exact(Segment),
    /// The part before the first `*`, the parts between them, and the part after the last one.
    Split { first: Segment, middle: Box<[Segment]>, last: Segment },
}

impl Pattern {
    fn new(pieces: &[Piece]) -> Self {
        let mut segments: Vec<Segment> =
            pieces.split(|piece| *piece == Piece::AnyText).map(Segment::new).collect();
        let first = segments.remove(0);
        let Some(last) = segments.pop() else { return Self::Exact(first) };
        segments.retain(|segment| !segment.is_empty());
        if first.is_empty() && last.is_empty() && segments.is_empty() {
            return Self::Anything;
        }
        Self::Split { first, middle: segments.into(), last }
    }

    /// Returns the most work that matching `text` can take.
    fn steps(&self, text: &str) -> usize {
        let scanning = match self {
            Self::Anything => 0,
            Self::Exact(segment) => segment.steps(),
            Self::Split { first, middle, last } => {
                let per_character = middle.iter().map(Segment::steps).max().unwrap_or(0);
                first.steps()
                    + last.steps()
                    + middle.len() * PIECE_STEPS
                    + text.len() * per_character
            }
        };
        COMPARISON_STEPS + scanning
    }

    fn matches_if_affordable(&self, text: &str, lookup: &PolicyContext<'_>) -> bool {
        lookup.spend(self.steps(text)) && self.matches(text)
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        let (first, middle, last) = match self {
            Self::Anything => return true,
            Self::Exact(segment) => return segment.strip_start(text).is_some_and(str::is_empty),
            Self::Split { first, middle, last } => (first, middle, last),
        };
        let Some(rest) = first.strip_start(text) else { return false };
        let Some(mut rest) = last.strip_end(rest) else { return false };
        // The leftmost match of each segment leaves the most text for the following ones.
        middle.iter().all(|segment| segment.strip_through(rest).map(|after| rest = after).is_some())
    }
}

/// A part of a pattern without `*`.
#[derive(Clone, Debug)]
pub(crate) enum Segment {
    Text(Box<str>),
    /// With `?`, which is stored as `None`.
    Characters(Box<[Option<char>]>),
}

impl Segment {
    fn new(pieces: &[Piece]) -> Self {
        if let [] | [Piece::Text(_)] = pieces {
            let text = pieces
                .first()
                .map_or("", |piece| if let Piece::Text(text) = piece { text } else { "" });
            return Self::Text(text.into());
        }
        let mut characters = Vec::new();
        for piece in pieces {
            match piece {
                Piece::Text(text) => characters.extend(text.chars().map(Some)),
                _ => characters.push(None),
            }
        }
        // The values of variables can be adjacent to other text.
        match characters.iter().copied().collect::<Option<String>>() {
            Some(text) => Self::Text(text.into()),
            None => Self::Characters(characters.into()),
        }
    }

    /// Returns the cost of trying this segment at one position.
    fn steps(&self) -> usize {
        match self {
            Self::Text(text) => 1 + text.len() / 64,
            Self::Characters(characters) => 2 + characters.len(),
        }
    }

    fn is_empty(&self) -> bool {
        matches!(self, Self::Text(text) if text.is_empty())
    }

    /// Returns the text after this segment if `text` starts with it.
    fn strip_start<'a>(&self, text: &'a str) -> Option<&'a str> {
        match self {
            Self::Text(segment) => text.strip_prefix(&**segment),
            Self::Characters(characters) => {
                let mut rest = text.chars();
                let fits = |wanted: &Option<char>| {
                    rest.next().is_some_and(|found| wanted.is_none_or(|it| it == found))
                };
                characters.iter().all(fits).then_some(rest.as_str())
            }
        }
    }

    /// Returns the text before this segment if `text` ends with it.
    fn strip_end<'a>(&self, text: &'a str) -> Option<&'a str> {
        match self {
            Self::Text(segment) => text.strip_suffix(&**segment),
            Self::Characters(characters) => {
                let mut rest = text.chars();
                let fits = |wanted: &Option<char>| {
                    rest.next_back().is_some_and(|found| wanted.is_none_or(|it| it == found))
                };
                characters.iter().rev().all(fits).then_some(rest.as_str())
            }
        }
    }

    /// Returns the text after the first match of this segment in `text`.
    fn strip_through<'a>(&self, text: &'a str) -> Option<&'a str> {
        match self {
            Self::Text(segment) => text.find(&**segment).map(|at| &text[at + segment.len()..]),
            // A segment has at least as many bytes as characters, so a shorter text cannot match.
            Self::Characters(characters) if characters.len() > text.len() => None,
            Self::Characters(characters) if characters.len() * text.len() > COMPARISONS_MAX => {
                first_match_end(characters, text).map(|end| &text[end..])
            }
            Self::Characters(characters) => {
                let last = text.len() - characters.len();
                let mut starts = text.char_indices().map(|(at, _)| at).take_while(|at| *at <= last);
                starts.find_map(|at| self.strip_start(&text[at..]))
            }
        }
    }
}

/// Maximum number of comparisons for trying a segment with `?` at every position. Above it, all
/// positions are tried in parallel.
const COMPARISONS_MAX: usize = 16_384;

/// Returns the end of the first match of `characters` in `text`. `None` in `characters` matches any
/// character. Reads the text once, with one bit for each of `characters` (the Shift-And algorithm
/// of Baeza-Yates and Gonnet).
fn first_match_end(characters: &[Option<char>], text: &str) -> Option<usize> {
    let words = characters.len().div_ceil(64);
    let mut any = vec![0_u64; words];
    let mut wanted = BTreeMap::<char, Vec<u64>>::new();
    for (at, character) in characters.iter().enumerate() {
        let places =
            character.map_or(&mut any, |it| wanted.entry(it).or_insert_with(|| vec![0; words]));
        places[at / 64] |= 1 << (at % 64);
    }
    for places in wanted.values_mut() {
        places.iter_mut().zip(&any).for_each(|(places, any)| *places |= any);
    }
    let last = characters.len().checked_sub(1)?;
    // A bit is set if the text read so far ends with the characters up to the position of the bit.
    let mut begun = vec![0_u64; words];
    text.char_indices().find_map(|(at, found)| {
        let mut carried = 1;
        for (begun, places) in begun.iter_mut().zip(wanted.get(&found).unwrap_or(&any)) {
            let next = (*begun << 1 | carried) & places;
            carried = *begun >> 63;
            *begun = next;
        }
        (begun[last / 64] >> (last % 64) & 1 == 1).then(|| at + found.len_utf8())
    })
}

#[cfg(test)]
mod tests;
