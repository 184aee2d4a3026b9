//! Violations of constraints in a request, in the wording of AWS KMS.
//!
//! A value of a wrong JSON type ends the decoding (`SerializationException`). A value that violates
//! a constraint of the API model is recorded here and the decoding continues, so that one error
//! reports all violations (`ValidationException`). Secret values are never passed to this module.

use std::fmt::{self, Write as _};

use crate::{ErrorCode, ServiceError};

/// Maximum number of violations in one message. Further ones are only counted, which limits the
/// size of the message for a malicious request.
const VIOLATIONS_SPELLED_OUT_MAX: usize = 32;

/// Maximum number of characters of an invalid value in the message.
const VALUE_CHARS_MAX: usize = 1024;

/// Path to a value in a request. A linked list on the stack, which is formatted only if there is a
/// violation.
pub(crate) struct Path<'a> {
    parent: Option<&'a Path<'a>>,
    step: PathPart<'a>,
}

enum PathPart<'a> {
    Root,
    Member(&'static str),
    Item(usize),
    Entry(&'a str),
}

impl<'a> Path<'a> {
    pub(crate) const ROOT: Path<'static> = Path { parent: None, step: PathPart::Root };

    /// The member with the wire name `name` of the structure at this path.
    pub(crate) fn member(&'a self, name: &'static str) -> Self {
        Self { parent: Some(self), step: PathPart::Member(name) }
    }

    /// The item at `index`, counted from zero, of the list at this path.
    pub(crate) fn item(&'a self, index: usize) -> Self {
        Self { parent: Some(self), step: PathPart::Item(index) }
    }

    /// The value under `key` of the map at this path.
    pub(crate) fn entry(&'a self, key: &'a str) -> Self {
        Self { parent: Some(self), step: PathPart::Entry(key) }
    }
}

/// Formats the path like AWS KMS: `tags.1.member.tagKey`, with members in lower camel case and
/// items counted from one.
impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(parent) = self.parent.filter(|parent| !matches!(parent.step, PathPart::Root)) {
            write!(f, "{parent}.")?;
        }
        match self.step {
            PathPart::Root => Ok(()),
            PathPart::Member(name) => {
                let mut letters = name.chars();
                letters
                    .next()
                    .into_iter()
                    .try_for_each(|first| f.write_char(first.to_ascii_lowercase()))?;
                f.write_str(letters.as_str())
            }
            PathPart::Item(index) => write!(f, "{}.member", index + 1),
            PathPart::Entry(key) => write!(f, "{}.member", Shortened(key)),
        }
    }
}

/// One constraint of the API model, in the wording of AWS KMS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Constraint {
    NotNull,
    LengthMin(usize),
    LengthMax(usize),
    ValueMin(u32),
    ValueMax(u32),
    Pattern(&'static str),
    EnumSet(&'static [&'static str]),
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotNull => f.write_str("Member must not be null"),
            Self::LengthMin(min) => {
                write!(f, "Member must have length greater than or equal to {min}")
            }
            Self::LengthMax(max) => {
                write!(f, "Member must have length less than or equal to {max}")
            }
            Self::ValueMin(min) => {
                write!(f, "Member must have value greater than or equal to {min}")
            }
            Self::ValueMax(max) => write!(f, "Member must have value less than or equal to {max}"),
            Self::Pattern(regex) => {
                write!(f, "Member must satisfy regular expression pattern: {regex}")
            }
            Self::EnumSet(values) => {
                write!(f, "Member must satisfy enum value set: [{}]", values.join(", "))
            }
        }
    }
}

/// Constraints on the items of a list, in the order of AWS KMS.
pub(crate) struct Constraints<'a>(pub(crate) &'a [Constraint]);

impl fmt::Display for Constraints<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Member must satisfy constraint: [")?;
        for (at, constraint) in self.0.iter().enumerate() {
            write!(f, "{}{constraint}", if at == 0 { "" } else { ", " })?;
        }
        f.write_str("]")
    }
}

/// An invalid value, as far as the message may show it.
pub(crate) enum DisplayedValue<'a> {
    Null,
    Text(&'a str),
    /// A secret or a blob.
    Hidden,
}

/// The violations found so far.
#[derive(Default)]
pub(crate) struct Report {
    text: String,
    count: usize,
}

impl Report {
    pub(crate) fn violation(
        &mut self,
        at: &Path<'_>,
        value: &DisplayedValue<'_>,
        constraint: &dyn fmt::Display,
    ) {
        self.count += 1;
        if self.count > VIOLATIONS_SPELLED_OUT_MAX {
            return;
        }
        let separator = if self.count == 1 { "" } else { "; " };
        let text = &mut self.text;
        let _ = match value {
            DisplayedValue::Null => write!(text, "{separator}Value null at '{at}'"),
            DisplayedValue::Text(value) => {
                write!(text, "{separator}Value '{}' at '{at}'", Shortened(value))
            }
            DisplayedValue::Hidden => write!(text, "{separator}Value at '{at}'"),
        };
        let _ = write!(text, " failed to satisfy constraint: {constraint}");
    }

    /// Returns one error for all violations; `None` if there are none.
    pub(crate) fn into_error(self) -> Option<ServiceError> {
        (self.count > 0).then(|| {
            let plural = if self.count == 1 { "" } else { "s" };
            let message =
                format!("{} validation error{plural} detected: {}", self.count, self.text);
            ServiceError::new(ErrorCode::Validation, message)
        })
    }
}

/// Formats a string, cut after [`VALUE_CHARS_MAX`] characters.
pub(crate) struct Shortened<'a>(pub(crate) &'a str);

impl fmt::Display for Shortened<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.char_indices().nth(VALUE_CHARS_MAX) {
            Some((end, _)) => write!(f, "{}...", &self.0[..end]),
            None => f.write_str(self.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_worded_as_the_service_words_them() {
        let root = Path::ROOT;
        let tags = root.member("Tags");
        let first = tags.item(0);
        assert_eq!(first.member("TagKey").to_string(), "tags.1.member.tagKey");
        let context = root.member("EncryptionContext");
        assert_eq!(context.entry("a").to_string(), "encryptionContext.a.member");
    }

    #[test]
    fn a_hostile_number_of_violations_gives_a_bounded_message() {
        let mut report = Report::default();
        let long = "x".repeat(100_000);
        for _ in 0..1000 {
            report.violation(
                &Path::ROOT.member("KeyId"),
                &DisplayedValue::Text(&long),
                &Constraint::LengthMax(1),
            );
        }
        let message = report.into_error().expect("violations").message;
        assert!(message.starts_with("1000 validation errors detected: Value 'xxx"));
        assert!(message.len() < 40_000, "{}", message.len());
    }
}
