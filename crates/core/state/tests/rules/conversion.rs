//! New Regions, and the conversion of Regions that an old release has written.

use meridian_model::{EntityKind, ErrorCode, KeyState, Timestamp};
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::groups::GroupChange;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::links::DroppedMessages;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::rows::Row;
use meridian_state::tables::identity_home::HomeBlocker;
use meridian_state::{Command, IdentityChange, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::identity_regions::{ALL, EU, SOUTH, US, World, changes, deactivate, delete_key};
use crate::identity_world::*;
use crate::world;

const OLD_FORMATS: [u8; 3] = [4, 10, 13];

fn convert(world: &mut World, at: &str) {
    world.at(at).run(Op::RaiseFormat(COMMAND_FORMAT)).unwrap();
    assert!(world.state(at).is_converted() && world.state(at).has_set_records());
}

fn old_cluster(format: u8) -> World {
    let mut world = World::in_format(format);
    for change in changes() {
        world.at(US).done(change);
    }
    world.settle();
    world
}

fn exchange(world: &mut World, one: &str, other: &str) {
    for _ in 0..5 {
        world.deliver(one, other);
        world.deliver(other, one);
    }
}

fn has_user(state: &RegionState, name: &str) -> bool {
    state.identities().exists(&entity(EntityKind::User, name))
}

fn accepts_access_key(state: &RegionState) -> bool {
    let key = state.identities().access_key(access_key_id(1).as_str());
    key.is_some_and(|key| key.status == AccessKeyStatus::Active)
}

#[test]
fn a_single_region_gets_its_records_at_once() {
    assert!(Place::home().state.identity_record().is_some());
    for format in [4, 10, 13, 15] {
        let mut home = Place::in_format(US, format);
        home.done(regions(US, &[US]));
        home.done(create_user("alice"));
        assert!(!home.state.is_converted());
        home.run(Op::RaiseFormat(COMMAND_FORMAT)).unwrap();
        assert!(home.state.identity_record().is_some() && home.state.has_set_records());
        home.done(create_user("bob"));
        assert!(has_user(&home.state, "alice"));
    }
}

#[test]
fn version_0_4_0_needs_no_conversion_once_it_has_records() {
    assert!(World::in_format(15).state(EU).is_converted());
}

#[test]
fn a_new_home_does_not_wait_for_regions_that_have_not_started() {
    let mut world = World::strangers();
    world.at(US).done(regions(US, &ALL));
    world.at(US).done(create_user("alice"));
    world.at(EU).done(regions(US, &ALL));
    world.deliver(US, EU);
    assert!(!has_user(world.state(EU), "alice"), "rows travel only with a record");
    exchange(&mut world, US, EU);
    assert!(has_user(world.state(EU), "alice"));
    assert!(world.state(EU).identity_record().is_some());
}

#[test]
fn iam_changes_wait_until_all_regions_agree_on_the_home() {
    for format in OLD_FORMATS {
        let mut world = old_cluster(format);
        convert(&mut world, US);
        convert(&mut world, EU);
        exchange(&mut world, US, EU);
        let blocker = HomeBlocker::AwaitsAgreement(region(SOUTH));
        assert_eq!(world.state(US).home_blocker(), Some(blocker));
        assert_eq!(world.at(US).refused(create_user("bob")).code, ErrorCode::ServiceUnavailable);

        convert(&mut world, SOUTH);
        world.settle();
        world.at(US).done(create_user("bob"));
        world.settle();
        world.assert_alike();
        assert!(ALL.iter().all(|at| world.state(at).lost_identities().len() == 0));
    }
}

#[test]
fn a_former_home_accepts_no_change_before_it_has_heard_of_its_successor() {
    let mut world = old_cluster(13);
    world.at(SOUTH).run(Op::MoveIdentityHome { to: region(SOUTH) }).unwrap();
    world.at(SOUTH).done(create_user("heir"));
    for at in ALL {
        convert(&mut world, at);
    }
    exchange(&mut world, US, EU);
    world.at(US).refused(create_user("zombie"));
    world.settle();
    world.at(SOUTH).done(create_user("bob"));
    world.settle();
    world.assert_alike();
    assert!(has_user(world.state(US), "heir"));
}

#[test]
fn revocations_do_not_wait_for_the_agreement() {
    let delete_role = IdentityChange::DeleteEntity(entity(EntityKind::Role, "reader"));
    for (at, other, revocation) in
        [(US, EU, deactivate()), (US, EU, delete_key()), (EU, US, delete_key())]
    {
        let mut world = old_cluster(10);
        convert(&mut world, US);
        convert(&mut world, EU);
        world.at(at).done(revocation);
        world.at(US).done(delete_role.clone());
        assert!(!accepts_access_key(world.state(at)));
        exchange(&mut world, US, EU);
        assert!(!accepts_access_key(world.state(other)));
        assert!(!world.state(EU).identities().exists(&entity(EntityKind::Role, "reader")));
    }
}

#[test]
fn queued_revocations_hold_even_in_a_region_that_is_promoted_before_they_arrive() {
    for format in OLD_FORMATS {
        for revocation in [deactivate(), delete_key()] {
            let mut world = old_cluster(format);
            world.at(US).done(revocation);
            for at in ALL {
                convert(&mut world, at);
            }
            world.at(EU).run(Op::MoveIdentityHome { to: region(EU) }).unwrap();
            world.settle();
            world.assert_alike();
            assert!(!accepts_access_key(world.state(EU)), "format {format}");
        }
    }
}

/// Restores `backup` at the time `now`.
fn restored(mut backup: RegionState, now: Timestamp) -> RegionState {
    meridian_state::prepare_restore(&mut backup);
    let raise = Command { at: now, op: Op::RaiseFormat(OWNERSHIP_FORMAT) };
    meridian_state::apply(&mut backup, &raise);
    let plan = crate::recovery::plan(backup.region().as_str(), now);
    meridian_state::restore(&mut backup, plan);
    meridian_state::convert(&mut backup, now);
    backup
}

fn includes_copy(home: &RegionState, copy: &RegionState) -> bool {
    let sent = home.sent_before_restore().find(|sent| sent.to == *copy.region()).unwrap();
    sent.follow_or_include(copy.unranked_sequence().unwrap(), copy.unranked_identities_as_of())
}

#[test]
fn only_data_that_had_sent_the_last_message_of_a_copy_includes_it() {
    let much_later = Timestamp::from_millis(4_000_000_000_000);
    for format in OLD_FORMATS {
        let mut world = old_cluster(format);
        let older = world.state(US).clone();
        world.at(US).done(deactivate());
        let newer = world.state(US).clone();
        world.deliver(US, EU);
        convert(&mut world, EU);

        // A former leader has given the same number to a change that was never committed.
        let mut forked = older.clone();
        let other_change = Command { at: much_later, op: Op::Identity(create_user("bob").into()) };
        meridian_state::apply(&mut forked, &other_change);
        assert_eq!(forked.cursor(&region(EU)).last_sent, newer.cursor(&region(EU)).last_sent);

        for (data, expected) in [(older, false), (newer, true), (forked, false)] {
            let once = restored(data, much_later);
            assert_eq!(includes_copy(&once, world.state(EU)), expected, "format {format}");
            let twice = restored(once, much_later);
            assert_eq!(includes_copy(&twice, world.state(EU)), expected, "format {format}");
        }
    }
}

/// Returns a cluster in which the deletion of a policy hasn't reached EU, and SOUTH stays silent.
fn cluster_with_queued_deletion(format: u8) -> World {
    let mut world = old_cluster(format);
    world.at(US).done(create_policy("doomed"));
    world.settle();
    world.at(US).done(IdentityChange::DeletePolicy { account: account(), policy: name("doomed") });
    world.at(US).done(create_user("bob"));
    convert(&mut world, EU);
    world
}

/// `at` admits the restored Region, whose data includes the copy in `at` if it is the home.
fn admit(world: &mut World, at: &str, restored: &str) {
    let theirs = world.state(restored).introduction_for(&region(at)).unwrap();
    let (mut peer, _) = crate::safeguards::peer(0);
    (peer.region, peer.signed.group) = (region(restored), theirs.group);
    let change = match world.state(at).unranked_sequence() {
        Some(sent) => GroupChange::AdmitHome(peer, theirs, sent),
        None => GroupChange::Admit(peer, theirs),
    };
    world.at(at).run(change.into()).unwrap();
}

#[test]
fn changes_whose_messages_were_dropped_do_not_wait_for_a_third_region() {
    let trim = |world: &mut World| {
        convert(world, US);
        world.at(US).run(Op::TrimOutbox { to: region(EU), through: u64::MAX }).unwrap();
    };
    let restore_home = |world: &mut World| {
        world.at(US).state = restored(world.state(US).clone(), world.at(US).now());
        admit(world, EU, US);
    };
    let restore_copy = |world: &mut World| {
        convert(world, US);
        world.at(EU).state = restored(world.state(EU).clone(), world.at(EU).now());
        admit(world, US, EU);
        let first = world.state(US).outbox_for(&region(EU)).next().unwrap().sequence;
        assert!(first > world.state(EU).cursor(&region(US)).last_applied + 1);
    };
    for format in OLD_FORMATS {
        for (case, drop_messages) in [trim, restore_home, restore_copy].into_iter().enumerate() {
            let mut world = cluster_with_queued_deletion(format);
            drop_messages(&mut world);
            exchange(&mut world, US, EU);
            assert!(world.state(US).identity_record().is_none());
            assert!(world.known(EU) == world.known(US), "format {format}, case {case}");
        }
    }
}

#[test]
fn a_queued_activation_is_not_undone_by_the_deactivation_before_it() {
    let mut world = old_cluster(10);
    world.at(US).done(deactivate());
    world.at(US).done(IdentityChange::UpdateAccessKey {
        account: account(),
        user: Some(user_id("alice")),
        id: access_key_id(1),
        status: AccessKeyStatus::Active,
    });
    for at in ALL {
        convert(&mut world, at);
    }
    world.settle();
    assert!(ALL.iter().all(|at| accepts_access_key(world.state(at))));
}

#[test]
fn a_queued_request_for_a_replica_is_carried_out() {
    for format in OLD_FORMATS {
        let mut world = world::World::with_old_set(format, &[US]);
        world.set_regions();
        world.settle();
        world.on_demand(US).unwrap();
        world.replicate(US, EU).unwrap();
        world.convert(US);
        world.on_demand(US).expect("key changes wait for no other Region");
        for at in world::REGIONS {
            world.convert(at);
        }
        world.settle();
        world.assert_converged();
        assert_eq!((world.key(EU).state, world.currents()), (KeyState::Enabled, vec![3, 3]));
    }
}

#[test]
fn of_two_regions_that_began_as_the_home_an_operator_chooses_one() {
    let mut world = World::strangers();
    for (at, user) in [(US, "alice"), (EU, "bob")] {
        world.at(at).done(regions(at, &[at]));
        world.at(at).done(create_user(user));
        world.at(at).done(regions(at, &[US, EU]));
    }
    world.settle();
    assert!(has_user(world.state(US), "alice") && has_user(world.state(EU), "bob"));
    assert_eq!(world.state(US).home_dispute(), Some(&region(EU)));
    world.at(EU).refused(create_user("carol"));

    world.at(EU).run(Op::MoveIdentityHome { to: region(EU) }).unwrap();
    world.settle();
    assert!(has_user(world.state(US), "bob"));
    assert_eq!(world.state(US).lost_identities().len(), 2);
}

#[test]
fn a_new_region_that_began_alone_does_not_replace_old_identities() {
    let mut world = World::strangers();
    *world.at(US) = Place::in_format(US, 13);
    world.at(US).done(regions(US, &[US, EU]));
    world.at(US).done(create_user("alice"));
    convert(&mut world, US);
    world.at(EU).done(regions(EU, &[EU]));
    world.at(EU).done(regions(EU, &[US, EU]));
    world.settle();
    assert!(has_user(world.state(US), "alice"));
    assert_eq!(world.state(US).home_dispute(), Some(&region(EU)));
}

#[test]
fn an_old_region_without_identities_is_no_rival_of_the_home() {
    let mut world = World::strangers();
    world.at(US).done(regions(US, &[US]));
    world.at(US).done(create_user("alice"));
    world.at(US).done(regions(US, &[US, EU]));
    *world.at(EU) = Place::in_format(EU, 13);
    world.at(EU).done(regions(EU, &[US, EU]));
    convert(&mut world, EU);
    world.settle();
    assert!(has_user(world.state(EU), "alice"));
    assert_eq!(world.state(EU).home_dispute(), None);
}

/// Both begin with the version 16, so an old program refuses them instead of misreading them.
#[test]
fn commands_and_rows_of_version_16_are_read_and_written() {
    let command_time = Timestamp::from_millis(1);
    let command = Command { at: command_time, op: Op::RaiseFormat(16) };
    assert_commands(&[command], include_str!("../golden/conversion-commands-v16.hex"));
    let sent = DroppedMessages { to: region(EU), first: 7, commit_times: vec![command_time] };
    let rows = [Row::Format(16), Row::UnrankedIdentities(()), Row::SentBeforeRestore(sent.into())];
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region(US), meridian_model::Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/conversion-rows-v16.hex"));
}
