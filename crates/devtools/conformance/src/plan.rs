//! What a run will create.

use std::collections::BTreeSet;

use crate::cases::{Action, Case, Expected, State};

/// Returns the number of keys that `cases` create, replicas included, if all responses are as
/// expected.
pub(crate) fn keys(cases: &[Case]) -> usize {
    let mut shared = BTreeSet::from([("{}".to_owned(), None)]); // the first key of every run
    let mut own = 0;
    for case in cases {
        let keys = case.keys.values();
        shared.extend(keys.map(|key| (key.parameters.to_string(), key.state)));
        let creates = case.steps.iter().filter(|step| {
            let is_success = matches!(step.expected, Expected::Success(_));
            let creates = |name: &str| matches!(name, "CreateKey" | "ReplicateKey");
            is_success && matches!(&step.action, Action::Call(name) if creates(name))
        });
        own += creates.count();
    }
    let with_replica = Some(State::PendingReplicaDeletion);
    let replicas = shared.iter().filter(|(_, state)| *state == with_replica).count();
    shared.len() + replicas + own
}

#[cfg(test)]
mod tests {
    use super::keys;
    use crate::cases::parse;

    #[test]
    fn shared_keys_count_once() {
        let cases = parse(
            "a.json",
            r#"[
            {"name": "a", "source": "documented",
             "keys": {"key": {}, "mac": {"KeySpec": "HMAC_256"}},
             "steps": [{"call": "CreateKey", "as": "own"}, {"call": "CreateKey", "error": "X"}]},
            {"name": "b", "source": "documented",
             "keys": {"mac": {"KeySpec": "HMAC_256"}, "gone": {"state": "PendingReplicaDeletion"}},
             "steps": [{"call": "ReplicateKey"}, {"call": "ListKeys"}]}
            ]"#,
        );
        // {}, the MAC key, the one with a replica, the replica; CreateKey, ReplicateKey
        assert_eq!(keys(&cases.expect("valid")), 6);
        assert_eq!(keys(&[]), 1);
    }
}
