//! The operator commands that move the identity home, and the checks that compare Regions. Single
//! changes are judged by the [ledger](crate::ledger).

use meridian_fuzz_support::Seed;
use meridian_state::operator::advice::{NoHome, TwoHomes};
use meridian_state::operator::promotion::Inquiry;
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::groups::Standing;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::signed_promotions::Role;
use meridian_state::tables::plans::Acknowledgement;
use meridian_state::{Command, IdentityChange, Op, RegionState};

use crate::facts::facts_of;
use crate::fault_model::{Intervention, Tier};
use crate::iam::new_user;
use crate::users::account;
use crate::world::{World, choose, try_command};

impl World {
    pub(crate) fn step_of_identities(&mut self, seed: &mut Seed) {
        let other = self.random_region(seed);
        let at = choose(seed, self.homes()).unwrap_or(other);
        match seed.below(64) {
            0..15 => self.use_iam(at, seed),
            15..19 => drop(self.hand_over_home(at, other)),
            19 if self.may_change_configuration(other) => {
                let home = self.random_region(seed);
                self.configure_home(other, home);
            }
            20..26 => self.upgrade(other),
            26..32 => self.decide_set_aside(at, seed),
            _ => {}
        }
        if !self.kind.has_plans() || seed.below(2) == 0 {
            self.answer_identity_requests();
        }
    }

    /// Before the first record, another home in the configuration can take an operator to repair.
    fn may_change_configuration(&self, at: usize) -> bool {
        let is_careless = self.kind.tier() == Tier::Beyond;
        self.groups[at].identity_record().is_some()
            || (is_careless && self.formats[at] >= OWNERSHIP_FORMAT)
    }

    pub(crate) fn configure_home(&mut self, at: usize, home: usize) {
        self.note(format!("{}: is configured with home {}", self.region(at), self.region(home)));
        if self.groups[at].identity_record().is_none() && home != self.configured_homes[at] {
            self.fault_model.note(Intervention::Mistake("another first home"));
        }
        self.configured_homes[at] = home;
        self.configure(at);
    }

    pub(crate) fn upgrade(&mut self, at: usize) {
        if self.formats[at] < COMMAND_FORMAT {
            self.note(format!("{}: is upgraded", self.region(at)));
            self.formats[at] = COMMAND_FORMAT;
            self.configure(at);
        }
    }

    pub(crate) fn hand_over_home(&mut self, at: usize, to: usize) -> bool {
        if !self.connect(at, to) {
            return false;
        }
        let state = &self.groups[at];
        // In an old release, a hand-over begins a generation.
        let generation = match state.identity_record() {
            Some(_) => state.home_generation_to_hand_over(),
            None => state.next_home_generation(),
        };
        self.sign(at, Role::IdentityHome, generation, to);
        let to = self.region(to);
        self.request(at, &format!("hands identities to {to}"), Op::HandOverIdentityHome { to })
    }

    /// Promotes `at` by force, after the `reachable` Regions have answered.
    pub(crate) fn promote_home(&mut self, at: usize, reachable: &[usize]) -> bool {
        let promotion = self.promotion(at, Role::IdentityHome);
        let is_done = self.ask_and_promote(at, reachable);
        if is_done {
            self.fault_model.note(promotion);
            self.ledger.promote(at, self.time(at), true);
        }
        is_done
    }

    /// Promotes `at` because the status or an admission says so. The ledger excuses no loss for it.
    pub(crate) fn promote_home_as_told(&mut self, at: usize) -> Result<(), String> {
        if self.ask_and_promote(at, &self.all().collect::<Vec<_>>()) {
            self.ledger.promote(at, self.time(at), false);
        }
        self.settle()
    }

    pub(crate) fn ask_and_promote(&mut self, at: usize, reachable: &[usize]) -> bool {
        if !self.serves(at) || !self.may_promote(at, Role::IdentityHome) {
            return false;
        }
        let inquiry = Inquiry { before: &self.groups[at].clone() };
        if self.groups[at].format() >= OWNERSHIP_FORMAT {
            self.commit(at, Op::AskForIdentityReports);
            self.await_answers(at, reachable);
        }
        if inquiry.conclude_identities(&self.groups[at]).is_err() {
            return false;
        }
        self.sign(
            at,
            Role::IdentityHome,
            self.groups[at].home_generation_to_promote(self.time(at)),
            at,
        );
        let what = format!("promotes identities after asking {reachable:?}");
        let is_done = self.request(at, &what, Op::MoveIdentityHome { to: self.region(at) });
        if is_done {
            self.exempt_promoted(at, vec![Role::IdentityHome], reachable);
        }
        is_done
    }

    /// Returns whether any status shows `two_homes` or `no_home`.
    pub(crate) fn shows_risk(&self) -> bool {
        self.groups.iter().any(|state| TwoHomes::of(state).is_some() || NoHome::of(state).is_some())
    }

    fn homes(&self) -> impl Iterator<Item = usize> {
        self.all().filter(|at| self.groups[*at].identities().is_home(self.groups[*at].region()))
    }

    /// Returns the Regions that accept a change, by trying one on a clone.
    pub(crate) fn writers(&self) -> Vec<usize> {
        let op = Op::Identity(Box::new(IdentityChange::CreateUser(new_user(u16::MAX))));
        let command = Command { at: self.now, op };
        let accepts = |at: usize| try_command(&mut self.groups[at].clone(), &command);
        self.all().filter(|at| self.serves(*at) && accepts(*at)).collect()
    }

    /// Returns whether all Regions are upgraded and linked, and no message is waiting.
    pub(crate) fn is_idle(&self) -> bool {
        let is_link_idle = |at: usize, peer: usize| {
            let state = &self.groups[at];
            let region = self.groups[peer].region();
            state.format() >= OWNERSHIP_FORMAT
                && !state.awaits(region)
                && state.outbox_for(region).next().is_none()
                && self.reaches(at, peer)
                && self.standing(at, peer) == Standing::Accepted
        };
        !self.is_removing()
            && self.all().all(|at| self.serves(at))
            && self.all().all(|at| self.all().all(|peer| at == peer || is_link_idle(at, peer)))
    }

    /// If the status of idle Regions says that all is well, it must be. Returns whether it does.
    pub(crate) fn check_identity_status(&mut self, is_idle: bool) -> Result<bool, String> {
        if self.fault_model.tier() == Tier::Beyond {
            return Ok(false);
        }
        let conflict = self.groups.iter().flat_map(RegionState::regions_with_other_history).next();
        if let Some(region) = conflict {
            return Err(format!("{region} is said to have another history without a rollback"));
        }
        if !is_idle || self.shows_risk() {
            return Ok(false);
        }
        self.check_agreement()?;
        self.ledger.agree(&self.groups)?;
        Ok(true)
    }

    fn has_rows_of_first_region(&self, at: usize) -> bool {
        let one = self.groups[at].identities();
        let first = self.groups[0].identities();
        at == 0
            || one.users(account(), None).eq(first.users(account(), None))
                && one.groups(account(), None).eq(first.groups(account(), None))
                && one.roles(account(), None).eq(first.roles(account(), None))
                && one.policies(account(), None).eq(first.policies(account(), None))
                && self.access_keys(at).eq(self.access_keys(0))
                && one.session_keys().eq(first.session_keys())
                && one.regions() == first.regions()
                && self.ledger.has_same_facts(at, 0)
    }

    pub(crate) fn check_agreement(&self) -> Result<(), String> {
        let agrees = |at: usize| {
            let state = &self.groups[at];
            state.identity_record().is_some()
                && self.has_rows_of_first_region(at)
                && state.timeline().eq(self.groups[0].timeline())
        };
        if self.all().all(agrees) && self.groups.iter().any(RegionState::owns_identities) {
            return Ok(());
        }
        let view = |state: &RegionState| {
            let view = state.home_view();
            let rank = state.identity_record().map(|record| format!("{:?}", record.rank));
            let view = rank.unwrap_or_else(|| format!("{view:?}"));
            format!("{}: {view} {:?}", state.region(), facts_of(state))
        };
        let views: Vec<String> = self.groups.iter().map(view).collect();
        Err(format!("identities differ or have no owner:\n{}", views.join("\n")))
    }

    /// A Region without a record is left out: after a start without data, it can't know better.
    pub(crate) fn check_single_writer(&self) -> Result<(), String> {
        let would_acknowledge = |at: &usize| {
            let state = &self.groups[*at];
            state.identity_record().is_some()
                && match state.acknowledgement(state.ticket(Role::IdentityHome)) {
                    Acknowledgement::Granted => true,
                    Acknowledgement::Withheld => false,
                    Acknowledgement::Pending(own) => {
                        self.position(&own.plan.terms.standby).is_some_and(|standby| {
                            self.groups[standby].confirms(&own.plan.id(), own.pairing, 0)
                        })
                    }
                }
        };
        if self.ledger.is_forced()
            || self.homes().count() < 2
            || self.homes().filter(would_acknowledge).count() < 2
        {
            return Ok(());
        }
        match self.writers().into_iter().filter(would_acknowledge).count() {
            0 | 1 => Ok(()),
            count => Err(format!("{count} Regions acknowledge identity changes")),
        }
    }
}
