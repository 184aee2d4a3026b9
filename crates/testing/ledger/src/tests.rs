use super::*;

/// Checks calls such as `ack a 1-2`: the kind, the value, and the span in seconds.
fn check(calls: &[&str]) -> Option<Cause> {
    let mut ledger = Ledger::default();
    for call in calls {
        let [kind, value, span] = call.split(' ').collect::<Vec<_>>()[..] else { panic!("{call}") };
        let seconds = |text: &str| Duration::from_secs(text.parse().unwrap());
        let (from, to) = span.split_once('-').unwrap();
        let span = Span { from: seconds(from), to: seconds(to) };
        let change = |outcome| Change { value: value.to_owned(), span, outcome };
        let read = |staleness| Read {
            value: value.to_owned(),
            span,
            node: "node 1".to_owned(),
            staleness: Duration::from_secs(staleness),
        };
        match kind {
            "ack" => ledger.add_change("key", change(Outcome::Acknowledged)),
            "refused" => ledger.add_change("key", change(Outcome::Refused)),
            "unknown" => ledger.add_change("key", change(Outcome::Unknown)),
            "read" => ledger.add_read("key", read(0)),
            "stale" => ledger.add_read("key", read(5)),
            _ => panic!("{call}"),
        }
    }
    ledger.violations().pop().map(|violation| violation.cause)
}

#[test]
fn calls_that_one_history_explains_pass() {
    for calls in [
        &["read absent 0-1", "ack a 2-3", "read a 4-5"][..],
        &["ack a 1-4", "read absent 2-3", "read a 2-3"],
        &["ack a 1-2", "unknown b 3-4", "read a 5-6", "read b 7-8"],
        &["unknown a 1-2", "ack b 3-4", "read b 5-6", "read a 7-8"],
        &["ack a 1-4", "ack b 2-5", "read a 6-7"],
        &["ack a 1-2", "ack b 3-4", "stale a 8-9"],
        &["ack a 1-2", "ack b 3-4", "ack a 5-6", "read a 7-8"],
        &["ack a 1-2", "ack absent 3-4", "read absent 5-6"],
        &["ack a 1-2", "ack b 2-3", "read a 4-5"],
    ] {
        assert_eq!(check(calls), None, "{calls:?}");
    }
}

#[test]
fn a_lost_change_or_a_value_that_returns_is_found() {
    for (calls, newer) in [
        (&["ack a 0-2", "read absent 3-4"][..], "a"),
        (&["ack a 1-2", "ack b 3-4", "read a 5-6"], "b"),
        (&["ack a 1-2", "unknown b 3-4", "read b 5-6", "read a 7-8"], "b"),
        (&["unknown a 1-2", "read a 3-4", "ack b 5-6", "read a 7-8"], "b"),
        (&["ack a 1-4", "ack b 2-5", "read a 6-7", "read b 8-9", "read a 10-11"], "a"),
        (&["ack a 1-2", "ack b 3-4", "stale a 10-11"], "b"),
        (&["ack a 1-2", "unknown off 3-4", "ack off 5-6", "read a 7-8"], "off"),
    ] {
        let cause = check(calls);
        assert!(matches!(&cause, Some(Cause::Replaced { by, .. }) if by == newer), "{calls:?}");
    }
}

#[test]
fn a_value_that_was_refused_or_not_yet_sent_is_found() {
    for calls in [&["refused a 1-2", "read a 3-4"][..], &["read a 1-2", "ack a 3-4"]] {
        assert_eq!(check(calls), Some(Cause::NeverWritten), "{calls:?}");
    }
}
