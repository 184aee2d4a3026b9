//! Access keys, and the keys for session tokens.

use super::*;

#[test]
fn access_keys_belong_to_users_and_to_root_users() {
    let mut home = home();
    home.done(create_access_key(Some("alice"), 1));
    home.done(create_access_key(None, 2));
    let owners = |user: Option<&str>| -> Vec<String> {
        let user = user.map(user_id);
        home.state
            .identities()
            .access_keys_of(account(), user.as_ref())
            .map(|row| row.id.to_string())
            .collect()
    };
    assert_eq!(owners(Some("alice")), ["AKIA0000000000000001"]);
    assert_eq!(owners(None), ["AKIA0000000000000002"]);
    let update = |user: Option<&str>, id| IdentityChange::UpdateAccessKey {
        account: account(),
        user: user.map(user_id),
        id: access_key_id(id),
        status: AccessKeyStatus::Inactive,
    };
    home.done(update(Some("alice"), 1));
    let row = home.state.identities().access_key("AKIA0000000000000001").expect("exists");
    assert_eq!(row.status, AccessKeyStatus::Inactive);
    assert_eq!(
        home.refused(update(Some("alice"), 2)).code,
        ErrorCode::IamNoSuchEntity,
        "the key of another user"
    );
}

#[test]
fn a_waiting_message_does_not_get_the_secret_of_another_user() {
    let mut home = home();
    home.done(create_access_key(Some("alice"), 1));
    for (user, is_found) in [(Some("alice"), true), (Some("bob"), false), (None, false)] {
        let reference = SecretReference::AccessKey {
            id: access_key_id(1),
            account: account(),
            user: user.map(user_id),
            status: AccessKeyStatus::Active,
            created_at: home.now(),
        };
        let sealed = home.state.identities().sealed_secret(&reference);
        assert_eq!(sealed.is_some(), is_found, "{user:?}");
    }
}

#[test]
fn keys_for_session_tokens_settle_and_stay_until_their_tokens_have_expired() {
    let mut home = Place::home();
    let add = |number: u8| {
        IdentityChange::AddSessionKey(NewSessionKey {
            id: session_key_id(number),
            sealed: sealed(),
        })
    };
    home.done(add(1));
    let sealing =
        |home: &Place| home.state.identities().sealing_session_key(home.now()).expect("one").id;
    assert_eq!(sealing(&home), session_key_id(1), "the only key is used immediately");
    assert_eq!(home.refused(add(2)).code, ErrorCode::IamConcurrentModification);
    home.wait(SESSION_KEY_AGE_MIN);
    home.done(add(2));
    assert_eq!(sealing(&home), session_key_id(1), "the new key has not reached all Regions yet");
    home.wait(std::time::Duration::from_hours(1));
    assert_eq!(sealing(&home), session_key_id(2));
    home.wait(SESSION_KEY_AGE_MIN);
    home.done(add(3));
    let ids: Vec<_> = home.state.identities().session_keys().map(|row| row.id).collect();
    assert_eq!(ids, [session_key_id(2), session_key_id(3)]);
    assert_eq!(
        home.state.identities().sealing_session_key(Timestamp::default()).expect("one").id,
        session_key_id(2)
    );
}
