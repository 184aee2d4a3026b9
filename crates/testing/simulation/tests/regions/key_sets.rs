//! The key-set workload, the operator commands that promote keys, and the checks that compare
//! Regions. Single changes are judged by the [ledger](crate::key_ledger).

use std::collections::{BTreeMap, BTreeSet};

use meridian_fuzz_support::Seed;
use meridian_model::{KeyId, KeyMaterialId, KeyState};
use meridian_state::operator::promotion::Inquiry;
use meridian_state::records::command::{ImportKind, ImportMaterial, Promote, UpdatePrimaryRegion};
use meridian_state::records::keys::ReplicaStatus;
use meridian_state::records::promotion::{DisputeKind, PromoteRefusal};
use meridian_state::records::signed_promotions::Role;
use meridian_state::tables::plans::Acknowledgement;
use meridian_state::{Command, Op, RegionState};

use crate::fault_model::Tier;
use crate::imports::import_of;
use crate::key_ledger::Set;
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
            (11..16, _) => self.offer_or_replicate(primary, key_id, other),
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

    pub(crate) fn enable_key(&mut self, at: usize, key_id: KeyId) {
        self.request(at, &format!("enables {key_id}"), Op::EnableKey(key_id));
    }

    pub(crate) fn schedule_deletion(&mut self, at: usize, key_id: KeyId) {
        let op = Op::ScheduleKeyDeletion { key_id, window_days: WINDOW_DAYS };
        self.propose(at, format!("schedules the deletion of {key_id}"), op);
    }

    pub(crate) fn cancel_deletion(&mut self, at: usize, key_id: KeyId) {
        self.request(
            at,
            &format!("cancels the deletion of {key_id}"),
            Op::CancelKeyDeletion(key_id),
        );
    }

    /// Promotes keys by force, after the `reachable` Regions have answered.
    pub(crate) fn promote_keys(&mut self, at: usize, keys: &[KeyId], reachable: &[usize]) {
        let promotion = |key_id: &KeyId| (*key_id, self.promotion(at, Role::Primary(*key_id)));
        let mut promotions: BTreeMap<_, _> = keys.iter().map(promotion).collect();
        for key_id in self.ask_and_promote_keys(at, keys, reachable) {
            self.fault_model.note(promotions.remove(&key_id).unwrap());
            self.key_ledger.set(key_id).promote(at, self.groups[at].clock(), true);
        }
    }

    /// Returns the keys that were promoted.
    pub(crate) fn ask_and_promote_keys(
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
        self.promote_and_exempt(at, keys, reachable)
    }

    fn promote_and_exempt(&mut self, at: usize, keys: &[KeyId], reachable: &[usize]) -> Vec<KeyId> {
        let promoted: Vec<KeyId> =
            keys.iter().copied().filter(|key_id| self.promote_key(at, *key_id)).collect();
        self.exempt_promoted(at, promoted.iter().copied().map(Role::Primary).collect(), reachable);
        promoted
    }

    pub(crate) fn promote_key(&mut self, at: usize, key_id: KeyId) -> bool {
        match self.groups[at].can_promote(key_id) {
            Ok(()) => {}
            // With a new signature, a primary can be promoted again.
            Err(PromoteRefusal::AlreadyPrimary) if self.requires_signatures => {}
            Err(_) => return false,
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
                    self.promote_and_exempt(at, &orphans, &self.all().collect::<Vec<_>>());
                self.note_lossless_promotions(at, promoted)?;
            }
        }
        Ok(())
    }

    /// Promotes keys because the status says so. The ledger excuses no loss for it.
    pub(crate) fn promote_keys_as_told(&mut self, at: usize, keys: &[KeyId]) -> Result<(), String> {
        let promoted = self.ask_and_promote_keys(at, keys, &self.all().collect::<Vec<_>>());
        self.note_lossless_promotions(at, promoted)
    }

    fn note_lossless_promotions(&mut self, at: usize, keys: Vec<KeyId>) -> Result<(), String> {
        for key_id in keys {
            self.reached.insert("a key without a primary is promoted");
            self.key_ledger.set(key_id).promote(at, self.groups[at].clock(), false);
        }
        self.settle()
    }

    /// Returns whether even a careful operator may have to act on what the status shows. A deleted
    /// key can't name its successor, and a hand-over from before the switch has no history.
    pub(crate) fn may_need_operator(&self, key_id: KeyId) -> bool {
        let set = &self.key_ledger.sets[&key_id];
        match self.shown_dispute(key_id) {
            Some(DisputeKind::MissingPrimary) => set.has_deleted_key(),
            Some(DisputeKind::SecondPrimary) => {
                self.requires_signatures && (set.is_legacy() || set.has_deleted_key())
            }
            // Version 0.4.0 destroys a former primary even before its key material has left.
            Some(DisputeKind::UnknownReplica) => {
                let mut copies = self.groups.iter().filter_map(|state| Rows::of(state, key_id));
                copies.any(|rows| {
                    !rows.is_complete() && set.deleted_by_old_release.contains(&rows.set().primary)
                })
            }
            None => false,
        }
    }

    fn shown_dispute(&self, key_id: KeyId) -> Option<DisputeKind> {
        let mut disputes = self.groups.iter().flat_map(RegionState::disputes);
        disputes.find(|dispute| dispute.key_id == key_id).map(|dispute| dispute.kind)
    }

    pub(crate) fn holders(&self, key_id: KeyId) -> impl Iterator<Item = usize> {
        self.all().filter(move |at| self.groups[*at].key(key_id).is_some())
    }

    /// Returns a clone in which the key is enabled, as far as its user could do that.
    fn with_enabled_key(&self, at: usize, key_id: KeyId) -> RegionState {
        let mut state = self.groups[at].clone();
        for op in [Op::CancelKeyDeletion(key_id), Op::EnableKey(key_id)] {
            if state.key(key_id).is_some_and(|key| key.state != KeyState::Enabled) {
                try_command(&mut state, &Command { at: self.now, op });
            }
        }
        state
    }

    /// Tries ReplicateKey and UpdatePrimaryRegion on a clone.
    fn accepts_move(&self, at: usize, key_id: KeyId) -> bool {
        let mut state = self.with_enabled_key(at, key_id);
        let mut accepts = |op| try_command(&mut state, &Command { at: self.now, op });
        self.serves(at)
            && self.all().filter(|to| *to != at).any(|to| {
                let update =
                    UpdatePrimaryRegion { key_id, region: self.region(to), request: Vec::new() };
                accepts(self.reservation(key_id, to).1) || accepts(Op::UpdatePrimaryRegion(update))
            })
    }

    /// Tries to change the rotation on a clone.
    fn accepts_change(&self, at: usize, key_id: KeyId) -> bool {
        let mut state = self.with_enabled_key(at, key_id);
        let mut accepts = |op| try_command(&mut state, &Command { at: self.now, op });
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

    fn is_granted(&self, at: usize, key_id: KeyId) -> bool {
        let state = &self.groups[at];
        match state.acknowledgement(state.ticket(Role::Primary(key_id))) {
            Acknowledgement::Granted => true,
            Acknowledgement::Withheld => false,
            Acknowledgement::Pending(own) => self.standby_confirms(at, own, 0),
        }
    }

    pub(crate) fn check_single_primaries(&self) -> Result<(), String> {
        for (&key_id, _) in self.key_ledger.sets.iter().filter(|(_, set)| !set.is_forced()) {
            let mut primaries = self.primaries(key_id);
            if primaries.len() > 1 {
                primaries.retain(|at| self.is_granted(*at, key_id));
            }
            if primaries.len() > 1 {
                primaries.retain(|at| {
                    self.accepts_change(*at, key_id) || self.accepts_move(*at, key_id)
                });
            }
            if primaries.len() > 1 {
                return Err(format!("all of {primaries:?} acknowledge changes to {key_id}"));
            }
        }
        Ok(())
    }

    /// Returns the sets for which the status of idle Regions says that all is well.
    fn quiet_sets(&self) -> Vec<KeyId> {
        let have_switched = self.groups.iter().all(RegionState::has_set_records);
        let is_quiet = |key_id: &KeyId| {
            have_switched && self.shown_dispute(*key_id).is_none() && !self.has_outsider(*key_id)
        };
        self.keys.iter().copied().filter(is_quiet).collect()
    }

    /// Returns whether the status shows that a key of this set depends on a removed Region.
    fn has_outsider(&self, key_id: KeyId) -> bool {
        let Some(lost) = &self.lost_region else { return false };
        self.groups.iter().any(|state| {
            let set = state.key(key_id).and_then(|key| key.multi_region.as_ref());
            set.is_some_and(|set| set.regions().any(|region| region == lost))
                && state.removed_primary().or(state.removed_replica()).is_some()
        })
    }

    /// Tells the ledger which sets of the idle Regions agree. Returns whether all do.
    pub(crate) fn note_agreed_sets(&mut self) -> Result<bool, String> {
        let mut agreed = 0;
        for key_id in self.quiet_sets() {
            if self.disagreement(key_id).is_none() {
                agreed += 1;
                let verdict = self.key_ledger.sets.get_mut(&key_id).map_or(Ok(()), Set::agree);
                if self.fault_model.tier() == Tier::Covered {
                    verdict?;
                }
            }
        }
        Ok(agreed == self.keys.len())
    }

    /// If the status says that all is well after a comparison of digests, it must be. What the
    /// rules of 0.3.0 have left behind has until the end of the run.
    pub(crate) fn check_quiet_sets(&self) -> Result<(), String> {
        if self.fault_model.tier() == Tier::Beyond || !self.is_idle() {
            return Ok(());
        }
        let quiet = self.quiet_sets().into_iter();
        let mut strict = quiet.filter(|key_id| !self.key_ledger.sets[key_id].is_legacy());
        strict.try_for_each(|key_id| self.check_set(key_id))
    }

    /// Checks that the set is healthy, or that it shows a missing primary that no key can replace.
    pub(crate) fn check_set(&self, key_id: KeyId) -> Result<(), String> {
        self.check_set_for(key_id, self.disagreement(key_id))
    }

    /// The same, but demands only that all keys follow one primary, which accepts changes.
    pub(crate) fn check_owner_of_set(&self, key_id: KeyId) -> Result<(), String> {
        let named: BTreeSet<_> = self
            .groups
            .iter()
            .filter_map(|state| Some(&state.key(key_id)?.multi_region.as_ref()?.primary))
            .collect();
        let has_one_owner = named.len() <= 1 && named.len() == self.primaries(key_id).len();
        self.check_set_for(key_id, (!has_one_owner).then_some("there isn't exactly one primary"))
    }

    fn check_set_for(&self, key_id: KeyId, disagreement: Option<&str>) -> Result<(), String> {
        let rows = |at: usize| Rows::of(&self.groups[at], key_id).unwrap();
        let is_stuck =
            |at| !rows(at).is_complete() || rows(at).key.state == KeyState::PendingDeletion;
        let is_lost_cause = |at| !rows(at).is_complete();
        let primaries = self.primaries(key_id);
        let fault = match (self.shown_dispute(key_id), disagreement) {
            (Some(DisputeKind::MissingPrimary), _)
                if primaries.is_empty() && self.holders(key_id).all(is_stuck) =>
            {
                return Ok(());
            }
            (Some(kind), _) => format!("the status keeps showing {kind:?}"),
            (None, Some(_))
                if self.has_outsider(key_id) && self.holders(key_id).all(is_lost_cause) =>
            {
                return Ok(());
            }
            (None, Some(fault)) if self.has_outsider(key_id) => {
                format!("the status keeps showing a removed Region, and {fault}")
            }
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
