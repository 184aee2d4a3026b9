//! Positions in the history of a Raft group.
//!
//! An index alone is not enough: after a disk was rolled back unnoticed, two histories can have
//! different entries at the same index. So a position also names the leader that wrote the entry.

use std::fmt;

use meridian_model::Timestamp;

use crate::records::groups::{LINEAGE_FORMAT, TENURES_MAX, Tenure};
use crate::records::recovery::Incarnation;
use crate::tables::region_state::RegionState;

/// One entry in one history. Audit records store it as numbers that are separated by dots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    incarnation: Incarnation,
    began_at: Timestamp,
    index: u64,
    /// `None` for a leader that was elected before the group began to record its leaders.
    tenure: Option<Tenure>,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.incarnation.0, self.began_at.as_millis(), self.index)?;
        if let Some(Tenure { first_index, term, node, first_command_at }) = self.tenure {
            let millis = first_command_at.map_or(0, Timestamp::as_millis);
            write!(f, ".{first_index}.{term}.{node}.{millis}")?;
        }
        Ok(())
    }
}

impl RegionState {
    /// Returns the position of an entry that this state has applied. `None` until the Region uses
    /// a storage format that records its leaders.
    #[must_use]
    pub fn position_at(&self, index: u64) -> Option<LogPosition> {
        (self.format() >= LINEAGE_FORMAT).then_some(LogPosition {
            incarnation: self.incarnation(),
            began_at: self.began_at()?,
            index,
            tenure: self.tenure_at(index).copied(),
        })
    }

    /// Returns whether the entry that this state has applied at `index` is not from `tenure`.
    #[must_use]
    pub fn has_other_writer(&self, index: u64, tenure: Option<&Tenure>) -> bool {
        match (self.tenure_at(index), tenure) {
            (Some(own), Some(other)) => !own.has_leader_of(other) || own.contradicts(other),
            (Some(_), None) => true,
            // A full list may have dropped that tenure.
            (None, Some(_)) => self.tenures().len() < TENURES_MAX,
            (None, None) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::Partition;

    use super::*;
    use crate::records::groups::GroupId;
    use crate::records::rows::{Change, Row};

    /// Node 1 is elected at each of these indexes, in the term with the same number.
    fn history(elections: impl IntoIterator<Item = u64>) -> RegionState {
        let mut state = RegionState::new("us-east-1".parse().unwrap(), Partition::Aws);
        state.commit(Change::Put(Row::Format(LINEAGE_FORMAT)));
        state.commit(Change::Put(Row::OwnGroup(GroupId::default())));
        for index in elections {
            let first_command_at = Some(Timestamp::from_millis(500));
            let tenure = Tenure { first_index: index, term: index, node: 1, first_command_at };
            state.commit(Change::Put(Row::Tenure(tenure)));
        }
        state
    }

    #[test]
    fn a_position_names_the_leader_that_wrote_the_entry() {
        let position = |index| history([10, 20]).position_at(index).unwrap().to_string();
        assert_eq!(
            [9, 19, 30].map(position),
            ["0.0.9", "0.0.19.10.10.1.500", "0.0.30.20.20.1.500"]
        );
    }

    #[test]
    fn a_forgotten_leader_is_no_sign_of_another_history() {
        let early = history([5]);
        assert!(history([10]).has_other_writer(6, early.tenure_at(6)));
        assert!(!history((10..).take(TENURES_MAX)).has_other_writer(6, early.tenure_at(6)));
    }
}
