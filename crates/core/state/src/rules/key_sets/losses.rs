//! Lists the changes that a newer copy discards. A Region needs only the two copies for that.

use std::sync::Arc;

use meridian_model::{KeyMaterialId, KeyState};

use crate::draft::Draft;
use crate::quotas::LOST_CHANGES;
use crate::records::key_sets::SetCopy;
use crate::records::keys::KeyRecord;
use crate::records::lost_changes::{LostChange, LostChangeKind, PrimacyNote};
use crate::records::messages::Message;
use crate::records::ownership::Rank;
use crate::records::rows::{Change, Row, RowId};
use crate::rules::key_sets::set::KeySet;

impl KeySet<'_> {
    pub(super) fn list_losses(&self, draft: &mut Draft<'_>, new: &SetCopy) {
        let own = &self.copy;
        let is_covered = new.record.covers(&own.record.rank);
        let mut lost = Vec::new();
        // A copy without a history may follow this hand-over under the legacy rules.
        let is_overruled = !is_covered && !new.record.history.is_empty();
        if own.is_handed_over() && is_overruled && new.primary() != own.primary() {
            lost.push(LostChangeKind::HandOver(own.primary().clone()));
        }
        let rotations = own.versions.keys().filter(|id| self.loses_rotation(**id, new));
        lost.extend(rotations.copied().map(LostChangeKind::Rotation));
        // Users can withdraw a pending version only if it is imported.
        let pending = own.pending().filter(|_| self.shares_material() || !is_covered);
        lost.extend(pending.filter(|id| !new.rotates_to(*id)).map(LostChangeKind::PendingRotation));
        if own.period_days() != new.period_days() && self.loses_period(new) {
            lost.push(LostChangeKind::AutomaticRotation(own.period_days()));
        }
        for what in lost {
            record_lost_change(draft, &self.key, what);
        }
        if self.state.primacy_note(self.key.key_id) != PrimacyNote::empty(self.key.key_id) {
            draft.changes.push(Change::Delete(RowId::PrimacyNote(self.key.key_id)));
        }
    }

    /// A copy that wins a tie only by having a period may be from before rotation was turned off.
    pub(super) fn list_possible_disabling(&self, draft: &mut Draft<'_>, new: &SetCopy) {
        let stored = self.state.rotation(self.key.key_id);
        if stored.is_some_and(|rotation| rotation.automatic.is_none())
            && new.period_days().is_some()
            && new.rotations().eq(self.copy.rotations())
        {
            record_lost_change(draft, &self.key, LostChangeKind::AutomaticRotation(None));
        }
    }

    fn loses_rotation(&self, id: KeyMaterialId, new: &SetCopy) -> bool {
        let own = &self.copy;
        // Generated key material that is pending becomes current without another request.
        if new.current == Some(id) || (self.shares_material() && new.pending() == Some(id)) {
            return false;
        }
        let is_covered = new.record.covers(&own.record.rank);
        if !new.versions.contains_key(&id) {
            return !is_covered || own.current == Some(id);
        }
        // The new copy may have collected the version only for decryption.
        let since = |copy: &SetCopy| Some(copy.versions.get(&copy.current?)?.at);
        !is_covered && own.current == Some(id) && since(new) < since(own)
    }

    fn loses_period(&self, new: &SetCopy) -> bool {
        let own = &self.copy;
        let Some(set_in) = &own.period_set else {
            // Before the first record, only a replaced primary can have changes of its own.
            let was_primary = self.is_primary() || self.key.state == KeyState::Updating;
            let is_replaced = was_primary && own.record.generation() < new.record.generation();
            return new.period_set.is_none()
                && !self.is_from_old_backup()
                && (is_replaced || self.state.primacy_note(self.key.key_id).fenced.is_some());
        };
        let is_covered = new.record.covers(&own.record.rank) || new.record.covers(set_in);
        // If a primary was rolled back, a higher rank can hold an earlier change.
        let is_later = |theirs: &Rank| theirs > set_in && theirs.changed_at >= set_in.changed_at;
        !(is_covered && new.period_set.as_ref().is_some_and(is_later))
    }
}

/// Records a lost change as a row and as an event.
pub(crate) fn record_lost_change(draft: &mut Draft<'_>, key: &KeyRecord, what: LostChangeKind) {
    let epoch = key.multi_region.as_ref().map_or(0, |set| set.epoch);
    let note = draft.state.primacy_note(key.key_id);
    let lost = LostChange {
        number: draft.next_lost_number(),
        key_id: key.key_id,
        account: key.account,
        epoch: note.fenced.unwrap_or(epoch),
        what,
        at: draft.now,
    };
    draft.put(Row::LostChange(Arc::new(lost.clone())));
    let here = draft.state.region().clone();
    draft.send(&here, Message::ChangeLost(lost));
}

impl Draft<'_> {
    /// Returns the number of the next lost change. Deletes the oldest one if there are too many.
    fn next_lost_number(&mut self) -> u64 {
        let newest = self.state.lost_changes().next_back().map_or(0, |lost| lost.number);
        self.lost += 1;
        let number = newest + self.lost;
        if let Some(dropped) =
            number.checked_sub(LOST_CHANGES as u64).filter(|dropped| *dropped > 0)
        {
            self.changes.push(Change::Delete(RowId::LostChange(dropped)));
        }
        number
    }
}
