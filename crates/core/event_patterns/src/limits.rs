//! Limits of patterns and of target input, each with its source.

/// Maximum length of a pattern, as in the API model of EventBridge.
pub const PATTERN_CHARS_MAX: usize = 4096;

/// Maximum number of nested objects and arrays in a pattern. AWS publishes no such limit.
pub const PATTERN_DEPTH_MAX: usize = 32;

/// Maximum number of combinations into which the `$or` arrays of a pattern expand, as in AWS.
pub const COMBINATIONS_MAX: usize = 1000;

/// Maximum number of prefixes of the wildcards of one field that match a text at the same time.
///
/// AWS does not publish its limit. In recordings it accepts 8 and refuses 11.
pub const WILDCARD_COMPLEXITY_MAX: usize = 10;

/// Maximum number of nested objects and arrays of an event in which a pattern finds fields.
/// `serde_json` parses no deeper text.
pub const EVENT_DEPTH_MAX: usize = 128;

/// Maximum length of a constant input and of a template, as in the API model.
pub const INPUT_CHARS_MAX: usize = 8192;

/// Maximum length of a JSON path, as in the API model.
pub const PATH_CHARS_MAX: usize = 256;

/// Maximum number of variables of a transformer, as in the API model.
pub const VARIABLES_MAX: usize = 100;

/// Maximum length of the name of a variable, as in the API model.
pub const VARIABLE_NAME_CHARS_MAX: usize = 256;

/// Maximum size of the text for a target, which is that of an SNS message.
pub const OUTPUT_BYTES_MAX: usize = 256 * 1024;
