//! The resource types. Each is a table of properties, and pure functions that return requests.
//!
//! The names, properties and attributes follow the resource schemas that AWS publishes.

pub(crate) mod call;
mod iam_entities;
mod iam_policies;
mod kms;
mod monitoring;
pub(crate) mod schema;
mod sns;
pub(crate) mod subject;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use self::call::{Call, Lookup, Step};
use self::schema::{Mutability, Properties, Property, Shape, normalize, optional};
use self::subject::Subject;
use crate::template::error::{Locate as _, Result, invalid};
use crate::template::evaluator::{REF, UNKNOWN, Values};

pub(crate) type Tags = BTreeMap<String, String>;
type Of<T> = fn(&Subject<'_>) -> T;

pub(crate) struct ResourceType {
    pub(crate) name: &'static str,
    pub(crate) properties: &'static [Property],
    /// The results of `Ref` and `Fn::GetAtt`.
    values: &'static [(&'static str, Of<String>)],
    /// The properties that name what a policy or membership applies to.
    pub(crate) holders: &'static [&'static str],
    /// Refuses combinations of properties. Some values may still be unknown.
    check: fn(&Properties) -> Result<()>,
    /// The names that the resource takes. They must be free, or it would take over another one.
    pub(crate) claims: Of<Vec<Lookup>>,
    /// Reads the settings that the claims don't show, to recognize it after a lost response.
    pub(crate) details: Of<Vec<Lookup>>,
    /// The request that creates the resource; `None` if it is only a setting of other resources.
    pub(crate) create: Option<Of<Call>>,
    /// The field of that response, or of a lookup, with the ID that the service has chosen.
    pub(crate) assigned_field: Option<&'static str>,
    /// Waits until a new resource is usable.
    pub(crate) settle: Of<Vec<Step>>,
    /// Gets from the first properties to the second. It also completes a new resource.
    pub(crate) update: for<'a> fn(&Subject<'a>, &Subject<'a>) -> Vec<Step>,
    /// Removes the parts that would prevent the deletion, or outlast it.
    pub(crate) detach: Of<Vec<Step>>,
    pub(crate) delete: Of<Vec<Step>>,
}

/// A type that does nothing, as the base of the others.
const INERT: ResourceType = ResourceType {
    name: "",
    properties: &[],
    values: &[(REF, |it| it.name("", 128))],
    holders: &[],
    check: |_| Ok(()),
    claims: |_| Vec::new(),
    details: |_| Vec::new(),
    create: None,
    assigned_field: None,
    settle: |_| Vec::new(),
    update: |_, _| Vec::new(),
    detach: |_| Vec::new(),
    delete: |_| Vec::new(),
};

/// The CDK adds this to each stack, for its usage statistics.
const CDK_METADATA: ResourceType = ResourceType {
    name: "AWS::CDK::Metadata",
    properties: &[optional("Analytics", Shape::Text), optional("Modules", Shape::Text)],
    ..INERT
};

static TYPES: &[ResourceType] = &[
    kms::KEY,
    kms::REPLICA_KEY,
    kms::ALIAS,
    iam_entities::ROLE,
    iam_entities::SERVICE_LINKED_ROLE,
    iam_entities::USER,
    iam_entities::GROUP,
    iam_entities::USER_TO_GROUP_ADDITION,
    iam_entities::INSTANCE_PROFILE,
    iam_entities::OIDC_PROVIDER,
    iam_policies::MANAGED_POLICY,
    iam_policies::POLICY,
    iam_policies::ROLE_POLICY,
    iam_policies::USER_POLICY,
    iam_policies::GROUP_POLICY,
    sns::TOPIC,
    sns::SUBSCRIPTION,
    sns::TOPIC_POLICY,
    sns::TOPIC_INLINE_POLICY,
    monitoring::RULE,
    monitoring::ALARM,
    monitoring::LOG_GROUP,
    monitoring::METRIC_FILTER,
    CDK_METADATA,
];

impl ResourceType {
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        TYPES.iter().find(|it| it.name == name)
    }

    /// Returns whether an unknown type is probably meant to be a known one. Meridian has all the
    /// types of KMS.
    pub(crate) fn is_misspelled(name: &str) -> bool {
        name.to_ascii_uppercase().starts_with("AWS::KMS:")
            || TYPES.iter().any(|it| it.name.eq_ignore_ascii_case(name))
    }

    /// Checks evaluated properties, and adds the stack's tags to those of the resource.
    pub(crate) fn read(&self, given: &Value, stack_tags: &Tags) -> Result<Properties> {
        let mut properties = normalize(self.properties, given)?;
        let has_tags = self.properties.iter().any(|property| property.name == "Tags");
        let own = properties.get("Tags").unwrap_or(&Value::Null);
        if has_tags && own != UNKNOWN {
            let tags = merge_tags(call::items(own), stack_tags).at("Tags")?;
            properties.remove("Tags");
            properties.extend((!tags.is_empty()).then(|| ("Tags".to_owned(), tags.into())));
        }
        (self.check)(&properties).map(|()| properties)
    }

    pub(crate) fn values(&self, subject: &Subject<'_>) -> Values {
        self.values.iter().map(|(name, value)| (*name, value(subject))).collect()
    }

    pub(crate) fn unknown_values(&self) -> Values {
        self.values.iter().map(|(name, _)| (*name, UNKNOWN.to_owned())).collect()
    }

    /// Returns the properties whose values differ.
    pub(crate) fn changed(&self, old: &Properties, new: &Properties) -> Vec<&'static Property> {
        self.properties.iter().filter(|it| old.get(it.name) != new.get(it.name)).collect()
    }

    /// Returns the properties that a resource has right after the request that creates it.
    pub(crate) fn initial(&self, properties: &Properties) -> Properties {
        let mut initial = properties.clone();
        for property in self.properties.iter().filter(|it| it.mutability == Mutability::SetLater) {
            initial.remove(property.name);
        }
        initial
    }
}

fn merge_tags(own: &[Value], stack_tags: &Tags) -> Result<Vec<Value>> {
    let mut tags = BTreeMap::new();
    for tag in own {
        let key = tag["Key"].as_str().unwrap_or(UNKNOWN);
        if tags.insert(key, tag.clone()).is_some() && key != UNKNOWN {
            return Err(invalid(format!("The key {key} appears twice.")));
        }
    }
    for (key, value) in stack_tags {
        tags.entry(key).or_insert_with(|| json!({"Key": key, "Value": value}));
    }
    Ok(tags.into_values().collect())
}
