//! Empty elements of a statement: an empty list, an empty string, an operator without condition
//! keys.
//!
//! Always true: an empty element, for example from a template without values, gives no access. A
//! new document with such an element is rejected. Stored documents from earlier versions can still
//! have one: their `Allow` then allows nothing, and their `Deny` is not changed. An empty
//! `Condition` counts as no condition, because the AWS console writes it for "no conditions".

use crate::document::PolicyKind;
use crate::json::Json;

/// An empty element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EmptyElement {
    /// `Principal` or `NotPrincipal`, or one kind of principal in it.
    Principal,
    /// `Action` or `NotAction`.
    Action,
    /// `Resource` or `NotResource`.
    Resource,
    /// An operator without keys, or a key without values.
    Condition,
}

impl EmptyElement {
    /// The error message for a new document with this element.
    pub(crate) const fn message(self, kind: PolicyKind) -> &'static str {
        match (self, kind) {
            (Self::Principal, PolicyKind::Trust) => {
                "Missing required field Principal cannot be empty!"
            }
            (Self::Principal, _) => "Policy contains a statement with no principal.",
            (Self::Action, _) => "Policy statement must contain actions.",
            (Self::Resource, _) => "Policy statement must contain resources.",
            (Self::Condition, _) => "Policy contains a condition without keys or values.",
        }
    }
}

/// Returns the first empty element of a statement.
pub(crate) fn find_empty_element(members: &[(String, Json)]) -> Option<EmptyElement> {
    members.iter().find_map(|(name, value)| {
        let (is_empty, element) = match &**name {
            "Principal" | "NotPrincipal" => {
                (members_of(value).any(is_empty_element), EmptyElement::Principal)
            }
            "Action" | "NotAction" => (is_empty_element(value), EmptyElement::Action),
            "Resource" | "NotResource" => (is_empty_element(value), EmptyElement::Resource),
            "Condition" => (members_of(value).any(is_empty_operator), EmptyElement::Condition),
            _ => return None,
        };
        is_empty.then_some(element)
    })
}

fn members_of(value: &Json) -> impl Iterator<Item = &Json> {
    value.members().iter().map(|(_, member)| member)
}

fn is_empty_element(value: &Json) -> bool {
    let values = value.one_or_many();
    values.is_empty()
        || values.iter().any(|value| matches!(value, Json::Text(text) if text.is_empty()))
}

/// True if an operator has no keys, or one of its keys has no values. An empty string is a value.
fn is_empty_operator(keys: &Json) -> bool {
    members_of(keys).next().is_none()
        || members_of(keys).any(|values| values.one_or_many().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::NoContext;
    use crate::document::{Policy, PolicyResult};
    use crate::principal::{Principal, PrincipalKind};
    use crate::statement::StatementInput;

    /// Statements with one empty element, by their error message.
    const EMPTIED: [(&str, &[&str]); 4] = [
        (
            "Policy contains a statement with no principal.",
            &[
                r#""Principal":{"AWS":[]},"Action":"kms:*","Resource":"*""#,
                r#""NotPrincipal":{"AWS":[]},"Action":"kms:*","Resource":"*""#,
                r#""NotPrincipal":{"AWS":[],"Service":"s3.amazonaws.com"},
                "Action":"kms:*","Resource":"*""#,
            ],
        ),
        (
            "Policy statement must contain actions.",
            &[
                r#""Principal":"*","Action":[],"Resource":"*""#,
                r#""Principal":"*","NotAction":[],"Resource":"*""#,
            ],
        ),
        (
            "Policy statement must contain resources.",
            &[
                r#""Principal":"*","Action":"kms:*","Resource":[]"#,
                r#""Principal":"*","Action":"kms:*","NotResource":[]"#,
                r#""Principal":"*","Action":"kms:*","NotResource":"""#,
                r#""Principal":"*","Action":"kms:*","NotResource":["x",""]"#,
            ],
        ),
        (
            "Policy contains a condition without keys or values.",
            &[
                r#""Principal":"*","Action":"kms:*","Resource":"*",
                "Condition":{"StringNotEquals":{"aws:x":[]}}"#,
                r#""Principal":"*","Action":"kms:*","Resource":"*",
                "Condition":{"StringEquals":{"aws:x":[]}}"#,
                r#""Principal":"*","Action":"kms:*","Resource":"*",
                "Condition":{"ForAllValues:StringLike":{"aws:x":[]}}"#,
                r#""Principal":"*","Action":"kms:*","Resource":"*",
                "Condition":{"StringEquals":{}}"#,
            ],
        ),
    ];

    fn emptied() -> impl Iterator<Item = (&'static str, &'static str)> {
        EMPTIED.iter().flat_map(|(message, statements)| {
            statements.iter().map(|statement| (*message, *statement))
        })
    }

    fn document(effect: &str, rest: &str) -> String {
        format!(r#"{{"Version":"2012-10-17","Statement":{{"Effect":"{effect}",{rest}}}}}"#)
    }

    fn judge(policy: &Policy) -> PolicyResult {
        let account = "111122223333".parse().expect("12 digits");
        let arn = "arn:aws:iam::111122223333:user/alice";
        let principal = Principal { account, arn, kind: PrincipalKind::User, unique_id: None };
        policy.evaluate(&StatementInput {
            principal: &principal,
            has_boundary: false,
            action: "kms:decrypt",
            number: None,
            resource: "arn:aws:kms:us-west-2:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab",
            context: &NoContext,
        })
    }

    #[test]
    fn a_document_with_an_element_that_names_nothing_is_refused() {
        for effect in ["Allow", "Deny"] {
            for (message, rest) in emptied() {
                let refused =
                    Policy::parse(&document(effect, rest), PolicyKind::Key).expect_err(rest);
                assert_eq!(refused.message, message, "{effect} {rest}");
            }
        }
        let trust = document("Allow", r#""Principal":{"AWS":[]},"Action":"sts:AssumeRole""#);
        let refused = Policy::parse(&trust, PolicyKind::Trust).expect_err(&trust);
        assert_eq!(refused.message, "Missing required field Principal cannot be empty!");
    }

    #[test]
    fn a_stored_allow_with_such_an_element_allows_nothing() {
        for (_, rest) in emptied() {
            let stored = Policy::parse_stored(&document("Allow", rest), PolicyKind::Key);
            assert_eq!(judge(&stored), PolicyResult::NoMatch, "{rest}");
        }
        let everybody = r#""NotPrincipal":{"AWS":[]},"Action":"kms:*","Resource":"*""#;
        assert_eq!(
            judge(&Policy::parse_stored(&document("Deny", everybody), PolicyKind::Key)),
            PolicyResult::Denies
        );
    }

    #[test]
    fn allowed_empty_elements() {
        for rest in [
            r#""Principal":"*","Action":"kms:*","Resource":"*","Condition":{}"#,
            r#""Principal":"*","Action":"kms:*","Resource":"*",
            "Condition":{"StringNotEquals":{"aws:x":""}}"#,
            r#""Sid":"","Principal":"*","Action":"kms:*","Resource":"*""#,
        ] {
            let policy = Policy::parse(&document("Allow", rest), PolicyKind::Key).expect(rest);
            assert!(matches!(judge(&policy), PolicyResult::Allows(_)), "{rest}");
        }
    }
}
