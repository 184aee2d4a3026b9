//! Resynchronization after messages were dropped, and digests that find and repair differences.

use meridian_model::{KeyState, Partition, Timestamp};
use meridian_state::records::links::SENDABLE_MAX;
use meridian_state::records::messages::Message;
use meridian_state::{Op, RegionState};

use crate::world::{EU, SOUTH, US, World, region};

#[test]
fn everything_is_sent_again_after_a_gap() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    world.hold(US, EU);
    world.run(US, Op::EnableKeyRotation { key_id, period_days: 90 }).expect("enabled");
    world.on_demand(US).expect("started");
    world.settle();
    world.trim(US, EU);
    let first = world.state(US).outbox_for(&region(EU)).next().expect("something waits").clone();
    assert_eq!(first.message, Message::Resync { page: 0 });
    assert!(
        first.sequence > world.state(EU).cursor(&region(US)).last_applied + 1,
        "there is a gap"
    );
    world.trim(US, EU); // a second time, from the new state
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.currents(), [2, 2, 2]);
    assert_eq!(world.state(US).link_health(&region(EU)).trims, 2);
    assert!(world.state(US).resync(&region(EU)).is_none(), "it is done");
}

#[test]
fn a_trim_copies_nothing_until_the_receiver_is_back() {
    let mut world = World::with_set(&[US, EU]);
    world.hold(US, EU);
    world.on_demand(US).expect("started");
    world.trim(US, EU);
    for row in world.state(US).outbox_for(&region(EU)) {
        assert!(!matches!(row.message, Message::IdentitiesComplete | Message::KeySet(_)));
    }
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.currents(), [2, 2]);
}

#[test]
fn a_region_claims_to_be_complete_only_until_the_gap() {
    let mut world = World::with_set(&[US, EU]);
    let complete_as_of = |world: &World| world.state(EU).complete_as_of(&region(US)).unwrap();
    let before = complete_as_of(&world);
    world.hold(US, EU);
    for period_days in [90, 91] {
        world.pass_days(1);
        let key_id = world.key_id;
        world.run(US, Op::EnableKeyRotation { key_id, period_days }).expect("enabled");
        world.trim(US, EU);
        let waiting: Vec<_> = world.state(US).outbox_for(&region(EU)).cloned().collect();
        for row in &waiting {
            world.deliver(US, row);
        }
        assert_eq!(complete_as_of(&world), before);
    }
    let trimmed_at = world.state(US).clock();
    world.heal();
    world.acknowledge(US, EU);
    world.settle();
    world.assert_converged();
    assert!(before < trimmed_at && trimmed_at <= complete_as_of(&world));
}

#[test]
fn a_trimmed_outbox_still_tells_which_messages_were_sent() {
    let mut world = World::with_set(&[US, EU]);
    let (key_id, eu) = (world.key_id, region(EU));
    let acknowledged = world.state(US).cursor(&eu).last_sent;
    let last_sendable = acknowledged + SENDABLE_MAX;
    for period_days in (90..2_000).cycle().take(usize::try_from(SENDABLE_MAX).unwrap() + 1) {
        world.run(US, Op::EnableKeyRotation { key_id, period_days }).expect("enabled");
    }
    let waiting: Vec<_> = world.state(US).outbox_for(&eu).cloned().collect();
    let sendable = world.state(US).sendable_after(&eu, acknowledged + 5).last();
    assert_eq!(sendable.map(|row| row.sequence), Some(last_sendable));

    let other_time = Some(Timestamp::from_millis(1));
    for _ in 0..2 {
        world.trim(US, EU);
        let state = world.state(US);
        assert_eq!(state.sendable_after(&eu, 0).count(), 0);
        assert!(state.may_have_sent(&eu, acknowledged, other_time));
        for row in &waiting {
            let was_sendable = row.sequence <= last_sendable;
            for time in [Some(row.committed_at), None] {
                assert_eq!(state.may_have_sent(&eu, row.sequence, time), was_sendable);
            }
            assert!(!state.may_have_sent(&eu, row.sequence, other_time));
        }
    }
    world.acknowledge(US, EU);
    let first = world.state(US).sendable_after(&eu, acknowledged).next().expect("it may be sent");
    assert_eq!(first.message, Message::Resync { page: 0 });
}

#[test]
fn only_a_resync_may_come_behind_a_gap() {
    let mut world = World::with_set(&[US, EU]);
    let late = |message, sequence| Op::ApplyMessage {
        from: region(US),
        sequence,
        committed_at: Timestamp::from_millis(1),
        message: meridian_state::records::messages::Delivered::Plain(message),
    };
    let before = world.state(EU).cursor(&region(US)).last_applied;
    for message in [Message::ReplicaDeleted(world.key_id), Message::Resync { page: 1 }] {
        world.run(EU, late(message, before + 2)).expect("never refused");
        assert_eq!(world.state(EU).cursor(&region(US)).last_applied, before);
    }
    world.run(EU, late(Message::Resync { page: 0 }, before)).expect("never refused");
    assert_eq!(
        world.state(EU).cursor(&region(US)).last_applied,
        before,
        "no message is applied twice"
    );
    world.run(EU, late(Message::Resync { page: 0 }, before + 7)).expect("never refused");
    assert_eq!(world.state(EU).cursor(&region(US)).last_applied, before + 7);
}

#[test]
fn a_dropped_report_of_a_deletion_is_repeated() {
    // The replica is deleted, and the report of the deletion is dropped.
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    world.hold(EU, US);
    world.run(EU, Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    world.pass_days(8);
    assert!(world.find(EU).is_none());
    world.trim(EU, US);
    world.heal();
    world.settle();
    assert!(
        world.key(US).multi_region.as_ref().expect("a set").replicas.keys().eq([&region(SOUTH)])
    );
}

#[test]
fn a_late_report_of_a_deletion_does_not_remove_the_new_replica() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    world.hold(US, EU);
    world.hold(EU, US);
    world.run(EU, Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    world.pass_days(8);
    world.run(US, Op::EnableKeyRotation { key_id, period_days: 90 }).expect("enabled");
    // The primary sends the key again, which causes another report of the deletion.
    world.trim(US, EU);
    world.deliver_from(EU, US);
    world.replicate(US, EU).expect("the primary knows that the replica was deleted");
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.key(EU).state, KeyState::Enabled);
}

#[test]
fn a_late_refusal_does_not_end_a_newer_request() {
    let mut world = World::with_set(&[US, EU]);
    world.hold(US, SOUTH);
    world.replicate(US, SOUTH).expect("reserved");
    world.hold(SOUTH, US);
    for period_days in [90, 91] {
        let key_id = world.key_id;
        world.run(US, Op::EnableKeyRotation { key_id, period_days }).expect("enabled");
        // The request that creates the replica is dropped. The primary asks each time whether the
        // replica exists.
        world.trim(US, SOUTH);
        world.heal();
        world.hold(SOUTH, US);
        world.settle();
        world.hold(US, SOUTH);
    }
    world.heal();
    while !world
        .key(US)
        .multi_region
        .as_ref()
        .expect("a set")
        .replicas
        .keys()
        .all(|name| name.as_str() == EU)
    {
        world.deliver_from(SOUTH, US);
    }
    world.replicate(US, SOUTH).expect("reserved again");
    world.settle();
    world.assert_converged();
    assert_eq!(world.key(SOUTH).state, KeyState::Enabled);
}

#[test]
fn a_refused_hand_over_stays_refused_when_it_is_offered_again() {
    let mut world = World::with_set(&[US, EU]);
    let key_id = world.key_id;
    world.run(EU, Op::DisableKey(key_id)).expect("disabled");
    world.hold(EU, US);
    world.change_primary(US, EU).expect("started");
    world.settle(); // refused; the refusal is held back
    world.run(EU, Op::EnableKey(key_id)).expect("enabled");
    world.run(US, Op::SendDigests { to: region(EU) }).expect("a message is waiting");
    world.trim(US, EU); // the offer is repeated
    world.settle();
    assert_eq!(world.primaries(), [] as [&str; 0]);
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [US]);
}

#[test]
fn a_hand_over_that_was_taken_is_confirmed_when_it_is_offered_again() {
    let mut world = World::with_set(&[US, EU]);
    world.hold(EU, US);
    world.change_primary(US, EU).expect("started");
    world.settle();
    world.trim(EU, US);
    world.run(US, Op::SendDigests { to: region(EU) }).expect("a message is waiting");
    world.trim(US, EU);
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [EU]);
    assert_eq!(world.key(US).state, KeyState::Enabled);
}

#[test]
fn a_restarted_leader_continues_the_resync() {
    let mut world = World::with_set(&[US, EU]);
    world.hold(US, EU);
    world.on_demand(US).expect("started");
    world.trim(US, EU);
    let rows: Vec<_> = world.state(US).rows().collect();
    let again = RegionState::from_rows(region(US), Partition::Aws, rows.iter().cloned())
        .expect("valid rows");
    assert!(again.rows().eq(rows));
    world.regions.insert(region(US), again);
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.currents(), [2, 2]);
}

#[test]
fn digests_of_regions_that_agree_change_nothing() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.on_demand(US).expect("started");
    world.settle();
    world
        .run(EU, Op::UpdateKeyDescription { key_id: world.key_id, description: "mine".to_owned() })
        .expect("changed");
    world.run(EU, Op::DisableKey(world.key_id)).expect("disabled");
    world.compare_all();
    for (here, there) in [(EU, US), (SOUTH, US)] {
        let health = world.state(here).link_health(&region(there));
        assert_eq!(
            (health.compared, health.differing_keys),
            (1, 0),
            "independent properties are not compared"
        );
    }
}

#[test]
fn what_differs_is_found_counted_and_repaired() {
    for damage in [Damage::Rotation, Damage::Material, Damage::Membership] {
        let mut world = World::with_set(&[US, EU, SOUTH]);
        world
            .run(US, Op::EnableKeyRotation { key_id: world.key_id, period_days: 90 })
            .expect("enabled");
        world.on_demand(US).expect("started");
        world.settle();
        damage.do_to(&mut world, EU);
        world.compare_all();
        world.assert_converged();
        for (here, there) in [(EU, US), (US, EU)] {
            let health = world.state(here).link_health(&region(there));
            assert_eq!(health.differing_keys, 1, "{damage:?}: {here} counts it");
            assert!(health.last_differed_at.is_some());
            let mut events = world.state(here).outbox_for(&region(here)).map(|row| &row.message);
            assert!(
                events.any(|event| matches!(event, Message::Diverged(_))),
                "{damage:?}: {here} records it"
            );
        }
        assert_eq!(world.state(SOUTH).link_health(&region(US)).differing_keys, 0);
        world.compare_all();
        assert_eq!(
            world.state(EU).link_health(&region(US)).differing_keys,
            1,
            "{damage:?}: repaired"
        );
    }
}

/// Damage to the rows of a Region.
#[derive(Clone, Copy, Debug)]
enum Damage {
    Rotation,
    Material,
    Membership,
}

impl Damage {
    fn do_to(self, world: &mut World, at: &str) {
        // The first byte of a row ID is its table.
        let key = 2;
        let material = 3;
        let rotation = 11;
        let newest = *world.key(at).current_material.expect("a version").as_bytes();
        let is_kept = |id: &[u8]| match self {
            Self::Rotation => id[0] != rotation,
            Self::Material => id[0] != material || !id.ends_with(&newest),
            Self::Membership => true,
        };
        let damage_row = |(id, value): (Vec<u8>, Vec<u8>)| {
            let is_forged = matches!(self, Self::Membership) && id[0] == key;
            if is_forged { (id, forget_last_replica(world, at)) } else { (id, value) }
        };
        let damaged: Vec<_> =
            world.state(at).rows().filter(|(id, _)| is_kept(id)).map(damage_row).collect();
        let state = RegionState::from_rows(region(at), Partition::Aws, damaged)
            .expect("rows that can be read");
        world.regions.insert(region(at), state);
    }
}

fn forget_last_replica(world: &World, at: &str) -> Vec<u8> {
    let mut key = world.key(at).clone();
    let set = key.multi_region.as_mut().expect("a set");
    set.version -= 1;
    set.replicas.pop_last();
    meridian_state::records::rows::Row::Key(key.into()).encode()
}

#[test]
fn a_replica_follows_a_new_primary_that_it_heard_of_before_its_membership() {
    const NEW: &str = "sa-east-1";
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.hold(US, SOUTH);
    world.replicate(US, NEW).expect("reserved");
    world.settle();
    // The old primary can't answer questions about the set until it hears from the new one.
    world.hold(NEW, US);
    world.change_primary(US, NEW).expect("handed over");
    world.settle();
    world.heal();
    world.settle();

    assert_eq!(world.primaries(), [NEW]);
    world.assert_converged();
}
