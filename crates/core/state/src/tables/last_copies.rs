//! Decides whether a multi-Region key whose date has come may be destroyed.
//!
//! Promotions and restores can overwrite a member list, so the decision doesn't trust one. Each
//! Region speaks only for its own key, and adds all keys that it has ever heard of.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{KeyId, KeyState, Region, Timestamp};

use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus};
use crate::records::last_copies::{
    Delay, DeletionNotes, Fate, Keys, LAST_COPY_FORMAT, LiveKey, Serial, SetTestimony, Testimony,
    Verdict,
};
use crate::tables::region_state::RegionState;
use crate::tables::schedule::Due;

impl RegionState {
    /// Returns whether this key is destroyed by a [`Verdict`], rather than by a tick.
    pub(crate) fn needs_verdict(&self, key_id: KeyId) -> bool {
        key_id.is_multi_region() && self.format() >= LAST_COPY_FORMAT
    }

    /// Returns the keys that wait for a verdict, the longest overdue first.
    ///
    /// This goes by the committed time. From the moment that a Region asks about a key, it must
    /// answer that the key is due, or two Regions could each rely on the other's key.
    pub fn keys_to_judge(&self) -> impl Iterator<Item = KeyId> {
        let is_paused = self.deletions_held_until(self.clock()).is_some();
        self.due(self.clock()).take_while(move |_| !is_paused).filter_map(|due| match due {
            Due::Deletion(key_id) => self.needs_verdict(key_id).then_some(key_id),
            Due::Expiry(..) | Due::Rotation(_) => None,
        })
    }

    /// Returns why a key has outlived its deletion date.
    #[must_use]
    pub fn deletion_delay(&self, key_id: KeyId) -> Option<&Delay> {
        let delay = self.deletion_notes(key_id)?.delay.as_ref();
        delay.filter(|_| self.is_due(key_id))
    }

    /// Returns what this Region tells another one about some key sets. Returns `None` while it
    /// still destroys keys without a check, because nobody can rely on its keys until then.
    #[must_use]
    pub fn testimony(&self, keys: &[KeyId]) -> Option<Testimony> {
        (self.format() >= LAST_COPY_FORMAT).then(|| Testimony {
            group: self.group(),
            is_intact: self.is_intact(),
            sets: keys.iter().map(|key_id| (*key_id, self.set_testimony(*key_id))).collect(),
        })
    }

    /// Judges a due key by the answers that other Regions have just given.
    #[must_use]
    pub fn verdict(&self, key_id: KeyId, answers: &BTreeMap<Region, Testimony>) -> Verdict {
        if self.was_never_shared(key_id) {
            return Verdict::Destroy;
        }
        // Nobody else may know of these keys, so this one stays until its primary does.
        let strays = self.strays_to_introduce(key_id);
        if !strays.is_empty() {
            return Verdict::Wait(Delay::Unanswered(strays));
        }
        let own = self.set_testimony(key_id);
        let mut heard = self.witnesses(key_id, answers);
        if heard.values().any(|witness| can_replace(witness.set, &own)) {
            return Verdict::Destroy;
        }

        // This may be the last copy, and any Region may know of a key that was meant to stay.
        let silent = self.other_regions().filter(|region| !heard.contains_key(region));
        let silent: BTreeSet<Region> = silent.cloned().collect();
        if !silent.is_empty() {
            return Verdict::Wait(Delay::Unanswered(silent));
        }
        heard.insert(self.region(), Witness { set: &own, has_lost_nothing: self.is_intact() });
        let mut missed = keys_meant_to_stay(&heard);
        if let Some(notes) = self.deletion_notes(key_id) {
            missed.0.retain(|region, serial| !notes.written_off.includes(region, *serial));
        }
        if missed.0.is_empty() { Verdict::Destroy } else { Verdict::Wait(Delay::LastCopy(missed)) }
    }

    /// Returns the Regions that may have a key, but aren't members yet. Without a primary, they
    /// have nothing to join.
    fn strays_to_introduce(&self, key_id: KeyId) -> BTreeSet<Region> {
        let open = self.open_questions(key_id);
        let set = self.key(key_id).and_then(|key| key.multi_region.as_ref());
        let has_primary = !open.lacks_primary && set.is_some_and(|it| self.is_region(&it.primary));
        let possible = open.strays.into_iter().chain(self.requested_replicas(key_id).cloned());
        possible.filter(|region| has_primary && self.is_region(region)).collect()
    }

    /// Returns the reserved replicas that this Region may have requested while it was the primary.
    /// Such a request can arrive after the new primary has given it up and rotated the key.
    fn requested_replicas(&self, key_id: KeyId) -> impl Iterator<Item = &Region> {
        let mut terms = self.set_notes(key_id).into_iter().flat_map(|notes| &notes.history);
        let was_primary = terms.any(|end| end.term.owner.region == *self.region());
        let set = self.key(key_id).and_then(|key| key.multi_region.as_ref());
        let replicas = set.filter(|_| was_primary).into_iter().flat_map(|set| &set.replicas);
        let reserved = replicas.filter(|(_, status)| **status == ReplicaStatus::Reserved);
        reserved.map(|(region, _)| region).filter(|region| *region != self.region())
    }

    /// Returns the answers that count. A Raft group that isn't admitted, or has been replaced,
    /// doesn't speak for its Region.
    fn witnesses<'a>(
        &self,
        key_id: KeyId,
        answers: &'a BTreeMap<Region, Testimony>,
    ) -> BTreeMap<&'a Region, Witness<'a>> {
        let is_accepted = |(region, answer): &(&Region, &Testimony)| {
            self.is_region(region)
                && self.peer_group(region).is_none_or(|known| Some(known.group) == answer.group)
                && !self.has_heard_of_later_group(region)
        };
        let witness = |(region, answer): (&'a Region, &'a Testimony)| {
            // A new Region may have the name of one that was removed, or left out of a restore.
            let is_original = self.is_intact() && !self.tables.removals.contains_key(region);
            let has_lost_nothing = answer.is_intact && is_original;
            Some((region, Witness { set: answer.sets.get(&key_id)?, has_lost_nothing }))
        };
        answers.iter().filter(is_accepted).filter_map(witness).collect()
    }

    /// Every other key of a set descends from the first one, whose Region would remember that.
    pub(crate) fn was_never_shared(&self, key_id: KeyId) -> bool {
        self.is_intact()
            && self.known_keys(key_id).0.is_empty()
            && self.set_notes(key_id).is_none_or(|notes| notes.departed.is_empty())
    }

    fn set_testimony(&self, key_id: KeyId) -> SetTestimony {
        let marker = self.deletion_notes(key_id).and_then(|notes| notes.marker);
        SetTestimony {
            key: self.key(key_id).map(|key| self.live_key(key)),
            destroyed: marker.map(|marker| marker.serial),
            known: self.known_keys(key_id),
        }
    }

    fn live_key(&self, key: &KeyRecord) -> LiveKey {
        let fate = match key.deletion {
            None => Fate::Kept,
            Some(_) if self.is_due(key.key_id) => Fate::Due,
            Some(_) => Fate::Scheduled,
        };
        let lacks_nothing = key.multi_region.iter().all(|set| set.missing_materials.is_empty());
        LiveKey {
            serial: Serial(key.created_at),
            fate,
            is_complete: key.state != KeyState::Creating && lacks_nothing,
            held: self.materials_of(key.key_id).map(|row| row.material_id).collect(),
        }
    }

    /// Returns all keys of a set in other Regions that this one has heard of.
    pub(crate) fn known_keys(&self, key_id: KeyId) -> Keys {
        let noted = self.deletion_notes(key_id).map(|notes| notes.known.clone());
        let mut known = noted.unwrap_or_default();
        for region in self.listed_members(key_id) {
            known.add(region, Serial::UNKNOWN);
        }
        known
    }

    /// Returns the other Regions that DescribeKey shows for a key.
    pub(crate) fn listed_members(&self, key_id: KeyId) -> impl Iterator<Item = &Region> {
        let set = self.key(key_id).and_then(|key| key.multi_region.as_ref());
        set.into_iter().flat_map(MultiRegion::regions).filter(|region| *region != self.region())
    }

    /// Returns whether the committed time has reached the key's deletion date.
    pub(crate) fn is_due(&self, key_id: KeyId) -> bool {
        self.deletion_date(key_id).is_some_and(|date| date <= self.clock())
    }

    pub(crate) fn deletion_date(&self, key_id: KeyId) -> Option<Timestamp> {
        self.key(key_id)?.deletion?.due
    }

    fn is_intact(&self) -> bool {
        self.last_restore().is_none() && self.data_losses().next().is_none()
    }

    pub(crate) fn deletion_notes(&self, key_id: KeyId) -> Option<&DeletionNotes> {
        self.tables.deletion_notes.get(&key_id).map(|row| &row.1)
    }

    /// Returns the oldest markers, if there are more than `limit`. It returns a tenth more than
    /// necessary, because finding them reads the whole table.
    pub(crate) fn markers_beyond(&self, limit: usize) -> Vec<KeyId> {
        let rows = &self.tables.deletion_notes;
        if rows.len() <= self.total_keys() + limit {
            return Vec::new();
        }
        let without_key = rows.iter().filter(|(key_id, _)| self.key(**key_id).is_none());
        let mut by_age: Vec<(Timestamp, KeyId)> =
            without_key.filter_map(|(key_id, row)| Some((row.1.marker?.at, *key_id))).collect();
        by_age.sort_unstable();
        by_age.into_iter().take(limit / 10).map(|(_, key_id)| key_id).collect()
    }
}

/// A Region's answer about one set.
struct Witness<'a> {
    set: &'a SetTestimony,
    /// If so, the Region needs no marker to explain a missing key. That key was deleted before
    /// markers existed, or its request never arrived.
    has_lost_nothing: bool,
}

impl Witness<'_> {
    fn accounts_for(&self, serial: Serial) -> bool {
        let newest = self.set.key.as_ref().map(|key| key.serial).max(self.set.destroyed);
        self.has_lost_nothing || newest >= Some(serial)
    }
}

/// Returns whether the other key stays, and can decrypt everything that the own key can.
fn can_replace(other: &SetTestimony, own: &SetTestimony) -> bool {
    other.key.as_ref().zip(own.key.as_ref()).is_some_and(|(other, own)| {
        other.fate != Fate::Due && other.is_complete && own.held.is_subset(&other.held)
    })
}

/// Returns the keys whose deletion nobody is known to have asked for. The caller has found that
/// none of them can replace its own key.
fn keys_meant_to_stay(heard: &BTreeMap<&Region, Witness<'_>>) -> Keys {
    let mut missed = Keys::default();
    for (speaker, witness) in heard {
        if let Some(key) = witness.set.key.as_ref().filter(|key| key.fate == Fate::Kept) {
            missed.add(speaker, key.serial);
        }
        for (region, serial) in witness.set.known.iter() {
            if !heard.get(region).is_some_and(|holder| holder.accounts_for(serial)) {
                missed.add(region, serial);
            }
        }
    }
    missed
}
