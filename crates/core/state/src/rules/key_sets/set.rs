//! One key set while a command works on it: loaded from the rows, changed, and stored once.

use std::sync::Arc;

use meridian_model::{KeyId, KeyState, OriginType, Region};

use crate::draft::{CommandResult, Draft};
use crate::records::epoch::Epoch;
use crate::records::key_sets::{Doubt, Intent, OpenQuestions, SetCopy, SetNotes};
use crate::records::keys::{Deletion, KeyRecord, MultiRegion, VersionRecord};
use crate::records::promotion::{Dispute, DisputeKind};
use crate::records::rows::{Change, Row, RowId};
use crate::rules::deletion::start_window;
use crate::rules::rotation::put_version;
use crate::tables::region_state::RegionState;
use crate::tables::rotation::rotation_of;

pub(super) struct KeySet<'a> {
    pub(super) state: &'a RegionState,
    /// The key's own properties. Its shared ones are overwritten from `copy` when it is stored.
    pub(super) key: KeyRecord,
    pub(super) copy: SetCopy,
    pub(super) open: OpenQuestions,
}

impl<'a> KeySet<'a> {
    pub(super) fn load(state: &'a RegionState, key_id: KeyId) -> Option<Self> {
        let copy = state.set_copy(key_id)?;
        let mut open = state.open_questions(key_id);
        open.strays.retain(|region| state.is_region(region));
        open.newer.retain(|region, _| state.is_region(region));
        Some(Self { state, key: KeyRecord::clone(state.key(key_id)?), copy, open })
    }

    pub(super) fn here(&self) -> &'a Region {
        self.state.region()
    }

    pub(super) fn is_primary(&self) -> bool {
        self.copy.primary() == self.here()
    }

    /// Returns whether this Region may change the set now.
    pub(super) fn is_owned(&self) -> bool {
        self.is_primary() && self.state.blocker_of(&self.copy, &self.open).is_none()
    }

    /// Returns why this copy may be outdated. That can outlast the Region's doubt, because a newer
    /// copy has to wait for its key material.
    pub(super) fn doubt(&self) -> Option<&Doubt> {
        let mut expected = self.open.newer.values().filter(|newer| newer.is_trusted);
        expected.find_map(|newer| newer.doubt.as_ref()).or(self.state.set_doubt())
    }

    /// A backup without records may lack changes that have the same rank.
    pub(super) fn is_from_old_backup(&self) -> bool {
        self.doubt() == Some(&Doubt::OldBackup)
    }

    /// Imported key material never leaves its Region.
    pub(super) fn shares_material(&self) -> bool {
        self.key.origin != OriginType::External
    }

    pub(super) fn knows(&self, region: &Region) -> bool {
        self.copy.lists(region) || self.open.strays.contains(region)
    }

    /// Returns the other Regions that have a key, or may have one.
    pub(super) fn peers(&self) -> impl Iterator<Item = &Region> {
        let awaited = self.awaited_outsiders().filter(|region| !self.open.strays.contains(region));
        let all = self.copy.members().chain(&self.open.strays).chain(awaited);
        all.filter(|region| *region != self.here())
    }

    /// Returns the Regions outside the member list that this primary's rotation waits for.
    fn awaited_outsiders(&self) -> impl Iterator<Item = &Region> {
        let pending = self.copy.rotation.pending.iter().filter(|_| self.is_primary());
        let awaited = pending.flat_map(|pending| &pending.waiting_for);
        awaited.filter(|region| !self.copy.lists(region) && self.state.has_rules_of_format_16())
    }

    pub(super) fn awaits_outsider(&self, region: &Region) -> bool {
        self.awaited_outsiders().any(|awaited| awaited == region)
    }

    /// Returns whether this replica knows of a key that its primary may not know. A restored
    /// primary hears from all Regions anyway, and must see all key material that is here.
    pub(super) fn knows_more_than_primary(&self) -> bool {
        self.state.has_rules_of_format_16()
            && !self.is_primary()
            && !self.open.strays.is_empty()
            && *self.copy.record.owner() == self.state.set_owner(self.copy.primary())
    }

    /// Returns what the status has to show about this set.
    pub(super) fn dispute(&self) -> Option<Dispute> {
        let newest = self.open.newer.iter().max_by_key(|(_, newer)| &newer.rank);
        // A replica without its key material is no rival of another primary.
        let is_stranded = self.open.lacks_primary && !self.copy.missing.is_empty();
        let (region, kind) = match newest.filter(|_| !is_stranded) {
            Some((region, newer)) if newer.is_trusted => (region, DisputeKind::UnknownReplica),
            Some((region, _)) => (region, DisputeKind::SecondPrimary),
            None if self.open.lacks_primary => (self.copy.primary(), DisputeKind::MissingPrimary),
            None if self.copy.lists(self.here()) => return None,
            None => (self.copy.primary(), DisputeKind::UnknownReplica),
        };
        Some(Dispute { key_id: self.key.key_id, region: region.clone(), epoch: self.epoch(), kind })
    }

    pub(super) const fn epoch(&self) -> u64 {
        Epoch::of(&self.copy.record.rank.term).0
    }

    /// Writes the rows that have changed, and returns the key.
    pub(super) fn store(mut self, draft: &mut Draft<'_>) -> CommandResult {
        self.require_imports();
        let state = self.state;
        let key_id = self.key.key_id;
        // A primary ignores its members' answers while it expects a newer copy.
        let expected = state.newer_sets_in(key_id).count();
        if self.open.newer.len() < expected && self.is_owned() {
            self.peers().for_each(|to| self.send(draft, to, Intent::Inform));
        }
        self.send_withheld_confirmation(draft);
        match self.dispute() {
            Some(dispute) => draft.put(Row::Dispute(dispute)),
            None => draft.forget_dispute(key_id),
        }
        self.note_changed_members(draft);
        let key = self.key_row(draft);
        let SetCopy {
            record,
            rotation,
            period_set,
            versions,
            requester,
            departed,
            first_import,
            ..
        } = self.copy;
        if let Some(material_id) = first_import.filter(|id| state.version(key_id, *id).is_none()) {
            let row = VersionRecord { key_id, material_id, rotation: None, import: None };
            draft.put(Row::Version(Arc::new(row)));
        }
        for (id, rotated) in versions {
            if state.version(key_id, id).and_then(|row| row.rotation) != Some(rotated) {
                put_version(draft, key_id, id, rotated);
            }
        }
        if rotation != rotation_of(state, key_id) {
            draft.put(Row::Rotation(Arc::new(rotation)));
        }
        let group = record.owner().group;
        let history = record.history;
        draft.put_set_notes(
            key_id,
            SetNotes { group, history, departed, period_set, requester, open: self.open },
        );
        match state.key(key_id).filter(|stored| ***stored == key) {
            Some(stored) => CommandResult::Key(Arc::clone(stored)),
            None => draft.put_key(key),
        }
    }

    fn key_row(&self, draft: &Draft<'_>) -> KeyRecord {
        let set = MultiRegion {
            epoch: self.epoch(),
            version: self.copy.record.rank.position,
            primary: self.copy.primary().clone(),
            replicas: self.copy.replicas.clone(),
            missing_materials: self.copy.missing.clone(),
        };
        let current_material = self.copy.current;
        let key = KeyRecord { current_material, multi_region: Some(set), ..self.key.clone() };
        // A scheduled deletion waits exactly as long as the key is a primary with replicas.
        let must_wait = self.is_primary() && !self.copy.replicas.is_empty();
        match key.deletion {
            Some(deletion) if must_wait => KeyRecord {
                state: KeyState::PendingReplicaDeletion,
                deletion: Some(Deletion { due: None, ..deletion }),
                ..key
            },
            Some(Deletion { window_days, due: None }) => start_window(draft, &key, window_days),
            None if key.state == KeyState::Creating && self.copy.missing.is_empty() => {
                KeyRecord { state: KeyState::Enabled, ..key }
            }
            Some(_) | None => key,
        }
    }
}

impl Draft<'_> {
    /// Stores the notes about a set, or deletes them if they are empty.
    pub(crate) fn put_set_notes(&mut self, key_id: KeyId, notes: SetNotes) {
        let wanted = (notes != SetNotes::default()).then_some(notes);
        if wanted.as_ref() != self.state.set_notes(key_id) {
            self.changes.push(match wanted {
                Some(notes) => Change::Put(Row::SetNotes(Arc::new((key_id, notes)))),
                None => Change::Delete(RowId::SetNotes(key_id)),
            });
        }
    }
}
