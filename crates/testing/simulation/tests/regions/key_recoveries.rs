//! Single recoveries, promotions and takeovers of key sets, in the world of the simulation.

use std::time::Duration;

use meridian_model::{KeyId, KeyMaterialId, KeyState};
use meridian_state::records::last_copies::Delay;
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::plans::Phase;
use meridian_state::{Op, RegionState};

use crate::clocks::{Fault, NODES};
use crate::key_rows::Rows;
use crate::world::{Kind, World};

const US: usize = 0;
const EU: usize = 1;
const AP: usize = 2;

/// Returns Regions that share two keys from us-east-1, without and with signed promotions. Each
/// Region's first backup predates the keys.
fn clusters(regions: usize) -> [World; 2] {
    [false, true].map(|requires_signatures| {
        let mut world = World::of(Kind::Careless, regions, requires_signatures);
        for number in 0..2 {
            world.create_key(US);
            world.all().for_each(|to| world.replicate(US, world.keys[number], to));
        }
        world.settle().unwrap();
        wait(&mut world);
        world
    })
}

fn wait(world: &mut World) {
    world.now = world.now.plus(Duration::from_mins(1));
}

fn first_key(world: &World, at: usize) -> Rows {
    Rows::of(&world.groups[at], world.keys[0]).unwrap()
}

/// Gives the first key a new rotation period, and returns it once it is acknowledged.
fn change_period(world: &mut World, at: usize) -> Option<u32> {
    assert!(world.set_period(at, world.keys[0]));
    assert_eq!(world.answer_requests(), 1);
    first_key(world, at).period
}

fn losses(world: &World, at: usize) -> Vec<LostChangeKind> {
    world.groups[at].lost_changes().map(|loss| loss.what.clone()).collect()
}

/// Lets all waiting periods pass, and expects that only `at` still has the first key.
fn assert_last_copy_is_kept(world: &mut World, at: usize) {
    for _ in 0..3 {
        world.admit_and_settle(at).unwrap();
        world.compare_digests().unwrap();
        world.let_days_pass(31);
    }
    world.check_step().unwrap();
    let key_id = world.keys[0];
    assert_eq!(world.holders(key_id).collect::<Vec<_>>(), [at]);
    assert!(matches!(world.groups[at].deletion_delay(key_id), Some(Delay::LastCopy(_))));
}

#[test]
fn a_recovered_primary_keeps_the_rotation_setting_that_only_it_has() {
    for mut world in clusters(2) {
        let period = change_period(&mut world, US);
        world.recover(US, 0);
        assert!(!world.set_period(US, world.keys[0]));
        world.finish().unwrap();
        assert_eq!(first_key(&world, EU).period, period);
        assert_eq!(world.primaries(world.keys[0]), [US]);
    }
}

#[test]
fn a_restored_primary_takes_the_newest_copy() {
    for healthy in [EU, AP] {
        for mut world in clusters(3) {
            world.back_up(US);
            let period = change_period(&mut world, US);
            world.exchange(US, healthy, 64).unwrap();
            world.restore(world.backups.len() - 1, 0);
            world.finish().unwrap();
            assert_eq!(first_key(&world, US).period, period);
            assert_eq!(world.primaries(world.keys[0]), [US]);
        }
    }
}

#[test]
fn the_most_recent_promotion_of_a_key_wins() {
    for (first, second) in [(AP, EU), (EU, AP)] {
        for mut world in clusters(3) {
            let key_id = world.keys[0];
            world.promote_keys(first, &[key_id], &[]);
            let lost = change_period(&mut world, first);
            wait(&mut world);
            world.promote_keys(second, &[key_id], &[]);
            let kept = change_period(&mut world, second);
            world.finish().unwrap();
            assert_eq!(world.primaries(key_id), [second]);
            assert_eq!(first_key(&world, first).period, kept);
            assert_eq!(losses(&world, first), [LostChangeKind::AutomaticRotation(lost)]);
        }
    }
}

#[test]
fn a_primary_outlives_its_date_if_a_restore_has_lost_its_replica() {
    for mut world in clusters(2) {
        world.schedule_deletion(US, world.keys[0]);
        world.restore(EU, 0);
        assert_last_copy_is_kept(&mut world, US);
    }
}

#[test]
fn a_primary_outlives_its_date_if_a_replica_was_lost_before_its_confirmation() {
    let mut world = World::of(Kind::Careless, 2, false);
    world.create_key(US);
    world.replicate(US, world.keys[0], EU);
    world.exchange(US, EU, 64).unwrap();
    assert_eq!(first_key(&world, EU).key.state, KeyState::Enabled);
    world.schedule_deletion(US, world.keys[0]);
    world.restore(EU, 0);
    assert_last_copy_is_kept(&mut world, US);
}

#[test]
fn a_hand_over_to_a_lost_region_does_not_block_the_fail_back() {
    let links = [(US, EU), (EU, US)];
    for mut world in clusters(3) {
        let [stuck, other] = world.keys[..] else { unreachable!() };
        world.enable(US, EU, false);
        world.pair(US).unwrap();
        world.hand_over(US, stuck, AP);
        world.settle_links(&links).unwrap();
        world.answer_requests();
        world.move_released_role();
        assert_eq!(first_key(&world, US).key.state, KeyState::Updating);

        world.replace(US);
        world.learn(world.plans.decisions[0].clone());
        world.settle_links(&links).unwrap();
        assert_eq!(world.primaries(other), [EU]);
        world.pair(US).unwrap();
        assert_eq!(world.groups[US].own_plan().unwrap().phase, Phase::Paired);
        world.fail_back(EU, US);
        world.settle_links(&links).unwrap();
        assert_eq!(world.primaries(other), [US]);
        world.finish().unwrap();
    }
}

#[test]
fn a_takeover_keeps_a_scheduled_deletion() {
    for mut world in clusters(2) {
        world.enable(US, EU, false);
        world.pair(US).unwrap();
        world.schedule_deletion(US, world.keys[0]);
        world.replace(US);
        world.finish().unwrap();
        assert_eq!(world.primaries(world.keys[0]), [EU]);
        assert_eq!(first_key(&world, US).key.state, KeyState::PendingDeletion);
        assert_eq!(losses(&world, US), []);
    }
}

#[test]
fn a_replica_that_rejoins_after_a_deletion_was_scheduled_counts_for_the_last_copy() {
    for mut world in clusters(2) {
        let key_id = world.keys[0];
        world.schedule_deletion(EU, key_id);
        world.let_days_pass(8);
        world.settle().unwrap();
        world.back_up(US);
        world.replicate(US, key_id, EU);
        world.settle().unwrap();
        wait(&mut world);
        world.restore(world.backups.len() - 1, 0);
        world.schedule_deletion(US, key_id);
        world.admit_and_settle(US).unwrap();
        assert_eq!(world.groups[US].key(key_id).unwrap().state, KeyState::PendingReplicaDeletion);

        wait(&mut world);
        world.restore(EU, 0);
        world.admit_and_settle(EU).unwrap();
        assert_last_copy_is_kept(&mut world, US);
    }
}

#[test]
fn a_restored_primary_remembers_a_lost_replica_after_the_others_are_deleted() {
    for mut world in clusters(3) {
        world.schedule_deletion(US, world.keys[0]);
        world.back_up(US);
        for backup in [EU, world.backups.len() - 1] {
            world.restore(backup, 0);
            world.admit_and_settle(AP).unwrap();
        }
        world.schedule_deletion(AP, world.keys[0]);
        assert_last_copy_is_kept(&mut world, US);
    }
}

/// Returns Regions without records that share one key. Backup 3 is from us-east-1, and has the key.
fn old_cluster(create: fn(&mut World, usize)) -> World {
    let mut world = World::unconfigured(Kind::Careless, 3, false);
    world.formats.fill(OWNERSHIP_FORMAT - 1);
    world.start();
    create(&mut world, US);
    world.replicate(US, world.keys[0], AP);
    world.settle().unwrap();
    world.back_up(US);
    world
}

fn upgrade_and_restore(world: &mut World) {
    world.settle().unwrap();
    world.all().for_each(|at| world.upgrade(at));
    world.settle().unwrap();
    world.restore(3, 0);
}

#[test]
fn an_old_backup_waits_for_the_key_material_of_a_copy_with_the_same_rank() {
    let mut world = old_cluster(World::create_key);
    let period = change_period(&mut world, US);
    world.rotate(US, world.keys[0]);
    upgrade_and_restore(&mut world);
    world.admit_everywhere();
    for from in [EU, AP] {
        world.exchange(from, US, u64::MAX).unwrap();
    }
    world.finish().unwrap();
    assert_eq!(first_key(&world, AP).period, period);
}

#[test]
fn an_old_backup_accepts_no_import_before_its_admission() {
    let mut world = old_cluster(World::create_imported_key);
    upgrade_and_restore(&mut world);
    world.import_new(US, world.keys[0]);
    assert_eq!(first_key(&world, US).pending, None);
}

#[test]
fn undoing_a_rotation_does_not_enable_a_disabled_replica() {
    let mut world = World::of(Kind::Careless, 3, false);
    world.create_imported_key(US);
    let key_id = world.keys[0];
    world.import_new(US, key_id);
    for at in [EU, AP] {
        world.replicate(US, key_id, at);
        world.settle().unwrap();
        world.import_missing(at, key_id);
    }
    world.settle().unwrap();
    let material_id = first_key(&world, AP).pending;
    assert!(world.commit(AP, Op::DisableKey(key_id)));
    assert!(world.commit(AP, Op::DeleteImportedMaterial { key_id, material_id }));
    world.rotate(US, key_id);
    world.exchange(US, AP, u64::MAX).unwrap();
    assert_eq!(first_key(&world, AP).key.state, KeyState::PendingImport);
    world.promote_keys(EU, &[key_id], &[]);
    world.finish().unwrap();
    assert_eq!(first_key(&world, AP).key.state, KeyState::Disabled);
}

#[test]
fn a_region_whose_clock_is_far_ahead_is_not_promoted() {
    for mut world in clusters(3) {
        let key_id = world.keys[0];
        world.set_clocks(EU, NODES, Fault::Ahead(Duration::from_hours(1)));
        for is_right in [false, true] {
            world.promote_keys(EU, &[key_id], &[AP]);
            assert_eq!(world.primaries(key_id).contains(&EU), is_right);
            assert_eq!(world.promote_home(EU, &[AP]), is_right);
            world.correct_clocks(EU);
        }
    }
}

#[test]
fn a_restored_primary_takes_the_period_from_a_replica_that_is_being_created() {
    let mut world = World::of(Kind::Careless, 2, false);
    world.create_key(US);
    world.back_up(US);
    let period = change_period(&mut world, US);
    world.replicate(US, world.keys[0], EU);
    world.exchange(US, EU, 1).unwrap();
    assert_eq!(first_key(&world, EU).key.state, KeyState::Creating);
    world.restore(2, 0);
    world.finish().unwrap();
    assert_eq!(first_key(&world, US).period, period);
}

/// Returns old Regions in which us-east-1 has rotated to a second import, and that version.
/// ap-southeast-1 has the version too, but hasn't heard of the rotation.
fn old_rotation_to_import() -> (World, KeyMaterialId) {
    let mut world = old_cluster(World::create_imported_key);
    let key_id = world.keys[0];
    world.import_new(US, key_id);
    world.settle().unwrap();
    world.import_missing(AP, key_id);
    world.settle().unwrap();
    let version = first_key(&world, US).pending.unwrap();
    world.rotate(US, key_id);
    assert_eq!(first_key(&world, US).encrypting(), Some(version));
    (world, version)
}

#[test]
fn an_import_that_has_encrypted_survives_a_promotion_during_the_upgrade() {
    for withdraws_before_switch in [false, true] {
        let (mut world, version) = old_rotation_to_import();
        let key_id = world.keys[0];
        world.upgrade(US);
        world.promote_keys(AP, &[key_id], &[]);
        if !withdraws_before_switch {
            world.settle().unwrap();
            world.all().for_each(|at| world.upgrade(at));
            world.settle().unwrap();
        }
        assert!(
            world.commit(AP, Op::DeleteImportedMaterial { key_id, material_id: Some(version) })
        );
        if withdraws_before_switch {
            world.commit(AP, Op::TrimOutbox { to: world.region(US), through: u64::MAX });
            world.settle().unwrap();
        }
        world.finish().unwrap();
        assert!(first_key(&world, US).materials.contains(&version));
        assert!(
            world.commit(US, Op::DeleteImportedMaterial { key_id, material_id: Some(version) })
        );
        assert_eq!(first_key(&world, US).key.state, KeyState::Enabled);
    }
}

#[test]
fn a_restored_primary_follows_a_successor_that_moves_on_while_key_material_is_fetched() {
    for mut world in clusters(2) {
        let key_id = world.keys[0];
        world.back_up(US);
        world.rotate(US, key_id);
        world.answer_requests();
        world.settle().unwrap();
        world.hand_over(US, key_id, EU);
        world.settle().unwrap();
        let period = change_period(&mut world, EU);
        world.restore(2, 0);
        world.admit_everywhere();
        world.hand_over(EU, key_id, US);
        world.exchange(EU, US, u64::MAX).unwrap();
        assert!(!world.set_period(US, key_id));
        world.finish().unwrap();
        assert_eq!(first_key(&world, US).period, period);
    }
}

#[test]
fn an_old_backup_of_a_replica_loses_the_tie_with_another_replica() {
    let mut world = old_cluster(World::create_key);
    world.replicate(US, world.keys[0], EU);
    world.settle().unwrap();
    world.back_up(EU);
    let period = change_period(&mut world, US);
    upgrade_and_restore(&mut world);
    for backup in [US, 4] {
        world.restore(backup, 0);
    }
    world.finish().unwrap();
    assert_eq!(first_key(&world, EU).period, period);
}

#[test]
fn a_primary_asks_again_for_the_answers_that_it_ignored_while_it_was_behind() {
    let mut world = World::of(Kind::Careless, 3, false);
    world.create_key(US);
    let key_id = world.keys[0];
    world.replicate(US, key_id, EU);
    world.back_up(US);
    world.replicate(US, key_id, AP);
    world.rotate(US, key_id);
    world.exchange(US, AP, u64::MAX).unwrap();
    world.restore(3, 0);
    world.admit_everywhere();
    world.exchange(AP, US, u64::MAX).unwrap();
    world.await_answers(US, &[EU]);
    assert!(world.groups[US].expects_newer_set(key_id));

    // No other key has the new version, so the user has to confirm the deletion.
    world.schedule_deletion(AP, key_id);
    world.let_days_pass(8);
    assert!(world.commit(AP, Op::CancelKeyDeletion(key_id)));
    world.schedule_deletion(AP, key_id);
    world.let_days_pass(8);
    world.finish().unwrap();
    assert!(first_key(&world, US).set().replicas.is_empty());
}

#[test]
fn a_key_whose_deletion_is_cancelled_waits_for_the_imports_of_its_new_copy() {
    let mut world = World::of(Kind::Careless, 3, false);
    world.create_imported_key(US);
    let key_id = world.keys[0];
    world.all().for_each(|to| world.replicate(US, key_id, to));
    world.settle().unwrap();
    world.back_up(US);
    world.restore(EU, 0);
    world.import_new(US, key_id);
    world.admit_and_settle(US).unwrap();
    world.import_missing(AP, key_id);
    world.settle().unwrap();
    world.rotate(US, key_id);
    world.settle().unwrap();
    world.restore(3, 0);
    world.schedule_deletion(US, key_id);
    world.finish().unwrap();
    assert!(world.commit(US, Op::CancelKeyDeletion(key_id)));
    assert_eq!(first_key(&world, US).key.state, KeyState::PendingImport);
}

#[test]
fn a_restored_primary_remembers_a_replica_that_a_newer_copy_lacks() {
    for mut world in clusters(3) {
        world.schedule_deletion(US, world.keys[0]);
        world.back_up(US);
        world.restore(EU, 0);
        world.admit_and_settle(AP).unwrap();
        world.restore(3, 0);
        world.admit(AP, US);
        world.exchange(AP, US, u64::MAX).unwrap();
        world.schedule_deletion(AP, world.keys[0]);
        assert_last_copy_is_kept(&mut world, US);
    }
}

#[test]
fn a_restored_primary_does_not_take_a_missing_reservation_for_a_deleted_replica() {
    let mut world = World::of(Kind::Careless, 2, false);
    world.create_key(US);
    world.replicate(US, world.keys[0], EU);
    world.schedule_deletion(US, world.keys[0]);
    world.recover(US, 0);
    assert_last_copy_is_kept(&mut world, US);
}

#[test]
fn two_old_backups_that_meet_first_do_not_outrank_a_running_region() {
    let mut world = World::unconfigured(Kind::Careless, 3, false);
    world.formats.fill(OWNERSHIP_FORMAT - 1);
    world.start();
    world.create_key(US);
    world.all().for_each(|to| world.replicate(US, world.keys[0], to));
    world.settle().unwrap();
    world.back_up(US);
    let period = change_period(&mut world, US);
    world.all().for_each(|at| world.upgrade(at));
    world.settle().unwrap();
    world.restore(3, 0);
    world.restore(EU, 0);
    world.admit_everywhere();
    world.await_answers(US, &[EU]);
    world.finish().unwrap();
    assert_eq!(first_key(&world, US).period, period);
}

#[test]
fn a_restore_gives_a_waiting_primary_the_longest_waiting_period() {
    for mut world in clusters(2) {
        let key_id = world.keys[0];
        world.schedule_deletion(US, key_id);
        world.back_up(US);
        assert!(world.commit(US, Op::CancelKeyDeletion(key_id)));
        world.schedule_deletion(EU, key_id);
        world.let_days_pass(8);
        world.restore(2, 0);
        world.finish().unwrap();
        world.let_days_pass(29);
        assert_eq!(first_key(&world, US).key.state, KeyState::PendingDeletion);
    }
}

/// Under the legacy rules, backs up `older`, makes a change, and backs up the other Region. Then
/// restores both after the upgrade.
fn restore_two_old_backups(older: usize, change: fn(&mut World, KeyId)) -> (World, KeyId) {
    let mut world = World::unconfigured(Kind::Careless, 2, false);
    world.formats.fill(OWNERSHIP_FORMAT - 1);
    world.start();
    world.create_key(US);
    let key_id = world.keys[0];
    world.replicate(US, key_id, EU);
    world.set_period(US, key_id);
    world.settle().unwrap();
    world.back_up(older);
    change(&mut world, key_id);
    world.settle().unwrap();
    world.back_up(1 - older);
    world.finish().unwrap();

    world.restore(2, 0);
    world.restore(3, 0);
    world.all().for_each(|at| world.admit(at, 1 - at));
    world.finish().unwrap();
    (world, key_id)
}

#[test]
fn the_newer_of_two_old_backups_wins_although_their_ranks_are_equal() {
    for older in [US, EU] {
        let (world, key_id) = restore_two_old_backups(older, |world, id| world.rotate(US, id));
        let kept = Rows::of(&world.groups[US], key_id).unwrap();
        assert_eq!(kept.key.current_material, Some(kept.rotations[0].0));
    }
}

#[test]
fn an_old_backup_never_turns_rotation_back_on_silently() {
    for older in [US, EU] {
        let (world, key_id) = restore_two_old_backups(older, |world, key_id| {
            assert!(world.commit(US, Op::DisableKeyRotation(key_id)));
        });
        let is_on = Rows::of(&world.groups[US], key_id).unwrap().period.is_some();
        let mut lost = world.groups.iter().flat_map(RegionState::lost_changes);
        assert_eq!(lost.any(|loss| loss.what == LostChangeKind::AutomaticRotation(None)), is_on);
    }
}

#[test]
fn the_only_import_of_a_set_stays_until_another_key_has_it() {
    let mut world = World::of(Kind::Careless, 2, false);
    world.create_imported_key(US);
    let key_id = world.keys[0];
    world.replicate(US, key_id, EU);
    world.settle().unwrap();
    world.import_missing(EU, key_id);
    let material_id = first_key(&world, US).key.current_material;
    assert!(world.commit(US, Op::DeleteImportedMaterial { key_id, material_id }));
    world.schedule_deletion(EU, key_id);
    world.let_days_pass(8);
    assert!(matches!(world.groups[EU].deletion_delay(key_id), Some(Delay::LastCopy(_))));

    world.import_missing(US, key_id);
    world.let_days_pass(1);
    assert_eq!(world.holders(key_id).collect::<Vec<_>>(), [US]);
    world.finish().unwrap();
}
