//! Single sequences in which the members of a key set must find each other without an operator.

use meridian_model::time::days;
use meridian_model::{KeyId, KeyState, OriginType};
use meridian_state::records::command::{ImportKind, ImportMaterial};
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::{IdentityChange, Op};

use crate::imports::import_of;
use crate::key_rows::Rows;
use crate::world::{Kind, World};

const US: usize = 0;
const EU: usize = 1;
const AP: usize = 2;

/// Returns three Regions, and a key that us-east-1 shares with eu-west-1.
fn cluster(create: fn(&mut World, usize)) -> (World, KeyId) {
    let mut world = World::of(Kind::Runbook, 3, false);
    create(&mut world, US);
    let key_id = world.keys[0];
    world.replicate(US, key_id, EU);
    world.settle().unwrap();
    (world, key_id)
}

/// Promotes eu-west-1 before it has heard of a replica in ap-southeast-1.
fn miss_replica(world: &mut World, key_id: KeyId) {
    world.replicate(US, key_id, AP);
    world.await_answers(US, &[AP]);
    world.promote_keys(EU, &[key_id], &[]);
}

fn configure_without_ap(world: &mut World, at: usize) {
    let regions = [world.region(US), world.region(EU)].into();
    let change = IdentityChange::SetRegions { home: world.region(US), regions };
    world.commit(at, Op::Identity(Box::new(change)));
}

fn rows(world: &World, at: usize) -> Rows {
    Rows::of(&world.groups[at], world.keys[0]).unwrap()
}

#[test]
fn a_former_primary_introduces_a_replica_that_has_no_key_material() {
    let (mut world, key_id) = cluster(World::create_imported_key);
    miss_replica(&mut world, key_id);
    world.settle().unwrap();
    assert_eq!(world.check_set(key_id), Ok(()));
}

#[test]
fn a_replica_that_only_the_lost_primary_knew_proves_that_it_has_the_key() {
    let (mut world, key_id) = cluster(World::create_key);
    miss_replica(&mut world, key_id);
    world.await_answers(EU, &[AP]);
    assert!(rows(&world, EU).set().replicas.contains_key(&world.region(AP)));
}

#[test]
fn a_primary_takes_a_hand_over_back_from_a_deleted_replica() {
    let (mut world, key_id) = cluster(World::create_key);
    world.schedule_deletion(EU, key_id);
    world.let_days_pass(8);
    world.hand_over(US, key_id, EU);
    assert_eq!(rows(&world, US).key.state, KeyState::Updating);
    world.settle().unwrap();
    assert_eq!(world.check_set(key_id), Ok(()));
}

#[test]
fn a_new_primary_collects_the_rotations_of_the_former_one() {
    let (mut world, key_id) = cluster(World::create_key);
    world.back_up(EU);
    world.rotate(US, key_id);
    world.settle().unwrap();
    world.restore(3, 0);
    world.recover(US, 0);
    world.recover(AP, 0);
    world.promote_keys(EU, &[key_id], &[]);
    world.finish().unwrap();
    assert_eq!((world.primaries(key_id), rows(&world, EU).rotations.len()), (vec![EU], 1));
}

#[test]
fn a_replica_that_lacks_key_material_does_not_hold_up_a_restored_primary() {
    let (mut world, key_id) = cluster(World::create_key);
    world.back_up(US);
    world.rotate(US, key_id);
    world.replicate(US, key_id, AP);
    world.exchange(US, AP, 1).unwrap();
    world.restore(3, 0);
    world.finish().unwrap();
    assert_eq!(rows(&world, US).on_demand, 0);
    assert_eq!(rows(&world, AP).key.state, KeyState::Enabled);
}

#[test]
fn a_promotion_keeps_the_replica_in_a_region_that_is_not_configured_yet() {
    let mut world = World::of(Kind::Careless, 3, false);
    world.create_key(US);
    let key_id = world.keys[0];
    world.all().for_each(|to| world.replicate(US, key_id, to));
    world.settle().unwrap();
    configure_without_ap(&mut world, EU);
    world.promote_keys(EU, &[key_id], &[]);
    world.rotate(EU, key_id);
    world.await_answers(EU, &[US]);
    assert!(world.groups[EU].pending_version(key_id).is_some());
    assert_eq!(world.groups[EU].removed_replica(), Some(&world.region(AP)));
    world.finish().unwrap();
}

#[test]
fn the_status_shows_a_reserved_replica_outside_the_cluster() {
    let (mut world, key_id) = cluster(World::create_key);
    world.replicate(US, key_id, AP);
    assert_eq!(world.groups[US].removed_replica(), None);
    configure_without_ap(&mut world, US);
    assert_eq!(world.groups[US].removed_replica(), Some(&world.region(AP)));
}

#[test]
fn a_rotation_survives_if_one_region_has_its_record_and_another_its_key_material() {
    let (mut world, key_id) = cluster(World::create_key);
    world.rotate(US, key_id);
    let version = rows(&world, US).pending;
    world.replicate(US, key_id, AP);
    world.exchange(US, EU, 1).unwrap();
    world.exchange(US, AP, 1).unwrap();
    world.restore(0, 0);
    world.finish().unwrap();
    assert_eq!(rows(&world, EU).key.current_material, version);
}

#[test]
fn an_overruled_hand_over_leaves_the_key_enabled_if_only_an_undone_import_has_expired() {
    let (mut world, key_id) = cluster(World::create_imported_key);
    let import = import_of(key_id, world.new_material());
    let valid_to = Some(world.now.plus(days(2)));
    let import = ImportMaterial { kind: Some(ImportKind::New), valid_to, ..import };
    assert!(world.commit(US, Op::ImportMaterial(import)));
    world.settle().unwrap();
    world.import_missing(EU, key_id);
    world.settle().unwrap();
    world.rotate(US, key_id);
    world.hand_over(US, key_id, EU);
    world.promote_keys(EU, &[key_id], &[]);
    world.let_days_pass(3);
    assert_eq!(rows(&world, US).key.state, KeyState::Updating);
    world.settle().unwrap();
    assert_eq!(rows(&world, US).key.state, KeyState::Enabled);
}

#[test]
fn a_promotion_drops_the_former_primary_only_if_its_region_was_removed() {
    for is_removed in [false, true] {
        let (mut world, key_id) = cluster(World::create_key);
        world.replicate(US, key_id, AP);
        world.settle().unwrap();
        world.hand_over(US, key_id, AP);
        world.settle().unwrap();
        configure_without_ap(&mut world, EU);
        if is_removed {
            assert!(world.commit(EU, Op::RemoveRegion { region: world.region(AP) }));
        }
        assert!(world.promote_key(EU, key_id));
        assert_eq!(world.groups[EU].removed_replica().is_none(), is_removed);
    }
}

#[test]
fn a_promotion_drops_a_removed_replica_unless_its_region_has_returned() {
    for has_returned in [false, true] {
        let (mut world, key_id) = cluster(World::create_key);
        world.replicate(US, key_id, AP);
        world.settle().unwrap();
        assert!(world.commit(EU, Op::RemoveRegion { region: world.region(AP) }));
        if has_returned {
            world.configure(EU);
            configure_without_ap(&mut world, EU);
        }
        assert!(world.promote_key(EU, key_id));
        assert_eq!(world.groups[EU].removed_replica().is_some(), has_returned);
    }
}

#[test]
fn the_switch_tells_a_restored_replica_about_a_first_import_that_it_missed() {
    let mut world = World::unconfigured(Kind::Careless, 2, false);
    world.formats.fill(OWNERSHIP_FORMAT - 1);
    world.start();
    let key_id = world.create_key_from(US, OriginType::External).unwrap();
    world.imported.insert(key_id);
    world.back_up(US);
    world.import_new(US, key_id);
    world.replicate(US, key_id, EU);
    world.import_new(US, key_id);
    world.settle().unwrap();
    world.import_missing(EU, key_id);
    world.settle().unwrap();
    world.rotate(US, key_id);
    world.settle().unwrap();
    world.restore(2, 0);
    world.admit_and_settle(EU).unwrap();
    world.import_missing(US, key_id);
    world.settle().unwrap();
    assert_eq!(world.primaries(key_id), [EU]);
    assert_eq!(rows(&world, US).key.state, KeyState::Enabled);

    world.finish().unwrap();
    assert_eq!(rows(&world, US).key.state, KeyState::PendingImport);
    world.import_missing(US, key_id);
    assert_eq!(rows(&world, US).materials, rows(&world, EU).materials);
}

#[test]
fn a_restored_primary_asks_again_when_the_region_with_the_newest_copy_is_restored() {
    let (mut world, key_id) = cluster(World::create_key);
    world.replicate(US, key_id, AP);
    world.settle().unwrap();
    world.back_up(US);
    world.rotate(US, key_id);
    world.answer_requests();
    let version = rows(&world, US).pending;
    world.await_answers(US, &[AP]);
    world.restore(3, 0);
    world.admit_everywhere();
    // The primary hears of the rotation, but only eu-west-1 gets its key material.
    world.settle_links(&[(EU, US), (AP, US)]).unwrap();
    world.await_answers(EU, &[AP]);

    world.restore(AP, 0);
    world.admit(US, AP);
    world.await_answers(US, &[AP]);
    assert!(!world.set_period(US, key_id));
    world.finish().unwrap();
    assert_eq!(rows(&world, US).key.current_material, version);
}

#[test]
fn old_nodes_cannot_say_that_a_replica_in_their_successor_was_deleted() {
    let (mut world, key_id) = cluster(World::create_key);
    let old_nodes = world.save(AP);
    world.restore(AP, 0);
    world.admit(US, AP);
    world.replicate(US, key_id, AP);
    world.settle().unwrap();
    world.replace_disks(old_nodes, "runs on the old nodes");
    world.promote_keys(EU, &[key_id], &[]);
    world.schedule_deletion(EU, key_id);
    world.await_answers(EU, &[AP]);
    world.schedule_deletion(US, key_id);
    for _ in 0..3 {
        world.settle_links(&[(US, EU), (EU, US), (EU, AP), (AP, EU)]).unwrap();
        world.let_days_pass(8);
    }
    assert!(world.holders(key_id).next().is_some());
}

#[test]
fn a_restored_replica_must_confirm_an_imported_version_again() {
    for backup_has_version in [false, true] {
        let (mut world, key_id) = cluster(World::create_imported_key);
        world.import_missing(EU, key_id);
        world.back_up(EU);
        world.import_new(US, key_id);
        world.settle().unwrap();
        world.import_missing(EU, key_id);
        world.settle().unwrap();
        if backup_has_version {
            world.back_up(EU);
        }
        world.restore(world.backups.len() - 1, 0);
        world.admit_and_settle(US).unwrap();

        world.rotate(US, key_id);
        world.check_step().unwrap();
        assert_eq!(world.groups[US].pending_version(key_id).is_none(), backup_has_version);
        world.import_missing(EU, key_id);
        world.settle().unwrap();
        world.rotate(US, key_id);
        assert_eq!(world.groups[US].pending_version(key_id), None);
        world.finish().unwrap();
    }
}
