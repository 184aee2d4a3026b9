//! Decides what a deployment leaves out, if the cluster skips what Meridian doesn't have. No I/O.
//!
//! As little as possible is left out: a part of a resource if it is useful without it, or else the
//! resource. The same rules apply while a deployment is planned and while it runs.
//!
//! Always true: a key is never skipped, nothing that exists is deleted, the template's policies
//! allow no more than on AWS, and everything that is left out is listed.

mod policies;

use meridian_model::PolicyArn;
use meridian_policy::managed;
use serde_json::{Value, json};

use crate::resources::schema::{Properties, Property, Shape};
use crate::resources::{ResourceType, Tags};
use crate::stacks::deployment::Proposal;
use crate::stacks::resource::{Existence, Resource};
use crate::template::error::{Locate as _, Result, TemplateError, invalid};
use crate::template::evaluator::{Evaluator, Place};
use crate::template::{Definition, missing};

pub(crate) const ADVICE: &str =
    "To deploy the rest, start Meridian with --skip-unsupported-resources.";

/// Parts of the ARNs of the AWS managed policies that deny actions of Meridian's services (AWS
/// Managed Policy Reference, January 2027).
const DENYING_POLICIES: [&str; 9] = [
    "/aws-service-role/",
    "/root-task/",
    "AllowList",
    "Boundary",
    "CloudWatchOmni",
    "Deny",
    "Quarantine",
    "QuickSetupManagedInstanceProfile",
    "UserRestricted",
];
const TAG_CONDITION_KEYS: [&str; 3] = ["aws:resourcetag", "iam:resourcetag", "aws:principaltag"];

/// What a template asks for with one resource.
pub(crate) enum Wanted {
    Properties {
        kind: &'static ResourceType,
        properties: Properties,
        /// The paths of the parts that are left out.
        omitted: Vec<String>,
    },
    /// Holds the reason, for the resource's event.
    Skipped(String),
}

/// The settings of a deployment that bear on each resource.
#[derive(Clone, Copy)]
pub(crate) struct Reading<'a> {
    stack_tags: &'a Tags,
    pub(crate) skips_unsupported: bool,
    /// True if a policy in the template may have a condition on tags.
    tests_tags: bool,
    /// True if a policy in the template may have a condition on aliases.
    tests_aliases: bool,
}

impl<'a> Reading<'a> {
    pub(crate) fn new(proposal: &'a Proposal, skips_unsupported: bool) -> Self {
        // A condition key can come from any section of the template, or from a parameter.
        let mut text = proposal.body.clone();
        text.extend(proposal.arguments.values().map(|argument| argument.value.as_str()));
        text.make_ascii_lowercase();
        Self {
            stack_tags: &proposal.tags,
            skips_unsupported,
            tests_tags: TAG_CONDITION_KEYS.iter().any(|key| text.contains(key)),
            tests_aliases: text.contains("kms:resourcealiases"),
        }
    }

    /// Evaluates and checks a resource. `existing` is the one that has its logical ID so far.
    pub(crate) fn wanted(
        self,
        definition: &Definition,
        existing: Option<&Resource>,
        evaluator: &mut Evaluator<'_>,
    ) -> Result<Wanted> {
        let Some(kind) = ResourceType::find(&definition.type_name) else {
            return skip_unsupported_type(definition, evaluator);
        };
        if definition.creation_policy.is_some() || definition.update_policy.is_some() {
            return Err(invalid("CreationPolicy and UpdatePolicy aren't supported."));
        }
        let given = match &definition.properties {
            Some(properties) => evaluator.evaluate(properties).at("Properties")?,
            None => json!({}),
        };
        let read = self.read(kind, given.clone(), evaluator.place()).at("Properties");
        let (properties, omitted) =
            match evaluator.includes(definition.condition.as_deref()).and(read) {
                Ok(read) => read,
                Err(error) if self.skips_unsupported && error.is_unsupported() => {
                    return self.skip_whole(kind, &given, existing, error);
                }
                Err(error) => return Err(error),
            };
        // Otherwise every update would send the request that a service has refused before.
        if let Some(refused) = existing.filter(|resource| resource.existence == Existence::Skipped)
            && self.skips_unsupported
            && !properties.is_empty()
            && refused.properties == properties
        {
            return Ok(Wanted::Skipped(refused.reason.clone().unwrap_or_default()));
        }
        Ok(Wanted::Properties { kind, properties, omitted })
    }

    fn read(
        self,
        kind: &ResourceType,
        mut given: Value,
        place: &Place,
    ) -> Result<(Properties, Vec<String>)> {
        let mut omitted = Vec::new();
        if self.skips_unsupported {
            omitted = trim(kind.properties, &mut given, place)?;
        }
        if self.tests_tags
            && let Some(tag) = omitted.iter().find(|path| path.starts_with("Tags"))
        {
            let message = "This tag needs a value that Meridian doesn't have. Skipping it could \
                           turn off a Deny, because the template has a condition on tags.";
            return Err(invalid(message)).at(tag);
        }
        Ok((kind.read(&given, self.stack_tags)?, omitted))
    }

    /// Skips a resource because of `error`, unless the stack would no longer be a fair test.
    fn skip_whole(
        self,
        kind: &ResourceType,
        given: &Value,
        existing: Option<&Resource>,
        error: TemplateError,
    ) -> Result<Wanted> {
        if matches!(kind.name, "AWS::KMS::Key" | "AWS::KMS::ReplicaKey") {
            return Err(error.with_note("A key is never skipped."));
        }
        if existing.is_some_and(|resource| resource.existence != Existence::Skipped) {
            return Err(error.with_note("Skipping the resource would delete it."));
        }
        if kind.name == "AWS::KMS::Alias" && self.tests_aliases {
            let note = "Skipping it could turn off a Deny, because the template has a condition on \
                    aliases.";
            return Err(error.with_note(note));
        }
        // A group may have a Deny for its members.
        let may_restrict =
            kind.name == "AWS::IAM::UserToGroupAddition" || policies::may_deny(given);
        if may_restrict && !applies_only_to_skipped(kind, given) {
            return Err(error.with_note("Skipping the resource could drop a Deny."));
        }
        Ok(skipped(&error.reason()))
    }
}

fn skip_unsupported_type(definition: &Definition, evaluator: &mut Evaluator<'_>) -> Result<Wanted> {
    let skip = skipped("Meridian doesn't support this resource type.");
    let Some(properties) = &definition.properties else { return Ok(skip) };
    // Only these types have policies that apply to Meridian's services.
    let (policy, note) = match definition.type_name.as_str() {
        "AWS::Organizations::Policy" => {
            let given = evaluator.evaluate(properties).at("Properties")?;
            (given["Content"].clone(), " Attach it with `meridian account attach-policy` instead.")
        }
        "AWS::Events::EventBusPolicy" => {
            let given = evaluator.evaluate(properties).at("Properties")?;
            let bus = given["EventBusName"].as_str().unwrap_or("default");
            let is_any_bus = missing::is_in(bus) && !missing::names_skipped_resource(bus);
            let is_for_default_bus = is_any_bus || bus.rsplit('/').next() == Some("default");
            match given.get("Statement") {
                Some(statement) if is_for_default_bus => (json!({"Statement": statement}), ""),
                Some(_) | None => return Ok(skip),
            }
        }
        _ => return Ok(skip),
    };
    if policies::may_deny_own_service(&policy) {
        return Err(invalid(format!("Skipping this policy could drop a Deny.{note}")));
    }
    Ok(skip)
}

fn skipped(reason: &str) -> Wanted {
    Wanted::Skipped(format!("Skipped: {reason}"))
}

/// Returns whether a new resource may be skipped once its service has refused it. The monitoring
/// services have only what keys need, and only they know which settings that includes.
pub(crate) fn may_skip_refused(kind: &ResourceType, properties: &Properties) -> bool {
    let is_about_access =
        ["AWS::KMS::", "AWS::IAM::"].iter().any(|start| kind.name.starts_with(start));
    !is_about_access && !policies::may_deny(&properties.clone().into())
}

fn applies_only_to_skipped(kind: &ResourceType, given: &Value) -> bool {
    let holders: Vec<&Value> =
        kind.holders.iter().filter_map(|name| given.get(name)).flat_map(one_or_many).collect();
    !holders.is_empty()
        && holders.iter().all(|name| name.as_str().is_some_and(missing::names_skipped_resource))
}

/// Takes the parts that Meridian can't have out of evaluated properties. Returns their paths.
fn trim(schema: &[Property], given: &mut Value, place: &Place) -> Result<Vec<String>> {
    let mut omitted = Vec::new();
    let Value::Object(fields) = given else { return Ok(omitted) };
    for Property { name, shape, is_dispensable, .. } in schema {
        let Some(value) = fields.get_mut(*name) else { continue };
        let mut parts = Vec::new();
        match (*shape, value) {
            (Shape::Policy, policy) => parts = policies::trim(policy, place).at(name)?,
            (Shape::List(_), Value::Array(arns)) if *name == "ManagedPolicyArns" => {
                let mut unknown = arns.iter().filter(|arn| is_unknown_aws_policy(arn));
                if let Some(arn) =
                    unknown.find(|arn| arn.as_str().is_some_and(names_denying_policy))
                {
                    let message = format!("Meridian lacks {arn}. Skipping it could drop a Deny.");
                    return Err(invalid(message)).at(name);
                }
                parts = remove_items(arns, is_unknown_aws_policy);
            }
            (Shape::List(item), Value::Array(items)) if *is_dispensable => {
                parts = remove_items(items, |value| is_unsupported(*item, value));
            }
            (Shape::List(Shape::Object(schema)), Value::Array(items)) => {
                for (index, item) in items.iter_mut().enumerate() {
                    let inner = trim(schema, item, place).at(index).at(name)?;
                    parts.extend(inner.iter().map(|path| format!("{index}/{path}")));
                }
            }
            (shape, value) if *is_dispensable && is_unsupported(shape, value) => {
                fields.remove(*name);
                omitted.push((*name).to_owned());
            }
            (_, _) => {}
        }
        omitted.extend(parts.iter().map(|path| format!("{name}/{path}")));
    }
    Ok(omitted)
}

fn is_unsupported(shape: Shape, value: &Value) -> bool {
    shape.read(value).is_err_and(|error| error.is_unsupported())
}

/// Returns whether this is one of AWS's own policies for another service.
fn is_unknown_aws_policy(arn: &Value) -> bool {
    let arn = arn.as_str().and_then(|arn| arn.parse::<PolicyArn>().ok());
    arn.is_some_and(|arn| arn.owner().is_none() && managed::document_of(&arn).is_none())
}

/// Returns whether a text names an AWS managed policy with a Deny that could matter.
pub(crate) fn names_denying_policy(text: &str) -> bool {
    DENYING_POLICIES.iter().any(|part| text.contains(part))
}

/// Returns the indexes that the removed items had.
fn remove_items(items: &mut Vec<Value>, is_removed: impl Fn(&Value) -> bool) -> Vec<String> {
    let removed = items.iter().enumerate().filter(|(_, item)| is_removed(item));
    let indexes = removed.map(|(index, _)| index.to_string()).collect();
    items.retain(|item| !is_removed(item));
    indexes
}

fn one_or_many(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Everything that a deployment has left out.
#[derive(Default)]
pub(crate) struct Omissions {
    pub(crate) resources: Vec<String>,
    pub(crate) parts: Vec<String>,
    pub(crate) outputs: Vec<String>,
}

impl Omissions {
    /// Returns the text for the stack's status reason.
    pub(crate) fn notice(self) -> Option<String> {
        let mut sentences = Vec::new();
        for (kind, mut names) in
            [("resources", self.resources), ("parts", self.parts), ("outputs", self.outputs)]
        {
            names.sort();
            if !names.is_empty() {
                sentences.push(format!("Skipped {kind}: [{}].", names.join(", ")));
            }
        }
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}
