//! What Regions remember and tell each other, so that none destroys the last copy of a multi-Region
//! key by accident.
//!
//! New variants go to the end: the position is part of the encoding.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{KeyId, KeyMaterialId, Region, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::groups::GroupId;

/// The storage format from which a multi-Region key is checked before it is destroyed.
pub const LAST_COPY_FORMAT: u8 = 16;

/// Tells apart the keys that one Region has had in a set, because a replica can be created again.
/// It is the key's creation date, which only its own Region and the primary that chose it know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Serial(pub Timestamp);

impl Serial {
    /// Stands for any key of a Region, and is lower than all real serials.
    pub(crate) const UNKNOWN: Self = Self(Timestamp::from_millis(0));
}

/// Keys of one set: for each Region, the key with this serial and all earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys(pub BTreeMap<Region, Serial>);

impl Keys {
    pub(crate) fn add(&mut self, region: &Region, serial: Serial) {
        let newest = self.0.entry(region.clone()).or_default();
        *newest = serial.max(*newest);
    }

    pub(crate) fn includes(&self, region: &Region, serial: Serial) -> bool {
        self.0.get(region).is_some_and(|newest| *newest >= serial)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Region, Serial)> {
        self.0.iter().map(|(region, serial)| (region, *serial))
    }
}

/// What a Region remembers about the keys of a set. This row outlives the Region's own key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionNotes {
    /// The last key that this Region has destroyed.
    pub marker: Option<Marker>,
    /// The replicas that this Region has asked for, and the members that its copy has dropped.
    pub known: Keys,
    /// The keys that the user knew to be gone when scheduling the deletion here.
    pub written_off: Keys,
    /// Why the key here has outlived its deletion date.
    pub delay: Option<Delay>,
    /// When the user last cancelled a deletion that was delayed.
    pub cancelled_at: Option<Timestamp>,
}

/// Proof that a key is gone because its user asked for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// The key.
    pub serial: Serial,
    /// When it was destroyed.
    pub at: Timestamp,
}

/// Why a key can't be destroyed although its date has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delay {
    /// No Region has said that its key stays, and these haven't answered.
    Unanswered(BTreeSet<Region>),
    /// Nobody has deleted these keys, but they are gone or lack key material.
    LastCopy(Keys),
}

/// What a Region says about itself when it is asked about some key sets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Testimony {
    /// The Raft group that answers.
    pub group: Option<GroupId>,
    /// True if it has never continued from older data, and so can't have lost a key.
    pub is_intact: bool,
    /// One entry for each set in the question.
    pub sets: BTreeMap<KeyId, SetTestimony>,
}

/// What a Region says about one key set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTestimony {
    /// The key that it has now.
    pub key: Option<LiveKey>,
    /// The last key that it has destroyed.
    pub destroyed: Option<Serial>,
    /// All keys that it has heard of.
    pub known: Keys,
}

/// A key that exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveKey {
    /// Its serial.
    pub serial: Serial,
    /// Whether it is going to be destroyed.
    pub fate: Fate,
    /// False while it waits for its first key material from the primary.
    pub is_complete: bool,
    /// The versions whose key material it has.
    pub held: BTreeSet<KeyMaterialId>,
}

/// How far the deletion of a key has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// Nobody has asked for it.
    Kept,
    /// It is scheduled, and the key's Region will make a check of its own when the date comes.
    Scheduled,
    /// The date has come, so the key may be destroyed at any moment.
    Due,
}

/// The result of the check for one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The key may go.
    Destroy,
    /// The key stays for now, and remains unusable.
    Wait(Delay),
}

/// The leader's verdicts on keys whose date has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdicts {
    /// The Region's time before the leader asked the other Regions.
    pub asked_at: Timestamp,
    /// The verdict for each key.
    pub keys: BTreeMap<KeyId, Verdict>,
}
