//! Replicas that were still receiving their key material when their primary was restored.

use meridian_model::KeyId;

use crate::fault_model::Tier;
use crate::key_rows::Rows;
use crate::world::{Kind, World};

const US: usize = 0;
const EU: usize = 1;
const AP: usize = 2;

/// Returns Regions in which us-east-1 has a key, with replicas in `replicas`. The newest backup
/// lacks the last two of its three versions.
fn rotated_after_backup(replicas: &[usize]) -> (World, KeyId) {
    let mut world = World::of(Kind::Runbook, 3, false);
    world.create_key(US);
    let key_id = world.keys[0];
    for to in replicas {
        world.replicate(US, key_id, *to);
    }
    world.settle().unwrap();
    world.back_up(US);
    for _ in 0..2 {
        world.rotate(US, key_id);
        world.settle().unwrap();
    }
    (world, key_id)
}

fn rows(world: &World, at: usize) -> Rows {
    Rows::of(&world.groups[at], world.keys[0]).unwrap()
}

/// Starts a replica in eu-west-1, and restores its primary once `versions` have arrived there.
fn interrupt_replica(world: &mut World, key_id: KeyId, versions: u64) {
    world.replicate(US, key_id, EU);
    world.exchange(US, EU, 1 + versions).unwrap();
    assert!(!rows(world, EU).is_complete());
    world.restore(world.backups.len() - 1, 0);
}

fn finish_with_versions(world: &mut World, versions: usize) {
    world.finish().unwrap();
    assert_eq!(world.fault_model.tier(), Tier::Covered);
    for at in [US, EU] {
        assert_eq!(rows(world, at).materials.len(), versions);
        assert!(rows(world, at).is_usable());
    }
}

#[test]
fn a_restored_primary_calls_no_ciphertext_invalid_whose_version_only_such_a_replica_has() {
    let (mut world, key_id) = rotated_after_backup(&[]);
    interrupt_replica(&mut world, key_id, 2);
    finish_with_versions(&mut world, 2);
}

#[test]
fn a_replica_is_not_enabled_with_the_outdated_versions_of_its_restored_primary() {
    let (mut world, key_id) = rotated_after_backup(&[AP]);
    interrupt_replica(&mut world, key_id, 1);
    world.admit(EU, US);
    world.settle().unwrap();
    assert!(!rows(&world, EU).is_usable());
    finish_with_versions(&mut world, 3);
}

#[test]
fn a_replica_gives_up_lost_versions_although_the_backup_lists_an_earlier_replica_there() {
    let (mut world, key_id) = rotated_after_backup(&[EU]);
    world.schedule_deletion(EU, key_id);
    world.let_days_pass(8);
    world.settle().unwrap();
    interrupt_replica(&mut world, key_id, 1);
    finish_with_versions(&mut world, 1);
}

#[test]
fn a_replica_gives_up_lost_versions_although_its_primary_has_forgotten_its_promotion() {
    let (mut world, key_id) = rotated_after_backup(&[AP]);
    world.back_up(AP);
    let before_promotion = world.backups.len() - 1;
    world.restore(US, 0);
    world.admit_and_settle(US).unwrap();
    assert_eq!(world.primaries(key_id), [AP]);

    world.rotate(AP, key_id);
    world.replicate(AP, key_id, US);
    world.settle_links(&[(AP, EU), (EU, AP)]).unwrap();
    while world.groups[US].key(key_id).is_none() {
        world.exchange(AP, US, 1).unwrap();
    }
    world.restore(before_promotion, 0);
    world.finish().unwrap();
    assert_eq!(rows(&world, US).materials, rows(&world, AP).materials);
    assert!(rows(&world, US).is_usable());
}
