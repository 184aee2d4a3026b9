//! A parameter's `AllowedPattern`. AWS uses Java's regular expressions, so the escapes that mean
//! something else here are translated first.
//!
//! Always true: the most work that a match can take is charged before it begins.

use fancy_regex::{CompileError, Error, Expr, RegexBuilder};

/// The work for all patterns of a template. Real matches take a small part of what they're charged.
pub(super) const MATCHING_STEPS_MAX: usize = 500_000_000;
const PATTERN_BYTES_MAX: usize = 1_024;
const AUTOMATON_BYTES_MAX: usize = 4 << 20;
/// Most matches backtrack a few times for each character. The others get a second attempt.
const BACKTRACKS_PER_BYTE: usize = 4;
const BACKTRACKS_MAX: usize = 100_000;
/// What follows a backslash in a Java pattern, and its equivalent here.
const JAVA_ESCAPES: &[(&str, &str)] = &[
    ("w", "[[:word:]]"),
    ("W", "[[:^word:]]"),
    ("d", "[[:digit:]]"),
    ("D", "[[:^digit:]]"),
    ("s", "[[:space:]]"),
    ("S", "[[:^space:]]"),
    ("h", r"[\t\p{Zs}]"),
    ("H", r"[^\t\p{Zs}]"),
    ("v", r"[\n-\r\x85\x{2028}\x{2029}]"),
    ("<", r"\x3c"),
    (">", r"\x3e"),
];
/// Java writes these as `\p{Alnum}`.
const POSIX_CLASSES: &[&str] = &[
    "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space",
    "Upper", "XDigit",
];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PatternError {
    #[error("has an AllowedPattern that takes too much work to check")]
    TooComplex,
    #[error("has an AllowedPattern that is invalid, or that Meridian can't read: {0}")]
    Unreadable(String),
    #[error(r"has an AllowedPattern with [:class:], which AWS reads as letters; write \p{{Class}}")]
    PosixClass,
}

impl From<Error> for PatternError {
    fn from(error: Error) -> Self {
        match error {
            Error::CompileError(error) => match *error {
                CompileError::InnerError(inner) if inner.size_limit().is_some() => Self::TooComplex,
                other => Self::Unreadable(other.to_string()),
            },
            other => Self::Unreadable(other.to_string()),
        }
    }
}

/// Returns whether each of the `items` matches as a whole. Takes the work from `steps_left`.
pub(super) fn matches_all(
    pattern: &str,
    items: &[&str],
    steps_left: &mut usize,
) -> Result<bool, PatternError> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(PatternError::TooComplex);
    }
    if POSIX_CLASSES.iter().any(|name| pattern.contains(&format!("[:{}:]", name.to_lowercase()))) {
        return Err(PatternError::PosixClass);
    }
    // A template can have at most 40,000 bytes of patterns, or 200 Unicode classes.
    let classes = pattern.matches(r"\p").count() + pattern.matches(r"\P").count();
    spend(steps_left, (pattern.len() + 200 * classes) * (MATCHING_STEPS_MAX / 40_000))?;

    let translated = from_java(pattern);
    let length = items.iter().map(|item| item.len() + 1).max().unwrap_or_default();
    let step_cost = cost_of_step(&Expr::parse_tree(&translated)?.expr, length);
    for backtracks in [BACKTRACKS_PER_BYTE * length, BACKTRACKS_MAX] {
        spend(steps_left, step_cost.saturating_mul((length + backtracks) * items.len()))?;
        let regex = RegexBuilder::new(&format!(r"\A(?:{translated})\z"))
            .crlf(true)
            .delegate_size_limit(AUTOMATON_BYTES_MAX)
            .backtrack_limit(backtracks)
            .build()?;
        let matches: Result<Vec<bool>, _> =
            items.iter().map(|item| regex.is_match(*item)).collect();
        if let Ok(matches) = matches {
            return Ok(!matches.contains(&false));
        }
    }
    Err(PatternError::TooComplex)
}

fn spend(steps_left: &mut usize, steps: usize) -> Result<(), PatternError> {
    *steps_left = steps_left.checked_sub(steps).ok_or(PatternError::TooComplex)?;
    Ok(())
}

/// Returns the most work between two characters or two backtracks, for a value of this length. The
/// library counts only the backtracks, although a lookaround can read the whole value each time.
fn cost_of_step(expression: &Expr, length: usize) -> usize {
    let parts = expression.children_iter().map(|part| cost_of_step(part, length));
    let inner = parts.fold(0, usize::saturating_add).max(1);
    match expression {
        Expr::LookAround(..) | Expr::AtomicGroup(_) | Expr::Backref { .. } => {
            inner.saturating_mul(length)
        }
        Expr::Repeat { lo, hi: usize::MAX, .. } => inner.saturating_mul(*lo.max(&1)),
        Expr::Repeat { lo, hi, .. } => inner.saturating_mul(length.min(*hi).max(*lo).max(1)),
        // Java has neither, and their work has no such bound.
        Expr::SubroutineCall(_) | Expr::Absent(_) => usize::MAX,
        _ => inner,
    }
}

/// Gives escapes the meaning that they have in Java. The Unicode classes would accept other values,
/// and are hundreds of times larger.
fn from_java(pattern: &str) -> String {
    let mut translated = String::new();
    let mut rest = pattern;
    while let Some((before, escape)) = rest.split_once('\\') {
        let (equivalent, after) = translate_escape(escape);
        translated.extend([without_set_operators(before), equivalent]);
        rest = after;
    }
    translated + &without_set_operators(rest)
}

/// In Java, these pairs are ordinary characters in a class too.
fn without_set_operators(text: &str) -> String {
    text.replace("--", r"-\x2d").replace("~~", r"~\x7e")
}

/// Takes the text after a backslash. Returns the equivalent of its escape, and what follows that.
fn translate_escape(text: &str) -> (String, &str) {
    for (java, equivalent) in JAVA_ESCAPES {
        if let Some(rest) = text.strip_prefix(java) {
            return ((*equivalent).to_owned(), rest);
        }
    }
    let (letter, rest) = text.split_at(text.ceil_char_boundary(1));
    let named = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
    match (letter, named.filter(|(name, _)| POSIX_CLASSES.contains(name))) {
        ("p", Some((name, rest))) => (format!("[[:{}:]]", name.to_lowercase()), rest),
        ("P", Some((name, rest))) => (format!("[[:^{}:]]", name.to_lowercase()), rest),
        ("Q", _) => {
            let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            (fancy_regex::escape(quoted).into_owned(), rest)
        }
        _ => (format!(r"\{letter}"), rest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(pattern: &str, value: &str) -> Result<bool, PatternError> {
        matches_all(pattern, &[value], &mut { MATCHING_STEPS_MAX })
    }

    #[test]
    fn patterns_mean_what_they_mean_in_java() {
        for (pattern, good, bad) in [
            (r"a|\d{2}", "12", "a12"),
            (r"^[\w./-]{1,512}$", "a_1/-", "é"),
            (r"[\w-.]\S[^\s]\\d", r"-éé\d", r"-é \d"),
            (r"\b\p{Alpha}\B1[\<\p{Punct}]+", "a1<$", "é1<$"),
            (r"\P{Punct}+", "é", "a$"),
            (".+", "aé", "a\rb"),
            ("(?i)[^a]b", "cB", "Ab"),
            (r"\(?ext\)?\d", "ext1", "EXT1"),
            ("^(?!aws/)[a-z/]+$", "own/key", "aws/key"),
            (r"(?=.*\d)(?!.*--)[\w-]{3,63}(?<!-)", "a-1", "a1-"),
            (r"^((?!aws).)*$", &"a".repeat(1_000), "laws"),
            (r"(\w)\1a*+b", "xxaab", "xyaab"),
            (r"\Qa.b\E[+--]", "a.b,", "axb,"),
        ] {
            assert_eq!(
                (check(pattern, good), check(pattern, bad)),
                (Ok(true), Ok(false)),
                "{pattern}"
            );
        }
    }

    #[test]
    fn invalid_patterns_are_refused() {
        assert_eq!(check("[[:alnum:]]", "a"), Err(PatternError::PosixClass));
        for pattern in ["a)|(b".to_owned(), "(a|".repeat(80) + &")*".repeat(80)] {
            assert!(matches!(check(&pattern, "a"), Err(PatternError::Unreadable(_))), "{pattern}");
        }
    }

    #[test]
    fn expensive_patterns_are_refused() {
        for (pattern, length) in [
            ("((a*){999}){999}", 1),
            (r"(a|aa|(?=a)a)+(?=b)", 100),
            ("((?=((?=((?=.*).)*).)*).)*", 4_000),
            ("((((?=a)){999}){999}){999}a", 1),
            (r"(a\g<1>?\g<1>?)", 1),
        ] {
            assert_eq!(
                check(pattern, &"a".repeat(length)),
                Err(PatternError::TooComplex),
                "{pattern}"
            );
        }
    }
}
