//! Positions in the history of a Raft group, and the question whether a state includes one.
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

impl LogPosition {
    /// Returns `None` unless `text` is a displayed position.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let numbers: Vec<u64> = text.split('.').map(str::parse).collect::<Result<_, _>>().ok()?;
        let (&[incarnation, began_at, index], tenure) = numbers.split_first_chunk()?;
        let tenure = match *tenure {
            [] => None,
            [first_index, term, node, millis] => {
                let first_command_at = (millis > 0).then_some(Timestamp::from_millis(millis));
                Some(Tenure { first_index, term, node, first_command_at })
            }
            _ => return None,
        };
        let incarnation = Incarnation(incarnation.try_into().ok()?);
        Some(Self { incarnation, began_at: Timestamp::from_millis(began_at), index, tenure })
    }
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

    /// Returns whether this state, which ends at `last_index`, lacks an entry of its own group or
    /// of one that was restored later.
    #[must_use]
    pub fn lacks(&self, position: &LogPosition, last_index: u64) -> bool {
        position.incarnation > self.incarnation()
            || self.is_group_of(position) && position.index > last_index
            || self.contradicts(position, last_index)
    }

    /// Returns the time of the restore or recovery by which this group has replaced the group of
    /// `position`. Whatever that group did afterwards is missing here.
    #[must_use]
    pub fn replaced_at(&self, position: &LogPosition) -> Option<Timestamp> {
        let own = self.incarnation();
        (position.incarnation < own).then(|| Timestamp::from_millis(u64::from(own.0) * 1_000))
    }

    /// Returns whether no continuation of this state, which ends at `last_index`, can include an
    /// entry of its own group.
    #[must_use]
    pub fn contradicts(&self, position: &LogPosition, last_index: u64) -> bool {
        let index = position.index.min(last_index);
        let names_writer = position.tenure.is_none_or(|tenure| tenure.first_index <= index);
        self.is_group_of(position)
            && names_writer
            && self.has_other_writer(index, position.tenure.as_ref())
    }

    fn is_group_of(&self, position: &LogPosition) -> bool {
        self.incarnation() == position.incarnation && self.began_at() == Some(position.began_at)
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
    fn a_state_lacks_later_entries_and_those_of_other_leaders() {
        let state = history([10, 20]);
        for (text, is_lacking, case) in [
            ("0.0.9", false, "before the first recorded leader"),
            ("0.0.19.10.10.1.500", false, "the end of a tenure"),
            ("0.0.30.20.20.1.500", false, "the last entry"),
            ("0.0.20.20.20.1.0", false, "before the leader's first command"),
            ("0.0.31.20.20.1.500", true, "a later entry"),
            ("0.0.10", true, "the first leader went on"),
            ("0.0.20.10.10.1.500", true, "a later leader went on"),
            ("0.0.9.8.8.1.500", true, "an unknown leader"),
            ("0.0.25.20.20.1.400", true, "the same term was won twice"),
            ("7.0.9", true, "a group that was restored later"),
            ("0.7.31", false, "a group that started empty"),
        ] {
            let position = LogPosition::parse(text).unwrap();
            assert_eq!(position.to_string(), text);
            assert_eq!(state.lacks(&position, 30), is_lacking, "{case}");
        }
    }

    #[test]
    fn a_later_entry_contradicts_a_state_only_if_its_leader_was_replaced_there() {
        let contradicts = |other: &[u64]| {
            let position = history(other.iter().copied()).position_at(40).unwrap();
            history([10, 20]).contradicts(&position, 30)
        };
        assert!(!contradicts(&[10, 20]));
        assert!(!contradicts(&[10, 20, 35]));
        assert!(contradicts(&[10]));
        assert!(contradicts(&[10, 25]));
    }

    #[test]
    fn a_forgotten_leader_is_no_sign_of_another_history() {
        let position = history([5]).position_at(6).unwrap();
        assert!(!history((10..).take(TENURES_MAX)).lacks(&position, 5_000));
    }

    #[test]
    fn other_strings_are_no_positions() {
        for text in ["", "0.0", "0.0.1.2", "0.0.x", "4294967296.0.1"] {
            assert_eq!(LogPosition::parse(text), None, "{text}");
        }
    }
}
