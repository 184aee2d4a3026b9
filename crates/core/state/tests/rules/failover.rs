//! Forced failover: promotion, the return of a lost primary, and its lost changes.

use meridian_model::{KeyId, KeyState};
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::records::messages::{Delivered, Membership, Message};
use meridian_state::records::promotion::PromoteRefusal;
use meridian_state::{Command, CommandResult, Epoch, Op, ReplicaStatus, apply};

use crate::world::{EU, SOUTH, US, World, promotion, region};

fn events(world: &World, at: &str) -> Vec<Message> {
    world.state(at).outbox_for(&region(at)).map(|row| row.message.clone()).collect()
}

#[test]
fn a_replica_takes_the_role_and_the_lost_primary_is_fenced_on_its_return() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.cut(US);
    let epoch = world.promote(SOUTH).expect("promoted");
    assert_eq!(
        (Epoch(epoch).generation(), Epoch(epoch).number()),
        (1_000, 0),
        "the time in seconds"
    );
    world.settle();
    assert_eq!(world.primaries(), [US, SOUTH], "the lost one does not know yet");
    world.on_demand(US).expect("the lost primary does not know yet that it is fenced");
    world.on_demand(SOUTH).expect("started");
    world.settle();
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [SOUTH]);
    let pending = world.lost(US);
    assert!(matches!(pending[..], [LostChangeKind::PendingRotation(_)]), "{pending:?}");
    assert!(events(&world, US).iter().any(|event| matches!(event, Message::ChangeLost(_))));
    assert!(events(&world, SOUTH).iter().any(|event| matches!(event, Message::PrimaryForced(_))));
    world.on_demand(US).expect_err("it is a replica now");
}

#[test]
fn whatever_a_lost_primary_changed_is_listed_once() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    world.cut(US);
    world.run(US, Op::EnableKeyRotation { key_id, period_days: 90 }).expect("enabled");
    world.replicate(US, "sa-east-1").expect("reserved");
    world
        .run(US, Op::ScheduleKeyDeletion { key_id, window_days: 9 })
        .expect("waits for its replicas");
    world.promote(EU).expect("promoted");
    world.heal();
    // The request for the replica must not arrive before the new primary has sent its own.
    world.hold(US, "sa-east-1");
    world.settle();
    let expected = [LostChangeKind::AutomaticRotation(Some(90))];
    assert_eq!(world.lost(US), expected);
    assert_eq!(world.key(US).state, KeyState::PendingDeletion);
    world.heal();
    world.settle();
    world.assert_converged();
    assert!(world.find("sa-east-1").is_some(), "the replica joined the new set");
    assert_eq!(world.lost(US), expected);
}

#[test]
fn a_hand_over_to_a_lost_region_is_taken_back_by_force() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.cut(EU);
    world.change_primary(US, EU).expect("started");
    assert_eq!(world.key(US).state, KeyState::Updating);
    world.promote(US).expect("promoted");
    assert_eq!(world.key(US).state, KeyState::Enabled);
    world.settle();
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [US]);
}

#[test]
fn a_hand_over_that_another_failover_overtakes_is_listed() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.hold(US, EU);
    world.change_primary(US, EU).expect("started");
    world.promote(SOUTH).expect("promoted");
    world.settle();
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [SOUTH]);
    assert_eq!(world.lost(US), [LostChangeKind::HandOver(region(EU))]);
    assert_eq!(world.key(US).state, KeyState::Enabled);
}

#[test]
fn of_two_that_are_promoted_at_once_the_higher_name_stays() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.cut(US);
    let epochs = (world.promote(EU), world.promote(SOUTH));
    assert_eq!(epochs.0, epochs.1);
    world.settle();
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [EU]); // "eu-west-1" is above "ap-southeast-1"
}

/// Promotes two Regions at the same time. Both hand over the role to a third one in the same epoch,
/// which accepts the offer of the one with the higher name. `before` runs before the hand-overs.
fn two_hand_overs_to_one_region(before: impl FnOnce(&mut World)) -> World {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.cut(SOUTH);
    world.promote(EU).expect("promoted");
    world.promote(SOUTH).expect("promoted");
    before(&mut world);
    world.change_primary(EU, US).expect("started");
    world.change_primary(SOUTH, US).expect("started");
    world.settle();
    assert_eq!(world.primaries(), [US], "the offer of EU is accepted");
    assert_eq!(world.key(SOUTH).state, KeyState::Updating);
    world
}

#[test]
fn a_change_that_was_handed_over_in_vain_is_listed() {
    let mut world = two_hand_overs_to_one_region(|world| {
        let key_id = world.key_id;
        world.run(SOUTH, Op::EnableKeyRotation { key_id, period_days: 90 }).expect("enabled");
    });
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.lost(SOUTH), [LostChangeKind::AutomaticRotation(Some(90))]);
    assert_eq!(world.lost(EU), []);
}

#[test]
fn a_replica_that_was_handed_over_in_vain_joins_the_set() {
    let mut world = two_hand_overs_to_one_region(|world| {
        world.hold(EU, "sa-east-1");
        world.release(SOUTH, "sa-east-1");
        world.replicate(SOUTH, "sa-east-1").expect("reserved");
        world.settle();
        world.cut("sa-east-1");
    });
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [US]);
}

#[test]
fn a_fenced_primary_lists_no_setting_that_the_new_one_has_taken_over() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    world.cut(US);
    world.promote(EU).expect("promoted");
    world.run(EU, Op::EnableKeyRotation { key_id, period_days: 90 }).expect("enabled");
    world.run(US, Op::EnableKeyRotation { key_id, period_days: 365 }).expect("enabled");
    world.run(US, Op::DisableKeyRotation(key_id)).expect("disabled again");
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.lost(US), []);
    let automatic = world.state(US).rotation(key_id).and_then(|rotation| rotation.automatic);
    assert_eq!(
        automatic.map(|automatic| automatic.period_days),
        Some(90),
        "the change of the new primary is the later one"
    );
}

#[test]
fn a_promoted_primary_uses_no_version_that_an_unknown_replica_lacks() {
    let mut world = World::with_set(&[US, SOUTH]);
    world.hold(EU, US);
    world.hold(US, SOUTH);
    world.replicate(US, EU).expect("reserved");
    world.settle(); // EU has a replica that only US knows
    world.cut(US);
    world.promote(SOUTH).expect("promoted");
    world.replace_home(SOUTH);
    world.run(SOUTH, Op::RemoveRegion { region: region(US) }).expect("removed");
    world.on_demand(SOUTH).expect("rotated");
    assert_eq!(world.current(SOUTH), 1, "any Region may have a replica");
    world.settle();
    assert_eq!(world.current(SOUTH), 1, "EU still waits for US");
    world.run(EU, Op::RemoveRegion { region: region(US) }).expect("removed");
    world.settle();
    assert_eq!((world.current(EU), world.current(SOUTH)), (2, 2));
}

#[test]
fn a_former_primary_is_deleted_only_after_it_has_introduced_its_replica() {
    let mut world = World::with_set(&[US, EU]);
    world.set_regions();
    world.cut(US);
    world.promote(EU).expect("promoted");
    world.replicate(US, SOUTH).expect("reserved");
    world.release(US, EU);
    world.settle(); // EU asks for a replica that does not exist yet
    world
        .run(US, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 })
        .expect("US is a replica by now");
    world.pass_days(8);
    world.heal();
    world.settle();
    let set = world.key(EU).multi_region.as_ref().expect("a set");
    assert!(set.replicas.contains_key(&region(SOUTH)), "US has stayed to introduce it");
    world.do_due();
    world.settle();
    assert!(world.find(US).is_none() && world.find(SOUTH).is_some());
    world.assert_converged();
    assert_eq!(world.primaries(), [EU]);
}

#[test]
fn a_replica_that_a_lost_primary_makes_again_joins_before_it_belongs_to_the_new_set() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let key_id = world.key_id;
    for region in [US, SOUTH] {
        world.hold(region, EU);
    }
    world.run(SOUTH, Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    world.pass_days(7);
    assert!(world.find(SOUTH).is_none());
    world.promote(EU).expect("promoted");
    world.on_demand(EU).expect("started");
    world.hold(EU, US);
    world.settle(); // SOUTH has no key that could store the new version
    world.replicate(US, SOUTH).expect("reserved");
    world.settle();
    world.replicate(EU, "sa-east-1").expect("reserved");
    world.settle(); // EU announces its set, with SOUTH in it
    world.release(EU, US);
    world.settle();
    assert_eq!(world.current(EU), 1, "it waits for SOUTH");
    world.deliver_from(SOUTH, EU); // the former replica was deleted
    assert_eq!(world.current(EU), 1, "US may have made another one");
    assert_eq!(
        world.state(SOUTH).materials_of(key_id).count(),
        2,
        "it follows EU only with that version"
    );
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.currents(), [2, 2, 2, 2]);
}

#[test]
fn a_replica_reports_an_unknown_new_primary_to_the_lost_one() {
    let mut world = World::with_set(&[EU, US]);
    world.cut(EU);
    world.promote(US).expect("promoted");
    world.replicate(US, SOUTH).expect("reserved");
    world.settle();
    world.promote(SOUTH).expect("promoted");
    world.settle();
    world.trim(US, EU);
    world.heal();
    world.settle();
    world.assert_converged();
    assert_eq!(world.primaries(), [SOUTH]);
}

/// Sends the announcement to `at` that `from` is the primary of the set. `forge` changes the
/// announcement.
fn claim(world: &mut World, from: &str, at: &str, forge: impl FnOnce(&mut Membership)) {
    let set = world.key(at).multi_region.clone().expect("a set");
    let epoch = Epoch(set.epoch).forced().0;
    let version = set.version + 1;
    let replicas = set.replicas;
    let mut claimed =
        Membership { key_id: world.key_id, epoch, version, primary: region(from), replicas };
    forge(&mut claimed);
    let claim = Op::ApplyMessage {
        from: region(from),
        sequence: world.state(at).cursor(&region(from)).last_applied + 1,
        committed_at: world.now,
        message: Delivered::Plain(Message::PrimaryChanged(claimed)),
    };
    world.run(at, claim).expect("never refused");
}

#[test]
fn a_region_without_a_replica_takes_the_role_from_nobody() {
    let mut world = World::with_old_set(15, &[US, EU]);
    claim(&mut world, SOUTH, US, |_| {});
    assert_eq!(world.primaries(), [US]);
    claim(&mut world, EU, US, |_| {});
    assert_eq!(world.primaries(), [""; 0], "a replica may have been promoted");
}

#[test]
fn announcements_that_use_up_all_numbers_are_rejected() {
    let forgeries: [fn(&mut Membership); 2] =
        [|claimed| claimed.epoch = u64::MAX, |claimed| claimed.version = u64::MAX];
    for forge in forgeries {
        let mut world = World::with_old_set(15, &[US, EU, SOUTH]);
        claim(&mut world, EU, US, forge);
        assert_eq!(world.primaries(), [US]);
    }
}

#[test]
fn refusals() {
    let mut world = World::with_set(&[US, EU]);
    let single = world.create_single(EU);
    let key_id = world.key_id;
    assert_eq!(world.promote_unsigned(US), Err(PromoteRefusal::AlreadyPrimary));
    assert_eq!(world.promote(SOUTH), Err(PromoteRefusal::NotFound));
    assert_eq!(world.state(EU).can_promote(single), Err(PromoteRefusal::NotMultiRegion));
    assert_eq!(
        world.state(EU).promotable(None, None).map(|key| key.key_id).collect::<Vec<_>>(),
        [key_id]
    );
    assert_eq!(world.state(EU).promotable(Some(&region(US)), None).count(), 1);
    assert_eq!(world.state(EU).promotable(Some(&region(SOUTH)), None).count(), 0);
    world.run(EU, Op::ScheduleKeyDeletion { key_id, window_days: 7 }).expect("scheduled");
    assert_eq!(world.promote(EU), Err(PromoteRefusal::WrongState(KeyState::PendingDeletion)));
    world.hold(US, SOUTH);
    world.replicate(US, SOUTH).expect("reserved");
    world.heal();
    while world.find(SOUTH).is_none() {
        world.deliver_from(US, SOUTH);
    }
    assert_eq!(world.promote(SOUTH), Err(PromoteRefusal::Incomplete));
    let too_many: Vec<KeyId> = (0..=u16::from(u8::MAX) * 2 + 1)
        .map(|number| {
            KeyId::multi_region(std::array::from_fn(|at| {
                if at < 2 { number.to_be_bytes()[at] } else { 0 }
            }))
        })
        .collect();
    world.run(EU, promotion(&too_many)).expect_err("more keys than one command may promote");
}

#[test]
fn what_is_promoted_twice_in_one_command_is_promoted_once() {
    let mut world = World::with_set(&[US, EU]);
    let op = promotion(&[world.key_id, world.key_id]);
    let command = Command { at: world.now, op };
    let done = apply(world.regions.get_mut(&region(EU)).expect("a Region"), &command)
        .outcome
        .expect("done");
    let CommandResult::Promoted(promotions) = done else { panic!("no promotions") };
    assert_eq!(promotions.len(), 1);
}

#[test]
fn a_disabled_replica_is_promoted_and_stays_disabled() {
    let mut world = World::with_set(&[US, EU]);
    world.run(EU, Op::DisableKey(world.key_id)).expect("disabled");
    world.promote(EU).expect("promoted");
    assert_eq!(world.key(EU).state, KeyState::Disabled);
    world.settle();
    world.assert_converged();
}

#[test]
fn a_pending_version_goes_on_where_it_is_and_is_given_up_where_it_is_not() {
    for arrives in [false, true] {
        let mut world = World::with_set(&[US, EU, SOUTH]);
        world.hold(US, SOUTH);
        world.on_demand(US).expect("started");
        world.deliver_from(US, EU); // the new version
        if arrives {
            world.deliver_from(US, EU); // the copy in which it is pending
        }
        world.cut(US);
        world.promote(EU).expect("promoted");
        world.settle();
        assert_eq!(world.state(EU).pending_version(world.key_id).is_some(), arrives);
        world.heal();
        world.settle();
        world.assert_converged();
        assert_eq!(world.currents(), if arrives { [2, 2, 2] } else { [1, 1, 1] });
    }
}

#[test]
fn a_region_that_is_removed_is_waited_for_no_more() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.cut(SOUTH);
    world.on_demand(US).expect("started");
    world.settle();
    assert_eq!(world.current(US), 1);
    world.run(US, Op::RemoveRegion { region: region(SOUTH) }).expect("removed");
    world.settle();
    assert_eq!((world.current(US), world.current(EU)), (2, 2));
    let set = world.key(EU).multi_region.as_ref().expect("a set");
    assert_eq!(set.replicas.keys().collect::<Vec<_>>(), [&region(EU)]);
    assert_eq!(set.replicas[&region(EU)], ReplicaStatus::Created);
    assert_eq!(world.state(US).outbox_for(&region(SOUTH)).count(), 0);
    assert_eq!(world.state(US).cursor(&region(SOUTH)).last_sent, 0);
    world.run(US, Op::RemoveRegion { region: region(US) }).expect_err("itself");
}

#[test]
fn replicas_without_a_primary_are_listed() {
    let mut world = World::with_set(&[US, EU]);
    world.replace_home(EU);
    let command = Command { at: world.now, op: Op::RemoveRegion { region: region(US) } };
    let done = apply(world.regions.get_mut(&region(EU)).expect("a Region"), &command)
        .outcome
        .expect("done");
    let CommandResult::RegionRemoved(removed) = done else { panic!("not removed") };
    assert_eq!(
        (removed.changed, removed.remaining, removed.orphans),
        (0, false, vec![world.key_id])
    );
}

#[test]
fn replicas_that_only_the_lost_primary_has_introduced_find_each_other() {
    for promoted in [&[EU][..], &[SOUTH], &[EU, SOUTH], &[SOUTH, EU]] {
        let mut world = World::with_set(&[US, EU]);
        world.hold(US, EU);
        world.replicate(US, SOUTH).unwrap();
        world.settle();
        world.cut(US);
        for at in promoted {
            world.pass_days(1);
            world.promote_unsigned(at).unwrap();
        }
        world.settle();
        let set = |at| world.key(at).multi_region.clone().unwrap();
        assert_eq!(set(EU), set(SOUTH));
        assert_eq!(
            (set(EU).primary, set(EU).replicas.len()),
            (region(promoted.last().unwrap()), 2)
        );
    }
}

#[test]
fn in_format_15_removing_the_primary_region_stops_the_deletion_of_a_replica() {
    let mut world = World::in_format(15);
    world.change_primary(US, EU).unwrap();
    world.settle();
    world.run(US, Op::ScheduleKeyDeletion { key_id: world.key_id, window_days: 7 }).unwrap();
    assert_eq!(world.state(US).removed_primary(), None);
    world.run(US, Op::RemoveRegion { region: region(EU) }).unwrap();
    assert_eq!(world.key(US).state, KeyState::Disabled);
    assert_eq!(world.lost(US), [LostChangeKind::Deletion(7)]);
    assert_eq!(world.state(US).removed_primary(), Some(&region(EU)));
}
