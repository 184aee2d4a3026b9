//! The targets of rules. Each is a topic of the same account and Region.

use meridian_aws_protocol::documents::Entries;
use meridian_event_patterns::Input as Transformation;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::monitoring::{Body, Edit, Kind};
use serde_json::json;

use crate::Result;
use crate::events::rules::{PER_PAGE, open, read_name};
use crate::input::{Input, invalid, unsupported};
use crate::operations::Context;
use crate::resources::name_in;
use crate::scope::Reply;
use crate::shapes::events::{
    InputTransformer, ListedTarget, RetryPolicy, Target, TargetFailures, TargetList,
};

const TARGETS_PER_RULE: usize = 5;

impl Target {
    fn read(context: &Context<'_>, input: &mut Input) -> Result<Self> {
        let target = Self {
            id: read_name(input, "Id")?,
            arn: input.required_text("Arn", 1..=1600)?,
            role_arn: input.text("RoleArn", 1..=1600)?,
            input: input.text("Input", 0..=8192)?,
            input_path: input.text("InputPath", 0..=256)?,
            retry_policy: input.structure("RetryPolicy", |policy| {
                Ok(RetryPolicy {
                    maximum_retry_attempts: policy.integer("MaximumRetryAttempts", 0..=185)?,
                    maximum_event_age_in_seconds: policy
                        .integer("MaximumEventAgeInSeconds", 60..=86_400)?,
                })
            })?,
            input_transformer: input.structure("InputTransformer", |input| {
                Ok(InputTransformer {
                    input_paths_map: input
                        .map("InputPathsMap", 100, |paths, key| paths.text(key, 0..=256))?,
                    input_template: input.required_text("InputTemplate", 1..=8192)?,
                })
            })?,
        };
        if name_in(context.state, context.account, Kind::Topic, &target.arn).is_none() {
            return Err(unsupported("A target other than an SNS topic of this account and Region"));
        }
        target.transformation()?;
        Ok(target)
    }

    pub(super) fn transformation(&self) -> Result<Transformation> {
        let parsed = match (&self.input, &self.input_path, &self.input_transformer) {
            (None, None, None) => Ok(Transformation::Event),
            (Some(text), None, None) => Transformation::constant(text),
            (None, Some(path), None) => Transformation::path(path),
            (None, None, Some(it)) => {
                Transformation::transformer(&it.input_paths_map, &it.input_template)
            }
            _ => {
                return Err(invalid(format!(
                    "Only one of Input, InputPath, or InputTransformer must be provided for \
                     target {}.",
                    self.id
                )));
            }
        };
        parsed.map_err(|error| invalid(error.to_string()))
    }

    fn listed(self) -> ListedTarget {
        let Self { id, arn, role_arn, input, input_path, input_transformer, retry_policy } = self;
        let input_transformer = input_transformer.map(|given| InputTransformer {
            input_paths_map: (!given.input_paths_map.is_empty())
                .then_some(Entries(given.input_paths_map)),
            input_template: given.input_template,
        });
        Target { id, arn, role_arn, input, input_path, input_transformer, retry_policy }
    }
}

pub(crate) fn put(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (row, rule) = open(context, input, "Rule")?;
    context.refuse_if_suspended()?;
    let targets = input.structures("Targets", 100, |target| Target::read(context, target))?;
    if targets.is_empty() {
        return Err(input.violation("Targets", "have length greater than or equal to 1"));
    }
    let mut rule = rule.clone();
    rule.targets
        .extend(targets.iter().map(|target| (target.id.clone(), json!(target).to_string())));
    if rule.targets.len() > TARGETS_PER_RULE {
        let message = format!("A rule can have at most {TARGETS_PER_RULE} targets.");
        return Err(ServiceError::new(ErrorCode::LimitExceeded, message));
    }
    Ok(Reply::edit(Edit::Put(row.with(Body::Rule(rule))), TargetFailures::default()))
}

pub(crate) fn remove(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (row, rule) = open(context, input, "Rule")?;
    let ids = input.texts("Ids", 100, 1..=64)?;
    input.flag("Force")?;
    let mut rule = rule.clone();
    rule.targets.retain(|id, _| !ids.contains(id));
    Ok(Reply::edit(Edit::Put(row.with(Body::Rule(rule))), TargetFailures::default()))
}

pub(crate) fn list(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (_, rule) = open(context, input, "Rule")?;
    let limit = input.integer("Limit", 1..=PER_PAGE)?.unwrap_or(PER_PAGE);
    let first: String = context.pages.position(input, "NextToken")?.unwrap_or_default();
    let (page, token) = context.pages.cut(rule.targets.range(first..), limit, |(id, _)| *id);
    let targets = page.iter().filter_map(|(_, text)| serde_json::from_str::<Target>(text).ok());
    Ok(Reply::done(TargetList {
        targets: targets.map(Target::listed).collect(),
        next_token: token,
    }))
}
