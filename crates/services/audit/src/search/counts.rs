//! The result of counting calls instead of listing them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::fields::Fields;
use crate::index::Tally;

/// What the calls of one tally have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Call {
    /// The caller's ARN, or else its service or its ID.
    pub principal: Option<String>,
    /// The `eventName`.
    pub operation: String,
    /// The `errorCode`.
    pub error: Option<String>,
}

/// Tallies by principal, operation and error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
// JSON has no maps with such keys.
#[serde(from = "Vec<(Call, Tally)>", into = "Vec<(Call, Tally)>")]
pub struct Counts(BTreeMap<Call, Tally>);

impl Counts {
    /// Adds the calls of another page or node.
    pub fn add(&mut self, other: Self) {
        for (call, tally) in other.0 {
            self.0.entry(call).or_default().add(tally);
        }
    }

    /// Returns the tallies, in the order of their calls.
    #[must_use]
    pub const fn tallies(&self) -> &BTreeMap<Call, Tally> {
        &self.0
    }

    pub(super) fn add_kind(&mut self, kind: &Fields<'_>, tally: Tally) {
        let call = Call {
            principal: kind.principal().map(str::to_owned),
            operation: kind.event_name.to_string(),
            error: kind.error_code.as_deref().map(str::to_owned),
        };
        self.0.entry(call).or_default().add(tally);
    }
}

impl From<Vec<(Call, Tally)>> for Counts {
    fn from(tallies: Vec<(Call, Tally)>) -> Self {
        Self(tallies.into_iter().collect())
    }
}

impl From<Counts> for Vec<(Call, Tally)> {
    fn from(counts: Counts) -> Self {
        counts.0.into_iter().collect()
    }
}
