//! Rotation of multi-Region keys and changes of the primary, with delayed messages.

use meridian_model::{ErrorCode, KeyState, MultiRegionKeyType, RotationType};
use meridian_state::Op;
use meridian_state::records::messages::Message;

use crate::world::{EU, SOUTH, US, World, primary_change};

#[test]
fn new_material_encrypts_nowhere_before_every_region_has_it() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.on_demand(US).expect("started");
    world.cut(SOUTH);
    world.settle();
    assert_eq!(world.currents(), [1, 1, 1], "a Region that is down delays the rotation");
    assert_eq!(world.versions(), [2, 2, 1]);
    let shared =
        world.state(EU).rotation(world.key_id).expect("shared").pending.clone().expect("pending");
    assert_eq!(shared.started.expect("started").kind, RotationType::OnDemand);
    assert_eq!(world.on_demand(US).expect_err("one at a time").code, ErrorCode::Conflict);
    world.heal();
    world.settle();
    assert_eq!(world.currents(), [2, 2, 2]);
    world.assert_converged();
}

#[test]
fn a_replica_shows_the_schedule_and_cannot_change_it() {
    let mut world = World::with_set(&[US, EU]);
    let key_id = world.key_id;
    world.run(US, Op::EnableKeyRotation { key_id, period_days: 90 }).expect("enabled");
    world.settle();
    world.assert_converged();
    assert_eq!(
        world.state(EU).rotation(key_id).expect("shared").automatic.expect("on").period_days,
        90
    );
    assert_eq!(world.state(EU).next_due(), None, "only the primary rotates");
    for op in [Op::EnableKeyRotation { key_id, period_days: 90 }, Op::DisableKeyRotation(key_id)] {
        assert_eq!(world.run(EU, op).expect_err("a replica").code, ErrorCode::UnsupportedOperation);
    }
    assert_eq!(world.on_demand(EU).expect_err("a replica").code, ErrorCode::UnsupportedOperation);
    world.pass_days(90);
    assert_eq!(world.versions(), [2, 2]);
    world.run(US, Op::DisableKeyRotation(key_id)).expect("disabled");
    world.settle();
    assert_eq!(world.state(EU).rotation(key_id).expect("shared").automatic, None);
    world.assert_converged();
}

#[test]
fn a_replica_that_joins_during_a_rotation_is_waited_for_and_one_that_joins_later_knows_the_history()
{
    let mut world = World::with_set(&[US, EU]);
    world.cut(EU);
    world.on_demand(US).expect("started");
    world.replicate(US, SOUTH).expect("reserved");
    world.settle();
    assert_eq!(world.key(SOUTH).state, KeyState::Enabled);
    assert_eq!((world.current(US), world.current(SOUTH)), (1, 1));
    world.heal();
    world.settle();
    assert_eq!(world.currents(), [2, 2, 2]);
    world.assert_converged();
}

#[test]
fn a_region_that_leaves_is_not_waited_for() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world
        .run(SOUTH, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("scheduled");
    world.hold(US, SOUTH);
    world.on_demand(US).expect("started");
    world.settle();
    assert_eq!(world.current(US), 1, "the deletion of the replica can still be cancelled");
    world.pass_days(7);
    assert_eq!((world.current(US), world.current(EU)), (2, 2));
    world.heal();
    world.settle();
    world.assert_converged();
}

#[test]
fn the_old_primary_is_a_replica_from_the_moment_it_hands_over() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    world.change_primary(US, EU).expect("committed");
    assert_eq!(
        world.primaries(),
        [] as [&str; 0],
        "there is no primary until the other Region has applied it"
    );
    assert_eq!(world.key(US).state, KeyState::Updating);
    for op in [
        Op::DisableKey(key_id),
        Op::EnableKey(key_id),
        Op::ScheduleKeyDeletion { key_id, window_days: 7 },
    ] {
        let refusal = world.run(US, op).expect_err("updating");
        assert!(
            refusal.code == ErrorCode::KmsInvalidState
                && refusal.message.ends_with(" is updating."),
            "{refusal}"
        );
    }
    assert!(world.replicate(US, "sa-east-1").is_err());
    assert!(world.on_demand(US).is_err());
    world.change_primary(US, EU).expect("repeating it changes nothing");
    assert_eq!(
        world.change_primary(US, SOUTH).expect_err("to another Region").code,
        ErrorCode::KmsInvalidState
    );
    world.settle();
    assert_eq!(world.primaries(), [EU]);
    world.assert_converged();
    assert!([US, EU, SOUTH].iter().all(|region| world.key(region).state == KeyState::Enabled));
    let us = US.parse().expect("valid");
    assert_eq!(
        world.key(US).multi_region.as_ref().expect("a set").role(&us),
        MultiRegionKeyType::Replica
    );
    assert_eq!(
        world.change_primary(US, SOUTH).expect_err("a replica now").code,
        ErrorCode::UnsupportedOperation
    );
    // The new primary can rotate and replicate the key.
    world.on_demand(EU).expect("rotates");
    world.replicate(EU, "sa-east-1").expect("replicates");
    world.settle();
    assert_eq!(world.versions(), [2, 2, 2, 2]);
    world.change_primary(EU, US).expect("and back");
    world.settle();
    assert_eq!(world.primaries(), [US]);
    world.assert_converged();
}

/// Found by the protocol model.
#[test]
fn a_version_that_a_former_primary_had_promised_is_confirmed_to_the_new_one() {
    let mut world = World::with_old_set(15, &[US, EU]);
    world.on_demand(US).expect("started");
    world.replicate(US, SOUTH).expect("reserved");
    for (from, to) in [(US, EU), (US, EU), (EU, US), (US, SOUTH), (SOUTH, US)] {
        world.deliver_from(from, to);
    }
    world.change_primary(US, EU).expect("EU holds the new version");
    for (from, to) in [(US, EU), (US, EU), (EU, SOUTH), (EU, SOUTH)] {
        // SOUTH knows the new primary and the pending version before it has the material.
        world.deliver_from(from, to);
    }
    assert_eq!(world.primaries(), [EU]);
    while world.state(US).outbox_for(&SOUTH.parse().expect("valid")).next().is_some() {
        world.deliver_from(US, SOUTH);
    }
    assert_eq!(world.currents(), [1, 1, 1]);
    world.settle();
    assert_eq!(world.currents(), [2, 2, 2]);
    world.assert_converged();
}

#[test]
fn what_cannot_become_the_primary() {
    let mut world = World::with_set(&[US, EU]);
    for (to, code) in [(US, ErrorCode::UnsupportedOperation), (SOUTH, ErrorCode::NotFound)] {
        assert_eq!(world.change_primary(US, to).expect_err("impossible").code, code, "{to}");
    }
    world.cut(SOUTH);
    world.replicate(US, SOUTH).expect("reserved");
    for to in [EU, SOUTH] {
        assert_eq!(
            world.change_primary(US, to).expect_err("reserved").code,
            ErrorCode::KmsInvalidState,
            "{to}"
        );
    }
    world.heal();
    world.settle();
    world.run(US, Op::DisableKey(world.key_id)).expect("disabled");
    assert_eq!(world.change_primary(US, EU).expect_err("disabled").code, ErrorCode::Disabled);
    assert_eq!(world.primaries(), [US]);
}

#[test]
fn a_hand_over_that_comes_too_late_is_refused_and_the_old_primary_goes_on() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.change_primary(US, EU).expect("committed");
    world.run(EU, Op::DisableKey(world.key_id)).expect("disabled before the offer arrives");
    world.settle();
    assert_eq!(world.primaries(), [US]);
    assert_eq!(
        world.key(US).multi_region.as_ref().expect("a set").epoch,
        3,
        "the refused epoch is not reused"
    );
    world.assert_converged();
    world.on_demand(US).expect("rotates");
    world.settle();
    assert_eq!(world.currents(), [2, 2, 2]);
}

#[test]
fn a_deletion_told_to_the_former_primary_is_not_lost() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.hold(SOUTH, US);
    world
        .run(SOUTH, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("scheduled");
    world.pass_days(7);
    assert!(world.find(SOUTH).is_none(), "deleted, and reported only to the former primary");
    world.change_primary(US, EU).expect("committed");
    world.settle();
    world.heal();
    world.settle();
    assert_eq!(world.primaries(), [EU]);
    world.assert_converged();
    assert_eq!(world.key(EU).multi_region.as_ref().expect("a set").replicas.len(), 1);
    world.replicate(EU, SOUTH).expect("the former replica was deleted");
    world.settle();
    assert_eq!(world.key(SOUTH).state, KeyState::Enabled);
    world.assert_converged();
}

#[test]
fn a_deletion_that_is_told_late_does_not_remove_the_replica_that_came_after_it() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.hold(SOUTH, US);
    world
        .run(SOUTH, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("scheduled");
    world.pass_days(7);
    world.change_primary(US, EU).expect("committed");
    world.settle();
    world.replicate(EU, SOUTH).expect("created again");
    world.settle();
    world.change_primary(EU, US).expect("and back");
    world.settle();
    world.heal();
    world.settle();
    assert_eq!(world.primaries(), [US]);
    assert_eq!(world.key(SOUTH).state, KeyState::Enabled);
    world.assert_converged();
}

#[test]
fn a_deleted_target_refuses_and_leaves_the_set() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.hold(US, EU);
    world.change_primary(US, EU).expect("committed");
    world
        .run(EU, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("scheduled");
    world.pass_days(7);
    assert!(world.find(EU).is_none());
    world.heal();
    world.settle();
    assert_eq!(world.primaries(), [US]);
    world.assert_converged();
    assert!(
        world
            .key(US)
            .multi_region
            .as_ref()
            .expect("a set")
            .replicas
            .keys()
            .all(|region| region.as_str() == SOUTH)
    );
}

#[test]
fn a_rotation_under_way_goes_on_under_the_new_primary() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.cut(SOUTH);
    world.on_demand(US).expect("started");
    assert_eq!(
        world.change_primary(US, EU).expect_err("EU does not have the new material yet").code,
        ErrorCode::KmsInvalidState
    );
    world.settle();
    world.change_primary(US, EU).expect("EU has the new material");
    world.settle();
    assert_eq!(world.primaries(), [EU]);
    assert_eq!((world.current(US), world.current(EU)), (1, 1));
    world.heal();
    world.settle();
    assert_eq!(world.currents(), [2, 2, 2]);
    world.assert_converged();
}

#[test]
fn a_replica_that_is_still_getting_its_material_gets_it_from_the_former_primary() {
    let mut world = World::with_set(&[US, EU]);
    world.on_demand(US).expect("started");
    world.settle();
    world.replicate(US, SOUTH).expect("reserved");
    world.deliver_from(US, SOUTH); // the replica exists; its material has not arrived
    world.hold(US, SOUTH);
    world.settle();
    assert_eq!(world.key(SOUTH).state, KeyState::Creating);
    world.change_primary(US, EU).expect("the replica is created");
    world.settle();
    assert_eq!(world.key(SOUTH).multi_region.as_ref().expect("a set").primary.as_str(), EU);
    world.heal();
    world.settle();
    assert_eq!(world.key(SOUTH).state, KeyState::Enabled);
    world.assert_converged();
}

#[test]
fn late_messages_of_a_former_primary_have_no_effect() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    world.hold(US, SOUTH);
    world.run(US, Op::EnableKeyRotation { key_id, period_days: 100 }).expect("enabled");
    world.change_primary(US, EU).expect("committed");
    world.settle();
    world.run(EU, Op::EnableKeyRotation { key_id, period_days: 200 }).expect("changed");
    world.settle();
    world.heal();
    world.settle();
    assert_eq!(
        world.state(SOUTH).rotation(key_id).expect("shared").automatic.expect("on").period_days,
        200
    );
    world.assert_converged();
}

#[test]
fn a_primary_that_waits_for_its_replicas_does_not_hand_over() {
    let mut world = World::with_set(&[US, EU]);
    world
        .run(US, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("scheduled");
    let refusal = world.change_primary(US, EU).expect_err("pending replica deletion");
    assert!(refusal.message.ends_with(" is pending replica deletion."), "{refusal}");
    world.run(US, Op::CancelKeyDeletion(world.key_id)).expect("cancelled");
    world.run(US, Op::EnableKey(world.key_id)).expect("enabled");
    world.change_primary(US, EU).expect("committed");
    world.settle();
    // The former primary is deleted like any replica, and the new one waits for that.
    world
        .run(EU, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("scheduled");
    assert_eq!(world.key(EU).state, KeyState::PendingReplicaDeletion);
    world
        .run(US, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("scheduled");
    world.pass_days(7);
    assert!(world.find(US).is_none());
    assert_eq!(world.key(EU).state, KeyState::PendingDeletion);
}

#[test]
fn the_new_primary_records_one_audit_event() {
    let mut world = World::with_set(&[US, EU]);
    world.change_primary(US, EU).expect("committed");
    world.settle();
    let event_count = |region: &str| {
        let state = world.state(region);
        let events = state
            .outbox_for(state.region())
            .filter(|row| matches!(row.message, Message::PrimaryUpdated(_)));
        events.count()
    };
    assert_eq!(
        (event_count(US), event_count(EU)),
        (0, 1),
        "the caller's own Region has recorded the request already"
    );
}

#[test]
fn a_key_of_its_own_region_has_no_primary_to_change() {
    let mut world = World::with_set(&[US]);
    let key_id = world.create_single(US);
    assert_eq!(
        world.run(US, primary_change(key_id, EU)).expect_err("single-Region").code,
        ErrorCode::UnsupportedOperation
    );
}

#[test]
fn a_hand_over_across_the_switch_to_records_is_in_the_audit_trail() {
    let mut world = World::with_old_set(15, &[US, EU]);
    world.set_regions();
    world.hold(SOUTH, US);
    world.hold(EU, US);
    world.hold("sa-east-1", US);
    world.settle();
    assert!(world.state(EU).has_set_records() && !world.state(US).has_set_records());
    world.change_primary(US, EU).expect("started");
    world.heal();
    world.settle();
    world.assert_converged();
    let events = world.state(EU).outbox_for(world.state(EU).region());
    assert_eq!(events.filter(|row| matches!(row.message, Message::PrimaryUpdated(_))).count(), 1);
}
