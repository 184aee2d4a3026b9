//! The outputs of other stacks, as `Fn::GetStackOutput` names them.

use meridian_model::{AccountId, Region};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::template::error::{Locate as _, Result, invalid};
use crate::template::evaluator::Place;
use crate::template::typed;

/// Returns the value of an output.
pub(crate) type FindOutput<'a> = &'a (dyn Fn(&OutputName) -> Result<String> + Sync);

/// A stack in any account and Region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StackName {
    pub(crate) account: AccountId,
    pub(crate) region: Region,
    pub(crate) name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct OutputName {
    pub(crate) stack: StackName,
    pub(crate) output: String,
    /// The role that reads the output. The stack is in that role's account.
    pub(crate) role_arn: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Argument {
    stack_name: String,
    output_name: String,
    region: Option<Region>,
    role_arn: Option<String>,
}

impl StackName {
    pub(crate) fn of(place: &Place) -> Self {
        Self {
            account: place.account,
            region: place.region.clone(),
            name: place.stack_name.clone(),
        }
    }
}

impl OutputName {
    /// Reads the evaluated argument of a call in the stack at `place`.
    pub(super) fn read(argument: Value, place: &Place) -> Result<Self> {
        let Argument { stack_name, output_name, region, role_arn } = typed(argument)?;
        if stack_name.starts_with("arn:") {
            return Err(invalid("Expected the stack's name, not its ARN.")).at("StackName");
        }
        let account = match &role_arn {
            Some(arn) => {
                let account = arn.split(':').nth(4).and_then(|account| account.parse().ok());
                account.ok_or_else(|| invalid("Expected the ARN of a role.")).at("RoleArn")?
            }
            None => place.account,
        };
        let region = region.unwrap_or_else(|| place.region.clone());
        if region.aws_partition() != place.partition() {
            return Err(invalid("The stack must be in the same partition.")).at("Region");
        }
        let stack = StackName { account, region, name: stack_name };
        Ok(Self { stack, output: output_name, role_arn })
    }
}
