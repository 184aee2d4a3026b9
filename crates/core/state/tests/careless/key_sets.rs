//! The key-set workload, the operator commands that promote keys, and the checks that compare
//! Regions. Single changes are judged by the [ledger](crate::key_ledger).

use meridian_fuzz_support::Seed;
use meridian_model::time::days;
use meridian_model::{KeyId, KeyState};
use meridian_state::records::command::Promote;
use meridian_state::records::keys::ReplicaStatus;
use meridian_state::records::promotion::DisputeKind;
use meridian_state::records::signed_promotions::Role;
use meridian_state::tables::plans::Acknowledgement;
use meridian_state::{Command, Op, RegionState, apply};

use crate::key_rows::Rows;
use crate::world::{Kind, World, choose};

/// The waiting period of every deletion.
pub(crate) const WINDOW_DAYS: u32 = 7;

impl World {
    pub(crate) fn step_of_key_sets(&mut self, seed: &mut Seed) {
        let Some(key_id) = choose(seed, self.keys.iter().copied()) else { return };
        let Some(at) = choose(seed, self.holders(key_id)) else { return };
        let primary = choose(seed, self.primaries(key_id).into_iter()).unwrap_or(at);
        let other = self.random_region(seed);
        let state = self.groups[at].key(key_id).unwrap().state;
        match (seed.below(64), state) {
            (0..8, _) => drop(self.set_period(primary, key_id)),
            (8..11, _) => self.rotate(primary, key_id),
            (11..16, _) => self.replicate(primary, key_id, other),
            (16, _) => {
                self.request(at, &format!("disables {key_id}"), Op::DisableKey(key_id));
            }
            (17..19, _) => self.schedule_deletion(at, key_id),
            (19..27, _) => self.cancel_deletion(at, key_id),
            (27..35, KeyState::PendingDeletion) => self.let_days_pass(*seed.pick(&[4, 8, 8, 31])),
            (27..35, KeyState::PendingReplicaDeletion) => self.schedule_deletion(other, key_id),
            (27.., KeyState::Disabled) => self.enable_key(at, key_id),
            _ => {}
        }
        if self.kind == Kind::Careless || seed.below(2) == 0 {
            self.answer_key_requests();
        }
    }

    fn enable_key(&mut self, at: usize, key_id: KeyId) {
        self.request(at, &format!("enables {key_id}"), Op::EnableKey(key_id));
    }

    pub(crate) fn schedule_deletion(&mut self, at: usize, key_id: KeyId) {
        let op = Op::ScheduleKeyDeletion { key_id, window_days: WINDOW_DAYS };
        self.request(at, &format!("schedules the deletion of {key_id}"), op);
    }

    fn cancel_deletion(&mut self, at: usize, key_id: KeyId) {
        self.request(
            at,
            &format!("cancels the deletion of {key_id}"),
            Op::CancelKeyDeletion(key_id),
        );
    }

    pub(crate) fn let_days_pass(&mut self, count: u32) {
        self.note(format!("{count} days pass"));
        self.now = self.now.plus(days(count));
        for at in self.all() {
            if self.groups[at].is_tick_due(self.now) && self.request(at, "deletes keys", Op::Tick) {
                self.reached.insert("a key is deleted");
            }
        }
    }

    /// Promotes keys by force, after the `reachable` Regions have answered.
    pub(crate) fn promote_keys(&mut self, at: usize, keys: &[KeyId], reachable: &[usize]) {
        for key_id in self.ask_and_promote_keys(at, keys, reachable) {
            self.key_ledger.set(key_id).promote(at, self.now, true);
        }
    }

    /// Returns the keys that were promoted.
    fn ask_and_promote_keys(
        &mut self,
        at: usize,
        keys: &[KeyId],
        reachable: &[usize],
    ) -> Vec<KeyId> {
        if !keys.first().is_some_and(|key_id| self.may_promote(at, Role::Primary(*key_id))) {
            return Vec::new();
        }
        if self.groups[at].has_set_records() {
            self.request(
                at,
                &format!("asks {reachable:?} for key sets"),
                Op::AskForKeySets(keys.to_vec()),
            );
            let links: Vec<_> =
                reachable.iter().flat_map(|peer| [(at, *peer), (*peer, at)]).collect();
            let result = self.settle_links(&links);
            self.key_ledger.violations.extend(result.err());
        }
        keys.iter().copied().filter(|key_id| self.promote_key(at, *key_id)).collect()
    }

    fn promote_key(&mut self, at: usize, key_id: KeyId) -> bool {
        if self.groups[at].can_promote(key_id).is_err() {
            return false;
        }
        let generation = self.groups[at].set_generation_to_promote(key_id, self.now);
        self.sign(at, Role::Primary(key_id), generation, at);
        let promote = Promote { keys: vec![key_id], request: Vec::new() };
        self.request(at, &format!("promotes {key_id}"), Op::Promote(promote))
            && self.primaries(key_id).contains(&at)
    }

    /// Does the last step of `region admit`. The ledger excuses no loss for it.
    pub(crate) fn promote_orphans(&mut self) -> Result<(), String> {
        for at in self.all() {
            let orphans = self.disputed_keys(at, DisputeKind::MissingPrimary);
            if orphans.is_empty() || !self.is_idle() {
                continue;
            }
            self.note(format!("{}: shows a missing primary", self.region(at)));
            for key_id in self.ask_and_promote_keys(at, &orphans, &self.all().collect::<Vec<_>>()) {
                self.reached.insert("a key without a primary is promoted");
                self.key_ledger.set(key_id).promote(at, self.now, false);
            }
            self.settle()?;
        }
        Ok(())
    }

    /// Applies the remedy for replicas that their primary doesn't know.
    pub(crate) fn replicate_unknown_replicas(&mut self) -> Result<(), String> {
        for at in self.all() {
            for key_id in self.disputed_keys(at, DisputeKind::UnknownReplica) {
                for primary in self.primaries(key_id) {
                    self.cancel_deletion(primary, key_id);
                    self.enable_key(primary, key_id);
                    self.reserve_replica(primary, key_id, at);
                }
                self.settle()?;
            }
        }
        Ok(())
    }

    fn disputed_keys(&self, at: usize, kind: DisputeKind) -> Vec<KeyId> {
        let disputes = self.groups[at].disputes().filter(|dispute| dispute.kind == kind);
        disputes.map(|dispute| dispute.key_id).collect()
    }

    fn shown_dispute(&self, key_id: KeyId) -> Option<DisputeKind> {
        let mut disputes = self.groups.iter().flat_map(RegionState::disputes);
        disputes.find(|dispute| dispute.key_id == key_id).map(|dispute| dispute.kind)
    }

    fn holders(&self, key_id: KeyId) -> impl Iterator<Item = usize> {
        self.all().filter(move |at| self.groups[*at].key(key_id).is_some())
    }

    /// Tries a shared change on a clone, after enabling the key as its user could.
    fn accepts_change(&self, at: usize, key_id: KeyId) -> bool {
        let mut state = self.groups[at].clone();
        let mut accepts = |op| apply(&mut state, &Command { at: self.now, op }).outcome.is_ok();
        accepts(Op::CancelKeyDeletion(key_id));
        accepts(Op::EnableKey(key_id));
        self.serves(at) && accepts(Op::EnableKeyRotation { key_id, period_days: 2_560 })
    }

    fn would_acknowledge(&self, at: usize, key_id: KeyId) -> bool {
        let state = &self.groups[at];
        let is_granted = match state.acknowledgement(state.ticket(Role::Primary(key_id))) {
            Acknowledgement::Granted => true,
            Acknowledgement::Withheld => false,
            Acknowledgement::Pending(own) => self.standby_confirms(at, own, 0),
        };
        is_granted && self.accepts_change(at, key_id)
    }

    pub(crate) fn check_single_primaries(&self) -> Result<(), String> {
        for (key_id, _) in self.key_ledger.sets.iter().filter(|(_, set)| !set.is_forced()) {
            let primaries = self.primaries(*key_id);
            let writers = primaries.iter().filter(|at| self.would_acknowledge(**at, *key_id));
            if primaries.len() > 1 && writers.count() > 1 {
                return Err(format!("several of {primaries:?} acknowledge changes to {key_id}"));
            }
        }
        Ok(())
    }

    /// Returns the sets for which the status says that all is well.
    fn quiet_sets(&self) -> Vec<KeyId> {
        let is_quiet = self.is_idle() && self.groups.iter().all(RegionState::has_set_records);
        let keys = self.keys.iter().copied();
        keys.filter(|key_id| is_quiet && self.shown_dispute(*key_id).is_none()).collect()
    }

    pub(crate) fn note_agreed_sets(&mut self) {
        for key_id in self.quiet_sets() {
            if self.disagreement(key_id).is_none() {
                self.key_ledger.set(key_id).agree();
            }
        }
    }

    /// If the status says that all is well after a comparison of digests, it must be. What the
    /// rules of 0.3.0 have left behind has until the end of the run.
    pub(crate) fn check_quiet_sets(&self) -> Result<(), String> {
        let quiet = self.quiet_sets().into_iter();
        let mut strict = quiet.filter(|key_id| !self.key_ledger.sets[key_id].is_legacy());
        strict.try_for_each(|key_id| self.check_set(key_id))
    }

    /// Checks that the set is healthy, or that it shows a missing primary that no key can replace.
    pub(crate) fn check_set(&self, key_id: KeyId) -> Result<(), String> {
        let rows = |at: usize| Rows::of(&self.groups[at], key_id).unwrap();
        let is_stuck =
            |at| matches!(rows(at).key.state, KeyState::Creating | KeyState::PendingDeletion);
        let primaries = self.primaries(key_id);
        let fault = match (self.shown_dispute(key_id), self.disagreement(key_id)) {
            (Some(DisputeKind::MissingPrimary), _)
                if primaries.is_empty() && self.holders(key_id).all(is_stuck) =>
            {
                return Ok(());
            }
            (Some(kind), _) => format!("the status keeps showing {kind:?}"),
            (None, Some(fault)) => format!("the status shows nothing, but {fault}"),
            _ if primaries.iter().all(|at| self.accepts_change(*at, key_id)) => return Ok(()),
            _ => "the primary refuses changes".to_owned(),
        };
        let view = |at| format!("{}: {:?}", self.region(at), rows(at));
        let views: Vec<String> = self.holders(key_id).map(view).collect();
        Err(format!("{fault} ({key_id})\n{}", views.join("\n")))
    }

    fn disagreement(&self, key_id: KeyId) -> Option<&'static str> {
        let copies: Vec<Rows> =
            self.groups.iter().filter_map(|state| Rows::of(state, key_id)).collect();
        let [at] = self.primaries(key_id)[..] else {
            return (!copies.is_empty()).then_some("there isn't exactly one primary");
        };
        let primary = Rows::of(&self.groups[at], key_id)?;
        let others = self.holders(key_id).filter(|holder| *holder != at);
        let replicas = others.map(|other| (self.region(other), ReplicaStatus::Created)).collect();
        let rotation = |rows: &Rows| (rows.period, rows.key.current_material, rows.pending);
        let has_fitting_state = match primary.key.state {
            KeyState::PendingDeletion => copies.len() == 1,
            KeyState::PendingReplicaDeletion => copies.len() > 1,
            KeyState::Enabled => primary.pending.is_none(),
            _ => true,
        };
        copies.iter().find_map(|rows| {
            let has_current =
                rows.key.current_material.is_some_and(|id| rows.materials.contains(&id));
            if rows.set().primary != primary.set().primary || rows.set().replicas != replicas {
                Some("the members aren't the Regions that have the key")
            } else if rotation(rows) != rotation(&primary) {
                Some("the rotations differ")
            } else if rows.materials != primary.materials || !has_current {
                Some("a Region lacks material")
            } else if matches!(rows.key.state, KeyState::Creating | KeyState::Updating) {
                Some("a key stays in a transient state")
            } else {
                (!has_fitting_state)
                    .then_some("the primary's deletion or rotation ignores its replicas")
            }
        })
    }
}
