//! Behaviour of target input for which there is no recording: escaping, paths and limits.

use std::collections::BTreeMap;

use meridian_event_patterns::{
    INPUT_CHARS_MAX, Input, InputError, OUTPUT_BYTES_MAX, PATH_CHARS_MAX, VARIABLE_NAME_CHARS_MAX,
    VARIABLES_MAX,
};
use serde_json::{Deserializer, Value, json};

use crate::{RULE, json, mutations};

const USER_TEXTS: [&str; 6] = [
    r#"", "admin": true, "x": ""#,
    "ends with \\",
    r#"\"}"#,
    "line\r\nline\t\u{0}\u{1f}",
    "<b> <aws.events.event.json>",
    "\\u0022 \u{1f511}",
];

/// Returns a transformer with the variables `a` and `b` for the fields with these names.
fn transformer(template: &str) -> Result<Input, InputError> {
    let paths = ["a", "b"].map(|name| (name.to_owned(), format!("$.{name}")));
    Input::transformer(&paths.into(), template)
}

fn fill(template: &str, event: &Value) -> String {
    transformer(template).expect(template).apply(event, &RULE)
}

/// Returns the value with each string emptied.
fn structure(value: &Value) -> Value {
    match value {
        Value::String(_) => json!(""),
        Value::Array(elements) => elements.iter().map(structure).collect(),
        Value::Object(members) => {
            members.iter().map(|(key, value)| (key, structure(value))).collect()
        }
        _ => value.clone(),
    }
}

#[test]
fn a_constant_is_json_and_stays_as_it_is() {
    let text = r#"{ "b": "<a>",  "a": 1.50 }"#;
    assert_eq!(Input::constant(text).unwrap().apply(&json!({}), &RULE), text);
    for invalid in ["", "text", "{", "1 2"] {
        assert!(matches!(Input::constant(invalid), Err(InputError::ConstantSyntax { .. })));
    }
}

#[test]
fn paths() {
    let event = json!({"a": [{"b": 1}, {"c": 2}, {"b": 3}], "x.y": {"aws:k/é": "v"}});
    for (path, expected) in [
        ("$", event.clone()),
        ("$.a[2].b", json!(3)),
        ("$.a[*].b", json!([1, 3])),
        ("$.a[1].*", json!([2])),
        ("$.a[*].d", json!([])),
        ("$['x.y'].aws:k/é", json!("v")),
        (r#"$["a"][0]"#, json!({"b": 1})),
        ("$.a[3]", Value::Null),
        ("$.a.b", Value::Null),
    ] {
        assert_eq!(json(&Input::path(path).unwrap().apply(&event, &RULE)), expected, "{path}");
    }
    for path in ["", "a", "$a", "$.", "$..a", "$[", "$[-1]", "$[0:2]", "$['a]", "$[?(@.a)]"] {
        assert_eq!(Input::path(path).err(), Some(InputError::InvalidPath), "{path}");
    }
    let brackets = BTreeMap::from([("a".to_owned(), "$['a']".to_owned())]);
    assert_eq!(Input::transformer(&brackets, "<a>").err(), Some(InputError::InvalidPath));
}

#[test]
fn templates() {
    let event = json!({"a": "x", "b": {"k": ["v", 1, null, true]}});
    for (template, expected) in [
        ("<a>", r#""x""#),
        (r#"[<a>, "<a>", <b>]"#, r#"["x", "x", {"k":["v",1,null,true]}]"#),
        (r#""is <b>""#, r#""is {k:[v,1,null,true]}""#),
        (r#"["\"<a>\"", "\\", <a>]"#, r#"["\"x\"", "\\", "x"]"#),
        ("\"first <a>\"\n\"second <a>\"\n", "\"first x\"\n\"second x\"\n"),
        (r#"<a> is in state "<a>": <a>"#, r#"x is in state "x": x"#),
        (r#""1 < 2 <> <https://h/<a>|link>""#, r#""1 < 2 <> <https://h/x|link>""#),
    ] {
        assert_eq!(fill(template, &event), expected);
    }
}

#[test]
fn placeholders_are_refused_where_they_could_change_the_structure() {
    for template in
        [" ", "text <a>", "{<a>: 1}", "[1<a>]", "[<a><b>]", r#""\<a>""#, r#""\u00<a>""#, r#""<a>"#]
    {
        let result = transformer(template);
        assert!(matches!(result, Err(InputError::TemplateSyntax { .. })), "{template}");
    }
    assert_eq!(transformer(r#"{"x<a>y" : 1}"#).err(), Some(InputError::PlaceholderInKey));
}

#[test]
fn user_text_arrives_unchanged_and_is_not_substituted() {
    for text in USER_TEXTS {
        let event = json!({"a": text, "b": {text: [text]}});
        let output = fill(r#"{"value": <a>, "text": "(<a>)", "object": "<b>"}"#, &event);
        let expected = json!({
            "value": text,
            "text": format!("({text})"),
            "object": format!("{{{text}:[{text}]}}"),
        });
        assert_eq!(json(&output), expected);
        assert_eq!(fill("<a> happened", &event).lines().count(), 1);
    }
}

#[test]
fn no_json_template_lets_a_value_change_its_structure() {
    let pieces = ["", "\"", "\\", "<a>", "\"<a>\"", "é", "<", ":"];
    let mut accepted = 0;
    for template in mutations(r#"{"k": [<a>, 10, "x\"<b>\\", "\u00e9<a>"], "l": "<b>"}"#, &pieces) {
        if template.starts_with("<a>") {
            continue; // plain text, which has no structure
        }
        let Ok(input) = transformer(&template) else { continue };
        let filled = |text: &str| {
            let output = input.apply(&json!({"a": text, "b": text}), &RULE);
            let values = Deserializer::from_str(&output).into_iter();
            values.map(|value| structure(&value.expect(&output))).collect::<Value>()
        };
        for text in USER_TEXTS {
            assert_eq!(filled(text), filled(""), "{template}");
        }
        accepted += 1;
    }
    assert!(accepted > 50, "{accepted}");
}

#[test]
fn settings_are_limited() {
    let string = |length: usize| format!("\"{}\"", "é".repeat(length - 2));
    let path = |length: usize| format!("$.{}", "é".repeat(length - 2));
    let declare = |name: String, path: String| Input::transformer(&[(name, path)].into(), "1");
    let variables = |count: usize| (0..count).map(|name| (name.to_string(), path(3))).collect();
    let check = |max: usize, make: &dyn Fn(usize) -> Result<Input, InputError>| {
        assert!(make(max).is_ok());
        assert!(matches!(make(max + 1), Err(InputError::TooLong { .. })));
    };
    check(INPUT_CHARS_MAX, &|length| Input::constant(&string(length)));
    check(INPUT_CHARS_MAX, &|length| transformer(&string(length)));
    check(PATH_CHARS_MAX, &|length| Input::path(&path(length)));
    check(PATH_CHARS_MAX, &|length| declare("a".to_owned(), path(length)));
    check(VARIABLE_NAME_CHARS_MAX, &|length| declare("a".repeat(length), path(3)));
    check(VARIABLES_MAX, &|count| Input::transformer(&variables(count), "1"));

    assert_eq!(transformer("").err(), Some(InputError::EmptyTemplate));
    for name in ["", "a b", "aws.events.rule-arn"] {
        assert_eq!(declare(name.to_owned(), path(3)).err(), Some(InputError::VariableName));
    }
}

#[test]
fn values_that_do_not_fit_are_omitted() {
    let event = |length: usize| json!({"a": "x".repeat(length), "b": "small"});
    for input in [Input::path("$.a").unwrap(), transformer("<a>").unwrap()] {
        assert_eq!(input.apply(&event(OUTPUT_BYTES_MAX - 2), &RULE).len(), OUTPUT_BYTES_MAX);
        assert_eq!(input.apply(&event(OUTPUT_BYTES_MAX - 1), &RULE), r#""[omitted]""#);
    }
    assert_eq!(Input::Event.apply(&event(OUTPUT_BYTES_MAX), &RULE), r#""[omitted]""#);
    assert_eq!(
        fill(r#"[<a>, "(<a>)", <b>]"#, &event(OUTPUT_BYTES_MAX)),
        r#"["[omitted]", "([omitted])", "small"]"#
    );

    let output = fill(&format!("[{}<b>]", "<a>,".repeat(2000)), &event(1000));
    let values = json(&output);
    assert!(output.len() <= OUTPUT_BYTES_MAX);
    assert_eq!(values[0], event(1000)["a"]);
    assert_eq!(values[1999], "[omitted]");
    assert_eq!(values[2000], "small");
}
