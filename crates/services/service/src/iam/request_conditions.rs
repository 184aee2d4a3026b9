//! Condition keys of one request to IAM or STS, in addition to the global ones.
//!
//! Source: AWS IAM User Guide, "IAM and AWS STS condition context keys", and "Actions, resources,
//! and condition keys for AWS Identity and Access Management (IAM)". There are only a few, so all
//! values are collected before the decision.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;

use meridian_aws_protocol::query::Tag;
use meridian_model::AccountId;
use meridian_monitoring::TagFacts;
use meridian_policy::{ConditionContext, ContextKey, ContextValue};
use meridian_state::records::identities::Tags;

use crate::authorization::conditions::global::Global;

/// Values of condition keys, by their names in lower case.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestConditions(BTreeMap<String, Vec<String>>);

impl RequestConditions {
    /// Returns the condition keys of a request to a monitoring service.
    pub(super) fn of_tags(tags: TagFacts<'_>) -> Self {
        let tag = |(key, value): (&String, &String)| Tag { key: key.clone(), value: value.clone() };
        let added: Vec<Tag> = tags.added.into_iter().flatten().map(tag).collect();
        let mut facts = Self::default().with_request_tags(&added);
        if !tags.removed.is_empty() {
            facts = facts.with_tag_keys(tags.removed.iter().cloned());
        }
        if let Some(own) = tags.resource {
            facts = facts.with_resource_tags(own);
        }
        facts
    }

    /// Sets the key `name`, in lower case, to one value.
    pub(super) fn with(mut self, name: &str, value: &(impl Display + ?Sized)) -> Self {
        self.0.insert(name.to_owned(), vec![value.to_string()]);
        self
    }

    /// Sets the key `name` to one value, if there is one.
    pub(super) fn with_some(self, name: &str, value: Option<&(impl Display + ?Sized)>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Sets the key `name` to one value, unless the request itself has set it.
    pub(super) fn with_default(mut self, name: &str, value: &(impl Display + ?Sized)) -> Self {
        self.0.entry(name.to_owned()).or_insert_with(|| vec![value.to_string()]);
        self
    }

    /// Sets the key `name` to several values. Without values, the key is absent.
    pub(super) fn with_all(mut self, name: &str, values: impl IntoIterator<Item = String>) -> Self {
        let values: Vec<String> = values.into_iter().collect();
        if !values.is_empty() {
            self.0.insert(name.to_owned(), values);
        }
        self
    }

    /// Tags whose keys differ only in letter case share a condition key, which gets all the values.
    fn add_tag(&mut self, prefix: &str, key: &str, value: &str) {
        let name = format!("{prefix}/{}", key.to_lowercase());
        self.0.entry(name).or_default().push(value.to_owned());
    }

    /// Adds the tags in the request.
    pub(super) fn with_request_tags(mut self, tags: &[Tag]) -> Self {
        for Tag { key, value } in tags {
            self.add_tag("aws:requesttag", key, value);
        }
        self.with_tag_keys(tags.iter().map(|tag| tag.key.clone()))
    }

    /// Adds the keys of the tags that the request sets or removes.
    pub(super) fn with_tag_keys(self, keys: impl IntoIterator<Item = String>) -> Self {
        self.with_all("aws:tagkeys", keys)
    }

    /// Adds a claim of a web identity: the key `<provider>:<claim>`.
    pub(super) fn with_claim(self, provider: &str, claim: &str, values: &[String]) -> Self {
        match ContextKey::parse(&format!("{provider}:{claim}")) {
            Some(key) => self.with_all(&full_name(&key), values.iter().cloned()),
            None => self,
        }
    }

    /// Adds the tags of the resource, if it exists.
    pub(super) fn with_tags_of(self, resource: Option<&Tags>) -> Self {
        match resource {
            Some(tags) => self.with_resource_tags(tags),
            None => self,
        }
    }

    /// Adds the tags of the resource.
    pub(super) fn with_resource_tags(mut self, tags: &Tags) -> Self {
        for (key, value) in tags {
            for prefix in ["aws:resourcetag", "iam:resourcetag"] {
                self.add_tag(prefix, key, value);
            }
        }
        self
    }
}

/// Returns the name of `key` with its attribute, both in lower case.
fn full_name(key: &ContextKey) -> String {
    match key.attribute() {
        Some(attribute) => format!("{}/{}", key.name(), attribute.to_lowercase()),
        None => key.name().to_owned(),
    }
}

/// Condition context of one decision.
pub(super) struct IamConditions<'a> {
    pub(super) global: Global<'a>,
    pub(super) facts: &'a RequestConditions,
    /// The account of the resource.
    pub(super) owner: AccountId,
}

impl ConditionContext for IamConditions<'_> {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        let name = full_name(key);
        match self.facts.0.get(&name).map(Vec::as_slice) {
            Some([value]) if name != "aws:tagkeys" => Some(ContextValue::One(Cow::Borrowed(value))),
            Some(values) => Some(ContextValue::Many(
                values.iter().map(|value| Cow::Borrowed(value.as_str())).collect(),
            )),
            None if let Some(fact) = name.strip_prefix("aws:resource") => {
                self.global.of_account(self.owner, fact)
            }
            None => self.global.value(key),
        }
    }
}
