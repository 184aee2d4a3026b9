//! The key-set workload, the operator commands that promote keys, and the checks that compare
//! Regions. Single changes are judged by the [ledger](crate::key_ledger).

use meridian_fuzz_support::Seed;
use meridian_model::{KeyId, KeyMaterialId, KeyState};
use meridian_state::operator::promotion::Inquiry;
use meridian_state::records::command::{ImportKind, ImportMaterial, Promote};
use meridian_state::records::keys::ReplicaStatus;
use meridian_state::records::promotion::DisputeKind;
use meridian_state::records::signed_promotions::Role;
use meridian_state::tables::plans::Acknowledgement;
use meridian_state::{Command, Op, RegionState};

use crate::imports::import_of;
use crate::key_rows::Rows;
use crate::users::material;
use crate::world::{World, choose, try_command};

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
            (16, _) => self.propose(at, format!("disables {key_id}"), Op::DisableKey(key_id)),
            (17..19, _) => self.schedule_deletion(at, key_id),
            (19..27, _) => self.cancel_deletion(at, key_id),
            (27..35, KeyState::PendingDeletion) => self.let_days_pass(*seed.pick(&[4, 8, 8, 31])),
            (27..35, KeyState::PendingReplicaDeletion) => self.schedule_deletion(other, key_id),
            (35, _) => self.let_days_pass(*seed.pick(&[3, 200])),
            (36, _) if self.always_rotating.remove(&key_id) => {
                self.reached.insert("rotation is turned off");
                self.propose(
                    primary,
                    format!("stops rotating {key_id}"),
                    Op::DisableKeyRotation(key_id),
                );
            }
            (27.., KeyState::Disabled) => self.enable_key(at, key_id),
            _ => {}
        }
        if !self.kind.has_plans() || seed.below(2) == 0 {
            self.answer_key_requests();
        }
    }

    fn enable_key(&mut self, at: usize, key_id: KeyId) {
        self.request(at, &format!("enables {key_id}"), Op::EnableKey(key_id));
    }

    pub(crate) fn schedule_deletion(&mut self, at: usize, key_id: KeyId) {
        let op = Op::ScheduleKeyDeletion { key_id, window_days: WINDOW_DAYS };
        self.propose(at, format!("schedules the deletion of {key_id}"), op);
    }

    fn cancel_deletion(&mut self, at: usize, key_id: KeyId) {
        self.request(
            at,
            &format!("cancels the deletion of {key_id}"),
            Op::CancelKeyDeletion(key_id),
        );
    }

    /// Promotes keys by force, after the `reachable` Regions have answered.
    pub(crate) fn promote_keys(&mut self, at: usize, keys: &[KeyId], reachable: &[usize]) {
        for key_id in self.ask_and_promote_keys(at, keys, reachable) {
            self.key_ledger.set(key_id).promote(at, self.groups[at].clock(), true);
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
            let inquiry = Inquiry { before: &self.groups[at].clone() };
            let asked = inquiry.regions_to_ask(keys);
            if !asked.is_empty() {
                let what = format!("asks {reachable:?} for key sets");
                self.request(at, &what, Op::AskForKeySets(keys.to_vec()));
                self.await_answers(at, reachable);
            }
            if inquiry.conclude_sets(&self.groups[at], keys, &asked).is_err() {
                return Vec::new();
            }
        }
        keys.iter().copied().filter(|key_id| self.promote_key(at, *key_id)).collect()
    }

    pub(crate) fn promote_key(&mut self, at: usize, key_id: KeyId) -> bool {
        if self.groups[at].can_promote(key_id).is_err() {
            return false;
        }
        let generation = self.groups[at].set_generation_to_promote(key_id, self.time(at));
        self.sign(at, Role::Primary(key_id), generation, at);
        let promote = Promote { keys: vec![key_id], request: Vec::new() };
        self.request(at, &format!("promotes {key_id}"), Op::Promote(promote))
            && self.primaries(key_id).contains(&at)
    }

    /// Does the last step of `region admit`. The ledger excuses no loss for it.
    pub(crate) fn promote_orphans(&mut self) -> Result<(), String> {
        for at in self.all() {
            let orphans: Vec<KeyId> = self.groups[at].orphans().collect();
            if !orphans.is_empty() && self.is_idle() {
                let promoted =
                    orphans.into_iter().filter(|key_id| self.promote_key(at, *key_id)).collect();
                self.note_lossless_promotions(at, promoted)?;
            }
        }
        Ok(())
    }

    /// Applies the remedy for other keys that have no primary.
    pub(crate) fn replace_missing_primaries(&mut self) -> Result<(), String> {
        for at in self.all() {
            let keys = self.disputed_keys(at, DisputeKind::MissingPrimary);
            if !keys.is_empty() && self.is_idle() {
                self.note(format!("{}: shows a missing primary", self.region(at)));
                let promoted =
                    self.ask_and_promote_keys(at, &keys, &self.all().collect::<Vec<_>>());
                self.note_lossless_promotions(at, promoted)?;
            }
        }
        Ok(())
    }

    fn note_lossless_promotions(&mut self, at: usize, keys: Vec<KeyId>) -> Result<(), String> {
        for key_id in keys {
            self.reached.insert("a key without a primary is promoted");
            self.key_ledger.set(key_id).promote(at, self.groups[at].clock(), false);
        }
        self.settle()
    }

    /// Applies the remedy for replicas that their primary doesn't know.
    pub(crate) fn replicate_unknown_replicas(&mut self) -> Result<(), String> {
        for at in self.all() {
            for key_id in self.disputed_keys(at, DisputeKind::UnknownReplica) {
                for primary in self.primaries(key_id) {
                    self.cancel_deletion(primary, key_id);
                    self.import_missing(primary, key_id);
                    self.enable_key(primary, key_id);
                    self.reserve_replica(primary, key_id, at);
                }
                self.settle()?;
            }
        }
        Ok(())
    }

    /// Returns whether even a careful operator may have to act on what the status shows. A deleted
    /// key can neither name its successor nor introduce a replica, and a hand-over from before the
    /// switch has no history.
    pub(crate) fn may_need_operator(&self, key_id: KeyId) -> bool {
        let set = &self.key_ledger.sets[&key_id];
        match self.shown_dispute(key_id) {
            Some(DisputeKind::MissingPrimary) => set.has_deleted_key(),
            Some(DisputeKind::SecondPrimary) => {
                self.requires_signatures && (set.is_legacy() || set.has_deleted_key())
            }
            Some(DisputeKind::UnknownReplica) => {
                let has_no_proof = |at: usize| self.groups[at].materials_of(key_id).count() == 0;
                let is_unknown = |at: &usize| {
                    self.disputed_keys(*at, DisputeKind::UnknownReplica).contains(&key_id)
                };
                set.has_deleted_key() && self.all().filter(is_unknown).all(has_no_proof)
            }
            None => false,
        }
    }

    /// Applies the remedy for replicas that need a promotion, but are refused one.
    pub(crate) fn unblock_replicas(&mut self) {
        for at in self.all() {
            for key_id in self.disputed_keys(at, DisputeKind::MissingPrimary) {
                if Rows::of(&self.groups[at], key_id).is_some_and(|rows| !rows.is_complete()) {
                    self.schedule_deletion(at, key_id);
                    self.let_days_pass(31);
                } else {
                    self.cancel_deletion(at, key_id);
                }
            }
        }
    }

    fn disputed_keys(&self, at: usize, kind: DisputeKind) -> Vec<KeyId> {
        let disputes = self.groups[at].disputes().filter(|dispute| dispute.kind == kind);
        disputes.map(|dispute| dispute.key_id).collect()
    }

    fn shown_dispute(&self, key_id: KeyId) -> Option<DisputeKind> {
        let mut disputes = self.groups.iter().flat_map(RegionState::disputes);
        disputes.find(|dispute| dispute.key_id == key_id).map(|dispute| dispute.kind)
    }

    pub(crate) fn holders(&self, key_id: KeyId) -> impl Iterator<Item = usize> {
        self.all().filter(move |at| self.groups[*at].key(key_id).is_some())
    }

    /// Tries a shared change on a clone, after enabling the key as its user could.
    fn accepts_change(&self, at: usize, key_id: KeyId) -> bool {
        let mut state = self.groups[at].clone();
        let mut accepts = |op| try_command(&mut state, &Command { at: self.now, op });
        accepts(Op::CancelKeyDeletion(key_id));
        accepts(Op::EnableKey(key_id));
        let change = if self.imported.contains(&key_id) {
            let known = &self.groups[at];
            for row in known.permanent_versions(key_id) {
                accepts(Op::ImportMaterial(import_of(key_id, material(row.material_id))));
            }
            if let Some(id) = known.pending_version(key_id) {
                accepts(Op::DeleteImportedMaterial { key_id, material_id: Some(id) });
            }
            let import = import_of(key_id, material(KeyMaterialId::from_bytes([0xff; 32])));
            Op::ImportMaterial(ImportMaterial { kind: Some(ImportKind::New), ..import })
        } else {
            Op::EnableKeyRotation { key_id, period_days: 2_560 }
        };
        self.serves(at) && accepts(change)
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
            |at| !rows(at).is_complete() || rows(at).key.state == KeyState::PendingDeletion;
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
        let rotation =
            |rows: &Rows| (rows.period, rows.key.current_material, rows.pending, rows.on_demand);
        let has_fitting_state = match primary.key.state {
            KeyState::PendingDeletion => copies.len() == 1,
            KeyState::PendingReplicaDeletion => copies.len() > 1,
            KeyState::Enabled => primary.pending.is_none() || primary.is_imported(),
            _ => true,
        };
        copies.iter().find_map(|rows| {
            let has_current =
                rows.key.current_material.is_some_and(|id| rows.materials.contains(&id));
            if rows.set().primary != primary.set().primary || rows.set().replicas != replicas {
                Some("the members aren't the Regions that have the key")
            } else if rotation(rows) != rotation(&primary) || rows.rotations != primary.rotations {
                Some("the rotations differ")
            } else if !rows.is_imported() && (rows.materials != primary.materials || !has_current) {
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
