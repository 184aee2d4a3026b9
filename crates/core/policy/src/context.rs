//! The context of a request: the values that conditions and policy variables read.
//!
//! The caller provides the values through [`ConditionContext`], one at a time and only when a
//! statement needs them.

use std::borrow::Cow;
use std::fmt;

use crate::steps::{COMPARISON_STEPS, LOOKUP_STEPS};

/// A condition key: the name of a value in the context of a request, such as `aws:username` or
/// `kms:EncryptionContext:AppName`.
///
/// Names are not case-sensitive (AWS IAM User Guide, "IAM JSON policy elements: Condition").
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContextKey {
    text: Box<str>,
    name: Box<str>,
    attribute_at: Option<usize>,
}

impl ContextKey {
    /// Parses `service:Name`, `service:Name/attribute` or `service:Name:attribute`; `None` if one
    /// of these parts is empty.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (service, rest) = text.split_once(':')?;
        let (name, attribute) =
            rest.split_once([':', '/']).map_or((rest, None), |(name, rest)| (name, Some(rest)));
        if service.is_empty() || name.is_empty() || attribute == Some("") {
            return None;
        }
        let name_len = service.len() + 1 + name.len();
        let name = text[..name_len].to_ascii_lowercase().into();
        Some(Self { text: text.into(), name, attribute_at: attribute.map(|_| name_len + 1) })
    }

    /// A key that no request has, because its name has no service: `a`. IAM accepts such names.
    pub(crate) fn without_service(text: &str) -> Self {
        Self { text: text.into(), name: text.to_ascii_lowercase().into(), attribute_at: None }
    }

    /// The name in lower case, without its variable part: `kms:encryptioncontext` of
    /// `kms:EncryptionContext:AppName`, `aws:resourcetag` of `aws:ResourceTag/Project`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The variable part as written. Compare it without regard to ASCII case.
    #[must_use]
    pub fn attribute(&self) -> Option<&str> {
        self.attribute_at.map(|at| &self.text[at..])
    }

    /// The whole key as written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// True if key policies cannot read the value (AWS KMS Developer Guide, "ABAC for AWS KMS").
    #[must_use]
    pub fn is_hidden_from_key_policies(&self) -> bool {
        matches!(&*self.name, "aws:resourcetag" | "kms:resourcetag" | "kms:resourcealiases")
    }
}

/// Formats the name as written.
impl fmt::Display for ContextKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The values of one condition key in the context of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContextValue<'a> {
    /// The value of a single-valued key.
    One(Cow<'a, str>),
    /// The values of a multivalued key. An empty list means that the key is absent.
    Many(Vec<Cow<'a, str>>),
}

impl<'a> ContextValue<'a> {
    /// Creates a single value.
    pub fn one(value: impl Into<Cow<'a, str>>) -> Self {
        Self::One(value.into())
    }

    /// All values.
    pub(crate) fn all(&self) -> &[Cow<'a, str>] {
        match self {
            Self::One(value) => std::slice::from_ref(value),
            Self::Many(values) => values,
        }
    }
}

/// Provides the context of a request.
pub trait ConditionContext {
    /// Returns the values of `key`; `None` if the request has none.
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>>;

    /// Accounts for work that the decision is about to do. Returning false denies the request.
    fn spend(&self, _steps: usize) -> bool {
        true
    }
}

/// An empty context.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoContext;

impl ConditionContext for NoContext {
    fn value(&self, _: &ContextKey) -> Option<ContextValue<'_>> {
        None
    }
}

/// The context that the statements of one policy can read.
#[derive(Clone, Copy)]
pub(crate) struct PolicyContext<'a> {
    pub(crate) context: &'a dyn ConditionContext,
    pub(crate) by_key_policy: bool,
}

impl<'a> PolicyContext<'a> {
    pub(crate) fn value(&self, key: &ContextKey) -> Option<ContextValue<'a>> {
        if self.by_key_policy && key.is_hidden_from_key_policies() {
            return None;
        }
        self.spend(LOOKUP_STEPS).then_some(())?;
        let value = self.context.value(key).filter(|value| !value.all().is_empty())?;
        self.spend(value.all().len() * COMPARISON_STEPS).then_some(value)
    }

    /// Returns false if the work must be skipped. Its result is then never used.
    pub(crate) fn spend(&self, steps: usize) -> bool {
        self.context.spend(steps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_attributes() {
        for (text, name, attribute) in [
            ("aws:UserName", "aws:username", None),
            ("kms:EncryptionContext:AppName", "kms:encryptioncontext", Some("AppName")),
            ("kms:encryptioncontext:aws:geo:arn", "kms:encryptioncontext", Some("aws:geo:arn")),
            ("aws:ResourceTag/Project", "aws:resourcetag", Some("Project")),
            ("aws:RequestTag/a:b/c", "aws:requesttag", Some("a:b/c")),
            ("kms:RecipientAttestation:PCR1", "kms:recipientattestation", Some("PCR1")),
            ("cognito-identity.amazonaws.com:sub", "cognito-identity.amazonaws.com:sub", None),
            ("oidc.example.com/id/1:sub", "oidc.example.com/id/1:sub", None),
        ] {
            let key = ContextKey::parse(text).expect(text);
            assert_eq!((key.name(), key.attribute()), (name, attribute), "{text}");
        }
        for text in
            ["", "username", ":username", "aws:", "aws:ResourceTag/", "kms:EncryptionContext:"]
        {
            assert_eq!(ContextKey::parse(text), None, "{text}");
        }
    }

    #[test]
    fn key_policies_do_not_see_tags_and_aliases_of_the_key() {
        struct Everything;
        impl ConditionContext for Everything {
            fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
                let nothing = key.attribute() == Some("none");
                Some(if nothing {
                    ContextValue::Many(Vec::new())
                } else {
                    ContextValue::one("value")
                })
            }
        }
        let seen = |text: &str, by_key_policy: bool| {
            let lookup = PolicyContext { context: &Everything, by_key_policy };
            lookup.value(&ContextKey::parse(text).expect(text)).is_some()
        };
        for text in ["aws:ResourceTag/Project", "kms:ResourceAliases"] {
            assert!(!seen(text, true) && seen(text, false), "{text}");
        }
        assert!(
            seen("aws:RequestTag/Project", true),
            "every policy can read the values of the request"
        );
        assert!(!seen("aws:RequestTag/none", false), "a key without values is absent");
    }
}
