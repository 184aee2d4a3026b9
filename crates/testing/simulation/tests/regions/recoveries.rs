//! Single recoveries and moves of the identity home, in the world of the simulation.

use std::time::Duration;

use meridian_model::{AccessKeyId, EntityKind};
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::identity_changes::{Entity, NewGroup};
use meridian_state::records::identity_transfers::{HomeView, Purpose, Report, Transfer};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::ownership::{Groups, OWNERSHIP_FORMAT, Owner};
use meridian_state::{IdentityChange, Op};

use crate::facts::facts_of;
use crate::users::account;
use crate::world::{Kind, World};

pub(crate) const US: usize = 0;
pub(crate) const EU: usize = 1;
const AP: usize = 2;

/// Returns Regions that share one access key. Their home is us-east-1.
pub(crate) fn cluster(regions: usize, requires_signatures: bool) -> World {
    let mut world = World::of(Kind::Careless, regions, requires_signatures);
    world.create_access_key(US);
    world.settle().unwrap();
    wait(&mut world);
    world
}

pub(crate) fn wait(world: &mut World) {
    world.now = world.now.plus(Duration::from_mins(1));
}

pub(crate) fn access_key(world: &World, at: usize) -> (AccessKeyId, AccessKeyStatus) {
    let key = world.groups[at].identities().access_keys_of(account(), None).next().unwrap();
    (key.id.clone(), key.status)
}

fn delete_first_user(world: &mut World, at: usize) {
    let name = world.groups[at].identities().users(account(), None).next().unwrap().name.clone();
    world.delete_user(at, &name);
    world.answer_requests();
}

/// Deactivates the access key, replaces the session keys and creates a user.
pub(crate) fn work(world: &mut World, at: usize) {
    world.deactivate(at, &access_key(world, at).0);
    world.replace_session_keys(at);
    assert!(world.create_user(at));
    world.answer_requests();
}

/// Ends the run, and asserts that the rows now in `at` win. Returns each Region's number of losses.
fn finish_with_rows_of(world: &mut World, at: usize) -> Vec<usize> {
    let expected = facts_of(&world.groups[at]);
    world.finish().unwrap();
    assert_eq!(facts_of(&world.groups[at]), expected);
    world.groups.iter().map(|state| state.lost_identities().count()).collect()
}

#[test]
fn a_recovered_home_keeps_the_changes_that_only_it_has() {
    for requires_signatures in [false, true] {
        let mut world = cluster(2, requires_signatures);
        work(&mut world, US);
        world.recover(US, 0);
        assert!(world.writers().is_empty());
        assert_eq!(finish_with_rows_of(&mut world, US), [0, 0]);
        assert_eq!(world.writers(), [US]);
    }
}

#[test]
fn a_lagging_region_never_overwrites_a_healthy_one() {
    for (healthy, requires_signatures) in [(EU, false), (AP, false), (EU, true), (AP, true)] {
        for backup in [0, 3] {
            let mut world = cluster(3, requires_signatures);
            work(&mut world, US);
            world.exchange(US, healthy, 64).unwrap();
            world.back_up(US);
            world.restore(backup, 0);
            assert_eq!(finish_with_rows_of(&mut world, healthy), [0, 0, 0]);
        }
    }
}

#[test]
fn a_region_without_identities_cannot_become_their_home() {
    let mut world = World::unconfigured(Kind::Careless, 2, false);
    world.all().for_each(|at| world.configure(at));
    assert!(world.create_user(US));
    assert!(!world.promote_home(EU, &[]));
    world.all().for_each(|at| world.configure_home(at, EU));
    assert_eq!(finish_with_rows_of(&mut world, US), [0, 0]);
}

#[test]
fn the_configuration_names_only_the_first_home() {
    let mut world = cluster(2, false);
    world.configure_home(EU, EU);
    assert_eq!(world.writers(), [US]);
}

#[test]
fn two_first_homes_refuse_changes_and_show_a_risk() {
    let mut world = World::unconfigured(Kind::Careless, 2, false);
    world.configured_homes = vec![US, EU];
    world.start();
    assert!(world.writers().is_empty() && world.shows_risk());
    assert_eq!(finish_with_rows_of(&mut world, US), [0, 0]);
}

#[test]
fn the_most_recent_promotion_wins() {
    for (first, second) in [(EU, AP), (AP, EU)] {
        let mut world = cluster(3, true);
        assert!(world.promote_home(first, &[]) && world.create_user(first));
        wait(&mut world);
        assert!(world.promote_home(second, &[]));
        work(&mut world, second);
        assert_eq!(finish_with_rows_of(&mut world, second)[first], 1);
        assert_eq!(world.writers(), [second]);
    }
}

/// Returns two Regions of which eu-west-1 has taken over, without us-east-1 knowing.
fn replaced(requires_signatures: bool) -> World {
    let mut world = cluster(2, requires_signatures);
    world.enable(US, EU, false);
    world.pair(US).unwrap();
    world.replace(US);
    world
}

#[test]
fn a_signed_promotion_repairs_a_refused_takeover() {
    let mut world = replaced(false);
    world.commit(US, Op::RequireSignedPromotions(true));
    work(&mut world, EU);
    world.settle().unwrap();
    assert!(world.shows_risk());
    world.requires_signatures = true;
    assert_eq!(finish_with_rows_of(&mut world, EU), [0, 0]);
}

#[test]
fn a_takeover_may_cross_a_hand_over() {
    let mut world = replaced(true);
    assert!(world.hand_over_home(US, EU));
    world.settle().unwrap();
    assert!(!world.shows_risk());
}

#[test]
fn admitting_the_standby_does_not_revive_a_replaced_home() {
    let mut world = replaced(false);
    world.recover(EU, 0);
    world.admit_everywhere();
    assert!(world.writers().is_empty());
    world.settle().unwrap();
    assert_eq!(world.writers(), [EU]);
}

#[test]
fn an_interrupted_transfer_changes_nothing() {
    for delivered in 0..16 {
        let mut world = cluster(2, false);
        let before = facts_of(&world.groups[EU]);
        world.deactivate(US, &access_key(&world, US).0);
        assert!(world.create_user(US) && world.create_user(US));
        world.answer_requests();
        let trim = Op::TrimOutbox { to: world.region(EU), through: u64::MAX };
        world.commit(US, trim.clone());
        world.exchange(US, EU, delivered).unwrap();
        assert!([before, facts_of(&world.groups[US])].contains(&facts_of(&world.groups[EU])));
        world.replace_session_keys(US);
        world.commit(US, trim);
        assert_eq!(finish_with_rows_of(&mut world, US), [0, 0]);
    }
}

#[test]
fn signed_promotions_stop_forged_transfers() {
    for requires_signatures in [false, true] {
        let mut world = cluster(3, requires_signatures);
        let victim = world.groups[EU].clone();
        let record = victim.identity_record().unwrap();
        let forger = Owner { region: world.region(AP), group: world.group(AP) };
        for forged in [
            record.changed(world.now),
            record.handed_over(forger.clone()),
            record.taken_over(forger.clone()),
            record.promoted(u32::MAX - 1, forger),
        ] {
            world.groups[EU] = victim.clone();
            let report = Report {
                view: HomeView::Record(forged),
                groups: Groups::new(),
                applied: 0,
                size: 0,
            };
            let purpose = Purpose::Transfer(Transfer::Whole);
            let mut messages = vec![Message::IdentityReport(Box::new((report, purpose)))];
            messages.extend(victim.timeline().cloned().map(Message::TimelinePage));
            messages.push(Message::IdentitiesComplete);
            for message in messages {
                let from = world.region(AP);
                let sequence = world.groups[EU].cursor(&from).last_applied + 1;
                let message = Delivered::Plain(message);
                world.commit(
                    EU,
                    Op::ApplyMessage { from, sequence, committed_at: world.now, message },
                );
            }
            assert_eq!(facts_of(&world.groups[EU]) == facts_of(&victim), requires_signatures);
            assert_eq!(world.groups[EU].identity_record() == Some(record), requires_signatures);
        }
    }
}

#[test]
fn a_promotion_does_not_bring_a_deleted_user_back() {
    for requires_signatures in [false, true] {
        let mut world = cluster(3, requires_signatures);
        assert!(world.create_user(US));
        world.settle().unwrap();
        delete_first_user(&mut world, US);
        assert!(world.promote_home(EU, &[]));
        assert_eq!(finish_with_rows_of(&mut world, US), [0, 0, 0]);
        assert_eq!(world.writers(), [EU]);
    }
}

#[test]
fn revocations_arrive_before_the_copy_that_shows_them() {
    for delivered in 0..16 {
        let mut world = cluster(3, false);
        assert!(world.create_user(US));
        world.settle().unwrap();
        world.back_up(US);
        delete_first_user(&mut world, US);
        world.replace_session_keys(US);
        world.commit(US, Op::TrimOutbox { to: world.region(EU), through: u64::MAX });
        world.exchange(US, EU, delivered).unwrap();
        let users = |world: &World| world.groups[EU].identities().users(account(), None).count();
        let seen = users(&world);
        world.restore(3, 0);
        assert!(world.promote_home(AP, &[]));
        world.finish().unwrap();
        assert_eq!(users(&world), seen);
    }
}

/// Returns two Regions in the storage format before ownership records.
fn old_cluster(requires_signatures: bool) -> World {
    let mut world = World::unconfigured(Kind::Careless, 2, requires_signatures);
    world.formats.fill(OWNERSHIP_FORMAT - 1);
    world.start();
    world
}

fn upgrade(world: &mut World) {
    world.all().for_each(|at| world.upgrade(at));
    world.settle().unwrap();
}

#[test]
fn an_old_backup_of_a_former_home_lists_nothing() {
    for requires_signatures in [false, true] {
        let mut world = old_cluster(requires_signatures);
        assert!(world.hand_over_home(US, EU));
        world.settle().unwrap();
        upgrade(&mut world);
        world.restore(0, 0);
        wait(&mut world);
        assert!(world.create_user(EU));
        assert_eq!(finish_with_rows_of(&mut world, EU), [0, 0]);
    }
}

#[test]
fn revocations_also_precede_a_copy_without_a_record() {
    for delivered in 0..12 {
        let mut world = old_cluster(false);
        upgrade(&mut world);
        world.replace_session_keys(US);
        world.restore(1, 0);
        // A restore that leaves a Region out revokes the session keys in its data.
        let backup = world.backups[0].state.clone();
        meridian_state::revoke_session_keys(&mut world.backups[0].state, world.now);
        world.restore(0, 0);
        world.backups[0].state = backup;
        world.admit_everywhere();
        world.exchange(US, EU, delivered).unwrap();
        world.restore(0, 0);
        assert_eq!(finish_with_rows_of(&mut world, EU), [0, 0]);
    }
}

#[test]
fn an_admission_promotes_nothing_while_a_region_does_not_answer() {
    let mut world = cluster(3, true);
    work(&mut world, US);
    world.settle().unwrap();
    assert!(world.create_user(US));
    world.exchange(US, AP, u64::MAX).unwrap();
    world.restore(0, 0);
    world.admit(AP, US);
    world.settle_links(&[(US, AP), (AP, US)]).unwrap();
    world.cuts.insert((EU, AP));
    world.admit_and_settle(EU).unwrap();
    assert!(world.writers().is_empty());
    assert_eq!(finish_with_rows_of(&mut world, AP), [0, 0, 0]);
}

#[test]
fn an_access_key_that_only_the_newer_of_two_old_backups_has_is_listed() {
    let mut world = old_cluster(false);
    world.create_access_key(US);
    world.settle().unwrap();
    world.back_up(EU);
    upgrade(&mut world);
    world.restore(0, 0);
    world.restore(2, 0);
    assert_eq!(finish_with_rows_of(&mut world, US), [0, 1]);
}

#[test]
fn promoting_an_old_backup_lists_the_users_from_before_the_first_record() {
    let mut world = old_cluster(false);
    assert!(world.create_user(US));
    upgrade(&mut world);
    world.restore(EU, 0);
    world.recover(US, 0);
    assert!(world.promote_home(EU, &[]));
    assert_eq!(finish_with_rows_of(&mut world, EU), [1, 0]);
}

#[test]
fn an_admission_does_not_promote_the_sender_of_a_hand_over() {
    let mut world = cluster(2, true);
    assert!(world.hand_over_home(US, EU));
    world.settle().unwrap();
    assert!(world.hand_over_home(EU, US));
    world.cuts.insert((EU, US));
    world.admit_and_settle(US).unwrap();
    assert!(world.writers().is_empty());
    world.finish().unwrap();
    assert_eq!(world.writers(), [US]);
}

#[test]
fn a_secret_that_is_revoked_before_it_is_sent_arrives_as_a_revocation() {
    let mut world = cluster(3, false);
    world.replace_session_keys(US);
    world.exchange(US, EU, u64::MAX).unwrap();
    world.replace_session_keys(US);
    while world.groups[AP].identity_record() != world.groups[EU].identity_record() {
        assert!(world.exchange(US, AP, 1).unwrap());
    }
    world.restore(US, 0);
    world.finish().unwrap();
    assert_eq!(world.groups[EU].identities().session_keys().count(), 0);
}

#[test]
fn a_promotion_without_changes_leaves_nothing_to_list() {
    let mut world = cluster(3, false);
    world.restore(AP, 0);
    assert!(world.promote_home(EU, &[]));
    world.admit(EU, AP);
    world.await_answers(EU, &[AP]);
    wait(&mut world);
    assert!(world.promote_home(US, &[]));
    work(&mut world, US);
    assert_eq!(finish_with_rows_of(&mut world, US), [0, 0, 0]);
}

#[test]
fn one_admission_settles_two_backups_from_different_homes() {
    let mut world = cluster(3, true);
    for (from, to, saved) in
        [(US, EU, None), (EU, AP, Some(AP)), (AP, EU, Some(US)), (EU, US, None)]
    {
        assert!(world.hand_over_home(from, to));
        world.settle().unwrap();
        if let Some(at) = saved {
            world.back_up(at);
        }
    }
    work(&mut world, US);
    world.settle().unwrap();
    world.restore(3, 0);
    world.restore(4, 0);
    world.admit_and_settle(EU).unwrap();
    assert_eq!(access_key(&world, AP).1, AccessKeyStatus::Inactive);
    assert!(!world.shows_risk());
}

#[test]
fn an_access_key_that_the_older_of_two_old_backups_reactivates_is_listed() {
    let mut world = old_cluster(false);
    world.create_access_key(US);
    world.back_up(US);
    world.deactivate(US, &access_key(&world, US).0);
    world.settle().unwrap();
    world.back_up(EU);
    upgrade(&mut world);
    world.restore(2, 0);
    world.restore(3, 0);
    assert_eq!(finish_with_rows_of(&mut world, US), [0, 1]);
}

#[test]
fn a_region_takes_no_rank_whose_secret_its_sender_has_lost() {
    let mut world = cluster(3, false);
    world.create_access_key(US);
    let rank = world.groups[US].identity_record().unwrap().rank.clone();
    assert!(world.promote_home(EU, &[]));
    world.await_answers(US, &[EU]);
    while world.exchange(US, AP, 1).unwrap() {
        assert_ne!(world.groups[AP].identity_record().unwrap().rank, rank);
    }
    assert_eq!(finish_with_rows_of(&mut world, EU), [1, 0, 0]);
}

#[test]
fn a_late_message_of_one_restore_is_not_taken_for_that_of_another() {
    let mut world = World::of(Kind::Careless, 2, false);
    world.restore(0, 0);
    world.admit(1, 0);
    world.exchange(1, 0, u64::MAX).unwrap();
    let late = world.next_envelope(0, 1).unwrap();
    world.restore(0, 1);
    world.admit(1, 0);
    let cursor = world.groups[1].cursor(&world.region(0));
    world.apply_envelope(1, late);
    assert_eq!(world.groups[1].cursor(&world.region(0)), cursor);
    world.finish().unwrap();
}

#[test]
fn an_empty_region_is_promoted_only_if_all_others_say_that_they_are_empty() {
    let mut world = World::unconfigured(Kind::Careless, 3, false);
    world.formats.fill(OWNERSHIP_FORMAT - 1);
    world.all().for_each(|at| world.configure(at));
    assert!(world.promote_home(EU, &[]));
    world.settle().unwrap();
    world.all().for_each(|at| world.upgrade(at));
    // The home doesn't hear from us-east-1, so there is no record yet.
    world.await_answers(AP, &[US, EU]);

    assert!(world.clone().promote_home(AP, &[US, EU]));
    assert!(!world.promote_home(AP, &[US]));
}

#[test]
fn a_replaced_home_lists_a_deleted_group_that_returns() {
    for last_format in [OWNERSHIP_FORMAT - 1, OWNERSHIP_FORMAT] {
        let mut world = World::unconfigured(Kind::Careless, 3, false);
        world.formats[AP] = last_format;
        world.start();
        let group = NewGroup {
            account: account(),
            name: "group1000".parse().unwrap(),
            path: "/".parse().unwrap(),
            id: "AGPA00000000000000001".parse().unwrap(),
        };
        let entity =
            Entity { account: account(), kind: EntityKind::Group, name: group.name.clone() };
        assert!(world.commit(US, Op::Identity(Box::new(IdentityChange::CreateGroup(group)))));
        world.settle().unwrap();
        assert!(world.commit(US, Op::Identity(Box::new(IdentityChange::DeleteEntity(entity)))));
        world.upgrade(AP);
        assert!(world.promote_home(EU, &[AP]));
        world.await_answers(EU, &[US]);
        assert_eq!(finish_with_rows_of(&mut world, EU)[US], 1);
    }
}

#[test]
fn an_old_backup_of_a_former_home_accepts_no_change_during_its_admission() {
    let mut world = old_cluster(false);
    assert!(world.promote_home(EU, &[]));
    upgrade(&mut world);
    world.restore(US, 0);
    world.admit(EU, US);
    world.recover(EU, 0);
    world.admit(US, EU);
    while world.exchange(EU, US, 1).unwrap() {
        assert!(!world.writers().contains(&US));
    }
    assert_eq!(finish_with_rows_of(&mut world, EU), [0, 0]);
}
