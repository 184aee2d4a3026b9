//! The constraints that the API models of IAM and STS put on parameters.
//!
//! Each pattern has the regular expression of the model and a hand-written function with the same
//! meaning; both apply to the whole value. For some patterns, the error messages of IAM contain a
//! sentence instead of the expression.

use crate::query::sts::TOKEN_LEN_MAX;

/// The limits for a text.
#[derive(Clone, Copy, Debug)]
pub struct Text {
    /// The minimum number of characters.
    pub(crate) min: usize,
    /// The maximum number of characters.
    pub(crate) max: usize,
    pub(crate) pattern: Option<Pattern>,
}

impl Text {
    pub(crate) const fn any(min: usize, max: usize) -> Self {
        Self { min, max, pattern: None }
    }

    const fn of(min: usize, max: usize, pattern: Pattern) -> Self {
        Self { min, max, pattern: Some(pattern) }
    }

    /// Returns whether `value` is within the limits.
    #[must_use]
    pub fn allows(&self, value: &str) -> bool {
        (self.min..=self.max).contains(&value.chars().count())
            && self.pattern.is_none_or(|pattern| (pattern.matches)(value))
    }

    /// Returns all limits, as IAM lists them for the items of a list.
    pub(crate) fn to_sentences(self) -> String {
        let Self { min, max, pattern } = self;
        let length = format!(
            "Member must have length less than or equal to {max}, \
             Member must have length greater than or equal to {min}"
        );
        pattern.map_or(length.clone(), |Pattern { regex, .. }| {
            format!(
                "{length}, Member must satisfy regular expression pattern: {regex}, \
                 Member must not be null"
            )
        })
    }
}

/// A regular expression of the model, a function with the same meaning, and the sentence that IAM
/// uses in error messages instead of the expression.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pattern {
    pub(crate) regex: &'static str,
    pub(crate) matches: fn(&str) -> bool,
    pub(crate) iam_sentence: Option<&'static str>,
}

const fn pattern(regex: &'static str, matches: fn(&str) -> bool) -> Pattern {
    Pattern { regex, matches, iam_sentence: None }
}

const NAME: Pattern = Pattern {
    regex: r"[\w+=,.@-]+",
    matches: |text| text.bytes().all(|byte| word_or(byte, b"+=,.@-")),
    iam_sentence: Some(
        "It must contain only alphanumeric characters and/or the following: +=,.@_-",
    ),
};
const PATH_PATTERN: Pattern = Pattern {
    regex: r"(\u002F)|(\u002F[\u0021-\u007E]+\u002F)",
    matches: is_path,
    iam_sentence: Some(
        "It must begin and end with / and contain only alphanumeric characters and/or / \
         characters.",
    ),
};
const POLICY_PATH_PATTERN: Pattern = Pattern {
    regex: r"((/[A-Za-z0-9\.,\+@=_-]+)*)/",
    matches: is_policy_path,
    iam_sentence: Some(
        "It must begin and end with / and contain only alphanumeric characters and/or / \
         characters.",
    ),
};
const DOCUMENT_PATTERN: Pattern = Pattern {
    regex: r"[\u0009\u000A\u000D\u0020-\u00FF]+",
    matches: |text| {
        text.chars().all(|letter| matches!(letter, '\t' | '\n' | '\r' | ' '..='\u{ff}'))
    },
    iam_sentence: Some("It must contain only printable ASCII characters."),
};
const DESCRIPTION_PATTERN: Pattern =
    pattern(r"[\u0009\u000A\u000D\u0020-\u007E\u00A1-\u00FF]*", |text| {
        text.chars()
            .all(|letter| matches!(letter, '\t' | '\n' | '\r' | ' '..='~' | '\u{a1}'..='\u{ff}'))
    });
const MARKER_PATTERN: Pattern = pattern(r"[\u0020-\u00FF]+", |text| {
    text.chars().all(|letter| matches!(letter, ' '..='\u{ff}'))
});
const WORD: Pattern = pattern(r"[\w]+", |text| text.bytes().all(|byte| word_or(byte, b"")));
const SESSION_WORD: Pattern = pattern(r"[\w+=,.@-]*", NAME.matches);

pub(crate) const NAME_64: Text = Text::of(1, 64, NAME);
pub(crate) const NAME_128: Text = Text::of(1, 128, NAME);
pub(crate) const PATH: Text = Text::of(1, 512, PATH_PATTERN);
pub(crate) const PATH_PREFIX: Text =
    Text::of(1, 512, pattern(r"\u002F[\u0021-\u007F]*", is_path_prefix));
pub(crate) const POLICY_PATH: Text = Text::of(1, 512, POLICY_PATH_PATTERN);
pub(crate) const ARN: Text = Text::any(20, 2048);
pub(crate) const DOCUMENT: Text = Text::of(1, 131_072, DOCUMENT_PATTERN);
pub(crate) const DESCRIPTION: Text = Text::of(0, 1000, DESCRIPTION_PATTERN);
pub(crate) const POLICY_DESCRIPTION: Text = Text::any(0, 1000);
pub(crate) const MARKER: Text = Text::of(1, 320, MARKER_PATTERN);
pub(crate) const ACCESS_KEY_ID: Text = Text::of(16, 128, WORD);
pub(crate) const VERSION_ID: Text =
    Text::of(0, 128, pattern(r"v[1-9][0-9]*(\.[A-Za-z0-9-]*)?", is_version_id));
/// The key of a tag.
pub const TAG_KEY: Text = Text::of(1, 128, pattern(r"[\p{L}\p{Z}\p{N}_.:/=+\-@]+", is_tag_text));
/// The value of a tag.
pub const TAG_VALUE: Text = Text::of(0, 256, pattern(r"[\p{L}\p{Z}\p{N}_.:/=+\-@]*", is_tag_text));
pub(crate) const ACCOUNT_ALIAS: Text =
    Text::of(3, 63, pattern("^[a-z0-9]([a-z0-9]|-(?!-)){1,61}[a-z0-9]$", is_account_alias));
pub(crate) const PROVIDER_URL: Text = Text::any(1, 255);
pub(crate) const CLIENT_ID: Text = Text::any(1, 255);
pub(crate) const THUMBPRINT: Text = Text::any(40, 40);
pub(crate) const TASK_ID: Text = Text::any(1, 1000);
/// The name or the source identity of a session.
pub const SESSION_NAME: Text = Text::of(2, 64, SESSION_WORD);
pub(crate) const SOURCE_IDENTITY: Text = Text::of(2, 256, SESSION_WORD);
pub(crate) const FEDERATED_NAME: Text = Text::of(2, 32, SESSION_WORD);
pub(crate) const SESSION_POLICY: Text = Text::of(1, 2048, DOCUMENT_PATTERN);
pub(crate) const EXTERNAL_ID: Text = Text::of(
    2,
    1224,
    pattern(r"[\w+=,.@:\/-]*", |text| text.bytes().all(|byte| word_or(byte, b"+=,.@:/-"))),
);
pub(crate) const SERIAL_NUMBER: Text = Text::of(
    9,
    256,
    pattern(r"[\w+=/:,.@-]*", |text| text.bytes().all(|byte| word_or(byte, b"+=/:,.@-"))),
);
pub(crate) const TOKEN_CODE: Text =
    Text::of(6, 6, pattern(r"[\d]*", |text| text.bytes().all(|byte| byte.is_ascii_digit())));

pub(crate) const WEB_IDENTITY_TOKEN: Text = Text::any(4, TOKEN_LEN_MAX);
pub(crate) const PROVIDER_ID: Text = Text::any(4, 2048);

/// The maximum number of tags of one resource or session.
pub const TAGS_MAX: usize = 50;
/// The maximum number of managed policies of one session.
pub(crate) const SESSION_POLICY_ARNS_MAX: usize = 10;

/// Returns whether `byte` is a letter, a digit, `_`, or one of `others`.
fn word_or(byte: u8, others: &[u8]) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || others.contains(&byte)
}

fn is_path(text: &str) -> bool {
    let is_bounded = text == "/" || text.len() >= 3 && text.starts_with('/') && text.ends_with('/');
    is_bounded && text.bytes().all(|byte| matches!(byte, 0x21..=0x7e))
}

fn is_path_prefix(text: &str) -> bool {
    text.starts_with('/') && text.bytes().all(|byte| matches!(byte, 0x21..=0x7f))
}

fn is_policy_path(text: &str) -> bool {
    let Some(inner) = text.strip_suffix('/') else { return false };
    let is_segment =
        |segment: &str| !segment.is_empty() && segment.bytes().all(|byte| word_or(byte, b".,+@=-"));
    inner.is_empty()
        || inner.strip_prefix('/').is_some_and(|inner| inner.split('/').all(is_segment))
}

fn is_version_id(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('v') else { return false };
    let (number, suffix) = rest.split_once('.').unwrap_or((rest, ""));
    let is_number = number.bytes().all(|byte| byte.is_ascii_digit())
        && !number.is_empty()
        && !number.starts_with('0');
    is_number && suffix.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn is_account_alias(text: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty()
            && part.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    text.len() >= 3 && text.split('-').all(is_part)
}

/// Returns whether `text` has only letters, separators and numbers of any script, and a few
/// symbols.
fn is_tag_text(text: &str) -> bool {
    let is_separator = |letter: char| letter.is_whitespace() && !letter.is_control();
    text.chars().all(|letter| {
        letter.is_alphanumeric() || is_separator(letter) || "_.:/=+-@".contains(letter)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_decide_as_their_regular_expressions_do() {
        let table: &[(Text, &[&str], &[&str])] = &[
            (NAME_64, &["alice", "A_b+=,.@-9"], &["a b", "a/b", "ä", "a*"]),
            (PATH, &["/", "/a/", "/a/b!/"], &["", "a", "/a", "a/", "//", "/a b/", "/\u{7f}/"]),
            (PATH_PREFIX, &["/", "/a", "/a/"], &["", "a", "/ä", "/ "]),
            (
                POLICY_PATH,
                &["/", "/a/", "/a.,+@=_-/b/"],
                &["", "a", "/a", "//", "/a//", "/a!/", "/a b/"],
            ),
            (DOCUMENT, &["{}", "\t\r\n ÿ"], &["\u{100}", "\u{b}", "\0"]),
            (DESCRIPTION, &["", "a b\t~ÿ"], &["\u{7f}", "\u{a0}", "\u{100}"]),
            (MARKER, &["a ÿ"], &["\t", "\u{100}"]),
            (ACCESS_KEY_ID, &["AKIA_9"], &["a-b", "a b"]),
            (VERSION_ID, &["v1", "v10.a-B", "v1."], &["", "v0", "v", "1", "v1x", "v1.a_b", "v01"]),
            (TAG_KEY, &["a b", "ÄÖ 9_.:/=+-@", "部門"], &["a*b", "a\tb", "a#", "☃"]),
            (
                ACCOUNT_ALIAS,
                &["a-b", "abc", "1a-b-c2"],
                &["ab", "a--b", "-ab", "ab-", "Abc", "a_b"],
            ),
            (SESSION_NAME, &["a", "a@b.c"], &["a b", "a:b"]),
            (EXTERNAL_ID, &["a:b/c"], &["a b", "a%"]),
            (SERIAL_NUMBER, &["arn:aws:iam::1:mfa/u"], &["a b"]),
            (TOKEN_CODE, &["123456"], &["12345a"]),
        ];
        for (text, inside, outside) in table {
            let pattern = text.pattern.expect("a pattern");
            inside
                .iter()
                .for_each(|value| assert!((pattern.matches)(value), "{value:?} in {pattern:?}"));
            outside.iter().for_each(|value| {
                assert!(!(pattern.matches)(value), "{value:?} not in {pattern:?}");
            });
        }
    }
}
