//! The identity workload, the operator commands that move the home, and the checks that compare
//! Regions. Single changes are judged by the [ledger](crate::ledger).

use std::collections::BTreeMap;

use meridian_crypto::SessionKeyId;
use meridian_fuzz_support::Seed;
use meridian_model::{AccessKeyId, EntityKind, EntityName};
use meridian_state::operator::promotion::Inquiry;
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::groups::Standing;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::identity_changes::{Entity, NewSessionKey, NewUser, Tagged};
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::signed_promotions::Role;
use meridian_state::tables::plans::Acknowledgement;
use meridian_state::{Command, IdentityChange, Op, RegionState};

use crate::ledger::facts_of;
use crate::users::{account, secret};
use crate::world::{Kind, World, choose, try_command};

fn new_session_key(number: usize) -> IdentityChange {
    let id = SessionKeyId((number as u128).to_be_bytes());
    IdentityChange::ReplaceSessionKeys(NewSessionKey { id, sealed: secret() })
}

fn new_user(number: usize) -> NewUser {
    NewUser {
        account: account(),
        name: format!("user{number}").parse().unwrap(),
        path: "/".parse().unwrap(),
        id: format!("AIDA{number:017}").parse().unwrap(),
        tags: BTreeMap::new(),
        boundary: None,
    }
}

fn have_same_rows(one: &RegionState, other: &RegionState) -> bool {
    let one = one.identities();
    let other = other.identities();
    one.users(account(), None).eq(other.users(account(), None))
        && one.access_keys_of(account(), None).eq(other.access_keys_of(account(), None))
        && one.session_keys().eq(other.session_keys())
        && one.regions() == other.regions()
}

impl World {
    pub(crate) fn step_of_identities(&mut self, seed: &mut Seed) {
        let other = self.random_region(seed);
        let at = choose(seed, self.homes()).unwrap_or(other);
        let identities = self.groups[at].identities();
        let user = choose(seed, identities.users(account(), None).map(|user| user.name.clone()));
        let keys = identities.access_keys_of(account(), None);
        let active = keys.filter(|key| key.status == AccessKeyStatus::Active);
        let key = choose(seed, active.map(|key| key.id.clone()));
        match (seed.below(64), user, key) {
            (0..2, Some(name), _) => self.delete_user(at, name),
            (2..5, Some(name), _) => self.tag_user(at, name),
            (0..6, ..) => drop(self.create_user(at)),
            (6..9, _, Some(id)) => self.deactivate(at, &id),
            (9..11, ..) => self.replace_session_keys(at),
            (11..15, ..) => {
                self.hand_over_home(at, other);
            }
            (15, ..) if self.may_change_configuration(other) => {
                let home = self.random_region(seed);
                self.configure_home(other, home);
            }
            (16..22, ..) => self.upgrade(other),
            _ => {}
        }
        if !self.kind.has_plans() || seed.below(2) == 0 {
            self.answer_identity_requests();
        }
    }

    /// Before the first record, another home in the configuration can take an operator to repair.
    fn may_change_configuration(&self, at: usize) -> bool {
        let is_careless = self.kind != Kind::CarefulWithPlans;
        self.groups[at].identity_record().is_some()
            || (is_careless && self.formats[at] >= OWNERSHIP_FORMAT)
    }

    fn change_identities(&mut self, at: usize, what: &str, change: IdentityChange) -> bool {
        self.request(at, what, Op::Identity(Box::new(change)))
    }

    pub(crate) fn create_user(&mut self, at: usize) -> bool {
        let user = new_user(self.ledger.changes);
        let what = format!("creates {}", user.name);
        self.change_identities(at, &what, IdentityChange::CreateUser(user))
    }

    fn tag_user(&mut self, at: usize, name: EntityName) {
        let tag = format!("tag{}", self.ledger.changes);
        let what = format!("adds {tag} to {name}");
        let resource = Tagged::User(account(), name);
        let tags = BTreeMap::from([(tag, String::new())]);
        self.change_identities(at, &what, IdentityChange::Tag { resource, tags });
    }

    pub(crate) fn delete_user(&mut self, at: usize, name: EntityName) {
        let what = format!("deletes {name}");
        let user = Entity { account: account(), kind: EntityKind::User, name };
        self.change_identities(at, &what, IdentityChange::DeleteEntity(user));
    }

    pub(crate) fn deactivate(&mut self, at: usize, id: &AccessKeyId) {
        let change = IdentityChange::UpdateAccessKey {
            account: account(),
            user: None,
            id: id.clone(),
            status: AccessKeyStatus::Inactive,
        };
        self.change_identities(at, &format!("deactivates {id}"), change);
    }

    pub(crate) fn replace_session_keys(&mut self, at: usize) {
        let what = format!("switches to session key {:x}", self.ledger.changes);
        self.change_identities(at, &what, new_session_key(self.ledger.changes));
    }

    pub(crate) fn configure_home(&mut self, at: usize, home: usize) {
        self.note(format!("{}: is configured with home {}", self.region(at), self.region(home)));
        let has_no_data =
            |state: &RegionState| state.identity_record().is_none() && facts_of(state).is_empty();
        let is_new_cluster = self.groups.iter().any(has_no_data)
            && self.groups.iter().all(|state| facts_of(state).is_empty());
        self.configured_homes[at] = home;
        self.configure(at);
        if is_new_cluster && at == home {
            self.ledger.diverge(at); // a second first home
        }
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
        let is_done = self.ask_and_promote(at, reachable);
        if is_done {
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
        self.request(at, &what, Op::MoveIdentityHome { to: self.region(at) })
    }

    /// Applies the remedy for the risks in the status. The ledger excuses no loss for it.
    pub(crate) fn promote_newest_copy(&mut self) -> Result<(), String> {
        if !self.is_idle() || !self.shows_risk() {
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
        let rank = |at: &usize| {
            let state = &self.groups[*at];
            (state.identity_record().map(|record| &record.rank), state.has_received_identities())
        };
        let newest = self.all().max_by_key(rank).unwrap();
        self.note("the status asks for a promotion".to_owned());
        self.reached.insert("the status asks for a promotion");
        self.promote_home_as_told(newest)
    }

    pub(crate) fn shows_risk(&self) -> bool {
        self.groups
            .iter()
            .any(|state| state.home_dispute().is_some() || state.identities_lack_owner())
    }

    fn homes(&self) -> impl Iterator<Item = usize> {
        self.all().filter(|at| self.groups[*at].identities().is_home(self.groups[*at].region()))
    }

    /// Returns the Regions that accept a change, by trying one on a clone.
    pub(crate) fn writers(&self) -> Vec<usize> {
        let op = Op::Identity(Box::new(IdentityChange::CreateUser(new_user(1_000_000))));
        let command = Command { at: self.now, op };
        let accepts = |at: usize| try_command(&mut self.groups[at].clone(), &command);
        self.all().filter(|at| self.serves(*at) && accepts(*at)).collect()
    }

    /// Returns whether all Regions are upgraded and linked, and no message is waiting.
    pub(crate) fn is_idle(&self) -> bool {
        self.pairs().into_iter().all(|(at, peer)| {
            let state = &self.groups[at];
            let region = self.groups[peer].region();
            state.format() >= OWNERSHIP_FORMAT
                && !state.awaits(region)
                && state.outbox_for(region).next().is_none()
                && self.reaches(at, peer)
                && self.standing(at, peer) == Standing::Accepted
        })
    }

    /// If the status says that all is well, it must be.
    pub(crate) fn check_status(&mut self) -> Result<(), String> {
        let conflict = self.groups.iter().flat_map(RegionState::regions_with_other_history).next();
        if let Some(region) = conflict.filter(|_| !self.ledger.has_rollback) {
            return Err(format!("{region} is said to have another history without a rollback"));
        }
        if self.is_idle() && !self.shows_risk() {
            self.check_agreement()?;
            self.ledger.agree();
        }
        Ok(())
    }

    pub(crate) fn check_agreement(&self) -> Result<(), String> {
        let agrees = |state: &RegionState| {
            state.identity_record().is_some()
                && have_same_rows(state, &self.groups[0])
                && state.timeline().eq(self.groups[0].timeline())
        };
        if self.groups.iter().all(agrees) && self.groups.iter().any(RegionState::owns_identities) {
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
                        let standby = &self.groups[self.position(&own.plan.terms.standby)];
                        standby.confirms(&own.plan.id(), own.pairing, 0)
                    }
                }
        };
        if self.ledger.is_forced() || self.homes().filter(would_acknowledge).count() < 2 {
            return Ok(());
        }
        match self.writers().into_iter().filter(would_acknowledge).count() {
            0 | 1 => Ok(()),
            count => Err(format!("{count} Regions acknowledge identity changes")),
        }
    }
}
