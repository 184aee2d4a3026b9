//! The operator who does what the status says, and nothing else. The advice about owners comes from
//! the same code as in the real status. The ledgers excuse no loss for following it, except
//! in the promotion that replaces a removed Region.

use std::time::Duration;

use meridian_model::{KeyId, KeyState, Region};
use meridian_state::Op;
use meridian_state::operator::advice::{Advice, Disputed, NoPrimary, UnknownReplicas};
use meridian_state::records::groups::Standing;
use meridian_state::records::last_copies::Delay;

use crate::facts::facts_of;
use crate::fault_model::Tier;
use crate::key_rows::Rows;
use crate::world::{Feature, World};

/// The rounds after which the operator takes a risk to be one that "persists".
const PATIENCE: u32 = 2;
/// The round in which the operator turns to the second remedy that the status names.
const LAST_RESORT: u32 = 4;

impl World {
    /// Returns whether all links are idle, and no Region asks for anything.
    pub(crate) fn is_quiet(&self) -> bool {
        self.is_idle() && self.groups.iter().all(|state| Advice::of(state) == Advice::default())
    }

    pub(crate) fn follow_status(&mut self, round: u32) -> Result<(), String> {
        self.now = self.now.plus(Duration::from_mins(1));
        if round == LAST_RESORT && self.has(Feature::WrongClocks) && !self.is_idle() {
            self.let_days_pass(32); // a restore with a date in the future outranks later ones
        }
        self.all().for_each(|at| self.configure(at));
        self.settle()?;
        for at in self.all().filter(|at| self.needs_recovery(*at, round)).collect::<Vec<_>>() {
            self.recover_as_told(at);
        }
        self.admit_and_settle(0)?;
        self.compare_digests()?;
        self.follow_advice(round)
    }

    /// Returns whether the status names `node recover` as the remedy.
    fn needs_recovery(&self, at: usize, round: u32) -> bool {
        let is_refused = |by| {
            by != at
                && match self.standing(by, at) {
                    Standing::Superseded => true,
                    Standing::NotAdmitted => {
                        self.groups[at].last_restore().is_none()
                            && !self.groups[by].awaits(self.groups[at].region())
                    }
                    Standing::Accepted | Standing::Newer => false,
                }
        };
        !self.serves(at)
            || self.all().any(is_refused)
            || (round == LAST_RESORT && self.advice(at).two_primaries.is_some())
    }

    fn advice(&self, at: usize) -> Advice {
        Advice::of(&self.groups[at])
    }

    /// Deals with the risks in each Region. The status names one key for each risk, so the operator
    /// looks again after each remedy.
    pub(crate) fn follow_advice(&mut self, round: u32) -> Result<(), String> {
        self.promote_newest_copy()?;
        for at in self.all() {
            for _ in 0..self.keys.len() {
                let advice = self.advice(at);
                if advice == Advice::default() || !self.is_idle() {
                    break;
                }
                self.note(format!("{}: shows {advice:?}", self.region(at)));
                self.apply_key_remedy(at, &advice, round)?;
                if self.advice(at) == advice {
                    break;
                }
            }
        }
        Ok(())
    }

    fn apply_key_remedy(&mut self, at: usize, advice: &Advice, round: u32) -> Result<(), String> {
        match &advice.no_primary {
            Some(NoPrimary::Removed(region)) => self.promote_replicas_of_removed(at, region, round),
            Some(NoPrimary::Missing(keys)) => {
                self.prepare_promotion(at, keys.key_id, round);
                self.promote_keys_as_told(at, &[keys.key_id])?;
            }
            None => {}
        }
        match &advice.unknown_replicas {
            Some(UnknownReplicas::Outside(region)) => {
                let op = Op::RemoveRegion { region: region.clone() };
                self.request(at, &format!("removes {region} again"), op);
            }
            Some(UnknownReplicas::Unserved(keys)) if round >= PATIENCE => {
                self.replicate_again(at, keys.key_id);
            }
            Some(UnknownReplicas::Unserved(_)) | None => {}
        }
        if let Some(keys) = advice.two_primaries.as_ref().filter(|_| round >= PATIENCE) {
            self.sign_for_primary(keys)?;
        }
        self.settle()
    }

    /// Runs `region promote --from`, which is the removal's forced promotion.
    fn promote_replicas_of_removed(&mut self, at: usize, removed: &Region, round: u32) {
        for key_id in self.replicas_of(at, removed) {
            self.prepare_promotion(at, key_id, round);
        }
        let keys = self.replicas_of(at, removed);
        for key_id in self.ask_and_promote_keys(at, &keys, &self.all().collect::<Vec<_>>()) {
            self.key_ledger.set(key_id).promote(at, self.groups[at].clock(), true);
        }
    }

    /// A replica that is pending deletion can't be promoted, and one that lacks key material can
    /// only be deleted.
    fn prepare_promotion(&mut self, at: usize, key_id: KeyId, round: u32) {
        let Some(rows) = Rows::of(&self.groups[at], key_id) else { return };
        let is_scheduled = rows.key.state == KeyState::PendingDeletion;
        if rows.is_complete() {
            if is_scheduled && round >= PATIENCE {
                self.cancel_deletion(at, key_id);
            }
        } else if round > LAST_RESORT {
            let is_kept =
                matches!(self.groups[at].deletion_delay(key_id), Some(Delay::LastCopy(_)));
            if is_kept {
                self.cancel_deletion(at, key_id);
            }
            if is_kept || !is_scheduled {
                self.schedule_deletion(at, key_id);
            }
            self.let_days_pass(31);
        }
    }

    /// Calls ReplicateKey for `at`, after making the primary key usable if it isn't.
    fn replicate_again(&mut self, at: usize, key_id: KeyId) {
        let [primary] = self.primaries(key_id)[..] else { return };
        if self.groups[primary].key(key_id).unwrap().state != KeyState::Enabled {
            self.cancel_deletion(primary, key_id);
            self.import_missing(primary, key_id);
            self.enable_key(primary, key_id);
        }
        let (what, op) = self.reservation(key_id, at);
        if self.request(primary, &what, op) {
            self.reached.insert("an unknown replica is replicated again");
        } else if self.fault_model.tier() == Tier::Covered {
            self.violations.push(format!("the remedy in the status is refused: {what}"));
        }
    }

    /// Promotes the primary that the other Region names, so that its claim has a signature. If that
    /// primary can't verify the newer copy either, the other Region is promoted.
    fn sign_for_primary(
        &mut self,
        Disputed { key_id, region, .. }: &Disputed,
    ) -> Result<(), String> {
        let Some(other) = self.position(region) else { return Ok(()) };
        let theirs = self.groups[other].key(*key_id).and_then(|key| key.multi_region.as_ref());
        let Some(named) = theirs.and_then(|set| self.position(&set.primary)) else { return Ok(()) };
        let is_behind = self.advice(named).two_primaries.is_some();
        self.promote_keys_as_told(if is_behind { other } else { named }, &[*key_id])
    }

    /// Applies the remedy for `two_homes` and `no_home`.
    pub(crate) fn promote_newest_copy(&mut self) -> Result<(), String> {
        if !self.shows_risk() || !self.is_idle() {
            return Ok(());
        }
        if self
            .groups
            .iter()
            .all(|state| state.identity_record().is_none() && facts_of(state).is_empty())
        {
            // There is nothing to promote, so the operator corrects the configuration.
            self.all().for_each(|at| self.configure_home(at, 0));
            self.settle()?;
            if !self.shows_risk() {
                return Ok(());
            }
        }
        self.note("the status asks for a promotion".to_owned());
        self.reached.insert("the status asks for a promotion");
        self.promote_home_as_told(self.newest_identities())
    }

    /// Returns the Region that `region promote --dry-run` names.
    pub(crate) fn newest_identities(&self) -> usize {
        let rank = |at: &usize| {
            let state = &self.groups[*at];
            (state.identity_record().map(|record| &record.rank), state.has_received_identities())
        };
        self.all().max_by_key(rank).unwrap()
    }
}
