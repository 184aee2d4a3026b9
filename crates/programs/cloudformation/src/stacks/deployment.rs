//! Deployments, which are checked templates with their parameters, and change sets.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Timestamp;
use serde::{Deserialize, Serialize};

use crate::resources::Tags;
use crate::stacks::OnFailure;
use crate::template::evaluator::Exports;
use crate::template::missing;
use crate::template::parameters::Arguments;
use crate::template::secrets::Secrets;
use crate::template::stack_outputs::OutputName;

/// What a caller asks to deploy.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) body: String,
    pub(crate) arguments: Arguments,
    pub(crate) tags: Tags,
    pub(crate) capabilities: Vec<String>,
    /// The role as which the stack acts; `None` for its caller.
    pub(crate) role_arn: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Deployment {
    pub(crate) proposal: Proposal,
    pub(crate) description: Option<String>,
    /// The values that other stacks exported when the deployment began.
    pub(crate) imports: Exports,
    /// The outputs of other stacks, as they were then.
    #[serde(default)]
    pub(crate) stack_outputs: Vec<(OutputName, String)>,
    /// What the template makes of its `NoEcho` parameters.
    #[serde(default)]
    pub(crate) secrets: BTreeSet<String>,
    #[serde(default)]
    pub(crate) skips_unsupported: bool,
    /// The resources whose conditions hold, by logical ID.
    pub(crate) resources: BTreeMap<String, Planned>,
    /// Lists what has been skipped, once all resources are deployed.
    pub(crate) notice: Option<String>,
}

impl Deployment {
    pub(crate) fn secrets(&self) -> Secrets {
        Secrets::new(&self.proposal.arguments, &self.secrets)
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Planned {
    /// Resources are created in this order, and deleted in the opposite order.
    pub(crate) position: usize,
    pub(crate) needs: BTreeSet<String>,
    pub(crate) deletion_policy: DeletionPolicy,
    pub(crate) is_retained_if_replaced: bool,
    /// The reason why the resource is skipped.
    pub(crate) skipped: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DeletionPolicy {
    Delete,
    Retain,
    RetainExceptOnCreate,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Output {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) description: Option<String>,
    pub(crate) export_name: Option<String>,
}

impl Output {
    /// Returns why the output is skipped. Clients don't see such an output, but other stacks can
    /// read it, and then skip whatever needs it.
    pub(crate) fn missing_value(&self) -> Option<&str> {
        let mut texts = self.export_name.iter().chain([&self.value]);
        texts.find(|text| missing::is_in(text)).map(String::as_str)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ChangeSet {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) description: Option<String>,
    pub(crate) client_token: Option<String>,
    pub(crate) created_at: Timestamp,
    pub(crate) proposal: Proposal,
    pub(crate) on_failure: Option<OnFailure>,
    pub(crate) changes: Vec<ResourceChange>,
    pub(crate) execution: Execution,
}

impl ChangeSet {
    pub(crate) fn is_named(&self, name_or_id: &str) -> bool {
        self.id == name_or_id || self.name == name_or_id
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Execution {
    /// The change set changes nothing.
    Unavailable,
    Available,
    #[serde(rename = "EXECUTE_IN_PROGRESS")]
    InProgress,
    #[serde(rename = "EXECUTE_COMPLETE")]
    Complete,
    #[serde(rename = "EXECUTE_FAILED")]
    Failed,
    Obsolete,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ResourceChange {
    pub(crate) logical_id: String,
    pub(crate) physical_id: Option<String>,
    pub(crate) type_name: String,
    pub(crate) effect: Effect,
    pub(crate) properties: Vec<PropertyChange>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Effect {
    Add,
    Remove,
    Modify,
    Replace,
    /// The resource is replaced if a value that isn't known yet turns out to differ.
    MaybeReplace,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PropertyChange {
    pub(crate) name: String,
    pub(crate) is_replacing: bool,
    pub(crate) is_known: bool,
}
