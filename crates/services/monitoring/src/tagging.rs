//! The Resource Groups Tagging API, for keys.

use std::collections::BTreeSet;

use meridian_model::KeyId;

use crate::Result;
use crate::input::{Input, invalid};
use crate::operations::Context;
use crate::resources::{Tags, tag_list};
use crate::scope::Reply;
use crate::shapes::records::{ResourceList, TagKeyList, TagValueList, TaggedResource};

const TOKEN: &str = "PaginationToken";
const RESOURCES_PER_PAGE: u32 = 100;
const TEXTS_PER_PAGE: u32 = 1_000;

/// A tag that a key must have.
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

/// Returns the keys of the caller that have tags, from `first` on.
fn tagged_keys<'a>(
    context: &Context<'a>,
    first: Option<KeyId>,
) -> impl Iterator<Item = (KeyId, &'a Tags)> + use<'a> {
    let (state, account) = (context.state, context.account);
    let own = first.filter(|id| state.key(*id).is_some_and(|key| key.account == account));
    let keys = own.into_iter().chain(state.keys_of(account, first));
    keys.filter_map(|id| Some((id, state.tags(id).filter(|tags| !tags.is_empty())?)))
}

pub(crate) fn get_resources(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let filters = input.structures("TagFilters", 50, TagFilter::read)?;
    let types = input.texts("ResourceTypeFilters", 100, 0..=256)?;
    let arns = input.texts("ResourceARNList", 100, 1..=1011)?;
    let limit = input.integer("ResourcesPerPage", 0..=RESOURCES_PER_PAGE)?.filter(|it| *it > 0);
    // A key has at most 50 tags.
    let by_tags = input.integer("TagsPerPage", 100..=500)?.map(|tags| tags / 50);
    input.refuse_flag("IncludeComplianceDetails")?;
    input.refuse_flag("ExcludeCompliantResources")?;
    if !(arns.is_empty() || filters.is_empty() && types.is_empty()) {
        return Err(invalid("ResourceARNList cannot be combined with filters."));
    }
    let first = context.pages.position(input, TOKEN)?;
    context.allow("*")?;
    let state = context.state;
    let arn = |id: KeyId| state.key(id).map(|key| state.key_arn(key).to_string());
    let wants_keys = types.is_empty() || types.iter().any(|it| it == "kms" || it == "kms:key");
    let found = tagged_keys(context, first)
        .take_while(|_| wants_keys)
        .filter(|(_, tags)| filters.iter().all(|filter| filter.matches(tags)))
        .filter(|(id, _)| arns.is_empty() || arn(*id).is_some_and(|arn| arns.contains(&arn)));
    let limit = limit.into_iter().chain(by_tags).min().unwrap_or(RESOURCES_PER_PAGE);
    let (page, token) = context.pages.cut(found, limit, |(id, _)| *id);
    let mappings = page
        .iter()
        .map(|(id, tags)| TaggedResource { resource_arn: arn(*id), tags: tag_list(tags) });
    Ok(Reply::done(ResourceList {
        pagination_token: token.unwrap_or_default(),
        resource_tag_mapping_list: mappings.collect(),
    }))
}

pub(crate) fn get_tag_keys(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let keys = tagged_keys(context, None).flat_map(|(_, tags)| tags.keys());
    let (tag_keys, pagination_token) = page_of_texts(context, input, keys)?;
    Ok(Reply::done(TagKeyList { pagination_token, tag_keys }))
}

pub(crate) fn get_tag_values(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let key = input.required_text("Key", 1..=128)?;
    let values = tagged_keys(context, None).filter_map(|(_, tags)| tags.get(&key));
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
    let texts: BTreeSet<&String> = texts.filter(|text| **text >= first).collect();
    let (page, token) = context.pages.cut(texts.into_iter(), TEXTS_PER_PAGE, |text| *text);
    Ok((page.into_iter().cloned().collect(), token.unwrap_or_default()))
}
