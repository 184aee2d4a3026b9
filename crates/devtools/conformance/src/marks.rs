//! The tag and the description that show which keys the tool has created.
//!
//! They are added to requests, and removed from responses before these are compared, so that cases
//! do not have to know them.

use serde_json::{Value, json};

/// Key of the tag on every key that the tool creates.
pub(crate) const TAG_KEY: &str = "meridian-conformance";
/// Description of the keys for which a case does not give another one.
pub(crate) const DESCRIPTION: &str = "Created by `meridian conformance`. It can be deleted.";
/// Beginning of the names of aliases, after `alias/`.
pub(crate) const ALIAS_PREFIX: &str = "meridian-conformance";

/// Most tags of a key. A request with as many of them stays as it is.
const TAGS_MAX: usize = 50;

/// Adds tag and description to the parameters of CreateKey or ReplicateKey.
pub(crate) fn mark(request: &mut Value, run: &str) {
    let Some(members) = request.as_object_mut() else { return };
    members.entry("Description").or_insert_with(|| DESCRIPTION.into());
    let tag = json!({"TagKey": TAG_KEY, "TagValue": run});
    match members.get_mut("Tags") {
        None => {
            members.insert("Tags".to_owned(), json!([tag]));
        }
        Some(Value::Array(tags)) if !tags.is_empty() && tags.len() < TAGS_MAX => tags.push(tag),
        Some(_) => {}
    }
}

/// Removes tag and description from a response.
pub(crate) fn unmark(response: &mut Value) {
    match response {
        Value::Array(items) => {
            items.retain(|item| item["TagKey"] != TAG_KEY);
            items.iter_mut().for_each(unmark);
        }
        Value::Object(members) => {
            if members.get("Description").is_some_and(|text| text == DESCRIPTION) {
                members.insert("Description".to_owned(), "".into());
            }
            let is_ours = |tags: &Value| {
                tags.as_array().is_some_and(|tags| tags.len() == 1 && tags[0]["TagKey"] == TAG_KEY)
            };
            // ReplicateKey returns this member only if the request has tags.
            if members.get("ReplicaTags").is_some_and(is_ours) {
                members.remove("ReplicaTags");
            }
            members.values_mut().for_each(unmark);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_added_to_requests_is_removed_from_responses() {
        for (request, is_tagged, is_described) in [
            (json!({}), true, true),
            (json!({"Tags": [{"TagKey": "a", "TagValue": "b"}], "Description": "c"}), true, false),
            (json!({"Tags": []}), false, true),
            (json!({"Tags": vec![json!({"TagKey": "a"}); 50]}), false, true),
            (json!({"Tags": "text"}), false, true),
        ] {
            let mut marked = request.clone();
            mark(&mut marked, "run");
            assert_eq!(marked["Tags"].to_string().contains(TAG_KEY), is_tagged, "{request}");
            assert_eq!(marked["Description"] == DESCRIPTION, is_described, "{request}");
            let mut response = json!({"KeyMetadata": marked, "Truncated": false});
            unmark(&mut response);
            assert!(!response.to_string().contains(TAG_KEY), "{response}");
            let description = request.get("Description").cloned().unwrap_or("".into());
            assert_eq!(response["KeyMetadata"]["Description"], description);
        }
    }

    #[test]
    fn replicas_without_tags_have_no_member_for_them() {
        let tag = |key: &str| json!({"TagKey": key, "TagValue": ""});
        let mut response = json!({"ReplicaTags": [tag(TAG_KEY)]});
        unmark(&mut response);
        assert_eq!(response, json!({}));
        let mut response = json!({"ReplicaTags": [tag("a"), tag(TAG_KEY)]});
        unmark(&mut response);
        assert_eq!(response, json!({"ReplicaTags": [tag("a")]}));
    }
}
