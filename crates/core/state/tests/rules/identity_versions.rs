//! Identities in Regions of different versions: a Region does not get tables that it does not know,
//! and receives them after its upgrade.

use meridian_model::EntityKind;
use meridian_state::records::identities::PROVIDER_FORMAT;
use meridian_state::records::identity_changes::IdentityChange;
use meridian_state::{Op, RegionState};

use crate::identity_regions::{ALL, EU, SOUTH, US, World};
use crate::identity_world::*;

const URL: &str = "example.com/id";

fn upgrade(world: &mut World, name: &str) {
    world.at(name).run(Op::RaiseFormat(PROVIDER_FORMAT)).expect("never refused");
}

/// One row of each new table.
fn create_newer(world: &mut World) {
    for change in [
        create_role("reader"),
        create_profile("reader"),
        add_role("reader", "reader"),
        create_alias("production"),
        create_provider(URL),
    ] {
        world.at(US).done(change);
    }
}

#[test]
fn an_older_region_gets_what_it_knows_and_the_rest_after_its_upgrade() {
    for order in [[EU, SOUTH], [SOUTH, EU]] {
        let mut world = World::new();
        upgrade(&mut world, US);
        create_newer(&mut world);
        world.at(US).done(create_user("alice"));
        world.settle();
        let knows_provider = |world: &World, at| {
            world.state(at).identities().oidc_provider(account(), URL).is_some()
        };
        for at in order {
            let identities = world.state(at).identities();
            assert!(identities.exists(&entity(EntityKind::User, "alice")), "{at}");
            assert!(!knows_provider(&world, at), "{at}");
            upgrade(&mut world, at);
            world.settle();
            assert!(knows_provider(&world, at), "{at}");
        }
        world.assert_alike();
        world
            .at(US)
            .done(IdentityChange::DeleteOidcProvider { account: account(), url: URL.to_owned() });
        world.settle();
        world.assert_alike();
    }
}

#[test]
fn a_region_that_is_upgraded_before_the_home_misses_nothing() {
    let mut world = World::new();
    upgrade(&mut world, EU);
    world.settle();
    upgrade(&mut world, US);
    create_newer(&mut world);
    upgrade(&mut world, SOUTH);
    world.settle();
    world.assert_alike();
}

#[test]
fn a_new_region_of_an_earlier_version_deletes_what_the_home_does_not_have() {
    let mut world = World::new();
    world.at(US).done(create_user("alice"));
    world.settle();
    upgrade(&mut world, US);
    world.at(US).done(regions(US, &[US, EU])); // SOUTH is removed for a while
    world.at(US).done(IdentityChange::DeleteEntity(entity(EntityKind::User, "alice")));
    create_newer(&mut world);
    world.at(US).done(regions(US, &ALL));
    world.settle();
    assert!(!world.state(SOUTH).identities().exists(&entity(EntityKind::User, "alice")));
    upgrade(&mut world, SOUTH);
    upgrade(&mut world, EU);
    world.settle();
    world.assert_alike();
}

#[test]
fn differences_in_newer_tables_are_found_and_repaired() {
    let mut world = World::new();
    for at in ALL {
        upgrade(&mut world, at);
    }
    create_newer(&mut world);
    world.settle();
    let differences = |world: &mut World| {
        world.at(US).run(Op::SendDigests { to: region(EU) }).expect("never refused");
        world.settle();
        world.state(EU).link_health(&region(US)).differing_identities
    };
    let before = differences(&mut world);
    assert_eq!(differences(&mut world), before, "the Regions agree");
    let damaged = world.state(EU).clone();
    let rows = damaged.rows().filter(|(id, _)| id[0] != 38);
    world.at(EU).state =
        RegionState::from_rows(region(EU), damaged.partition(), rows).expect("valid rows");
    assert_eq!(differences(&mut world), before + 1);
    world.assert_alike();
    assert_eq!(differences(&mut world), before + 1, "repaired");
}
