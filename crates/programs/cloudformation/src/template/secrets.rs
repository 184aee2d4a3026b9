//! Keeps the values of `NoEcho` parameters out of messages.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use serde_json::Value;

use crate::template::parameters::{Arguments, HIDDEN};

/// Shorter parts of a secret would also match ordinary words.
const WORD_BYTES_MIN: usize = 4;

/// The hidden values of one deployment, and what functions such as `Fn::Base64` make of them.
#[derive(Default)]
pub(crate) struct Secrets(Mutex<BTreeSet<String>>);

impl Secrets {
    pub(crate) fn new(arguments: &Arguments, derived: &BTreeSet<String>) -> Self {
        let hidden = arguments.values().filter(|argument| argument.is_hidden);
        let given = hidden.flat_map(|argument| argument.items()).map(str::to_owned);
        Self(Mutex::new(given.chain(derived.iter().cloned()).collect()))
    }

    /// Adds a string, or each string of a list.
    pub(super) fn add(&self, value: &Value) {
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        self.0.lock().extend(items.iter().filter_map(Value::as_str).map(str::to_owned));
    }

    pub(crate) fn all(&self) -> BTreeSet<String> {
        self.0.lock().clone()
    }

    /// Hides each secret in a message. Services escape a value, cut it off or change its case
    /// before they quote it, so its words are hidden too, in any case.
    pub(crate) fn redact(&self, message: &str) -> String {
        let searched = message.to_ascii_lowercase();
        let mut is_hidden = vec![false; message.len()];
        for secret in self.0.lock().iter() {
            let secret = secret.to_ascii_lowercase();
            let quoted = Value::from(secret.as_str()).to_string();
            let in_json = &quoted[1..quoted.len() - 1];
            let escaped = [&secret, in_json].map(|form| form.escape_debug().to_string());
            let words = secret.split(|sign: char| !sign.is_alphanumeric());
            let long_words = words.filter(|word| word.len() >= WORD_BYTES_MIN);
            for part in long_words.chain([&secret, in_json, &escaped[0], &escaped[1]]) {
                for (start, found) in searched.match_indices(part) {
                    is_hidden[start..start + found.len()].fill(true);
                }
            }
        }
        let mut redacted = String::new();
        for (index, letter) in message.char_indices() {
            if !is_hidden[index] {
                redacted.push(letter);
            } else if index == 0 || !is_hidden[index - 1] {
                redacted.push_str(HIDDEN);
            }
        }
        redacted
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::template::error::invalid;

    #[test]
    fn secrets_are_hidden_however_a_message_quotes_them() {
        let long = format!("user:{}", "s".repeat(2_100));
        let cut_off = invalid(format!("No user {long}")).to_string();
        for (secrets, message, expected) in [
            (json!(["pin", "pin-2", ""]), "not pin-2 or pin", "not **** or ****"),
            (json!("Sword.Fish"), "No provider sword.fish.", "No provider ****."),
            (json!("a\"b\\c"), r#"Invalid: "a\"b\\c""#, r#"Invalid: "****""#),
            (json!("a'b\"c"), r#"Invalid: ["a'b\"c"]"#, r#"Invalid: ["****"]"#),
            (json!(long), &cut_off, "Template format error: No **** ****:"),
        ] {
            let all = Secrets::default();
            all.add(&secrets);
            assert_eq!(all.redact(message), expected);
        }
    }
}
