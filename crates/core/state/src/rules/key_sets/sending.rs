//! Sends copies of key sets, and the key material that goes before them.

use std::collections::BTreeSet;

use meridian_model::{KeyId, KeyMaterialId, Region};

use crate::draft::{CommandResult, Draft};
use crate::quotas::PROMOTIONS_PER_COMMAND;
use crate::records::key_sets::{Absence, Intent, SetCopy, SetMessage, SetReport};
use crate::records::keys::{KeyRecord, Rotated, RotationRecord};
use crate::records::messages::{MaterialReference, Message};
use crate::records::ownership::Rank;
use crate::rules::identities;
use crate::rules::key_sets::legacy;
use crate::rules::key_sets::set::KeySet;

/// Enough for a Region to prove that it has the key, fetch key material, and confirm it.
pub(super) const REPLIES_MAX: u8 = 5;

impl KeySet<'_> {
    pub(super) fn send(&self, draft: &mut Draft<'_>, to: &Region, intent: Intent) {
        draft.send_signed_promotions(to, self.key.key_id, self.epoch());
        self.send_copy(draft, to, intent, REPLIES_MAX);
    }

    pub(super) fn send_copy(
        &self,
        draft: &mut Draft<'_>,
        to: &Region,
        intent: Intent,
        replies_left: u8,
    ) {
        let is_in_question = self.open.strays.contains(to) || self.awaits_outsider(to);
        let report = SetReport {
            copy: self.copy_for(to),
            intent: if is_in_question && intent == Intent::Inform {
                Intent::Inquire
            } else {
                intent
            },
            replies_left,
            is_from_old_backup: self.is_from_old_backup(),
        };
        draft.send(to, SetMessage::Report(Box::new(report)).into());
    }

    /// A confirmation lets the pending version encrypt, so it also vouches for the member list. It
    /// waits until every stray has joined, or has said that it has no key.
    fn copy_for(&self, to: &Region) -> SetCopy {
        let mut copy = self.copy.clone();
        if let Some(id) = copy.pending()
            && to == copy.primary()
            && self.knows_more_than_primary()
        {
            copy.held.remove(&id);
        }
        copy
    }

    /// Confirms the pending version if this command has settled the last stray.
    pub(super) fn send_withheld_confirmation(&self, draft: &mut Draft<'_>) {
        let notes = self.state.set_notes(self.key.key_id);
        let had_strays = notes.is_some_and(|notes| !notes.open.strays.is_empty());
        let is_settled = had_strays && self.open.strays.is_empty() && !self.is_primary();
        if is_settled && self.copy.pending().is_some() && self.state.has_rules_of_format_16() {
            self.send(draft, self.copy.primary(), Intent::Inform);
        }
    }

    /// Sends the primary's copy to all members. Signatures go only with the start of a term.
    pub(super) fn publish(&self, draft: &mut Draft<'_>) {
        for to in self.peers() {
            if self.copy.record.rank.position <= 1 {
                draft.send_signed_promotions(to, self.key.key_id, self.epoch());
            }
            let is_recipient = to == self.copy.primary();
            let intent = if is_recipient { Intent::HandOver } else { Intent::Inform };
            self.send_copy(draft, to, intent, REPLIES_MAX);
        }
    }

    /// Asks every Region for its copy, since any of them may have become a member.
    pub(super) fn ask_everyone(&self, draft: &mut Draft<'_>) {
        let everyone: BTreeSet<&Region> = self.peers().chain(self.state.other_regions()).collect();
        for to in everyone {
            self.send(draft, to, Intent::Inquire);
        }
    }

    /// Sends what `to` needs to accept the next copy from here, judging by its own.
    pub(super) fn prepare(&self, draft: &mut Draft<'_>, to: &Region, theirs: &SetCopy) {
        if self.copy.record.rank.term > theirs.record.rank.term {
            draft.send_signed_promotions(to, self.key.key_id, self.epoch());
        }
        let common =
            self.copy.held.intersection(&theirs.held).max_by_key(|id| theirs.current == Some(**id));
        if let Some(id) = common.filter(|_| !theirs.lists(self.here())) {
            draft.send(to, Message::Rejoin { reference: self.reference(*id), proof: Vec::new() });
        }
        for id in self.copy.held.difference(&theirs.held) {
            self.send_material(draft, to, *id);
        }
    }

    /// Key material goes only to the members that the record lists.
    pub(super) fn send_material(&self, draft: &mut Draft<'_>, to: &Region, id: KeyMaterialId) {
        if self.shares_material() && self.copy.lists(to) {
            draft.send(to, Message::TransferMaterial(self.reference(id)));
        }
    }

    const fn reference(&self, material_id: KeyMaterialId) -> MaterialReference {
        let KeyRecord { account, key_id, .. } = self.key;
        MaterialReference { account, key_id, material_id, epoch: self.epoch() }
    }

    /// Notes in the audit trail that shared properties were sent to replicas.
    pub(super) fn record_synchronized(&self, draft: &mut Draft<'_>) {
        if self.is_primary() && !self.copy.replicas.is_empty() {
            let KeyRecord { account, key_id, .. } = self.key;
            draft.send(self.here(), Message::KeySynchronized { account, key_id });
        }
    }
}

/// Sends the copy of a key, if `to` may have one too. After a restore, any Region may.
pub(super) fn send_key(draft: &mut Draft<'_>, key: &KeyRecord, to: &Region) {
    let state = draft.state;
    if !state.has_set_records() {
        return legacy::resync::send_key(draft, key, to);
    }
    let Some(set) = KeySet::load(state, key.key_id) else { return };
    if set.knows(to) || state.may_have_forked(key.key_id) {
        set.send(draft, to, Intent::Inform);
    }
}

/// Asks `to` for its copy of a set, or tells it that there is none here.
pub(super) fn inquire(draft: &mut Draft<'_>, key_id: KeyId, to: &Region) {
    match KeySet::load(draft.state, key_id) {
        Some(set) => set.send(draft, to, Intent::Inquire),
        None => send_absent(draft, to, key_id, None, Absence::PossiblyLost),
    }
}

pub(super) fn send_absent(
    draft: &mut Draft<'_>,
    to: &Region,
    key_id: KeyId,
    seen: Option<Rank>,
    cause: Absence,
) {
    draft.send(to, SetMessage::Absent { key_id, seen, cause }.into());
}

/// Has the other replicas send any newer copies before a promotion. The primary sends its own
/// anyway. Each Region's next identity report shows that it has answered.
pub(crate) fn fetch(draft: &mut Draft<'_>, keys: &[KeyId]) -> CommandResult {
    let state = draft.state;
    let keys = keys.iter().take(PROMOTIONS_PER_COMMAND).filter(|_| state.has_set_records());
    for set in keys.filter_map(|key_id| KeySet::load(state, *key_id)) {
        for to in state.other_regions().filter(|region| *region != set.copy.primary()) {
            set.send_copy(draft, to, Intent::Inform, REPLIES_MAX);
        }
    }
    identities::sending::inquire(draft)
}

/// Tells the primary that this replica is being deleted.
pub(crate) fn report_deletion(draft: &mut Draft<'_>, key: &KeyRecord) {
    if !draft.state.has_set_records() {
        return legacy::membership::report_deletion(draft, key);
    }
    if let Some(set) = KeySet::load(draft.state, key.key_id).filter(|set| !set.is_primary()) {
        let seen = Some(set.copy.record.rank.clone());
        send_absent(draft, set.copy.primary(), key.key_id, seen, Absence::Deleted);
    }
    // A primary that this key doesn't follow may be waiting for it, and will then ask again.
    let state = draft.state;
    if state.has_rules_of_format_16() && state.dispute(key.key_id).is_some() {
        for to in state.other_regions() {
            send_absent(draft, to, key.key_id, None, Absence::Deleted);
        }
    }
}

/// Shares the rotation that the command stores. `newest` is a version that it makes current.
pub(crate) fn share(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    rotation: &RotationRecord,
    newest: Option<(KeyMaterialId, Rotated)>,
) {
    let state = draft.state;
    if !state.has_set_records() {
        return legacy::shared_rotation::share(draft, key, rotation, newest);
    }
    if let Some(set) = KeySet::load(state, key.key_id) {
        draft.changed_sets.entry(key.key_id).or_default();
        set.record_synchronized(draft);
    }
}

/// Shares that a user has set the rotation period, even to the value that it had. After a rollback,
/// the other Regions may have another value.
pub(crate) fn share_period_choice(draft: &mut Draft<'_>, key: &KeyRecord) {
    if draft.state.has_set_records() && key.multi_region.is_some() {
        draft.changed_sets.insert(key.key_id, true);
    }
}

/// Tells the primary that the pending version has been imported here.
pub(crate) fn confirm_import(draft: &mut Draft<'_>, key: &KeyRecord, id: KeyMaterialId) {
    if !draft.state.has_set_records() {
        return legacy::shared_rotation::confirm_installed(draft, key, id);
    }
    if let Some(mut set) = KeySet::load(draft.state, key.key_id) {
        set.copy.held.insert(id);
        set.send(draft, set.copy.primary(), Intent::Inform);
    }
}

/// Sends the pending version to every replica.
pub(crate) fn send_pending(draft: &mut Draft<'_>, key: &KeyRecord, material_id: KeyMaterialId) {
    let Some(set) = &key.multi_region else { return };
    let reference = MaterialReference {
        account: key.account,
        key_id: key.key_id,
        material_id,
        epoch: set.epoch,
    };
    for region in set.replicas.keys() {
        draft.send(region, Message::TransferMaterial(reference));
    }
}
