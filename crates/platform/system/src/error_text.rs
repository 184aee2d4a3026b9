//! Errors as text for operators.

use std::error::Error;

/// Returns the message of an error, followed by those of its causes.
#[must_use]
pub fn with_causes(error: &dyn Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", with_causes(cause)),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::private_files::FileError;

    #[test]
    fn a_message_has_its_causes() {
        let error = FileError::during("reading", "a".as_ref())(std::io::Error::other("no"));
        assert_eq!(with_causes(&error), "reading a: no");
    }
}
