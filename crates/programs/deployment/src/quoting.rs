//! Quotes a user's text for configuration files, and for the commands that are shown to operators.

use std::path::Path;

/// Returns `text` as a TOML string, with its quotes.
pub(crate) fn toml_string(text: &str) -> String {
    toml_edit::Value::from(text).to_string()
}

/// Returns `path` as one word of a shell command.
#[must_use]
pub fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |sign: char| sign.is_alphanumeric() || "/._-+:,@".contains(sign);
    if text.chars().all(is_plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
