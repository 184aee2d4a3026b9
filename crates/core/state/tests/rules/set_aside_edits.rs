//! Ordinary edits of identities that have a set-aside version.

use meridian_model::{EntityKind, PolicyTarget, Unit};
use meridian_state::records::accounts::{AccountChange, ControlPolicyRecord, UnitPolicyRecord};
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::identity_changes::{IdentityChange, Membership, OidcProviderUpdate};
use meridian_state::records::rows::IdentityRowId;
use meridian_state::{Op, RegionState};

use crate::identity_regions::{ALL, EU, US, World, deactivate};
use crate::identity_world::*;
use crate::set_aside::{
    alice, assert_listed_everywhere, cluster, dismiss, fork_of, ids, inline, join_admins, put_back,
};

const PROVIDER: &str = "login.example.com";

/// Alice is an administrator with the policies "one" and "two". The old home alone makes `changes`.
fn discarding(changes: Vec<IdentityChange>) -> World {
    fork_of(equipped(), changes, Vec::new())
}

fn equipped() -> World {
    let mut world = cluster();
    let rows = [create_policy("one"), create_policy("two"), create_provider(PROVIDER)];
    for change in rows.into_iter().chain([attach("one"), attach("two"), join_admins()]) {
        world.at(US).done(change);
    }
    world.settle();
    world
}

/// Returns what requests in `at` must be allowed by, besides the current rows.
fn overlay(world: &World, at: &str) -> RegionState {
    let mut overlays = world.state(at).with_set_aside_rows(account());
    assert_eq!(overlays.len(), 1);
    overlays.remove(0)
}

/// Checks after each edit that the set-aside rows are as they would be without the failover.
fn assert_like_one_history<T: PartialEq + std::fmt::Debug>(
    discarded: Vec<IdentityChange>,
    edits: Vec<IdentityChange>,
    view: impl Fn(&RegionState) -> T,
) {
    let mut unforked = equipped();
    for change in &discarded {
        unforked.at(US).done(change.clone());
    }
    let mut world = discarding(discarded);
    for edit in edits {
        let _may_be_refused = unforked.at(US).run(Op::Identity(Box::new(edit.clone())));
        world.at(EU).done(edit);
        world.settle();
        for at in ALL {
            assert_eq!(view(&overlay(&world, at)), view(unforked.state(US)), "in {at}");
        }
    }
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
    let edits = vec![inline("Deny"), detach("two"), attach("two"), leave_admins(), join_admins()];
    assert_like_one_history(vec![detach("one")], edits, alice);
}

fn attach_control(policy: &str) -> IdentityChange {
    let record =
        ControlPolicyRecord { account: account(), name: name(policy), document: "{}".into() };
    IdentityChange::Account(AccountChange::AttachPolicy(record))
}

fn detach_control(policy: &str) -> IdentityChange {
    IdentityChange::Account(AccountChange::DetachPolicy(account(), name(policy)))
}

#[test]
fn another_control_policy_neither_lifts_an_allow_list_nor_locks_the_account() {
    let names = |state: &RegionState| {
        let policies = state.identities().control_policies(&PolicyTarget::Account(account()));
        policies.into_iter().map(|(name, _)| name.clone()).collect::<Vec<_>>()
    };
    let allow_list = vec![attach_control("only-sns"), detach_control("FullAWSAccess")];
    for discarded in [allow_list, vec![attach_control("no-encrypt")]] {
        let edits = vec![attach_control("no-sign"), detach_control("no-sign")];
        assert_like_one_history(discarded, edits, names);
    }
}

fn unit() -> Unit {
    "o-a1b2c3d4e5/ou-root-11111111".parse().unwrap()
}

fn attach_to_unit(policy: &str) -> IdentityChange {
    let record = UnitPolicyRecord { unit: unit(), name: name(policy), document: "{}".into() };
    IdentityChange::Account(AccountChange::AttachUnitPolicy(record))
}

fn detach_from_unit(policy: &str) -> IdentityChange {
    IdentityChange::Account(AccountChange::DetachUnitPolicy(unit(), name(policy)))
}

fn policies_of_unit(state: &RegionState) -> Vec<String> {
    let policies = state.identities().control_policies(&PolicyTarget::Unit(unit()));
    policies.into_iter().map(|(name, _)| name.to_string()).collect()
}

#[test]
fn the_policies_of_a_unit_are_edited_like_those_of_an_account() {
    let allow_list = vec![attach_to_unit("only-sns"), detach_from_unit("FullAWSAccess")];
    for discarded in [allow_list, vec![attach_to_unit("no-encrypt")]] {
        let edits = vec![attach_to_unit("no-sign"), detach_from_unit("no-sign")];
        assert_like_one_history(discarded, edits, policies_of_unit);
    }
}

#[test]
fn a_discarded_policy_of_a_unit_restricts_any_account_until_it_is_put_back() {
    let mut world = discarding(vec![attach_to_unit("no-encrypt")]);
    let expected = ["FullAWSAccess", "no-encrypt"];
    for at in ALL {
        assert!(policies_of_unit(world.state(at)).is_empty());
        let overlays = world.state(at).with_set_aside_rows(other_account());
        assert_eq!(overlays.iter().map(policies_of_unit).collect::<Vec<_>>(), [expected]);
    }
    let listed = ids(world.state(EU));
    world.at(EU).done(put_back(&listed));
    world.settle();
    for at in ALL {
        assert_eq!(policies_of_unit(world.state(at)), expected);
        assert_eq!(world.state(at).set_aside().len(), 0);
    }
}

#[test]
fn a_policy_that_a_set_aside_user_has_outlasts_its_deletion() {
    let mut world = equipped();
    world.at(US).done(detach("one"));
    world.settle();
    let mut world = fork_of(world, vec![attach("one")], Vec::new());
    world.at(EU).done(IdentityChange::DeletePolicy { account: account(), policy: name("one") });
    world.settle();
    let overlay = overlay(&world, US);
    let policy = overlay.identities().policy(account(), &name("one")).expect("still attached");
    assert_eq!(overlay.identities().policy_versions(policy).count(), 1);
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
fn new_thumbprints_do_not_bring_a_deleted_provider_back() {
    let url = PROVIDER.to_owned();
    let deletion = IdentityChange::DeleteOidcProvider { account: account(), url: url.clone() };
    let update = OidcProviderUpdate::Thumbprints(vec!["a".repeat(40)]);
    let edit = IdentityChange::UpdateOidcProvider { account: account(), url, update };
    let exists =
        |state: &RegionState| state.identities().oidc_provider(account(), PROVIDER).is_some();
    assert_like_one_history(vec![deletion], vec![edit], exists);
}

#[test]
fn an_unused_policy_version_does_not_replace_a_set_aside_default() {
    let default_version = |state: &RegionState| {
        state.identities().policy(account(), &name("one")).expect("exists").default_version
    };
    let edits = vec![new_version("one", false)];
    assert_like_one_history(vec![new_version("one", true)], edits, default_version);
}

fn may_undo_an_edit(world: &World) -> bool {
    let home = world.state(EU);
    home.set_aside().any(|row| home.may_undo_an_edit(row))
}

#[test]
fn putting_a_row_back_keeps_the_edits_since_its_listing() {
    let mut world = discarding(vec![detach("one")]);
    let shown_before = ids(world.state(EU));
    world.at(EU).done(detach("two"));

    world.at(EU).refused(put_back(&shown_before));
    let listed = ids(world.state(EU));
    world.at(EU).done(put_back(&listed));
    assert!(alice(world.state(EU)).policies.attached.is_empty());
}

#[test]
fn the_home_knows_what_has_been_edited_since_the_failover() {
    let mut world = fork_of(equipped(), vec![detach("one")], vec![create_user("other")]);
    assert!(!may_undo_an_edit(&world));
    world.at(EU).done(inline("Deny"));
    assert!(may_undo_an_edit(&world));
    assert!(may_undo_an_edit(&fork_of(equipped(), vec![detach("one")], vec![detach("two")])));
}

#[test]
fn an_edit_to_one_control_policy_concerns_all_of_them() {
    let mut world = equipped();
    world.at(US).done(attach_control("only-sns"));
    world.settle();
    let (old, new) = (detach_control("only-sns"), detach_control("FullAWSAccess"));
    assert!(may_undo_an_edit(&fork_of(world, vec![old], vec![new])));
}

fn other_version() -> IdentityChange {
    IdentityChange::CreatePolicyVersion {
        account: account(),
        policy: name("one"),
        document: "allows everything".into(),
        set_as_default: false,
    }
}

#[test]
fn a_new_version_does_not_overwrite_an_undecided_one_with_the_same_number() {
    let mut world = discarding(vec![other_version()]);
    let home = world.state(EU);
    let policy = home.set_aside().find(|row| matches!(row.listing.row, IdentityRowId::Policy(_)));
    let policy = policy.expect("listed").id;
    world.at(EU).done(dismiss(&[policy]));
    assert_left_after(world, vec![(new_version("one", true), 1)]);
}

#[test]
fn a_new_default_version_does_not_select_a_set_aside_one_with_the_same_number() {
    let mut world = discarding(vec![other_version()]);
    world.at(EU).done(new_version("one", false));
    let shown_before = ids(world.state(EU));
    let policy = name("one");
    world.at(EU).done(IdentityChange::SetDefaultPolicyVersion {
        account: account(),
        policy,
        version: 2,
    });
    let overlay = overlay(&world, EU);
    let policy = overlay.identities().policy(account(), &name("one")).expect("exists");
    assert_eq!(policy.default_version, 1);
    world.at(EU).refused(put_back(&shown_before));
}

#[test]
fn a_restriction_lasts_until_the_edit_that_lifts_it_has_arrived() {
    let mut world = discarding(vec![detach("one"), detach("two")]);
    world.at(EU).done(attach("one"));
    while world.state(US).identity_record() != world.state(EU).identity_record() {
        assert!(alice(&overlay(&world, US)).policies.attached.is_empty());
        assert!(world.deliver_one(EU, US));
    }
    assert_eq!(alice(&overlay(&world, US)).policies.attached, [policy_arn("one")].into());
}
