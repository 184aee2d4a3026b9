//! Limits for the data that a caller without any permission can write into a record.
//!
//! As in CloudTrail, long text is truncated, and an object without some of its members has the
//! member `omitted` (AWS CloudTrail User Guide, "CloudTrail record contents"). The parameters of
//! requests that succeed are recorded completely.

use std::borrow::Cow;

use serde_json::{Map, Value};

use crate::json::JsonText;

/// Returns `text`. If it is too long, returns its beginning and a mark with the original length.
pub(crate) fn truncate_text(text: &str) -> Cow<'_, str> {
    truncate_text_at(text, TEXT_BYTES_MAX)
}

/// Returns `text`, or its first `limit` bytes and a mark with the original length.
#[must_use]
pub fn truncate_text_at(text: &str, limit: usize) -> Cow<'_, str> {
    if text.len() <= limit {
        return text.into();
    }
    format!("{} [truncated, {} bytes]", &text[..text.floor_char_boundary(limit)], text.len()).into()
}

/// Returns the object `members` of a refused request. If it is too long, returns only its shortest
/// members and adds the member `omitted`.
pub(crate) fn truncate_members(members: &JsonText) -> Cow<'_, JsonText> {
    if members.as_bytes().len() <= REFUSED_BYTES_MAX {
        return Cow::Borrowed(members);
    }
    let parsed: Map<String, Value> = serde_json::from_slice(members.as_bytes()).unwrap_or_default();
    let mut shortened: Vec<(usize, String, Value)> =
        parsed.into_iter().map(truncate_member).collect();
    shortened.sort_by_key(|(bytes, ..)| *bytes);
    let mut kept = Map::from_iter([("omitted".to_owned(), Value::Bool(true))]);
    let mut total = 0;
    for (bytes, name, value) in shortened {
        total += bytes;
        if total > REFUSED_BYTES_MAX {
            break;
        }
        kept.insert(name, value);
    }
    Cow::Owned(JsonText::from_value(&Value::Object(kept)))
}

/// Truncates one member, and returns it with its length in a record.
fn truncate_member((name, value): (String, Value)) -> (usize, String, Value) {
    let value = match value {
        Value::String(text) => {
            Value::String(truncate_text_at(&text, MEMBER_BYTES_MAX).into_owned())
        }
        other => other,
    };
    (name.len() + value.to_string().len(), name, value)
}

/// The limit of CloudTrail for `userAgent` and `errorMessage`.
const TEXT_BYTES_MAX: usize = 1024;
/// Enough for the parameters of usual requests, with an encryption context.
const REFUSED_BYTES_MAX: usize = 4096;
/// Enough for every ARN.
const MEMBER_BYTES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_is_cut_between_characters_and_says_so() {
        assert_eq!(truncate_text("aws-cli/2"), "aws-cli/2");
        let cut = truncate_text_at("aüb", 2).into_owned();
        assert_eq!(cut, "a [truncated, 4 bytes]");
    }

    #[test]
    fn the_short_members_of_a_refused_request_are_kept() {
        let short = JsonText::from_value(&json!({"keyId": "alias/a", "dryRun": true}));
        assert_eq!(*truncate_members(&short), short);
        let context: Map<String, Value> =
            (0..200).map(|n| (format!("name{n}"), json!("x".repeat(50)))).collect();
        let long = json!({"keyId": "k".repeat(5000), "encryptionContext": context, "dryRun": true});
        let text = truncate_members(&JsonText::from_value(&long)).into_owned();
        let cut: Value = serde_json::from_str(text.as_str()).unwrap();
        let key_id = format!("{} [truncated, 5000 bytes]", "k".repeat(MEMBER_BYTES_MAX));
        assert_eq!(cut, json!({"keyId": key_id, "dryRun": true, "omitted": true}));
    }
}
