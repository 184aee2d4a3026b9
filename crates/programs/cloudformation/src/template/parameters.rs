//! The parameters of a template, and the constraints on their values.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::template::functions::scalar_text;
use crate::template::pattern::{self, MATCHING_STEPS_MAX};

/// The version of the CDK's bootstrap stack that Meridian claims to have.
pub(crate) const BOOTSTRAP_VERSION: &str = "30";
/// Shown in place of a value with `NoEcho`.
pub(crate) const HIDDEN: &str = "****";
/// The limit of AWS.
const VALUE_BYTES_MAX: usize = 4_096;

/// An entry of `Parameters`. Templates write numbers and flags with or without quotes.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Parameter {
    #[serde(rename = "Type")]
    pub(crate) type_name: String,
    pub(crate) description: Option<String>,
    default: Option<Scalar>,
    no_echo: Option<Scalar>,
    allowed_values: Option<BTreeSet<Scalar>>,
    allowed_pattern: Option<Scalar>,
    constraint_description: Option<String>,
    min_length: Option<Scalar>,
    max_length: Option<Scalar>,
    min_value: Option<Scalar>,
    max_value: Option<Scalar>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "Value")]
struct Scalar(String);

impl TryFrom<Value> for Scalar {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        scalar_text(&value).map(Self).ok_or("expected a string or a number")
    }
}

/// The value of a parameter in one deployment.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Argument {
    pub(crate) value: String,
    /// The content of the SSM parameter that `value` names.
    pub(crate) resolved: Option<String>,
    /// True if `value` names an SSM parameter that Meridian doesn't have.
    pub(super) is_skipped: bool,
    pub(crate) is_hidden: bool,
    is_list: bool,
}

pub(crate) type Arguments = BTreeMap<String, Argument>;

/// The reasons why values don't fit a template. No message contains a value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ParameterError {
    #[error("Parameters: [{}] do not exist in the template", .0.join(", "))]
    Unknown(Vec<String>),
    #[error("Parameters: [{}] must have values", .0.join(", "))]
    Missing(Vec<String>),
    #[error("Parameter '{name}' {violation}")]
    Invalid { name: String, violation: String },
}

/// Returns whether `name` is the SSM parameter that has the version of the CDK's bootstrap stack.
pub(crate) fn is_bootstrap_parameter(name: &str) -> bool {
    name.strip_prefix("/cdk-bootstrap/").is_some_and(|rest| rest.ends_with("/version"))
}

/// Combines the `given` values with the defaults, and checks them.
pub(crate) fn bind(
    parameters: &BTreeMap<String, Parameter>,
    given: &BTreeMap<String, String>,
) -> Result<Arguments, ParameterError> {
    let unknown: Vec<_> =
        given.keys().filter(|it| !parameters.contains_key(*it)).cloned().collect();
    if !unknown.is_empty() {
        return Err(ParameterError::Unknown(unknown));
    }
    let (mut arguments, mut missing) = (Arguments::new(), Vec::new());
    let mut steps_left = MATCHING_STEPS_MAX;
    for (name, parameter) in parameters {
        let Some(value) = given.get(name).map(String::as_str).or(parameter.default()) else {
            missing.push(name.clone());
            continue;
        };
        let argument = parameter.bind(value, &mut steps_left);
        let invalid = |violation| ParameterError::Invalid { name: name.clone(), violation };
        arguments.insert(name.clone(), argument.map_err(invalid)?);
    }
    if missing.is_empty() { Ok(arguments) } else { Err(ParameterError::Missing(missing)) }
}

impl Argument {
    pub(super) fn items(&self) -> Vec<&str> {
        if self.is_list {
            self.value.split(',').map(str::trim).collect()
        } else {
            vec![&self.value]
        }
    }

    /// Returns the result of `Ref`.
    pub(super) fn to_value(&self) -> Value {
        match &self.resolved {
            Some(resolved) => resolved.as_str().into(),
            None if self.is_list => self.items().into(),
            None => self.value.as_str().into(),
        }
    }
}

impl Parameter {
    pub(crate) fn default(&self) -> Option<&str> {
        self.default.as_ref().map(|default| default.0.as_str())
    }

    pub(crate) fn is_hidden(&self) -> bool {
        self.no_echo.as_ref().is_some_and(|flag| !flag.0.eq_ignore_ascii_case("false"))
    }

    fn bind(&self, value: &str, steps_left: &mut usize) -> Result<Argument, String> {
        let type_name = self.type_name.as_str();
        let item_type = type_name.strip_prefix("List<").and_then(|it| it.strip_suffix('>'));
        let is_list = item_type.is_some() || type_name == "CommaDelimitedList";
        let item_type = item_type.unwrap_or(type_name);
        let is_from_ssm = item_type.starts_with("AWS::SSM::Parameter::Value<");
        let resolved = match item_type {
            "String" | "Number" | "CommaDelimitedList" => None,
            "AWS::SSM::Parameter::Value<String>" if is_bootstrap_parameter(value) => {
                Some(BOOTSTRAP_VERSION.to_owned())
            }
            // These are names of SSM parameters, or IDs of resources such as subnets.
            _ if item_type.starts_with("AWS::") => None,
            _ => return Err(format!("has the type {type_name:.100}, which isn't supported")),
        };
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("must have at most {VALUE_BYTES_MAX} bytes"));
        }
        let is_skipped = is_from_ssm && resolved.is_none();
        let argument = Argument {
            value: value.to_owned(),
            resolved,
            is_skipped,
            is_hidden: self.is_hidden(),
            is_list,
        };
        let items = argument.items();
        let mut checked = items.iter().try_for_each(|item| self.check(item, item_type == "Number"));
        if let Some(Scalar(allowed)) = &self.allowed_pattern
            && !pattern::matches_all(allowed, &items, steps_left).map_err(|it| it.to_string())?
        {
            checked = checked.and(Err(format!("must match pattern {allowed}")));
        }
        checked.map_err(|violation| {
            let described = self.constraint_description.as_ref();
            described.map_or(violation, |text| format!("failed to satisfy constraint: {text:.500}"))
        })?;
        Ok(argument)
    }

    fn check(&self, item: &str, is_number: bool) -> Result<(), String> {
        if self.allowed_values.as_ref().is_some_and(|all| !all.contains(&Scalar(item.to_owned()))) {
            return Err("must be one of AllowedValues".to_owned());
        }
        let (measure, least, most, unit) = if is_number {
            let number = item.parse().ok().filter(|number: &f64| number.is_finite());
            (number.ok_or("must be a number.")?, &self.min_value, &self.max_value, "")
        } else {
            let length = u32::try_from(item.chars().count()).unwrap_or(u32::MAX);
            (length.into(), &self.min_length, &self.max_length, " characters long")
        };
        let bound = |bound: &Option<Scalar>| {
            let number = bound.as_ref().map(|it| it.0.parse::<f64>()).transpose();
            number.map_err(|_| "has a minimum or maximum that isn't a number")
        };
        match (bound(least)?, bound(most)?) {
            (Some(least), _) if measure < least => Err(format!("must be at least {least}{unit}")),
            (_, Some(most)) if measure > most => Err(format!("must be at most {most}{unit}")),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::template::Template;

    fn bind_one(definition: &str, value: &str) -> Result<Arguments, ParameterError> {
        let text = format!("Parameters: {{P: {{{definition}}}}}\nResources: {{A: {{Type: T}}}}");
        let given = BTreeMap::from([("P".to_owned(), value.to_owned())]);
        bind(&Template::parse(&text).unwrap().parameters, &given)
    }

    #[test]
    fn each_constraint_accepts_and_refuses() {
        for (definition, good, bad) in [
            ("Type: Number", "1.5", "NaN"),
            ("Type: Number, MinValue: 7, MaxValue: '30'", "7", "31"),
            ("Type: List<Number>, MinValue: 7", "7, 8", "7,6"),
            ("Type: String, MinLength: 2, MaxLength: 2", "éé", "abc"),
            ("Type: String, AllowedValues: [true, 1]", "true", "2"),
            (r"Type: String, AllowedPattern: 'a|\d{2}'", "12", "a12"),
            ("Type: 'AWS::EC2::VPC::Id', AllowedPattern: 'vpc-(?!0).+'", "vpc-1", "vpc-0"),
        ] {
            assert!(bind_one(definition, good).is_ok(), "{definition}");
            assert!(bind_one(definition, bad).is_err(), "{definition}");
        }
    }

    #[test]
    fn a_constraint_description_does_not_hide_why_a_pattern_is_refused() {
        let definition = "Type: String, AllowedPattern: '(?!b', ConstraintDescription: no b";
        assert!(bind_one(definition, "a").err().unwrap().to_string().contains("is invalid"));
    }

    #[test]
    fn parsing_counts_towards_the_limit() {
        let definition =
            format!("{{Type: String, Default: '', AllowedPattern: '{}'}}", r"\pL{0}".repeat(110));
        let text = format!(
            "Parameters: {{A: {definition}, B: {definition}}}\nResources: {{R: {{Type: T}}}}"
        );
        let error = bind(&Template::parse(&text).unwrap().parameters, &BTreeMap::new()).err();
        assert!(matches!(error, Some(ParameterError::Invalid { name, .. }) if name == "B"));
    }
}
