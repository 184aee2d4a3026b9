//! Compares the key sets of Regions that aren't linked, so that an operator knows in advance what
//! an admission does.

use std::collections::BTreeMap;

use meridian_model::{KeyId, Region};
use serde::Serialize;

use crate::records::ownership::Record;
use crate::tables::region_state::RegionState;

/// As JSON, this many ranks fit into one answer between Regions.
const PAGE_RANKS: usize = 2_000;

/// Returns the records of the next key sets. A replica that is being created has none.
#[must_use]
pub fn page(state: &RegionState, after: Option<KeyId>) -> Vec<(KeyId, Record)> {
    let copies = state.keys_after(after).filter_map(|key| state.set_copy(key.key_id));
    let mut page = Vec::new();
    let mut ranks = 0;
    for copy in copies.filter(|copy| copy.missing.is_empty()) {
        ranks += 1 + copy.record.history.len();
        if ranks > PAGE_RANKS {
            break;
        }
        page.push((copy.key_id(), copy.record));
    }
    page
}

/// What an admission does to the multi-Region keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyComparison {
    /// For each Region, the number of keys for which it has the newest copy and another Region
    /// has an older one.
    pub newest_in: BTreeMap<Region, usize>,
    /// For each Region, the number of keys with changes that the newest copy may lack.
    pub may_lose: BTreeMap<Region, usize>,
    /// For each Region, the number of keys that name it as their primary, but that it lacks.
    pub missing_primaries: BTreeMap<Region, usize>,
    /// The Regions that didn't answer, or whose keys have no records.
    pub unknown: Vec<Region>,
}

impl KeyComparison {
    /// Adds the copies of one key set.
    pub fn add(&mut self, copies: &[(Region, Record)]) {
        let records = || copies.iter().map(|(_, record)| record);
        let Some(newest) = records().max_by_key(|record| &record.rank) else { return };
        let has_older = records().any(|record| newest.replaces(record));
        for (region, record) in copies {
            if !newest.covers(&record.rank) {
                *self.may_lose.entry(region.clone()).or_default() += 1;
            } else if has_older && record.rank == newest.rank {
                *self.newest_in.entry(region.clone()).or_default() += 1;
            }
        }
        let primary = &newest.owner().region;
        if !self.unknown.contains(primary) && copies.iter().all(|(region, _)| region != primary) {
            *self.missing_primaries.entry(primary.clone()).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::Timestamp;

    use super::*;
    use crate::records::groups::GroupId;
    use crate::records::ownership::Owner;

    #[test]
    fn only_a_copy_from_another_history_can_lose_changes() {
        let [us, eu]: [Region; 2] = ["us-east-1", "eu-west-1"].map(|name| name.parse().unwrap());
        let owner = |region: &Region| Owner { region: region.clone(), group: GroupId::default() };
        let shared = Record::first(0, owner(&us), Timestamp::default());
        let changed = shared.changed(Timestamp::default());
        let promoted = shared.taken_over(owner(&eu));

        let mut comparison = KeyComparison::default();
        for (in_us, in_eu) in
            [(&shared, &shared), (&changed, &shared), (&shared, &promoted), (&changed, &promoted)]
        {
            comparison.add(&[(us.clone(), in_us.clone()), (eu.clone(), in_eu.clone())]);
        }
        comparison.add(&[(eu.clone(), shared)]);
        assert_eq!(comparison.newest_in, [(us.clone(), 1), (eu, 2)].into());
        assert_eq!(comparison.may_lose, [(us.clone(), 1)].into());
        assert_eq!(comparison.missing_primaries, [(us, 1)].into());
    }
}
