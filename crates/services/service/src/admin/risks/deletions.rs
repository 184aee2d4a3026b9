//! The risk of multi-Region keys that have outlived their deletion date.

use std::collections::BTreeSet;

use meridian_model::{KeyId, Region};
use meridian_state::RegionState;
use meridian_state::records::last_copies::Delay;

/// The status names this many keys for each cause. The next ones appear when these are settled.
const KEYS_NAMED: usize = 10;

/// The keys whose deletion is delayed, by cause.
#[derive(Debug, Default)]
pub(in crate::admin) struct LateDeletions {
    unanswered: Group,
    last_copies: Group,
}

#[derive(Debug, Default)]
struct Group {
    keys: Vec<KeyId>,
    regions: BTreeSet<Region>,
}

impl LateDeletions {
    pub(in crate::admin) fn of(state: &RegionState) -> Self {
        let mut late = Self::default();
        for key_id in state.keys_to_judge() {
            match state.deletion_delay(key_id) {
                Some(Delay::Unanswered(regions)) => late.unanswered.add(key_id, regions),
                Some(Delay::LastCopy(keys)) => late.last_copies.add(key_id, keys.0.keys()),
                None => {}
            }
        }
        late
    }

    pub(super) fn unanswered(&self) -> Option<String> {
        let (keys, regions) = self.unanswered.names()?;
        Some(format!(
            "{keys}: the deletion is overdue, because this may be the last copy and there is no \
             answer from {regions}. It goes ahead once every Region is reachable, admitted and \
             upgraded to 0.5.0. If a Region is lost for good, run `meridian region remove`. To \
             keep a key, call CancelKeyDeletion"
        ))
    }

    pub(super) fn last_copies(&self) -> Option<String> {
        let (keys, regions) = self.last_copies.names()?;
        Some(format!(
            "{keys}: the deletion is overdue, because this is the last complete copy. The key in \
             {regions} was lost or lacks key material, although nobody deleted it. To keep a key, \
             call CancelKeyDeletion. To delete it anyway, call CancelKeyDeletion and then \
             ScheduleKeyDeletion within a day"
        ))
    }
}

impl Group {
    fn add<'a>(&mut self, key_id: KeyId, regions: impl IntoIterator<Item = &'a Region>) {
        self.keys.push(key_id);
        self.regions.extend(regions.into_iter().cloned());
    }

    /// Returns the keys and the Regions as text; `None` if there are no keys.
    fn names(&self) -> Option<(String, String)> {
        let named: Vec<String> = self.keys.iter().take(KEYS_NAMED).map(KeyId::to_string).collect();
        let keys = match self.keys.len() - named.len() {
            0 => named.join(", "),
            more => format!("{} and {more} more keys", named.join(", ")),
        };
        let regions: Vec<&str> = self.regions.iter().map(Region::as_str).collect();
        (!named.is_empty()).then(|| (keys, regions.join(", ")))
    }
}
