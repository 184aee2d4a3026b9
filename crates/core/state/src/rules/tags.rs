//! Tags of keys: case-sensitive, at most 50 per key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::{KeyId, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::TAGS_PER_KEY;
use crate::records::keys::TagsRecord;
use crate::records::rows::{Change, Row, RowId};
use crate::rules::key_states::Requirement;

/// Adds tags. An existing tag key gets the new value.
pub(crate) fn tag(
    draft: &mut Draft<'_>,
    key_id: KeyId,
    new_tags: &BTreeMap<String, String>,
) -> Outcome {
    draft.require(key_id, Requirement::Editable)?;
    let mut tags = draft.state.tags(key_id).cloned().unwrap_or_default();
    tags.extend(new_tags.iter().map(|(key, value)| (key.clone(), value.clone())));
    if tags.len() > TAGS_PER_KEY {
        return Err(ServiceError::too_many_tags());
    }
    draft.put_tags(key_id, tags);
    Ok(CommandResult::Nothing)
}

/// Removes tags. Unknown tag keys are ignored.
pub(crate) fn untag(draft: &mut Draft<'_>, key_id: KeyId, tag_keys: &BTreeSet<String>) -> Outcome {
    draft.require(key_id, Requirement::Editable)?;
    let mut tags = draft.state.tags(key_id).cloned().unwrap_or_default();
    tags.retain(|key, _| !tag_keys.contains(key));
    draft.put_tags(key_id, tags);
    Ok(CommandResult::Nothing)
}

impl Draft<'_> {
    pub(crate) fn put_tags(&mut self, key_id: KeyId, tags: BTreeMap<String, String>) {
        if !tags.is_empty() {
            self.put(Row::Tags(Arc::new(TagsRecord { key_id, tags })));
        } else if self.state.tags(key_id).is_some() {
            self.changes.push(Change::Delete(RowId::Tags(key_id)));
        }
    }
}
