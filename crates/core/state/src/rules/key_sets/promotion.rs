//! Makes a replica the primary by force, for an operator or in a takeover.

use std::collections::BTreeSet;

use meridian_model::{ErrorCode, KeyId, Region, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::PROMOTIONS_PER_COMMAND;
use crate::records::command::Promote;
use crate::records::key_sets::Intent;
use crate::records::messages::{ForcedPrimary, Message};
use crate::records::ownership::Record;
use crate::records::promotion::{PromoteRefusal, Promotion};
use crate::records::rows::{Change, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::key_sets::legacy;
use crate::rules::key_sets::set::KeySet;
use crate::rules::recovery::require_no_fork;

/// Promotes keys for an operator. Each key can be refused on its own.
pub(crate) fn promote(draft: &mut Draft<'_>, promote: &Promote) -> Outcome {
    require_no_fork(draft.state)?;
    let keys: BTreeSet<KeyId> = promote.keys.iter().copied().collect();
    if keys.len() > PROMOTIONS_PER_COMMAND {
        let message = format!("At most {PROMOTIONS_PER_COMMAND} keys can be promoted at once.");
        return Err(ServiceError::new(ErrorCode::Validation, message));
    }
    let promoted = |key_id| {
        let generation = draft.state.generation_of_promotion(Role::Primary(key_id), draft.now);
        Promotion { key_id, result: promote_key(draft, key_id, generation, &promote.request) }
    };
    Ok(CommandResult::Promoted(keys.into_iter().map(promoted).collect()))
}

/// Returns the new epoch.
pub(crate) fn promote_key(
    draft: &mut Draft<'_>,
    key_id: KeyId,
    generation: u32,
    request: &[u8],
) -> Result<u64, PromoteRefusal> {
    let state = draft.state;
    let here = draft.state.region();
    if !state.has_set_records() {
        return legacy::failover::promote_key(draft, key_id, request);
    }
    state.can_promote(key_id)?;
    if !state.may_take_over(Role::Primary(key_id), generation, here) {
        return Err(PromoteRefusal::NotSigned);
    }
    let mut set = KeySet::load(state, key_id).ok_or(PromoteRefusal::NotFound)?;
    let former = set.copy.primary().clone();
    set.begin_term(set.copy.record.promoted(generation, state.set_owner(here)));
    if set.copy.replicas.keys().any(|region| state.has_removed(region)) {
        set.copy.replicas.retain(|region, _| !state.has_removed(region));
        legacy::cancellations::on_removal(&mut set, draft);
    }
    set.open.newer.retain(|_, newer| newer.rank > set.copy.record.rank);
    set.take_up(draft);
    // Unlike a standby, a Region that an operator promotes may not have heard of every replica.
    if !state.awaits_takeover(key_id) {
        for to in state.other_regions().filter(|region| !set.knows(region)) {
            set.send(draft, to, Intent::Inform);
        }
    }
    if former != *here {
        draft.record_former_owner(Role::Primary(key_id), &former);
    }
    let account = set.key.account;
    let epoch = set.epoch();
    let event = ForcedPrimary { account, key_id, former, epoch, request: request.to_vec() };
    draft.send(here, Message::PrimaryForced(event));
    set.store(draft);
    Ok(epoch)
}

impl Draft<'_> {
    /// Records that this Region has taken a role from `former`, so that it can be returned.
    pub(crate) fn record_former_owner(&mut self, role: Role, former: &Region) {
        if self.state.has_safeguards() {
            self.put(Row::FormerOwner((role, former.clone())));
        }
    }

    /// A restored Region can learn of its own takeover from another Region's copy.
    pub(crate) fn recall_former_owner(&mut self, role: Role, record: &Record) {
        let is_own = record.owner().region == *self.state.region();
        if let Some(former) = record.taken_from().filter(|_| is_own) {
            self.record_former_owner(role, former);
        }
    }

    pub(crate) fn forget_former_owner(&mut self, role: Role) {
        if self.state.former_owner(role).is_some() {
            self.changes.push(Change::Delete(RowId::FormerOwner(role)));
        }
    }

    /// Removes the rows about the former role of a key.
    pub(crate) fn forget_role(&mut self, key_id: KeyId) {
        self.forget_former_owner(Role::Primary(key_id));
        self.forget_dispute(key_id);
    }

    pub(crate) fn forget_dispute(&mut self, key_id: KeyId) {
        if self.state.dispute(key_id).is_some() {
            self.changes.push(Change::Delete(RowId::Dispute(key_id)));
        }
    }
}
