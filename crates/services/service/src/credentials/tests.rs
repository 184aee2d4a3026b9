//! Tests of credentials: which ones are accepted, for how long, and when secrets are removed from
//! memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::LazyLock;
use std::time::Duration;

use meridian_crypto::session_token::PAYLOAD_LEN_MAX;
use meridian_crypto::{RootKey, SecretBinding, SessionKey, identity_secret};
use meridian_identity::StaticCredentials;
use meridian_identity::{
    AccessKey, Caller, CallerKind, ClaimedCredentials, CredentialFault, Session,
};
use meridian_model::{
    AccessKeyId, AccountId, EntityKind, EntityName, ErrorCode, Partition, Region, Timestamp,
    UniqueId,
};
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::identity_changes::{
    Entity, IdentityChange, NewAccessKey, NewRole, NewSessionKey, NewUser,
};
use meridian_state::{Command, Op, RegionState, apply};

use crate::credentials::cache::CredentialCache;
use crate::credentials::callers::{check_current, represented_caller};
use crate::credentials::lookup::Lookup;
use crate::credentials::sessions::{SessionGrant, SessionHolder, TemporaryCredentials};
use crate::key_ring::KeyRing;

static NO_CREDENTIALS: LazyLock<StaticCredentials> = LazyLock::new(StaticCredentials::new);

const KEY: &str = "AKIA0000000000000001";

/// A Region with the user alice and the role reader.
struct Fixture {
    ring: KeyRing,
    state: RegionState,
    cache: CredentialCache,
    now: Timestamp,
}

fn account() -> AccountId {
    "111122223333".parse().expect("valid")
}

fn region() -> Region {
    "us-east-1".parse().expect("valid")
}

fn name(text: &str) -> EntityName {
    text.parse().expect("valid")
}

fn unique_id(prefix: &str, number: u8) -> UniqueId {
    format!("{prefix}{number:017}").parse().expect("valid")
}

impl Fixture {
    fn new() -> Self {
        let ring = KeyRing::new(RootKey::generate().expect("random"), region());
        let state = RegionState::new(region(), Partition::Aws);
        let now = Timestamp::from_millis(1_700_000_000_000);
        let mut fixture = Self { ring, state, cache: CredentialCache::new(), now };
        let wrapped = fixture.ring.new_domain_key(now).expect("random");
        fixture.run(Op::AddDomainKey(wrapped));
        fixture.change(IdentityChange::SetRegions {
            home: region(),
            regions: BTreeSet::from([region()]),
        });
        fixture.create_alice(1);
        fixture.create_reader(1);
        fixture.add_session_key();
        fixture
    }

    fn run(&mut self, op: Op) {
        apply(&mut self.state, &Command { at: self.now, op }).outcome.expect("accepted");
    }

    fn change(&mut self, change: IdentityChange) {
        self.run(Op::Identity(Box::new(change)));
    }

    fn create_alice(&mut self, number: u8) {
        self.change(IdentityChange::CreateUser(NewUser {
            account: account(),
            name: name("alice"),
            path: "/team/".parse().expect("valid"),
            id: unique_id("AIDA", number),
            tags: BTreeMap::new(),
            boundary: None,
        }));
    }

    fn create_reader(&mut self, number: u8) {
        self.change(IdentityChange::CreateRole(NewRole {
            account: account(),
            name: name("reader"),
            path: "/team/".parse().expect("valid"),
            id: unique_id("AROA", number),
            tags: BTreeMap::new(),
            boundary: None,
            trust: "{}".into(),
            description: String::new(),
            session_seconds_max: 3_600,
            linked_service: None,
            attached: BTreeSet::new(),
        }));
    }

    fn new_session_key(&self) -> NewSessionKey {
        let key = SessionKey::generate().expect("random");
        let place = SecretBinding::SessionKey(key.id());
        let sealed = self.ring.seal_secret(&self.state, &place, &key.to_secret()).expect("sealed");
        NewSessionKey { id: key.id(), sealed }
    }

    fn add_session_key(&mut self) {
        let new = self.new_session_key();
        self.change(IdentityChange::AddSessionKey(new));
    }

    fn create_key(&mut self, is_alice: bool, text: &str) -> String {
        let id: AccessKeyId = text.parse().expect("valid");
        let user = is_alice.then(|| unique_id("AIDA", 1));
        let secret = identity_secret::generate_secret_access_key().expect("random");
        let place =
            SecretBinding::AccessKey { account: account(), user: user.clone(), id: id.clone() };
        let sealed = self.ring.seal_secret(&self.state, &place, &secret).expect("sealed");
        self.change(IdentityChange::CreateAccessKey(NewAccessKey {
            id,
            account: account(),
            user,
            sealed,
        }));
        String::from_utf8(secret.expose().to_vec()).expect("ASCII")
    }

    fn set_status(&mut self, status: AccessKeyStatus) {
        self.change(IdentityChange::UpdateAccessKey {
            account: account(),
            user: Some(unique_id("AIDA", 1)),
            id: KEY.parse().expect("valid"),
            status,
        });
    }

    fn lookup(&self) -> Lookup<'_> {
        Lookup {
            state: &self.state,
            ring: &self.ring,
            cache: &self.cache,
            configured: &*NO_CREDENTIALS,
            is_for_development: false,
            now: self.now,
        }
    }

    fn look_up(
        &self,
        access_key_id: &str,
        session_token: Option<&str>,
    ) -> Result<AccessKey, CredentialFault> {
        let region = region();
        self.lookup().access_key(ClaimedCredentials {
            access_key_id,
            session_token,
            region: &region,
        })
    }

    fn session(&self) -> Session {
        Session {
            issued_at: self.now,
            expires_at: self.now.plus(Duration::from_hours(1)),
            mfa_at: None,
            tags: BTreeMap::from([("Project".to_owned(), "Alpha".to_owned())]),
            transitive: BTreeSet::new(),
            policies: vec!["{}".into()],
            policy_arns: Vec::new(),
            source_identity: Some("alice".to_owned()),
            federated_provider: None,
            claims: BTreeMap::new(),
        }
    }

    fn issue(&self, holder: SessionHolder) -> TemporaryCredentials {
        let grant = SessionGrant { account: account(), holder, session: self.session() };
        self.lookup().issue(grant).expect("issued")
    }

    fn issue_reader(&self) -> TemporaryCredentials {
        self.issue(SessionHolder::Role {
            id: unique_id("AROA", 1),
            session_name: "work".to_owned(),
        })
    }
}

/// Deny statements and permissions boundaries match callers by name.
#[test]
fn a_user_who_was_renamed_is_known_by_the_new_name_at_once() {
    let mut fixture = Fixture::new();
    fixture.create_key(true, KEY);
    let session = fixture.issue(SessionHolder::Federated {
        name: "bob".to_owned(),
        issuer: Some(unique_id("AIDA", 1)),
    });
    let callers = |fixture: &Fixture| {
        let federated =
            fixture.look_up(&session.access_key_id, Some(&session.session_token)).expect("issued");
        (fixture.look_up(KEY, None).expect("exists").caller, federated.caller)
    };
    let (before, federated_before) = callers(&fixture);
    check_current(&fixture.state, &before).expect("alice");
    let alice = Entity {
        account: account(),
        kind: EntityKind::User,
        name: "alice".parse().expect("valid"),
    };
    fixture.change(IdentityChange::UpdateEntity {
        entity: alice,
        path: Some("/".parse().expect("valid")),
        name: Some("alicia".parse().expect("valid")),
    });
    let (after, federated_after) = callers(&fixture);
    assert_eq!(after.arn, "arn:aws:iam::111122223333:user/alicia");
    assert_eq!(federated_after.entity_arn(), after.arn);
    for known in [&after, &federated_after] {
        check_current(&fixture.state, known).expect("alicia");
    }
    for former in [&before, &federated_before] {
        let refused = check_current(&fixture.state, former).expect_err("a former name");
        assert!(
            refused.is_retryable(),
            "a retry succeeds, because the access key now belongs to the new name: {refused}"
        );
    }
}

#[test]
fn an_access_key_has_the_secret_that_it_was_made_with() {
    let mut fixture = Fixture::new();
    let secret = fixture.create_key(true, KEY);
    let root_secret = fixture.create_key(false, "AKIA0000000000000002");
    let key = fixture.look_up(KEY, None).expect("exists");
    assert_eq!(key.secret.expose(), secret);
    assert_eq!(key.caller.arn, "arn:aws:iam::111122223333:user/team/alice");
    assert_eq!(
        (key.caller.user_name(), key.caller.entity_id()),
        (Some("alice"), Some(unique_id("AIDA", 1).as_str()))
    );
    let root = fixture.look_up("AKIA0000000000000002", None).expect("exists");
    assert_eq!(
        (root.secret.expose(), &root.caller.kind),
        (root_secret.as_str(), &CallerKind::Root)
    );
    let again = fixture.look_up(KEY, None).expect("cached");
    assert!(Arc::ptr_eq(&key.caller, &again.caller), "decrypted only once");
}

#[test]
fn inactive_and_deleted_access_keys_are_not_found() {
    let mut fixture = Fixture::new();
    fixture.create_key(true, KEY);
    let caller = fixture.look_up(KEY, None).expect("exists").caller;
    assert_eq!(check_current(&fixture.state, &caller), Ok(()));
    fixture.set_status(AccessKeyStatus::Inactive);
    assert_eq!(fixture.look_up(KEY, None).err(), Some(CredentialFault::Unrecognized));
    assert_eq!(
        check_current(&fixture.state, &caller).expect_err("inactive").code,
        ErrorCode::UnrecognizedClient
    );
    fixture.set_status(AccessKeyStatus::Active);
    assert!(fixture.look_up(KEY, None).is_ok());
    fixture.change(IdentityChange::DeleteAccessKey {
        account: account(),
        user: Some(unique_id("AIDA", 1)),
        id: KEY.parse().expect("valid"),
    });
    assert_eq!(fixture.look_up(KEY, None).err(), Some(CredentialFault::Unrecognized));
    assert!(check_current(&fixture.state, &caller).is_err());
}

#[test]
fn secrets_that_do_not_count_any_more_leave_the_memory() {
    let mut fixture = Fixture::new();
    fixture.create_key(true, KEY);
    let key = fixture.look_up(KEY, None).expect("exists");
    fixture.cache.forget_unusable(&fixture.state, fixture.now);
    assert_eq!(Arc::strong_count(&key.caller), 2, "kept");
    fixture.set_status(AccessKeyStatus::Inactive);
    fixture.cache.forget_unusable(&fixture.state, fixture.now);
    assert_eq!(Arc::strong_count(&key.caller), 1, "the cache does not hold it any more");
}

#[test]
fn a_token_says_who_its_holder_is() {
    let fixture = Fixture::new();
    let user_id = unique_id("AIDA", 1);
    for (holder, arn, principal_id) in [
        (SessionHolder::Root, "arn:aws:iam::111122223333:root", "111122223333".to_owned()),
        (
            SessionHolder::User { id: user_id.clone() },
            "arn:aws:iam::111122223333:user/team/alice",
            user_id.to_string(),
        ),
        (
            SessionHolder::Role { id: unique_id("AROA", 1), session_name: "work".to_owned() },
            "arn:aws:sts::111122223333:assumed-role/reader/work",
            format!("{}:work", unique_id("AROA", 1)),
        ),
        (
            SessionHolder::Federated { name: "bob".to_owned(), issuer: Some(unique_id("AIDA", 1)) },
            "arn:aws:sts::111122223333:federated-user/bob",
            "111122223333:bob".to_owned(),
        ),
    ] {
        let issued = fixture.issue(holder);
        let key =
            fixture.look_up(&issued.access_key_id, Some(&issued.session_token)).expect("valid");
        assert_eq!(key.secret.expose(), issued.secret.expose());
        assert_eq!((key.caller.arn.as_str(), &key.caller.principal_id), (arn, &principal_id));
        assert_eq!(key.caller.session.as_ref(), Some(&fixture.session()));
        assert_eq!(check_current(&fixture.state, &key.caller), Ok(()));
    }
}

#[test]
fn a_role_session_names_its_role() {
    let fixture = Fixture::new();
    let issued = fixture.issue_reader();
    let caller =
        fixture.look_up(&issued.access_key_id, Some(&issued.session_token)).expect("valid").caller;
    assert_eq!(caller.entity_arn(), "arn:aws:iam::111122223333:role/team/reader");
    assert_eq!(caller.entity_id(), Some(unique_id("AROA", 1).as_str()));
}

#[test]
fn tokens_expire_to_the_millisecond() {
    let mut fixture = Fixture::new();
    let issued = fixture.issue_reader();
    let fault = |fixture: &Fixture| {
        fixture.look_up(&issued.access_key_id, Some(&issued.session_token)).err()
    };
    fixture.now = Timestamp::from_millis(issued.expires_at.as_millis() - 1);
    assert_eq!(fault(&fixture), None);
    fixture.now = issued.expires_at;
    assert_eq!(fault(&fixture), Some(CredentialFault::Expired));
    assert!(fixture.cache.access_keys().is_empty(), "the cache drops the secret");
}

/// Operators replace the session key after it was stolen.
#[test]
fn sessions_end_when_the_key_that_sealed_them_is_replaced() {
    let mut fixture = Fixture::new();
    let [used, unused] = [fixture.issue_reader(), fixture.issue_reader()];
    let look_up = |fixture: &Fixture, issued: &TemporaryCredentials| {
        fixture.look_up(&issued.access_key_id, Some(&issued.session_token)).err()
    };
    assert_eq!(look_up(&fixture, &used), None);
    let key = fixture.new_session_key();
    fixture.change(IdentityChange::ReplaceSessionKeys(key));
    for issued in [&used, &unused] {
        assert_eq!(look_up(&fixture, issued), Some(CredentialFault::Unrecognized));
    }
    let issued = fixture.issue_reader();
    assert_eq!(look_up(&fixture, &issued), None, "new sessions use the new key at once");
}

/// With a stolen session key, an attacker can seal any token.
#[test]
fn tokens_that_the_service_would_not_issue_are_refused() {
    let fixture = Fixture::new();
    let now = fixture.now;
    let hour = Duration::from_hours(1);
    for (sealed_at, issued_at, length, fault) in [
        (now, now, 36 * hour, None),
        (now.plus(hour), now, 37 * hour, Some(CredentialFault::Unrecognized)),
        (now.plus(2 * hour), now.plus(2 * hour), hour, Some(CredentialFault::Unrecognized)),
    ] {
        let session =
            Session { issued_at, expires_at: issued_at.plus(length), ..fixture.session() };
        let grant = SessionGrant { account: account(), holder: SessionHolder::Root, session };
        let issued = Lookup { now: sealed_at, ..fixture.lookup() }.issue(grant).expect("sealed");
        assert_eq!(
            fixture.look_up(&issued.access_key_id, Some(&issued.session_token)).err(),
            fault,
            "{length:?}"
        );
    }
}

#[test]
fn forged_tokens_and_those_of_others_are_not_recognized() {
    let mut fixture = Fixture::new();
    fixture.create_key(true, KEY);
    let issued = fixture.issue_reader();
    let other = fixture.issue_reader();
    let elsewhere = Fixture::new().issue_reader();
    let token = issued.session_token.as_str();
    let flipped: String = token
        .char_indices()
        .map(|(at, c)| if at == 60 { if c == 'A' { 'B' } else { 'A' } } else { c })
        .collect();
    let long = "A".repeat(1 << 20);
    for (id, token) in [
        (issued.access_key_id.as_str(), None),
        (&issued.access_key_id, Some(other.session_token.as_str())),
        (&elsewhere.access_key_id, Some(&elsewhere.session_token)),
        (&issued.access_key_id, Some(&flipped)),
        (&issued.access_key_id, Some(&token[..token.len() - 4])),
        (&issued.access_key_id, Some("")),
        (&issued.access_key_id, Some("not base64")),
        (&issued.access_key_id, Some(&long)),
        (KEY, Some(token)),
        ("test", None),
    ] {
        assert_eq!(
            fixture.look_up(id, token).err(),
            Some(CredentialFault::Unrecognized),
            "{id} {token:?}"
        );
    }
    assert!(fixture.look_up(&issued.access_key_id, Some(token)).is_ok());
    assert_eq!(
        fixture.look_up(&issued.access_key_id, Some(&flipped)).err(),
        Some(CredentialFault::Unrecognized),
        "also if the valid token is cached"
    );
}

#[test]
fn a_session_ends_with_its_role_even_if_another_one_gets_the_name() {
    let mut fixture = Fixture::new();
    let issued = fixture.issue_reader();
    let look_up =
        |fixture: &Fixture| fixture.look_up(&issued.access_key_id, Some(&issued.session_token));
    let caller = look_up(&fixture).expect("valid").caller;
    fixture.change(IdentityChange::DeleteEntity(Entity {
        account: account(),
        kind: EntityKind::Role,
        name: name("reader"),
    }));
    assert_eq!(look_up(&fixture).err(), Some(CredentialFault::Unrecognized));
    fixture.create_reader(2);
    assert_eq!(look_up(&fixture).err(), Some(CredentialFault::Unrecognized));
    assert!(check_current(&fixture.state, &caller).is_err());
    fixture.cache.forget_unusable(&fixture.state, fixture.now);
    assert_eq!(Arc::strong_count(&caller), 1, "the cache drops the secret");
}

#[test]
fn sessions_that_are_too_large_are_refused() {
    let fixture = Fixture::new();
    let holder = SessionHolder::Role { id: unique_id("AROA", 1), session_name: "work".to_owned() };
    let session = Session {
        policies: vec!["x".repeat(PAYLOAD_LEN_MAX).as_str().into()],
        ..fixture.session()
    };
    let error = fixture
        .lookup()
        .issue(SessionGrant { account: account(), holder, session })
        .expect_err("too long");
    assert_eq!(error.code, ErrorCode::StsPackedPolicyTooLarge);
    assert!(error.message.contains("10") && error.message.contains('%'), "{error}");
    let tags = (0..50)
        .map(|number| (format!("{number:03}{}", "k".repeat(120)), "v".repeat(250)))
        .collect();
    let session = Session { policies: Vec::new(), tags, ..fixture.session() };
    let holder = SessionHolder::Root;
    let error = fixture
        .lookup()
        .issue(SessionGrant { account: account(), holder, session })
        .expect_err("too long");
    assert!(error.message.starts_with("Packed size of session tags consumes "), "{error}");
    let session =
        Session { policies: vec!["x".repeat(1 << 20).as_str().into()], ..fixture.session() };
    let holder = SessionHolder::Root;
    let error = fixture
        .lookup()
        .issue(SessionGrant { account: account(), holder, session })
        .expect_err("too long");
    assert_eq!(error.code, ErrorCode::StsPackedPolicyTooLarge);
}

#[test]
fn services_call_for_principals_that_are_there() {
    let fixture = Fixture::new();
    let service = Caller::service(account(), "s3.amazonaws.com", "AKIASERVICE");
    let find = |arn: &str| represented_caller(&fixture.state, &service, arn);
    let alice = find("arn:aws:iam::111122223333:user/team/alice").expect("exists");
    assert_eq!((alice.user_name(), alice.access_key_id.as_str()), (Some("alice"), "AKIASERVICE"));
    let reader = find("arn:aws:iam::111122223333:role/team/reader").expect("exists");
    assert_eq!(reader.arn, "arn:aws:sts::111122223333:assumed-role/reader/s3");
    assert_eq!(
        find("arn:aws:iam::444455556666:root").expect("every account has a root user").kind,
        CallerKind::Root
    );
    for arn in [
        "",
        "alice",
        "arn:aws:iam::111122223333:user/alice",
        "arn:aws:iam::111122223333:user/team/bob",
        "arn:aws:iam::444455556666:user/team/alice",
        "arn:aws-cn:iam::111122223333:user/team/alice",
        "arn:aws:iam::111122223333:group/alice",
        "arn:aws:sts::111122223333:assumed-role/reader/work",
    ] {
        assert!(find(arn).is_none(), "{arn}");
    }
}
