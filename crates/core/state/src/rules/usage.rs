//! The last cryptographic use of each key, and the start of the tracking.
//!
//! Nodes collect uses in memory and propose them in batches. Of two uses of a key the later one is
//! kept, independent of the order of arrival.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::KeyId;

use crate::draft::{CommandResult, Draft};
use crate::records::rows::Row;
use crate::records::usage::UsageRecord;

/// Records uses that a node has collected. The first command of this kind, even an empty one,
/// starts the tracking. Uses of deleted keys are ignored.
pub(crate) fn record(draft: &mut Draft<'_>, uses: &[UsageRecord]) -> CommandResult {
    if draft.state.usage_tracked_since().is_none() {
        draft.put(Row::UsageTracking(draft.now));
    }
    let mut latest: BTreeMap<KeyId, UsageRecord> = BTreeMap::new();
    for used in uses.iter().filter(|used| draft.state.key(used.key_id).is_some()) {
        let known =
            latest.get(&used.key_id).or_else(|| draft.state.last_use(used.key_id).map(Arc::as_ref));
        if known.is_none_or(|known| used.is_later_than(known)) {
            latest.insert(used.key_id, *used);
        }
    }
    for used in latest.into_values() {
        draft.put(Row::Usage(Arc::new(used)));
    }
    CommandResult::Nothing
}
