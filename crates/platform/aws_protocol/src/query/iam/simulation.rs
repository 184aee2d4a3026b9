//! The parameters of `SimulatePrincipalPolicy` and `SimulateCustomPolicy`.

use std::collections::BTreeMap;

use crate::query::constraints::Text;
use crate::query::form::Reader;
use crate::query::iam::{IamRequest, Page};

const DOCUMENT: Text = Text::any(1, 131_072);
const ARN: Text = Text::any(1, 2_048);
const LIST_MAX: usize = 200;
const CONTEXT_KEY_TYPES: [&str; 12] = [
    "string",
    "stringList",
    "numeric",
    "numericList",
    "boolean",
    "booleanList",
    "ip",
    "ipList",
    "binary",
    "binaryList",
    "date",
    "dateList",
];

/// A question about the decisions of policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicySimulation {
    /// The user or role whose policies apply; `None` for `SimulateCustomPolicy`.
    pub source: Option<String>,
    /// Further identity-based policies.
    pub policies: Vec<String>,
    /// A permissions boundary that replaces the one of the source.
    pub boundary: Option<String>,
    /// The actions.
    pub actions: Vec<String>,
    /// The resources; empty for `*`.
    pub resources: Vec<String>,
    /// The policy of the resources.
    pub resource_policy: Option<String>,
    /// The ARN of the account that owns resources whose ARN names none.
    pub resource_owner: Option<String>,
    /// The ARN of the caller.
    pub caller: Option<String>,
    /// The values of condition keys.
    pub context: BTreeMap<String, Vec<String>>,
    /// A parameter of the request that is not supported.
    pub unsupported: Option<&'static str>,
    /// The page.
    pub page: Page,
}

pub(super) fn read(reader: &mut Reader<'_>, has_source: bool) -> IamRequest {
    reader.require_list("ActionNames");
    if !has_source {
        reader.require_list("PolicyInputList");
    }
    let mut context = BTreeMap::new();
    for at in reader.items("ContextEntries", LIST_MAX) {
        let entry = format!("ContextEntries.member.{at}");
        let name = reader.required(&format!("{entry}.ContextKeyName"), &Text::any(5, 256));
        // The type is only validated: the operator of a condition decides how a value is read.
        reader.choice(&format!("{entry}.ContextKeyType"), &CONTEXT_KEY_TYPES);
        context.insert(
            name,
            reader.texts(&format!("{entry}.ContextKeyValues"), LIST_MAX, &Text::any(0, 8_192)),
        );
    }
    let lists = ["PolicyExclusionList", "OrderedOrganizationPolicyInputList"];
    let list = lists.into_iter().find(|name| reader.has_items(name));
    let option = "ResourceHandlingOption";
    IamRequest::Simulate(Box::new(PolicySimulation {
        source: has_source.then(|| reader.required("PolicySourceArn", &Text::any(20, 2_048))),
        policies: reader.texts("PolicyInputList", 20, &DOCUMENT),
        boundary: reader.texts("PermissionsBoundaryPolicyInputList", 1, &DOCUMENT).pop(),
        actions: reader.texts("ActionNames", LIST_MAX, &Text::any(3, 128)),
        resources: reader.texts("ResourceArns", LIST_MAX, &ARN),
        resource_policy: reader.optional("ResourcePolicy", &DOCUMENT),
        resource_owner: reader.optional("ResourceOwner", &ARN),
        caller: reader.optional("CallerArn", &ARN),
        context,
        unsupported: list.or(reader.optional(option, &Text::any(1, 64)).map(|_| option)),
        page: super::actions::page(reader),
    }))
}
