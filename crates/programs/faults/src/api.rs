//! The bodies of the HTTP API of faults; docs/guides/faults.md describes it for users.

use std::fmt;

use meridian_model::Region;
use serde::{Deserialize, Serialize};

use crate::fault::Fault;
use crate::traffic::{Burst, RequestKind};

/// Lists, adds and clears faults at a gateway; gives a node the faults of a gateway.
pub const FAULTS: &str = "/faults";
/// Returns the [`Traffic`] since the last request. The body `true` begins a new recording.
pub const TRAFFIC: &str = "/faults/traffic";
/// At a gateway, tries to open what applications were handed. At a node, makes one such attempt.
pub const RECOVERY: &str = "/faults/recovery";
/// Returns the [`Unserved`] requests.
pub const UNSERVED: &str = "/faults/unserved";
/// Executes a [`Failover`].
pub const FAILOVER: &str = "/faults/failover";

/// The `User-Agent` of probes. A gateway doesn't count requests whose `User-Agent` contains it.
pub const PROBE_AGENT: &str = "meridian-probe";

/// A fault that is active, or has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedFault {
    /// The ID that the gateway has given it.
    pub id: String,
    /// The fault, with nodes instead of leaders.
    pub fault: Fault,
    /// The time until it ends; 0 afterwards.
    pub remaining_ms: u64,
    /// Number of the requests and messages that it has affected.
    pub hits: u64,
}

/// The faults of a gateway.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FaultList {
    /// The active faults, oldest first.
    pub faults: Vec<ListedFault>,
    /// The latest faults that have ended.
    pub ended: Vec<ListedFault>,
    /// The one-way delay between Regions that the cluster simulates without any fault.
    pub link_delay_ms: u64,
    /// The gateway's [`build`]. Version 0.4.0 doesn't name it.
    pub build: Option<String>,
}

/// Names this program's version and how it was compiled, which decides how fast it is.
#[must_use]
pub fn build() -> String {
    let kind = if cfg!(debug_assertions) { "debug" } else { "optimized" };
    format!("{}, {kind} build", env!("CARGO_PKG_VERSION"))
}

/// A command of an operator that tests need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub enum Failover {
    /// `meridian region promote`, with the identities if the lost Region is their home.
    Promote {
        /// The Region that takes over.
        region: Region,
        /// The Region that is lost.
        from: Region,
    },
    /// `meridian region fail-back`
    FailBack {
        /// The Region that gets its roles back.
        to: Region,
    },
}

impl Failover {
    /// Returns the Region that gets the roles.
    #[must_use]
    pub const fn region(&self) -> &Region {
        let (Self::Promote { region, .. } | Self::FailBack { to: region }) = self;
        region
    }
}

impl fmt::Display for Failover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote { region, from } => write!(f, "promote {region} to replace {from}"),
            Self::FailBack { to } => write!(f, "fail back to {to}"),
        }
    }
}

/// The requests of applications that a gateway has seen.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Traffic {
    /// The present time on the gateway's clock.
    pub now_ms: u64,
    /// False if the gateway has not been counting since the last request for this.
    pub is_complete: bool,
    /// The requests that have ended since then.
    pub ended: Vec<(RequestKind, Burst)>,
    /// The requests that have no response yet.
    pub pending: Vec<(RequestKind, Burst)>,
}

/// The KMS requests that no node has answered, and that are therefore in no Region's metrics.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Unserved {
    /// The gateway's present time, in milliseconds since 1970.
    pub now_ms: u64,
    /// Their number for each minute since 1970, and each Region.
    pub minutes: Vec<(u64, Region, u64)>,
}

/// A response that has only a message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Message {
    /// The text.
    pub message: String,
}
