//! The description of a fault: the same for command lines, JSON and scenarios.

use std::fmt;
use std::time::Duration;

use clap::{Args, ValueEnum};
use meridian_aws_protocol::query;
use meridian_aws_protocol::sigv4::Service;
use meridian_model::{ErrorCode, NodeName, Operation, Region};
use meridian_system::time_text::DurationArgument;
use serde::{Deserialize, Serialize};

use crate::links::{LOSS_MAX, LinkConditions};
use crate::percent::Percent;
use crate::target::{Nodes, Target};

const DEFAULT_DURATION: &str = "1m";
const DURATION_MAX: Duration = Duration::from_hours(24);

/// The errors that a fault can return; the first one is the default.
const CODES: [ErrorCode; 4] = [
    ErrorCode::KmsInternal,
    ErrorCode::DependencyTimeout,
    ErrorCode::KeyUnavailable,
    ErrorCode::ServiceUnavailable,
];

/// The effect of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// The target refuses connections from clients and other nodes.
    Stop,
    /// The target stops responding to clients and other nodes.
    Freeze,
    /// Messages between nodes are dropped.
    Partition,
    /// Messages between nodes are delayed.
    Delay,
    /// Requests fail with a server error.
    Error,
    /// Requests fail with a ThrottlingException.
    Throttle,
    /// Requests stall before they are executed.
    Hang,
    /// Requests are executed, but the connection closes before the response is sent.
    LoseResponse,
    /// Requests aren't executed, and their connections are reset.
    Reset,
    /// New grants work only with their grant tokens at first.
    LateGrants,
}

/// A fault.
#[derive(Clone, Debug, PartialEq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Fault {
    /// Type of fault. All except stop, freeze, partition and delay are request faults.
    #[arg(value_enum)]
    pub kind: FaultKind,
    /// What the fault applies to. For stop and freeze, pass a Region (us-east-1), a node
    /// (us-east-1/2), a leader (us-east-1/leader) or `witness`. For request faults, pass a Region,
    /// or omit it to affect all Regions.
    #[arg(long, visible_alias = "region")]
    #[serde(default, alias = "region", skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// For partition and delay: the two targets whose traffic is affected. Pass a single target to
    /// affect its traffic with all other nodes.
    #[arg(long, num_args = 1..=2, value_name = "TARGET")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub between: Vec<Target>,
    /// Affect only messages sent by the first --between target.
    #[arg(long)]
    #[serde(default, alias = "one_way", skip_serializing_if = "std::ops::Not::not")]
    pub one_way: bool,
    /// For delay: the delay in each direction. For hang: how long requests stall, which by default
    /// is until the fault expires. For late-grants: how long a new grant needs its token.
    #[arg(long, value_name = "DURATION")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<DurationArgument>,
    /// For delay: the maximum random delay to add.
    #[arg(long, value_name = "DURATION")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jitter: Option<DurationArgument>,
    /// For delay: the percentage of messages that have to be retransmitted, up to 50%.
    #[arg(long, value_name = "PERCENT")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Percent>,
    /// For request faults: a comma-separated list of KMS, IAM or STS operations to affect. Defaults
    /// to all operations.
    #[arg(long, value_delimiter = ',')]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<String>,
    /// For request faults: the percentage of requests to affect, such as 20%. Defaults to all
    /// requests.
    #[arg(long, value_name = "PERCENT")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<Percent>,
    /// For error: the error code to return. One of KMSInternalException (the default),
    /// DependencyTimeoutException, KeyUnavailableException or ServiceUnavailableException.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Random seed for jitter, message loss and the choice of affected requests.
    #[arg(long = "random-seed", value_name = "N")]
    #[serde(default, alias = "random_seed", skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// How long the fault lasts.
    #[arg(long = "for", value_name = "DURATION", default_value = DEFAULT_DURATION)]
    #[serde(rename = "for", default = "default_duration")]
    pub duration: DurationArgument,
}

fn default_duration() -> DurationArgument {
    DEFAULT_DURATION.parse().expect("the default is a duration")
}

/// Reasons why a fault is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFault {
    /// The kind has no such setting.
    #[error("{0} has no setting `{1}`")]
    Unused(FaultKind, &'static str),
    /// The kind needs this setting.
    #[error("{0} needs {1}")]
    Missing(FaultKind, &'static str),
    /// A setting has a value that is not allowed.
    #[error("{0}")]
    Value(&'static str),
    /// No service has this operation.
    #[error("{0:?} is not a KMS, IAM or STS operation")]
    Operation(String),
    /// A fault cannot return this code.
    #[error("{:?} is not one of {}", .0, CODES.map(ErrorCode::as_str).join(", "))]
    Code(String),
}

impl FaultKind {
    /// Returns whether faults of this kind affect requests at the gateway, and no nodes.
    #[must_use]
    pub const fn is_of_requests(self) -> bool {
        match self {
            Self::Stop | Self::Freeze | Self::Partition | Self::Delay => false,
            Self::Error
            | Self::Throttle
            | Self::Hang
            | Self::LoseResponse
            | Self::Reset
            | Self::LateGrants => true,
        }
    }

    const fn settings(self) -> &'static [&'static str] {
        match self {
            Self::Stop | Self::Freeze => &["target"],
            Self::Partition => &["between", "one-way"],
            Self::Delay => &["between", "one-way", "time", "jitter", "loss"],
            Self::Error => &["target", "operations", "share", "code"],
            Self::Hang => &["target", "operations", "share", "time"],
            Self::Throttle | Self::LoseResponse | Self::Reset => &["target", "operations", "share"],
            Self::LateGrants => &["target", "time"],
        }
    }
}

impl Fault {
    /// Checks everything that does not depend on the cluster.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check(&self) -> Result<(), InvalidFault> {
        if let Some(name) = self.given().find(|name| !self.kind.settings().contains(name)) {
            return Err(InvalidFault::Unused(self.kind, name));
        }
        if let Some(name) = self.missing() {
            return Err(InvalidFault::Missing(self.kind, name));
        }
        if let Some(unknown) = self.operations.iter().find(|name| !is_operation(name)) {
            return Err(InvalidFault::Operation(unknown.clone()));
        }
        if let Some(code) = self.code.as_ref().filter(|code| find_code(code).is_none()) {
            return Err(InvalidFault::Code(code.clone()));
        }
        self.wrong_value().map_or(Ok(()), |rule| Err(InvalidFault::Value(rule)))
    }

    fn given(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            ("target", self.target.is_some()),
            ("between", !self.between.is_empty()),
            ("one-way", self.one_way),
            ("time", self.time.is_some()),
            ("jitter", self.jitter.is_some()),
            ("loss", self.loss.is_some()),
            ("operations", !self.operations.is_empty()),
            ("share", self.share.is_some()),
            ("code", self.code.is_some()),
        ];
        all.into_iter().filter_map(|(name, is_given)| is_given.then_some(name))
    }

    fn missing(&self) -> Option<&'static str> {
        match self.kind {
            FaultKind::Stop | FaultKind::Freeze => self.target.is_none().then_some("`target`"),
            FaultKind::Partition | FaultKind::Delay if self.between.is_empty() => Some("`between`"),
            FaultKind::Delay => {
                (self.link() == LinkConditions::default()).then_some("`time`, `jitter` or `loss`")
            }
            FaultKind::LateGrants => self.time.is_none().then_some("`time`"),
            FaultKind::Partition
            | FaultKind::Error
            | FaultKind::Throttle
            | FaultKind::Hang
            | FaultKind::LoseResponse
            | FaultKind::Reset => None,
        }
    }

    fn wrong_value(&self) -> Option<&'static str> {
        let times = [self.time, self.jitter, Some(self.duration)];
        let names_node = self.target.as_ref().is_some_and(|target| target.nodes != Nodes::All);
        let rules = [
            (self.duration.0.is_zero(), "`for` must not be zero"),
            (times.iter().flatten().any(|it| it.0 > DURATION_MAX), "durations must be at most 24h"),
            (self.between.len() > 2, "`between` takes one or two targets"),
            (self.loss.is_some_and(|loss| loss > LOSS_MAX), "`loss` must be at most 50%"),
            (self.share == Some(Percent::default()), "`share` must be more than 0%"),
            (
                self.kind.is_of_requests() && names_node,
                "request faults apply to whole Regions, not to single nodes",
            ),
        ];
        rules.into_iter().find_map(|(is_broken, rule)| is_broken.then_some(rule))
    }

    /// Returns all targets.
    pub fn targets(&self) -> impl Iterator<Item = &Target> {
        self.target.iter().chain(&self.between)
    }

    /// Returns all targets, to replace leaders by nodes.
    pub fn targets_mut(&mut self) -> impl Iterator<Item = &mut Target> {
        self.target.iter_mut().chain(&mut self.between)
    }

    /// Returns whether the fault stops or freezes a node.
    #[must_use]
    pub fn halts(&self, node: &NodeName) -> bool {
        !self.kind.is_of_requests() && self.target.as_ref().is_some_and(|it| it.contains(node))
    }

    /// Returns whether the fault affects a message.
    #[must_use]
    pub fn affects_message(&self, from: &NodeName, to: &NodeName) -> bool {
        let leads = |from, to| match self.between.as_slice() {
            [one] => one.contains(from) && !one.contains(to),
            [one, other] => one.contains(from) && other.contains(to),
            _ => false,
        };
        self.halts(from) || self.halts(to) || leads(from, to) || (!self.one_way && leads(to, from))
    }

    /// Returns whether a request belongs to those of which the fault affects a share.
    #[must_use]
    pub fn selects_request(&self, region: &Region, operation: &str) -> bool {
        let is_named = |name: &String| name.eq_ignore_ascii_case(operation);
        self.kind.is_of_requests()
            && self.target.as_ref().is_none_or(|target| target.region == *region)
            && (self.operations.is_empty() || self.operations.iter().any(is_named))
    }

    /// Returns the code of the fault `error`.
    #[must_use]
    pub fn error_code(&self) -> ErrorCode {
        self.code.as_deref().and_then(find_code).unwrap_or(CODES[0])
    }

    /// Returns the conditions of the fault `delay`.
    #[must_use]
    pub fn link(&self) -> LinkConditions {
        let time = |given: Option<DurationArgument>| given.map_or(Duration::ZERO, |time| time.0);
        LinkConditions {
            delay: time(self.time),
            jitter: time(self.jitter),
            loss: self.loss.unwrap_or_default(),
        }
    }
}

fn is_operation(name: &str) -> bool {
    let actions = [Service::Iam, Service::Sts].into_iter().flat_map(query::actions);
    let operations = Operation::ALL.iter().map(|operation| operation.name());
    operations.chain(actions.map(|(name, _)| name)).any(|known| known.eq_ignore_ascii_case(name))
}

fn find_code(name: &str) -> Option<ErrorCode> {
    CODES.into_iter().find(|code| code.as_str().eq_ignore_ascii_case(name))
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no kind is hidden").get_name())
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        if let Some(target) = &self.target {
            write!(f, " {target}")?;
        }
        if let Some(first) = self.between.first() {
            let second = self.between.get(1).map_or("all others".to_owned(), Target::to_string);
            write!(f, " {first} {} {second}", if self.one_way { "to" } else { "and" })?;
        }
        let details = [
            self.time.map(|time| time.to_string()),
            self.jitter.map(|jitter| format!("jitter {jitter}")),
            self.loss.map(|loss| format!("loss {loss}")),
            self.share.map(|share| share.to_string()),
            self.code.clone(),
        ];
        let mut details = details.iter().flatten().chain(&self.operations);
        details.try_for_each(|detail| write!(f, ", {detail}"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use clap::Parser;
    use meridian_model::NodeId;

    use super::*;

    #[derive(Parser)]
    #[command(no_binary_name = true)]
    struct Line {
        #[command(flatten)]
        fault: Fault,
    }

    pub(crate) fn fault(line: &str) -> Fault {
        Line::parse_from(line.split(' ')).fault
    }

    pub(crate) fn node(name: &str) -> NodeName {
        let (region, id) = name.split_once('/').unwrap();
        NodeName { region: region.parse().unwrap(), node: NodeId(id.parse().unwrap()) }
    }

    #[test]
    fn mistakes_are_named() {
        for (line, expected) in [
            ("stop", "stop needs `target`"),
            ("partition", "partition needs `between`"),
            ("partition --target us-east-1", "partition has no setting `target`"),
            ("stop --target us-east-1 --share 5%", "stop has no setting `share`"),
            ("delay --between us-east-1", "delay needs `time`, `jitter` or `loss`"),
            ("delay --between us-east-1 --loss 51%", "at most 50%"),
            ("delay --between us-east-1 --time 2d", "at most 24h"),
            ("partition --between us-east-1 eu-west-1 --between us-west-2", "one or two"),
            ("hang --for 0s", "must not be zero"),
            ("hang --for 25h", "at most 24h"),
            ("hang --share 0%", "more than 0%"),
            ("throttle --region us-east-1/leader", "whole Regions"),
            (
                "error --operations Encrypt,Encrpyt",
                "\"Encrpyt\" is not a KMS, IAM or STS operation",
            ),
            ("error --code NotFoundException", "KMSInternalException"),
        ] {
            let mistake = fault(line).check().expect_err(line).to_string();
            assert!(mistake.contains(expected), "{line}: {mistake}");
        }
    }

    #[test]
    fn command_line_and_json_describe_the_same() {
        let json = r#"{"kind":"lose-response","region":"us-east-1","operations":["createuser"]}"#;
        let read: Fault = serde_json::from_str(json).unwrap();
        assert_eq!(read, fault("lose-response --target us-east-1 --operations createuser"));
        assert_eq!(read.check(), Ok(()));
        let delay = fault("delay --between us-east-1/2 --one-way --time 40ms --loss 1% --for 90s");
        assert_eq!(serde_json::from_value::<Fault>(serde_json::json!(delay)).unwrap(), delay);
        assert_eq!(delay.to_string(), "delay us-east-1/2 to all others, 40ms, loss 1%");
    }

    #[test]
    fn faults_select_messages() {
        let messages = [
            ("us-east-1/1", "us-east-1/2"),
            ("us-east-1/1", "eu-west-1/1"),
            ("eu-west-1/1", "us-east-1/2"),
            ("us-west-2/1", "us-east-1/1"),
            ("us-west-2/1", "eu-west-1/1"),
        ];
        for (line, expected) in [
            ("stop --target us-east-1", "xxxx."),
            ("freeze --target us-east-1/2", "x.x.."),
            ("partition --between us-east-1", ".xxx."),
            ("partition --between us-east-1/1", "xx.x."),
            ("partition --between us-east-1 eu-west-1", ".xx.."),
            ("partition --between us-east-1 eu-west-1 --one-way", ".x..."),
            ("delay --between us-east-1 us-east-1 --time 1s", "x...."),
            ("error --region us-east-1", "....."),
        ] {
            let mark = |(from, to)| {
                if fault(line).affects_message(&node(from), &node(to)) { 'x' } else { '.' }
            };
            assert_eq!(String::from_iter(messages.map(mark)), expected, "{line}");
        }
    }

    #[test]
    fn faults_select_requests() {
        let region = "us-east-1".parse().unwrap();
        for (line, expected) in [
            ("error", true),
            ("error --region us-east-1 --operations decrypt,encrypt", true),
            ("error --region eu-west-1", false),
            ("error --operations Decrypt", false),
            ("stop --region us-east-1", false),
        ] {
            assert_eq!(fault(line).selects_request(&region, "Encrypt"), expected, "{line}");
        }
    }

    #[test]
    fn the_seed_field_also_accepts_the_name_of_its_flag() {
        for name in ["seed", "random_seed"] {
            let json = serde_json::json!({"kind": "error", name: 7, "for": "0.5s"});
            let fault: Fault = serde_json::from_value(json).expect(name);
            let written = serde_json::json!({"kind": "error", "seed": 7, "for": "500ms"});
            assert_eq!(serde_json::to_value(fault).expect("JSON"), written);
        }
    }
}
