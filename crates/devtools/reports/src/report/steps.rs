//! The steps of a run.

use std::time::Duration;

use meridian_faults::Fault;
use meridian_system::time_text::millis;
use serde::Serialize;

/// The kinds of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StepKind {
    /// A fault.
    Fault,
    /// A promotion or a fail-back.
    Failover,
    /// A program.
    Command,
    /// A restart of the application.
    Restart,
    /// An automatic takeover, which the cluster carries out on its own.
    Takeover,
}

impl StepKind {
    /// Returns whether such a step can force a promotion.
    #[must_use]
    pub const fn can_force(self) -> bool {
        match self {
            Self::Failover | Self::Command => true,
            Self::Fault | Self::Restart | Self::Takeover => false,
        }
    }
}

/// The two Regions of a forced promotion.
#[derive(Clone, Debug, Serialize)]
pub struct Promotion {
    /// The Region that was replaced.
    pub from: String,
    /// The Region that took over.
    pub to: String,
}

/// A step that was executed.
#[derive(Clone, Debug, Serialize)]
pub struct StepRun {
    /// Its kind.
    pub kind: StepKind,
    /// Its description.
    pub name: String,
    /// Its start.
    pub from_ms: u64,
    /// Its end.
    pub to_ms: u64,
    /// Number of the requests and messages that a fault has affected.
    pub hits: Option<u64>,
    /// The text that it has reported.
    pub result: String,
    /// The reason why it has failed.
    pub problem: Option<String>,
    /// Its Regions, if it is a forced promotion.
    pub promotion: Option<Promotion>,
    /// Its fault, if it has begun one.
    #[serde(skip)]
    pub fault: Option<Fault>,
}

impl StepRun {
    /// Returns a step that begins at this time.
    #[must_use]
    pub fn begin(kind: StepKind, name: String, at: Duration) -> Self {
        let from_ms = millis(at);
        Self {
            kind,
            name,
            from_ms,
            to_ms: from_ms,
            hits: None,
            result: String::new(),
            problem: None,
            promotion: None,
            fault: None,
        }
    }
}
