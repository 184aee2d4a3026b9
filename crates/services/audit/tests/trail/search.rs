//! Searches: the meaning of filters, and the limits of a page.

use meridian_audit::search::{Filter, Page, Rest, Summary, Term};
use meridian_audit::{
    IdentityType, JsonText, SessionContext, SessionIssuer, Trail, TrailConfig, UserIdentity,
};
use meridian_model::Timestamp;
use serde_json::json;
use uuid::Uuid;

use crate::events::{
    ACCOUNT, Event, arn, count, find, maintained, of_key, total, wait_for_indexes,
};
use crate::support::config;

const ALICE: &str = "arn:aws:iam::111122223333:user/alice";
const ROLE: &str = "arn:aws:iam::111122223333:role/Admin";
const SESSION: &str = "arn:aws:sts::111122223333:assumed-role/Admin/bob";
const QUOTED: &str = "a \"quoted\" name";

fn events() -> Vec<Event<'static>> {
    let alice = UserIdentity {
        kind: Some(IdentityType::IamUser),
        arn: Some(ALICE),
        access_key_id: Some("AKIA1"),
        user_name: Some("alice"),
        ..UserIdentity::default()
    };
    let account = ACCOUNT.parse().unwrap();
    let session = SessionContext {
        mfa_authenticated: false,
        creation_date: Timestamp::default(),
        issuer: Some(SessionIssuer { principal_id: "R", arn: ROLE, account, role_name: "Admin" }),
        source_identity: None,
    };
    let bob = UserIdentity {
        kind: Some(IdentityType::AssumedRole),
        arn: Some(SESSION),
        session: Some(session),
        ..UserIdentity::default()
    };
    let forged = JsonText::from_value(&json!({"a": 1, "context": {
        "a": 1, "errorCode": "AccessDenied", "eventName": "DisableKey", "readOnly": false,
        "eventSource": "meridian.internal", "requestID": "request-1", "userName": "alice",
        "resources": [{"type": "AWS::KMS::Key", "ARN": arn("one")}],
    }}));
    let quoted = UserIdentity { arn: None, access_key_id: None, user_name: Some(QUOTED), ..alice };
    vec![
        Event { identity: alice, second: 10, ..Event::using("one") },
        Event {
            identity: bob,
            second: 30,
            name: "DisableKey",
            read_only: false,
            ..Event::using("one")
        },
        Event { identity: alice, second: 20, error: Some("AccessDenied"), ..Event::using("two") },
        Event { parameters: Some(forged), account: "444455556666", ..Event::using("two") },
        Event { source: "meridian.internal", ..Event::using("one") },
        Event { identity: quoted, keys: vec!["two", "three"], ..Event::using("") },
    ]
}

fn cases() -> Vec<(Filter, Vec<u64>)> {
    let all = |terms: &[Term]| Filter { terms: terms.to_vec(), ..Filter::default() };
    let one = |term: fn(String) -> Term, value: &str| all(&[term(value.to_owned())]);
    let between = |since, until| Filter {
        since: Some(Timestamp::from_millis(since)),
        until: Some(Timestamp::from_millis(until)),
        ..Filter::default()
    };
    vec![
        (all(&[]), vec![6, 4, 3, 2, 1]),
        (Filter { includes_internal: true, ..of_key("one") }, vec![5, 2, 1]),
        (Filter { account: "444455556666".parse().ok(), ..all(&[]) }, vec![4]),
        (between(10_999, 20_000), vec![3, 1]),
        (between(11_000, 29_999), vec![3]),
        (between(30_000, 10_000), vec![]),
        (one(Term::EventId, &Uuid::from_u128(3).to_string()), vec![3]),
        (one(Term::EventName, "DisableKey"), vec![2]),
        (one(Term::EventSource, "kms.amazonaws.com"), vec![6, 4, 3, 2, 1]),
        (one(Term::EventSource, "meridian.internal"), vec![]),
        (one(Term::Username, "alice"), vec![3, 1]),
        (one(Term::Username, "bob"), vec![2]),
        (one(Term::Username, "root"), vec![4]),
        (one(Term::Username, "Admin"), vec![]),
        (one(Term::Username, QUOTED), vec![6]),
        (one(Term::AccessKeyId, "AKIA1"), vec![3, 1]),
        (all(&[Term::ReadOnly(false)]), vec![2]),
        (all(&[Term::ReadOnly(true)]), vec![6, 4, 3, 1]),
        (one(Term::ResourceName, "one"), vec![2]),
        (one(Term::ResourceName, &arn("one")), vec![2]),
        (one(Term::ResourceName, "two"), vec![]),
        (one(Term::ResourceType, "AWS::KMS::Key"), vec![2]),
        (one(Term::ResourceType, "AWS::S3::Bucket"), vec![]),
        (all(&[Term::KeyActivity]), vec![6, 4, 3, 2, 1]),
        (of_key("one"), vec![2, 1]),
        (of_key(&arn("three")), vec![6]),
        (of_key(&arn("one").replace("us-east-1", "eu-west-1")), vec![]),
        (one(Term::Principal, ALICE), vec![3, 1]),
        (one(Term::Principal, ROLE), vec![2]),
        (one(Term::Principal, SESSION), vec![2]),
        (one(Term::Principal, "bob"), vec![2]),
        (one(Term::RequestId, "request-1"), vec![1]),
        (one(Term::ErrorCode, "AccessDenied"), vec![3]),
        (all(&[Term::Failed]), vec![3]),
        (all(&[Term::Key("two".into()), Term::Username("alice".into())]), vec![3]),
    ]
}

#[tokio::test]
async fn filters_find_the_same_records_with_and_without_an_index() {
    for (rotate_bytes, indexes) in [(1 << 20, 0), (0, 6)] {
        let directory = tempfile::tempdir().unwrap();
        let trail = Trail::open(maintained(directory.path(), rotate_bytes)).unwrap();
        assert_eq!(trail.reader().search(&Filter::default(), None, 1).unwrap(), Page::default());
        for event in events() {
            event.write(&trail).await;
        }
        Event { source: "meridian.internal", ..Event::using("last") }.write(&trail).await;
        wait_for_indexes(directory.path(), indexes);
        for (filter, expected) in cases() {
            let sent = postcard::from_bytes(&postcard::to_stdvec(&filter).unwrap()).unwrap();
            assert_eq!(find(&trail.reader(), &sent, 2).unwrap(), expected, "{filter:?}");
            let counts = count(&trail.reader(), &sent).unwrap();
            assert_eq!(total(&counts), expected.len() as u64, "{filter:?}");
        }
    }
}

#[tokio::test]
async fn a_page_has_the_stored_record_and_says_where_it_ends() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(config(directory.path())).unwrap();
    for event in events() {
        event.write(&trail).await;
    }
    let page = trail.reader().search(&Filter::default(), Some(3), 1).unwrap();
    assert_eq!(page.rest, Some(Rest { before: 2, time: Timestamp::from_millis(30_000) }));
    assert_eq!(postcard::from_bytes(&postcard::to_stdvec(&page).unwrap()), Ok(page.clone()));
    let expected = Summary {
        event_id: Uuid::from_u128(2).to_string(),
        event_name: "DisableKey".into(),
        event_source: "kms.amazonaws.com".into(),
        read_only: false,
        access_key_id: None,
        username: Some("bob".into()),
        account: ACCOUNT.into(),
        is_api_call: true,
        keys: vec![arn("one")],
    };
    assert_eq!(Summary::of(&page.found[0].record), Some(expected));
    assert_eq!((Summary::of("{}"), Summary::of("text")), (None, None));
}

#[tokio::test]
async fn a_call_reads_and_returns_a_limited_number_of_bytes() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(TrailConfig { rotate_bytes: 40 << 20, ..config(directory.path()) });
    let trail = trail.unwrap();
    // No index can tell that these records do not match.
    let internal = Event { source: "meridian.internal", ..Event::using("one") }.padded(1 << 20);
    for _ in 0..66 {
        internal.write(&trail).await;
    }
    let page = trail.reader().search(&Filter::default(), None, 100).unwrap();
    assert!(page.found.is_empty() && (4..=6).contains(&page.rest.unwrap().before), "{page:?}");
    let everything = Filter { includes_internal: true, ..Filter::default() };
    let page = trail.reader().search(&everything, None, 100).unwrap();
    assert_eq!((page.found.len(), page.rest.unwrap().before), (4, 63));
}

#[tokio::test]
async fn every_caller_is_counted_once_although_a_page_ends_within_a_block() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(maintained(directory.path(), 1 << 30)).unwrap();
    let callers: Vec<String> = (0..1_200).map(|number| format!("{ALICE}{number}")).collect();
    for (caller, second) in callers.iter().chain(&callers[..1]).zip(1..) {
        let identity = UserIdentity { arn: Some(caller), ..UserIdentity::default() };
        Event { identity, second, ..Event::using("one") }.write(&trail).await;
    }
    let reader = trail.reader();
    assert!(reader.count(&of_key("one"), None).unwrap().0.rest.is_some());
    let counts = count(&reader, &of_key("one")).unwrap();
    assert_eq!((counts.tallies().len(), total(&counts)), (1_200, 1_201));
    let (call, tally) = counts.tallies().first_key_value().unwrap();
    assert_eq!((call.principal.as_ref(), &*call.operation), (Some(&callers[0]), "Encrypt"));
    assert_eq!((tally.count, tally.last), (2, Timestamp::from_millis(1_201_000)));
}
