//! The operations that occur in one run, and their frequency. Each run leaves out some operations,
//! so that the others are combined more often.
//!
//! Source: Groce and others, "Swarm Testing", 2012: many runs that each leave out some features
//! find more bugs than runs with all features.

use crate::Seed;

/// An operation that users or operators request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserOperation {
    Replicate,
    Rotate,
    EnableRotation,
    DisableRotation,
    ChangePrimary,
    Disable,
    Enable,
    Delete,
    CancelDeletion,
    Import,
    RemoveMaterial,
    Describe,
    ChangeIdentities,
    /// A forced failover. The operator believes that the Region of the primary is lost, which may
    /// be wrong.
    Promote,
    /// Discards the outbox for a Region that cannot be reached. It gets a resync from the state
    /// later.
    TrimOutbox,
    /// A forced move of the home Region of identities.
    MoveIdentityHome,
}

/// The operations of one run, with their weights.
pub(crate) struct OperationMix(Vec<(UserOperation, u64)>);

impl OperationMix {
    /// Chooses a random part of [`ALL`].
    pub(crate) fn draw(seed: &mut Seed) -> Self {
        Self(
            ALL.into_iter()
                .filter(|(_, _, of_eight)| seed.below(8) < *of_eight)
                .map(|(ask, weight, _)| (ask, weight))
                .collect(),
        )
    }

    pub(crate) fn has(&self, wanted: UserOperation) -> bool {
        self.0.iter().any(|(ask, _)| *ask == wanted)
    }

    /// Returns a random operation by weight; `None` if this run has none.
    pub(crate) fn pick(&self, seed: &mut Seed) -> Option<UserOperation> {
        let sum: u64 = self.0.iter().map(|(_, weight)| weight).sum();
        let mut left = if sum == 0 { return None } else { seed.below(sum) };
        for (ask, weight) in &self.0 {
            match left.checked_sub(*weight) {
                Some(rest) => left = rest,
                None => return Some(*ask),
            }
        }
        None
    }
}

/// All operations, each with its weight and the number of runs, of eight, in which it occurs.
const ALL: [(UserOperation, u64, u64); 16] = [
    (UserOperation::Replicate, 24, 6),
    (UserOperation::Rotate, 24, 6),
    (UserOperation::EnableRotation, 10, 5),
    (UserOperation::DisableRotation, 3, 2),
    (UserOperation::ChangePrimary, 30, 7),
    (UserOperation::Disable, 4, 3),
    (UserOperation::Enable, 8, 6),
    (UserOperation::Delete, 4, 3),
    (UserOperation::CancelDeletion, 6, 4),
    (UserOperation::Import, 24, 5),
    (UserOperation::RemoveMaterial, 3, 2),
    (UserOperation::Describe, 6, 3),
    (UserOperation::ChangeIdentities, 4, 3),
    (UserOperation::Promote, 8, 2),
    (UserOperation::TrimOutbox, 8, 3),
    (UserOperation::MoveIdentityHome, 2, 1),
];
