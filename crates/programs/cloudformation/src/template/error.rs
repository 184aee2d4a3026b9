//! Mistakes in a template, with their location.

use std::fmt;

const MESSAGE_BYTES_MAX: usize = 2_000;

pub(crate) type Result<T> = std::result::Result<T, TemplateError>;

/// The reason why a template can't be deployed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("Template format error: {}{problem}", Location(path))]
pub(crate) struct TemplateError {
    /// The keys and indexes that lead to the mistake, from the innermost to the outermost.
    path: Vec<String>,
    problem: Problem,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Problem {
    #[error("{0}")]
    Invalid(String),
    /// AWS would accept it, so skipping may get past it.
    #[error("{0}")]
    Unsupported(String),
}

impl TemplateError {
    pub(crate) const fn is_unsupported(&self) -> bool {
        matches!(self.problem, Problem::Unsupported(_))
    }

    /// Returns the problem with its location, as the reason in an event.
    pub(crate) fn reason(&self) -> String {
        format!("{}{}", Location(&self.path), self.problem)
    }

    /// Adds a sentence, and rules out skipping.
    pub(crate) fn with_note(self, note: &str) -> Self {
        Self { problem: Problem::Invalid(format!("{} {note}", self.problem)), ..self }
    }
}

pub(crate) fn unsupported(message: impl Into<String>) -> TemplateError {
    TemplateError { path: Vec::new(), problem: Problem::Unsupported(message.into()) }
}

pub(crate) fn invalid(message: impl Into<String>) -> TemplateError {
    let mut message: String = message.into();
    if message.len() > MESSAGE_BYTES_MAX {
        // Half of a secret word could no longer be recognized and hidden.
        let kept = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
        message.truncate(kept.trim_end_matches(char::is_alphanumeric).len());
    }
    TemplateError { path: Vec::new(), problem: Problem::Invalid(message) }
}

/// Adds the location to an error while it travels outwards.
pub(crate) trait Locate: Sized {
    fn at(self, key: impl fmt::Display) -> Self;

    fn at_entry(self, section: &str, name: &str) -> Self {
        self.at(name).at(section)
    }
}

impl<T> Locate for Result<T> {
    fn at(self, key: impl fmt::Display) -> Self {
        self.map_err(|mut error| {
            error.path.push(key.to_string());
            error
        })
    }
}

struct Location<'a>(&'a [String]);

impl fmt::Display for Location<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        f.write_str("[")?;
        self.0.iter().rev().try_for_each(|key| write!(f, "/{key:.255}"))?;
        f.write_str("] ")
    }
}
