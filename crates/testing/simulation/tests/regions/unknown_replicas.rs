//! Replicas that a replaced primary has created, and that its successor doesn't know.

use meridian_model::{KeyId, KeyState};
use meridian_state::operator::advice::{Advice, UnknownReplicas};
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::{Op, ReplicaStatus};

use crate::fault_model::Tier;
use crate::key_rows::Rows;
use crate::world::{Kind, World};

const US: usize = 0;
const EU: usize = 1;
const AP: usize = 2;

/// Returns Regions in which us-east-1 shares a key with its standby. The replica in ap-southeast-1
/// has been deleted, so that its key material no longer proves anything.
fn cluster() -> (World, KeyId) {
    let mut world = World::of(Kind::CarefulWithPlans, 3, false);
    world.create_key(US);
    let key_id = world.keys[0];
    world.all().for_each(|to| world.replicate(US, key_id, to));
    world.settle().unwrap();
    world.schedule_deletion(AP, key_id);
    world.let_days_pass(8);
    world.settle().unwrap();
    world.enable(US, EU, false);
    world.pair(US).unwrap();
    world.settle().unwrap();
    (world, key_id)
}

fn rows(world: &World, at: usize) -> Rows {
    Rows::of(&world.groups[at], world.keys[0]).unwrap()
}

fn finish_covered(world: &mut World) {
    world.finish().unwrap();
    assert_eq!(world.fault_model.tier(), Tier::Covered);
}

/// Seeds 13124590 and 14577890 of an earlier workload found this. It takes only a takeover.
#[test]
fn a_replaced_primary_is_not_deleted_before_its_successor_knows_all_replicas() {
    let (mut world, key_id) = cluster();
    world.replace(US);
    world.replicate(US, key_id, AP);
    world.await_answers(US, &[AP]);
    world.cuts.extend([(US, AP), (AP, US)]);
    for at in [US, EU] {
        world.schedule_deletion(at, key_id);
    }
    for _ in 0..2 {
        world.settle().unwrap();
        world.let_days_pass(8);
    }
    assert_eq!(rows(&world, EU).key.state, KeyState::PendingReplicaDeletion);

    finish_covered(&mut world);
    world.let_days_pass(1);
    world.settle().unwrap();
    let primary = rows(&world, EU);
    assert_eq!(primary.set().replicas, [(world.region(AP), ReplicaStatus::Created)].into());
    assert_eq!(primary.key.state, KeyState::PendingReplicaDeletion);
}

#[test]
fn a_rotation_waits_for_a_replica_whose_creation_is_still_on_its_way() {
    let (mut world, key_id) = cluster();
    world.replace(US);
    world.replicate(US, key_id, AP);
    world.cuts.insert((US, AP));
    world.rotate(EU, key_id);
    world.settle().unwrap();
    let version = rows(&world, EU).pending;
    assert!(version.is_some());

    finish_covered(&mut world);
    assert_eq!(rows(&world, AP).encrypting(), version);
}

#[test]
fn a_replaced_primary_is_not_deleted_while_its_request_for_a_replica_is_on_its_way() {
    let (mut world, key_id) = cluster();
    world.replicate(US, key_id, AP);
    world.await_answers(US, &[EU]);
    world.replace(US);
    world.await_answers(US, &[EU]);
    world.schedule_deletion(US, key_id);
    world.let_days_pass(8);
    assert!(world.groups[US].key(key_id).is_some());

    finish_covered(&mut world);
    world.let_days_pass(1);
    assert!(world.groups[US].key(key_id).is_none());
    assert!(rows(&world, AP).is_usable());
}

/// Returns Regions in which only a restore of us-east-1 has forgotten the replica.
fn forgotten_replica() -> (World, KeyId) {
    let (mut world, key_id) = cluster();
    world.kind = Kind::RunbookWithPlans;
    world.back_up(US);
    world.replicate(US, key_id, AP);
    world.await_answers(US, &[AP]);
    world.promote_keys(EU, &[key_id], &[]);
    world.restore(world.backups.len() - 1, 0);
    (world, key_id)
}

#[test]
fn a_rotation_after_a_promotion_waits_for_every_region() {
    let (mut world, key_id) = forgotten_replica();
    world.admit(EU, US);
    world.rotate(EU, key_id);
    world.await_answers(EU, &[US]);
    let version = rows(&world, EU).pending;
    assert!(version.is_some());

    finish_covered(&mut world);
    assert_eq!(rows(&world, AP).encrypting(), version);
}

#[test]
fn a_rotation_waits_for_a_reserved_replica_that_has_not_been_created_yet() {
    for is_confirmed_first in [false, true] {
        let (mut world, key_id) = cluster();
        world.replicate(US, key_id, AP);
        world.await_answers(US, &[EU]);
        world.replace(US);
        world.cuts.insert((US, AP));
        world.rotate(EU, key_id);
        world.await_answers(EU, &[if is_confirmed_first { US } else { AP }]);
        world.settle().unwrap();
        let version = rows(&world, EU).pending;
        assert!(version.is_some());

        finish_covered(&mut world);
        assert_eq!(rows(&world, AP).encrypting(), version);
    }
}

#[test]
fn the_status_leads_a_replica_without_proof_back_to_a_primary_that_is_pending_deletion() {
    let mut world = World::of(Kind::Runbook, 3, false);
    world.create_imported_key(US);
    let key_id = world.keys[0];
    world.replicate(US, key_id, EU);
    world.settle().unwrap();
    world.replicate(US, key_id, AP);
    world.await_answers(US, &[AP]);
    world.promote_keys(EU, &[key_id], &[]);
    world.await_answers(EU, &[AP]);
    world.restore(US, 0);
    world.import_missing(EU, key_id);
    world.schedule_deletion(EU, key_id);
    world.admit_and_settle(EU).unwrap();
    let advice = Advice::of(&world.groups[AP]).unknown_replicas;
    assert!(matches!(advice, Some(UnknownReplicas::Unserved(_))));

    finish_covered(&mut world);
    assert!(rows(&world, EU).set().replicas.contains_key(&world.region(AP)));
}

#[test]
fn a_rotation_waits_for_such_a_replica_after_its_primary_was_recovered() {
    let (mut world, key_id) = cluster();
    world.kind = Kind::RunbookWithPlans;
    world.replace(US);
    world.replicate(US, key_id, AP);
    world.rotate(EU, key_id);
    world.await_answers(EU, &[AP]);
    world.recover(EU, 0);
    world.cuts.insert((US, AP));
    world.admit(US, EU);
    world.admit(AP, EU);
    world.settle().unwrap();
    let version = rows(&world, EU).pending;
    assert!(version.is_some());

    finish_covered(&mut world);
    assert_eq!(rows(&world, AP).encrypting(), version);
}

#[test]
fn a_rotation_does_not_wait_for_a_deleted_key_that_only_a_replica_still_expects() {
    let mut world = World::of(Kind::Runbook, 3, true);
    world.create_key(US);
    let key_id = world.keys[0];
    world.replicate(US, key_id, EU);
    world.settle().unwrap();
    world.replicate(US, key_id, AP);
    world.await_answers(US, &[AP]);
    world.commit(AP, Op::AskForKeySets(vec![key_id]));
    world.await_answers(AP, &[EU]);
    world.schedule_deletion(AP, key_id);
    world.let_days_pass(8);
    world.await_answers(US, &[AP]);
    world.trim(US, EU);
    world.rotate(US, key_id);

    finish_covered(&mut world);
    assert_eq!(rows(&world, EU).rotations.len(), 1);
}

#[test]
fn the_status_leads_out_of_a_replica_whose_former_primary_the_old_release_has_destroyed() {
    let mut world = World::unconfigured(Kind::CarefulWithPlans, 3, true);
    world.formats.fill(OWNERSHIP_FORMAT);
    world.start();
    world.create_key(US);
    let key_id = world.keys[0];
    world.replicate(US, key_id, EU);
    world.settle().unwrap();
    world.enable(US, EU, false);
    world.pair(US).unwrap();
    world.settle().unwrap();
    world.cuts.insert((US, AP));
    world.replicate(US, key_id, AP);
    world.await_answers(US, &[EU]);
    world.replace(US);
    world.settle().unwrap();
    world.schedule_deletion(US, key_id);
    world.let_days_pass(8);
    world.all().for_each(|at| world.upgrade(at));
    world.settle().unwrap();
    world.cuts.clear();
    world.exchange(US, AP, 64).unwrap();
    world.replicate(EU, key_id, US);
    world.await_answers(EU, &[US]);

    finish_covered(&mut world);
    assert_eq!(world.primaries(key_id), [EU]);
}
