//! Operations on the tags of keys.

use meridian_model::shapes::{
    ListResourceTagsRequest, ListResourceTagsResponse, Tag, TagResourceRequest,
    TagResourceResponse, UntagResourceRequest, UntagResourceResponse,
};
use meridian_model::{Response, ServiceError};
use meridian_policy::action;
use meridian_state::Op;

use crate::authorization::access::{Access, IdentifierForms};
use crate::changes::plan::Plan;
use crate::kms::operations::keys::tag_map;
use crate::pages;

/// Far more than a key can have, and few enough to fit into an audit record.
const REMOVED_TAGS_MAX: usize = 1_000;

/// `TagResource`
pub(crate) fn tag(
    access: &mut Access<'_>,
    request: &TagResourceRequest,
) -> Result<Plan, ServiceError> {
    if request.tags.is_empty() {
        return Err(ServiceError::no_tags());
    }
    let tags = tag_map(&request.tags)?;
    let (key, _) = access.key::<action::TagResource>(&request.key_id, IdentifierForms::Key)?;
    Ok(Plan::new(Op::TagResource { key_id: key.key_id, tags }, |_, _| TagResourceResponse {}))
}

/// `UntagResource`
pub(crate) fn untag(
    access: &mut Access<'_>,
    request: &UntagResourceRequest,
) -> Result<Plan, ServiceError> {
    if request.tag_keys.is_empty() {
        return Err(ServiceError::no_tag_keys());
    }
    if request.tag_keys.len() > REMOVED_TAGS_MAX {
        return Err(ServiceError::validation(format!(
            "A request can remove at most {REMOVED_TAGS_MAX} tags."
        )));
    }
    let (key, _) = access.key::<action::UntagResource>(&request.key_id, IdentifierForms::Key)?;
    let op = Op::UntagResource {
        key_id: key.key_id,
        tag_keys: request.tag_keys.iter().cloned().collect(),
    };
    Ok(Plan::new(op, |_, _| UntagResourceResponse {}))
}

/// `ListResourceTags`
pub(crate) fn list(
    access: &mut Access<'_>,
    request: &ListResourceTagsRequest,
) -> Result<Response, ServiceError> {
    let after: Option<String> = pages::parse_marker(request.marker.as_deref()).map_err(|_| {
        ServiceError::invalid_tag_marker(request.marker.as_deref().unwrap_or_default())
    })?;
    let (key, _) = access.key::<action::ListResourceTags>(&request.key_id, IdentifierForms::Key)?;
    let tags = access.state.tags(key.key_id).into_iter().flatten();
    let rest = tags.filter(|(tag_key, _)| after.as_ref().is_none_or(|after| *tag_key > after));
    let page = pages::page(rest, pages::page_size(request.limit, 50, 50), |(tag_key, _)| {
        (*tag_key).clone()
    });
    let truncated = page.next_marker.is_some();
    let entry = |(tag_key, tag_value): (&String, &String)| Tag {
        tag_key: tag_key.clone(),
        tag_value: tag_value.clone(),
    };
    let tags = page.items.into_iter().map(entry).collect();
    Ok(ListResourceTagsResponse { tags, next_marker: page.next_marker, truncated }.into())
}
