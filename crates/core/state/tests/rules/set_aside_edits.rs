//! Ordinary edits of identities that have a set-aside version.

use meridian_model::EntityKind;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::identity_changes::{IdentityChange, Membership, OidcProviderUpdate};

use crate::identity_regions::{EU, US, World, deactivate};
use crate::identity_world::*;
use crate::set_aside::{assert_listed_everywhere, cluster, fork_of, id_of, inline, join_admins};

const PROVIDER: &str = "login.example.com";

/// Alice is an administrator with the policies "one" and "two". The old home alone makes `changes`.
fn discarding(changes: Vec<IdentityChange>) -> World {
    let mut world = cluster();
    let rows = [create_policy("one"), create_policy("two"), create_provider(PROVIDER)];
    for change in rows.into_iter().chain([attach("one"), attach("two"), join_admins()]) {
        world.at(US).done(change);
    }
    world.settle();
    fork_of(world, changes, Vec::new())
}

/// Makes each edit in the new home, and checks how many rows are set aside after it.
fn assert_left_after(mut world: World, edits: Vec<(IdentityChange, usize)>) {
    for (edit, left) in edits {
        world.at(EU).done(edit);
        world.settle();
        assert_listed_everywhere(&world, left);
    }
}

fn attach(policy: &str) -> IdentityChange {
    let (entity, policy) = (entity(EntityKind::User, "alice"), policy_arn(policy));
    IdentityChange::AttachPolicy { entity, policy }
}

fn detach(policy: &str) -> IdentityChange {
    let (entity, policy) = (entity(EntityKind::User, "alice"), policy_arn(policy));
    IdentityChange::DetachPolicy { entity, policy }
}

fn leave_admins() -> IdentityChange {
    let (user, group) = (name("alice"), name("admins"));
    IdentityChange::RemoveUserFromGroup(Membership { account: account(), user, group })
}

fn activate() -> IdentityChange {
    IdentityChange::UpdateAccessKey {
        account: account(),
        user: Some(user_id("alice")),
        id: access_key_id(1),
        status: AccessKeyStatus::Active,
    }
}

#[test]
fn an_edit_to_another_part_of_a_user_leaves_its_restriction() {
    let edits = [inline("Deny"), detach("two"), attach("two"), leave_admins(), join_admins()];
    assert_left_after(discarding(vec![detach("one")]), edits.map(|edit| (edit, 1)).into());
}

#[test]
fn repeating_or_reversing_the_only_difference_settles_it() {
    let pairs = [
        (detach("one"), attach("one")),
        (leave_admins(), join_admins()),
        (deactivate(), activate()),
        (inline("Deny"), inline("Allow")),
    ];
    for (change, reversal) in pairs {
        for edit in [change.clone(), reversal] {
            assert_left_after(discarding(vec![change.clone()]), vec![(edit, 0)]);
        }
    }
}

#[test]
fn a_row_with_two_differences_stays_until_both_are_gone() {
    let world = discarding(vec![detach("one"), detach("two")]);
    assert_left_after(world, vec![(attach("one"), 1), (detach("one"), 1), (detach("two"), 0)]);
}

#[test]
fn new_thumbprints_and_policy_versions_settle_nothing() {
    let url = PROVIDER.to_owned();
    let no_provider = IdentityChange::DeleteOidcProvider { account: account(), url: url.clone() };
    let update = OidcProviderUpdate::Thumbprints(vec!["a".repeat(40)]);
    let edits = [
        IdentityChange::UpdateOidcProvider { account: account(), url, update },
        new_version("one", false),
        IdentityChange::DeletePolicyVersion { account: account(), policy: name("one"), version: 2 },
    ];
    let world = discarding(vec![new_version("one", true), no_provider]);
    assert_left_after(world, edits.map(|edit| (edit, 3)).into());
}

#[test]
fn the_home_knows_which_rows_have_changed_on_both_sides() {
    let mut world = discarding(vec![detach("one"), deactivate()]);
    assert!(world.state(EU).set_aside_rows_changed_since().is_empty());
    world.at(EU).done(inline("Deny"));
    assert_eq!(world.state(EU).set_aside_rows_changed_since(), [id_of(&world, "alice")].into());
}
