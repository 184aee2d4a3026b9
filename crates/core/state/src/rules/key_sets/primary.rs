//! The changes that a primary makes: members, rotations and hand-overs. Each takes the next
//! position in its record, and the whole copy then goes to all members.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::{
    KeyArn, KeyId, KeyState, MultiRegionKeyType, Region, ServiceError, Timestamp,
};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::VERSIONS_FOUND;
use crate::records::command::{ReserveReplica, UpdatePrimaryRegion};
use crate::records::key_sets::{Intent, ReplicaRequest, SetCopy, Ticket};
use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus, Rotated};
use crate::records::lost_changes::LostChangeKind;
use crate::records::messages::{Message, NewPrimary};
use crate::records::ownership::{Rank, Record};
use crate::rules::import::state_after_updating;
use crate::rules::key_sets::losses::record_lost_change;
use crate::rules::key_sets::set::KeySet;
use crate::rules::key_sets::{last_copies, legacy};
use crate::rules::key_states::Requirement;
use crate::rules::{recovery, rotation};
use crate::tables::region_state::RegionState;

/// Reserves a replica and requests it in its Region. With a ticket, that Region has yet to
/// authorize the caller. Returns the key, or nothing if the replica was reserved already.
pub(crate) fn reserve_replica(
    draft: &mut Draft<'_>,
    reserve: &ReserveReplica,
    ticket: Option<Ticket>,
) -> Outcome {
    let state = draft.state;
    if !state.has_set_records() {
        return legacy::membership::reserve_replica(draft, reserve);
    }
    let key = draft.key(reserve.key_id)?;
    let region = &reserve.region;
    let set = KeySet::load(state, key.key_id).filter(KeySet::is_primary);
    let mut set = set.ok_or_else(|| ServiceError::not_a_primary_key(state.key_arn(key)))?;
    draft.require(key.key_id, Requirement::Replicable)?;
    if set.copy.replicas.get(region) == Some(&ReplicaStatus::Reserved) {
        return Ok(CommandResult::Nothing);
    }
    if set.copy.lists(region) {
        return Err(ServiceError::key_exists(KeyArn {
            region: region.clone(),
            ..state.key_arn(key)
        }));
    }
    set.add_member(region, ReplicaStatus::Reserved);
    set.advance();
    let request = Box::new(ReplicaRequest {
        account: key.account,
        spec: key.spec,
        usage: key.usage,
        origin: key.origin,
        created_at: reserve.created_at,
        description: reserve.description.clone(),
        policy: reserve.policy.clone(),
        tags: reserve.tags.clone(),
    });
    let intent = match ticket {
        Some(ticket) => Intent::Offer(request, ticket),
        None => Intent::Create(request),
    };
    set.send(draft, region, intent);
    for id in &set.copy.held {
        set.send_material(draft, region, *id);
    }
    for to in set.peers().filter(|to| *to != region) {
        set.send(draft, to, Intent::Inform);
    }
    let stored = set.store(draft);
    last_copies::note_replica(draft, key.key_id, region, reserve.created_at);
    Ok(stored)
}

/// Hands the set over to a replica. Retrying while the hand-over is in progress succeeds.
pub(crate) fn update(draft: &mut Draft<'_>, update: &UpdatePrimaryRegion) -> Outcome {
    let state = draft.state;
    let key = draft.key(update.key_id)?;
    let is_recipient = |set: &MultiRegion| set.primary == update.region;
    if key.state == KeyState::Updating && key.multi_region.as_ref().is_some_and(is_recipient) {
        return Ok(CommandResult::Key(Arc::clone(key)));
    }
    let members = check(state, key, &update.region)?;
    let Some(mut set) = KeySet::load(state, key.key_id).filter(|_| state.has_set_records()) else {
        return Ok(legacy::primary::update(draft, key, members, update));
    };
    recovery::require_current(state, key.key_id)?;
    set.advance();
    set.begin_term(set.copy.record.handed_over(state.set_owner(&update.region)));
    set.copy.requester.clone_from(&update.request);
    set.key.state = KeyState::Updating;
    set.publish(draft);
    Ok(set.store(draft))
}

/// Checks that the key of this Region can hand over its role to `region`. Returns its set.
///
/// # Errors
/// The first check that failed, in the same order as in the service.
pub fn check<'a>(
    state: &RegionState,
    key: &'a KeyRecord,
    region: &Region,
) -> Result<&'a MultiRegion, ServiceError> {
    let here = state.region();
    let arn = state.key_arn(key);
    let Some(set) = key.multi_region.as_ref() else {
        return Err(ServiceError::not_a_primary_key(&arn));
    };
    Requirement::Replicable.check(&arn, key.state)?;
    if set.role(here) != MultiRegionKeyType::Primary {
        return Err(ServiceError::not_a_primary_key(&arn));
    }
    if region == here {
        return Err(ServiceError::already_primary_key(&arn));
    }
    match set.replicas.get(region) {
        None => return Err(ServiceError::key_not_found(&KeyArn { region: region.clone(), ..arn })),
        Some(ReplicaStatus::Reserved) => return Err(ServiceError::replica_being_created(arn)),
        Some(ReplicaStatus::Created) => {}
    }
    // Only this primary knows its unfinished requests. They are completed before the role moves.
    if set.replicas.values().any(|status| *status == ReplicaStatus::Reserved) {
        return Err(ServiceError::replica_being_created(arn));
    }
    let pending = state.rotation(key.key_id).and_then(|rotation| rotation.pending.as_ref());
    if pending
        .is_some_and(|pending| pending.started.is_some() && pending.waiting_for.contains(region))
    {
        return Err(ServiceError::material_in_transit(arn));
    }
    Ok(set)
}

/// Publishes the sets whose rotation a command has changed; see [`Draft::changed_sets`].
pub(crate) fn publish_changes(draft: &mut Draft<'_>, changed: &BTreeMap<KeyId, bool>) {
    for (key_id, is_period_set) in changed {
        let Some(mut set) = KeySet::load(draft.state, *key_id) else { continue };
        set.advance();
        if *is_period_set {
            let rank = set.copy.record.rank.clone();
            // Within one history, this time never goes back, whatever the Regions' clocks say.
            let former = set.copy.period_set.as_ref().map(|former| former.changed_at);
            let changed_at = draft.now.max(former.unwrap_or_default());
            set.copy.period_set = Some(Rank { changed_at, ..rank });
        }
        set.publish(draft);
        set.store(draft);
    }
}

/// Gives up the key in a Region that leaves the cluster.
pub(crate) fn give_up_member(draft: &mut Draft<'_>, region: &Region, key_id: KeyId) {
    if !draft.state.has_set_records() {
        return legacy::membership::remove_lost_replica(draft, region, key_id);
    }
    if let Some(mut set) = KeySet::load(draft.state, key_id) {
        legacy::cancellations::on_removal(&mut set, draft);
        if draft.state.has_rules_of_format_16() {
            set.open.strays.remove(region);
        }
        if set.is_primary() {
            set.remove_member(draft, region);
        }
        set.store(draft);
    }
}

impl KeySet<'_> {
    /// Takes the next position. A restored group's first change begins a term of its own.
    ///
    /// Expiries and Region removals can't be refused. In a primary that may be outdated they keep
    /// the rank, so that they never outrank a newer copy.
    fn advance(&mut self) {
        if self.is_owned() {
            self.renew();
            self.copy.record = self.copy.record.changed(Timestamp::default());
        }
    }

    fn renew(&mut self) {
        let group = self.state.set_owner(self.here());
        if *self.copy.record.owner() != group {
            self.copy.record = self.copy.record.renewed(group);
        }
    }

    /// Makes the owner in `record` the primary, and the former primary a replica.
    pub(super) fn begin_term(&mut self, record: Record) {
        self.copy.replicas.insert(self.copy.primary().clone(), ReplicaStatus::Created);
        self.copy.replicas.remove(&record.owner().region);
        self.copy.record = record;
        self.copy.requester.clear();
        self.open.lacks_primary = false;
    }

    /// Makes the first change in a term, which shows the members that this Region is the primary.
    pub(super) fn take_up(&mut self, draft: &mut Draft<'_>) {
        if self.key.state == KeyState::Updating {
            self.key.state = state_after_updating(self.state, &self.key);
        }
        self.drop_lost_rotation(draft);
        self.await_confirmations();
        self.renew();
        self.copy.record = self.copy.record.changed(Timestamp::default());
        self.announce(draft);
    }

    /// The legacy rules let a pending version arrive without its key material. Returns whether
    /// there was such a version.
    fn drop_lost_rotation(&mut self, draft: &mut Draft<'_>) -> bool {
        let SetCopy { rotation, held, .. } = &mut self.copy;
        let lost = rotation
            .pending
            .take_if(|pending| pending.started.is_some() && !held.contains(&pending.material_id));
        if let Some(lost) = &lost {
            record_lost_change(draft, &self.key, LostChangeKind::PendingRotation(lost.material_id));
        }
        lost.is_some()
    }

    /// Only a primary tracks who has the pending version, so a new one has to ask everyone.
    pub(super) fn await_confirmations(&mut self) {
        if let Some(pending) = &mut self.copy.rotation.pending {
            let generation = self.copy.record.generation();
            let possible = self.state.possible_members(generation, &self.open.strays);
            pending.waiting_for = self.copy.replicas.keys().chain(possible).cloned().collect();
        }
    }

    /// Takes the set back from a recipient that has no key.
    pub(super) fn take_back(&mut self, draft: &mut Draft<'_>) {
        self.begin_term(self.copy.record.handed_over(self.state.set_owner(self.here())));
        self.take_up(draft);
    }

    /// A key that isn't enabled refuses a hand-over by handing the set back.
    fn answer_hand_over(&mut self, draft: &mut Draft<'_>) {
        let former = self.handed_over_by().cloned();
        if let Some(former) = former.as_ref().filter(|_| self.key.state != KeyState::Enabled) {
            self.begin_term(self.copy.record.handed_over(self.state.set_owner(former)));
            return self.publish(draft);
        }
        let request = std::mem::take(&mut self.copy.requester);
        // A hand-over that began under the legacy rules has no history.
        let is_moved = former.is_some() || self.copy.record.history.is_empty();
        self.take_up(draft);
        if is_moved {
            let event = NewPrimary { account: self.key.account, key_id: self.key.key_id, request };
            draft.send(self.here(), Message::PrimaryUpdated(event));
        }
    }

    /// Acts on the copy of another Region. Returns whether that has led to a change.
    pub(super) fn hear_member(
        &mut self,
        draft: &mut Draft<'_>,
        from: &Region,
        theirs: &SetCopy,
    ) -> bool {
        if self.copy.is_handed_over() {
            self.answer_hand_over(draft);
            return true;
        }
        if !self.knows(from) {
            return false;
        }
        let has_joined = self.copy.replicas.get(from) != Some(&ReplicaStatus::Created);
        if has_joined {
            self.add_member(from, ReplicaStatus::Created);
        }
        let has_found = self.collect_versions(from, theirs);
        let has_pending = self.copy.pending().is_some_and(|id| theirs.held.contains(&id));
        let has_dropped = !has_pending && self.drop_lost_rotation(draft);
        let is_last =
            has_pending && self.counts_as_confirmation(theirs) && self.stop_waiting_for(from);
        let needs_own_term =
            self.may_miss_members() && self.copy.pending().is_some() && !self.is_own(&self.copy);
        let is_changed = has_joined || has_found || has_dropped || is_last || needs_own_term;
        if is_changed {
            self.advance();
            self.announce(draft);
        }
        is_changed
    }

    /// After a takeover or promotion, a confirmation also says that its sender knows of no other
    /// replica. That means nothing until the sender has seen which members this primary lacks, or
    /// while the primary is restored and has no term of its own (see `knows_more_than_primary`).
    fn counts_as_confirmation(&self, theirs: &SetCopy) -> bool {
        !self.may_miss_members()
            || (theirs.record.generation() == self.copy.record.generation()
                && self.is_own(theirs)
                && theirs.members().all(|region| self.copy.lists(region)))
    }

    /// Returns whether the current Raft group of this Region owns `copy`.
    fn is_own(&self, copy: &SetCopy) -> bool {
        *copy.record.owner() == self.state.set_owner(self.here())
    }

    fn may_miss_members(&self) -> bool {
        self.state.has_rules_of_format_16() && self.copy.record.generation() > 0
    }

    /// Adds rotations from another history, once their Region has followed and listed them.
    fn collect_versions(&mut self, from: &Region, theirs: &SetCopy) -> bool {
        if !self.collects_from(from) || !self.copy.record.covers(&theirs.record.rank) {
            return false;
        }
        let known = self.copy.versions.len();
        for (id, rotated) in &theirs.versions {
            if !self.copy.rotates_to(*id) && self.copy.versions.len() < VERSIONS_FOUND {
                self.copy.versions.insert(*id, *rotated);
            }
        }
        self.copy.versions.len() > known
    }

    fn add_member(&mut self, region: &Region, status: ReplicaStatus) {
        self.open.strays.remove(region);
        if status == ReplicaStatus::Created {
            self.copy.departed.remove(region);
        }
        self.copy.replicas.insert(region.clone(), status);
        if let Some(pending) = &mut self.copy.rotation.pending {
            pending.waiting_for.insert(region.clone());
        }
    }

    pub(super) fn remove_member(&mut self, draft: &mut Draft<'_>, region: &Region) {
        let status = self.copy.replicas.remove(region);
        if status == Some(ReplicaStatus::Created) {
            self.copy.departed.insert(region.clone());
        }
        // The confirmations were for a list with this Region. A former primary may know that a
        // request for a replica there is still on its way.
        if status.is_some() && self.may_miss_members() {
            self.await_confirmations();
        }
        self.stop_waiting_for(region);
        self.advance();
        self.announce(draft);
    }

    /// Acts on the answer of a Region that isn't a member, and has no key.
    pub(super) fn rule_out(&mut self, draft: &mut Draft<'_>, region: &Region) {
        if self.stop_waiting_for(region) {
            self.advance();
            self.announce(draft);
        }
    }

    /// Returns whether `region` was the last one that lacked the pending version.
    fn stop_waiting_for(&mut self, region: &Region) -> bool {
        let pending = self.copy.rotation.pending.as_mut();
        pending.is_some_and(|row| row.waiting_for.remove(region) && row.waiting_for.is_empty())
    }

    /// Publishes a change. It completes a rotation whose version every member has.
    fn announce(&mut self, draft: &mut Draft<'_>) {
        self.record_synchronized(draft);
        if let Some(pending) = &self.copy.rotation.pending
            && let Some(Rotated { kind, .. }) = pending.started
            && pending.waiting_for.is_empty()
        {
            let id = pending.material_id;
            rotation::record_event(draft, &self.key, kind, id);
            self.copy.versions.insert(id, Rotated { at: draft.now, kind });
            self.copy.current = Some(id);
            self.copy.rotation.pending = None;
        }
        self.publish(draft);
    }
}
