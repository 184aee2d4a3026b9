//! The syntax of a template: its fixed text, its placeholders, and the form of their values.
//!
//! Always true: in a JSON template, a placeholder is either a whole value or inside a string that
//! is not a key. It is never inside an escape sequence.

use serde_json::{Deserializer, Value};

use super::InputError;
use super::variable::is_name_character;

/// A template as a sequence of fixed texts and placeholders.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    /// Each placeholder with the fixed text before it.
    pub(super) placeholders: Vec<(String, Placeholder)>,
    /// The fixed text after the last placeholder.
    pub(super) end: String,
}

/// A `<name>` in a template.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Placeholder {
    pub(super) name: String,
    pub(super) form: Form,
}

/// The way in which a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    /// As a JSON value.
    Json,
    /// As the escaped content of a string.
    Text,
}

/// Splits a template at its placeholders, and checks that it is JSON or plain text.
pub(super) fn parse(template: &str) -> Result<Pieces, InputError> {
    let mut scanner = Scanner { rest: template, state: State::Outside, pieces: Pieces::default() };
    let mut has_placeholder_in_key = false;
    while !scanner.rest.is_empty() {
        has_placeholder_in_key |= scanner.is_at_end_of_variable_key();
        scanner.advance();
    }
    let mut pieces = scanner.pieces;
    match check_json(&pieces) {
        Ok(()) if has_placeholder_in_key => return Err(InputError::PlaceholderInKey),
        Ok(()) => {}
        // The API reference has the example `<instance> is in state <status>`, without quotes.
        Err(_) if leading_name(template.trim_start()).is_some() => {
            for (_, placeholder) in &mut pieces.placeholders {
                placeholder.form = Form::Text;
            }
        }
        Err(error) => return Err(error),
    }
    Ok(pieces)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Outside,
    InFixedString,
    /// In a string, after a placeholder in it.
    InVariableString,
}

struct Scanner<'a> {
    rest: &'a str,
    state: State,
    pieces: Pieces,
}

impl Scanner<'_> {
    /// Reads a placeholder, a character, or a backslash with the character after it.
    fn advance(&mut self) {
        if let Some((name, rest)) = leading_name(self.rest) {
            self.add_placeholder(name);
            self.rest = rest;
            return;
        }
        match (self.copy_character(), self.state) {
            (Some('"'), State::Outside) => self.state = State::InFixedString,
            (Some('"'), _) => self.state = State::Outside,
            (Some('\\'), State::InFixedString | State::InVariableString) => {
                self.copy_character();
            }
            _ => {}
        }
    }

    fn add_placeholder(&mut self, name: &str) {
        let form = if self.state == State::Outside {
            Form::Json
        } else {
            self.state = State::InVariableString;
            Form::Text
        };
        let before = std::mem::take(&mut self.pieces.end);
        self.pieces.placeholders.push((before, Placeholder { name: name.to_owned(), form }));
    }

    fn copy_character(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let character = characters.next()?;
        self.pieces.end.push(character);
        self.rest = characters.as_str();
        Some(character)
    }

    fn is_at_end_of_variable_key(&self) -> bool {
        self.state == State::InVariableString
            && self.rest.strip_prefix('"').is_some_and(|after| after.trim_start().starts_with(':'))
    }
}

/// Returns the name of the placeholder with which a text starts, and the text after it.
fn leading_name(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix('<')?;
    let end = inner.find(|character| !is_name_character(character) && character != '.')?;
    let (name, rest) = inner.split_at(end);
    if name.is_empty() {
        return None;
    }
    Some((name, rest.strip_prefix('>')?))
}

/// Checks that the template is one or more JSON values if each placeholder is `null`.
///
/// A text of several lines is written as one string for each line. `null` cannot continue a number
/// or a `\u` escape, so a placeholder inside these is an error.
fn check_json(pieces: &Pieces) -> Result<(), InputError> {
    let mut sample = String::new();
    for (before, _) in &pieces.placeholders {
        sample.push_str(before);
        sample.push_str("null");
    }
    sample.push_str(&pieces.end);
    if sample.trim().is_empty() {
        return Err(InputError::TemplateSyntax { line: 1, column: 1 });
    }
    match Deserializer::from_str(&sample).into_iter::<Value>().find_map(Result::err) {
        Some(error) => {
            Err(InputError::TemplateSyntax { line: error.line(), column: error.column() })
        }
        None => Ok(()),
    }
}
