//! The input of a target: the event, a constant, a part of the event, or a filled template.
//!
//! Always true: no value of an event changes the structure of a template, and no result exceeds
//! [`OUTPUT_BYTES_MAX`].

mod error;
mod path;
mod template;
mod template_syntax;
mod variable;

use std::collections::BTreeMap;

use serde_json::Value;

pub use self::error::InputError;
pub use self::path::JsonPath;
pub use self::template::Template;
use crate::limits::{INPUT_CHARS_MAX, OUTPUT_BYTES_MAX, PATH_CHARS_MAX};

/// The setting of a target that determines the text that it receives.
#[derive(Clone, Debug)]
pub enum Input {
    /// The whole event.
    Event,
    /// A fixed JSON text: the member `Input` of a target.
    Constant(String),
    /// A part of the event: the member `InputPath`.
    Path(JsonPath),
    /// A template with values of the event: the member `InputTransformer`.
    Transformer(Template),
}

/// The values of the reserved variables that are not in the event.
#[derive(Clone, Copy, Debug)]
pub struct RuleFacts<'a> {
    /// The value of `aws.events.rule-arn`.
    pub arn: &'a str,
    /// The value of `aws.events.rule-name`.
    pub name: &'a str,
    /// The value of `aws.events.event.ingestion-time`, in the format of ISO 8601.
    pub ingestion_time: &'a str,
}

impl Input {
    /// Validates a constant input.
    ///
    /// # Errors
    ///
    /// The text is not JSON, or it exceeds [`INPUT_CHARS_MAX`].
    pub fn constant(text: &str) -> Result<Input, InputError> {
        check_length("input", text, INPUT_CHARS_MAX)?;
        serde_json::from_str::<Value>(text).map_err(|error| InputError::ConstantSyntax {
            line: error.line(),
            column: error.column(),
        })?;
        Ok(Input::Constant(text.to_owned()))
    }

    /// Validates an input path, in dot notation or bracket notation.
    ///
    /// # Errors
    ///
    /// The text is not a [`JsonPath`], or it exceeds [`PATH_CHARS_MAX`].
    pub fn path(text: &str) -> Result<Input, InputError> {
        check_length("inputPath", text, PATH_CHARS_MAX)?;
        JsonPath::parse(text).map(Input::Path)
    }

    /// Validates an input transformer: paths in dot notation by the names of their variables, and
    /// a [`Template`].
    ///
    /// # Errors
    ///
    /// A name, a path or the template is invalid or exceeds its limit, or the template has a
    /// placeholder that is neither in `paths` nor reserved.
    pub fn transformer(
        paths: &BTreeMap<String, String>,
        template: &str,
    ) -> Result<Input, InputError> {
        Template::parse(variable::declare(paths)?, template).map(Input::Transformer)
    }

    /// Returns the text that an SNS target receives for the event.
    ///
    /// Strings keep their quotes, as in AWS. A path that selects nothing gives `null`. A value that
    /// would make the text exceed [`OUTPUT_BYTES_MAX`] is replaced by the string `[omitted]`,
    /// because a cut would break the JSON.
    #[must_use]
    pub fn apply(&self, event: &Value, rule: &RuleFacts<'_>) -> String {
        let text = match self {
            Input::Event => event.to_string(),
            Input::Constant(text) => text.clone(),
            Input::Path(path) => path.select(event).unwrap_or_default().to_string(),
            Input::Transformer(template) => template.fill(event, rule),
        };
        if text.len() > OUTPUT_BYTES_MAX {
            return Value::from(OMITTED).to_string();
        }
        text
    }
}

fn check_length(member: &'static str, text: &str, max: usize) -> Result<(), InputError> {
    if text.chars().count() > max {
        return Err(InputError::TooLong { member, max });
    }
    Ok(())
}

/// The replacement for a value that does not fit into the output.
const OMITTED: &str = "[omitted]";
