//! Decisions about key sets: who may change one, and whose copy is accepted.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use meridian_model::{KeyId, KeyState, OriginType, Region, Timestamp};

use crate::records::epoch::Epoch;
use crate::records::groups::GroupId;
use crate::records::key_sets::{Doubt, OpenQuestions, SetCopy, SetExchange, SetNotes, SetSurvey};
use crate::records::keys::{KeyRecord, RotationRecord};
use crate::records::ownership::{
    Groups, Owner, Rank, Record, Term, groups_agree, promotion_generation,
};
use crate::records::recovery::Incarnation;
use crate::records::signed_promotions::Role;
use crate::tables::region_state::RegionState;
use crate::tables::rotation::rotation_of;

/// Why a Region refuses to change a key set for now. In each case the change could be undone later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetBlocker {
    /// The Region was restored, and doesn't know yet whether its copy is the newest.
    #[error(
        "This Region was restored. Shared properties of multi-Region keys can be changed after all \
         other Regions have admitted it."
    )]
    Restored,
    /// The standby was restored or removed, and that Region may know of a takeover before then.
    #[error(
        "This Region's former standby may have taken over. The key can be changed again once {0} \
         has reported. See `meridian status`."
    )]
    PossiblyReplaced(Region),
    /// That Region has reported a copy which replaces this one.
    #[error("{0} has a newer copy of this key's shared properties. See `meridian status`.")]
    Behind(Region),
    /// The Region's disks were rolled back. A change could make its old copy outrank the newer one.
    #[error(
        "This Region runs on a copy of older data. Shared properties of multi-Region keys can be \
         changed after it has been recovered. See `meridian status`."
    )]
    RolledBack,
}

impl RegionState {
    /// Returns whether key sets follow ownership records, as they do once the state is converted.
    #[must_use]
    pub const fn has_set_records(&self) -> bool {
        self.tables.set_survey.is_some()
    }

    pub(crate) fn rotations(&self) -> impl Iterator<Item = &RotationRecord> {
        self.tables.rotations.values().map(|row| &**row)
    }

    /// Returns this Region's copy of a key set.
    #[must_use]
    pub fn set_copy(&self, key_id: KeyId) -> Option<SetCopy> {
        let key = self.key(key_id)?;
        let set = key.multi_region.as_ref()?;
        let notes = self.set_notes(key_id).cloned().unwrap_or_default();
        let epoch = Epoch(set.epoch);
        let owner = Owner { region: set.primary.clone(), group: notes.group };
        let term = Term { generation: epoch.generation(), number: epoch.number(), owner };
        // The legacy rules didn't start again at 0 in a hand-over.
        let position = if key.state == KeyState::Updating { 0 } else { set.version };
        let rank = Rank { term, position, changed_at: Timestamp::default() };
        let versions = self.versions_of(key_id);
        let first_import = self
            .permanent_versions(key_id)
            .find(|row| row.rotation.is_none() && !notes.open.undone.contains(&row.material_id));
        // The legacy rules could stop waiting for a replica's only version.
        let given_up = key.current_material.filter(|id| {
            key.origin != OriginType::External
                && set.primary != *self.region()
                && self.material(key_id, *id).is_none()
        });
        Some(SetCopy {
            departed: notes.departed,
            first_import: first_import.map(|row| row.material_id),
            record: Record { rank, history: notes.history },
            replicas: set.replicas.clone(),
            current: key.current_material,
            rotation: rotation_of(self, key_id),
            period_set: notes.period_set,
            versions: versions.filter_map(|row| Some((row.material_id, row.rotation?))).collect(),
            held: self.materials_of(key_id).map(|row| row.material_id).collect(),
            missing: set.missing_materials.iter().copied().chain(given_up).collect(),
            requester: notes.requester,
        })
    }

    /// Returns why this Region must not change the shared properties of a key.
    #[must_use]
    pub fn set_blocker(&self, key_id: KeyId) -> Option<SetBlocker> {
        let is_primary = self.key(key_id)?.multi_region.as_ref()?.primary == *self.region();
        if self.awaits_admission() {
            return Some(SetBlocker::Restored);
        }
        if !is_primary || !self.has_set_records() {
            return None;
        }
        self.blocker_of(&self.set_copy(key_id)?, &self.open_questions(key_id))
    }

    pub(crate) fn blocker_of(&self, copy: &SetCopy, open: &OpenQuestions) -> Option<SetBlocker> {
        if self.has_forked() {
            return Some(SetBlocker::RolledBack);
        }
        // An operator's promotion ends the doubt about whatever came before it.
        let generation = copy.record.generation();
        let may_be_replaced = match self.set_doubt() {
            Some(Doubt::Restored | Doubt::OldBackup) => return Some(SetBlocker::Restored),
            Some(Doubt::Standby(standby)) => {
                copy.lists(standby) && generation <= self.set_owner(standby).group.incarnation.0
            }
            Some(Doubt::RemovedStandby(_)) => self.doubts_removed_standby(generation),
            None => false,
        };
        if may_be_replaced && let Some(region) = self.awaits_sets_from().pop() {
            return Some(SetBlocker::PossiblyReplaced(region));
        }
        let (ahead, _) = open.newer.iter().find(|(region, newer)| {
            let has_taken_over =
                self.was_replaced_by(region) || self.may_follow_takeover(&newer.rank);
            self.is_region(region) && (newer.is_trusted || has_taken_over)
        })?;
        Some(SetBlocker::Behind(ahead.clone()))
    }

    /// Returns whether a removed standby may have replaced an owner of this generation.
    pub(crate) fn doubts_removed_standby(&self, generation: u32) -> bool {
        let Some(Doubt::RemovedStandby(at)) = self.set_doubt() else { return false };
        generation <= promotion_generation(0, *at)
    }

    /// Returns a Region that has left the cluster, but is still the primary of a key here.
    #[must_use]
    pub fn removed_primary(&self) -> Option<&Region> {
        self.outsider_in(&self.sums().replicas)
    }

    /// Returns a Region outside the cluster in which a primary here still lists a replica.
    #[must_use]
    pub fn removed_replica(&self) -> Option<&Region> {
        let reserved = self.sums().reserved.iter().filter(|(_, sum)| **sum != 0);
        let outsider = reserved.map(|(region, _)| region).find(|region| !self.is_region(region));
        outsider.or_else(|| self.outsider_in(&self.sums().primaries))
    }

    fn outsider_in<'a>(&self, sums: &'a OrdMap<(Region, u8), u64>) -> Option<&'a Region> {
        let shared = sums.iter().filter(|(_, sum)| **sum != 0);
        shared.map(|((region, _), _)| region).find(|region| !self.is_region(region))
    }

    /// Returns the Regions whose key sets have to arrive before this one can change its primaries.
    #[must_use]
    pub fn awaits_sets_from(&self) -> Vec<Region> {
        let Some(doubt) = self.set_doubt() else { return Vec::new() };
        let groups = self.accepted_groups();
        // A Region's first round can be older than its first contact with the standby.
        let is_recent = |theirs: &Groups| match doubt {
            Doubt::Standby(standby) => theirs.contains_key(standby) || !self.is_region(standby),
            Doubt::Restored | Doubt::OldBackup | Doubt::RemovedStandby(_) => true,
        };
        let has_sent = |region: &Region| {
            let theirs = self.set_exchange(region).received_under;
            theirs.is_some_and(|theirs| groups_agree(&groups, &theirs) && is_recent(&theirs))
        };
        self.other_regions().filter(|region| !has_sent(region)).cloned().collect()
    }

    /// Returns the Regions that have reported a newer copy, which this Region could not take.
    pub fn newer_sets_in(&self, key_id: KeyId) -> impl Iterator<Item = &Region> {
        self.set_notes(key_id).into_iter().flat_map(|notes| notes.open.newer.keys())
    }

    /// Returns whether a newer copy will be taken as soon as its key material has arrived.
    #[must_use]
    pub fn expects_newer_set(&self, key_id: KeyId) -> bool {
        self.open_questions(key_id).newer.values().any(|newer| newer.is_trusted)
    }

    /// Returns whether other Regions may have encrypted with key material that is still on its way
    /// here. An unknown version is then no proof that a ciphertext is invalid.
    #[must_use]
    pub fn may_lack_material(&self, key_id: KeyId) -> bool {
        let is_restored = matches!(self.set_doubt(), Some(Doubt::Restored | Doubt::OldBackup));
        let is_catching_up = self.awaits_admission()
            || self.other_regions().any(|region| self.link_gap(region).is_some());
        key_id.is_multi_region()
            && (is_restored || is_catching_up || self.dispute(key_id).is_some())
    }

    /// Returns the Regions that must have a new version, or say that they have no key, before the
    /// version may encrypt.
    pub(crate) fn regions_to_confirm(&self, key: &KeyRecord) -> BTreeSet<Region> {
        let Some(set) = &key.multi_region else { return BTreeSet::new() };
        let strays = self.open_questions(key.key_id).strays;
        let possible = self.possible_members(Epoch(set.epoch).generation(), &strays);
        set.replicas.keys().chain(possible).cloned().collect()
    }

    /// Returns the Regions that may have a key, whatever the member list says. An owner that was
    /// replaced by force can have created a replica anywhere, and may never be able to report it.
    pub(crate) fn possible_members(
        &self,
        generation: u32,
        strays: &BTreeSet<Region>,
    ) -> impl Iterator<Item = &Region> {
        self.other_regions().filter(move |region| {
            self.has_rules_of_format_16() && (generation > 0 || strays.contains(*region))
        })
    }

    /// Returns whether a key here would wait for an answer from `region`, now or in a rotation.
    pub(crate) fn depends_on_key_in(&self, key_id: KeyId, region: &Region) -> bool {
        let Some(set) = self.key(key_id).and_then(|key| key.multi_region.as_ref()) else {
            return false;
        };
        let is_primary = set.primary == *self.region();
        let pending = self.rotation(key_id).and_then(|row| row.pending.as_ref());
        let is_awaited = is_primary && pending.is_some_and(|it| it.waiting_for.contains(region));
        let is_stray = self.set_notes(key_id).is_some_and(|it| it.open.strays.contains(region));
        (is_primary && set.replicas.contains_key(region))
            || (self.has_rules_of_format_16() && (is_awaited || is_stray))
    }

    /// Returns the generation that an operator signs to promote a key at `now`.
    #[must_use]
    pub fn set_generation_to_promote(&self, key_id: KeyId, now: Timestamp) -> u32 {
        let own = self.generation(Role::Primary(key_id));
        let set = self.key(key_id).and_then(|key| key.multi_region.as_ref());
        let is_primary = set.is_some_and(|set| set.primary == *self.region());
        if !self.has_set_records() {
            // The legacy rules let an operator sign afterwards.
            return if is_primary && own > 0 { own } else { own.saturating_add(1) };
        }

        let newer = self.open_questions(key_id).newer.into_values();
        let known = newer.filter(|copy| copy.is_trusted).map(|copy| copy.rank.term.generation);
        promotion_generation(known.fold(own, u32::max), now)
    }

    /// Returns whether this replica is known to have all that its primary has sent, so that a
    /// takeover loses nothing. The recipient of a hand-over can still pass it back without asking.
    pub(crate) fn is_guarded(&self, key: &KeyRecord) -> bool {
        let Some(set) = key.multi_region.as_ref().filter(|_| self.has_set_records()) else {
            return true;
        };
        let is_behind = self.set_notes(key.key_id).is_some_and(|SetNotes { open, .. }| {
            open.newer.contains_key(&set.primary) || open.lacks_primary
        });
        set.version > 0 && set.replicas.contains_key(self.region()) && !is_behind
    }

    /// Returns the accepted group of `region` as the owner of key sets. All groups that were never
    /// restored look alike: a later one has no keys, and this saves a row per key.
    pub(crate) fn set_owner(&self, region: &Region) -> Owner {
        let peer = || self.peer_group(region).map(|signed| signed.group);
        let group = if region == self.region() { self.group() } else { peer() };
        let group = GroupId { began_at: Timestamp::default(), ..group.unwrap_or_default() };
        Owner { region: region.clone(), group }
    }

    pub(crate) fn was_restored(&self, region: &Region) -> bool {
        self.set_owner(region).group.incarnation != Incarnation::default()
    }

    /// Returns whether the set may have had two histories. Until then, its primary knows all
    /// members and all key material.
    pub(crate) fn may_have_forked(&self, key_id: KeyId) -> bool {
        self.generation(Role::Primary(key_id)) > 0
            || self.other_regions().chain([self.region()]).any(|region| self.was_restored(region))
    }

    pub(crate) fn set_notes(&self, key_id: KeyId) -> Option<&SetNotes> {
        self.tables.set_notes.get(&key_id).map(|row| &row.1)
    }

    pub(crate) fn open_questions(&self, key_id: KeyId) -> OpenQuestions {
        self.set_notes(key_id).map(|notes| notes.open.clone()).unwrap_or_default()
    }

    pub(crate) fn set_survey(&self) -> Option<&SetSurvey> {
        self.tables.set_survey.as_ref().map(Arc::as_ref)
    }

    pub(crate) fn set_doubt(&self) -> Option<&Doubt> {
        self.set_survey()?.doubt.as_ref()
    }

    pub(crate) fn set_exchange(&self, region: &Region) -> SetExchange {
        self.tables.set_exchanges.get(region).map(|row| row.1.clone()).unwrap_or_default()
    }
}
