//! Reasons to refuse a pattern.
//!
//! The messages are those of AWS, without the position in the text that AWS appends to some. The
//! messages for the limits of length, depth and combinations, for rare syntax errors and for an
//! operator inside `prefix` or `suffix` have no public source.

use crate::limits::{COMBINATIONS_MAX, PATTERN_CHARS_MAX, PATTERN_DEPTH_MAX};

/// The reason why a text is not a pattern. It displays as the message of
/// InvalidEventPatternException.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The text exceeds [`PATTERN_CHARS_MAX`].
    #[error("{INVALID} Filter is longer than {PATTERN_CHARS_MAX} characters")]
    TooLong,
    /// The nesting exceeds [`PATTERN_DEPTH_MAX`].
    #[error("{INVALID} Filter has more than {PATTERN_DEPTH_MAX} levels")]
    TooDeep,
    /// The `$or` arrays exceed [`COMBINATIONS_MAX`].
    #[error("{INVALID} Filter has more than {COMBINATIONS_MAX} rule combinations")]
    TooManyCombinations,
    /// The wildcards of a field exceed [`crate::WILDCARD_COMPLEXITY_MAX`].
    #[error(
        "{INVALID} Rule is too complex - try using fewer wildcard characters or fewer repeating \
         character sequences after a wildcard character"
    )]
    TooComplex,
    /// This word is in the place of a JSON value.
    #[error(
        "{INVALID} Unrecognized token '{0}': was expecting (JSON String, Number, Array, Object \
         or token 'null', 'true' or 'false')"
    )]
    UnknownToken(String),
    /// A key starts with this character instead of a quote.
    #[error(
        "{INVALID} Unexpected character ('{0}' (code {code})): was expecting double-quote to \
         start field name",
        code = u32::from(*.0)
    )]
    UnquotedKey(char),
    /// The text is not JSON for another reason, which the parser describes.
    #[error("{INVALID} Filter is not valid JSON: {0}")]
    Syntax(String),
    /// The pattern is not a JSON object.
    #[error("{INVALID} Filter is not an object")]
    NotAnObject,
    /// An object has no fields.
    #[error("{INVALID} Empty objects are not allowed")]
    EmptyObject,
    /// A field has no values.
    #[error("{INVALID} Empty arrays are not allowed")]
    EmptyArray,
    /// The value of this key is a string, number, boolean or null.
    #[error("{INVALID} \"{0}\" must be an object or an array")]
    ScalarField(String),
    /// A list of values contains a list.
    #[error("{INVALID} Match value must be String, number, true, false, or null")]
    NestedArray,
    /// The value of `$or` is not an array.
    #[error("{INVALID} It must be an Array followed with $or.")]
    OrNotAnArray,
    /// An element of `$or` is not an object.
    #[error("{INVALID} Only JSON object is allowed in array of $or relationship.")]
    OrElementNotAnObject,
    /// An `$or` has fewer than two elements.
    #[error("{INVALID} There must have at least 2 Objects in $or relationship.")]
    OrTooShort,
    /// This key inside `$or` is the name of an operator.
    #[error("{INVALID} {0} is Ruler reserved fieldName which cannot be used inside $or.")]
    ReservedKey(String),
    /// An object in a list of values is empty.
    #[error("{INVALID} Match expression name not found")]
    MissingOperator,
    /// An object has more than one operator.
    #[error("{INVALID} Only one key allowed in match expression")]
    SeveralOperators,
    /// No operator has this name.
    #[error("{INVALID} Unrecognized match type {0}")]
    UnknownOperator(String),
    /// The operand of this operator is not a string.
    #[error("{INVALID} {0} match pattern must be a string")]
    OperandNotAString(&'static str),
    /// The operand of `exists` is not a boolean.
    #[error("{INVALID} exists match pattern must be either true or false.")]
    ExistsNotABoolean,
    /// This operator cannot be inside `prefix` or `suffix`.
    #[error("{INVALID} Unsupported prefix/suffix pattern: {0}")]
    UnsupportedAffixOperator(String),
    /// The operand of `anything-but` is an empty object.
    #[error("{INVALID} Anything-But expression name not found")]
    MissingExclusion,
    /// This operator cannot be inside `anything-but`.
    #[error("{INVALID} Unsupported anything-but pattern: {0}")]
    UnsupportedExclusion(String),
    /// The operand of `anything-but`, or of the operator in it, has a wrong type.
    #[error("{INVALID} Value of anything-but must be an array or single string/number value.")]
    ExclusionType,
    /// An element of `anything-but` is neither a string nor a number.
    #[error("{INVALID} Inside anything but list, start|null|boolean is not supported.")]
    ExclusionElementType,
    /// The list of `anything-but` is empty, or it has both strings and numbers.
    #[error(
        "{INVALID} Inside anything but list, either all values are number or string, mixed type \
         is not supported"
    )]
    MixedExclusions,
    /// A value of `equals-ignore-case` inside `anything-but` is not a string.
    #[error(
        "{INVALID} Inside anything-but/equals-ignore-case list, number|start|null|boolean is \
         not supported."
    )]
    IgnoreCaseExclusionType,
    /// A prefix or suffix inside `anything-but` is empty.
    #[error("{INVALID} Null prefix/suffix not allowed")]
    EmptyAffixExclusion,
    /// A wildcard has `**` at this byte, counted from 1.
    #[error("{INVALID} Consecutive wildcard characters at pos {0}")]
    ConsecutiveWildcards(usize),
    /// A backslash at this byte, counted from 1, escapes neither `*` nor a backslash.
    #[error("{INVALID} Invalid escape character at pos {0}")]
    InvalidEscape(usize),
    /// The operand of `numeric` is not an array.
    #[error("{INVALID} Value of numeric must be an array.")]
    NumericNotAnArray,
    /// This token is in the place of the first comparison.
    #[error("{INVALID} Invalid member in numeric match: {0}")]
    NumericMember(String),
    /// No comparison has this name.
    #[error("{INVALID} Unrecognized numeric range operator: {0}")]
    UnknownComparison(String),
    /// No number follows this comparison.
    #[error("{INVALID} Value of {0} must be numeric")]
    BoundNotANumber(String),
    /// A comparison that cannot start a range is followed by more elements.
    #[error("{INVALID} Too many elements in numeric expression")]
    NumericTooLong,
    /// This token is in the place of the second comparison.
    #[error("{INVALID} Bad value in numeric range: {0}")]
    RangeMember(String),
    /// This second comparison is neither `<` nor `<=`.
    #[error("{INVALID} Bad numeric range operator: {0}")]
    RangeComparison(String),
    /// A range is followed by more elements.
    #[error("{INVALID} Too many terms in numeric range expression")]
    RangeTooLong,
    /// The lower bound of a range is not below the upper bound.
    #[error("{INVALID} Bottom must be less than top")]
    EmptyRange,
    /// A network does not have exactly one slash.
    #[error("{INVALID} Malformed CIDR, one '/' required")]
    CidrSlashes,
    /// The prefix length of a network is not an integer.
    #[error("{INVALID} Malformed CIDR, mask bits must be an integer")]
    CidrMaskNotAnInteger,
    /// The prefix length of a network is negative.
    #[error("{INVALID} Malformed CIDR, mask bits must not be negative")]
    CidrMaskNegative,
    /// The prefix length of a network is not below the length of its address.
    #[error("{INVALID} IPv{version} mask bits must be < {bits}")]
    CidrMaskTooLong {
        /// The version of IP: 4 or 6.
        version: u8,
        /// The length of an address of that version.
        bits: u8,
    },
    /// This address of a network is not an IP address.
    #[error("{INVALID} Nonstandard IP address: {0}")]
    CidrAddress(String),
}

const INVALID: &str = "Event pattern is not valid. Reason:";
