//! Identity changes that a newer copy discards: where they are kept, and how they are decided.

use std::sync::Arc;

use meridian_model::{EntityKind, ErrorCode, Partition};
use meridian_state::records::identities::{AccessKeyStatus, UserRecord};
use meridian_state::records::identity_changes::{IdentityChange, Membership, NewRole};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::ownership::Record;
use meridian_state::records::plans::{OwnerChange, Plan, PlanChange, Terms};
use meridian_state::records::quorum::QuorumChange;
use meridian_state::records::rows::{IdentityRow, Row};
use meridian_state::records::set_aside::{
    Listing, Origin, SetAsideChoice, SetAsideId, SetAsideMessage, SetAsideRow,
};
use meridian_state::{Op, RegionState};

use crate::identity_regions::{ALL, EU, SOUTH, US, World, deactivate, delete_key};
use crate::identity_world::*;
use crate::world::carried;

/// Alice has access key 1, and her account has the group "admins".
pub(crate) fn cluster() -> World {
    let mut world = World::new();
    for change in
        [create_user("alice"), create_access_key(Some("alice"), 1), create_group("admins")]
    {
        world.at(US).done(change);
    }
    world.settle();
    world
}

/// Promotes eu-west-1, makes changes in both homes, and reconnects them.
fn fork(old: Vec<IdentityChange>, new: Vec<IdentityChange>) -> World {
    fork_of(cluster(), old, new)
}

pub(crate) fn fork_of(
    mut world: World,
    old: Vec<IdentityChange>,
    new: Vec<IdentityChange>,
) -> World {
    world.at(EU).run(Op::MoveIdentityHome { to: region(EU) }).expect("promoted");
    world.deliver(EU, SOUTH);
    for (at, changes) in [(US, old), (EU, new)] {
        for change in changes {
            world.at(at).done(change);
        }
    }
    world.settle();
    world
}

pub(crate) fn ids(state: &RegionState) -> Vec<SetAsideId> {
    state.set_aside().map(|row| row.id).collect()
}

fn id_of(world: &World, name: &str) -> SetAsideId {
    let state = world.state(EU);
    state.set_aside().find(|row| state.name_of_set_aside(row).ends_with(name)).expect(name).id
}

pub(crate) fn assert_listed_everywhere(world: &World, count: usize) {
    assert_eq!(ids(world.state(EU)).len(), count);
    assert_eq!(ids(world.state(US)), ids(world.state(EU)));
    assert_eq!(ids(world.state(SOUTH)), ids(world.state(EU)));
}

pub(crate) fn put_back(ids: &[SetAsideId]) -> IdentityChange {
    let put_back = ids.iter().copied().collect();
    IdentityChange::DecideSetAside(SetAsideChoice { put_back, ..SetAsideChoice::default() })
}

pub(crate) fn dismiss(ids: &[SetAsideId]) -> IdentityChange {
    let dismiss = ids.iter().copied().collect();
    IdentityChange::DecideSetAside(SetAsideChoice { dismiss, ..SetAsideChoice::default() })
}

pub(crate) fn inline(document: &str) -> IdentityChange {
    let entity = entity(EntityKind::User, "alice");
    IdentityChange::PutInlinePolicy { entity, policy: name("p"), document: document.into() }
}

pub(crate) fn join_admins() -> IdentityChange {
    let (user, group) = (name("alice"), name("admins"));
    IdentityChange::AddUserToGroup(Membership { account: account(), user, group })
}

fn status(state: &RegionState, key: u8) -> Option<AccessKeyStatus> {
    state.identities().access_key(access_key_id(key).as_str()).map(|row| row.status)
}

pub(crate) fn alice(state: &RegionState) -> UserRecord {
    UserRecord::clone(state.identities().user(account(), &name("alice")).expect("exists"))
}

/// Applies a message that no outbox has. Only the receiver's cursor moves.
fn inject(world: &mut World, from: &str, to: &str, message: Delivered) {
    let place = world.at(to);
    let sequence = place.state.cursor(&region(from)).last_applied + 1;
    let op = Op::ApplyMessage { from: region(from), sequence, committed_at: place.now(), message };
    place.run(op).expect("messages are never refused");
}

fn everything_in(state: &RegionState) -> Vec<Delivered> {
    state.set_aside_messages().iter().map(|message| carried(state, message)).collect()
}

#[test]
fn discarded_rows_are_laid_over_the_current_ones_in_every_region() {
    let no_group = IdentityChange::DeleteEntity(entity(EntityKind::Group, "admins"));
    let mut world = fork(vec![deactivate(), no_group], vec![create_user("heir")]);
    assert_listed_everywhere(&world, 2);
    let _built_before_the_next_change = world.state(EU).with_set_aside_rows(account());
    world.at(EU).done(create_user("later"));
    world.settle();
    for at in ALL {
        let state = world.state(at);
        assert_eq!(status(state, 1), Some(AccessKeyStatus::Active));
        assert!(state.with_set_aside_rows(other_account()).is_empty());
        let [overlay] = &state.with_set_aside_rows(account())[..] else { panic!("one history") };
        assert_eq!(status(overlay, 1), Some(AccessKeyStatus::Inactive));
        assert!(!overlay.identities().exists(&entity(EntityKind::Group, "admins")));
        for user in ["heir", "later"] {
            assert!(overlay.identities().exists(&entity(EntityKind::User, user)), "{user} in {at}");
        }
    }
}

#[test]
fn a_replaced_access_key_stays_deleted_and_its_successor_can_be_put_back() {
    let mut world = fork(vec![create_access_key(Some("alice"), 2), delete_key()], Vec::new());
    assert_listed_everywhere(&world, 1);
    let listed = ids(world.state(EU));
    assert_eq!(world.at(SOUTH).refused(put_back(&listed)).code, ErrorCode::IamInvalidInput);
    world.at(EU).done(put_back(&listed));
    world.settle();
    assert_listed_everywhere(&world, 0);
    world.assert_alike();
    assert_eq!(
        [1, 2].map(|key| status(world.state(US), key)),
        [None, Some(AccessKeyStatus::Active)]
    );
}

#[test]
fn a_change_that_two_regions_discard_is_listed_once() {
    let mut world = cluster();
    world.at(US).done(deactivate());
    world.deliver(US, SOUTH);
    world.at(US).done(inline("Deny"));
    world.at(EU).run(Op::MoveIdentityHome { to: region(EU) }).expect("promoted");
    for _ in 0..3 {
        world.deliver(EU, SOUTH);
        world.deliver(SOUTH, EU);
    }
    assert_eq!(ids(world.state(EU)).len(), 1, "from the third Region");
    world.settle();
    assert_listed_everywhere(&world, 2);
}

#[test]
fn messages_merge_in_any_order_and_a_decided_row_never_returns() {
    let mut world = fork(vec![deactivate(), inline("Deny"), create_role("reader")], Vec::new());
    let stale = everything_in(world.state(US));
    let (key, role) = (id_of(&world, access_key_id(1).as_str()), id_of(&world, "reader"));
    world.at(EU).done(dismiss(&[key]));
    world.at(EU).done(inline("overwrites the set-aside policy"));
    world.settle();
    assert_listed_everywhere(&world, 1);
    for message in stale.into_iter().chain(everything_in(world.state(EU))).rev() {
        inject(&mut world, US, SOUTH, message);
    }
    assert_eq!(ids(world.state(SOUTH)), [role]);
    assert!(world.state(SOUTH).outbox_for(&region(EU)).next().is_none(), "nothing was new");
}

#[test]
fn a_row_restricts_until_the_change_that_put_it_back_has_arrived() {
    let mut world = fork(vec![deactivate()], Vec::new());
    let listed = ids(world.state(EU));
    world.at(EU).done(put_back(&listed));
    world.deliver(EU, US);
    world.deliver(US, SOUTH);
    assert_eq!(status(world.state(SOUTH), 1), Some(AccessKeyStatus::Active));
    assert_eq!(ids(world.state(SOUTH)), listed);
    world.settle();
    assert_eq!(status(world.state(SOUTH), 1), Some(AccessKeyStatus::Inactive));
    assert_listed_everywhere(&world, 0);
}

#[test]
fn a_decision_that_is_discarded_itself_leaves_its_rows_undecided() {
    let mut world = fork(vec![deactivate()], Vec::new());
    let listed = ids(world.state(EU));
    world.at(EU).done(dismiss(&listed));
    world.at(SOUTH).run(Op::MoveIdentityHome { to: region(SOUTH) }).expect("promoted");
    world.settle();
    assert!(world.state(EU).identities().is_home(&region(SOUTH)));
    assert_listed_everywhere(&world, 1);

    world.at(SOUTH).done(dismiss(&listed));
    world.settle();
    assert_listed_everywhere(&world, 0);
}

#[test]
fn a_region_that_missed_the_messages_gets_the_rows_from_a_resync_or_a_digest() {
    for is_trimmed in [true, false] {
        let mut world = fork(vec![create_access_key(Some("alice"), 2), inline("Deny")], Vec::new());
        let rows = world.state(SOUTH).rows().filter(|(id, _)| id[0] != 140);
        let emptied = RegionState::from_rows(region(SOUTH), Partition::Aws, rows).unwrap();
        world.at(SOUTH).state = emptied;
        assert!(ids(world.state(SOUTH)).is_empty());
        world.at(US).run(Op::SendDigests { to: region(SOUTH) }).unwrap();
        if is_trimmed {
            world.at(US).run(Op::TrimOutbox { to: region(SOUTH), through: u64::MAX }).unwrap();
        }
        world.settle();
        assert_listed_everywhere(&world, 2);
    }
}

#[test]
fn rows_that_depend_on_each_other_are_put_back_together() {
    let (entity, policy) = (entity(EntityKind::User, "bob"), policy_arn("one"));
    let attach = IdentityChange::AttachPolicy { entity, policy };
    let old =
        vec![create_user("bob"), create_access_key(Some("bob"), 2), create_policy("one"), attach];
    let mut world = fork(old, Vec::new());
    let (key, user) = (id_of(&world, access_key_id(2).as_str()), id_of(&world, "bob"));
    let refusal = world.at(EU).refused(put_back(&[key]));
    assert!(refusal.message.contains(&format!("depends on change {user}")), "{refusal}");
    let all = ids(world.state(EU));
    for left_out in all.iter().filter(|id| **id != key) {
        let others: Vec<_> = all.iter().copied().filter(|id| id != left_out).collect();
        world.at(EU).refused(put_back(&others));
    }
    world.at(EU).done(put_back(&all));
    world.settle();
    assert_listed_everywhere(&world, 0);
    assert_eq!(status(world.state(SOUTH), 2), Some(AccessKeyStatus::Active));
}

#[test]
fn a_role_gets_its_old_id_back_once_its_name_is_free() {
    let id = "AROA00000000NAMESAKE".parse().unwrap();
    let namesake = NewRole { id, linked_service: None, ..service_linked_role("Reader") };
    let mut world = fork(vec![create_role("reader")], vec![IdentityChange::CreateRole(namesake)]);
    let listed = ids(world.state(EU));
    assert!(world.at(EU).refused(put_back(&listed)).message.contains("name has been taken"));
    world.at(EU).done(IdentityChange::DeleteEntity(entity(EntityKind::Role, "Reader")));
    world.at(EU).done(put_back(&listed));
    world.settle();
    let role = world.state(US).identities().role(account(), &name("reader")).unwrap();
    assert_eq!(role.id.as_str(), "AROA000000000READER");
}

#[test]
fn a_row_that_changed_on_both_sides_is_replaced_whole() {
    let mut world = fork(vec![inline("Deny")], vec![join_admins()]);
    assert_eq!(alice(world.state(EU)).groups.len(), 1);
    let listed = ids(world.state(EU));
    world.at(EU).done(put_back(&listed));
    let user = alice(world.state(EU));
    assert_eq!((user.groups.len(), user.policies.inline.len()), (0, 1));
}

#[test]
fn a_deletion_is_not_put_back_while_the_row_is_in_use() {
    let no_group = IdentityChange::DeleteEntity(entity(EntityKind::Group, "admins"));
    let mut world = fork(vec![no_group], vec![join_admins()]);
    let listed = ids(world.state(EU));
    assert!(world.at(EU).refused(put_back(&listed)).message.contains("still has members"));
}

#[test]
fn a_revoked_row_leaves_the_list_for_good() {
    let mut world = fork(vec![deactivate()], Vec::new());
    let (listed, stale) = (ids(world.state(EU)), everything_in(world.state(US)));
    world.at(SOUTH).done(delete_key());
    world.settle();
    assert_listed_everywhere(&world, 0);
    for message in stale {
        inject(&mut world, US, EU, message);
    }
    assert_eq!(world.at(EU).refused(put_back(&listed)).code, ErrorCode::NotFound);
}

#[test]
fn a_decision_needs_the_quorum_for_exactly_its_rows() {
    let mut world = fork(vec![deactivate()], Vec::new());
    let listed = ids(world.state(EU));
    let home = world.at(EU);
    let until = home.now().plus(std::time::Duration::from_hours(1));
    let approve = |action: String| {
        Op::Quorum(QuorumChange::Approve { action, operator: "ann".to_owned(), until })
    };
    home.run(approve("set-quorum:1".to_owned())).unwrap();
    home.run(Op::Quorum(QuorumChange::SetSize(1))).unwrap();
    let IdentityChange::DecideSetAside(choice) = put_back(&listed) else { unreachable!() };
    home.refused(put_back(&listed));
    home.run(approve(choice.action().to_string())).unwrap();
    home.refused(dismiss(&listed));
    home.done(put_back(&listed));
}

fn listing(generation: u32, row: &IdentityRow) -> Listing {
    let origin = Origin { generation, number: 0, home: region(SOUTH) };
    Listing {
        origin,
        position: 0,
        at: Place::new(US).now(),
        account: account(),
        row: row.id(),
        edited_at: None,
    }
}

#[test]
fn rows_from_another_region_are_checked_and_bounded_and_change_no_identity() {
    let mut world = cluster();
    let before = world.known(US);
    let user = IdentityRow::User(Arc::new(alice(world.state(US))));
    let mut list = |listing, version| {
        let message: Message = SetAsideMessage::Listed(listing, version).into();
        inject(&mut world, SOUTH, US, Delivered::Plain(message));
        ids(world.state(US)).len()
    };
    assert_eq!(list(listing(0, &user), None), 0, "a deleted user would be a revocation");
    let misfiled = Listing { account: other_account(), ..listing(0, &user) };
    assert_eq!(list(misfiled, Some(user.clone())), 0);
    let counts: Vec<_> = (0..10).map(|it| list(listing(it, &user), Some(user.clone()))).collect();
    assert_eq!(counts, [1, 2, 3, 4, 5, 6, 7, 8, 8, 8]);
    assert_eq!(world.known(US), before);
}

#[test]
fn putting_back_an_existing_access_key_keeps_its_secret() {
    let mut world = cluster();
    let mut key =
        Arc::clone(world.state(US).identities().access_key("AKIA0000000000000001").unwrap());
    Arc::make_mut(&mut key).sealed.nonce = [9; 12];
    let key = IdentityRow::AccessKey(key);
    let row = Row::SetAside(Arc::new(SetAsideRow::new(listing(0, &key), Some(key))));
    let rows = [(row.id().encode(), row.encode())];
    let sender = RegionState::from_rows(region(SOUTH), Partition::Aws, rows).unwrap();
    let before = world.known(US);
    inject(&mut world, SOUTH, US, everything_in(&sender).remove(0));
    let listed = ids(world.state(US));
    assert_eq!(listed.len(), 1);
    world.at(US).done(put_back(&listed));
    assert_eq!(world.known(US), before);
}

#[test]
fn with_signed_promotions_only_the_home_can_announce_a_decision() {
    let mut world = fork(vec![deactivate()], Vec::new());
    world.at(SOUTH).run(Op::RequireSignedPromotions(true)).unwrap();
    let rank = world.state(EU).identity_record().unwrap().rank.clone();
    let decided: Message = SetAsideMessage::Decided(rank, ids(world.state(EU))).into();
    for (from, left) in [(US, 1), (EU, 0)] {
        inject(&mut world, from, SOUTH, Delivered::Plain(decided.clone()));
        assert_eq!(ids(world.state(SOUTH)).len(), left);
    }
}

#[test]
fn a_region_that_has_the_change_of_a_decision_has_the_decision() {
    let mut world = fork(vec![deactivate()], Vec::new());
    world.at(SOUTH).run(Op::RequireSignedPromotions(true)).unwrap();
    let choice = dismiss(&ids(world.state(EU)));
    world.at(EU).done(choice);
    while world.state(SOUTH).identity_record() != world.state(EU).identity_record() {
        assert_eq!(ids(world.state(SOUTH)).len(), 1);
        assert!(world.deliver_one(EU, SOUTH));
    }
    assert_eq!(ids(world.state(SOUTH)), []);
}

/// Makes changes in the owner that its standby never gets, and lets the standby take over.
fn take_over_after(changes: Vec<IdentityChange>) -> World {
    let mut world = cluster();
    let terms = Terms::ring(&ALL.map(region), None, 15).remove(0);
    let enable = OwnerChange::Enable(Plan { terms, serial: 1, signed: None });
    world.at(US).run(Op::Plan(Box::new(PlanChange::Owner(enable)))).unwrap();
    let mut promoted = world.at(EU).clone();
    promoted.run(Op::MoveIdentityHome { to: region(EU) }).unwrap();
    let standby = promoted.state.identity_record().unwrap().owner().clone();
    let taken: Record = world.state(EU).identity_record().unwrap().taken_over(standby);
    let record = Row::IdentityRecord(Arc::new(taken));
    let is_outbox = |id: &[u8]| matches!(id[0], 8 | 9);
    let rows = promoted.state.rows().filter(|(id, _)| !is_outbox(id));
    let links = world.state(EU).rows().filter(|(id, _)| is_outbox(id));
    let rows = rows.chain(links).chain([(record.id().encode(), record.encode())]);
    let state = RegionState::from_rows(region(EU), Partition::Aws, rows).unwrap();
    world.at(EU).state = state;
    world.at(EU).run(Op::AskForIdentityReports).unwrap();
    for _ in 0..3 {
        world.deliver(EU, SOUTH);
        world.deliver(SOUTH, EU);
    }
    for change in changes {
        world.at(US).done(change);
    }
    world.settle();
    world.assert_alike();
    assert!(world.state(US).identities().is_home(&region(EU)));
    world
}

#[test]
fn a_takeover_sets_aside_only_what_may_have_taken_access_away() {
    let grants = || vec![create_user("bob"), create_access_key(Some("bob"), 2), join_admins()];
    assert_listed_everywhere(&take_over_after([grants(), vec![inline("Allow")]].concat()), 0);
    assert_listed_everywhere(&take_over_after(vec![deactivate()]), 1);
    assert_listed_everywhere(&take_over_after([grants(), vec![inline("Deny")]].concat()), 3);
}
