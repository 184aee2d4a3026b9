//! Behaviour of patterns for which there is no recording, and their limits.

use meridian_event_patterns::{
    COMBINATIONS_MAX, EVENT_DEPTH_MAX, PATTERN_CHARS_MAX, PATTERN_DEPTH_MAX, Pattern, PatternError,
};
use serde_json::{Value, json};

use crate::json;

/// Returns the cells of each row of a table.
fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [&str; N]> {
    table.trim().lines().map(|row| {
        let cells: Vec<&str> = row.split(" | ").map(str::trim).collect();
        cells.try_into().expect(row)
    })
}

/// Checks rows of a pattern, an event and the result.
fn check(table: &str) {
    for [pattern, event, expected] in rows(table) {
        let matches = Pattern::parse(pattern).expect(pattern).matches(&json(event));
        assert_eq!(matches.to_string(), expected, "{pattern} {event}");
    }
}

fn refusal(text: &str) -> Option<PatternError> {
    Pattern::parse(text).err()
}

/// Returns an object with an `$or` that has the values from 0 to `count - 1` for the field `v`.
fn alternatives(count: usize) -> Value {
    json!({"$or": (0..count).map(|value| json!({"v": [value]})).collect::<Value>()})
}

#[test]
fn a_pattern_can_be_shared_between_threads() {
    fn require<T: Clone + std::fmt::Debug + Send + Sync>() {}
    require::<Pattern>();
}

#[test]
fn operators() {
    let table = r#"
        {"exactly": "a"}                            | "a"                 | true
        {"wildcard": "*"}                           | ""                  | true
        {"wildcard": "*"}                           | 1                   | false
        {"wildcard": "ab*ba"}                       | "aba"               | false
        {"wildcard": "a*b*c*d"}                     | "acbd"              | false
        {"wildcard": "a*b*c*d"}                     | "abbcccd"           | true
        {"wildcard": "a\\**"}                       | "a*b"               | true
        {"wildcard": "a\\**"}                       | "ab"                | false
        {"wildcard": "a\\\\*"}                      | "a\\b"              | true
        {"equals-ignore-case": "ΟΔΟΣ"}              | "οδος"              | true
        {"equals-ignore-case": "ab"}                | "ABC"               | false
        {"prefix": {"equals-ignore-case": "éa"}}    | "É"                 | false
        {"suffix": {"equals-ignore-case": "é"}}     | "CAFÉ"              | true
        {"prefix": "1"}                             | 12                  | false
        {"exists": true}                            | null                | true
        {"exists": false}                           | null                | false
        {"exists": false}                           | {"b": 1}            | true
        {"exists": false}                           | []                  | true
        {"anything-but": "a"}                       | ["a", "b"]          | true
        {"anything-but": "a"}                       | ["a", "a"]          | false
        {"anything-but": "a"}                       | []                  | false
        {"anything-but": 5}                         | 5.0                 | false
        {"anything-but": 5}                         | "5"                 | true
        {"numeric": [">", -1.5, "<", 0]}            | -1.5                | false
        {"numeric": [">", -1.5, "<", 0]}            | -1                  | true
        {"numeric": ["=", 0]}                       | -0.0                | true
        9007199254740993                            | 9007199254740992    | false
        true                                        | "true"              | false
        1                                           | [[0], [[1]]]        | true
        "2001:db8::1"                               | "2001:DB8:0::1"     | true
        {"cidr": "10.0.0.0/24"}                     | "10.0.1.0"          | false
        {"cidr": "0.0.0.0/0"}                       | "::1"               | false
    "#;
    for [operator, value, expected] in rows(table) {
        check(&format!(r#"{{"a": [{operator}]}} | {{"a": {value}}} | {expected}"#));
    }
}

#[test]
fn dotted_and_repeated_keys() {
    check(
        r#"
        {"a": {"b": [1]}}               | {"a.b": 1}                 | true
        {"a.b": {"c": [1]}}             | {"a": {"b.c": 1}}          | true
        {"a": {"b": [1]}}               | {"a": {"b": 2}, "a.b": 1}  | true
        {"a.b": [1], "a-": [1]}         | {"a": {"b": 1}, "a-": 1}   | true
        {"a.b": [1], "a": {"b": [2]}}   | {"a": {"b": 2}}            | true
        {"a": {"b": [2]}, "a.b": [1]}   | {"a": {"b": 2}}            | false
        {"": {"": [1]}}                 | {".": 1}                   | true
        {"": [1]}                       | {"": {"": 1}}              | false
        {"a": [{"exists": false}]}      | []                         | false
    "#,
    );
}

#[test]
fn fields_below_an_array_match_in_one_element() {
    check(
        r#"
        {"a":{"x":[1],"y":[2]}}                  | {"a":[{"x":1},{"x":1,"y":2}]}         | true
        {"a":{"x":[1],"y":[2]}}                  | {"a":[{"x":1,"y":1},{"x":2,"y":2}]}   | false
        {"a":{"x":[1]},"b":{"x":[2]}}            | {"a":[{"x":1},{}],"b":[{},{"x":2}]}   | true
        {"a":{"x":[1],"b":{"y":[2]}}}            | {"a":[{"x":1,"b":[{},{"y":2}]}]}      | true
        {"a":{"x":[1],"b":{"y":[2]}}}            | {"a":[{"x":1},{"b":[{"y":2}]}]}       | false
        {"a":{"y":[{"exists":false}]}}           | {"a":[{"x":1},{"y":2}]}               | false
        {"a":{"x":[1],"y":[{"exists":false}]}}   | {"a":[{"x":1,"y":2},{"x":1}]}         | true
        {"a":{"x":[1],"y":[{"exists":false}]}}   | {"a":[{"x":1,"y":2},{"x":2}]}         | false
        {"a.x":[1],"$or":[{"a.y":[2]},{"b":[3]}]} | {"a":[{"x":1},{"y":2}]}              | false
        {"a.x":[1],"$or":[{"a.y":[2]},{"b":[3]}]} | {"a":[{"x":1},{"y":2}],"b":3}        | true
    "#,
    );
}

#[test]
fn alternatives_nest_and_replace_earlier_conditions() {
    check(
        r#"
        {"$or":[{"a":[1]},{"b":[1],"$or":[{"c":[1]},{"d":[1]}]}]} | {"b":1,"d":1} | true
        {"$or":[{"a":[1]},{"b":[1],"$or":[{"c":[1]},{"d":[1]}]}]} | {"c":1,"d":1} | false
        {"a":[1],"$or":[{"a":[2]},{"b":[1]}]}                     | {"a":2}       | true
        {"$or":[{"a":[2]},{"b":[1]}],"a":[1]}                     | {"a":2}       | false
    "#,
    );
}

#[test]
fn rules_are_skipped_by_a_field() {
    let table = r#"
        {"source": ["a", "b"]}                          | source | b | true
        {"source": ["a", "b"]}                          | source | c | false
        {"source": [{"anything-but": "a"}]}             | source | a | false
        {"source": [{"exists": false}]}                 | source | a | false
        {"detail": {"source": ["a"]}}                   | source | c | true
        {"$or": [{"source": ["a"]}, {"x": [1]}]}        | source | c | true
        {"$or": [{"source": ["a"]}, {"source": ["b"]}]} | source | c | false
        {"a.b": ["a"]}                                  | a.b    | c | true
    "#;
    for [pattern, field, value, expected] in rows(table) {
        let may_match = Pattern::parse(pattern).unwrap().may_match_field(field, value);
        assert_eq!(may_match.to_string(), expected, "{pattern} {value}");
    }
}

#[test]
fn refusals() {
    let table = r#"
        {}                                          | Empty objects
        {"a": [1]} x                                | Filter is not valid JSON: trailing
        {"a": [1e999]}                              | Filter is not valid JSON: number
        {"a": [[1]]}                                | Match value must be
        {"$or": {"a": [1]}}                         | It must be an Array
        {"$or": []}                                 | There must have at least 2
        {"$or": [{"a": [1]}]}                       | There must have at least 2
        {"$or": [1, 2]}                             | Only JSON object
        {"$or": [{"a": [1]}, {"prefix": [1]}]}      | prefix is Ruler reserved
        {"a": [{}]}                                 | Match expression name
        {"a": [{"prefix": "a", "suffix": "b"}]}     | Only one key
        {"a": [{"prefix": {"suffix": "b"}}]}        | Unsupported prefix/suffix pattern: suffix
        {"a": [{"exists": "true"}]}                 | exists match pattern
        {"a": [{"anything-but": {}}]}               | Anything-But expression name
        {"a": [{"anything-but": {"cidr": "a"}}]}    | Unsupported anything-but pattern: cidr
        {"a": [{"anything-but": []}]}               | Inside anything but list, either
        {"a": [{"anything-but": [1, "a"]}]}         | Inside anything but list, either
        {"a": [{"wildcard": "a\\b"}]}               | Invalid escape character at pos 2
        {"a": [{"numeric": []}]}                    | Invalid member in numeric match: ]
        {"a": [{"numeric": [1]}]}                   | Invalid member in numeric match: 1
        {"a": [{"numeric": ["!=", 1]}]}             | Unrecognized numeric range operator: !=
        {"a": [{"numeric": ["="]}]}                 | Value of equals must be numeric
        {"a": [{"numeric": ["<", 2, ">", 1]}]}      | Too many elements
        {"a": [{"numeric": [">", 1, 2]}]}           | Bad value in numeric range: 2
        {"a": [{"numeric": [">", 1, "<", 2, 3]}]}   | Too many terms
        {"a": [{"numeric": [">=", 1, "<=", 1]}]}    | Bottom must be less than top
        {"a": [{"cidr": "10.0.0.0/-1"}]}            | Malformed CIDR, mask bits must not
        {"a": [{"cidr": "10.0.0.0/32"}]}            | IPv4 mask bits must be < 32
        {"a": [{"cidr": "::/300"}]}                 | IPv6 mask bits must be < 128
    "#;
    for [pattern, reason] in rows(table) {
        let message = refusal(pattern).expect(pattern).to_string();
        assert!(message.contains(&format!("Reason: {reason}")), "{pattern}: {message}");
    }
}

#[test]
fn length_is_limited_in_characters() {
    let text = |length: usize| format!(r#"{{"a":["{}"]}}"#, "é".repeat(length - 10));
    assert_eq!(refusal(&text(PATTERN_CHARS_MAX)), None);
    assert_eq!(refusal(&text(PATTERN_CHARS_MAX + 1)), Some(PatternError::TooLong));
}

#[test]
fn the_largest_number_of_conditions_fits() {
    let text = format!(r#"{{{}"":[1]}}"#, r#""":[0],"#.repeat(584));
    assert_eq!(text.len(), PATTERN_CHARS_MAX);
    assert!(Pattern::parse(&text).unwrap().matches(&json!({"": 1})));
}

#[test]
fn depth_is_limited() {
    let text = |depth: usize| r#"{"a":"#.repeat(depth - 1) + "[1]" + &"}".repeat(depth - 1);
    assert_eq!(refusal(&text(PATTERN_DEPTH_MAX)), None);
    assert_eq!(refusal(&text(PATTERN_DEPTH_MAX + 1)), Some(PatternError::TooDeep));
    assert_eq!(refusal(&"[".repeat(PATTERN_CHARS_MAX)), Some(PatternError::TooDeep));

    let pattern = Pattern::parse(r#"{"a": [1]}"#).unwrap();
    let event = |depth| json!({"a": (1..depth).fold(json!(1), |inner, _| json!([inner]))});
    assert!(pattern.matches(&event(EVENT_DEPTH_MAX)));
    assert!(!pattern.matches(&event(EVENT_DEPTH_MAX + 1)));
}

#[test]
fn combinations_are_limited() {
    let text = |[a, b, c]: [usize; 3]| {
        json!({"a": alternatives(a), "b": alternatives(b), "c": alternatives(c)}).to_string()
    };
    assert_eq!(COMBINATIONS_MAX, 10 * 10 * 10);
    let largest = Pattern::parse(&text([10, 10, 10])).unwrap();
    assert!(largest.matches(&json!({"a.v": 9, "b.v": 9, "c.v": 9})));
    assert_eq!(refusal(&text([7, 11, 13])), Some(PatternError::TooManyCombinations));

    let many: Value = (0..100).map(|key| (key.to_string(), alternatives(2))).collect();
    assert_eq!(refusal(&many.to_string()), Some(PatternError::TooManyCombinations));
}

#[test]
fn wildcard_complexity_is_limited() {
    let too_complex = |texts: &[&str]| {
        let operators: Value = texts.iter().map(|text| json!({"wildcard": text})).collect();
        refusal(&json!({"a": operators}).to_string()) == Some(PatternError::TooComplex)
    };
    assert!(!too_complex(&["*aaaaaaaaa"]));
    assert!(too_complex(&["*aaaaaaaaaa"]));
    assert!(too_complex(&["*aaaaa", "*aaaab"]));
    assert!(!too_complex(&["x*aaaaaaaa", "y*aaaaaaaa"]));
    assert!(!too_complex(&["*aaaaaaaa", "*aaaaaaaa"]));
}

/// A cross product of these arrays, or backtracking in this text, would never end.
#[test]
fn large_events_are_decided() {
    let fields = |value: Value| (0..50).map(move |key| (key.to_string(), value.clone()));
    let pattern: Value = fields(json!({"x": [1], "y": [2]})).collect();
    let elements: Value = (0..100).map(|number| json!({"x": number, "y": number})).collect();
    let event: Value = fields(elements).collect();
    assert!(!Pattern::parse(&pattern.to_string()).unwrap().matches(&event));

    let wildcard = Pattern::parse(r#"{"a": [{"wildcard": "*a*a*a*b*"}]}"#).unwrap();
    assert!(!wildcard.matches(&json!({"a": "a".repeat(250_000)})));
}
