//! What follows from the list of files in one place: how far its chains reach, and which files
//! have expired. These functions do no I/O.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::Timestamp;
use meridian_state::records::recovery::BackupPosition;
use meridian_storage::Moment;
use serde::{Deserialize, Serialize};

use super::names::{ChainId, Kind, Lineage, Name};

/// A draft, or a chain without a base, is abandoned once nobody has written to it for this time.
const ABANDONED_AFTER: Duration = Duration::from_mins(30);

/// A file in a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Listed {
    pub(super) name: Name,
    pub(super) bytes: u64,
    /// The time since it was last written.
    pub(super) age: Duration,
    pub(super) content: Content,
}

/// What a place can tell about a file without any key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Content {
    /// The place hasn't read the file, because a later base replaces it.
    Unread,
    /// The file is whole, and ends at this moment.
    Until(Moment),
    /// The file is damaged or cut off. Its beginning may be usable, up to this moment.
    Damaged(Moment),
}

impl Listed {
    /// Returns `None` if the end is unknown.
    pub(super) const fn end(&self) -> Option<Moment> {
        match self.content {
            Content::Unread => None,
            Content::Until(end) | Content::Damaged(end) => Some(end),
        }
    }

    pub(super) fn is_usable_base(&self) -> bool {
        self.name.kind == Kind::Base && !matches!(self.content, Content::Damaged(_))
    }
}

/// The summary of one chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Chain {
    pub(super) id: ChainId,
    /// The nodes that have written to it.
    pub(super) writers: BTreeSet<u64>,
    /// `None` without a usable base.
    pub(super) extent: Option<Extent>,
}

/// The newest base of a chain, and the logs that continue it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extent {
    pub(super) base: Name,
    pub(super) base_bytes: u64,
    pub(super) log_bytes: u64,
    /// The last moment that a restore could reach.
    pub(super) end: Moment,
}

/// How far a place has the history of one Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct End {
    /// The Raft group.
    pub lineage: Lineage,
    /// The last entry.
    #[serde(flatten)]
    pub moment: Moment,
}

impl End {
    /// Returns the place of this end among those of all Raft groups.
    #[must_use]
    pub const fn position(self) -> BackupPosition {
        BackupPosition { at: Timestamp::from_millis(self.moment.at_ms), index: self.moment.index }
    }

    /// Returns whether this is later than the entry `index` of `lineage`, in the same Raft group or
    /// in one that has replaced it.
    #[must_use]
    pub fn is_after(&self, lineage: Lineage, index: u64) -> bool {
        self.lineage.rank > lineage.rank || (self.lineage == lineage && self.moment.index > index)
    }
}

/// Splits files, which are sorted by name, by their chain.
pub(super) fn by_chain(files: &[Listed]) -> impl Iterator<Item = &[Listed]> {
    files.chunk_by(|first, second| first.name.chain == second.name.chain)
}

/// Summarizes files that are sorted by name.
pub(super) fn chains(files: &[Listed]) -> Vec<Chain> {
    let summary = |files: &[Listed]| Chain {
        id: files[0].name.chain,
        writers: files.iter().map(|file| file.name.node).collect(),
        extent: extent(files),
    };
    by_chain(files).map(summary).collect()
}

fn extent(chain: &[Listed]) -> Option<Extent> {
    let base = chain.iter().rfind(|file| file.is_usable_base())?;
    let (mut end, mut log_bytes) = (base.name.start, 0);
    for log in chain.iter().filter(|file| file.name.is_log()) {
        if log.name.start.index <= end.index
            && let Some(further) = log.end().filter(|further| further.index > end.index)
        {
            end = further;
            log_bytes += log.bytes;
        }
    }
    Some(Extent { base: base.name, base_bytes: base.bytes, log_bytes, end })
}

/// Returns the furthest end of each lineage, with the highest rank last.
pub(super) fn ends(chains: &[Chain]) -> Vec<End> {
    let end = |chain: &Chain| Some(End { lineage: chain.id.lineage, moment: chain.extent?.end });
    let mut ends: Vec<End> = chains.iter().filter_map(end).collect();
    ends.sort_unstable_by(|first, second| second.cmp(first));
    ends.dedup_by_key(|end| end.lineage);
    ends.reverse();
    ends
}

/// Returns the files that no restore to a moment within `retention` needs.
///
/// A file expires only once it is that old itself, and so is a later base of its lineage. So a
/// sender can't remove history by writing more, and no other Raft group displaces the last chain.
pub(super) fn expired(files: &[Listed], retention: Duration) -> Vec<Name> {
    let is_old_base = |file: &&Listed| file.is_usable_base() && file.age >= retention;
    let old_bases: Vec<Name> = files.iter().filter(is_old_base).map(|file| file.name).collect();
    let mut expired = Vec::new();
    for chain in by_chain(files) {
        let last = chain[chain.len() - 1].name;
        let is_idle_for = |time: Duration| chain.iter().all(|file| file.age >= time);
        let is_replaced = |base: &Name| {
            base.chain != last.chain
                && base.chain.lineage == last.chain.lineage
                && (base.start.index, base.chain) > (last.start.index, last.chain)
        };
        let has_base = chain.iter().any(|file| file.name.kind == Kind::Base);
        let is_over = if has_base {
            is_idle_for(retention) && old_bases.iter().any(is_replaced)
        } else {
            is_idle_for(ABANDONED_AFTER)
        };
        let anchor = chain.iter().rfind(is_old_base).map_or(0, |base| base.name.start.index);
        let is_expired = |file: &&Listed| match file.name.kind {
            Kind::Draft => file.age >= ABANDONED_AFTER,
            Kind::Base | Kind::Log | Kind::ClosedLog(_) => {
                let last_index = file.end().unwrap_or(file.name.start).index;
                let is_before = file.name.start.index < anchor && last_index <= anchor;
                is_over || (is_before && file.age >= retention)
            }
        };
        expired.extend(chain.iter().filter(is_expired).map(|file| file.name));
    }
    expired
}
