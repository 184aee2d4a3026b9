//! Applies the ownership rule to the copies of other Regions.
//!
//! A copy is taken only when all of its sender's key material is here. Until then the receiver
//! replies with its own copy, from which the sender sees what is missing.

use std::sync::Arc;

use meridian_crypto::SealedMaterial;
use meridian_model::{KeyState, OriginType, Region};

use crate::draft::Draft;
use crate::records::command::NewMaterial;
use crate::records::key_sets::{
    Absence, Intent, NewerCopy, OpenQuestions, ReplicaRequest, SetCopy, SetMessage, SetReport,
};
use crate::records::keys::{KeyRecord, PolicyRecord, ReplicaStatus};
use crate::records::messages::{MaterialReference, Message};
use crate::records::ownership::Rank;
use crate::records::rows::Row;
use crate::records::signed_promotions::Role;
use crate::rules::key_sets::legacy::cancellations;
use crate::rules::key_sets::sending::{REPLIES_MAX, send_absent};
use crate::rules::key_sets::set::KeySet;
use crate::rules::key_sets::{survey, trust};
use crate::rules::recovery;

pub(super) fn message(draft: &mut Draft<'_>, from: &Region, message: &SetMessage) {
    let state = draft.state;
    let set = message.key_id().and_then(|key_id| KeySet::load(state, key_id));
    let generation = set.as_ref().map_or(0, |set| set.copy.record.generation());
    match (message, set) {
        (SetMessage::AllSent(groups), _) => survey::note_received(draft, from, groups),
        (SetMessage::Report(report), _)
            if !trust::is_plausible(&report.copy, generation, draft.now) => {}
        (SetMessage::Report(report), Some(set)) => set.receive(draft, from, report),
        (SetMessage::Report(report), None) => receive_without_key(draft, from, report),
        (SetMessage::Absent { seen, cause, .. }, Some(set)) => {
            set.note_absence(draft, from, seen.as_ref(), *cause);
        }
        (SetMessage::Introduce(key_id, region), Some(set)) => {
            if set.knows(from) && state.may_have_forked(*key_id) {
                set.get_to_know(draft, region);
            }
        }
        (SetMessage::Absent { .. } | SetMessage::Introduce(..), None) => {}
    }
}

/// Processes [`Message::Rejoin`], whose proof the link has checked.
pub(super) fn proof(draft: &mut Draft<'_>, from: &Region, proven: &MaterialReference) {
    let set = KeySet::load(draft.state, proven.key_id);
    if let Some(set) = set.filter(|set| set.accepts_proof(from, proven.material_id)) {
        set.get_to_know(draft, from);
    }
}

/// Stores a version of the key material. A primary passes it on.
pub(super) fn material(
    draft: &mut Draft<'_>,
    from: &Region,
    reference: &MaterialReference,
    sealed: &SealedMaterial,
) {
    let MaterialReference { account, key_id, material_id: id, .. } = *reference;
    let Some(mut set) = KeySet::load(draft.state, key_id) else { return };
    if account != set.key.account || !set.accepts_material(from, id) {
        return;
    }
    draft.put_material(key_id, &NewMaterial { id, sealed: sealed.clone() });
    for to in set.peers().filter(|to| set.is_primary() && *to != from) {
        set.send_material(draft, to, id);
    }
    set.copy.held.insert(id);
    let is_last = set.copy.missing.remove(&id) && set.copy.missing.is_empty();
    if is_last && set.owes_confirmation(&set.copy) {
        set.send(draft, set.copy.primary(), Intent::Inform);
    }
    set.store(draft);
}

fn receive_without_key(draft: &mut Draft<'_>, from: &Region, report: &SetReport) {
    let state = draft.state;
    let copy = &report.copy;
    let is_listed = copy.lists(state.region());
    let cause = match &report.intent {
        Intent::Create(request)
            if is_listed
                && copy.primary() == from
                && !state.is_key_quota_reached(request.account) =>
        {
            return create_replica(draft, copy, request);
        }
        Intent::HandOver => Absence::BeforeHandOver,
        _ if state.last_restore().is_some() => Absence::PossiblyLost,
        // If the key had become the primary, the message that says so would come before this one.
        _ if copy.is_handed_over() && state.link_health(from).trims == 0 => Absence::BeforeHandOver,
        Intent::Create(_)
        | Intent::Offer(..)
        | Intent::Inform
        | Intent::Inquire
        | Intent::GiveUpVersions => Absence::Deleted,
    };
    if is_listed && state.awaits_admission() {
        recovery::list_missing_key(draft, copy.key_id());
    }
    draft.forget_signed_promotions(copy.key_id());
    if is_listed || report.intent == Intent::Inquire {
        send_absent(draft, from, copy.key_id(), Some(copy.record.rank.clone()), cause);
    }
}

fn create_replica(draft: &mut Draft<'_>, copy: &SetCopy, request: &ReplicaRequest) {
    let key_id = copy.key_id();
    if let Some(policy) = &request.policy {
        draft.put(Row::Policy(Arc::new(PolicyRecord { key_id, policy: policy.as_str().into() })));
    }
    draft.put_tags(key_id, request.tags.clone());
    let is_imported = request.origin == OriginType::External;
    let key = KeyRecord {
        key_id,
        account: request.account,
        created_at: request.created_at,
        description: request.description.clone(),
        spec: request.spec,
        usage: request.usage,
        origin: request.origin,
        state: if is_imported { KeyState::PendingImport } else { KeyState::Creating },
        deletion: None,
        current_material: None,
        multi_region: None,
    };
    let mut copy = copy.clone();
    copy.missing = std::mem::take(&mut copy.held).into_iter().filter(|_| !is_imported).collect();
    let set = KeySet { state: draft.state, key, copy, open: OpenQuestions::default() };
    draft.send(set.here(), Message::KeyReplicated { account: request.account, key_id });
    // A reply would bring the key material, which is on its way already.
    set.send_copy(draft, set.copy.primary(), Intent::Inform, 0);
    set.store(draft);
}

impl KeySet<'_> {
    fn receive(mut self, draft: &mut Draft<'_>, from: &Region, report: &SetReport) {
        let theirs = &report.copy;
        let before = self.open.clone();
        if self.believes_everyone() && !self.knows(from) {
            self.open.strays.insert(from.clone());
        }
        let is_replaced = self.compare(draft, from, report);
        if from == self.copy.primary() {
            self.open.lacks_primary = self.is_abandoned_by(from, theirs);
        }

        let has_published = self.is_owned() && self.hear_member(draft, from, theirs);
        if self.open.strays.contains(from) && !self.is_primary() {
            let introduction = SetMessage::Introduce(self.key.key_id, from.clone());
            draft.send(self.copy.primary(), introduction.into());
        }
        if let Some(left) = report.replies_left.min(REPLIES_MAX).checked_sub(1)
            && self.has_reply(from, report, has_published)
        {
            self.prepare(draft, from, theirs);
            let is_in_vain = self.has_lost_versions_awaited_by(theirs);
            let intent = if is_in_vain { Intent::GiveUpVersions } else { Intent::Inform };
            self.send_copy(draft, from, intent, left);
        }
        let is_refused = self.open.newer.get(from).is_some_and(|newer| !newer.is_trusted);
        let is_news = is_replaced || (is_refused && !before.newer.contains_key(from));
        if is_news && self.dispute().is_some() {
            self.ask_everyone(draft);
        }
        self.store(draft);
    }

    /// Takes the reported copy if it is newer, or notes why that isn't possible yet. Returns
    /// whether the rank here has changed.
    fn compare(&mut self, draft: &mut Draft<'_>, from: &Region, report: &SetReport) -> bool {
        let theirs = &report.copy;
        if !self.is_outranked_by(from, report) && !self.awaits_material_of(from, theirs) {
            self.open.newer.remove(from);
            return false;
        }
        let is_trusted = self.trusts(from, &theirs.record);
        if !is_trusted || self.lacks_material_of(theirs) {
            let rank = theirs.record.rank.clone();
            let doubt = self.doubt().cloned();
            self.open.newer.insert(from.clone(), NewerCopy { rank, is_trusted, doubt });
            return false;
        }
        let rank = self.copy.record.rank.clone();
        let was_primary = self.is_primary();
        let strays = self.open.strays.clone();
        if self.ties_by_progress(from, report) {
            self.list_possible_disabling(draft, theirs);
        }
        self.replace(draft, theirs);
        if rank == self.copy.record.rank {
            return false;
        }
        // Members listen to the primary that they know, and a standby must hear of this before
        // the next pairing. A restored primary has to hear from the members of its new copy.
        let tells_all = was_primary || (self.is_primary() && !self.copy.is_handed_over());
        for to in self.peers().filter(|to| *to != from) {
            // A stray that is deleted tells only its primary, so each new copy asks it again.
            let is_unasked = !strays.contains(to) || self.state.has_rules_of_format_16();
            let is_in_question = !self.copy.lists(to) && is_unasked;
            if tells_all || is_in_question || to == self.copy.primary() {
                self.send(draft, to, Intent::Inform);
            }
        }
        true
    }

    /// Returns whether this replica waits for key material from a primary that has moved on without
    /// it. No signature would help, because the new primary sends nothing here.
    fn is_abandoned_by(&self, primary: &Region, theirs: &SetCopy) -> bool {
        self.state.has_rules_of_format_16()
            && !self.copy.missing.is_empty()
            && !theirs.lists(self.here())
            && self.open.newer.get(primary).is_some_and(|newer| !newer.is_trusted)
    }

    fn is_outranked_by(&self, from: &Region, report: &SetReport) -> bool {
        let own = &self.copy;
        let theirs = &report.copy;
        // An unfinished replica counts only if it adds a change whose key material is here.
        let adds_change =
            theirs.period_set > own.period_set || theirs.rotations().any(|id| !own.rotates_to(id));
        if !(theirs.missing.is_empty() || (adds_change && theirs.missing.is_subset(&own.held))) {
            return false;
        }
        let follows_primary = from == own.primary() && self.may_give_up_versions(from, report);
        if !own.missing.is_empty() && (follows_primary || self.open.lacks_primary) {
            return true;
        }
        // Equal ranks differ only in damaged rows, and in changes from before the first record.
        let names_import = own.first_import.is_none() && theirs.first_import.is_some();
        let is_tie =
            theirs.record.rank == own.record.rank && (names_import || !own.has_same_data(theirs));
        theirs.record.replaces(&own.record) || (is_tie && self.loses_tie(from, report))
    }

    fn loses_tie(&self, from: &Region, report: &SetReport) -> bool {
        if self.ties_by_progress(from, report) {
            return report.copy.progress() > self.copy.progress();
        }
        !report.is_from_old_backup && (from == self.copy.primary() || self.is_from_old_backup())
    }

    /// Returns whether nothing but their content shows which of two tied copies is the later one.
    fn ties_by_progress(&self, from: &Region, report: &SetReport) -> bool {
        let are_orphans = self.open.lacks_primary && from != self.copy.primary();
        report.copy.record.rank == self.copy.record.rank
            && self.is_from_old_backup() == report.is_from_old_backup
            && (report.is_from_old_backup || are_orphans)
    }

    fn lacks_material_of(&self, theirs: &SetCopy) -> bool {
        let mut needed = theirs.held.iter().chain(&theirs.current);
        self.shares_material() && needed.any(|id| !self.copy.held.contains(id))
    }

    fn replace(&mut self, draft: &mut Draft<'_>, new: &SetCopy) {
        self.list_losses(draft, new);
        let mut old = std::mem::replace(&mut self.copy, new.clone());
        self.note_strays(&old);
        self.open.newer.retain(|_, newer| newer.rank > new.record.rank);
        self.open.lacks_primary &= old.record.rank.term == new.record.rank.term;
        self.copy.held = std::mem::take(&mut old.held);
        self.copy.missing.clear();
        if self.key.state == KeyState::Updating && old.record.rank != new.record.rank {
            self.key.state = KeyState::Enabled; // unless it lacks an import of the new copy
        }
        if self.shares_material() {
            old.versions.append(&mut self.copy.versions);
            self.copy.versions = std::mem::take(&mut old.versions);
        } else {
            self.follow_imports(draft);
        }
        if self.is_primary() {
            draft.recall_former_owner(Role::Primary(self.key.key_id), &new.record);
            self.await_confirmations();
            cancellations::on_newer_copy(self, draft, &old);
            // An operator has removed these Regions here, but not in the new copy.
            for region in old.departed.iter().filter(|region| new.lists(region)) {
                if !self.state.is_region(region) && !new.is_handed_over() {
                    cancellations::on_removal(self, draft);
                    self.remove_member(draft, region);
                }
            }
            return;
        }
        draft.forget_former_owner(Role::Primary(self.key.key_id));
    }

    /// Remembers the members that the new copy may have dropped without knowing that they exist.
    fn note_strays(&mut self, old: &SetCopy) {
        if self.copy.record.generation() > 0 || self.state.may_have_forked(self.key.key_id) {
            self.open.strays.extend(old.members().cloned());
        }
        let state = self.state;
        let copy = &self.copy;
        self.open.strays.retain(|region| {
            !copy.lists(region) && region != state.region() && state.is_region(region)
        });
    }

    /// Returns whether `from` would learn anything from the copy here.
    fn has_reply(&self, from: &Region, report: &SetReport, has_published: bool) -> bool {
        let own = &self.copy;
        let theirs = &report.copy;
        let is_with_primary = self.is_primary() || from == own.primary();
        if is_with_primary && self.shares_material() && own.held != theirs.held {
            return true;
        }
        // Only an answer lets a primary give up a rotation whose key material is lost.
        let lacks_pending = theirs.pending().is_some_and(|id| !theirs.held.contains(&id));
        let owes_answer = own.replicas.get(self.here()) != Some(&ReplicaStatus::Created)
            || own.is_handed_over()
            || self.owes_confirmation(theirs)
            || (self.shares_material() && lacks_pending);
        !has_published
            && (report.intent != Intent::Inform
                || own.record.rank != theirs.record.rank
                || (is_with_primary && !own.has_same_data(theirs))
                || (from == own.primary() && owes_answer)
                || !self.knows(from))
    }

    fn owes_confirmation(&self, of_primary: &SetCopy) -> bool {
        of_primary.rotation.pending.as_ref().is_some_and(|pending| {
            pending.waiting_for.contains(self.here())
                && self.copy.held.contains(&pending.material_id)
        })
    }

    fn get_to_know(mut self, draft: &mut Draft<'_>, region: &Region) {
        if !self.knows(region) && region != self.here() && self.state.is_region(region) {
            self.open.strays.insert(region.clone());
            let waits_for_strays = self.is_primary() && self.state.has_rules_of_format_16();
            if let Some(pending) = self.copy.rotation.pending.as_mut().filter(|_| waits_for_strays)
            {
                pending.waiting_for.insert(region.clone());
            }
            self.send(draft, region, Intent::Inquire);
            self.store(draft);
        }
    }

    fn note_absence(
        mut self,
        draft: &mut Draft<'_>,
        from: &Region,
        seen: Option<&Rank>,
        cause: Absence,
    ) {
        self.open.newer.remove(from);
        // Links keep their order, but a request for a new replica may have crossed the answer.
        let own = &self.copy.record.rank;
        let is_created = self.copy.replicas.get(from) == Some(&ReplicaStatus::Created);
        let is_current =
            seen.is_some_and(|seen| seen == own || (seen.term == own.term && is_created));
        if !is_current {
            if self.knows(from) || self.awaits_outsider(from) {
                self.send(draft, from, Intent::Inquire);
            }
        } else if from != self.copy.primary() {
            self.open.strays.remove(from);
            if self.is_owned() && self.copy.lists(from) {
                cancellations::on_absence(&mut self, draft, from, cause);
                self.remove_member(draft, from);
            } else if self.is_owned() && self.awaits_outsider(from) {
                self.rule_out(draft, from);
            }
        } else if cause == Absence::BeforeHandOver && self.key.state == KeyState::Updating {
            self.take_back(draft);
        } else if !std::mem::replace(&mut self.open.lacks_primary, true) {
            cancellations::on_absence(&mut self, draft, from, cause);
            self.ask_everyone(draft);
        }
        self.store(draft);
    }
}
