//! AWS managed keys: one for each service in an account, outside of the quotas, rotated every year.

use meridian_model::{AccountId, AliasName, KeyId, RotationType, Timestamp};
use meridian_state::records::command::{CreateKey, CreateManagedKey, RotateKey};
use meridian_state::records::keys::AutomaticRotation;
use meridian_state::tables::schedule::Due;
use meridian_state::{Command, CommandResult, Op, RegionState, apply};

use crate::world::{DAY_MS, US, creation, material};

fn key_id(number: u8) -> KeyId {
    KeyId::single_region([number; 16])
}

fn alias(service: &str) -> AliasName {
    format!("alias/aws/{service}").parse().expect("a valid name")
}

/// Returns the account of the keys of [`creation`].
fn account() -> AccountId {
    "111122223333".parse().expect("12 digits")
}

fn new_key(number: u8) -> CreateKey {
    let Op::CreateKey(key) = creation(key_id(number), material(number)) else {
        unreachable!("it creates a key")
    };
    key
}

/// Returns the operation that creates the key `number` for `service`.
fn managed(service: &str, number: u8) -> Op {
    let key = CreateKey { policy: Some(format!("{{\"Id\":\"{service}\"}}")), ..new_key(number) };
    Op::CreateManagedKey(CreateManagedKey { key, alias: alias(service) })
}

fn run(state: &mut RegionState, day: u64, op: Op) -> CommandResult {
    let command = Command { at: Timestamp::from_millis(day * DAY_MS), op };
    apply(state, &command).outcome.expect("not refused")
}

/// Returns the ID of the key in the result of a command.
fn made(result: &CommandResult) -> KeyId {
    let CommandResult::Key(key) = result else { panic!("no key: {result:?}") };
    key.key_id
}

#[test]
fn two_requests_at_the_same_time_make_one_key() {
    let mut state = crate::world::new_region(US);
    assert_eq!(made(&run(&mut state, 1, managed("ebs", 1))), key_id(1));
    let before: Vec<_> = state.rows().collect();
    assert_eq!(made(&run(&mut state, 1, managed("ebs", 2))), key_id(1), "the first one wins");
    assert_eq!(state.rows().collect::<Vec<_>>(), before);

    assert_eq!(made(&run(&mut state, 1, managed("s3", 3))), key_id(3), "another service");
    let mut elsewhere = new_key(4);
    elsewhere.account = "444455556666".parse().expect("12 digits");
    let elsewhere = CreateManagedKey { key: elsewhere, alias: alias("ebs") };
    let elsewhere = run(&mut state, 1, Op::CreateManagedKey(elsewhere));
    assert_eq!(made(&elsewhere), key_id(4), "another account");

    assert_eq!(state.alias(account(), &alias("ebs")).expect("made").target, key_id(1));
    assert_eq!(state.policy(key_id(1)), Some(r#"{"Id":"ebs"}"#));
    assert!(state.is_managed_key(key_id(1)) && !state.is_managed_key(key_id(2)));
}

#[test]
fn managed_keys_do_not_count_in_the_quota_of_keys() {
    let mut state = crate::world::new_region(US);
    run(&mut state, 1, managed("ebs", 1));
    run(&mut state, 1, managed("s3", 2));
    assert_eq!((state.key_count(account()), state.total_keys()), (0, 2));
    run(&mut state, 1, creation(key_id(3), material(3)));
    assert_eq!((state.key_count(account()), state.total_keys()), (1, 3));
}

#[test]
fn a_managed_key_rotates_every_365_days() {
    let mut state = crate::world::new_region(US);
    run(&mut state, 1, managed("ebs", 1));
    let next = |state: &RegionState| state.rotation(key_id(1)).expect("has a schedule").automatic;
    let on_day = |day: u64| {
        Some(AutomaticRotation { period_days: 365, next: Timestamp::from_millis(day * DAY_MS) })
    };
    assert_eq!(next(&state), on_day(366));
    let due = |state: &RegionState, day: u64| {
        state.due(Timestamp::from_millis(day * DAY_MS)).collect::<Vec<_>>()
    };
    assert_eq!(due(&state, 365), []);
    assert_eq!(due(&state, 366), [Due::Rotation(key_id(1))]);
    let rotate =
        RotateKey { key_id: key_id(1), kind: RotationType::Automatic, material: Some(material(2)) };
    run(&mut state, 366, Op::RotateKey(rotate));
    let current = state.key(key_id(1)).expect("exists").current_material.expect("has material");
    assert_eq!(current, material(2).id);
    assert_eq!(next(&state), on_day(731));
}
