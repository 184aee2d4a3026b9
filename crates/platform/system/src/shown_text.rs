//! Makes other people's text safe to show in a terminal, a log or a report.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Returns a URL without its user and password. They end at the last `@`, so that nothing remains
/// of a password with unescaped characters, or of one in a malformed URL.
#[must_use]
pub fn without_credentials(url: &str) -> String {
    let Some((start, host)) = url.rsplit_once('@') else { return url.to_owned() };
    match start.split_once("://") {
        Some((scheme, _)) => format!("{scheme}://{host}"),
        None => host.to_owned(),
    }
}

/// Parses a command-line argument with a server's URL. Requests are signed, so Meridian never sends
/// the URL's user and password, and dropping them here keeps them out of all output.
///
/// # Errors
/// If it's unclear whether an `@` ends a password or is part of a path.
pub fn server_url(argument: &str) -> Result<String, AmbiguousUrl> {
    let after_scheme = argument.split_once("://").map_or("", |(_, rest)| rest);
    if after_scheme.rsplit_once('@').is_some_and(|(start, _)| start.contains(['/', '?', '#'])) {
        return Err(AmbiguousUrl);
    }
    Ok(without_credentials(argument))
}

/// The error for a URL whose host is unclear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the URL has an @ after a /, ? or #; remove its user, password and path")]
pub struct AmbiguousUrl;

/// Like [`without_credentials`], for a word that may be something other than a URL.
#[must_use]
pub fn word_without_credentials(word: &str) -> String {
    if word.contains("://") { without_credentials(word) } else { word.to_owned() }
}

/// Escapes the characters that control a terminal, except for tabs and line endings. The escapes
/// are those of JSON, so a JSON document keeps its meaning.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let content = line.strip_suffix("\r\n").or_else(|| line.strip_suffix('\n')).unwrap_or(line);
        shown.push_str(&printable_line(content));
        shown.push_str(&line[content.len()..]);
    }
    shown
}

/// Like [`printable`], but also escapes line endings, so that the text can't forge a log line.
#[must_use]
pub fn printable_line(text: &str) -> Cow<'_, str> {
    if !text.contains(controls_terminal) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::new();
    for character in text.chars() {
        if controls_terminal(character) {
            let _ = write!(shown, "\\u{:04x}", u32::from(character));
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

fn controls_terminal(character: char) -> bool {
    let reorders_text = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    reorders_text || character.is_control() && character != '\t'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_remains_of_a_password() {
        for (url, shown) in [
            ("http://ann:hidden@moto:5000", "http://moto:5000"),
            ("https://ann:12/hid@den://x@moto/path", "https://moto/path"),
            ("ann:hidden@moto:5000", "moto:5000"),
            ("http://moto:5000", "http://moto:5000"),
        ] {
            assert_eq!(without_credentials(url), shown);
        }
        assert_eq!(server_url("http://moto/a@b"), Err(AmbiguousUrl));
        assert_eq!(word_without_credentials("ann@example.com"), "ann@example.com");
    }

    #[test]
    fn only_tabs_and_line_endings_reach_the_terminal() {
        assert_eq!(printable("é\t1\r\n2\n"), "é\t1\r\n2\n");
        assert_eq!(printable("\u{1b}[2J\r\u{9b}\u{202e}\n"), "\\u001b[2J\\u000d\\u009b\\u202e\n");
        assert_eq!(printable_line("1\n2"), "1\\u000a2");
    }
}
