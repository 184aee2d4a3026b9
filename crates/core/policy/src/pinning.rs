//! Pinning of the users and roles that a policy names: the stored document contains their unique
//! IDs, and the document in a response contains their ARNs, as long as they exist.
//!
//! A new user or role with the same name therefore does not get the permissions of the former one
//! (AWS IAM User Guide, "AWS JSON policy elements: Principal": the ARN is transformed to the unique
//! principal ID when the policy is saved, and back when it is shown). The rest of the text does not
//! change, not even its white space.
//!
//! The caller provides the mapping between ARNs and unique IDs.

use std::ops::Range;

/// Returns `document` with new names in `Principal.AWS` and `NotPrincipal.AWS`. `replacement`
/// returns the new name, or `None` if the name does not change.
///
/// `document` must be a policy document that was accepted. In any other text, everything that looks
/// like such a name is replaced.
#[must_use]
pub fn replace_principals(document: &str, replacement: impl Fn(&str) -> Option<String>) -> String {
    let mut renamed = String::with_capacity(document.len());
    let mut end = 0;
    for place in principal_ranges(document) {
        let Ok(name) = serde_json::from_str::<String>(&document[place.clone()]) else { continue };
        let Some(new) = replacement(&name) else { continue };
        renamed.push_str(&document[end..place.start]);
        renamed.push_str(&serde_json::Value::String(new).to_string());
        end = place.end;
    }
    renamed.push_str(&document[end..]);
    renamed
}

/// Returns the positions of all strings that name users, roles and accounts, with their quotation
/// marks, in the order of the document.
fn principal_ranges(document: &str) -> Vec<Range<usize>> {
    let mut open: Vec<JsonContainer<'_>> = Vec::new();
    let mut found = Vec::new();
    let mut at = 0;
    let bytes = document.as_bytes();
    while let Some(byte) = bytes.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'{' => open.push(JsonContainer::Object { name: "", is_value_next: false }),
            b'[' => open.push(JsonContainer::List),
            b'}' | b']' => {
                open.pop();
            }
            b'"' => {
                at = string_end(bytes, at);
                let text = start..at;
                if let Some(JsonContainer::Object { name, is_value_next: false }) = open.last_mut()
                {
                    *name = &document[text];
                } else if is_in_principal(&open) {
                    found.push(text);
                }
            }
            b':' | b',' => {
                if let Some(JsonContainer::Object { is_value_next, .. }) = open.last_mut() {
                    *is_value_next = *byte == b':';
                }
            }
            _ => {}
        }
    }
    found
}

/// An object or a list that contains the current position.
enum JsonContainer<'a> {
    Object {
        /// The name of the current member, with its quotation marks.
        name: &'a str,
        is_value_next: bool,
    },
    List,
}

/// Returns the position after the closing quotation mark of a string. `at` is the position after
/// the opening one.
fn string_end(bytes: &[u8], mut at: usize) -> usize {
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    bytes.len()
}

fn is_in_principal(open: &[JsonContainer<'_>]) -> bool {
    let names = open.iter().filter_map(|open| {
        if let JsonContainer::Object { name, .. } = open { Some(*name) } else { None }
    });
    let is_named = |name: &str, expected: &str| {
        serde_json::from_str::<String>(name).is_ok_and(|name| name == expected)
    };
    let names: Vec<&str> = names.collect();
    let [statement, principal, kind] = names[..] else { return false };
    let is_principal = is_named(principal, "Principal") || is_named(principal, "NotPrincipal");
    is_named(statement, "Statement") && is_principal && is_named(kind, "AWS")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ARN: &str = "arn:aws:iam::111122223333:role/r";
    const ID: &str = "AROAEXAMPLEEXAMPLE123";

    fn pin(document: &str) -> String {
        replace_principals(document, |name| (name == ARN).then(|| ID.to_owned()))
    }

    #[test]
    fn names_of_principals_and_nothing_else() {
        for (document, expected) in [
            (
                r#"{"Statement":[{"Principal":{"AWS":"$"}}]}"#,
                r#"{"Statement":[{"Principal":{"AWS":"%"}}]}"#,
            ),
            (
                "{ \"Statement\" : {\"NotPrincipal\":\t\
                 { \"AWS\" : [ \"$\" ,\r\n\"*\", \"$\"] } } }",
                "{ \"Statement\" : {\"NotPrincipal\":\t\
                 { \"AWS\" : [ \"%\" ,\r\n\"*\", \"%\"] } } }",
            ),
            (
                r#"{"Id":"$","Statement":[{"Sid":"$","Principal":{"Service":"$","AWS":["$"]},
                    "Resource":"$"},{"Principal":"$"}]}"#,
                r#"{"Id":"$","Statement":[{"Sid":"$","Principal":{"Service":"$","AWS":["%"]},
                    "Resource":"$"},{"Principal":"$"}]}"#,
            ),
            (
                r#"{"Statement":[{"Condition":{"ArnEquals":{"aws:PrincipalArn":"$"},
                    "Principal":{"AWS":"$"}}}]}"#,
                r#"{"Statement":[{"Condition":{"ArnEquals":{"aws:PrincipalArn":"$"},
                    "Principal":{"AWS":"$"}}}]}"#,
            ),
            (
                r#"{"Statement":[{"Sid":"a \"{[:,\\","Principal":{"\u0041WS":"$"}}]}"#,
                r#"{"Statement":[{"Sid":"a \"{[:,\\","Principal":{"\u0041WS":"%"}}]}"#,
            ),
            (
                r#"{"Statement":{"Principal":{"AWS":"é"},"Sid":"Schlüssel"}}"#,
                r#"{"Statement":{"Principal":{"AWS":"é"},"Sid":"Schlüssel"}}"#,
            ),
        ] {
            let document = document.replace('$', ARN);
            let expected = expected.replace('$', ARN).replace('%', ID);
            assert_eq!(pin(&document), expected, "{document}");
        }
        let escaped = r#"{"Statement":{"Principal":{"AWS":"arn:aws:iam::111122223333:role\/r"}}}"#;
        assert_eq!(
            pin(escaped),
            format!(r#"{{"Statement":{{"Principal":{{"AWS":"{ID}"}}}}}}"#),
            "escapes are decoded before the comparison"
        );
    }

    #[test]
    fn what_is_pinned_is_shown_as_it_was() {
        let document = format!(
            "{{\n  \"Statement\" : [ {{ \"Principal\" : {{ \"AWS\" : [\"{ARN}\"] }} }} ]\n}}\t"
        );
        let pinned = pin(&document);
        assert!(pinned.contains(ID) && !pinned.contains(ARN), "{pinned}");
        assert_eq!(
            replace_principals(&pinned, |name| (name == ID).then(|| ARN.to_owned())),
            document
        );
        assert_eq!(
            replace_principals(&pinned, |_| None),
            pinned,
            "a principal that no longer exists keeps its ID"
        );
    }

    #[test]
    fn invalid_documents_do_not_panic() {
        for text in
            ["", "\"", "\"\\", "{\"Statement\":{\"Principal\":{\"AWS\":\"", "}]}:,\"x\"", "{\"é\\"]
        {
            assert_eq!(
                replace_principals(text, |_| Some("x".to_owned())).len(),
                text.len(),
                "{text}"
            );
        }
    }
}
