//! Requests to Amazon EventBridge with their recorded results.
//!
//! The LocalStack project recorded them: <https://github.com/localstack/localstack> (Apache-2.0),
//! folder `tests/aws/services/events`, in `event_pattern_templates`, `test_events_patterns.py`,
//! `test_events_inputs.py` and their snapshots. The names of the cases follow theirs. Events are
//! shortened to the parts that matter, masked values such as times are filled in, and messages lack
//! the position in the text that AWS appends.
//!
//! In the files, an empty line separates cases. Each other line is a key, a space and a value, or
//! it is indented and continues the value after a space.

use std::collections::BTreeMap;

use meridian_event_patterns::{Input, InputError, Pattern};

use crate::{RULE, json, mutations};

const MATCHES: &str = include_str!("recorded/matches.txt");
const REFUSALS: &str = include_str!("recorded/refusals.txt");
const INPUTS: &str = include_str!("recorded/inputs.txt");
const INPUT_EVENT: &str = include_str!("recorded/input_event.json");

type Case = BTreeMap<String, String>;

fn cases(file: &str, count: usize) -> Vec<Case> {
    let entry = |line: &str| {
        let (key, value) = line.split_once(' ').unwrap();
        (key.to_owned(), value.to_owned())
    };
    let joined = file.replace("\n  ", " ");
    let cases: Vec<Case> =
        joined.split("\n\n").map(|block| block.lines().map(entry).collect()).collect();
    assert_eq!(cases.len(), count);
    cases
}

fn input(case: &Case) -> Result<Input, InputError> {
    match (case.get("path"), case.get("template")) {
        (Some(path), _) => Input::path(path),
        (_, Some(template)) => {
            Input::transformer(&serde_json::from_str(&case["paths"]).unwrap(), template)
        }
        _ => Ok(Input::Event),
    }
}

#[test]
fn patterns_match_as_recorded() {
    for case in cases(MATCHES, 67) {
        let name = &case["case"];
        let pattern =
            Pattern::parse(&case["pattern"]).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(pattern.matches(&json(&case["event"])).to_string(), case["matches"], "{name}");
    }
}

#[test]
fn patterns_are_refused_as_recorded() {
    for case in cases(REFUSALS, 42) {
        let error = Pattern::parse(&case["pattern"]).expect_err(&case["case"]);
        let expected = format!("Event pattern is not valid. Reason: {}", case["reason"]);
        assert_eq!(error.to_string(), expected, "{}", case["case"]);
    }
}

#[test]
fn targets_receive_the_recorded_input() {
    let event = json(INPUT_EVENT);
    for case in cases(INPUTS, 12) {
        let name = &case["case"];
        match input(&case) {
            // The recordings keep neither the spaces in JSON nor, in general, the order of keys.
            Ok(input) => {
                assert_eq!(json(&input.apply(&event, &RULE)), json(&case["output"]), "{name}");
            }
            Err(error) => {
                assert_eq!(error.to_string(), case["error"].replace(" <target-id>", ""), "{name}");
            }
        }
    }
}

#[test]
fn damaged_patterns_do_not_panic_and_are_never_skipped_wrongly() {
    let pieces = ["", "\"", "\\\\", "*", "\u{e9}", "\n", "[", "0"];
    for case in cases(MATCHES, 67).iter().filter(|case| case["pattern"].len() < 200) {
        let event = json(&case["event"]);
        for text in mutations(&case["pattern"], &pieces) {
            let Some(pattern) = Pattern::parse(&text).ok().filter(|found| found.matches(&event))
            else {
                continue;
            };
            for (field, value) in event.as_object().unwrap() {
                let may_match = |value| pattern.may_match_field(field, value);
                assert!(value.as_str().is_none_or(may_match), "{text}");
            }
        }
    }
}
