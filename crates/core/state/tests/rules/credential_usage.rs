//! The last uses of access keys and roles.

use meridian_model::{EntityKind, Partition, Timestamp};
use meridian_state::records::credential_usage::{Credential, CredentialUse, UsageChange};
use meridian_state::records::rows::Row;
use meridian_state::{Command, IdentityChange, IdentityRow, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::identity_world::{
    Place, access_key_id, account, create_access_key, create_role, entity, region,
};

fn used(credential: &Credential, at: u64) -> CredentialUse {
    let (at, service) = (Timestamp::from_millis(at), "kms".to_owned());
    CredentialUse { credential: credential.clone(), at, region: region("eu-west-1"), service }
}

fn change(place: &mut Place, change: UsageChange) {
    place.run(Op::CredentialUsage(change)).unwrap();
}

#[test]
fn the_latest_use_is_kept_until_its_credential_is_deleted() {
    let mut home = Place::home();
    change(&mut home, UsageChange::Start);
    home.done(create_access_key(None, 1));
    let IdentityRow::Role(role) = home.done(create_role("app")) else { panic!("not a role") };
    let (key, role) = (Credential::AccessKey(access_key_id(1)), Credential::Role(role.id.clone()));
    change(&mut home, UsageChange::Record(vec![used(&key, 9), used(&key, 5), used(&role, 1)]));
    change(&mut home, UsageChange::Record(vec![used(&key, 7), used(&role, 2)]));
    assert_eq!(home.state.credential_use(&key), Some(&used(&key, 9)));
    assert_eq!(home.state.credential_use(&role), Some(&used(&role, 2)));

    let id = access_key_id(1);
    home.done(IdentityChange::DeleteAccessKey { account: account(), user: None, id });
    home.done(IdentityChange::DeleteEntity(entity(EntityKind::Role, "app")));
    assert_eq!(home.state.credential_uses().count(), 0);
    change(&mut home, UsageChange::Record(vec![used(&key, 10)]));
    assert_eq!(home.state.credential_uses().count(), 0);
}

#[test]
fn the_removal_of_a_silent_region_leaves_a_gap() {
    let mut home = Place::home();
    let complete_from = |home: &Place| home.state.use_tracking().unwrap().complete_from;
    change(&mut home, UsageChange::Start);
    change(&mut home, UsageChange::Silent(region("eu-west-1")));
    assert_eq!(complete_from(&home), Timestamp::from_millis(0));
    change(&mut home, UsageChange::Forget(region("eu-west-1")));
    assert_eq!(complete_from(&home), home.now());
}

#[test]
fn commands_and_rows_are_read_and_written() {
    let mut home = Place::home();
    home.done(create_access_key(None, 1));
    let key = Credential::AccessKey(access_key_id(1));
    let role = Credential::Role("AROA0000000000000001".parse().unwrap());
    let changes = [
        UsageChange::Start,
        UsageChange::Record(vec![used(&key, 5), used(&role, 6)]),
        UsageChange::Heard {
            region: region("eu-west-1"),
            complete_from: Timestamp::from_millis(7),
        },
        UsageChange::Silent(region("us-west-2")),
        UsageChange::Forget(region("us-west-1")),
    ];
    let commands =
        changes.map(|change| Command { at: home.now(), op: Op::CredentialUsage(change) });
    assert_commands(&commands, include_str!("../golden/credential-usage-commands-v16.hex"));

    for command in commands {
        home.run(command.op).unwrap();
    }
    let rows = home.state.rows().filter(|(id, value)| {
        matches!(Row::decode(id, value), Ok(Row::UseTracking(_) | Row::CredentialUse(_)))
    });
    let state = RegionState::from_rows(region("us-east-1"), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/credential-usage-rows-v16.hex"));
}
