//! The variables of a transformer: those that it declares with a path, and the reserved ones.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::Value;

use super::{InputError, JsonPath, RuleFacts, check_length};
use crate::limits::{PATH_CHARS_MAX, VARIABLE_NAME_CHARS_MAX, VARIABLES_MAX};

/// The source of the value of a placeholder.
#[derive(Clone, Debug)]
pub(super) enum Variable {
    Path(JsonPath),
    RuleArn,
    RuleName,
    IngestionTime,
    Envelope,
    Event,
}

impl Variable {
    /// Returns the value, which is the empty string if a path selects nothing.
    pub(super) fn value<'a>(&self, event: &'a Value, rule: &RuleFacts<'_>) -> Cow<'a, Value> {
        match self {
            Variable::Path(path) => path.select(event).unwrap_or_else(|| Cow::Owned("".into())),
            Variable::RuleArn => Cow::Owned(rule.arn.into()),
            Variable::RuleName => Cow::Owned(rule.name.into()),
            Variable::IngestionTime => Cow::Owned(rule.ingestion_time.into()),
            Variable::Envelope => Cow::Owned(envelope(event)),
            Variable::Event => Cow::Borrowed(event),
        }
    }
}

/// Validates the paths of a transformer, and returns them with the reserved variables, by name.
pub(super) fn declare(
    paths: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, Variable>, InputError> {
    if paths.len() > VARIABLES_MAX {
        return Err(InputError::TooLong { member: MEMBER, max: VARIABLES_MAX });
    }
    let mut variables =
        BTreeMap::from(RESERVED.map(|(name, variable)| (name.to_owned(), variable)));
    for (name, path) in paths {
        check_length(MEMBER, name, VARIABLE_NAME_CHARS_MAX)?;
        if name.is_empty() || !name.chars().all(is_name_character) {
            return Err(InputError::VariableName);
        }
        check_length(MEMBER, path, PATH_CHARS_MAX)?;
        variables.insert(name.clone(), Variable::Path(JsonPath::parse_dot_notation(path)?));
    }
    Ok(variables)
}

/// Returns whether a declared name can contain the character. Only reserved names have dots.
pub(super) fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '-')
}

/// Returns the event without `detail`, and with `detail-type` renamed as in recordings of AWS.
fn envelope(event: &Value) -> Value {
    let members = event.as_object().into_iter().flatten();
    members
        .filter(|(key, _)| *key != "detail")
        .map(|(key, value)| (if key == "detail-type" { "detailType" } else { key }, value.clone()))
        .collect()
}

const MEMBER: &str = "inputTransformer.inputPathsMap";

const RESERVED: [(&str, Variable); 5] = [
    ("aws.events.rule-arn", Variable::RuleArn),
    ("aws.events.rule-name", Variable::RuleName),
    ("aws.events.event.ingestion-time", Variable::IngestionTime),
    ("aws.events.event", Variable::Envelope),
    ("aws.events.event.json", Variable::Event),
];
