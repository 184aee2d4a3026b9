//! The Resource Groups Tagging API, for keys, alarms, topics and rules.

use std::collections::BTreeSet;

use meridian_aws_protocol::sigv4::MonitoringService;
use meridian_model::{KeyArn, KeyId, Request};
use meridian_state::records::monitoring::Kind;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Result;
use crate::input::{Input, invalid};
use crate::operations::{Context, MonitoringCall, Operation};
use crate::resources::{TAGS_MAX, Tags, name_in, tag_list};
use crate::scope::{Reply, Scope, TagFacts};
use crate::shapes::records::{ResourceList, TagKeyList, TagValueList, TaggedResource};

const TOKEN: &str = "PaginationToken";
const RESOURCES_PER_PAGE: u32 = 100;
const TEXTS_PER_PAGE: u32 = 1_000;

/// A tag that a resource must have.
struct TagFilter {
    /// `None` stands for any key.
    key: Option<String>,
    /// Empty for any value.
    values: Vec<String>,
}

impl TagFilter {
    fn read(input: &mut Input) -> Result<Self> {
        Ok(Self { key: input.text("Key", 1..=128)?, values: input.texts("Values", 20, 0..=256)? })
    }

    fn matches(&self, tags: &Tags) -> bool {
        let is_wanted = |value: &String| self.values.is_empty() || self.values.contains(value);
        match &self.key {
            Some(key) => tags.get(key).is_some_and(is_wanted),
            None => tags.values().any(is_wanted),
        }
    }
}

/// The kinds of definitions that have tags, in their order, with resource type and service.
const KINDS: [(Kind, &str, MonitoringService); 3] = [
    (Kind::Alarm, "cloudwatch:alarm", MonitoringService::CloudWatch),
    (Kind::Topic, "sns:topic", MonitoringService::Sns),
    (Kind::Rule, "events:rule", MonitoringService::EventBridge),
];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Resource {
    Key(KeyId),
    Definition(Kind, String),
}

/// Returns the caller's resources that have tags, from `first` on. `types` can be empty for all.
fn tagged<'a>(
    context: &'a Context<'a>,
    types: &'a [String],
    first: Option<Resource>,
) -> impl Iterator<Item = (Resource, &'a Tags)> {
    let Scope { state, account, .. } = **context;
    let is_wanted = |name: &str| {
        types.is_empty()
            || types.iter().any(|wanted| wanted == name || name.split(':').next() == Some(wanted))
    };
    let first_key = if let Some(Resource::Key(id)) = first { Some(id) } else { None };
    let wants_keys = is_wanted("kms:key") && !matches!(first, Some(Resource::Definition(..)));
    let own = first_key.filter(|id| state.key(*id).is_some_and(|key| key.account == account));
    let keys =
        own.into_iter().chain(state.keys_of(account, first_key)).take_while(move |_| wants_keys);
    let keys = keys.filter_map(|id| Some((Resource::Key(id), state.tags(id)?)));
    let kinds = KINDS.into_iter().filter(move |(_, name, _)| is_wanted(name));
    let rows = kinds.flat_map(move |(kind, ..)| state.definitions(account, kind, ""));
    let rows = rows.map(|row| (Resource::Definition(row.kind(), row.name.clone()), &row.tags));
    context
        .budget
        .limit(keys.chain(rows))
        .filter(move |(resource, tags)| !tags.is_empty() && Some(resource) >= first.as_ref())
}

pub(crate) fn get_resources(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let filters = input.structures("TagFilters", 50, TagFilter::read)?;
    let types = input.texts("ResourceTypeFilters", 100, 0..=256)?;
    let arns = input.texts("ResourceARNList", 100, 1..=1011)?;
    let limit = input.integer("ResourcesPerPage", 0..=RESOURCES_PER_PAGE)?.filter(|it| *it > 0);
    // A resource has at most 50 tags.
    let by_tags = input.integer("TagsPerPage", 100..=500)?.map(|tags| tags / 50);
    input.refuse_flag("IncludeComplianceDetails")?;
    input.refuse_flag("ExcludeCompliantResources")?;
    if !(arns.is_empty() || filters.is_empty() && types.is_empty()) {
        return Err(invalid("ResourceARNList cannot be combined with filters."));
    }
    let first = context.pages.position(input, TOKEN)?;
    context.allow("*")?;
    let state = context.state;
    let arn = |resource: &Resource| match resource {
        Resource::Key(id) => state.key(*id).map(|key| state.key_arn(key).to_string()),
        Resource::Definition(kind, name) => Some(context.arn(*kind, name)),
    };
    let found = tagged(context, &types, first)
        .filter(|(_, tags)| filters.iter().all(|filter| filter.matches(tags)))
        .filter(|(id, _)| arns.is_empty() || arn(id).is_some_and(|arn| arns.contains(&arn)));
    let limit = limit.into_iter().chain(by_tags).min().unwrap_or(RESOURCES_PER_PAGE);
    let (page, token) = context.pages.cut(found, limit, |(id, _)| id.clone());
    let mappings = page
        .iter()
        .map(|(id, tags)| TaggedResource { resource_arn: arn(id), tags: tag_list(tags) });
    Ok(Reply::done(ResourceList {
        pagination_token: token.unwrap_or_default(),
        resource_tag_mapping_list: mappings.collect(),
    }))
}

pub(crate) fn get_tag_keys(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let keys = tagged(context, &[], None).flat_map(|(_, tags)| tags.keys());
    let (tag_keys, pagination_token) = page_of_texts(context, input, keys)?;
    Ok(Reply::done(TagKeyList { pagination_token, tag_keys }))
}

pub(crate) fn get_tag_values(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let key = input.required_text("Key", 1..=128)?;
    let values = tagged(context, &[], None).filter_map(|(_, tags)| tags.get(&key));
    let (tag_values, pagination_token) = page_of_texts(context, input, values)?;
    Ok(Reply::done(TagValueList { pagination_token, tag_values }))
}

fn page_of_texts<'a>(
    context: &Context<'_>,
    input: &mut Input,
    texts: impl Iterator<Item = &'a String>,
) -> Result<(Vec<String>, String)> {
    let first: String = context.pages.position(input, TOKEN)?.unwrap_or_default();
    context.allow("*")?;
    let mut lowest = BTreeSet::new();
    for text in texts.filter(|text| **text >= first) {
        lowest.insert(text);
        if lowest.len() > TEXTS_PER_PAGE as usize + 1 {
            lowest.pop_last();
        }
    }
    let (page, token) = context.pages.cut(lowest.into_iter(), TEXTS_PER_PAGE, |text| *text);
    Ok((page.into_iter().cloned().collect(), token.unwrap_or_default()))
}

/// The request that changes the tags of one resource. Its own service authorizes and records it.
#[derive(Debug)]
pub enum TagCall {
    /// For a key.
    Key(Box<Request>),
    /// For an alarm, a topic or a rule.
    Definition(MonitoringCall),
}

pub(crate) fn tag_resources(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let tags = input.map("Tags", TAGS_MAX, |tags, key| tags.text(key, 0..=256))?;
    if tags.is_empty() {
        return Err(input.violation("Tags", "not be empty"));
    }
    delegate(context, input, TagFacts { added: Some(&tags), ..TagFacts::default() })
}

pub(crate) fn untag_resources(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let keys = input.texts("TagKeys", TAGS_MAX, 1..=128)?;
    if keys.is_empty() {
        return Err(input.violation("TagKeys", "not be empty"));
    }
    delegate(context, input, TagFacts { removed: &keys, ..TagFacts::default() })
}

fn delegate(context: &Context<'_>, input: &mut Input, change: TagFacts<'_>) -> Result<Reply> {
    let arns = input.texts("ResourceARNList", 20, 1..=1011)?;
    if arns.is_empty() || !arns.iter().all(|arn| arn.starts_with("arn:")) {
        return Err(input.violation("ResourceARNList", "have 1 to 20 ARNs"));
    }
    context.allow_action(context.operation.name, "*", change)?;
    Ok(Reply::Tag(arns.iter().map(|arn| (arn.clone(), tag_call(context, arn, change))).collect()))
}

fn tag_call(context: &Context<'_>, arn: &str, change: TagFacts<'_>) -> Result<TagCall> {
    let operation = if change.added.is_some() {
        meridian_model::Operation::TagResource
    } else {
        meridian_model::Operation::UntagResource
    };
    // Each service has its own names for the resource, and for the two parts of a tag.
    let parameters = |[resource, key, value]: [&str; 3]| {
        let (name, list) = match change.added {
            Some(tags) => {
                ("Tags", tags.iter().map(|tag| json!({key: tag.0, value: tag.1})).collect())
            }
            None => ("TagKeys", json!(change.removed)),
        };
        serde_json::Map::from_iter([(resource.to_owned(), arn.into()), (name.to_owned(), list)])
    };
    if arn.parse::<KeyArn>().is_ok() {
        let body = json!(parameters(["KeyId", "TagKey", "TagValue"])).to_string();
        return Ok(TagCall::Key(Box::new(Request::decode(operation, body.as_bytes())?)));
    }
    let kind = KINDS
        .iter()
        .find(|(kind, ..)| name_in(context.state, context.account, *kind, arn).is_some());
    let operation = kind.and_then(|(.., service)| Operation::find(*service, operation.name()));
    let operation = operation.ok_or_else(|| {
        invalid("This is not a key, an alarm, a topic or a rule in this account and Region.")
    })?;
    let resource =
        if operation.service == MonitoringService::Sns { "ResourceArn" } else { "ResourceARN" };
    Ok(TagCall::Definition(MonitoringCall {
        operation,
        parameters: parameters([resource, "Key", "Value"]),
    }))
}
