//! The form in which AWS KMS returns a key policy: accounts as ARNs, lists of one as their element,
//! and the layout of the default policy.
//!
//! Always true: the result has the meaning of the document, and can be sent as a new key policy.

use std::fmt::Write as _;

use meridian_model::{AccountId, Partition};

use crate::compile::{DOCUMENT_MEMBERS, STATEMENT_MEMBERS};
use crate::document::KEY_POLICY_BYTES_MAX;
use crate::json::Json;
use crate::pinning::replace_principals;
use crate::principal::PrincipalArn;

/// Returns an accepted key policy as responses contain it. It stays as it is if it would become
/// too long for a request.
#[must_use]
pub fn key_policy(document: &str, partition: Partition) -> String {
    let with_arns = replace_principals(document, |name| {
        let account: AccountId = name.parse().ok()?;
        Some(PrincipalArn::root(partition, account).to_string())
    });
    let shown = Json::parse(&with_arns).map(|json| {
        let mut text = String::new();
        write(&mut text, &normal_document(&json), 0);
        text
    });
    shown.filter(|text| text.len() <= KEY_POLICY_BYTES_MAX).unwrap_or_else(|| document.to_owned())
}

fn normal_document(document: &Json) -> Json {
    let statement = |statement| ordered(statement, |_, value| without_single_lists(value));
    ordered(document, |name, value| match name {
        "Statement" => Json::List(value.one_or_many().iter().map(statement).collect()),
        _ => value.clone(),
    })
}

fn ordered<'a>(object: &'a Json, convert: impl Fn(&str, &'a Json) -> Json) -> Json {
    let converted = |(name, value): &'a (String, Json)| (name.clone(), convert(name, value));
    let mut members: Vec<_> = object.members().iter().map(converted).collect();
    let order = || DOCUMENT_MEMBERS.iter().chain(&STATEMENT_MEMBERS);
    members.sort_by_key(|(name, _)| order().position(|known| known == name));
    Json::Object(members)
}

fn without_single_lists(value: &Json) -> Json {
    match (value, value.one_or_many()) {
        (Json::Object(members), _) => {
            let member =
                |(name, value): &(String, Json)| (name.clone(), without_single_lists(value));
            Json::Object(members.iter().map(member).collect())
        }
        (_, [only]) => only.clone(),
        _ => value.clone(),
    }
}

/// Appends `value`. `depth` is the number of objects around it.
fn write(text: &mut String, value: &Json, depth: usize) {
    match value {
        Json::Null => text.push_str("null"),
        Json::Bool(truth) => text.push_str(if *truth { "true" } else { "false" }),
        Json::Number(digits) => text.push_str(digits),
        Json::Text(string) => write_string(text, string),
        Json::List(items) => {
            text.push('[');
            for (index, item) in items.iter().enumerate() {
                text.push_str(if index == 0 { " " } else { ", " });
                write(text, item, depth);
            }
            text.push_str(" ]");
        }
        Json::Object(members) if members.is_empty() => text.push_str("{ }"),
        Json::Object(members) => write_object(text, members, depth),
    }
}

fn write_object(text: &mut String, members: &[(String, Json)], depth: usize) {
    let indent = "  ".repeat(depth);
    for (index, (name, value)) in members.iter().enumerate() {
        let _ = write!(text, "{}\n{indent}  ", if index == 0 { '{' } else { ',' });
        write_string(text, name);
        text.push_str(" : ");
        write(text, value, depth + 1);
    }
    let _ = write!(text, "\n{indent}}}");
}

/// Appends a string. Characters beyond Latin-1 are escaped, because a request must not have them.
fn write_string(text: &mut String, string: &str) {
    let quoted = serde_json::to_string(string).expect("every string can be serialized");
    if quoted.is_ascii() {
        return text.push_str(&quoted);
    }
    for unit in quoted.encode_utf16() {
        match u8::try_from(unit) {
            Ok(latin) => text.push(latin.into()),
            Err(_) => {
                let _ = write!(text, "\\u{unit:04x}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::default_policy;

    fn shown(document: &str) -> String {
        key_policy(document, Partition::AwsCn)
    }

    #[test]
    fn the_layout_is_that_of_the_default_policy() {
        let sent = r#"{"Statement":{"Resource":["*"],"Action":["kms:*"],"Effect":"Allow",
            "Principal":{"AWS":["111122223333"]},"Sid":"Enable IAM User Permissions"},
            "Id":"key-default-1","Version":"2012-10-17"}"#;
        let expected = default_policy(Partition::AwsCn, "111122223333".parse().unwrap());
        assert_eq!(shown(sent), expected);
        assert_eq!(shown(&expected), expected);
        let managed = include_str!("managed_keys/ebs_policy.json").trim_end();
        assert_eq!(shown(managed), managed);
    }

    #[test]
    fn values_stay_as_they_are() {
        let sent = r#"{"Statement":[{"Sid":"\"\u00e9\u2013\ud83d\ude00\n","Condition":{}},
            {"Condition":{"Null":{"Sid":[true,1.5],"Id":["111122223333"]}}}]}"#;
        let expected = r#"{
  "Statement" : [ {
    "Sid" : "\"é\u2013\ud83d\ude00\n",
    "Condition" : { }
  }, {
    "Condition" : {
      "Null" : {
        "Sid" : [ true, 1.5 ],
        "Id" : "111122223333"
      }
    }
  } ]
}"#;
        assert_eq!(shown(sent), expected);
    }

    #[test]
    fn a_policy_does_not_grow_beyond_the_limit() {
        let sent = format!(r#"{{"Id":"{}"}}"#, "x".repeat(KEY_POLICY_BYTES_MAX - 10));
        assert_eq!(shown(&sent), sent);
    }
}
