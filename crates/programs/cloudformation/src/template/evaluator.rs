//! Evaluates the expressions of a template.
//!
//! A template is evaluated twice. While a deployment is planned, the values of new resources are
//! [`UNKNOWN`], and so is everything that is computed from them. While it runs, all are known,
//! except for those that are [`missing`].

use std::collections::BTreeMap;

use meridian_model::{AccountId, Partition, Region};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::template::budget::{Budget, VALUE_BYTES};
use crate::template::error::{Locate as _, Result, invalid};
use crate::template::functions::{self, flag, text, texts};
use crate::template::parameters::Arguments;
use crate::template::references::{Piece, as_call, attribute_of, pieces};
use crate::template::secrets::Secrets;
use crate::template::stack_outputs::{FindOutput, OutputName};
use crate::template::{Template, missing};

/// Stands for a value that isn't known yet, also inside a string. No template or parameter can
/// contain it.
pub(crate) const UNKNOWN: &str = "\0";
/// The name under which a resource's [`Values`] have the result of `Ref`.
pub(crate) const REF: &str = "Ref";

/// The results of `Ref` and `Fn::GetAtt` for one resource.
pub(crate) type Values = BTreeMap<&'static str, String>;
/// The values of exports, by name.
pub(crate) type Exports = BTreeMap<String, String>;

/// The identity of a stack.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) account: AccountId,
    pub(crate) region: Region,
    pub(crate) stack_name: String,
    pub(crate) stack_id: String,
}

impl Place {
    pub(crate) fn new(account: AccountId, region: Region, name: &str, unique_id: &str) -> Self {
        let mut place =
            Self { account, region, stack_name: name.to_owned(), stack_id: String::new() };
        place.stack_id = place.arn("cloudformation", &format!("stack/{name}/{unique_id}"));
        place
    }

    pub(crate) fn partition(&self) -> Partition {
        self.region.aws_partition()
    }

    /// Returns the ARN of a resource in the stack's account and Region.
    pub(crate) fn arn(&self, service: &str, resource: &str) -> String {
        let region = if service == "iam" { "" } else { self.region.as_str() };
        format!("arn:{}:{service}:{region}:{}:{resource}", self.partition(), self.account)
    }
}

/// Everything outside a template that its expressions can read.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub(crate) arguments: &'a Arguments,
    pub(crate) place: &'a Place,
    pub(crate) exports: &'a Exports,
    pub(crate) find_output: FindOutput<'a>,
    /// Receives what functions make of hidden values.
    pub(crate) secrets: &'a Secrets,
}

/// The values of a resource that later expressions can use.
enum Defined {
    Created(Values),
    /// Holds the few values that follow from the template alone.
    Skipped(Values),
}

pub(crate) struct Evaluator<'a> {
    template: &'a Template,
    inputs: Inputs<'a>,
    /// The exports that have been used.
    pub(crate) imports: Exports,
    /// The outputs of other stacks that have been used.
    pub(crate) stack_outputs: BTreeMap<OutputName, String>,
    /// Each is a flag, or the missing value on which it depends.
    conditions: BTreeMap<&'a str, Value>,
    resources: BTreeMap<String, Defined>,
    /// Grows whenever an expression reads a `NoEcho` parameter.
    secret_reads: usize,
    budget: Budget,
}

impl<'a> Evaluator<'a> {
    /// Evaluates the conditions, and checks the rules.
    pub(crate) fn new(template: &'a Template, inputs: Inputs<'a>) -> Result<Self> {
        let mut evaluator = Self {
            template,
            inputs,
            imports: Exports::new(),
            stack_outputs: BTreeMap::new(),
            conditions: BTreeMap::new(),
            resources: BTreeMap::new(),
            secret_reads: 0,
            budget: Budget::new(),
        };
        for name in &template.condition_order {
            let holds = evaluator.flag(&template.conditions[name]).at_entry("Conditions", name)?;
            evaluator.conditions.insert(name, holds);
        }
        for (name, rule) in &template.rules {
            evaluator.check_rule(rule).at_entry("Rules", name)?;
        }
        Ok(evaluator)
    }

    pub(crate) const fn place(&self) -> &'a Place {
        self.inputs.place
    }

    /// Makes the values of a resource available to later expressions; `None` for a skipped one.
    pub(crate) fn define(&mut self, logical_id: &str, values: Option<Values>) {
        let defined = match values {
            Some(values) => Defined::Created(values),
            None => Defined::Skipped(self.values_of_bucket(logical_id).unwrap_or_default()),
        };
        self.resources.insert(logical_id.to_owned(), defined);
    }

    /// A bucket's ARN follows from its name. The CDK's roles need that of its asset bucket, and key
    /// policies use it in encryption contexts.
    fn values_of_bucket(&mut self, logical_id: &str) -> Option<Values> {
        let definition = &self.template.resources[logical_id];
        if definition.type_name != "AWS::S3::Bucket" {
            return None;
        }
        let name = self.text(definition.properties.as_ref()?.get("BucketName")?).ok()?;
        let place = self.inputs.place;
        Some(Values::from([
            ("Arn", format!("arn:{}:s3:::{name}", place.partition())),
            ("RegionalDomainName", format!("{name}.s3.{}.{}", place.region, url_suffix(place))),
            (REF, name),
        ]))
    }

    /// Returns whether a resource or output with this `Condition` is part of the stack.
    pub(crate) fn includes(&self, condition: Option<&str>) -> Result<bool> {
        let Some(holds) = condition.and_then(|name| self.conditions.get(name)) else {
            return Ok(true);
        };
        missing::require_none(holds).at("Condition")?;
        Ok(*holds == true)
    }

    pub(crate) fn text(&mut self, expression: &Value) -> Result<String> {
        text(&self.evaluate(expression)?)
    }

    /// Evaluates something that becomes part of a name, which messages and other stacks' owners
    /// see.
    pub(super) fn evaluate_name(&mut self, expression: &Value) -> Result<Value> {
        let reads_before = self.secret_reads;
        let value = self.evaluate(expression)?;
        if self.secret_reads > reads_before {
            return Err(invalid("This can't depend on a NoEcho parameter."));
        }
        if is_unknown(&value) {
            return Err(invalid("This can't depend on a resource."));
        }
        Ok(value)
    }

    /// Returns the value of an expression. `AWS::NoValue` is `null`, which collections leave out.
    pub(crate) fn evaluate(&mut self, expression: &Value) -> Result<Value> {
        match (as_call(expression), expression) {
            (Some((name, argument)), _) => self.call(name, argument).at(name),
            (None, Value::Array(items)) => {
                let mut values = self.evaluate_each(items)?;
                values.retain(|value| !value.is_null());
                Ok(values.into())
            }
            (None, Value::Object(fields)) => {
                let mut values = Map::new();
                for (key, field) in fields {
                    let value = self.evaluate(field).at(key)?;
                    values.extend((!value.is_null()).then(|| (key.clone(), value)));
                }
                Ok(values.into())
            }
            (None, scalar) => self.budget.copy(scalar),
        }
    }

    fn evaluate_each(&mut self, items: &[Value]) -> Result<Vec<Value>> {
        items.iter().enumerate().map(|(index, item)| self.evaluate(item).at(index)).collect()
    }

    /// Returns a flag, or the missing value on which it depends.
    fn flag(&mut self, expression: &Value) -> Result<Value> {
        let value = self.evaluate(expression)?;
        if missing::find(&value).is_some() { Ok(value) } else { flag(&value).map(Value::from) }
    }

    /// A rule that needs a missing value is about resources that Meridian doesn't have, and passes.
    fn check_rule(&mut self, rule: &super::Rule) -> Result<()> {
        if let Some(condition) = &rule.condition
            && self.flag(condition)? != true
        {
            return Ok(());
        }
        for assertion in &rule.assertions {
            if self.flag(&assertion.assert)? == false {
                let description = assertion.assert_description.as_deref();
                return Err(invalid(description.unwrap_or("An assertion has failed.")));
            }
        }
        Ok(())
    }

    fn call(&mut self, name: &str, argument: &Value) -> Result<Value> {
        match name {
            "Ref" => self.reference(&text(argument)?),
            "Condition" => Ok(self.condition(argument)?.clone()),
            "Fn::Sub" => self.substitute(argument),
            "Fn::If" => match self.condition(&argument[0])? {
                Value::Bool(true) => self.evaluate(&argument[1]).at(1),
                Value::Bool(false) => self.evaluate(&argument[2]).at(2),
                undecided => Ok(undecided.clone()),
            },
            "Fn::GetAtt" => {
                let (resource, attribute) = attribute_of(argument)?;
                let attribute = self.text(&attribute)?;
                self.resource_value(resource, Some(&attribute))
            }
            "Fn::GetStackOutput" => self.stack_output(argument),
            // These ask EC2, or run a macro.
            "Fn::RefAll" | "Fn::ValueOf" | "Fn::ValueOfAll" | "Fn::Transform" => {
                Ok(missing::value_of(name).into())
            }
            _ => self.call_with_values(name, argument),
        }
    }

    /// Calls a function that needs only the value of its argument.
    fn call_with_values(&mut self, name: &str, argument: &Value) -> Result<Value> {
        let reads_before = self.secret_reads;
        let takes_one_value = matches!(name, "Fn::Length" | "Fn::ToJsonString");
        let argument = match argument {
            Value::Array(items) if !takes_one_value => self.evaluate_each(items)?.into(),
            other => self.evaluate(other)?,
        };
        let inspected = functions::inspected(name, &argument);
        if let Some(text) = inspected.iter().copied().find_map(missing::find) {
            return Ok(missing::derived_from(text).into());
        }
        let result = match name {
            "Fn::ImportValue" => self.import(&text(&argument)?)?,
            _ if inspected.into_iter().any(is_unknown) => UNKNOWN.into(),
            "Fn::FindInMap" => self.find_in_map(&argument)?,
            "Fn::GetAZs" => {
                let region = Some(text(&argument)?).filter(|region| !region.is_empty());
                let region = region.unwrap_or_else(|| self.inputs.place.region.to_string());
                self.budget.copy(&json!(["a", "b", "c"].map(|zone| format!("{region}{zone}"))))?
            }
            _ => functions::apply(name, &argument, &mut self.budget)?,
        };
        // A secret can't be recognized in the results of these functions.
        let disguises = matches!(name, "Fn::Base64" | "Fn::Cidr" | "Fn::Split");
        if disguises && self.secret_reads > reads_before {
            self.inputs.secrets.add(&result);
        }
        Ok(result)
    }

    fn condition(&self, name: &Value) -> Result<&Value> {
        let name = text(name)?;
        let found = self.conditions.get(name.as_str());
        found.ok_or_else(|| invalid(format!("Unresolved condition [{name}]")))
    }

    fn reference(&mut self, name: &str) -> Result<Value> {
        let place = self.inputs.place;
        let value = match name {
            "AWS::AccountId" => place.account.to_string().into(),
            "AWS::NoValue" => Value::Null,
            "AWS::NotificationARNs" => json!([]),
            "AWS::Partition" => place.partition().to_string().into(),
            "AWS::Region" => place.region.as_str().into(),
            "AWS::StackId" => place.stack_id.as_str().into(),
            "AWS::StackName" => place.stack_name.as_str().into(),
            "AWS::URLSuffix" => url_suffix(place).into(),
            _ => match self.inputs.arguments.get(name) {
                Some(argument) if argument.is_skipped => missing::value_of(name).into(),
                Some(argument) => {
                    self.secret_reads += usize::from(argument.is_hidden);
                    argument.to_value()
                }
                None => return self.resource_value(name, None),
            },
        };
        self.budget.copy(&value)
    }

    fn resource_value(&mut self, resource: &str, attribute: Option<&str>) -> Result<Value> {
        let key = attribute.unwrap_or(REF);
        let value = match self.resources.get(resource) {
            Some(Defined::Created(values)) => {
                let value = values.get(key).filter(|_| attribute != Some(REF));
                value.ok_or_else(|| invalid(format!("{resource} has no attribute {key}.")))?.clone()
            }
            Some(Defined::Skipped(values)) => match values.get(key) {
                Some(value) => value.clone(),
                None if is_about_itself(&self.template.resources[resource].type_name, key) => {
                    missing::name_of(resource)
                }
                None => missing::value_of(resource),
            },
            None => return Err(invalid(format!("Unresolved resource dependencies [{resource}]"))),
        };
        self.budget.copy(&value.into())
    }

    fn substitute(&mut self, argument: &Value) -> Result<Value> {
        let mut variables = BTreeMap::new();
        for (name, expression) in argument[1].as_object().into_iter().flatten() {
            variables.insert(name.as_str(), self.evaluate(expression).at(name)?);
        }
        let mut result = String::new();
        for piece in pieces(argument)? {
            let value = match piece {
                Piece::Text(text) => text.into(),
                Piece::Variable(name) => match (variables.get(name), name.split_once('.')) {
                    (Some(value), _) => self.budget.copy(value)?,
                    (None, Some((id, name))) => self.resource_value(id, Some(name))?,
                    (None, None) => self.reference(name)?,
                },
            };
            result.push_str(&text(&value)?);
        }
        self.budget.charge(VALUE_BYTES + result.len())?;
        Ok(result.into())
    }

    fn find_in_map(&mut self, argument: &Value) -> Result<Value> {
        let keys = texts(&json!([argument[0], argument[1], argument[2]]))?;
        let map = self.template.mappings.get(&keys[0]);
        let found = map.and_then(|map| map.get(&keys[1])?.get(&keys[2]));
        let default = argument.get(3).map(|options| &options["DefaultValue"]);
        let absent = || invalid(format!("Unable to get mapping for {}", keys.join("::")));
        self.budget.copy(found.or(default).ok_or_else(absent)?)
    }

    fn import(&mut self, name: &str) -> Result<Value> {
        if name.contains(UNKNOWN) {
            return Err(invalid("The name of an import can't depend on a resource."));
        }
        let value = self.inputs.exports.get(name);
        let value = value.ok_or_else(|| invalid(format!("No export named {name} found.")))?;
        self.imports.insert(name.to_owned(), value.clone());
        self.budget.copy(&value.as_str().into())
    }

    fn stack_output(&mut self, argument: &Value) -> Result<Value> {
        let argument = self.evaluate_name(argument)?;
        if let Some(text) = missing::find(&argument) {
            return Ok(text.into());
        }
        let name = OutputName::read(argument, self.inputs.place)?;
        let value = (self.inputs.find_output)(&name)?;
        self.stack_outputs.insert(name, value.clone());
        self.budget.copy(&value.into())
    }
}

fn url_suffix(place: &Place) -> &'static str {
    if place.partition() == Partition::AwsCn { "amazonaws.com.cn" } else { "amazonaws.com" }
}

/// Returns whether a value of a resource surely names that resource or a part of it. Custom
/// resources, nested stacks and parameters can return anything, and some types name their key.
fn is_about_itself(type_name: &str, attribute: &str) -> bool {
    const RETURN_ANYTHING: [&str; 3] =
        ["AWS::CloudFormation::", "AWS::SSM::", "AWS::ServiceCatalog::"];
    type_name.starts_with("AWS::")
        && !RETURN_ANYTHING.iter().any(|service| type_name.starts_with(service))
        && !["Key", "Role", "Topic"]
            .iter()
            .any(|noun| attribute.contains(noun) && !type_name.ends_with(noun))
}

/// Returns whether any part of a value is [`UNKNOWN`].
pub(crate) fn is_unknown(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains(UNKNOWN),
        Value::Array(items) => items.iter().any(is_unknown),
        Value::Object(fields) => fields.values().any(is_unknown),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests;
