//! The names of the files in a chain: `LINEAGE_CHAIN_START_WRITER.base` or `.segments`, since other
//! tools would clean up a `.log`. A log in a bucket can't grow, so its name also has its end.
//!
//! Names are hints that nobody has authenticated. A restore checks them against the content.

use std::fmt;

use meridian_state::RegionState;
use meridian_storage::Moment;
use serde::{Deserialize, Serialize};

use crate::names::history_of;

/// Identifies the history of one Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lineage {
    /// See [`RegionState::rank_among_groups`].
    pub rank: u64,
    /// Differs between two groups that both started empty.
    pub history: u32,
}

impl Lineage {
    /// Returns `None` if the Region has no data yet.
    #[must_use]
    pub fn of(state: &RegionState) -> Option<Self> {
        let history = u32::from_str_radix(&history_of(state)?, 16).ok()?;
        Some(Self { rank: state.rank_among_groups(), history })
    }
}

/// Identifies a chain among those of its lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ChainId {
    pub(super) lineage: Lineage,
    /// Changes with the recovery key, and with whether bases include the root key.
    pub(super) keys: u32,
    pub(super) random: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Kind {
    Base,
    /// A base that is still being written.
    Draft,
    Log,
    /// A log that ends at this moment.
    ClosedLog(Moment),
}

/// A name, ordered by chain and start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Name {
    pub(super) chain: ChainId,
    /// The moment of a base, or the one after which a log begins.
    pub(super) start: Moment,
    pub(super) kind: Kind,
    /// The node that writes the file.
    pub(super) node: u64,
    /// Keeps two attempts apart.
    pub(super) random: u32,
}

impl Name {
    /// Returns `None` for all other files.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (stem, extension) = text.rsplit_once('.')?;
        let fields: Vec<&str> = stem.split(['_', '-']).collect();
        let (&[rank, history, keys, chain, index, at_ms, node, random], end) =
            fields.split_first_chunk()?;
        let hex = |field: &str| u32::from_str_radix(field, 16).ok();
        let moment = |index: &str, at_ms: &str| {
            Some(Moment { index: index.parse().ok()?, at_ms: at_ms.parse().ok()? })
        };
        let kind = match (extension, end) {
            ("base", []) => Kind::Base,
            ("part", []) => Kind::Draft,
            ("segments", []) => Kind::Log,
            ("segments", &[index, at_ms]) => Kind::ClosedLog(moment(index, at_ms)?),
            _ => return None,
        };
        let lineage = Lineage { rank: rank.parse().ok()?, history: hex(history)? };
        let name = Self {
            chain: ChainId { lineage, keys: hex(keys)?, random: hex(chain)? },
            start: moment(index, at_ms)?,
            kind,
            node: node.parse().ok()?,
            random: hex(random)?,
        };
        (name.to_string() == text).then_some(name)
    }

    pub(super) const fn is_log(&self) -> bool {
        matches!(self.kind, Kind::Log | Kind::ClosedLog(_))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { chain: ChainId { lineage, keys, random: chain }, start, kind, node, random } =
            self;
        write!(f, "{}-{:08x}_{keys:08x}-{chain:08x}", lineage.rank, lineage.history)?;
        write!(f, "_{:012}-{}_{node}-{random:08x}", start.index, start.at_ms)?;
        match kind {
            Kind::Base => f.write_str(".base"),
            Kind::Draft => f.write_str(".part"),
            Kind::Log => f.write_str(".segments"),
            Kind::ClosedLog(end) => write!(f, "_{:012}-{}.segments", end.index, end.at_ms),
        }
    }
}
