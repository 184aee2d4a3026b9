//! The operator's decisions about set-aside rows, and sequences with exact expectations for them.
//! [`crate::kept_changes`] judges the results.

use meridian_fuzz_support::Seed;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::set_aside::{SetAsideChoice, SetAsideId};
use meridian_state::{Command, IdentityChange, IdentityRow, Op, RegionState};

use crate::iam::secret_of;
use crate::recoveries::{EU, US, access_key, cluster};
use crate::world::{World, try_command};

fn listed(state: &RegionState) -> Vec<SetAsideId> {
    state.set_aside().map(|row| row.id).collect()
}

impl World {
    /// Puts some rows back, dismisses others, and leaves the rest. A takeover may follow at once.
    pub(crate) fn decide_set_aside(&mut self, at: usize, seed: &mut Seed) {
        let mut choice = SetAsideChoice::default();
        let puts_all_back = seed.below(3) == 0;
        for id in listed(&self.groups[at]) {
            match if puts_all_back { 0 } else { seed.below(3) } {
                0 => drop(choice.put_back.insert(id)),
                1 => drop(choice.dismiss.insert(id)),
                _ => {}
            }
        }
        if choice == SetAsideChoice::default() || !self.send_choice(at, choice) {
            return;
        }
        if self.kind.has_plans() && seed.below(2) == 0 {
            let standby = self.groups[at].active_plan().map(|own| own.plan.terms.standby.clone());
            self.replace(at);
            let is_home = |state: &RegionState| state.identities().is_home(state.region());
            let standby = standby.and_then(|standby| self.position(&standby));
            if standby.is_some_and(|standby| is_home(&self.groups[standby])) {
                self.reached.insert("a takeover follows a decision");
            }
        }
    }

    fn send_choice(&mut self, at: usize, choice: SetAsideChoice) -> bool {
        let state = &self.groups[at];
        let mut what = "decides".to_owned();
        let mut events = Vec::new();
        for row in state.set_aside() {
            let (verb, event) = if choice.put_back.contains(&row.id) {
                ("puts back", "a set-aside row is put back")
            } else if choice.dismiss.contains(&row.id) {
                ("dismisses", "a set-aside row is dismissed")
            } else {
                continue;
            };
            what = format!("{what}, {verb} {} ({})", state.name_of_set_aside(row), row.id);
            events.push(event);
        }
        let op = Op::Identity(Box::new(IdentityChange::DecideSetAside(choice)));
        let is_done = self.request(at, &what, op);
        self.reached.extend(events.into_iter().filter(|_| is_done));
        is_done
    }

    /// Checks that all Regions list the same rows, and that each access key has its own secret.
    pub(crate) fn check_set_aside_rows(&self) -> Result<(), String> {
        for (at, state) in self.groups.iter().enumerate() {
            let (own, first) = (listed(state), listed(&self.groups[0]));
            if own != first {
                return Err(format!("{} lists other rows: {own:?}, {first:?}", state.region()));
            }
            let set_aside = state.set_aside().filter_map(|row| match &row.version {
                Some(IdentityRow::AccessKey(key)) => Some(&**key),
                _ => None,
            });
            let mut keys = set_aside.chain(self.access_keys(at));
            if let Some(key) = keys.find(|key| key.sealed != secret_of(&key.id)) {
                return Err(format!("{} has a foreign secret in {}", state.region(), key.id));
            }
        }
        Ok(())
    }
}

/// Returns three Regions whose old home had deactivated one access key and created another.
fn forked() -> World {
    let mut world = cluster(3, false);
    world.deactivate(US, &access_key(&world, US).0);
    world.create_access_key(US);
    world.answer_requests();
    assert!(world.promote_home(EU, &[]));
    world.settle().unwrap();
    assert!(world.groups.iter().all(|state| state.set_aside().len() == 2));
    world
}

#[test]
fn access_keys_that_are_put_back_have_their_secrets_in_every_region() {
    let mut world = forked();
    let put_back = listed(&world.groups[EU]).into_iter().collect();
    assert!(world.send_choice(EU, SetAsideChoice { put_back, ..SetAsideChoice::default() }));
    world.finish().unwrap();
    for at in world.all() {
        let statuses: Vec<_> = world.access_keys(at).map(|key| key.status).collect();
        assert_eq!(statuses, [AccessKeyStatus::Inactive, AccessKeyStatus::Active]);
    }
}

#[test]
fn a_promotion_in_the_same_second_as_another_does_not_look_like_a_takeover() {
    let mut world = cluster(2, false);
    assert!(world.promote_home(EU, &[US]));
    world.settle().unwrap();
    let before = world.groups[US].identity_record().unwrap().generation();
    assert!(world.promote_home(US, &[]));
    assert!(world.groups[US].identity_record().unwrap().generation() > before + 1);
}

#[test]
fn the_ledger_notices_rows_that_leave_the_list_without_a_decision() {
    let mut world = forked();
    let dismiss = listed(&world.groups[EU]).into_iter().collect();
    let choice = SetAsideChoice { dismiss, ..SetAsideChoice::default() };
    let op = Op::Identity(Box::new(IdentityChange::DecideSetAside(choice)));
    let command = Command { at: world.now, op };
    assert!(try_command(&mut world.groups[EU], &command));

    let returned = world.check_step().unwrap_err();
    assert!(returned.contains("gives access back"), "{returned}");
    let unlisted = world.settle().unwrap_err();
    assert!(unlisted.contains("has not set aside"), "{unlisted}");
}
