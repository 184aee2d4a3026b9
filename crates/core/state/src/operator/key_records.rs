//! Compares the key sets of Regions that aren't linked, so that an operator knows in advance what
//! an admission does.

use std::collections::BTreeMap;

use meridian_model::{KeyId, Region};
use serde::{Deserialize, Serialize};

use crate::records::ownership::Record;
use crate::tables::region_state::RegionState;

/// As JSON, this many members and ranks fit into one answer between Regions.
const PAGE_SIZE: usize = 2_000;

/// What one Region says about a key set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyEntry {
    /// The key.
    pub key_id: KeyId,
    /// `None` before the switch to records, and while the replica is being created.
    pub record: Option<Record>,
    /// The Regions that should have the key.
    pub members: Vec<Region>,
}

/// Returns the next key sets.
#[must_use]
pub fn page(state: &RegionState, after: Option<KeyId>) -> Vec<KeyEntry> {
    let mut page = Vec::new();
    let mut size = 0;
    for copy in state.keys_after(after).filter_map(|key| state.set_copy(key.key_id)) {
        size += copy.members().count() + copy.record.history.len();
        if size > PAGE_SIZE {
            break;
        }
        let is_ranked = state.has_set_records() && copy.missing.is_empty();
        let members = copy.members().cloned().collect();
        page.push(KeyEntry {
            key_id: copy.key_id(),
            members,
            record: is_ranked.then_some(copy.record),
        });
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
    /// For each Region, all the keys that it should have, but lacks.
    pub missing_keys: BTreeMap<Region, Vec<KeyId>>,
    /// The Regions that didn't answer, or whose keys have no records.
    pub unknown: Vec<Region>,
}

impl KeyComparison {
    /// Adds one key set. `answers` has each Region that has answered, with its entry if it has one.
    pub fn add(&mut self, answers: &BTreeMap<&Region, Option<&KeyEntry>>) {
        let ranked = || {
            answers.iter().filter_map(|(region, entry)| {
                Some((*region, (*entry)?, (*entry)?.record.as_ref()?))
            })
        };
        let Some((_, entry, newest)) = ranked().max_by_key(|(.., record)| &record.rank) else {
            return;
        };
        let has_older = ranked().any(|(.., record)| newest.replaces(record));
        for (region, _, record) in ranked() {
            if !newest.covers(&record.rank) {
                *self.may_lose.entry(region.clone()).or_default() += 1;
            } else if has_older && record.rank == newest.rank {
                *self.newest_in.entry(region.clone()).or_default() += 1;
            }
        }
        for region in entry.members.iter().filter(|region| answers.get(region) == Some(&None)) {
            self.missing_keys.entry(region.clone()).or_default().push(entry.key_id);
            if *region == newest.owner().region {
                *self.missing_primaries.entry(region.clone()).or_default() += 1;
            }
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

        let key_id = KeyId::multi_region([1; 16]);
        let entry = |record: &Record| KeyEntry {
            key_id,
            record: Some(record.clone()),
            members: vec![us.clone(), eu.clone()],
        };
        let mut comparison = KeyComparison::default();
        for (in_us, in_eu) in
            [(&shared, &shared), (&changed, &shared), (&shared, &promoted), (&changed, &promoted)]
        {
            comparison.add(&[(&us, Some(&entry(in_us))), (&eu, Some(&entry(in_eu)))].into());
        }
        for in_eu in [&shared, &promoted] {
            comparison.add(&[(&us, None), (&eu, Some(&entry(in_eu)))].into());
            comparison.add(&[(&eu, Some(&entry(in_eu)))].into());
        }
        assert_eq!(comparison.missing_keys, [(us.clone(), vec![key_id; 2])].into());
        assert_eq!(comparison.newest_in, [(us.clone(), 1), (eu, 2)].into());
        assert_eq!(comparison.may_lose, [(us.clone(), 1)].into());
        assert_eq!(comparison.missing_primaries, [(us, 1)].into());
    }
}
