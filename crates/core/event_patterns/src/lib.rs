//! Event patterns and target input of Amazon EventBridge.
//!
//! A [`Pattern`] decides whether a rule applies to an event. An [`Input`] makes the text that a
//! target of the rule receives. Both are validated once; using them cannot fail.
//!
//! This crate has no I/O and no clock, and it does not store rules or deliver events.

mod input;
mod limits;
mod pattern;

pub use input::{Input, InputError, JsonPath, RuleFacts, Template};
pub use limits::{
    COMBINATIONS_MAX, EVENT_DEPTH_MAX, INPUT_CHARS_MAX, OUTPUT_BYTES_MAX, PATH_CHARS_MAX,
    PATTERN_CHARS_MAX, PATTERN_DEPTH_MAX, VARIABLE_NAME_CHARS_MAX, VARIABLES_MAX,
    WILDCARD_COMPLEXITY_MAX,
};
pub use pattern::{Literal, Outline, Pattern, PatternError, Possible, Shape};
