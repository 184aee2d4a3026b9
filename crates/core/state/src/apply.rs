//! Application of a command: a rule decides on the current state, then the changes are committed,
//! which cannot fail.

use meridian_model::{Region, Timestamp};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::command::{COMMAND_FORMAT, Command, Op};
use crate::records::groups::Tenure;
use crate::records::recovery::RestorePlan;
use crate::records::rows::{Change, Meta, Row, RowChange, row_checksum};
use crate::records::signed_promotions::Role;
use crate::rules::identities::sending::{self, News};
use crate::rules::identities::set_aside;
use crate::rules::key_sets::{
    self, delivery, digests, last_copies, primary, promotion, resync, signed_promotions, survey,
};
use crate::rules::{
    aliases, clock, conversion, credential_usage, deletion, domain_keys, grants, groups,
    identities, import, key_stores, keys, managed_keys, monitoring, plans, policies, quorum,
    recovery, removal, rotation, schedule, tags, usage,
};
use crate::tables::region_state::RegionState;

/// The outcome of a command and the rows that it changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Result for the proposer.
    pub outcome: Outcome,
    /// Changed rows for the state image, in order.
    pub changes: Vec<RowChange>,
    /// The wrapping difference between the new and the former [`RegionState::checksum`].
    pub checksum_change: u64,
}

impl Applied {
    const fn empty() -> Self {
        Self { outcome: Ok(CommandResult::Nothing), changes: Vec::new(), checksum_change: 0 }
    }

    fn add(&mut self, before: &RegionState, change: &Change) {
        let encoded = change.encode();
        let share =
            |value: Option<&[u8]>| value.map_or(0, |value| row_checksum(&encoded.key, value));
        let removed = share(before.replaced_by(change).as_deref());
        let added = share(encoded.value.as_deref());
        self.checksum_change = self.checksum_change.wrapping_add(added).wrapping_sub(removed);
        self.changes.push(encoded);
    }
}

/// Sees each change just before it is made.
pub type Observer<'a> = &'a mut dyn FnMut(&RegionState, &Change);

/// Applies one committed command. Equal state and equal command give equal bytes on every node.
pub fn apply(state: &mut RegionState, command: &Command) -> Applied {
    let mut applied = Applied::empty();
    let outcome = apply_observed(state, command, &mut |before, change| applied.add(before, change));
    Applied { outcome, ..applied }
}

/// Like [`apply`], for a caller that doesn't need the changed rows as bytes.
///
/// # Errors
/// If a rule refuses the command.
pub fn apply_observed(
    state: &mut RegionState,
    command: &Command,
    observer: Observer<'_>,
) -> Outcome {
    // Each message has to see what the one before it has changed.
    if let Op::ApplyMessagesOf(group, arrivals) = &command.op {
        for arrival in arrivals {
            let op = Op::ApplyMessageOf(*group, arrival.clone());
            apply_observed(state, &Command { at: command.at, op }, observer)?;
        }
        return Ok(CommandResult::Nothing);
    }
    let now = match command.op {
        Op::SetClock { .. } => command.at,
        _ => state.clock().max(command.at), // a new leader's clock may be behind
    };
    let had_old_rules = !state.has_rules_of_format_16();
    run_step(state, observer, |draft| survey::switch_for(draft, &command.op));

    let mut draft = Draft::new(state, now);
    let outcome = decide(&mut draft, &command.op);
    plans::standby::note_moves(&mut draft);
    let kept = if outcome.is_ok() { draft } else { Draft::new(state, now) };
    let Draft { mut changes, changed_sets, .. } = kept;
    if now != state.clock() {
        changes.push(Change::Put(Row::Meta(Meta { clock: now })));
    }
    changes.extend(groups::date_tenure(state, command.at));
    commit_and_report(state, changes, observer);

    if had_old_rules && state.has_rules_of_format_16() {
        run_step(state, observer, conversion::convert_identities);
    }
    run_step(state, observer, |draft| primary::publish_changes(draft, &changed_sets));
    for step in
        [identities::home::settle, survey::switch_if_ready, survey::end_doubt, survey::begin_round]
    {
        run_step(state, observer, step);
    }
    outcome
}

/// Runs a rule that has to see what the steps before it have committed.
fn run_step(state: &mut RegionState, observer: Observer<'_>, rule: impl FnOnce(&mut Draft<'_>)) {
    let mut draft = Draft::new(state, state.clock());
    rule(&mut draft);
    let changes = draft.changes;
    if !changes.is_empty() {
        commit_and_report(state, changes, observer);
    }
}

/// Commits changes. If they concern the identity home, the other Regions are told the result.
fn commit_and_report(state: &mut RegionState, changes: Vec<Change>, observer: Observer<'_>) {
    let before = changes.iter().any(News::depends_on).then(|| News::of(state));
    let may_settle_rows = changes.iter().any(set_aside::depends_on);
    commit(state, changes, observer);
    if may_settle_rows {
        let settled = set_aside::settled_rows(state);
        commit(state, settled, observer);
    }
    if before.is_some_and(|before| before != News::of(state)) {
        let mut draft = Draft::new(state, state.clock());
        sending::inform_all(&mut draft);
        let reports = draft.changes;
        commit(state, reports, observer);
    }
}

/// Applies a log entry without a command. The first entry of each leader is one of these.
pub fn apply_blank(state: &mut RegionState, tenure: Tenure) -> Applied {
    let mut draft = Draft::new(state, state.clock());
    groups::begin_tenure(&mut draft, tenure);
    let changes = draft.changes;
    let mut applied = Applied::empty();
    commit(state, changes, &mut |before, change| applied.add(before, change));
    applied
}

fn commit(state: &mut RegionState, changes: Vec<Change>, observer: Observer<'_>) {
    // Many rules delete access keys and roles, so their last uses are removed here.
    let deleted: Vec<_> = changes.iter().filter_map(credential_usage::deleted_by).collect();
    state.commit_all(without_overwritten_cursors(changes), observer);
    let unused_rows = credential_usage::forget_deleted(state, deleted);
    state.commit_all(unused_rows.into_iter(), observer);
}

/// Each message moves its link's cursor, but only the last position has to be stored.
fn without_overwritten_cursors(mut changes: Vec<Change>) -> impl Iterator<Item = Change> {
    let mut links = Vec::new();
    changes.reverse();
    changes.retain(|change| {
        let Change::Put(Row::Cursor((region, _))) = change else { return true };
        let is_last = !links.contains(region);
        links.extend(is_last.then(|| region.clone()));
        is_last
    });
    changes.into_iter().rev()
}

/// Raises the storage format to the newest one, as a leader's first command does.
pub fn convert(state: &mut RegionState, now: Timestamp) {
    apply(state, &Command { at: now, op: Op::RaiseFormat(COMMAND_FORMAT) });
}

/// Notes how far the links had got in a backup, or in a surviving node. Call it before any
/// change, whose messages no Region has got.
pub fn prepare_restore(state: &mut RegionState) {
    let mut draft = Draft::new(state, state.clock());
    conversion::prepare_restore(&mut draft);
    for change in draft.changes {
        state.commit(change);
    }
}

/// Turns the state of a backup, or of a surviving node, into the first state of a new Raft group.
pub fn restore(state: &mut RegionState, plan: RestorePlan) {
    let mut draft = Draft::new(state, plan.now);
    recovery::restore(&mut draft, plan);
    for change in draft.changes {
        state.commit(change);
    }
}

/// Records that an operator has removed a Region that [`restore`] is about to leave out.
pub fn record_removal(state: &mut RegionState, region: &Region, now: Timestamp) {
    state.commit(Change::Put(Row::Removal(state.removal_for(region, now))));
    state.commit(Change::Put(Row::FormerRegion(region.clone())));
}

/// Revokes the session keys, which a removed Region may have, before [`restore`]. The identity home
/// makes a new one.
pub fn revoke_session_keys(state: &mut RegionState, now: Timestamp) {
    let mut draft = Draft::new(state, now);
    let names = identities::revocations::session_keys_until_now(&draft);
    identities::revocations::add_to_backup(&mut draft, None, names);
    for change in draft.changes {
        state.commit(change);
    }
}

fn decide(draft: &mut Draft<'_>, op: &Op) -> Outcome {
    quorum::check(draft, op)?;
    recovery::check(draft, op)?;
    match op {
        Op::CreateKey(create) => keys::create(draft, create),
        Op::UpdateKeyDescription { key_id, description } => {
            keys::update_description(draft, *key_id, description)
        }
        Op::EnableKey(key_id) => keys::enable(draft, *key_id),
        Op::DisableKey(key_id) => keys::disable(draft, *key_id),
        Op::ScheduleKeyDeletion { key_id, window_days } => {
            deletion::schedule(draft, *key_id, *window_days)
        }
        Op::CancelKeyDeletion(key_id) => deletion::cancel(draft, *key_id),
        Op::CreateAlias(alias) => aliases::create(draft, alias),
        Op::UpdateAlias(alias) => aliases::update(draft, alias),
        Op::DeleteAlias { account, name } => aliases::delete(draft, *account, name),
        Op::TagResource { key_id, tags } => tags::tag(draft, *key_id, tags),
        Op::UntagResource { key_id, tag_keys } => tags::untag(draft, *key_id, tag_keys),
        Op::PutKeyPolicy { key_id, policy } | Op::PutUncheckedKeyPolicy { key_id, policy } => {
            policies::put(draft, *key_id, policy)
        }
        Op::AddDomainKey(wrapped) => domain_keys::add(draft, wrapped),
        Op::Tick => Ok(schedule::tick(draft)),
        Op::ApplyVerdicts(verdicts) => Ok(last_copies::apply_verdicts(draft, verdicts)),
        Op::ReserveReplica(reserve) => primary::reserve_replica(draft, reserve, None),
        Op::OfferReplica(reserve, ticket) => {
            primary::reserve_replica(draft, reserve, Some(*ticket))
        }
        Op::ApplyMessage { from, sequence, committed_at, message } => {
            Ok(delivery::apply_message(draft, from, *sequence, *committed_at, message))
        }
        Op::ApplyMessageOf(group, arrival) => Ok(delivery::apply_arrival(draft, *group, arrival)),
        Op::ApplyMessagesOf(..) => unreachable!("`apply_observed` takes this command apart"),
        Op::AcknowledgeOutbox { to, through } => {
            Ok(delivery::acknowledge_outbox(draft, to, *through))
        }
        Op::EnableKeyRotation { key_id, period_days } => {
            rotation::enable(draft, *key_id, *period_days)
        }
        Op::DisableKeyRotation(key_id) => rotation::disable(draft, *key_id),
        Op::PrepareRotation(rotate) => rotation::prepare(draft, rotate),
        Op::RotateKey(rotate) => rotation::rotate(draft, rotate),
        Op::UpdatePrimaryRegion(update) => {
            let role = Role::Primary(update.key_id);
            plans::owner::require_no_release(draft.state, role, &update.region)?;
            primary::update(draft, update)
        }
        Op::CreateGrant(create) => grants::create(draft, create),
        Op::EndGrant { key_id, grant_id } => grants::end(draft, *key_id, *grant_id),
        Op::RecordUsage(uses) => Ok(usage::record(draft, uses)),
        Op::CredentialUsage(change) => Ok(credential_usage::apply(draft, change)),
        Op::ImportMaterial(given) => import::import(draft, given),
        Op::DeleteImportedMaterial { key_id, material_id } => {
            import::delete(draft, *key_id, *material_id)
        }
        Op::Identity(change) => identities::apply(draft, change),
        Op::Promote(promote) => promotion::promote(draft, promote),
        Op::TrimOutbox { to, through } => Ok(resync::trim(draft, to, *through)),
        Op::SendDigests { to } => {
            set_aside::send_digest(draft, to);
            Ok(digests::send(draft, to))
        }
        Op::RemoveRegion { region } => removal::remove(draft, region),
        Op::MoveIdentityHome { to } => identities::home::promote(draft, to),
        Op::AskForIdentityReports => Ok(sending::inquire(draft)),
        Op::AskForKeySets(keys) => Ok(key_sets::sending::fetch(draft, keys)),
        Op::SetClock { deletions_held_until } => Ok(clock::set_clock(draft, *deletions_held_until)),
        Op::RaiseFormat(format) => Ok(conversion::raise_format(draft, *format)),
        Op::KeepSignedPromotions(given) => Ok(signed_promotions::keep(draft, given)),
        Op::RequireSignedPromotions(is_required) => {
            Ok(signed_promotions::require(draft, *is_required))
        }
        Op::CreateManagedKey(create) => managed_keys::create(draft, create),
        Op::KeyStore(command) => key_stores::apply(draft, command),
        Op::ListOverlookedBackup { end, description } => {
            Ok(recovery::list_overlooked_backup(draft, *end, description))
        }
        Op::RecordBackup(backup) => Ok(recovery::record_backup(draft, *backup)),
        Op::AdmitRegion { region, incarnation } => recovery::admit(draft, region, *incarnation),
        Op::Quorum(change) => quorum::apply(draft, change),
        Op::Groups(change) => groups::apply(draft, change),
        Op::EndSessions => Ok(identities::revocations::end_sessions(draft, draft.now)),
        Op::HandOverIdentityHome { to } => {
            plans::owner::require_no_release(draft.state, Role::IdentityHome, to)?;
            identities::home::hand_over(draft, to)
        }
        Op::AcknowledgeMissingChanges { through } => {
            Ok(recovery::acknowledge_missing(draft, *through))
        }
        Op::ResetKeyPolicy(key_id) => policies::reset(draft, *key_id),
        Op::SetRecoveryRecipient(new) => Ok(recovery::set_recipient(draft, new)),
        Op::AdoptRecoveryRecipient(new) => Ok(recovery::adopt_recipient(draft, new)),
        Op::Plan(change) => plans::apply(draft, change),
        Op::Monitoring(change) => monitoring::apply(draft, change),
    }
}
