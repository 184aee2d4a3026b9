//! Templates of transformers, and their filling with the values of an event.
//!
//! Always true: placeholders are found once, in the template, so a value that looks like one stays
//! as it is. Each value is escaped, which AWS does not do inside strings.

use std::collections::BTreeMap;

use serde_json::Value;

use super::template_syntax::{self, Form, Pieces, Placeholder};
use super::variable::Variable;
use super::{InputError, OMITTED, RuleFacts, check_length};
use crate::limits::{INPUT_CHARS_MAX, OUTPUT_BYTES_MAX};

/// A text with placeholders of the form `<name>`, and the variables for them.
///
/// The text is one or more JSON values, or plain text that starts with a placeholder. A placeholder
/// in the place of a JSON value becomes JSON. Any other becomes escaped text, in which objects and
/// arrays have no quotes: `{id:a,sizes:[1,2]}`. A missing value is the empty string.
#[derive(Clone, Debug)]
pub struct Template {
    pieces: Pieces,
    /// Contains the name of each placeholder.
    variables: BTreeMap<String, Variable>,
}

impl Template {
    pub(super) fn parse(
        variables: BTreeMap<String, Variable>,
        text: &str,
    ) -> Result<Template, InputError> {
        if text.is_empty() {
            return Err(InputError::EmptyTemplate);
        }
        check_length("inputTransformer.inputTemplate", text, INPUT_CHARS_MAX)?;
        let pieces = template_syntax::parse(text)?;
        for (_, placeholder) in &pieces.placeholders {
            if !variables.contains_key(&placeholder.name) {
                return Err(InputError::UnknownPlaceholder(placeholder.name.clone()));
            }
        }
        Ok(Template { pieces, variables })
    }

    /// Returns the text with each value that still fits into [`OUTPUT_BYTES_MAX`].
    pub(super) fn fill(&self, event: &Value, rule: &RuleFacts<'_>) -> String {
        // A template can repeat a placeholder thousands of times; its value is written once.
        let mut texts: BTreeMap<&Placeholder, String> = BTreeMap::new();
        let mut spare_bytes = OUTPUT_BYTES_MAX.saturating_sub(self.bytes_without_values());
        let mut output = String::new();
        for (before, placeholder) in &self.pieces.placeholders {
            let text = texts.entry(placeholder).or_insert_with(|| {
                write(&self.variables[&placeholder.name].value(event, rule), placeholder.form)
            });
            output.push_str(before);
            if let Some(remaining) = (spare_bytes + OMITTED_BYTES).checked_sub(text.len()) {
                output.push_str(text);
                spare_bytes = remaining;
            } else {
                output.push_str(&write(&OMITTED.into(), placeholder.form));
            }
        }
        output + &self.pieces.end
    }

    /// Returns the space for the fixed text and for omitting every value.
    fn bytes_without_values(&self) -> usize {
        let sizes = self.pieces.placeholders.iter().map(|(before, _)| before.len() + OMITTED_BYTES);
        sizes.sum::<usize>() + self.pieces.end.len()
    }
}

fn write(value: &Value, form: Form) -> String {
    match form {
        Form::Json => value.to_string(),
        Form::Text => {
            let quoted = Value::String(unquoted(value)).to_string();
            quoted[1..quoted.len() - 1].to_owned()
        }
    }
}

/// Returns a value like JSON, but with its strings and keys as they are, without quotes.
fn unquoted(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(elements) => {
            let texts: Vec<String> = elements.iter().map(unquoted).collect();
            format!("[{}]", texts.join(","))
        }
        Value::Object(members) => {
            let texts: Vec<String> =
                members.iter().map(|(key, member)| format!("{key}:{}", unquoted(member))).collect();
            format!("{{{}}}", texts.join(","))
        }
        _ => value.to_string(),
    }
}

/// The size of [`OMITTED`] with its quotes.
const OMITTED_BYTES: usize = OMITTED.len() + 2;
