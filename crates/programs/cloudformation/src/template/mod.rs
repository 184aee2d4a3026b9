//! Templates: their syntax, their sections and their functions. Nothing here does I/O.
//!
//! Always true: in a [`Template`], every name in an expression exists, and there is no cycle.

mod budget;
mod document;
pub(crate) mod error;
pub(crate) mod evaluator;
mod extensions;
pub(crate) mod functions;
pub(crate) mod missing;
pub(crate) mod parameters;
mod pattern;
mod references;
pub(crate) mod secrets;
pub(crate) mod source;
pub(crate) mod stack_outputs;

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use self::error::{Locate as _, Result, invalid};
use self::parameters::Parameter;
use self::references::{FOR_EACH, Reference, in_order, visit};

/// The limits of AWS.
const RESOURCES_MAX: usize = 500;
const ENTRIES_MAX: usize = 200;
const NAME_BYTES_MAX: usize = 255;

const NEEDS_EXTENSIONS: &str = "This needs Transform: AWS::LanguageExtensions in the template.";

const PSEUDO_PARAMETERS: [&str; 8] = [
    "AWS::AccountId",
    "AWS::NoValue",
    "AWS::NotificationARNs",
    "AWS::Partition",
    "AWS::Region",
    "AWS::StackId",
    "AWS::StackName",
    "AWS::URLSuffix",
];

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Template {
    pub(crate) description: Option<String>,
    pub(crate) metadata: Option<Value>,
    pub(crate) parameters: BTreeMap<String, Parameter>,
    mappings: Map<String, Value>,
    rules: BTreeMap<String, Rule>,
    conditions: Map<String, Value>,
    condition_order: Vec<String>,
    pub(crate) resources: BTreeMap<String, Definition>,
    /// The logical IDs of the resources that each resource needs.
    pub(crate) needs: BTreeMap<String, BTreeSet<String>>,
    /// The logical IDs, each after those that it needs.
    pub(crate) resource_order: Vec<String>,
    pub(crate) outputs: BTreeMap<String, OutputDefinition>,
    has_extensions: bool,
}

/// An entry of `Resources`.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Definition {
    #[serde(rename = "Type")]
    pub(crate) type_name: String,
    pub(crate) properties: Option<Value>,
    pub(crate) condition: Option<String>,
    depends_on: Option<Value>,
    pub(crate) deletion_policy: Option<Value>,
    pub(crate) update_replace_policy: Option<Value>,
    pub(crate) creation_policy: Option<Value>,
    pub(crate) update_policy: Option<Value>,
    metadata: Option<Value>,
    /// Custom resources can have this. It has no effect.
    version: Option<Value>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct OutputDefinition {
    pub(crate) value: Value,
    pub(crate) description: Option<String>,
    pub(crate) condition: Option<String>,
    pub(crate) export: Option<Export>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Export {
    pub(crate) name: Value,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    #[serde(rename = "RuleCondition")]
    condition: Option<Value>,
    assertions: Vec<Assertion>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Assertion {
    assert: Value,
    assert_description: Option<String>,
}

impl Template {
    #[cfg(test)]
    pub(crate) fn parse(text: &str) -> Result<Self> {
        source::Source::parse(text)?.outline()
    }

    /// Returns whether this is the template of `cdk bootstrap`, or a customized copy of it.
    pub(crate) fn is_cdk_bootstrap(&self) -> bool {
        self.parameters.contains_key("Qualifier") && self.outputs.contains_key("BootstrapVersion")
    }

    /// Reads only the named sections, and checks no names.
    fn with_sections(sections: &Map<String, Value>, names: &[&str]) -> Result<Self> {
        let mut template = Self::default();
        for (name, section) in sections.iter().filter(|(name, _)| names.contains(&name.as_str())) {
            template.read_section(name, section.clone()).at(name)?;
        }
        Ok(template)
    }

    /// Reads all sections, in which no loop may be left.
    fn check(sections: Map<String, Value>, has_extensions: bool) -> Result<Self> {
        let mut template = Self { has_extensions, ..Self::default() };
        for (name, section) in sections {
            template.read_section(&name, section).at(&name)?;
        }
        if template.resources.is_empty() {
            return Err(invalid("At least one Resources member must be defined."));
        }
        template.condition_order = template.order_conditions().at("Conditions")?;
        template.needs = template.find_needs()?;
        template.resource_order = in_order(&template.needs).map_err(|cycle| {
            invalid(format!("Circular dependency between resources: [{}]", cycle.join(", ")))
        })?;
        for (name, output) in &template.outputs {
            template.check_output(output).at_entry("Outputs", name)?;
        }
        for (name, rule) in &template.rules {
            let assertions = rule.assertions.iter().map(|assertion| &assertion.assert);
            for expression in rule.condition.iter().chain(assertions) {
                template.names_in(expression).at_entry("Rules", name)?;
            }
        }
        Ok(template)
    }

    fn read_section(&mut self, name: &str, section: Value) -> Result<()> {
        match name {
            "AWSTemplateFormatVersion" if section == "2010-09-09" => {}
            "AWSTemplateFormatVersion" => return Err(invalid("The only version is 2010-09-09.")),
            "Description" => self.description = typed(section)?,
            "Metadata" => self.metadata = Some(section),
            "Parameters" => self.parameters = entries(section, ENTRIES_MAX)?,
            "Mappings" => self.mappings = typed(section)?,
            "Rules" => self.rules = entries(section, ENTRIES_MAX)?,
            "Conditions" => self.conditions = typed(section)?,
            "Resources" => self.resources = entries(section, RESOURCES_MAX)?,
            "Outputs" => self.outputs = entries(section, ENTRIES_MAX)?,
            "Hooks" => return Err(invalid("This section isn't supported.")),
            _ => return Err(invalid("There is no such section.")),
        }
        Ok(())
    }

    fn order_conditions(&self) -> Result<Vec<String>> {
        let mut needs = BTreeMap::new();
        for (name, expression) in &self.conditions {
            needs.insert(name.clone(), self.names_in(expression).at(name)?.conditions);
        }
        in_order(&needs).map_err(|cycle| {
            invalid(format!("Circular dependency between conditions: [{}]", cycle.join(", ")))
        })
    }

    fn find_needs(&self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        let of_resource = |(name, definition): (&String, &Definition)| {
            Ok((name.clone(), self.needs_of(name, definition).at_entry("Resources", name)?))
        };
        self.resources.iter().map(of_resource).collect()
    }

    fn needs_of(&self, name: &str, definition: &Definition) -> Result<BTreeSet<String>> {
        if self.parameters.contains_key(name) {
            return Err(invalid("A parameter has the same name."));
        }
        self.check_condition(definition.condition.as_deref()).at("Condition")?;
        let mut needs = BTreeSet::new();
        if let Some(properties) = &definition.properties {
            needs = self.names_in(properties).at("Properties")?.resources;
        }
        for needed in definition.depends_on() {
            let name = needed.as_str().ok_or_else(|| invalid("Expected a name."));
            let name = name.and_then(|name| self.require(Reference::Resource(name)).map(|()| name));
            needs.insert(name.at("DependsOn")?.to_owned());
        }
        Ok(needs)
    }

    fn check_output(&self, output: &OutputDefinition) -> Result<()> {
        self.check_condition(output.condition.as_deref()).at("Condition")?;
        self.names_in(&output.value).at("Value")?;
        let Some(export) = &output.export else { return Ok(()) };
        if !self.names_in(&export.name).at("Export")?.resources.is_empty() {
            return Err(invalid("The name of an export can't depend on a resource."));
        }
        Ok(())
    }

    fn check_condition(&self, name: Option<&str>) -> Result<()> {
        name.map_or(Ok(()), |name| self.require(Reference::Condition(name)))
    }

    /// Returns the resources and conditions that an expression uses, if all its names exist.
    fn names_in(&self, expression: &Value) -> Result<Names> {
        let mut names = Names::default();
        visit(expression, &mut |reference| {
            match reference {
                Reference::Condition(name) => _ = names.conditions.insert(name.to_owned()),
                Reference::Extension => {}
                Reference::Value(name) | Reference::Resource(name) => {
                    names.resources.extend(self.resources.get(name).map(|_| name.to_owned()));
                }
            }
            self.require(reference)
        })?;
        Ok(names)
    }

    fn require(&self, reference: Reference<'_>) -> Result<()> {
        match reference {
            Reference::Extension if self.has_extensions => Ok(()),
            Reference::Extension => Err(invalid(NEEDS_EXTENSIONS)),
            Reference::Condition(name) if self.conditions.contains_key(name) => Ok(()),
            Reference::Condition(name) => Err(invalid(format!("Unresolved condition [{name}]"))),
            Reference::Value(name) if self.parameters.contains_key(name) => Ok(()),
            Reference::Value(name) if PSEUDO_PARAMETERS.contains(&name) => Ok(()),
            Reference::Value(name) | Reference::Resource(name) => {
                let unresolved = || invalid(format!("Unresolved resource dependencies [{name}]"));
                self.resources.get(name).map(drop).ok_or_else(unresolved)
            }
        }
    }
}

impl Definition {
    pub(crate) fn depends_on(&self) -> &[Value] {
        match &self.depends_on {
            Some(Value::Array(names)) => names,
            other => other.as_slice(),
        }
    }
}

#[derive(Default)]
struct Names {
    resources: BTreeSet<String>,
    conditions: BTreeSet<String>,
}

fn typed<T: DeserializeOwned>(value: Value) -> Result<T> {
    serde_json::from_value(value).map_err(|error| invalid(error.to_string()))
}

/// Reads a section whose keys are logical IDs.
fn entries<T: DeserializeOwned>(section: Value, count_max: usize) -> Result<BTreeMap<String, T>> {
    let entries: Map<String, Value> = typed(section)?;
    if entries.len() > count_max {
        return Err(invalid(format!("This section can have at most {count_max} entries.")));
    }
    let entry = |(name, value): (String, Value)| {
        let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let value = match value {
            _ if name.starts_with(FOR_EACH) => Err(invalid(NEEDS_EXTENSIONS)),
            _ if !is_valid => Err(invalid("A name must have 1 to 255 letters and digits.")),
            Value::Object(_) => typed(value),
            _ => Err(invalid("Expected a map.")),
        };
        Ok((name.clone(), value.at(name)?))
    };
    entries.into_iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_come_after_those_that_they_need() {
        let text = "Resources:
            A: {Type: T, Properties: {P: !Sub '${B.Arn}'}}
            B: {Type: T, DependsOn: [D]}
            C: {Type: T, Properties: {P: !Sub ['${A}', {A: x}]}}
            D: {Type: T, Properties: {P: !Ref C}}";
        assert_eq!(Template::parse(text).unwrap().resource_order, ["C", "D", "B", "A"]);
    }

    #[test]
    fn mistakes_are_refused_with_their_location() {
        for (rest, expected) in [
            ("Properties: {P: [!Ref X]}}}", "[/Resources/A/Properties/P/0/Ref] Unresolved"),
            ("Properties: {P: !Sub '${X.Arn}'}}}", "/P/Fn::Sub] Unresolved resource"),
            ("Properties: {P: !If [X, a, b]}}}", "/P/Fn::If] Unresolved condition [X]"),
            ("Properties: {P: !Join [a]}}}", "/P/Fn::Join] This function has the wrong"),
            ("Properties: {P: !Length []}}}", "/P/Fn::Length] This needs Transform: AWS::Lan"),
            ("Properties: {P: null}}}", "/Properties/P] 'null' values"),
            ("DependsOn: X}}", "[/Resources/A/DependsOn] Unresolved"),
            ("Propertis: {}}}", "[/Resources/A] unknown field `Propertis`"),
            (
                "DependsOn: B}, B: {Type: T, DependsOn: C}, C: {Type: T, DependsOn: B}}",
                "Circular dependency between resources: [B, C]",
            ),
            ("}}\nConditions: {C: !Not [!Condition C]}", "between conditions: [C]"),
            ("}}\nOutputs: {O: {Value: !GetAtt X.Y}}", "[/Outputs/O/Value/Fn::GetAtt] Unres"),
            (
                "}}\nTransform: AWS::Serverless-2016-10-31",
                "[/Transform] Meridian doesn't deploy SAM",
            ),
        ] {
            let error = Template::parse(&format!("Resources: {{A: {{Type: T, {rest}")).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
