//! The parts of `AWS::LanguageExtensions` that change the structure of a template: `Fn::ForEach`,
//! and computed names in `Ref`, `Fn::GetAtt`, `Fn::If`, `Condition` and `DependsOn`.
//!
//! Its other functions are evaluated like any function.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::template::budget::{Budget, VALUE_BYTES};
use crate::template::error::{Locate as _, Result, invalid};
use crate::template::evaluator::{Evaluator, Exports, Inputs};
use crate::template::functions::{text, texts};
use crate::template::references::{FOR_EACH, as_call};
use crate::template::{Template, missing};

/// The current item of each enclosing loop, by the loop's identifier.
type Items = BTreeMap<String, String>;

/// Unrolls the loops in a template, and computes its names.
pub(super) fn expand(sections: &mut Map<String, Value>, inputs: Inputs<'_>) -> Result<()> {
    // A stack is expanded again when it resumes, and must then get the same resources.
    let inputs = Inputs {
        exports: &Exports::new(),
        find_output: &|_| Err(invalid("A loop or a name can't depend on another stack.")),
        ..inputs
    };
    let mut known = Template::with_sections(sections, &["Parameters", "Mappings"])?;
    known.has_extensions = true;
    // The conditions come first, because the other loops can use them.
    if let Some(conditions) = sections.get_mut("Conditions") {
        *conditions =
            Expander::new(&known, inputs)?.value(conditions, &Items::new()).at("Conditions")?;
        known.read_section("Conditions", conditions.clone()).at("Conditions")?;
        known.condition_order = known.order_conditions().at("Conditions")?;
    }
    let mut expander = Expander::new(&known, inputs)?;
    for name in ["Resources", "Outputs"] {
        let Some(section) = sections.get_mut(name) else { continue };
        *section = expander.value(section, &Items::new()).at(name)?;
        for (logical_id, definition) in section.as_object_mut().into_iter().flatten() {
            if let Some(awaited) = definition.get_mut("DependsOn") {
                *awaited = expander.compute(awaited).at("DependsOn").at_entry(name, logical_id)?;
            }
        }
    }
    Ok(())
}

struct Expander<'a> {
    /// The parameters, mappings and conditions.
    known: &'a Template,
    evaluator: Evaluator<'a>,
    budget: Budget,
}

impl<'a> Expander<'a> {
    fn new(known: &'a Template, inputs: Inputs<'a>) -> Result<Self> {
        Ok(Self { known, evaluator: Evaluator::new(known, inputs)?, budget: Budget::new() })
    }

    fn value(&mut self, value: &Value, items: &Items) -> Result<Value> {
        self.budget.charge(VALUE_BYTES)?;
        match (as_call(value), value) {
            (Some((name, argument)), _) if !name.starts_with(FOR_EACH) => {
                self.call(name, argument, items).at(name)
            }
            (_, Value::Object(fields)) => {
                let mut expanded = Map::new();
                self.add_fields(fields, items, &mut expanded)?;
                Ok(expanded.into())
            }
            (_, Value::Array(values)) => {
                let values = values.iter().enumerate();
                values.map(|(index, value)| self.value(value, items).at(index)).collect()
            }
            (_, scalar) => self.budget.copy(scalar),
        }
    }

    fn call(&mut self, function: &str, argument: &Value, items: &Items) -> Result<Value> {
        let mut expanded = self.value(argument, items)?;
        let first = match &mut expanded {
            Value::Array(arguments) => arguments.first_mut(),
            only => Some(only),
        };
        match (function, first) {
            ("Ref" | "Condition" | "Fn::GetAtt" | "Fn::If", Some(name)) => {
                *name = self.name(name, items)?;
            }
            // An item stays text, even if it looks like a variable.
            ("Fn::Sub", Some(Value::String(text))) => {
                *text = self.insert_items(text, items, |item| item.replace("${", "${!"))?;
            }
            (_, _) => {}
        }
        match expanded.as_str().and_then(|name| items.get(name)) {
            Some(item) if function == "Ref" => self.budget.copy(&item.as_str().into()),
            Some(_) | None => Ok(json!({function: expanded})),
        }
    }

    fn add_fields(
        &mut self,
        fields: &Map<String, Value>,
        items: &Items,
        expanded: &mut Map<String, Value>,
    ) -> Result<()> {
        for (key, field) in fields {
            if key.starts_with(FOR_EACH) {
                self.add_loop(field, items, expanded).at(key)?;
                continue;
            }
            let key = self.insert_items(key, items, str::to_owned)?;
            let mut value = self.value(field, items).at(&key)?;
            // In a policy, a condition is a map or an `Fn::If`, but never a string.
            let is_string = value.is_string() || matches!(as_call(&value), Some(("Fn::Sub", _)));
            if key == "Condition" && is_string {
                value = self.name(&value, items).at(&key)?;
            }
            if expanded.contains_key(&key) {
                return Err(invalid(format!("The key {key} appears twice.")));
            }
            expanded.insert(key, value);
        }
        Ok(())
    }

    fn add_loop(
        &mut self,
        argument: &Value,
        outer: &Items,
        expanded: &mut Map<String, Value>,
    ) -> Result<()> {
        let arguments = argument.as_array().map_or(&[][..], Vec::as_slice);
        let [Value::String(identifier), collection, Value::Object(fields)] = arguments else {
            return Err(invalid("Expected an identifier, a list and a map."));
        };
        let collection = self.value(collection, outer).at(1)?;
        let collection = self.compute(&collection).and_then(|list| texts(&list)).at(1)?;
        self.budget.charge(outer.iter().map(|(name, item)| name.len() + item.len()).sum())?;
        let mut items = outer.clone();
        for item in collection {
            self.budget.charge(VALUE_BYTES + identifier.len())?;
            items.insert(identifier.clone(), item);
            self.add_fields(fields, &items, expanded).at(2)?;
        }
        Ok(())
    }

    /// Turns an expanded expression into the name that it stands for.
    fn name(&mut self, expression: &Value, items: &Items) -> Result<Value> {
        match expression {
            Value::String(name) => self.insert_items(name, items, str::to_owned).map(Value::from),
            computed => Ok(text(&self.compute(computed)?)?.into()),
        }
    }

    fn compute(&mut self, expression: &Value) -> Result<Value> {
        self.known.names_in(expression)?;
        let value = self.evaluator.evaluate_name(expression)?;
        missing::require_none(&value).map(|()| value)
    }

    /// Replaces `${identifier}` with the item, and `&{identifier}` with its letters and digits.
    fn insert_items(
        &mut self,
        text: &str,
        items: &Items,
        quote: fn(&str) -> String,
    ) -> Result<String> {
        let mut result = String::new();
        for part in text.split_inclusive('}') {
            let variable = part.strip_suffix('}').and_then(|rest| rest.rsplit_once('{'));
            let piece = match variable.and_then(|(before, name)| Some((before, items.get(name)?))) {
                Some((before, item)) if before.ends_with('$') => {
                    [&before[..before.len() - 1], &quote(item)].concat()
                }
                Some((before, item)) if before.ends_with('&') => {
                    let plain = item.replace(|sign: char| !sign.is_ascii_alphanumeric(), "");
                    [&before[..before.len() - 1], &plain].concat()
                }
                Some(_) | None => part.to_owned(),
            };
            self.budget.charge(piece.len())?;
            result.push_str(&piece);
        }
        Ok(result)
    }
}
