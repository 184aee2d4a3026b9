//! Reads the template and the settings that several operations take, and plans their deployment.

use std::collections::BTreeMap;

use meridian_system::text_file;

use super::input::Input;
use super::{ARN_LENGTH_MAX, Context};
use crate::bootstrap::ObjectName;
use crate::error::{ApiError, Result, validation};
use crate::plan::{Plan, Target, plan};
use crate::stacks::Stack;
use crate::stacks::deployment::Proposal;
use crate::template::parameters::bind;
use crate::template::source::Source;

/// The limit of AWS.
const BODY_BYTES_MAX: usize = 51_200;
const CAPABILITIES: [&str; 3] =
    ["CAPABILITY_AUTO_EXPAND", "CAPABILITY_IAM", "CAPABILITY_NAMED_IAM"];

impl Context<'_> {
    /// Takes `TemplateBody` or `TemplateURL`.
    pub(super) fn template_body(&self, input: &mut Input) -> Result<Option<String>> {
        match (input.text("TemplateBody"), input.text("TemplateURL")) {
            (Some(_), Some(_)) => Err(validation("Specify either TemplateBody or TemplateURL.")),
            (Some(body), None) if body.len() > BODY_BYTES_MAX => Err(validation(format!(
                "TemplateBody can have at most {BODY_BYTES_MAX} bytes. Use TemplateURL instead."
            ))),
            (body, None) => Ok(body),
            (None, Some(url)) => {
                let name = ObjectName::of_url(&url);
                let content = name.and_then(|it| self.shared.assets.lock().read(self.account, &it));
                let content = content.ok_or_else(|| {
                    validation(
                        "TemplateURL must name an object in your account's CDK asset bucket.",
                    )
                })?;
                let text = text_file::decode(&content);
                text.map(Some)
                    .map_err(|error| validation(format!("The template can't be read: {error}.")))
            }
        }
    }

    /// Takes the template, parameters, tags and capabilities of a request, and checks them. Also
    /// returns whether they differ from what is deployed.
    pub(super) fn read_plan(&self, stack: &Stack, input: &mut Input) -> Result<(Plan, bool)> {
        let former = stack.deployment.as_ref().map(|deployment| &deployment.proposal);
        let uses_former = input.flag("UsePreviousTemplate")? == Some(true);
        let body = match (self.template_body(input)?, former) {
            (Some(body), _) if !uses_former => body,
            (None, Some(former)) if uses_former => former.body.clone(),
            _ => return Err(validation("Specify either a template or UsePreviousTemplate.")),
        };
        let source = Source::parse(&body)?;
        let values = read_parameters(input, former)?;
        let mut arguments = bind(&source.parameters, &values)?;
        // Otherwise a change set with UsePreviousValue would show a secret.
        for (name, old) in former.iter().flat_map(|former| &former.arguments) {
            if let Some(new) = arguments.get_mut(name).filter(|new| new.value == old.value) {
                new.is_hidden |= old.is_hidden;
            }
        }
        let proposal = Proposal {
            body,
            arguments,
            tags: input.tags()?.or_else(|| Some(former?.tags.clone())).unwrap_or_default(),
            capabilities: read_capabilities(input)?,
            role_arn: read_role(input)?.or_else(|| former?.role_arn.clone()),
        };
        input.empty_list("NotificationARNs");
        input.empty_list("RollbackConfiguration.RollbackTriggers");
        let plan = self.plan(stack, &source, &proposal)?;
        require_capability(plan.capability, &proposal.capabilities)?;
        let is_same = stack.deployment.as_ref().is_some_and(|deployed| {
            let former = &deployed.proposal;
            (&former.arguments, &former.tags) == (&proposal.arguments, &proposal.tags)
                && deployed.stack_outputs == plan.deployment.stack_outputs
                && Source::parse(&former.body).is_ok_and(|former| former == source)
        });
        let has_changes = !is_same || !plan.changes.is_empty();
        Ok((plan, has_changes))
    }

    pub(super) fn plan(&self, stack: &Stack, source: &Source, proposal: &Proposal) -> Result<Plan> {
        let target = Target {
            stack,
            exports: &self.stacks.exports_for(&stack.place),
            find_output: &|name| self.reads.find(&self.shared.store.published, name),
            skips_unsupported: self.shared.skips_unsupported,
        };
        plan(source, proposal, target).map_err(validation)
    }
}

/// Takes the settings that the CDK sends with every operation, and returns `RoleARN`. A node checks
/// that role when it authorizes the request.
pub(super) fn read_role(input: &mut Input) -> Result<Option<String>> {
    input.only("DeploymentConfig.Mode", "STANDARD")?;
    input.limited("RoleARN", ARN_LENGTH_MAX)
}

fn read_parameters(
    input: &mut Input,
    former: Option<&Proposal>,
) -> Result<BTreeMap<String, String>> {
    let read = |input: &mut Input, prefix: &str| {
        let value = input.text(&format!("{prefix}ParameterValue"));
        match (input.flag(&format!("{prefix}UsePreviousValue"))?, value) {
            (Some(true), Some(value)) if !value.is_empty() => {
                Err(validation("Specify either ParameterValue or UsePreviousValue."))
            }
            (Some(true), _) => Ok(None),
            (_, value) => Ok(Some(value.unwrap_or_default())),
        }
    };
    let resolve = |(name, value): (String, Option<String>)| {
        let value = value.or_else(|| Some(former?.arguments.get(&name)?.value.clone()));
        let missing = || validation(format!("The parameter {name} has no previous value."));
        Ok((name.clone(), value.ok_or_else(missing)?))
    };
    input
        .structures("Parameters", "ParameterKey", read)?
        .into_iter()
        .flatten()
        .map(resolve)
        .collect()
}

fn read_capabilities(input: &mut Input) -> Result<Vec<String>> {
    let mut given = input.list("Capabilities");
    given.sort();
    given.dedup();
    if let Some(unknown) = given.iter().find(|it| !CAPABILITIES.contains(&it.as_str())) {
        return Err(validation(format!("There is no capability {unknown}.")));
    }
    Ok(given)
}

fn require_capability(needed: Option<&str>, given: &[String]) -> Result<()> {
    let Some(needed) = needed else { return Ok(()) };
    if given.iter().any(|name| name == needed || name == "CAPABILITY_NAMED_IAM") {
        return Ok(());
    }
    let message = format!("Requires capabilities : [{needed}]");
    Err(ApiError::bad_request("InsufficientCapabilitiesException", message))
}
