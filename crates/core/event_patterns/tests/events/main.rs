//! Tests of patterns and of target input through the public API.

mod inputs;
mod patterns;
mod recordings;

use meridian_event_patterns::RuleFacts;
use serde_json::Value;

const RULE: RuleFacts<'static> = RuleFacts {
    arn: "arn:aws:events:us-east-1:111111111111:rule/bus/alarm",
    name: "alarm",
    ingestion_time: "2024-05-13T12:27:08.000Z",
};

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Returns each text that results from replacing one character of `text` by one of `pieces`.
fn mutations(text: &str, pieces: &[&str]) -> Vec<String> {
    let mut texts = Vec::new();
    for (offset, character) in text.char_indices() {
        let before = &text[..offset];
        let after = &text[offset + character.len_utf8()..];
        texts.extend(pieces.iter().map(|piece| format!("{before}{piece}{after}")));
    }
    texts
}
