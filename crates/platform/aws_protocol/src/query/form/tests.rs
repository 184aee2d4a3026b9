//! Tests of forms and their reader.

use super::*;
use crate::query::constraints::{NAME_64, SESSION_NAME, THUMBPRINT};

fn form(body: &str) -> Form {
    Form::parse(&[body.as_bytes()]).expect("a form")
}

fn refusal<T>(body: &str, is_plain: bool, read: impl FnOnce(&mut Reader<'_>) -> T) -> String {
    let form = form(body);
    let mut reader = Reader::new(&form, is_plain);
    read(&mut reader);
    let error = reader.finish().expect_err("a violation");
    assert_eq!(error.code, QueryCode::ValidationError);
    error.message
}

#[test]
fn forms_are_decoded() {
    let form =
        Form::parse(&[b"X-Amz-Date=1&Version=2011-06-15", b"Action=Get%43aller+Identity&A=%26"])
            .expect("valid");
    assert_eq!((form.action(), form.version()), ("GetCaller Identity", "2011-06-15"));
    assert_eq!(form.parameters().collect::<Vec<_>>(), [("A", "&")]);
}

#[test]
fn invalid_forms_are_refused() {
    for (body, code) in [
        (&b""[..], QueryCode::MissingAction),
        (b"Action=", QueryCode::MissingAction),
        (b"Version=1", QueryCode::MissingAction),
        (b"Action=A&Action=B", QueryCode::MalformedQueryString),
        (b"Action=%ff", QueryCode::MalformedQueryString),
        (b"\xff", QueryCode::MalformedQueryString),
    ] {
        assert_eq!(Form::parse(&[body]).map_err(|error| error.code), Err(code));
    }
    let twice = Form::parse(&[b"Action=A", b"Action=B"]);
    assert_eq!(twice.map_err(|error| error.code), Err(QueryCode::MalformedQueryString));
    let many = (0..2000).map(|at| format!("a{at}=1")).collect::<Vec<_>>().join("&");
    assert_eq!(
        Form::parse(&[many.as_bytes()]).map_err(|error| error.code),
        Err(QueryCode::MalformedQueryString)
    );
}

#[test]
fn iam_messages_describe_patterns_in_words() {
    let name = |reader: &mut Reader<'_>| reader.required("UserName", &NAME_64);
    assert_eq!(
        refusal("Action=A", false, name),
        "1 validation error detected: Value null at 'userName' failed to satisfy constraint: \
         Member must not be null"
    );
    assert_eq!(
        refusal("Action=A&UserName=", false, name),
        "1 validation error detected: Value at 'userName' failed to satisfy constraint: \
         Member must have length greater than or equal to 1"
    );
    assert_eq!(
        refusal("Action=A&UserName=a+b", false, name),
        "The specified value for userName is invalid. It must contain only alphanumeric \
         characters and/or the following: +=,.@_-"
    );
    assert!(
        refusal("Action=A&MaxItems=0", false, |reader| reader.number("MaxItems", 1, 1000))
            .contains("'maxItems'")
    );
    assert!(
        refusal("Action=A&Status=on", false, |reader| reader
            .required_choice("Status", &["Active"]))
        .ends_with("Member must satisfy enum value set: [Active]")
    );
}

#[test]
fn sts_messages_contain_the_invalid_values() {
    assert_eq!(
        refusal("Action=A&RoleSessionName=a+b&DurationSeconds=1", true, |reader| {
            reader.required("RoleSessionName", &SESSION_NAME);
            reader.number("DurationSeconds", 900, 43_200)
        }),
        "2 validation errors detected: Value 'a b' at 'roleSessionName' failed to satisfy \
         constraint: Member must satisfy regular expression pattern: [\\w+=,.@-]*; Value '1' \
         at 'durationSeconds' failed to satisfy constraint: Member must have value greater \
         than or equal to 900"
    );
}

#[test]
fn lists_are_read_in_the_order_of_their_numbers() {
    let form = form(
        "Action=A&Keys.member.10=c&Keys.member.2=b&Keys.member.1=a\
         &Keysx.member.1=d&Keys.member.x=e",
    );
    let mut reader = Reader::new(&form, false);
    assert_eq!(reader.texts("Keys", 50, &TAG_KEY), ["a", "b", "c"]);
    assert!(reader.has_items("Keys") && !reader.has_items("Tags"));
    reader.finish().expect("no violation");
}

#[test]
fn iam_lists_the_limits_of_invalid_items() {
    let read = |reader: &mut Reader<'_>| reader.texts("ThumbprintList", 5, &THUMBPRINT);
    for items in ["member.1=a", "member.1.x=a"] {
        assert_eq!(
            refusal(&format!("Action=A&ThumbprintList.{items}"), false, read),
            "1 validation error detected: Value at 'thumbprintList' failed to satisfy \
             constraint: Member must satisfy constraint: [Member must have length less than or \
             equal to 40, Member must have length greater than or equal to 40]"
        );
    }
    let filter = |reader: &mut Reader<'_>| reader.choices("Filter", &["User", "Role"]);
    assert!(refusal("Action=A&Filter.member.1=Dog", false, filter).contains("[User, Role]"));
}

#[test]
fn tags_are_checked_one_by_one() {
    let tags = |reader: &mut Reader<'_>| reader.tags(TagKeys::IgnoreCase);
    assert!(
        refusal("Action=A&Tags.member.1.Key=a", false, tags)
            .contains("Value null at 'tags.1.member.value'")
    );
    assert!(
        refusal("Action=A&Tags.member.1.Key=a*&Tags.member.1.Value=", false, tags)
            .contains("'tags.1.member.key'")
    );
    let twice = form(
        "Action=A&Tags.member.1.Key=a&Tags.member.1.Value=\
         &Tags.member.2.Key=A&Tags.member.2.Value=",
    );
    let outcome = |comparison, is_plain| {
        let mut reader = Reader::new(&twice, is_plain);
        reader.tags(comparison);
        reader.finish().map_err(|error| error.code)
    };
    assert_eq!(outcome(TagKeys::IgnoreCase, false), Err(QueryCode::InvalidInput));
    assert_eq!(outcome(TagKeys::IgnoreCase, true), Err(QueryCode::InvalidParameterValue));
    assert_eq!(outcome(TagKeys::CaseSensitive, false), Ok(()));
    let many = (1..=51)
        .map(|at| format!("&Tags.member.{at}.Key=k{at}&Tags.member.{at}.Value=v"))
        .collect::<Vec<_>>()
        .concat();
    assert!(
        refusal(&format!("Action=A{many}"), false, tags)
            .contains("length less than or equal to 50")
    );
}

#[test]
fn a_hostile_number_of_violations_gives_a_bounded_message() {
    let names = (0..900).map(|at| format!("&Keys.member.{at}=")).collect::<Vec<_>>().concat();
    let message =
        refusal(&format!("Action=A{names}"), true, |reader| reader.texts("Keys", 1000, &TAG_KEY));
    assert!(
        message.starts_with("900 validation errors detected: ") && message.len() < 10_000,
        "{}",
        message.len()
    );
}
