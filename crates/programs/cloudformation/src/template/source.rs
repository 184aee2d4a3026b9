//! A template as it was sent. Its loops, and so its resources, can depend on its parameters.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::template::error::{Locate as _, Result, invalid};
use crate::template::evaluator::Inputs;
use crate::template::parameters::Parameter;
use crate::template::{ENTRIES_MAX, Template, document, entries, extensions};

pub(crate) const LANGUAGE_EXTENSIONS: &str = "AWS::LanguageExtensions";

#[derive(PartialEq)]
pub(crate) struct Source {
    pub(crate) parameters: BTreeMap<String, Parameter>,
    pub(crate) has_extensions: bool,
    sections: Map<String, Value>,
}

impl Source {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let Value::Object(mut sections) = document::parse(text)? else {
            return Err(invalid("A template must be a map of sections."));
        };
        sections.retain(|_, section| !section.is_null());
        let has_extensions = match sections.remove("Transform") {
            Some(transforms) => read_transforms(&transforms).at("Transform")?,
            None => false,
        };
        let parameters = sections.get("Parameters").cloned().unwrap_or_else(|| Map::new().into());
        let parameters = entries(parameters, ENTRIES_MAX).at("Parameters")?;
        Ok(Self { parameters, has_extensions, sections })
    }

    /// Returns the template that is deployed with these inputs.
    pub(crate) fn expand(&self, inputs: Inputs<'_>) -> Result<Template> {
        let mut sections = self.sections.clone();
        if self.has_extensions {
            extensions::expand(&mut sections, inputs)?;
        }
        Template::check(sections, self.has_extensions)
    }

    /// Returns as much of the template as can be checked without its parameters' values.
    pub(crate) fn outline(&self) -> Result<Template> {
        if self.has_extensions {
            return Template::with_sections(
                &self.sections,
                &["Description", "Metadata", "Parameters"],
            );
        }
        Template::check(self.sections.clone(), false)
    }
}

/// Returns whether the transforms include the language extensions.
fn read_transforms(transforms: &Value) -> Result<bool> {
    let transforms = transforms.as_array().map_or(std::slice::from_ref(transforms), Vec::as_slice);
    let mut has_extensions = false;
    for transform in transforms {
        let name = transform.as_str().or(transform["Name"].as_str());
        match name.ok_or_else(|| invalid("Expected the name of a transform."))? {
            LANGUAGE_EXTENSIONS => has_extensions = true,
            // It only adds a function to the rotation schedules of Secrets Manager.
            name if name.starts_with("AWS::SecretsManager-") => {}
            name if name.starts_with("AWS::Serverless-") => {
                return Err(invalid("Meridian doesn't deploy SAM templates."));
            }
            name => return Err(invalid(format!("Meridian can't run the macro {name}."))),
        }
    }
    Ok(has_extensions)
}
