//! The status of automatic failover.

use meridian_model::Region;
use meridian_state::records::plans::Terms;
use serde::{Deserialize, Serialize};

use crate::admin::listed::Listed;
use crate::admin::status::Member;

/// The part of one Region in automatic failover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverStatus {
    /// True if the standby would take over if this Region were lost now.
    pub is_protected: bool,
    /// The reason why it would not.
    #[serde(rename = "obstacle")]
    pub blocker: Option<String>,
    /// Why the plan makes this Region refuse shared changes now, and what ends that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked_changes: Option<String>,
    /// The plan of this Region.
    pub plan: Option<PlanStatus>,
    /// The Regions whose standby this one is.
    pub standby_for: Vec<StandbyStatus>,
    /// The number of forged, repeated or outdated decisions that had no effect here.
    pub refused_decisions: u64,
}

/// A plan, according to its owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools)] // independent facts, sent as JSON fields
pub struct PlanStatus {
    /// The choices of the operator.
    pub terms: Terms,
    /// `paired`, `alone` or `replaced`.
    pub state: String,
    /// True if the witness responds to this Region, and knows the plan.
    pub reaches_witness: bool,
    /// What the witness reports about itself. `None` if it doesn't respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<WitnessStatus>,
    /// Always true. The `status` command of 0.4.0 shows `unknown` without it.
    #[serde(default)]
    pub is_health_known: bool,
    /// True if the standby's own plan would make it refuse shared changes after a takeover.
    #[serde(default)]
    pub standby_would_refuse_changes: bool,
    /// True if a certificate in one of the standby's chains has expired, so clients may refuse it.
    #[serde(default)]
    pub standby_has_expired_certificate: bool,
    /// The multi-Region primary keys without a replica in the standby.
    pub uncovered_keys: Listed<String>,
}

/// The health of a witness.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WitnessStatus {
    /// The reason why it couldn't decide about a takeover.
    pub obstacle: Option<String>,
    /// The node that has answered.
    pub leader: u64,
    /// Its nodes. Empty for a Region, which has a status of its own.
    pub nodes: Vec<Member>,
}

/// A plan, according to its standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StandbyStatus {
    /// The owner of the plan.
    pub region: Region,
    /// `waiting`, `joined`, `taking over` or `took over`.
    pub state: String,
    /// The time since the last heartbeat of the owner, in milliseconds.
    pub silence_ms: u64,
    /// The reason why no takeover would begin now.
    #[serde(rename = "obstacle")]
    pub blocker: Option<String>,
    /// The roles that a takeover leaves to an operator: key IDs, and `identities`.
    pub skipped_roles: Listed<String>,
    /// The number of takeovers under this plan.
    pub takeovers: u64,
}
