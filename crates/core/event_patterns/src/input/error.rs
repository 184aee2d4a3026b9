//! Reasons to refuse the input setting of a target.
//!
//! The messages follow those of PutTargets, but they do not name the target or repeat its input.

/// The reason why an input setting is invalid. It displays as the message of ValidationException.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    /// A text or the map of paths exceeds its limit.
    #[error("{VALUE} '{member}' {FAILED} have length less than or equal to {max}")]
    TooLong {
        /// The name of the member in a target.
        member: &'static str,
        /// The limit, in characters or entries.
        max: usize,
    },
    /// The template is empty.
    #[error(
        "{VALUE} 'inputTransformer.inputTemplate' {FAILED} have length greater than or equal to 1"
    )]
    EmptyTemplate,
    /// The name of a variable is empty or has a character other than letters, digits, `_` and `-`.
    #[error(
        "{VALUE} 'inputTransformer.inputPathsMap' {FAILED} satisfy regular expression pattern: \
         [A-Za-z0-9\\_\\-]+"
    )]
    VariableName,
    /// A constant input is not JSON.
    #[error("JSON syntax error in input for target: [line: {line}, column: {column}]")]
    ConstantSyntax {
        /// The line of the error, counted from 1.
        line: usize,
        /// The byte of the error in its line, counted from 1.
        column: usize,
    },
    /// A path has an unsupported syntax.
    #[error("InputPath for target is invalid.")]
    InvalidPath,
    /// The placeholder with this name is neither declared nor reserved.
    #[error("InputTemplate for target contains invalid placeholder {0}.")]
    UnknownPlaceholder(String),
    /// A template is not JSON when each placeholder is replaced by `null`.
    #[error("Invalid InputTemplate for target : [line: {line}, column: {column}].")]
    TemplateSyntax {
        /// The line of the error, counted from 1.
        line: usize,
        /// The byte of the error in its line after the replacement, counted from 1.
        column: usize,
    },
    /// A key of an object in a template contains a placeholder.
    #[error("Invalid InputTemplate for target : a placeholder cannot be used as an object key.")]
    PlaceholderInKey,
}

const VALUE: &str = "1 validation error detected: Value at";
const FAILED: &str = "failed to satisfy constraint: Member must";
