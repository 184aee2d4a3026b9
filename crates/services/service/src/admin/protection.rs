//! The comparison of quorums and protected keys with the other Regions. A replica has the same key
//! material, so a key is only as safe as in the Region that protects it least.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meridian_model::{KeyId, Region};
use meridian_state::RegionState;
use serde::{Deserialize, Serialize};

use crate::admin::Admin;
use crate::admin::relay::Question;

const INTERVAL: Duration = Duration::from_secs(5);
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// So many key IDs fit into one request.
const KEYS_MAX: usize = 10_000;

/// The response of another Region.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Protection {
    quorum: u8,
    /// Those of the named keys that exist there, and are not protected.
    unprotected: Vec<KeyId>,
}

impl Admin {
    /// Returns the Regions with less protection, each with the difference.
    pub(super) fn weaker_regions(&self) -> BTreeMap<Region, String> {
        let comparisons = self.comparisons.lock();
        comparisons.iter().filter_map(|(region, it)| Some((region.clone(), it.clone()?))).collect()
    }

    /// Compares while this node leads, until the future is dropped.
    pub(crate) async fn run_comparisons(&self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if self.node.is_leader() {
                self.compare_protection().await;
            }
        }
    }

    pub(super) async fn compare_protection(&self) {
        let state = self.node.state();
        let compare = async |region: &Region| {
            let keys = protected_keys_shared_with(&state, region);
            if keys.is_empty() && state.quorum() == 0 {
                return (region.clone(), None);
            }
            let answer =
                self.ask_for_operator(region, &Question::Protection(keys), ANSWER_TIME).await;
            let theirs = answer.ok().and_then(|json| serde_json::from_slice(&json).ok());
            let found = theirs.map(|theirs| difference(state.quorum(), &theirs));
            let unknown = || Some("no response".to_owned());
            (
                region.clone(),
                found
                    .or_else(|| self.comparisons.lock().get(region).cloned())
                    .unwrap_or_else(unknown),
            )
        };
        let regions: Vec<Region> = state.other_regions().cloned().collect();
        let results = join_all(regions.iter().map(compare)).await;
        *self.comparisons.lock() = results.into_iter().collect();
    }

    pub(super) fn protection_of(&self, keys: &[KeyId]) -> Protection {
        let state = self.node.state();
        let is_unprotected = |id: &KeyId| state.key(*id).is_some() && !state.is_protected(*id);
        Protection {
            quorum: state.quorum(),
            unprotected: keys.iter().copied().filter(is_unprotected).collect(),
        }
    }
}

fn protected_keys_shared_with(state: &RegionState, region: &Region) -> Vec<KeyId> {
    let is_shared = |key_id: &KeyId| {
        let set = state.key(*key_id).and_then(|key| key.multi_region.as_ref());
        set.is_some_and(|set| set.regions().any(|member| member == region))
    };
    state.protected_keys().copied().filter(is_shared).take(KEYS_MAX).collect()
}

fn difference(own_quorum: u8, Protection { quorum, unprotected }: &Protection) -> Option<String> {
    let lower = (*quorum < own_quorum).then(|| format!("quorum {quorum} instead of {own_quorum}"));
    let keys = unprotected.split_first().map(|(first, others)| match others.len() {
        0 => format!("{first} is not protected"),
        more => format!("{first} and {more} more keys are not protected"),
    });
    lower.into_iter().chain(keys).reduce(|lower, keys| format!("{lower}, and {keys}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_quorum_and_unprotected_keys_are_named() {
        let key = KeyId::multi_region([1; 16]);
        let of = |quorum, keys| difference(2, &Protection { quorum, unprotected: vec![key; keys] });
        assert_eq!((of(2, 0), of(3, 0)), (None, None));
        assert_eq!(of(0, 0).unwrap(), "quorum 0 instead of 2");
        assert_eq!(of(2, 1).unwrap(), format!("{key} is not protected"));
        assert_eq!(
            of(1, 3).unwrap(),
            format!("quorum 1 instead of 2, and {key} and 2 more keys are not protected")
        );
    }
}
