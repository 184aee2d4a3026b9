//! What revocations from another Region do to the rows here.

use std::time::Duration;

use meridian_model::{EntityKind, Timestamp};
use meridian_state::records::command::COMMAND_FORMAT;
use meridian_state::records::identity_changes::{Membership, NewSessionKey};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::revocations::Revocation;
use meridian_state::{IdentityChange, Op};

use crate::golden_files::assert_rows;
use crate::identity_world::*;

fn home_with_principals(format: u8) -> Place {
    let mut home = Place::in_format("us-east-1", 4);
    home.done(regions("us-east-1", &["us-east-1"]));
    home.run(Op::RaiseFormat(format)).unwrap();
    home.done(create_user("alice"));
    home.done(create_role("worker"));
    home
}

fn deliver(place: &mut Place, sequence: u64, revocations: Vec<Revocation>) {
    deliver_message(place, sequence, Message::Revoked(revocations));
}

fn deliver_message(place: &mut Place, sequence: u64, message: Message) {
    let message = Delivered::Plain(message);
    let from = region("eu-west-1");
    place.run(Op::ApplyMessage { from, sequence, committed_at: place.now(), message }).unwrap();
}

#[test]
fn nothing_refers_to_a_revoked_user_or_role() {
    let mut other = home_with_principals(COMMAND_FORMAT);
    other.done(IdentityChange::DeleteEntity(entity(EntityKind::User, "alice")));
    other.done(IdentityChange::DeleteEntity(entity(EntityKind::Role, "worker")));
    for format in [13, COMMAND_FORMAT] {
        let mut home = home_with_principals(format);
        home.done(create_access_key(Some("alice"), 1));
        home.done(create_group("staff"));
        let member = Membership { account: account(), user: name("alice"), group: name("staff") };
        home.done(IdentityChange::AddUserToGroup(member));
        home.done(create_profile("machine"));
        home.done(add_role("machine", "worker"));

        deliver(&mut home, 1, other.state.revocations().cloned().collect());
        if format < COMMAND_FORMAT {
            assert!(home.state.identities().exists(&entity(EntityKind::User, "alice")));
            home.run(Op::RaiseFormat(COMMAND_FORMAT)).unwrap();
        }
        let identities = home.state.identities();
        assert!(!identities.exists(&entity(EntityKind::User, "alice")));
        assert!(!identities.exists(&entity(EntityKind::Role, "worker")));
        assert!(identities.access_key(access_key_id(1).as_str()).is_none());
        assert_eq!(identities.instance_profile(account(), &name("machine")).unwrap().role, None);
        assert!(!home.state.lacks_administrator(account()));
        home.done(IdentityChange::DeleteEntity(entity(EntityKind::Group, "staff")));
    }
}

#[test]
fn no_region_retires_future_session_keys() {
    let mut home = home_with_principals(COMMAND_FORMAT);
    let id = format!("SESSIONSBEFORE{}", u64::MAX).parse().unwrap();
    deliver(&mut home, 1, vec![Revocation { at: Timestamp::from_millis(u64::MAX), id }]);
    let id = session_key_id(1);
    home.done(IdentityChange::AddSessionKey(NewSessionKey { id, sealed: sealed() }));
    assert_eq!(home.state.identities().session_key(id).unwrap().created_at, home.now());
}

/// Returns one more activation of an access key than a list can hold.
fn flood(place: &mut Place, key: u8) -> Vec<Revocation> {
    place.wait(Duration::from_secs(1));
    let key = access_key_id(key);
    let name = |number| format!("STATUS{}{number:020}A", key.as_str()).parse().unwrap();
    (0..=100_000).map(|number| Revocation { at: place.now(), id: name(number) }).collect()
}

/// Access keys 1 and 2 belong to one account, and 3 to another.
fn home_with_two_accounts(format: u8) -> Place {
    let mut home = home_with_principals(format);
    home.done(create_access_key(Some("alice"), 1));
    home.done(create_access_key(None, 2));
    home.done(create_administrator("neighbour", 3));
    home
}

#[test]
fn a_late_deletion_takes_effect_although_the_lists_are_full() {
    // The flood comes from the same account, from another one, or from an unknown one.
    for flooding_key in [2, 3, 4] {
        let mut home = home_with_two_accounts(COMMAND_FORMAT);
        let deletion = Revocation { at: home.now(), id: access_key_id(1) };
        let newer = flood(&mut home, flooding_key);
        deliver(&mut home, 1, newer);
        deliver(&mut home, 2, vec![deletion.clone()]);
        assert!(home.state.identities().access_key(deletion.id.as_str()).is_none());
        assert!(home.state.revocations().any(|kept| kept.id == deletion.id));
    }
}

fn one_revocation_of_each_kind(at: Timestamp) -> Vec<Revocation> {
    let names = [
        "AKIA0000000000000001",
        "AIDA0000000000ALICE",
        "AROA000000000WORKER",
        "STATUSAKIA000000000000000200000001700000000000I",
        "SESSIONKEY01010101010101010101010101010101",
        "SESSIONSBEFORE00000001700000000000",
    ];
    names.map(|name| Revocation { at, id: name.parse().unwrap() }).into()
}

#[test]
fn no_account_displaces_the_revocations_of_others() {
    for flooding_key in [3, 4] {
        let mut home = home_with_two_accounts(COMMAND_FORMAT);
        let earlier = one_revocation_of_each_kind(home.now());
        deliver(&mut home, 1, earlier.clone());
        let mut newer = flood(&mut home, flooding_key);
        let last = newer.split_off(100_000);
        deliver(&mut home, 2, newer);
        deliver(&mut home, 3, last);
        for revocation in &earlier {
            assert!(home.state.is_revoked(&revocation.id), "{revocation:?}");
        }
        assert_eq!(home.state.revocations().len(), earlier.len() + 100_000);
    }
}

#[test]
fn the_encoding_of_owned_revocations_stays_the_same() {
    let mut home = home_with_two_accounts(15);
    // With other Regions, the outbox rows cover the encoding of the messages too.
    home.done(regions("us-east-1", &["us-east-1", "us-west-2"]));
    let revocations = one_revocation_of_each_kind(home.now());
    deliver(&mut home, 1, revocations);
    assert_rows(&home.state, include_str!("../../golden/owned-revocation-rows-v15.hex"));
}

#[test]
fn a_region_that_never_had_the_keys_keeps_the_accounts_apart() {
    let mut home = home_with_two_accounts(COMMAND_FORMAT);
    let mut revocations = vec![Revocation { at: home.now(), id: access_key_id(1) }];
    revocations.extend(flood(&mut home, 3));
    home.done(regions("us-east-1", &["us-east-1", "eu-west-1", "us-west-2"]));
    deliver(&mut home, 1, revocations);

    let mut other = Place::home();
    other.wait(Duration::from_mins(1));
    let west = region("us-west-2");
    let sent = home.state.outbox_for(&west).map(|row| row.message.clone());
    let sent = sent.filter(|it| matches!(it, Message::Revoked(_) | Message::RevokedFor(..)));
    for (sequence, message) in (1..).zip(sent) {
        deliver_message(&mut other, sequence, message);
    }
    assert!(other.state.is_revoked(&access_key_id(1)));
    assert_eq!(other.state.revocations().len(), 100_001);
}
