//! Definitions, their revisions, and the queues of notifications; and their encodings of version 13.

use meridian_crypto::{DomainKeyId, SealedSecret};
use meridian_model::{AccountId, ErrorCode, KeyId, ServiceError, Timestamp};
use meridian_state::quotas::{
    DELIVERIES_PER_SUBSCRIPTION, DELIVERY_BYTES_PER_ACCOUNT, HISTORY_PER_ACCOUNT, ResourceQuota,
};
use meridian_state::records::monitoring::{
    Alarm, AlarmState, AlarmValue, Body, Content, Definition, Edit, HistoryItem, Kind,
    MonitoringChange, Notification, NotificationKey, QuotaRequest, QuotaValue, Rule, RuleState,
    Subscription,
};
use meridian_state::{Command, CommandResult, Op, RegionState, apply};

use crate::golden_files::{assert_commands, assert_rows, state_after};
use crate::world::{DAY_MS, creation, material};

const COMMANDS: &str = include_str!("../golden/monitoring-commands-v13.hex");
const ROWS: &str = include_str!("../golden/monitoring-rows-v13.hex");
const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);
const SUBSCRIPTION: &str = "topic:id";

fn account() -> AccountId {
    let Op::CreateKey(key) = creation(KeyId::single_region([1; 16]), material(1)) else {
        unreachable!("it creates a key")
    };
    key.account
}

fn put(name: &str, body: Body) -> Edit {
    Edit::Put(Definition::new(account(), name.to_owned(), NOW, body))
}

fn sealed() -> SealedSecret {
    SealedSecret { domain_key_id: DomainKeyId([1; 16]), nonce: [2; 12], ciphertext: vec![3; 20] }
}

fn subscription() -> Edit {
    let subscription = Subscription {
        url: "https://user:****@hooks.example/".to_owned(),
        password: Some(sealed()),
        principal: "principal".to_owned(),
        api_url: "https://kms.example".to_owned(),
        attributes: [("RawMessageDelivery".to_owned(), "true".to_owned())].into(),
    };
    put(SUBSCRIPTION, Body::Subscription(subscription))
}

fn message(text: &str, is_deletion: bool) -> Notification {
    Notification {
        account: account(),
        topic: "topic".to_owned(),
        id: "id".to_owned(),
        at: NOW,
        subject: Some("subject".to_owned()),
        message: Content::Plain(text.to_owned()),
        attributes: [("a".to_owned(), ("String".to_owned(), "b".to_owned()))].into(),
        is_deletion,
    }
}

fn item(at: Timestamp) -> HistoryItem {
    let [alarm, kind, summary, data] = ["alarm", "Action", "summary", "{}"].map(str::to_owned);
    HistoryItem { account: account(), alarm, at, kind, summary, data }
}

fn publication(notifications: Vec<Notification>) -> MonitoringChange {
    MonitoringChange { notifications, ..MonitoringChange::default() }
}

fn command(change: impl Into<MonitoringChange>) -> Command {
    Command { at: NOW, op: Op::Monitoring(Box::new(change.into())) }
}

fn run(
    state: &mut RegionState,
    change: impl Into<MonitoringChange>,
) -> Result<CommandResult, ServiceError> {
    apply(state, &command(change)).outcome
}

fn subscribed() -> Vec<Command> {
    vec![
        Command { at: NOW, op: Op::RaiseFormat(13) },
        command(put("topic", Body::Topic([("DisplayName".to_owned(), "a".to_owned())].into()))),
        command(subscription()),
    ]
}

fn golden_commands() -> Vec<Command> {
    let state = AlarmState {
        value: AlarmValue::Alarm,
        reason: "r".to_owned(),
        reason_data: None,
        since: NOW,
    };
    let alarm =
        Alarm { settings: "{}".to_owned(), configured_at: NOW, has_actions_enabled: true, state };
    let rule = Rule {
        pattern: "{}".to_owned(),
        state: RuleState::EnabledWithReads,
        description: Some("d".to_owned()),
        role_arn: None,
        targets: [("t".to_owned(), "{}".to_owned())].into(),
    };
    let code = ResourceQuota::KEYS.code.to_owned();
    let request = QuotaRequest {
        code: code.clone(),
        thousandths: 9_000,
        requester: "r".to_owned(),
        decision: Some((NOW, true)),
    };
    let change = MonitoringChange {
        edits: vec![
            put("alarm", Body::Alarm(alarm)),
            put("rule", Body::Rule(rule)),
            put(&code, Body::Quota(QuotaValue { thousandths: 9_000, is_always_enforced: true })),
            put("request", Body::QuotaRequest(request)),
            Edit::Delete(account(), Kind::Rule, "other".to_owned()),
        ],
        history: vec![item(NOW)],
        notifications: vec![message("text", true)],
        published_through: Some(0),
        ended: vec![(account(), SUBSCRIPTION.to_owned(), 1)],
        key: Some(NotificationKey { sealed: sealed(), certificate: "pem".to_owned() }),
    };
    [subscribed(), vec![command(change)]].concat()
}

#[test]
fn commands_of_monitoring_are_read_and_written() {
    assert_commands(&golden_commands(), COMMANDS);
}

#[test]
fn rows_of_monitoring_are_read_and_written() {
    assert_rows(&state_after(&golden_commands()), ROWS);
}

#[test]
fn sign_outs_keep_their_name_and_encoding() {
    let name = meridian_state::records::monitoring::sign_out_name(Timestamp::from_millis(7), "ID");
    assert_eq!(name, "00000000000000000007/ID");
    assert_eq!(postcard::to_stdvec(&(Body::SignOut, Kind::SignOut)).unwrap(), [6, 6]);
}

#[test]
fn a_change_of_an_outdated_revision_has_no_effect_at_all() {
    let mut state = state_after(&subscribed());
    let topic = Definition::clone(state.definition(account(), Kind::Topic, "topic").unwrap());
    let change = MonitoringChange {
        edits: vec![Edit::Put(topic)],
        ..publication(vec![message("once", false)])
    };
    run(&mut state, change.clone()).unwrap();
    assert_eq!(run(&mut state, change).unwrap_err().code, ErrorCode::Conflict);
    assert_eq!(state.backlog(account(), SUBSCRIPTION).rows, 1);
}

#[test]
fn a_topic_takes_its_subscriptions_and_their_messages_with_it() {
    let mut state = state_after(&subscribed());
    run(&mut state, publication(vec![message("text", true)])).unwrap();
    run(&mut state, Edit::Delete(account(), Kind::Topic, "topic".to_owned())).unwrap();
    assert_eq!(
        (state.backlogs(account()).count(), state.definition_count(account(), Kind::Subscription)),
        (0, 0)
    );
    assert_eq!(run(&mut state, subscription()).unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn full_queues_drop_messages_but_never_those_about_deletions() {
    let large = "x".repeat(50_000);
    let fitting = DELIVERY_BYTES_PER_ACCOUNT.div_ceil(message(&large, false).bytes());
    for (text, fitting) in [("small", DELIVERIES_PER_SUBSCRIPTION), (&large, fitting)] {
        let mut state = state_after(&subscribed());
        let mut messages = vec![message(text, false); fitting + 2];
        messages.push(message(text, true));
        let dropped = [((account(), SUBSCRIPTION.to_owned()), 2)].into();
        assert_eq!(run(&mut state, publication(messages)), Ok(CommandResult::Dropped(dropped)));
        assert_eq!(state.backlog(account(), SUBSCRIPTION).rows, fitting + 1);
    }
}

#[test]
fn the_history_loses_its_oldest_items_by_age_and_by_number() {
    let mut state = state_after(&subscribed());
    let mut add = |history| {
        run(&mut state, MonitoringChange { history, ..MonitoringChange::default() }).unwrap();
        state.alarm_history(account()).count()
    };
    assert_eq!(add(vec![item(Timestamp::from_millis(NOW.as_millis() - 31 * DAY_MS))]), 1);
    assert_eq!(add(vec![item(NOW); 2]), 2);
    assert_eq!(add(vec![item(NOW); HISTORY_PER_ACCOUNT - 1]), HISTORY_PER_ACCOUNT);
}

#[test]
fn a_dead_receiver_takes_no_room_from_a_healthy_one() {
    let mut state = state_after(&subscribed());
    run(&mut state, publication(vec![message(&"x".repeat(50_000), false); 1_400])).unwrap();
    let Edit::Put(dead) = subscription() else { unreachable!("it is a row") };
    run(&mut state, Edit::Put(Definition { name: "topic:healthy".to_owned(), ..dead })).unwrap();
    run(&mut state, publication(vec![message("alarm", false)])).unwrap();
    assert_eq!(state.backlog(account(), "topic:healthy").rows, 1);
}

#[test]
fn the_largest_alarm_can_change_its_state() {
    let mut state = state_after(&subscribed());
    let alarm = |settings: usize, reason: usize| {
        let state = AlarmState {
            value: AlarmValue::Ok,
            reason: "r".repeat(reason),
            reason_data: None,
            since: NOW,
        };
        Body::Alarm(Alarm {
            settings: "s".repeat(settings),
            configured_at: NOW,
            has_actions_enabled: true,
            state,
        })
    };
    let largest =
        (0..60_000).rev().find(|size| run(&mut state, put("alarm", alarm(*size, 0))).is_ok());
    let row = state
        .definition(account(), Kind::Alarm, "alarm")
        .unwrap()
        .with(alarm(largest.unwrap(), 5_100));
    run(&mut state, Edit::Put(row)).unwrap();
    assert!(state.rows().all(|(_, value)| value.len() < 64 << 10));
}

#[test]
fn a_message_for_a_missing_topic_counts_as_dropped() {
    let lost = Notification { topic: "typo".to_owned(), ..message("text", true) };
    let result = run(&mut state_after(&subscribed()), publication(vec![lost]));
    assert_eq!(result, Ok(CommandResult::Dropped([((account(), "typo".to_owned()), 1)].into())));
}
