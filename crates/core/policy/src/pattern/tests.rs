use super::*;
use crate::context::{ConditionContext, NoContext};

const NOTHING: PolicyContext<'static> = PolicyContext { context: &NoContext, by_key_policy: false };

#[test]
fn wildcards() {
    for (pattern, text, matches) in [
        ("", "", true),
        ("", "a", false),
        ("*", "", true),
        ("*", "anything", true),
        ("**", "", true),
        ("a", "a", true),
        ("a", "A", false),
        ("a*", "a", true),
        ("a*", "ab", true),
        ("a*", "ba", false),
        ("*a", "ba", true),
        ("*a", "ab", false),
        ("a*a", "a", false),
        ("a*a", "aa", true),
        ("a*b*c", "a--b--c", true),
        ("a*b*c", "a--c--b", false),
        ("a*bc*bd", "abcbd", true),
        ("a*bc*cd", "abcd", false),
        ("?", "", false),
        ("?", "ä", true),
        ("?", "ab", false),
        ("a?c", "abc", true),
        ("*?", "", false),
        ("?*", "a", true),
        ("*a?c*", "--abc--", true),
        ("*a?c*", "--abd-azc", true),
        ("*a?", "aab", true),
        ("*??*", "a", false),
        ("*??*", "äö", true),
        ("*ä?ö*", "xäääöx", true),
        ("kms:Get*", "kms:GetKeyPolicy", true),
        ("arn:aws:kms:*:111122223333:key/*", "arn:aws:kms:us-west-2:111122223333:key/1", true),
        ("arn:aws:kms:*:111122223333:key/*", "arn:aws:kms:us-west-2:444455556666:key/1", false),
    ] {
        assert_eq!(
            Glob::parse(pattern, true).matches(text, &NOTHING),
            matches,
            "{pattern} / {text}"
        );
    }
}

#[test]
fn arns_are_compared_part_by_part() {
    for (pattern, text, matches) in [
        ("*", "arn:aws:s3:::bucket", true),
        ("arn:aws:s3:::*", "arn:aws:s3:::bucket/a:b", true),
        ("arn:aws:*:1", "arn:aws:s3:::1", false),
        ("arn:*:us-west-2:*:key/a", "arn:aws:kms:us-west-2:111122223333:key/a", false),
        ("arn:*:*:us-west-2:*:key/a", "arn:aws:kms:us-west-2:111122223333:key/a", true),
        ("arn:aws:sns:*:*:a:b", "arn:aws:sns:us-west-2:111122223333:a:b", true),
        ("arn:aws:s3:::bucket", "arn:aws:s3", false),
    ] {
        let matched =
            ArnGlob::parse(pattern, true).is_some_and(|glob| glob.matches(text, &NOTHING));
        assert_eq!(matched, matches, "{pattern} / {text}");
    }
    assert!(ArnGlob::parse("arn:aws:s3", true).is_none());
    let with_variable =
        ArnGlob::parse("arn:aws:s3:::${aws:username, 'a:b'}", true).expect("six parts");
    assert!(with_variable.matches("arn:aws:s3:::a:b", &NOTHING));
}

struct Alice;
impl ConditionContext for Alice {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        match (key.name(), key.attribute()) {
            ("aws:username", None) => Some(ContextValue::one("al*ce")),
            ("aws:principaltag", Some("team")) => Some(ContextValue::one("blue")),
            ("aws:tagkeys", None) => Some(ContextValue::Many(vec!["one".into()])),
            _ => None,
        }
    }
}

#[test]
fn variables() {
    let lookup = PolicyContext { context: &Alice, by_key_policy: false };
    for (pattern, text, matches) in [
        ("${aws:username}", "al*ce", true),
        ("${aws:username}", "alice", false),
        ("${aws:USERNAME}", "al*ce", true),
        ("home/${aws:username}/*", "home/al*ce/x", true),
        ("home/${aws:username}/*", "home/alice/x", false),
        ("${aws:PrincipalTag/team}-?", "blue-1", true),
        ("${aws:PrincipalTag/none, 'all'}", "all", true),
        ("${aws:PrincipalTag/none, '}*'}", "}*", true),
        ("${aws:PrincipalTag/none}", "", false),
        ("${aws:PrincipalTag/none}*", "anything", false),
        ("${aws:TagKeys}", "one", false),
        ("${*}${?}${$}", "*?$", true),
        ("${*}", "anything", false),
        ("${none}", "${none}", false),
        ("${none, 'default'}", "default", true),
        ("${aws:username", "${aws:username", true),
        ("${aws:username, default}", "${aws:username, default}", true),
        ("$${aws:username}", "$al*ce", true),
    ] {
        assert_eq!(
            Glob::parse(pattern, true).matches(text, &lookup),
            matches,
            "{pattern} / {text}"
        );
        let exact = Text::parse(pattern, true);
        let resolved = exact.resolve(&lookup);
        if !pattern.replace("${*}", "").contains('*') && pattern != "${aws:PrincipalTag/team}-?" {
            assert_eq!(resolved.as_deref() == Some(text), matches, "{pattern} / {text}");
        }
    }
    assert!(
        Glob::parse("${aws:username}", false).matches("${aws:username}", &lookup),
        "a document of the older version"
    );
}

#[test]
fn parallel_search_finds_the_first_match() {
    let tried = |characters: &[Option<char>], text: &str| {
        let segment = Segment::Characters(characters.into());
        let ends = text.char_indices().filter_map(|(at, _)| segment.strip_start(&text[at..]));
        ends.map(|rest| text.len() - rest.len()).next()
    };
    let letters = [Some('a'), Some('ä'), None];
    for length in 1..=4_u32 {
        for pattern in 0..3_usize.pow(length) {
            let characters: Vec<_> =
                (0..length).map(|at| letters[pattern / 3_usize.pow(at) % 3]).collect();
            for text in 0..2_u32.pow(7) {
                let text: String =
                    (0..7).map(|at| if text >> at & 1 == 1 { 'a' } else { 'ä' }).collect();
                let expected = tried(&characters, &text);
                assert_eq!(first_match_end(&characters, &text), expected, "{characters:?} {text}");
            }
        }
    }
    // Patterns that need one, two and more words of bits.
    for length in [63, 64, 65, 128, 129, 200] {
        let mut characters = vec![None; length];
        characters[length - 1] = Some('b');
        characters[length / 2] = Some('b');
        let text = "a".repeat(300 - length / 2) + "b" + &"a".repeat(length - length / 2 - 2) + "ba";
        let expected = tried(&characters, &text);
        assert!(expected.is_some(), "{length}");
        assert_eq!(first_match_end(&characters, &text), expected, "{length}");
        assert_eq!(first_match_end(&characters, &"b".repeat(length - 1)), None, "{length}");
    }
}

/// With backtracking, each of these patterns would take exponential or quadratic time.
#[test]
fn hostile_patterns_take_no_time() {
    let text = "a".repeat(8_192);
    for pattern in [
        format!("{}b", "a*".repeat(8_000)),
        format!("{}b", "*".repeat(32_000)),
        format!("{}b", "*a".repeat(8_000)),
        format!("*{}b*", "a".repeat(4_000)),
        format!("*{}b*", "?".repeat(4_000)),
        "*?a".repeat(4_000) + "b",
    ] {
        assert!(!Glob::parse(&pattern, true).matches(&text, &NOTHING), "{} bytes", pattern.len());
    }
    let distinct: String = (0..10_000).filter_map(|place| char::from_u32(0x4e00 + place)).collect();
    let pattern = Glob::parse(&format!("*{distinct}?*"), true);
    for text in ["", "a", "ab", "\u{4e00}"] {
        (0..100_000).for_each(|_| assert!(!pattern.matches(text, &NOTHING), "{text}"));
    }
}
