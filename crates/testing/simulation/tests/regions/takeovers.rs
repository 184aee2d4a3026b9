//! Single takeovers, in the world of the simulation.

use meridian_model::{ErrorCode, KeyId};
use meridian_state::records::command::UpdatePrimaryRegion;
use meridian_state::records::key_sets::{Intent, SetMessage, SetReport};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::ownership::Owner;
use meridian_state::records::plans::{
    Consent, OwnerChange, PlanMessage, StandbyChange, WatchPhase,
};
use meridian_state::records::quorum::QuorumChange;
use meridian_state::{Command, Op, apply};

use crate::world::{Kind, World};

const OWNER: usize = 0;
const STANDBY: usize = 1;
const THIRD: usize = 2;
/// The ledger reads all its keys after each command, which is too slow for a whole page of them.
const JUDGED_KEYS: usize = 2;

/// Returns three Regions that share `keys` keys of the first one, which has a plan.
fn paired(keys: usize, requires_signatures: bool) -> World {
    let mut world = World::of(Kind::CarefulWithPlans, 3, requires_signatures);
    for number in 0..keys {
        world.create_key(OWNER);
        if number >= JUDGED_KEYS {
            world.key_ledger.sets.remove(&world.keys[number]);
        }
        world.replicate(OWNER, world.keys[number], STANDBY);
        world.replicate(OWNER, world.keys[number], THIRD);
    }
    world.settle_links(&world.pairs()).unwrap();
    world.enable(OWNER, STANDBY, false);
    world.pair(OWNER).unwrap();
    world.exchange(OWNER, THIRD, 64).unwrap(); // pairing adds an empty change to the identities
    world
}

fn set(world: &World, at: usize, key_id: KeyId) -> &meridian_state::MultiRegion {
    world.groups[at].key(key_id).unwrap().multi_region.as_ref().unwrap()
}

/// Lets the third Region apply a message of the standby that is in no outbox.
fn forge(world: &mut World, message: Message) {
    let from = world.region(STANDBY);
    let sequence = world.groups[THIRD].cursor(&from).last_applied + 1;
    let message = Delivered::Plain(message);
    world.commit(THIRD, Op::ApplyMessage { from, sequence, committed_at: world.now, message });
}

#[test]
fn a_change_is_acknowledged_only_if_the_takeover_has_it() {
    let mut world = paired(1, false);
    let key_id = world.keys[0];
    world.set_period(OWNER, key_id);
    assert_eq!(world.answer_requests(), 0);
    world.exchange(OWNER, STANDBY, 8).unwrap();
    assert_eq!(world.answer_requests(), 1);

    world.replace(OWNER);
    assert!(world.set_period(OWNER, key_id), "the owner knows nothing yet");
    world.exchange(OWNER, STANDBY, 8).unwrap();
    assert_eq!(world.answer_requests(), 0);
    world.finish().unwrap();
    assert_eq!(world.primaries(key_id), [STANDBY]);
    assert!(world.groups[OWNER].identities().is_home(&world.region(STANDBY)));
}

#[test]
fn a_takeover_runs_in_pages_and_a_key_can_come_first() {
    let mut world = paired(502, false);
    let last = world.keys[501];
    world.replace(OWNER);
    let promoted =
        |world: &World| world.keys.iter().filter(|it| world.primaries(**it).len() == 2).count();
    assert_eq!(promoted(&world), 500);
    assert!(world.groups[STANDBY].awaits_takeover(last));
    world.commit(STANDBY, StandbyChange::TakeOverKey(last).into());
    assert_eq!(promoted(&world), 501);
    world.take_over_page(STANDBY, OWNER);
    assert_eq!(promoted(&world), 502);
    assert_eq!(world.groups[STANDBY].watches().next().unwrap().phase, WatchPhase::TookOver);
}

#[test]
fn a_role_moves_to_a_third_region_only_after_its_release() {
    let mut world = paired(2, false);
    let [moved, kept] = world.keys[..] else { unreachable!() };
    let update =
        UpdatePrimaryRegion { key_id: moved, region: world.region(THIRD), request: vec![] };
    assert!(!world.commit(OWNER, Op::UpdatePrimaryRegion(update)));
    world.hand_over(OWNER, moved, THIRD);
    world.exchange(OWNER, STANDBY, 8).unwrap();
    world.answer_requests();
    world.move_released_role();
    world.replace(OWNER);
    world.settle().unwrap();
    assert_eq!([world.primaries(moved), world.primaries(kept)], [[THIRD], [STANDBY]]);
}

#[test]
fn a_mandate_allows_one_takeover() {
    let mut world = paired(1, true);
    let key_id = world.keys[0];
    world.replace(OWNER);
    world.settle().unwrap();
    assert_eq!(set(&world, THIRD, key_id).primary, world.region(STANDBY));
    let mandate = world.groups[THIRD].mandates().next().unwrap().newest.clone().unwrap();
    world.learn(mandate.signed.decision.clone());
    world.pair(OWNER).unwrap();
    world.fail_back(STANDBY, OWNER);
    world.settle().unwrap();
    world.compare_digests().unwrap();
    assert!(!world.take_over(mandate.signed.decision.clone()));

    let known = set(&world, THIRD, key_id).clone();
    assert_eq!(known.primary, world.region(OWNER));
    forge(&mut world, PlanMessage::Mandate(mandate).into());
    let mut copy = world.groups[THIRD].set_copy(key_id).unwrap();
    copy.replicas.remove(&world.region(STANDBY));
    copy.record = copy
        .record
        .taken_over(Owner { region: world.region(STANDBY), group: world.group(STANDBY) });
    let claim =
        SetReport { copy, intent: Intent::Inform, replies_left: 0, is_from_old_backup: false };
    forge(&mut world, SetMessage::Report(Box::new(claim)).into());
    assert_eq!(world.groups[THIRD].disputes().count(), 1);
    assert_eq!(*set(&world, THIRD, key_id), known);
    assert_eq!(world.groups[THIRD].mandates().next().unwrap().outdated, 1);
}

#[test]
fn a_quorum_guards_the_forced_end_of_a_plan_but_not_a_takeover() {
    let mut world = paired(1, false);
    for at in [OWNER, STANDBY] {
        let until = world.now.plus(std::time::Duration::from_hours(1));
        let action = "set-quorum:1".to_owned();
        world.commit(at, Op::Quorum(QuorumChange::Approve { action, operator: "a".into(), until }));
        assert!(world.commit(at, Op::Quorum(QuorumChange::SetSize(1))));
    }
    let serial = world.groups[OWNER].own_plan().unwrap().plan.serial;
    let command =
        Command { at: world.now, op: OwnerChange::Disable(serial, Consent::Forced).into() };
    let refusal = apply(&mut world.groups[OWNER], &command).outcome.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::AccessDenied);
    world.replace(OWNER);
    assert_eq!(world.primaries(world.keys[0]), [OWNER, STANDBY]);
}

#[test]
fn a_restore_ends_the_plans_of_its_region() {
    let mut world = paired(1, false);
    for at in [OWNER, STANDBY] {
        world.recover(at, 0);
    }
    assert!(
        world.groups[OWNER].active_plan().is_none() && world.groups[OWNER].may_have_lost_home()
    );
    assert_eq!(world.groups[STANDBY].watches().count(), 0);
    assert!(world.groups[STANDBY].may_have_forgotten_plan(&world.region(OWNER)));
}

#[test]
fn an_owner_that_removes_its_standby_first_asks_whether_it_was_replaced() {
    for is_replaced in [false, true] {
        let mut world = paired(1, false);
        if is_replaced {
            world.replace(OWNER);
            world.exchange(STANDBY, THIRD, 64).unwrap();
        }
        assert!(world.commit(OWNER, Op::RemoveRegion { region: world.region(STANDBY) }));
        let accepted =
            |world: &mut World| [world.set_period(OWNER, world.keys[0]), world.create_user(OWNER)];
        assert_eq!(accepted(&mut world), [false; 2]);
        world.settle_links(&[(OWNER, THIRD), (THIRD, OWNER)]).unwrap();
        assert_eq!(accepted(&mut world), [!is_replaced; 2]);
    }
}

#[test]
fn a_change_that_a_takeover_has_undone_is_not_acknowledged_when_the_plan_ends() {
    let mut world = paired(1, false);
    world.set_period(OWNER, world.keys[0]);
    world.replace(OWNER);
    world.settle().unwrap();
    let serial = world.groups[OWNER].own_plan().unwrap().plan.serial;
    assert!(world.commit(OWNER, OwnerChange::Disable(serial, Consent::OfStandby).into()));
    assert_eq!(world.answer_requests(), 0);
}

#[test]
fn a_takeover_survives_the_restore_of_its_standby() {
    for requires_signatures in [false, true] {
        let mut world = paired(1, requires_signatures);
        let key_id = world.keys[0];
        world.back_up(STANDBY);
        world.replace(OWNER);
        world.exchange(STANDBY, THIRD, u64::MAX).unwrap();
        world.restore(world.backups.len() - 1, 0);
        world.admit(OWNER, STANDBY);
        world.await_answers(OWNER, &[STANDBY]);
        assert!(!world.set_period(OWNER, key_id), "the third Region hasn't reported");
        world.admit(THIRD, STANDBY);
        world.await_answers(THIRD, &[OWNER]);
        assert!(!world.set_period(OWNER, key_id), "the third Region has reported the takeover");

        world.settle().unwrap();
        assert_eq!(world.primaries(key_id), [STANDBY]);
        world.fail_back(STANDBY, OWNER);
        world.settle().unwrap();
        assert_eq!(world.primaries(key_id), [OWNER]);
        assert!(requires_signatures || world.writers() == [OWNER]);
    }
}

#[test]
fn an_owner_waits_for_a_copy_that_its_restored_standby_had_taken_over_and_handed_back() {
    let mut world = paired(1, true);
    world.kind = Kind::RunbookWithPlans;
    let key_id = world.keys[0];
    world.replace(OWNER);
    world.await_answers(STANDBY, &[THIRD]);
    world.hand_over(STANDBY, key_id, OWNER);
    world.await_answers(STANDBY, &[THIRD]);
    world.restore(STANDBY, 0);
    world.admit_everywhere();
    world.settle().unwrap();
    assert!(!world.set_period(OWNER, key_id));
    world.finish().unwrap();
}

#[test]
fn a_standby_skips_a_key_that_was_released_before_it_got_its_replica() {
    let mut world = paired(1, false);
    let key_id = world.keys[0];
    world.schedule_deletion(STANDBY, key_id);
    world.let_days_pass(8);
    world.hand_over(OWNER, key_id, THIRD);
    world.await_answers(OWNER, &[STANDBY]);
    world.replicate(OWNER, key_id, STANDBY);
    world.await_answers(OWNER, &[STANDBY]);
    world.answer_requests();
    world.move_released_role();
    assert_eq!(set(&world, OWNER, key_id).primary, world.region(THIRD));

    world.replace(OWNER);
    world.finish().unwrap();
    assert_eq!(world.primaries(key_id), [THIRD]);
}

#[test]
fn a_late_mandate_lets_a_region_fetch_the_identities_that_it_has_refused() {
    let mut world = paired(0, true);
    world.enable(STANDBY, THIRD, false);
    world.replace(OWNER);
    world.await_answers(THIRD, &[STANDBY]);
    world.pair(STANDBY).unwrap();
    world.replace(STANDBY);
    assert!(world.create_user(THIRD));
    world.await_answers(OWNER, &[THIRD]);
    assert!(world.shows_risk());
    while world.shows_risk() {
        assert!(world.exchange(STANDBY, OWNER, 1).unwrap());
    }
    world.await_answers(OWNER, &[THIRD]);
    assert_eq!(world.groups[OWNER].identity_record(), world.groups[THIRD].identity_record());
}

#[test]
fn a_new_plan_does_not_end_the_doubt_about_a_restored_standby() {
    let mut world = paired(1, false);
    world.replace(OWNER);
    world.recover(STANDBY, 0);
    world.admit(OWNER, STANDBY);
    world.enable(OWNER, THIRD, false);
    assert!(!world.create_user(OWNER));
    world.admit_and_settle(OWNER).unwrap();
    world.enable(OWNER, THIRD, false);
    assert!(world.groups[OWNER].active_plan().is_some());
}

#[test]
fn a_home_shows_a_risk_when_a_third_region_reports_a_copy_that_it_cannot_verify() {
    let mut world = paired(0, true);
    assert!(world.promote_home(STANDBY, &[THIRD]));
    world.await_answers(THIRD, &[STANDBY, OWNER]);
    assert_eq!(world.groups[OWNER].home_dispute(), Some(&world.region(THIRD)));
}

#[test]
fn a_region_that_has_missed_a_hand_over_accepts_the_takeover_that_reverses_it() {
    let mut world = paired(1, true);
    let key_id = world.keys[0];
    world.enable(STANDBY, OWNER, false);
    world.hand_over(OWNER, key_id, STANDBY);
    world.await_answers(OWNER, &[STANDBY]);
    world.pair(STANDBY).unwrap();
    world.replace(STANDBY);
    world.commit(OWNER, Op::TrimOutbox { to: world.region(THIRD), through: u64::MAX });
    world.settle().unwrap();
    assert_eq!(world.primaries(key_id), [OWNER]);
    assert_eq!(set(&world, THIRD, key_id), set(&world, OWNER, key_id));
}

#[test]
fn a_home_stops_when_a_third_region_reports_the_takeover_of_its_restored_standby() {
    let mut world = paired(0, true);
    world.replace(OWNER);
    world.await_answers(STANDBY, &[THIRD]);
    world.restore(STANDBY, 0);
    world.admit_everywhere();
    world.settle().unwrap();
    assert!(!world.create_user(OWNER));
    world.enable(OWNER, THIRD, false);
    assert!(!world.create_user(OWNER));
    world.admit_and_settle(OWNER).unwrap();
    assert_eq!(world.writers(), [THIRD]);
}

#[test]
fn a_takeover_that_crosses_a_hand_over_is_accepted_after_its_mandate_is_closed() {
    let mut world = paired(1, true);
    let key_id = world.keys[0];
    world.hand_over(OWNER, key_id, STANDBY);
    assert!(world.hand_over_home(OWNER, STANDBY));
    world.replace(OWNER);
    world.await_answers(OWNER, &[STANDBY]);
    world.learn(world.plans.decisions[0].clone());
    world.pair(OWNER).unwrap();
    world.await_answers(OWNER, &[THIRD]);
    world.settle().unwrap();
    assert_eq!(set(&world, THIRD, key_id), set(&world, STANDBY, key_id));
    assert!(!world.shows_risk());
}

#[test]
fn a_replaced_owner_follows_two_takeovers_in_a_row() {
    let mut world = paired(0, true);
    world.enable(STANDBY, THIRD, false);
    world.replace(OWNER);
    assert!(world.create_user(OWNER));
    world.pair(STANDBY).unwrap();
    world.replace(STANDBY);
    world.await_answers(STANDBY, &[THIRD]);
    world.learn(world.plans.decisions[1].clone());
    world.pair(STANDBY).unwrap();
    world.await_answers(OWNER, &[STANDBY]);
    world.settle().unwrap();
    assert_eq!(world.writers(), [THIRD]);
    assert!(!world.shows_risk());
}

#[test]
fn a_standby_skips_promoted_roles_that_its_owner_changes_alone() {
    let mut world = paired(1, false);
    let key_id = world.keys[0];
    world.plans.is_witness_silent = true;
    world.promote_keys(OWNER, &[key_id], &[]);
    assert!(world.promote_home(OWNER, &[]));
    world.settle().unwrap();

    assert!(world.set_period(OWNER, key_id) && world.create_user(OWNER));
    assert_eq!(world.answer_requests(), 2);
    world.replace(OWNER);
    world.finish().unwrap();
    assert_eq!(world.primaries(key_id), [OWNER]);
    assert_eq!(world.writers(), [OWNER]);
}

#[test]
fn an_offer_from_before_a_promotion_does_not_end_its_exemption_in_the_standby() {
    let mut world = paired(1, false);
    let key_id = world.keys[0];
    world.settle().unwrap();
    world.cuts.insert((OWNER, STANDBY));
    world.offer(OWNER);
    world.plans.is_witness_silent = true;
    world.promote_keys(OWNER, &[key_id], &[]);
    world.settle().unwrap();
    world.commit(STANDBY, Op::AskForKeySets(vec![key_id]));
    world.settle().unwrap();
    assert_eq!(set(&world, STANDBY, key_id).epoch, set(&world, OWNER, key_id).epoch);

    world.cuts.clear();
    world.settle().unwrap();
    assert!(world.set_period(OWNER, key_id));
    assert_eq!(world.answer_requests(), 1);
    world.replace(OWNER);
    world.finish().unwrap();
    assert_eq!(world.primaries(key_id), [OWNER]);
}
