//! What revocations from another Region do to the rows here.

use meridian_model::{EntityKind, Timestamp};
use meridian_state::records::identity_changes::{Membership, NewSessionKey};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::revocations::Revocation;
use meridian_state::{IdentityChange, Op};

use crate::identity_world::*;

fn home_with_principals(format: u8) -> Place {
    let mut home = Place::home();
    home.run(Op::RaiseFormat(format)).unwrap();
    home.done(create_user("alice"));
    home.done(create_role("worker"));
    home
}

fn deliver(place: &mut Place, revocations: Vec<Revocation>) {
    let message = Delivered::Plain(Message::Revoked(revocations));
    let from = region("eu-west-1");
    place.run(Op::ApplyMessage { from, sequence: 1, committed_at: place.now(), message }).unwrap();
}

#[test]
fn nothing_refers_to_a_revoked_user_or_role() {
    let mut other = home_with_principals(OWNERSHIP_FORMAT);
    other.done(IdentityChange::DeleteEntity(entity(EntityKind::User, "alice")));
    other.done(IdentityChange::DeleteEntity(entity(EntityKind::Role, "worker")));
    for format in [OWNERSHIP_FORMAT - 1, OWNERSHIP_FORMAT] {
        let mut home = home_with_principals(format);
        home.done(create_access_key(Some("alice"), 1));
        home.done(create_group("staff"));
        let member = Membership { account: account(), user: name("alice"), group: name("staff") };
        home.done(IdentityChange::AddUserToGroup(member));
        home.done(create_profile("machine"));
        home.done(add_role("machine", "worker"));

        deliver(&mut home, other.state.revocations().cloned().collect());
        if format < OWNERSHIP_FORMAT {
            assert!(home.state.identities().exists(&entity(EntityKind::User, "alice")));
            home.run(Op::RaiseFormat(OWNERSHIP_FORMAT)).unwrap();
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
    let mut home = home_with_principals(OWNERSHIP_FORMAT);
    let id = format!("SESSIONSBEFORE{}", u64::MAX).parse().unwrap();
    deliver(&mut home, vec![Revocation { at: Timestamp::from_millis(u64::MAX), id }]);
    let id = session_key_id(1);
    home.done(IdentityChange::AddSessionKey(NewSessionKey { id, sealed: sealed() }));
    assert_eq!(home.state.identities().session_key(id).unwrap().created_at, home.now());
}
