//! The comparison of rules and settings with the other Regions. A replica has the same key
//! material, so a key is only as safe as in the Region that protects it least.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use meridian_model::{KeyId, Region};
use meridian_state::RegionState;
use meridian_state::records::groups::{GroupChange, RegionList};
use meridian_system::pace::paced;
use serde::{Deserialize, Serialize};

use crate::admin::Admin;
use crate::admin::relay::Question;
use crate::configuration::{SettingDigests, differences};

const INTERVAL: Duration = Duration::from_secs(5);
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// So many key IDs fit into one request.
const KEYS_MAX: usize = 10_000;
/// More Regions than any cluster has. It keeps a stored list within the size of a row.
const REGIONS_MAX: usize = 256;

/// The rules and settings of a Region.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Protection {
    quorum: u8,
    /// Those of the named keys that exist there, and are not protected.
    unprotected: Vec<KeyId>,
    requires_signatures: bool,
    regions: Option<BTreeSet<Region>>,
    settings: SettingDigests,
    /// The fingerprint of the key that opens its backups.
    recovery_key: Option<String>,
}

/// The differences between another Region and this one.
#[derive(Clone, Debug, Default)]
pub(super) struct Comparison {
    /// How it protects shared keys less.
    weakness: Option<String>,
    /// The settings in which it differs.
    other_settings: Option<String>,
    requires_signatures: bool,
}

impl Admin {
    /// Returns the Regions with less protection, each with the difference.
    pub(super) fn weaker_regions(&self) -> BTreeMap<Region, String> {
        self.regions_with(|comparison| comparison.weakness.clone())
    }

    /// Returns the Regions with other settings, each with their names.
    pub(super) fn regions_with_other_settings(&self) -> BTreeMap<Region, String> {
        self.regions_with(|comparison| comparison.other_settings.clone())
    }

    fn regions_with(&self, find: fn(&Comparison) -> Option<String>) -> BTreeMap<Region, String> {
        let comparisons = self.comparisons.lock();
        let found = |(region, comparison): (&Region, _)| Some((region.clone(), find(comparison)?));
        comparisons.iter().filter_map(found).collect()
    }

    /// Compares nodes and Regions while this node leads, until the future is dropped.
    pub(crate) async fn run_comparisons(&self) {
        loop {
            tokio::time::sleep(paced(INTERVAL)).await;
            self.compare_nodes().await;
            if self.node.is_leader() {
                self.compare_protection().await;
            }
        }
    }

    pub(super) async fn compare_protection(&self) {
        let state = self.node.state();
        let regions: Vec<Region> = state.other_regions().cloned().collect();
        let compare = async |region: Region| {
            let comparison = self.compare_with(&region, &state).await;
            (region, comparison)
        };
        let results = join_all(regions.into_iter().map(compare)).await;
        if let Ok(failover) = self.node.failover() {
            let strict = results.iter().find(|(_, comparison)| comparison.requires_signatures);
            failover.set_strict_region(strict.map(|(region, _)| region.clone()));
        }
        *self.comparisons.lock() = results.into_iter().collect();
    }

    /// Keeps the last result for a Region that doesn't respond.
    async fn compare_with(&self, region: &Region, state: &RegionState) -> Comparison {
        let keys = protected_keys_shared_with(state, region);
        let has_rules = !keys.is_empty() || state.quorum() > 0;
        let answer = self.ask_for_operator(region, &Question::Protection(keys), ANSWER_TIME).await;
        if let Some(theirs) = answer.ok().and_then(|json| serde_json::from_slice(&json).ok()) {
            let own = self.protection_of(&[]);
            let other_settings = other_settings(&own, &theirs);
            self.store_region_list(region, &theirs).await;
            return Comparison {
                weakness: weakness(&own, &theirs),
                other_settings,
                requires_signatures: theirs.requires_signatures,
            };
        }
        let weakness = has_rules.then(|| "no response".to_owned());
        let last = self.comparisons.lock().get(region).cloned();
        last.unwrap_or(Comparison { weakness, ..Comparison::default() })
    }

    async fn store_region_list(&self, region: &Region, theirs: &Protection) {
        let Some(listed) = theirs.regions.clone() else { return };
        let list = RegionList { region: region.clone(), listed };
        if list.listed.len() <= REGIONS_MAX && self.node.state().needs_region_list(&list) {
            // If this fails, the next comparison stores the list.
            let _ = self.node.commit(GroupChange::LearnRegions(list).into()).await;
        }
    }

    pub(super) fn protection_of(&self, keys: &[KeyId]) -> Protection {
        let state = self.node.state();
        let is_unprotected = |id: &KeyId| state.key(*id).is_some() && !state.is_protected(*id);
        Protection {
            quorum: state.quorum(),
            unprotected: keys.iter().copied().filter(is_unprotected).collect(),
            requires_signatures: state.requires_signed_promotions(),
            regions: state.identities().regions().map(|known| known.regions.clone()),
            settings: self.node.cluster_settings(),
            recovery_key: state.recovery_recipient().map(|stored| stored.fingerprint.clone()),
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

fn other_settings(own: &Protection, theirs: &Protection) -> Option<String> {
    let mut names = differences(&own.settings, &theirs.settings);
    let lists = own.regions.as_ref().zip(theirs.regions.as_ref());
    if lists.is_some_and(|(own, theirs)| own != theirs) {
        names.push("the list of Regions");
    }
    let recovery_keys = own.recovery_key.as_ref().zip(theirs.recovery_key.as_ref());
    if recovery_keys.is_some_and(|(own, theirs)| own != theirs) {
        names.push("the recovery key, which `meridian backup set-recovery-key` replaces");
    }
    (!names.is_empty()).then(|| names.join(", "))
}

fn weakness(own: &Protection, theirs: &Protection) -> Option<String> {
    let Protection { quorum, unprotected, requires_signatures, .. } = theirs;
    let lower =
        (*quorum < own.quorum).then(|| format!("quorum {quorum} instead of {}", own.quorum));
    let is_unsigned = own.requires_signatures && !requires_signatures;
    let unsigned = is_unsigned.then(|| "[admin] require_approvals isn't set".to_owned());
    let keys = unprotected.split_first().map(|(first, others)| match others.len() {
        0 => format!("{first} is not protected"),
        more => format!("{first} and {more} more keys are not protected"),
    });
    lower.into_iter().chain(unsigned).chain(keys).reduce(|all, next| format!("{all}, and {next}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_to_another_region_are_named() {
        let with = |is_strict: bool, regions: &[&str]| Protection {
            requires_signatures: is_strict,
            regions: Some(regions.iter().map(|name| name.parse().unwrap()).collect()),
            settings: [("credentials".to_owned(), [u8::from(is_strict); 16])].into(),
            ..Protection::default()
        };
        let own = with(true, &["us-east-1"]);
        assert_eq!((weakness(&own, &own), other_settings(&own, &own)), (None, None));
        let other = with(false, &["us-east-1", "eu-west-1"]);
        assert_eq!(weakness(&own, &other).unwrap(), "[admin] require_approvals isn't set");
        assert_eq!(other_settings(&own, &other).unwrap(), "credentials, the list of Regions");
    }

    #[test]
    fn a_lower_quorum_and_unprotected_keys_are_named() {
        let key = KeyId::multi_region([1; 16]);
        let with = |quorum, keys| Protection {
            quorum,
            unprotected: vec![key; keys],
            ..Protection::default()
        };
        let of = |quorum, keys| weakness(&with(2, 0), &with(quorum, keys));
        assert_eq!((of(2, 0), of(3, 0)), (None, None));
        assert_eq!(of(0, 0).unwrap(), "quorum 0 instead of 2");
        assert_eq!(of(2, 1).unwrap(), format!("{key} is not protected"));
        assert_eq!(
            of(1, 3).unwrap(),
            format!("quorum 1 instead of 2, and {key} and 2 more keys are not protected")
        );
    }
}
