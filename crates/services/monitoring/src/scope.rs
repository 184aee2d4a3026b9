//! The input and the result of an operation, besides its parameters.

use std::collections::BTreeMap;

use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes};
use meridian_model::{AccountId, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::monitoring::{Edit, MonitoringChange};
use meridian_system::workload::Budget;
use serde::Serialize;
use serde_json::Value;

use crate::Result;
use crate::audit_search::Lookup;
use crate::events::RuleCache;
use crate::metrics::{MetricStore, Sample};
use crate::plan::Plan;
use crate::tagging::TagCall;
use crate::topics::Receivers;

/// The settings of a node for these services.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The webhooks that the node may call.
    pub receivers: Receivers,
    /// True if all request rates are enforced, not only those that an operator has set.
    pub enforces_rates: bool,
    /// The accounts that may see the metrics of nodes and links.
    pub cluster_accounts: Vec<AccountId>,
    /// True in a cluster for development: it accepts `PutMetricData`, approves quotas at once, and
    /// shows the cluster to every account.
    pub is_for_development: bool,
}

impl Settings {
    /// Returns whether an account may see nodes and links.
    #[must_use]
    pub fn shows_cluster_to(&self, account: AccountId) -> bool {
        self.is_for_development || self.cluster_accounts.contains(&account)
    }
}

/// The tags that conditions of policies can test.
#[derive(Clone, Copy, Debug, Default)]
pub struct TagFacts<'a> {
    /// The tags of the resource.
    pub resource: Option<&'a BTreeMap<String, String>>,
    /// The tags that the request adds.
    pub added: Option<&'a BTreeMap<String, String>>,
    /// The keys of the tags that the request removes.
    pub removed: &'a [String],
}

/// The services of a node to an operation.
pub trait Host {
    /// Checks that the caller may perform `action` on a resource of its account.
    ///
    /// # Errors
    /// If access is denied.
    fn allow(&self, action: &str, resource: &str, tags: TagFacts<'_>) -> Result<()>;

    /// Checks that no `Deny` names a part of a resource for which the caller is allowed.
    ///
    /// # Errors
    /// If access is denied.
    fn check_part(&self, action: &str, part: &str, tags: TagFacts<'_>) -> Result<()>;

    /// Seals a secret for the state of the Region.
    ///
    /// # Errors
    /// If the node is sealed.
    fn seal(&self, place: &SecretBinding, secret: &SecretBytes) -> Result<SealedSecret>;
}

/// Everything that an operation may read.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The state of the Region.
    pub state: &'a RegionState,
    /// The metrics of the Region. Reading them blocks.
    pub metrics: &'a MetricStore,
    /// The compiled rules.
    pub rules: &'a RuleCache,
    /// The settings of the node.
    pub settings: &'a Settings,
    /// Permissions and secrets.
    pub host: &'a dyn Host,
    /// The account of the caller.
    pub account: AccountId,
    /// True if an operator has stopped the account's alarms, rules and deliveries.
    pub is_suspended: bool,
    /// The ARN of the caller.
    pub principal: &'a str,
    /// The session of the console that has signed for the caller.
    pub console: Option<&'a meridian_identity::ConsoleSession>,
    /// True if the caller uses TLS.
    pub is_secure: bool,
    /// Scheme and host at which the caller has reached the API.
    pub api_url: &'a str,
    /// The memory and time that the operation has left.
    pub budget: &'a Budget,
    /// The time of the Region.
    pub now: Timestamp,
}

/// The result of an operation.
#[derive(Debug)]
pub enum Reply {
    /// The response.
    Done(Value),
    /// A change, and the response after its commit.
    Change(Box<Plan>, Value),
    /// A search in the audit trails of all nodes.
    Search(Box<Lookup>),
    /// Values for the metrics. The response is empty.
    Record(Vec<Sample>),
    /// A request for each of these ARNs, or the reason why there is none.
    Tag(BTreeMap<String, Result<TagCall>>),
}

impl Reply {
    pub(crate) fn done(response: impl Serialize) -> Self {
        Self::Done(to_value(response))
    }

    /// `response` is `()` for an operation without output.
    pub(crate) fn change(change: impl Into<Plan>, response: impl Serialize) -> Self {
        Self::Change(Box::new(change.into()), to_value(response))
    }

    pub(crate) fn edit(edit: Edit, response: impl Serialize) -> Self {
        Self::change(MonitoringChange::from(edit), response)
    }
}

pub(crate) fn to_value(shape: impl Serialize) -> Value {
    serde_json::to_value(shape).expect("the keys of all maps in shapes are strings")
}
