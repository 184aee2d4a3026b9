//! Identities in several Regions: replication from the home Region, and changes of the home and of
//! the list of Regions.

use meridian_model::EntityKind;
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::identity_changes::{IdentityChange, NewSessionKey};
use meridian_state::records::identity_messages::{IdentityMessage, SecretReference};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::{IdentityRow, Op, OutboxRow, RegionState};
use proptest::prelude::*;

use crate::identity_world::*;
use crate::world::carried;

pub(crate) const US: &str = "us-east-1";
pub(crate) const EU: &str = "eu-west-1";
pub(crate) const SOUTH: &str = "ap-southeast-1";
pub(crate) const ALL: [&str; 3] = [US, EU, SOUTH];

pub(crate) struct World(Vec<(&'static str, Place)>);

impl World {
    /// Three Regions that agree on the home.
    pub(crate) fn new() -> Self {
        Self::in_format(COMMAND_FORMAT)
    }

    pub(crate) fn in_format(format: u8) -> Self {
        let mut world = Self(ALL.map(|name| (name, Place::in_format(name, format))).into());
        for at in ALL {
            world.at(at).done(regions(US, &ALL));
        }
        world.settle();
        world
    }

    /// Regions that do not know each other.
    pub(crate) fn strangers() -> Self {
        Self(ALL.map(|name| (name, Place::new(name))).into())
    }

    pub(crate) fn at(&mut self, name: &str) -> &mut Place {
        &mut self.0.iter_mut().find(|(known, _)| *known == name).expect("a Region of this world").1
    }

    pub(crate) fn state(&self, name: &str) -> &RegionState {
        &self.0.iter().find(|(known, _)| *known == name).expect("a Region of this world").1.state
    }

    fn waiting(&self, from: &str, to: &str) -> Option<OutboxRow> {
        self.state(from).outbox_for(&region(to)).next().map(|row| OutboxRow::clone(row))
    }

    /// Delivers all messages of one link.
    pub(crate) fn deliver(&mut self, from: &str, to: &str) {
        while self.deliver_one(from, to) {}
    }

    /// Delivers the oldest message of one link. Returns false if there is none.
    pub(crate) fn deliver_one(&mut self, from: &str, to: &str) -> bool {
        let Some(row) = self.waiting(from, to) else { return false };
        let sender = self.state(from);
        let revocation = sender.revocation_instead_of(&row.message);
        let message = carried(sender, revocation.as_ref().unwrap_or(&row.message));
        let from_region = region(from);
        let sequence = row.sequence;
        let committed_at = row.committed_at;
        let apply = Op::ApplyMessage { from: from_region, sequence, committed_at, message };
        self.at(to).run(apply).expect("messages are never refused");
        self.at(from)
            .run(Op::AcknowledgeOutbox { to: region(to), through: sequence })
            .expect("never refused");
        true
    }

    /// Delivers all messages.
    pub(crate) fn settle(&mut self) {
        let links = || ALL.into_iter().flat_map(|from| ALL.into_iter().map(move |to| (from, to)));
        for _ in 0..100 {
            if links().all(|(from, to)| self.waiting(from, to).is_none()) {
                return;
            }
            links().for_each(|(from, to)| self.deliver(from, to));
        }
        panic!("messages are still waiting after 100 rounds");
    }

    /// Returns all identities in a Region, without the list of Regions.
    pub(crate) fn known(&self, name: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        let is_shared = |table: u8| matches!(table, 15..=21 | 36..=38);
        self.state(name).rows().filter(|(id, _)| is_shared(id[0])).collect()
    }

    pub(crate) fn assert_alike(&self) {
        assert_eq!(self.known(EU), self.known(US));
        assert_eq!(self.known(SOUTH), self.known(US));
    }
}

fn add_session_key() -> IdentityChange {
    IdentityChange::AddSessionKey(NewSessionKey { id: session_key_id(1), sealed: sealed() })
}

/// Returns one change of each kind.
pub(crate) fn changes() -> Vec<IdentityChange> {
    vec![
        create_user("alice"),
        create_group("admins"),
        create_role("reader"),
        create_policy("one"),
        new_version("one", true),
        create_access_key(Some("alice"), 1),
        add_session_key(),
    ]
}

pub(crate) fn deactivate() -> IdentityChange {
    IdentityChange::UpdateAccessKey {
        account: account(),
        user: Some(user_id("alice")),
        id: access_key_id(1),
        status: AccessKeyStatus::Inactive,
    }
}

pub(crate) fn delete_key() -> IdentityChange {
    IdentityChange::DeleteAccessKey {
        account: account(),
        user: Some(user_id("alice")),
        id: access_key_id(1),
    }
}

#[test]
fn changes_of_the_home_reach_all_regions() {
    let mut world = World::new();
    for change in changes() {
        world.at(US).done(change);
    }
    world.settle();
    world.assert_alike();
    assert_eq!(world.known(EU).len(), 8);
    world.at(US).done(deactivate());
    world.settle();
    let status = |world: &World| {
        world.state(EU).identities().access_key("AKIA0000000000000001").map(|row| row.status)
    };
    assert_eq!(status(&world), Some(AccessKeyStatus::Inactive));
    world.at(US).done(delete_key());
    world.at(US).done(IdentityChange::DeleteEntity(entity(EntityKind::User, "alice")));
    world.settle();
    assert_eq!(status(&world), None);
    assert!(!world.state(EU).identities().exists(&entity(EntityKind::User, "alice")));
    world.assert_alike();
}

#[test]
fn a_region_that_was_cut_off_catches_up() {
    let mut world = World::new();
    for change in changes() {
        world.at(US).done(change);
    }
    world.at(US).done(delete_key()); // before its secret was sent
    world.deliver(US, SOUTH);
    assert_eq!(world.known(SOUTH), world.known(US));
    assert!(world.known(EU).is_empty(), "nothing has arrived there");
    world.settle();
    world.assert_alike();
}

#[test]
fn a_new_region_receives_everything_in_any_order_of_configuration() {
    for home_first in [true, false] {
        let mut world = World::strangers();
        world.at(US).done(regions(US, &[US, EU]));
        for change in changes() {
            world.at(US).done(change);
        }
        let configure = |world: &mut World, at: &str| {
            world.at(at).done(regions(US, &ALL));
            world.settle();
        };
        configure(&mut world, EU);
        for at in if home_first { [US, SOUTH] } else { [SOUTH, US] } {
            configure(&mut world, at);
        }
        world.assert_alike();
        world.at(US).done(deactivate());
        world.settle();
        world.assert_alike();
    }
}

#[test]
fn extra_rows_of_a_returning_region_are_deleted() {
    let mut world = World::new();
    for change in changes() {
        world.at(US).done(change);
    }
    world.settle();
    world.at(US).done(regions(US, &[US, EU])); // SOUTH is removed for a while
    world.at(US).done(delete_key());
    world.at(US).done(IdentityChange::DeleteEntity(entity(EntityKind::Group, "admins")));
    world.settle();
    assert!(
        world.state(SOUTH).identities().exists(&entity(EntityKind::Group, "admins")),
        "SOUTH does not know about the deletion"
    );
    world.at(US).done(regions(US, &ALL));
    world.settle();
    world.assert_alike();
}

#[test]
fn names_that_moved_while_a_region_was_away_are_found_there() {
    // Either of the two unique IDs may be the lower one.
    for (first, second) in [("a", "b"), ("b", "a")] {
        let mut world = World::new();
        world.at(US).done(create_user(first));
        world.settle();
        // SOUTH is removed for a while.
        world.at(US).done(regions(US, &[US, EU]));
        let rename = |from: &str, to: &str| IdentityChange::UpdateEntity {
            entity: entity(EntityKind::User, from),
            path: None,
            name: Some(name(to)),
        };
        world.at(US).done(rename(first, "carol"));
        world.at(US).done(create_user(second));
        world.at(US).done(rename(second, first));
        world.at(US).done(regions(US, &ALL));
        world.settle();
        for at in ALL {
            let id = |text: &str| {
                world
                    .state(at)
                    .identities()
                    .user(account(), &name(text))
                    .expect("exists")
                    .id
                    .clone()
            };
            assert_eq!((id("carol"), id(first)), (user_id(first), user_id(second)), "{at}");
        }
    }
}

#[test]
fn a_configuration_does_not_move_the_home() {
    let mut world = World::new();
    for at in ALL {
        world.at(at).done(regions(EU, &ALL));
    }
    world.settle();
    world.at(US).done(create_user("bob"));
    assert!(world.at(EU).refused(create_user("carol")).message.contains(US));
}

#[test]
fn a_damaged_row_is_found_and_repaired() {
    let mut world = World::new();
    world.at(US).done(create_provider("example.com/id"));
    world.settle();
    assert_eq!(count_differences(&mut world), 0);
    let damaged = world.state(EU).clone();
    let rows = damaged.rows().filter(|(id, _)| id[0] != 38);
    world.at(EU).state = RegionState::from_rows(region(EU), damaged.partition(), rows).unwrap();
    assert_eq!(count_differences(&mut world), 1);
    world.assert_alike();
    assert_eq!(count_differences(&mut world), 1, "repaired");
}

fn count_differences(world: &mut World) -> u64 {
    world.at(US).run(Op::SendDigests { to: region(EU) }).expect("never refused");
    world.settle();
    world.state(EU).link_health(&region(US)).differing_identities
}

#[test]
fn only_the_home_is_heard() {
    let mut world = World::new();
    world.at(US).done(create_user("alice"));
    world.settle();
    let before = world.known(EU);
    let alice =
        world.state(US).identities().user(account(), &name("alice")).expect("created").clone();
    let forged = [
        IdentityMessage::Put(IdentityRow::User(alice)),
        IdentityMessage::Delete(
            IdentityRow::User(
                world
                    .state(US)
                    .identities()
                    .user(account(), &name("alice"))
                    .expect("created")
                    .clone(),
            )
            .id(),
        ),
        IdentityMessage::Retain { after: None, through: None, ids: Vec::new() },
    ];
    let mut sequence = world.state(EU).cursor(&region(SOUTH)).last_applied;
    let mut apply = |world: &mut World, message: Delivered| {
        sequence += 1;
        let from = region(SOUTH);
        let committed_at = meridian_model::Timestamp::default();
        world
            .at(EU)
            .run(Op::ApplyMessage { from, sequence, committed_at, message })
            .expect("never refused");
    };
    for message in forged {
        apply(&mut world, Delivered::Plain(Message::Identity(Box::new(message))));
    }
    let reference = SecretReference::SessionKey {
        id: session_key_id(9),
        created_at: meridian_model::Timestamp::default(),
    };
    apply(&mut world, Delivered::Secret { reference, sealed: sealed() });
    assert_eq!(world.known(EU), before);
    assert_eq!(world.waiting(EU, SOUTH), None, "no answer is sent");
}

#[test]
fn the_list_of_regions_is_not_replicated() {
    let mut world = World::new();
    let row = world.state(US).identities().regions().expect("known").clone();
    let sequence = world.state(EU).cursor(&region(US)).last_applied;
    for (step, message) in [
        IdentityMessage::Put(IdentityRow::Regions(row)),
        IdentityMessage::Delete(meridian_state::records::rows::IdentityRowId::Regions),
        IdentityMessage::Retain { after: None, through: None, ids: Vec::new() },
    ]
    .into_iter()
    .enumerate()
    {
        let message = Delivered::Plain(Message::Identity(Box::new(message)));
        let from = region(US);
        let sequence = sequence + 1 + step as u64;
        let committed_at = meridian_model::Timestamp::default();
        world
            .at(EU)
            .run(Op::ApplyMessage { from, sequence, committed_at, message })
            .expect("never refused");
    }
    assert!(world.state(EU).identities().regions().is_some());
}

/// Changes with only a few names, so that they affect each other.
fn any_change() -> impl Strategy<Value = IdentityChange> {
    let names = || prop::sample::select(vec!["a", "B", "c"]);
    let kinds = prop::sample::select(vec![EntityKind::User, EntityKind::Group, EntityKind::Role]);
    let entities = (kinds, names()).prop_map(|(kind, text)| entity(kind, text)).boxed();
    let entities_of = || entities.clone();
    prop_oneof![
        names().prop_map(create_user),
        names().prop_map(create_group),
        names().prop_map(create_role),
        names().prop_map(create_policy),
        names().prop_map(|text| new_version(text, true)),
        (names(), 1u8..6).prop_map(|(text, number)| create_access_key(Some(text), number)),
        (names(), 1u8..6).prop_map(|(text, number)| IdentityChange::DeleteAccessKey {
            account: account(),
            user: Some(user_id(text)),
            id: access_key_id(number)
        }),
        entities_of().prop_map(IdentityChange::DeleteEntity),
        (entities_of(), names()).prop_map(|(entity, text)| IdentityChange::AttachPolicy {
            entity,
            policy: policy_arn(text)
        }),
        (entities_of(), names()).prop_map(|(entity, text)| IdentityChange::DetachPolicy {
            entity,
            policy: policy_arn(text)
        }),
        (entities_of(), names()).prop_map(|(entity, text)| IdentityChange::PutInlinePolicy {
            entity,
            policy: name(text),
            document: "{}".into()
        }),
        names().prop_map(|text| IdentityChange::DeletePolicy {
            account: account(),
            policy: name(text)
        }),
        (names(), names()).prop_map(|(user, group)| {
            let membership = meridian_state::records::identity_changes::Membership {
                account: account(),
                user: name(user),
                group: name(group),
            };
            IdentityChange::AddUserToGroup(membership)
        }),
        (entities_of(), names()).prop_map(|(entity, text)| IdentityChange::UpdateEntity {
            entity,
            path: None,
            name: Some(name(text))
        }),
        Just(regions(US, &[US, EU])),
        Just(regions(US, &ALL)),
    ]
}

/// Real IDs are random, but these tests derive them from names.
fn reuses_id(state: &RegionState, change: &IdentityChange) -> bool {
    let id = match change {
        IdentityChange::CreateUser(user) => &user.id,
        IdentityChange::CreateRole(role) => &role.id,
        _ => return false,
    };
    state.is_revoked(&id.as_str().parse().expect("valid"))
}

proptest! {
    #![proptest_config(crate::interleavings::config())]

    #[test]
    fn whatever_happens_every_region_ends_with_what_the_home_has(
        steps in prop::collection::vec(
            (any_change(), prop::option::of(prop::sample::select(vec![EU, SOUTH]))),
            0..60,
        ),
    ) {
        let mut world = World::new();
        for (change, delivered) in steps {
            if reuses_id(world.state(US), &change) {
                continue;
            }
            let _ = world.at(US).run(Op::Identity(Box::new(change))); // many are refused
            if let Some(to) = delivered {
                world.deliver(US, to);
            }
        }
        let _ = world.at(US).run(Op::Identity(Box::new(regions(US, &ALL))));
        world.settle();
        prop_assert_eq!(world.known(EU), world.known(US));
        prop_assert_eq!(world.known(SOUTH), world.known(US));
        // The indexes must match the rows.
        let state = world.state(US);
        let restored =
            RegionState::from_rows(region(US), meridian_model::Partition::Aws, state.rows())
                .expect("valid rows");
        for text in ["a", "B", "c"] {
            let one = state.identities();
            let other = restored.identities();
            let policy = policy_arn(text);
            prop_assert!(one.users_of_policy(&policy).eq(other.users_of_policy(&policy)));
            if let Some(group) = one.group(account(), &name(text)) {
                prop_assert!(one.users_in(group, None).eq(other.users_in(group, None)));
            }
            let id = user_id(text);
            prop_assert!(
                one.access_keys_of(account(), Some(&id))
                    .eq(other.access_keys_of(account(), Some(&id)))
            );
            let has_keys = one.access_keys_of(account(), Some(&id)).next().is_some();
            prop_assert!(
                !has_keys || one.user_by_id(id.as_str()).is_some(),
                "access keys without a user"
            );
            prop_assert_eq!(one.user(account(), &name(text)), other.user(account(), &name(text)));
        }
    }
}

#[test]
fn a_home_that_was_lost_is_fenced_on_its_return_whatever_its_configuration_says() {
    let mut world = World::new();
    world.at(US).done(create_user("alice"));
    world.settle();
    world
        .at(EU)
        .run(Op::MoveIdentityHome { to: region(US) })
        .expect_err("only the new home accepts this");
    world.at(EU).run(Op::MoveIdentityHome { to: region(EU) }).expect("moved");
    world.at(US).done(create_user("zombie")); // US does not know the new home yet
    world.at(EU).done(create_user("bob"));
    world.settle();
    world.assert_alike();
    for name in ALL {
        assert!(world.state(name).identities().is_home(&region(EU)), "{name}");
        world
            .at(name)
            .run(Op::Identity(Box::new(regions(US, &ALL))))
            .expect("stale configuration changes nothing");
        assert!(world.state(name).identities().is_home(&region(EU)), "{name}");
    }
    world.at(US).run(Op::Identity(Box::new(create_user("late")))).expect_err("fenced");
    world.at(SOUTH).run(Op::MoveIdentityHome { to: region(SOUTH) }).expect("moved again");
    world.settle();
    world.assert_alike();
    assert!(world.state(US).identities().is_home(&region(SOUTH)));
    world
        .at(EU)
        .run(Op::RemoveRegion { region: region(SOUTH) })
        .expect_err("the home is moved first");
}

#[test]
fn what_a_lost_home_changed_after_the_move_is_listed_there() {
    let mut world = World::new();
    for change in [create_user("alice"), create_access_key(Some("alice"), 1), create_role("reader")]
    {
        world.at(US).done(change);
    }
    world.settle();
    world.at(EU).run(Op::MoveIdentityHome { to: region(EU) }).expect("moved");
    let role = entity(EntityKind::Role, "reader");
    for change in [deactivate(), create_user("zombie"), IdentityChange::DeleteEntity(role)] {
        world.at(US).done(change);
    }
    world.at(EU).done(create_user("heir")); // differs, but is not a lost change
    world.settle();
    world.assert_alike();
    let lost =
        world.state(US).lost_identities().map(|row| format!("{} {}", row.lost.name, row.lost.what));
    let expected = [
        "arn:aws:iam::111122223333:user/team/zombie made or changed".to_owned(),
        format!("{} made inactive", access_key_id(1)),
    ];
    assert_eq!(lost.collect::<Vec<_>>(), expected);
    let role = entity(EntityKind::Role, "reader");
    assert!(!world.state(EU).identities().exists(&role), "a deletion is never lost");
    assert_eq!(world.state(EU).lost_identities().len(), 0);
}

#[test]
fn many_identities_arrive_as_one_copy() {
    let mut world = World::strangers();
    world.at(US).done(regions(US, &[US]));
    for number in 0..1_200 {
        world.at(US).done(create_user(&format!("user{number:04}")));
    }
    for name in ALL {
        world.at(name).done(regions(US, &ALL));
    }
    world.settle();
    world.assert_alike();
}
