//! Whether nodes without data may found a new Raft group.
//!
//! To Raft, a Region that has lost all its disks looks like a new one. Other parts of the program
//! can tell them apart, and each node reports what they have found.

use crate::proto::node_report;

/// What a node without data knows about the past of its Region. Later variants take precedence.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Founding {
    /// The Region is new, or this node has data.
    #[default]
    Allowed,
    /// The Region may have had data. The text says what can't be asked.
    Undecided(String),
    /// The Region has had data. The text gives the evidence.
    Refused(String),
    /// An operator wants an empty Region, whatever its past.
    Ordered,
}

impl Founding {
    /// Combines the reports of all nodes. One node's doubt counts, because each may have a backup
    /// directory of its own.
    pub fn of_region<'a>(nodes: impl IntoIterator<Item = &'a Self>) -> Self {
        nodes.into_iter().max().cloned().unwrap_or_default()
    }

    /// Returns why no group is founded, and what an operator can do; `None` if one is.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        match self {
            Self::Allowed | Self::Ordered => None,
            Self::Undecided(cause) => Some(format!(
                "no node has data, and Meridian can't tell yet whether this Region is new or has \
                 lost its data, because {cause}. A new Region starts by itself once that is fixed. \
                 If the Region had data, stop one node and run `meridian node restore` on it. If \
                 you are sure that it is new and can't wait, run `meridian region resume`"
            )),
            Self::Refused(evidence) => Some(format!(
                "this Region has lost its data: no node has any, but {evidence}. Check that the \
                 nodes have the right disks. If the data is gone, stop one node, run `meridian \
                 node restore` on it, and start it again. To give up all the Region's keys \
                 instead, run `meridian region resume`"
            )),
        }
    }

    pub(crate) fn to_wire(&self) -> Option<node_report::Founding> {
        match self {
            Self::Allowed => None,
            Self::Undecided(cause) => Some(node_report::Founding::Undecided(cause.clone())),
            Self::Refused(evidence) => Some(node_report::Founding::Refused(evidence.clone())),
            Self::Ordered => Some(node_report::Founding::Ordered(true)),
        }
    }

    pub(crate) fn from_wire(founding: Option<node_report::Founding>) -> Self {
        match founding {
            None => Self::Allowed,
            Some(node_report::Founding::Undecided(cause)) => Self::Undecided(cause),
            Some(node_report::Founding::Refused(evidence)) => Self::Refused(evidence),
            Some(node_report::Founding::Ordered(_)) => Self::Ordered,
        }
    }
}
