//! Checks a template against a stack, and works out what deploying it would change. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Timestamp;
use serde_json::Value;

use crate::resources::schema::{Mutability, Properties};
use crate::resources::subject::Subject;
use crate::resources::{ResourceType, Tags};
use crate::skipping::{ADVICE, Reading, Wanted};
use crate::stacks::Stack;
use crate::stacks::deployment::{
    DeletionPolicy, Deployment, Effect, Output, Planned, PropertyChange, Proposal, ResourceChange,
};
use crate::stacks::resource::{Action, Resource};
use crate::template::error::{Locate as _, Result, invalid, unsupported};
use crate::template::evaluator::{Evaluator, Exports, Inputs, Place, is_unknown};
use crate::template::parameters::bind;
use crate::template::secrets::Secrets;
use crate::template::source::Source;
use crate::template::stack_outputs::FindOutput;
use crate::template::{Definition, OutputDefinition, Template, missing};

pub(crate) struct Plan {
    pub(crate) deployment: Deployment,
    pub(crate) changes: Vec<ResourceChange>,
    /// The capability that the caller has to acknowledge.
    pub(crate) capability: Option<&'static str>,
}

/// The surroundings of a deployment.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) stack: &'a Stack,
    pub(crate) exports: &'a Exports,
    pub(crate) find_output: FindOutput<'a>,
    pub(crate) skips_unsupported: bool,
}

/// Plans a deployment. An error is the message for the client, and has no secret.
pub(crate) fn plan(
    source: &Source,
    proposal: &Proposal,
    target: Target<'_>,
) -> std::result::Result<Plan, String> {
    let Target { stack, exports, find_output, skips_unsupported } = target;
    let arguments = &proposal.arguments;
    let secrets = &Secrets::new(arguments, &BTreeSet::new());
    let inputs = Inputs { arguments, place: &stack.place, exports, find_output, secrets };
    let planned = source.expand(inputs).and_then(|template| {
        // Meridian stands in for the bucket and the SSM parameter that `cdk bootstrap` asks for.
        let skips = skips_unsupported || template.is_cdk_bootstrap();
        match plan_template(&template, proposal, stack, inputs, skips) {
            Err(error) if error.is_unsupported() && !skips => {
                // The advice is given only if it would help. If not, the other error is the cause.
                plan_template(&template, proposal, stack, inputs, true)?;
                Err(error.with_note(ADVICE))
            }
            planned => planned,
        }
    });
    planned.map_err(|error| secrets.redact(&error.to_string()))
}

fn plan_template(
    template: &Template,
    proposal: &Proposal,
    stack: &Stack,
    inputs: Inputs<'_>,
    skips_unsupported: bool,
) -> Result<Plan> {
    let evaluator = Evaluator::new(template, inputs)?;
    require_supported(template, &evaluator, skips_unsupported)?;
    let mut planner = Planner {
        template,
        stack,
        reading: Reading::new(proposal, skips_unsupported),
        evaluator,
        resources: BTreeMap::new(),
        changes: Vec::new(),
    };
    for logical_id in &template.resource_order {
        planner.plan_resource(logical_id).at_entry("Resources", logical_id)?;
    }
    let Planner { mut evaluator, resources, mut changes, .. } = planner;
    outputs(template, &mut evaluator, skips_unsupported)?;
    let removed = stack.resources.values().filter(|it| !resources.contains_key(&it.logical_id));
    changes.extend(removed.map(|resource| change_of(resource, stack, Effect::Remove, Vec::new())));
    let deployment = Deployment {
        description: template.description.clone(),
        imports: evaluator.imports,
        stack_outputs: evaluator.stack_outputs.into_iter().collect(),
        secrets: inputs.secrets.all(),
        skips_unsupported,
        notice: None,
        resources,
        proposal: proposal.clone(),
    };
    let capability = needed_capability(template).map(|(capability, _)| capability);
    Ok(Plan { deployment, changes, capability })
}

/// Checks a template as far as that is possible without a cluster: it plans a new stack with the
/// default values of the parameters. The fuzz target calls this.
///
/// # Errors
/// The message that a client would get.
pub fn check_template(text: &str, skips_unsupported: bool) -> std::result::Result<(), String> {
    let source = Source::parse(text).map_err(|error| error.to_string())?;
    let arguments = bind(&source.parameters, &BTreeMap::new());
    let proposal = Proposal {
        body: text.to_owned(),
        arguments: arguments.map_err(|error| error.to_string())?,
        tags: Tags::new(),
        capabilities: Vec::new(),
        role_arn: None,
    };
    let account = "111122223333".parse().expect("twelve digits");
    let place = Place::new(account, "us-east-1".parse().expect("a Region"), "stack", "1");
    let target = Target {
        stack: &Stack::new(place, Timestamp::default()),
        exports: &Exports::new(),
        find_output: &|_| Err(invalid("There is no other stack.")),
        skips_unsupported,
    };
    plan(&source, &proposal, target).map(drop)
}

/// Returns the outputs, including those that are skipped.
pub(crate) fn outputs(
    template: &Template,
    evaluator: &mut Evaluator<'_>,
    skips_unsupported: bool,
) -> Result<Vec<Output>> {
    let mut outputs = Vec::new();
    let mut export_names = BTreeSet::new();
    for (name, definition) in &template.outputs {
        let Some(output) = output(name, definition, evaluator).at_entry("Outputs", name)? else {
            continue;
        };
        if let Some(needed) = output.missing_value().filter(|_| !skips_unsupported) {
            return Err(missing::error_for(needed)).at_entry("Outputs", name);
        }
        let export = output.export_name.clone().filter(|export| !missing::is_in(export));
        if export.is_some_and(|export| !export_names.insert(export)) {
            return Err(invalid("Another output has this export.")).at_entry("Outputs", name);
        }
        outputs.push(output);
    }
    Ok(outputs)
}

/// Returns the capability that a template needs, and the resource types that need it.
pub(crate) fn needed_capability(template: &Template) -> Option<(&'static str, BTreeSet<&str>)> {
    let mut types = BTreeSet::new();
    let mut is_named = false;
    for Definition { type_name, properties, .. } in template.resources.values() {
        let Some(noun) = type_name.strip_prefix("AWS::IAM::") else { continue };
        types.insert(type_name.as_str());
        let has_name =
            properties.as_ref().is_some_and(|it| it.get(format!("{noun}Name")).is_some());
        is_named |= has_name && noun != "Policy";
    }
    let capability = if is_named { "CAPABILITY_NAMED_IAM" } else { "CAPABILITY_IAM" };
    (!types.is_empty()).then_some((capability, types))
}

struct Planner<'a> {
    template: &'a Template,
    stack: &'a Stack,
    reading: Reading<'a>,
    evaluator: Evaluator<'a>,
    resources: BTreeMap<String, Planned>,
    changes: Vec<ResourceChange>,
}

impl Planner<'_> {
    fn plan_resource(&mut self, logical_id: &str) -> Result<()> {
        let definition = &self.template.resources[logical_id];
        if self.evaluator.includes(definition.condition.as_deref()) == Ok(false) {
            return Ok(());
        }
        let mut awaited = definition.depends_on().iter().filter_map(Value::as_str);
        if let Some(name) = awaited.find(|name| !self.resources.contains_key(*name)) {
            return Err(invalid(format!("The condition of {name} is false."))).at("DependsOn");
        }
        let existing = self.stack.current(logical_id);
        if existing.is_some_and(|existing| existing.type_name != definition.type_name) {
            return Err(invalid("Update of resource type is not permitted.")).at("Type");
        }
        let (properties, skipped) =
            match self.reading.wanted(definition, existing, &mut self.evaluator)? {
                Wanted::Properties { properties, .. } => (Some(properties), None),
                Wanted::Skipped(reason) => (None, Some(reason)),
            };
        let mut policy = |expression: &Option<Value>| {
            self.policy(expression.as_ref().filter(|_| skipped.is_none()))
        };
        let deletion_policy = policy(&definition.deletion_policy).at("DeletionPolicy")?;
        let if_replaced = policy(&definition.update_replace_policy).at("UpdateReplacePolicy")?;
        let planned = Planned {
            position: self.resources.len(),
            needs: self.template.needs[logical_id].clone(),
            deletion_policy,
            is_retained_if_replaced: if_replaced != DeletionPolicy::Delete,
            skipped,
        };
        self.resources.insert(logical_id.to_owned(), planned);
        self.compare(logical_id, definition, properties);
        Ok(())
    }

    fn policy(&mut self, expression: Option<&Value>) -> Result<DeletionPolicy> {
        let Some(expression) = expression else {
            return Ok(DeletionPolicy::Delete);
        };
        serde_json::from_value(self.evaluator.text(expression)?.into())
            .map_err(|_| invalid("Expected Delete, Retain or RetainExceptOnCreate."))
    }

    /// Notes the change of a resource, and the values that it will have if they are known.
    fn compare(&mut self, logical_id: &str, definition: &Definition, wanted: Option<Properties>) {
        let (stack, type_name) = (self.stack, &definition.type_name);
        let existing = stack.current(logical_id);
        let action = Action::decide(existing, wanted.as_ref());
        let wanted = ResourceType::find(type_name).zip(wanted);
        let values = wanted.as_ref().map(|(kind, properties)| match (action, existing) {
            (Action::Keep | Action::Modify, Some(existing)) => {
                kind.values(&Subject { properties, ..existing.subject(&stack.place) })
            }
            _ => kind.unknown_values(),
        });
        self.evaluator.define(logical_id, values);
        let Some(existing) = existing else {
            return self.changes.push(ResourceChange {
                logical_id: logical_id.to_owned(),
                physical_id: None,
                type_name: type_name.clone(),
                effect: Effect::Add,
                properties: Vec::new(),
            });
        };
        let properties =
            wanted.map(|(kind, new)| property_changes(kind, &existing.properties, &new));
        let properties = properties.unwrap_or_default();
        let mut replacing = properties.iter().filter(|it| it.is_replacing).peekable();
        let is_in_doubt = replacing.peek().is_some() && replacing.all(|it| !it.is_known);
        let effect = match action {
            Action::Add | Action::Keep => return,
            Action::Modify => Effect::Modify,
            Action::Replace if is_in_doubt => Effect::MaybeReplace,
            Action::Replace => Effect::Replace,
        };
        self.changes.push(change_of(existing, stack, effect, properties));
    }
}

fn require_supported(template: &Template, evaluator: &Evaluator<'_>, may_skip: bool) -> Result<()> {
    let included = template
        .resources
        .values()
        .filter(|it| evaluator.includes(it.condition.as_deref()) != Ok(false));
    let types = included.map(|definition| definition.type_name.as_str());
    let others: BTreeSet<_> = types.filter(|name| ResourceType::find(name).is_none()).collect();
    let misspelled: Vec<_> =
        others.iter().copied().filter(|name| ResourceType::is_misspelled(name)).collect();
    if !misspelled.is_empty() {
        let names = misspelled.join(", ");
        return Err(invalid(format!(
            "Unrecognized resource types: [{names}]. Check the spelling."
        )));
    }
    if may_skip || others.is_empty() {
        return Ok(());
    }
    let others = Vec::from_iter(others).join(", ");
    Err(unsupported(format!("Unrecognized resource types: [{others}].")))
}

fn property_changes(
    kind: &ResourceType,
    old: &Properties,
    new: &Properties,
) -> Vec<PropertyChange> {
    let changes = kind.changed(old, new).into_iter().map(|property| PropertyChange {
        name: property.name.to_owned(),
        is_replacing: property.mutability == Mutability::Replacing,
        is_known: !new.get(property.name).is_some_and(is_unknown),
    });
    changes.collect()
}

fn change_of(
    resource: &Resource,
    stack: &Stack,
    effect: Effect,
    properties: Vec<PropertyChange>,
) -> ResourceChange {
    ResourceChange {
        logical_id: resource.logical_id.clone(),
        physical_id: resource.physical_id(&stack.place),
        type_name: resource.type_name.clone(),
        effect,
        properties,
    }
}

/// Returns `None` if the output's condition is false.
fn output(
    name: &str,
    definition: &OutputDefinition,
    evaluator: &mut Evaluator<'_>,
) -> Result<Option<Output>> {
    let (value, export) = match evaluator.includes(definition.condition.as_deref()) {
        Ok(false) => return Ok(None),
        Ok(true) => (evaluator.text(&definition.value).at("Value")?, definition.export.as_ref()),
        Err(_) => (missing::value_of(definition.condition.as_deref().unwrap_or_default()), None),
    };
    Ok(Some(Output {
        name: name.to_owned(),
        description: definition.description.clone(),
        export_name: export.map(|export| evaluator.text(&export.name)).transpose().at("Export")?,
        value,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUCKET: &str = "B: {Type: AWS::S3::Bucket}";

    fn check(resources: &str, skips_unsupported: bool) -> std::result::Result<(), String> {
        check_template(&format!("Resources: {{{resources}}}"), skips_unsupported)
    }

    #[test]
    fn wrong_properties_are_refused_with_their_location() {
        for (type_name, properties, expected) in [
            ("KMS::Key", "Descripton: a", "/R/Properties/Descripton] There is no such property"),
            ("KMS::Key", "Tags: [{Key: a, Valu: b}]", "/Tags/0/Valu] There is no such property"),
            ("KMS::Key", "PendingWindowInDays: 6", "an integer from 7 to 30"),
            ("KMS::Key", "KeySpec: RSA_2048, EnableKeyRotation: 'true'", "Only symmetric"),
            ("KMS::Key", "Tags: [{Key: a, Value: b}, {Key: a, Value: c}]", "a appears twice"),
            ("KMS::Alias", "AliasName: alias/a", "/TargetKeyId] This property is required"),
            ("KMS::Alias", "AliasName: a, TargetKeyId: b", "/AliasName] Expected alias/"),
            ("KMS::ReplicaKey", "KeyPolicy: {}, PrimaryKeyArn: a", "ARN of a multi-Region key"),
            ("IAM::User", &format!("Groups: [{}]", "g,".repeat(101)), "at most 100 items"),
            ("Events::Rule", "ScheduleExpression: a", "doesn't support this property"),
        ] {
            let resource = format!("R: {{Type: AWS::{type_name}, Properties: {{{properties}}}}}");
            let error = check(&resource, false).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn unsupported_types_are_listed_or_skipped() {
        let resources = format!("{BUCKET}, Q: {{Type: AWS::SQS::Queue}}");
        let error = check(&resources, false).unwrap_err();
        assert!(error.contains("types: [AWS::S3::Bucket, AWS::SQS::Queue]"), "{error}");
        assert_eq!(check(&resources, true), Ok(()));
    }

    #[test]
    fn a_misspelled_type_is_not_skipped() {
        for name in ["AWS::KMS::Keys", "AWS::kms::Key", "AWS::IAM::role"] {
            let error = check(&format!("R: {{Type: {name}}}"), true).unwrap_err();
            assert!(error.contains("Check the spelling"), "{error}");
        }
    }

    #[test]
    fn a_statement_is_skipped_only_if_it_allows() {
        let with_statements = |statements: &str| {
            let template = format!(
                "Metadata: {{Allow: &allow {{Effect: Allow, Condition: {{A: {{b: !Ref B}}}}}}}}
Resources:
  {BUCKET}
  P:
    Type: AWS::IAM::ManagedPolicy
    Properties: {{Description: Deny, PolicyDocument: {{Statement: {statements}}}}}"
            );
            check_template(&template, true)
        };
        for statements in ["[*allow]", "*allow", "[*allow, {Effect: Deny}]"] {
            assert_eq!(with_statements(statements), Ok(()), "{statements}");
        }
        for other in [
            "{Effect: Deny, Action: !Ref B}",
            "{Effect: !Join ['', [De, ny]], Action: !Ref B}",
            "{Effect: !Ref B}",
        ] {
            let error = with_statements(&format!("[*allow, {other}]")).unwrap_err();
            assert!(error.contains("needs a value of B"), "{error}");
        }
    }

    #[test]
    fn what_a_condition_tests_is_not_skipped() {
        let tagged = "{Type: AWS::KMS::Key, Properties: {Tags: [{Key: a, Value: !Ref B}]}}";
        let alias = "{Type: AWS::KMS::Alias, Properties: {AliasName: !Ref B, TargetKeyId: a}}";
        for (resource, condition_key, is_skipped) in [
            (tagged, "aws:ResourceTag/a", false),
            (tagged, "aws:principaltag/a", false),
            (tagged, "kms:ResourceAliases", true),
            (alias, "kms:ResourceAliases", false),
            (alias, "aws:ResourceTag/a", true),
        ] {
            let deny =
                format!("{{Effect: Deny, Condition: {{StringLike: {{'{condition_key}': a}}}}}}");
            let properties = format!("{{PolicyDocument: {{Statement: {deny}}}}}");
            let policy = format!("{{Type: AWS::IAM::ManagedPolicy, Properties: {properties}}}");
            let checked = check(&format!("{BUCKET}, R: {resource}, P: {policy}"), true);
            let refusal = checked.map_err(|error| error.contains("could turn off a Deny"));
            assert_eq!(refusal, if is_skipped { Ok(()) } else { Err(true) }, "{condition_key}");
        }
    }

    #[test]
    fn a_control_policy_is_skipped_only_if_it_denies_nothing_here() {
        for (content, is_skipped) in [
            ("{Statement: [{Effect: Deny, Action: 'kms:Encrypt'}]}", false),
            (r#"'{"Statement": {"Effect": "Deny", "NotAction": "s3:*"}}'"#, false),
            ("!Ref B", false),
            ("{Statement: [{Effect: Deny, Action: 's3:*'}]}", true),
            ("{tags: {}}", true),
        ] {
            let properties = format!("{{Content: {content}}}");
            let policy = format!("{{Type: AWS::Organizations::Policy, Properties: {properties}}}");
            let checked = check(&format!("{BUCKET}, P: {policy}"), true);
            let refusal = checked.map_err(|error| error.contains("could drop a Deny"));
            assert_eq!(refusal, if is_skipped { Ok(()) } else { Err(true) }, "{content}");
        }
    }

    #[test]
    fn a_deny_on_the_default_event_bus_is_not_skipped() {
        let on_bus = |name: &str| {
            let properties = format!("{{EventBusName: {name}, Statement: {{Effect: Deny}}}}");
            check(
                &format!("P: {{Type: AWS::Events::EventBusPolicy, Properties: {properties}}}"),
                true,
            )
        };
        for name in ["default", "'arn:aws:events:::event-bus/default'", "'{{resolve:ssm:/bus}}'"] {
            assert!(on_bus(name).unwrap_err().contains("could drop a Deny"), "{name}");
        }
        assert_eq!(on_bus("other"), Ok(()));
    }

    #[test]
    fn an_aws_managed_policy_that_denies_is_not_skipped() {
        let with_policy = |name: &str| {
            let properties = format!("{{ManagedPolicyArns: ['arn:aws:iam::aws:policy/{name}']}}");
            check(&format!("U: {{Type: AWS::IAM::User, Properties: {properties}}}"), true)
        };
        for name in ["AWSIAMIdentityCenterAllowListForIdentityContext", "root-task/S3Unlock"] {
            assert!(with_policy(name).unwrap_err().contains("could drop a Deny"), "{name}");
        }
        assert_eq!(with_policy("AmazonS3FullAccess"), Ok(()));
    }

    #[test]
    fn a_computed_inline_policy_is_not_skipped() {
        let inline = "{PolicyName: !Ref B, PolicyDocument: {Statement: {Effect: Deny}}}";
        for policies in [format!("[{inline}]"), format!("[!Select [0, [{inline}]]]")] {
            let group =
                format!("G: {{Type: AWS::IAM::Group, Properties: {{Policies: {policies}}}}}");
            let error = check(&format!("{BUCKET}, {group}"), true).unwrap_err();
            assert!(error.contains("needs a value of B"), "{error}");
        }
    }

    #[test]
    fn parts_that_are_never_deployed_are_no_obstacle() {
        let conditional = "Conditions: {C: !Equals [a, b]}
Resources:
  B: {Type: AWS::S3::Bucket, Condition: C}
  K: {Type: AWS::KMS::Key, Properties: {EnableKeyRotation: yes}}";
        assert_eq!(check_template(conditional, false), Ok(()));
        let with_image = |resource: &str| {
            let parameter =
                "{Type: 'AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>', Default: /a}";
            check_template(
                &format!("{{Parameters: {{I: {parameter}}}, Resources: {{R: {resource}}}}}"),
                true,
            )
        };
        assert_eq!(
            with_image("{Type: Custom::A, Version: '1.0', Properties: {A: !Ref I}}"),
            Ok(())
        );
        let error = with_image("{Type: AWS::KMS::Key, Properties: {KeySpec: !Ref I}}");
        assert!(error.unwrap_err().contains("needs a value of I"));
    }

    #[test]
    fn the_flag_is_named_exactly_where_it_helps() {
        for resource in [
            "SNS::Subscription, Properties: {TopicArn: a, Protocol: email, Endpoint: b}",
            "SNS::Topic, Properties: {Subscription: [{Protocol: email, Endpoint: b}]}",
            "Events::Rule, Properties: {ScheduleExpression: rate(1 day)}",
            "Logs::LogGroup, Properties: {LogGroupName: '{{resolve:ssm:/app/table}}'}",
            "KMS::Key, Properties: {Tags: [{Key: a, Value: '{{resolve:secretsmanager:b}}'}]}",
        ] {
            let resources = format!("R: {{Type: AWS::{resource}}}");
            assert!(check(&resources, false).unwrap_err().ends_with(ADVICE), "{resource}");
            assert_eq!(check(&resources, true), Ok(()), "{resource}");
        }
        let key = "K: {Type: AWS::KMS::Key, Properties: {KeySpec: !Ref B}}";
        let error = check(&format!("{BUCKET}, {key}"), false).unwrap_err();
        assert!(error.ends_with("A key is never skipped."), "{error}");
    }

    #[test]
    fn a_deny_is_skipped_only_together_with_all_that_it_applies_to() {
        let with_topics = |topics: &str| {
            let document = "{Statement: {Effect: Deny, Action: '*', Resource: !Ref T}}";
            let resources = format!(
                "{BUCKET}, T: {{Type: AWS::SNS::Topic, Properties: {{TopicName: !Ref B}}}},
                 P: {{Type: AWS::SNS::TopicPolicy,
                      Properties: {{Topics: {topics}, PolicyDocument: {document}}}}}"
            );
            check(&resources, true)
        };
        assert_eq!(with_topics("[!Ref T]"), Ok(()));
        for topics in ["[!Ref T, other]", "['{{resolve:ssm:/topic}}']"] {
            assert!(with_topics(topics).unwrap_err().ends_with("could drop a Deny."), "{topics}");
        }
    }
}
