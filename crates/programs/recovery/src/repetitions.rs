//! The decision which changes in audit trails a restore repeats. These functions do no I/O.
//!
//! The last change of each [`Subject`] counts. It is repeated if it takes access away or protects
//! a key. Other changes are never repeated, because a trail has no signature, and the trail of
//! another node may be missing.
//!
//! Records have whole seconds, so the order within one second is known only within one trail. If
//! there is any doubt whether a deletion was cancelled, the key is only disabled.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_audit::changes::Change;
use meridian_model::{AccessKeyId, AccountId, GrantId, KeyId, KeyState, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::recovery::Repetition;
use meridian_system::time_text::parse_moment;

/// Something that has one value at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Key(KeyId),
    Protection(KeyId),
    Grant(KeyId, GrantId),
    AccessKey(AccessKeyId),
    Sessions,
    SessionsHere,
    Quorum,
}

/// The value of a subject. Of two values of one subject, the greater one allows less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Enabled,
    Disabled,
    Scheduled,
    Ended,
    Unprotected,
    Protected,
    Size(u8),
}

/// The value that a subject had in the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Last {
    pub(crate) value: Value,
    /// False if trails disagree, or leave doubt. The value is then the safest one.
    pub(crate) is_certain: bool,
}

/// Returns the key of a change. A request with an unknown outcome has it only in its parameters.
fn key_of(change: &Change) -> Option<KeyId> {
    let mut names = change.resources.iter().chain(change.objects.get("keyId"));
    names.find_map(|name| name.rsplit(":key/").next()?.parse().ok())
}

fn grant_of(change: &Change) -> Option<Subject> {
    Some(Subject::Grant(key_of(change)?, change.objects.get("grantId")?.parse().ok()?))
}

fn access_key_of(change: &Change) -> Option<Subject> {
    Some(Subject::AccessKey(change.objects.get("accessKeyId")?.parse().ok()?))
}

/// Returns the subject that a change sets, and its new value.
pub(crate) fn effect(change: &Change) -> Option<(Subject, Value)> {
    let object = |name: &str| change.objects.get(name).map(String::as_str);
    let key = |value| Some((Subject::Key(key_of(change)?), value));
    let access_key = |value| Some((access_key_of(change)?, value));
    let protection = |name, value| Some((Subject::Protection(object(name)?.parse().ok()?), value));
    match change.name.as_str() {
        // A deleted replica can be created again.
        "EnableKey" | "CreateKey" => key(Value::Enabled),
        "DisableKey" | "CancelKeyDeletion" => key(Value::Disabled),
        "ScheduleKeyDeletion" => key(Value::Scheduled),
        "DeleteKey" => key(Value::Ended),
        "RevokeGrant" | "RetireGrant" => Some((grant_of(change)?, Value::Ended)),
        "DeleteAccessKey" => access_key(Value::Ended),
        "UpdateAccessKey" if object("status")? == "Active" => access_key(Value::Enabled),
        "UpdateAccessKey" => access_key(Value::Disabled),
        "RenewSessionKeys" => Some((Subject::Sessions, Value::Ended)),
        "EndSessions" => Some((Subject::SessionsHere, Value::Ended)),
        "SetQuorum" => Some((Subject::Quorum, Value::Size(object("setQuorum")?.parse().ok()?))),
        "ProtectKey" => protection("protectKey", Value::Protected),
        "UnprotectKey" => protection("unprotectKey", Value::Unprotected),
        _ => None,
    }
}

/// Returns the subject that a change sets or creates.
pub(crate) fn subject_of(change: &Change) -> Option<Subject> {
    match change.name.as_str() {
        "CreateGrant" => grant_of(change),
        "CreateAccessKey" => access_key_of(change),
        _ => effect(change).map(|(subject, _)| subject),
    }
}

/// Returns the last value of each subject. Each trail has its changes in their order.
pub(crate) fn last_values(trails: &[Vec<Change>], has_all_trails: bool) -> BTreeMap<Subject, Last> {
    let mut candidates: BTreeMap<Subject, Vec<(&str, Value)>> = BTreeMap::new();
    for trail in trails {
        let certain = trail.iter().filter(|change| change.is_certain).filter_map(timed_effect);
        for (subject, last) in certain.collect::<BTreeMap<_, _>>() {
            candidates.entry(subject).or_default().push(last);
        }
    }
    let mut doubts: BTreeMap<Subject, Vec<(&str, Value)>> = BTreeMap::new();
    let uncertain = trails.iter().flatten().filter(|change| !change.is_certain);
    for (subject, doubt) in uncertain.filter_map(timed_effect) {
        doubts.entry(subject).or_default().push(doubt);
    }
    let decide = |(subject, found): (Subject, Vec<(&str, Value)>)| {
        let doubts = doubts.get(&subject).map_or(&[][..], Vec::as_slice);
        Some((subject.clone(), choose(&subject, &found, doubts, has_all_trails)?))
    };
    candidates.into_iter().filter_map(decide).collect()
}

/// Returns when access keys and session keys were last changed. Other Regions compare these times
/// with later activations and newer session keys.
pub(crate) fn identity_times(
    trails: &[Vec<Change>],
    now: Timestamp,
) -> BTreeMap<Subject, Timestamp> {
    let mut times: BTreeMap<Subject, Timestamp> = BTreeMap::new();
    let certain = trails.iter().flatten().filter(|change| change.is_certain);
    for (subject, (time, _)) in certain.filter_map(timed_effect) {
        // Within its second, a deactivation counts as last, and a renewal spares its own key.
        let rounding = match subject {
            Subject::AccessKey(_) => Duration::from_millis(999),
            Subject::Sessions => Duration::ZERO,
            _ => continue,
        };
        let at = parse_moment(time, now).unwrap_or(now).plus(rounding).min(now);
        let latest = times.entry(subject).or_insert(at);
        *latest = at.max(*latest);
    }
    times
}

/// Returns the account that each subject belongs to. A backup doesn't know it for newer subjects.
pub(crate) fn accounts(trails: &[Vec<Change>]) -> BTreeMap<Subject, AccountId> {
    let certain = trails.iter().flatten().filter(|change| change.is_certain);
    certain.filter_map(|change| Some((subject_of(change)?, change.account?))).collect()
}

fn timed_effect(change: &Change) -> Option<(Subject, (&str, Value))> {
    effect(change).map(|(subject, value)| (subject, (change.time.as_str(), value)))
}

/// `doubts` are changes with an unknown outcome. They are never repeated.
fn choose(
    subject: &Subject,
    candidates: &[(&str, Value)],
    doubts: &[(&str, Value)],
    has_all_trails: bool,
) -> Option<Last> {
    let (time, strictest) = *candidates.iter().max()?;
    let agrees = |(at, value): &(&str, Value)| *at < time || *value == strictest;
    let is_certain = candidates.iter().chain(doubts).all(agrees)
        && (has_all_trails || strictest != Value::Scheduled);
    // A disabled key can be enabled or deleted later; a deleted one is lost.
    let is_doubtful_deletion =
        !is_certain && matches!(subject, Subject::Key(_)) && strictest > Value::Disabled;
    Some(Last { value: if is_doubtful_deletion { Value::Disabled } else { strictest }, is_certain })
}

/// Returns the steps towards `value` that give nobody more access.
pub(crate) fn steps(
    subject: &Subject,
    account: Option<AccountId>,
    value: Value,
    now: Timestamp,
) -> Vec<Repetition> {
    match (subject.clone(), value) {
        (Subject::Key(id), Value::Scheduled | Value::Ended) => vec![Repetition::DeleteKey(id)],
        (Subject::Key(id), Value::Disabled) => {
            vec![Repetition::CancelDeletion(id), Repetition::DisableKey(id)]
        }
        (Subject::Key(id), _) => vec![Repetition::CancelDeletion(id)],
        (Subject::Protection(id), Value::Protected) => vec![Repetition::ProtectKey(id)],
        (Subject::Grant(key_id, grant_id), _) => vec![Repetition::EndGrant(key_id, grant_id)],
        (Subject::AccessKey(id), Value::Ended) => vec![Repetition::DeleteAccessKey(account, id)],
        (Subject::AccessKey(id), Value::Disabled) => {
            vec![Repetition::DeactivateAccessKey(account, id)]
        }
        (Subject::Sessions, _) => vec![Repetition::EndSessions],
        (Subject::SessionsHere, _) => vec![Repetition::EndSessionsHere(now)],
        (Subject::Quorum, Value::Size(size)) => vec![Repetition::RaiseQuorum(size)],
        (Subject::Protection(_) | Subject::AccessKey(_) | Subject::Quorum, _) => Vec::new(),
    }
}

/// Returns whether `state`, after the [`steps`], allows less than `value`.
pub(crate) fn is_stricter(state: &RegionState, subject: &Subject, value: Value) -> bool {
    match (subject, value) {
        (Subject::Key(id), Value::Enabled) => {
            state.key(*id).is_none_or(|key| key.state != KeyState::Enabled)
        }
        // The owner could still have enabled this key again, so its loss must be listed.
        (Subject::Key(id), Value::Disabled | Value::Scheduled) => state.key(*id).is_none(),
        (Subject::AccessKey(id), Value::Enabled) => {
            let key = state.identities().access_key(id.as_str());
            key.is_none_or(|key| key.status != AccessKeyStatus::Active)
        }
        (Subject::Protection(id), Value::Unprotected) => state.is_protected(*id),
        (Subject::Quorum, Value::Size(size)) => state.quorum() > size,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "01234567-89ab-cdef-0123-456789abcdef";

    /// Parses changes of one key, such as `1 DisableKey, 2 EnableKey?`. The second is uncertain.
    fn trail(text: &str) -> Vec<Change> {
        let change = |text: &str| {
            let (second, name) = text.split_once(' ').unwrap();
            Change {
                event: text.to_owned(),
                request: None,
                log_position: None,
                time: format!("2026-01-01T00:00:0{second}Z"),
                name: name.trim_end_matches('?').to_owned(),
                is_certain: !name.ends_with('?'),
                account: None,
                resources: vec![format!("arn:aws:kms:us-east-1:111122223333:key/{KEY}")],
                objects: [("protectKey", KEY.to_owned()), ("unprotectKey", KEY.to_owned())].into(),
            }
        };
        text.split(", ").map(change).collect()
    }

    #[test]
    fn the_last_change_counts_and_doubt_keeps_the_key() {
        for (trails, value, is_certain) in [
            (&["1 DisableKey"][..], Value::Disabled, true),
            (&["1 DisableKey, 1 EnableKey"], Value::Enabled, true),
            (&["1 DisableKey, 1 ScheduleKeyDeletion"], Value::Scheduled, true),
            (&["1 ScheduleKeyDeletion, 2 CancelKeyDeletion?"], Value::Disabled, false),
            (&["1 CancelKeyDeletion?, 2 ScheduleKeyDeletion"], Value::Scheduled, true),
            (&["1 EnableKey, 2 ScheduleKeyDeletion?"], Value::Enabled, false),
            (&["1 DeleteKey, 2 CreateKey"], Value::Enabled, true),
            (&["1 ScheduleKeyDeletion, 1 CancelKeyDeletion"], Value::Disabled, true),
            (&["2 EnableKey", "1 DisableKey"], Value::Enabled, true),
            (&["2 CancelKeyDeletion", "1 ScheduleKeyDeletion"], Value::Disabled, true),
            (&["1 DisableKey", "1 DisableKey"], Value::Disabled, true),
            (&["1 EnableKey", "1 DisableKey"], Value::Disabled, false),
            (&["1 ScheduleKeyDeletion", "1 CancelKeyDeletion"], Value::Disabled, false),
            (&["1 ScheduleKeyDeletion", "1 EnableKey"], Value::Disabled, false),
            (&["1 ProtectKey, 1 UnprotectKey"], Value::Unprotected, true),
            (&["1 ProtectKey", "1 UnprotectKey"], Value::Protected, false),
        ] {
            let parsed: Vec<Vec<Change>> = trails.iter().copied().map(trail).collect();
            let last: Vec<Last> = last_values(&parsed, true).into_values().collect();
            assert_eq!(last, [Last { value, is_certain }], "{trails:?}");
        }
    }

    #[test]
    fn a_missing_trail_may_have_the_cancellation() {
        for (text, value, is_certain) in [
            ("1 ScheduleKeyDeletion", Value::Disabled, false),
            ("1 ScheduleKeyDeletion, 2 DeleteKey", Value::Ended, true),
        ] {
            let last: Vec<Last> = last_values(&[trail(text)], false).into_values().collect();
            assert_eq!(last, [Last { value, is_certain }], "{text}");
        }
    }

    #[test]
    fn a_key_that_the_state_lacks_is_lost_unless_it_was_deleted() {
        let state = RegionState::new("us-east-1".parse().unwrap(), meridian_model::Partition::Aws);
        let is_lost = |value| is_stricter(&state, &Subject::Key(KEY.parse().unwrap()), value);
        let values = [Value::Enabled, Value::Disabled, Value::Scheduled, Value::Ended];
        assert_eq!(values.map(is_lost), [true, true, true, false]);
    }

    #[test]
    fn no_step_gives_more_access() {
        let id: KeyId = KEY.parse().unwrap();
        let access_key = Subject::AccessKey("AKIAIOSFODNN7EXAMPLE".parse().unwrap());
        let steps = |subject: &Subject, value| steps(subject, None, value, Timestamp::default());
        let [key, protection] = [Subject::Key(id), Subject::Protection(id)];
        assert_eq!(steps(&key, Value::Enabled), [Repetition::CancelDeletion(id)]);
        assert_eq!(steps(&protection, Value::Unprotected), []);
        assert_eq!(steps(&access_key, Value::Enabled), []);
    }
}
