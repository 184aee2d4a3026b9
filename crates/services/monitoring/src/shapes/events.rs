//! EventBridge: the bus, rules and their targets.

use std::collections::BTreeMap;

use meridian_aws_protocol::documents::Entries;
use meridian_aws_protocol::sigv4::MonitoringService;
use serde::{Deserialize, Serialize};

use super::Empty;

/// A target. `Paths` is a plain map in requests and in the stored form, which is its JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Target<Paths = BTreeMap<String, String>> {
    pub id: String,
    pub arn: String,
    /// It has no effect.
    pub role_arn: Option<String>,
    pub input: Option<String>,
    pub input_path: Option<String>,
    pub input_transformer: Option<InputTransformer<Paths>>,
    /// It has no effect: a topic accepts every message at once.
    pub retry_policy: Option<RetryPolicy>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InputTransformer<Paths> {
    pub input_paths_map: Paths,
    pub input_template: String,
}

/// A target in a response, which leaves out an empty map.
pub type ListedTarget = Target<Option<Entries<String>>>;

shapes! {
    RetryPolicy { maximum_retry_attempts: Option<u32>, maximum_event_age_in_seconds: Option<u32> }
    TargetList { targets: Vec<ListedTarget>, next_token: Option<String> }
    TargetFailures { failed_entry_count: u32, failed_entries: Vec<Empty> }
    Rule {
        name: String,
        arn: String,
        event_pattern: String,
        state: String,
        description: Option<String>,
        role_arn: Option<String>,
        event_bus_name: String,
        created_by: Option<String>,
    }
    RuleArn { rule_arn: String }
    RuleList { rules: Vec<Rule>, next_token: Option<String> }
    PatternResult { result: bool }
    EventBus { name: String, arn: String }
    EventBusList { event_buses: Vec<EventBus> }
}

requests! {
    EventBridge:
    DeleteRule { name: String } -> Empty;
    DescribeRule { name: String } -> Rule;
    DisableRule { name: String } -> Empty;
    EnableRule { name: String } -> Empty;
    ListRules { next_token: Option<String> } -> RuleList;
    ListTargetsByRule { rule: String } -> TargetList;
    PutRule {
        name: String,
        event_pattern: String,
        state: Option<String>,
        description: Option<String>,
        role_arn: Option<String>,
    } -> RuleArn;
    PutTargets { rule: String, targets: Vec<Target> } -> TargetFailures;
    RemoveTargets { rule: String, ids: Vec<String> } -> TargetFailures;
    TestEventPattern { event_pattern: String, event: String } -> PatternResult;
}
