//! One copy of the data, and the real names for the model's Regions and groups.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use meridian_model::Timestamp;
use meridian_state::records::groups::GroupId;
use meridian_state::records::ownership::{Groups, Owner, Rank, Record};
use meridian_state::records::recovery::Incarnation;

use super::REGIONS;
use crate::names::name;
use crate::set::{Region, Set};

/// A Raft group, named by the second in which it was restored. A Region's first group is 0.
pub(super) type Group = u8;

pub(super) fn time(seconds: u8) -> Timestamp {
    Timestamp::from_millis(u64::from(seconds) * 1_000)
}

pub(super) fn owner(region: Region, group: Group) -> Owner {
    // The first owner is neither the oldest nor the youngest Region, so ties can go either way.
    let began_at = time([1, 0, 2][usize::from(region)]);
    let group = GroupId { incarnation: Incarnation(group.into()), founder: 0, began_at };
    Owner { region: name(region).clone(), group }
}

pub(super) fn groups(accepted: [Group; 3]) -> Groups {
    let owners = REGIONS.into_iter().zip(accepted).map(|(region, group)| owner(region, group));
    owners.map(|owner| (owner.region, owner.group)).collect()
}

/// A copy of the data. The rules see only the record; the other fields are for the invariants.
#[derive(Clone, Debug, Hash)]
pub(super) struct Snapshot {
    pub(super) record: Record,
    /// The changes by their unique numbers, each with the rank that it led to.
    pub(super) changes: BTreeMap<u8, Rank>,
    /// The time of the last promotion or takeover that this copy descends from, or 0.
    pub(super) forced_at: u8,
    /// The renewals that this copy descends from, numbered from 1.
    pub(super) renewals: Set,
    /// The Regions that have passed ownership on in this generation.
    pub(super) former_owners: Set,
    /// True if this copy descends from a forgery.
    pub(super) is_forged: bool,
}

impl Snapshot {
    pub(super) fn first() -> Self {
        Self {
            record: Record::first(0, owner(0, 0), time(0)),
            changes: BTreeMap::new(),
            forced_at: 0,
            renewals: Set::EMPTY,
            former_owners: Set::EMPTY,
            is_forged: false,
        }
    }

    pub(super) fn with_record(&self, record: Record) -> Self {
        let is_same_generation = record.generation() == self.record.generation();
        let former_owners = if is_same_generation { self.former_owners } else { Set::EMPTY };
        Self { record, former_owners, changes: self.changes.clone(), ..*self }
    }

    pub(super) fn names_owner(&self, region: Region) -> bool {
        self.record.owner().region == *name(region)
    }

    pub(super) fn change_numbers(&self) -> Set {
        self.changes.keys().copied().fold(Set::EMPTY, Set::with)
    }

    /// Returns whether the records tell the truth about the changes that `other` lacks.
    pub(super) fn lists_losses_to(&self, other: &Self) -> bool {
        let lost = self.change_numbers().minus(other.change_numbers());
        self.record.changes_missing_from(&other.record) == lost.iter().count() as u64
            && self.changes.iter().all(|(id, rank)| other.record.covers(rank) != lost.has(*id))
    }
}

/// A snapshot that is cheap to clone and compare. Like the checker's states, it is identified by a
/// 64-bit hash.
#[derive(Clone, Debug)]
pub(super) struct Shared {
    fingerprint: u64,
    snapshot: Arc<Snapshot>,
}

impl From<Snapshot> for Shared {
    fn from(snapshot: Snapshot) -> Self {
        let fingerprint = BuildHasherDefault::<DefaultHasher>::new().hash_one(&snapshot);
        Self { fingerprint, snapshot: Arc::new(snapshot) }
    }
}

impl Deref for Shared {
    type Target = Snapshot;

    fn deref(&self) -> &Snapshot {
        &self.snapshot
    }
}

impl Hash for Shared {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint.hash(hasher);
    }
}

impl PartialEq for Shared {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl Eq for Shared {}

impl Ord for Shared {
    fn cmp(&self, other: &Self) -> Ordering {
        self.fingerprint.cmp(&other.fingerprint)
    }
}

impl PartialOrd for Shared {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
